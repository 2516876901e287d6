/* HTTP on a connection: see http_session.h. */
#include "server/http/session/http_session.h"

#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "server/http/proxy/http_origin.h"

#define PARTIAL_STEP_BYTES 1024u

/* For the origin to send more, which shows whether a client that has hung up still reads. */
#define STREAM_HANGUP_MS 500
#define HANGUP_MS        5000

/* ---- the head ------------------------------------------------------------------------------ */

static void drop_partial(struct gb_http_conn *conn)
{
    struct gb_http_partial_head *partial = &conn->session.partial;
    free(partial->bytes);
    gb_loop_give_bytes(conn->http->loop, partial->capacity);
    *partial = (struct gb_http_partial_head){0};
}

/* Long heads take only spare memory, so that slow ones leave room for short requests. */
static bool extend_partial(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_partial_head *partial = &conn->session.partial;
    struct gb_loop *loop = conn->http->loop;
    size_t capacity = gb_align_up(partial->len + text.len, PARTIAL_STEP_BYTES);
    if (capacity > partial->capacity) {
        size_t more = capacity - partial->capacity;
        if (capacity <= GB_LIMITS_LEAST_BYTES / 4) {
            gb_limits_take_anyway(loop->limits, more);
        } else if (!gb_loop_take_or_borrow(loop, more)) {
            return false;
        }
        partial->capacity = capacity;
        char *bytes = realloc(partial->bytes, capacity);
        if (bytes == NULL) {
            return false;
        }
        partial->bytes = bytes;
    }
    memcpy(partial->bytes + partial->len, text.at, text.len);
    partial->len += text.len;
    return true;
}

/* `head` is parsed unless `refusal` is a status. */
static void begin_request(struct gb_http_conn *conn, struct gb_http_text head, int refusal)
{
    conn->session.phase = GB_HTTP_PHASE_PREPARE;
    conn->session.unread.bytes = GB_HTTP_LENGTH_UNKNOWN;
    gb_http_begin(conn, head, refusal);
    drop_partial(conn);
}

static size_t count_line_ends(struct gb_http_text text)
{
    size_t count = 0;
    while (count < text.len && (text.at[count] == '\r' || text.at[count] == '\n')) {
        count++;
    }
    return count;
}

/* Returns how many bytes were consumed. */
static size_t take_head(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_partial_head *partial = &conn->session.partial;
    size_t before = partial->len;
    text.len = gb_min(text.len, GB_HTTP_HEAD_MAX - before);
    if (before == 0) {
        size_t blank = count_line_ends(text);
        size_t len = blank > 0 ? 0 : gb_http_parse_head_len(text, 0);
        partial->blank_bytes += blank;
        if (blank > 0 && partial->blank_bytes > GB_HTTP_HEAD_MAX) {
            begin_request(conn, text, 400);
        } else if (len > 0) {
            begin_request(conn, (struct gb_http_text){text.at, len}, 0);
        }
        if (blank + len > 0) {
            return blank + len;
        }
    }
    text.len = gb_min(text.len, PARTIAL_STEP_BYTES); /* the rest may be the body */
    if (!extend_partial(conn, text)) {
        begin_request(conn, text, 503);
        return text.len;
    }
    const struct gb_http_text all = {partial->bytes, partial->len};
    size_t len = gb_http_parse_head_len(all, before);
    if (len > 0) {
        begin_request(conn, (struct gb_http_text){all.at, len}, 0);
        return len - before;
    }
    if (!gb_http_parse_is_plausible(all)) {
        begin_request(conn, all, 400);
    } else if (all.len == GB_HTTP_HEAD_MAX) {
        begin_request(conn, all, memchr(all.at, '\n', all.len) != NULL ? 431 : 414);
    }
    return text.len;
}

/* ---- the body ------------------------------------------------------------------------------ */

static bool may_step(const struct gb_http_conn *conn)
{
    return !conn->session.suspended && !conn->request.answered && !gb_conn_is_closed(conn->socket);
}

/* Returns how many bytes the step took. */
static size_t run_step(struct gb_http_conn *conn, const char *data, size_t len)
{
    struct gb_http_input input = {data, len};
    (void)conn->request.step(conn, &input);
    conn->request.bytes_in += len - input.len;
    return len - input.len;
}

static void invite_body(struct gb_http_conn *conn)
{
    struct gb_http_unread *unread = &conn->session.unread;
    conn->session.phase = GB_HTTP_PHASE_BODY;
    if (conn->request.fields.transfer_encoding.at != NULL) {
        unread->chunks = gb_http_parse_chunks_create();
        if (unread->chunks == NULL) {
            (void)gb_http_respond_error(conn, -ENOMEM);
        }
    }
    if (gb_http_text_same_name(conn->request.fields.expect, GB_HTTP_TEXT("100-continue"))) {
        gb_http_response_send_interim(conn, 100, gb_http_response_empty(conn));
    }
}

static size_t take_chunked(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_unread *unread = &conn->session.unread;
    uint64_t left = gb_http_parse_chunks_left(unread->chunks);
    if (left > 0) {
        text.len = run_step(conn, text.at, gb_min(text.len, left));
        gb_http_parse_chunks_take(unread->chunks, text);
        return text.len;
    }
    ssize_t skipped = gb_http_parse_chunks_skip(unread->chunks, text);
    if (skipped < 0) {
        (void)gb_http_respond_text(conn, 400, "malformed chunked encoding");
        return text.len;
    }
    if (gb_http_parse_chunks_ended(unread->chunks)) {
        unread->bytes = 0;
    }
    return (size_t)skipped;
}

static size_t take_body(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_unread *unread = &conn->session.unread;
    size_t at = 0;
    while (at < text.len && unread->bytes > 0 && may_step(conn)) {
        if (unread->chunks != NULL) {
            at += take_chunked(conn, (struct gb_http_text){text.at + at, text.len - at});
        } else {
            size_t taken = run_step(conn, text.at + at, gb_min(text.len - at, unread->bytes));
            unread->bytes -= taken;
            at += taken;
        }
    }
    return at;
}

/* ---- phases -------------------------------------------------------------------------------- */

static void end_request(struct gb_http_conn *conn)
{
    struct gb_http_session *session = &conn->session;
    bool closes = conn->request.output.closes || conn->http->loop->draining;
    session->phase = closes ? GB_HTTP_PHASE_CLOSE : GB_HTTP_PHASE_CLEAN;
    session->suspended = false;
    gb_wheel_drop(&conn->http->loop->wheel, &session->hangup.deadline);
    gb_wheel_drop(&conn->http->loop->wheel, &session->pause);
    free(session->unread.chunks);
    session->unread.chunks = NULL;
    gb_http_complete(conn);
    if (closes) {
        gb_conn_finish(conn->socket);
    }
}

static void prepare(struct gb_http_conn *conn)
{
    if (conn->request.method == GB_HTTP_PUT && conn->request.origin == NULL) {
        (void)run_step(conn, NULL, 0);
    }
    if (may_step(conn)) {
        invite_body(conn);
    }
}

/* False: the request waits for something. */
static bool advance(struct gb_http_conn *conn)
{
    struct gb_http_session *session = &conn->session;
    if (session->phase < GB_HTTP_PHASE_RESPOND && conn->request.answered) {
        session->phase = GB_HTTP_PHASE_RESPOND;
    }
    if (session->phase < GB_HTTP_PHASE_RESPOND && session->suspended) {
        return false;
    }
    switch (session->phase) {
    case GB_HTTP_PHASE_PREPARE:
        prepare(conn);
        return true;
    case GB_HTTP_PHASE_BODY:
        session->phase = session->unread.bytes == 0 ? GB_HTTP_PHASE_HANDLE : GB_HTTP_PHASE_BODY;
        return session->unread.bytes == 0;
    case GB_HTTP_PHASE_HANDLE:
        (void)run_step(conn, NULL, 0);
        return true;
    case GB_HTTP_PHASE_RESPOND:
        if (!gb_http_response_continue(conn)) {
            return false;
        }
        end_request(conn);
        return true;
    case GB_HTTP_PHASE_CLEAN:
        session->phase = conn->request.begun ? GB_HTTP_PHASE_CLEAN : GB_HTTP_PHASE_HEAD;
        return false;
    default:
        return false;
    }
}

static enum gb_conn_stage stage_of(const struct gb_http_session *session)
{
    switch (session->phase) {
    case GB_HTTP_PHASE_HEAD:
        /* Some clients send one CRLF after a body. */
        return session->partial.len > 0 || session->partial.blank_bytes > 2 ? GB_CONN_RECEIVING
                                                                            : GB_CONN_BETWEEN;
    case GB_HTTP_PHASE_BODY:
        return session->suspended ? GB_CONN_WORKING : GB_CONN_RECEIVING;
    case GB_HTTP_PHASE_CLOSE:
        return session->unread.bytes > 0 ? GB_CONN_RECEIVING : GB_CONN_BETWEEN;
    default:
        return GB_CONN_WORKING;
    }
}

/* ---- the connection's calls ---------------------------------------------------------------- */

static void on_close(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    enum gb_http_phase phase = conn->session.phase;
    if (!conn->session.running && phase > GB_HTTP_PHASE_HEAD && phase < GB_HTTP_PHASE_CLEAN) {
        if (conn->request.output.framing == GB_HTTP_FRAMING_CLOSE) { /* or it would look complete */
            const struct linger reset = {.l_onoff = 1};
            (void)setsockopt(gb_conn_fd(socket), SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
        }
        end_request(conn);
    }
}

static void run(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    conn->session.running = true;
    while (!gb_conn_is_closed(socket) && advance(conn)) {
    }
    conn->session.running = false;
    if (gb_conn_is_closed(socket)) {
        on_close(socket);
    } else {
        gb_conn_set_stage(socket, stage_of(&conn->session));
    }
}

static ptrdiff_t on_bytes(struct gb_conn *socket, const unsigned char *data, size_t len)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    const struct gb_http_text text = {(const char *)data, len};
    conn->session.running = true;
    size_t taken =
        conn->session.phase == GB_HTTP_PHASE_HEAD ? take_head(conn, text) : take_body(conn, text);
    run(socket);
    return (ptrdiff_t)taken;
}

static void hangup_fired(struct gb_deadline *deadline)
{
    struct gb_http_conn *conn =
        (void *)((char *)deadline - offsetof(struct gb_http_conn, session.hangup.deadline));
    if (conn->request.bytes_out == conn->session.hangup.bytes_out &&
        !gb_conn_is_blocked(conn->socket) && conn->request.origin->follower != NULL) {
        gb_conn_cut(conn->socket, GB_CONN_END_client);
    }
}

/* Only a write tells a client that has left from one that still reads. The store has something to
 * write soon, but an origin may be silent for long. */
static void on_hangup(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    struct gb_http_hangup *hangup = &conn->session.hangup;
    if (conn->request.origin == NULL) {
        return;
    }
    if (!conn->request.answered) {
        gb_http_response_probe(conn);
        return;
    }
    hangup->bytes_out = conn->request.bytes_out;
    hangup->deadline.fire = hangup_fired;
    int64_t wait_ms =
        conn->request.output.framing == GB_HTTP_FRAMING_LENGTH ? HANGUP_MS : STREAM_HANGUP_MS;
    gb_loop_arm(conn->http->loop, &hangup->deadline, conn->http->loop->now_ms + wait_ms);
}

static int on_open(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    conn->socket = socket;
    conn->listener = gb_conn_listener(socket);
    conn->http = gb_loop_protocol_state(gb_conn_loop(socket), conn->listener->protocol);
    conn->http->refs++;
    return GOBLIN_OK;
}

static void on_free(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    drop_partial(conn);
    gb_http_release(conn->http);
}

const struct gb_conn_ops gb_http_session_ops = {
    .state_bytes = sizeof(struct gb_http_conn),
    .turn_commands = 4, /* each may write megabytes */
    .evictable = true,
    .lingers = true,
    .on_open = on_open,
    .on_bytes = on_bytes,
    .on_flush = run,
    .on_hangup = on_hangup,
    .on_close = on_close,
    .on_free = on_free,
};
