/*
 * Computes how many requests each object gets, and the order of the requests.
 *
 * The counts are exact, not drawn at random: each rank's share is rounded so that the total is
 * preserved. Only the order is random. A small corpus therefore has the same distribution as a
 * large one.
 */
#ifndef GB_BENCH_POPULARITY_H
#define GB_BENCH_POPULARITY_H

#include <stdint.h>

#include "base/rng.h"
#include "bench/workload/corpus.h"

/* Divides `total` requests among `ranks` objects in proportion to (rank + 1)^-exponent, and stores
 * the results in counts[rank]. */
void gb_popularity_zipf(uint64_t ranks, double exponent, uint64_t total, uint32_t *counts);

void gb_popularity_shuffle(struct gb_rng *rng, uint32_t *items, uint64_t count);

/* Builds a shuffled schedule with counts[object] requests for each object, using options->shifts,
 * scan_share and seed. A shift redistributes the counts among objects of similar size, so that
 * other objects become popular while the returned bytes stay about the same. Scan requests replace
 * ordinary ones, so they do not lengthen the schedule. Errors: -ENOMEM. */
[[nodiscard]] int gb_popularity_schedule(const struct gb_corpus *corpus, const uint32_t *counts,
                                         const struct gb_corpus_options *options,
                                         struct gb_schedule *out);

/* Builds a schedule that reads every object once, in random order. Errors: -ENOMEM. */
[[nodiscard]] int gb_popularity_each_once(const struct gb_corpus *corpus, uint64_t seed,
                                          struct gb_schedule *out);

#endif
