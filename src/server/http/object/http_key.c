/* Checks a request's host, and maps it and the path to a key, using the rules of --http-map. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "server/http/object/http_object.h"

static struct gb_http_text without_port(struct gb_http_text host)
{
    for (size_t i = host.len; i > 0; i--) {
        if (host.at[i - 1] == ':') {
            return (struct gb_http_text){host.at, i - 1};
        }
        if (host.at[i - 1] < '0' || host.at[i - 1] > '9') {
            break;
        }
    }
    return host;
}

/* Returns whether a browser takes the host for an IP address, and so does not look it up. */
static bool is_numeric(struct gb_http_text name)
{
    size_t len = 0;
    while (len < name.len &&
           (name.at[len] == '.' || (name.at[len] >= '0' && name.at[len] <= '9'))) {
        len++;
    }
    return len == name.len || (name.at[0] == '[' && name.at[name.len - 1] == ']');
}

bool gb_http_host_is_trusted(const struct gb_http_options *options, struct gb_http_text host)
{
    const struct gb_http_text name = without_port(host);
    if (is_numeric(name) || gb_http_text_same_name(name, GB_HTTP_TEXT("localhost"))) {
        return true;
    }
    for (size_t i = 0; i < options->rule_count; i++) {
        const char *mapped = options->rules[i].host;
        if (mapped != nullptr && gb_http_text_same_name(name, gb_http_text_of(mapped))) {
            return true;
        }
    }
    return false;
}

/* Returns the first matching rule, or NULL if none matches. Without configured rules, returns a
 * default rule that maps every path. */
static const struct gb_http_rule *find_rule(const struct gb_http_options *options,
                                            struct gb_http_text host, struct gb_http_text path)
{
    static const struct gb_http_rule default_rule = {.path = "/", .key = ""};
    for (size_t i = 0; i < options->rule_count; i++) {
        const struct gb_http_rule *rule = &options->rules[i];
        const struct gb_http_text prefix = gb_http_text_of(rule->path);
        bool host_matches = rule->host == NULL ||
                            gb_http_text_same_name(without_port(host), gb_http_text_of(rule->host));
        if (host_matches && path.len >= prefix.len && memcmp(path.at, prefix.at, prefix.len) == 0) {
            return rule;
        }
    }
    return options->rule_count == 0 ? &default_rule : NULL;
}

int64_t gb_http_route_key(struct gb_http_conn *conn, struct gb_http_text host,
                          struct gb_http_text full_path)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_rule *rule = find_rule(conn->http->options, host, full_path);
    if (rule == NULL) {
        return -ENOENT;
    }
    request->rule = rule;
    /* The key is the rule's key prefix, followed by the percent-decoded rest of the path. */
    const struct gb_http_text key_prefix = gb_http_text_of(rule->key);
    size_t skip = strlen(rule->path);
    const struct gb_http_text path = {full_path.at + skip, full_path.len - skip};
    request->key = malloc(key_prefix.len + path.len + 1);
    if (request->key == NULL) {
        return -ENOMEM;
    }
    memcpy(request->key, key_prefix.at, key_prefix.len);
    int64_t len = gb_http_path_decode(path, (char *)request->key + key_prefix.len, path.len);
    if (len >= 0) {
        request->key_len = key_prefix.len + (size_t)len;
    }
    return len;
}
