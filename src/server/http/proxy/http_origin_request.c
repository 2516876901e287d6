/* What of a client's request goes to the origin. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/cache/origin_site.h"
#include "server/http/proxy/http_origin.h"
#include "server/origin/origin_s3.h"

/* ---- fields -------------------------------------------------------------------------------- */

/* Of a block of lines, of which there are six at a time. */
#define BLOCK_BYTES GB_ORIGIN_HEAD_MAX

struct block {
    char *text;
    size_t len;
    bool full;
};

enum { ALL, LINES, EXTRA, RANGE, CONDITIONS, LIST, BLOCKS };

static void add_text(struct block *block, struct gb_http_text text)
{
    block->full = block->full || text.len > BLOCK_BYTES - block->len;
    if (!block->full && text.len > 0) {
        memcpy(block->text + block->len, text.at, text.len);
        block->len += text.len;
    }
}

static void add_line(struct block *block, struct gb_http_text name, struct gb_http_text value)
{
    add_text(block, name);
    add_text(block, GB_HTTP_TEXT(":"));
    add_text(block, value);
    add_text(block, GB_HTTP_TEXT("\n"));
}

static struct gb_http_text text_of(const struct block *block)
{
    return (struct gb_http_text){block->text, block->len};
}

static inline bool is(struct gb_http_text name, const char *other)
{
    return gb_http_text_same_name(name, gb_http_text_of(other));
}

/* The block that a field belongs in; ALL: it is not sent as it came. */
static unsigned place_of(const struct gb_http_conn *conn, struct gb_http_text name,
                         struct gb_http_text all)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_fields *fields = &conn->request.fields;
    if (conn->request.s3 != NULL && gb_http_s3_withholds(conn->request.s3, name)) {
        return ALL;
    }
    if (!origin->passes && fields->range.at != NULL &&
        (is(name, "Range") || is(name, "If-Range"))) {
        return RANGE;
    }
    if (!gb_origin_is_proxy(conn->http->origin)) {
        return gb_origin_head_asks(name) || (origin->authorized && is(name, "Authorization"))
                   ? LINES
                   : ALL;
    }
    if (is(name, "Expect") || is(name, "Content-Length")) { /* libcurl frames a body itself */
        bool framed =
            is(name, "Content-Length") && origin->passes && conn->request.method != GB_HTTP_HEAD;
        return origin->client.signs >= GB_ORIGIN_SIGNED_FIELDS && !framed ? LINES : ALL;
    }
    if (is(name, "Host") || is(name, "Via") || is(name, "X-Forwarded-For") ||
        (is(name, "X-Forwarded-Proto") && gb_origin_options(conn->http->origin)->preserve_host) ||
        !gb_origin_head_passes(all, name)) {
        return ALL;
    }
    bool condition = is(name, "If-None-Match") || is(name, "If-Modified-Since") ||
                     is(name, "If-Match") || is(name, "If-Unmodified-Since");
    return condition && !origin->passes ? CONDITIONS : LINES;
}

/* One line: the list that came under this name, and `own` after it. */
static void add_to_list(struct block *blocks, unsigned to, struct gb_http_text name,
                        struct gb_http_text own)
{
    struct block *list = &blocks[LIST];
    int64_t len = gb_origin_head_join(text_of(&blocks[ALL]), name, list->text, BLOCK_BYTES);
    list->len = len < 0 ? 0 : (size_t)len;
    list->full = list->full || len < 0;
    add_text(list, len > 0 ? GB_HTTP_TEXT(", ") : GB_HTTP_TEXT(""));
    add_text(list, own);
    add_line(&blocks[to], name, text_of(list));
}

/* Without port and brackets. */
static struct gb_http_text address_of(const char *peer)
{
    const char *colon = strrchr(peer, ':');
    if (colon == NULL) {
        return GB_HTTP_TEXT("unknown");
    }
    size_t bracket = peer[0] == '[';
    return (struct gb_http_text){peer + bracket, (size_t)(colon - peer) - 2 * bracket};
}

static void add_site(const struct gb_http_conn *conn, struct block *lines)
{
    if (conn->request.fields.host.len > 0) {
        add_line(lines, GB_HTTP_TEXT("Host"), conn->request.fields.host);
    }
    add_line(lines, GB_HTTP_TEXT("X-Forwarded-Proto"),
             conn->listener->tls ? GB_HTTP_TEXT("https") : GB_HTTP_TEXT("http"));
}

static void sort_fields(struct gb_http_conn *conn, struct block *blocks)
{
    struct gb_http_origin *origin = conn->request.origin;
    const char *own = gb_origin_name(conn->http->origin);
    const bool proxy = gb_origin_is_proxy(conn->http->origin);
    const struct gb_http_text all = text_of(&blocks[ALL]);
    struct gb_http_text name;
    struct gb_http_text value;
    for (struct gb_http_text rest = all; gb_origin_head_next(&rest, &name, &value);) {
        unsigned place = place_of(conn, name, all);
        if (place != ALL && (proxy || value.len > 0)) {
            add_line(&blocks[place], name, value);
        }
        origin->loops |= is(name, "Via") && gb_origin_head_names(value, gb_http_text_of(own));
    }
    char via[64];
    (void)snprintf(via, sizeof(via), "1.1 %s", own);
    add_to_list(blocks, proxy ? LINES : EXTRA, GB_HTTP_TEXT("Via"), gb_http_text_of(via));
    if (proxy) {
        add_to_list(blocks, LINES, GB_HTTP_TEXT("X-Forwarded-For"),
                    address_of(gb_conn_peer(conn->socket)));
    } else if (conn->request.fields.cache_control.no_cache) {
        add_line(&blocks[EXTRA], GB_HTTP_TEXT("Cache-Control"), GB_HTTP_TEXT("no-cache"));
    }
    if (gb_origin_options(conn->http->origin)->preserve_host) {
        add_site(conn, &blocks[LINES]);
    }
    if (conn->request.s3 != NULL) {
        add_line(&blocks[LINES], GB_HTTP_TEXT(GB_ORIGIN_S3_IDENTITY),
                 gb_http_s3_identity(conn->request.s3));
    }
    /* The whole object is that range, and can be stored. */
    if (!proxy && origin->client.signs < GB_ORIGIN_SIGNED_FIELDS &&
        is(conn->request.fields.range, "bytes=0-")) {
        blocks[RANGE].len = 0;
    }
}

int gb_http_origin_read_fields(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->fields != NULL) {
        return GOBLIN_OK;
    }
    char text[BLOCKS][BLOCK_BYTES];
    struct block blocks[BLOCKS];
    for (unsigned i = 0; i < BLOCKS; i++) {
        blocks[i] = (struct block){.text = text[i]};
    }
    const struct gb_http_head *head = conn->request.head;
    for (size_t i = 0; i < head->count; i++) {
        add_line(&blocks[ALL], head->headers[i].name, head->headers[i].value);
    }
    sort_fields(conn, blocks);
    size_t len = 0;
    for (unsigned i = 0; i < BLOCKS; i++) {
        len += i != ALL && i != LIST ? blocks[i].len : 0;
        if (blocks[i].full) {
            return GOBLIN_EMETA;
        }
    }
    char *to = origin->fields = malloc(len + 1);
    struct gb_http_text *const out[] = {&origin->lines, &origin->extra, &origin->range,
                                        &origin->conditions};
    for (unsigned i = LINES; to != NULL && i <= CONDITIONS; i++) {
        *out[i - LINES] = (struct gb_http_text){memcpy(to, text[i], blocks[i].len), blocks[i].len};
        to += blocks[i].len;
    }
    return to != NULL ? GOBLIN_OK : -ENOMEM;
}

/* ---- the client ---------------------------------------------------------------------------- */

static void see_field(const struct gb_http_conn *conn, struct gb_http_text name,
                      struct gb_http_text value)
{
    const struct gb_origin_options *options = gb_origin_options(conn->http->origin);
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_origin_client *client = &origin->client;
    if (!options->proxy && !(origin->authorized && is(name, "Authorization"))) {
        return;
    }
    const enum gb_origin_signed signs = gb_origin_client_signed_field(name, value);
    client->signs = signs > client->signs ? signs : client->signs;
    if (is(name, "Cookie")) {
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
        origin->authorized =
            request->fields.authorization.at != NULL && (proxy || conn->http->tokens == NULL);
        origin->client.signs = gb_origin_client_signed_query(request->parts.query);
        for (size_t i = 0; i < request->head->count; i++) {
            see_field(conn, request->head->headers[i].name, request->head->headers[i].value);
        }
    }
    /* Decoded, a path may look like one with a query, or like a variant's key. */
    origin->unkept =
        proxy ? request->key_len > GOBLIN_KEY_MAX || origin->client.bypasses
              : memchr(request->key, '?', path_len(request)) != NULL ||
                    gb_origin_is_own_key((struct goblin_slice){request->key, request->key_len});
    origin->unstored = origin->unkept || request->fields.cache_control.no_store;
    origin->alone = origin->unstored || origin->authorized;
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

static void describe_passing(const struct gb_http_request *request, struct gb_origin_ask *ask)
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

int gb_http_origin_fetch(struct gb_http_conn *conn, struct gb_origin_ask *ask,
                         struct gb_origin_follower **out)
{
    struct gb_http_origin *origin = conn->request.origin;
    int rc = gb_http_origin_read_fields(conn);
    origin->path = origin->path != NULL ? origin->path : make_path(conn);
    if (rc < 0 || origin->loops || origin->path == NULL) {
        return rc < 0 ? rc : origin->loops ? -ELOOP : -ENOMEM;
    }
    ask->path = origin->path;
    ask->lines = origin->lines;
    ask->extra = origin->extra;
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
    bool becomes_get = request->method != GB_HTTP_GET && !origin->passes;
    struct gb_origin_ask ask = {
        .key = {request->key, request->key_len},
        .base = {request->key, origin->base_len},
        .range = origin->whole || becomes_get ? none : origin->range,
        .conditions = origin->whole ? none : origin->conditions,
        .meta = {origin->meta, origin->has_kept ? origin->meta_len : 0},
        .version = origin->version,
        .control = request->fields.cache_control,
        .alone = origin->alone,
        .unstored = origin->unstored,
        .authorized = origin->authorized,
        .with_cookie = origin->client.has_cookie,
        .verbatim = signs == GB_ORIGIN_SIGNED_ABSENCE ||
                    (signs == GB_ORIGIN_SIGNED_FIELDS && origin->conditions.len > 0),
    };
    if (origin->passes) {
        describe_passing(request, &ask);
    }
    gb_http_pages_plan(conn, &ask, range);
    return gb_http_origin_fetch(conn, &ask, &origin->follower);
}

enum gb_http_outcome gb_http_origin_refuse(struct gb_http_conn *conn, int fault)
{
    return fault == -ELOOP ? gb_http_answer_text(conn, 508, "request loop detected")
                           : gb_http_answer_fault(conn, fault);
}

void gb_http_origin_leave(struct gb_http_origin *origin)
{
    gb_origin_leave(origin->follower);
    origin->follower = NULL;
}

void gb_http_origin_clean(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (origin == NULL) {
        return;
    }
    gb_http_origin_leave(origin);
    gb_http_pages_clean(conn);
    gb_http_origin_drop_head(origin);
    free(origin->path);
    free(origin->fields);
    free(origin->meta);
    free(origin->cookies);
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
