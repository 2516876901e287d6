/*
 * Blanks, quotes and comments in a line that a person wrote, or pasted from a document.
 *
 * Blanks include the non-breaking and zero-width spaces; quotes include the typographic ones. Both
 * are recognized in UTF-8 and in Windows-1252. There are no escapes.
 */
#ifndef GB_BASE_WORDS_H
#define GB_BASE_WORDS_H

#include <stdbool.h>
#include <stddef.h>

#include <goblin/error.h>

/* Lengths in bytes of what `text` starts with; 0 if it starts with something else. */
size_t gb_words_char_len(const char *text);
size_t gb_words_blanks_len(const char *text);
size_t gb_words_word_len(const char *text); /* up to the next blank */
size_t gb_words_quote_len(const char *text);

/* Whether only blanks and a comment, which starts with # or ;, are left. */
bool gb_words_at_end(const char *text);

/* Removes the blanks at both ends, in place. */
char *gb_words_trim(char *text);

/* Cuts the quoted text that *rest starts with, in place, and moves *rest behind it. The closing
 * quote is the first of its kind before a blank, a comma, a comment or the end. NULL, with nothing
 * changed, if there is no opening or no closing quote. */
char *gb_words_cut_quoted(char **rest);

/* Cuts the next word or quoted text in the same way; "" at the end. */
char *gb_words_cut(char **rest);

/* Cuts the secret token that `text` consists of, apart from blanks, quotes and a comment behind it.
 * The token itself may start with # or ;. NULL if there is anything else, explained without
 * quoting the text. */
char *gb_words_cut_token(char *text, struct goblin_error *error);

#endif
