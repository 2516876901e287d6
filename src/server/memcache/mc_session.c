/*
 * A memcached connection: parses its input, and dispatches one command at a time to the handlers in
 * mc_command.h.
 *
 * Problem: a parsed command may be unable to run yet. Its value may be incomplete, an earlier get
 * of the same key may still be reading, or a cluster's fence may be pending. The loop must not
 * block.
 *
 * Method: dispatch_event saves the parser's state (`before`) and then parses. If the command must
 * wait, the session restores that state and consumes nothing, so the connection later offers the
 * same bytes again. A command that has started and needs a slow backend call pauses the connection
 * instead, and continues in session->next_step.
 *
 * Invariants: the session has one current command, session->event. A change never overtakes an
 * earlier read of its key on the same connection. Responses leave in request order.
 */
#include "server/memcache/mc_session.h"

#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/macros.h"
#include "server/memcache/mc_auth.h"
#include "server/memcache/mc_command.h"
#include "server/memcache/mc_watch.h"

/* The maximum number of keys in one prefetch. */
enum { PREFETCH_KEYS_MAX = 16 };
/* The longest key line that is received completely before any response: 200,000 keys of 50
 * bytes. */
enum { KEYS_LINE_BYTES = 10 << 20 };

/* ---- helpers ------------------------------------------------------------------------------- */

void gb_mc_session_copy_text(struct gb_mc_text *text, char *buffer)
{
    if (text->len > 0) {
        memcpy(buffer, text->data, text->len);
        text->data = buffer;
    }
}

bool gb_mc_session_too_large(const struct gb_mc_session *session, uint32_t client_flags,
                             uint64_t size)
{
    const struct gb_memcache_options *options = &session->mc_loop->memcache->options;
    if (options->limits_item) {
        size = gb_mc_item_bytes(session->event.request.key.len, client_flags, size);
    }
    return size > options->value_max_bytes;
}

int64_t gb_mc_session_expiry(const struct gb_mc_session *session, int64_t exptime_s)
{
    return gb_mc_expiry_ms(exptime_s, session->mc_loop->loop->wall_ms);
}

int64_t gb_mc_session_expiry_at(const struct gb_mc_session *session, int64_t expires_ms,
                                bool created, char letter)
{
    const struct gb_mc_request *request = &session->event.request;
    for (unsigned i = 0; i < request->options && request->order[i] != letter; i++) {
        if (request->order[i] == 'T') {
            expires_ms = gb_mc_session_expiry(session, request->exptime_s);
        } else if (request->order[i] == 'N' && created) {
            expires_ms = gb_mc_session_expiry(session, request->vivify_s);
        }
    }
    return expires_ms;
}

void gb_mc_session_describe(const struct gb_mc_session *session, const struct goblin_info *info,
                            struct gb_mc_object *object)
{
    *object = (struct gb_mc_object){
        .size = info->size,
        .cas = info->version,
        .left_s = gb_mc_left_s(info->expires_ms, session->mc_loop->loop->wall_ms),
        .client_flags = info->flags,
        .fetched = info->accesses > 0,
        .stale = (info->marks & GB_MC_STALE) != 0,
        .sent = (info->marks & GB_MC_TOKEN_SENT) != 0,
    };
    object->left_before_s = object->left_s;
}

uint64_t gb_mc_session_stop_timer(struct gb_mc_session *session, uint64_t begun_ns)
{
    session->ended_ns = gb_clock_ns();
    return session->ended_ns - begun_ns;
}

void gb_mc_session_done(struct gb_mc_session *session, enum gb_metrics_op op, const char *status)
{
    struct gb_loop *loop = session->mc_loop->loop;
    uint64_t duration_ns = gb_mc_session_stop_timer(session, session->begun_ns);
    const struct gb_mc_request *request = &session->event.request;
    /* A get that finds its object ends with a send instead. */
    enum gb_metrics_tier tier =
        op == GB_METRICS_OP_get ? GB_METRICS_TIER_miss : GB_METRICS_TIER_none;
    gb_metrics_time(loop->metrics, op, tier, duration_ns);
    if (gb_log_wants_access(loop->log, duration_ns)) {
        const struct gb_log_access access = {
            .protocol = gb_memcache_protocol.name,
            .peer = gb_conn_peer(session->conn),
            .command = gb_mc_verb_name(request->verb),
            .status = status,
            .key = gb_mc_slice(request->key),
            .bytes_in = request->size,
            .tier = tier,
            .duration_ns = duration_ns,
        };
        gb_log_access(loop, &access);
    }
    gb_mc_watch_mutation(session, status);
    gb_mc_gather_end(session);
}

/* ---- changes ------------------------------------------------------------------------------- */

struct gb_change *gb_mc_session_new_change(struct gb_mc_session *session, enum gb_change_kind kind)
{
    memset(&session->change, 0, sizeof(session->change));
    session->change.kind = kind;
    session->change.key = gb_mc_slice(session->event.request.key);
    return &session->change;
}

/* Continues the command after its change. A standalone server first holds back the output until the
 * change is on the change list (docs/adr/0031). */
static void continue_after_change(struct gb_mc_session *session, int result)
{
    if (session->replicated != NULL) {
        gb_mc_cluster_on_change(session, result);
    } else {
        gb_conn_await_save(session->conn);
        session->next_step(session, result);
    }
}

static void on_change_done(struct gb_change *change)
{
    struct gb_mc_session *session = change->arg;
    struct gb_conn *conn = session->conn;
    if (!gb_conn_is_closed(conn)) {
        continue_after_change(session, change->result);
    }
    gb_conn_resume(conn);
}

/* Keeps an origin's fetches in progress from undoing a delete or a flush. Returns false if the
 * change must wait for one that is writing already. */
static bool stop_fetches(struct gb_mc_session *session)
{
    struct gb_origin *origin = session->mc_loop->loop->context->origin;
    const struct gb_change *change = &session->change;
    const bool deletes =
        change->kind == GB_CHANGE_DELETE || session->event.request.verb == GB_MC_MD;
    return origin == NULL || (!deletes && change->kind != GB_CHANGE_CLEAR) ||
           gb_origin_purge_fills(origin, deletes ? change->key : GOBLIN_LITERAL(""),
                                 deletes ? GB_ORIGIN_MATCH_KEY : GB_ORIGIN_MATCH_PREFIX,
                                 &session->purge.cutoff);
}

static void on_pause_done(struct gb_job *job);

static int start_change(struct gb_mc_session *session)
{
    struct gb_loop *loop = session->mc_loop->loop;
    if (stop_fetches(session)) {
        return gb_backend_change(loop, &session->change);
    }
    session->purge.pause = (struct gb_job){.run = gb_origin_purge_pause, .done = on_pause_done};
    gb_work_submit(loop->work, loop, &session->purge.pause);
    return GB_PENDING;
}

static void on_pause_done(struct gb_job *job)
{
    struct gb_mc_session *session = GB_CONTAINER_OF(job, struct gb_mc_session, purge.pause);
    if (start_change(session) != GB_PENDING) {
        on_change_done(&session->change);
    }
}

void gb_mc_session_change(struct gb_mc_session *session, gb_mc_step *step)
{
    session->change.awaits_save = true;
    session->change.done = on_change_done;
    session->change.arg = session;
    session->next_step = step;
    if (session->batch != NULL && gb_mc_batch_change(session)) {
        return;
    }
    session->purge.cutoff = (struct gb_origin_cutoff){};
    int result = start_change(session);
    if (result == GB_PENDING) {
        gb_conn_pause(session->conn);
    } else {
        continue_after_change(session, result);
    }
}

/* ---- commands ------------------------------------------------------------------------------ */

/* Handles `debugtime N`, which shifts the server's clock by N seconds. Only tests enable it. */
static void handle_debugtime(struct gb_mc_session *session)
{
    _Atomic int64_t *offset_ms = session->mc_loop->memcache->options.clock_offset_ms;
    struct gb_mc_text rest = session->event.request.rest;
    int64_t seconds;
    if (offset_ms == NULL || gb_mc_read_signed(gb_mc_next_word(&rest), &seconds) < 0 ||
        seconds < -INT32_MAX || seconds > INT32_MAX) {
        gb_mc_reply_line(session, GB_MC_LITERAL("ERROR"));
        return;
    }
    atomic_fetch_add_explicit(offset_ms, seconds * 1000, memory_order_relaxed);
    session->mc_loop->loop->wall_ms += seconds * 1000;
    gb_mc_reply_line(session, GB_MC_LITERAL("OK"));
}

static void refresh_certificates(struct gb_mc_session *session)
{
    if (!gb_conn_listener(session->conn)->tls) {
        gb_mc_reply_line(session, GB_MC_LITERAL("Error TLS not enabled"));
        return;
    }
    const struct gb_context *context = session->mc_loop->loop->context;
    context->reload(context->server);
    gb_mc_reply_line(session, GB_MC_LITERAL("OK"));
}

static void handle_shutdown(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    struct gb_mc_text rest = request->rest;
    if (!session->mc_loop->memcache->options.shutdown) {
        gb_mc_reply_line(session, gb_mc_admin_answer(request));
    } else if (request->word_count == 1 ||
               (request->word_count == 2 && gb_mc_is(gb_mc_next_word(&rest), "graceful"))) {
        gb_conn_finish(session->conn);
        const struct gb_context *context = session->mc_loop->loop->context;
        context->shut_down(context->server);
    } else {
        gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR invalid shutdown mode"));
    }
}

/* Handles lru_crawler: starts a listing, or sends a fixed response. */
static void handle_lru_crawler(struct gb_mc_session *session)
{
    bool mgdump;
    struct gb_mc_text response;
    if (!gb_mc_admin_dumps(&session->event.request, &mgdump, &response)) {
        gb_mc_reply_line(session, gb_mc_admin_answer(&session->event.request));
    } else if (session->mc_loop->memcache->options.no_dump) {
        gb_mc_reply_line(session, mgdump ? GB_MC_LITERAL("ERROR mgdump not allowed")
                                         : GB_MC_LITERAL("ERROR metadump not allowed"));
    } else if (response.len > 0) {
        gb_mc_reply_line(session, response);
    } else {
        gb_mc_dump_begin(session, mgdump ? GB_MC_DUMP_MG : GB_MC_DUMP_META, 0);
    }
}

static void handle_version(struct gb_mc_session *session)
{
    if (session->event.request.binary) {
        gb_mc_reply_packet(session, GB_MC_STATUS_OK, 0, GB_MC_LITERAL(GB_MC_VERSION_TEXT));
    } else {
        gb_mc_reply_line(session, GB_MC_LITERAL("VERSION " GB_MC_VERSION_TEXT));
    }
}

static void handle_quit(struct gb_mc_session *session)
{
    if (session->event.request.binary) {
        gb_mc_reply_packet(session, GB_MC_STATUS_OK, 0, GB_MC_LITERAL(""));
    }
    gb_conn_finish(session->conn);
}

/* Executes a command that concerns the server or the connection rather than an object. */
static void run_admin(struct gb_mc_session *session)
{
    switch (session->event.request.verb) {
    case GB_MC_MN:
        gb_mc_reply_status(session, GB_MC_STATUS_OK, "MN");
        break;
    case GB_MC_VERSION:
        handle_version(session);
        break;
    case GB_MC_QUIT:
        handle_quit(session);
        break;
    case GB_MC_STATS:
        gb_mc_stats_respond(session);
        break;
    case GB_MC_WATCH:
        gb_mc_watch_begin(session);
        break;
    case GB_MC_LRU_CRAWLER:
        handle_lru_crawler(session);
        break;
    case GB_MC_REFRESH_CERTS:
        refresh_certificates(session);
        break;
    case GB_MC_DEBUGTIME:
        handle_debugtime(session);
        break;
    case GB_MC_SHUTDOWN:
        handle_shutdown(session);
        break;
    default:
        if (session->event.request.binary) { /* only verbosity gets here */
            gb_mc_reply_packet(session, GB_MC_STATUS_OK, 0, GB_MC_LITERAL(""));
        } else {
            gb_mc_reply_line(session, gb_mc_admin_answer(&session->event.request));
        }
        break;
    }
}

void gb_mc_session_run(struct gb_mc_session *session)
{
    switch (session->event.request.verb) {
    case GB_MC_MG:
        gb_mc_get_meta(session);
        break;
    case GB_MC_ME:
        gb_mc_get_debug(session);
        break;
    case GB_MC_MD:
        gb_mc_change_delete_meta(session);
        break;
    case GB_MC_DELETE:
        gb_mc_change_delete(session);
        break;
    case GB_MC_TOUCH:
        gb_mc_change_touch(session);
        break;
    case GB_MC_MA:
    case GB_MC_INCR:
    case GB_MC_DECR:
        gb_mc_edit_delta(session);
        break;
    case GB_MC_FLUSH_ALL:
        gb_mc_change_flush(session);
        break;
    default:
        run_admin(session);
        break;
    }
}

/* Returns whether the command appends or prepends to the existing value. */
static bool is_join(const struct gb_mc_request *request)
{
    return request->verb == GB_MC_APPEND || request->verb == GB_MC_PREPEND ||
           (request->verb == GB_MC_MS && (request->mode == 'A' || request->mode == 'P'));
}

void gb_mc_session_store(struct gb_mc_session *session, struct goblin_slice value)
{
    if (is_join(&session->event.request)) {
        gb_mc_edit_join(session, value);
    } else {
        gb_mc_put_value(session, value);
    }
}

/* Returns whether the value can be streamed to disk. It cannot if the command may be retried, which
 * needs the value in memory: an append, a prepend, or on a standalone server an ms with I and a
 * cas. */
static bool can_stream(const struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    bool may_be_stale = gb_mc_has(request, 'I') && request->cas != 0 && session->replicated == NULL;
    return !is_join(request) && !may_be_stale;
}

/* Starts receiving a value that is too long for the input buffer: streams it, or collects it in
 * memory if it cannot be streamed. Without that memory, an append or prepend fails, while an ms
 * with I is streamed after all and cannot be stored as stale. */
static void begin_long_value(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    if (!can_stream(session) && gb_mc_gather_begin(session)) {
        return;
    }
    if (is_join(request)) {
        gb_mc_parser_swallow(&session->parser);
        gb_mc_put_refuse(session, -ENOMEM);
    } else {
        gb_mc_put_upload(session);
    }
}

/* Handles a storage command whose line is the first `used` bytes of `data`. A short value is stored
 * directly from the input buffer, once all of it has arrived. Returns as on_bytes does. */
static ptrdiff_t handle_storage_command(struct gb_mc_session *session,
                                        const struct gb_mc_parser *before, const char *data,
                                        size_t len, size_t used)
{
    const struct gb_mc_request *request = &session->event.request;
    uint64_t whole_bytes = session->mc_loop->loop->limits->set.whole_bytes;
    if (gb_mc_session_too_large(session, request->client_flags, request->size)) {
        gb_mc_parser_swallow(&session->parser);
        gb_mc_put_refuse(session, GOBLIN_ETOOBIG);
        return (ptrdiff_t)used;
    }
    if (request->size > whole_bytes) {
        begin_long_value(session);
        return (ptrdiff_t)used;
    }
    size_t size = (size_t)request->size;
    size_t total_len = used + size + gb_mc_parser_terminator_len(&session->parser);
    /* If the client is slow or memory is short, stream even a short value. */
    if (len < used + size && gb_conn_should_stream(session->conn) && can_stream(session)) {
        gb_mc_put_upload(session);
        return (ptrdiff_t)used;
    }
    /* Parse the command again when the value and its terminator have arrived. */
    if (len < total_len) {
        session->parser = *before;
        gb_conn_want(session->conn, total_len);
        return 0;
    }
    struct goblin_slice value = {data + used, size};
    gb_mc_parser_taken(&session->parser);
    if (!gb_mc_parser_finish_value(&session->parser, data + used + size)) {
        gb_mc_put_bad_terminator(session);
    } else {
        gb_mc_session_store(session, value);
    }
    return (ptrdiff_t)total_len;
}

/* flush_all has an empty key, so it waits for all reads. */
bool gb_mc_session_may_change(const struct gb_mc_request *request)
{
    switch (request->verb) {
    case GB_MC_GET:
    case GB_MC_GETS:
    case GB_MC_ME:
        return false;
    case GB_MC_MG:
        return gb_mc_has(request, 'T') || gb_mc_has(request, 'N') || gb_mc_has(request, 'R');
    case GB_MC_FLUSH_ALL:
        return true;
    default:
        return request->key.len > 0;
    }
}

/* Executes the request that was parsed from the first `used` bytes of `data`. Returns the bytes
 * consumed, or 0 with the parser restored to `before` if the command must wait. */
static ptrdiff_t execute_request(struct gb_mc_session *session, const struct gb_mc_parser *before,
                                 const char *data, size_t len, size_t used)
{
    const struct gb_mc_request *request = &session->event.request;
    enum gb_mc_verb verb = request->verb;
    if (gb_mc_session_may_change(request) &&
        gb_conn_await_sends(session->conn, gb_mc_slice(request->key))) {
        session->parser = *before;
        return 0;
    }
    enum gb_mc_cluster_action action =
        session->replicated != NULL ? gb_mc_cluster_prepare(session, data, len, &used) : GB_MC_RUN;
    if (action == GB_MC_WAIT) {
        session->parser = *before;
        return 0;
    }
    if (action == GB_MC_RESPONDED) {
        return (ptrdiff_t)used;
    }
    if (gb_mc_stores(verb)) {
        return handle_storage_command(session, before, data, len, used);
    }
    if (verb == GB_MC_GET || verb == GB_MC_GETS || verb == GB_MC_GAT || verb == GB_MC_GATS) {
        /* If the line ends after this key, consume the ending now, so that the key's send can end
         * the response. */
        size_t end = 0;
        if (!request->binary) {
            end = gb_mc_parser_finish_keys(&session->parser, data + used, len - used);
        }
        gb_mc_get_key(session, end > 0);
        return (ptrdiff_t)(used + end);
    }
    gb_mc_session_run(session);
    return (ptrdiff_t)used;
}

/* Passes a request to the login or executes it, and counts it unless it must wait. */
static ptrdiff_t handle_request(struct gb_mc_session *session, const struct gb_mc_parser *before,
                                const char *data, size_t len, size_t used)
{
    ptrdiff_t consumed;
    if (gb_mc_auth_intercepts(session)) {
        consumed = gb_mc_auth_handle(session, before, data, len, used);
    } else {
        consumed = execute_request(session, before, data, len, used);
    }
    if (consumed != 0) {
        gb_metrics_add(session->mc_loop->loop->metrics, GB_METRICS_requests, 1);
    }
    return consumed;
}

/* Records the command's start time. In a pipeline this is the end time of the previous command,
 * which saves a reading of the clock. */
static void start_timer(struct gb_mc_session *session, uint64_t previous_end_ns)
{
    bool chained = previous_end_ns != 0 && gb_conn_is_pipelined(session->conn);
    session->begun_ns = chained ? previous_end_ns : gb_clock_ns();
}

/* Responds to a command that the parser has refused. The error also ends any current key line. */
static void handle_refusal(struct gb_mc_session *session)
{
    session->keys_begun = session->keys_sent = false;
    session->keys_error = 0;
    gb_metrics_add(session->mc_loop->loop->metrics, GB_METRICS_bad_requests, 1);
    /* memcached counts a flush_all before it parses the arguments. */
    if (session->authenticated && session->event.request.verb == GB_MC_FLUSH_ALL) {
        gb_mc_session_count(session, GB_MC_COUNT_cmd_flush);
    }
    if (!session->authenticated) {
        gb_mc_auth_deny(session);
    } else if (session->event.request.binary) {
        gb_mc_reply_packet(session, session->event.status, 0, GB_MC_LITERAL(""));
    } else {
        gb_mc_reply_line(session, session->event.text);
    }
}

/* Closes the connection after unparsable input. Earlier commands still get their complete
 * responses. */
static void close_after_bad_input(struct gb_mc_session *session)
{
    gb_metrics_add(session->mc_loop->loop->metrics, GB_METRICS_bad_requests, 1);
    if (session->event.status != GB_MC_STATUS_OK) {
        gb_mc_reply_packet(session, session->event.status, 0, GB_MC_LITERAL(""));
    }
    gb_conn_finish(session->conn);
}

/* Returns true if a key line has just begun and the session should wait for its end. A blocking
 * client reads nothing until it has written the whole line, so responding sooner could deadlock. */
static bool awaits_key_line(struct gb_mc_session *session, const struct gb_mc_parser *before)
{
    return gb_mc_parser_in_keys(&session->parser) && gb_mc_parser_idle(before) &&
           session->authenticated && gb_conn_await_line(session->conn, KEYS_LINE_BYTES);
}

/* Parses one event from the input and handles it. Returns as on_bytes does. */
static ptrdiff_t dispatch_event(struct gb_conn *conn, const unsigned char *bytes, size_t len)
{
    struct gb_mc_session *session = gb_conn_state(conn);
    const char *data = (const char *)bytes;
    /* Only the event that directly follows a command may start its timer at that command's end. */
    const uint64_t previous_end_ns = session->ended_ns;
    session->ended_ns = 0;
    if (session->watcher != NULL) {
        return (ptrdiff_t)len; /* a watcher's input is discarded */
    }
    /* Half a terminator stays in the input, so that the connection keeps its reservation. */
    if (session->awaits_terminator && len < gb_mc_parser_terminator_len(&session->parser)) {
        return 0;
    }
    /* The rest of a refused command is consumed on its own. It can have megabytes, which must not
     * stay in the input while the next command waits there. */
    const size_t discarded = gb_mc_parser_discard(&session->parser, data, len);
    if (discarded > 0) {
        return (ptrdiff_t)discarded;
    }
    const struct gb_mc_parser before = session->parser;
    size_t used = gb_mc_parse(&session->parser, data, len, &session->event);
    /* Wait for the rest of a new key line. In a cluster, the end of a line also waits for the reads
     * of its keys. */
    bool ends_keys = session->event.kind == GB_MC_KEYS_END || session->event.kind == GB_MC_REFUSED;
    if (awaits_key_line(session, &before) || (ends_keys && gb_mc_cluster_await_keys(session))) {
        session->parser = before;
        return 0;
    }
    switch (session->event.kind) {
    case GB_MC_REQUEST:
        start_timer(session, previous_end_ns);
        return handle_request(session, &before, data, len, used);
    case GB_MC_KEYS_END:
        if (session->authenticated) {
            gb_mc_get_end(session);
        } else {
            gb_mc_auth_deny(session);
        }
        break;
    case GB_MC_REFUSED:
        handle_refusal(session);
        break;
    /* Only an upload leaves its terminator to the parser. */
    case GB_MC_VALUE_END:
        gb_mc_put_end(session, session->event.good);
        break;
    case GB_MC_CLOSE:
        close_after_bad_input(session);
        return 0;
    case GB_MC_VALUE:
    case GB_MC_MORE:
        break;
    }
    return (ptrdiff_t)used;
}

/* Lets the store prefetch the index entries of the next pipelined keys together, so that their
 * lookups need not each wait for memory. */
static void prefetch_keys(struct gb_mc_session *session, const char *data, size_t len)
{
    struct gb_mc_text keys[PREFETCH_KEYS_MAX];
    struct goblin_slice slices[PREFETCH_KEYS_MAX];
    size_t count = gb_mc_parser_peek(&session->parser, data, len, keys, PREFETCH_KEYS_MAX,
                                     &session->hinted_bytes);
    for (size_t i = 0; i < count; i++) {
        slices[i] = gb_mc_slice(keys[i]);
    }
    if (count > 1) {
        goblin_hint(session->mc_loop->loop->store, slices, count);
    }
}

/* Implements gb_conn_ops.on_bytes. */
static ptrdiff_t on_bytes(struct gb_conn *conn, const unsigned char *bytes, size_t len)
{
    struct gb_mc_session *session = gb_conn_state(conn);
    if (session->gather != NULL) {
        session->hinted_bytes = 0;
        return gb_mc_gather_consume(session, (const char *)bytes, len);
    }
    if (session->detect_protocol && bytes[0] == GB_MC_BINARY_MAGIC) {
        gb_mc_parser_set_binary(&session->parser);
    }
    session->detect_protocol = false;
    if (session->hinted_bytes == 0) {
        prefetch_keys(session, (const char *)bytes, len);
    }
    ptrdiff_t used = dispatch_event(conn, bytes, len);
    /* Prefetch again once the scanned bytes are consumed, or after the command had to wait. */
    session->hinted_bytes -=
        used > 0 ? gb_min((uint64_t)used, session->hinted_bytes) : session->hinted_bytes;
    return used;
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

static int on_open(struct gb_conn *conn)
{
    struct gb_mc_session *session = gb_conn_state(conn);
    const struct gb_listener *listener = gb_conn_listener(conn);
    session->conn = conn;
    session->mc_loop = gb_memcache_find_loop(listener->options, gb_conn_loop(conn));
    session->replicated = session->mc_loop->loop->backend->ops->replicated;
    session->authenticated = session->mc_loop->auth == NULL;
    const struct gb_memcache_options *options = &session->mc_loop->memcache->options;
    gb_mc_parser_init(&session->parser, options->value_max_bytes);
    session->detect_protocol = options->binding == GB_MEMCACHE_AUTO;
    if (options->binding == GB_MEMCACHE_BINARY) {
        gb_mc_parser_set_binary(&session->parser);
    }
    gb_mc_watch_opened(session);
    return GOBLIN_OK;
}

static void on_drained(struct gb_conn *conn)
{
    gb_mc_dump_drained(gb_conn_state(conn));
}

static bool is_inside_request(const struct gb_conn *conn)
{
    const struct gb_mc_session *session = gb_conn_state((struct gb_conn *)(uintptr_t)conn);
    return gb_mc_parser_in_command(&session->parser);
}

static void on_close(struct gb_conn *conn)
{
    struct gb_mc_session *session = gb_conn_state(conn);
    gb_mc_get_close(session);
    gb_mc_put_close(session);
    gb_mc_dump_close(session);
    gb_mc_watch_end(session);
    gb_mc_watch_closed(session);
}

static void on_free(struct gb_conn *conn)
{
    gb_mc_put_free(gb_conn_state(conn));
    gb_mc_batch_free(gb_conn_state(conn));
    gb_mc_gather_end(gb_conn_state(conn));
}

/* A binary error would have to repeat fields of a command that may not have been read. */
static void on_cut(struct gb_conn *conn, enum gb_conn_end why)
{
    static const char error[] = "SERVER_ERROR out of memory reading request\r\n";
    const struct gb_mc_session *session = gb_conn_state(conn);
    if (why == GB_CONN_END_memory && !session->parser.binary) {
        gb_conn_append(conn, error, sizeof(error) - 1);
    }
}

const struct gb_conn_ops gb_mc_session_ops = {
    .state_bytes = sizeof(struct gb_mc_session),
    .lingers = true,
    .on_open = on_open,
    .on_bytes = on_bytes,
    .on_drained = on_drained,
    .is_inside_request = is_inside_request,
    .on_cut = on_cut,
    .on_close = on_close,
    .on_free = on_free,
};
