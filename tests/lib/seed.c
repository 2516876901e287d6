/* The seed of a randomized test. */
#include "lib/seed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

uint64_t gb_seed_get(void)
{
    const char *given = getenv("GOBLIN_SEED");
    uint64_t seed = 1;
    if (given != NULL) {
        char *end = NULL;
        seed = strtoull(given, &end, 0);
        if (end == given || *end != '\0') {
            (void)fprintf(stderr, "GOBLIN_SEED=%s is not a number\n", given);
            exit(2);
        }
    }
    (void)fprintf(stderr, "GOBLIN_SEED=%" PRIu64 "\n", seed);
    return seed;
}
