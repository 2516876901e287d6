/* Parses and formats the numbers of the Redis protocol: see resp_number.h. */
#include "proto/redis/resp_number.h"

#include <ctype.h>
#include <errno.h>
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

bool gb_resp_parse_integer(struct goblin_slice text, int64_t *out)
{
    const unsigned char *bytes = text.data;
    size_t sign = text.len > 0 && bytes[0] == '-';
    if (text.len == sign || text.len - sign > 19 || (bytes[sign] == '0' && text.len > 1)) {
        return false;
    }
    uint64_t value = 0;
    for (size_t i = sign; i < text.len; i++) {
        if (bytes[i] < '0' || bytes[i] > '9') {
            return false;
        }
        value = value * 10 + (uint64_t)(bytes[i] - '0');
    }
    if (value > (uint64_t)INT64_MAX + sign) {
        return false;
    }
    *out = (int64_t)(sign != 0 ? 0 - value : value);
    return true;
}

size_t gb_resp_format_integer(char to[GB_RESP_NUMBER_MAX], int64_t number)
{
    uint64_t value = number < 0 ? 0 - (uint64_t)number : (uint64_t)number;
    size_t len = number < 0 ? 2 : 1;
    for (uint64_t rest = value; rest >= 10; rest /= 10) {
        len++;
    }
    to[0] = '-';
    size_t at = len;
    do {
        to[--at] = (char)('0' + value % 10);
        value /= 10;
    } while (value > 0);
    return len;
}

/* Copies the text with a NUL, for strtod, and clears errno. */
static bool terminate(char to[GB_RESP_DECIMAL_MAX], struct goblin_slice text)
{
    if (text.len >= GB_RESP_DECIMAL_MAX) {
        return false;
    }
    memcpy(to, text.data, text.len);
    to[text.len] = '\0';
    errno = 0;
    return true;
}

/* Returns whether the text that was just converted to `value` is a number in range. */
static bool is_strict(struct goblin_slice text, long double value)
{
    return text.len > 0 && !isspace(*(const unsigned char *)text.data) &&
           (errno != ERANGE || (value != 0 && !isinf(value)));
}

bool gb_resp_parse_bound(struct goblin_slice text, double *out)
{
    char copy[GB_RESP_DECIMAL_MAX];
    char *end = NULL;
    if (!terminate(copy, text)) {
        return false;
    }
    *out = strtod(copy, &end);
    return end == copy + text.len && !isnan(*out) && strpbrk(copy, "xX") == NULL;
}

bool gb_resp_parse_score(struct goblin_slice text, double *out)
{
    return gb_resp_parse_bound(text, out) && is_strict(text, *out);
}

bool gb_resp_parse_decimal(struct goblin_slice text, long double *out)
{
    char copy[GB_RESP_DECIMAL_MAX];
    char *end = NULL;
    if (!terminate(copy, text)) {
        return false;
    }
    *out = strtold(copy, &end);
    return end == copy + text.len && !isnan(*out) && is_strict(text, *out);
}

/* Writes the shortest exact form with an exponent, and returns its digits after the point. */
static int format_shortest(char to[GB_RESP_NUMBER_MAX], double score)
{
    int low = 0;
    int high = DBL_DECIMAL_DIG - 1;
    while (low < high) {
        int places = (low + high) / 2;
        (void)snprintf(to, GB_RESP_NUMBER_MAX, "%.*e", places, score);
        if (strtod(to, NULL) == score) {
            high = places;
        } else {
            low = places + 1;
        }
    }
    (void)snprintf(to, GB_RESP_NUMBER_MAX, "%.*e", high, score);
    return high;
}

size_t gb_resp_format_score(char to[GB_RESP_NUMBER_MAX], double score)
{
    if (!isfinite(score) || score == 0) {
        return (size_t)snprintf(to, GB_RESP_NUMBER_MAX, "%g", isnan(score) ? NAN : score);
    }
    if (fabs(score) <= 0x1p62 && score == (double)(int64_t)score) {
        return gb_resp_format_integer(to, (int64_t)score);
    }
    int places = format_shortest(to, score);
    size_t len = strcspn(to, "e");
    int exponent = (int)strtol(to + len + 1, NULL, 10);
    int zeros = exponent - places; /* after the digits; negative for a fraction */
    if (zeros < 0 && (zeros > -7 || abs(exponent) < 4)) {
        return (size_t)snprintf(to, GB_RESP_NUMBER_MAX, "%.*f", -zeros, score);
    }
    if (zeros >= 0 && zeros <= 7) {
        char *point = to + len - places - 1; /* a number above 2^62 has many places here */
        memmove(point, point + 1, (size_t)places);
        memset(point + places, '0', (size_t)zeros);
        return len - 1 + (size_t)zeros;
    }
    return len + (size_t)snprintf(to + len, GB_RESP_NUMBER_MAX - len, "e%+d", exponent);
}

size_t gb_resp_format_decimal(char to[GB_RESP_DECIMAL_MAX], long double number)
{
    size_t len = (size_t)snprintf(to, GB_RESP_DECIMAL_MAX, "%.17Lf", number);
    while (to[len - 1] == '0') {
        len--;
    }
    if (to[len - 1] == '.') {
        len--;
    }
    if (len == 2 && memcmp(to, "-0", 2) == 0) {
        return gb_resp_format_integer(to, 0);
    }
    return len;
}
