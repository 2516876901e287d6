/* Tombstones and metadata updates give their space back, also behind segments that are all live.
 * Moving them completes no part of a batch. */
#include <goblin/batch.h>

#include "engine/gc/reclaim.h"
#include "engine/log/footers.h"
#include "engine/log/lane.h"
#include "engine/maintenance.h"
#include "lib/simstore.h"

#define STORE_BYTES (32 * GB_MIB)
#define BYTES       10000u
#define OBJECTS     (STORE_BYTES / 3 / BYTES)
#define KEY_BYTES   1000u
#define STEPS       (2 * STORE_BYTES / KEY_BYTES)

typedef void (*step_fn)(struct gb_simstore *sim, struct goblin_slice key);

static void delete_and_put(struct gb_simstore *sim, struct goblin_slice key)
{
    assert_int_equal(goblin_delete(sim->store, key, NULL), GOBLIN_OK);
    assert_int_equal(goblin_put(sim->store, key, GOBLIN_LITERAL("x"), NULL, NULL), GOBLIN_OK);
}

static void renew(struct gb_simstore *sim, struct goblin_slice key)
{
    const struct goblin_amendment amendment = {.what = GOBLIN_AMEND_EXPIRES,
                                               .expires_ms = ++sim->now_ms + 1000000};
    assert_int_equal(goblin_amend(sim->store, key, &amendment, NULL), GOBLIN_OK);
}

static void expect_no_loss(struct gb_simstore *sim, unsigned lanes, step_fn step)
{
    static const char text[KEY_BYTES] = "lock";
    const struct goblin_slice key = {text, sizeof(text)};
    sim->options.dir_count = 1;
    sim->options.size_bytes = STORE_BYTES;
    sim->options.lanes = lanes;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < OBJECTS; i++) {
        gb_simstore_put(sim, i, BYTES);
    }
    assert_int_equal(goblin_put(sim->store, key, GOBLIN_LITERAL("x"), NULL, NULL), GOBLIN_OK);
    for (unsigned i = 0; i < STEPS; i++) {
        step(sim, key);
        if (i % 64 == 0) {
            gb_maintenance_tick(sim->store);
        }
    }
    const struct goblin_stats stats = gb_simstore_stats(sim);
    assert_int_equal(stats.left_disk, 0);
    /* A step writes its key at most four times: in two records and in their summaries. */
    assert_in_range(stats.device_write_bytes, 2 * STORE_BYTES, 2 * STEPS * 4 * KEY_BYTES);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    for (unsigned i = 0; i < OBJECTS; i++) {
        gb_simstore_expect(sim, i, BYTES, i);
    }
}

static void cache__evicts_nothing_for_deletes(void **state)
{
    expect_no_loss(*state, 1, delete_and_put);
}

static void cache__evicts_nothing_for_renewed_expiries(void **state)
{
    expect_no_loss(*state, 1, renew);
}

static void cache__evicts_nothing_for_the_tombstones_of_another_lane(void **state)
{
    expect_no_loss(*state, 4, renew);
}

static void store__refuses_no_renewed_expiry(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    expect_no_loss(sim, 1, renew);
}

/* A checkpoint lists only objects, so the segments of tombstones look empty after a start. */
static void expect_no_copies_after_a_start(struct gb_simstore *sim)
{
    static const char text[KEY_BYTES] = "lock";
    const struct goblin_slice key = {text, sizeof(text)};
    sim->options.dir_count = 1;
    sim->options.size_bytes = STORE_BYTES;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < OBJECTS / 10; i++) {
        gb_simstore_put(sim, i, BYTES);
    }
    assert_int_equal(goblin_put(sim->store, key, GOBLIN_LITERAL("x"), NULL, NULL), GOBLIN_OK);
    for (unsigned i = 0; i < STORE_BYTES / 4 / KEY_BYTES; i++) {
        renew(sim, key);
    }
    gb_simstore_close(sim);
    gb_simstore_open(sim);
    for (unsigned i = 0; i < STORE_BYTES / 2 / BYTES; i++) {
        gb_simstore_put(sim, OBJECTS + i, BYTES);
        gb_maintenance_tick(sim->store);
    }
    const struct goblin_stats stats = gb_simstore_stats(sim);
    assert_int_equal(stats.left_disk, 0);
    /* The new objects, and one move of the old ones. */
    assert_in_range(stats.device_write_bytes, STORE_BYTES / 2, STORE_BYTES / 3 * 2);
}

static void cache__copies_no_tombstones_after_a_start(void **state)
{
    expect_no_copies_after_a_start(*state);
}

static void store__copies_no_tombstones_after_a_start(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    expect_no_copies_after_a_start(sim);
}

/* ---- batches -------------------------------------------------------------------------------- */

static struct gb_lane *lane_of(struct gb_simstore *sim, uint64_t number)
{
    struct gb_key text;
    const struct goblin_slice key = gb_key_at(&text, number);
    return gb_store_lane(sim->store, key.data, key.len);
}

static void delete_pair(struct gb_simstore *sim, uint64_t first, uint64_t second)
{
    struct gb_key keys[2];
    struct goblin_change changes[2] = {{.key = gb_key_at(&keys[0], first), .remove = true},
                                       {.key = gb_key_at(&keys[1], second), .remove = true}};
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, GOBLIN_DURABILITY_NONE, NULL),
                     GOBLIN_OK);
}

/* Returns a sealed segment, not the oldest of its lane, with the records of `step` for key 0. */
static struct gb_segment *make_victim(struct gb_simstore *sim, step_fn step)
{
    struct gb_key key;
    struct gb_lane *lane = lane_of(sim, 0);
    gb_simstore_put(sim, 0, 1);
    assert_int_equal(gb_lane_roll(lane), 0);
    step(sim, gb_key_at(&key, 0));
    struct gb_segment *victim = lane->segment;
    assert_int_equal(gb_lane_roll(lane), 0);
    assert_true(gb_footers_settle(sim->store, true) > 0);
    return victim;
}

/* A batch deletes key 0 and one in another lane, and `later` batches delete a key in the lane of 0.
 * The process dies at the `nth` operation of a collection. Returns whether the batch was undone. */
static bool kill_while_collecting(struct gb_simstore *sim, step_fn step, unsigned later,
                                  unsigned nth)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.lanes = 2;
    gb_simstore_open(sim);
    uint64_t partner = 1;
    uint64_t neighbour = 1;
    for (uint64_t i = 1; i < 64; i++) {
        *(lane_of(sim, i) == lane_of(sim, 0) ? &neighbour : &partner) = i;
    }
    struct gb_segment *victim = make_victim(sim, step);
    gb_simstore_put(sim, partner, 1);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    delete_pair(sim, 0, partner);
    for (unsigned i = 0; i < later; i++) {
        gb_simstore_put(sim, neighbour, 1);
        delete_pair(sim, neighbour, neighbour);
    }
    simdisk_set_cuts_only_kill(sim->disk, true);
    simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, nth);
    (void)gb_reclaim_segment(sim->store, victim);
    simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, 0);
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_has(sim, 0), gb_simstore_has(sim, partner));
    return gb_simstore_has(sim, 0);
}

static void expect_whole_batches(unsigned later)
{
    enum { KILLS = 48 };
    unsigned undone = 0;
    for (unsigned i = 0; i < KILLS; i++) {
        void *sim = NULL;
        assert_int_equal(gb_simstore_setup(&sim), 0);
        if (kill_while_collecting(sim, i % 2 == 0 ? delete_and_put : renew, later, 1 + i / 2)) {
            undone++;
        }
        assert_int_equal(gb_simstore_teardown(&sim), 0);
    }
    assert_in_range(undone, 1, KILLS - 1);
}

static void collection__repeats_no_delete_of_an_unwritten_batch(void **state)
{
    (void)state;
    expect_whole_batches(0);
}

static void collection__repeats_none_after_many_more_deletes(void **state)
{
    (void)state;
    expect_whole_batches(1100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_deletes),
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_renewed_expiries),
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_the_tombstones_of_another_lane),
        GB_ON_A_SIMULATED_DISK(store__refuses_no_renewed_expiry),
        GB_ON_A_SIMULATED_DISK(cache__copies_no_tombstones_after_a_start),
        GB_ON_A_SIMULATED_DISK(store__copies_no_tombstones_after_a_start),
        cmocka_unit_test(collection__repeats_no_delete_of_an_unwritten_batch),
        cmocka_unit_test(collection__repeats_none_after_many_more_deletes),
    };
    return cmocka_run_group_tests_name("tombstones", tests, NULL, NULL);
}
