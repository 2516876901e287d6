/* Merges the caching rules of redirects into the final response: see origin_chain.h. */
#include "proto/cache/origin_chain.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/macros.h"

#define NO_LIMIT INT64_MAX
#define ABSENT   GB_CACHE_CONTROL_ABSENT

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t not_negative(int64_t seconds)
{
    return seconds > 0 ? seconds : 0;
}

static bool states_browser_lifetime(const struct gb_cache_response *response)
{
    return response->control.max_age_s != ABSENT || response->expires_s != ABSENT;
}

static bool states_lifetime(const struct gb_cache_response *response)
{
    return response->control.s_maxage_s != ABSENT || states_browser_lifetime(response);
}

/* Returns the lifetime in a private cache: s-maxage counts only if nothing else is stated. */
static int64_t browser_lifetime_s(const struct gb_cache_response *response)
{
    struct gb_cache_response own = *response;
    own.control.s_maxage_s = states_browser_lifetime(response) ? ABSENT : own.control.s_maxage_s;
    return gb_cache_control_lifetime(&own);
}

/* Returns whether the response is for its own client because of Authorization (RFC 9111, 3.5). */
static bool is_for_authorized_only(const struct gb_cache_response *response)
{
    const struct gb_cache_control *control = &response->control;
    return response->authorized && !control->is_public && !control->must_revalidate &&
           control->s_maxage_s == ABSENT;
}

/* Returns whether the comma-separated list has the name. */
static bool lists(struct gb_http_text list, struct gb_http_text name)
{
    for (struct gb_http_text element; gb_http_text_next(&list, &element);) {
        if (gb_http_text_same_name(element, name)) {
            return true;
        }
    }
    return false;
}

static bool is_vary(struct gb_http_text name)
{
    return gb_http_text_same_name(name, GB_HTTP_TEXT("Vary"));
}

/* ---- collecting ----------------------------------------------------------------------------- */

void gb_origin_chain_init(struct gb_origin_chain *chain)
{
    gb_cache_control_init(&chain->control);
    chain->until = (struct gb_origin_chain_limits){NO_LIMIT, NO_LIMIT, NO_LIMIT, NO_LIMIT};
    chain->vary_len = 0;
}

/* If the names do not fit, the variants cannot be distinguished, and nothing may be stored. */
static void add_vary(struct gb_origin_chain *chain, struct gb_http_text list)
{
    for (struct gb_http_text name; gb_http_text_next(&list, &name);) {
        name = gb_http_text_is_token(name) ? name : GB_HTTP_TEXT("*");
        if (lists((struct gb_http_text){chain->vary, chain->vary_len}, name)) {
            continue;
        }
        if (name.len >= sizeof(chain->vary) - chain->vary_len) {
            chain->control.no_store = true;
            return;
        }
        memcpy(chain->vary + chain->vary_len, name.at, name.len);
        chain->vary_len += name.len;
        chain->vary[chain->vary_len++] = ',';
    }
}

static void add_limits(struct gb_origin_chain_limits *until, const struct gb_origin_head *redirect)
{
    const struct gb_cache_response *cache = &redirect->cache;
    const int64_t birth_s = gb_origin_head_birth_s(redirect);
    const int64_t stale_at_s = birth_s + gb_cache_control_lifetime(cache);
    until->shared_s = earlier(until->shared_s, stale_at_s);
    until->browser_s = earlier(until->browser_s, birth_s + browser_lifetime_s(cache));
    until->revalidating_s = earlier(
        until->revalidating_s, stale_at_s + not_negative(cache->control.stale_while_revalidate_s));
    until->on_error_s =
        earlier(until->on_error_s, stale_at_s + not_negative(cache->control.stale_if_error_s));
}

void gb_origin_chain_add(struct gb_origin_chain *chain, const struct gb_origin_head *redirect)
{
    const struct gb_cache_control *own = &redirect->cache.control;
    struct gb_cache_control *control = &chain->control;
    control->no_store = control->no_store || own->no_store;
    control->no_cache = control->no_cache || own->no_cache;
    control->must_revalidate = control->must_revalidate || own->must_revalidate;
    control->proxy_revalidate = control->proxy_revalidate || own->proxy_revalidate;
    if (own->is_private || redirect->sets_cookie) {
        control->is_private = true;
    }
    if (states_lifetime(&redirect->cache) || own->no_cache) {
        if (is_for_authorized_only(&redirect->cache)) {
            control->is_private = true;
        }
    }
    if (states_lifetime(&redirect->cache)) {
        add_limits(&chain->until, redirect);
        control->s_maxage_s = own->s_maxage_s != ABSENT ? 0 : control->s_maxage_s;
    }
    struct gb_http_text name;
    struct gb_http_text value;
    for (struct gb_http_text rest = redirect->lines; gb_origin_head_next(&rest, &name, &value);) {
        if (is_vary(name)) {
            add_vary(chain, value);
        }
    }
}

/* ---- merging -------------------------------------------------------------------------------- */

/* Shortens a stale-… directive, which counts from `from_s`, so that it ends by `until_s`. */
static int64_t limit_stale(int64_t seconds, int64_t from_s, int64_t until_s)
{
    return seconds == ABSENT ? ABSENT : earlier(seconds, not_negative(until_s - from_s));
}

/* Shortens the lifetimes in `merged`, which holds the directives of `last`. */
static void merge_limits(const struct gb_origin_chain *chain, const struct gb_origin_head *last,
                         struct gb_cache_control *merged)
{
    const struct gb_origin_chain_limits *until = &chain->until;
    const int64_t birth_s = gb_origin_head_birth_s(last);
    const int64_t own_s = gb_cache_control_lifetime(&last->cache);
    const int64_t own_browser_s = browser_lifetime_s(&last->cache);
    const int64_t shared_s = earlier(own_s, not_negative(until->shared_s - birth_s));
    const int64_t browser_s = earlier(own_browser_s, not_negative(until->browser_s - birth_s));
    merged->stale_while_revalidate_s =
        limit_stale(merged->stale_while_revalidate_s, birth_s + shared_s, until->revalidating_s);
    merged->stale_if_error_s =
        limit_stale(merged->stale_if_error_s, birth_s + shared_s, until->on_error_s);
    /* A missing lifetime is stated as 0 if downstream caches might guess one beyond the redirect's.
     * Stating it for other responses could make their status cacheable. */
    const bool is_shorter = shared_s < own_s || browser_s < own_browser_s;
    const bool may_be_guessed =
        !states_lifetime(&last->cache) && gb_cache_control_allows_guess(&last->cache);
    if (!is_shorter && !may_be_guessed) {
        return;
    }
    const bool has_s_maxage = merged->s_maxage_s != ABSENT || chain->control.s_maxage_s != ABSENT;
    merged->max_age_s = has_s_maxage ? browser_s : shared_s;
    merged->s_maxage_s = has_s_maxage ? shared_s : ABSENT;
}

static bool restricts(const struct gb_origin_chain *chain)
{
    const struct gb_cache_control *control = &chain->control;
    return control->no_store || control->no_cache || control->must_revalidate ||
           control->proxy_revalidate || control->is_private || chain->until.shared_s != NO_LIMIT;
}

static struct gb_cache_control merge(const struct gb_origin_chain *chain,
                                     const struct gb_origin_head *last)
{
    struct gb_cache_control merged = last->cache.control;
    merged.no_store = merged.no_store || chain->control.no_store;
    merged.no_cache = merged.no_cache || chain->control.no_cache;
    merged.must_revalidate = merged.must_revalidate || chain->control.must_revalidate;
    merged.proxy_revalidate = merged.proxy_revalidate || chain->control.proxy_revalidate;
    /* A redirect's must-revalidate or s-maxage is no permission to share the final response. */
    if (chain->control.is_private || is_for_authorized_only(&last->cache)) {
        merged.is_private = true;
    }
    if (merged.is_private || chain->control.no_store) {
        merged.is_public = false;
    }
    if (chain->control.no_store) {
        merged.must_understand = false;
    }
    if (merged.no_store || merged.no_cache) {
        merged.immutable = false;
    }
    if (chain->until.shared_s != NO_LIMIT) {
        merge_limits(chain, last, &merged);
    }
    return merged;
}

/* ---- writing -------------------------------------------------------------------------------- */

/* `len` grows even if the text does not fit. */
struct chain_header_writer {
    char *out;
    size_t size;
    size_t len;
};

static void put(struct chain_header_writer *writer, struct gb_http_text text)
{
    if (text.len > 0 && writer->len <= writer->size && text.len <= writer->size - writer->len) {
        memcpy(writer->out + writer->len, text.at, text.len);
    }
    writer->len += text.len;
}

/* Adds an element to the list field `name`, whose line starts at offset `start`. */
static void put_element(struct chain_header_writer *writer, size_t start, const char *name,
                        struct gb_http_text element)
{
    put(writer, gb_http_text_of(writer->len == start ? name : ", "));
    put(writer, element);
}

static void end_list(struct chain_header_writer *writer, size_t start)
{
    put(writer, writer->len > start ? GB_HTTP_TEXT("\n") : GB_HTTP_TEXT(""));
}

static void put_control(struct chain_header_writer *writer, const struct gb_cache_control *control)
{
    const struct {
        const char *name;
        bool is_set;
    } flags[] = {
        {"public", control->is_public},
        {"private", control->is_private},
        {"no-store", control->no_store},
        {"no-cache", control->no_cache},
        {"no-transform", control->no_transform},
        {"must-revalidate", control->must_revalidate},
        {"proxy-revalidate", control->proxy_revalidate},
        {"must-understand", control->must_understand},
        {"immutable", control->immutable},
    };
    const struct {
        const char *name;
        int64_t seconds;
    } times[] = {
        {"max-age", control->max_age_s},
        {"s-maxage", control->s_maxage_s},
        {"stale-while-revalidate", control->stale_while_revalidate_s},
        {"stale-if-error", control->stale_if_error_s},
    };
    const size_t start = writer->len;
    for (size_t i = 0; i < GB_ARRAY_LEN(flags); i++) {
        if (flags[i].is_set) {
            put_element(writer, start, "Cache-Control:", gb_http_text_of(flags[i].name));
        }
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(times); i++) {
        char text[64];
        if (times[i].seconds != ABSENT) {
            (void)snprintf(text, sizeof(text), "%s=%" PRId64, times[i].name, times[i].seconds);
            put_element(writer, start, "Cache-Control:", gb_http_text_of(text));
        }
    }
    end_list(writer, start);
}

static bool varies_by(struct gb_http_text lines, struct gb_http_text wanted)
{
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&lines, &name, &value)) {
        if (is_vary(name) && lists(value, wanted)) {
            return true;
        }
    }
    return false;
}

/* Adds the names that `lines` lack. */
static void put_vary(struct chain_header_writer *writer, const struct gb_origin_chain *chain,
                     struct gb_http_text lines)
{
    const size_t start = writer->len;
    struct gb_http_text names = {chain->vary, chain->vary_len};
    for (struct gb_http_text name; gb_http_text_next(&names, &name);) {
        if (!varies_by(lines, name)) {
            put_element(writer, start, "Vary:", name);
        }
    }
    end_list(writer, start);
}

/* Returns whether the merged Cache-Control replaces a field. Downstream gateways would prefer the
 * fields that are addressed to them. */
static bool is_replaced(struct gb_http_text name, const struct gb_cache_control *merged)
{
    const struct gb_http_text suffix = GB_HTTP_TEXT("Cache-Control");
    const size_t skip = name.len > suffix.len ? name.len - suffix.len : 0;
    return gb_http_text_same_name((struct gb_http_text){name.at + skip, name.len - skip}, suffix) ||
           lists(GB_HTTP_TEXT("Surrogate-Control,X-Accel-Expires"), name) ||
           (merged->max_age_s != ABSENT && gb_http_text_same_name(name, GB_HTTP_TEXT("Expires")));
}

int64_t gb_origin_chain_write(const struct gb_origin_chain *chain,
                              const struct gb_origin_head *last, char *out, size_t size)
{
    struct chain_header_writer writer = {.size = size};
    const struct gb_cache_control merged = merge(chain, last);
    struct gb_http_text name;
    struct gb_http_text value;
    writer.out = out;
    for (struct gb_http_text rest = last->lines; gb_origin_head_next(&rest, &name, &value);) {
        if (!restricts(chain) || !is_replaced(name, &merged)) {
            put(&writer, name);
            put(&writer, GB_HTTP_TEXT(":"));
            put(&writer, value);
            put(&writer, GB_HTTP_TEXT("\n"));
        }
    }
    if (restricts(chain)) {
        put_control(&writer, &merged);
    }
    put_vary(&writer, chain, last->lines);
    return writer.len <= size ? (int64_t)writer.len : -ENAMETOOLONG;
}
