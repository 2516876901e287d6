/* CDN-Cache-Control (RFC 9213), which is a dictionary of structured fields (RFC 8941). Unlike
 * Cache-Control it is taken whole or not at all. */
#include "proto/cache/cache_control.h"

#define DIGITS "0123456789"
#define LOWER  "abcdefghijklmnopqrstuvwxyz"
#define ALPHA  LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

enum type { TYPE_BAD, TYPE_FALSE, TYPE_INTEGER, TYPE_OTHER };

static void skip(struct gb_http_text *rest)
{
    rest->at++;
    rest->len--;
}

static bool take(struct gb_http_text *rest, const char *any_of)
{
    bool there = rest->len > 0 && rest->at[0] != '\0' && strchr(any_of, rest->at[0]) != NULL;
    if (there) {
        skip(rest);
    }
    return there;
}

static size_t take_all(struct gb_http_text *rest, const char *any_of)
{
    size_t count = 0;
    while (take(rest, any_of)) {
        count++;
    }
    return count;
}

static bool take_key(struct gb_http_text *rest)
{
    if (!take(rest, LOWER "*")) {
        return false;
    }
    (void)take_all(rest, LOWER DIGITS "_-.*");
    return true;
}

/* After the opening quote. */
static enum type take_string(struct gb_http_text *rest)
{
    while (!take(rest, "\"")) {
        if (rest->len == 0 || rest->at[0] < ' ' || rest->at[0] > '~') {
            return TYPE_BAD;
        }
        if (!take(rest, "\\")) {
            skip(rest);
        } else if (!take(rest, "\\\"")) {
            return TYPE_BAD;
        }
    }
    return TYPE_OTHER;
}

static enum type take_bare_item(struct gb_http_text *rest)
{
    if (take(rest, "\"")) {
        return take_string(rest);
    }
    if (take(rest, "?")) {
        return take(rest, "1") ? TYPE_OTHER : take(rest, "0") ? TYPE_FALSE : TYPE_BAD;
    }
    if (take(rest, ":")) {
        (void)take_all(rest, ALPHA DIGITS "+/=");
        return take(rest, ":") ? TYPE_OTHER : TYPE_BAD;
    }
    if (take(rest, ALPHA "*")) {
        (void)take_all(rest, ALPHA DIGITS "!#$%&'*+-.^_`|~:/");
        return TYPE_OTHER;
    }
    (void)take(rest, "-");
    size_t digits = take_all(rest, DIGITS);
    if (digits == 0 || digits > 15) {
        return TYPE_BAD;
    }
    return !take(rest, ".") ? TYPE_INTEGER : take_all(rest, DIGITS) > 0 ? TYPE_OTHER : TYPE_BAD;
}

static bool take_parameters(struct gb_http_text *rest)
{
    while (take(rest, ";")) {
        (void)take_all(rest, " ");
        if (!take_key(rest) || (take(rest, "=") && take_bare_item(rest) == TYPE_BAD)) {
            return false;
        }
    }
    return true;
}

static enum type take_value(struct gb_http_text *rest)
{
    if (!take(rest, "(")) {
        return take_bare_item(rest);
    }
    for ((void)take_all(rest, " "); !take(rest, ")"); (void)take_all(rest, " ")) {
        if (take_bare_item(rest) == TYPE_BAD || !take_parameters(rest)) {
            return TYPE_BAD;
        }
    }
    return TYPE_OTHER;
}

/* Of a numeric directive that comes twice the last one counts here; a flag that is set stays set.
 * False: its type is wrong. */
static bool apply(struct gb_cache_control *control, struct gb_http_text member, enum type type)
{
    struct gb_cache_control one;
    gb_cache_control_init(&one);
    gb_cache_control_add(&one, member);
    const int64_t from[] = {one.max_age_s, one.s_maxage_s, one.stale_if_error_s,
                            one.stale_while_revalidate_s};
    int64_t *const to[] = {&control->max_age_s, &control->s_maxage_s, &control->stale_if_error_s,
                           &control->stale_while_revalidate_s};
    for (size_t i = 0; i < sizeof(to) / sizeof(to[0]); i++) {
        if (from[i] != GB_CACHE_CONTROL_ABSENT) {
            *to[i] = from[i];
            return type == TYPE_INTEGER;
        }
    }
    if (type != TYPE_FALSE) {
        gb_cache_control_add(control, member);
    }
    return true;
}

bool gb_cache_control_add_targeted(struct gb_cache_control *control, struct gb_http_text field)
{
    struct gb_http_text rest = gb_http_text_trim(field);
    do {
        (void)take_all(&rest, " \t");
        struct gb_http_text member = rest;
        enum type type = !take_key(&rest)   ? TYPE_BAD
                         : take(&rest, "=") ? take_value(&rest)
                                            : TYPE_OTHER;
        member.len -= rest.len;
        if (type == TYPE_BAD || !take_parameters(&rest) || !apply(control, member, type)) {
            return false;
        }
        (void)take_all(&rest, " \t");
    } while (take(&rest, ","));
    return rest.len == 0;
}
