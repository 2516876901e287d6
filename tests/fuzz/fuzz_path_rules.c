/* Fuzz: the rules by path. The first line is a rule, which is tried as each kind, and the rest is a
 * key. A bypass must cover all that the other rules would match for the same prefix, those must
 * match no path that can leave its prefix, and dropping parameters must change only the query. */
#include <stdlib.h>

#include "fuzz/fuzz.h"
#include "proto/cache/origin_url.h"
#include "proto/cache/path_rules.h"

static struct gb_http_text without_query(struct gb_http_text key)
{
    const char *mark = memchr(key.at, '?', key.len);
    return (struct gb_http_text){key.at, mark != NULL ? (size_t)(mark - key.at) : key.len};
}

static void check_prefix(const char *const *rule, struct gb_http_text key)
{
    const struct gb_http_text path = without_query(key);
    struct gb_path_rules bypass = {.of[GB_PATH_RULE_BYPASS] = {rule, 1}};
    const struct gb_path_rules cookies = {.of[GB_PATH_RULE_DROP_COOKIES] = {rule, 1}};
    const bool bypasses = gb_path_rules_bypass(&bypass, key);
    GB_ASSERT(gb_path_rules_bypass(&bypass, gb_http_text_of(*rule)));
    if (key.len == 0 || key.at[0] != '/') {
        return;
    }
    GB_ASSERT(bypasses || !gb_origin_url_has_parent(path));
    if (gb_path_rules_drop_cookies(&cookies, key)) {
        GB_ASSERT(!gb_origin_url_has_parent(path) && memchr(path.at, ';', path.len) == NULL);
        bypass.of[GB_PATH_RULE_DROP_COOKIES] = cookies.of[GB_PATH_RULE_DROP_COOKIES];
        GB_ASSERT(bypasses && !gb_path_rules_drop_cookies(&bypass, key));
    }
}

static void check_ttl(const char *const *rule, struct gb_http_text key)
{
    const struct gb_path_rules rules = {.of[GB_PATH_RULE_TTL] = {rule, 1}};
    const int64_t ttl_s = gb_path_rules_ttl_s(&rules, key);
    GB_ASSERT(ttl_s >= GB_CACHE_CONTROL_ABSENT && ttl_s <= GB_CACHE_CONTROL_AGE_MAX);
    GB_ASSERT(ttl_s < 0 || key.at[0] != '/' || !gb_origin_url_has_parent(without_query(key)));
}

static void check_query(const char *const *rule, struct gb_http_text key)
{
    const struct gb_path_rules rules = {.of[GB_PATH_RULE_DROP_QUERY] = {rule, 1}};
    char *copy = malloc(key.len + 1);
    GB_ASSERT(copy != NULL);
    memcpy(copy, key.at, key.len);
    const struct gb_http_text kept = {copy, gb_path_rules_drop_query(&rules, copy, key.len)};
    GB_ASSERT(gb_path_rules_has_dropped_query(&rules, key) ? kept.len < key.len
                                                           : gb_http_text_equal(kept, key));
    GB_ASSERT(gb_http_text_equal(without_query(kept), without_query(key)));
    GB_ASSERT(!gb_path_rules_has_dropped_query(&rules, kept));
    free(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *end = size == 0 ? NULL : memchr(data, '\n', size);
    if (end == NULL) {
        return 0;
    }
    char *text = strndup((const char *)data, (size_t)(end - data));
    const char *const rule = text;
    const struct gb_http_text key = {(const char *)end + 1, size - (size_t)(end + 1 - data)};
    GB_ASSERT(text != NULL);
    if (gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, rule) == NULL) {
        check_prefix(&rule, key);
    }
    if (gb_path_rules_diagnose(GB_PATH_RULE_TTL, rule) == NULL) {
        check_ttl(&rule, key);
    }
    if (gb_path_rules_diagnose(GB_PATH_RULE_DROP_QUERY, rule) == NULL) {
        check_query(&rule, key);
    }
    free(text);
    return 0;
}
