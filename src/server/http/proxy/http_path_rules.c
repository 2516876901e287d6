/* Applies the rules by path to a request: see http_path_rules.h. */
#include "server/http/proxy/http_path_rules.h"

#include "server/http/proxy/http_origin.h"

/* Forgets what the client has said about storing and freshness. Maven, for example, sends no-cache
 * and no-store with every download. */
static void ignore_lifetime_directives(struct gb_cache_control *control)
{
    control->no_store = false;
    control->no_cache = false;
    control->max_age_s = GB_CACHE_CONTROL_ABSENT;
    control->min_fresh_s = GB_CACHE_CONTROL_ABSENT;
}

void gb_http_path_rules_apply(struct gb_http_conn *conn)
{
    const struct gb_path_rules *rules = &gb_origin_options(conn->http->origin)->path_rules;
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin_client *client = &request->origin->client;
    const struct gb_http_text key = {(const char *)request->key, request->key_len};
    if (gb_path_rules_bypass(rules, key)) {
        client->bypasses = true;
        return;
    }
    /* A signature may cover the query and the cookies, so both stay. A response stored under such a
     * key would be out of reach of purges, which cannot see that a header was signed. */
    if (client->signed_parts != GB_ORIGIN_SIGNED_NOTHING) {
        if (gb_path_rules_has_dropped_query(rules, key)) {
            client->bypasses = true;
        }
        return;
    }
    if (client->has_cookie && gb_path_rules_drop_cookies(rules, key)) {
        client->has_cookie = client->bypasses = false;
    }
    /* A request that must not reach the origin is a question about what is stored. */
    if (!client->authorized && !request->fields.cache_control.only_if_cached &&
        gb_path_rules_ttl_s(rules, key) > 0) {
        ignore_lifetime_directives(&request->fields.cache_control);
    }
    request->key_len = gb_path_rules_drop_query(rules, (char *)request->key, request->key_len);
    request->origin->base_len = request->key_len;
}
