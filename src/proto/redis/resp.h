/*
 * The requests of the Redis protocol. A command is an array of bulk strings, or an *inline* line of
 * words, as a person would type it:
 *
 *     *2\r\n$3\r\nGET\r\n$1\r\nk\r\n          GET "k"\r\n
 *
 * The scanner finds where commands end, however their bytes are split, and keeps none of them.
 */
#ifndef GB_PROTO_RESP_H
#define GB_PROTO_RESP_H

#include <stdint.h>

#include <goblin/goblin.h>

#define GB_RESP_INLINE_MAX 65536u
#define GB_RESP_HEADER_MAX 24u /* bytes of a line such as $123\r\n */
#define GB_RESP_WORDS      12u /* the arguments whose positions a scan reports */

enum gb_resp_status { GB_RESP_DONE, GB_RESP_MORE, GB_RESP_BAD };

/* The state within one command. Zero it for each. */
struct gb_resp_scanner {
    uint32_t count;     /* of its arguments; 0 before the first line */
    uint32_t begun;     /* arguments whose header has been read; 0 for an inline command */
    uint64_t bulk_left; /* bytes of the current argument, with its CRLF */
    uint64_t longest;
};

struct gb_resp_scan {
    uint64_t bulk_max;  /* in: the longest argument */
    bool is_restricted; /* in: before a login, only short commands are accepted */
    size_t used;
    /* The arguments whose headers this call has read. The last may extend beyond the input. */
    struct goblin_slice words[GB_RESP_WORDS];
    char error[48]; /* with GB_RESP_BAD */
};

/* Continues a command with `input`. A line is used only when it is complete. */
enum gb_resp_status gb_resp_scan(struct gb_resp_scanner *scanner, struct goblin_slice input,
                                 struct gb_resp_scan *scan);

/* Reads a line of a type byte and a number. Sets *len to its length with the CRLF. */
enum gb_resp_status gb_resp_read_header(struct goblin_slice input, int64_t *number, size_t *len);

/* Removes the next word from an inline line, and decodes it to `to`, which may be NULL or point to
 * the line itself. Returns GB_RESP_MORE with a word, and GB_RESP_DONE without. */
enum gb_resp_status gb_resp_next_word(struct goblin_slice *line, unsigned char *to, size_t *len);

#endif
