/*
 * Checks the number of objects that goblin_capacity predicts for a volatile store. Keys with an
 * expiry are evicted when they take a cache's share of the memory, and others may fill all of it.
 * lib/filling.h fills the stores.
 */
#include "base/macros.h"
#include "lib/filling.h"

static void keys_with_an_expiry__fill_to_the_capacity(void **state)
{
    const struct gb_filling_layout layouts[] = {{8 * GB_MIB, 1}, {16 * GB_MIB, 16}};
    gb_filling_check_mode(*state, layouts, GB_ARRAY_LEN(layouts), &gb_filling_usual,
                          GOBLIN_MODE_VOLATILE);
}

static void keys_without_an_expiry__fill_to_the_capacity(void **state)
{
    const struct gb_filling_layout layout = {16 * GB_MIB, 2};
    const struct goblin_workload workload = {
        .key_bytes = 50, .shared_key_bytes = 2, .value_bytes = 1};
    gb_filling_check_mode(*state, &layout, 1, &workload, GOBLIN_MODE_VOLATILE);
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(keys_with_an_expiry__fill_to_the_capacity),
        TEST(keys_without_an_expiry__fill_to_the_capacity),
    };
    return gb_fixture_run("memory_plan_volatile", tests);
}
