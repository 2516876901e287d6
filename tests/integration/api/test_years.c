/* What only long uptimes and many objects show: versions after 2^32 writes, and checkpoints in
 * proportion to the log and within the store's size. */
#include <errno.h>

#include "engine/maintenance.h"
#include "engine/recovery/recover.h"
#include "lib/simstore.h"

static uint64_t put_version(struct gb_simstore *sim, enum goblin_durability durability)
{
    uint64_t version = 0;
    const struct goblin_put_options options = {.durability = durability};
    assert_int_equal(
        goblin_put(sim->store, GOBLIN_LITERAL("k"), GOBLIN_LITERAL("v"), &options, &version),
        GOBLIN_OK);
    return version;
}

static void versions__never_repeat_after_crashes(void **state)
{
    struct gb_simstore *sim = *state;
    static const uint64_t drawn[] = {UINT32_MAX - 1, UINT64_C(5) << 32, UINT64_C(365) << 32};
    gb_simstore_open(sim);
    for (size_t i = 0; i < sizeof(drawn) / sizeof(drawn[0]); i++) {
        atomic_fetch_add(&sim->store->sequence, drawn[i]);
        uint64_t highest = put_version(sim, GOBLIN_DURABILITY_SYNCED);
        for (unsigned crash = 0; crash < 3; crash++) {
            assert_true(put_version(sim, GOBLIN_DURABILITY_NONE) > highest);
            atomic_fetch_add(&sim->store->sequence, 1u << 30);
            highest = put_version(sim, GOBLIN_DURABILITY_NONE);
            gb_simstore_crash(sim);
        }
        assert_true(put_version(sim, GOBLIN_DURABILITY_NONE) > highest);
    }
}

static void checkpoint__is_due_after_ten_times_its_size(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < 20000; i++) {
        gb_simstore_put(sim, i, 1);
    }
    assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
    uint64_t bytes = atomic_load(&sim->store->checkpoint_bytes);
    assert_false(gb_checkpoint_is_due(sim->store, 100 * bytes, 0));
    assert_false(gb_checkpoint_is_due(sim->store, 10 * bytes, 1));
    assert_true(gb_checkpoint_is_due(sim->store, 12 * bytes, 1));
    assert_true(gb_checkpoint_is_due(sim->store, 0, UINT64_C(1) << 30));
}

/* Fills the store with `size`-byte values on a disk that has exactly the store's size, with
 * checkpoints in between. Returns how many it holds. */
static uint64_t fill_within_size(enum goblin_mode mode, size_t size, uint64_t extra_bytes)
{
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    struct gb_simstore *sim = state;
    struct simdisk_counts counts;
    sim->options.mode = mode;
    sim->options.dir_count = 1;
    sim->options.size_bytes = 64 * GB_MIB;
    sim->options.memory_bytes = sim->options.lanes = sim->options.write_block_bytes = 0;
    simdisk_set_capacity(sim->disk, sim->options.size_bytes + extra_bytes);
    gb_simstore_open(sim);
    int rc = GOBLIN_OK;
    for (uint64_t i = 0, bytes = 0; rc == GOBLIN_OK && bytes < 80 * GB_MIB; i++) {
        rc = gb_simstore_try_put(sim, i, size, i, GOBLIN_DURABILITY_NONE);
        uint64_t before = bytes;
        bytes += size + 150;
        if (bytes / (GB_MIB / 4) > before / (GB_MIB / 4)) {
            gb_maintenance_tick(sim->store);
        }
        if (bytes / (25 * GB_MIB) > before / (25 * GB_MIB)) {
            assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
        }
    }
    assert_int_equal(rc, mode == GOBLIN_MODE_STORE ? -ENOSPC : GOBLIN_OK);
    uint64_t objects = gb_simstore_stats(sim).objects;
    gb_simstore_close(sim);
    simdisk_counts(sim->disk, &counts);
    assert_int_equal(counts.no_space, 0);
    assert_int_equal(gb_simstore_teardown(&state), 0);
    return objects;
}

static void checkpoints__stay_within_the_size(void **state)
{
    (void)state;
    assert_true(fill_within_size(GOBLIN_MODE_CACHE, 200, 0) > 100000);
    assert_true(fill_within_size(GOBLIN_MODE_STORE, 200, 0) > 100000);
}

static void store__gives_four_fifths_of_its_size_to_values(void **state)
{
    (void)state;
    static const size_t sizes[] = {1024, 4096, 100000, 256 * GB_KIB, 600000, GB_MIB};
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        /* On a file system of exactly its size, a store leaves a segment's space as headroom. */
        assert_true(fill_within_size(GOBLIN_MODE_STORE, sizes[i], 0) > 0);
        uint64_t bytes = fill_within_size(GOBLIN_MODE_STORE, sizes[i], GB_MIB) * sizes[i];
        assert_in_range(bytes * 100 / (64 * GB_MIB), 80, 100);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(versions__never_repeat_after_crashes),
        GB_ON_A_SIMULATED_DISK(checkpoint__is_due_after_ten_times_its_size),
        cmocka_unit_test(checkpoints__stay_within_the_size),
        cmocka_unit_test(store__gives_four_fifths_of_its_size_to_values),
    };
    return cmocka_run_group_tests_name("years", tests, NULL, NULL);
}
