/*
 * Creates and frees a request's origin state, builds its key and its path at the origin, and starts
 * its fetches.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "proto/cache/origin_site.h"
#include "server/backend/spool_queue.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_path_rules.h"
#include "server/http/proxy/http_s3_versions.h"

#define ORPHANS_PAUSE_MS 500   /* for orphans to end, and for the origin to notice */
#define STATE_BYTES      1024u /* a follower, the state of a paged response, and short headers */

/* ---- the client's credentials and cookies --------------------------------------------------- */

/* Updates `origin->client` with the signature or cookies in one request header. Without --proxy
 * only Authorization matters, since the origin gets no other such header. */
static void inspect_header(const struct gb_http_conn *conn, struct gb_http_text name,
                           struct gb_http_text value)
{
    const struct gb_origin_options *options = gb_origin_options(conn->http->origin);
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_origin_client *client = &origin->client;
    if (!options->proxy && !(origin->client.authorized &&
                             gb_http_text_same_name(name, GB_HTTP_TEXT("Authorization")))) {
        return;
    }
    const enum gb_origin_signed signed_parts = gb_origin_client_signed_field(name, value);
    client->signed_parts =
        signed_parts > client->signed_parts ? signed_parts : client->signed_parts;
    if (gb_http_text_same_name(name, GB_HTTP_TEXT("Cookie"))) {
        client->has_cookie = true;
        for (unsigned i = 0; i < options->bypass_cookie_count; i++) {
            if (gb_origin_client_has_cookie(value, gb_http_text_of(options->bypass_cookies[i]))) {
                client->bypasses = true;
            }
        }
    }
}

/* Creates the connection's login if the request begins one. The origin takes each later request for
 * that user's, even without Authorization, so all of them get the rules of the first.
 * Errors: -ENOMEM. */
static int apply_login(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (conn->login == NULL && origin->client.authorized &&
        gb_origin_client_authenticates_connection(conn->request.fields.authorization)) {
        conn->login = gb_origin_login_create();
        if (conn->login == NULL) {
            return -ENOMEM;
        }
    }
    if (conn->login != NULL) {
        origin->client.authorized = true;
        origin->client.signed_parts = GB_ORIGIN_SIGNED_ABSENCE;
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
    }
    return GOBLIN_OK;
}

/* Returns whether the request has a range or a condition. */
static bool has_range_or_condition(const struct gb_http_conn *conn)
{
    const struct gb_http_fields *fields = &conn->request.fields;
    return fields->range.at != NULL || fields->if_range.at != NULL || gb_http_has_conditions(conn);
}

bool gb_http_origin_may_fetch_whole(const struct gb_http_conn *conn)
{
    const enum gb_origin_signed signed_parts = conn->request.origin->client.signed_parts;
    return (signed_parts < GB_ORIGIN_SIGNED_METHOD || conn->request.method == GB_HTTP_GET) &&
           (signed_parts < GB_ORIGIN_SIGNED_FIELDS || !has_range_or_condition(conn));
}

bool gb_http_origin_is_encoded_range(const struct gb_http_conn *conn, struct gb_http_text lines)
{
    return conn->request.fields.range.at != NULL && conn->request.method == GB_HTTP_GET &&
           conn->request.s3 == NULL && gb_origin_is_proxy(conn->http->origin) &&
           gb_origin_match_encoding(lines).len > 0;
}

/* ---- key and path -------------------------------------------------------------------------- */

static bool is_valid_query(struct gb_http_text query)
{
    for (size_t i = 0; i < query.len; i++) {
        unsigned char c = (unsigned char)query.at[i];
        if (c <= ' ' || c == 0x7f || c == '#') {
            return false;
        }
    }
    return true;
}

int gb_http_origin_append_query(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_text query = request->parts.query;
    if (query.at != NULL && !is_valid_query(query)) {
        return -EINVAL;
    }
    unsigned char *key =
        realloc(request->key, request->key_len + 1 + query.len + GB_ORIGIN_SUFFIX_MAX);
    if (key == NULL) {
        return -ENOMEM;
    }
    request->key = key;
    if (query.at != NULL) {
        key[request->key_len] = '?';
        memcpy(key + request->key_len + 1, query.at, query.len);
        request->key_len += 1 + query.len;
    }
    return GOBLIN_OK;
}

/* Returns the length of the base key without its query. */
static size_t path_len(const struct gb_http_request *request)
{
    const struct gb_http_text query = request->parts.query;
    return request->origin->base_len - (query.at == NULL ? 0 : query.len + 1);
}

int gb_http_origin_create(struct gb_http_conn *conn)
{
    GB_DEV_ASSERT(conn->request.origin == NULL);
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin = malloc(sizeof(*origin));
    if (origin == NULL) {
        return -ENOMEM;
    }
    memset(origin, 0, offsetof(struct gb_http_origin, variant.bytes));
    bool proxy = gb_origin_is_proxy(conn->http->origin);
    origin->base_len = request->key_len;
    if (request->s3 == NULL) { /* with --s3 the cache signs, and grants separate the clients */
        /* If this server checks tokens itself, Authorization is not meant for the origin. */
        origin->client.authorized =
            request->fields.authorization.at != NULL && (proxy || conn->http->tokens == NULL);
        origin->client.signed_parts = gb_origin_client_signed_query(request->parts.query);
        for (size_t i = 0; i < request->head->count; i++) {
            inspect_header(conn, request->head->headers[i].name, request->head->headers[i].value);
        }
        gb_http_path_rules_apply(conn);
    }
    /* Bypass the cache if the key would be too long or ambiguous. With --origin the key is the
     * decoded path, which may look like a path with a query, or like a variant's key. */
    bool bypasses =
        proxy
            ? request->key_len > GOBLIN_KEY_MAX || origin->client.bypasses
            : memchr(request->key, '?', path_len(request)) != NULL ||
                  gb_origin_is_internal_key((struct goblin_slice){request->key, request->key_len});
    if (bypasses) {
        origin->use = GB_HTTP_CACHE_BYPASS;
    } else if (request->fields.cache_control.no_store) {
        origin->use = GB_HTTP_CACHE_UNSTORED;
    } else if (origin->client.authorized) {
        origin->use = GB_HTTP_CACHE_UNSHARED;
    }
    if (request->s3 == NULL) {
        return apply_login(conn);
    }
    return GOBLIN_OK;
}

/* Returns the path and query to request from the origin, for the caller to free, or NULL without
 * memory. A proxy's key holds them unchanged, after an optional site (scheme and host). With
 * --origin the key holds the decoded path, which is escaped again. */
static char *make_path(const struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    if (gb_origin_is_proxy(conn->http->origin)) {
        const struct gb_http_text key = {(const char *)request->key, request->origin->base_len};
        size_t site = gb_origin_site_len(key);
        return strndup(key.at + site, key.len - site);
    }
    const struct gb_http_text plain = {(const char *)request->key, path_len(request)};
    size_t query_len = request->origin->base_len - plain.len;
    size_t size = 1 + 3 * plain.len + query_len + 1;
    char *path = malloc(size);
    if (path != NULL) {
        path[0] = '/';
        int64_t len = gb_http_path_encode(plain, path + 1, size - 1);
        memcpy(path + 1 + len, request->key + plain.len, query_len);
        path[1 + (size_t)len + query_len] = '\0';
    }
    return path;
}

/* ---- fetching ------------------------------------------------------------------------------- */

static void wake(void *arg)
{
    gb_http_resume(arg);
}

/* Sends a 1xx response of the origin to the client. */
static void forward_interim(void *arg, int status, struct gb_http_text lines)
{
    struct gb_http_response *response = gb_http_response_empty(arg);
    struct gb_http_text name;
    struct gb_http_text value;
    for (struct gb_http_text rest = lines; gb_origin_head_next(&rest, &name, &value);) {
        if (gb_origin_head_passes(lines, name)) {
            gb_http_add_line(response, name, value);
        }
    }
    gb_http_response_send_interim(arg, status, response);
}

/* Returns whether IANA's registry of HTTP methods marks the method as safe. */
static bool is_safe(const char *method)
{
    static const char *const safe[] = {"GET",      "HEAD",   "OPTIONS", "TRACE",
                                       "PROPFIND", "REPORT", "SEARCH",  "QUERY"};
    for (size_t i = 0; i < GB_ARRAY_LEN(safe); i++) {
        if (strcmp(method, safe[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* Sets the method and the body length of a request that is forwarded unchanged. A chunked body that
 * has been collected whole gets a length too, without which many applications read none of it. */
static void describe_forwarded(const struct gb_http_conn *conn, struct gb_origin_fetch_args *args)
{
    const struct gb_http_request *request = &conn->request;
    const struct gb_http_fields *fields = &request->fields;
    args->method = request->method_name;
    args->unsafe = !is_safe(args->method);
    args->has_body = request->method != GB_HTTP_HEAD &&
                     (fields->transfer_encoding.at != NULL || fields->content_length.at != NULL);
    args->body_bytes = GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
    if (fields->content_length.at != NULL) {
        (void)gb_http_text_number(fields->content_length, &args->body_bytes);
    } else if (request->origin->collected != NULL && conn->session.unread.bytes == 0) {
        args->body_bytes = gb_spool_queue_len(request->origin->collected);
    }
}

#define LANES_PER_SEGMENT 16u

/* Prepares the request's queue entry. Requests take turns by the client's address and by the first
 * segment of the path. */
static void prepare_queue_entry(struct gb_http_conn *conn, const struct gb_origin_fetch_args *args)
{
    struct gb_http_origin *origin = conn->request.origin;
    const char *peer = gb_conn_peer(conn->socket);
    const char *port = strrchr(peer, ':');
    const struct goblin_slice address = {peer, port != NULL ? (size_t)(port - peer) : 0};
    const size_t segment_len = 1 + strcspn(origin->path + 1, "/?");
    /* The files of the root share their lanes. */
    const struct goblin_slice segment = {origin->path,
                                         origin->path[segment_len] == '/' ? segment_len : 0};
    origin->queue_entry.lane =
        (unsigned)(gb_origin_hash(segment) + gb_origin_hash(address) % LANES_PER_SEGMENT *
                                                 (GB_ORIGIN_QUEUE_LANES / LANES_PER_SEGMENT));
    origin->queue_entry.route = gb_origin_routes_name(origin->path);
    origin->queue_entry.request_bytes = STATE_BYTES + strlen(origin->path) +
                                        origin->headers.lines.len + origin->headers.extra.len +
                                        2 * args->meta.len;
    origin->queue_entry.held_bytes = gb_conn_reserved_bytes(conn->socket);
    origin->queue_entry.wake = wake;
    origin->queue_entry.arg = conn;
}

int gb_http_origin_fetch(struct gb_http_conn *conn, struct gb_origin_fetch_args *args,
                         struct gb_origin_follower **out)
{
    GB_DEV_ASSERT(*out == NULL);
    struct gb_http_origin *origin = conn->request.origin;
    int rc = gb_http_origin_build_headers(conn);
    if (origin->path == NULL) {
        origin->path = make_path(conn);
    }
    if (rc < 0) {
        return rc;
    }
    if (origin->headers.has_loop) {
        return -ELOOP;
    }
    if (origin->path == NULL) {
        return -ENOMEM;
    }
    if (origin->queue_entry.queue == NULL) {
        prepare_queue_entry(conn, args);
    }
    args->queue_entry = args->purpose < GB_ORIGIN_FOR_SPEED ? &origin->queue_entry : NULL;
    args->path = origin->path;
    args->lines = args->lines.at != NULL ? args->lines : origin->headers.lines;
    args->extra = origin->headers.extra;
    args->site_headers = origin->site_headers;
    if (conn->login != NULL && conn->request.s3 == NULL) {
        args->login = conn->login;
        args->unshared = args->unstored = true;
    }
    if (conn->request.s3 != NULL) {
        rc = gb_http_s3_sign(conn, args);
    } else {
        rc = GOBLIN_OK;
    }
    if (rc >= 0) {
        rc = gb_origin_follow(conn->http->origin, conn->http->loop, args, out);
    }
    if (rc >= 0) {
        gb_origin_set_wake(*out, wake, conn);
        gb_origin_set_interim(*out,
                              gb_origin_is_proxy(conn->http->origin) ? forward_interim : NULL);
    }
    return rc;
}

/* Returns what the request's next fetch does about the stored response. */
static enum gb_origin_old_use choose_old_use(const struct gb_http_origin *origin)
{
    const enum gb_origin_signed signed_parts = origin->client.signed_parts;
    if (origin->stored.state == GB_HTTP_STORED_PARTIAL) {
        return GB_ORIGIN_OLD_FRESH;
    }
    /* Adding the cache's validators would break these signatures. */
    const bool is_signed =
        signed_parts == GB_ORIGIN_SIGNED_ABSENCE ||
        (signed_parts == GB_ORIGIN_SIGNED_FIELDS && origin->headers.conditions.len > 0);
    return is_signed || origin->stored.state == GB_HTTP_STORED_PARTIAL_STALE
               ? GB_ORIGIN_OLD_STALE
               : GB_ORIGIN_OLD_VALIDATE;
}

/* Starts or joins a fill for the client's request. Errors: as gb_http_origin_fetch. */
static int start_fetch(struct gb_http_conn *conn, enum gb_origin_purpose purpose)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    int rc = gb_http_origin_build_headers(conn);
    if (rc < 0) {
        return rc;
    }
    const struct gb_http_text none = {NULL, 0};
    const bool has_old = origin->stored.state == GB_HTTP_STORED_STALE ||
                         origin->stored.state >= GB_HTTP_STORED_PARTIAL;
    /* A HEAD that uses the cache is sent as a GET, so that the response can be stored. */
    bool becomes_get = request->method != GB_HTTP_GET && origin->use != GB_HTTP_CACHE_PASS;
    struct gb_origin_fetch_args args = {
        .key = {request->key, request->key_len},
        .base = {request->key, origin->base_len},
        .range = origin->scope == GB_HTTP_SCOPE_WHOLE || becomes_get ? none : origin->headers.range,
        .conditions = origin->scope == GB_HTTP_SCOPE_WHOLE ? none : origin->headers.conditions,
        .meta = {origin->stored.meta, has_old ? origin->stored.meta_len : 0},
        .version = origin->stored.version,
        .control = request->fields.cache_control,
        .unshared = origin->use >= GB_HTTP_CACHE_UNSHARED,
        .unstored = origin->use >= GB_HTTP_CACHE_UNSTORED,
        .authorized = origin->client.authorized,
        .with_cookie = origin->client.has_cookie,
        .old_use = choose_old_use(origin),
        .purpose = purpose,
        .stamp = purpose == GB_ORIGIN_FOR_CLIENT ? origin->stamp : 0,
    };
    if (origin->use == GB_HTTP_CACHE_PASS) {
        describe_forwarded(conn, &args);
    }
    /* The response to several ranges is never cut into pages. */
    const struct gb_http_text range = gb_origin_head_find(args.range, GB_HTTP_TEXT("Range"));
    if (gb_http_pages_are_usable(conn) && (range.len == 0 || !memchr(range.at, ',', range.len))) {
        args.role = GB_ORIGIN_ROLE_GET;
    }
    return gb_http_origin_fetch(conn, &args, &origin->follower);
}

int gb_http_origin_start_fetch(struct gb_http_conn *conn)
{
    return start_fetch(conn, GB_ORIGIN_FOR_CLIENT);
}

int gb_http_origin_refetch(struct gb_http_conn *conn, struct gb_http_text etag)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    char condition[GB_HTTP_ETAG_BYTES + sizeof("If-None-Match:\n")];
    (void)snprintf(condition, sizeof(condition), "If-None-Match:%.*s\n", (int)etag.len, etag.at);
    struct gb_origin_fetch_args args = {
        .key = {request->key, request->key_len},
        .base = {request->key, origin->base_len},
        .conditions = gb_http_text_of(condition),
        .unshared = true,
        .unstored = true,
    };
    GB_DEV_ASSERT(origin->follower != NULL && origin->parked == NULL);
    origin->parked = origin->follower;
    origin->follower = NULL;
    origin->scope = GB_HTTP_SCOPE_WHOLE;
    return gb_http_origin_fetch(conn, &args, &origin->follower);
}

void gb_http_origin_fetch_in_background(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_origin_follower *own = origin->follower;
    const enum gb_http_cache_use use = origin->use;
    const enum gb_http_origin_scope scope = origin->scope;
    if (use >= GB_HTTP_CACHE_UNSTORED) {
        return;
    }
    /* Borrow the request's state for the fetch, and restore it afterwards. */
    origin->follower = NULL;
    /* A paged object that has changed is not fetched whole for a client that wants a range. */
    const bool is_record =
        origin->stored.state == GB_HTTP_STORED_STALE && origin->stored.kept.record.id != 0;
    origin->scope = is_record ? GB_HTTP_SCOPE_CLIENT : GB_HTTP_SCOPE_WHOLE;
    origin->use = GB_HTTP_CACHE_SHARED;
    if (start_fetch(conn, GB_ORIGIN_FOR_STORE) >= 0) {
        gb_http_origin_leave(origin);
    }
    origin->follower = own;
    origin->scope = scope;
    origin->use = use;
}

void gb_http_origin_prefetch_whole(struct gb_http_conn *conn, const struct gb_origin_facts *facts)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    unsigned char key[GOBLIN_KEY_MAX + GB_ORIGIN_SUFFIX_MAX];
    struct goblin_info info;
    if (!gb_origin_would_store_whole(origin->follower) || !gb_http_origin_may_fetch_whole(conn)) {
        return;
    }
    memcpy(key, request->key, request->key_len);
    size_t len;
    if (facts->variant.len == 0) {
        len = request->key_len;
    } else {
        len = gb_origin_variant_key(key, origin->base_len, facts->variant.at);
    }
    const enum gb_http_stored_state stored = origin->stored.state;
    /* Several ranges do not show the size. Their fetch makes a record if the object is too large,
     * and is not repeated then. */
    if (stored >= GB_HTTP_STORED_PARTIAL &&
        (origin->stored.kept.record.size > gb_origin_options(conn->http->origin)->object_bytes ||
         gb_origin_head(origin->follower)->cache.status == 304)) {
        return;
    }
    origin->stored.state = GB_HTTP_STORED_NONE; /* the response to the range has superseded it */
    /* Fetch unless the key has received a new object since the lookup. */
    if (gb_backend_stat(conn->http->loop, (struct goblin_slice){key, len}, &info) != GOBLIN_OK) {
        origin->stored.version = 0;
        gb_http_origin_fetch_in_background(conn);
    } else if (origin->phase == GB_HTTP_ORIGIN_UNLISTED || info.version == origin->stored.version) {
        gb_http_origin_fetch_in_background(conn);
    }
    origin->stored.state = stored;
}

bool gb_http_origin_matches_parked(const struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_part whole = {
        .of = gb_origin_match_head(gb_origin_head(origin->parked),
                                   gb_origin_facts(origin->parked).variant),
        .request = origin->headers.lines,
    };
    return gb_origin_match(gb_origin_options(conn->http->origin), &whole,
                           gb_origin_head(origin->follower)) == GB_ORIGIN_MATCH_WHOLE;
}

enum gb_http_outcome gb_http_origin_handle_error(struct gb_http_conn *conn, int error)
{
    switch (error) {
    case -EAGAIN:
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    case -EBUSY:
        return gb_http_respond_text(
            conn, 503, gb_origin_shortage_text(conn->request.origin->queue_entry.shortage));
    case -ELOOP:
        return gb_http_respond_text(conn, 508, "request loop detected");
    default:
        return gb_http_respond_error(conn, error);
    }
}

/* Does nothing with --s3, because S3 clients retry by themselves. */
bool gb_http_origin_end_orphans(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (conn->request.s3 != NULL || origin->paging != GB_HTTP_PAGING_ON ||
        !gb_origin_may_be_limited(origin->follower)) {
        return false;
    }
    if (!gb_origin_end_orphans(origin->follower)) {
        return false;
    }
    origin->paging = GB_HTTP_PAGING_RESTARTED;
    gb_http_resume_after(conn, ORPHANS_PAUSE_MS);
    return true;
}

void gb_http_origin_keep_cookies(struct gb_http_origin *origin)
{
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    if (gb_origin_head_find(head->lines, GB_HTTP_TEXT("Set-Cookie")).at != NULL) {
        free(origin->stored.cookies);
        origin->stored.cookies = strndup(head->lines.at, head->lines.len);
    }
}

bool gb_http_origin_discard_lookup(struct gb_http_conn *conn)
{
    struct gb_http_lookup *look = &conn->request.lookup;
    struct gb_http_body *body = &conn->request.body;
    if (look->reading) {
        goblin_cancel(conn->http->loop->reader, &look->request);
    }
    gb_http_body_clean(conn); /* a read of a page may have begun */
    if (look->reading || body->active != NULL) {
        gb_http_suspend(conn);
        return false;
    }
    gb_http_origin_drop_head(conn->request.origin);
    gb_http_body_reset(conn);
    gb_http_object_clear(&look->object);
    look->begun = look->done = false;
    return true;
}

void gb_http_origin_leave(struct gb_http_origin *origin)
{
    gb_origin_leave(origin->follower);
    gb_origin_leave(origin->parked);
    origin->follower = origin->parked = NULL;
    origin->confirmation = GB_HTTP_UNCONFIRMED;
}

void gb_http_origin_clean(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (origin == NULL) {
        return;
    }
    gb_http_spool_clean(conn);
    gb_spool_queue_destroy(origin->collected);
    gb_http_origin_leave(origin);
    gb_origin_queue_entry_fini(&origin->queue_entry);
    gb_http_pages_clean(conn);
    gb_http_s3_read_clean(conn);
    gb_http_s3_versions_clean(conn);
    gb_http_origin_drop_head(origin);
    free(origin->path);
    free(origin->headers.memory);
    free(origin->stored.meta);
    free(origin->stored.cookies);
    free(origin);
    conn->request.origin = NULL;
}

bool gb_http_origin_purge(struct gb_http_conn *conn)
{
    const struct gb_origin_purge purge = {.key = {conn->request.key, conn->request.key_len},
                                          .keeps_key = true};
    struct gb_origin *origin = conn->http->origin;
    if (origin == NULL) {
        return true;
    }
    if (!gb_origin_purge_fills(origin, purge.key, GB_ORIGIN_MATCH_KEY,
                               &conn->request.upload.cutoff)) {
        gb_http_suspend(conn);
        gb_http_resume_after(conn, 1);
        return false;
    }
    (void)gb_origin_purge(origin, conn->http->loop, &purge);
    return true;
}
