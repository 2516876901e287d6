/*
 * memcached on a replicated backend: read fences, and the commands that a cluster refuses.
 *
 * One fence serves every command that had arrived when it began, so a pipeline of gets costs one
 * round trip. A write of the same connection ends that: a follower may answer a write before it has
 * applied it.
 */
#include "server/memcache/mc_command.h"

static bool is_get(enum gb_mc_verb verb)
{
    return verb == GB_MC_GET || verb == GB_MC_GETS;
}

static bool is_gat(enum gb_mc_verb verb)
{
    return verb == GB_MC_GAT || verb == GB_MC_GATS;
}

/* Whether the command starts with a read, a stat or a walk. */
static bool reads_first(const struct gb_mc_request *request)
{
    struct gb_mc_text text = request->rest;
    bool mgdump = false;
    switch (request->verb) {
    case GB_MC_GET:
    case GB_MC_GETS:
    case GB_MC_MG:
    case GB_MC_ME:
        return true;
    case GB_MC_MD:
        return gb_mc_has(request, 'x');
    case GB_MC_STATS:
        return !request->binary && gb_mc_is(gb_mc_next_word(&text), "cachedump");
    case GB_MC_LRU_CRAWLER:
        return gb_mc_admin_dumps(request, &mgdump, &text);
    default:
        return false;
    }
}

/* Whether the command looks at its key again after a change with this result. */
static bool reads_after(const struct gb_mc_request *request, int result)
{
    if (request->verb == GB_MC_MD || request->verb == GB_MC_MS) {
        return result == GOBLIN_CHANGED &&
               gb_mc_has(request, request->verb == GB_MC_MD ? 'x' : 'I');
    }
    return result >= 0 && (is_gat(request->verb) || request->verb == GB_MC_MG);
}

static int begin_fence(struct gb_mc_session *session, void (*done)(struct gb_fence *, int))
{
    session->fence = (struct gb_fence){.done = done, .arg = session};
    int result = session->replicated->fence(session->home->loop, &session->fence);
    if (result == GB_PENDING) {
        gb_conn_pause(session->conn);
    }
    return result;
}

/* ---- before a command ---------------------------------------------------------------------- */

static void fenced_before(struct gb_fence *fence, int result)
{
    struct gb_mc_session *session = fence->arg;
    session->fence_result = result;
    gb_conn_resume(session->conn);
}

/* The result of the fence that covers a command with `unread` bytes after it, or GB_PENDING. */
static int fence_command(struct gb_mc_session *session, size_t unread)
{
    uint64_t received = gb_conn_bytes_in(session->conn);
    if (received - unread > session->fenced_bytes) {
        session->fenced_bytes = received;
        session->fence_result = begin_fence(session, fenced_before);
    }
    return session->fence_result;
}

static bool refuse(struct gb_mc_session *session)
{
    struct gb_mc_request *request = &session->event.request;
    if (request->verb == GB_MC_FLUSH_ALL) {
        gb_mc_reply_status(session, GB_MC_STATUS_UNSUPPORTED,
                           "CLIENT_ERROR flush_all not allowed in a cluster");
        return true;
    }
    if (!gb_mc_has(request, 'E')) {
        return false;
    }
    if (gb_mc_stores(request->verb)) {
        gb_mc_parser_swallow(&session->parser);
    }
    request->noreply = false;
    gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR the E flag is not allowed in a cluster"));
    return true;
}

/* One key of a get or gat. An error in any key replaces the END of the line, so the last key waits
 * for those before it. */
static enum gb_mc_admission admit_key(struct gb_mc_session *session, int fenced, const char *rest,
                                      size_t rest_len, size_t *used)
{
    struct gb_mc_parser parser = session->parser;
    size_t end = gb_mc_parser_keys_end(&parser, rest, rest_len);
    if (end > 0 && gb_mc_cluster_await_keys(session)) {
        return GB_MC_WAIT;
    }
    session->keys_begun = end == 0;
    if (fenced >= 0) {
        return GB_MC_RUN;
    }
    session->parser = parser;
    *used += end;
    gb_mc_get_fail(session, fenced, end > 0);
    return GB_MC_ANSWERED;
}

enum gb_mc_admission gb_mc_cluster_admit(struct gb_mc_session *session, const char *data,
                                         size_t len, size_t *used)
{
    const struct gb_mc_request *request = &session->event.request;
    if (refuse(session)) {
        return GB_MC_ANSWERED;
    }
    int fenced = reads_first(request) ? fence_command(session, len - *used) : GOBLIN_OK;
    if (fenced == GB_PENDING) {
        return GB_MC_WAIT;
    }
    if (!request->binary && (is_get(request->verb) || is_gat(request->verb))) {
        return admit_key(session, fenced, data + *used, len - *used, used);
    }
    if (fenced < 0) {
        gb_mc_reply_fault(session, fenced);
        gb_mc_session_done(session, GB_METRICS_OP_other, "FAILED");
        return GB_MC_ANSWERED;
    }
    if (request->key.len > 0 && request->verb != GB_MC_MG && !reads_first(request)) {
        session->fenced_bytes = 0; /* it writes */
    }
    return GB_MC_RUN;
}

/* ---- lines of keys ------------------------------------------------------------------------- */

bool gb_mc_cluster_await_keys(struct gb_mc_session *session)
{
    return session->keys_begun && gb_conn_await_sends(session->conn, (struct goblin_slice){0});
}

/* ---- after a change ------------------------------------------------------------------------ */

static void continue_command(struct gb_mc_session *session, int fenced)
{
    int result = session->change.result;
    if (fenced < 0) { /* any other error would say that nothing was written */
        result = result == GOBLIN_OK ? GB_KV_EUNKNOWN : fenced;
    }
    session->next_step(session, result);
}

static void fenced_after(struct gb_fence *fence, int result)
{
    struct gb_mc_session *session = fence->arg;
    struct gb_conn *conn = session->conn;
    if (!gb_conn_is_closed(conn)) {
        continue_command(session, result);
    }
    gb_conn_resume(conn);
}

void gb_mc_cluster_changed(struct gb_mc_session *session, int result)
{
    session->fenced_bytes = 0;
    session->change.result = result;
    int fenced = reads_after(&session->event.request, result) ? begin_fence(session, fenced_after)
                                                              : GOBLIN_OK;
    if (fenced != GB_PENDING) {
        continue_command(session, fenced);
    }
}
