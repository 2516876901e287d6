/*
 * The main program of the Redis simulator, which tests the Redis server against a model under
 * random faults (sim.h). A seed decides everything that happens, so a seed that fails can be run
 * again with a trace.
 *
 *   goblin-redis-sim              runs a few seeds as a test; the variable GOBLIN_SEED selects them
 *   goblin-redis-sim SEED         runs one seed, and prints its trace
 *   goblin-redis-sim SEED COUNT   runs COUNT seeds, starting with SEED
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "lib/seed.h"
#include "sim/redis/sim.h"

/* The test always includes this seed. In it, a store with the packed index is full of keys and has
 * lent memory, and must still let a key get its first TTL. */
#define FIRST_TTL_SEED 1739289u

#define TEST_SEEDS 40u

/* These two replace the C library's functions, so that a seed always gives the same run. */

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): libc's are reserved */
ssize_t getrandom(void *buffer, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < len; i++) {
        ((unsigned char *)buffer)[i] = (unsigned char)gb_rng_split(&sim.entropy);
    }
    return (ssize_t)len;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): libc's are reserved */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    (void)clock;
    sim.monotonic_ns += sim.reading_ns;
    now->tv_sec = sim.monotonic_ns / 1000000000;
    now->tv_nsec = sim.monotonic_ns % 1000000000;
    return 0;
}

static char abort_line[48];

/* A failed assertion ends a long run, which must still name the seed. */
static void report_abort(int number)
{
    (void)number;
    const ssize_t written = write(STDERR_FILENO, abort_line, strlen(abort_line));
    (void)written;
}

static int run_seeds(uint64_t first, uint64_t count, bool is_traced)
{
    struct sim_totals totals = {};
    uint64_t failures = 0;
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    (void)signal(SIGABRT, report_abort);
    for (uint64_t seed = first; seed < first + count; seed++) {
        (void)snprintf(abort_line, sizeof(abort_line), "seed %" PRIu64 ": aborted\n", seed);
        if (!sim_run(seed, is_traced, &totals)) {
            (void)printf("seed %" PRIu64 ": %s\n", seed, sim.failure);
            failures++;
        }
    }
    (void)printf("%" PRIu64 " seeds from %" PRIu64 ": %" PRIu64 " transactions, %" PRIu64
                 " in pieces, %" PRIu64 " batches on the loop, %" PRIu64
                 " refused by a full store; %" PRIu64 " uploads, %" PRIu64
                 " tables checked, %" PRIu64 " errors of the disk, %" PRIu64 " crashes; %" PRIu64
                 " seeds failed\n",
                 count, first, totals.txns, totals.pieces, totals.loop_batches, totals.refusals,
                 totals.uploads, totals.tables, totals.disk_errors, totals.crashes, failures);
    return failures == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool parse(const char *text, uint64_t *value)
{
    char *end = NULL;
    *value = strtoull(text, &end, 10);
    return end != text && *end == '\0';
}

int main(int argc, char **argv)
{
    uint64_t first = 0;
    uint64_t count = 1;
    if (argc == 1) {
        const int known = run_seeds(FIRST_TTL_SEED, 1, false);
        const int fresh = run_seeds(gb_seed_get(), TEST_SEEDS, false);
        return known == EXIT_SUCCESS ? fresh : known;
    }
    if (argc > 3 || !parse(argv[1], &first) || (argc == 3 && !parse(argv[2], &count))) {
        (void)fputs("usage: goblin-redis-sim [SEED [COUNT]]\n", stderr);
        return 2;
    }
    return run_seeds(first, count, count == 1);
}
