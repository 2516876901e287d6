/*
 * Building a response and writing it: status line, fields and the framing of the body.
 *
 * A loop builds one response at a time, in a buffer of its own. So a step that begins a response
 * passes it to gb_http_respond before it returns.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_RESPONSE_H
#define GB_SERVER_HTTP_RESPONSE_H

#include "proto/http/http_date.h"
#include "proto/http/http_text.h"

#define GB_HTTP_LENGTH_UNKNOWN UINT64_MAX
#define GB_HTTP_FIELDS_MAX     40960u /* bytes: an origin's longest head, and our own fields */

struct gb_http_conn;

/* What a step of a request has achieved. */
enum gb_http_outcome {
    GB_HTTP_PENDING,
    GB_HTTP_RESPONDED,
};

/* Writes as much of a body as it has and the socket takes. True: that was all. Otherwise it is
 * called again after gb_http_resume, or when the socket has room. */
typedef bool (*gb_http_producer_fn)(struct gb_http_conn *conn);

struct gb_http_response {
    uint64_t length;
    struct gb_http_text body;    /* if there is no producer */
    gb_http_producer_fn produce; /* may be NULL */
    bool overflow;               /* a field did not fit */
    bool has_date;
    bool has_cors;
    bool relayed; /* its headers are an origin's */
    size_t fields_len;
    int64_t date_s; /* the second that `date` was written for */
    char date[GB_HTTP_DATE_LEN + 1];
    char fields[GB_HTTP_FIELDS_MAX];
};

/* What tells the end of a body. */
enum gb_http_framing { GB_HTTP_FRAMING_LENGTH, GB_HTTP_FRAMING_CHUNKS, GB_HTTP_FRAMING_CLOSE };

/* The response that a connection is sending. */
struct gb_http_output {
    gb_http_producer_fn produce; /* NULL: the body is complete */
    struct gb_http_text rest;    /* of a borrowed body */
    size_t sent_early;           /* bytes of the next status line: see gb_http_response_probe */
    enum gb_http_framing framing;
    bool closes; /* the connection ends after it */
};

/* ---- beginning a response ------------------------------------------------------------------ */

struct gb_http_response *gb_http_response_empty(struct gb_http_conn *conn);
/* States the length of a body that it does not have, for HEAD and 304. */
struct gb_http_response *gb_http_response_bodiless(struct gb_http_conn *conn, uint64_t length);
/* `body` must be valid until gb_http_respond returns. */
struct gb_http_response *gb_http_response_copied(struct gb_http_conn *conn,
                                                 struct gb_http_text body);
/* `body` must be valid until the request is cleaned up. */
struct gb_http_response *gb_http_response_borrowed(struct gb_http_conn *conn,
                                                   struct gb_http_text body);
struct gb_http_response *gb_http_response_produced(struct gb_http_conn *conn, uint64_t length,
                                                   gb_http_producer_fn produce);

/* ---- fields -------------------------------------------------------------------------------- */

/* The name must be a token, and the value must have no control characters. */
void gb_http_add_line(struct gb_http_response *response, struct gb_http_text name,
                      struct gb_http_text value);
/* Leaves out a value that is empty or has a line end. */
void gb_http_add_field(struct gb_http_response *response, const char *name, const char *value);
void gb_http_add_number(struct gb_http_response *response, const char *name, uint64_t value);
void gb_http_add_date(struct gb_http_response *response, const char *name, int64_t time_ms);

/* ---- writing ------------------------------------------------------------------------------- */

/* Adds the date and the framing, and queues the head and a copied body. */
void gb_http_response_send(struct gb_http_conn *conn, int status,
                           struct gb_http_response *response);
/* Queues a 1xx response, unless the client speaks HTTP/1.0 or is not reading. */
void gb_http_response_send_interim(struct gb_http_conn *conn, int status,
                                   const struct gb_http_response *response);
/* Sends the first byte of the next status line, which is always the same. A client that has left
 * responds with a reset, unlike one that has only closed its sending half. */
void gb_http_response_probe(struct gb_http_conn *conn);

/* How many bytes, up to `most`, a producer may pass to gb_http_response_write now. */
size_t gb_http_response_room(const struct gb_http_conn *conn, size_t most);
/* Writes part of the body, and keeps a copy of what the socket does not take. */
void gb_http_response_write(struct gb_http_conn *conn, const void *data, size_t len);
/* Runs the producer. True: the whole response has been passed to the connection. */
bool gb_http_response_continue(struct gb_http_conn *conn);

#endif
