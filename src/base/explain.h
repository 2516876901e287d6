/*
 * Formats the message of a struct goblin_error. Other comments call an error that comes with such a
 * message "explained".
 *
 * The functions take a printf format, truncate a message that does not fit, preserve errno and
 * accept a NULL `error`. An argument may be the current `error->text`.
 */
#ifndef GB_BASE_EXPLAIN_H
#define GB_BASE_EXPLAIN_H

#include <stdarg.h>
#include <stdint.h>

#include <goblin/error.h>

/* Replaces the message. */
[[gnu::format(printf, 2, 3)]] void gb_explain_set(struct goblin_error *error, const char *format,
                                                  ...);
[[gnu::format(printf, 2, 0)]] void gb_explain_vset(struct goblin_error *error, const char *format,
                                                   va_list arguments);

/* Replaces the message and returns `code`. */
[[gnu::format(printf, 3, 4)]] int gb_explain_fail(struct goblin_error *error, int code,
                                                  const char *format, ...);

/* Replaces the message and returns GOBLIN_EOPTION. */
[[gnu::format(printf, 2, 3)]] int gb_explain_option(struct goblin_error *error, const char *format,
                                                    ...);

/* Prefixes the message with "context: ". An empty message becomes the context alone. */
[[gnu::format(printf, 2, 3)]] void gb_explain_wrap(struct goblin_error *error, const char *format,
                                                   ...);

/* Replaces the first occurrence of `old` in the message, if there is one. */
void gb_explain_replace(struct goblin_error *error, const char *old, const char *replacement);

/* In a message, these words are followed by the memory that suffices. */
#define GB_EXPLAIN_MEMORY "increase the memory limit to "
/* This follows a memory limit that is too small for any keys. It takes the one that suffices. */
#define GB_EXPLAIN_TABLES                                                                          \
    "is too small for the write buffers and tables: " GB_EXPLAIN_MEMORY                            \
    "%s, or use fewer lanes or a smaller store"

/* Replaces tabs with spaces and other control characters with '?'. Use it on a message that quotes
 * a file. */
void gb_explain_scrub(struct goblin_error *error);

#endif
