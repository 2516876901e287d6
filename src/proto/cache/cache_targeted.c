/*
 * Parses CDN-Cache-Control (RFC 9213), which is a Dictionary of structured fields (RFC 8941).
 * Unlike Cache-Control, the field is accepted as a whole or not at all.
 *
 * Each parse_ function consumes its element from the front of `rest` and checks its syntax. The
 * meaning of a directive is left to gb_cache_control_add.
 */
#include "base/macros.h"
#include "proto/cache/cache_control.h"

#define DIGITS "0123456789"
#define LOWER  "abcdefghijklmnopqrstuvwxyz"
#define ALPHA  LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

/* The type of a parsed value, as far as directives need it. TYPE_BAD is a syntax error, and
 * TYPE_FALSE the Boolean ?0. */
enum type { TYPE_BAD, TYPE_FALSE, TYPE_INTEGER, TYPE_OTHER };

static void skip_char(struct gb_http_text *rest)
{
    rest->at++;
    rest->len--;
}

/* Consumes the next character if it is in `any_of`. Returns whether it did. */
static bool accept_char(struct gb_http_text *rest, const char *any_of)
{
    bool matches = rest->len > 0 && rest->at[0] != '\0' && strchr(any_of, rest->at[0]) != NULL;
    if (matches) {
        skip_char(rest);
    }
    return matches;
}

/* Consumes characters while they are in `any_of`. Returns their number. */
static size_t accept_sequence(struct gb_http_text *rest, const char *any_of)
{
    size_t count = 0;
    while (accept_char(rest, any_of)) {
        count++;
    }
    return count;
}

static bool parse_key(struct gb_http_text *rest)
{
    if (!accept_char(rest, LOWER "*")) {
        return false;
    }
    (void)accept_sequence(rest, LOWER DIGITS "_-.*");
    return true;
}

/* Parses a String whose opening quote has been consumed. */
static enum type parse_string(struct gb_http_text *rest)
{
    while (!accept_char(rest, "\"")) {
        if (rest->len == 0 || rest->at[0] < ' ' || rest->at[0] > '~') {
            return TYPE_BAD;
        }
        if (!accept_char(rest, "\\")) {
            skip_char(rest);
        } else if (!accept_char(rest, "\\\"")) {
            return TYPE_BAD;
        }
    }
    return TYPE_OTHER;
}

/* Parses a String, Boolean, Byte Sequence, Token, Integer or Decimal, tested in that order (RFC
 * 8941, 4.2.3.1). */
static enum type parse_bare_item(struct gb_http_text *rest)
{
    if (accept_char(rest, "\"")) {
        return parse_string(rest);
    }
    if (accept_char(rest, "?")) {
        if (accept_char(rest, "1")) {
            return TYPE_OTHER;
        }
        return accept_char(rest, "0") ? TYPE_FALSE : TYPE_BAD;
    }
    if (accept_char(rest, ":")) {
        (void)accept_sequence(rest, ALPHA DIGITS "+/=");
        return accept_char(rest, ":") ? TYPE_OTHER : TYPE_BAD;
    }
    if (accept_char(rest, ALPHA "*")) {
        (void)accept_sequence(rest, ALPHA DIGITS "!#$%&'*+-.^_`|~:/");
        return TYPE_OTHER;
    }
    (void)accept_char(rest, "-");
    size_t digits = accept_sequence(rest, DIGITS);
    if (digits == 0 || digits > 15) {
        return TYPE_BAD;
    }
    if (!accept_char(rest, ".")) {
        return TYPE_INTEGER;
    }
    return accept_sequence(rest, DIGITS) > 0 ? TYPE_OTHER : TYPE_BAD;
}

/* Skips any ";key=value" parameters. Returns false after a syntax error. */
static bool parse_parameters(struct gb_http_text *rest)
{
    while (accept_char(rest, ";")) {
        (void)accept_sequence(rest, " ");
        if (!parse_key(rest) || (accept_char(rest, "=") && parse_bare_item(rest) == TYPE_BAD)) {
            return false;
        }
    }
    return true;
}

/* Parses a member's value: a bare item, or an Inner List in parentheses. */
static enum type parse_value(struct gb_http_text *rest)
{
    if (!accept_char(rest, "(")) {
        return parse_bare_item(rest);
    }
    for ((void)accept_sequence(rest, " "); !accept_char(rest, ")");
         (void)accept_sequence(rest, " ")) {
        if (parse_bare_item(rest) == TYPE_BAD || !parse_parameters(rest)) {
            return TYPE_BAD;
        }
    }
    return TYPE_OTHER;
}

/* Applies one directive, given as "key" or "key=value". If a directive appears twice, the last
 * counts here. Returns false if a numeric directive's value is not an Integer. */
static bool apply_directive(struct gb_cache_control *control, struct gb_http_text member,
                            enum type type)
{
    struct gb_cache_control parsed;
    gb_cache_control_init(&parsed);
    gb_cache_control_add(&parsed, member);
    const int64_t from[] = {parsed.max_age_s, parsed.s_maxage_s, parsed.stale_if_error_s,
                            parsed.stale_while_revalidate_s};
    int64_t *const to[] = {&control->max_age_s, &control->s_maxage_s, &control->stale_if_error_s,
                           &control->stale_while_revalidate_s};
    for (size_t i = 0; i < GB_ARRAY_LEN(to); i++) {
        if (from[i] != GB_CACHE_CONTROL_ABSENT) {
            *to[i] = from[i];
            return type == TYPE_INTEGER;
        }
    }
    if (type == TYPE_FALSE) {
        const struct gb_http_text name = {member.at, member.len - (sizeof("=?0") - 1)};
        gb_cache_control_set_flag(control, name, false);
    } else {
        gb_cache_control_add(control, member);
    }
    return true;
}

bool gb_cache_control_add_targeted(struct gb_cache_control *control, struct gb_http_text field)
{
    struct gb_http_text rest = gb_http_text_trim(field);
    do {
        (void)accept_sequence(&rest, " \t");
        struct gb_http_text member = rest;
        enum type type = TYPE_BAD;
        if (parse_key(&rest)) {
            if (accept_char(&rest, "=")) {
                type = parse_value(&rest);
            } else {
                type = TYPE_OTHER;
            }
        }
        /* `member` is the key and value just consumed, without parameters. */
        member.len -= rest.len;
        if (type == TYPE_BAD || !parse_parameters(&rest) ||
            !apply_directive(control, member, type)) {
            return false;
        }
        (void)accept_sequence(&rest, " \t");
    } while (accept_char(&rest, ","));
    return rest.len == 0;
}
