/*
 * Keeps copies of hot objects in memory files (memfd), so that sendfile can send them without
 * copying the bytes for each request. See docs/adr/0035.
 *
 * Threads: only the thread of the loop that owns the table.
 */
#ifndef GB_SERVER_HTTP_HOT_H
#define GB_SERVER_HTTP_HOT_H

#include "server/http/object/http_copies.h"
#include "server/loop/loop.h"

#define GB_HTTP_HOT_SLOTS     64u
#define GB_HTTP_HOT_HITS      8u /* requests per period to get and keep a copy */
#define GB_HTTP_HOT_PERIOD_MS 1000
#define GB_HTTP_HOT_MIN_BYTES (64u << 10) /* for less, the extra system calls cost more */
#define GB_HTTP_HOT_MAX_BYTES (8u << 20)  /* making a copy blocks the loop */

/* Identifies one value of a key. */
struct gb_http_hot_value {
    struct goblin_slice key;
    uint64_t version;
    size_t size;
};

/* A slot of the table. It counts the requests for one value: a candidate, or a value that has a
 * copy. */
struct gb_http_hot_slot {
    uint64_t version;
    size_t size;
    unsigned hits;
    unsigned users;     /* responses that are being sent from the copy */
    unsigned char *key; /* owned; NULL: a candidate, without a copy */
    size_t key_len;
    struct gb_http_copy copy;
};

/* The table of one loop. `period` fires at the end of each counting period. */
struct gb_http_hot {
    struct gb_loop *loop;
    struct gb_deadline period;
    struct gb_http_copies copies;
    struct gb_http_hot_slot slots[GB_HTTP_HOT_SLOTS];
};

/* Counts a request for a value that can be served from RAM, and copies the value if it has become
 * hot. Returns the slot of the copy, or NULL if the caller must send the value from the store. Do
 * not call from a callback of the reader. */
struct gb_http_hot_slot *gb_http_hot_acquire(struct gb_http_hot *hot,
                                             const struct gb_http_hot_value *value);
/* Releases a slot when its response has ended, and sets *slot to NULL. Does nothing if it is NULL
 * already. */
void gb_http_hot_release(struct gb_http_hot_slot **slot);
/* Drops all copies. No response may still be using one. */
void gb_http_hot_clear(struct gb_http_hot *hot);

#endif
