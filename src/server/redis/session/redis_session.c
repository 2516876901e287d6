/* Runs each command of a connection as a transaction: see redis_session.h. */
#include "server/redis/session/redis_session.h"

#include <stdio.h>

#include "base/clock.h"
#include "server/redis/commands/commands.h"

#define SPARE_MAX_BYTES 4096u
#define IDLE_MAX_BYTES  (64 * GB_KIB)
#define END_BYTES       32u /* for the command that ends a MULTI */

static struct gb_redis_session *session_of(struct gb_txn *txn)
{
    return GB_CONTAINER_OF(txn, struct gb_redis_session, txn);
}

/* Keeps what the record needs of the arguments. */
static void note_call(struct gb_redis_session *session, const struct gb_redis_call *call)
{
    struct goblin_slice *key = &session->record.key;
    gb_redis_record_call(&session->record, call, session->client_before.multi.count);
    key->data = memmove(session->logged_key, key->data, key->len);
}

/* Keeps RAM for EXEC or DISCARD, which must be received even if the spool is full. */
static void reserve_end(struct gb_redis_session *session)
{
    struct gb_spoolbuf *input = &session->peer.input;
    if (gb_spoolbuf_reserve(input, END_BYTES) == NULL &&
        gb_txn_require(&session->txn, GB_TXN_ON_WORKER) && gb_spoolbuf_flush(input) < 0) {
        gb_txn_fail(&session->txn, GB_SPOOLBUF_EFULL);
    }
}

static void run_body(struct gb_txn *txn)
{
    struct gb_redis_session *session = session_of(txn);
    const struct gb_redis_multi before = session->client.multi;
    session->client_before = session->client;
    struct gb_redis_call call = {.redis = session->redis_loop->redis,
                                 .peer = &session->peer,
                                 .client = &session->client,
                                 .txn = txn,
                                 .reply = &session->reply,
                                 .argc = session->incoming.argc,
                                 .argv = session->argv};
    session->peer.time.tv_sec = 0;
    if (session->incoming.error < 0) {
        gb_txn_fail(txn, session->incoming.error);
    } else if (call.argc > 0 || gb_redis_load(&call, &(uint64_t){before.queued_bytes})) {
        gb_redis_multi_submit(&call);
        note_call(session, &call);
    }
    gb_txn_free_heap(txn, &call.heap);
    if (session->client.multi.queued_bytes > before.queued_bytes) {
        reserve_end(session);
    }
    gb_redis_join_run(session);
}

static void undo_attempt(struct gb_txn *txn)
{
    struct gb_redis_session *session = session_of(txn);
    session->client = session->client_before;
    gb_reply_clear(&session->reply);
    gb_redis_wait_continue(&session->peer, txn);
}

/* Returns the text of a failed transaction's error, and sets the code that must precede it. */
static const char *explain_failure(const struct gb_redis_session *session, const char **code,
                                   char buffer[GB_REPLY_ERROR_MAX])
{
    const struct gb_txn *txn = &session->txn;
    const struct gb_redis_options *options = &session->redis_loop->redis->options;
    const char *text = gb_reply_explain(txn->error);
    if (txn->error == GB_KV_ENOTLEADER || txn->error == GB_BACKEND_EFOREIGN) {
        text = gb_redis_route_redirect(session->redis_loop->redis, &session->peer, buffer);
    }
    if ((txn->error == -ENOSPC || txn->error == -ENOMEM) &&
        txn->loop->context->mode == GOBLIN_MODE_VOLATILE) {
        (void)snprintf(buffer, GB_REPLY_ERROR_MAX,
                       "%s (only --store-mode cache evicts keys without a TTL; to switch, stop the "
                       "server and run goblin resize --mode cache)",
                       text);
        text = buffer;
    }
    /* Clients take the other codes of a cluster to mean that nothing was written. */
    const bool needs_err = text != NULL && txn->mode == GB_TXN_IN_PIECES &&
                           !gb_has_prefix(text, "ERR") &&
                           (options->is_node || options->speaks_cluster);
    *code = text == NULL || needs_err ? "ERR " : "";
    return text != NULL ? text : gb_backend_explain(txn->loop->backend, txn->error);
}

static void reply_failure(struct gb_redis_session *session, size_t joined)
{
    const struct gb_txn *txn = &session->txn;
    char buffer[GB_REPLY_ERROR_MAX];
    const char *code = NULL;
    const char *reason = explain_failure(session, &code, buffer);
    char text[GB_REPLY_ERROR_MAX];
    int len = snprintf(text, sizeof(text), "-%s%.400s%s\r\n", code, reason,
                       txn->mode == GB_TXN_IN_PIECES ? " (some of its writes were made)" : "");
    const uint64_t queued = session->client.multi.count;
    gb_redis_multi_note_failure(&session->client, session->record.command);
    session->repeats = (struct gb_redis_repeats){.count = joined};
    /* After commands were queued without an error, some clients expect a reply for each. */
    if (queued > 0 && session->client.multi.state == GB_REDIS_MULTI_NONE) {
        session->repeats.count += queued - 1;
        char header[GB_REPLY_HEADER_MAX];
        session->repeats.offset = gb_reply_format_header(header, '*', (int64_t)queued);
        (void)gb_spoolbuf_try_append(&session->reply.text, header, session->repeats.offset);
    }
    if (txn->error == GB_KV_ENOTLEADER || txn->error == GB_KV_EUNAVAILABLE) {
        session->peer.is_misdirected = true;
    }
    session->record.outcome = GB_REDIS_REFUSED;
    if (!gb_spoolbuf_try_append(&session->reply.text, text, (size_t)len)) {
        gb_conn_abort(session->peer.conn, GB_CONN_END_session);
    }
}

static void end_command(struct gb_redis_session *session)
{
    const struct gb_redis_command *command = session->record.command;
    /* Any command that is not queued can be an EXEC, and any with counted keys a script. */
    const unsigned writing = GB_REDIS_WRITES | GB_REDIS_NOT_QUEUED | GB_REDIS_COUNTED_KEYS;
    const bool needs_save =
        session->txn.place == GB_TXN_ON_LOOP && command != NULL && (command->flags & writing) != 0;
    const size_t joined = gb_redis_join_end(session);
    if (!gb_txn_is_running(&session->txn)) {
        reply_failure(session, joined);
    } else if (session->txn.awaits_flush ||
               (needs_save && session->hold.state != GB_REDIS_FLUSH_NONE)) {
        gb_redis_flush_await(session);
    } else if (needs_save) {
        gb_conn_await_save(session->peer.conn);
    }
    gb_redis_flush_count(session, 1 + joined);
    gb_redis_input_reset(session);
    gb_redis_output_begin(session);
}

static void on_txn_done(struct gb_txn *txn)
{
    struct gb_redis_session *session = session_of(txn);
    end_command(session);
    gb_conn_resume(session->peer.conn);
}

static void swap_with_spare(struct gb_redis_session *session)
{
    const struct gb_spoolbuf spare = session->redis_loop->spare_text;
    session->redis_loop->spare_text = session->reply.text;
    session->reply.text = spare;
}

static void release_reply(struct gb_redis_session *session)
{
    struct gb_spoolbuf *text = &session->reply.text;
    if (text->spooled.slots == NULL && text->capacity <= SPARE_MAX_BYTES) {
        text->tail_len = 0;
        swap_with_spare(session);
    }
    gb_spoolbuf_rewind(&session->reader);
    gb_reply_clear(&session->reply);
}

/* Returns the command's start time. In a pipeline this is the end time of the previous command,
 * which saves a reading of the clock. */
static uint64_t start_timer(struct gb_redis_session *session)
{
    const uint64_t ended_ns = session->ended_ns;
    session->ended_ns = 0;
    if (ended_ns != 0) {
        return ended_ns;
    }
    return gb_clock_ns();
}

/* Runs the received command, or continues its reply. Returns true when both are complete. `next` is
 * the input after the command. */
static bool advance(struct gb_redis_session *session, struct goblin_slice next)
{
    if (session->phase == GB_REDIS_RECEIVED) {
        const uint64_t begun_ns = start_timer(session);
        session->record =
            (struct gb_redis_record){.begun_ns = begun_ns, .key = {session->logged_key, 0}};
        session->peer.cutoff = (struct gb_origin_cutoff){};
        session->peer.wait.until_ms = 0;
        session->joined.input = next;
        const uint64_t received = gb_conn_bytes_in(session->peer.conn);
        gb_txn_set_input(&session->txn, received - next.len, received);
        swap_with_spare(session);
        if (!gb_txn_start(&session->txn)) {
            gb_conn_pause(session->peer.conn);
            return false;
        }
        end_command(session);
    }
    if (!gb_redis_output_continue(session)) {
        return false;
    }
    release_reply(session);
    session->phase = GB_REDIS_RECEIVING;
    /* A long transaction takes the spool from others, so the request timeout applies to it. */
    const struct gb_redis_multi *multi = &session->client.multi;
    if (multi->queued_bytes + multi->watched_bytes > IDLE_MAX_BYTES) {
        gb_conn_set_stage(session->peer.conn, GB_CONN_RECEIVING);
    }
    if (session->client.access == GB_REDIS_LEAVING) {
        gb_conn_finish(session->peer.conn);
    } else if (session->redis_loop->leader.loop != NULL) {
        gb_redis_leader_notify(session);
    }
    return true;
}

static ptrdiff_t on_bytes(struct gb_conn *conn, const unsigned char *data, size_t len)
{
    struct gb_redis_session *session = gb_conn_state(conn);
    if (!gb_conn_is_pipelined(conn)) {
        session->ended_ns = 0;
    }
    const bool is_resumed = session->phase != GB_REDIS_RECEIVING;
    const size_t used =
        is_resumed ? 1 : gb_redis_input_receive(session, (struct goblin_slice){data, len});
    if (session->phase == GB_REDIS_RECEIVING) {
        return (ptrdiff_t)used;
    }
    /* A collected command runs in the next call, since a job may still be storing its end. */
    if ((is_resumed || session->incoming.argc > 0) &&
        advance(session, (struct goblin_slice){data + used, len - used})) {
        return (ptrdiff_t)(used + session->joined.used_bytes);
    }
    return is_resumed ? GB_CONN_AGAIN : (ptrdiff_t)used - 1;
}

static int on_open(struct gb_conn *conn)
{
    struct gb_redis_session *session = gb_conn_state(conn);
    struct gb_loop *loop = gb_conn_loop(conn);
    session->redis_loop = gb_loop_protocol_state(loop, &gb_redis_protocol);
    struct gb_redis *redis = session->redis_loop->redis;
    session->peer = (struct gb_redis_peer){.conn = conn,
                                           .id = atomic_fetch_add(&redis->last_client_id, 1) + 1,
                                           .opened_ms = loop->wall_ms,
                                           .input.loop = loop,
                                           .watches.loop = loop};
    session->client = gb_redis_client_initial(redis);
    session->seen = session->redis_loop->leader.changes;
    session->txn = (struct gb_txn){.txns = &redis->txns,
                                   .loop = loop,
                                   .body = run_body,
                                   .undo = undo_attempt,
                                   .done = on_txn_done};
    session->reply.text.loop = session->joined.records.loop = loop;
    return GOBLIN_OK;
}

/* A shutdown waits for an open MULTI. At other times its client counts as idle. */
static bool is_busy(const struct gb_conn *conn)
{
    const struct gb_redis_session *session = gb_conn_state((struct gb_conn *)(uintptr_t)conn);
    return session->txn.loop->draining && session->client.multi.state == GB_REDIS_MULTI_OPEN;
}

static void on_cut(struct gb_conn *conn, enum gb_conn_end why)
{
    const struct gb_redis_session *session = gb_conn_state(conn);
    static const char text[] = "-TRYAGAIN the server is short of memory\r\n";
    if (why == GB_CONN_END_memory && session->phase == GB_REDIS_RECEIVING) {
        gb_conn_append(conn, text, sizeof(text) - 1);
    }
}

static void on_free(struct gb_conn *conn)
{
    struct gb_redis_session *session = gb_conn_state(conn);
    gb_redis_flush_leave(session);
    gb_redis_free_subscriptions(&session->peer);
    session->client.multi = (struct gb_redis_multi){};
    gb_redis_input_reset(session);
    release_reply(session);
    gb_spoolbuf_clear(&session->redis_loop->spare_text);
}

const struct gb_conn_ops gb_redis_session_ops = {
    .state_bytes = sizeof(struct gb_redis_session),
    /* Its input, its watches, a reply with its reader, and the backlog with its reader. The records
     * of joined commands are freed before the reply's reader is used. */
    .library_bytes = 6 * (size_t)GB_SPOOLBUF_RESERVED_BYTES,
    .lingers = true,
    .has_backlog = true,
    .on_open = on_open,
    .on_bytes = on_bytes,
    .is_busy = is_busy,
    .on_cut = on_cut,
    .on_free = on_free,
};
