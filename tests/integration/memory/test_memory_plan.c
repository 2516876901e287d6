/*
 * Checks the predictions of the memory plan against real stores with little memory.
 *
 * The memory plan (engine/core/memory/memory_plan.h) computes how a store divides its memory. From
 * it come the *capacity*, which is the number of objects that goblin_capacity predicts, and the
 * *advice*, which is the memory limit that an open with too little memory recommends.
 * test_memory_plan_grid.c covers more memory sizes, lane counts and workloads.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "engine/core/store.h"
#include "lib/filling.h"

static void stores__fill_to_their_capacity_and_open_as_advised(void **state)
{
    const struct gb_filling_layout layout = {12 * GB_MIB, 4};
    gb_filling_check_grid(*state, &layout, 1, &gb_filling_usual);
}

/* Each bit of `bits` switches one option that affects the size of the store's fixed tables. */
static void open__charges_the_tables_of_the_plan(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_options *options = &fixture->options;
    options->mode = GOBLIN_MODE_CACHE;
    options->catch_sigbus = true;
    for (unsigned bits = 0; bits < 64; bits++) {
        options->index = (bits & 1) != 0 ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED;
        options->memory_bytes = (bits & 2) != 0 ? 300 * GB_MIB : 16 * GB_MIB;
        options->admit = (bits & 4) != 0 ? GOBLIN_ADMIT_SECOND : GOBLIN_ADMIT_ALL;
        options->lose_writes_on_kill = (bits & 8) == 0;
        options->defer_listing = (bits & 16) != 0;
        options->maintenance = (bits & 32) != 0;
        gb_fixture_open(fixture);
        const struct gb_budget *budget = &fixture->store->budget;
        uint64_t tables = budget->reserved.other - budget->plan.reserves.other;
        assert_in_range(tables, budget->plan.tables_bytes - 4 * GB_KIB,
                        budget->plan.tables_bytes + 4 * GB_KIB);
        gb_fixture_close(fixture);
    }
}

/* A `total_memory` callback, as of a program that needs 1 GiB besides the store. It notes the
 * store's own advice in *arg. */
static uint64_t add_a_gigabyte(void *arg, uint64_t store_bytes)
{
    *(uint64_t *)arg = store_bytes;
    return store_bytes + GB_GIB;
}

static void advice__for_the_tables_suffices_and_is_converted(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_options *options = &fixture->options;
    struct goblin_error error;
    uint64_t advice = 0;
    options->size_bytes = 64 * GB_GIB;
    options->segment_bytes = GB_MIB;
    options->lanes = 0;
    options->memory_bytes = 8 * GB_MIB;
    options->total_memory = add_a_gigabyte;
    options->total_memory_arg = &advice;
    assert_int_equal(gb_fixture_try_open(fixture, &error), GOBLIN_EOPTION);
    char expected[64];
    (void)snprintf(expected, sizeof(expected), "limit to %uM,", (unsigned)(advice / GB_MIB + 1024));
    assert_non_null(strstr(error.text, expected));
    options->memory_bytes = advice;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_put(fixture, 0, 1, 1), GOBLIN_OK);
}

static void capacity__refuses_impossible_keys(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    uint64_t objects = 0;
    struct goblin_workload workload = {.key_bytes = 0};
    assert_int_equal(goblin_capacity(fixture->store, &workload, &objects), GOBLIN_EKEY);
    workload.key_bytes = GOBLIN_KEY_MAX + 1;
    assert_int_equal(goblin_capacity(fixture->store, &workload, &objects), GOBLIN_EKEY);
    workload.key_bytes = workload.shared_key_bytes = 8;
    assert_int_equal(goblin_capacity(fixture->store, &workload, &objects), -EINVAL);
    workload = (struct goblin_workload){.key_bytes = 8, .readers = UINT32_MAX};
    assert_int_equal(goblin_capacity(fixture->store, &workload, &objects), GOBLIN_OK);
    assert_int_equal(objects, 0);
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(stores__fill_to_their_capacity_and_open_as_advised),
        TEST(open__charges_the_tables_of_the_plan),
        TEST(advice__for_the_tables_suffices_and_is_converted),
        TEST(capacity__refuses_impossible_keys),
    };
    return gb_fixture_run("memory_plan", tests);
}
