/*
 * Backs up and restores the store of a standalone server.
 *
 *     GET /?backup                the backup, as one chunked response
 *     PUT /?restore[&overwrite]   the body is a backup
 *
 * Workers produce or apply the backup stream one page (up to about 1 MiB) at a time. The loop moves
 * the page to or from the socket between those jobs, so a slow client occupies no thread.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "backup/dump.h"
#include "backup/restore.h"
#include "base/bits.h"
#include "server/http/object/http_object.h"

#define BLOCK_BYTES (64 * GB_KIB)
#define PAGES_HELD  4u /* approximate number of page-sized buffers in use, for the budget */

/* The state of a backup or restore. A worker owns it while `running`, and the loop otherwise. */
struct gb_http_backup {
    struct gb_job job;
    struct gb_http_conn *conn;
    size_t page_bytes;
    uint64_t charge;
    bool running;
    bool ended; /* the last page has been produced, or the request body has ended */
    int result;
    struct goblin_error error;

    /* For a backup: the source of pages, and the remainder of the current page. */
    struct gb_dump *dump;
    struct gb_inbuf unsent;

    /* For a restore. `received` collects body bytes for the next job, and `body_begun` is set once
     * the client may send the body. */
    _Atomic unsigned *restores; /* the count that includes it; NULL: none */
    struct gb_restore restore;
    struct gb_outbuf received;
    bool body_begun;
};

static bool query_is(const struct gb_http_request *request, const char *query)
{
    return request->parts.query.at != NULL &&
           gb_http_text_equal(request->parts.query, gb_http_text_of(query));
}

bool gb_http_backup_is_route(const struct gb_http_request *request)
{
    if (!gb_http_text_equal(request->parts.path, GB_HTTP_TEXT("/"))) {
        return false;
    }
    return request->method == GB_HTTP_PUT
               ? query_is(request, "restore") || query_is(request, "restore&overwrite")
               : request->method == GB_HTTP_GET && query_is(request, "backup");
}

void gb_http_backup_clean(struct gb_http_conn *conn)
{
    struct gb_http_backup *backup = conn->request.backup;
    if (backup == NULL || backup->running) {
        return;
    }
    if (backup->restores != NULL) {
        --*backup->restores;
    }
    gb_dump_destroy(backup->dump);
    gb_restore_fini(&backup->restore);
    gb_codec_free(&backup->received);
    gb_loop_give_bytes(conn->http->loop, backup->charge);
    free(backup);
    conn->request.backup = NULL;
}

static void on_job_done(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    struct gb_http_conn *conn = backup->conn;
    backup->running = false;
    gb_http_end_operation(conn);
}

/* Passes `run` to a worker, and suspends the request until the job has finished. */
static void submit_job(struct gb_http_backup *backup, enum gb_job_kind kind,
                       void (*run)(struct gb_job *job))
{
    struct gb_loop *loop = backup->conn->http->loop;
    backup->running = true;
    backup->job.kind = kind;
    backup->job.run = run;
    backup->job.done = on_job_done;
    gb_http_ref(backup->conn);
    gb_work_submit(loop->work, loop, &backup->job);
    gb_http_suspend(backup->conn);
}

/* ---- backup -------------------------------------------------------------------------------- */

/* Produces the next page of the backup. Runs on a worker. */
static void make_page(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    struct goblin *store = backup->conn->http->loop->store;
    struct goblin_slice bytes = {NULL, 0};
    struct gb_backup_page page = {.next = 1};
    int rc = 0;
    if (backup->dump == NULL) {
        rc = gb_dump_create(&backup->dump, store, backup->page_bytes);
    }
    if (rc < 0) {
        backup->result = rc;
    } else {
        backup->result = gb_dump_next(backup->dump, &bytes, &page);
    }
    backup->unsent = gb_codec_reader(bytes);
    backup->ended = page.next == 0;
}

/* The producer of the backup's body: sends the current page, then requests the next. The status has
 * already been sent, so an error can only abort the connection. */
static bool produce_backup(struct gb_http_conn *conn)
{
    struct gb_http_backup *backup = conn->request.backup;
    if (backup->running) {
        return false;
    }
    if (backup->result < 0) {
        gb_http_abort(conn, GB_CONN_END_broken);
        return false;
    }
    while (backup->unsent.left > 0) {
        size_t len = gb_http_response_space(conn, gb_min(BLOCK_BYTES, backup->unsent.left));
        if (len == 0) {
            return false;
        }
        gb_http_response_write(conn, gb_codec_get_raw(&backup->unsent, len).data, len);
    }
    if (backup->ended) {
        return true;
    }
    submit_job(backup, GB_JOB_SHORT, make_page);
    return false;
}

/* Produces the first page before responding, so that an early error gets an error status. */
static enum gb_http_outcome step_backup(struct gb_http_backup *backup)
{
    if (backup->result < 0) {
        return gb_http_respond_read_error(backup->conn, backup->result);
    }
    if (backup->dump == NULL) {
        submit_job(backup, GB_JOB_WALK, make_page); /* the first page counts the objects */
        return GB_HTTP_PENDING;
    }
    struct gb_http_response *response =
        gb_http_response_produced(backup->conn, GB_HTTP_LENGTH_UNKNOWN, produce_backup);
    gb_http_add_field(response, "Content-Type", "application/octet-stream");
    gb_http_add_field(response, "Cache-Control", "no-store");
    return gb_http_respond(backup->conn, 200, response);
}

/* ---- restore ------------------------------------------------------------------------------- */

static bool is_served(const void *slots, struct goblin_slice key)
{
    return gb_served_slots_has(slots, key);
}

/* Prepares the restore; any query other than plain "restore" permits overwriting. Runs on a
 * worker. */
static void begin_restore(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    backup->result = gb_restore_init(&backup->restore, backup->conn->http->loop->store,
                                     !query_is(&backup->conn->request, "restore"), &backup->error);
    backup->restore.filter =
        (struct gb_restore_filter){is_served, backup->conn->http->loop->backend->slots, 0};
}

/* Applies the collected bytes to the store, and finishes the restore if the body has ended. Runs on
 * a worker. */
static void apply_received(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    int rc = gb_backup_parser_feed(&backup->restore.parser, gb_codec_slice(&backup->received),
                                   &backup->error);
    backup->received.len = 0;
    if (rc == 0 && backup->ended) {
        backup->result = gb_restore_finish(&backup->restore, NULL, &backup->error);
    } else {
        backup->result = rc;
    }
}

/* Returns the HTTP status for a failed restore. 422 means that the backup itself is invalid. */
static int restore_error_status(int rc)
{
    if (rc == GOBLIN_ENOTSTORE || rc == GOBLIN_EFORMAT || rc == GOBLIN_ECORRUPT || rc == -ENODATA) {
        return 422;
    }
    if (rc == -ENOSPC || rc == -EDQUOT || rc == GOBLIN_ETOOBIG) {
        return 507;
    }
    return rc == -EEXIST ? 409 : 500;
}

static enum gb_http_outcome respond_restore(struct gb_http_backup *backup)
{
    int rc = backup->result;
    if (rc >= 0 && backup->restore.filter.skipped > 0) {
        return gb_http_respond_text(backup->conn, 200,
                                    "the keys in the slots of other servers were left out");
    }
    if (rc >= 0) {
        return gb_http_respond(backup->conn, 204, gb_http_response_empty(backup->conn));
    }
    return gb_http_respond_text(backup->conn, restore_error_status(rc),
                                backup->error.text[0] != '\0' ? backup->error.text
                                                              : goblin_strerror(rc));
}

/* The step of a restore. The session calls it without input before the body, then with each piece
 * of the body, and then again without input (http_session.h). */
static enum gb_http_outcome step_restore(struct gb_http_backup *backup, struct gb_http_input *input)
{
    if (backup->job.run == NULL) {
        /* First call: no job has run yet. */
        backup->restores = &backup->conn->http->loop->backend->restores;
        ++*backup->restores;
        submit_job(backup, GB_JOB_WALK, begin_restore);
    } else if (input->len == 0 && (backup->result < 0 || backup->ended)) {
        return respond_restore(backup);
    } else if (!backup->body_begun) {
        /* The restore is prepared. Returning without suspending lets the body start. */
        backup->body_begun = true;
    } else if (backup->result < 0) {
        /* Discard the rest of the body after an error, because many clients read the response only
         * after they have sent everything. */
        input->len = 0;
    } else if (input->len == 0 || backup->received.len >= backup->page_bytes) {
        /* A page is full, or the body has ended. Any input is offered again after the job. */
        backup->ended = input->len == 0;
        submit_job(backup, GB_JOB_SHORT, apply_received);
    } else {
        gb_codec_put_raw(&backup->received, (struct goblin_slice){input->data, input->len});
        backup->result = backup->received.failed ? -ENOMEM : 0;
        input->len = 0;
    }
    return GB_HTTP_PENDING;
}

/* ---- the route ----------------------------------------------------------------------------- */

/* Allocates the request's backup state, and charges its buffers to the network budget. Returns 0 or
 * -ENOMEM. */
static int create_state(struct gb_http_conn *conn)
{
    struct gb_limits *limits = conn->http->loop->limits;
    size_t page_bytes = gb_min(GB_MIB, gb_limits_share(limits, GB_SHARE_BLOCKS));
    uint64_t charge = PAGES_HELD * page_bytes;
    struct gb_http_backup *backup = calloc(1, sizeof(*backup));
    if (backup == NULL || !gb_loop_take_or_borrow(conn->http->loop, charge)) {
        free(backup);
        return -ENOMEM;
    }
    backup->conn = conn;
    backup->page_bytes = page_bytes;
    backup->charge = charge;
    conn->request.backup = backup;
    return 0;
}

enum gb_http_outcome gb_http_backup_route(struct gb_http_conn *conn, struct gb_http_input *input)
{
    if (gb_backend_is_replicated(conn->http->loop->backend)) {
        return gb_http_respond_text(
            conn, 400, "this is a cluster node: use goblin cluster backup and restore");
    }
    if (conn->request.backup == NULL && create_state(conn) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    struct gb_http_backup *backup = conn->request.backup;
    if (backup->running) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (conn->request.method == GB_HTTP_PUT) {
        return step_restore(backup, input);
    }
    return step_backup(backup);
}
