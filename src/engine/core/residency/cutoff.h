/*
 * Chooses many objects to evict at once, when a store is opened with less memory or resized to less
 * space.
 *
 * Problem: A running cache evicts objects in the order in which they were written, but *reinserts*
 * an object that has been read: it writes the object to the log again, up to four times for the
 * most popular (gc/reinsertion.c). An open and a resize cannot go through the log several times,
 * and do not meet the objects in the order of their age. Evicting by age alone would drop exactly
 * the old and popular objects, such as a shop's tags.
 *
 * Method: Each reinsertion that an object has earned divides its age by four, and the oldest
 * objects by that measure are evicted. Every object has the *sequence* number of its last write, so
 * the result, the *cutoff*, is one limit on the sequence for each number of reinsertions. Ages are
 * ranks in a sample of the objects, because sequence numbers jump at every open.
 *
 * For example, if only the newest tenth of the unread objects is kept, then four tenths of those
 * that were read once are kept, and all others stay.
 *
 * Invariants: The limits never fall. The newest objects are the last to be evicted, read or not.
 */
#ifndef GB_ENGINE_CUTOFF_H
#define GB_ENGINE_CUTOFF_H

#include <stdint.h>

#define GB_REINSERTIONS_MAX 4u /* the number that the highest access count earns */

struct goblin;
struct gb_cutoff_histogram;
struct gb_item;

/* A zeroed cutoff evicts nothing. */
struct gb_cutoff {
    /* The highest sequence to evict, indexed by the reinsertions that the object has earned. */
    uint64_t sequences[GB_REINSERTIONS_MAX + 1];
};

/* The caller's assessment of one object. */
struct gb_cutoff_rank {
    uint64_t weight; /* the gain from evicting it, in the caller's unit; 0: it may not be evicted */
    unsigned reinsertions; /* that it has earned */
};

typedef struct gb_cutoff_rank (*gb_cutoff_rank_fn)(const struct goblin *store,
                                                   const struct gb_item *item);

/* Calls gb_cutoff_add for the weights that a gb_cutoff_rank_fn cannot know, because they need a
 * lookup of another key. The hidden parts of a large value are an example: they are evicted with
 * their owner. It is called twice for one cutoff. */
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

/* Returns whether an object with this sequence and these reinsertions is to be evicted. */
static inline bool gb_cutoff_covers(const struct gb_cutoff *cutoff, uint64_t sequence,
                                    unsigned reinsertions)
{
    return sequence <= cutoff->sequences[reinsertions];
}

#endif
