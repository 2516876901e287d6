/* The lines of a configuration file: see config_ini.h. */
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

struct reader {
    const struct gb_config_ini *ini;
    struct gb_textfile file;
    struct goblin_error *error;
    char section[NAME_BYTES];
    /* The last option, which the next line may continue; `row` is NULL if there is none. */
    const struct gb_option *row;
    unsigned line;
    size_t indent;
    struct gb_config_items items;
};

/* ---- names --------------------------------------------------------------------------------- */

/* "Store_Size", "store size" and "--store-size" become "store-size". */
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

static const struct gb_option *find_row(const struct reader *reader, const char *name)
{
    const struct gb_config_ini *ini = reader->ini;
    char full[2 * NAME_BYTES];
    (void)snprintf(full, sizeof(full), "%s-%s", reader->section, name);
    const struct gb_option *row = gb_options_find(ini->groups, ini->group_count, full);
    return row != NULL ? row : gb_options_find(ini->groups, ini->group_count, name);
}

static int refuse_name(const struct reader *reader, const char *name, const char *typed)
{
    const struct gb_config_ini *ini = reader->ini;
    char full[2 * NAME_BYTES];
    (void)snprintf(full, sizeof(full), "%s-%s", reader->section, name);
    const char *similar =
        reader->section[0] == '\0' ? NULL : gb_options_suggest(ini->groups, ini->group_count, full);
    similar = similar != NULL ? similar : gb_options_suggest(ini->groups, ini->group_count, name);
    return similar != NULL
               ? gb_explain_option(reader->error, "%.100s: no such option; did you mean %s?", typed,
                                   similar)
               : gb_explain_option(reader->error, "%.100s: no such option; --help lists them",
                                   typed);
}

/* ---- options ------------------------------------------------------------------------------- */

static int take(const struct reader *reader, const char *text, unsigned line)
{
    return reader->ini->take(reader->ini->arg, reader->row, text, line, reader->error);
}

/* The items of a list are passed on at once, so that an error names their line. */
static int add_value(struct reader *reader, char *text)
{
    size_t first = reader->items.count;
    int result = gb_config_value_from_line(&reader->items, reader->row, text, reader->error);
    if (result == GOBLIN_EOPTION) {
        gb_explain_wrap(reader->error, "%s", reader->row->name);
    }
    for (size_t i = first;
         result >= 0 && reader->row->kind == GB_OPTION_LIST && i < reader->items.count; i++) {
        result = take(reader, reader->items.texts[i], reader->file.line);
    }
    return result;
}

static int finish_option(struct reader *reader)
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
        result = text == NULL ? -ENOMEM : take(reader, text, reader->line);
        free(text);
    }
    if (result < 0) {
        reader->file.line = reader->line;
    }
    gb_config_value_free(&reader->items);
    reader->row = NULL;
    return result;
}

/* ---- lines --------------------------------------------------------------------------------- */

struct line {
    char *text; /* behind the indentation */
    size_t indent;
    size_t name_len; /* up to the first = or :, or to a comment */
    char name[NAME_BYTES];
    const struct gb_option *row; /* of that name, or NULL */
};

static size_t name_len_of(const char *text)
{
    size_t len = strcspn(text, "=:");
    if (strncmp(text + len, "://", 3) == 0) {
        len = strlen(text); /* http://host is a URL, not the option http */
    }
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

/* Addresses have colons, and rules have equals signs, so the name decides. */
static bool is_continuation(const struct reader *reader, const struct line *line)
{
    const char *sign = line->text + line->name_len;
    if (reader->row == NULL || line->indent == 0 || is_section(line->text)) {
        return false;
    }
    bool is_deeper = line->indent > reader->indent;
    bool is_open = gb_config_value_continues(&reader->items, reader->row);
    if (*sign == '=') {
        return memchr(line->text, '/', line->name_len) != NULL;
    }
    if (line->row == NULL) {
        return is_open || *sign != ':' || gb_words_blanks_len(sign + 1) == 0;
    }
    if (*sign == ':') { /* a host may be called memcache */
        return is_open && is_deeper && isdigit((unsigned char)sign[1]) &&
               line->row->kind == GB_OPTION_LIST;
    }
    return reader->items.count == 0 && is_deeper; /* and a directory, store */
}

static int read_section(struct reader *reader, const char *text)
{
    if (!is_section(text)) {
        return gb_explain_option(reader->error, "expected [section] on a line of its own");
    }
    normalize(reader->section, text + 1, strcspn(text + 1, "]"));
    return GOBLIN_OK;
}

static int read_option(struct reader *reader, struct line *line)
{
    char *sign = line->text + line->name_len;
    if (*sign != '=' && *sign != ':') {
        bool is_flag = line->row != NULL && line->row->kind == GB_OPTION_FLAG;
        return is_flag ? gb_explain_option(reader->error, "write %s = yes", line->row->name)
                       : gb_explain_option(reader->error,
                                           "expected [section] or NAME = VALUE, not '%.60s'",
                                           line->text);
    }
    if (line->row == NULL) {
        *sign = '\0';
        return line->name[0] == '\0'
                   ? gb_explain_option(reader->error, "the option's name is missing")
                   : refuse_name(reader, line->name, gb_words_trim(line->text));
    }
    reader->row = line->row;
    reader->line = reader->file.line;
    reader->indent = line->indent;
    return add_value(reader, sign + 1);
}

static int read_line(struct reader *reader, char *text)
{
    if (gb_words_at_end(text)) {
        return GOBLIN_OK;
    }
    struct line line = {.indent = gb_words_blanks_len(text)};
    line.text = text + line.indent;
    line.name_len = name_len_of(line.text);
    normalize(line.name, line.text, line.name_len);
    line.row = line.text[0] == '[' ? NULL : find_row(reader, line.name);
    if (is_continuation(reader, &line)) {
        return gb_config_value_continues(&reader->items, reader->row)
                   ? add_value(reader, line.text)
                   : gb_explain_option(reader->error,
                                       "expected NAME = VALUE, not '%.60s': %s on line %u takes "
                                       "one line only",
                                       line.text, reader->row->name, reader->line);
    }
    int result = finish_option(reader);
    if (result < 0) {
        return result;
    }
    return line.text[0] == '[' ? read_section(reader, line.text) : read_option(reader, &line);
}

int gb_config_ini_read(const struct gb_config_ini *ini, const char *path,
                       struct goblin_error *error)
{
    struct reader reader = {.ini = ini, .error = error};
    if (gb_textfile_open(&reader.file, path, error) < 0) {
        return GOBLIN_EOPTION;
    }
    int result = GOBLIN_OK;
    for (char *line = NULL; result >= 0 && (line = gb_textfile_next(&reader.file)) != NULL;) {
        result = read_line(&reader, line);
    }
    result = result < 0 ? result : finish_option(&reader);
    if (result == -ENOMEM) {
        gb_explain_set(error, "%s", strerror(ENOMEM));
    }
    gb_config_value_free(&reader.items);
    gb_textfile_close(&reader.file);
    return result < 0 ? gb_textfile_blame(&reader.file, result, error) : GOBLIN_OK;
}
