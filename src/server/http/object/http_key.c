/* The key that --http-map's rules make of a host and a path. */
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

static const struct gb_http_rule *find_rule(const struct gb_http_options *options,
                                            struct gb_http_text host, struct gb_http_text path)
{
    static const struct gb_http_rule all = {.path = "/", .key = ""};
    for (size_t i = 0; i < options->rule_count; i++) {
        const struct gb_http_rule *rule = &options->rules[i];
        const struct gb_http_text prefix = gb_http_text_of(rule->path);
        bool fits = rule->host == NULL ||
                    gb_http_text_same_name(without_port(host), gb_http_text_of(rule->host));
        if (fits && path.len >= prefix.len && memcmp(path.at, prefix.at, prefix.len) == 0) {
            return rule;
        }
    }
    return options->rule_count == 0 ? &all : NULL;
}

int64_t gb_http_route_key(struct gb_http_conn *conn, struct gb_http_text host,
                          struct gb_http_text whole)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_rule *rule = find_rule(conn->http->options, host, whole);
    if (rule == NULL) {
        return -ENOENT;
    }
    request->rule = rule;
    const struct gb_http_text front = gb_http_text_of(rule->key);
    size_t skip = strlen(rule->path);
    const struct gb_http_text path = {whole.at + skip, whole.len - skip};
    request->key = malloc(front.len + path.len + 1);
    if (request->key == NULL) {
        return -ENOMEM;
    }
    memcpy(request->key, front.at, front.len);
    int64_t len = gb_http_path_decode(path, (char *)request->key + front.len, path.len);
    if (len >= 0) {
        request->key_len = front.len + (size_t)len;
    }
    return len;
}
