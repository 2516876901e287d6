/*
 * Copies of hot objects in memory files, so that `sendfile` sends them without copying each time.
 *
 * A copy is never written again, because sockets refer to its pages after it has been sent. Its
 * bytes and descriptors come from what the limits can spare. See docs/adr/0035.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_HOT_H
#define GB_SERVER_HTTP_HOT_H

#include "server/loop/loop.h"

#define GB_HTTP_HOT_SLOTS       64u
#define GB_HTTP_HOT_HITS        8u /* within a period, for an object to get and keep a copy */
#define GB_HTTP_HOT_PERIOD_MS   1000
#define GB_HTTP_HOT_LEAST_BYTES (64u << 10) /* below, the extra system calls cost more */
#define GB_HTTP_HOT_MOST_BYTES  (8u << 20)  /* the loop serves nobody while it makes a copy */

struct gb_http_hot_value {
    struct goblin_slice key;
    uint64_t version;
    size_t size;
};

/* A candidate, or a value with its copy. */
struct gb_http_hot_slot {
    uint64_t version;
    size_t size;
    unsigned hits;
    unsigned users;     /* responses that are being sent from the copy */
    unsigned char *key; /* owned; NULL: there is no copy */
    size_t key_len;
    int fd;
};

struct gb_http_hot {
    struct gb_loop *loop;
    struct gb_deadline period;
    struct gb_http_hot_slot slots[GB_HTTP_HOT_SLOTS];
};

/* Counts a request that RAM could serve. Returns the slot of the value's copy, or NULL if the value
 * is to be sent from where it is. Not from a callback of the reader. */
struct gb_http_hot_slot *gb_http_hot_acquire(struct gb_http_hot *hot,
                                             const struct gb_http_hot_value *value);
/* The response is over. Sets *slot to NULL, which it may already be. */
void gb_http_hot_release(struct gb_http_hot_slot **slot);
/* Drops all copies, which no response may still use. */
void gb_http_hot_clear(struct gb_http_hot *hot);

#endif
