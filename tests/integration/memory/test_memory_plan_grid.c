/*
 * Checks the predictions of the memory plan against real stores, for a grid of memory sizes,
 * numbers of lanes (parallel logs) and workloads.
 *
 * The memory plan (engine/core/memory/memory_plan.h) computes how a store divides its memory. From
 * it come the *capacity*, which is the number of objects that goblin_capacity predicts, and the
 * *advice*, which is the memory limit that an open with too little memory recommends. lib/filling.h
 * fills the stores and checks both figures. test_memory_plan_large.c has the largest layout.
 */
#include "base/macros.h"
#include "lib/filling.h"

static void every_layout__fills_to_its_capacity_and_opens_as_advised(void **state)
{
    const struct gb_filling_layout layouts[] = {
        {8 * GB_MIB, 1}, {16 * GB_MIB, 16}, {32 * GB_MIB, 1}, {32 * GB_MIB, 16}};
    gb_filling_check_grid(*state, layouts, GB_ARRAY_LEN(layouts), &gb_filling_usual);
}

static void every_workload__fills_to_its_capacity_and_opens_as_advised(void **state)
{
    const struct gb_filling_layout layout = {16 * GB_MIB, 2};
    const struct goblin_workload workloads[] = {
        {.key_bytes = 20, .shared_key_bytes = 10, .value_bytes = 300},
        {.key_bytes = 12, .shared_key_bytes = 2, .value_bytes = 0},
        {.key_bytes = 50, .shared_key_bytes = 2, .value_bytes = 1},
        {.key_bytes = 100, .shared_key_bytes = 70, .value_bytes = 50, .expires = true},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(workloads); i++) {
        gb_filling_check_grid(*state, &layout, 1, &workloads[i]);
    }
}

static void a_cache_with_an_ordered_set__fills_to_its_capacity(void **state)
{
    struct gb_fixture *fixture = *state;
    const struct gb_filling_layout layout = {16 * GB_MIB, 2};
    fixture->options.ordered = GOBLIN_ORDERED_ALWAYS;
    gb_filling_check_grid(fixture, &layout, 1, &gb_filling_usual);
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_layout__fills_to_its_capacity_and_opens_as_advised),
        TEST(every_workload__fills_to_its_capacity_and_opens_as_advised),
        TEST(a_cache_with_an_ordered_set__fills_to_its_capacity),
    };
    return gb_fixture_run("memory_plan_grid", tests);
}
