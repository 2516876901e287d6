/*
 * Parsing a request: its head, and the framing of a chunked body.
 *
 * llhttp parses the header lines and the chunks. The request line is split here, because llhttp
 * knows only a fixed list of methods and refuses targets that are not ASCII. Whether a body is
 * chunked is for the caller to decide, from the headers.
 *
 * Threads: any; there is no shared state.
 */
#ifndef GB_SERVER_HTTP_PARSE_H
#define GB_SERVER_HTTP_PARSE_H

#include <sys/types.h>

#include "proto/http/http_text.h"

/* The most bytes of a head, and of the extensions or trailers between two chunks' data. */
#define GB_HTTP_HEAD_MAX    32768u
#define GB_HTTP_HEADERS_MAX 1024u

struct gb_http_header {
    struct gb_http_text name;
    struct gb_http_text value; /* trimmed */
};

/* One allocation, which also holds the texts. */
struct gb_http_head {
    size_t allocated_bytes;
    const char *method;
    struct gb_http_text target;
    struct gb_http_text lines; /* of the headers, each ended by CRLF */
    bool is_1_0;
    size_t count;
    struct gb_http_header headers[];
};

/* The length of the head that `text` begins with, or 0 if it is incomplete. The first `searched`
 * bytes are known not to hold all of it. */
size_t gb_http_parse_head_len(struct gb_http_text text, size_t searched);

/* Whether a request can begin with `text`, judging by its method. */
bool gb_http_parse_is_plausible(struct gb_http_text text);

/* Parses a complete head. Returns 0 and a head for the caller to free, or the status to refuse the
 * request with: 400, 413, 431, 503 or 505. */
int gb_http_parse_head(struct gb_http_head **out, struct gb_http_text text);

/* The first header of this name, or an absent text. */
struct gb_http_text gb_http_parse_find(const struct gb_http_head *head, struct gb_http_text name);

/* The position in a chunked body. */
struct gb_http_chunks;

/* The caller frees it. NULL: out of memory. */
struct gb_http_chunks *gb_http_parse_chunks_create(void);

/* Consumes the framing at the start of `text`, up to data or the end of the body. Returns how many
 * bytes that was, or -EINVAL. */
ssize_t gb_http_parse_chunks_skip(struct gb_http_chunks *chunks, struct gb_http_text text);

/* How many bytes of data come next; gb_http_parse_chunks_take consumes some of them. */
uint64_t gb_http_parse_chunks_left(const struct gb_http_chunks *chunks);
void gb_http_parse_chunks_take(struct gb_http_chunks *chunks, struct gb_http_text data);

bool gb_http_parse_chunks_ended(const struct gb_http_chunks *chunks);

#endif
