/*
 * Lists the store's objects for lru_crawler metadump, lru_crawler mgdump and stats cachedump.
 *
 * A worker iterates over one slice of the index at a time and formats its lines. The loop appends
 * them to the output, and submits the next slice as soon as the output is not full. The connection
 * is paused for the whole listing.
 */
#include <errno.h>
#include <stdlib.h>

#include "server/memcache/mc_command.h"

#define SLICE_OBJECTS 256u /* a few more may follow, to finish an index bucket */
#define SLICE_BYTES   ((SLICE_OBJECTS + 64) * (size_t)GB_MC_DUMP_MAX)

struct gb_mc_dump {
    struct gb_job job;
    struct gb_mc_session *session;
    enum gb_mc_dump_form form;
    bool working; /* from submit_slice to the end of on_slice_done */
    bool finished;
    uint64_t cursor; /* for goblin_iterate; 0 again after the last slice */
    uint64_t left;   /* how many more objects may be listed */
    int64_t now_ms;
    int result;
    size_t len;
    char text[SLICE_BYTES];
};

static char *write_line(const struct gb_mc_dump *dump, struct gb_mc_text key,
                        const struct goblin_info *info, char *to)
{
    const struct gb_mc_object object = {
        .size = info->size, .cas = info->version, .fetched = info->accesses > 0};
    int64_t expires_s = info->expires_ms / 1000;
    switch (dump->form) {
    case GB_MC_DUMP_MG:
        return gb_mc_write_mgdump(to, key);
    case GB_MC_DUMP_CACHE:
        to = gb_mc_write_text(to, GB_MC_LITERAL("ITEM "));
        to = gb_mc_write_text(to, key);
        to = gb_mc_write_text(to, GB_MC_LITERAL(" ["));
        to = gb_mc_write_unsigned(to, info->size);
        to = gb_mc_write_text(to, GB_MC_LITERAL(" b; "));
        to = gb_mc_write_signed(to, expires_s);
        return gb_mc_write_text(to, GB_MC_LITERAL(" s]\r\n"));
    case GB_MC_DUMP_META:
    default:
        return gb_mc_write_dump(to, key, &object, info->expires_ms == 0 ? -1 : expires_s);
    }
}

/* Adds an object's line to the slice, on the worker. Omits keys that are too long for memcached,
 * and internal or expired objects. */
static int visit_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_mc_dump *dump = arg;
    struct goblin_info shown = *info;
    if (key.len > GB_MC_KEY_MAX || dump->left == 0 ||
        dump->len + GB_MC_DUMP_MAX > sizeof(dump->text) ||
        !gb_backend_is_visible(dump->session->mc_loop->loop->backend, key, &shown) ||
        (shown.expires_ms != 0 && shown.expires_ms <= dump->now_ms)) {
        return 0;
    }
    char *to = dump->text + dump->len;
    const char *end = write_line(dump, (struct gb_mc_text){key.data, key.len}, &shown, to);
    dump->len += (size_t)(end - to);
    dump->left--;
    return 0;
}

static void run_slice(struct gb_job *job)
{
    struct gb_mc_dump *dump = (struct gb_mc_dump *)job; /* `job` is the first member */
    dump->result = goblin_iterate(dump->session->mc_loop->loop->store, &dump->cursor, SLICE_OBJECTS,
                                  visit_object, dump);
}

static void submit_slice(struct gb_mc_dump *dump)
{
    struct gb_loop *loop = dump->session->mc_loop->loop;
    dump->working = true;
    dump->len = 0;
    dump->now_ms = loop->wall_ms;
    gb_work_submit(loop->work, loop, &dump->job);
}

/* Frees the dump and ends the pause of its connection. */
static void end_dump(struct gb_mc_dump *dump)
{
    struct gb_mc_session *session = dump->session;
    gb_limits_give(session->mc_loop->loop->limits, sizeof(*dump));
    session->dump = NULL;
    free(dump);
    gb_conn_resume(session->conn);
}

/* Sends a finished slice, on the loop, and then ends the listing or submits the next slice. If the
 * output is full, gb_mc_dump_drained submits it later. */
static void on_slice_done(struct gb_job *job)
{
    struct gb_mc_dump *dump = (struct gb_mc_dump *)job;
    struct gb_conn *conn = dump->session->conn;
    /* Any output may close the connection. While `working` is set, that does not free the dump. */
    if (!gb_conn_is_closed(conn)) {
        gb_conn_append(conn, dump->text, dump->len);
    }
    if (gb_conn_is_closed(conn)) {
        end_dump(dump);
    } else if (dump->result < 0 || dump->cursor == 0 || dump->left == 0) {
        dump->session->event.request.noreply = false;
        if (dump->result < 0) {
            gb_mc_reply_error(dump->session, dump->result);
        } else {
            gb_mc_reply_line(dump->session, dump->form == GB_MC_DUMP_MG ? GB_MC_LITERAL("EN")
                                                                        : GB_MC_LITERAL("END"));
        }
        gb_mc_session_done(dump->session, GB_METRICS_OP_other, "DUMPED");
        end_dump(dump);
    } else if (gb_conn_full(conn)) {
        dump->working = false;
    } else {
        submit_slice(dump);
    }
}

void gb_mc_dump_drained(struct gb_mc_session *session)
{
    if (session->dump != NULL && !session->dump->working) {
        submit_slice(session->dump);
    }
}

/* If a slice is in progress, on_slice_done ends it instead. */
void gb_mc_dump_close(struct gb_mc_session *session)
{
    if (session->dump != NULL && !session->dump->working) {
        end_dump(session->dump);
    }
}

void gb_mc_dump_begin(struct gb_mc_session *session, enum gb_mc_dump_form form, uint64_t limit)
{
    struct gb_limits *limits = session->mc_loop->loop->limits;
    struct gb_mc_dump *dump = NULL;
    if (gb_loop_take_or_borrow(session->mc_loop->loop, sizeof(*dump))) {
        dump = malloc(sizeof(*dump));
        if (dump == NULL) {
            gb_limits_give(limits, sizeof(*dump));
        }
    }
    if (dump == NULL) {
        gb_mc_reply_line(session, GB_MC_LITERAL("SERVER_ERROR out of memory"));
        return;
    }
    *dump = (struct gb_mc_dump){
        .job = {.kind = GB_JOB_WALK, .run = run_slice, .done = on_slice_done},
        .session = session,
        .form = form,
        .left = limit == 0 ? UINT64_MAX : limit,
    };
    session->dump = dump;
    gb_conn_pause(session->conn);
    submit_slice(dump);
}
