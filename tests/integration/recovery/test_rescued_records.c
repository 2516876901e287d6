/*
 * Tests that a failed write loses no record that is still needed, or is reported if it does.
 *
 * When the write of a block of log records fails, a *rescue* saves the records that are still
 * needed (lane_rescue.c). A record looks obsolete if a later batch has deleted or replaced its
 * key. But a crash can undo that batch, and the record is then needed after all.
 *
 * The store has two *lanes*, which are separate streams of the log. The first tests end with a
 * batch that changes a key in the first lane and stores one in the second. Only the first lane is
 * synced, so the power cut undoes that batch, and must keep everything before it.
 */
#include <errno.h>
#include <goblin/batch.h>
#include <stdio.h>

#include "engine/log/footers.h"
#include "engine/log/lane_internal.h"
#include "engine/maintenance.h"
#include "lib/simstore.h"

struct keys {
    struct goblin_slice changed;    /* in the first lane */
    struct goblin_slice neighbour;  /* in the first lane */
    struct goblin_slice other_lane; /* in the second lane */
};

/* Returns a key of the lane that differs from all that were returned with the same `next`. */
static struct goblin_slice next_key(struct gb_simstore *sim, unsigned lane, size_t *next)
{
    static const char text[] = "Each prefix of this sentence is a key, and its hash picks a lane.";
    do {
        ++*next;
        assert_true(*next < sizeof(text));
    } while (gb_store_lane(sim->store, text, *next)->number != lane);
    return (struct goblin_slice){text, *next};
}

/* Opens the store, and gives the first lane a segment, so that its next write is one of records. */
static struct keys open_store(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.lanes = 2;
    gb_simstore_open(sim);
    size_t next = 0;
    const struct goblin_put_options synced = {.durability = GOBLIN_DURABILITY_SYNCED};
    assert_int_equal(
        goblin_put(sim->store, next_key(sim, 0, &next), GOBLIN_LITERAL("first"), &synced, NULL),
        GOBLIN_OK);
    struct keys keys;
    keys.changed = next_key(sim, 0, &next);
    keys.neighbour = next_key(sim, 0, &next);
    keys.other_lane = next_key(sim, 1, &next);
    return keys;
}

static void put_buffered(struct gb_simstore *sim, struct goblin_slice key)
{
    const struct goblin_put_options buffered = {.durability = GOBLIN_DURABILITY_NONE};
    assert_int_equal(goblin_put(sim->store, key, GOBLIN_LITERAL("value"), &buffered, NULL),
                     GOBLIN_OK);
}

/* Makes the page at `offset` of a segment unreadable. */
static void make_unreadable(struct gb_simstore *sim, uint32_t slot, uint64_t offset)
{
    char path[32];
    (void)snprintf(path, sizeof(path), "/one/%08u.seg", slot);
    assert_int_equal(simdisk_unreadable(sim->disk, path, offset, GB_BLOCK), 0);
}

/* Commits a batch that stores or deletes `key`, and stores `second`. */
static void commit_pair(struct gb_simstore *sim, struct goblin_slice key, bool remove,
                        struct goblin_slice second)
{
    struct goblin_change changes[] = {
        {.key = key, .remove = remove},
        {.key = second, .value = GOBLIN_LITERAL("value")},
    };
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, GOBLIN_DURABILITY_NONE, NULL),
                     GOBLIN_OK);
}

/* Fails the first lane's first unfinished write, and syncs that lane. */
static void fail_write_and_sync_first_lane(struct gb_simstore *sim)
{
    struct gb_lane *lane = &sim->store->lanes[0];
    const struct gb_segment *segment = lane->segment;
    simdisk_fail_nth(sim->disk, SIMDISK_WRITE, 1);
    assert_int_equal(gb_lane_synced(lane, gb_lane_serial(lane)), 0);
    assert_true(atomic_load(&segment->health.failing));
}

static void fail_write_and_cut_power(struct gb_simstore *sim, const struct keys *keys)
{
    fail_write_and_sync_first_lane(sim);
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, keys->other_lane, &info), GOBLIN_MISS);
}

static void batch__stays_whole_if_a_later_delete_of_its_key_is_undone(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    commit_pair(sim, keys.changed, false, keys.neighbour);
    commit_pair(sim, keys.changed, true, keys.other_lane);
    fail_write_and_cut_power(sim, &keys);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, keys.neighbour, &info), GOBLIN_OK);
    assert_int_equal(goblin_stat(sim->store, keys.changed, &info), GOBLIN_OK);
}

/* A put with durability `synced` waits only for its own lane, so another thread's batch can delete
 * its key during that wait. */
static void put__survives_if_a_later_delete_of_its_key_is_undone(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    put_buffered(sim, keys.changed);
    commit_pair(sim, keys.changed, true, keys.other_lane);
    fail_write_and_cut_power(sim, &keys);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, keys.changed, &info), GOBLIN_OK);
}

static void put__survives_if_a_later_put_of_its_key_is_undone(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    put_buffered(sim, keys.changed);
    commit_pair(sim, keys.changed, false, keys.other_lane);
    fail_write_and_cut_power(sim, &keys);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, keys.changed, &info), GOBLIN_OK);
    assert_int_equal(info.size, sizeof("value") - 1);
}

static void delete__survives_if_a_later_put_of_its_key_is_undone(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    const struct goblin_put_options synced = {.durability = GOBLIN_DURABILITY_SYNCED};
    assert_int_equal(goblin_put(sim->store, keys.changed, GOBLIN_LITERAL("old"), &synced, NULL),
                     GOBLIN_OK);
    const struct goblin_put_options buffered = {.durability = GOBLIN_DURABILITY_NONE};
    assert_int_equal(goblin_delete(sim->store, keys.changed, &buffered), GOBLIN_OK);
    commit_pair(sim, keys.changed, false, keys.other_lane);
    fail_write_and_cut_power(sim, &keys);
    assert_int_equal(goblin_stat(sim->store, keys.changed, NULL), GOBLIN_MISS);
}

/* A batch's delete sends the block to its original place again. That place has just failed, so the
 * block's other records must not depend on it. */
static void puts__survive_if_the_original_place_of_their_block_goes_bad(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    const struct gb_lane *lane = &sim->store->lanes[0];
    const uint64_t block_offset = lane->position;
    const uint32_t slot = lane->segment->slot;
    put_buffered(sim, keys.changed);
    commit_pair(sim, keys.changed, true, keys.other_lane);
    put_buffered(sim, keys.neighbour);
    fail_write_and_sync_first_lane(sim);
    make_unreadable(sim, slot, block_offset);
    sim->options.degraded = true;
    gb_simstore_crash(sim);
    assert_int_equal(goblin_stat(sim->store, keys.neighbour, NULL), GOBLIN_OK);
}

/* The block's write fails. Then syncs fail, and if it `forgets`, the kernel drops the
 * unsynced pages. A later sync succeeds, and the power is cut. */
static void fail_write_and_sync_and_cut_power(struct gb_simstore *sim, bool forgets)
{
    simdisk_fail_nth(sim->disk, SIMDISK_WRITE, 1);
    assert_int_equal(goblin_flush(sim->store), GOBLIN_OK);
    simdisk_outage(sim->disk, 1u << SIMDISK_SYNC, -EIO);
    assert_int_equal(goblin_sync(sim->store), -EIO);
    simdisk_outage(sim->disk, 0, 0);
    if (forgets) {
        simdisk_drop_caches(sim->disk);
    }
    for (unsigned seconds = 0; goblin_sync(sim->store) != GOBLIN_OK; seconds++) {
        assert_true(seconds < 10);
        sim->now_ms += 1000;
        gb_maintenance_tick(sim->store);
    }
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
}

static void batch__survives_a_failed_write_and_sync_if_its_key_was_overwritten(
    struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    commit_pair(sim, keys.changed, false, keys.neighbour);
    put_buffered(sim, keys.changed);
    fail_write_and_sync_and_cut_power(sim, true);
    assert_int_equal(goblin_stat(sim->store, keys.neighbour, NULL), GOBLIN_OK);
}

/* A batch's own delete is current, so it is appended again like the batch's put. */
static void batch__with_a_delete_survives_a_failed_write_and_sync(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    put_buffered(sim, keys.changed);
    put_buffered(sim, keys.neighbour);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    commit_pair(sim, keys.changed, true, keys.neighbour);
    fail_write_and_sync_and_cut_power(sim, true);
    assert_int_equal(goblin_stat(sim->store, keys.neighbour, NULL), GOBLIN_OK);
    assert_int_equal(goblin_stat(sim->store, keys.changed, NULL), GOBLIN_MISS);
}

/* The store notices a lost delete by counting the segment's records. Those that the failed write
 * has stored after all must not make up for it. */
static void delete__survives_a_failed_sync_behind_a_failed_write(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    put_buffered(sim, keys.changed);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    const struct goblin_put_options written = {.durability = GOBLIN_DURABILITY_WRITTEN};
    assert_int_equal(goblin_delete(sim->store, keys.changed, &written), GOBLIN_OK);
    for (unsigned i = 0; i < 10; i++) {
        put_buffered(sim, keys.neighbour);
    }
    fail_write_and_sync_and_cut_power(sim, true);
    assert_int_equal(goblin_stat(sim->store, keys.changed, NULL), GOBLIN_MISS);
}

/* The rescue takes the last free segment, so the old one must be verified where it is. That must
 * not take the records that were rescued from it for lost ones. */
static void full_store__recovers_from_a_failed_write_and_sync(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = sim->options.lanes = 1;
    sim->options.size_bytes = 8 * GB_MIB;
    gb_simstore_open(sim);
    uint64_t count = 0;
    while (gb_simstore_try_put(sim, count, 40000, count, GOBLIN_DURABILITY_WRITTEN) == GOBLIN_OK) {
        count++;
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    (void)gb_lane_roll(&sim->store->lanes[0]);
    gb_footers_settle(sim->store, true);
    struct gb_key key;
    const struct goblin_put_options written = {.durability = GOBLIN_DURABILITY_WRITTEN};
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), &written), GOBLIN_OK);
    const struct goblin_put_options buffered = {.durability = GOBLIN_DURABILITY_NONE};
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 1), &buffered), GOBLIN_OK);
    fail_write_and_sync_and_cut_power(sim, false);
    for (uint64_t number = 0; number < count; number++) {
        assert_int_equal(gb_simstore_has(sim, number), number >= 2);
    }
}

/* A put begins in a written block that has become unreadable, and ends in the failed block. Writing
 * that one to its original place does not save the put. */
static void sync__fails_if_the_start_of_a_rescued_put_is_unreadable(struct gb_simstore *sim)
{
    const struct keys keys = open_store(sim);
    struct gb_lane *lane = &sim->store->lanes[0];
    for (uint64_t number = 0; lane->current == NULL || lane->current->spills_from == 0; number++) {
        struct gb_key key;
        const struct goblin_slice name = gb_key_at(&key, number);
        if (gb_store_lane(sim->store, name.data, name.len) == lane) {
            gb_simstore_put(sim, number, 20000);
        }
    }
    gb_lane_lock(lane);
    while (sim->store->io->ops->queue_in_flight(lane->queue) > 0) {
        (void)gb_lane_reap(lane, -1);
    }
    gb_lane_unlock(lane);
    commit_pair(sim, keys.changed, false, keys.neighbour);
    put_buffered(sim, keys.changed);
    make_unreadable(sim, lane->segment->slot, lane->current->offset - GB_BLOCK);
    simdisk_fail_nth(sim->disk, SIMDISK_WRITE, 1);
    assert_int_equal(goblin_sync(sim->store), -EIO);
    sim->options.degraded = true;
    gb_simstore_crash(sim);
}

struct scenario {
    void (*run)(struct gb_simstore *sim);
};

/* A failed write may still store some of its bytes, which can hide a fault. The disk's seed chooses
 * them, so each scenario runs with several. */
static void run_on_several_disks(void **state)
{
    const struct scenario *scenario = *state;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        void *fixture = NULL;
        assert_int_equal(gb_simstore_setup(&fixture), 0);
        struct gb_simstore *sim = fixture;
        sim->disk->ops->destroy(sim->disk);
        sim->disk = simdisk_create(seed);
        scenario->run(sim);
        assert_int_equal(gb_simstore_teardown(&fixture), 0);
    }
}

#define SCENARIO(function)                                                                         \
    {                                                                                              \
        .name = #function, .test_func = run_on_several_disks, .initial_state = &(struct scenario)  \
        {                                                                                          \
            function                                                                               \
        }                                                                                          \
    }

int main(void)
{
    const struct CMUnitTest tests[] = {
        SCENARIO(batch__stays_whole_if_a_later_delete_of_its_key_is_undone),
        SCENARIO(put__survives_if_a_later_delete_of_its_key_is_undone),
        SCENARIO(put__survives_if_a_later_put_of_its_key_is_undone),
        SCENARIO(delete__survives_if_a_later_put_of_its_key_is_undone),
        SCENARIO(puts__survive_if_the_original_place_of_their_block_goes_bad),
        SCENARIO(batch__survives_a_failed_write_and_sync_if_its_key_was_overwritten),
        SCENARIO(batch__with_a_delete_survives_a_failed_write_and_sync),
        SCENARIO(delete__survives_a_failed_sync_behind_a_failed_write),
        SCENARIO(full_store__recovers_from_a_failed_write_and_sync),
        SCENARIO(sync__fails_if_the_start_of_a_rescued_put_is_unreadable),
    };
    return gb_fixture_run("rescued_records", tests);
}
