/*
 * Helpers for parsing memcached's command line: warnings, and numbers and sizes that are parsed as
 * leniently as in memcached. See memcached_parse.h.
 */
#include <ctype.h>
#include <limits.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/units.h"
#include "cli/memcached/memcached_parse.h"

void gb_memcached_warn(const struct gb_memcached_settings *settings, const char *format, ...)
{
    struct goblin_error warning = {};
    va_list arguments;
    va_start(arguments, format);
    gb_explain_vset(&warning, format, arguments);
    va_end(arguments);
    settings->warn(warning.text);
}

char *gb_memcached_trim(char *text)
{
    while (isspace((unsigned char)*text)) {
        text++;
    }
    for (size_t len = strlen(text); len > 0 && isspace((unsigned char)text[len - 1]);) {
        text[--len] = '\0';
    }
    return text;
}

static int clamp_to_int(long long number)
{
    if (number > INT_MAX) {
        return INT_MAX;
    }
    return number < INT_MIN ? INT_MIN : (int)number;
}

int gb_memcached_parse_number(const struct gb_memcached_settings *settings, const char *label,
                              const char *text, int base)
{
    char *end = NULL;
    int number = clamp_to_int(strtoll(text, &end, base));
    if (end == text || *end != '\0') {
        gb_memcached_warn(settings, "%s: \"%s\" is read as %.*s", label, text,
                          end == text ? 1 : (int)(end - text), end == text ? "0" : text);
    }
    return number;
}

uint64_t gb_memcached_parse_size(const struct gb_memcached_settings *settings, const char *label,
                                 const char *text)
{
    static const char units[] = "kmgtp";
    uint64_t bytes = 0;
    if (gb_units_parse_size(text, &bytes) == 0) {
        return bytes;
    }
    long long number = strtoll(text, NULL, 10);
    if (number <= 0) {
        return 0;
    }
    const char *unit = strchr(units, tolower((unsigned char)text[strlen(text) - 1]));
    unsigned shift = unit == NULL ? 0 : 10 * (unsigned)(unit - units + 1);
    bytes = (uint64_t)number > UINT64_MAX >> shift ? UINT64_MAX : (uint64_t)number << shift;
    gb_memcached_warn(settings, "%s: \"%s\" is read as %llu bytes", label, text,
                      (unsigned long long)bytes);
    return bytes;
}
