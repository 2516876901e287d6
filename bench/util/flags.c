/* Parses the command lines of goblin-bench: see flags.h. */
#include "bench/util/flags.h"

#include "base/explain.h"
#include "base/units.h"

#include <errno.h>
#include <string.h>

enum { HELP_COLUMN = 26 };

static const char *example_for(const struct gb_option *flag)
{
    if (flag->kind == GB_OPTION_SIZE) {
        return "a size such as 652M or 4GiB";
    }
    if (flag->kind == GB_OPTION_RATE) {
        return "a rate such as 937mbit or 10gbit";
    }
    return "a count such as 250 or 10k";
}

/* Explains a value that could not be parsed. Durations, and values that gb_units_diagnose has a
 * specific message for, get the standard explanation. */
static void explain_malformed(const struct gb_option_rejection *rejection,
                              struct goblin_error *error)
{
    const struct gb_option *flag = rejection->row;
    const char *text = rejection->text;
    if (flag->unit_ns != 0 || (text[0] != '-' && gb_units_diagnose(text) != NULL)) {
        gb_options_explain(rejection, error);
    } else if (flag->kind == GB_OPTION_NAME) {
        gb_explain_set(error, "--%s is empty: give a %s", flag->name, flag->value);
    } else if (flag->kind == GB_OPTION_REAL) {
        gb_explain_set(error, "--%s \"%s\": give a number from %.10g to %.10g", flag->name, text,
                       flag->real_least, flag->real_most);
    } else {
        gb_explain_set(error, "--%s \"%s\" is not a %s: give %s", flag->name, text, flag->value,
                       example_for(flag));
    }
}

/* Words the error message for a flag that the option parser rejected. */
static void explain_rejection(const struct gb_option_rejection *rejection,
                              struct goblin_error *error)
{
    const struct gb_option *flag = rejection->row;
    switch (rejection->problem) {
    case GB_PROBLEM_UNKNOWN:
    case GB_PROBLEM_UNWANTED_VALUE:
        if (rejection->similar != NULL && rejection->problem == GB_PROBLEM_UNKNOWN &&
            strchr(rejection->text, '=') == NULL) {
            gb_explain_set(error, "%s: no such flag; did you mean --%s?", rejection->text,
                           rejection->similar);
            break;
        }
        gb_explain_set(error, "%s: no such flag; see %s --help", rejection->text,
                       rejection->command);
        break;
    case GB_PROBLEM_MISSING_VALUE:
        gb_explain_set(error, "%s needs a value; see %s --help", rejection->text,
                       rejection->command);
        break;
    case GB_PROBLEM_MALFORMED:
        explain_malformed(rejection, error);
        break;
    case GB_PROBLEM_BELOW:
    case GB_PROBLEM_ABOVE:
        if (flag->kind != GB_OPTION_COUNT || flag->unit_ns != 0 || flag->most == 0) {
            gb_options_explain(rejection, error);
            break;
        }
        gb_explain_set(error, "--%s %s is outside %.11g to %.11g: give a number between them",
                       flag->name, rejection->text, (double)flag->least, (double)flag->most);
        break;
    case GB_PROBLEM_OVERFLOW:
    case GB_PROBLEM_CUSTOM:
        gb_options_explain(rejection, error);
        break;
    }
}

int gb_flags_parse_bare(const struct gb_option *flags, void *target, int argc, char **argv,
                        int *first, struct goblin_error *error)
{
    static const struct gb_option help[] = {{.name = "help", .kind = GB_OPTION_HELP}, {}};
    static const struct gb_option_syntax syntax = {.first_match_wins = true,
                                                   .explain = explain_rejection};
    const struct gb_option_group groups[] = {{"", flags, target}, {"", help, target}};
    int rc = gb_options_parse_with(groups, 2, argc, argv, &syntax, error);
    if (rc <= 0) {
        return rc == 0 ? 1 : -EINVAL;
    }
    *first = rc;
    return 0;
}

int gb_flags_parse(const struct gb_option *flags, void *target, int argc, char **argv,
                   struct goblin_error *error)
{
    int first = argc;
    int rc = gb_flags_parse_bare(flags, target, argc, argv, &first, error);
    if (rc == 0 && first < argc) {
        gb_explain_set(error, "\"%s\" is not a flag; see %s --help", argv[first], argv[0]);
        return -EINVAL;
    }
    return rc;
}

void gb_flags_command(char *text, size_t text_len, int argc, char *const *argv)
{
    snprintf(text, text_len, "goblin-bench");
    for (int i = 0; i < argc; i++) {
        size_t used = strlen(text);
        snprintf(text + used, text_len - used, " %s", argv[i]);
    }
}

void gb_flags_help(const struct gb_option *flags, FILE *out)
{
    for (; flags->name; flags++) {
        int len = fprintf(out, "  --%s%s%s", flags->name, flags->value ? " " : "",
                          flags->value ? flags->value : "");
        gb_options_print_help(out, len, HELP_COLUMN, flags->help);
    }
    fprintf(out, "  --help%*sshow this help\n", HELP_COLUMN - 8, "");
}
