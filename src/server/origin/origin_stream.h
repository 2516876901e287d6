/*
 * Writes a fill's window to a stream of the store, one call at a time. The stream holds a whole
 * object (origin_store.c) or a page (origin_page_fill.c).
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_STREAM_H
#define GB_SERVER_ORIGIN_STREAM_H

#include "server/backend/backend.h"
#include "server/loop/retry.h"

#define GB_ORIGIN_OPEN_MS 1000 /* how long a fill waits for the store to open a stream */

struct gb_origin_fill;

/* The pending call on the store's stream. */
enum gb_origin_stream_state {
    GB_ORIGIN_STREAM_NONE, /* there is no stream */
    GB_ORIGIN_STREAM_OPENING,
    GB_ORIGIN_STREAM_IDLE,
    GB_ORIGIN_STREAM_WRITING,
    GB_ORIGIN_STREAM_READING, /* reading back a backlog for a slow follower */
    GB_ORIGIN_STREAM_COMMITTING,
    GB_ORIGIN_STREAM_ABORTING, /* only in a page fill */
};

/* What a stream is kept for. */
enum gb_origin_stream_use {
    GB_ORIGIN_STREAM_TO_STORE,
    GB_ORIGIN_STREAM_TO_RELAY, /* only slow followers need it; new bytes go to the spool */
    GB_ORIGIN_STREAM_TO_DRAIN, /* the same, but the spool takes no more before the next read */
};

struct gb_origin_stream {
    struct gb_stream backend;
    enum gb_origin_stream_use use;
    uint64_t relay_from; /* the length that a relay may reach while its slowest follower is at 0 */
    unsigned slowdown;   /* the bytes that this follower reads for each further byte */
    enum gb_origin_stream_state state;
    enum gb_origin_stream_state previous; /* the last read or write; they alternate */
    struct gb_origin_backlog *backlog;    /* the buffer of the pending read; NULL: none */
    struct gb_deadline deadline;          /* limits the wait for the stream to open */
    struct gb_retry retry;                /* waits for the memory of a backlog */
};

/* Opens the stream that stream.backend describes. `on_timeout` runs after GB_ORIGIN_OPEN_MS. */
void gb_origin_stream_open(struct gb_origin_fill *fill, void (*on_timeout)(struct gb_deadline *));
/* Writes the window's unwritten bytes, up to `max_bytes` or the end of the ring. The stream is
 * idle. */
void gb_origin_stream_write(struct gb_origin_fill *fill, uint64_t max_bytes);
/* Records the result of a call. Returns true if that has ended the stream, as a commit or a failed
 * open does. After any other error, and if it stays after a refused commit, the caller must abort
 * it. */
bool gb_origin_stream_end_call(struct gb_origin_fill *fill);
/* Records that an aborted stream no longer uses the window, and wakes the fill. */
void gb_origin_stream_release(struct gb_origin_fill *fill);

#endif
