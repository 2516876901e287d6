/*
 * Checks the predictions of the memory plan as test_memory_plan_grid.c does, for a large memory.
 * This one layout takes longer than all those together, so it is a test of its own.
 */
#include "lib/filling.h"

static void a_large_layout__fills_to_its_capacity_and_opens_as_advised(void **state)
{
    const struct gb_filling_layout layout = {130 * GB_MIB, 4};
    gb_filling_check_grid(*state, &layout, 1, &gb_filling_usual);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_large_layout__fills_to_its_capacity_and_opens_as_advised,
                                        gb_fixture_setup_sync, gb_fixture_teardown),
    };
    return gb_fixture_run("memory_plan_large", tests);
}
