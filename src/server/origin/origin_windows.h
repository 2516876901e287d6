/*
 * Keeps the windows of finished fills for the next ones. A new window is a new mapping, and its
 * page faults cost more than the bytes that pass through it.
 *
 * A kept window stays charged to the network budget. It is freed if no fill has needed it for a
 * period, and none is kept while a client waits for memory.
 *
 * Threads: the loop's own thread.
 */
#ifndef GB_SERVER_ORIGIN_WINDOWS_H
#define GB_SERVER_ORIGIN_WINDOWS_H

#include "server/loop/loop.h"

#define GB_ORIGIN_WINDOWS_MAX       32u
#define GB_ORIGIN_WINDOWS_PERIOD_MS 100

/* The kept windows of one size, as a stack. */
struct gb_origin_windows {
    struct gb_loop *loop;
    size_t size;
    unsigned char *kept[GB_ORIGIN_WINDOWS_MAX];
    unsigned count;
    unsigned unneeded; /* the lowest `count` in this period */
    struct gb_deadline period;
};

void gb_origin_windows_init(struct gb_origin_windows *windows, struct gb_loop *loop, size_t size);
/* Frees the kept windows, and keeps no more. */
void gb_origin_windows_fini(struct gb_origin_windows *windows);

/* Returns a kept window of `size` bytes together with its charge, or NULL. */
unsigned char *gb_origin_windows_take(struct gb_origin_windows *windows, size_t size);
/* Keeps a window from malloc together with its charge. Returns false if the caller must free it. */
bool gb_origin_windows_keep(struct gb_origin_windows *windows, unsigned char *window, size_t size);

#endif
