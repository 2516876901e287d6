/* append, prepend, incr, decr, ma: values that are made from the ones before. */
#include "server/memcache/mc_command.h"

#include <endian.h>
#include <string.h>

#include "base/bits.h"

/* Anything may follow a number after a blank. Nearly all counters fit the first size; a longer
 * value is read again. memcached takes no item above the second size for a number. */
#define NUMBER_BYTES      64u
#define NUMBER_ITEM_BYTES (512 * GB_KIB)

enum outcome {
    OUTCOME_STORED,
    OUTCOME_REWRITTEN, /* a number that fits the old value: to memcached, no new item */
    OUTCOME_MADE,      /* stored where nothing was */
    OUTCOME_MISSING,   /* no object */
    OUTCOME_OTHER,     /* another version than was asked for */
    OUTCOME_NO_NUMBER,
    OUTCOME_TOO_LONG, /* joined, to be stored; as a number, to have been read */
};

static struct gb_edit *new_edit(struct gb_mc_session *session)
{
    memset(&session->edit, 0, sizeof(session->edit));
    session->edit.key = gb_mc_slice(session->event.request.key);
    session->edit.arg = session;
    session->edit.flags = GOBLIN_GET_META;
    return &session->edit;
}

static void edit_done(struct gb_edit *edit)
{
    struct gb_mc_session *session = edit->arg;
    struct gb_conn *conn = session->conn;
    if (!gb_conn_is_closed(conn)) {
        gb_conn_hold_output(conn);
        session->next_step(session, edit->result);
    }
    gb_conn_resume(conn);
}

static void run_edit(struct gb_mc_session *session, gb_mc_step *step)
{
    session->edit.holds_output = true;
    session->edit.done = edit_done;
    session->next_step = step;
    int result = gb_backend_edit(session->home->loop, &session->edit);
    if (result == GB_PENDING) {
        gb_conn_pause(session->conn);
    } else {
        gb_conn_hold_output(session->conn);
        step(session, result);
    }
}

/* Everything but the value stays as it was. */
static void keep_rest(struct gb_edit *edit, const struct goblin_info *info,
                      struct goblin_slice meta)
{
    edit->options.flags = info->flags;
    edit->options.expires_ms = info->expires_ms;
    edit->options.meta = meta;
}

static bool is_other_version(const struct gb_mc_request *request, const struct goblin_info *info)
{
    return request->cas != 0 && info->version != request->cas;
}

/* ---- append, prepend ----------------------------------------------------------------------- */

static bool goes_in_front(const struct gb_mc_request *request)
{
    return request->verb == GB_MC_PREPEND || request->mode == 'P';
}

static enum gb_edit_answer decide_join(struct gb_edit *edit, const struct goblin_info *info,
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
        session->outcome = OUTCOME_MADE;
        session->info.size = request->size;
        edit->options.flags = request->client_flags;
        edit->options.expires_ms = gb_mc_session_expiry(session, request->vivify_s);
        edit->value = session->piece;
        return GB_EDIT_STORE;
    }
    if (is_other_version(request, info)) {
        session->outcome = OUTCOME_OTHER;
        return GB_EDIT_LEAVE;
    }
    if (gb_mc_session_too_large(session, info->flags, info->size + request->size)) {
        session->outcome = OUTCOME_TOO_LONG;
        return GB_EDIT_LEAVE;
    }
    keep_rest(edit, info, meta);
    session->outcome = OUTCOME_STORED;
    session->info.size = info->size + request->size;
    edit->front = goes_in_front(request) ? session->piece : (struct goblin_slice){NULL, 0};
    edit->back = goes_in_front(request) ? (struct goblin_slice){NULL, 0} : session->piece;
    return GB_EDIT_JOIN;
}

static void joined(struct gb_mc_session *session, int result)
{
    gb_mc_session_count(session, GB_MC_COUNT_cmd_set);
    if (result < 0) {
        gb_mc_reply_fault(session, result);
        gb_mc_session_done(session, GB_METRICS_OP_edit, "FAILED");
        return;
    }
    bool stored = session->outcome == OUTCOME_STORED || session->outcome == OUTCOME_MADE;
    bool other = session->outcome == OUTCOME_OTHER;
    const char *status = stored ? "STORED" : other ? "EXISTS" : "NOT_STORED";
    uint64_t cas = stored ? session->edit.version : 0;
    if (session->event.request.binary) {
        gb_mc_reply_packet(session,
                           stored  ? GB_MC_STATUS_OK
                           : other ? GB_MC_STATUS_EXISTS
                                   : GB_MC_STATUS_NOT_STORED,
                           cas, GB_MC_LITERAL(""));
    } else if (session->event.request.verb == GB_MC_MS) {
        const struct gb_mc_object object = {.size = session->info.size, .cas = cas};
        gb_mc_reply_meta(session, stored ? "HD" : other ? "EX" : "NS", &object, stored);
    } else {
        gb_mc_reply_line(session, (struct gb_mc_text){status, strlen(status)});
    }
    gb_mc_session_done(session, GB_METRICS_OP_edit, status);
}

static void describe_join(struct gb_mc_session *session, struct goblin_slice value)
{
    const struct gb_mc_request *request = &session->event.request;
    uint64_t most = session->home->memcache->options.value_max_bytes;
    uint64_t added = gb_mc_item_bytes(request->key.len, UINT32_MAX, value.len);
    session->edit.rule = &session->rule;
    session->rule = (struct gb_edit_rule){
        .kind = goes_in_front(request) ? GB_EDIT_PREPEND : GB_EDIT_APPEND,
        .piece = value,
        .if_version = request->cas,
        .old_bytes_most = most - gb_min(most, added),
        .creates = gb_mc_has(request, 'N'),
        .created_flags = request->client_flags,
        .created_expires_ms = gb_mc_session_expiry(session, request->vivify_s),
    };
}

void gb_mc_edit_join(struct gb_mc_session *session, struct goblin_slice value)
{
    struct gb_edit *edit = new_edit(session);
    edit->decide = decide_join;
    if (session->replicated != NULL) {
        describe_join(session, value);
    }
    session->piece = value;
    session->info.size = session->event.request.size;
    run_edit(session, joined);
}

/* ---- arithmetic ---------------------------------------------------------------------------- */

static bool adds(const struct gb_mc_request *request)
{
    return request->verb == GB_MC_INCR || (request->verb == GB_MC_MA && request->mode == 'I');
}

/* The number as it is stored. One that fits overwrites the old value and is padded to its length,
 * as in memcached. Returns whether it did. */
static bool lay_number(struct gb_mc_session *session, uint64_t number, size_t old_len)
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

static enum gb_edit_answer make_number(struct gb_edit *edit, struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    if (!gb_mc_has(request, 'N')) {
        session->outcome = OUTCOME_MISSING;
        return GB_EDIT_LEAVE;
    }
    session->outcome = OUTCOME_MADE;
    session->info = (struct goblin_info){0};
    edit->options.expires_ms = gb_mc_session_expiry_at(session, 0, true, 0);
    (void)lay_number(session, request->initial, 0);
    return GB_EDIT_STORE;
}

static bool may_be_number(const struct gb_mc_session *session, const struct goblin_info *info)
{
    uint64_t room = session->home->loop->limits->set.network_bytes / 4;
    return info->size > 0 && info->size <= room &&
           gb_mc_item_bytes(session->edit.key.len, info->flags, info->size) <= NUMBER_ITEM_BYTES;
}

static enum gb_edit_answer decide_delta(struct gb_edit *edit, const struct goblin_info *info,
                                        struct goblin_slice meta, struct goblin_slice value)
{
    struct gb_mc_session *session = edit->arg;
    const struct gb_mc_request *request = &session->event.request;
    edit->options.version = request->new_cas;
    if (info == NULL) {
        return make_number(edit, session);
    }
    session->info = *info;
    if (!may_be_number(session, info)) {
        session->outcome = OUTCOME_NO_NUMBER;
        return GB_EDIT_LEAVE;
    }
    if (is_other_version(request, info)) {
        session->outcome = OUTCOME_OTHER;
        return GB_EDIT_LEAVE;
    }
    uint64_t number = 0;
    if (gb_mc_read_unsigned((struct gb_mc_text){value.data, value.len}, UINT64_MAX, &number) < 0) {
        session->outcome = value.data == NULL ? OUTCOME_TOO_LONG : OUTCOME_NO_NUMBER;
        return GB_EDIT_LEAVE;
    }
    if (adds(request)) {
        number += request->delta; /* wraps, as promised */
    } else {
        number = number > request->delta ? number - request->delta : 0;
    }
    bool in_place = lay_number(session, number, value.len);
    session->outcome = in_place ? OUTCOME_REWRITTEN : OUTCOME_STORED;
    keep_rest(edit, info, meta);
    edit->options.marks = in_place ? info->marks : 0;
    edit->options.expires_ms = gb_mc_session_expiry_at(session, info->expires_ms, false, 0);
    return GB_EDIT_STORE;
}

static void say_number(struct gb_mc_session *session)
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
    bool nominal = session->outcome != OUTCOME_MADE;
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

/* What was not stored. */
static const char *say_why_not(struct gb_mc_session *session)
{
    struct gb_mc_request *request = &session->event.request;
    bool meta = request->verb == GB_MC_MA;
    if (session->outcome == OUTCOME_NO_NUMBER) {
        request->noreply = request->noreply && !meta;
        gb_mc_reply_status(session, GB_MC_STATUS_NO_NUMBER,
                           "CLIENT_ERROR cannot increment or decrement non-numeric value");
        return "NO_NUMBER";
    }
    bool other = session->outcome == OUTCOME_OTHER;
    const char *status = other ? "EXISTS" : "NOT_FOUND";
    if (!other) {
        gb_mc_session_count(session,
                            adds(request) ? GB_MC_COUNT_incr_misses : GB_MC_COUNT_decr_misses);
    }
    if (meta) {
        gb_mc_reply_meta(session, other ? "EX" : "NF", NULL, false);
    } else {
        gb_mc_reply_status(session, other ? GB_MC_STATUS_EXISTS : GB_MC_STATUS_NOT_FOUND, status);
    }
    return status;
}

static void begin_delta(struct gb_mc_session *session, uint64_t value_bytes);

static void counted(struct gb_mc_session *session, int result)
{
    const struct gb_mc_request *request = &session->event.request;
    if (result >= 0 && session->outcome == OUTCOME_TOO_LONG) {
        begin_delta(session, session->info.size);
        return;
    }
    const char *status = "STORED";
    if (result < 0) {
        gb_mc_reply_fault(session, result);
        status = "FAILED";
    } else if (session->outcome == OUTCOME_MADE) {
        say_number(session);
    } else if (session->outcome == OUTCOME_STORED || session->outcome == OUTCOME_REWRITTEN) {
        gb_mc_session_count(session, adds(request) ? GB_MC_COUNT_incr_hits : GB_MC_COUNT_decr_hits);
        gb_mc_count_many(&session->home->counts, GB_MC_COUNT_rewrites,
                         session->outcome == OUTCOME_REWRITTEN);
        say_number(session);
    } else {
        status = say_why_not(session);
    }
    gb_mc_session_done(session, GB_METRICS_OP_edit, status);
}

static void describe_delta(struct gb_mc_session *session, uint64_t value_bytes)
{
    const struct gb_mc_request *request = &session->event.request;
    const char *end = gb_mc_write_unsigned(session->number, request->initial);
    session->edit.rule = &session->rule;
    session->rule = (struct gb_edit_rule){
        .kind = adds(request) ? GB_EDIT_INCREASE : GB_EDIT_DECREASE,
        .amount = request->delta,
        .piece = {session->number, (size_t)(end - session->number)},
        .if_version = request->cas,
        .old_bytes_most = value_bytes,
        .sets_expiry = gb_mc_has(request, 'T'),
        .expires_ms = gb_mc_session_expiry_at(session, 0, false, 0),
        .creates = gb_mc_has(request, 'N'),
        .created_expires_ms = gb_mc_session_expiry_at(session, 0, true, 0),
    };
}

static void begin_delta(struct gb_mc_session *session, uint64_t value_bytes)
{
    struct gb_edit *edit = new_edit(session);
    edit->value_bytes = value_bytes;
    edit->decide = decide_delta;
    if (session->replicated != NULL) {
        describe_delta(session, value_bytes);
    }
    run_edit(session, counted);
}

void gb_mc_edit_delta(struct gb_mc_session *session)
{
    begin_delta(session, NUMBER_BYTES);
}
