/* Fills the memory of real stores with keys, and compares the result with their memory plans. */
#ifndef GB_TESTS_FILLING_H
#define GB_TESTS_FILLING_H

#include <goblin/capacity.h>

#include "lib/fixture.h"

struct gb_filling_layout {
    uint64_t memory_bytes;
    unsigned lanes;
};

/* The objects for which a server logs its capacity. */
extern const struct goblin_workload gb_filling_usual;

/* Fills a store for each layout, mode and index, with and without the options of a server. Asserts
 * that each holds its capacity within 5 %. In store mode, it then opens the store with too little
 * memory, and asserts that the advised amount takes a new key. A workload must share at least two
 * bytes of its keys, and leave at least eight. */
void gb_filling_check_grid(struct gb_fixture *fixture, const struct gb_filling_layout *layouts,
                           size_t count, const struct goblin_workload *workload);

#endif
