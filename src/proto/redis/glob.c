/*
 * Matches glob patterns. Every element but a star matches exactly one byte, so after a mismatch it
 * is enough to let the latest star take one more.
 */
#include "proto/redis/glob.h"

#include <string.h>

#include "base/bits.h"

/* Advances *at from after a set's bracket to after its end, which may be that of the pattern. */
static bool match_set(const unsigned char **at, const unsigned char *end, unsigned char byte)
{
    const unsigned char *p = *at;
    bool is_negated = p < end && *p == '^';
    bool found = false;
    if (is_negated) {
        p++;
    }
    for (; p < end && *p != ']'; p++) {
        if (*p == '\\' && end - p >= 2) {
            p++;
            if (*p == byte) {
                found = true;
            }
        } else if (end - p >= 3 && p[1] == '-') {
            if (byte >= gb_min(p[0], p[2]) && byte <= gb_max(p[0], p[2])) {
                found = true;
            }
            p += 2;
        } else if (*p == byte) {
            found = true;
        }
    }
    *at = p < end ? p + 1 : p;
    return found != is_negated;
}

static bool match_element(const unsigned char **at, const unsigned char *end, unsigned char byte)
{
    unsigned char first = *(*at)++;
    if (first == '[') {
        return match_set(at, end, byte);
    }
    if (first == '\\' && *at < end) {
        return *(*at)++ == byte;
    }
    return first == '?' || first == byte;
}

bool gb_glob_match(struct goblin_slice pattern, struct goblin_slice text, int64_t *steps)
{
    const unsigned char *at = pattern.data;
    const unsigned char *end = at + pattern.len;
    const unsigned char *after_star = NULL;
    size_t star_end = 0; /* in the text */
    if (text.len == 0 && pattern.len > 1) {
        return false; /* as in Redis, where only a single star matches the empty key */
    }
    for (size_t i = 0; i < text.len || at < end;) {
        if (at < end && *at == '*') {
            after_star = ++at;
            star_end = i;
        } else if (at < end && i < text.len &&
                   match_element(&at, end, ((const unsigned char *)text.data)[i])) {
            i++;
        } else if (after_star != NULL && i < text.len && *steps >= 0) {
            *steps -= at - after_star;
            at = after_star;
            i = ++star_end;
        } else {
            return false;
        }
    }
    return true;
}

size_t gb_glob_prefix_len(struct goblin_slice pattern)
{
    size_t len = 0;
    while (len < pattern.len && strchr("*?[\\", ((const char *)pattern.data)[len]) == NULL) {
        len++;
    }
    return len;
}
