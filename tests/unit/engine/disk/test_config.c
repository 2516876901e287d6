/* The lanes that a new store gets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/bits.h"
#include "engine/disk/config.h"

static void lanes__follow_cpus_drives_memory_and_size(void **state)
{
    (void)state;
    const struct {
        uint64_t size_mib;
        uint64_t memory_mib;
        unsigned drives;
        unsigned cpus;
        unsigned lanes;
    } cases[] = {
        {102400, 4096, 1, 1, 4},    {102400, 4096, 1, 2, 4},   {102400, 4096, 1, 12, 8},
        {102400, 4096, 1, 64, 8},   {131071, 4096, 1, 64, 16}, {1048576, 4096, 2, 64, 16},
        {1048576, 256, 2, 64, 8},   {1048576, 64, 2, 64, 4},   {1048576, 16, 2, 64, 2},
        {1048576, 4096, 3, 64, 15}, {1048576, 4096, 3, 2, 6},  {1048576, 4096, 20, 2, 4},
        {64, 4096, 1, 64, 1},       {128, 4096, 1, 64, 2},     {200, 4096, 1, 64, 4},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct goblin_options options = {.size_bytes = cases[i].size_mib * GB_MIB,
                                         .memory_bytes = cases[i].memory_mib * GB_MIB,
                                         .dir_count = cases[i].drives};
        gb_config_resolve(&options);
        unsigned lanes = gb_config_lanes(&options, cases[i].cpus);
        if (lanes != cases[i].lanes) {
            fail_msg("case %zu: %u lanes, expected %u", i, lanes, cases[i].lanes);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lanes__follow_cpus_drives_memory_and_size),
    };
    return cmocka_run_group_tests_name("config", tests, NULL, NULL);
}
