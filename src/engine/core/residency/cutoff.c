/*
 * Chooses the objects that a store evicts when it is opened with less memory or resized to less
 * space. Every object has the *sequence* number of its last write, and the oldest should go first.
 * But an object that has been read has earned up to four *reinsertions*, each of which makes it
 * count as four times younger. The result, the *cutoff*, is the highest sequence to evict for each
 * number of reinsertions. cutoff.h gives the reasons.
 *
 * Sorting all objects would need memory for each, so this uses a histogram:
 * - A sample of the objects' sequence numbers divides them into *classes* of age. The newest class
 *   has the age 1, the one before it 2, and so on.
 * - A walk over all objects adds up their *weights*, the gains from evicting them, by class and by
 *   number of reinsertions. The caller's function `rank` gives both numbers for an object. Its
 *   function `add_extras` adds weights that `rank` cannot know, such as those of the hidden parts
 *   of a large value.
 * - The cells of that table are taken, oldest first, until their weight is enough.
 *
 * For example, the unread objects of age 30 are evicted before those of age 100 with one
 * reinsertion, which count as 25.
 */
#include "engine/core/residency/cutoff.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/util/compare.h"

#define CLASSES_MAX (2 * GB_CATALOG_SAMPLES + 1) /* half of them for the extra weights */

/* The objects by class of age, oldest first. Each sampled sequence ends a class. */
struct gb_cutoff_histogram {
    const struct goblin *store;
    gb_cutoff_rank_fn rank;
    bool is_sampling; /* gb_cutoff_add only notes the end of a class, and counts no weight */
    unsigned count;
    uint64_t ends[CLASSES_MAX]; /* the highest sequence of each class */
    uint64_t weights[GB_REINSERTIONS_MAX + 1][CLASSES_MAX];
    uint64_t total;
};

/* Visits a sampled object, and ends a class at its sequence if it may be evicted. */
static void add_class(void *arg, const struct gb_item *item, double share)
{
    (void)share;
    struct gb_cutoff_histogram *histogram = arg;
    if (histogram->count < GB_CATALOG_SAMPLES &&
        histogram->rank(histogram->store, item).weight > 0) {
        histogram->ends[histogram->count++] = atomic_load(&item->sequence);
    }
}

/* Adds a weight to its class, which it finds by binary search. The last class takes all objects
 * that are newer than the sample. */
void gb_cutoff_add(struct gb_cutoff_histogram *histogram, uint64_t sequence,
                   struct gb_cutoff_rank rank)
{
    if (rank.weight == 0) {
        return;
    }
    if (histogram->is_sampling) {
        if (histogram->count < CLASSES_MAX - 1) {
            histogram->ends[histogram->count++] = sequence;
        }
        return;
    }
    unsigned low = 0;
    for (unsigned high = histogram->count - 1; low < high;) {
        const unsigned middle = low + (high - low) / 2;
        if (histogram->ends[middle] < sequence) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    GB_DEV_ASSERT(rank.reinsertions <= GB_REINSERTIONS_MAX);
    histogram->ends[low] = gb_max(histogram->ends[low], sequence);
    histogram->weights[rank.reinsertions][low] += rank.weight;
    histogram->total += rank.weight;
}

static void add_object(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct gb_cutoff_histogram *histogram = arg;
    gb_cutoff_add(histogram, atomic_load(&item->sequence), histogram->rank(histogram->store, item));
}

/* Returns the age of a class for objects with this many reinsertions. Instead of dividing by four
 * for each reinsertion, it multiplies by four for each that is missing, which keeps the age a whole
 * number. */
static uint64_t age_of(const struct gb_cutoff_histogram *histogram, unsigned reinsertions,
                       unsigned class)
{
    return (uint64_t)(histogram->count - class) << 2 * (GB_REINSERTIONS_MAX - reinsertions);
}

/* Raises the cutoff until it covers at least the `wanted` weight, or all objects. Returns the
 * weight of all objects. */
uint64_t gb_cutoff_raise(struct gb_cutoff *cutoff, struct goblin *store, gb_cutoff_rank_fn rank,
                         gb_cutoff_extras_fn add_extras, uint64_t wanted)
{
    struct gb_cutoff_histogram histogram = {.store = store, .rank = rank};
    gb_catalog_sample(store, add_class, &histogram);
    if (add_extras != NULL) {
        /* The sample may miss a few heavy objects, which would then all fall into one class. */
        histogram.is_sampling = true;
        add_extras(&histogram, store, rank);
        histogram.is_sampling = false;
    }
    qsort(histogram.ends, histogram.count, sizeof(histogram.ends[0]), gb_compare_u64);
    histogram.count++; /* the class of the objects that are newer than the sample */
    gb_catalog_walk(store, add_object, &histogram);
    if (add_extras != NULL) {
        add_extras(&histogram, store, rank);
    }

    /* Each number of reinsertions has its own list of classes. Merge those lists, oldest first. */
    unsigned next[GB_REINSERTIONS_MAX + 1] = {};
    for (uint64_t taken = 0; taken < gb_min(wanted, histogram.total);) {
        unsigned oldest = 0;
        for (unsigned reinsertions = 1; reinsertions <= GB_REINSERTIONS_MAX; reinsertions++) {
            if (age_of(&histogram, reinsertions, next[reinsertions]) >
                age_of(&histogram, oldest, next[oldest])) {
                oldest = reinsertions;
            }
        }
        GB_ASSERT(next[oldest] < histogram.count);
        taken += histogram.weights[oldest][next[oldest]];
        cutoff->sequences[oldest] = gb_max(cutoff->sequences[oldest], histogram.ends[next[oldest]]);
        next[oldest]++;
    }
    return histogram.total;
}
