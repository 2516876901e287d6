/*
 * Builds the headers for the origin: selects those of the client's headers that are forwarded, and
 * adds the cache's own. They are sorted into the four groups of gb_origin_fetch_args, so that each
 * fetch can choose whether to send the client's range and conditions.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/http/http_encoding.h"
#include "server/http/proxy/http_origin.h"
#include "server/origin/origin_s3.h"

/* Capacity of a block. The six blocks are on the stack together. */
#define BLOCK_BYTES GB_ORIGIN_HEAD_MAX

/* A buffer of header lines. `full` means that some text did not fit. */
struct header_block {
    char *text;
    size_t len;
    bool full;
};

/* The blocks. ALL holds the client's headers as received, the next four become the members of
 * gb_http_origin_headers, and LIST is scratch space for one comma-separated value. */
enum { ALL, LINES, EXTRA, RANGE, CONDITIONS, LIST, BLOCKS };

static void add_text(struct header_block *block, struct gb_http_text text)
{
    block->full = block->full || text.len > BLOCK_BYTES - block->len;
    if (!block->full && text.len > 0) {
        memcpy(block->text + block->len, text.at, text.len);
        block->len += text.len;
    }
}

static void add_line(struct header_block *block, struct gb_http_text name,
                     struct gb_http_text value)
{
    add_text(block, name);
    add_text(block, GB_HTTP_TEXT(":"));
    add_text(block, value);
    add_text(block, GB_HTTP_TEXT("\n"));
}

static struct gb_http_text text_of(const struct header_block *block)
{
    return (struct gb_http_text){block->text, block->len};
}

static inline bool is_name(struct gb_http_text name, const char *other)
{
    return gb_http_text_same_name(name, gb_http_text_of(other));
}

/* Returns whether Accept-Encoding is reduced to a canonical list, so that more clients share a
 * variant. Signed and S3 requests are exempt. */
static bool reduces_encodings(const struct gb_http_conn *conn)
{
    return conn->request.s3 == NULL &&
           conn->request.origin->client.signed_parts == GB_ORIGIN_SIGNED_NOTHING;
}

/* Returns the block for a header of the client. ALL means that the header is not forwarded
 * unchanged: it is dropped, or sort_fields writes a replacement. */
static unsigned choose_block(const struct gb_http_conn *conn, struct gb_http_text name,
                             struct gb_http_text all)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_fields *fields = &conn->request.fields;
    if (conn->request.s3 != NULL && gb_http_s3_withholds(conn->request.s3, name)) {
        return ALL;
    }
    if (origin->use != GB_HTTP_CACHE_PASS && fields->range.at != NULL &&
        (is_name(name, "Range") || is_name(name, "If-Range"))) {
        return RANGE;
    }
    if (is_name(name, "Accept-Encoding") && reduces_encodings(conn)) {
        return ALL;
    }
    /* With --origin, only the headers that may select a variant are sent, and Authorization. */
    if (!gb_origin_is_proxy(conn->http->origin)) {
        return gb_origin_head_asks(name) ||
                       (origin->client.authorized && is_name(name, "Authorization"))
                   ? LINES
                   : ALL;
    }
    if (is_name(name, "Cookie") && conn->request.s3 == NULL && !origin->client.has_cookie) {
        return ALL; /* by --drop-cookies */
    }
    if (is_name(name, "Expect") ||
        is_name(name, "Content-Length")) { /* libcurl frames the body itself */
        bool framed = is_name(name, "Content-Length") && origin->use == GB_HTTP_CACHE_PASS &&
                      conn->request.method != GB_HTTP_HEAD;
        /* A signature may cover these headers, so a signed request keeps them. */
        return origin->client.signed_parts >= GB_ORIGIN_SIGNED_FIELDS && !framed ? LINES : ALL;
    }
    if (is_name(name, "Host") || is_name(name, "Via") || is_name(name, "X-Forwarded-For") ||
        (is_name(name, "X-Forwarded-Proto") &&
         gb_origin_writes_scheme(gb_origin_options(conn->http->origin))) ||
        !gb_origin_head_passes(all, name)) {
        return ALL;
    }
    bool condition = is_name(name, "If-None-Match") || is_name(name, "If-Modified-Since") ||
                     is_name(name, "If-Match") || is_name(name, "If-Unmodified-Since");
    return condition && origin->use != GB_HTTP_CACHE_PASS ? CONDITIONS : LINES;
}

/* Adds one line to block `to`: the client's values for the header `name`, followed by `own`. */
static void add_to_list(struct header_block *blocks, unsigned to, struct gb_http_text name,
                        struct gb_http_text own)
{
    struct header_block *list = &blocks[LIST];
    int64_t len = gb_origin_head_join(text_of(&blocks[ALL]), name, list->text, BLOCK_BYTES);
    list->len = len < 0 ? 0 : (size_t)len;
    list->full = list->full || len < 0;
    add_text(list, len > 0 ? GB_HTTP_TEXT(", ") : GB_HTTP_TEXT(""));
    add_text(list, own);
    add_line(&blocks[to], name, text_of(list));
}

/* Returns a peer's address without port and brackets. */
static struct gb_http_text address_of(const char *peer)
{
    const char *colon = strrchr(peer, ':');
    if (colon == NULL) {
        return gb_http_text_of(peer);
    }
    size_t bracket = peer[0] == '[';
    return (struct gb_http_text){peer + bracket, (size_t)(colon - peer) - 2 * bracket};
}

/* Uses the last value of X-Forwarded-Proto, which the nearest proxy wrote. That proxy's client may
 * have written the others. */
bool gb_http_origin_is_secure(const struct gb_http_conn *conn)
{
    struct gb_http_text scheme = {NULL, 0};
    struct gb_http_text element;
    for (struct gb_http_text rest = conn->request.fields.forwarded_proto;
         gb_http_text_next(&rest, &element);) {
        scheme = element;
    }
    if ((is_name(scheme, "https") || is_name(scheme, "http")) &&
        gb_origin_trusts(conn->http->origin, address_of(gb_conn_peer(conn->socket)))) {
        return is_name(scheme, "https");
    }
    return conn->listener->tls;
}

/* Adds Host and X-Forwarded-Proto if the options call for them. */
static void add_site(const struct gb_http_conn *conn, struct header_block *lines)
{
    if (gb_origin_options(conn->http->origin)->preserve_host && conn->request.fields.host.len > 0) {
        add_line(lines, GB_HTTP_TEXT("Host"), conn->request.fields.host);
    }
    if (gb_origin_writes_scheme(gb_origin_options(conn->http->origin))) {
        add_line(lines, GB_HTTP_TEXT("X-Forwarded-Proto"),
                 gb_http_origin_is_secure(conn) ? GB_HTTP_TEXT("https") : GB_HTTP_TEXT("http"));
    }
}

/* Adds the reduced Accept-Encoding, if the client sent that header. */
static void add_encodings(struct header_block *blocks)
{
    const struct gb_http_text name = GB_HTTP_TEXT("Accept-Encoding");
    const struct gb_http_text all = text_of(&blocks[ALL]);
    char class[GB_HTTP_ENCODING_MAX];
    if (gb_origin_head_find(all, name).at == NULL || !gb_origin_head_passes(all, name)) {
        return;
    }
    int64_t len = gb_origin_head_join(all, name, blocks[LIST].text, BLOCK_BYTES);
    blocks[LIST].len = len < 0 ? 0 : (size_t)len;
    add_line(&blocks[LINES], name, gb_http_encoding_reduce(text_of(&blocks[LIST]), class));
}

/* Distributes the headers in blocks[ALL] over the other blocks, and adds the cache's own. Also
 * detects a forwarding loop. */
static void sort_fields(struct gb_http_conn *conn, struct header_block *blocks)
{
    struct gb_http_origin *origin = conn->request.origin;
    const char *own = gb_origin_name(conn->http->origin);
    const bool proxy = gb_origin_is_proxy(conn->http->origin);
    const struct gb_http_text all = text_of(&blocks[ALL]);
    struct gb_http_text name;
    struct gb_http_text value;
    for (struct gb_http_text rest = all; gb_origin_head_next(&rest, &name, &value);) {
        unsigned target = choose_block(conn, name, all);
        if (target != ALL && (proxy || value.len > 0)) {
            add_line(&blocks[target], name, value);
        }
        if (is_name(name, "Via") && gb_origin_head_names(value, gb_http_text_of(own))) {
            origin->headers.has_loop = true;
        }
    }
    char via[64];
    (void)snprintf(via, sizeof(via), "1.1 %s", own);
    add_to_list(blocks, proxy ? LINES : EXTRA, GB_HTTP_TEXT("Via"), gb_http_text_of(via));
    if (proxy) {
        const struct gb_http_text address = address_of(gb_conn_peer(conn->socket));
        add_to_list(blocks, LINES, GB_HTTP_TEXT("X-Forwarded-For"),
                    is_name(address, "unix") ? GB_HTTP_TEXT("unknown") : address);
    } else if (conn->request.fields.cache_control.no_cache) {
        add_line(&blocks[EXTRA], GB_HTTP_TEXT("Cache-Control"), GB_HTTP_TEXT("no-cache"));
    }
    add_site(conn, &blocks[LINES]);
    if (reduces_encodings(conn)) {
        add_encodings(blocks);
    }
    if (conn->request.s3 != NULL) {
        add_line(&blocks[LINES], GB_HTTP_TEXT(GB_ORIGIN_S3_IDENTITY),
                 gb_http_s3_identity(conn->request.s3));
    }
    /* The range "bytes=0-" is the whole object. Drop it, so that the response can be stored. */
    if (!proxy && origin->client.signed_parts < GB_ORIGIN_SIGNED_FIELDS &&
        is_name(conn->request.fields.range, "bytes=0-")) {
        blocks[RANGE].len = 0;
    }
}

int gb_http_origin_build_headers(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->headers.memory != NULL) {
        return GOBLIN_OK;
    }
    char text[BLOCKS][BLOCK_BYTES];
    struct header_block blocks[BLOCKS];
    for (unsigned i = 0; i < BLOCKS; i++) {
        blocks[i] = (struct header_block){.text = text[i]};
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
    /* Copy the four groups into one allocation. */
    char *to = origin->headers.memory = malloc(len + 1);
    struct gb_http_text *const out[] = {&origin->headers.lines, &origin->headers.extra,
                                        &origin->headers.range, &origin->headers.conditions};
    for (unsigned i = LINES; to != NULL && i <= CONDITIONS; i++) {
        *out[i - LINES] = (struct gb_http_text){memcpy(to, text[i], blocks[i].len), blocks[i].len};
        to += blocks[i].len;
    }
    return to != NULL ? GOBLIN_OK : -ENOMEM;
}
