/*
 * The memcached commands that carry no value and remove objects or update their metadata: delete,
 * md, touch and flush_all.
 */
#include "server/memcache/mc_command.h"

/* ---- delete -------------------------------------------------------------------------------- */

/* Counts a delete as memcached does: marking an object stale is not a hit, and a binary delete
 * whose cas differs is not a miss. */
static void count_delete(struct gb_mc_session *session, int result)
{
    const struct gb_mc_request *request = &session->event.request;
    if (result == GOBLIN_OK && !gb_mc_has(request, 'I')) {
        gb_mc_session_count(session, GB_MC_COUNT_delete_hits);
    } else if (result == GOBLIN_MISS || (result == GOBLIN_CHANGED && !request->binary)) {
        gb_mc_session_count(session, GB_MC_COUNT_delete_misses);
    }
}

/* Responds to delete and to every form of md. */
static void on_deleted(struct gb_mc_session *session, int result)
{
    if (result < 0) {
        gb_mc_reply_error(session, result);
        gb_mc_session_done(session, GB_METRICS_OP_delete, "FAILED");
        return;
    }
    count_delete(session, result);
    bool is_meta = session->event.request.verb == GB_MC_MD;
    const char *word = is_meta ? "NF" : "NOT_FOUND";
    enum gb_mc_status status = GB_MC_STATUS_NOT_FOUND;
    if (result == GOBLIN_OK) {
        word = is_meta ? "HD" : "DELETED";
        status = GB_MC_STATUS_OK;
    } else if (result == GOBLIN_CHANGED) {
        word = is_meta ? "EX" : "EXISTS";
        status = GB_MC_STATUS_EXISTS;
    }
    if (is_meta) {
        gb_mc_reply_meta(session, word, NULL, result == GOBLIN_OK);
    } else {
        gb_mc_reply_status(session, status, word);
    }
    gb_mc_session_done(session, GB_METRICS_OP_delete, word);
}

void gb_mc_change_delete(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_DELETE);
    if (gb_mc_has(request, 'C')) {
        change->options.condition = GOBLIN_IF_VERSION;
        change->options.if_version = request->cas;
    }
    gb_mc_session_change(session, on_deleted);
}

/* ---- md ------------------------------------------------------------------------------------ */

/* Handles md with I: keeps the value, gives it a new version and marks it stale, so that the next
 * client to read it wins the right to recache it. */
static void mark_stale(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    struct goblin_amendment *amendment =
        &gb_mc_session_new_change(session, GB_CHANGE_AMEND)->amendment;
    amendment->what = GOBLIN_AMEND_VERSION;
    amendment->version = request->new_cas;
    amendment->marks_set = GB_MC_STALE;
    amendment->marks_clear = GB_MC_TOKEN_SENT;
    if (gb_mc_has(request, 'T')) {
        amendment->what |= GOBLIN_AMEND_EXPIRES;
        amendment->expires_ms = gb_mc_session_expiry(session, request->exptime_s);
    }
    if (gb_mc_has(request, 'C')) {
        amendment->condition = GOBLIN_IF_VERSION;
        amendment->if_version = request->cas;
    }
    gb_mc_session_change(session, on_deleted);
}

static void empty_object(struct gb_mc_session *session);

/* Retries if another write came between the lookup and the put, unless the client demanded a
 * version with C. */
static void on_emptied(struct gb_mc_session *session, int result)
{
    bool has_cas = gb_mc_has(&session->event.request, 'C');
    if (result == GOBLIN_CHANGED && !has_cas) {
        empty_object(session);
    } else {
        on_deleted(session, result);
    }
}

/* Handles md with x: replaces the object with an empty value, whose client flags and expiry come
 * from the request. The version is E if given, a new one with I, and otherwise unchanged. The put
 * is conditional on the version that was looked up. */
static void empty_object(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    int found = gb_backend_stat(session->mc_loop->loop, gb_mc_slice(request->key), &session->info);
    bool stale = gb_mc_has(request, 'I');
    if (found == GOBLIN_MISS && session->mc_loop->loop->context->origin != NULL) {
        /* No object has the version 0, so this delete only stops a fetch. */
        gb_mc_session_new_change(session, GB_CHANGE_DELETE)->options.condition = GOBLIN_IF_VERSION;
        gb_mc_session_change(session, on_emptied);
        return;
    }
    if (found != GOBLIN_OK || (gb_mc_has(request, 'C') && session->info.version != request->cas)) {
        on_deleted(session, found == GOBLIN_OK ? GOBLIN_CHANGED : found);
        return;
    }
    struct goblin_put_options *options = &gb_mc_session_new_change(session, GB_CHANGE_PUT)->options;
    options->condition = GOBLIN_IF_VERSION;
    options->if_version = session->info.version;
    options->expires_ms = gb_mc_session_expiry(session, request->exptime_s);
    options->flags = request->client_flags;
    options->marks = stale ? GB_MC_STALE : 0;
    if (gb_mc_has(request, 'E')) {
        options->version = request->new_cas;
    } else {
        options->version = stale ? 0 : session->info.version;
    }
    gb_mc_session_change(session, on_emptied);
}

void gb_mc_change_delete_meta(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    if (gb_mc_has(request, 'x')) {
        empty_object(session);
    } else if (gb_mc_has(request, 'I')) {
        mark_stale(session);
    } else {
        gb_mc_change_delete(session);
    }
}

/* ---- touch --------------------------------------------------------------------------------- */

/* Responds to a binary touch, which returns the object's flags and cas. */
static void reply_touched_packet(struct gb_mc_session *session)
{
    const struct goblin_info *info = &session->change.before;
    const struct gb_mc_response response = {.cas = info->version, .flags = &info->flags};
    char head[GB_MC_BINARY_HEAD_MAX];
    const char *end = gb_mc_binary_write(head, &session->event.request, &response);
    gb_conn_append(session->conn, head, (size_t)(end - head));
}

static void on_touched(struct gb_mc_session *session, int result)
{
    gb_mc_session_count(session, GB_MC_COUNT_cmd_touch);
    if (result < 0) {
        gb_mc_reply_error(session, result);
        gb_mc_session_done(session, GB_METRICS_OP_touch, "FAILED");
        return;
    }
    gb_mc_session_count(session,
                        result == GOBLIN_OK ? GB_MC_COUNT_touch_hits : GB_MC_COUNT_touch_misses);
    if (result != GOBLIN_OK) {
        gb_mc_reply_status(session, GB_MC_STATUS_NOT_FOUND, "NOT_FOUND");
    } else if (session->event.request.binary) {
        reply_touched_packet(session);
    } else {
        gb_mc_reply_line(session, GB_MC_LITERAL("TOUCHED"));
    }
    gb_mc_session_done(session, GB_METRICS_OP_touch, result == GOBLIN_OK ? "TOUCHED" : "NOT_FOUND");
}

void gb_mc_change_touch(struct gb_mc_session *session)
{
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_TOUCH);
    change->options.expires_ms = gb_mc_session_expiry(session, session->event.request.exptime_s);
    gb_mc_session_change(session, on_touched);
}

/* ---- flush_all ----------------------------------------------------------------------------- */

static void on_flushed(struct gb_mc_session *session, int result)
{
    if (result < 0) {
        gb_mc_reply_error(session, result);
    } else {
        gb_mc_reply_status(session, GB_MC_STATUS_OK, "OK");
    }
    gb_mc_session_done(session, GB_METRICS_OP_other, result < 0 ? "FAILED" : "OK");
}

void gb_mc_change_flush(struct gb_mc_session *session)
{
    struct gb_mc_loop *mc_loop = session->mc_loop;
    int64_t at_ms = gb_mc_session_expiry(session, session->event.request.exptime_s);
    /* A forbidden flush is counted in the text protocol, but not in the binary one. */
    if (!mc_loop->memcache->options.no_flush || !session->event.request.binary) {
        gb_mc_session_count(session, GB_MC_COUNT_cmd_flush);
    }
    if (mc_loop->memcache->options.no_flush) {
        gb_mc_reply_status(session, GB_MC_STATUS_DENIED, "CLIENT_ERROR flush_all not allowed");
        return;
    }
    struct gb_change *change = gb_mc_session_new_change(session, GB_CHANGE_CLEAR);
    change->options.expires_ms = at_ms > mc_loop->loop->wall_ms ? at_ms : 0;
    gb_mc_session_change(session, on_flushed);
}
