/*
 * Keys that recently expired or were cleared, so that a miss can be counted by its cause after the
 * object has left the index. A small table of hashes, in which newer ones displace older ones.
 *
 * Threads: any. Accesses are relaxed; a race costs at most a count.
 */
#ifndef GB_ENGINE_DEPARTED_H
#define GB_ENGINE_DEPARTED_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define GB_DEPARTED_SETS 1024u
#define GB_DEPARTED_WAYS 8u

enum gb_departure {
    GB_DEPARTURE_NONE,
    GB_DEPARTURE_EXPIRED,
    GB_DEPARTURE_CLEARED,
    GB_DEPARTURE_COUNTED, /* a miss has been put down to it already */
};

struct gb_departed {
    _Atomic bool used;
    /* 30 bits of the hash, then an enum gb_departure; 0: empty. */
    _Atomic uint32_t slots[GB_DEPARTED_SETS][GB_DEPARTED_WAYS];
};

/* Does nothing if the key is noted already. */
void gb_departed_note(struct gb_departed *departed, uint64_t hash, enum gb_departure why);

/* The key has a value again. */
void gb_departed_forget(struct gb_departed *departed, uint64_t hash);

/* The cause of a miss, told once. `expired`: the index still has the object, and it has expired. */
enum gb_departure gb_departed_ask(struct gb_departed *departed, uint64_t hash, bool expired);

#endif
