/*
 * Backing up and restoring the store of a standalone server.
 *
 *     GET /?backup                the backup, as one chunked response
 *     PUT /?restore[&overwrite]   the body is a backup
 *
 * Workers make or apply one page at a time, so a slow client occupies no thread.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "backup/dump.h"
#include "backup/restore.h"
#include "base/bits.h"
#include "server/http/object/http_object.h"

#define BLOCK_BYTES (64 * GB_KIB)
#define PAGES_HELD  4u /* about so many buffers of a page's size are in use */

/* A worker's while `running`, else the loop's. */
struct gb_http_backup {
    struct gb_job job;
    struct gb_http_conn *conn;
    size_t page_bytes;
    uint64_t charge;
    bool running;
    bool ended; /* the last page is made, or the body has ended */
    int result;
    struct goblin_error error;

    struct gb_dump *dump;
    struct gb_inbuf unsent;

    struct gb_restore restore;
    struct gb_outbuf received;
    bool begun;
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
    gb_dump_destroy(backup->dump);
    gb_restore_fini(&backup->restore);
    gb_codec_free(&backup->received);
    gb_loop_give_bytes(conn->http->loop, backup->charge);
    free(backup);
    conn->request.backup = NULL;
}

static void done(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    struct gb_http_conn *conn = backup->conn;
    backup->running = false;
    gb_http_end_operation(conn);
}

static void submit(struct gb_http_backup *backup, void (*run)(struct gb_job *job))
{
    struct gb_loop *loop = backup->conn->http->loop;
    backup->running = true;
    backup->job.run = run;
    backup->job.done = done;
    gb_http_ref(backup->conn);
    gb_work_submit(loop->work, loop, &backup->job);
    gb_http_suspend(backup->conn);
}

/* ---- backup -------------------------------------------------------------------------------- */

static void make_page(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    struct goblin *store = backup->conn->http->loop->store;
    struct goblin_slice bytes = {NULL, 0};
    struct gb_backup_page page = {.next = 1};
    int rc = backup->dump != NULL ? 0 : gb_dump_create(&backup->dump, store, backup->page_bytes);
    backup->result = rc < 0 ? rc : gb_dump_next(backup->dump, &bytes, &page);
    backup->unsent = gb_codec_reader(bytes);
    backup->ended = page.next == 0;
}

static bool produce(struct gb_http_conn *conn)
{
    struct gb_http_backup *backup = conn->request.backup;
    if (backup->running) {
        return false;
    }
    if (backup->result < 0) {
        gb_http_cut(conn, GB_CONN_END_broken);
        return false;
    }
    while (backup->unsent.left > 0) {
        size_t len = gb_http_response_room(conn, gb_min(BLOCK_BYTES, backup->unsent.left));
        if (len == 0) {
            return false;
        }
        gb_http_response_write(conn, gb_codec_get_raw(&backup->unsent, len).data, len);
    }
    if (backup->ended) {
        return true;
    }
    submit(backup, make_page);
    return false;
}

static enum gb_http_outcome answer_backup(struct gb_http_backup *backup)
{
    if (backup->result < 0) {
        return gb_http_respond_read_error(backup->conn, backup->result);
    }
    if (backup->dump == NULL) {
        submit(backup, make_page);
        return GB_HTTP_PENDING;
    }
    struct gb_http_response *response =
        gb_http_response_produced(backup->conn, GB_HTTP_LENGTH_UNKNOWN, produce);
    gb_http_add_field(response, "Content-Type", "application/octet-stream");
    gb_http_add_field(response, "Cache-Control", "no-store");
    return gb_http_respond(backup->conn, 200, response);
}

/* ---- restore ------------------------------------------------------------------------------- */

static void begin_restore(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    backup->result = gb_restore_init(&backup->restore, backup->conn->http->loop->store,
                                     !query_is(&backup->conn->request, "restore"), &backup->error);
}

static void apply_received(struct gb_job *job)
{
    struct gb_http_backup *backup = (struct gb_http_backup *)(void *)job;
    int rc =
        gb_intake_feed(&backup->restore.intake, gb_codec_slice(&backup->received), &backup->error);
    backup->received.len = 0;
    backup->result =
        rc == 0 && backup->ended ? gb_restore_finish(&backup->restore, NULL, &backup->error) : rc;
}

static enum gb_http_outcome answer_restore(struct gb_http_backup *backup)
{
    int rc = backup->result;
    if (rc >= 0) {
        return gb_http_respond(backup->conn, 204, gb_http_response_empty(backup->conn));
    }
    bool is_bad =
        rc == GOBLIN_ENOTSTORE || rc == GOBLIN_EFORMAT || rc == GOBLIN_ECORRUPT || rc == -ENODATA;
    bool is_full = rc == -ENOSPC || rc == -EDQUOT || rc == GOBLIN_ETOOBIG;
    int status = is_bad ? 422 : is_full ? 507 : rc == -EEXIST ? 409 : 500;
    return gb_http_respond_text(backup->conn, status,
                                backup->error.text[0] != '\0' ? backup->error.text
                                                              : goblin_strerror(rc));
}

/* The first call has only the head; after the last bytes of the body comes one without any. The
 * rest of a body that has failed is dropped, because many clients read only after sending it. */
static enum gb_http_outcome take_body(struct gb_http_backup *backup, struct gb_http_input *input)
{
    if (backup->job.run == NULL) {
        submit(backup, begin_restore);
    } else if (input->len == 0 && (backup->result < 0 || backup->ended)) {
        return answer_restore(backup);
    } else if (!backup->begun) {
        backup->begun = true;
    } else if (backup->result < 0) {
        input->len = 0;
    } else if (input->len == 0 || backup->received.len >= backup->page_bytes) {
        backup->ended = input->len == 0;
        submit(backup, apply_received);
    } else {
        gb_codec_put_raw(&backup->received, (struct goblin_slice){input->data, input->len});
        backup->result = backup->received.failed ? -ENOMEM : 0;
        input->len = 0;
    }
    return GB_HTTP_PENDING;
}

/* ---- the route ----------------------------------------------------------------------------- */

static int create(struct gb_http_conn *conn)
{
    struct gb_limits *limits = conn->http->loop->limits;
    size_t page_bytes = gb_min(GB_MIB, limits->set.network_bytes / 32);
    uint64_t charge = PAGES_HELD * page_bytes;
    struct gb_http_backup *backup = calloc(1, sizeof(*backup));
    if (backup == NULL || !gb_limits_take_spare(limits, charge, GB_LIMITS_FOR_COPY)) {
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
    if (conn->request.backup == NULL && create(conn) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    struct gb_http_backup *backup = conn->request.backup;
    if (backup->running) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    return conn->request.method == GB_HTTP_PUT ? take_body(backup, input) : answer_backup(backup);
}
