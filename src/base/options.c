/*
 * Parses option values and command lines into settings structs, using getopt_long: see options.h.
 */
#include "base/options.h"

#include <errno.h>
#include <getopt.h>
#include <string.h>
#include <strings.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/units.h"

/* getopt_long returns LONG_BASE plus the row's index for a long option, which is outside the range
 * of characters. */
enum { LONG_BASE = 256, LETTERS_MAX = 2 * GB_OPTIONS_MAX + 3 };

/* ---- values -------------------------------------------------------------------------------- */

/* Each store_ function parses value->text for value->row, stores the result, and returns whether
 * the text was accepted. If it was not, value->problem holds the reason; the default is
 * GB_PROBLEM_MALFORMED. */

static bool store_choice(const struct gb_option_rejection *value, int *out)
{
    const char *word = value->row->value;
    size_t text_len = strlen(value->text);
    for (int i = 0;; i++) {
        size_t len = strcspn(word, "|");
        if (len == text_len && strncasecmp(word, value->text, len) == 0) {
            *out = i;
            return true;
        }
        if (word[len] == '\0') {
            return false;
        }
        word += len + 1;
    }
}

/* Parses a count. If the row is a time, it also accepts a duration that is a whole number of the
 * row's units. */
static int parse_count(const struct gb_option *row, const char *text, uint64_t *out)
{
    uint64_t ns = 0;
    bool has_unit = text[strspn(text, "0123456789.")] != '\0';
    if (row->unit_ns != 0 && has_unit && gb_units_parse_duration(text, &ns) == 0 &&
        ns % row->unit_ns == 0) {
        *out = ns / row->unit_ns;
        return 0;
    }
    return gb_units_parse_count(text, out);
}

/* Parses a size, duration, rate or count, according to the row's kind. */
static int parse_number(const struct gb_option *row, const char *text, uint64_t *out)
{
    switch (row->kind) {
    case GB_OPTION_SIZE:
        return gb_units_parse_size(text, out);
    case GB_OPTION_DURATION:
        return gb_units_parse_duration(text, out);
    case GB_OPTION_RATE:
        return gb_units_parse_rate(text, out);
    default:
        return parse_count(row, text, out);
    }
}

static bool store_number(struct gb_option_rejection *value, uint64_t *out)
{
    const struct gb_option *row = value->row;
    uint64_t number = 0;
    int result = parse_number(row, value->text, &number);
    if (result != 0) {
        value->problem = result == -ERANGE ? GB_PROBLEM_OVERFLOW : GB_PROBLEM_MALFORMED;
        return false;
    }
    if (row->kind == GB_OPTION_DURATION) {
        number /= 1000000;
    }
    if (number < row->least || (row->most != 0 && number > row->most)) {
        value->problem = number < row->least ? GB_PROBLEM_BELOW : GB_PROBLEM_ABOVE;
        return false;
    }
    *out = number;
    return true;
}

/* If the row is a time, this also accepts a duration and converts it to the row's unit. */
static bool store_real(const struct gb_option_rejection *value, double *out)
{
    const struct gb_option *row = value->row;
    uint64_t ns = 0;
    int result = gb_units_parse_real(value->text, row->real_least, row->real_most, out);
    if (result != -EINVAL || row->unit_ns == 0 || gb_units_parse_duration(value->text, &ns) != 0) {
        return result == 0;
    }
    double number = (double)ns / (double)row->unit_ns;
    if (number < row->real_least || number > row->real_most) {
        return false;
    }
    *out = number;
    return true;
}

static bool store_flag(const struct gb_option_rejection *value, bool *out)
{
    static const char *const words[] = {"no", "yes", "false", "true", "off", "on", "0", "1"};
    for (size_t i = 0; i < GB_ARRAY_LEN(words); i++) {
        if (strcasecmp(value->text, words[i]) == 0) {
            *out = i % 2 == 1;
            return true;
        }
    }
    return false;
}

/* Appends to a list. The first item from a new source replaces the earlier items. */
static bool store_list_item(struct gb_option_rejection *value, struct gb_option_list *list,
                            enum gb_option_source source)
{
    if (list->source != source) {
        *list = (struct gb_option_list){.source = source};
    }
    if (list->count == GB_OPTION_LIST_MAX) {
        value->problem = GB_PROBLEM_ABOVE;
        return false;
    }
    list->items[list->count++] = value->text;
    return true;
}

static bool store_value(struct gb_option_rejection *value, void *settings,
                        enum gb_option_source source, struct goblin_error *error)
{
    const struct gb_option *row = value->row;
    void *member = (char *)settings + row->offset;
    value->problem = GB_PROBLEM_MALFORMED;
    switch (row->kind) {
    case GB_OPTION_FLAG:
        return store_flag(value, member);
    case GB_OPTION_NAME:
    case GB_OPTION_TEXT:
        if (row->kind == GB_OPTION_NAME && value->text[0] == '\0') {
            return false;
        }
        memcpy(member, &value->text, sizeof(value->text));
        return true;
    case GB_OPTION_SIZE:
    case GB_OPTION_DURATION:
    case GB_OPTION_COUNT:
    case GB_OPTION_RATE:
        return store_number(value, member);
    case GB_OPTION_REAL:
        return store_real(value, member);
    case GB_OPTION_CHOICE:
        return store_choice(value, member);
    case GB_OPTION_LIST:
        return store_list_item(value, member, source);
    case GB_OPTION_CUSTOM:
        value->problem = GB_PROBLEM_CUSTOM;
        return row->take(settings, value->text, error) >= 0;
    case GB_OPTION_HELP:
        break;
    }
    return false;
}

const struct gb_option *gb_options_find(const struct gb_option_group *groups, size_t group_count,
                                        const char *name)
{
    for (size_t i = 0; i < group_count; i++) {
        for (const struct gb_option *row = groups[i].options; row->name != NULL; row++) {
            if (strcmp(row->name, name) == 0) {
                return row;
            }
        }
    }
    return NULL;
}

int gb_options_set(const struct gb_option_group *groups, size_t group_count, const char *name,
                   const char *text, enum gb_option_source source, struct goblin_error *error)
{
    for (size_t i = 0; i < group_count; i++) {
        struct gb_option_rejection value = {.row = gb_options_find(&groups[i], 1, name),
                                            .text = text};
        if (value.row == NULL) {
            continue;
        }
        if (store_value(&value, groups[i].settings, source, error)) {
            return GOBLIN_OK;
        }
        gb_options_explain(&value, error);
        return GOBLIN_EOPTION;
    }
    return GOBLIN_MISS;
}

/* ---- command lines ------------------------------------------------------------------------- */

struct options_parser {
    struct option longs[GB_OPTIONS_MAX + 1];
    const struct gb_option *rows[GB_OPTIONS_MAX];
    void *settings[GB_OPTIONS_MAX];
    const char *given[GB_OPTIONS_MAX]; /* the last value of each text option; NULL: none */
    size_t count;
    char letters[LETTERS_MAX];
    const struct gb_option_syntax *syntax;
};

static void add_row(struct options_parser *parser, const struct gb_option *row, void *settings)
{
    GB_ASSERT(parser->count < GB_OPTIONS_MAX);
    size_t index = parser->count++;
    parser->rows[index] = row;
    parser->settings[index] = settings;
    bool takes_value = row->kind != GB_OPTION_FLAG && row->kind != GB_OPTION_HELP;
    /* getopt_long does not consider an abbreviation ambiguous if the matching options differ only
     * in their names. Giving them all the same `val` therefore makes the first match win. */
    parser->longs[index] = (struct option){
        .name = row->name,
        .has_arg = takes_value ? required_argument : no_argument,
        .val = parser->syntax->first_match_wins ? 0 : LONG_BASE + (int)index,
    };
    if (row->letter != 0) {
        GB_ASSERT(!parser->syntax->first_match_wins);
        size_t len = strlen(parser->letters);
        parser->letters[len++] = row->letter;
        if (takes_value) {
            parser->letters[len++] = ':';
        }
        parser->letters[len] = '\0';
    }
}

/* Returns the index of the row for a code from getopt_long, which is a long option's `val` or a
 * letter. Returns parser->count if there is no such row. */
static size_t find_row(const struct options_parser *parser, int code)
{
    if (code >= LONG_BASE) {
        return (size_t)(code - LONG_BASE);
    }
    for (size_t i = 0; code != 0 && i < parser->count; i++) {
        if (parser->rows[i]->letter == code) {
            return i;
        }
    }
    return parser->count;
}

/* Describes the argument that getopt_long has rejected. `code` is ':' for a missing value, and '?'
 * for an unknown option or an unwanted value. */
static struct gb_option_rejection describe_rejection(const struct options_parser *parser, int code,
                                                     char **argv)
{
    size_t index = find_row(parser, optopt);
    struct gb_option_rejection rejection = {
        .problem = GB_PROBLEM_UNKNOWN,
        .row = index < parser->count ? parser->rows[index] : NULL,
        .text = argv[optind - 1],
        .command = argv[0],
    };
    if (code == ':') {
        rejection.problem = GB_PROBLEM_MISSING_VALUE;
    } else if (optopt >= LONG_BASE) {
        rejection.problem = GB_PROBLEM_UNWANTED_VALUE;
    } else {
        rejection.letter = (char)optopt;
    }
    return rejection;
}

static int reject(const struct options_parser *parser, struct gb_option_rejection rejection,
                  struct goblin_error *error)
{
    if (parser->syntax->explain != NULL) {
        parser->syntax->explain(&rejection, error);
    } else {
        gb_options_explain(&rejection, error);
    }
    return GOBLIN_EOPTION;
}

/* Empties a list that an earlier command line filled, so that parsing a command line again does not
 * duplicate its items. */
static void reset_list(const struct gb_option *row, void *settings)
{
    struct gb_option_list *list = (void *)((char *)settings + row->offset);
    if (row->kind == GB_OPTION_LIST && list->source == GB_SOURCE_COMMAND) {
        *list = (struct gb_option_list){.count = 0};
    }
}

/* Whoever names two origins or files may expect both to be used. */
static void warn_of_repetition(struct options_parser *parser, size_t index, const char *text)
{
    const struct gb_option *row = parser->rows[index];
    const char *earlier = parser->given[index];
    if (parser->syntax->warn == NULL ||
        (row->kind != GB_OPTION_TEXT && row->kind != GB_OPTION_NAME)) {
        return;
    }
    parser->given[index] = text;
    if (earlier != NULL && strcmp(earlier, text) != 0) {
        struct goblin_error warning;
        gb_explain_set(&warning, "--%s is given more than once, and only the last one counts",
                       row->name);
        parser->syntax->warn(warning.text);
    }
}

int gb_options_parse_with(const struct gb_option_group *groups, size_t group_count, int argc,
                          char **argv, const struct gb_option_syntax *syntax,
                          struct goblin_error *error)
{
    GB_ASSERT(!syntax->first_match_wins || syntax->explain != NULL);
    struct options_parser parser = {.syntax = syntax};
    (void)snprintf(parser.letters, sizeof(parser.letters), "%s",
                   syntax->stop_at_operand ? "+:" : ":");
    for (size_t i = 0; i < group_count; i++) {
        for (const struct gb_option *row = groups[i].options; row->name != NULL; row++) {
            add_row(&parser, row, groups[i].settings);
            reset_list(row, groups[i].settings);
        }
    }
    opterr = 0;
    optind = 0; /* makes glibc reset all of its state, including the permutation */
    for (;;) {
        int long_index = 0;
        int code = getopt_long(argc, argv, parser.letters, parser.longs, &long_index);
        if (code == -1) {
            return optind;
        }
        if (code == '?' || code == ':') {
            struct gb_option_rejection rejection = describe_rejection(&parser, code, argv);
            const char *name = rejection.text + strspn(rejection.text, "-");
            rejection.similar = gb_options_suggest(groups, group_count, name);
            return reject(&parser, rejection, error);
        }
        /* With first_match_wins, every `val` is 0, and only long_index identifies the row. */
        size_t index = code == 0 ? (size_t)long_index : find_row(&parser, code);
        GB_ASSERT(index < parser.count);
        const struct gb_option *row = parser.rows[index];
        if (row->kind == GB_OPTION_HELP) {
            return 0;
        }
        struct gb_option_rejection value = {
            .row = row,
            .text = row->kind == GB_OPTION_FLAG ? "yes" : optarg,
            .command = argv[0],
        };
        if (!store_value(&value, parser.settings[index], GB_SOURCE_COMMAND, error)) {
            return reject(&parser, value, error);
        }
        warn_of_repetition(&parser, index, value.text);
    }
}

int gb_options_parse(const struct gb_option_group *groups, size_t group_count, int argc,
                     char **argv, bool stop_at_operand, struct goblin_error *error)
{
    const struct gb_option_syntax syntax = {.stop_at_operand = stop_at_operand};
    return gb_options_parse_with(groups, group_count, argc, argv, &syntax, error);
}
