/*
 * Receives commands. A short one stays in the connection's buffer. A long one, an inline one and
 * those of a MULTI are collected in a spool buffer. The long value of a SET goes straight to a
 * stream of the store, which the command's transaction commits.
 */
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "server/redis/session/redis_session.h"

#define SHORT_LINE_BYTES 2048u
#define HINTED_KEYS      16u

/* ---- the spool buffer ----------------------------------------------------------------------- */

static void run_spool(struct gb_job *job)
{
    struct gb_redis_session *session = GB_CONTAINER_OF(job, struct gb_redis_session, spool_job);
    int rc = gb_spoolbuf_append(&session->peer.input, session->spool_bytes.data,
                                session->spool_bytes.len);
    if (rc < 0) {
        session->incoming.error = rc;
        gb_spoolbuf_truncate(&session->peer.input, session->client.multi.queued_bytes);
    }
}

static void end_spool(struct gb_job *job)
{
    gb_conn_resume(GB_CONTAINER_OF(job, struct gb_redis_session, spool_job)->peer.conn);
}

static void collect(struct gb_redis_session *session, struct goblin_slice bytes)
{
    if (session->incoming.error == 0 &&
        !gb_spoolbuf_try_append(&session->peer.input, bytes.data, bytes.len)) {
        session->spool_bytes = bytes;
        session->spool_job = (struct gb_job){.run = run_spool, .done = end_spool};
        gb_conn_pause(session->peer.conn);
        gb_work_submit(session->txn.loop->work, session->txn.loop, &session->spool_job);
    }
}

/* ---- uploads -------------------------------------------------------------------------------- */

struct redis_value_upload {
    struct gb_stream stream;
    unsigned char key[];
};

static void free_upload(struct gb_stream *stream)
{
    free(GB_CONTAINER_OF(stream, struct redis_value_upload, stream));
}

static void on_uploaded(struct gb_conn *conn, struct gb_stream *stream, int result)
{
    struct gb_redis_session *session = gb_conn_state(conn);
    session->peer.upload = stream;
    session->incoming.error = result < 0 ? result : 0;
}

static void on_stream_begun(struct gb_stream *stream)
{
    struct gb_redis_session *session = stream->arg;
    struct gb_conn *conn = session->peer.conn;
    if (stream->result < 0) {
        session->incoming.error = stream->result;
        gb_conn_swallow(conn, stream->size);
        free_upload(stream);
    } else if (gb_conn_is_closed(conn)) {
        gb_backend_stream_abort(stream);
    } else {
        gb_conn_upload(conn, stream, stream->size, on_uploaded);
    }
    gb_conn_resume(conn);
}

/* Starts an upload if the input ends in a long value of a command that only stores it. Returns the
 * bytes before the value, or 0. */
static size_t try_upload(struct gb_redis_session *session, struct goblin_slice input,
                         const struct gb_resp_scan *scan)
{
    struct gb_resp_scanner *scanner = &session->incoming.scanner;
    if (scanner->begun < 3 || scanner->bulk_left == 0 || session->incoming.error < 0 ||
        !gb_txn_takes_uploads(&session->txn) ||
        gb_redis_is_at_sentinel(session->redis_loop->redis, &session->peer)) {
        return 0;
    }
    const struct gb_redis_command *command =
        gb_redis_table_find(session->redis_loop->redis, scan->words[0]);
    const struct goblin_slice value = scan->words[scanner->begun - 1];
    if (command == NULL || (command->flags & GB_REDIS_UPLOADS) == 0 ||
        scan->words[1].len > GB_REDIS_KEY_MAX ||
        scanner->begun != 2 + (unsigned)command->keys.value ||
        value.len <= session->txn.loop->limits->set.whole_bytes) {
        return 0;
    }
    unsigned char buffer[GOBLIN_KEY_MAX];
    const struct goblin_slice key =
        gb_redis_encode_key(session->client.database, scan->words[1], buffer);
    session->peer.slot = gb_slots_of_key(scan->words[1]);
    size_t used = (size_t)((const char *)value.data - (const char *)input.data);
    struct redis_value_upload *upload = malloc(sizeof(*upload) + key.len);
    if (upload == NULL || !gb_spoolbuf_try_append(&session->peer.input, input.data, used)) {
        free(upload);
        return 0;
    }
    memcpy(upload->key, key.data, key.len);
    upload->stream =
        (struct gb_stream){.key = {upload->key, key.len},
                           .size = value.len,
                           .options.durability = gb_txn_upload_durability(&session->txn),
                           .done = on_stream_begun,
                           .gone = free_upload,
                           .arg = session};
    scanner->bulk_left = 2;
    gb_conn_pause(session->peer.conn);
    gb_backend_stream_begin(session->txn.loop, &upload->stream);
    return used;
}

/* ---- commands ------------------------------------------------------------------------------- */

static size_t refuse_input(struct gb_redis_session *session, const char *error)
{
    struct gb_conn *conn = session->peer.conn;
    char text[128];
    gb_metrics_add(session->txn.loop->metrics, GB_METRICS_bad_requests, 1);
    gb_conn_append(conn, text,
                   (size_t)snprintf(text, sizeof(text), "-ERR Protocol error: %s\r\n", error));
    gb_conn_set_stage(conn, GB_CONN_RECEIVING); /* so that further input cannot reset the reply */
    gb_conn_finish(conn);
    return 0;
}

/* Waits for the rest of a command in the connection's buffer, if it is short so far. */
static bool await_rest(struct gb_redis_session *session, size_t used)
{
    uint64_t needed = used + session->incoming.scanner.bulk_left;
    if (needed > session->txn.loop->limits->set.whole_bytes ||
        gb_conn_should_stream(session->peer.conn)) {
        return false;
    }
    gb_conn_want(session->peer.conn, needed);
    session->incoming = (struct gb_redis_incoming){};
    return true;
}

/* Returns how many of a command's scanned words may be keys: every second one, from the first
 * argument on. */
static size_t count_likely_keys(const struct gb_resp_scan *scan, size_t word_count)
{
    const struct goblin_slice name = scan->words[0];
    if (name.len == 4 && strncasecmp(name.data, "mset", 4) == 0) {
        return gb_min(word_count, GB_RESP_WORDS) / 2;
    }
    return 1;
}

/* Lets the store prefetch for the next commands of a pipeline together. Most have their key
 * first. */
static void hint_keys(struct gb_redis_session *session, struct goblin_slice input)
{
    struct goblin_slice keys[2 * HINTED_KEYS];
    unsigned char names[2 * GOBLIN_KEY_MAX];
    struct gb_resp_scan scan = {.bulk_max = input.len};
    size_t count = 0;
    size_t used = 0;
    for (unsigned commands = 0;
         commands < HINTED_KEYS && count < GB_ARRAY_LEN(keys) && used <= GOBLIN_KEY_MAX;
         commands++) {
        struct gb_resp_scanner scanner = {};
        if (gb_resp_scan(&scanner, input, &scan) != GB_RESP_DONE || scanner.begun < 2) {
            break;
        }
        const size_t end = count + count_likely_keys(&scan, scanner.begun);
        for (size_t word = 1; count < gb_min(end, GB_ARRAY_LEN(keys)) && used <= GOBLIN_KEY_MAX;
             word += 2) {
            keys[count] =
                gb_redis_encode_key(session->client.database, scan.words[word], names + used);
            used += keys[count++].len;
        }
        input = (struct goblin_slice){(const char *)input.data + scan.used, input.len - scan.used};
        session->hinted_bytes += scan.used;
    }
    goblin_hint(session->txn.loop->store, keys, count);
}

/* Handles a command that starts in this input, is not queued and has few arguments. Returns false
 * if it must be collected. */
static bool receive_directly(struct gb_redis_session *session, struct goblin_slice input,
                             struct gb_resp_scan *scan)
{
    if (session->phase == GB_REDIS_RECEIVED) {
        if (session->hinted_bytes == 0 && scan->used < input.len) {
            hint_keys(session, input);
        }
        session->incoming.argc = session->incoming.scanner.count;
        for (size_t i = 0; i < session->incoming.argc; i++) {
            session->argv[i] =
                (struct gb_bytes){.data = scan->words[i].data, .len = scan->words[i].len};
        }
        return true;
    }
    size_t used = try_upload(session, input, scan);
    bool is_handled = true;
    if (used == 0) {
        is_handled = await_rest(session, scan->used);
    }
    scan->used = is_handled ? used : scan->used;
    return is_handled;
}

size_t gb_redis_input_receive(struct gb_redis_session *session, struct goblin_slice input)
{
    struct gb_conn *conn = session->peer.conn;
    struct gb_resp_scanner *scanner = &session->incoming.scanner;
    const uint64_t value_max = session->redis_loop->redis->options.value_max_bytes;
    const bool starts_array = scanner->count == 0 && *(const char *)input.data == '*';
    struct gb_resp_scan scan;
    scan.bulk_max = gb_max(value_max, GB_REDIS_BULK_MAX);
    scan.is_restricted = session->client.access == GB_REDIS_ANONYMOUS;
    enum gb_resp_status status = gb_resp_scan(scanner, input, &scan);
    if (status == GB_RESP_BAD) {
        return refuse_input(session, scan.error);
    }
    if (scan.used == 0 && input.len > SHORT_LINE_BYTES &&
        !gb_conn_await_line(conn, GB_RESP_INLINE_MAX)) {
        return refuse_input(session, "too big inline request");
    }
    if (scanner->count == 0 || scan.used == 0) {
        return scan.used;
    }
    if (scanner->longest > gb_max(value_max, GB_MIB)) {
        session->incoming.error = GOBLIN_ETOOBIG;
    }
    session->phase = status == GB_RESP_DONE ? GB_REDIS_RECEIVED : GB_REDIS_RECEIVING;
    if (!starts_array || scanner->count > GB_RESP_WORDS ||
        session->client.multi.state != GB_REDIS_MULTI_NONE ||
        !receive_directly(session, input, &scan)) {
        collect(session, (struct goblin_slice){input.data, scan.used});
    }
    session->hinted_bytes -= gb_min(session->hinted_bytes, scan.used);
    gb_conn_set_stage(conn, status == GB_RESP_MORE && scan.used > 0 ? GB_CONN_RECEIVING
                                                                    : GB_CONN_BETWEEN);
    return scan.used;
}

static void shorten(struct gb_spoolbuf *buffer, uint64_t len)
{
    if (len > 0) {
        gb_spoolbuf_truncate(buffer, len);
    } else if (buffer->tail != NULL || buffer->spooled.slots != NULL) {
        gb_spoolbuf_clear(buffer);
    }
}

void gb_redis_input_reset(struct gb_redis_session *session)
{
    if (session->peer.upload != NULL) {
        gb_backend_stream_abort(session->peer.upload); /* a commit has taken only its writer */
        session->peer.upload = NULL;
    }
    shorten(&session->peer.input, session->client.multi.queued_bytes);
    shorten(&session->peer.watches, session->client.multi.watched_bytes);
    session->incoming = (struct gb_redis_incoming){};
}
