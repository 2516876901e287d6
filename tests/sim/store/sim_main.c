/* goblin-sim: simulated lives of a store, one per seed.
 *
 *   goblin-sim --seed S              one, traced step by step
 *   goblin-sim --seeds N [--first S] N of them; S is drawn and printed if not given
 *
 * High bits of a seed select batches, the packed index and a full store (simrun.h). Of the seeds
 * after a drawn one, half have each of those bits, and an eighth have frequent clears.
 */
#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "base/rng.h"
#include "sim/store/simrun.h"

#define NS_PER_READING 1000

/* What the store takes from the system. It starts anew with each seed, so that a failure in a long
 * run can be repeated alone, however loaded the machine was. */
static struct environment {
    uint64_t entropy;
    int64_t now_ns;
} environment;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): libc's are reserved */
ssize_t getrandom(void *buffer, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < len; i++) {
        ((unsigned char *)buffer)[i] = (unsigned char)gb_rng_split(&environment.entropy);
    }
    return (ssize_t)len;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): libc's are reserved */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    (void)clock;
    environment.now_ns += NS_PER_READING;
    now->tv_sec = environment.now_ns / 1000000000;
    now->tv_nsec = environment.now_ns % 1000000000;
    return 0;
}

static char abort_line[48];

/* A failed assertion ends a long run, which must still say where. */
static void report_abort(int number)
{
    (void)number;
    ssize_t written = write(STDERR_FILENO, abort_line, strlen(abort_line));
    (void)written;
}

static bool run_seed(uint64_t seed, bool trace, struct simrun_result *result)
{
    environment = (struct environment){.entropy = seed, .now_ns = INT64_C(1000000000000)};
    (void)snprintf(abort_line, sizeof(abort_line), "seed %" PRIu64 ": aborted\n", seed);
    return simrun(seed, trace, result);
}

static const struct option long_options[] = {
    {"seed", required_argument, NULL, 's'},
    {"seeds", required_argument, NULL, 'n'},
    {"first", required_argument, NULL, 'f'},
    {NULL, 0, NULL, 0},
};

static int usage(void)
{
    (void)fputs("usage: goblin-sim --seed S | --seeds N [--first S]\n", stderr);
    return 2;
}

static bool parse(const char *text, uint64_t *value)
{
    char *end = NULL;
    errno = 0;
    *value = strtoull(text, &end, 0);
    return errno == 0 && end != text && *end == '\0';
}

static void add(struct simrun_result *sum, const struct simrun_result *one)
{
    sum->operations += one->operations;
    sum->operations_full += one->operations_full;
    sum->kills_in_calls += one->kills_in_calls;
    sum->servers += one->servers;
    sum->group_clears += one->group_clears;
    sum->reads_of_old_values += one->reads_of_old_values;
    sum->failed_saves += one->failed_saves;
    sum->crashes += one->crashes;
    sum->power_cuts += one->power_cuts;
    sum->clean_closes += one->clean_closes;
    sum->reclaimed += one->reclaimed;
    sum->evicted += one->evicted;
    sum->refused += one->refused;
    sum->kept_in_ram += one->kept_in_ram;
    sum->written_later += one->written_later;
    sum->headers += one->headers;
    sum->segments_lost += one->segments_lost;
    sum->outages += one->outages;
    sum->recoveries += one->recoveries;
    sum->failed_opens += one->failed_opens;
    sum->damaged += one->damaged;
    sum->rescued += one->rescued;
    sum->returned += one->returned;
    sum->times_full += one->times_full;
    sum->batches += one->batches;
    sum->batches_nowait += one->batches_nowait;
    sum->batches_whole += one->batches_whole;
    sum->batches_gone += one->batches_gone;
}

/* `both`: half of them each with batches, with the packed index and with a full store. */
static int run_many(uint64_t first, uint64_t count, bool both)
{
    struct simrun_result sum = {0};
    uint64_t failures = 0;
    for (uint64_t i = 0; i < count; i++) {
        struct simrun_result one;
        uint64_t seed = (first + i) | (both && i % 2 == 1 ? SIMRUN_WITH_BATCHES : 0);
        seed |= both && i / 2 % 2 == 1 ? SIMRUN_PACKED : 0;
        seed |= both && i / 4 % 2 == 1 ? SIMRUN_FULL : 0;
        seed |= both && i / 8 % 8 == 7 ? SIMRUN_CLEARS : 0;
        seed |= both && i % 3 == 2 ? SIMRUN_ORDERED : 0;
        if (!run_seed(seed, false, &one)) {
            (void)printf("seed %" PRIu64 ": %s\n", seed, one.why);
            (void)fflush(stdout);
            failures++;
        }
        add(&sum, &one);
    }
    (void)printf("%u outages, %u opens failed by one, %u recoveries checked, %u values damaged\n",
                 sum.outages, sum.failed_opens, sum.recoveries, sum.damaged);
    (void)printf("%u seeds with a server's options, %u groups cleared, %u old values read through "
                 "pins, %u saves of changes failed\n",
                 sum.servers, sum.group_clears, sum.reads_of_old_values, sum.failed_saves);
    (void)printf("%" PRIu64 " operations on a full store, %u kills within a call, %" PRIu64
                 " batches without a wait\n",
                 sum.operations_full, sum.kills_in_calls, sum.batches_nowait);
    (void)printf("%" PRIu64 " seeds from %" PRIu64 ": %" PRIu64 " operations (%" PRIu64
                 " refused for lack of room), %u ends of life (%u clean), %u power cuts, %" PRIu64
                 " segments reclaimed, %" PRIu64 " objects evicted, %" PRIu64
                 " values kept in RAM alone and %" PRIu64
                 " written later, %u headers damaged and %u segments lost by it, %" PRIu64
                 " streams rescued, %" PRIu64
                 " retired drives used again, filled by others %u times, %" PRIu64
                 " batches, %" PRIu64 " of them found again and %" PRIu64 " gone; %" PRIu64
                 " seeds failed\n",
                 count, first, sum.operations, sum.refused, sum.crashes, sum.clean_closes,
                 sum.power_cuts, sum.reclaimed, sum.evicted, sum.kept_in_ram, sum.written_later,
                 sum.headers, sum.segments_lost, sum.rescued, sum.returned, sum.times_full,
                 sum.batches, sum.batches_whole, sum.batches_gone, failures);
    return failures == 0 ? 0 : 1;
}

int main(int argc, char **argv)
{
    uint64_t seed = 0;
    uint64_t count = 0;
    uint64_t first = 0;
    bool one = false;
    bool given = false;
    for (int option = 0; (option = getopt_long(argc, argv, "", long_options, NULL)) != -1;) {
        bool good = false;
        if (option == 's') {
            good = one = parse(optarg, &seed);
        } else if (option == 'n') {
            good = parse(optarg, &count);
        } else if (option == 'f') {
            good = given = parse(optarg, &first);
        }
        if (!good) {
            return usage();
        }
    }
    if (optind != argc || one == (count > 0)) {
        return usage();
    }
    (void)signal(SIGABRT, report_abort);
    if (one) {
        struct simrun_result result;
        bool good = run_seed(seed, true, &result);
        (void)printf("seed %" PRIu64 ": %s\n", seed, good ? "all promises kept" : result.why);
        return good ? 0 : 1;
    }
    if (!given) {
        uint32_t drawn = 0;
        (void)getentropy(&drawn, sizeof(drawn));
        first = drawn;
    }
    return run_many(first, count, !given);
}
