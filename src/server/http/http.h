/*
 * The options and the protocol table of the HTTP/1.1 server, which serves objects by path and can
 * cache an origin. docs/reference/http.md describes its behaviour for clients.
 */
#ifndef GB_SERVER_HTTP_H
#define GB_SERVER_HTTP_H

#include <goblin/goblin.h>

#include "proto/http/http_meta.h"
#include "server/loop/protocol.h"
#include "server/tls/certs.h"

/* A rule that maps requests to keys (--http-map). A rule matches a request for `host` whose path
 * begins with `path`. The object's key is then `key` followed by the rest of the path. The first
 * matching rule applies. */
struct gb_http_rule {
    const char *host; /* compared without regard to case or port; NULL matches any host */
    const char *path; /* begins with a slash */
    const char *key;
};

struct gb_http_options {
    bool read_only;          /* allow only GET, HEAD and OPTIONS */
    bool monitoring_only;    /* the admin listener neither shows nor purges keys */
    const char *tokens_file; /* access tokens and their roles; NULL: no access control */
    const char *origins;     /* CORS: "*", or origins separated by spaces or commas; NULL: none */
    /* The first certificate is the default, for a client that requests none of the others by
     * name. */
    const struct gb_certs_files *certificates;
    size_t certificate_count;
    const struct gb_http_rule *rules; /* without rules, each path after "/" is a key, on any host */
    size_t rule_count;
    uint64_t value_bytes; /* size limit of a value; 0: 1 GiB */
    bool puts_get_200;    /* instead of 201 or 204 */
    struct gb_http_meta_names stored_headers;
};

extern const struct gb_protocol gb_http_protocol;

/* Loads the token and certificate files that the options name, as a starting server would, and
 * discards them. Returns a negative error, described in *error, if a file is unusable. */
int gb_http_check(const struct gb_http_options *options, struct goblin_error *error);

#endif
