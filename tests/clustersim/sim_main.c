/* goblin-cluster-sim SEED: one run, traced. goblin-cluster-sim FIRST COUNT: many. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "clustersim/clustersim.h"

int main(int argc, char **argv)
{
    if (argc != 2 && argc != 3) {
        (void)fputs("usage: goblin-cluster-sim SEED [COUNT]\n", stderr);
        return 2;
    }
    struct clustersim_options options = {.seed = strtoull(argv[1], NULL, 0), .trace = argc == 2};
    struct clustersim_result result = {.why = ""};
    uint64_t count = argc == 3 ? strtoull(argv[2], NULL, 0) : 1;
    uint64_t failed = 0;
    for (uint64_t i = 0; i < count; i++, options.seed++) {
        if (!clustersim_run(&options, &result)) {
            (void)printf("seed %" PRIu64 ": %s\n", options.seed, result.why);
            (void)fflush(stdout);
            failed++;
        }
    }
#define CLUSTERSIM_X(name) (void)printf("%s %" PRIu64 ", ", #name, result.name);
    CLUSTERSIM_COUNTS(CLUSTERSIM_X)
#undef CLUSTERSIM_X
    (void)printf("%" PRIu64 " of %" PRIu64 " seeds failed\n", failed, count);
    return failed == 0 && count > 0 ? 0 : 1;
}
