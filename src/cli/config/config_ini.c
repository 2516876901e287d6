/*
 * The parser for the lines of a configuration file (see config_ini.h and ADR 34).
 *
 * Problem: an indented line may set an option or continue the value above it. Values contain colons
 * and equals signs too, so punctuation alone cannot distinguish the two cases.
 *
 * Method: look up the start of each line in the table of options (see is_continuation). Collect the
 * items of the current option until the next option or section begins.
 *
 * Invariants: values reach the callback in file order. List items are passed as soon as their line
 * is parsed; other values are passed by finish_option.
 */
#include "cli/config/config_ini.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/textfile.h"
#include "base/words.h"
#include "cli/config/config_value.h"

enum { NAME_BYTES = 96 };

struct ini_reader {
    const struct gb_config_ini *ini;
    struct gb_textfile file;
    struct goblin_error *error;
    char section[NAME_BYTES]; /* the current section, normalized; empty before the first */
    /* The current option, which the next line may continue, with its line number, its indentation
     * and its items so far. `row` is NULL if there is no current option. */
    const struct gb_option *row;
    unsigned line;
    size_t indent;
    struct gb_config_items items;
};

/* ---- names --------------------------------------------------------------------------------- */

/* Converts a name to its standard form: "Store_Size", "store size" and "--store-size" all become
 * "store-size". */
static void normalize(char out[NAME_BYTES], const char *text, size_t text_len)
{
    size_t len = 0;
    bool is_gap = false;
    for (size_t at = 0; at < text_len && len + 2 < NAME_BYTES;) {
        size_t skip = gb_words_blanks_len(text + at) + gb_words_quote_len(text + at);
        if (skip != 0 || strchr("-_.", text[at]) != NULL) {
            is_gap = len > 0;
            at += skip != 0 ? skip : 1;
            continue;
        }
        if (is_gap) {
            out[len++] = '-';
        }
        is_gap = false;
        out[len++] = (char)tolower((unsigned char)text[at++]);
    }
    out[len] = '\0';
}

/* Returns the option "SECTION-NAME" if it exists, otherwise the option `name`, otherwise NULL. */
static const struct gb_option *find_row(const struct ini_reader *reader, const char *name)
{
    const struct gb_config_ini *ini = reader->ini;
    char full[2 * NAME_BYTES];
    (void)snprintf(full, sizeof(full), "%s-%s", reader->section, name);
    const struct gb_option *row = gb_options_find(ini->groups, ini->group_count, full);
    return row != NULL ? row : gb_options_find(ini->groups, ini->group_count, name);
}

/* Returns the error for an unknown option, and suggests a similar name if there is one. `name` is
 * the normalized form of `typed`. */
static int reject_unknown_option(const struct ini_reader *reader, const char *name,
                                 const char *typed)
{
    const struct gb_config_ini *ini = reader->ini;
    char full[2 * NAME_BYTES];
    (void)snprintf(full, sizeof(full), "%s-%s", reader->section, name);
    const char *similar = NULL;
    if (reader->section[0] != '\0') {
        similar = gb_options_suggest(ini->groups, ini->group_count, full);
    }
    if (similar == NULL) {
        similar = gb_options_suggest(ini->groups, ini->group_count, name);
    }
    if (similar != NULL) {
        return gb_explain_option(reader->error, "%.100s: no such option; did you mean %s?", typed,
                                 similar);
    }
    return gb_explain_option(reader->error, "%.100s: no such option; --help lists them", typed);
}

/* ---- options ------------------------------------------------------------------------------- */

static int emit_value(const struct ini_reader *reader, const char *text, unsigned line)
{
    return reader->ini->on_value(reader->ini->arg, reader->row, text, line, reader->error);
}

/* In "bypass-cookie = a ; b", b is a comment, but was probably meant as a second item. */
static void warn_of_doubtful_comment(const struct ini_reader *reader, const char *text)
{
    const char *mark = strchr(text, ';');
    if (reader->ini->warn == NULL || reader->row->kind != GB_OPTION_LIST || mark == NULL ||
        mark == text || gb_words_blanks_len(mark - 1) == 0 ||
        memchr(text, '#', (size_t)(mark - text)) != NULL) {
        return;
    }
    const char *word = mark + 1 + gb_words_blanks_len(mark + 1);
    const size_t len = gb_words_word_len(word);
    if (len > 0 && gb_words_at_end(word + len)) {
        struct goblin_error warning;
        gb_explain_set(&warning,
                       "line %u: '%.60s' is a comment, and no item of %s; separate items with "
                       "commas, or start a comment with #",
                       reader->file.line, mark, reader->row->name);
        reader->ini->warn(warning.text);
    }
}

/* Parses `text` and adds its items to the current option. The items of a list go to the callback at
 * once, so that an error names their line. */
static int add_value(struct ini_reader *reader, char *text)
{
    size_t first = reader->items.count;
    warn_of_doubtful_comment(reader, text);
    int result = gb_config_value_from_line(&reader->items, reader->row, text, reader->error);
    if (result == GOBLIN_EOPTION) {
        gb_explain_wrap(reader->error, "%s", reader->row->name);
    }
    for (size_t i = first;
         result >= 0 && reader->row->kind == GB_OPTION_LIST && i < reader->items.count; i++) {
        result = emit_value(reader, reader->items.texts[i], reader->file.line);
    }
    return result;
}

/* Ends the current option, if there is one: checks that it has a value and, unless it is a list,
 * passes that value to the callback. */
static int finish_option(struct ini_reader *reader)
{
    const struct gb_option *row = reader->row;
    int result = GOBLIN_OK;
    if (row == NULL) {
        return result;
    }
    if (gb_config_value_is_missing(&reader->items, row)) {
        result = gb_explain_option(reader->error, "%s has no value; give %s, or remove the line",
                                   row->name, row->value != NULL ? row->value : "yes or no");
    } else if (row->kind != GB_OPTION_LIST) {
        char *text = gb_config_value_join(&reader->items, row);
        if (text == NULL) {
            result = -ENOMEM;
        } else {
            result = emit_value(reader, text, reader->line);
        }
        free(text);
    }
    /* Report the error at the option's first line, not at the line that ended the option. */
    if (result < 0) {
        reader->file.line = reader->line;
    }
    gb_config_value_free(&reader->items);
    reader->row = NULL;
    return result;
}

/* ---- lines --------------------------------------------------------------------------------- */

struct ini_line {
    char *text; /* the line without its indentation */
    size_t indent;
    size_t name_len;             /* the length up to the first = or :, or up to a comment */
    char name[NAME_BYTES];       /* normalized */
    const struct gb_option *row; /* the option of that name, or NULL */
};

/* Returns the length of the part of `text` that may be an option's name. */
static size_t name_len_of(const char *text)
{
    size_t len = strcspn(text, "=:");
    if (strncmp(text + len, "://", 3) == 0) {
        len = strlen(text); /* http://host is a URL, not the option http */
    }
    /* End the name at a comment, which may contain = or : as well. */
    for (size_t at = 0; at < len;) {
        at += gb_words_word_len(text + at);
        if (at < len && gb_words_at_end(text + at)) {
            return at;
        }
        at += gb_words_blanks_len(text + at);
    }
    return len;
}

static bool is_section(const char *text)
{
    const char *end = strchr(text, ']');
    return text[0] == '[' && end != NULL && gb_words_at_end(end + 1);
}

/* Returns whether `line` continues the value of the current option. Addresses contain colons and
 * --http-map rules contain equals signs, so the decision depends on the text before the
 * separator. */
static bool is_continuation(const struct ini_reader *reader, const struct ini_line *line)
{
    const char *separator = line->text + line->name_len;
    if (reader->row == NULL || line->indent == 0 || is_section(line->text)) {
        return false;
    }
    bool is_deeper = line->indent > reader->indent;
    bool accepts_more = gb_config_value_can_continue(&reader->items, reader->row);
    /* A slash before the = marks a rule, [HOST]/PATH=KEY. Any other line with = sets an option. */
    if (*separator == '=') {
        return memchr(line->text, '/', line->name_len) != NULL;
    }
    /* An unknown name is a value, except for "NAME: VALUE" after a complete option. That form is
     * later reported as an unknown option. */
    if (line->row == NULL) {
        return accepts_more || *separator != ':' || gb_words_blanks_len(separator + 1) == 0;
    }
    /* A host may have the name of an option, as in the address "memcache:11211". */
    if (*separator == ':') {
        return accepts_more && is_deeper && isdigit((unsigned char)separator[1]) &&
               line->row->kind == GB_OPTION_LIST;
    }
    /* So may a directory, such as "store" on a line by itself. */
    return reader->items.count == 0 && is_deeper;
}

static int parse_section(struct ini_reader *reader, const char *text)
{
    if (!is_section(text)) {
        return gb_explain_option(reader->error, "expected [section] on a line of its own");
    }
    normalize(reader->section, text + 1, strcspn(text + 1, "]"));
    return GOBLIN_OK;
}

/* Makes the option on `line` the current option, and parses the value on that line. */
static int parse_option(struct ini_reader *reader, struct ini_line *line)
{
    char *separator = line->text + line->name_len;
    if (*separator != '=' && *separator != ':') {
        bool is_flag = line->row != NULL && line->row->kind == GB_OPTION_FLAG;
        if (is_flag) {
            return gb_explain_option(reader->error, "write %s = yes", line->row->name);
        }
        return gb_explain_option(reader->error, "expected [section] or NAME = VALUE, not '%.60s'",
                                 line->text);
    }
    if (line->row == NULL) {
        *separator = '\0';
        if (line->name[0] == '\0') {
            return gb_explain_option(reader->error, "the option's name is missing");
        }
        return reject_unknown_option(reader, line->name, gb_words_trim(line->text));
    }
    reader->row = line->row;
    reader->line = reader->file.line;
    reader->indent = line->indent;
    return add_value(reader, separator + 1);
}

static int parse_line(struct ini_reader *reader, char *text)
{
    if (gb_words_at_end(text)) {
        return GOBLIN_OK;
    }
    struct ini_line line = {.indent = gb_words_blanks_len(text)};
    line.text = text + line.indent;
    line.name_len = name_len_of(line.text);
    normalize(line.name, line.text, line.name_len);
    line.row = line.text[0] == '[' ? NULL : find_row(reader, line.name);
    if (is_continuation(reader, &line)) {
        if (gb_config_value_can_continue(&reader->items, reader->row)) {
            return add_value(reader, line.text);
        }
        return gb_explain_option(reader->error,
                                 "expected NAME = VALUE, not '%.60s': %s on line %u takes "
                                 "one line only",
                                 line.text, reader->row->name, reader->line);
    }
    int result = finish_option(reader);
    if (result < 0) {
        return result;
    }
    if (line.text[0] == '[') {
        return parse_section(reader, line.text);
    }
    return parse_option(reader, &line);
}

int gb_config_ini_read(const struct gb_config_ini *ini, const char *path,
                       struct goblin_error *error)
{
    struct ini_reader reader = {.ini = ini, .error = error};
    if (gb_textfile_open(&reader.file, path, error) < 0) {
        return GOBLIN_EOPTION;
    }
    int result = GOBLIN_OK;
    while (result >= 0) {
        char *line = gb_textfile_next(&reader.file);
        if (line == NULL) {
            break;
        }
        result = parse_line(&reader, line);
    }
    if (result >= 0) {
        result = finish_option(&reader);
    }
    if (result == -ENOMEM) {
        gb_explain_set(error, "%s", strerror(ENOMEM));
    }
    gb_config_value_free(&reader.items);
    gb_textfile_close(&reader.file);
    if (result < 0) {
        return gb_textfile_fail_at_line(&reader.file, result, error);
    }
    return GOBLIN_OK;
}
