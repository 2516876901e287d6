/*
 * Fills the memory of real stores with keys, to test the predictions of the memory plan.
 *
 * The memory plan (engine/core/memory/memory_plan.h) computes how a store divides its memory. From
 * it come the *capacity*, which is the number of objects that goblin_capacity predicts, and the
 * *advice*, which is the memory limit that an open with too little memory recommends. The callers
 * are the files test_memory_plan*.c.
 */
#ifndef GB_TESTS_FILLING_H
#define GB_TESTS_FILLING_H

#include <goblin/capacity.h>

#include "lib/fixture.h"

struct gb_filling_layout {
    uint64_t memory_bytes;
    unsigned lanes;
};

/* The workload (the sizes of keys and values) for which a server logs its capacity. */
extern const struct goblin_workload gb_filling_usual;

/* Fills a store for each layout and index, with and without the options of a server. Asserts
 * that the number of objects matches the capacity within 5 %. In store mode, it then opens the
 * store with too little memory, and asserts that with the advised amount it accepts a new key. The
 * keys of `workload` must have at least two shared bytes, and at least eight others. */
void gb_filling_check_mode(struct gb_fixture *fixture, const struct gb_filling_layout *layouts,
                           size_t count, const struct goblin_workload *workload,
                           enum goblin_mode mode);
/* The same in cache mode and in store mode. */
void gb_filling_check_grid(struct gb_fixture *fixture, const struct gb_filling_layout *layouts,
                           size_t count, const struct goblin_workload *workload);

#endif
