/*
 * The memcached commands that store a new value: set, add, replace, cas and ms.
 *
 * A short value is stored with one backend change. A long one is an *upload*, which is streamed to
 * disk in these steps:
 *
 * 1. gb_mc_put_upload opens a stream.
 * 2. on_upload_begun passes the stream to the connection, which writes the value to it.
 * 3. on_upload_received returns the input to the parser, for the terminator.
 * 4. gb_mc_put_end commits the stream, and on_upload_committed responds.
 */
#include "server/memcache/mc_command.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* A value that is being streamed. It is reference-counted: the backend may use the stream after the
 * connection has closed, and a failed command needs its texts after the stream has ended. */
struct gb_mc_upload {
    struct gb_stream stream; /* must be first */
    unsigned refs;           /* one for the stream, and one while it is session->failed_upload */
    struct gb_mc_session *session; /* invalid once the connection has aborted the stream */
    struct gb_mc_request request;  /* a copy; its texts point to the arrays below */
    uint64_t begun_ns;
    char key[GB_MC_KEY_MAX];
    char opaque[GB_MC_OPAQUE_MAX];
};
static_assert(sizeof(struct gb_mc_upload) <= GB_CONN_COMMAND_STATE_BYTES, "fits the reservation");

/* ---- conditions and responses --------------------------------------------------------------- */

/* Returns whether the command requires a particular version. An ms in add mode ignores its C. */
static bool compares_cas(const struct gb_mc_request *request)
{
    return request->verb == GB_MC_CAS ||
           (request->verb == GB_MC_MS && gb_mc_has(request, 'C') && request->mode != 'E');
}

static enum goblin_condition condition_of(const struct gb_mc_request *request)
{
    if (compares_cas(request)) {
        return GOBLIN_IF_VERSION;
    }
    if (request->verb == GB_MC_ADD || (request->verb == GB_MC_MS && request->mode == 'E')) {
        return GOBLIN_IF_ABSENT;
    }
    if (request->verb == GB_MC_REPLACE || (request->verb == GB_MC_MS && request->mode == 'R')) {
        return GOBLIN_IF_PRESENT;
    }
    return GOBLIN_ALWAYS;
}

static void fill_options(const struct gb_mc_session *session, struct goblin_put_options *options)
{
    const struct gb_mc_request *request = &session->event.request;
    options->flags = request->client_flags;
    options->expires_ms = gb_mc_session_expiry(session, request->exptime_s);
    options->condition = condition_of(request);
    options->if_version = request->cas;
    options->version = request->new_cas;
}

/* The outcome of a put, as the text, meta and binary protocols express it. */
struct mc_put_outcome {
    const char *text;
    char code[3];
    enum gb_mc_status status;
};

/* Translates a put's result, which is not an error, into its outcome. */
static struct mc_put_outcome outcome_of(const struct gb_mc_request *request, int result)
{
    switch (result) {
    case GOBLIN_OK:
        return (struct mc_put_outcome){"STORED", "HD", GB_MC_STATUS_OK};
    case GOBLIN_CHANGED:
        return (struct mc_put_outcome){"EXISTS", "EX", GB_MC_STATUS_EXISTS};
    case GOBLIN_MISS:
        if (compares_cas(request)) {
            return (struct mc_put_outcome){"NOT_FOUND", "NF", GB_MC_STATUS_NOT_FOUND};
        }
        return (struct mc_put_outcome){"NOT_STORED", "NS", GB_MC_STATUS_NOT_FOUND};
    default:
        return (struct mc_put_outcome){"NOT_STORED", "NS", GB_MC_STATUS_EXISTS};
    }
}

static void count_cas(struct gb_mc_session *session, int result)
{
    if (!compares_cas(&session->event.request) || result < 0) {
        return;
    }
    if (result == GOBLIN_OK) {
        gb_mc_session_count(session, GB_MC_COUNT_cas_hits);
    } else if (result == GOBLIN_CHANGED) {
        gb_mc_session_count(session, GB_MC_COUNT_cas_badval);
    } else {
        gb_mc_session_count(session, GB_MC_COUNT_cas_misses);
    }
}

/* Counts a put that ended without an error, responds, and finishes the command. */
static void reply_put(struct gb_mc_session *session, int result, uint64_t version)
{
    const struct gb_mc_request *request = &session->event.request;
    struct mc_put_outcome outcome = outcome_of(request, result);
    gb_mc_session_count(session, GB_MC_COUNT_cmd_set);
    count_cas(session, result);
    uint64_t cas = result == GOBLIN_OK ? version : 0;
    if (request->binary) {
        gb_mc_reply_packet(session, outcome.status, cas, GB_MC_LITERAL(""));
    } else if (request->verb == GB_MC_MS) {
        const struct gb_mc_object object = {.size = request->size, .cas = cas};
        gb_mc_reply_meta(session, outcome.code, &object, result == GOBLIN_OK);
    } else {
        gb_mc_reply_line(session,
                         (struct gb_mc_text){outcome.text, __builtin_strlen(outcome.text)});
    }
    gb_mc_session_done(session, GB_METRICS_OP_put, outcome.text);
}

/* ---- failures ------------------------------------------------------------------------------- */

static void unref_upload(struct gb_mc_upload *upload)
{
    if (--upload->refs == 0) {
        free(upload);
    }
}

void gb_mc_put_free(struct gb_mc_session *session)
{
    if (session->failed_upload != NULL) {
        unref_upload(session->failed_upload);
        session->failed_upload = NULL;
    }
}

/* Reports the error of a failed put, after any deletion of the old value. */
static void finish_failed_put(struct gb_mc_session *session, int result)
{
    (void)result; /* the client gets the put's error, not the result of the delete */
    gb_mc_reply_error(session, session->put_error);
    gb_mc_session_done(session, GB_METRICS_OP_put,
                       session->put_error == GOBLIN_ETOOBIG ? "TOO_LARGE" : "FAILED");
    gb_mc_put_free(session);
}

/* As in memcached, a failed set also removes the key's old value. In store mode the old value
 * stays, unless the server is emulating memcached -M (limits_item). */
void gb_mc_put_refuse(struct gb_mc_session *session, int error)
{
    const struct gb_mc_request *request = &session->event.request;
    bool sets = request->verb == GB_MC_SET || request->verb == GB_MC_MS || request->mode == 'S';
    bool caches = session->mc_loop->loop->context->mode != GOBLIN_MODE_STORE ||
                  session->mc_loop->memcache->options.limits_item;
    session->put_error = error;
    if (sets && caches) {
        (void)gb_mc_session_new_change(session, GB_CHANGE_DELETE);
        gb_mc_session_change(session, finish_failed_put);
    } else {
        finish_failed_put(session, GOBLIN_OK);
    }
}

/* A meta command reports every error, even with q. */
void gb_mc_put_bad_terminator(struct gb_mc_session *session)
{
    struct gb_mc_request *request = &session->event.request;
    request->noreply = request->noreply && request->verb != GB_MC_MS;
    gb_mc_session_count(session, GB_MC_COUNT_cmd_set);
    gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR bad data chunk"));
}

/* ---- values in memory ----------------------------------------------------------------------- */

static void on_put_done(struct gb_mc_session *session, int result);

/* Handles a version conflict of ms with I: a value whose cas is older than the object's is stored
 * anyway, and marked stale. In that case, changes the put to replace the current version and keep
 * its expiry, and returns true so that the caller submits it again. */
static bool prepare_stale_put(struct gb_mc_session *session, int result)
{
    const struct gb_mc_request *request = &session->event.request;
    struct goblin_put_options *options = &session->change.options;
    if (result != GOBLIN_CHANGED || request->verb != GB_MC_MS || !gb_mc_has(request, 'I') ||
        gb_backend_stat(session->mc_loop->loop, session->change.key, &session->info) != GOBLIN_OK ||
        request->cas == 0 || request->cas >= session->info.version) {
        return false;
    }
    options->if_version = session->info.version;
    options->expires_ms = session->info.expires_ms;
    session->change.keeps = GOBLIN_KEEP_EXPIRY | GOBLIN_KEEP_MARKS;
    options->marks = GB_MC_STALE | (session->info.marks & GB_MC_TOKEN_SENT);
    return true;
}

static void on_put_done(struct gb_mc_session *session, int result)
{
    if (prepare_stale_put(session, result)) {
        gb_mc_session_change(session, on_put_done);
    } else if (result < 0) {
        gb_mc_put_refuse(session, result);
    } else {
        reply_put(session, result, session->change.version);
    }
}

void gb_mc_put_value(struct gb_mc_session *session, struct goblin_slice value)
{
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_PUT);
    change->value = value;
    fill_options(session, &change->options);
    gb_mc_session_change(session, on_put_done);
}

/* ---- streamed values ------------------------------------------------------------------------ */

static struct gb_mc_upload *upload_of(struct gb_stream *stream)
{
    return (struct gb_mc_upload *)stream; /* `stream` is the first member */
}

/* Drops the stream's reference once the backend has finished with an aborted stream. */
static void on_upload_gone(struct gb_stream *stream)
{
    unref_upload(upload_of(stream));
}

/* Aborts the session's stream. on_upload_gone releases it when the backend has finished with it. */
static void abort_upload(struct gb_mc_session *session)
{
    struct gb_stream *stream = &session->upload->stream;
    session->upload = NULL;
    session->awaits_terminator = false;
    gb_backend_stream_abort(stream);
}

/* Releases the session's upload after its stream has ended without an abort. */
static void release_upload(struct gb_mc_session *session)
{
    unref_upload(session->upload);
    session->upload = NULL;
}

/* Fails the upload's command. Keeps a reference, because deleting the old value may need the key
 * after the stream has ended. */
static void refuse_upload(struct gb_mc_session *session, int error)
{
    session->failed_upload = session->upload;
    session->failed_upload->refs++;
    gb_mc_put_refuse(session, error);
}

/* Makes the upload's request the session's current command again, for the response, and returns the
 * session. */
static struct gb_mc_session *restore_command(struct gb_mc_upload *upload)
{
    struct gb_mc_session *session = upload->session;
    session->event.request = upload->request;
    session->begun_ns = upload->begun_ns;
    return session;
}

static void on_upload_committed(struct gb_stream *stream)
{
    struct gb_mc_session *session = restore_command(upload_of(stream));
    struct gb_conn *conn = session->conn;
    if (!gb_conn_is_closed(conn)) {
        if (stream->result < 0) {
            refuse_upload(session, stream->result);
        } else {
            reply_put(session, stream->result, stream->version);
        }
    }
    release_upload(session);
    gb_conn_resume(conn);
}

/* Continues after the connection has received the whole value. On success, waits for the
 * terminator. After a write error, skips the terminator and fails the command. */
static void on_upload_received(struct gb_conn *conn, struct gb_stream *stream, int result)
{
    struct gb_mc_session *session = restore_command(upload_of(stream));
    gb_mc_parser_taken(&session->parser);
    if (result == GOBLIN_OK) {
        session->awaits_terminator = true;
        if (session->event.request.binary) { /* a packet has no terminator */
            gb_mc_put_end(session, gb_mc_parser_finish_value(&session->parser, NULL));
        } else {
            gb_conn_want(conn, 1);
        }
        return;
    }
    gb_mc_parser_swallow(&session->parser);
    refuse_upload(session, result);
    abort_upload(session);
}

/* Passes the open stream to the connection, or skips the value if the stream could not be
 * opened. */
static void on_upload_begun(struct gb_stream *stream)
{
    struct gb_mc_session *session = restore_command(upload_of(stream));
    struct gb_conn *conn = session->conn;
    bool closed = gb_conn_is_closed(conn);
    if (stream->result < 0) { /* the stream has ended, and needs no abort */
        if (!closed) {
            gb_mc_parser_swallow(&session->parser);
            refuse_upload(session, stream->result);
        }
        release_upload(session);
    } else if (closed) {
        abort_upload(session);
    } else {
        gb_conn_upload(conn, stream, stream->size, on_upload_received);
    }
    gb_conn_resume(conn);
}

void gb_mc_put_upload(struct gb_mc_session *session)
{
    struct gb_mc_upload *upload = calloc(1, sizeof(*upload));
    struct gb_loop *loop = session->mc_loop->loop;
    if (upload == NULL) {
        gb_mc_parser_swallow(&session->parser);
        gb_mc_put_refuse(session, -ENOMEM);
        return;
    }
    upload->refs = 1;
    upload->session = session;
    upload->begun_ns = session->begun_ns;
    upload->request = session->event.request;
    gb_mc_session_copy_text(&upload->request.key, upload->key);
    gb_mc_session_copy_text(&upload->request.opaque, upload->opaque);
    struct gb_stream *stream = &upload->stream;
    stream->key = gb_mc_slice(upload->request.key);
    stream->size = upload->request.size;
    stream->done = on_upload_begun;
    stream->gone = on_upload_gone;
    fill_options(session, &stream->options);
    session->upload = upload;
    gb_conn_pause(session->conn);
    gb_backend_stream_begin(loop, stream);
}

void gb_mc_put_end(struct gb_mc_session *session, bool good)
{
    struct gb_stream *stream = &session->upload->stream;
    (void)restore_command(session->upload);
    session->awaits_terminator = false;
    if (good) {
        stream->done = on_upload_committed;
        gb_conn_pause(session->conn);
        gb_backend_stream_commit(stream);
        return;
    }
    gb_mc_put_bad_terminator(session);
    abort_upload(session);
}

/* The session is responsible for an upload only while it waits for the terminator. While the value
 * is arriving, the connection aborts the stream. A pending backend call still runs its callback,
 * which cleans up. */
void gb_mc_put_close(struct gb_mc_session *session)
{
    if (session->awaits_terminator) {
        abort_upload(session);
    }
}
