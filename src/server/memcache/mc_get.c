/* get, gets, gat, gats, mg, me: objects on their way to a client. */
#include "server/memcache/mc_command.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/loop/context.h"
#include "server/memcache/mc_watch.h"

/* A gat or mg that sets an expiry in the past still returns the object. It is first given this long
 * to be read, and expires when it has been. */
#define GRACE_MS 1000

/* In store mode a value up to memcached's usual limit is verified before any of it is sent, so that
 * a failed read is answered with an error and need not close the connection. */
#define WITHHOLD_BYTES GB_MIB

/* The tags of a send. Those after the first outlive its answer. */
enum tag {
    TAG_ANSWER,
    TAG_SESSION,
    TAG_READ_ERROR, /* negated; of a key in a line of keys */
    TAG_LINE_END,   /* 0: more keys follow; else 1 plus the negated error that ends the line */
};

/* ---- answers ------------------------------------------------------------------------------- */

static struct gb_mc_answer *new_answer(struct gb_mc_session *session)
{
    struct gb_mc_loop *home = session->home;
    struct gb_mc_answer *answer = home->free_answers;
    if (answer != NULL) {
        home->free_answers = answer->next;
        home->free_answer_count--;
    } else {
        answer = malloc(sizeof(*answer));
        if (answer == NULL) {
            return NULL;
        }
        gb_limits_take_anyway(home->loop->limits, sizeof(*answer));
    }
    memset(answer, 0, offsetof(struct gb_mc_answer, key));
    answer->session = session;
    answer->request = session->event.request;
    answer->begun_ns = session->begun_ns;
    answer->next = session->answers;
    if (session->answers != NULL) {
        session->answers->prev = answer;
    }
    session->answers = answer;
    return answer;
}

/* Of no list of a session's any more. */
static void give_back(struct gb_mc_loop *home, struct gb_mc_answer *answer)
{
    if (home->free_answer_count < GB_MC_ANSWERS_KEPT) {
        answer->next = home->free_answers;
        home->free_answers = answer;
        home->free_answer_count++;
    } else {
        free(answer);
        gb_loop_give_bytes(home->loop, sizeof(*answer));
    }
}

static void take_out(struct gb_mc_answer *answer)
{
    struct gb_mc_session *session = answer->session;
    if (answer->prev != NULL) {
        answer->prev->next = answer->next;
    } else {
        session->answers = answer->next;
    }
    if (answer->next != NULL) {
        answer->next->prev = answer->prev;
    }
}

void gb_mc_get_close(struct gb_mc_session *session)
{
    struct gb_mc_answer *answer = session->answers;
    bool paused = false;
    session->answers = NULL;
    while (answer != NULL) {
        struct gb_mc_answer *next = answer->next;
        paused = paused || answer->expires;
        give_back(session->home, answer);
        answer = next;
    }
    if (paused) {
        gb_conn_resume(session->conn);
    }
}

/* ---- expiries that have passed ------------------------------------------------------------- */

static int64_t with_grace(struct gb_mc_session *session, int64_t expires_ms)
{
    int64_t now_ms = session->home->loop->wall_ms;
    session->expiring = expires_ms != 0 && expires_ms <= now_ms;
    return session->expiring ? now_ms + GRACE_MS : expires_ms;
}

/* If it failed, the grace ends by itself. */
static void grace_ended(struct gb_mc_session *session, int result)
{
    (void)session;
    (void)result;
}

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
        gb_mc_session_change(session, grace_ended);
    }
    gb_conn_resume(session->conn);
}

/* ---- objects ------------------------------------------------------------------------------- */

static struct gb_mc_answer *answer_of(struct gb_send *send)
{
    return (struct gb_mc_answer *)(uintptr_t)gb_send_tag(send)[TAG_ANSWER];
}

static char *write_text_head(const struct gb_mc_answer *answer, const struct goblin_info *info,
                             char *to)
{
    enum gb_mc_verb verb = answer->request.verb;
    bool cas = verb == GB_MC_GETS || verb == GB_MC_GATS;
    return gb_mc_write_value_head(to, answer->request.key, info->flags, info->size,
                                  cas ? &info->version : NULL);
}

static char *write_meta_head(const struct gb_mc_answer *answer, const struct goblin_info *info,
                             char *to)
{
    struct gb_mc_object object;
    gb_mc_session_describe(answer->session, info, &object);
    if (answer->touches) {
        object.left_before_s = answer->left_before_s;
    }
    if (answer->expires) {
        object.left_s = 0;
    }
    if (answer->won) {
        object.won = true;
        object.sent = false;
    }
    return gb_mc_write_meta(to, &answer->request, gb_mc_has(&answer->request, 'v') ? "VA" : "HD",
                            &object);
}

/* Of a hit, or with `info` NULL of a miss. */
static char *write_packet_head(const struct gb_mc_answer *answer, const struct goblin_info *info,
                               char *to)
{
    struct gb_mc_response response = {0};
    struct gb_mc_text text = {NULL, 0};
    if (gb_mc_has(&answer->request, 'k')) {
        response.key = answer->request.key;
    }
    if (info != NULL) {
        response.cas = info->version;
        response.flags = &info->flags;
        response.value_len = info->size;
    } else {
        response.status = GB_MC_STATUS_NOT_FOUND;
        text = response.key.len == 0 ? gb_mc_binary_status_text(response.status) : text;
        response.value_len = text.len;
    }
    return gb_mc_write_text(gb_mc_binary_write(to, &answer->request, &response), text);
}

static void say_miss(struct gb_send *send, const struct gb_mc_answer *answer)
{
    const struct gb_mc_request *request = &answer->request;
    if ((request->binary || request->verb == GB_MC_MG) && !request->noreply) {
        char text[GB_MC_META_HEAD_MAX];
        const char *end = request->binary ? write_packet_head(answer, NULL, text)
                                          : gb_mc_write_meta(text, request, "EN", NULL);
        gb_send_append(send, text, (size_t)(end - text));
    }
}

static void count_look(struct gb_mc_session *session, bool touches, bool hit)
{
    if (touches) {
        gb_mc_session_count(session, GB_MC_COUNT_cmd_touch);
        gb_mc_session_count(session, hit ? GB_MC_COUNT_touch_hits : GB_MC_COUNT_touch_misses);
    } else {
        gb_mc_session_count(session, GB_MC_COUNT_cmd_get);
        gb_mc_session_count(session, hit ? GB_MC_COUNT_get_hits : GB_MC_COUNT_get_misses);
    }
}

static bool is_in_line(const struct gb_mc_request *request)
{
    return !request->binary && request->verb != GB_MC_MG;
}

static bool keeps_objects(const struct gb_mc_session *session)
{
    return session->replicated != NULL || session->home->loop->context->mode == GOBLIN_MODE_STORE;
}

static enum gb_send_answer on_head(struct gb_send *send, int result, const struct goblin_info *info,
                                   struct goblin_slice meta)
{
    (void)meta;
    _Static_assert((int)GB_MC_BINARY_HEAD_MAX <= (int)GB_MC_META_HEAD_MAX, "one room for heads");
    struct gb_mc_answer *answer = answer_of(send);
    const struct gb_mc_request *request = &answer->request;
    bool is_meta = request->verb == GB_MC_MG;
    if (!answer->hit) { /* else the read of a withheld value has failed */
        count_look(answer->session, answer->touches, result == GOBLIN_OK);
        gb_mc_watch_fetch(answer->session, request, info);
    }
    answer->hit = false;
    answer->bytes = 0;
    gb_mc_count_many(&answer->session->home->counts, GB_MC_COUNT_get_failed, result < 0);
    if (result < 0 && keeps_objects(answer->session)) {
        answer->fault = result;
        return GB_SEND_NO_BODY;
    }
    if (result != GOBLIN_OK) { /* a cache answers a miss for what it cannot read */
        say_miss(send, answer);
        return GB_SEND_NO_BODY;
    }
    if (request->binary && info->size > GB_MC_BINARY_VALUE_MAX) {
        answer->fault = GOBLIN_ETOOBIG;
        return GB_SEND_NO_BODY;
    }
    char text[GB_MC_META_HEAD_MAX];
    const char *end = request->binary ? write_packet_head(answer, info, text)
                      : is_meta       ? write_meta_head(answer, info, text)
                                      : write_text_head(answer, info, text);
    answer->hit = true;
    answer->bytes = info->size;
    bool body = !is_meta || gb_mc_has(request, 'v');
    gb_send_append(send, text, (size_t)(end - text)); /* without memory the answer is gone */
    return body ? GB_SEND_BODY : GB_SEND_NO_BODY;
}

static void log_answer(const struct gb_mc_answer *answer, enum gb_metrics_tier tier)
{
    struct gb_loop *loop = answer->session->home->loop;
    uint64_t duration_ns = gb_mc_session_ended(answer->session, answer->begun_ns);
    gb_metrics_time(loop->metrics, GB_METRICS_OP_get, tier, duration_ns);
    if (gb_log_wants_access(loop->log, duration_ns)) {
        const struct gb_log_access access = {
            .protocol = gb_memcache_protocol.name,
            .peer = gb_conn_peer(answer->session->conn),
            .command = gb_mc_verb_name(answer->request.verb),
            .status = answer->hit          ? "HIT"
                      : answer->fault != 0 ? "FAILED"
                                           : "MISS",
            .key = gb_mc_slice(answer->request.key),
            .bytes_out = answer->bytes,
            .tier = tier,
            .duration_ns = duration_ns,
        };
        gb_log_access(loop, &access);
    }
}

static void say_read_error(struct gb_send *send, const struct gb_mc_session *session,
                           const struct gb_mc_request *request, int error)
{
    char text[GB_MC_FAULT_MAX];
    const char *end = gb_mc_reply_write_read_error(session, request, error, text);
    gb_send_append(send, text, (size_t)(end - text));
}

static void on_body(struct gb_send *send, bool from_ram)
{
    struct gb_mc_answer *answer = answer_of(send);
    struct gb_mc_session *session = answer->session;
    bool expires = answer->expires;
    bool body = answer->hit && !answer->request.binary && /* one that \r\n must end */
                (answer->request.verb != GB_MC_MG || gb_mc_has(&answer->request, 'v'));
    /* Saying something closes the connection if there is no memory for it, and with it all answers
     * that are its session's. */
    take_out(answer);
    if (answer->fault != 0 && is_in_line(&answer->request)) {
        gb_send_tag(send)[TAG_READ_ERROR] = (uint64_t)-answer->fault;
    } else if (answer->fault != 0) {
        say_read_error(send, session, &answer->request, answer->fault);
    } else if (body) {
        gb_send_append(send, "\r\n", 2);
    }
    log_answer(answer, !answer->hit ? GB_METRICS_TIER_miss
                       : from_ram   ? GB_METRICS_TIER_ram
                                    : GB_METRICS_TIER_disk);
    gb_mc_count_many(&session->home->counts, GB_MC_COUNT_get_extstore, answer->hit && !from_ram);
    answer->over = true;
    give_back(session->home, answer);
    if (expires) {
        end_grace(session);
    }
}

/* The keys of a line are read concurrently, so whether it ends with END or an error is known only
 * when they have all been sent. */
static void on_key_sent(struct gb_send *send)
{
    static const struct gb_mc_request line = {.verb = GB_MC_GET};
    const uint64_t *tag = gb_send_tag(send);
    struct gb_mc_session *session = (struct gb_mc_session *)(uintptr_t)tag[TAG_SESSION];
    if (tag[TAG_READ_ERROR] != 0) {
        session->sent_error = -(int)tag[TAG_READ_ERROR];
    }
    if (tag[TAG_LINE_END] > 1) {
        char text[GB_MC_FAULT_MAX];
        const char *end = gb_mc_reply_write_fault(session, &line, 1 - (int)tag[TAG_LINE_END], text);
        gb_send_append(send, text, (size_t)(end - text));
    } else if (tag[TAG_LINE_END] == 1 && session->sent_error != 0) {
        say_read_error(send, session, &line, session->sent_error);
    } else if (tag[TAG_LINE_END] == 1) {
        gb_send_append(send, "END\r\n", 5);
    }
}

static void on_first_key_sent(struct gb_send *send)
{
    ((struct gb_mc_session *)(uintptr_t)gb_send_tag(send)[TAG_SESSION])->sent_error = 0;
    on_key_sent(send);
}

/* Returns the TAG_LINE_END for the line that ends now. */
static uint64_t end_line(struct gb_mc_session *session)
{
    uint64_t tag = (uint64_t)(1 - session->keys_fault);
    session->keys_fault = 0;
    return tag;
}

static uint64_t withhold_bytes(const struct gb_mc_session *session, struct goblin_slice key)
{
    uint64_t offset = 0;
    if (gb_suspects_find(session->home->loop->context->suspects, key, &offset)) {
        return UINT64_MAX;
    }
    return keeps_objects(session) ? WITHHOLD_BYTES : 0;
}

/* Takes a place in the output for the answer's object. */
static void send_object(struct gb_mc_session *session, struct gb_mc_answer *answer)
{
    struct gb_send_request ask = {
        .key = gb_mc_slice(answer->request.key),
        .flags = gb_mc_has(&answer->request, 'u') ? GOBLIN_GET_QUIET : 0,
        .continues = session->keys_sent,
        .withhold_bytes = withhold_bytes(session, gb_mc_slice(answer->request.key)),
        .on_head = on_head,
        .on_body = on_body,
        .tag = {[TAG_ANSWER] = (uintptr_t)answer, [TAG_SESSION] = (uintptr_t)session},
    };
    if (is_in_line(&answer->request)) {
        ask.on_sent = session->keys_sent ? on_key_sent : on_first_key_sent;
        ask.tag[TAG_LINE_END] = answer->last ? end_line(session) : 0;
    }
    if (answer->expires) {
        gb_conn_pause(session->conn);
    }
    gb_conn_send(session->conn, &ask);
    if (!gb_conn_is_closed(session->conn) && !answer->over) {
        gb_mc_session_keep(&answer->request.key, answer->key);
        gb_mc_session_keep(&answer->request.opaque, answer->opaque);
    }
}

/* ---- get, gat ------------------------------------------------------------------------------ */

void gb_mc_get_fail(struct gb_mc_session *session, int fault, bool last)
{
    gb_mc_session_count(session, GB_MC_COUNT_get_failed);
    session->keys_fault = fault;
    if (last || session->event.request.binary) {
        gb_mc_get_end(session);
    }
}

static void send_key(struct gb_mc_session *session, bool touches, bool expires)
{
    bool last = session->outcome != 0;
    struct gb_mc_answer *answer = new_answer(session);
    if (answer == NULL) {
        gb_mc_get_fail(session, -ENOMEM, last);
        return;
    }
    answer->last = last;
    answer->touches = touches;
    answer->expires = expires;
    send_object(session, answer);
    session->keys_sent = !last && !session->event.request.binary;
}

void gb_mc_get_end(struct gb_mc_session *session)
{
    struct gb_send *unsent = session->keys_sent ? gb_conn_last_send(session->conn) : NULL;
    if (unsent != NULL) {
        gb_send_tag(unsent)[TAG_LINE_END] = end_line(session);
    } else if (session->keys_fault != 0) {
        gb_mc_reply_fault(session, session->keys_fault);
    } else if (session->keys_sent && session->sent_error != 0) {
        char text[GB_MC_FAULT_MAX];
        const char *end = gb_mc_reply_write_read_error(session, &session->event.request,
                                                       session->sent_error, text);
        gb_conn_append(session->conn, text, (size_t)(end - text));
    } else {
        gb_mc_reply_line(session, GB_MC_LITERAL("END"));
    }
    session->keys_fault = 0;
    session->keys_begun = session->keys_sent = false;
}

/* Whether the key has an object whose expiry is not the one that the failed touch was to set. */
static bool needs_touch(struct gb_mc_session *session)
{
    struct goblin_info info;
    return gb_backend_stat(session->home->loop, gb_mc_slice(session->event.request.key), &info) ==
               GOBLIN_OK &&
           info.expires_ms != session->change.options.expires_ms;
}

static void touched_key(struct gb_mc_session *session, int result)
{
    if (result < 0 && (session->replicated != NULL || needs_touch(session))) {
        gb_mc_get_fail(session, result, session->outcome != 0);
    } else {
        send_key(session, true, session->expiring && result == GOBLIN_OK);
    }
}

void gb_mc_get_key(struct gb_mc_session *session, bool last)
{
    session->outcome = last;
    if (session->event.request.verb == GB_MC_GET || session->event.request.verb == GB_MC_GETS) {
        send_key(session, false, false);
        return;
    }
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_TOUCH);
    change->options.expires_ms =
        with_grace(session, gb_mc_session_expiry(session, session->event.request.exptime_s));
    gb_mc_session_change(session, touched_key);
}

/* ---- mg ------------------------------------------------------------------------------------ */

static void send_meta(struct gb_mc_session *session, bool amended, bool won)
{
    struct gb_mc_answer *answer = new_answer(session);
    if (answer == NULL) {
        gb_mc_reply_fault(session, -ENOMEM);
        return;
    }
    answer->won = won;
    answer->touches = amended && gb_mc_has(&answer->request, 'T');
    answer->expires = answer->touches && session->expiring;
    answer->left_before_s = gb_mc_left_s(session->info.expires_ms, session->home->loop->wall_ms);
    send_object(session, answer);
}

/* An object that nobody had: the client that made it is to fill it. */
static void made_object(struct gb_mc_session *session, int result)
{
    if (result == GOBLIN_EXISTS) {
        gb_mc_get_meta(session);
    } else if (result < 0) {
        gb_mc_reply_fault(session, result);
    } else {
        const struct goblin_info info = {.version = session->change.version,
                                         .expires_ms =
                                             gb_mc_session_expiry_at(session, 0, true, 't')};
        struct gb_mc_object object;
        gb_mc_session_describe(session, &info, &object);
        object.won = true;
        bool body = gb_mc_has(&session->event.request, 'v');
        count_look(session, gb_mc_has(&session->event.request, 'T'), true);
        gb_mc_reply_meta(session, body ? "VA" : "HD", &object, false);
        if (body) {
            gb_conn_append(session->conn, "\r\n", 2);
        }
        gb_mc_session_done(session, GB_METRICS_OP_put, "WON");
    }
}

static void make_object(struct gb_mc_session *session)
{
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_PUT);
    session->info = (struct goblin_info){0};
    change->options.condition = GOBLIN_IF_ABSENT;
    change->options.expires_ms = gb_mc_session_expiry_at(session, 0, true, 0);
    change->options.marks = GB_MC_SENT;
    change->options.version = session->event.request.new_cas;
    gb_mc_session_change(session, made_object);
}

/* R: the client that asks first when little time is left is to make the value anew. R is judged by
 * the expiry as it stands where R does among the flags. */
static bool recaches(const struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    if (!gb_mc_has(request, 'R')) {
        return false;
    }
    int64_t expires_ms = gb_mc_session_expiry_at(session, session->info.expires_ms, false, 'R');
    return expires_ms != 0 && expires_ms < gb_mc_session_expiry(session, request->recache_s);
}

static void amended_object(struct gb_mc_session *session, int result)
{
    const struct gb_change *change = &session->change;
    if (result == GOBLIN_CHANGED) {
        gb_mc_get_meta(session);
    } else if (result < 0) {
        gb_mc_reply_fault(session, result);
    } else {
        bool asked = (change->amendment.marks_set & GB_MC_SENT) != 0;
        bool won = result == GOBLIN_OK && asked && (change->before.marks & GB_MC_SENT) == 0;
        send_meta(session, result == GOBLIN_OK, won);
    }
}

static void amend_object(struct gb_mc_session *session, bool wins)
{
    const struct gb_mc_request *request = &session->event.request;
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_AMEND);
    change->amendment.condition = GOBLIN_IF_VERSION;
    change->amendment.if_version = session->info.version;
    change->amendment.marks_set = wins ? GB_MC_SENT : 0;
    if (gb_mc_has(request, 'T')) {
        change->amendment.what = GOBLIN_AMEND_EXPIRES;
        change->amendment.expires_ms =
            with_grace(session, gb_mc_session_expiry(session, request->exptime_s));
    }
    gb_mc_session_change(session, amended_object);
}

/* Most ask for nothing that changes the object; they go on to be sent. */
void gb_mc_get_meta(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    int result = gb_backend_stat(session->home->loop, gb_mc_slice(request->key), &session->info);
    if (result != GOBLIN_OK) {
        session->info = (struct goblin_info){0};
        if (result == GOBLIN_MISS && gb_mc_has(request, 'N')) {
            make_object(session);
        } else if (result < 0 && session->replicated != NULL) {
            gb_mc_reply_fault(session, result);
        } else {
            send_meta(session, false, false);
        }
        return;
    }
    bool unsent = (session->info.marks & GB_MC_SENT) == 0;
    bool wins = unsent && ((session->info.marks & GB_MC_STALE) != 0 || recaches(session));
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
    int result = gb_backend_stat(session->home->loop, gb_mc_slice(request->key), &session->info);
    if (result < 0 && session->replicated != NULL) {
        gb_mc_reply_fault(session, result);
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
