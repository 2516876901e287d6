/*
 * The operator's rules by path, for a proxy: --bypass-path, --drop-cookies, --path-ttl and
 * --drop-query.
 *
 * Servers differ in how they read a path, and each rule errs on the side of not caching. So a
 * bypass matches every spelling that some server could take for its prefix, while the rules that
 * make more responses cacheable match only paths that all servers read alike. No other rule applies
 * to a bypassed path.
 *
 * A `key` is a proxy's key: an optional site (origin_site.h), the path and an optional query, none
 * of them decoded.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_PATH_RULES_H
#define GB_PROTO_PATH_RULES_H

#include "proto/cache/origin_head.h"

enum gb_path_rule {
    GB_PATH_RULE_BYPASS,       /* PREFIX */
    GB_PATH_RULE_DROP_COOKIES, /* PREFIX */
    GB_PATH_RULE_TTL,          /* PREFIX=TIME */
    GB_PATH_RULE_DROP_QUERY,   /* a parameter's NAME, or NAME* */
    GB_PATH_RULE_KINDS,
};

struct gb_path_rule_list {
    const char *const *items; /* each has passed gb_path_rules_diagnose */
    unsigned count;
};

struct gb_path_rules {
    struct gb_path_rule_list of[GB_PATH_RULE_KINDS];
};

/* Returns the option that sets rules of this kind, such as "--path-ttl". */
const char *gb_path_rules_option(enum gb_path_rule kind);

/* Returns what is wrong with a rule, or NULL if it is valid. */
const char *gb_path_rules_diagnose(enum gb_path_rule kind, const char *text);

/* The same for a name given to --bypass-cookie. */
const char *gb_path_rules_diagnose_cookie(const char *text);

/* Returns whether requests for the key must not use the cache. */
bool gb_path_rules_bypass(const struct gb_path_rules *rules, struct gb_http_text key);

/* Returns whether Cookie and Set-Cookie are removed for the key. */
bool gb_path_rules_drop_cookies(const struct gb_path_rules *rules, struct gb_http_text key);

/* Returns the lifetime of the longest prefix that matches, or GB_CACHE_CONTROL_ABSENT. Of equal
 * prefixes the last counts. */
int64_t gb_path_rules_ttl_s(const struct gb_path_rules *rules, struct gb_http_text key);

/* Gives the response to a request for `key`, with the field lines `request`, its path's lifetime.
 * Leaves it alone if that could show one client's response to another. */
void gb_path_rules_apply_ttl(const struct gb_path_rules *rules, struct gb_http_text key,
                             struct gb_http_text request, struct gb_cache_response *response);

/* Returns whether gb_path_rules_drop_query would change the key. */
bool gb_path_rules_has_dropped_query(const struct gb_path_rules *rules, struct gb_http_text key);

/* Removes the dropped parameters from a key in place, and its `?` if none remains. A query with a
 * signature stays as it is. Returns the new length. */
size_t gb_path_rules_drop_query(const struct gb_path_rules *rules, char *key, size_t len);

#endif
