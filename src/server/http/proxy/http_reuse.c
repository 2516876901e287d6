/* Decides whether a response may be reused for a request: see http_reuse.h. */
#include "server/http/proxy/http_reuse.h"

#include "base/bits.h"
#include "server/origin/origin_source.h"

/* A client waits for a range that begins at most this far beyond the bytes that have arrived. */
#define NEAR_BYTES GB_MIB

/* Returns the rules that the origin has stated in these headers. */
static struct gb_cache_response read_stated(const struct gb_cache_response *cache,
                                            struct gb_http_text lines)
{
    struct gb_origin_head head;
    gb_origin_head_read(&head, cache->status, lines, cache->received_s, cache->received_s);
    gb_origin_head_for_gateway(&head);
    return head.cache;
}

/* Returns a response's rules without --path-ttl, if that does not apply to this client. */
static struct gb_cache_response rules_for_client(const struct gb_http_conn *conn,
                                                 const struct gb_cache_response *cache,
                                                 struct gb_http_text lines)
{
    const struct gb_path_rules *rules = &gb_origin_options(conn->http->origin)->path_rules;
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_text key = {(const char *)conn->request.key, origin->base_len};
    const bool has_credentials =
        origin->client.authorized || origin->client.signed_parts != GB_ORIGIN_SIGNED_NOTHING;
    struct gb_cache_response own = *cache;
    if ((has_credentials || origin->client.has_cookie) &&
        gb_path_rules_ttl_s(rules, key) != GB_CACHE_CONTROL_ABSENT) {
        struct gb_cache_response stated = read_stated(cache, lines);
        stated.authorized = has_credentials;
        stated.with_cookie = origin->client.has_cookie;
        gb_path_rules_apply_ttl(rules, key, GB_HTTP_TEXT(""), &stated);
        own.control = stated.control;
        own.control.max_age_s = gb_cache_control_lifetime(&stated);
    }
    return own;
}

/* Returns whether the origin has stated no lifetime. The one in the metadata may be the operator's,
 * so only the headers show that. */
static bool lacks_lifetime(const struct gb_origin_kept *kept)
{
    const struct gb_cache_response stated = read_stated(&kept->cache, kept->lines);
    return gb_cache_control_lacks_lifetime(&stated);
}

/* Returns whether the response is valid for a cache that follows redirects. Earlier releases
 * ignored a private redirect, or wrote a lifetime guessed from Last-Modified into the headers,
 * where a 304 would renew it. */
static bool is_valid_after_redirects(const struct gb_origin_kept *kept)
{
    return kept->covers_redirects && !(kept->may_state_guess && kept->modified_ms >= 0);
}

/* Rejects the responses of a former origin, and those without a lifetime for a client with cookies.
 * Also rejects three faulty forms that earlier releases stored: a record whose pages may have
 * another encoding or variant, a part stored as the whole, and a response with the wrong rules for
 * its redirects. */
bool gb_http_reuse_applies(const struct gb_http_conn *conn, const struct gb_origin_kept *kept)
{
    return gb_origin_source_owns(conn->http->origin, kept) &&
           (kept->record.id == 0 || kept->record_is_checked) &&
           (is_valid_after_redirects(kept) ||
            gb_origin_options(conn->http->origin)->redirects == 0) &&
           !(kept->cache.status == 200 && gb_origin_head_has_range(kept->lines)) &&
           !(conn->request.origin->client.has_cookie && lacks_lifetime(kept));
}

bool gb_http_reuse_allows_stale(const struct gb_http_conn *conn, bool offline)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_cache_control *request = &conn->request.fields.cache_control;
    int64_t now_s = conn->http->loop->wall_ms / 1000;
    /* A HEAD needs none of the missing pages. */
    const bool is_complete =
        origin->stored.state == GB_HTTP_STORED_STALE ||
        (origin->stored.state == GB_HTTP_STORED_PARTIAL && conn->request.method == GB_HTTP_HEAD);
    if (!is_complete || origin->stored.fallback_version != 0) {
        return false;
    }
    const struct gb_cache_response cache =
        rules_for_client(conn, &origin->stored.kept.cache, origin->stored.kept.lines);
    return gb_cache_control_use_on_error(&cache, request, now_s) ||
           (offline && gb_origin_is_proxy(conn->http->origin) &&
            gb_cache_control_use_offline(&cache, request, now_s));
}

bool gb_http_reuse_matches_variant(const struct gb_http_origin *origin,
                                   const struct gb_origin_facts *facts)
{
    struct gb_origin_variant own;
    return facts->variant.len == 0 ||
           (gb_origin_select_variant(facts->vary, origin->headers.lines, false, &own) &&
            gb_http_text_equal((struct gb_http_text){own.bytes, own.len}, facts->variant));
}

enum gb_cache_use gb_http_reuse_evaluate(const struct gb_http_conn *conn,
                                         const struct gb_cache_response *cache,
                                         struct gb_http_text lines)
{
    const struct gb_cache_response own = rules_for_client(conn, cache, lines);
    return gb_cache_control_use(&own, &conn->request.fields.cache_control,
                                conn->http->loop->wall_ms / 1000);
}

bool gb_http_reuse_is_usable(const struct gb_http_conn *conn, const struct gb_cache_response *cache,
                             struct gb_http_text lines)
{
    const enum gb_cache_use use = gb_http_reuse_evaluate(conn, cache, lines);
    return use == GB_CACHE_FRESH || use == GB_CACHE_BEHIND;
}

bool gb_http_reuse_may_share(const struct gb_http_conn *conn, const struct gb_origin_facts *facts)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    if (head->cache.status >= 400 && !head->gateway && !facts->late) {
        return true;
    }
    return gb_http_reuse_is_usable(conn, &head->cache, head->lines) &&
           !(origin->client.has_cookie && gb_cache_control_lacks_lifetime(&head->cache));
}

bool gb_http_reuse_needs_own_range(const struct gb_http_conn *conn,
                                   const struct gb_origin_facts *facts)
{
    const struct gb_origin_head *head = gb_origin_head(conn->request.origin->follower);
    struct gb_http_ranges ranges;
    if (head->cache.status == 200 && !facts->range_ignored &&
        gb_http_origin_is_encoded_range(conn, head->lines)) {
        return true;
    }
    /* A second fetch gains nothing without a range, if the origin ignores ranges, if the whole body
     * has arrived, or if the range is the whole object. */
    if (conn->request.origin->headers.range.len == 0 || head->cache.status != 200 ||
        facts->range_ignored || facts->complete ||
        gb_http_text_same_name(conn->request.fields.range, GB_HTTP_TEXT("bytes=0-")) ||
        gb_http_text_same_name(gb_origin_head_find(head->lines, GB_HTTP_TEXT("Accept-Ranges")),
                               GB_HTTP_TEXT("none"))) {
        return false;
    }
    /* Only a single range of a body of known length can be cut from the fill. */
    return head->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN ||
           (gb_http_range_resolve(conn->request.fields.range, head->length, &ranges) ==
                GB_HTTP_RANGE_PART &&
            (ranges.count > 1 || ranges.at[0].first > facts->received + NEAR_BYTES));
}

bool gb_http_reuse_may_confirm(const struct gb_http_conn *conn, const struct gb_origin_facts *facts)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    return facts->storing && head->cache.status == 200 && head->etag.len > 0 &&
           head->etag.at[0] == '"' && origin->client.signed_parts == GB_ORIGIN_SIGNED_NOTHING &&
           !(origin->client.has_cookie && gb_cache_control_lacks_lifetime(&head->cache)) &&
           !gb_http_reuse_needs_own_range(conn, facts);
}
