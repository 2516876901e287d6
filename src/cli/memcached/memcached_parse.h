/*
 * The internal interface of the parser for memcached's command line. memcached.c parses the
 * options, memcached_extended.c the suboptions of -o, and memcached_listen.c the addresses of -l.
 * memcached_value.c has their shared helpers.
 *
 * Functions with a `char *` parameter split the string in place and keep pointers into it.
 *
 * Errors: GOBLIN_EOPTION, with a message in `error`.
 */
#ifndef GB_CLI_MEMCACHED_PARSE_H
#define GB_CLI_MEMCACHED_PARSE_H

#include "cli/memcached/memcached.h"

/* Formats a warning and passes it to settings->warn. */
[[gnu::format(printf, 2, 3)]] void gb_memcached_warn(const struct gb_memcached_settings *settings,
                                                     const char *format, ...);

/* Removes the white space at both ends, in place. Returns the new start. */
char *gb_memcached_trim(char *text);

/* Returns the number at the start of `text`, or 0 if there is none, as memcached does. Any other
 * text causes a warning that begins with `label`. The result is clamped to the range of an int. */
int gb_memcached_parse_number(const struct gb_memcached_settings *settings, const char *label,
                              const char *text, int base);

/* Returns a size in bytes. A size that base/units.h cannot parse is interpreted as memcached does,
 * with a warning: the leading number, times the unit that the last letter names. */
uint64_t gb_memcached_parse_size(const struct gb_memcached_settings *settings, const char *label,
                                 const char *text);

/* Applies the suboptions of one -o. */
int gb_memcached_extended_parse(struct gb_memcached_settings *settings, char *text,
                                struct goblin_error *error);

/* Appends the addresses of one -l to settings->listen. */
int gb_memcached_listen_parse(struct gb_memcached_settings *settings, char *text,
                              struct goblin_error *error);
/* Turns settings->listen into the final list of listeners, and completes the protocol and TLS
 * settings. Call it after all options are parsed. */
int gb_memcached_listen_finish(struct gb_memcached_settings *settings, struct goblin_error *error);

#endif
