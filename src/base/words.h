/*
 * Splits a line into words. It handles the blanks, quotes and comments in text that a person has
 * typed, or pasted from a document.
 *
 * Blanks include the non-breaking and zero-width spaces, and quotes include the typographic ones.
 * Both are recognized in UTF-8 and in Windows-1252. There are no escape sequences.
 */
#ifndef GB_BASE_WORDS_H
#define GB_BASE_WORDS_H

#include <stddef.h>

#include <goblin/error.h>

/* Return the length in bytes of the character, sequence of blanks, word or quotation mark at the
 * start of `text`, or 0 if `text` starts with something else. */
size_t gb_words_char_len(const char *text);
size_t gb_words_blanks_len(const char *text);
size_t gb_words_word_len(const char *text); /* up to the next blank */
size_t gb_words_quote_len(const char *text);

/* Returns whether `text` holds only blanks and an optional comment, which starts with # or ;. */
bool gb_words_at_end(const char *text);

/* Removes the blanks at both ends, in place. Returns the new start. */
char *gb_words_trim(char *text);

/* Returns the quoted text at *rest without its quotes, NUL-terminated in place, and advances
 * *rest past it. The closing quote is the first quote of the same kind that precedes a blank, a
 * comma, a comment or the end. Returns NULL and changes nothing if the opening or closing quote
 * is missing. */
char *gb_words_cut_quoted(char **rest);

/* Returns the next word or quoted text in the same way, or "" at the end of the line. */
char *gb_words_cut(char **rest);

/* Extracts a secret token in place. Apart from the token, `text` may contain only blanks, quotes
 * around the token, and a comment after it. The token itself may start with # or ;. Otherwise
 * returns NULL, with a message that does not quote the text. */
char *gb_words_cut_token(char *text, struct goblin_error *error);

#endif
