/*
 * The memcached commands that read objects: get, gets, gat, gats, mg and me.
 *
 * Problem: the keys of a pipeline are read concurrently and may complete in any order, after the
 * parser has moved on. Responses must still leave in request order, and a key line (a text get or
 * gat) must end with END, or with an error if any of its keys failed.
 *
 * Method: each key gets a pending response (struct gb_mc_answer) and a send (conn_send.h), which
 * holds its position in the output. on_head writes the header, the connection sends the value, and
 * on_body releases the response. on_key_sent runs later, in request order: it collects the read
 * errors of a line and writes the line's ending. A command that also changes the object (gat, or mg
 * when it sets the expiry or wins) does so before it starts the send.
 *
 * Invariants: the callbacks of a send use the response's copy of the request, because the session
 * may be at a later command. on_key_sent uses only the send's tags and the session, because the
 * response has been released.
 */
#include "server/backend/count_get.h"
#include "server/memcache/mc_command.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/loop/context.h"
#include "server/memcache/mc_watch.h"

/* A gat or mg that sets an expiry in the past must still return the object. The object first gets
 * this grace period in which to be read, and is expired as soon as it has been sent. */
#define GRACE_MS 1000

/* In store mode, a value up to memcached's usual size limit is verified before any of it is sent. A
 * failed read then gets an error response, and need not close the connection. */
#define WITHHOLD_BYTES GB_MIB

/* Indexes into gb_send_tag. TAG_RESPONSE is valid until on_body; the others also in on_key_sent. */
enum tag {
    TAG_RESPONSE,
    TAG_SESSION,
    TAG_READ_ERROR, /* the negated read error of a key in a key line; 0: none */
    /* 0: more keys follow; 1: the last key; above 1: the last key, and 1 plus the negated error
     * that ends the line */
    TAG_LINE_END,
};

/* ---- pending responses ---------------------------------------------------------------------- */

/* Creates a pending response for the current command and links it into the session's list. Returns
 * NULL if there is no memory. */
static struct gb_mc_answer *new_response(struct gb_mc_session *session)
{
    struct gb_mc_answer **spare = &session->mc_loop->spare_response;
    struct gb_mc_answer *response = *spare != NULL ? *spare : malloc(sizeof(*response));
    *spare = NULL;
    if (response == NULL || !gb_account_spend(gb_conn_account(session->conn), sizeof(*response))) {
        free(response);
        return NULL;
    }
    memset(response, 0, offsetof(struct gb_mc_answer, key));
    response->session = session;
    response->request = session->event.request;
    response->begun_ns = session->begun_ns;
    response->next = session->responses;
    if (session->responses != NULL) {
        session->responses->prev = response;
    }
    session->responses = response;
    return response;
}

/* Frees a response, which must already be unlinked from its session. */
static void release_response(struct gb_mc_answer *response)
{
    gb_account_refund(gb_conn_account(response->session->conn), sizeof(*response));
    struct gb_mc_answer **spare = &response->session->mc_loop->spare_response;
    if (*spare == NULL) {
        *spare = response;
    } else {
        free(response);
    }
}

/* Unlinks a response from its session's list. */
static void unlink_response(struct gb_mc_answer *response)
{
    struct gb_mc_session *session = response->session;
    if (response->prev != NULL) {
        response->prev->next = response->next;
    } else {
        session->responses = response->next;
    }
    if (response->next != NULL) {
        response->next->prev = response->prev;
    }
}

void gb_mc_get_close(struct gb_mc_session *session)
{
    struct gb_mc_answer *response = session->responses;
    bool paused = false;
    session->responses = NULL;
    while (response != NULL) {
        struct gb_mc_answer *next = response->next;
        paused = paused || response->expires;
        release_response(response);
        response = next;
    }
    /* end_grace will not run, so end the pause that send_object began. */
    if (paused) {
        gb_conn_resume(session->conn);
    }
}

/* ---- expiry times in the past --------------------------------------------------------------- */

/* Returns the expiry to store: expires_ms, or the end of a grace period if that time has passed.
 * Sets session->expiring in the latter case. */
static int64_t apply_grace(struct gb_mc_session *session, int64_t expires_ms)
{
    int64_t now_ms = session->mc_loop->loop->wall_ms;
    session->expiring = expires_ms != 0 && expires_ms <= now_ms;
    return session->expiring ? now_ms + GRACE_MS : expires_ms;
}

/* Ignores the result: if the update failed, the object expires when its grace period ends. */
static void on_grace_ended(struct gb_mc_session *session, int result)
{
    (void)session;
    (void)result;
}

/* Expires the object that has just been sent, unless its version has changed, and ends the pause
 * that send_object began. */
static void end_grace(struct gb_mc_session *session)
{
    if (!gb_conn_is_closed(session->conn)) {
        uint64_t version = session->change.before.version;
        gb_mc_session_new_change(session, GB_CHANGE_AMEND)->amendment = (struct goblin_amendment){
            .what = GOBLIN_AMEND_EXPIRES,
            .expires_ms = gb_mc_session_expiry(session, -1),
            .condition = GOBLIN_IF_VERSION,
            .if_version = version,
        };
        gb_mc_session_change(session, on_grace_ended);
    }
    gb_conn_resume(session->conn);
}

/* ---- sending an object ---------------------------------------------------------------------- */

static struct gb_mc_answer *response_of(struct gb_send *send)
{
    return (struct gb_mc_answer *)(uintptr_t)gb_send_tag(send)[TAG_RESPONSE];
}

static char *write_text_head(const struct gb_mc_answer *response, const struct goblin_info *info,
                             char *to)
{
    enum gb_mc_verb verb = response->request.verb;
    bool cas = verb == GB_MC_GETS || verb == GB_MC_GATS;
    return gb_mc_write_value_head(to, response->request.key, info->flags, info->size,
                                  cas ? &info->version : NULL);
}

/* Writes the first line of an mg hit. */
static char *write_meta_head(const struct gb_mc_answer *response, const struct goblin_info *info,
                             char *to)
{
    struct gb_mc_object object;
    gb_mc_session_describe(response->session, info, &object);
    if (response->touches) {
        object.left_before_s = response->left_before_s;
    }
    if (response->expires) {
        object.left_s = 0;
    }
    /* The object's token-sent mark was set by this very request, so report W and not Z. */
    if (response->won) {
        object.won = true;
        object.sent = false;
    }
    return gb_mc_write_meta(to, &response->request,
                            gb_mc_has(&response->request, 'v') ? "VA" : "HD", &object);
}

/* Writes a binary response up to its value. If `info` is NULL, writes a whole miss, whose body is
 * the key if the opcode returns keys, and the status text otherwise. */
static char *write_packet_head(const struct gb_mc_answer *response, const struct goblin_info *info,
                               char *to)
{
    struct gb_mc_response packet = {};
    struct gb_mc_text text = {NULL, 0};
    if (gb_mc_has(&response->request, 'k')) {
        packet.key = response->request.key;
    }
    if (info != NULL) {
        packet.cas = info->version;
        packet.flags = &info->flags;
        packet.value_len = info->size;
    } else {
        packet.status = GB_MC_STATUS_NOT_FOUND;
        text = packet.key.len == 0 ? gb_mc_binary_status_text(packet.status) : text;
        packet.value_len = text.len;
    }
    return gb_mc_write_text(gb_mc_binary_write(to, &response->request, &packet), text);
}

static char *write_hit_head(const struct gb_mc_answer *response, const struct goblin_info *info,
                            char *to)
{
    if (response->request.binary) {
        return write_packet_head(response, info, to);
    }
    if (response->request.verb == GB_MC_MG) {
        return write_meta_head(response, info, to);
    }
    return write_text_head(response, info, to);
}

/* Appends the response for a miss. A key line and a quiet command get none. */
static void append_miss(struct gb_send *send, const struct gb_mc_answer *response)
{
    const struct gb_mc_request *request = &response->request;
    if ((request->binary || request->verb == GB_MC_MG) && !request->noreply) {
        char text[GB_MC_META_HEAD_MAX];
        const char *end;
        if (request->binary) {
            end = write_packet_head(response, NULL, text);
        } else {
            end = gb_mc_write_meta(text, request, "EN", NULL);
        }
        gb_send_append(send, text, (size_t)(end - text));
    }
}

static void count_lookup(struct gb_mc_session *session, bool touches, bool hit)
{
    if (touches) {
        gb_mc_session_count(session, GB_MC_COUNT_cmd_touch);
        gb_mc_session_count(session, hit ? GB_MC_COUNT_touch_hits : GB_MC_COUNT_touch_misses);
    } else {
        gb_mc_session_count(session, GB_MC_COUNT_cmd_get);
        gb_mc_session_count(session, hit ? GB_MC_COUNT_get_hits : GB_MC_COUNT_get_misses);
    }
}

/* Returns whether the request is one key of a key line. */
static bool is_in_key_line(const struct gb_mc_request *request)
{
    return !request->binary && request->verb != GB_MC_MG;
}

/* Returns true in store mode and in a cluster, where a failed read must be reported as an error and
 * not as a miss. */
static bool reports_read_errors(const struct gb_mc_session *session)
{
    return session->replicated != NULL ||
           session->mc_loop->loop->context->mode != GOBLIN_MODE_CACHE;
}

/* Handles the result of a lookup: writes the header of a hit or the response to a miss, or saves an
 * error for on_body. Is called a second time if a value that was being verified before sending
 * cannot be read. */
static enum gb_send_answer on_head(struct gb_send *send, int result, const struct goblin_info *info,
                                   struct goblin_slice meta)
{
    (void)meta;
    static_assert((size_t)GB_MC_BINARY_HEAD_MAX <= (size_t)GB_MC_META_HEAD_MAX,
                  "one room for heads");
    struct gb_mc_answer *response = response_of(send);
    const struct gb_mc_request *request = &response->request;
    bool is_meta = request->verb == GB_MC_MG;
    if (!response->hit) { /* `hit` is set in the second call: do not count twice */
        count_lookup(response->session, response->touches, result == GOBLIN_OK);
        gb_mc_watch_fetch(response->session, request, info);
    }
    response->hit = false;
    response->bytes = 0;
    gb_mc_count_many(&response->session->mc_loop->counts, GB_MC_COUNT_get_failed, result < 0);
    if (result < 0 && reports_read_errors(response->session)) {
        response->error = result;
        return GB_SEND_NO_BODY;
    }
    if (result != GOBLIN_OK) { /* a cache also reports an unreadable object as a miss */
        append_miss(send, response);
        return GB_SEND_NO_BODY;
    }
    if (request->binary && info->size > GB_MC_BINARY_VALUE_MAX) {
        response->error = GOBLIN_ETOOBIG;
        return GB_SEND_NO_BODY;
    }
    char text[GB_MC_META_HEAD_MAX];
    const char *end = write_hit_head(response, info, text);
    response->hit = true;
    response->bytes = info->size;
    bool body = !is_meta || gb_mc_has(request, 'v');
    /* Without memory, appending closes the connection and releases `response`, so it comes last. */
    gb_send_append(send, text, (size_t)(end - text));
    return body ? GB_SEND_BODY : GB_SEND_NO_BODY;
}

static const char *log_status(const struct gb_mc_answer *response)
{
    if (response->hit) {
        return "HIT";
    }
    return response->error != 0 ? "FAILED" : "MISS";
}

static void log_response(const struct gb_mc_answer *response, enum gb_metrics_tier tier)
{
    struct gb_loop *loop = response->session->mc_loop->loop;
    uint64_t duration_ns = gb_mc_session_stop_timer(response->session, response->begun_ns);
    gb_metrics_time(loop->metrics, GB_METRICS_OP_get, tier, duration_ns);
    if (gb_log_wants_access(loop->log, duration_ns)) {
        const struct gb_log_access access = {
            .protocol = gb_memcache_protocol.name,
            .peer = gb_conn_peer(response->session->conn),
            .command = gb_mc_verb_name(response->request.verb),
            .status = log_status(response),
            .key = gb_mc_slice(response->request.key),
            .bytes_out = response->bytes,
            .tier = tier,
            .duration_ns = duration_ns,
        };
        gb_log_access(loop, &access);
    }
}

static void append_read_error(struct gb_send *send, const struct gb_mc_session *session,
                              const struct gb_mc_request *request, int error)
{
    char text[GB_MC_ERROR_MAX];
    const char *end = gb_mc_reply_write_read_error(session, request, error, text);
    gb_send_append(send, text, (size_t)(end - text));
}

/* Completes a response after its value, miss or error: appends the terminator or the error, logs
 * the request and releases the response. The error of a key in a key line is left in a tag for
 * on_key_sent. */
static void on_body(struct gb_send *send, bool from_ram)
{
    struct gb_mc_answer *response = response_of(send);
    struct gb_mc_session *session = response->session;
    bool expires = response->expires;
    bool body = response->hit && !response->request.binary && /* a value that needs \r\n */
                (response->request.verb != GB_MC_MG || gb_mc_has(&response->request, 'v'));
    /* Unlink the response first. Without memory, appending closes the connection, which releases
     * every response that is still in the session's list. */
    unlink_response(response);
    if (response->error != 0 && is_in_key_line(&response->request)) {
        gb_send_tag(send)[TAG_READ_ERROR] = (uint64_t)-response->error;
    } else if (response->error != 0) {
        append_read_error(send, session, &response->request, response->error);
    } else if (body) {
        gb_send_append(send, "\r\n", 2);
    }
    enum gb_metrics_tier hit_tier = from_ram ? GB_METRICS_TIER_ram : GB_METRICS_TIER_disk;
    log_response(response, response->hit ? hit_tier : GB_METRICS_TIER_miss);
    gb_mc_count_many(&session->mc_loop->counts, GB_MC_COUNT_get_extstore,
                     response->hit && !from_ram);
    gb_mc_count_many(&session->mc_loop->counts, GB_MC_COUNT_get_hits_ram,
                     response->hit && from_ram && !response->touches);
    response->done = true;
    release_response(response);
    if (expires) {
        end_grace(session);
    }
}

/* Runs in request order for each key of a key line, and ends the line after its last key. The keys
 * are read concurrently, so only then is it known whether the line ends with END or with an error.
 * An error from before a read (TAG_LINE_END) takes precedence over a read error. */
static void on_key_sent(struct gb_send *send)
{
    static const struct gb_mc_request line = {.verb = GB_MC_GET};
    const uint64_t *tag = gb_send_tag(send);
    struct gb_mc_session *session = (struct gb_mc_session *)(uintptr_t)tag[TAG_SESSION];
    if (tag[TAG_READ_ERROR] != 0) {
        session->sent_error = -(int)tag[TAG_READ_ERROR];
    }
    if (tag[TAG_LINE_END] > 1) {
        char text[GB_MC_ERROR_MAX];
        const char *end = gb_mc_reply_write_error(session, &line, 1 - (int)tag[TAG_LINE_END], text);
        gb_send_append(send, text, (size_t)(end - text));
    } else if (tag[TAG_LINE_END] == 1 && session->sent_error != 0) {
        append_read_error(send, session, &line, session->sent_error);
    } else if (tag[TAG_LINE_END] == 1) {
        gb_send_append(send, "END\r\n", 5);
    }
}

/* Like on_key_sent, but first forgets the read error of the previous line. */
static void on_first_key_sent(struct gb_send *send)
{
    ((struct gb_mc_session *)(uintptr_t)gb_send_tag(send)[TAG_SESSION])->sent_error = 0;
    on_key_sent(send);
}

/* Returns the TAG_LINE_END for the last key of the current line, and clears the line's error. */
static uint64_t make_line_end_tag(struct gb_mc_session *session)
{
    uint64_t tag = (uint64_t)(1 - session->keys_error);
    session->keys_error = 0;
    return tag;
}

/* Returns the size up to which a value is read completely before any of it is sent. There is no
 * limit for a key whose last response was cut short by a failed read (suspects.h). */
static uint64_t withhold_bytes(const struct gb_mc_session *session, struct goblin_slice key)
{
    uint64_t offset = 0;
    if (gb_suspects_find(session->mc_loop->loop->context->suspects, key, &offset)) {
        return UINT64_MAX;
    }
    return reports_read_errors(session) ? WITHHOLD_BYTES : 0;
}

/* Starts the send for a response, which reserves its position in the output. The callbacks may run
 * before this function returns. */
static void send_object(struct gb_mc_session *session, struct gb_mc_answer *response)
{
    struct gb_send_request send_request = {
        .key = gb_mc_slice(response->request.key),
        .flags = gb_mc_has(&response->request, 'u') ? GOBLIN_GET_QUIET : 0,
        .continues = session->keys_sent,
        .withhold_bytes = withhold_bytes(session, gb_mc_slice(response->request.key)),
        .on_head = on_head,
        .on_body = on_body,
        .tag = {[TAG_RESPONSE] = (uintptr_t)response, [TAG_SESSION] = (uintptr_t)session},
    };
    if (is_in_key_line(&response->request)) {
        send_request.on_sent = session->keys_sent ? on_key_sent : on_first_key_sent;
        send_request.tag[TAG_LINE_END] = response->last ? make_line_end_tag(session) : 0;
    }
    /* Later commands must not see the object in its grace period: pause until end_grace. */
    if (response->expires) {
        gb_conn_pause(session->conn);
    }
    gb_conn_send(session->conn, &send_request);
    /* A response that is still pending outlives the input, so it needs its own texts. */
    if (!gb_conn_is_closed(session->conn) && !response->done) {
        gb_mc_session_copy_text(&response->request.key, response->key);
        gb_mc_session_copy_text(&response->request.opaque, response->opaque);
    }
}

/* ---- get, gat ------------------------------------------------------------------------------ */

void gb_mc_get_fail(struct gb_mc_session *session, int error, bool last)
{
    gb_mc_session_count(session, GB_MC_COUNT_get_failed);
    session->keys_error = error;
    if (last || session->event.request.binary) {
        gb_mc_get_end(session);
    }
}

/* Starts the response for the current key of a get or gat. See struct gb_mc_answer for `touches`
 * and `expires`. */
static void send_key(struct gb_mc_session *session, bool touches, bool expires)
{
    bool last = session->outcome != 0;
    struct gb_mc_answer *response = new_response(session);
    if (response == NULL) {
        gb_mc_get_fail(session, -ENOMEM, last);
        return;
    }
    response->last = last;
    response->touches = touches;
    response->expires = expires;
    send_object(session, response);
    session->keys_sent = !last && !session->event.request.binary;
}

void gb_mc_get_end(struct gb_mc_session *session)
{
    /* If a key of this line is still being sent, on_key_sent ends the line. Otherwise all errors
     * are known, and the line ends here. */
    struct gb_send *last_send = session->keys_sent ? gb_conn_last_send(session->conn) : NULL;
    if (last_send != NULL) {
        gb_send_tag(last_send)[TAG_LINE_END] = make_line_end_tag(session);
    } else if (session->keys_error != 0) {
        gb_mc_reply_error(session, session->keys_error);
    } else if (session->keys_sent && session->sent_error != 0) {
        char text[GB_MC_ERROR_MAX];
        const char *end = gb_mc_reply_write_read_error(session, &session->event.request,
                                                       session->sent_error, text);
        gb_conn_append(session->conn, text, (size_t)(end - text));
    } else {
        gb_mc_reply_line(session, GB_MC_LITERAL("END"));
    }
    session->keys_error = 0;
    session->keys_begun = session->keys_sent = false;
}

/* Returns whether the key has an object whose expiry differs from the one that the failed touch was
 * to set. */
static bool needs_touch(struct gb_mc_session *session)
{
    struct goblin_info info;
    return gb_backend_stat(session->mc_loop->loop, gb_mc_slice(session->event.request.key),
                           &info) == GOBLIN_OK &&
           info.expires_ms != session->change.options.expires_ms;
}

/* Continues a gat after its touch. A standalone server ignores a failed touch that would have
 * changed nothing. */
static void on_key_touched(struct gb_mc_session *session, int result)
{
    if (result < 0 && (session->replicated != NULL || needs_touch(session))) {
        gb_mc_get_fail(session, result, session->outcome != 0);
    } else {
        send_key(session, true, session->expiring && result == GOBLIN_OK);
    }
}

/* A gat touches the object first, and reads it afterwards. */
void gb_mc_get_key(struct gb_mc_session *session, bool last)
{
    session->outcome = last;
    if (session->event.request.verb == GB_MC_GET || session->event.request.verb == GB_MC_GETS) {
        send_key(session, false, false);
        return;
    }
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_TOUCH);
    change->options.expires_ms =
        apply_grace(session, gb_mc_session_expiry(session, session->event.request.exptime_s));
    gb_mc_session_change(session, on_key_touched);
}

/* ---- mg ------------------------------------------------------------------------------------ */

/* Starts the response to mg. `amended` means that the command's metadata update succeeded, and
 * `won` that this client is to recache the value. */
static void send_meta(struct gb_mc_session *session, bool amended, bool won)
{
    struct gb_mc_answer *response = new_response(session);
    if (response == NULL) {
        gb_mc_reply_error(session, -ENOMEM);
        return;
    }
    response->won = won;
    response->touches = amended && gb_mc_has(&response->request, 'T');
    response->expires = response->touches && session->expiring;
    response->left_before_s =
        gb_mc_left_s(session->info.expires_ms, session->mc_loop->loop->wall_ms);
    send_object(session, response);
}

/* Responds to an mg with N that created an empty placeholder: this client wins, and is to store the
 * real value. If another client created the object first, starts the command again. */
static void on_placeholder_created(struct gb_mc_session *session, int result)
{
    if (result == GOBLIN_EXISTS) {
        gb_mc_get_meta(session);
    } else if (result < 0) {
        gb_mc_reply_error(session, result);
    } else {
        const struct goblin_info info = {.version = session->change.version,
                                         .expires_ms =
                                             gb_mc_session_expiry_at(session, 0, true, 't')};
        struct gb_mc_object object;
        gb_mc_session_describe(session, &info, &object);
        object.won = true;
        bool body = gb_mc_has(&session->event.request, 'v');
        count_lookup(session, gb_mc_has(&session->event.request, 'T'), true);
        gb_mc_reply_meta(session, body ? "VA" : "HD", &object, false);
        if (body) {
            gb_conn_append(session->conn, "\r\n", 2);
        }
        gb_mc_session_done(session, GB_METRICS_OP_get, "WON");
    }
}

/* Handles a miss of mg with N: creates an empty object that is already marked token-sent, so that
 * later clients do not win. */
static void create_placeholder(struct gb_mc_session *session)
{
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_PUT);
    session->info = (struct goblin_info){};
    change->options.condition = GOBLIN_IF_ABSENT;
    change->options.expires_ms = gb_mc_session_expiry_at(session, 0, true, 0);
    change->options.marks = GB_MC_TOKEN_SENT;
    change->options.version = session->event.request.new_cas;
    gb_mc_session_change(session, on_placeholder_created);
}

/* Returns whether the flag R applies: the object expires in less time than R specifies, so the
 * first client to notice should recache it. A T counts only if it precedes the R. */
static bool should_recache(const struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    if (!gb_mc_has(request, 'R')) {
        return false;
    }
    int64_t expires_ms = gb_mc_session_expiry_at(session, session->info.expires_ms, false, 'R');
    return expires_ms != 0 && expires_ms < gb_mc_session_expiry(session, request->recache_s);
}

/* Continues mg after its metadata update, or starts it again if the object was replaced meanwhile.
 * The client wins only if its own update set the token-sent mark, so of concurrent clients exactly
 * one does. */
static void on_object_amended(struct gb_mc_session *session, int result)
{
    const struct gb_change *change = &session->change;
    if (result == GOBLIN_CHANGED) {
        gb_mc_get_meta(session);
    } else if (result < 0) {
        gb_mc_reply_error(session, result);
    } else {
        bool tried_to_win = (change->amendment.marks_set & GB_MC_TOKEN_SENT) != 0;
        bool won =
            result == GOBLIN_OK && tried_to_win && (change->before.marks & GB_MC_TOKEN_SENT) == 0;
        send_meta(session, result == GOBLIN_OK, won);
    }
}

/* Updates the version that was looked up: sets the token-sent mark if `wins`, and the expiry if the
 * request has T. */
static void amend_object(struct gb_mc_session *session, bool wins)
{
    const struct gb_mc_request *request = &session->event.request;
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_AMEND);
    change->amendment.condition = GOBLIN_IF_VERSION;
    change->amendment.if_version = session->info.version;
    change->amendment.marks_set = wins ? GB_MC_TOKEN_SENT : 0;
    if (gb_mc_has(request, 'T')) {
        change->amendment.what = GOBLIN_AMEND_EXPIRES;
        change->amendment.expires_ms =
            apply_grace(session, gb_mc_session_expiry(session, request->exptime_s));
    }
    gb_mc_session_change(session, on_object_amended);
}

/* Looks the object up first, to find out whether mg must create it (N) or update it (T, or a win).
 * Most requests change nothing, and go straight to the send. */
void gb_mc_get_meta(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    int result = gb_backend_stat(session->mc_loop->loop, gb_mc_slice(request->key), &session->info);
    if (result != GOBLIN_OK) {
        session->info = (struct goblin_info){};
        if (result == GOBLIN_MISS && gb_mc_has(request, 'N')) {
            gb_count_get(session->mc_loop->loop, gb_mc_slice(request->key));
            create_placeholder(session);
        } else if (result < 0 && session->replicated != NULL) {
            gb_mc_reply_error(session, result);
        } else {
            send_meta(session, false, false);
        }
        return;
    }
    bool token_available = (session->info.marks & GB_MC_TOKEN_SENT) == 0;
    bool wins =
        token_available && ((session->info.marks & GB_MC_STALE) != 0 || should_recache(session));
    if (wins || gb_mc_has(request, 'T')) {
        amend_object(session, wins);
    } else {
        send_meta(session, false, false);
    }
}

/* ---- me ------------------------------------------------------------------------------------ */

void gb_mc_get_debug(struct gb_mc_session *session)
{
    gb_mc_session_count(session, GB_MC_COUNT_cmd_meta);
    const struct gb_mc_request *request = &session->event.request;
    int result = gb_backend_stat(session->mc_loop->loop, gb_mc_slice(request->key), &session->info);
    if (result < 0 && session->replicated != NULL) {
        gb_mc_reply_error(session, result);
    } else if (result != GOBLIN_OK) {
        gb_mc_reply_line(session, GB_MC_LITERAL("EN"));
    } else {
        struct gb_mc_object object;
        gb_mc_session_describe(session, &session->info, &object);
        unsigned char *to = gb_conn_reserve(session->conn, GB_MC_DEBUG_MAX);
        if (to != NULL) {
            const char *end = gb_mc_write_debug((char *)to, request, &object);
            gb_conn_commit(session->conn, (size_t)(end - (char *)to));
        }
    }
    gb_mc_session_done(session, GB_METRICS_OP_touch, result == GOBLIN_OK ? "HIT" : "MISS");
}
