/* Space that holds no record comes back: the unwritten ends of segments after restarts, and the
 * padding of small durable writes. */
#include <errno.h>

#include "engine/maintenance.h"
#include "lib/sanitized.h"
#include "lib/simstore.h"

#define SMALL      2u
#define FILLER     (12 * GB_KIB)
#define FIRST_FILL 1000000u /* number of the first key that fills a store */
#define CYCLES     (GB_SANITIZED ? 100u : 300u)

static void configure(struct gb_simstore *sim, enum goblin_mode mode)
{
    sim->options.mode = mode;
    sim->options.dir_count = 1;
    sim->options.size_bytes = 32 * GB_MIB;
    sim->options.lanes = 4;
}

/* Adds objects until the first refusal or eviction. Returns the live bytes before it. */
static uint64_t fill(struct gb_simstore *sim)
{
    for (uint64_t number = FIRST_FILL;; number++) {
        uint64_t live = gb_simstore_stats(sim).live_bytes;
        int rc = gb_simstore_try_put(sim, number, FILLER, number, GOBLIN_DURABILITY_NONE);
        gb_maintenance_tick(sim->store);
        if (rc == -ENOSPC || gb_simstore_stats(sim).left_disk > 0) {
            return live;
        }
        assert_int_equal(rc, GOBLIN_OK);
    }
}

static uint64_t capacity_of_new(enum goblin_mode mode)
{
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    configure(state, mode);
    gb_simstore_open(state);
    uint64_t live = fill(state);
    assert_int_equal(gb_simstore_teardown(&state), 0);
    return live;
}

static void restart(struct gb_simstore *sim, bool killed)
{
    if (killed) {
        gb_simstore_crash(sim);
    } else {
        gb_simstore_close(sim);
        gb_simstore_open(sim);
    }
}

/* `each` objects of `size` between two restarts. */
struct cycles {
    unsigned count;
    unsigned each;
    size_t size;
};

static void expect_capacity_after(enum goblin_mode mode, bool killed, struct cycles cycles)
{
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    struct gb_simstore *sim = state;
    configure(sim, mode);
    gb_simstore_open(sim);
    uint64_t total = (uint64_t)cycles.count * cycles.each;
    for (uint64_t number = 0; number < total; number++) {
        gb_simstore_put(sim, number, cycles.size);
        if ((number + 1) % cycles.each == 0) {
            assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
            restart(sim, killed);
        }
    }
    for (uint64_t number = 0; number < total; number++) {
        gb_simstore_expect(sim, number, cycles.size, number);
    }
    assert_in_range(fill(sim), capacity_of_new(mode) * 95 / 100, sim->options.size_bytes);
    assert_int_equal(gb_simstore_teardown(&state), 0);
}

static void expect_capacity_always_after(struct cycles cycles)
{
    expect_capacity_after(GOBLIN_MODE_STORE, false, cycles);
    expect_capacity_after(GOBLIN_MODE_STORE, true, cycles);
    expect_capacity_after(GOBLIN_MODE_CACHE, false, cycles);
    expect_capacity_after(GOBLIN_MODE_CACHE, true, cycles);
}

static void restarts__with_one_small_put_each_cost_no_capacity(void **state)
{
    (void)state;
    expect_capacity_always_after((struct cycles){.count = CYCLES, .each = 1, .size = SMALL});
}

static void restarts__that_leave_segments_half_written_cost_no_capacity(void **state)
{
    (void)state;
    expect_capacity_always_after((struct cycles){.count = 7, .each = 200, .size = FILLER});
}

/* Each takes a block of 4 KiB: twice the size of the store in all. */
static void put_small_and_durable(struct gb_simstore *sim)
{
    gb_simstore_open(sim);
    uint64_t count = 2 * sim->options.size_bytes / GB_BLOCK;
    for (uint64_t number = 0; number < count; number++) {
        assert_int_equal(gb_simstore_try_put(sim, number, SMALL, number, GOBLIN_DURABILITY_WRITTEN),
                         GOBLIN_OK);
    }
    assert_int_equal(gb_simstore_stats(sim).objects, count);
}

static void store__takes_back_the_padding_of_durable_puts(void **state)
{
    configure(*state, GOBLIN_MODE_STORE);
    put_small_and_durable(*state);
}

static void cache__evicts_nothing_for_the_padding_of_durable_puts(void **state)
{
    configure(*state, GOBLIN_MODE_CACHE);
    put_small_and_durable(*state);
}

static void expect_rest_when_full(size_t key_len, size_t size)
{
    static unsigned char bytes[GB_MIB];
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    struct gb_simstore *sim = state;
    configure(sim, GOBLIN_MODE_STORE);
    sim->options.size_bytes = 12 * GB_MIB;
    sim->options.memory_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    int rc = GOBLIN_OK;
    for (uint64_t number = 0; rc == GOBLIN_OK; number++) {
        gb_store_le64(bytes, number);
        rc = goblin_put(sim->store, (struct goblin_slice){bytes, key_len},
                        (struct goblin_slice){bytes, size}, NULL, NULL);
    }
    assert_int_equal(rc, -ENOSPC);
    gb_maintenance_tick(sim->store);
    uint64_t copied = gb_simstore_stats(sim).reinserted_bytes;
    gb_maintenance_tick(sim->store);
    gb_maintenance_tick(sim->store);
    assert_int_equal(gb_simstore_stats(sim).reinserted_bytes, copied);
    assert_int_equal(gb_simstore_teardown(&state), 0);
}

/* Summaries, alignment and the gap behind the last record come back with every copy. */
static void full_store__does_not_copy_what_wins_nothing(void **state)
{
    (void)state;
    static const size_t sizes[] = {0, 100, 16385, 20000, 50000, 70000, 300000};
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        expect_rest_when_full(8, sizes[i]);
        expect_rest_when_full(GOBLIN_KEY_MAX, sizes[i]);
    }
}

/* Frees a third of every segment and leaves the cleaner its last free one. Returns the number
 * behind the last key. */
static uint64_t fill_and_thin_out(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.size_bytes = 8 * GB_MIB;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
    uint64_t end = 0;
    while (gb_simstore_try_put(sim, end, FILLER, end, GOBLIN_DURABILITY_NONE) == GOBLIN_OK) {
        end++;
    }
    for (uint64_t number = 0; number < end; number += 3) {
        struct gb_key key;
        assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, number), NULL), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    return end;
}

/* A crash in the middle of a copy can cost a free segment. Crashes at the cleaner's `nth` write
 * until none is left, and returns whether that happened. */
static bool crash_while_copying(struct gb_simstore *sim, unsigned nth)
{
    for (unsigned i = 0; i < 20 && gb_simstore_stats(sim).segments_free > 0; i++) {
        gb_simstore_crash(sim);
        simdisk_cut_at_nth(sim->disk, SIMDISK_WRITE, nth);
        gb_maintenance_tick(sim->store);
        simdisk_cut_at_nth(sim->disk, SIMDISK_WRITE, 0);
    }
    gb_simstore_crash(sim);
    return gb_simstore_stats(sim).segments_free == 0;
}

static void expect_recovery(struct gb_simstore *sim, uint64_t end)
{
    gb_simstore_put(sim, end, FILLER);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    gb_simstore_expect(sim, end, FILLER, end);
    for (uint64_t number = 0; number < end; number++) {
        if (number % 3 == 0) {
            assert_false(gb_simstore_has(sim, number));
        } else {
            gb_simstore_expect(sim, number, FILLER, number);
        }
    }
}

static void expect_recovery_from_each_write(bool closes)
{
    unsigned without_free_segment = 0;
    for (unsigned nth = 1; nth <= 8; nth++) {
        void *state = NULL;
        assert_int_equal(gb_simstore_setup(&state), 0);
        struct gb_simstore *sim = state;
        uint64_t end = fill_and_thin_out(sim);
        if (crash_while_copying(sim, nth)) {
            without_free_segment++;
        }
        if (closes) {
            restart(sim, false);
        }
        expect_recovery(sim, end);
        assert_int_equal(gb_simstore_teardown(&state), 0);
    }
    assert_true(without_free_segment >= 2);
}

static void store__recovers_from_crashes_that_took_its_last_free_segment(void **state)
{
    (void)state;
    expect_recovery_from_each_write(false);
}

static void store__recovers_from_them_after_a_clean_close_too(void **state)
{
    (void)state;
    expect_recovery_from_each_write(true);
}

/* Reads fail from the cleaner's `nth` on, and the store is closed before they work again. Repeats
 * that until no segment is free, and returns whether that happened. */
static bool close_while_copying(struct gb_simstore *sim, unsigned nth)
{
    restart(sim, false);
    for (unsigned i = 0; i < 20 && gb_simstore_stats(sim).segments_free > 0; i++) {
        simdisk_fail_from_nth(sim->disk, SIMDISK_READ, nth);
        gb_maintenance_tick(sim->store);
        gb_simstore_close(sim);
        simdisk_fail_from_nth(sim->disk, SIMDISK_READ, 0);
        gb_simstore_open(sim);
    }
    return gb_simstore_stats(sim).segments_free == 0;
}

static void store__recovers_from_a_close_without_a_free_segment(void **state)
{
    (void)state;
    unsigned without_free_segment = 0;
    for (unsigned nth = 1; nth <= 8; nth++) {
        void *sim = NULL;
        assert_int_equal(gb_simstore_setup(&sim), 0);
        uint64_t end = fill_and_thin_out(sim);
        if (close_while_copying(sim, nth)) {
            without_free_segment++;
        }
        expect_recovery(sim, end);
        assert_int_equal(gb_simstore_teardown(&sim), 0);
    }
    assert_true(without_free_segment >= 1);
}

/* While a put waits, garbage collection may free no segment but leave room in the lane's own. */
static void full_store__takes_overwrites_with_less_than_a_segment_to_win(void **state)
{
    struct gb_simstore *sim = *state;
    configure(sim, GOBLIN_MODE_STORE);
    sim->options.size_bytes = 16 * GB_MIB;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
    uint64_t count = 0;
    while (gb_simstore_try_put(sim, count, 5 * FILLER, count, GOBLIN_DURABILITY_NONE) > 0) {
        count++;
    }
    for (uint64_t number = 0; number < 4; number++) {
        struct gb_key key;
        assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, number), NULL), GOBLIN_OK);
    }
    for (uint64_t i = 0; i < 100; i++) {
        gb_simstore_put(sim, 4 + i * 37 % (count - 4), 5 * FILLER);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(restarts__with_one_small_put_each_cost_no_capacity),
        cmocka_unit_test(restarts__that_leave_segments_half_written_cost_no_capacity),
        GB_ON_A_SIMULATED_DISK(store__takes_back_the_padding_of_durable_puts),
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_the_padding_of_durable_puts),
        cmocka_unit_test(full_store__does_not_copy_what_wins_nothing),
        GB_ON_A_SIMULATED_DISK(full_store__takes_overwrites_with_less_than_a_segment_to_win),
        GB_ON_A_SIMULATED_DISK(store__recovers_from_crashes_that_took_its_last_free_segment),
        GB_ON_A_SIMULATED_DISK(store__recovers_from_them_after_a_clean_close_too),
        cmocka_unit_test(store__recovers_from_a_close_without_a_free_segment),
    };
    return cmocka_run_group_tests_name("space", tests, NULL, NULL);
}
