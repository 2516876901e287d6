/* Beside reads from a drive, write blocks go to it in steps: at no cost in room, and as safely. */
#include "engine/log/drive_cache.h"
#include "engine/log/lane.h"
#include "lib/simstore.h"

#define READ_KEY   UINT64_C(100000)
#define READ_BYTES 100000u
#define COUNT      300u /* of 3 MB in all */

static size_t size_at(uint64_t number)
{
    return 100 + number * 7919 % 20000;
}

static void open_with_segments_of(struct gb_simstore *sim, uint32_t segment_bytes)
{
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    sim->options.size_bytes = 16 * (uint64_t)segment_bytes;
    sim->options.segment_bytes = segment_bytes;
    sim->options.write_block_bytes = GB_MIB;
    gb_simstore_open(sim);
    gb_simstore_put(sim, READ_KEY, READ_BYTES);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

struct writes {
    uint64_t count;
    uint64_t bytes;
};

static struct writes put_all(struct gb_simstore *sim, uint64_t seed)
{
    struct goblin_stats before = gb_simstore_stats(sim);
    struct gb_lane *lane = &sim->store->lanes[0];
    for (uint64_t number = 0; number < COUNT; number++) {
        assert_int_equal(gb_simstore_try_put(sim, number, size_at(number), seed + number,
                                             GOBLIN_DURABILITY_NONE),
                         GOBLIN_OK);
        assert_int_equal(gb_lane_written(lane, gb_lane_serial(lane) - 1), 0); /* it keeps up */
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    struct goblin_stats after = gb_simstore_stats(sim);
    return (struct writes){after.device_writes - before.device_writes,
                           after.device_write_bytes - before.device_write_bytes};
}

static void expect_all_after_a_crash(struct gb_simstore *sim, uint64_t seed)
{
    gb_simstore_crash(sim);
    for (uint64_t number = 0; number < COUNT; number++) {
        gb_simstore_expect(sim, number, size_at(number), seed + number);
    }
}

static void writes__are_smaller_beside_reads_and_no_more_in_all(void **state)
{
    struct gb_simstore *sim = *state;
    open_with_segments_of(sim, 8 * GB_MIB);
    struct writes alone = put_all(sim, 0);
    gb_simstore_expect(sim, READ_KEY, READ_BYTES, READ_KEY);
    struct writes beside = put_all(sim, 1);
    assert_int_equal(alone.count, alone.bytes / GB_MIB + 1);
    assert_in_range(beside.count, 11, beside.bytes / GB_DRIVE_CACHE_LEAST + 1);
    assert_int_equal(beside.bytes, alone.bytes);
    expect_all_after_a_crash(sim, 1);
}

/* Reads a value from the drive after `later` others have followed it into the same unsynced
 * segment. Returns the writes of the puts that come next. */
static struct writes put_all_after_an_unsynced_read(struct gb_simstore *sim, uint64_t later)
{
    open_with_segments_of(sim, 32 * GB_MIB);
    const uint64_t key = READ_KEY + 1;
    for (uint64_t i = 0; i <= later; i++) {
        gb_simstore_put(sim, key + i, READ_BYTES);
    }
    struct gb_lane *lane = &sim->store->lanes[0];
    assert_int_equal(gb_lane_written(lane, gb_lane_serial(lane) - 1), 0);
    const uint64_t reads = gb_simstore_stats(sim).device_reads;
    gb_simstore_expect(sim, key, READ_BYTES, key);
    assert_true(gb_simstore_stats(sim).device_reads > reads);
    return put_all(sim, 0);
}

static void writes__stay_large_if_only_the_newest_data_is_read(void **state)
{
    struct writes writes = put_all_after_an_unsynced_read(*state, 30);
    assert_int_equal(writes.count, writes.bytes / GB_MIB + 1);
}

static void writes__are_smaller_beside_reads_of_older_unsynced_data(void **state)
{
    struct writes writes = put_all_after_an_unsynced_read(*state, 200);
    assert_in_range(writes.count, 11, writes.bytes / GB_DRIVE_CACHE_LEAST + 1);
}

/* With the records that reach into it from the step before, and out of it into the next. */
static void step__that_the_device_refuses_goes_elsewhere(void **state)
{
    struct gb_simstore *sim = *state;
    open_with_segments_of(sim, 8 * GB_MIB);
    for (unsigned round = 0; round < 5; round++) { /* a write that fails may have written all */
        gb_simstore_expect(sim, READ_KEY, READ_BYTES, READ_KEY);
        simdisk_fail_nth(sim->disk, SIMDISK_WRITE, 4 + round);
        (void)put_all(sim, round);
        assert_int_equal(gb_simstore_stats(sim).write_errors, 1);
        expect_all_after_a_crash(sim, round);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(writes__are_smaller_beside_reads_and_no_more_in_all),
        GB_ON_A_SIMULATED_DISK(writes__stay_large_if_only_the_newest_data_is_read),
        GB_ON_A_SIMULATED_DISK(writes__are_smaller_beside_reads_of_older_unsynced_data),
        GB_ON_A_SIMULATED_DISK(step__that_the_device_refuses_goes_elsewhere),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
