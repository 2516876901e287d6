/*
 * The memcached commands that compute a new value from the old one: append, prepend, incr, decr and
 * ma.
 *
 * Each is a backend edit (backend.h): the backend reads the object, calls an evaluate_* function
 * here, and stores the result if the version is unchanged; otherwise it tries again. The evaluation
 * leaves an enum mc_edit_outcome in the session, from which the response is made. In a cluster the
 * edit is also described as data, a gb_edit_rule, so that the leader can execute the usual cases
 * itself.
 */
#include "server/memcache/mc_command.h"

#include <endian.h>
#include <string.h>

#include "base/bits.h"

/* A counter's value can be long, because anything may follow the number after a blank. The first
 * attempt reads only values of up to GB_MC_COUNTER_BYTES, which covers nearly all counters; a
 * longer value needs a second attempt. Like memcached, Goblin treats an item above
 * NUMBER_ITEM_BYTES as not a number. */
#define NUMBER_ITEM_BYTES (512 * GB_KIB)

enum mc_edit_outcome {
    OUTCOME_STORED,
    OUTCOME_REWRITTEN,   /* the number fits the old value; memcached counts no new item */
    OUTCOME_CREATED,     /* the key was absent, and the object was created */
    OUTCOME_MISSING,     /* the key is absent */
    OUTCOME_CAS_DIFFERS, /* the version differs from the request's cas */
    OUTCOME_NO_NUMBER,
    /* Append, prepend: the result exceeds the size limit; arithmetic: the value was too long to be
     * read in this attempt. */
    OUTCOME_TOO_LONG,
};

static struct gb_edit *new_edit(struct gb_mc_session *session)
{
    memset(&session->edit, 0, sizeof(session->edit));
    session->edit.key = gb_mc_slice(session->event.request.key);
    session->edit.arg = session;
    session->edit.flags = GOBLIN_GET_META;
    return &session->edit;
}

static void on_edit_done(struct gb_edit *edit)
{
    struct gb_mc_session *session = edit->arg;
    struct gb_conn *conn = session->conn;
    if (!gb_conn_is_closed(conn)) {
        gb_conn_await_save(conn);
        session->next_step(session, edit->result);
    }
    gb_conn_resume(conn);
}

/* Submits session->edit and calls `step` with the result, at once or after a pause. */
static void run_edit(struct gb_mc_session *session, gb_mc_step *step)
{
    session->edit.awaits_save = true;
    session->edit.done = on_edit_done;
    session->next_step = step;
    if (session->batch != NULL && gb_mc_batch_edit(session)) {
        return;
    }
    int result = gb_backend_edit(session->mc_loop->loop, &session->edit);
    if (result == GB_PENDING) {
        gb_conn_pause(session->conn);
    } else {
        gb_conn_await_save(session->conn);
        step(session, result);
    }
}

/* Gives the new value the old object's client flags, expiry and metadata. */
static void keep_attributes(struct gb_edit *edit, const struct goblin_info *info,
                            struct goblin_slice meta)
{
    edit->options.flags = info->flags;
    edit->options.expires_ms = info->expires_ms;
    edit->options.meta = meta;
    edit->keeps = GOBLIN_KEEP_EXPIRY | GOBLIN_KEEP_FLAGS;
}

static bool is_other_version(const struct gb_mc_request *request, const struct goblin_info *info)
{
    return request->cas != 0 && info->version != request->cas;
}

/* ---- append, prepend ----------------------------------------------------------------------- */

static bool is_prepend(const struct gb_mc_request *request)
{
    return request->verb == GB_MC_PREPEND || request->mode == 'P';
}

/* Evaluates an append or prepend against the current object; `info` is NULL if there is none. An ms
 * with N creates a missing object. Leaves the new size in session->info for the response. */
static enum gb_edit_answer evaluate_join(struct gb_edit *edit, const struct goblin_info *info,
                                         struct goblin_slice meta, struct goblin_slice value)
{
    struct gb_mc_session *session = edit->arg;
    const struct gb_mc_request *request = &session->event.request;
    (void)value;
    edit->options.version = request->new_cas;
    if (info == NULL) {
        if (!gb_mc_has(request, 'N')) {
            session->outcome = OUTCOME_MISSING;
            return GB_EDIT_LEAVE;
        }
        session->outcome = OUTCOME_CREATED;
        session->info.size = request->size;
        edit->options.flags = request->client_flags;
        edit->options.expires_ms = gb_mc_session_expiry(session, request->vivify_s);
        edit->value = session->piece;
        return GB_EDIT_STORE;
    }
    if (is_other_version(request, info)) {
        session->outcome = OUTCOME_CAS_DIFFERS;
        return GB_EDIT_LEAVE;
    }
    if (gb_mc_session_too_large(session, info->flags, info->size + request->size)) {
        session->outcome = OUTCOME_TOO_LONG;
        return GB_EDIT_LEAVE;
    }
    keep_attributes(edit, info, meta);
    session->outcome = OUTCOME_STORED;
    session->info.size = info->size + request->size;
    edit->front = is_prepend(request) ? session->piece : (struct goblin_slice){NULL, 0};
    edit->back = is_prepend(request) ? (struct goblin_slice){NULL, 0} : session->piece;
    return GB_EDIT_JOIN;
}

/* Responds to an append or prepend. */
static void on_join_done(struct gb_mc_session *session, int result)
{
    gb_mc_session_count(session, GB_MC_COUNT_cmd_set);
    if (result < 0) {
        gb_mc_reply_error(session, result);
        gb_mc_session_done(session, GB_METRICS_OP_edit,
                           result == GOBLIN_ETOOBIG ? "TOO_LARGE" : "FAILED");
        return;
    }
    bool stored = session->outcome == OUTCOME_STORED || session->outcome == OUTCOME_CREATED;
    const char *status = "NOT_STORED";
    const char *meta_code = "NS";
    enum gb_mc_status packet_status = GB_MC_STATUS_NOT_STORED;
    if (stored) {
        status = "STORED";
        meta_code = "HD";
        packet_status = GB_MC_STATUS_OK;
    } else if (session->outcome == OUTCOME_CAS_DIFFERS) {
        status = "EXISTS";
        meta_code = "EX";
        packet_status = GB_MC_STATUS_EXISTS;
    }
    uint64_t cas = stored ? session->edit.version : 0;
    if (session->event.request.binary) {
        gb_mc_reply_packet(session, packet_status, cas, GB_MC_LITERAL(""));
    } else if (session->event.request.verb == GB_MC_MS) {
        const struct gb_mc_object object = {.size = session->info.size, .cas = cas};
        gb_mc_reply_meta(session, meta_code, &object, stored);
    } else {
        gb_mc_reply_line(session, (struct gb_mc_text){status, strlen(status)});
    }
    gb_mc_session_done(session, GB_METRICS_OP_edit, status);
}

/* Describes the append or prepend as a rule for the leader. The rule covers only old values for
 * which the result is certain to fit the size limit; evaluate_join handles longer ones. */
static void set_join_rule(struct gb_mc_session *session, struct goblin_slice value)
{
    const struct gb_mc_request *request = &session->event.request;
    uint64_t max_bytes = session->mc_loop->memcache->options.value_max_bytes;
    uint64_t added = gb_mc_item_bytes(request->key.len, UINT32_MAX, value.len);
    session->edit.rule = &session->rule;
    session->rule = (struct gb_edit_rule){
        .kind = is_prepend(request) ? GB_EDIT_PREPEND : GB_EDIT_APPEND,
        .piece = value,
        .if_version = request->cas,
        .old_bytes_max = max_bytes - gb_min(max_bytes, added),
        .creates = gb_mc_has(request, 'N'),
        .created_flags = request->client_flags,
        .created_expires_ms = gb_mc_session_expiry(session, request->vivify_s),
    };
}

void gb_mc_edit_join(struct gb_mc_session *session, struct goblin_slice value)
{
    struct gb_edit *edit = new_edit(session);
    edit->decide = evaluate_join;
    if (session->replicated != NULL) {
        set_join_rule(session, value);
    }
    session->piece = value;
    session->info.size = session->event.request.size;
    run_edit(session, on_join_done);
}

/* ---- arithmetic ---------------------------------------------------------------------------- */

static bool is_increment(const struct gb_mc_request *request)
{
    return request->verb == GB_MC_INCR || (request->verb == GB_MC_MA && request->mode == 'I');
}

/* Makes `number` the edit's new value, and keeps its digits for the response. As in memcached, a
 * number that fits the old value is padded with spaces to that length. Returns whether it
 * fitted. */
static bool set_number(struct gb_mc_session *session, uint64_t number, size_t old_len)
{
    struct gb_edit *edit = &session->edit;
    size_t len = (size_t)(gb_mc_write_unsigned(session->number, number) - session->number);
    session->number_len = len;
    if (len > old_len) {
        edit->value = (struct goblin_slice){session->number, len};
        return false;
    }
    memcpy(edit->scratch, session->number, len);
    memset(edit->scratch + len, ' ', old_len - len);
    edit->value = (struct goblin_slice){edit->scratch, old_len};
    return true;
}

/* Evaluates arithmetic on a missing key: with N, creates the counter with its initial value. */
static enum gb_edit_answer create_number(struct gb_edit *edit, struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    if (!gb_mc_has(request, 'N')) {
        session->outcome = OUTCOME_MISSING;
        return GB_EDIT_LEAVE;
    }
    session->outcome = OUTCOME_CREATED;
    session->info = (struct goblin_info){};
    edit->options.expires_ms = gb_mc_session_expiry_at(session, 0, true, 0);
    (void)set_number(session, request->initial, 0);
    return GB_EDIT_STORE;
}

/* Returns whether the object's size allows it to be a number: not empty, at most a quarter of the
 * network budget, and within NUMBER_ITEM_BYTES. */
static bool may_be_number(const struct gb_mc_session *session, const struct goblin_info *info)
{
    uint64_t max_bytes = gb_limits_share(session->mc_loop->loop->limits, GB_SHARE_VALUE);
    return info->size > 0 && info->size <= max_bytes &&
           gb_mc_item_bytes(session->edit.key.len, info->flags, info->size) <= NUMBER_ITEM_BYTES;
}

/* Evaluates an increment or decrement against the current object. value.data is NULL if the value
 * was too long to be read in this attempt. */
static enum gb_edit_answer evaluate_delta(struct gb_edit *edit, const struct goblin_info *info,
                                          struct goblin_slice meta, struct goblin_slice value)
{
    struct gb_mc_session *session = edit->arg;
    const struct gb_mc_request *request = &session->event.request;
    edit->options.version = request->new_cas;
    if (info == NULL) {
        return create_number(edit, session);
    }
    session->info = *info;
    if (!may_be_number(session, info)) {
        session->outcome = OUTCOME_NO_NUMBER;
        return GB_EDIT_LEAVE;
    }
    if (is_other_version(request, info)) {
        session->outcome = OUTCOME_CAS_DIFFERS;
        return GB_EDIT_LEAVE;
    }
    uint64_t number = 0;
    if (gb_mc_read_unsigned((struct gb_mc_text){value.data, value.len}, UINT64_MAX, &number) < 0) {
        session->outcome = value.data == NULL ? OUTCOME_TOO_LONG : OUTCOME_NO_NUMBER;
        return GB_EDIT_LEAVE;
    }
    if (is_increment(request)) {
        number += request->delta; /* wraps around at 2^64, as the protocol specifies */
    } else {
        number = number > request->delta ? number - request->delta : 0;
    }
    bool in_place = set_number(session, number, value.len);
    session->outcome = in_place ? OUTCOME_REWRITTEN : OUTCOME_STORED;
    keep_attributes(edit, info, meta);
    edit->options.marks = in_place ? info->marks : 0;
    edit->keeps |= in_place ? GOBLIN_KEEP_MARKS : 0;
    edit->keeps &= gb_mc_has(request, 'T') ? ~GOBLIN_KEEP_EXPIRY : ~0u;
    edit->options.expires_ms = gb_mc_session_expiry_at(session, info->expires_ms, false, 0);
    return GB_EDIT_STORE;
}

/* Responds with the new number: 8 bytes in a binary packet, a line for incr and decr, or a meta
 * response for ma. */
static void reply_number(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    const struct gb_mc_text number = {session->number, session->number_len};
    if (request->binary) {
        uint64_t value = 0;
        (void)gb_mc_read_unsigned(number, UINT64_MAX, &value);
        value = htobe64(value);
        gb_mc_reply_packet(session, GB_MC_STATUS_OK, session->edit.version,
                           (struct gb_mc_text){(const char *)&value, sizeof(value)});
        return;
    }
    if (request->verb != GB_MC_MA) {
        gb_mc_reply_line(session, number);
        return;
    }
    /* The flag q does not suppress the response when ma has created the counter. */
    bool nominal = session->outcome != OUTCOME_CREATED;
    const struct goblin_info info = {
        .size = session->number_len,
        .version = session->edit.version,
        .expires_ms = gb_mc_session_expiry_at(session, session->info.expires_ms, !nominal, 't')};
    struct gb_mc_object object;
    gb_mc_session_describe(session, &info, &object);
    bool value = gb_mc_has(request, 'v');
    gb_mc_reply_meta(session, value ? "VA" : "HD", &object, nominal);
    if (value && !(nominal && request->noreply)) {
        gb_conn_append(session->conn, number.data, number.len);
        gb_conn_append(session->conn, "\r\n", 2);
    }
}

/* Responds to arithmetic that stored nothing. Returns the status for the access log. */
static const char *reply_not_stored(struct gb_mc_session *session)
{
    struct gb_mc_request *request = &session->event.request;
    bool meta = request->verb == GB_MC_MA;
    if (session->outcome == OUTCOME_NO_NUMBER) {
        request->noreply = request->noreply && !meta;
        gb_mc_reply_status(session, GB_MC_STATUS_NO_NUMBER,
                           "CLIENT_ERROR cannot increment or decrement non-numeric value");
        return "NO_NUMBER";
    }
    bool cas_differs = session->outcome == OUTCOME_CAS_DIFFERS;
    const char *status = cas_differs ? "EXISTS" : "NOT_FOUND";
    if (!cas_differs) {
        gb_mc_session_count(session, is_increment(request) ? GB_MC_COUNT_incr_misses
                                                           : GB_MC_COUNT_decr_misses);
    }
    if (meta) {
        gb_mc_reply_meta(session, cas_differs ? "EX" : "NF", NULL, false);
    } else {
        gb_mc_reply_status(session, cas_differs ? GB_MC_STATUS_EXISTS : GB_MC_STATUS_NOT_FOUND,
                           status);
    }
    return status;
}

static void begin_delta(struct gb_mc_session *session, uint64_t value_bytes);

/* Responds to incr, decr or ma. If the value was too long to be read, starts a second attempt with
 * the value's actual size instead. */
static void on_delta_done(struct gb_mc_session *session, int result)
{
    const struct gb_mc_request *request = &session->event.request;
    if (result >= 0 && session->outcome == OUTCOME_TOO_LONG) {
        begin_delta(session, session->info.size);
        return;
    }
    const char *status = "STORED";
    if (result < 0) {
        gb_mc_reply_error(session, result);
        status = "FAILED";
    } else if (session->outcome == OUTCOME_CREATED) {
        reply_number(session);
    } else if (session->outcome == OUTCOME_STORED || session->outcome == OUTCOME_REWRITTEN) {
        gb_mc_session_count(session,
                            is_increment(request) ? GB_MC_COUNT_incr_hits : GB_MC_COUNT_decr_hits);
        gb_mc_count_many(&session->mc_loop->counts, GB_MC_COUNT_rewrites,
                         session->outcome == OUTCOME_REWRITTEN);
        reply_number(session);
    } else {
        status = reply_not_stored(session);
    }
    gb_mc_session_done(session, GB_METRICS_OP_edit, status);
}

/* Describes the increment or decrement as a rule for the leader. */
static void set_delta_rule(struct gb_mc_session *session, uint64_t value_bytes)
{
    const struct gb_mc_request *request = &session->event.request;
    const char *end = gb_mc_write_unsigned(session->number, request->initial);
    session->edit.rule = &session->rule;
    session->rule = (struct gb_edit_rule){
        .kind = is_increment(request) ? GB_EDIT_INCREASE : GB_EDIT_DECREASE,
        .amount = request->delta,
        .piece = {session->number, (size_t)(end - session->number)},
        .if_version = request->cas,
        .old_bytes_max = value_bytes,
        .sets_expiry = gb_mc_has(request, 'T'),
        .expires_ms = gb_mc_session_expiry_at(session, 0, false, 0),
        .creates = gb_mc_has(request, 'N'),
        .created_expires_ms = gb_mc_session_expiry_at(session, 0, true, 0),
    };
}

/* Starts an increment or decrement that reads the old value only if it has at most
 * `value_bytes`. */
static void begin_delta(struct gb_mc_session *session, uint64_t value_bytes)
{
    struct gb_edit *edit = new_edit(session);
    edit->value_bytes = value_bytes;
    edit->decide = evaluate_delta;
    if (session->replicated != NULL) {
        set_delta_rule(session, value_bytes);
    }
    run_edit(session, on_delta_done);
}

void gb_mc_edit_delta(struct gb_mc_session *session)
{
    begin_delta(session, GB_MC_COUNTER_BYTES);
}
