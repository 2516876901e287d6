/* Outside cache mode, a change of any durability survives a power cut five seconds later. */
#include <time.h>

#include <goblin/batch.h>

#include "engine/log/sync_timer.h"
#include "engine/maintenance.h"
#include "lib/simstore.h"

static constexpr int64_t TICK_MS = 200; /* the sealer's longest pause */
static constexpr int64_t PROMISE_MS = 5000;
static constexpr size_t SIZE = 100;
static constexpr size_t STREAMED_SIZE = 2 * GB_MIB;

static void open_store(struct gb_simstore *sim, enum goblin_mode mode)
{
    sim->options.mode = mode;
    sim->options.flush_ms = 0;
    gb_simstore_open(sim);
}

static void pass_time(struct gb_simstore *sim, struct gb_sync_timer *timer, int64_t ms)
{
    for (int64_t passed = 0; passed < ms; passed += TICK_MS) {
        sim->now_ms += TICK_MS;
        gb_maintenance_tick(sim->store);
        gb_sync_timer_tick(timer, sim->store, sim->now_ms);
    }
}

static void cut_power(struct gb_simstore *sim, struct gb_sync_timer *timer)
{
    goblin_reader_destroy(sim->reader);
    sim->reader = nullptr;
    simdisk_power_cut_tearing_all(sim->disk);
    gb_store_abandon(sim->store);
    sim->store = nullptr;
    simdisk_restart(sim->disk);
    gb_simstore_open(sim);
    *timer = (struct gb_sync_timer){};
}

static void wait_and_cut_power(struct gb_simstore *sim, struct gb_sync_timer *timer)
{
    pass_time(sim, timer, PROMISE_MS);
    cut_power(sim, timer);
}

static uint64_t count_syncs(const struct gb_simstore *sim)
{
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    return counts.operations[SIMDISK_SYNC];
}

static void check_each_change(struct gb_simstore *sim, enum goblin_mode mode)
{
    struct gb_sync_timer timer = {};
    struct gb_key keys[2];
    struct goblin_info info;
    open_store(sim, mode);
    gb_simstore_put(sim, 1, SIZE);
    gb_simstore_put(sim, 2, STREAMED_SIZE);
    wait_and_cut_power(sim, &timer);
    gb_simstore_expect(sim, 1, SIZE, 1);
    gb_simstore_expect(sim, 2, STREAMED_SIZE, 2);

    const struct goblin_slice first = gb_key_at(&keys[0], 1);
    assert_int_equal(goblin_touch(sim->store, first, 2 * sim->now_ms, GOBLIN_DURABILITY_NONE),
                     GOBLIN_OK);
    wait_and_cut_power(sim, &timer);
    assert_int_equal(goblin_stat(sim->store, first, &info), GOBLIN_OK);
    assert_true(info.expires_ms > sim->now_ms);

    assert_int_equal(goblin_delete(sim->store, first, nullptr), GOBLIN_OK);
    wait_and_cut_power(sim, &timer);
    assert_false(gb_simstore_has(sim, 1));

    struct goblin_change changes[] = {{.key = first, .value = GOBLIN_LITERAL("batched")},
                                      {.key = gb_key_at(&keys[1], 2), .remove = true}};
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, GOBLIN_DURABILITY_NONE, nullptr),
                     GOBLIN_OK);
    wait_and_cut_power(sim, &timer);
    assert_true(gb_simstore_has(sim, 1) && !gb_simstore_has(sim, 2));

    assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
    wait_and_cut_power(sim, &timer);
    assert_false(gb_simstore_has(sim, 1));
}

static void an_idle_store__syncs_each_kind_of_change(void **state)
{
    check_each_change(*state, GOBLIN_MODE_STORE);
}

static void a_volatile_store__does_too(void **state)
{
    check_each_change(*state, GOBLIN_MODE_VOLATILE);
}

static void a_busy_store__loses_at_most_five_seconds(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_sync_timer timer = {};
    constexpr uint64_t recent = PROMISE_MS / TICK_MS;
    uint64_t next = 0;
    open_store(sim, GOBLIN_MODE_STORE);
    /* The power is cut in each phase of the timer. */
    for (uint64_t count = 2 * recent; count < 3 * recent; count++) {
        const uint64_t first = next;
        for (; next < first + count; next++) {
            gb_simstore_put(sim, next, SIZE);
            pass_time(sim, &timer, TICK_MS);
        }
        cut_power(sim, &timer);
        for (uint64_t number = first; number <= next - recent; number++) {
            gb_simstore_expect(sim, number, SIZE, number);
        }
    }
}

static void a_store_without_changes__is_neither_written_nor_synced(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_sync_timer timer = {};
    struct simdisk_counts counts[2];
    open_store(sim, GOBLIN_MODE_STORE);
    gb_simstore_put(sim, 1, SIZE);
    pass_time(sim, &timer, PROMISE_MS);
    simdisk_counts(sim->disk, &counts[0]);
    gb_simstore_expect(sim, 1, SIZE, 1);
    pass_time(sim, &timer, 20 * PROMISE_MS);
    simdisk_counts(sim->disk, &counts[1]);
    assert_int_equal(counts[1].changes, counts[0].changes);
    assert_int_equal(counts[1].operations[SIMDISK_SYNC], counts[0].operations[SIMDISK_SYNC]);
}

static void a_failed_sync__is_repeated(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_sync_timer timer = {};
    open_store(sim, GOBLIN_MODE_STORE);
    gb_simstore_put(sim, 1, SIZE);
    pass_time(sim, &timer, TICK_MS);
    simdisk_fail_nth(sim->disk, SIMDISK_SYNC, 1);
    pass_time(sim, &timer, PROMISE_MS);
    wait_and_cut_power(sim, &timer);
    gb_simstore_expect(sim, 1, SIZE, 1);
}

static void expect_no_sync(struct gb_simstore *sim, struct gb_sync_timer *timer)
{
    gb_simstore_put(sim, 1, SIZE);
    pass_time(sim, timer, TICK_MS);
    const uint64_t syncs = count_syncs(sim);
    pass_time(sim, timer, 4 * PROMISE_MS);
    assert_int_equal(count_syncs(sim), syncs);
}

static void a_cache__is_not_synced(void **state)
{
    struct gb_sync_timer timer = {};
    open_store(*state, GOBLIN_MODE_CACHE);
    expect_no_sync(*state, &timer);
}

static void a_longer_flush_time__delays_the_sync(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_sync_timer timer = {};
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.flush_ms = 5 * PROMISE_MS;
    gb_simstore_open(sim);
    expect_no_sync(sim, &timer);
    wait_and_cut_power(sim, &timer);
    gb_simstore_expect(sim, 1, SIZE, 1);
}

static bool is_synced(struct gb_lane *lane)
{
    (void)pthread_mutex_lock(&lane->sync_lock);
    const bool synced = lane->synced_serial > 0;
    (void)pthread_mutex_unlock(&lane->sync_lock);
    return synced;
}

static void the_sealer__runs_the_timer(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_STORE;
    fixture->options.lanes = 1;
    gb_fixture_open(fixture);
    struct gb_lane *lane = &fixture->store->lanes[0];
    assert_false(is_synced(lane));
    assert_int_equal(gb_fixture_put(fixture, 1, SIZE, 1), GOBLIN_OK);
    for (unsigned polls = 0; !is_synced(lane); polls++) {
        assert_true(polls < 6000); /* ends a hung test */
        (void)nanosleep(&(struct timespec){.tv_nsec = 10000000}, nullptr);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(an_idle_store__syncs_each_kind_of_change),
        GB_ON_A_SIMULATED_DISK(a_volatile_store__does_too),
        GB_ON_A_SIMULATED_DISK(a_busy_store__loses_at_most_five_seconds),
        GB_ON_A_SIMULATED_DISK(a_store_without_changes__is_neither_written_nor_synced),
        GB_ON_A_SIMULATED_DISK(a_failed_sync__is_repeated),
        GB_ON_A_SIMULATED_DISK(a_cache__is_not_synced),
        GB_ON_A_SIMULATED_DISK(a_longer_flush_time__delays_the_sync),
        cmocka_unit_test_setup_teardown(the_sealer__runs_the_timer, gb_fixture_setup_sync,
                                        gb_fixture_teardown),
    };
    return cmocka_run_group_tests_name("sync_timer", tests, nullptr, nullptr);
}
