/*
 * Reads stored values at the pace of a connection's socket, for every protocol; see
 * conn_download.c. Included by conn.h.
 *
 * `pending` is what has been read for the socket but not written to it yet.
 *
 * Units: bytes. Threads: the thread of the connection's loop.
 */
#ifndef GB_SERVER_CONN_DOWNLOAD_H
#define GB_SERVER_CONN_DOWNLOAD_H

#include <goblin/reader.h>

#include "server/loop/buffer_limit.h"
#include "server/util/wheel.h"

struct gb_conn;

/* Where the bytes of an unsent chunk are, from the scarcest memory on. */
enum gb_download_place {
    GB_DOWNLOAD_BUFFER, /* in a read buffer */
    GB_DOWNLOAD_RESIDENT,
    GB_DOWNLOAD_COPY, /* in the pool */
};

/* What to do with an unsent chunk. One that cannot be copied is dropped, and all chunks after a
 * dropped one are dropped too. */
enum gb_download_action { GB_DOWNLOAD_KEEP, GB_DOWNLOAD_MAKE_COPY, GB_DOWNLOAD_DROP };

/* Applies gb_download_choose to the connection's unsent chunks. Returns whether any remain. */
typedef bool (*gb_download_vacate_fn)(struct gb_conn *conn, enum gb_download_place place);

/* Part of a connection. */
struct gb_download {
    gb_download_vacate_fn vacate;
    struct gb_deadline timer;  /* armed while there may be unsent chunks */
    uint64_t timer_bytes_out;  /* the connection's output when it was armed */
    int64_t timer_delivered;   /* gb_conn_delivered when it last fired; INT64_MIN: it has not */
    uint64_t waited_bytes_out; /* the output when the socket was last full */
};

/* Says where the connection's output comes from, until the next call. */
void gb_download_set_source(struct gb_conn *conn, enum gb_buffer_limit_source source);

/* Completes a request before it is submitted. `continues`: the response has had an earlier read. */
void gb_download_prepare(struct goblin_request *request, bool continues);
/* Let the request read what the socket will take. Call the first if it is still in flight after it
 * has been submitted, and the second for each chunk, which `pending` does not include. */
void gb_download_submitted(struct gb_conn *conn, struct goblin_request *request, uint64_t pending);
void gb_download_on_chunk(struct gb_conn *conn, struct goblin_request *request,
                          const struct goblin_chunk *chunk, uint64_t pending);

/* Returns the space in the socket, or at least enough of it for `wanted` bytes. */
uint64_t gb_download_space(struct gb_conn *conn, uint64_t wanted);
/* Returns whether the socket has space for a full read-ahead after `pending`. */
bool gb_download_keeps_up(struct gb_conn *conn, uint64_t pending);
/* Call when all chunks have been written and `left` bytes remain to be read. Returns true if the
 * socket is too full for another read; the connection is then blocked. */
bool gb_download_await_space(struct gb_conn *conn, uint64_t left);

/* Reports that chunks are unsent. Calls `vacate` later if they stay so. */
void gb_download_watch(struct gb_conn *conn, gb_download_vacate_fn vacate);
/* The same if the socket is full, but also calls it at once. Not from the reader's callbacks. */
void gb_download_blocked(struct gb_conn *conn, gb_download_vacate_fn vacate);
/* Decides about a chunk that is at `place`, while all places up to `vacated` are being left. It
 * ends `pending` bytes after the next one to send. */
enum gb_download_action gb_download_choose(const struct gb_conn *conn,
                                           enum gb_download_place vacated,
                                           enum gb_download_place place, uint64_t pending);

#endif
