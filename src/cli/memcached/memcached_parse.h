/*
 * The parts of the reader of memcached's command line: memcached.c has the options,
 * memcached_extended.c the list of -o, memcached_listen.c the addresses of -l, and
 * memcached_value.c what they share.
 *
 * Functions that take a `char *` cut it into pieces and keep pointers to them.
 * Errors: GOBLIN_EOPTION, explained.
 */
#ifndef GB_CLI_MEMCACHED_PARSE_H
#define GB_CLI_MEMCACHED_PARSE_H

#include "cli/memcached/memcached.h"

__attribute__((format(printf, 2, 3))) void gb_memcached_warn(
    const struct gb_memcached_settings *settings, const char *format, ...);

/* Removes blanks at both ends. */
char *gb_memcached_trim(char *text);

/* Reads the number that `text` begins with, or 0, as memcached does. Anything behind it causes a
 * warning that begins with `label`. The result is clamped to the range of an int. */
int gb_memcached_read_number(const struct gb_memcached_settings *settings, const char *label,
                             const char *text, int base);

/* Reads a size in bytes. One that base/units.h does not know is read as memcached does, with a
 * warning: the leading number, times the unit that the last letter names. */
uint64_t gb_memcached_read_size(const struct gb_memcached_settings *settings, const char *label,
                                const char *text);

int gb_memcached_extended_parse(struct gb_memcached_settings *settings, char *text,
                                struct goblin_error *error);

int gb_memcached_listen_parse(struct gb_memcached_settings *settings, char *text,
                              struct goblin_error *error);
/* Once all options are read: leaves in `listen` exactly what to listen on, and settles TLS. */
int gb_memcached_listen_finish(struct gb_memcached_settings *settings, struct goblin_error *error);

#endif
