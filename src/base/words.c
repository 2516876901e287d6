/* Splits lines into words, and recognizes blanks, quotes and comments: see words.h. */
#include "base/words.h"

#include <string.h>

#include "base/explain.h"

static const char *const blanks[] = {
    " ",      "\t",     "\r",     "\n",     "\v",     "\f",     "\xa0",
    "\u00a0", "\u2002", "\u2003", "\u2007", "\u2009", "\u200a", "\u200b",
    "\u202f", "\u2060", "\u3000", "\ufeff", NULL,
};

/* Any double quote closes any other, and likewise for single quotes, because languages and editors
 * pair them differently. */
static const char *const double_quotes[] = {"\"",     "\u201c", "\u201d", "\u201e", "\u00ab",
                                            "\u00bb", "\x84",   "\x93",   "\x94",   NULL};
static const char *const single_quotes[] = {"'",    "\u2018", "\u2019", "\u201a",
                                            "\x91", "\x92",   NULL};

/* Returns the length of the first of `prefixes` with which `text` starts, or 0. */
static size_t prefix_len(const char *text, const char *const *prefixes)
{
    for (; *prefixes != NULL; prefixes++) {
        if (text[0] == (*prefixes)[0] && strncmp(text, *prefixes, strlen(*prefixes)) == 0) {
            return strlen(*prefixes);
        }
    }
    return 0;
}

size_t gb_words_char_len(const char *text)
{
    const unsigned char *bytes = (const unsigned char *)text;
    size_t len = bytes[0] != 0;
    size_t max_len = 0;
    if (bytes[0] >= 0xf0) {
        max_len = 4;
    } else if (bytes[0] >= 0xe0) {
        max_len = 3;
    } else if (bytes[0] >= 0xc0) {
        max_len = 2;
    }
    while (len < max_len && (bytes[len] & 0xc0) == 0x80) {
        len++;
    }
    return len;
}

size_t gb_words_blanks_len(const char *text)
{
    size_t len = 0;
    for (size_t more = 0; (more = prefix_len(text + len, blanks)) != 0;) {
        len += more;
    }
    return len;
}

size_t gb_words_word_len(const char *text)
{
    size_t len = 0;
    while (text[len] != '\0' && prefix_len(text + len, blanks) == 0) {
        len += gb_words_char_len(text + len);
    }
    return len;
}

size_t gb_words_quote_len(const char *text)
{
    return prefix_len(text, double_quotes) + prefix_len(text, single_quotes);
}

bool gb_words_at_end(const char *text)
{
    char first = text[gb_words_blanks_len(text)];
    return first == '\0' || first == '#' || first == ';';
}

char *gb_words_trim(char *text)
{
    text += gb_words_blanks_len(text);
    char *end = text;
    for (char *at = text; *at != '\0'; at = end + gb_words_blanks_len(end)) {
        end = at + gb_words_word_len(at);
    }
    *end = '\0';
    return text;
}

char *gb_words_cut_quoted(char **rest)
{
    size_t opening = gb_words_quote_len(*rest);
    const char *const *kind = prefix_len(*rest, double_quotes) != 0 ? double_quotes : single_quotes;
    char *text = *rest + opening;
    for (char *at = text; opening != 0 && *at != '\0'; at += gb_words_char_len(at)) {
        char *after = at + prefix_len(at, kind);
        if (after != at &&
            (*after == ',' || prefix_len(after, blanks) != 0 || gb_words_at_end(after))) {
            *at = '\0';
            *rest = after;
            return text;
        }
    }
    return NULL;
}

char *gb_words_cut(char **rest)
{
    *rest += gb_words_blanks_len(*rest);
    char *word = gb_words_cut_quoted(rest);
    if (word == NULL) {
        word = *rest;
        char *end = word + gb_words_word_len(word);
        *rest = end + gb_words_blanks_len(end);
        *end = '\0';
    }
    return word;
}

char *gb_words_cut_token(char *text, struct goblin_error *error)
{
    char *token = gb_words_cut(&text);
    if (gb_words_quote_len(token) != 0) {
        gb_explain_set(error, "the token's closing quote is missing");
    } else if (token[0] == '\0' || token[strspn(token, "#;")] == '\0') {
        gb_explain_set(error, "the token is missing");
    } else if (token[gb_words_word_len(token)] != '\0' || !gb_words_at_end(text)) {
        gb_explain_set(error, "expected one token without spaces; start a comment with #");
    } else {
        return token;
    }
    return NULL;
}
