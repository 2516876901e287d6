/*
 * Tests which objects a cache drops when a crash undoes an ordered batch.
 *
 * A cache drops the keys of an undone batch if its change list (the file PENDING) names the batch.
 * Two things make that harder for an ordered batch. Its first record does not give its size. And it
 * can be undone long after it was written, when its entries in the list have been overwritten.
 */
#include <goblin/batch.h>

#include "engine/log/lane_internal.h"
#include "lib/simstore.h"

/* Returns the first number from `first` on whose key belongs to the lane. */
static uint64_t number_in_lane(struct gb_simstore *sim, unsigned lane, uint64_t first)
{
    for (uint64_t number = first;; number++) {
        struct gb_key key;
        const struct goblin_slice name = gb_key_at(&key, number);
        if (gb_store_lane(sim->store, name.data, name.len)->number == lane) {
            return number;
        }
    }
}

/* Overwrites a synced key with a batch of `count` puts, of which only the last is in the second
 * lane. That lane is not synced. Returns whether the power cut has undone the batch. */
static bool cut_power_after_batch(struct gb_simstore *sim, size_t count)
{
    sim->options.mode = GOBLIN_MODE_CACHE;
    gb_simstore_open(sim);
    const uint64_t first = number_in_lane(sim, 0, 0);
    const uint64_t last = number_in_lane(sim, 1, 0);
    gb_simstore_put(sim, first, 100);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    const struct goblin_put_options in_order = {.condition = GOBLIN_IN_ORDER};
    struct gb_key keys[3];
    struct goblin_change changes[3] = {
        {.key = gb_key_at(&keys[0], first), .options = &in_order},
        {.key = gb_key_at(&keys[1], number_in_lane(sim, 0, first + 1))},
    };
    changes[count - 1] = (struct goblin_change){.key = gb_key_at(&keys[2], last)};
    assert_int_equal(
        goblin_batch_commit(sim->store, changes, count, GOBLIN_DURABILITY_WRITTEN, NULL),
        GOBLIN_OK);
    /* The second of these puts replaces a value, and so goes on the change list. */
    const uint64_t unrelated = number_in_lane(sim, 0, 1000);
    gb_simstore_put(sim, unrelated, 100);
    gb_simstore_put(sim, unrelated, 100);
    struct gb_lane *lane = &sim->store->lanes[0];
    assert_int_equal(gb_lane_synced(lane, gb_lane_serial(lane)), 0);
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
    assert_true(gb_simstore_has(sim, first));
    return !gb_simstore_has(sim, last);
}

/* The disk's seed decides whether the change list and the second lane survive. */
static void first_key__is_not_dropped_for_a_later_change_of_another_key(void **state)
{
    (void)state;
    unsigned undone = 0;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        void *fixture = NULL;
        assert_int_equal(gb_simstore_setup(&fixture), 0);
        struct gb_simstore *sim = fixture;
        sim->disk->ops->destroy(sim->disk);
        sim->disk = simdisk_create(seed);
        if (cut_power_after_batch(sim, 2 + seed % 2)) {
            undone++;
        }
        assert_int_equal(gb_simstore_teardown(&fixture), 0);
    }
    assert_true(undone > 0);
}

/* The ordered change to a key that has a synced value. */
enum change { PUT, DELETE, BATCH, NOWAIT_PUT, CHANGES };

static void change_in_order(struct gb_simstore *sim, uint64_t number, enum change change,
                            enum goblin_durability durability)
{
    const struct goblin_put_options options = {
        .condition = GOBLIN_IN_ORDER, .durability = durability, .nowait = change == NOWAIT_PUT};
    struct gb_key keys[2];
    const struct goblin_slice key = gb_key_at(&keys[0], number);
    if (change == DELETE) {
        assert_int_equal(goblin_delete(sim->store, key, &options), GOBLIN_OK);
    } else if (change == BATCH) {
        struct goblin_change changes[2] = {
            {.key = gb_key_at(&keys[1], number_in_lane(sim, 0, number + 1)), .options = &options},
            {.key = key},
        };
        assert_int_equal(goblin_batch_commit(sim->store, changes, 2, durability, NULL), GOBLIN_OK);
    } else {
        assert_int_equal(goblin_put(sim->store, key, GOBLIN_LITERAL("new"), &options, NULL),
                         GOBLIN_OK);
        assert_int_equal(goblin_list_changes(sim->store, false), GOBLIN_OK);
    }
}

/* Overwrites every entry of the first lane's ring. Returns the number of the key that it used. */
static uint64_t wrap_first_ring(struct gb_simstore *sim)
{
    const uint64_t number = number_in_lane(sim, 0, 1000);
    for (uint32_t i = 0; i < sim->store->pending.ring + 2; i++) {
        gb_simstore_put(sim, number, 100);
    }
    return number;
}

/* Opens a store with a change list, in which both lanes have a segment. Returns the number of a key
 * in the first lane that has a synced value. */
static uint64_t open_with_synced_key(struct gb_simstore *sim, enum goblin_mode mode)
{
    sim->options.mode = mode;
    sim->options.never_stale = mode != GOBLIN_MODE_CACHE;
    gb_simstore_open(sim);
    const uint64_t number = number_in_lane(sim, 0, 0);
    gb_simstore_put(sim, number, 100);
    gb_simstore_put(sim, number_in_lane(sim, 1, 500), 100);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    return number;
}

static void kill_with_buffered_predecessor(struct gb_simstore *sim, enum goblin_mode mode,
                                           enum change change)
{
    sim->options.defer_listing = change == NOWAIT_PUT;
    const uint64_t number = open_with_synced_key(sim, mode);
    const uint64_t predecessor = number_in_lane(sim, 1, 0);
    change_in_order(sim, predecessor, PUT, GOBLIN_DURABILITY_NONE);
    change_in_order(sim, number, change, GOBLIN_DURABILITY_NONE);
    (void)wrap_first_ring(sim);
    for (unsigned kill = 0; kill < 2; kill++) {
        gb_simstore_crash(sim);
        assert_false(gb_simstore_has(sim, predecessor));
        assert_false(gb_simstore_has(sim, number));
        assert_true(gb_simstore_has(sim, number_in_lane(sim, 1, 500)));
    }
}

static void kill__brings_back_no_older_value_after_the_ring_has_wrapped(void **state)
{
    (void)state;
    static const enum goblin_mode modes[] = {GOBLIN_MODE_CACHE, GOBLIN_MODE_STORE};
    for (unsigned i = 0; i < 2 * CHANGES; i++) {
        void *fixture = NULL;
        assert_int_equal(gb_simstore_setup(&fixture), 0);
        kill_with_buffered_predecessor(fixture, modes[i % 2], (enum change)(i / 2));
        assert_int_equal(gb_simstore_teardown(&fixture), 0);
    }
}

/* Puts a `written` change between two buffered ones. Returns whether the power cut undid it. */
static bool cut_power_after_written_change(struct gb_simstore *sim)
{
    const uint64_t number = open_with_synced_key(sim, GOBLIN_MODE_STORE);
    const uint64_t predecessor = number_in_lane(sim, 1, 0);
    change_in_order(sim, predecessor, PUT, GOBLIN_DURABILITY_NONE);
    change_in_order(sim, number, PUT, GOBLIN_DURABILITY_WRITTEN);
    change_in_order(sim, wrap_first_ring(sim), PUT, GOBLIN_DURABILITY_NONE);
    struct gb_lane *lane = &sim->store->lanes[0];
    assert_int_equal(gb_lane_synced(lane, gb_lane_serial(lane)), 0);
    assert_int_equal(sim->disk->ops->file_sync(sim->store->pending.file), 0);
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
    assert_true(gb_simstore_has(sim, number));
    const bool is_undone = !gb_simstore_has(sim, predecessor);
    /* The log still has the undone change at the next crash. */
    change_in_order(sim, number_in_lane(sim, 0, 2000), PUT, GOBLIN_DURABILITY_NONE);
    gb_simstore_crash(sim);
    assert_true(gb_simstore_has(sim, number));
    return is_undone;
}

static void power_cut__keeps_the_older_value_of_a_written_change(void **state)
{
    (void)state;
    unsigned undone = 0;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        void *fixture = NULL;
        assert_int_equal(gb_simstore_setup(&fixture), 0);
        struct gb_simstore *sim = fixture;
        sim->disk->ops->destroy(sim->disk);
        sim->disk = simdisk_create(seed);
        if (cut_power_after_written_change(sim)) {
            undone++;
        }
        assert_int_equal(gb_simstore_teardown(&fixture), 0);
    }
    assert_true(undone > 0);
}

/* The change is written, but the kill comes before goblin_list_changes. */
static void second_kill__drops_no_key_for_a_change_that_was_never_acknowledged(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.defer_listing = true;
    const uint64_t number = open_with_synced_key(sim, GOBLIN_MODE_STORE);
    change_in_order(sim, number_in_lane(sim, 1, 0), PUT, GOBLIN_DURABILITY_NONE);
    const struct goblin_put_options options = {.condition = GOBLIN_IN_ORDER, .nowait = true};
    struct gb_key key;
    assert_int_equal(
        goblin_put(sim->store, gb_key_at(&key, number), GOBLIN_LITERAL("new"), &options, NULL),
        GOBLIN_OK);
    struct gb_lane *lane = &sim->store->lanes[0];
    assert_int_equal(gb_lane_written(lane, gb_lane_serial(lane)), 0);
    for (unsigned kill = 0; kill < 2; kill++) {
        gb_simstore_crash(sim);
        gb_simstore_expect(sim, number, 100, number);
        change_in_order(sim, number_in_lane(sim, 1, 2000), PUT, GOBLIN_DURABILITY_NONE);
    }
}

static struct gb_simstore *interrupted;
static const struct gb_io_ops *disk_ops;

/* Makes a buffered ordered change, as another thread could, and then kills the process. */
static int interrupt_sync(struct gb_file *file)
{
    struct gb_simstore *sim = interrupted;
    sim->disk->ops = disk_ops;
    change_in_order(sim, number_in_lane(sim, 1, 2000), PUT, GOBLIN_DURABILITY_NONE);
    simdisk_crash_process(sim->disk);
    return disk_ops->file_sync(file);
}

static void kill__keeps_the_older_value_of_a_change_that_waits_for_the_drive(void **state)
{
    struct gb_simstore *sim = *state;
    const uint64_t number = open_with_synced_key(sim, GOBLIN_MODE_STORE);
    const uint64_t predecessor = number_in_lane(sim, 1, 0);
    change_in_order(sim, predecessor, PUT, GOBLIN_DURABILITY_NONE);
    interrupted = sim;
    disk_ops = sim->disk->ops;
    struct gb_io_ops ops = *disk_ops;
    ops.file_sync = interrupt_sync;
    sim->disk->ops = &ops;
    const struct goblin_put_options synced = {.condition = GOBLIN_IN_ORDER,
                                              .durability = GOBLIN_DURABILITY_SYNCED};
    struct gb_key key;
    const int rc =
        goblin_put(sim->store, gb_key_at(&key, number), GOBLIN_LITERAL("new"), &synced, NULL);
    sim->disk->ops = disk_ops;
    assert_true(rc < 0);
    gb_simstore_crash(sim);
    assert_false(gb_simstore_has(sim, predecessor));
    gb_simstore_expect(sim, number, 100, number);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(first_key__is_not_dropped_for_a_later_change_of_another_key),
        cmocka_unit_test(kill__brings_back_no_older_value_after_the_ring_has_wrapped),
        cmocka_unit_test(power_cut__keeps_the_older_value_of_a_written_change),
        GB_ON_A_SIMULATED_DISK(second_kill__drops_no_key_for_a_change_that_was_never_acknowledged),
        GB_ON_A_SIMULATED_DISK(kill__keeps_the_older_value_of_a_change_that_waits_for_the_drive),
    };
    return gb_fixture_run("undone_order", tests);
}
