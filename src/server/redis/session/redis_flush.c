/*
 * Holds back replies until their deferred writes are durable (server/txn/txn_flush.c).
 *
 * Method: A connection's output is held, while its commands continue. When it has no more to run,
 * it joins the loop's next flush, which runs on a worker. It is paused meanwhile, or a client that
 * keeps sending would never be answered. A failed flush closes its connections, because their
 * replies are already written, and claim success.
 *
 *   NONE -> GATHERING -> FLUSHING -> NONE
 *                          ^   |  a transaction that was already running ends
 *                          |   v
 *                        OVERTAKEN
 *
 * Invariants: Output is released only by a flush that began after the connection's last deferred
 * write. A session is in the list unless its state is NONE, and paused from FLUSHING on.
 */
#include "base/assert.h"
#include "server/redis/session/redis_session.h"

void gb_redis_flush_await(struct gb_redis_session *session)
{
    struct gb_redis_flush *flush = &session->redis_loop->flush;
    if (session->flush_state == GB_REDIS_FLUSH_NONE) {
        session->flush_state = GB_REDIS_FLUSH_GATHERING;
        TAILQ_INSERT_TAIL(&flush->sessions, session, flush_link);
        gb_conn_hold_output(session->peer.conn);
    } else if (session->flush_state == GB_REDIS_FLUSH_FLUSHING) {
        session->flush_state = GB_REDIS_FLUSH_OVERTAKEN;
    }
}

void gb_redis_flush_leave(struct gb_redis_session *session)
{
    if (session->flush_state != GB_REDIS_FLUSH_NONE) {
        session->flush_state = GB_REDIS_FLUSH_NONE;
        TAILQ_REMOVE(&session->redis_loop->flush.sessions, session, flush_link);
    }
}

static void run_flush(struct gb_job *job)
{
    struct gb_redis_loop *redis_loop = GB_CONTAINER_OF(job, struct gb_redis_loop, flush.job);
    redis_loop->flush.result = gb_txns_flush(&redis_loop->redis->txns, job->loop);
}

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
        if (flush->result < 0 && session->flush_state >= GB_REDIS_FLUSH_FLUSHING) {
            gb_conn_abort(conn, GB_CONN_END_broken);
        }
        next = TAILQ_NEXT(session, flush_link);
        if (session->flush_state == GB_REDIS_FLUSH_FLUSHING) {
            gb_redis_flush_leave(session);
            gb_conn_resume(conn);
            gb_conn_release_output(conn);
        }
        gb_conn_unref(conn);
    }
}

/* Runs before the loop sleeps. A connection that is ready keeps the loop awake. */
static void start_flush(struct gb_hook *hook)
{
    struct gb_redis_flush *flush = GB_CONTAINER_OF(hook, struct gb_redis_flush, hook);
    if (flush->is_running) {
        return;
    }
    for (struct gb_redis_session *session = TAILQ_FIRST(&flush->sessions); session != NULL;
         session = TAILQ_NEXT(session, flush_link)) {
        GB_ASSERT(session->flush_state != GB_REDIS_FLUSH_FLUSHING);
        if (session->flush_state == GB_REDIS_FLUSH_GATHERING) {
            if (gb_conn_is_ready(session->peer.conn)) {
                continue;
            }
            gb_conn_pause(session->peer.conn);
        }
        session->flush_state = GB_REDIS_FLUSH_FLUSHING;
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
