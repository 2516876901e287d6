/* Validates and matches the rules by path: see path_rules.h. */
#include "proto/cache/path_rules.h"

#include "base/units.h"
#include "proto/cache/origin_client.h"
#include "proto/cache/origin_site.h"
#include "proto/http/http_path.h"

/* Longer paths do not fit a key, and so are never cached. */
#define PATH_MAX_BYTES 4096u

#define NS_PER_S UINT64_C(1000000000)

static struct gb_http_text skip_bytes(struct gb_http_text text, size_t count)
{
    return (struct gb_http_text){text.at + count, text.len - count};
}

/* Returns the text before the first `stop`, or all of it. */
static struct gb_http_text text_before(struct gb_http_text text, char stop)
{
    const char *end = text.len == 0 ? NULL : memchr(text.at, stop, text.len);
    return (struct gb_http_text){text.at, end != NULL ? (size_t)(end - text.at) : text.len};
}

static struct gb_http_text path_of(struct gb_http_text key)
{
    return text_before(skip_bytes(key, gb_origin_site_len(key)), '?');
}

/* Returns the query without its `?`, or an absent text. */
static struct gb_http_text query_of(struct gb_http_text key)
{
    const size_t len = text_before(key, '?').len;
    return len < key.len ? skip_bytes(key, len + 1) : (struct gb_http_text){NULL, 0};
}

static bool begins_with(struct gb_http_text text, struct gb_http_text prefix)
{
    return text.len >= prefix.len &&
           gb_http_text_equal((struct gb_http_text){text.at, prefix.len}, prefix);
}

/* ---- reading a path ------------------------------------------------------------------------- */

struct path_byte {
    char value;
    unsigned escapes; /* how often it was percent-encoded */
};

/* Consumes the next byte. Decodes it repeatedly, as a chain of servers may: %2541 is `A`. */
static struct path_byte next_byte(struct gb_http_text *rest)
{
    struct path_byte byte = {rest->at[0], 0};
    *rest = skip_bytes(*rest, 1);
    while (byte.value == '%' && rest->len >= 2) {
        const char escape[] = {'%', rest->at[0], rest->at[1]};
        if (gb_http_path_decode((struct gb_http_text){escape, 3}, &byte.value, 1) != 1) {
            break;
        }
        byte.escapes++;
        *rest = skip_bytes(*rest, 2);
    }
    return byte;
}

/* Returns whether decoding the path leaves an escape, as it does with %25%32%65. */
static bool hides_escape(struct gb_http_text path)
{
    char last[3] = {};
    char decoded;
    while (path.len > 0) {
        memmove(last, last + 1, 2);
        last[2] = next_byte(&path).value;
        if (last[0] == '%' &&
            gb_http_path_decode((struct gb_http_text){last, 3}, &decoded, 1) == 1) {
            return true;
        }
    }
    return false;
}

/* Where the parameters of a segment, which begin at a semicolon, end. That depends on whether a
 * server removes them before or after it decodes the path. */
enum parameters_end { AT_RAW_SLASH, AT_ANY_SEPARATOR };

/* A path in lower case, decoded, and without parameters, empty segments, or the dots and blanks
 * that end a segment. */
struct normal_path {
    char bytes[PATH_MAX_BYTES + 1];
    size_t len;
    bool has_parent; /* a segment may mean `..` */
};

static void end_segment(struct normal_path *path)
{
    size_t dots = 0;
    while (path->bytes[path->len - 1] == '.' || path->bytes[path->len - 1] == ' ') {
        path->len--;
        if (path->bytes[path->len] == '.') {
            dots++;
        }
    }
    if (path->bytes[path->len - 1] == '/') {
        if (dots >= 2) {
            path->has_parent = true;
        }
    } else {
        path->bytes[path->len++] = '/';
    }
}

/* Normalises `text`, which begins with a slash and has at most PATH_MAX_BYTES. Its last segment is
 * left open, as a prefix needs it. */
static void normalise(struct normal_path *out, struct gb_http_text text, enum parameters_end end)
{
    bool in_parameters = false;
    out->bytes[0] = '/';
    out->len = 1;
    out->has_parent = false;
    for (text = skip_bytes(text, 1); text.len > 0;) {
        const struct path_byte byte = next_byte(&text);
        const bool is_slash = byte.value == '/' && byte.escapes == 0;
        const bool is_separator = byte.value == '/' || byte.value == '\\';
        if (in_parameters && end == AT_RAW_SLASH ? is_slash : is_separator) {
            in_parameters = false;
            end_segment(out);
        } else if (byte.value == ';' || byte.value == '\0') {
            in_parameters = true;
        } else if (!in_parameters) {
            out->bytes[out->len++] = gb_http_text_lower(byte.value);
        }
    }
}

static struct gb_http_text text_of(const struct normal_path *path)
{
    return (struct gb_http_text){path->bytes, path->len};
}

/* Returns whether all servers read the path alike: it has no `..`, `;`, `\`, control character,
 * encoded slash or twice encoded byte. */
static bool is_plain(struct gb_http_text path)
{
    if (hides_escape(path)) {
        return false;
    }
    for (char previous = '/'; path.len > 0;) {
        const struct path_byte byte = next_byte(&path);
        if (byte.escapes > (byte.value != '/') || (unsigned char)byte.value < ' ' ||
            byte.value == ';' || byte.value == '\\' || (byte.value == '.' && previous == '.')) {
            return false;
        }
        if (byte.value != ' ') { /* some servers ignore blanks in a segment of dots */
            previous = byte.value;
        }
    }
    return true;
}

/* Returns how many decoded bytes the prefix has if the path begins with it, and otherwise 0. Only
 * bytes outside ASCII may be encoded in one and not in the other. */
static size_t match_exactly(struct gb_http_text path, struct gb_http_text prefix)
{
    size_t count = 0;
    for (; prefix.len > 0; count++) {
        if (path.len == 0) {
            return 0;
        }
        const struct path_byte wanted = next_byte(&prefix);
        const struct path_byte byte = next_byte(&path);
        if (byte.value != wanted.value ||
            (byte.escapes != wanted.escapes && (unsigned char)byte.value < 0x80)) {
            return 0;
        }
    }
    return count;
}

/* ---- validation ----------------------------------------------------------------------------- */

const char *gb_path_rules_option(enum gb_path_rule kind)
{
    static const char *const options[GB_PATH_RULE_KINDS] = {
        [GB_PATH_RULE_BYPASS] = "--bypass-path",
        [GB_PATH_RULE_DROP_COOKIES] = "--drop-cookies",
        [GB_PATH_RULE_TTL] = "--path-ttl",
        [GB_PATH_RULE_DROP_QUERY] = "--drop-query",
    };
    return options[kind];
}

static bool has_any(struct gb_http_text text, const char *characters)
{
    for (size_t i = 0; i < text.len; i++) {
        if (strchr(characters, text.at[i]) != NULL) {
            return true;
        }
    }
    return false;
}

static bool has_blank_or_control(struct gb_http_text text)
{
    for (size_t i = 0; i < text.len; i++) {
        if ((unsigned char)text.at[i] <= ' ' || text.at[i] == 0x7f) {
            return true;
        }
    }
    return false;
}

static bool contains(struct gb_http_text text, const char *part)
{
    return memmem(text.at, text.len, part, strlen(part)) != NULL;
}

/* Returns whether the text after a bracket begins a class of characters, such as a-f or Ii]. */
static bool is_character_class(struct gb_http_text text)
{
    if (text.len < 3) {
        return false;
    }
    const bool has_both_cases = text.at[0] != text.at[1] &&
                                gb_http_text_lower(text.at[0]) == gb_http_text_lower(text.at[1]);
    return text.at[1] == '-' || (has_both_cases && text.at[2] == ']');
}

/* Full-width and ideographic commas and semicolons. */
static bool has_foreign_separator(struct gb_http_text text)
{
    return contains(text, "\xef\xbc\x8c") || contains(text, "\xef\xbc\x9b") ||
           contains(text, "\xe3\x80\x81");
}

/* PHP and Rails have names such as user[id]. Other brackets come from a list or a pattern. */
static bool has_foreign_brackets(struct gb_http_text text)
{
    bool is_open = false;
    for (size_t i = 0; i < text.len; i++) {
        const char c = text.at[i];
        if ((c == '[' && (is_open || i == 0 || is_character_class(skip_bytes(text, i + 1)))) ||
            (c == ']' && !is_open)) {
            return true;
        }
        is_open = c == '[' || (is_open && c != ']');
    }
    return (is_open && text.at[text.len - 1] != '*') || contains(text, "]+");
}

/* Returns whether a path has a router's placeholder such as /:id. SharePoint's /:f:/ is none. */
static bool has_placeholder(struct gb_http_text path)
{
    return contains(path, "/:") && !contains(path, ":/") && path.at[path.len - 1] != ':';
}

static bool ends_like_a_pattern(struct gb_http_text text)
{
    return text.at[text.len - 1] == '$' || text.at[text.len - 1] == '%' ||
           (text.len >= 2 && memcmp(text.at + text.len - 2, ".+", 2) == 0);
}

/* Returns whether a segment is one group, as in /(admin)/. ASP.NET's /(S(id))/ has two. */
static bool has_group(struct gb_http_text path)
{
    return contains(path, "/(") && contains(path, ")/") && !contains(path, "))");
}

/* Rejects what would silently match nothing, such as a pattern or two prefixes in one. */
static const char *diagnose_prefix(struct gb_http_text prefix)
{
    if (prefix.len == 0 || prefix.at[0] != '/' || prefix.len > PATH_MAX_BYTES) {
        return "expected the start of a path, such as /assets/";
    }
    if (has_any(prefix, "*?#|^{}<>\"") || ends_like_a_pattern(prefix) ||
        has_foreign_brackets(prefix) || has_placeholder(prefix) || has_group(prefix)) {
        return "expected the start of a path, without a wildcard, pattern, query or fragment";
    }
    if (has_blank_or_control(prefix) || contains(prefix, ",/") || contains(prefix, "/:/") ||
        has_foreign_separator(prefix)) {
        return "expected one prefix; repeat the option for several, and write a blank as %20";
    }
    return is_plain(prefix) ? NULL : "a prefix cannot have .., ; or \\, or an encoded slash";
}

/* Splits "PREFIX=TIME". Returns the seconds, or GB_CACHE_CONTROL_ABSENT if TIME is invalid. */
static int64_t parse_ttl(const char *text, struct gb_http_text *prefix)
{
    const char *equals = strrchr(text, '=');
    uint64_t ttl_ns = 0;
    *prefix = (struct gb_http_text){text, equals != NULL ? (size_t)(equals - text) : 0};
    if (equals == NULL || gb_units_parse_duration(equals + 1, &ttl_ns) != 0 ||
        ttl_ns % NS_PER_S != 0 || ttl_ns / NS_PER_S > (uint64_t)GB_CACHE_CONTROL_AGE_MAX) {
        return GB_CACHE_CONTROL_ABSENT;
    }
    return (int64_t)(ttl_ns / NS_PER_S);
}

/* Returns whether the text is one name, and no list, quotation, variable or regular expression. */
static bool is_one_name(struct gb_http_text name)
{
    return name.len > 0 && !has_blank_or_control(name) && !has_any(name, "=?,;|^(){}<>\\\"'`") &&
           !has_foreign_brackets(name) && !ends_like_a_pattern(name) && name.at[0] != '~' &&
           name.at[0] != '/' && !contains(name, "$cookie_") &&
           !begins_with(name, GB_HTTP_TEXT("Cookie:")) && !has_foreign_separator(name) &&
           !contains(name, "\xe2\x80"); /* the start of every typographic quote */
}

static const char *diagnose_star(struct gb_http_text name)
{
    return text_before(name, '*').len + 1 < name.len ? "only the last character may be *" : NULL;
}

static const char *diagnose_parameter(struct gb_http_text name)
{
    if (!is_one_name(name) || has_any(name, "&#/") || contains(name, "_.*")) {
        return "expected the name of one query parameter, such as fbclid or utm_*";
    }
    return diagnose_star(name);
}

const char *gb_path_rules_diagnose_cookie(const char *text)
{
    const struct gb_http_text name = gb_http_text_of(text);
    if (!is_one_name(name)) {
        return "expected one cookie's name, such as sessionid or wordpress_*, and no list in "
               "brackets or regular expression";
    }
    return diagnose_star(name);
}

const char *gb_path_rules_diagnose(enum gb_path_rule kind, const char *text)
{
    struct gb_http_text prefix = gb_http_text_of(text);
    if (kind == GB_PATH_RULE_DROP_QUERY) {
        return diagnose_parameter(prefix);
    }
    if (kind == GB_PATH_RULE_TTL && parse_ttl(text, &prefix) == GB_CACHE_CONTROL_ABSENT) {
        return "expected PREFIX=TIME, in whole seconds, such as /assets/=1d";
    }
    return diagnose_prefix(prefix);
}

/* ---- matching ------------------------------------------------------------------------------- */

/* Returns whether a server could read the path as beginning with one of the prefixes. Servers
 * resolve `..` in too many ways to try them all, so such a path matches every prefix. */
static bool may_mean_any(const struct gb_path_rule_list *prefixes, struct gb_http_text path,
                         enum parameters_end end)
{
    struct normal_path normal;
    struct normal_path normal_prefix;
    normalise(&normal, path, end);
    end_segment(&normal);
    for (unsigned i = 0; i < prefixes->count; i++) {
        const struct gb_http_text prefix = gb_http_text_of(prefixes->items[i]);
        normalise(&normal_prefix, prefix, end);
        if (normal.has_parent || begins_with(text_of(&normal), text_of(&normal_prefix)) ||
            gb_http_text_has_prefix(path, prefix)) {
            return true;
        }
    }
    return false;
}

bool gb_path_rules_bypass(const struct gb_path_rules *rules, struct gb_http_text key)
{
    const struct gb_path_rule_list *prefixes = &rules->of[GB_PATH_RULE_BYPASS];
    if (prefixes->count == 0) {
        return false;
    }
    const struct gb_http_text path = path_of(key);
    if (path.len == 0 || path.len > PATH_MAX_BYTES || hides_escape(path)) {
        return true;
    }
    return may_mean_any(prefixes, path, AT_ANY_SEPARATOR) ||
           (!is_plain(path) && may_mean_any(prefixes, path, AT_RAW_SLASH));
}

/* Returns whether a rule that makes more responses cacheable may apply. */
static bool allows_caching_rules(const struct gb_path_rules *rules, struct gb_http_text key)
{
    return is_plain(path_of(key)) && !gb_path_rules_bypass(rules, key);
}

bool gb_path_rules_drop_cookies(const struct gb_path_rules *rules, struct gb_http_text key)
{
    const struct gb_path_rule_list *prefixes = &rules->of[GB_PATH_RULE_DROP_COOKIES];
    for (unsigned i = 0; i < prefixes->count; i++) {
        if (match_exactly(path_of(key), gb_http_text_of(prefixes->items[i])) > 0) {
            return allows_caching_rules(rules, key);
        }
    }
    return false;
}

int64_t gb_path_rules_ttl_s(const struct gb_path_rules *rules, struct gb_http_text key)
{
    const struct gb_path_rule_list *list = &rules->of[GB_PATH_RULE_TTL];
    int64_t found_s = GB_CACHE_CONTROL_ABSENT;
    size_t longest = 0;
    for (unsigned i = 0; i < list->count; i++) {
        struct gb_http_text prefix;
        const int64_t ttl_s = parse_ttl(list->items[i], &prefix);
        const size_t len = match_exactly(path_of(key), prefix);
        if (len > 0 && len >= longest) {
            longest = len;
            found_s = ttl_s;
        }
    }
    return longest > 0 && allows_caching_rules(rules, key) ? found_s : GB_CACHE_CONTROL_ABSENT;
}

static bool is_signed(struct gb_http_text key, struct gb_http_text request)
{
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&request, &name, &value)) {
        if (gb_origin_client_signed_field(name, value) != GB_ORIGIN_SIGNED_NOTHING) {
            return true;
        }
    }
    return gb_origin_client_signed_query(query_of(key)) != GB_ORIGIN_SIGNED_NOTHING;
}

/* Returns whether the origin lets other clients have the response for a while without asking. */
static bool is_stated_reusable(const struct gb_cache_response *response)
{
    return !gb_cache_control_lacks_lifetime(response) && !response->control.no_cache &&
           gb_cache_control_lifetime(response) > 0;
}

void gb_path_rules_apply_ttl(const struct gb_path_rules *rules, struct gb_http_text key,
                             struct gb_http_text request, struct gb_cache_response *response)
{
    const int64_t ttl_s = gb_path_rules_ttl_s(rules, key);
    if (ttl_s == GB_CACHE_CONTROL_ABSENT || (response->status != 200 && response->status != 206) ||
        response->authorized || is_signed(key, request) ||
        (response->with_cookie && !is_stated_reusable(response))) {
        return;
    }
    struct gb_cache_control *control = &response->control;
    /* The response still states no lifetime, so that clients with cookies do not get it. */
    if (gb_cache_control_lacks_lifetime(response) && ttl_s > 0) {
        response->assumed_lifetime_s = ttl_s;
        return;
    }
    control->no_cache = false;
    control->max_age_s = ttl_s;
    if (control->s_maxage_s != GB_CACHE_CONTROL_ABSENT) {
        control->s_maxage_s = ttl_s;
    }
}

/* ---- the query ------------------------------------------------------------------------------ */

static bool is_dropped(const struct gb_path_rule_list *names, struct gb_http_text parameter)
{
    const struct gb_http_text name = text_before(parameter, '=');
    for (unsigned i = 0; i < names->count; i++) {
        const struct gb_http_text pattern = gb_http_text_of(names->items[i]);
        const struct gb_http_text start = text_before(pattern, '*');
        if (start.len < pattern.len ? begins_with(name, start) : gb_http_text_equal(name, start)) {
            return true;
        }
    }
    return false;
}

/* Consumes the next parameter, even an empty one. *rest is absent after the last. */
static struct gb_http_text next_parameter(struct gb_http_text *rest)
{
    const struct gb_http_text parameter = text_before(*rest, '&');
    *rest = parameter.len < rest->len ? skip_bytes(*rest, parameter.len + 1)
                                      : (struct gb_http_text){NULL, 0};
    return parameter;
}

bool gb_path_rules_has_dropped_query(const struct gb_path_rules *rules, struct gb_http_text key)
{
    const struct gb_path_rule_list *names = &rules->of[GB_PATH_RULE_DROP_QUERY];
    if (names->count == 0) {
        return false;
    }
    for (struct gb_http_text rest = query_of(key); rest.at != NULL;) {
        if (is_dropped(names, next_parameter(&rest))) {
            return gb_origin_client_signed_query(query_of(key)) == GB_ORIGIN_SIGNED_NOTHING &&
                   !gb_path_rules_bypass(rules, key);
        }
    }
    return false;
}

size_t gb_path_rules_drop_query(const struct gb_path_rules *rules, char *key, size_t len)
{
    const struct gb_http_text whole = {key, len};
    if (!gb_path_rules_has_dropped_query(rules, whole)) {
        return len;
    }
    const size_t path_end = text_before(whole, '?').len;
    size_t end = path_end;
    for (struct gb_http_text rest = query_of(whole); rest.at != NULL;) {
        const struct gb_http_text parameter = next_parameter(&rest);
        if (!is_dropped(&rules->of[GB_PATH_RULE_DROP_QUERY], parameter)) {
            key[end] = end == path_end ? '?' : '&';
            memmove(key + end + 1, parameter.at, parameter.len);
            end += 1 + parameter.len;
        }
    }
    return end;
}
