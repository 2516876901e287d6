/* Parses the words and numbers of memcached commands, and converts expiry times. */
#include "proto/memcache/mc.h"

#include <errno.h>
#include <stdckdint.h>
#include <string.h>

/* A larger expiry time is a Unix time rather than a duration. */
#define RELATIVE_MAX_S ((int64_t)60 * 60 * 24 * 30)

struct gb_mc_text gb_mc_next_word(struct gb_mc_text *rest)
{
    while (rest->len > 0 && *rest->data == ' ') {
        rest->data++;
        rest->len--;
    }
    const char *end = rest->len > 0 ? memchr(rest->data, ' ', rest->len) : NULL;
    struct gb_mc_text word = {rest->data, end != NULL ? (size_t)(end - rest->data) : rest->len};
    rest->data += word.len;
    rest->len -= word.len;
    return word;
}

static bool is_space(char c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* Parses a number into its sign and magnitude. See gb_mc_read_unsigned for the syntax and
 * errors. */
static int parse_decimal(struct gb_mc_text text, bool *negative, uint64_t *magnitude)
{
    size_t i = 0;
    while (i < text.len && is_space(text.data[i])) {
        i++;
    }
    *negative = i < text.len && text.data[i] == '-';
    if (*negative || (i < text.len && text.data[i] == '+')) {
        i++;
    }
    size_t first = i;
    uint64_t value = 0;
    bool fits = true;
    for (; i < text.len && text.data[i] >= '0' && text.data[i] <= '9'; i++) {
        fits = fits && !ckd_mul(&value, value, 10) &&
               !ckd_add(&value, value, (unsigned)(text.data[i] - '0'));
    }
    if (i == first || (i < text.len && !is_space(text.data[i]) && text.data[i] != '\0')) {
        return -EINVAL;
    }
    *magnitude = value;
    return fits ? 0 : -ERANGE;
}

int gb_mc_read_unsigned(struct gb_mc_text text, uint64_t max, uint64_t *out)
{
    bool negative;
    uint64_t value;
    int result = parse_decimal(text, &negative, &value);
    if (result < 0) {
        return result;
    }
    /* strtoull negates modulo 2^64. A number with a minus sign is rejected only if the result has
     * its top bit set. */
    value = negative ? -value : value;
    if (negative && value > INT64_MAX) {
        return -EINVAL;
    }
    if (value > max) {
        return -ERANGE;
    }
    *out = value;
    return 0;
}

int gb_mc_read_signed(struct gb_mc_text text, int64_t *out)
{
    bool negative;
    uint64_t value;
    int result = parse_decimal(text, &negative, &value);
    if (result < 0) {
        return result;
    }
    /* The magnitude of INT64_MIN is INT64_MAX + 1. */
    const uint64_t magnitude_max = negative ? (uint64_t)INT64_MAX + 1 : (uint64_t)INT64_MAX;
    if (value > magnitude_max) {
        return -ERANGE;
    }
    *out = (int64_t)(negative ? -value : value);
    return 0;
}

int gb_mc_read_unsigned32(struct gb_mc_text text, uint32_t *out)
{
    uint64_t value;
    int result = gb_mc_read_unsigned(text, UINT64_MAX, &value);
    if (result == 0) {
        *out = (uint32_t)value;
    }
    return result;
}

int gb_mc_read_signed32(struct gb_mc_text text, int64_t *out)
{
    int64_t value;
    int result = gb_mc_read_signed(text, &value);
    if (result == 0) {
        *out = (int32_t)(uint32_t)value;
    }
    return result;
}

uint64_t gb_mc_item_bytes(size_t key_len, uint32_t client_flags, uint64_t size)
{
    enum { HEADER = 48, CAS = 8, FLAGS = 4, TERMINATORS = 3 };
    return HEADER + CAS + TERMINATORS + key_len + (client_flags != 0 ? FLAGS : 0) + size;
}

int64_t gb_mc_expiry_ms(int64_t exptime_s, int64_t now_ms)
{
    if (exptime_s == 0) {
        return 0;
    }
    if (exptime_s < 0) {
        /* The earliest possible expiry, since 0 means never. */
        return 1;
    }
    if (exptime_s <= RELATIVE_MAX_S) {
        return now_ms + exptime_s * 1000;
    }
    return exptime_s > INT64_MAX / 1000 ? INT64_MAX : exptime_s * 1000;
}

int64_t gb_mc_left_s(int64_t expires_ms, int64_t now_ms)
{
    if (expires_ms == 0) {
        return -1;
    }
    int64_t left_ms = expires_ms - now_ms;
    return left_ms > 0 ? (left_ms - 1) / 1000 + 1 : 0;
}

const char *gb_mc_verb_name(enum gb_mc_verb verb)
{
    static const char *const names[] = {
#define GB_X(name, word, min_words, max_words) word,
        GB_MC_VERBS(GB_X)
#undef GB_X
    };
    return names[verb];
}
