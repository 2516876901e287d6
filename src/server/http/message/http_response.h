/*
 * Builds a response and writes it: the status line, the header fields and the framed body.
 *
 * All connections of a loop share one struct gb_http_response. A step that begins a response must
 * therefore pass it to gb_http_respond before it returns.
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_RESPONSE_H
#define GB_SERVER_HTTP_RESPONSE_H

#include "proto/http/http_date.h"
#include "proto/http/http_text.h"
#include "server/conn/conn.h"

#define GB_HTTP_LENGTH_UNKNOWN UINT64_MAX
#define GB_HTTP_FIELDS_MAX     40960u /* bytes: an origin's longest head plus our own fields */

struct gb_http_conn;
struct gb_spool_queue;

/* The result of a step: either the request still needs a response, or one has been queued. */
enum gb_http_outcome {
    GB_HTTP_PENDING,
    GB_HTTP_RESPONDED,
};

/* Writes as much of a response body as is available and the socket accepts. Returns true when the
 * body is complete. After false it is called again, following gb_http_resume or when the socket
 * becomes writable. */
typedef bool (*gb_http_producer_fn)(struct gb_http_conn *conn);

/* A response under construction. Beginning a response zeroes the members before `date_s`. */
struct gb_http_response {
    uint64_t length;             /* the body's length, or GB_HTTP_LENGTH_UNKNOWN */
    struct gb_http_text body;    /* the whole body, if there is no producer */
    gb_http_producer_fn produce; /* may be NULL */
    bool overflow;               /* a field did not fit */
    /* Whether Date and Access-Control-Allow-Origin have been added. */
    bool has_date;
    bool has_cors;
    bool relayed; /* the headers come from an origin */
    size_t fields_len;
    int64_t date_s; /* the time for which `date` was last formatted */
    char date[GB_HTTP_DATE_LEN + 1];
    char fields[GB_HTTP_FIELDS_MAX];
};

/* How the client finds the end of a body: by Content-Length, the last chunk, or the connection's
 * close. */
enum gb_http_framing { GB_HTTP_FRAMING_LENGTH, GB_HTTP_FRAMING_CHUNKS, GB_HTTP_FRAMING_CLOSE };

/* The response that a connection is sending. */
struct gb_http_output {
    gb_http_producer_fn produce; /* NULL: the whole body is already queued */
    struct gb_http_text unsent;  /* the remainder of a borrowed body */
    size_t sent_early;           /* bytes of the status line that gb_http_response_probe has sent */
    enum gb_http_framing framing;
    bool closes; /* close the connection after this response */
    /* While this is set, the producer's bytes go there instead of to the socket. The proxy owns it,
     * and sends from it (http_spool.h). */
    struct gb_spool_queue *queue;
    /* The producer has aborted the response, which takes effect when the queue is empty. */
    bool is_cut;
    enum gb_conn_end cut_reason;
};

/* ---- beginning a response ------------------------------------------------------------------ */

/* Begins a response with an empty body. Like the functions below, it resets and returns the loop's
 * shared response. */
struct gb_http_response *gb_http_response_empty(struct gb_http_conn *conn);
/* Begins a response that states a Content-Length but has no body, for HEAD and 304. */
struct gb_http_response *gb_http_response_bodiless(struct gb_http_conn *conn, uint64_t length);
/* Begins a response whose body is copied. `body` must be valid until gb_http_respond returns. */
struct gb_http_response *gb_http_response_copied(struct gb_http_conn *conn,
                                                 struct gb_http_text body);
/* Begins a response whose body is sent without a copy. `body` must be valid until the request is
 * cleaned up. */
struct gb_http_response *gb_http_response_borrowed(struct gb_http_conn *conn,
                                                   struct gb_http_text body);
/* Begins a response whose body `produce` writes. `length` may be GB_HTTP_LENGTH_UNKNOWN. */
struct gb_http_response *gb_http_response_produced(struct gb_http_conn *conn, uint64_t length,
                                                   gb_http_producer_fn produce);

/* ---- fields -------------------------------------------------------------------------------- */

/* Appends a header field, or sets response->overflow if it does not fit. The name must be a token,
 * and the value must have no control characters. */
void gb_http_add_line(struct gb_http_response *response, struct gb_http_text name,
                      struct gb_http_text value);
/* Like gb_http_add_line, but omits the field if the value is empty or contains CR or LF. */
void gb_http_add_field(struct gb_http_response *response, const char *name, const char *value);
void gb_http_add_number(struct gb_http_response *response, const char *name, uint64_t value);
void gb_http_add_date(struct gb_http_response *response, const char *name, int64_t time_ms);

/* ---- writing ------------------------------------------------------------------------------- */

/* Adds the Date, framing and Connection fields, and queues the head and any copied body. Steps call
 * gb_http_respond instead. */
void gb_http_response_send(struct gb_http_conn *conn, int status,
                           struct gb_http_response *response);
/* Queues a 1xx response. Does nothing for an HTTP/1.0 client, after the final response, or if the
 * fields did not fit. While the socket is full, only 100 Continue is queued. */
void gb_http_response_send_interim(struct gb_http_conn *conn, int status,
                                   const struct gb_http_response *response);
/* Tests whether the client has left, by sending the first byte of the next status line, which is
 * always "H". A client that has closed its socket replies with a TCP reset; one that has closed
 * only its sending half does not. */
void gb_http_response_probe(struct gb_http_conn *conn);

/* Returns whether a producer must wait, because the socket or the queue is full. */
bool gb_http_response_is_blocked(const struct gb_http_conn *conn);
/* Returns how many bytes, up to `max_len`, a producer may pass to gb_http_response_write now; 0 if
 * it must wait. */
size_t gb_http_response_space(const struct gb_http_conn *conn, size_t max_len);
/* Writes part of the body, as a chunk if necessary. Copies any bytes that the socket does not
 * accept, so `data` is not needed afterwards. */
void gb_http_response_write(struct gb_http_conn *conn, const void *data, size_t len);
/* Writes parts of a body that has no chunks, and returns how many bytes were accepted. Copies none
 * for the socket. */
size_t gb_http_response_write_parts(struct gb_http_conn *conn, const struct iovec *parts,
                                    size_t count);
/* Writes bytes from the queue to the socket, and returns how many it has accepted. */
size_t gb_http_response_send_queued(struct gb_http_conn *conn, const void *data, size_t len);
/* Ends a chunked body. Call it when the whole body has been passed to the connection. */
void gb_http_response_end(struct gb_http_conn *conn);

#endif
