/*
 * Tracks the earliest expiry in each *region* of an index, so that the search for expired objects
 * (gc/expire.h) visits only the regions that can have any.
 *
 * The index decides how its keys are divided into regions, which hold some dozens of keys each.
 * Writers *note* every expiry for the key's region, and a region is *due* once its earliest noted
 * time has passed. The search takes a due region, removes its expired objects, and notes the
 * expiries of the others again.
 *
 * A region's time may be too early, because nothing is noted when an object is removed or gets a
 * later expiry. It is never too late.
 *
 * Threads: any, without locks, but only one at a time may call gb_earliest_take_due.
 */
#ifndef GB_ENGINE_EARLIEST_H
#define GB_ENGINE_EARLIEST_H

#include <stdatomic.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "base/rng.h"

/* There is one region for this much of a store's memory. */
#define GB_EARLIEST_REGION_BYTES 4096u

struct gb_earliest {
    _Atomic int64_t *nodes; /* a tree; see earliest.c */
    uint32_t inner;         /* the number of inner nodes, which precede the regions */
    uint32_t regions;
    struct gb_rng rng; /* for gb_earliest_take_due */
};

/* A request to an index to visit one region, and to pass the keys that have expired at `now_ms` to
 * `found`. That callback runs under the index's locks, so it should only copy. */
struct gb_region_visit {
    uint32_t region;
    int64_t now_ms;
    void (*found)(void *arg, struct goblin_slice key);
    void *arg;
    uint32_t seen; /* result: the number of keys that were examined */
};

/* Returns 0 or -ENOMEM. gb_earliest_fini is harmless on a zeroed struct. */
int gb_earliest_init(struct gb_earliest *earliest, uint64_t memory_bytes);
void gb_earliest_fini(struct gb_earliest *earliest);
uint64_t gb_earliest_bytes(const struct gb_earliest *earliest);
/* Returns what gb_earliest_bytes would, after gb_earliest_init with `memory_bytes`. */
uint64_t gb_earliest_bytes_for(uint64_t memory_bytes);

/* Notes an object's expiry; 0 means none, and is ignored. Call it only after the object is in the
 * index. If gb_earliest_take_due clears the region's time concurrently, then either the visit that
 * follows finds the object, or this note comes after the clearing and stays. */
void gb_earliest_note(struct gb_earliest *earliest, uint32_t region, int64_t expires_ms);

/* Returns whether any region may be due. Not reliable during gb_earliest_take_due. */
bool gb_earliest_is_due(const struct gb_earliest *earliest, int64_t now_ms);

/* Chooses one of the due regions at random and clears its time. The caller must note the objects
 * that remain there. Returns false if no region is due. */
bool gb_earliest_take_due(struct gb_earliest *earliest, int64_t now_ms, uint32_t *region);

#endif
