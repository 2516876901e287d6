/* A fixed slice of the cluster simulator, and proof that its checks can fail. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "clustersim/clustersim.h"
#include "clustersim/history.h"
#include "lib/seed.h"

#define SEEDS 60u

static void cluster__keeps_its_promises_through_faults(void **state)
{
    (void)state;
    struct clustersim_options options = {.seed = gb_seed_get()};
    struct clustersim_result result = {.why = ""};
    for (unsigned i = 0; i < SEEDS; i++, options.seed++) {
        if (!clustersim_run(&options, &result)) {
            fail_msg("seed %llu: %s", (unsigned long long)options.seed, result.why);
        }
    }
#define CLUSTERSIM_X(name) assert_true(result.name > 0);
    CLUSTERSIM_COUNTS(CLUSTERSIM_X)
#undef CLUSTERSIM_X
}

/* These shrink a cluster to one voter while its leader crashes. */
static void removal_of_a_voter__never_leaves_the_cluster_without_a_candidate(void **state)
{
    (void)state;
    static const uint64_t seeds[] = {1483, 1606, 2048};
    for (size_t i = 0; i < sizeof(seeds) / sizeof(seeds[0]); i++) {
        const struct clustersim_options options = {.seed = seeds[i]};
        struct clustersim_result result = {.why = ""};
        if (!clustersim_run(&options, &result)) {
            fail_msg("seed %llu: %s", (unsigned long long)options.seed, result.why);
        }
    }
}

static void seed__gives_the_same_run_twice(void **state)
{
    (void)state;
    const struct clustersim_options options = {.seed = 7};
    struct clustersim_result first = {.why = ""};
    struct clustersim_result second = {.why = ""};
    assert_true(clustersim_run(&options, &first));
    assert_true(clustersim_run(&options, &second));
    assert_memory_equal(&first, &second, sizeof(first));
}

static void expect_found(enum clustersim_plant plant)
{
    struct clustersim_options options = {.seed = 1, .plant = plant};
    struct clustersim_result result = {.why = ""};
    while (options.seed <= SEEDS && clustersim_run(&options, &result)) {
        options.seed++;
    }
    assert_non_null(strstr(result.why, "not linearizable"));
}

static void checker__finds_planted_errors(void **state)
{
    (void)state;
    expect_found(CLUSTERSIM_STALE_READ);
    expect_found(CLUSTERSIM_LOST_WRITE);
    expect_found(CLUSTERSIM_DOUBLE_APPLY);
}

static void checker__lets_an_unknown_write_happen_once_or_never(void **state)
{
    (void)state;
    struct history history = {
        .ops = {{HISTORY_WRITE, .written = 1, .began = 1, .ended = HISTORY_NEVER},
                {HISTORY_READ, .seen = 0, .began = 2, .ended = 3},
                {HISTORY_SWAP, .written = 2, .seen = 1, .began = 4, .ended = 5},
                {HISTORY_READ, .seen = 1, .began = 6, .ended = 7}},
        .count = 2,
    };
    assert_true(history_is_linearizable(&history));
    history.count = 3;
    assert_true(history_is_linearizable(&history));
    history.count = 4;
    assert_false(history_is_linearizable(&history));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cluster__keeps_its_promises_through_faults),
        cmocka_unit_test(removal_of_a_voter__never_leaves_the_cluster_without_a_candidate),
        cmocka_unit_test(seed__gives_the_same_run_twice),
        cmocka_unit_test(checker__finds_planted_errors),
        cmocka_unit_test(checker__lets_an_unknown_write_happen_once_or_never),
    };
    return cmocka_run_group_tests_name("cluster simulator", tests, NULL, NULL);
}
