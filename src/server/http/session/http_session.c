/*
 * The state machine of an HTTP connection. See http_session.h and docs/adr/0014.
 *
 * Problem: The loop must never block. Yet a request arrives in arbitrary pieces, its handler may
 * wait for the disk or an origin, and the client may disconnect at any time.
 *
 * Method: on_bytes passes input to the parser of the head or to the request's step. run_session
 * then advances through the phases until the request must wait, and tells the connection whether to
 * read more. The connection calls run_session again when the request is resumed or the socket
 * becomes writable.
 *
 * Invariants: A connection has one request at a time, and the next head is not parsed until the
 * previous request has been cleaned up. The step is not called while the request is suspended, or
 * after it has responded. A request does not end while its step or producer is on the call stack.
 */
#include "server/http/session/http_session.h"

#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/http/proxy/http_collect.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/session/http_reservation.h"

/* An incomplete head is buffered in increments of this size. */
#define PARTIAL_STEP_BYTES 1024u

/* How long to wait for more data from the origin after a client has closed its sending half. Only
 * writing that data shows whether the client still reads. The longer time applies to a response
 * with a Content-Length. */
#define STREAM_HANGUP_MS 500
#define HANGUP_MS        5000
#define PROBE_DELAY_MS   250

/* ---- the head ------------------------------------------------------------------------------ */

static void free_partial_head(struct gb_http_conn *conn)
{
    struct gb_http_partial_head *partial = &conn->session.partial;
    free(partial->bytes);
    gb_account_refund(gb_conn_account(conn->socket), partial->capacity);
    *partial = (struct gb_http_partial_head){};
}

/* Appends `text` to the buffered head, and returns false if memory is short. */
static bool extend_partial_head(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_partial_head *partial = &conn->session.partial;
    size_t capacity = gb_align_up(partial->len + text.len, PARTIAL_STEP_BYTES);
    if (capacity > partial->capacity) {
        if (!gb_http_reservation_take_head(conn, capacity - partial->capacity, capacity)) {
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

/* Starts a request with `head`, or refuses it if `refusal` is a status. `head` may point into the
 * buffered head, which is freed afterwards. */
static void begin_request(struct gb_http_conn *conn, struct gb_http_text head, int refusal)
{
    conn->session.phase = GB_HTTP_PHASE_ADMIT;
    conn->session.unread.bytes = GB_HTTP_LENGTH_UNKNOWN;
    gb_http_begin(conn, head, refusal);
    free_partial_head(conn);
}

static size_t count_line_ends(struct gb_http_text text)
{
    size_t count = 0;
    while (count < text.len && (text.at[count] == '\r' || text.at[count] == '\n')) {
        count++;
    }
    return count;
}

/* Consumes bytes of a request's head, and starts the request once the head is complete or clearly
 * invalid. Returns the number of bytes consumed. */
static size_t consume_head(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_partial_head *partial = &conn->session.partial;
    size_t buffered = partial->len;
    text.len = gb_min(text.len, GB_HTTP_HEAD_MAX - buffered);
    /* Nothing is buffered. Skip empty lines before the request (RFC 9112, 2.2), or parse a head
     * that has arrived whole without buffering it. */
    if (buffered == 0) {
        size_t blank = count_line_ends(text);
        size_t len = 0;
        if (blank == 0) {
            len = gb_http_parse_head_len(text, 0);
        }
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
    /* Buffer only a little at a time, because the rest of the input may be the body. */
    text.len = gb_min(text.len, PARTIAL_STEP_BYTES);
    if (!extend_partial_head(conn, text)) {
        begin_request(conn, text, 503);
        return text.len;
    }
    const struct gb_http_text head = {partial->bytes, partial->len};
    size_t len = gb_http_parse_head_len(head, buffered);
    if (len > 0) {
        begin_request(conn, (struct gb_http_text){head.at, len}, 0);
        return len - buffered;
    }
    /* The head is still incomplete. Refuse it now if it is not HTTP, or has reached the size limit:
     * 414 if the request line alone is too long, otherwise 431. */
    if (!gb_http_parse_is_plausible(head)) {
        begin_request(conn, head, 400);
    } else if (head.len == GB_HTTP_HEAD_MAX) {
        begin_request(conn, head, memchr(head.at, '\n', head.len) != NULL ? 431 : 414);
    }
    return text.len;
}

/* ---- the body ------------------------------------------------------------------------------ */

static bool can_run_step(const struct gb_http_conn *conn)
{
    return !conn->session.suspended && !conn->request.responded && !gb_conn_is_closed(conn->socket);
}

/* Calls the request's step with the given input, and returns how many bytes it consumed. */
static size_t run_step(struct gb_http_conn *conn, const char *data, size_t len)
{
    struct gb_http_input input = {data, len};
    (void)conn->request.step(conn, &input);
    conn->request.bytes_in += len - input.len;
    return len - input.len;
}

/* Enters the BODY phase, and sends 100 Continue if the client waits for it. */
static void begin_body(struct gb_http_conn *conn)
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

/* Consumes the next part of a chunked body: either data, which goes to the step, or framing.
 * Returns the number of bytes consumed. */
static size_t consume_chunked(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_unread *unread = &conn->session.unread;
    uint64_t left = gb_http_parse_chunks_left(unread->chunks);
    if (left > 0) {
        text.len = run_step(conn, text.at, gb_min(text.len, left));
        gb_http_parse_chunks_consume(unread->chunks, text);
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

/* Passes body bytes to the step until the input or the body ends, or the step suspends or responds.
 * Returns the number of bytes consumed. */
static size_t consume_body(struct gb_http_conn *conn, struct gb_http_text text)
{
    struct gb_http_unread *unread = &conn->session.unread;
    size_t at = 0;
    while (at < text.len && unread->bytes > 0 && can_run_step(conn)) {
        if (unread->chunks != NULL) {
            at += consume_chunked(conn, (struct gb_http_text){text.at + at, text.len - at});
        } else {
            size_t consumed = run_step(conn, text.at + at, gb_min(text.len - at, unread->bytes));
            unread->bytes -= consumed;
            at += consumed;
        }
    }
    return at;
}

/* ---- phases -------------------------------------------------------------------------------- */

/* Logs and cleans up the request, then either prepares for the next one or closes the
 * connection. */
static void end_request(struct gb_http_conn *conn)
{
    struct gb_http_session *session = &conn->session;
    bool closes = conn->request.output.closes || conn->http->loop->draining;
    session->phase = closes ? GB_HTTP_PHASE_CLOSE : GB_HTTP_PHASE_CLEAN;
    session->suspended = false;
    gb_wheel_drop(&conn->http->loop->wheel, &session->hangup.deadline);
    gb_wheel_drop(&conn->http->loop->wheel, &session->pause);
    gb_loop_leave(&conn->http->loop->memory_queue, &session->admission);
    free(session->unread.chunks);
    session->unread.chunks = NULL;
    gb_http_complete(conn);
    if (closes) {
        gb_conn_finish(conn->socket);
    }
}

/* Runs the PREPARE phase. The step of a PUT runs before the body is requested, so that it can
 * refuse or delay the upload. */
static void run_prepare_phase(struct gb_http_conn *conn)
{
    if (conn->request.method == GB_HTTP_PUT && conn->request.origin == NULL) {
        (void)run_step(conn, NULL, 0);
    }
    if (can_run_step(conn)) {
        begin_body(conn);
    }
}

/* Returns true when the whole body has been passed to the connection. */
static bool produce_body(struct gb_http_conn *conn)
{
    if (conn->request.output.produce == NULL) {
        return true;
    }
    if (conn->request.origin != NULL) {
        return gb_http_spool_produce(conn);
    }
    return conn->request.output.produce(conn);
}

/* Does one unit of work in the current phase. Returns false if the session must now wait: for
 * input, for gb_http_resume, or for the socket. */
static bool advance_phase(struct gb_http_conn *conn)
{
    struct gb_http_session *session = &conn->session;
    if (session->phase < GB_HTTP_PHASE_RESPOND && conn->request.responded) {
        session->phase = GB_HTTP_PHASE_RESPOND;
        gb_http_reservation_lower(conn);
    }
    if (session->phase < GB_HTTP_PHASE_RESPOND && session->suspended) {
        return false;
    }
    switch (session->phase) {
    case GB_HTTP_PHASE_ADMIT:
        if (gb_http_reservation_admit(conn)) {
            session->phase = GB_HTTP_PHASE_PREPARE;
            gb_http_start(conn);
        }
        return true;
    case GB_HTTP_PHASE_PREPARE:
        run_prepare_phase(conn);
        return true;
    case GB_HTTP_PHASE_BODY:
        session->phase = session->unread.bytes == 0 ? GB_HTTP_PHASE_HANDLE : GB_HTTP_PHASE_BODY;
        return session->unread.bytes == 0;
    case GB_HTTP_PHASE_HANDLE:
        (void)run_step(conn, NULL, 0);
        return true;
    case GB_HTTP_PHASE_RESPOND:
        if (!produce_body(conn)) {
            return false;
        }
        gb_http_response_end(conn);
        end_request(conn);
        return true;
    case GB_HTTP_PHASE_CLEAN:
        /* gb_http_clean zeroes the request once no operation uses it. */
        session->phase = conn->request.begun ? GB_HTTP_PHASE_CLEAN : GB_HTTP_PHASE_HEAD;
        return false;
    default:
        return false;
    }
}

/* Returns the connection's stage for the session's phase. The stage determines whether the socket
 * is read, and which timeout applies. */
static enum gb_conn_stage stage_of(const struct gb_http_session *session)
{
    switch (session->phase) {
    case GB_HTTP_PHASE_HEAD:
        /* Some clients send one CRLF after a body; that does not start a request. */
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

/* ---- callbacks of the connection ------------------------------------------------------------ */

/* Ends the request that is in progress when the connection closes. If the session is running, does
 * nothing: run_session calls this function again once the step or producer has returned. */
static void on_close(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    enum gb_http_phase phase = conn->session.phase;
    if (!conn->session.running && phase > GB_HTTP_PHASE_HEAD && phase < GB_HTTP_PHASE_CLEAN) {
        /* A normal close would make this truncated body look complete, so send a reset. */
        if (conn->request.output.framing == GB_HTTP_FRAMING_CLOSE) {
            const struct linger reset = {.l_onoff = 1};
            (void)setsockopt(gb_conn_fd(socket), SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
        }
        end_request(conn);
    }
}

/* Advances the session until it must wait or the connection closes. */
static void run_session(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    conn->session.running = true;
    while (!gb_conn_is_closed(socket) && advance_phase(conn)) {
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
    size_t consumed;
    if (conn->session.phase == GB_HTTP_PHASE_HEAD) {
        consumed = consume_head(conn, text);
    } else {
        consumed = consume_body(conn, text);
    }
    run_session(socket);
    return (ptrdiff_t)consumed;
}

/* Closes the connection of a client that has hung up, if the request is still waiting for the
 * origin and has sent nothing since. */
static void on_hangup_timeout(struct gb_deadline *deadline)
{
    struct gb_http_conn *conn =
        GB_CONTAINER_OF(deadline, struct gb_http_conn, session.hangup.deadline);
    if (conn->request.bytes_out == conn->session.hangup.bytes_out &&
        !gb_conn_is_blocked(conn->socket) && conn->request.origin->follower != NULL) {
        gb_conn_abort(conn->socket, GB_CONN_END_client);
    }
}

static void on_hangup(struct gb_conn *socket);

static void on_probe_due(struct gb_deadline *deadline)
{
    on_hangup(GB_CONTAINER_OF(deadline, struct gb_http_conn, session.hangup.deadline)->socket);
}

/* Handles a client that has closed its sending half. Only a write reveals whether it has left or is
 * still reading. A response from the store writes soon anyway, but an origin may be silent for a
 * long time. A request for an origin therefore probes the client or, if its response has begun,
 * starts a timeout. The probe waits until the origin has a body that the client has sent whole. */
static void on_hangup(struct gb_conn *socket)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    struct gb_http_hangup *hangup = &conn->session.hangup;
    if (conn->request.origin == NULL) {
        return;
    }
    if (!conn->request.responded && gb_http_collect_has_unsent(conn)) {
        hangup->deadline.fire = on_probe_due;
        gb_loop_arm(conn->http->loop, &hangup->deadline, conn->http->loop->now_ms + PROBE_DELAY_MS);
        return;
    }
    if (!conn->request.responded) {
        gb_http_response_probe(conn);
        return;
    }
    hangup->bytes_out = conn->request.bytes_out;
    hangup->deadline.fire = on_hangup_timeout;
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
    free_partial_head(conn);
    gb_origin_login_release(conn->login);
    gb_http_release(conn->http);
}

const struct gb_conn_ops gb_http_session_ops = {
    .state_bytes = sizeof(struct gb_http_conn),
    .iteration_commands = 4, /* few, because each request may write megabytes */
    .evictable = true,
    .lingers = true,
    .on_open = on_open,
    .on_bytes = on_bytes,
    .on_flush = run_session,
    .on_hangup = on_hangup,
    .on_close = on_close,
    .on_free = on_free,
};
