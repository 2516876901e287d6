/* A request's key at the origin, and starting a fetch for it. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/cache/origin_site.h"
#include "server/http/proxy/http_origin.h"

/* ---- the client ---------------------------------------------------------------------------- */

static void see_field(const struct gb_http_conn *conn, struct gb_http_text name,
                      struct gb_http_text value)
{
    const struct gb_origin_options *options = gb_origin_options(conn->http->origin);
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_origin_client *client = &origin->client;
    if (!options->proxy && !(origin->client.authorized &&
                             gb_http_text_same_name(name, GB_HTTP_TEXT("Authorization")))) {
        return;
    }
    const enum gb_origin_signed signs = gb_origin_client_signed_field(name, value);
    client->signs = signs > client->signs ? signs : client->signs;
    if (gb_http_text_same_name(name, GB_HTTP_TEXT("Cookie"))) {
        client->has_cookie = true;
        for (unsigned i = 0; i < options->bypass_cookie_count; i++) {
            client->bypasses |=
                gb_origin_client_has_cookie(value, gb_http_text_of(options->bypass_cookies[i]));
        }
    }
}

static bool is_particular(const struct gb_http_conn *conn)
{
    const struct gb_http_fields *fields = &conn->request.fields;
    return fields->range.at != NULL || fields->if_range.at != NULL || gb_http_has_conditions(conn);
}

bool gb_http_origin_may_widen(const struct gb_http_conn *conn)
{
    const enum gb_origin_signed signs = conn->request.origin->client.signs;
    return (signs < GB_ORIGIN_SIGNED_METHOD || conn->request.method == GB_HTTP_GET) &&
           (signs < GB_ORIGIN_SIGNED_FIELDS || !is_particular(conn));
}

bool gb_http_origin_is_encoded_range(const struct gb_http_conn *conn, struct gb_http_text lines)
{
    return conn->request.fields.range.at != NULL && conn->request.method == GB_HTTP_GET &&
           conn->request.s3 == NULL && gb_origin_is_proxy(conn->http->origin) &&
           gb_origin_match_encoding(lines).len > 0;
}

/* ---- key and path -------------------------------------------------------------------------- */

static bool is_query(struct gb_http_text query)
{
    for (size_t i = 0; i < query.len; i++) {
        unsigned char c = (unsigned char)query.at[i];
        if (c <= ' ' || c == 0x7f || c == '#') {
            return false;
        }
    }
    return true;
}

int gb_http_origin_key(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_text query = request->parts.query;
    if (query.at != NULL && !is_query(query)) {
        return -EINVAL;
    }
    unsigned char *key =
        realloc(request->key, request->key_len + 1 + query.len + GB_ORIGIN_KEY_MORE);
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

/* Of the key without its query. */
static size_t path_len(const struct gb_http_request *request)
{
    const struct gb_http_text query = request->parts.query;
    return request->origin->base_len - (query.at == NULL ? 0 : query.len + 1);
}

int gb_http_origin_create(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin = malloc(sizeof(*origin));
    if (origin == NULL) {
        return -ENOMEM;
    }
    memset(origin, 0, offsetof(struct gb_http_origin, variant.bytes));
    bool proxy = gb_origin_is_proxy(conn->http->origin);
    origin->base_len = request->key_len;
    if (request->s3 == NULL) { /* there the cache signs, and the key selects a variant */
        /* With tokens of our own the field is for us. */
        origin->client.authorized =
            request->fields.authorization.at != NULL && (proxy || conn->http->tokens == NULL);
        origin->client.signs = gb_origin_client_signed_query(request->parts.query);
        for (size_t i = 0; i < request->head->count; i++) {
            see_field(conn, request->head->headers[i].name, request->head->headers[i].value);
        }
    }
    /* Decoded, a path may look like one with a query, or like a variant's key. */
    bool bypasses =
        proxy ? request->key_len > GOBLIN_KEY_MAX || origin->client.bypasses
              : memchr(request->key, '?', path_len(request)) != NULL ||
                    gb_origin_is_own_key((struct goblin_slice){request->key, request->key_len});
    if (bypasses) {
        origin->use = GB_HTTP_CACHE_BYPASS;
    } else if (request->fields.cache_control.no_store) {
        origin->use = GB_HTTP_CACHE_UNSTORED;
    } else if (origin->client.authorized) {
        origin->use = GB_HTTP_CACHE_ALONE;
    }
    return GOBLIN_OK;
}

static char *make_path(const struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    if (gb_origin_is_proxy(conn->http->origin)) {
        const struct gb_http_text key = {(const char *)request->key, request->origin->base_len};
        size_t site = gb_origin_site_len(key);
        return strndup(key.at + site, key.len - site);
    }
    const struct gb_http_text plain = {(const char *)request->key, path_len(request)};
    size_t tail = request->origin->base_len - plain.len;
    size_t size = 1 + 3 * plain.len + tail + 1;
    char *path = malloc(size);
    if (path != NULL) {
        path[0] = '/';
        int64_t len = gb_http_path_encode(plain, path + 1, size - 1);
        memcpy(path + 1 + len, request->key + plain.len, tail);
        path[1 + (size_t)len + tail] = '\0';
    }
    return path;
}

/* ---- asking -------------------------------------------------------------------------------- */

static void wake(void *arg)
{
    gb_http_resume(arg);
}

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

/* Those that IANA's registry of HTTP methods marks as safe. */
static bool is_safe(const char *method)
{
    static const char *const safe[] = {"GET",      "HEAD",   "OPTIONS", "TRACE",
                                       "PROPFIND", "REPORT", "SEARCH",  "QUERY"};
    for (size_t i = 0; i < sizeof(safe) / sizeof(safe[0]); i++) {
        if (strcmp(method, safe[i]) == 0) {
            return true;
        }
    }
    return false;
}

static void describe_passing(const struct gb_http_request *request,
                             struct gb_origin_fetch_args *ask)
{
    const struct gb_http_fields *fields = &request->fields;
    ask->method = request->method_name;
    ask->unsafe = !is_safe(ask->method);
    ask->has_body = request->method != GB_HTTP_HEAD &&
                    (fields->transfer_encoding.at != NULL || fields->content_length.at != NULL);
    ask->body_bytes = GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
    if (fields->content_length.at != NULL) {
        (void)gb_http_text_number(fields->content_length, &ask->body_bytes);
    }
}

int gb_http_origin_fetch(struct gb_http_conn *conn, struct gb_origin_fetch_args *ask,
                         struct gb_origin_follower **out)
{
    struct gb_http_origin *origin = conn->request.origin;
    int rc = gb_http_origin_read_fields(conn);
    origin->path = origin->path != NULL ? origin->path : make_path(conn);
    if (rc < 0 || origin->headers.loops || origin->path == NULL) {
        return rc < 0 ? rc : origin->headers.loops ? -ELOOP : -ENOMEM;
    }
    origin->ticket.wake = wake;
    origin->ticket.arg = conn;
    ask->page.ticket = &origin->ticket;
    ask->path = origin->path;
    ask->lines = gb_http_pages_lines(conn);
    ask->extra = origin->headers.extra;
    rc = conn->request.s3 != NULL ? gb_http_s3_sign(conn, ask) : GOBLIN_OK;
    rc = rc < 0 ? rc : gb_origin_follow(conn->http->origin, conn->http->loop, ask, out);
    if (rc >= 0) {
        gb_origin_set_wake(*out, wake, conn);
        gb_origin_set_interim(*out,
                              gb_origin_is_proxy(conn->http->origin) ? forward_interim : NULL);
    }
    return rc;
}

int gb_http_origin_ask(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    char range[GB_HTTP_PAGES_RANGE_MAX];
    int rc = gb_http_origin_read_fields(conn);
    if (rc < 0) {
        return rc;
    }
    const struct gb_http_text none = {NULL, 0};
    const enum gb_origin_signed signs = origin->client.signs;
    bool becomes_get = request->method != GB_HTTP_GET && origin->use != GB_HTTP_CACHE_PASS;
    struct gb_origin_fetch_args ask = {
        .key = {request->key, request->key_len},
        .base = {request->key, origin->base_len},
        .range = origin->scope == GB_HTTP_SCOPE_WHOLE || becomes_get ? none : origin->headers.range,
        .conditions = origin->scope == GB_HTTP_SCOPE_WHOLE ? none : origin->headers.conditions,
        .meta = {origin->stored.meta,
                 origin->stored.state == GB_HTTP_STORED_STALE ? origin->stored.meta_len : 0},
        .version = origin->stored.version,
        .control = request->fields.cache_control,
        .alone = origin->use >= GB_HTTP_CACHE_ALONE,
        .unstored = origin->use >= GB_HTTP_CACHE_UNSTORED,
        .authorized = origin->client.authorized,
        .with_cookie = origin->client.has_cookie,
        .verbatim = signs == GB_ORIGIN_SIGNED_ABSENCE ||
                    (signs == GB_ORIGIN_SIGNED_FIELDS && origin->headers.conditions.len > 0),
    };
    if (origin->use == GB_HTTP_CACHE_PASS) {
        describe_passing(request, &ask);
    }
    gb_http_pages_plan(conn, &ask, range);
    return gb_http_origin_fetch(conn, &ask, &origin->follower);
}

int gb_http_origin_ask_again(struct gb_http_conn *conn, struct gb_http_text etag)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    char condition[GB_HTTP_ETAG_BYTES + sizeof("If-None-Match:\n")] = "";
    if (etag.len > 0) {
        (void)snprintf(condition, sizeof(condition), "If-None-Match:%.*s\n", (int)etag.len,
                       etag.at);
    }
    struct gb_origin_fetch_args ask = {
        .key = {request->key, request->key_len},
        .base = {request->key, origin->base_len},
        .conditions = gb_http_text_of(condition),
        .alone = true,
        .unstored = true,
    };
    origin->parked = origin->follower;
    origin->follower = NULL;
    origin->scope = GB_HTTP_SCOPE_WHOLE;
    return gb_http_origin_fetch(conn, &ask, &origin->follower);
}

/* Fetches or validates the whole object in the background. The client's request is unaffected. */
void gb_http_origin_fetch_in_background(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_origin_follower *own = origin->follower;
    const enum gb_http_cache_use use = origin->use;
    const enum gb_http_origin_scope scope = origin->scope;
    if (use >= GB_HTTP_CACHE_UNSTORED) {
        return;
    }
    origin->follower = NULL;
    origin->scope = GB_HTTP_SCOPE_WHOLE;
    origin->use = GB_HTTP_CACHE_SHARED;
    if (gb_http_origin_ask(conn) >= 0) {
        gb_origin_set_background(origin->follower);
        gb_http_origin_leave(origin);
    }
    origin->follower = own;
    origin->scope = scope;
    origin->use = use;
}

/* The client's range or condition has been answered: the whole is fetched for the next one, unless
 * it has been stored meanwhile. */
void gb_http_origin_prefetch_whole(struct gb_http_conn *conn, const struct gb_origin_facts *facts)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    unsigned char key[GOBLIN_KEY_MAX + GB_ORIGIN_KEY_MORE];
    struct goblin_info info;
    if (!gb_origin_would_keep(origin->follower) || !gb_http_origin_may_widen(conn)) {
        return;
    }
    memcpy(key, request->key, request->key_len);
    size_t len = facts->variant.len == 0
                     ? request->key_len
                     : gb_origin_variant_key(key, origin->base_len, facts->variant.at);
    const enum gb_http_stored_state stored = origin->stored.state;
    origin->paging = GB_HTTP_PAGING_OFF;
    origin->stored.state = GB_HTTP_STORED_NONE; /* the range has replaced it */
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
                           gb_origin_head(origin->follower)) == GB_ORIGIN_ANSWER_WHOLE;
}

enum gb_http_outcome gb_http_origin_refuse(struct gb_http_conn *conn, int fault)
{
    return fault == -ELOOP ? gb_http_respond_text(conn, 508, "request loop detected")
                           : gb_http_respond_error(conn, fault);
}

/* S3's clients retry by themselves. */
bool gb_http_origin_make_room(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (conn->request.s3 != NULL || !gb_origin_may_be_limited(origin->follower)) {
        return false;
    }
    if (gb_origin_end_orphans(origin->follower)) {
        origin->orphans = GB_HTTP_ORPHANS_ENDED;
    }
    return origin->orphans == GB_HTTP_ORPHANS_ENDED;
}

void gb_http_origin_keep_cookies(struct gb_http_origin *origin)
{
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    if (gb_origin_head_find(head->lines, GB_HTTP_TEXT("Set-Cookie")).at != NULL) {
        free(origin->stored.cookies);
        origin->stored.cookies = strndup(head->lines.at, head->lines.len);
    }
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
    gb_http_origin_leave(origin);
    gb_origin_queue_cancel(&origin->ticket);
    gb_http_pages_clean(conn);
    gb_http_s3_read_clean(conn);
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
    if (!gb_origin_purge_fills(origin, purge.key, true, &conn->request.upload.cutoff)) {
        gb_http_suspend(conn);
        gb_http_resume_after(conn, 1);
        return false;
    }
    (void)gb_origin_purge(origin, conn->http->loop, &purge);
    return true;
}
