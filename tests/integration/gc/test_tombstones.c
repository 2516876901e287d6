/* Tombstones and metadata updates give their space back, also behind segments that are all live. */
#include "engine/keeper.h"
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
            gb_keeper_round(sim->store);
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_deletes),
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_renewed_expiries),
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_the_tombstones_of_another_lane),
        GB_ON_A_SIMULATED_DISK(store__refuses_no_renewed_expiry),
    };
    return cmocka_run_group_tests_name("tombstones", tests, NULL, NULL);
}
