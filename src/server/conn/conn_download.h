/*
 * Paces a *download*, the sending of a stored value to a client, so that the value is read only as
 * fast as the connection's socket takes it. All protocols use these functions. conn_download.c
 * explains the method. Included by conn.h.
 *
 * The caller submits a read request to the store, which delivers the value in *chunks*. These
 * functions let the request read only as many bytes as the socket has space for. If the client is
 * slow, the request thus ends early, and the caller submits another once the socket has space. The
 * order of the calls is gb_download_prepare, gb_download_submitted, gb_download_on_chunk for each
 * chunk, and gb_download_await_space before the next request.
 *
 * An event loop has only a few read buffers, which a slow client must not keep. So chunks that stay
 * unsent must *vacate* their memory: they are copied, or dropped and read again later.
 *
 * In all functions, `pending` is the number of bytes that have been read for the socket but not yet
 * written to it.
 *
 * Units: bytes. Threads: the thread of the connection's loop.
 */
#ifndef GB_SERVER_CONN_DOWNLOAD_H
#define GB_SERVER_CONN_DOWNLOAD_H

#include <goblin/reader.h>

#include "server/loop/buffer_limit.h"
#include "server/util/wheel.h"

struct gb_conn;

/* Where the bytes of an unsent chunk are, the scarcest memory first. */
enum gb_download_place {
    GB_DOWNLOAD_BUFFER,   /* in a read buffer */
    GB_DOWNLOAD_RESIDENT, /* in the store's RAM */
    GB_DOWNLOAD_COPY,     /* in a copy in the network memory pool */
};

/* What to do with an unsent chunk. A chunk that cannot be copied is dropped, and so are all chunks
 * after it. */
enum gb_download_action { GB_DOWNLOAD_KEEP, GB_DOWNLOAD_MAKE_COPY, GB_DOWNLOAD_DROP };

/* Vacates `place` and all scarcer places, by applying gb_download_choose to the connection's unsent
 * chunks. Returns whether any chunks remain. */
typedef bool (*gb_download_vacate_fn)(struct gb_conn *conn, enum gb_download_place place);

/* Part of a connection. */
struct gb_download {
    gb_download_vacate_fn vacate;
    struct gb_deadline timer;  /* armed while there may be unsent chunks */
    uint64_t timer_bytes_out;  /* the connection's bytes_out when the timer was armed */
    int64_t timer_delivered;   /* gb_conn_delivered when it last fired; INT64_MIN: it has not */
    uint64_t waited_bytes_out; /* bytes_out when the socket was last full */
};

/* Sets whether the connection's output comes from this server or is relayed from a proxy's origin
 * server, until the next call. Less relayed output may wait in the socket. */
void gb_download_set_source(struct gb_conn *conn, enum gb_buffer_limit_source source);

/* Sets a request's flags and read-ahead before it is submitted. `continues` says that the response
 * has had an earlier request. */
void gb_download_prepare(struct goblin_request *request, bool continues);
/* These let the request read as much as the socket will take. Call the first if the request is
 * still in flight after it has been submitted. Call the second for each chunk; `pending` does not
 * include that chunk. */
void gb_download_submitted(struct gb_conn *conn, struct goblin_request *request, uint64_t pending);
void gb_download_on_chunk(struct gb_conn *conn, struct goblin_request *request,
                          const struct goblin_chunk *chunk, uint64_t pending);

/* Returns how many bytes the socket is known to accept. If that is less than `wanted`, it first
 * tries to enlarge the space. */
uint64_t gb_download_space(struct gb_conn *conn, uint64_t wanted);
/* Returns whether the download runs at full speed: no other reads wait, and the socket has space
 * for at least 512 KiB after `pending`. */
bool gb_download_keeps_up(struct gb_conn *conn, uint64_t pending);
/* Call when all chunks have been written and `left` bytes remain to be read. Returns true if the
 * socket is too full for another read; the connection is then blocked. */
bool gb_download_await_space(struct gb_conn *conn, uint64_t left);

/* Reports that chunks are unsent. Calls `vacate` later if the connection makes no progress. */
void gb_download_watch(struct gb_conn *conn, gb_download_vacate_fn vacate);
/* Like gb_download_watch for a full socket, but also calls `vacate` at once. Do not call it from
 * the reader's callbacks. */
void gb_download_blocked(struct gb_conn *conn, gb_download_vacate_fn vacate);
/* Decides what to do with a chunk that is at `place`, while all places up to `vacated` are being
 * vacated. `pending` counts the unsent bytes up to the end of the chunk. */
enum gb_download_action gb_download_choose(const struct gb_conn *conn,
                                           enum gb_download_place vacated,
                                           enum gb_download_place place, uint64_t pending);

#endif
