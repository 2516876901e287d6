/* HTTP/1.1: objects by path, and the cache of an origin. docs/http.md says what a client
 * sees. */
#ifndef GB_SERVER_HTTP_H
#define GB_SERVER_HTTP_H

#include <goblin/goblin.h>

#include "server/loop/protocol.h"
#include "server/tls/certs.h"

/* Requests for `host` (NULL: any; in either case, without a port) whose path begins with `path` are
 * for the key `key` + what follows. The first rule that fits counts. */
struct gb_http_rule {
    const char *host;
    const char *path; /* begins with a slash */
    const char *key;
};

struct gb_http_options {
    bool read_only;          /* nothing but GET, HEAD and OPTIONS */
    const char *tokens_file; /* who may do what; NULL: everybody everything */
    const char *origins;     /* CORS: "*", or origins parted by spaces; NULL: none */
    const struct gb_certs_files *certificates; /* the first is for who names no other */
    size_t certificate_count;
    const struct gb_http_rule *rules; /* none: any host, "/", "" */
    size_t rule_count;
    uint64_t value_bytes; /* a larger value is refused; 0: 1 GiB */
};

extern const struct gb_protocol gb_http_protocol;

/* Reads every file that the options name, as a start would. */
int gb_http_check(const struct gb_http_options *options, struct goblin_error *error);

#endif
