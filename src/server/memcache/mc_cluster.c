/*
 * Adapts memcached commands to a cluster node: adds read fences, and refuses flush_all and the flag
 * E.
 *
 * Problem: reads go to the node's own store, which may lack writes that the cluster has already
 * acknowledged. A fence (replicated.h) waits until the store has them, but can cost a round trip.
 *
 * Method: a command that reads first waits for a fence. One fence covers every command that had
 * arrived when it began, so a pipeline of gets costs one round trip. session->fenced_bytes records
 * how much input the last fence covers.
 *
 * Invariants: every read follows a fence that began after its command had arrived, and after the
 * connection's last write. A write resets fenced_bytes to 0, because a follower may acknowledge a
 * write before it has applied it.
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

/* Returns whether the command begins by reading the store: a get, a stat or a listing. */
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

/* Returns whether the command reads its key again after a change with this result. gat and mg go on
 * to read the object; md with x and ms with I look it up again after a version conflict. */
static bool reads_after(const struct gb_mc_request *request, int result)
{
    if (request->verb == GB_MC_MD || request->verb == GB_MC_MS) {
        return result == GOBLIN_CHANGED &&
               gb_mc_has(request, request->verb == GB_MC_MD ? 'x' : 'I');
    }
    return result >= 0 && (is_gat(request->verb) || request->verb == GB_MC_MG);
}

/* Starts a fence. Returns its result, or GB_PENDING with the connection paused until `done` is
 * called. */
static int begin_fence(struct gb_mc_session *session, void (*done)(struct gb_fence *, int))
{
    session->fence = (struct gb_fence){.done = done, .arg = session};
    int result = session->replicated->fence(session->mc_loop->loop, &session->fence);
    if (result == GB_PENDING) {
        gb_conn_pause(session->conn);
    }
    return result;
}

/* ---- before a command ---------------------------------------------------------------------- */

/* Records the fence's result and resumes the connection, which then parses the command again. */
static void on_fence_before_command(struct gb_fence *fence, int result)
{
    struct gb_mc_session *session = fence->arg;
    session->fence_result = result;
    gb_conn_resume(session->conn);
}

/* Returns the result of the fence that covers the current command, or GB_PENDING. Starts a new
 * fence if the command arrived after the last one began. `unread` is the number of input bytes
 * after the command. */
static int fence_command(struct gb_mc_session *session, size_t unread)
{
    uint64_t received = gb_conn_bytes_in(session->conn);
    if (received - unread > session->fenced_bytes) {
        session->fenced_bytes = received;
        session->fence_result = begin_fence(session, on_fence_before_command);
    }
    return session->fence_result;
}

/* A cluster supports neither flush_all nor meta commands that set their own version with E. */
static bool is_unsupported(const struct gb_mc_request *request)
{
    return request->verb == GB_MC_FLUSH_ALL || gb_mc_has(request, 'E');
}

static void refuse_unsupported(struct gb_mc_session *session)
{
    struct gb_mc_request *request = &session->event.request;
    if (request->verb == GB_MC_FLUSH_ALL) {
        gb_mc_reply_status(session, GB_MC_STATUS_UNSUPPORTED,
                           "CLIENT_ERROR flush_all not allowed in a cluster");
        return;
    }
    if (gb_mc_stores(request->verb)) {
        gb_mc_parser_swallow(&session->parser);
    }
    request->noreply = false;
    gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR the E flag is not allowed in a cluster"));
}

/* Prepares one key of a text get or gat. `fenced` is the result of its fence, and `rest` the input
 * after the key. An error in any key replaces the END of the line, so the last key waits for those
 * before it. */
static enum gb_mc_cluster_action prepare_key(struct gb_mc_session *session, int fenced,
                                             const char *rest, size_t rest_len, size_t *used)
{
    /* Test for the end of the line on a copy of the parser, so that nothing is consumed yet. */
    struct gb_mc_parser parser = session->parser;
    size_t end = gb_mc_parser_finish_keys(&parser, rest, rest_len);
    if (end > 0 && gb_mc_cluster_await_keys(session)) {
        return GB_MC_WAIT;
    }
    session->keys_begun = end == 0;
    if (fenced >= 0) {
        return GB_MC_RUN;
    }
    /* The fence has failed, so the key is not read. */
    session->parser = parser;
    *used += end;
    gb_mc_get_fail(session, fenced, end > 0);
    return GB_MC_RESPONDED;
}

enum gb_mc_cluster_action gb_mc_cluster_prepare(struct gb_mc_session *session, const char *data,
                                                size_t len, size_t *used)
{
    const struct gb_mc_request *request = &session->event.request;
    if (is_unsupported(request)) {
        refuse_unsupported(session);
        return GB_MC_RESPONDED;
    }
    int fenced = GOBLIN_OK;
    if (reads_first(request)) {
        fenced = fence_command(session, len - *used);
    }
    if (fenced == GB_PENDING) {
        return GB_MC_WAIT;
    }
    if (!request->binary && (is_get(request->verb) || is_gat(request->verb))) {
        return prepare_key(session, fenced, data + *used, len - *used, used);
    }
    if (fenced < 0) {
        gb_mc_reply_error(session, fenced);
        gb_mc_session_done(session, GB_METRICS_OP_other, "FAILED");
        return GB_MC_RESPONDED;
    }
    enum gb_mc_batching batching = gb_mc_batch_prepare(session, data, len, *used);
    if (batching != GB_MC_BATCH_NONE) {
        return batching == GB_MC_BATCH_PENDING ? GB_MC_WAIT : GB_MC_RUN;
    }
    if (request->key.len > 0 && request->verb != GB_MC_MG && !reads_first(request)) {
        session->fenced_bytes = 0; /* a write: the next read needs a new fence */
    }
    return GB_MC_RUN;
}

/* ---- key lines ------------------------------------------------------------------------------ */

bool gb_mc_cluster_await_keys(struct gb_mc_session *session)
{
    return session->keys_begun && gb_conn_await_sends(session->conn, (struct goblin_slice){});
}

/* ---- after a change ------------------------------------------------------------------------ */

/* Runs the command's next step with the result of its change, or with an error if the fence after
 * the change failed. */
static void continue_command(struct gb_mc_session *session, int fenced)
{
    int result = session->change.result;
    /* After a successful change, report an unknown outcome: any other error would imply that
     * nothing was written. */
    if (fenced < 0) {
        result = result == GOBLIN_OK ? GB_KV_EUNKNOWN : fenced;
    }
    session->next_step(session, result);
}

static void on_fence_after_change(struct gb_fence *fence, int result)
{
    struct gb_mc_session *session = fence->arg;
    struct gb_conn *conn = session->conn;
    if (!gb_conn_is_closed(conn)) {
        continue_command(session, result);
    }
    gb_conn_resume(conn);
}

void gb_mc_cluster_on_change(struct gb_mc_session *session, int result)
{
    session->fenced_bytes = 0;
    session->change.result = result;
    int fenced = GOBLIN_OK;
    if (reads_after(&session->event.request, result)) {
        fenced = begin_fence(session, on_fence_after_change);
    }
    if (fenced != GB_PENDING) {
        continue_command(session, fenced);
    }
}
