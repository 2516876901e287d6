/*
 * Parses and prints keys, byte ranges and times for the command line.
 *
 * A key may contain any bytes. Printable UTF-8 is printed unchanged; backslashes and all other
 * bytes are printed as \xNN, so that one line is always one key. These escapes are not parsed. To
 * pass a printed key to another command, use --hex, which reads and prints keys as pure hex.
 */
#ifndef GB_CLI_TEXT_H
#define GB_CLI_TEXT_H

#include <stdio.h>

#include <goblin/goblin.h>

#include "base/json.h"

/* Buffer size for a formatted key, in any form. */
#define GB_TEXT_KEY  (4u * GOBLIN_KEY_MAX + 1u)
#define GB_TEXT_TIME 32u

/* Parses a command-line argument as a key. With `hex`, *key points to the decoded bytes in
 * `storage`; otherwise it points into `text`. Returns GOBLIN_OK, or GOBLIN_EOPTION with `error`
 * filled. */
int gb_text_parse_key(const char *text, bool hex, unsigned char storage[GOBLIN_KEY_MAX],
                      struct goblin_slice *key, struct goblin_error *error);

/* Formats `key` as hex or as escaped text, and returns `out`. */
const char *gb_text_format_key(char out[GB_TEXT_KEY], struct goblin_slice key, bool hex);

/* Prints bytes of any length, escaped in the same way as a key. */
void gb_text_print_bytes(FILE *out, struct goblin_slice text);

/* Writes the JSON member "key", or "key_hex" if the key is not valid UTF-8. */
void gb_text_json_key(struct gb_json *json, struct goblin_slice key);

/* Writes a JSON object with the key and every field of `info`. */
void gb_text_json_info(struct gb_json *json, struct goblin_slice key,
                       const struct goblin_info *info);

struct gb_text_range {
    uint64_t first;
    uint64_t last; /* inclusive; UINT64_MAX: to the end */
    bool suffix;   /* the range is the final `last` bytes; `first` is unused */
};

/* Parses "A-B" (both inclusive, as in HTTP), "A-" or "-N" (the last N bytes); the numbers may have
 * size units. Returns GOBLIN_OK, or GOBLIN_EOPTION with `error` filled. */
int gb_text_parse_range(const char *text, struct gb_text_range *range, struct goblin_error *error);

/* Formats milliseconds since 1970 as "2026-01-31T12:00:00.000Z", and 0 as "never". Returns
 * `out`. */
const char *gb_text_format_time(char out[GB_TEXT_TIME], int64_t time_ms);

#endif
