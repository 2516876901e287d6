/* Validates and converts the origin options of `serve`. See serve_origin.h. */
#include "cli/serve/serve_origin.h"

#include "base/bits.h"
#include "base/explain.h"

#define PAGE_MIN_BYTES (16 * GB_KIB)
#define SPOOL_BYTES    GB_GIB

/* Returns the name of an option that conflicts with --proxy or --s3, or NULL. */
static const char *find_proxy_conflict(const struct gb_serve_origin_settings *settings,
                                       const struct gb_serve_http_settings *http)
{
    if (settings->s3 != NULL && settings->proxy != NULL) {
        return "--proxy";
    }
    if (settings->url != NULL) {
        return "--origin";
    }
    if (http->rules.count > 0) {
        return "--http-map";
    }
    /* In a proxy, tokens protect only the admin listeners. */
    bool tokens_unused = http->tokens_file != NULL && http->admin.count == 0;
    return tokens_unused ? "without --admin, --http-tokens" : NULL;
}

static int check_proxy(const struct gb_serve_origin_settings *settings,
                       const struct gb_serve_http_settings *http, struct goblin_error *error)
{
    const char *other = find_proxy_conflict(settings, http);
    if (other == NULL) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error,
                             "%s cannot be used with --%s, which leaves every "
                             "request to the origin",
                             other, settings->s3 != NULL ? "s3" : "proxy");
}

/* Sets and validates the options for caching objects in pages. `out->proxy` must already be set. */
static int fill_pages(struct gb_origin_options *out,
                      const struct gb_serve_origin_settings *settings, struct goblin_error *error)
{
    bool given = settings->page_bytes != GB_SERVE_ORIGIN_NOT_GIVEN;
    uint64_t default_bytes = out->proxy ? GB_MIB : 0;
    out->page_bytes = given ? settings->page_bytes : default_bytes;
    /* Without --origin-page, --origin-object also limits the objects that are cached in pages. */
    out->paged_object_bytes = given ? 0 : settings->object_bytes;
    out->streams = (unsigned)settings->streams;
    if (!out->proxy && (out->page_bytes > 0 || out->streams > 0)) {
        return gb_explain_option(error, "--origin-%s needs --proxy",
                                 out->page_bytes > 0 ? "page" : "ahead");
    }
    if (out->page_bytes > 0 && out->page_bytes < PAGE_MIN_BYTES) {
        return gb_explain_option(error, "--origin-page must be 0 or at least 16K");
    }
    return GOBLIN_OK;
}

/* Sets and validates the bounds of the spool. With --s3, an upload is never collected: the origin
 * is built for slow clients, and its signature may expire meanwhile. */
static int fill_spools(struct gb_origin_options *out,
                       const struct gb_serve_origin_settings *settings, struct goblin_error *error)
{
    const bool collects = out->proxy && !out->s3;
    out->response_spool_bytes = SPOOL_BYTES;
    out->request_spool_bytes = collects ? SPOOL_BYTES : 0;
    if (settings->response_spool_bytes != GB_SERVE_ORIGIN_NOT_GIVEN) {
        if (out->url == NULL) {
            return gb_explain_option(error, "--response-spool needs --proxy, --origin or --s3");
        }
        out->response_spool_bytes = settings->response_spool_bytes;
    }
    if (settings->request_spool_bytes != GB_SERVE_ORIGIN_NOT_GIVEN) {
        if (!collects) {
            return gb_explain_option(error, "--request-spool needs --proxy");
        }
        out->request_spool_bytes = settings->request_spool_bytes;
    }
    return GOBLIN_OK;
}

static const char *choose_url(const struct gb_serve_origin_settings *settings)
{
    if (settings->s3 != NULL) {
        return settings->s3;
    }
    return settings->proxy != NULL ? settings->proxy : settings->url;
}

int gb_serve_origin_fill(struct gb_origin_options *out,
                         const struct gb_serve_origin_settings *settings,
                         const struct gb_serve_http_settings *http, struct goblin_error *error)
{
    *out = (struct gb_origin_options){
        .url = choose_url(settings),
        .proxy = settings->proxy != NULL || settings->s3 != NULL,
        .s3 = settings->s3 != NULL,
        .s3_ttl_ms = settings->s3_ttl_ms,
        .moved_from = settings->moved_from,
        .ca_file = settings->ca_file,
        .timeout_ms = settings->timeout_ms,
        .connections = (unsigned)settings->connections,
        .object_bytes = settings->object_bytes,
        .redirects = (unsigned)settings->redirects,
        .drop_1xx = settings->drop_1xx,
        .preserve_host = settings->preserve_host,
        .bypass_cookies = settings->bypass_cookies.items,
        .bypass_cookie_count = settings->bypass_cookies.count,
        .trusted_proxies = settings->trusted_proxies.items,
        .trusted_proxy_count = settings->trusted_proxies.count,
        .s3_domains = {settings->s3_domains.items, settings->s3_domains.count},
    };
    for (size_t kind = 0; kind < GB_PATH_RULE_KINDS; kind++) {
        const struct gb_option_list *given = &settings->path_rules[kind];
        out->path_rules.of[kind] = (struct gb_path_rule_list){given->items, given->count};
    }
    if ((settings->s3_ttl_ms != 0 || settings->s3_domains.count > 0) && !out->s3) {
        return gb_explain_option(error, "--s3-%s needs --s3",
                                 settings->s3_ttl_ms != 0 ? "ttl" : "domain");
    }
    int rc = fill_pages(out, settings, error);
    if (rc >= 0) {
        rc = fill_spools(out, settings, error);
    }
    if (rc >= 0 && out->proxy) {
        return check_proxy(settings, http, error);
    }
    return rc;
}
