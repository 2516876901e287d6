/* The lanes, segments and write blocks that a new store gets. */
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

static void segments__are_smaller_in_store_mode_but_batches_are_not(void **state)
{
    (void)state;
    const struct {
        uint64_t size_gib;
        unsigned drives;
        uint64_t cache_mib;
        uint64_t store_mib;
    } cases[] = {
        {1, 1, 4, 4},       {3, 1, 8, 8},        {4, 1, 16, 8},
        {6, 2, 8, 8},       {15, 1, 32, 16},     {64, 1, 256, 128},
        {128, 1, 256, 256}, {300, 1, 1024, 512}, {512, 1, 1024, 1024},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct goblin_options cache = {.size_bytes = cases[i].size_gib * GB_GIB,
                                       .memory_bytes = 256 * GB_MIB,
                                       .dir_count = cases[i].drives};
        struct goblin_options store = cache;
        store.mode = GOBLIN_MODE_STORE;
        gb_config_resolve(&cache);
        gb_config_resolve(&store);
        assert_int_equal(cache.segment_bytes, cases[i].cache_mib * GB_MIB);
        assert_int_equal(store.segment_bytes, cases[i].store_mib * GB_MIB);
        assert_int_equal(gb_config_batch_bytes(&cache),
                         gb_min(cache.segment_bytes / 4, 16 * GB_MIB));
        assert_int_equal(gb_config_batch_bytes(&store), gb_config_batch_bytes(&cache));
        assert_int_equal(store.write_block_bytes, cache.write_block_bytes);
        store.mode = GOBLIN_MODE_CACHE; /* a change of mode keeps the segments */
        assert_int_equal(gb_config_batch_bytes(&store), gb_config_batch_bytes(&cache));
    }
    /* Records of up to 2 MiB would leave a fifth of a smaller segment unused. */
    for (unsigned given = 0; given < 2; given++) {
        struct goblin_options options = {.size_bytes = 4 * GB_GIB,
                                         .dir_count = 1,
                                         .mode = GOBLIN_MODE_STORE,
                                         .memory_bytes = (given ? 256 : 512) * GB_MIB,
                                         .write_block_bytes = given ? 2 * GB_MIB : 0};
        gb_config_resolve(&options);
        assert_int_equal(options.segment_bytes, 16 * GB_MIB);
    }
}

static void write_blocks__hold_a_record_if_the_store_can_afford_it(void **state)
{
    (void)state;
    const struct {
        uint64_t size_gib;
        uint64_t memory_mib;
        uint32_t record_kib;
        uint32_t block_kib;
        uint32_t stream_kib;
    } cases[] = {
        {4, 200, 0, 512, 512},        {4, 200, 1024, 2048, 512},    {4, 200, 1012, 1024, 512},
        {4, 200, 64, 512, 512},       {4, 150, 1024, 512, 512},     {2, 200, 1024, 512, 512},
        {64, 4096, 1024, 2048, 2048}, {64, 4096, 4096, 8192, 2048}, {64, 4096, 8192, 2048, 2048},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct goblin_options options = {.size_bytes = cases[i].size_gib * GB_GIB,
                                         .memory_bytes = cases[i].memory_mib * GB_MIB,
                                         .record_bytes = cases[i].record_kib << 10,
                                         .lanes = 4,
                                         .dir_count = 1};
        gb_config_resolve(&options);
        assert_int_equal(options.write_block_bytes >> 10, cases[i].block_kib);
        assert_int_equal(gb_config_stream_block_bytes(&options) >> 10, cases[i].stream_kib);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lanes__follow_cpus_drives_memory_and_size),
        cmocka_unit_test(segments__are_smaller_in_store_mode_but_batches_are_not),
        cmocka_unit_test(write_blocks__hold_a_record_if_the_store_can_afford_it),
    };
    return cmocka_run_group_tests_name("config", tests, NULL, NULL);
}
