/*
 * Parses a request's head (the request line and the headers) and the framing of a chunked body.
 *
 * llhttp parses the header lines and the chunks. This module splits the request line itself,
 * because llhttp knows only a fixed list of methods and refuses targets that are not ASCII. The
 * caller decides from the headers whether a body is chunked. See docs/adr/0014.
 *
 * Threads: any; there is no shared state.
 */
#ifndef GB_SERVER_HTTP_PARSE_H
#define GB_SERVER_HTTP_PARSE_H

#include <sys/types.h>

#include "proto/http/http_text.h"

/* The size limit of a head, in bytes. It also limits the extensions or trailers that may follow one
 * chunk's data. */
#define GB_HTTP_HEAD_MAX    32768u
#define GB_HTTP_HEADERS_MAX 1024u

struct gb_http_header {
    struct gb_http_text name;
    struct gb_http_text value; /* without leading or trailing blanks */
};

/* A parsed head. A single allocation holds the struct, `headers` and all the text that they point
 * to. */
struct gb_http_head {
    size_t allocated_bytes;
    const char *method;
    struct gb_http_text target;
    struct gb_http_text lines; /* all header lines, each ending in CRLF */
    bool is_1_0;               /* the version is HTTP/1.0 */
    size_t count;
    struct gb_http_header headers[];
};

/* Returns the length of the head at the start of `text`, including its empty last line, or 0 if the
 * head is incomplete. An earlier call has already searched the first `searched` bytes. */
size_t gb_http_parse_head_len(struct gb_http_text text, size_t searched);

/* Returns whether `text` could be the start of a request. Checks only that the method is a
 * token. */
bool gb_http_parse_is_plausible(struct gb_http_text text);

/* Parses a complete head. Returns 0 and stores the head in *out; the caller frees it.
 * Errors: returns the HTTP status with which to refuse the request: 400, 413, 431, 503 or 505. */
int gb_http_parse_head(struct gb_http_head **out, struct gb_http_text text);

/* Returns the value of the first header with this name, or an absent text (`at` NULL). */
struct gb_http_text gb_http_parse_find(const struct gb_http_head *head, struct gb_http_text name);

/* An incremental parser for a chunked body. The caller alternates between
 * gb_http_parse_chunks_skip, for the framing, and gb_http_parse_chunks_consume, for the data. */
struct gb_http_chunks;

/* Returns a new parser, or NULL if memory is short. The caller frees it with free(). */
struct gb_http_chunks *gb_http_parse_chunks_create(void);

/* Consumes the framing at the start of `text`, stopping at chunk data or at the end of the body.
 * Returns the number of bytes consumed, or -EINVAL if the framing is malformed. */
ssize_t gb_http_parse_chunks_skip(struct gb_http_chunks *chunks, struct gb_http_text text);

/* Returns the number of data bytes left in the current chunk; 0 means that framing comes next. */
uint64_t gb_http_parse_chunks_left(const struct gb_http_chunks *chunks);
/* Advances past `data`, which must not exceed the data left in the current chunk. */
void gb_http_parse_chunks_consume(struct gb_http_chunks *chunks, struct gb_http_text data);

/* Returns whether the last chunk and the trailers have been consumed. */
bool gb_http_parse_chunks_ended(const struct gb_http_chunks *chunks);

#endif
