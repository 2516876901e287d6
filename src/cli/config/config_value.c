/*
 * Splits the value of an option into items (see config_value.h and ADR 34).
 *
 * Problem: commas, blanks and # separate items and start comments, but paths and keys may contain
 * the same characters.
 *
 * Method: each kind of value has a `struct value_syntax`, which defines where an unquoted item
 * ends. Quoted items are not split at blanks. A path that could contain a comment is rejected.
 *
 * Invariants: a path that exists exactly as written is used literally, before any other rule
 * applies.
 */
#include "cli/config/config_value.h"

#include <errno.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/words.h"

/* How many bytes of a pair are searched for the delimiter between its halves. This bounds the time
 * to parse a line. */
enum { LOOKAHEAD_BYTES = PATH_MAX };

/* Where an unquoted item ends. Paths and keys may contain commas and blanks. */
enum split {
    SPLIT_NEVER,
    SPLIT_COMMAS,
    SPLIT_WORDS,     /* at commas and blanks */
    SPLIT_ADDRESSES, /* like SPLIT_WORDS, but a socket path ends only before another address */
    SPLIT_PAIRS,     /* like SPLIT_WORDS, but only between two items that both have the delimiter */
};

/* The syntax of one kind of value. */
struct value_syntax {
    const char *value; /* the placeholder in the help text, as in struct gb_option */
    enum split split;
    char delimiter; /* separates the halves of a pair; 0: items are not pairs */
    char joiner;    /* joins the items of an option that is not a list; 0: it has one item */
    bool is_path;   /* may start with ~ */
};

static const struct value_syntax *shape_of(const struct gb_option *row)
{
    static const struct value_syntax shapes[] = {
        {"FILE", SPLIT_NEVER, .is_path = true},
        {"DIR", SPLIT_NEVER, .is_path = true},
        {"DIR[,DIR]", SPLIT_COMMAS, .joiner = ',', .is_path = true},
        {"ADDRESS", SPLIT_ADDRESSES, .is_path = true},
        {"CHAIN:KEY", SPLIT_PAIRS, .delimiter = ':', .is_path = true},
        {"[HOST]/PATH=KEY", SPLIT_PAIRS, .delimiter = '='},
        {"HEADER", .split = SPLIT_WORDS},
        {"PREFIX", .split = SPLIT_WORDS},
        {"PREFIX=TIME", SPLIT_PAIRS, .delimiter = '='},
        {"PARAMETER", .split = SPLIT_WORDS},
        {"ORIGINS", SPLIT_WORDS, .joiner = ' '},
    };
    static const struct value_syntax single = {.split = SPLIT_NEVER};
    static const struct value_syntax list = {.split = SPLIT_COMMAS};
    for (size_t i = 0; row->value != NULL && i < GB_ARRAY_LEN(shapes); i++) {
        if (strcmp(shapes[i].value, row->value) == 0) {
            return &shapes[i];
        }
    }
    return row->kind == GB_OPTION_LIST ? &list : &single;
}

static bool allows_many_items(const struct gb_option *row)
{
    return row->kind == GB_OPTION_LIST || shape_of(row)->joiner != 0;
}

/* ---- one item ------------------------------------------------------------------------------ */

/* Writes `path` to `out`. If the shape is a path, expands a leading ~ or ~USER to the home
 * directory. If the user is unknown, "~NAME" is kept as a file name, but "~NAME/..." is an
 * error. */
static int write_part(FILE *out, const struct value_syntax *shape, const char *path,
                      struct goblin_error *error)
{
    size_t len = strcspn(path, "/");
    char user[LOGIN_NAME_MAX];
    const char *home = NULL;
    if (shape->is_path && path[0] == '~' && len <= sizeof(user)) {
        (void)snprintf(user, sizeof(user), "%.*s", (int)len - 1, path + 1);
        home = len == 1 ? getenv("HOME") : NULL;
        if (home == NULL || home[0] == '\0') {
            const struct passwd *entry;
            if (len == 1) {
                entry = getpwuid(geteuid());
            } else {
                entry = getpwnam(user);
            }
            home = entry != NULL ? entry->pw_dir : NULL;
        }
        if (home == NULL && (len == 1 || path[len] == '/')) {
            return gb_explain_option(
                error, "no home directory is known for %.*s; write the full path", (int)len, path);
        }
    }
    (void)fprintf(out, "%s%s", home != NULL ? home : "", home != NULL ? path + len : path);
    return GOBLIN_OK;
}

/* Writes one item to `out`. Splits it into parts (the halves of a pair, "unix:" and a path, or
 * several directories) and expands ~ in each part. Trims the parts, except in a quoted item whose
 * shape has no joiner. Modifies `text`. */
static int write_item(FILE *out, const struct value_syntax *shape, char *text, bool quoted,
                      struct goblin_error *error)
{
    bool is_socket = shape->split == SPLIT_ADDRESSES && gb_has_prefix(text, "unix:");
    int delimiter = shape->delimiter != 0 ? shape->delimiter : shape->joiner;
    if (is_socket) {
        delimiter = ':';
    }
    for (;;) {
        /* A pair is split only at its first delimiter, but directories are split at every comma. */
        char *end = delimiter == 0 ? NULL : strchr(text, delimiter);
        if (end != NULL) {
            *end = '\0';
        }
        const char *part = quoted && shape->joiner == 0 ? text : gb_words_trim(text);
        int result = write_part(out, shape, part, error);
        if (result < 0 || end == NULL) {
            return result;
        }
        (void)fputc(delimiter, out);
        delimiter = (unsigned char)shape->joiner;
        text = end + 1;
    }
}

/* Appends `text` and takes ownership of it, even on failure. `text` may be NULL after a failed
 * allocation; the result is then -ENOMEM. */
static int append(struct gb_config_items *items, char *text)
{
    char **texts = NULL;
    if (text != NULL) {
        texts = realloc(items->texts, (items->count + 1) * sizeof(*texts));
    }
    if (texts == NULL) {
        free(text);
        return -ENOMEM;
    }
    items->texts = texts;
    texts[items->count++] = text;
    return GOBLIN_OK;
}

/* Appends an expanded copy of `text` (see write_item). */
static int add_item(struct gb_config_items *items, const struct value_syntax *shape, char *text,
                    bool quoted, struct goblin_error *error)
{
    char *item = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&item, &len);
    if (out == NULL) {
        return -ENOMEM;
    }
    int result = write_item(out, shape, text, quoted, error);
    bool failed = ferror(out) != 0;
    if (fclose(out) != 0 || failed || result < 0) {
        free(item);
        return result < 0 ? result : -ENOMEM;
    }
    return append(items, item);
}

/* ---- several items ------------------------------------------------------------------------- */

/* Returns the length of the blanks, with at most one comma among them, at the start of `text`. */
static size_t separator_len(const char *text)
{
    size_t len = gb_words_blanks_len(text);
    return text[len] == ',' ? len + 1 + gb_words_blanks_len(text + len + 1) : len;
}

static bool is_socket_path(const char *text)
{
    return text[0] == '/' || text[0] == '~' || gb_has_prefix(text, "unix:");
}

/* Returns whether the item at `text` contains `delimiter` before the next comma. Unless the item
 * follows a comma, the delimiter must be in its first word or start its second. */
static bool has_delimiter(const char *text, char delimiter, bool after_comma)
{
    size_t len = strnlen(text, LOOKAHEAD_BYTES);
    const char *found = memchr(text, delimiter, len);
    if (found == NULL || memchr(text, ',', (size_t)(found - text)) != NULL) {
        return false;
    }
    const char *end = after_comma ? found : text + gb_words_word_len(text);
    return found <= end + gb_words_blanks_len(end);
}

/* Returns whether the text from `item` to `end` ends as the names of PEM files usually do. */
static bool has_pem_suffix(const char *item, const char *end)
{
    return end - item > 4 && (gb_has_prefix(end - 4, ".pem") || gb_has_prefix(end - 4, ".crt") ||
                              gb_has_prefix(end - 4, ".key"));
}

/*
 * Returns whether the separator from `at` to `next` ends the item that starts at `item`. Examples,
 * with | between the resulting items:
 *
 *     ADDRESS          /tmp/my sock        /tmp/my sock
 *     ADDRESS          /tmp/s host:80      /tmp/s | host:80
 *     CHAIN:KEY        a:b c d:e           a:b c | d:e
 *     CHAIN:KEY        a:b, c d:e          a:b | c d:e
 *     CHAIN:KEY        a:b,                a:b
 *     CHAIN:KEY        a.pem, b.pem        a.pem | b.pem
 *     [HOST]/PATH=KEY  /p=key,             /p=key,
 */
static bool ends_item(const struct value_syntax *shape, const char *item, const char *at,
                      const char *next)
{
    bool has_comma = memchr(at, ',', (size_t)(next - at)) != NULL;
    /* A comma is trailing if at most a comment follows it. A comment starts only after a blank, so
     * the comma in ",#x" is not trailing. */
    bool is_trailing = has_comma && (*next == '\0' || (next[-1] != ',' && gb_words_at_end(next)));
    switch (shape->split) {
    case SPLIT_NEVER:
        return false;
    case SPLIT_COMMAS:
        return has_comma;
    case SPLIT_WORDS:
        return true;
    case SPLIT_ADDRESSES:
        return !is_socket_path(item) || is_trailing || is_socket_path(next) ||
               has_delimiter(next, ':', has_comma);
    case SPLIT_PAIRS:
        if (shape->is_path && *next != shape->delimiter && has_pem_suffix(item, at)) {
            return true;
        }
        return memchr(item, shape->delimiter, gb_min((size_t)(at - item), LOOKAHEAD_BYTES)) !=
                   NULL &&
               (has_delimiter(next, shape->delimiter, has_comma) ||
                (is_trailing && shape->is_path));
    }
    return false;
}

/* Returns the unquoted item at *rest, NUL-terminated in place, and advances *rest to the next
 * item. */
static char *cut_unquoted(const struct value_syntax *shape, char **rest)
{
    char *item = *rest;
    char *at = item;
    while (*at != '\0') {
        char *next = at + separator_len(at);
        if (next != at && ends_item(shape, item, at, next)) {
            *at = '\0';
            *rest = next;
            return item;
        }
        at = next != at ? next : at + gb_words_char_len(at);
    }
    *rest = at;
    return item;
}

/* Returns where the value ends: at the blanks before the first word that starts with one of
 * `markers`, or else at the trailing blanks. A marker counts only after a blank. */
static char *find_comment(char *text, const char *markers)
{
    char *at = text;
    for (;;) {
        char *word = at + gb_words_blanks_len(at);
        if (*word == '\0' || (word != at && strchr(markers, *word) != NULL)) {
            return at;
        }
        at = word + gb_words_word_len(word);
    }
}

/* Removes the comment after unquoted text. In a path, "disk #2" could be a name, so a # without a
 * following blank is an error there. */
static int drop_comment(const struct value_syntax *shape, char *text, struct goblin_error *error)
{
    char *end = find_comment(text, "#;");
    const char *comment = end + gb_words_blanks_len(end);
    bool may_be_name = shape->is_path && (shape->split != SPLIT_ADDRESSES || is_socket_path(text));
    if (may_be_name && *comment == '#' && gb_words_word_len(comment + strspn(comment, "#")) != 0) {
        return gb_explain_option(error,
                                 "'%.40s' may be a comment or part of the path; put a space after "
                                 "the #, or the path in quotes",
                                 comment);
    }
    *end = '\0';
    return GOBLIN_OK;
}

/* Appends the quoted item at *rest, and advances *rest past the item, its separator and any
 * comment. */
static int add_quoted(struct gb_config_items *items, const struct gb_option *row, char **rest,
                      struct goblin_error *error)
{
    char *item = gb_words_cut_quoted(rest);
    if (item == NULL) {
        return gb_explain_option(error, "the closing quote is missing; quote the whole value");
    }
    if (!allows_many_items(row) && !gb_words_at_end(*rest)) {
        return gb_explain_option(error, "text follows the closing quote; give one value");
    }
    *rest += separator_len(*rest);
    /* If only a comment remains, skip it. */
    *rest += gb_words_at_end(*rest) ? strlen(*rest) : 0;
    return add_item(items, shape_of(row), item, true, error);
}

/* Appends all items of one line. `text` must include its leading blanks, because a comment is
 * recognized only after a blank. */
static int add_items(struct gb_config_items *items, const struct gb_option *row, char *text,
                     struct goblin_error *error)
{
    struct value_syntax shape = *shape_of(row);
    shape.split = allows_many_items(row) ? shape.split : SPLIT_NEVER;
    bool comment_dropped = false;
    int result = GOBLIN_OK;
    while (result >= 0) {
        char *rest = text + gb_words_blanks_len(text);
        if (gb_words_quote_len(rest) != 0) {
            result = add_quoted(items, row, &rest, error);
        } else if (allows_many_items(row) && rest[0] == '[' && gb_words_quote_len(rest + 1) != 0) {
            return gb_explain_option(error, "write the list without brackets");
        } else if (!comment_dropped) {
            /* At the first unquoted text, remove the comment, then examine that text again. If
             * only a comment remains, pass the blanks before it too, without which it is not
             * recognized. */
            comment_dropped = true;
            result = drop_comment(&shape, gb_words_at_end(rest) ? text : rest, error);
            continue;
        } else if (*rest == '\0') {
            break;
        } else {
            char *item = cut_unquoted(&shape, &rest);
            if (*item == '\0') {
                result = GOBLIN_OK;
            } else {
                result = add_item(items, &shape, item, false, error);
            }
        }
        text = rest;
    }
    return result;
}

/* Returns whether `text` is the name of an existing file or directory, or a list of existing
 * directories. A name may contain any character, so such a path is used literally: parsing it
 * differently would abandon an existing store. */
static bool exists_as_written(const struct gb_option *row, const char *text)
{
    const struct value_syntax *shape = shape_of(row);
    struct stat status;
    if (!shape->is_path || shape->split > SPLIT_COMMAS) {
        return false;
    }
    char *copy = strdup(text);
    bool exists = copy != NULL;
    for (char *rest = copy; exists && rest != NULL;) {
        exists = lstat(strsep(&rest, shape->joiner != 0 ? "," : ""), &status) == 0;
    }
    free(copy);
    return exists;
}

int gb_config_value_from_line(struct gb_config_items *items, const struct gb_option *row,
                              char *text, struct goblin_error *error)
{
    /* First try the text as a literal path. Only a ; ends it, because a # may be part of a name. */
    char *end = find_comment(text, ";");
    char *start = text + strspn(text, " \t");
    char *literal = strndup(start, end > start ? (size_t)(end - start) : 0);
    if (literal == NULL || exists_as_written(row, literal)) {
        return append(items, literal);
    }
    free(literal);
    return add_items(items, row, text, error);
}

int gb_config_value_from_variable(struct gb_config_items *items, const struct gb_option *row,
                                  char *text, struct goblin_error *error)
{
    if (exists_as_written(row, text)) {
        return append(items, strdup(text));
    }
    /* Some programs that read environment files leave quotes and CR in the values. */
    char *rest = gb_words_trim(text);
    char *after = rest;
    char *quoted = gb_words_cut_quoted(&after);
    if (quoted != NULL && *after != '\0') {
        return gb_explain_option(error, "text follows the closing quote; quote the whole value");
    }
    rest = quoted != NULL ? quoted : rest;
    int result = GOBLIN_OK;
    while (result >= 0 && rest != NULL) {
        char *item = gb_words_trim(strsep(&rest, row->kind == GB_OPTION_LIST ? "," : ""));
        if (*item == '\0') {
            result = GOBLIN_OK;
        } else {
            result = add_item(items, shape_of(row), item, false, error);
        }
    }
    return result;
}

bool gb_config_value_can_continue(const struct gb_config_items *items, const struct gb_option *row)
{
    return items->count == 0 || row->kind == GB_OPTION_LIST || shape_of(row)->joiner == ' ';
}

bool gb_config_value_is_missing(const struct gb_config_items *items, const struct gb_option *row)
{
    bool is_empty = items->count == 0 || (items->count == 1 && items->texts[0][0] == '\0');
    /* The server accepts an empty path for these two options. */
    bool server_accepts =
        strcmp(row->name, "origin-ca") == 0 || strcmp(row->name, "heads-dir") == 0;
    return is_empty && (row->kind != GB_OPTION_TEXT || (shape_of(row)->is_path && !server_accepts));
}

char *gb_config_value_join(const struct gb_config_items *items, const struct gb_option *row)
{
    size_t len = 1;
    for (size_t i = 0; i < items->count; i++) {
        len += strlen(items->texts[i]) + 1;
    }
    char *text = calloc(1, len);
    char *at = text;
    for (size_t i = 0; text != NULL && i < items->count; i++) {
        if (i > 0) {
            *at++ = shape_of(row)->joiner;
        }
        at = stpcpy(at, items->texts[i]);
    }
    return text;
}

void gb_config_value_free(struct gb_config_items *items)
{
    for (size_t i = 0; i < items->count; i++) {
        free(items->texts[i]);
    }
    free(items->texts);
    *items = (struct gb_config_items){};
}
