/*
 * Tests a race between a put and the *ordered set*, the sorted set of keys that a store builds for
 * scans and frees when memory is short.
 *
 * A put's first attempt to get memory can fail because the set holds that memory. If another thread
 * then frees the set, the put finds nothing left to free, but must try again instead of failing. To
 * force this order on one thread, the linker (--wrap) replaces gb_residency_acquire with
 * fake_acquire, which builds the set, frees it, and reports that there was no memory.
 */
#include "engine/log/lane.h"
#include "lib/simstore.h"

struct gb_cursor *real_acquire(struct goblin *store, struct gb_cursor *own, uint32_t bytes,
                               bool nowait) __asm__("__real_gb_residency_acquire");
struct gb_cursor *fake_acquire(struct goblin *store, struct gb_cursor *own, uint32_t bytes,
                               bool nowait) __asm__("__wrap_gb_residency_acquire");

static bool next_attempt_fails;

static void build_set(struct goblin *store)
{
    while (gb_ordered_build(store) == 0) {
    }
}

struct gb_cursor *fake_acquire(struct goblin *store, struct gb_cursor *own, uint32_t bytes,
                               bool nowait)
{
    if (!next_attempt_fails) {
        return real_acquire(store, own, bytes, nowait);
    }
    next_attempt_fails = false;
    build_set(store);
    assert_true(gb_ordered_drop(store));
    return NULL;
}

static void acquire_during_drop(struct gb_simstore *sim)
{
    struct gb_lane *lane = &sim->store->lanes[0];
    next_attempt_fails = true;
    gb_lane_lock(lane);
    struct gb_cursor *cursor = gb_lane_acquire_cursor(lane, 64, false);
    gb_residency_release_cursor(sim->store, cursor);
    gb_lane_unlock(lane);
    assert_non_null(cursor);
    assert_false(next_attempt_fails);
}

static void acquire__tries_again_if_another_thread_has_freed_the_set(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    build_set(sim->store);
    acquire_during_drop(sim);
}

static void acquire__tries_again_if_the_set_was_built_and_freed_meanwhile(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    assert_int_equal(gb_ordered_bytes(&sim->store->ordered), 0);
    acquire_during_drop(sim);
}

#define ON_A_STORE(test)                                                                           \
    cmocka_unit_test_setup_teardown(test, gb_simstore_setup, gb_simstore_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_A_STORE(acquire__tries_again_if_another_thread_has_freed_the_set),
        ON_A_STORE(acquire__tries_again_if_the_set_was_built_and_freed_meanwhile),
    };
    return cmocka_run_group_tests_name("ordered_race", tests, NULL, NULL);
}
