/*
 * Ballast: long keys that keep the memory of a fixture's store full, while a test works on keys of
 * its own. Every fourth has a TTL.
 */
#ifndef GB_TESTS_BALLAST_H
#define GB_TESTS_BALLAST_H

#include "base/rng.h"
#include "lib/fixture.h"

struct gb_ballast {
    struct goblin *store;
    bool is_cache;
    int64_t expires_ms;
    uint64_t filled;       /* keys below this number were stored by the last fill */
    _Atomic uint64_t next; /* the number of the next new key */
};

/* Puts keys until a store refuses one or a cache evicts. Call it after each open and clear. */
void gb_ballast_fill(struct gb_ballast *ballast, const struct gb_fixture *fixture);

/* These return NULL, or the promise that the store has broken. Threads: any. */

/* Overwrites, touches or adds a key. */
const char *gb_ballast_step(struct gb_ballast *ballast, struct gb_rng *rng);
/* Takes a reader and a loan for a moment. */
const char *gb_ballast_take_memory(const struct gb_ballast *ballast);

#endif
