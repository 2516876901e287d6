/*
 * Produces the text for option tables (options.h): the help, spelling suggestions, and the default
 * messages for rejected arguments.
 */
#include <ctype.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/options.h"
#include "base/units.h"

enum { LINE_COLUMNS = 100, HELP_COLUMN = 30, NAME_MAX_BYTES = 40 };

/* Returns the Levenshtein distance between `typed` and the lower-case `name`, ignoring the case of
 * `typed`. `typed_len` must be at most NAME_MAX_BYTES. */
static size_t edit_distance(const char *typed, size_t typed_len, const char *name)
{
    size_t costs[NAME_MAX_BYTES + 1];
    for (size_t i = 0; i <= typed_len; i++) {
        costs[i] = i;
    }
    for (; *name != '\0'; name++) {
        size_t diagonal = costs[0]++;
        for (size_t i = 1; i <= typed_len; i++) {
            size_t replaced = diagonal;
            if (tolower((unsigned char)typed[i - 1]) != *name) {
                replaced++;
            }
            diagonal = costs[i];
            costs[i] = gb_min(replaced, gb_min(costs[i], costs[i - 1]) + 1);
        }
    }
    return costs[typed_len];
}

/* Returns whether `typed` is `name` without its first words, such as "size" for "store-size". */
static bool is_name_suffix(const char *typed, size_t typed_len, const char *name)
{
    size_t len = strlen(name);
    return len > typed_len && name[len - typed_len - 1] == '-' &&
           strncmp(name + len - typed_len, typed, typed_len) == 0;
}

const char *gb_options_suggest(const struct gb_option_group *groups, size_t group_count,
                               const char *name)
{
    size_t len = strcspn(name, "=");
    /* Accept one edit for a short name, and two for a longer one. */
    size_t best_cost = len < 5 ? 2 : 3;
    const char *best = NULL;
    for (size_t i = 0; len <= NAME_MAX_BYTES && i < group_count; i++) {
        for (const struct gb_option *row = groups[i].options; row->name != NULL; row++) {
            size_t cost =
                is_name_suffix(name, len, row->name) ? 1 : edit_distance(name, len, row->name);
            if (cost <= best_cost) {
                best = cost < best_cost ? row->name : NULL; /* a tie yields no suggestion */
                best_cost = cost;
            }
        }
    }
    return best;
}

static const char *format_limit(char *text, const struct gb_option *row, uint64_t limit)
{
    if (row->kind == GB_OPTION_SIZE) {
        return gb_units_format_size_exact(text, GB_UNITS_TEXT, limit);
    }
    if (row->kind == GB_OPTION_RATE) {
        return gb_units_format_rate(text, GB_UNITS_TEXT, limit);
    }
    if (row->kind == GB_OPTION_DURATION || row->unit_ns != 0) {
        uint64_t unit_ns = row->unit_ns != 0 ? row->unit_ns : GB_OPTION_MILLISECOND;
        return gb_units_format_duration(text, GB_UNITS_TEXT, limit * unit_ns);
    }
    (void)snprintf(text, GB_UNITS_TEXT, "%llu", (unsigned long long)limit);
    return text;
}

static const char *example_of(const struct gb_option *row)
{
    switch (row->kind) {
    case GB_OPTION_FLAG:
        return "yes or no";
    case GB_OPTION_SIZE:
        return "a size such as 64M or 1.5G";
    case GB_OPTION_DURATION:
        return "a duration such as 500ms, 30s or 1h";
    case GB_OPTION_COUNT:
        return row->unit_ns != 0 ? "whole seconds, such as 30s or 5m" : "a whole number";
    case GB_OPTION_RATE:
        return "a rate such as 937mbit";
    default:
        return row->value;
    }
}

static void explain_malformed(const struct gb_option *row, const char *text,
                              struct goblin_error *error)
{
    bool is_number = row->kind == GB_OPTION_SIZE || row->kind == GB_OPTION_DURATION ||
                     row->kind == GB_OPTION_COUNT || row->kind == GB_OPTION_RATE ||
                     row->kind == GB_OPTION_REAL;
    const char *cause = is_number ? gb_units_diagnose(text) : NULL;
    char min_text[GB_UNITS_TEXT];
    char max_text[GB_UNITS_TEXT];
    if (cause != NULL && text[0] != '-') {
        gb_explain_set(error, "%s", cause);
    } else if (row->kind == GB_OPTION_REAL && row->unit_ns != 0) {
        double unit_ns = (double)row->unit_ns;
        gb_explain_set(error, "give a duration from %s to %s",
                       gb_units_format_duration(min_text, sizeof(min_text),
                                                (uint64_t)(row->real_least * unit_ns)),
                       gb_units_format_duration(max_text, sizeof(max_text),
                                                (uint64_t)(row->real_most * unit_ns)));
    } else {
        gb_explain_set(error, "give %s%s%s%s", row->kind == GB_OPTION_CHOICE ? "one of " : "",
                       example_of(row), cause != NULL ? "; it " : "", cause != NULL ? cause : "");
    }
    gb_explain_wrap(error, "--%s %.200s", row->name, text[0] == '\0' ? "''" : text);
}

/* Returns a hint about the default unit, or "". A user who writes --election-timeout 1000 probably
 * means milliseconds, and by --memory 64 megabytes. */
static const char *unit_reminder(const struct gb_option_rejection *rejection)
{
    const char *text = rejection->text;
    enum gb_option_kind kind = rejection->row->kind;
    if (text[strspn(text, "0123456789.")] != '\0' || strcmp(text, "0") == 0) {
        return "";
    }
    if (rejection->problem == GB_PROBLEM_ABOVE) {
        return kind == GB_OPTION_DURATION ? "; a number without a unit is seconds" : "";
    }
    return kind == GB_OPTION_SIZE ? "; a number without a unit is bytes" : "";
}

void gb_options_explain(const struct gb_option_rejection *rejection, struct goblin_error *error)
{
    const struct gb_option *row = rejection->row;
    const char *text = rejection->text;
    char limit[GB_UNITS_TEXT];
    switch (rejection->problem) {
    case GB_PROBLEM_UNKNOWN:
        if (rejection->letter != 0) {
            gb_explain_set(error, "-%c: no such option; --help lists them", rejection->letter);
        } else if (rejection->similar != NULL) {
            gb_explain_set(error, "%s: no such option; did you mean --%s?", text,
                           rejection->similar);
        } else {
            gb_explain_set(
                error, "%s: no such option, or an ambiguous abbreviation; --help lists them", text);
        }
        break;
    case GB_PROBLEM_MISSING_VALUE:
        gb_explain_set(error, "--%s needs a value: %s", row->name, row->value);
        break;
    case GB_PROBLEM_UNWANTED_VALUE:
        gb_explain_set(error, "--%s takes no value", row->name);
        break;
    case GB_PROBLEM_MALFORMED:
        explain_malformed(row, text, error);
        break;
    case GB_PROBLEM_OVERFLOW:
        gb_explain_set(error, "--%s %s: too large", row->name, text);
        break;
    case GB_PROBLEM_BELOW:
        gb_explain_set(error, "--%s %s: must be at least %s%s", row->name, text,
                       format_limit(limit, row, row->least), unit_reminder(rejection));
        break;
    case GB_PROBLEM_ABOVE:
        if (row->kind == GB_OPTION_LIST) {
            gb_explain_set(error, "--%s %s: may be given at most %u times", row->name, text,
                           GB_OPTION_LIST_MAX);
        } else {
            gb_explain_set(error, "--%s %s: must be at most %s%s", row->name, text,
                           format_limit(limit, row, row->most), unit_reminder(rejection));
        }
        break;
    case GB_PROBLEM_CUSTOM:
        gb_explain_wrap(error, "--%s", row->name);
        break;
    }
}

void gb_options_print_help(FILE *out, int used, int column, const char *text)
{
    if (used >= column) {
        (void)fputc('\n', out);
        used = 0;
    }
    do {
        int len = (int)strlen(text);
        if (len > LINE_COLUMNS - column) {
            const char *blank = memrchr(text, ' ', (size_t)(LINE_COLUMNS - column) + 1);
            len = blank != NULL ? (int)(blank - text) : (int)strcspn(text, " ");
        }
        (void)fprintf(out, "%*s%.*s\n", column - used, "", len, text);
        text += len;
        text += strspn(text, " ");
        used = 0;
    } while (*text != '\0');
}

void gb_options_print_row(FILE *out, const struct gb_option *row)
{
    char letter[8] = "    ";
    if (row->letter != 0) {
        (void)snprintf(letter, sizeof(letter), "-%c, ", row->letter);
    }
    bool takes_value = row->kind != GB_OPTION_FLAG && row->kind != GB_OPTION_HELP;
    int used = fprintf(out, "  %s--%s%s%s", letter, row->name, takes_value ? " " : "",
                       takes_value ? row->value : "");
    gb_options_print_help(out, used, HELP_COLUMN, row->help);
}

void gb_options_print(FILE *out, const struct gb_option_group *groups, size_t group_count)
{
    for (size_t i = 0; i < group_count; i++) {
        for (const struct gb_option *row = groups[i].options; row->name != NULL; row++) {
            if (row->topic != NULL || row == groups[i].options) {
                (void)fprintf(out, "\n%s:\n", row->topic != NULL ? row->topic : groups[i].title);
            }
            gb_options_print_row(out, row);
        }
    }
}
