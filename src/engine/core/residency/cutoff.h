/*
 * Chooses many objects to evict at once, for an open with less memory or a resize to less space.
 *
 * Problem: A running cache keeps an object that has been read for further rounds through the log
 * (gc/reinsertion.c). An open and a resize cannot go through the log several times, and do not meet
 * the objects in the order of their age. Evicting by age alone would drop exactly the old and
 * popular objects, such as a shop's tags.
 *
 * Method: Each round that an object has earned divides its age by four, and the oldest objects by
 * that measure go. A *cutoff* has the resulting limit on the sequence for each number of rounds.
 * Ages are ranks in a sample of the objects, because sequences jump at every open. For example, if
 * the unread objects keep only their newest tenth, those that were read once keep four tenths, and
 * all others stay.
 *
 * Invariants: The limits never fall. The newest objects are the last to go, read or not.
 */
#ifndef GB_ENGINE_CUTOFF_H
#define GB_ENGINE_CUTOFF_H

#include <stdbool.h>
#include <stdint.h>

#define GB_REINSERTIONS_MAX 4u /* that the highest access count earns */

struct goblin;
struct gb_cutoff_histogram;
struct gb_item;

/* All zero evicts nothing. */
struct gb_cutoff {
    uint64_t
        sequences[GB_REINSERTIONS_MAX + 1]; /* the highest one to evict, by the object's rounds */
};

struct gb_cutoff_rank {
    uint64_t weight; /* what the object's eviction gains; 0: it may not be evicted */
    unsigned reinsertions;
};

typedef struct gb_cutoff_rank (*gb_cutoff_rank_fn)(const struct goblin *store,
                                                   const struct gb_item *item);

/* Adds the weights that a rank cannot know, because they need a lookup of another key. */
typedef void (*gb_cutoff_extras_fn)(struct gb_cutoff_histogram *histogram, struct goblin *store,
                                    gb_cutoff_rank_fn rank);

/* Counts a weight that is gained by evicting the object with that sequence. */
void gb_cutoff_add(struct gb_cutoff_histogram *histogram, uint64_t sequence,
                   struct gb_cutoff_rank rank);

/* Raises the cutoff until it covers objects of at least the `wanted` weight. Returns the weight of
 * all objects; if that is less, it covers them all. Walks the catalog, and removes nothing.
 * `add_extras` may be NULL. */
uint64_t gb_cutoff_raise(struct gb_cutoff *cutoff, struct goblin *store, gb_cutoff_rank_fn rank,
                         gb_cutoff_extras_fn add_extras, uint64_t wanted);

static inline bool gb_cutoff_covers(const struct gb_cutoff *cutoff, uint64_t sequence,
                                    unsigned reinsertions)
{
    return sequence <= cutoff->sequences[reinsertions];
}

#endif
