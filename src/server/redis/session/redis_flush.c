/*
 * Holds back a Redis connection's replies until its writes are durable. With the server's
 * durability set to `written` or `synced`, a write may be acknowledged only once it is on the
 * drive. So that commands need not wait one by one, a command may *defer* the wait: it only buffers
 * its write, and a later *flush* makes the writes of many commands durable at once
 * (server/txn/local/txn_flush.c). A *session* is the Redis state of one connection.
 *
 * Method: A connection's output is held, while its commands continue. When it has no more commands
 * to run, it joins its event loop's next flush, which runs on a worker thread. Long values arrive
 * slowly, so further commands may still end during that flush, and then all replies wait for a
 * second flush. From the second flush on the connection is paused, or a client that keeps sending
 * would never be answered. The states of a connection are:
 *
 *   NONE -> GATHERING -> FLUSHING -> NONE
 *                          ^   |  another transaction ends
 *                          |   v
 *                        OVERTAKEN
 *
 * - NONE: No output is held.
 * - GATHERING: Output is held, and no flush has begun for it yet.
 * - FLUSHING: The running flush includes all the connection's writes, and will release its output.
 * - OVERTAKEN: The connection has written since its flush began, and needs another one.
 *
 * The held replies report success, so a failed flush replaces each with an error. Closing the
 * connection is the last resort, because clients then repeat their commands.
 *
 * Invariants: Output is released only by a flush that began after the connection's last deferred
 * write. A session is in its loop's list unless its state is NONE.
 */
#include "base/assert.h"
#include "server/redis/session/redis_session.h"

/* A connection is paused when its replies begin to wait for this flush, counted from 1. */
#define PAUSING_FLUSH 2u

/* Holds the connection's output until a flush has made all writes so far durable. */
void gb_redis_flush_await(struct gb_redis_session *session)
{
    struct gb_redis_hold *hold = &session->hold;
    if (hold->state == GB_REDIS_FLUSH_NONE) {
        *hold = (struct gb_redis_hold){.state = GB_REDIS_FLUSH_GATHERING,
                                       .earlier_bytes = gb_conn_hold_output(session->peer.conn),
                                       .first_queued = session->client_before.multi.count};
        TAILQ_INSERT_TAIL(&session->redis_loop->flush.sessions, session, hold.link);
    } else if (hold->state == GB_REDIS_FLUSH_FLUSHING) {
        hold->state = GB_REDIS_FLUSH_OVERTAKEN;
    }
}

/* Counts the held replies of a transaction that has ended, so that a failed flush can send as many
 * errors. An `earlier_bytes` of SIZE_MAX means that the replies cannot be replaced. */
void gb_redis_flush_count(struct gb_redis_session *session, size_t replies)
{
    const struct gb_redis_client *before = &session->client_before;
    if (session->hold.state == GB_REDIS_FLUSH_NONE) {
        return;
    }
    session->hold.replies += replies;
    session->hold.is_in_multi = session->client.multi.state != GB_REDIS_MULTI_NONE;
    /* The reply to SELECT or HELLO must not be replaced: after an error, the client would assume
     * its old setting. */
    if (session->client.database != before->database ||
        session->client.protocol != before->protocol) {
        session->hold.earlier_bytes = SIZE_MAX;
    }
}

void gb_redis_flush_leave(struct gb_redis_session *session)
{
    if (session->hold.state != GB_REDIS_FLUSH_NONE) {
        session->hold.state = GB_REDIS_FLUSH_NONE;
        TAILQ_REMOVE(&session->redis_loop->flush.sessions, session, hold.link);
    }
}

/* After a failed flush, replaces each held reply with an error. Returns false if the replies cannot
 * be taken back. */
static bool replace_replies(struct gb_redis_session *session)
{
    static const char text[] = "-ERR writing to the drive failed; a crash may undo the command\r\n";
    const struct gb_redis_hold *hold = &session->hold;
    struct gb_conn *conn = session->peer.conn;
    const bool is_replying = session->phase == GB_REDIS_REPLYING;
    /* A worker may still be reading a long reply from the spool (a temporary file). And a client
     * that gets an error for MULTI or for a queued command would not expect that command to run
     * later. */
    if ((is_replying && session->reply.text.spooled.len > 0) || hold->is_in_multi ||
        !gb_conn_retract_output(conn, hold->earlier_bytes)) {
        return false;
    }
    if (is_replying) {
        gb_spoolbuf_rewind(&session->reader);
        gb_reply_clear(&session->reply);
        session->repeats.count = 0;
    }
    uint64_t errors = hold->replies;
    /* The first held reply may be that of an EXEC. Its commands were queued without an error, so
     * some clients expect an array with a reply for each. */
    if (hold->first_queued > 0) {
        char header[GB_REPLY_HEADER_MAX];
        gb_conn_append(conn, header,
                       gb_reply_format_header(header, '*', (int64_t)hold->first_queued));
        errors += hold->first_queued - 1;
    }
    for (; errors > 0; errors--) {
        gb_conn_append(conn, text, sizeof(text) - 1);
    }
    return true;
}

/* Runs on a worker thread, and blocks until the drive has the writes. */
static void run_flush(struct gb_job *job)
{
    struct gb_redis_loop *redis_loop = GB_CONTAINER_OF(job, struct gb_redis_loop, flush.job);
    redis_loop->flush.result = gb_txns_flush(&redis_loop->redis->txns, job->loop);
}

/* Runs on the event loop after a flush. Releases the output of the connections whose writes it has
 * made durable. If it failed, all connections that have taken part in a flush get errors. */
static void end_flush(struct gb_job *job)
{
    struct gb_redis_flush *flush = GB_CONTAINER_OF(job, struct gb_redis_flush, job);
    GB_ASSERT(flush->is_running);
    flush->is_running = false;
    if (flush->result < 0) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", goblin_strerror(flush->result))};
        gb_log_event(flush->loop->log, GOBLIN_LOG_ERROR, "writes_not_durable", fields, 1);
    }
    for (struct gb_redis_session *session = TAILQ_FIRST(&flush->sessions), *next = NULL;
         session != NULL; session = next) {
        struct gb_conn *conn = session->peer.conn;
        gb_conn_ref(conn);
        const bool has_failed = flush->result < 0 && session->hold.flushes > 0;
        if (has_failed && !replace_replies(session)) {
            gb_conn_abort(conn, GB_CONN_END_broken);
        }
        next = TAILQ_NEXT(session, hold.link);
        if (has_failed || session->hold.state == GB_REDIS_FLUSH_FLUSHING) {
            gb_redis_flush_leave(session);
            if (session->hold.flushes >= PAUSING_FLUSH) {
                gb_conn_resume(conn);
            }
            gb_conn_release_output(conn);
        }
        gb_conn_unref(conn);
    }
}

/* Runs before the event loop sleeps, and starts a flush if a connection waits for one. A gathering
 * connection that is ready to run more commands is left out. It keeps the loop awake, so this
 * function will soon be called again. */
static void start_flush(struct gb_hook *hook)
{
    struct gb_redis_flush *flush = GB_CONTAINER_OF(hook, struct gb_redis_flush, hook);
    if (flush->is_running) {
        return;
    }
    for (struct gb_redis_session *session = TAILQ_FIRST(&flush->sessions); session != NULL;
         session = TAILQ_NEXT(session, hold.link)) {
        GB_ASSERT(session->hold.state != GB_REDIS_FLUSH_FLUSHING);
        if (session->hold.state == GB_REDIS_FLUSH_GATHERING &&
            gb_conn_is_ready(session->peer.conn)) {
            continue;
        }
        if (++session->hold.flushes == PAUSING_FLUSH) {
            gb_conn_pause(session->peer.conn);
        }
        session->hold.state = GB_REDIS_FLUSH_FLUSHING;
        flush->is_running = true;
    }
    if (flush->is_running) {
        gb_work_submit(flush->loop->work, flush->loop, &flush->job);
    }
}

void gb_redis_flush_init(struct gb_redis_flush *flush, struct gb_loop *loop)
{
    *flush = (struct gb_redis_flush){
        .loop = loop, .hook.run = start_flush, .job = {.run = run_flush, .done = end_flush}};
    TAILQ_INIT(&flush->sessions);
    gb_loop_add_hook(loop, &flush->hook);
}
