/* The seed of a randomized test. It is fixed, so that a run can be repeated; `make soak` draws a
 * fresh one and passes it in GOBLIN_SEED. */
#ifndef GB_TESTS_SEED_H
#define GB_TESTS_SEED_H

#include <stdint.h>

/* Returns GOBLIN_SEED, or 1 if it is not set, and prints the value to stderr. Exits if GOBLIN_SEED
 * is not a number. */
uint64_t gb_seed_get(void);

#endif
