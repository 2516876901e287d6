/*
 * Tests that a failed write does not leave half of a batch after a power cut.
 *
 * When the write of a block of log records fails, a *rescue* saves the records that are still
 * needed (lane_rescue.c). A record looks obsolete if a later batch has deleted its key. But a crash
 * can undo that batch, and the record is then needed after all.
 *
 * The store has two *lanes*, which are separate streams of the log. Each test ends with a batch
 * that deletes a key in the first lane and stores one in the second. Only the first lane is synced,
 * so the power cut undoes that batch, and must keep everything before it.
 */
#include <goblin/batch.h>

#include "engine/log/lane_internal.h"
#include "lib/simstore.h"

struct keys {
    struct goblin_slice deleted;    /* in the first lane */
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
    keys.deleted = next_key(sim, 0, &next);
    keys.neighbour = next_key(sim, 0, &next);
    keys.other_lane = next_key(sim, 1, &next);
    return keys;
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

/* Fails the first lane's first unfinished write, syncs only that lane, and cuts the power. */
static void fail_write_and_cut_power(struct gb_simstore *sim, const struct keys *keys)
{
    struct gb_lane *lane = &sim->store->lanes[0];
    const struct gb_segment *segment = lane->segment;
    simdisk_fail_nth(sim->disk, SIMDISK_WRITE, 1);
    assert_int_equal(gb_lane_synced(lane, gb_lane_serial(lane)), 0);
    assert_true(atomic_load(&segment->health.failing));
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, keys->other_lane, &info), GOBLIN_MISS);
}

static void batch__stays_whole_if_a_later_delete_of_its_key_is_undone(void **state)
{
    struct gb_simstore *sim = *state;
    const struct keys keys = open_store(sim);
    commit_pair(sim, keys.deleted, false, keys.neighbour);
    commit_pair(sim, keys.deleted, true, keys.other_lane);
    fail_write_and_cut_power(sim, &keys);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, keys.neighbour, &info), GOBLIN_OK);
    assert_int_equal(goblin_stat(sim->store, keys.deleted, &info), GOBLIN_OK);
}

/* A put with durability `synced` waits only for its own lane, so another thread's batch can delete
 * its key during that wait. */
static void put__survives_if_a_later_delete_of_its_key_is_undone(void **state)
{
    struct gb_simstore *sim = *state;
    const struct keys keys = open_store(sim);
    const struct goblin_put_options buffered = {.durability = GOBLIN_DURABILITY_NONE};
    assert_int_equal(goblin_put(sim->store, keys.deleted, GOBLIN_LITERAL("value"), &buffered, NULL),
                     GOBLIN_OK);
    commit_pair(sim, keys.deleted, true, keys.other_lane);
    fail_write_and_cut_power(sim, &keys);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, keys.deleted, &info), GOBLIN_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(batch__stays_whole_if_a_later_delete_of_its_key_is_undone,
                                        gb_simstore_setup, gb_simstore_teardown),
        cmocka_unit_test_setup_teardown(put__survives_if_a_later_delete_of_its_key_is_undone,
                                        gb_simstore_setup, gb_simstore_teardown),
    };
    return gb_fixture_run("rescued_deletes", tests);
}
