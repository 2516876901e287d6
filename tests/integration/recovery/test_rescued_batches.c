/*
 * Tests that a replaced value does not return after a failed write.
 *
 * When the write of a block of log records fails, a *rescue* appends the records again, to another
 * segment file (lane_rescue.c). The copy of a batch's record can then come later in the log than
 * the record that has replaced it. That copy must never become current, whatever happens to the
 * replacement.
 *
 * Each test stores "old" and then "new" under one key, and fails the write of one of the two. It
 * lets "new" expire, has garbage collection free their segment, and crashes. The key must then be
 * absent.
 */
#include <goblin/batch.h>

#include "engine/gc/reclaim.h"
#include "engine/log/footers.h"
#include "engine/log/lane_internal.h"
#include "engine/maintenance.h"
#include "lib/simstore.h"

#define KEY     GOBLIN_LITERAL("the key")
#define LIFE_MS 1000

static void commit_pair(struct gb_simstore *sim, struct goblin_slice value, int64_t expires_ms)
{
    const struct goblin_put_options options = {.expires_ms = expires_ms};
    struct goblin_change changes[] = {
        {.key = KEY, .value = value, .options = &options},
        {.key = GOBLIN_LITERAL("another key"), .value = value},
    };
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, GOBLIN_DURABILITY_NONE, NULL),
                     GOBLIN_OK);
}

/* Stores two values of the key in two write blocks, and fails the `nth` of the two writes. Returns
 * the slot (the index in the segment table) of their segment. */
static uint32_t fail_one_of_two_blocks(struct gb_simstore *sim, unsigned nth)
{
    assert_int_equal(gb_simstore_try_put(sim, 1, 100, 1, GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
    struct gb_lane *lane = &sim->store->lanes[0];
    const uint32_t slot = lane->segment->slot;
    simdisk_hold_back(sim->disk, true);
    commit_pair(sim, GOBLIN_LITERAL("old"), 0);
    simdisk_fail_nth(sim->disk, SIMDISK_WRITE, nth);
    gb_lane_lock(lane);
    assert_int_equal(gb_lane_submit(lane, lane->current), 0);
    gb_lane_unlock(lane);
    commit_pair(sim, GOBLIN_LITERAL("new"), sim->now_ms + LIFE_MS);
    simdisk_hold_back(sim->disk, false);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    assert_true(atomic_load(&sim->store->segments.table[slot].health.failing));
    return slot;
}

static void expire_and_collect(struct gb_simstore *sim, uint32_t slot)
{
    struct gb_segment *segment = &sim->store->segments.table[slot];
    sim->now_ms += LIFE_MS;
    (void)gb_footers_settle(sim->store, true);
    if (sim->options.mode == GOBLIN_MODE_CACHE) {
        gb_maintenance_tick(sim->store); /* which forgets the object without a tombstone */
    }
    if (gb_segment_is_log(segment)) {
        (void)gb_reclaim_segment(sim->store, segment);
    }
    assert_false(gb_segment_is_log(segment));
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

static void check_one(enum goblin_mode mode, unsigned nth, bool crashes_between)
{
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    struct gb_simstore *sim = state;
    sim->options.mode = mode;
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
    const uint32_t slot = fail_one_of_two_blocks(sim, nth);
    if (crashes_between) {
        gb_simstore_crash(sim);
    }
    expire_and_collect(sim, slot);
    gb_simstore_crash(sim);
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, KEY, &info), GOBLIN_MISS);
    assert_int_equal(gb_simstore_teardown(&state), 0);
}

static void check_mode(enum goblin_mode mode)
{
    for (unsigned nth = 1; nth <= 2; nth++) {
        check_one(mode, nth, false);
        check_one(mode, nth, true);
    }
}

static void cache__keeps_a_replaced_value_away_after_its_replacement_expires(void **state)
{
    (void)state;
    check_mode(GOBLIN_MODE_CACHE);
}

static void store__keeps_a_replaced_value_away_after_its_replacement_expires(void **state)
{
    (void)state;
    check_mode(GOBLIN_MODE_STORE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cache__keeps_a_replaced_value_away_after_its_replacement_expires),
        cmocka_unit_test(store__keeps_a_replaced_value_away_after_its_replacement_expires),
    };
    return gb_fixture_run("rescued_batches", tests);
}
