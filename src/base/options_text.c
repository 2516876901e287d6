/* What option tables print: the help, and the default messages for rejected arguments. */
#include "base/explain.h"
#include "base/options.h"
#include "base/units.h"

enum { HELP_COLUMN = 30 };

static const char *format_limit(char *text, const struct gb_option *row, uint64_t limit)
{
    if (row->kind == GB_OPTION_SIZE) {
        return gb_units_format_size_exact(text, GB_UNITS_TEXT, limit);
    }
    if (row->kind == GB_OPTION_DURATION) {
        return gb_units_format_duration(text, GB_UNITS_TEXT, limit * 1000000);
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
        return "a whole number";
    case GB_OPTION_RATE:
        return "a rate such as 937mbit";
    default:
        return row->value;
    }
}

void gb_options_explain(const struct gb_option_rejection *rejection, struct goblin_error *error)
{
    const struct gb_option *row = rejection->row;
    const char *text = rejection->text;
    char limit[GB_UNITS_TEXT];
    switch (rejection->problem) {
    case GB_PROBLEM_UNKNOWN:
        if (rejection->letter != 0) {
            gb_explain_set(error, "-%c: no such option", rejection->letter);
        } else {
            gb_explain_set(error, "%s: no such option, or an ambiguous abbreviation", text);
        }
        break;
    case GB_PROBLEM_MISSING_VALUE:
        gb_explain_set(error, "--%s needs a value: %s", row->name, row->value);
        break;
    case GB_PROBLEM_UNWANTED_VALUE:
        gb_explain_set(error, "--%s takes no value", row->name);
        break;
    case GB_PROBLEM_MALFORMED:
        gb_explain_set(error, "--%s %s: give %s%s", row->name, text,
                       row->kind == GB_OPTION_CHOICE ? "one of " : "", example_of(row));
        break;
    case GB_PROBLEM_OVERFLOW:
        gb_explain_set(error, "--%s %s: too large", row->name, text);
        break;
    case GB_PROBLEM_BELOW:
        gb_explain_set(error, "--%s %s: must be at least %s", row->name, text,
                       format_limit(limit, row, row->least));
        break;
    case GB_PROBLEM_ABOVE:
        if (row->kind == GB_OPTION_LIST) {
            gb_explain_set(error, "--%s %s: may be given at most %u times", row->name, text,
                           GB_OPTION_LIST_MAX);
        } else {
            gb_explain_set(error, "--%s %s: must be at most %s", row->name, text,
                           format_limit(limit, row, row->most));
        }
        break;
    case GB_PROBLEM_CUSTOM:
        gb_explain_wrap(error, "--%s", row->name);
        break;
    }
}

static void print_row(FILE *out, const struct gb_option *row)
{
    char letter[8] = "    ";
    if (row->letter != 0) {
        (void)snprintf(letter, sizeof(letter), "-%c, ", row->letter);
    }
    bool takes_value = row->kind != GB_OPTION_FLAG && row->kind != GB_OPTION_HELP;
    int used = fprintf(out, "  %s--%s%s%s", letter, row->name, takes_value ? " " : "",
                       takes_value ? row->value : "");
    if (used >= HELP_COLUMN) {
        used = fprintf(out, "\n") - 1;
    }
    (void)fprintf(out, "%*s%s\n", HELP_COLUMN - used, "", row->help);
}

void gb_options_print(FILE *out, const struct gb_option_group *groups, size_t group_count)
{
    for (size_t i = 0; i < group_count; i++) {
        for (const struct gb_option *row = groups[i].options; row->name != NULL; row++) {
            if (row->topic != NULL || row == groups[i].options) {
                (void)fprintf(out, "\n%s:\n", row->topic != NULL ? row->topic : groups[i].title);
            }
            print_row(out, row);
        }
    }
}
