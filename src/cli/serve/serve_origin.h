/*
 * Converts the origin options of `serve` (--origin, --proxy, --s3 and those related to them) to a
 * struct gb_origin_options.
 */
#ifndef GB_CLI_SERVE_ORIGIN_H
#define GB_CLI_SERVE_ORIGIN_H

#include "cli/serve/serve_http.h"
#include "server/origin/origin.h"

#define GB_SERVE_ORIGIN_NOT_GIVEN UINT64_MAX

/* The options as given on the command line. */
struct gb_serve_origin_settings {
    const char *url;
    const char *proxy;
    const char *s3;
    int64_t s3_ttl_ms;
    const char *moved_from;
    const char *ca_file;
    int64_t timeout_ms;
    uint64_t connections;
    uint64_t object_bytes;
    uint64_t page_bytes;           /* or GB_SERVE_ORIGIN_NOT_GIVEN */
    uint64_t response_spool_bytes; /* likewise */
    uint64_t request_spool_bytes;  /* likewise */
    uint64_t streams;
    uint64_t redirects;
    struct gb_option_list bypass_cookies;
    struct gb_option_list path_rules[GB_PATH_RULE_KINDS];
    struct gb_option_list trusted_proxies;
    struct gb_option_list s3_domains;
    bool drop_1xx;
    bool preserve_host;
};

/* Fills *out, which then points into `settings`. Returns GOBLIN_EOPTION if the options conflict
 * with each other or with those in `http`. */
int gb_serve_origin_fill(struct gb_origin_options *out,
                         const struct gb_serve_origin_settings *settings,
                         const struct gb_serve_http_settings *http, struct goblin_error *error);

#endif
