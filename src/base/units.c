/*
 * Parses and formats sizes, rates, durations and counts: see units.h. The parsers share one number
 * reader, and differ in their table of units.
 */
#include "base/units.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/bits.h"
#include "base/macros.h"
#include "base/words.h"

#define MEGA UINT64_C(1000000)
#define GIGA UINT64_C(1000000000)

struct unit {
    const char *names; /* separated by |; an empty first name marks the default unit */
    uint64_t factor;
};

static const struct unit size_units[] = {
    {"|b|byte|bytes", 1},
    {"k|kb|ki|kib", GB_KIB},
    {"m|mb|mi|mib", GB_MIB},
    {"g|gb|gi|gib", GB_GIB},
    {"t|tb|ti|tib", GB_GIB << 10},
    {"p|pb|pi|pib", GB_GIB << 20},
    {NULL, 0},
};

static const struct unit rate_units[] = {
    {"|bit|bit/s", 1},     {"kbit|kbit/s", 1000},        {"mbit|mbit/s", MEGA},
    {"gbit|gbit/s", GIGA}, {"tbit|tbit/s", 1000 * GIGA}, {NULL, 0},
};

static const struct unit duration_units[] = {
    {"ns|nsec", 1},
    {"us|usec|\u00b5s|\u03bcs", 1000},
    {"ms|msec|millisecond|milliseconds", MEGA},
    {"|s|sec|secs|second|seconds", GIGA},
    {"m|min|mins|minute|minutes", 60 * GIGA},
    {"h|hr|hrs|hour|hours", 3600 * GIGA},
    {"d|day|days", 86400 * GIGA},
    {"w|week|weeks", GIGA * 7 * 86400},
    {NULL, 0},
};

static const struct unit count_units[] = {
    {"", 1}, {"k", 1000}, {"m", MEGA}, {"g", GIGA}, {NULL, 0},
};

/* A decimal number, whole + fraction / scale. Unlike a double, it represents 0.1 exactly. */
struct decimal {
    uint64_t whole;
    uint64_t fraction;
    uint64_t scale; /* a power of ten */
};

enum { FRACTION_DIGITS = 9 };

__extension__ typedef unsigned __int128 wide;

/* Parses "digits[.digits]" or ".digits". Returns the end of the number, or NULL with -EINVAL or
 * -ERANGE in *error. */
static const char *parse_decimal(const char *text, struct decimal *out, int *error)
{
    *out = (struct decimal){.scale = 1};
    *error = -EINVAL;
    if (!isdigit((unsigned char)*text) && *text != '.') {
        return NULL;
    }
    for (; isdigit((unsigned char)*text); text++) {
        uint64_t digit = (uint64_t)(*text - '0');
        if (ckd_mul(&out->whole, out->whole, 10) || ckd_add(&out->whole, out->whole, digit)) {
            *error = -ERANGE;
            return NULL;
        }
    }
    if (*text != '.') {
        return text;
    }
    text++;
    if (!isdigit((unsigned char)*text)) {
        return NULL;
    }
    int digits = 0;
    for (; isdigit((unsigned char)*text); text++) {
        /* Trailing zeros do not count towards the limit on digits. */
        if (*text == '0' && strspn(text, "0") == strspn(text, "0123456789")) {
            text += strspn(text, "0");
            break;
        }
        if (++digits > FRACTION_DIGITS) {
            return NULL;
        }
        out->fraction = out->fraction * 10 + (uint64_t)(*text - '0');
        out->scale *= 10;
    }
    return text;
}

static const struct unit *find_unit(const struct unit *units, const char *text, size_t text_len)
{
    for (; units->names != NULL; units++) {
        const char *name = units->names;
        do {
            size_t len = strcspn(name, "|");
            if (len == text_len && strncasecmp(name, text, len) == 0) {
                return units;
            }
            name += len;
        } while (*name++ == '|');
    }
    return NULL;
}

/* One number with its unit. */
struct term {
    uint64_t value; /* in the smallest unit, rounded down */
    uint64_t factor;
    bool is_exact;
    bool has_unit;
};

/* Parses a number and its unit, and advances *text past them. Returns 0, -EINVAL or -ERANGE. */
static int parse_term(const char **text, const struct unit *units, struct term *term)
{
    struct decimal number;
    int error;
    const char *end = parse_decimal(*text, &number, &error);
    if (end == NULL) {
        return error;
    }
    const char *name = end + gb_words_blanks_len(end);
    size_t len = gb_min(gb_words_word_len(name), strcspn(name, "0123456789"));
    const struct unit *unit = find_unit(units, name, len);
    if (unit == NULL) {
        return -EINVAL;
    }
    wide part = (wide)number.fraction * unit->factor;
    wide value = (wide)number.whole * unit->factor + part / number.scale;
    *term = (struct term){.value = (uint64_t)value,
                          .factor = unit->factor,
                          .is_exact = part % number.scale == 0,
                          .has_unit = len != 0};
    *text = len != 0 ? name + len : end;
    return value > UINT64_MAX ? -ERANGE : 0;
}

/* Parses a text that consists of exactly one term. */
static int parse_single_term(const char *text, const struct unit *units, uint64_t *out)
{
    struct term term = {};
    int result = parse_term(&text, units, &term);
    if (result != 0) {
        return result;
    }
    /* A decimal fraction of a binary unit is rarely a whole number of bytes, yet "1.2G" is
     * unambiguous, so sizes may be rounded. */
    bool may_round = units == size_units && term.factor > 1 && term.value > 0;
    if (*text != '\0' || !(term.is_exact || may_round)) {
        return -EINVAL;
    }
    *out = term.value;
    return 0;
}

int gb_units_parse_size(const char *text, uint64_t *out_bytes)
{
    return parse_single_term(text, size_units, out_bytes);
}

int gb_units_parse_rate(const char *text, uint64_t *out_bits_per_second)
{
    return parse_single_term(text, rate_units, out_bits_per_second);
}

int gb_units_parse_duration(const char *text, uint64_t *out_ns)
{
    uint64_t total_ns = 0;
    for (uint64_t last_factor = UINT64_MAX;; text += gb_words_blanks_len(text)) {
        struct term term = {};
        int result = parse_term(&text, duration_units, &term);
        if (result != 0) {
            return result;
        }
        /* Each term needs a smaller unit than the previous one. Only a single term may omit its
         * unit. */
        bool is_alone = last_factor == UINT64_MAX && *text == '\0';
        if (!term.is_exact || term.factor >= last_factor || !(term.has_unit || is_alone)) {
            return -EINVAL;
        }
        if (ckd_add(&total_ns, total_ns, term.value)) {
            return -ERANGE;
        }
        if (*text == '\0') {
            *out_ns = total_ns;
            return 0;
        }
        last_factor = term.factor;
    }
}

int gb_units_parse_count(const char *text, uint64_t *out)
{
    return parse_single_term(text, count_units, out);
}

const char *gb_units_diagnose(const char *text)
{
    const char *comma = strchr(text, ',');
    if (text[0] == '-' && isdigit((unsigned char)text[1])) {
        return "must not be negative";
    }
    if (isdigit((unsigned char)text[0]) && comma != NULL && isdigit((unsigned char)comma[1])) {
        return "the comma is ambiguous; write 1.5 for a fraction, 1500 for thousands";
    }
    return NULL;
}

int gb_units_parse_real(const char *text, double min, double max, double *out)
{
    if (*text == '\0' || isspace((unsigned char)*text)) {
        return -EINVAL;
    }
    char *end;
    errno = 0;
    double value = strtod(text, &end);
    if (*end != '\0' || isnan(value)) {
        return -EINVAL;
    }
    if (errno == ERANGE || value < min || value > max) {
        return -ERANGE;
    }
    *out = value;
    return 0;
}

/* Prints the value and unit with three significant figures, or the whole integer part if that is
 * longer. Trailing zeros of the fraction are removed. */
static void print_scaled(char *text, size_t text_bytes, double value, const char *unit)
{
    int digits = 0;
    if (value < 9.995) {
        digits = 2;
    } else if (value < 99.95) {
        digits = 1;
    }
    char number[GB_UNITS_TEXT];
    (void)snprintf(number, sizeof(number), "%.*f", digits, value);
    if (digits > 0) {
        size_t len = strlen(number);
        while (number[len - 1] == '0') {
            number[--len] = '\0';
        }
        if (number[len - 1] == '.') {
            number[len - 1] = '\0';
        }
    }
    (void)snprintf(text, text_bytes, "%s %s", number, unit);
}

const char *gb_units_format_size(char *text, size_t text_bytes, uint64_t size_bytes)
{
    static const char *const names[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    size_t step = 0;
    double value = (double)size_bytes;
    while (value >= 1023.5 && step + 1 < GB_ARRAY_LEN(names)) {
        value /= 1024;
        step++;
    }
    print_scaled(text, text_bytes, value, names[step]);
    return text;
}

const char *gb_units_format_size_exact(char *text, size_t text_bytes, uint64_t size_bytes)
{
    static const char *const names[] = {"", "K", "M", "G", "T", "P"};
    size_t step = 0;
    while (size_bytes != 0 && size_bytes % 1024 == 0 && step + 1 < GB_ARRAY_LEN(names)) {
        size_bytes /= 1024;
        step++;
    }
    (void)snprintf(text, text_bytes, "%llu%s", (unsigned long long)size_bytes, names[step]);
    return text;
}

const char *gb_units_format_rate(char *text, size_t text_bytes, uint64_t bits_per_second)
{
    static const char *const names[] = {"bit/s", "kbit/s", "Mbit/s", "Gbit/s", "Tbit/s"};
    size_t step = 0;
    double value = (double)bits_per_second;
    while (value >= 999.5 && step + 1 < GB_ARRAY_LEN(names)) {
        value /= 1000;
        step++;
    }
    print_scaled(text, text_bytes, value, names[step]);
    return text;
}

const char *gb_units_format_duration(char *text, size_t text_bytes, uint64_t duration_ns)
{
    uint64_t seconds = duration_ns / 1000000000;
    if (duration_ns < 1000) {
        print_scaled(text, text_bytes, (double)duration_ns, "ns");
    } else if (duration_ns < 999500) {
        print_scaled(text, text_bytes, (double)duration_ns / 1e3, "us");
    } else if (duration_ns < 999500000) {
        print_scaled(text, text_bytes, (double)duration_ns / 1e6, "ms");
    } else if (seconds < 60) {
        print_scaled(text, text_bytes, (double)duration_ns / 1e9, "s");
    } else if (seconds < 3600) {
        (void)snprintf(text, text_bytes, "%um %02us", (unsigned)(seconds / 60),
                       (unsigned)(seconds % 60));
    } else if (seconds < 86400) {
        (void)snprintf(text, text_bytes, "%uh %02um", (unsigned)(seconds / 3600),
                       (unsigned)(seconds / 60 % 60));
    } else {
        (void)snprintf(text, text_bytes, "%llud %02uh", (unsigned long long)(seconds / 86400),
                       (unsigned)(seconds / 3600 % 24));
    }
    return text;
}

const char *gb_units_format_count(char *text, size_t text_bytes, uint64_t count)
{
    char digits[GB_UNITS_TEXT];
    int len = snprintf(digits, sizeof(digits), "%llu", (unsigned long long)count);
    size_t used = 0;
    for (int i = 0; i < len && used + 1 < text_bytes; i++) {
        if (i > 0 && (len - i) % 3 == 0 && used + 2 < text_bytes) {
            text[used++] = ',';
        }
        text[used++] = digits[i];
    }
    if (text_bytes > 0) {
        text[used] = '\0';
    }
    return text;
}
