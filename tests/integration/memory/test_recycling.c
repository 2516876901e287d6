/* Overwrites reuse the memory of dead items before they take new memory. */
#include "base/rng.h"
#include "engine/maintenance.h"
#include "lib/simstore.h"

#define OBJECTS     2000u
#define VALUE_BYTES 4000u

static void put(struct gb_simstore *sim, uint32_t number, uint32_t version)
{
    uint32_t value[VALUE_BYTES / 4] = {number, version};
    assert_int_equal(goblin_put(sim->store, (struct goblin_slice){&number, sizeof(number)},
                                (struct goblin_slice){value, sizeof(value)}, NULL, NULL),
                     GOBLIN_OK);
}

static void overwrites__keep_the_arena_near_three_times_the_live_bytes(void **state)
{
    struct gb_simstore *sim = *state;
    struct goblin_buffer buffer = {};
    struct goblin_stats stats;
    uint32_t versions[OBJECTS] = {};
    struct gb_rng rng;
    gb_rng_init(&rng, 1);
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.size_bytes = 128 * GB_MIB;
    sim->options.memory_bytes = 128 * GB_MIB;
    gb_simstore_open(sim);
    for (uint32_t i = 0; i < 10 * OBJECTS; i++) {
        uint32_t number = i < OBJECTS ? i : (uint32_t)gb_rng_below(&rng, OBJECTS);
        put(sim, number, ++versions[number]);
        if (i % 64 == 0) {
            gb_maintenance_tick(sim->store);
        }
    }
    goblin_stats(sim->store, &stats);
    assert_in_range(stats.memory_arena_bytes, stats.arena_live_bytes,
                    3 * stats.arena_live_bytes + 24 * GB_MIB);
    uint64_t reads = stats.device_reads;
    for (uint32_t number = 0; number < OBJECTS; number++) {
        const struct goblin_slice key = {&number, sizeof(number)};
        const uint32_t expected[] = {number, versions[number]};
        assert_int_equal(goblin_load(sim->reader, key, &buffer, NULL, NULL), GOBLIN_OK);
        assert_memory_equal(buffer.data, expected, sizeof(expected));
    }
    goblin_stats(sim->store, &stats);
    assert_int_equal(stats.device_reads, reads);
    assert_int_equal(stats.hits_resident, OBJECTS);
    goblin_buffer_free(&buffer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(overwrites__keep_the_arena_near_three_times_the_live_bytes),
    };
    return cmocka_run_group_tests_name("recycling", tests, NULL, NULL);
}
