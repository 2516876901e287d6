/*
 * The memory of a fill's window: a ring buffer of the latest bytes of the body.
 *
 * The reservation of a transfer covers a window of GB_ORIGIN_WINDOW_MIN. A larger one comes from
 * spare memory. Each loop keeps the freed windows of a page's size, because a new one is a new
 * mapping, whose page faults cost more than the bytes that pass through it. A kept window stays
 * charged. It is freed if no fill has needed it for a period, and none is kept while memory is
 * awaited.
 *
 * Threads: the fill's home loop, unless a function takes the caller's loop.
 */
#ifndef GB_SERVER_ORIGIN_WINDOW_H
#define GB_SERVER_ORIGIN_WINDOW_H

#include "server/origin/origin_queue.h"

#define GB_ORIGIN_WINDOW_BYTES 262144u /* the usual size, unless the body is shorter */
#define GB_ORIGIN_WINDOW_MIN   16384u  /* the largest chunk from libcurl */
#define GB_ORIGIN_WINDOWS_MAX  32u

struct gb_origin_fill;

/* Where the body goes, and therefore who frees space in the window. */
enum gb_origin_mode {
    GB_ORIGIN_MODE_PASS,   /* not stored: the slowest follower frees space */
    GB_ORIGIN_MODE_BUFFER, /* no space is freed: a body that fits is stored by one put */
    GB_ORIGIN_MODE_STREAM, /* streamed: each write to the store frees space */
    GB_ORIGIN_MODE_PAGES,  /* a page fill: see origin_page_fill.c */
};

/* Whether followers that have fallen behind will find the body in the store. */
enum gb_origin_store_result {
    GB_ORIGIN_STORE_PENDING,
    GB_ORIGIN_STORE_DONE,
    GB_ORIGIN_STORE_NEVER,
};

enum gb_origin_flow {
    GB_ORIGIN_FLOW_RUNNING,
    GB_ORIGIN_FLOW_PAUSED, /* the window is full */
    GB_ORIGIN_FLOW_COMPLETE,
};

/* A ring buffer of the latest body bytes. Guarded by the fill's lock; the home loop writes it. */
struct gb_origin_window {
    unsigned char *bytes;
    size_t size;
    size_t charge;     /* what it takes from the spare memory */
    uint64_t start;    /* no earlier byte is in this buffer */
    uint64_t received; /* body bytes so far; byte N is at N % size */
    uint64_t stored;   /* how many of them have been written to the stream */
    size_t writing;    /* bytes after `stored` that a pending write is using */
    enum gb_origin_mode mode;
    enum gb_origin_flow flow;
    enum gb_origin_store_result result;
    bool is_nearly_too_long; /* the body has no stated length, and may soon outgrow the store */
    int error;               /* why the body ended early; 0: it did not */
};

/* The kept windows of a loop, as a stack. */
struct gb_origin_windows {
    struct gb_origin_share *share;
    struct gb_loop *loop;
    size_t size;
    unsigned char *kept[GB_ORIGIN_WINDOWS_MAX];
    unsigned count;
    unsigned unneeded; /* the lowest `count` in this period */
    struct gb_deadline period;
};

void gb_origin_windows_init(struct gb_origin_windows *windows, struct gb_origin_share *share,
                            struct gb_loop *loop, size_t size);
/* Frees the kept windows, and keeps no more. */
void gb_origin_windows_fini(struct gb_origin_windows *windows);

/* Gives the fill a window for a body of `length` bytes, and a small one if memory is short. Returns
 * false if malloc fails. */
bool gb_origin_window_create(struct gb_origin_fill *fill, uint64_t length);
/* Replaces the window, if any, by an empty one of `size`. Returns false, with nothing changed, if
 * the memory is not available. */
bool gb_origin_window_replace(struct gb_origin_fill *fill, size_t size);
/* Frees the window, if any. Followers then find all bytes behind it. */
void gb_origin_window_free(struct gb_origin_fill *fill, struct gb_loop *loop);

/* Returns the position of the oldest byte that is still in the window. */
uint64_t gb_origin_window_start(const struct gb_origin_window *window);
/* Appends bytes for which there is space, and wakes the followers. The caller holds the fill's
 * lock. */
void gb_origin_window_append_locked(struct gb_origin_fill *fill, const char *bytes, size_t len);

#endif
