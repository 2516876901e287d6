/*
 * Tests which objects a cache drops when a power cut undoes an ordered batch.
 *
 * A cache drops the keys of an undone batch if its change list (the file PENDING) names the batch,
 * that is, has a sequence within the batch's range. The first record of an ordered batch does not
 * give the size of that range.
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(first_key__is_not_dropped_for_a_later_change_of_another_key),
    };
    return gb_fixture_run("undone_order", tests);
}
