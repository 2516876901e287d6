/*
 * Remembers keys that recently expired or were cleared or deleted, so that a miss can be counted by
 * its cause after the object has left the index. The table is a small set-associative cache of key
 * hashes, in which new entries displace old ones.
 *
 * Threads: any. Accesses are relaxed; a race can at worst miscount a miss.
 */
#ifndef GB_ENGINE_MISS_CAUSES_H
#define GB_ENGINE_MISS_CAUSES_H

#include <stdatomic.h>
#include <stdint.h>

#define GB_MISS_CAUSES_SETS 1024u
#define GB_MISS_CAUSES_WAYS 8u

enum gb_miss_cause {
    GB_MISS_CAUSE_NONE,
    GB_MISS_CAUSE_EXPIRED,
    GB_MISS_CAUSE_CLEARED,
    GB_MISS_CAUSE_DELETED,
    GB_MISS_CAUSES,
};

struct gb_miss_causes {
    /* Set by the first entry. Until then, lookups skip the table. */
    _Atomic bool used;
    /* The upper 29 bits of the hash, a bit that the first miss sets, and an enum gb_miss_cause in
     * two bits; 0: empty. */
    _Atomic uint32_t slots[GB_MISS_CAUSES_SETS][GB_MISS_CAUSES_WAYS];
    _Atomic uint64_t misses[GB_MISS_CAUSES]; /* that had a cause; the hit report takes them */
};

/* Records why the key left the index. Does nothing if the key already has an entry. */
void gb_miss_causes_record(struct gb_miss_causes *departed, uint64_t hash,
                           enum gb_miss_cause cause);

/* Removes the key's entry, because the key has a value again. */
void gb_miss_causes_forget(struct gb_miss_causes *departed, uint64_t hash);

struct gb_miss {
    enum gb_miss_cause cause;
    bool is_first; /* since the key left */
};

/* Counts a miss, and returns its cause. `expired` means that the index still has the object, but
 * the object has expired. */
struct gb_miss gb_miss_causes_take(struct gb_miss_causes *departed, uint64_t hash, bool expired);

#endif
