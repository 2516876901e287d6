/* A fixed slice of the cluster simulator, and proof that its checks can fail. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "clustersim/clustersim.h"
#include "clustersim/history.h"
#include "clustersim/world.h"
#include "lib/seed.h"

#define SEEDS      60u
#define SEEDS_MOST 400u /* while a rare kind of event has not occurred */

static bool has_seen_everything(const struct clustersim_result *result)
{
    bool seen = true;
#define CLUSTERSIM_X(name) seen = seen && result->name > 0;
    CLUSTERSIM_COUNTS(CLUSTERSIM_X)
#undef CLUSTERSIM_X
    return seen;
}

static void cluster__keeps_its_promises_through_faults(void **state)
{
    (void)state;
    struct clustersim_options options = {.seed = gb_seed_get()};
    struct clustersim_result result = {.why = ""};
    for (unsigned i = 0; i < SEEDS || (i < SEEDS_MOST && !has_seen_everything(&result));
         i++, options.seed++) {
        if (!clustersim_run(&options, &result)) {
            fail_msg("seed %llu: %s", (unsigned long long)options.seed, result.why);
        }
    }
#define CLUSTERSIM_X(name) assert_true(result.name > 0);
    CLUSTERSIM_COUNTS(CLUSTERSIM_X)
#undef CLUSTERSIM_X
}

static void run_for(struct world *world, unsigned ms, bool with_clients)
{
    for (unsigned i = 0; i < ms; i++) {
        world_step(world);
        for (unsigned c = 0; with_clients && c < WORLD_CLIENTS; c++) {
            client_step(world, &world->clients[c]);
        }
    }
}

/* Of the two voters left, one has restarted and the other is behind its journal. */
static void majority__recovers_when_its_first_commit_needs_a_copy(void **state)
{
    (void)state;
    const struct clustersim_options options = {.seed = 1};
    struct clustersim_result result = {.why = ""};
    struct world *world = world_create(&options, &result, 3);
    struct machine *machines = world->machines;
    world->node.journal_entries = 16;
    machine_start(&machines[0]);
    machine_start(&machines[1]);
    run_for(world, 10 * WORLD_ELECTION_MS, true);
    assert_true(machines[0].node->journal.first > 2);
    machine_crash(&machines[0], true);
    machine_crash(&machines[1], true);
    machine_start(&machines[0]);
    machine_start(&machines[2]);
    run_for(world, 40 * WORLD_ELECTION_MS, false);
    assert_true(machines[0].node->ready && machines[2].node->ready);
    assert_string_equal(result.why, "");
    world_destroy(world);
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
    /* In some runs another check finds the error first. */
    for (; options.seed <= SEEDS && strstr(result.why, "not linearizable") == NULL;
         options.seed++) {
        result = (struct clustersim_result){.why = ""};
        (void)clustersim_run(&options, &result);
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
        cmocka_unit_test(majority__recovers_when_its_first_commit_needs_a_copy),
        cmocka_unit_test(seed__gives_the_same_run_twice),
        cmocka_unit_test(checker__finds_planted_errors),
        cmocka_unit_test(checker__lets_an_unknown_write_happen_once_or_never),
    };
    return cmocka_run_group_tests_name("cluster simulator", tests, NULL, NULL);
}
