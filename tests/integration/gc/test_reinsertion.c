/* A cache whose disk is full keeps the objects that are read, at a bounded cost in writes. */
#include <errno.h>

#include "base/macros.h"
#include "engine/recovery/recover.h"
#include "engine/resize/resize.h"
#include "lib/simstore.h"

#define STORE  (36 * GB_MIB)
#define FILLER 40000u

static uint64_t next_filler = 1000000;

static void open_cache(struct gb_simstore *sim)
{
    sim->options.size_bytes = STORE;
    sim->options.segment_bytes = GB_MIB;
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
}

/* Puts objects that are never read. Without threads, each put that lacks space waits for it. */
static void put_fillers(struct gb_simstore *sim, uint64_t bytes)
{
    for (uint64_t i = 0; i < bytes / FILLER; i++) {
        gb_simstore_put(sim, next_filler++, FILLER);
    }
}

/* Precedes a put as a program that fills a cache does. Otherwise the first read would not count. */
static void miss(struct gb_simstore *sim, uint64_t number)
{
    struct gb_key key;
    struct goblin_buffer buffer = {};
    assert_int_equal(goblin_load(sim->reader, gb_key_at(&key, number), &buffer, NULL, NULL),
                     GOBLIN_MISS);
}

static void read_times(struct gb_simstore *sim, uint64_t number, size_t size, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        gb_simstore_expect(sim, number, size, number);
    }
}

static const size_t sizes[] = {1, 3000, 50000, 400000, 5000000};

static void put_each_size(struct gb_simstore *sim)
{
    for (unsigned i = 0; i < GB_ARRAY_LEN(sizes); i++) {
        miss(sim, i);
        gb_simstore_put(sim, i, sizes[i]);
    }
}

static void read_each_size(struct gb_simstore *sim, unsigned times)
{
    for (unsigned i = 0; i < GB_ARRAY_LEN(sizes); i++) {
        read_times(sim, i, sizes[i], times);
    }
}

static void expect_each_size(struct gb_simstore *sim, bool present)
{
    for (unsigned i = 0; i < GB_ARRAY_LEN(sizes); i++) {
        assert_int_equal(gb_simstore_has(sim, i), present);
    }
}

/* Puts fillers until the cache has evicted one that is newer than all its present objects. */
static void turn_over(struct gb_simstore *sim)
{
    uint64_t first = next_filler;
    do {
        put_fillers(sim, FILLER);
    } while (gb_simstore_has(sim, first));
}

static void two_reads__earn_a_value_of_any_size_two_reinsertions(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    put_each_size(sim);
    read_each_size(sim, 2);
    for (unsigned round = 1; round <= 3; round++) {
        turn_over(sim);
        expect_each_size(sim, round <= 2);
    }
}

static void upload__earns_a_reinsertion_only_by_its_second_read(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    for (unsigned reads = 1; reads <= 2; reads++) {
        for (unsigned i = 0; i < GB_ARRAY_LEN(sizes); i++) {
            struct gb_key key;
            struct goblin_info info;
            gb_simstore_put(sim, i, sizes[i]);
            read_times(sim, i, sizes[i], reads);
            assert_int_equal(goblin_stat(sim->store, gb_key_at(&key, i), &info), GOBLIN_OK);
            assert_int_equal(info.accesses, reads);
        }
        turn_over(sim);
        expect_each_size(sim, reads == 2);
    }
}

static void working_set__stays_whole_although_it_fills_segments(void **state)
{
    enum { COUNT = 300, SIZE = 50000 };
    struct gb_simstore *sim = *state;
    open_cache(sim);
    for (unsigned i = 0; i < COUNT; i++) {
        gb_simstore_put(sim, i, SIZE);
    }
    for (unsigned round = 0; round < 4; round++) {
        for (unsigned i = 0; i < COUNT; i++) {
            read_times(sim, i, SIZE, 1);
        }
        put_fillers(sim, STORE / 3);
    }
    assert_true(gb_simstore_stats(sim).left_disk > 0);
}

static void skip_tick(struct goblin *store)
{
    atomic_fetch_add(&store->cleaning.failures, 1);
}

/* Each lane's copies overflow into a second segment, and the reserve has only one for all. */
static void working_set__stays_whole_in_several_lanes(void **state)
{
    enum { COUNT = 40, SIZE = 400000 };
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 64 * GB_MIB;
    sim->options.lanes = 4;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < COUNT; i++) {
        miss(sim, i);
        gb_simstore_put(sim, i, SIZE);
        read_times(sim, i, SIZE, 1);
    }
    /* Writers that outrun the cleaner leave no space in any lane. */
    void (*run_tick)(struct goblin *) = sim->store->run_tick;
    sim->store->run_tick = skip_tick;
    for (unsigned i = 0; i < 1500; i++) {
        int rc = gb_simstore_try_put(sim, next_filler++, FILLER, 1, GOBLIN_DURABILITY_NONE);
        assert_true(rc == GOBLIN_OK || rc == -ENOSPC);
    }
    sim->store->run_tick = run_tick;
    put_fillers(sim, 16 * GB_MIB);
    for (unsigned i = 0; i < COUNT; i++) {
        read_times(sim, i, SIZE, 1);
    }
}

static void popularity__survives_other_gets_a_restart_and_a_kill(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    put_each_size(sim);
    read_each_size(sim, 2);
    gb_simstore_put(sim, 100, 1);
    read_times(sim, 100, 1, 5000); /* the counts decay for residency */
    gb_simstore_close(sim);
    gb_simstore_open(sim);
    turn_over(sim);
    expect_each_size(sim, true);
    put_fillers(sim, 3 * GB_MIB); /* a checkpoint covers only sealed segments */
    assert_int_equal(gb_checkpoint_write(sim->store, GB_CHECKPOINT_RUNNING), 0);
    gb_simstore_crash(sim);
    turn_over(sim);
    read_each_size(sim, 1);
}

static void popularity__survives_a_resize(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    put_each_size(sim);
    read_each_size(sim, 1);
    gb_simstore_close(sim);
    sim->options.size_bytes += 4 * GB_MIB;
    const struct goblin_resize_options options = {.store = &sim->options};
    assert_int_equal(gb_resize_on(sim->disk, &options, false, NULL), GOBLIN_OK);
    gb_simstore_open(sim);
    turn_over(sim);
    read_each_size(sim, 1);
}

static bool always_lacks_space(struct gb_file *file, uint64_t bytes, bool exact)
{
    (void)file;
    (void)bytes;
    (void)exact;
    return true;
}

/* Another program takes all the space that the cache gives up. */
static void space_for_a_resize__costs_only_what_the_resize_needs(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    put_fillers(sim, STORE);
    uint64_t objects = gb_simstore_stats(sim).objects;
    gb_simstore_close(sim);
    struct goblin_options smaller = sim->options;
    smaller.size_bytes -= 4 * GB_MIB;
    const struct goblin_resize_options options = {.store = &smaller};
    struct gb_resize_inspection inspection;
    assert_int_equal(gb_resize_inspect(&inspection, sim->disk, &options, NULL), GOBLIN_OK);
    const struct gb_io_ops *usual = sim->disk->ops;
    struct gb_io_ops full = *usual;
    full.file_lacks_space = always_lacks_space;
    sim->disk->ops = &full;
    uint64_t evicted = 0;
    (void)gb_resize_make_space(sim->disk, &inspection, &options, &evicted);
    sim->disk->ops = usual;
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, objects - evicted);
    assert_in_range(evicted, 0, objects / 4);
}

/* Without a limit, every object would move three times. */
static void moves__take_at_most_twice_the_bytes_put(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    for (unsigned i = 0; i < 3 * STORE / FILLER; i++) {
        gb_simstore_put(sim, i, FILLER);
        read_times(sim, i, FILLER, 4);
    }
    const struct goblin_stats stats = gb_simstore_stats(sim);
    uint64_t after_full = stats.put_bytes - STORE * 3 / 4;
    assert_in_range(stats.reinserted_bytes, after_full, 2 * after_full + STORE);
}

static void hottest_objects__stay_when_the_credit_runs_out(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    put_each_size(sim);
    for (unsigned i = 0; i < 2 * STORE / FILLER; i++) {
        read_each_size(sim, i % 100 == 0 ? 16 : 0);
        gb_simstore_put(sim, next_filler, FILLER);
        read_times(sim, next_filler++, FILLER, 4);
    }
}

static int hold_chunk(void *arg, const struct goblin_chunk *chunk)
{
    (void)arg;
    return chunk->resident ? GOBLIN_CHUNK_DONE : GOBLIN_CHUNK_HOLD;
}

/* Its old segments are not free until the read ends, so there is no space to move all of it. */
static void large_value__stays_while_it_is_being_downloaded(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    miss(sim, 0);
    gb_simstore_put(sim, 0, 5000000);
    struct goblin_reader *reader = NULL;
    assert_int_equal(goblin_reader_create(&reader, sim->store, NULL), GOBLIN_OK);
    struct gb_key key;
    struct goblin_request request = {.key = gb_key_at(&key, 0), .on_chunk = hold_chunk};
    assert_int_equal(goblin_submit(reader, &request), GOBLIN_OK);
    put_fillers(sim, STORE);
    goblin_reader_destroy(reader);
    put_fillers(sim, STORE / 4);
    read_times(sim, 0, 5000000, 1);
}

/* No segment with an extent of an unfinished stream can be freed, and moves spread those out. */
static void streams__finish_although_everything_is_read(void **state)
{
    enum { STREAMS = 12, STEP = 20000, STEPS = 60 };
    static const unsigned char bytes[STEP];
    struct gb_simstore *sim = *state;
    sim->options.memory_bytes = 32 * GB_MIB;
    open_cache(sim);
    for (unsigned i = 0; i < STORE * 7 / 8 / FILLER; i++) {
        gb_simstore_put(sim, i, FILLER);
        read_times(sim, i, FILLER, i % 4 != 0 ? 4 : 0);
    }
    struct goblin_writer *writers[STREAMS];
    for (unsigned i = 0; i < STREAMS; i++) {
        struct gb_key key;
        assert_int_equal(goblin_writer_begin(&writers[i], sim->store,
                                             gb_key_at(&key, next_filler++), (uint64_t)STEP * STEPS,
                                             NULL),
                         GOBLIN_OK);
    }
    for (unsigned i = 0; i < STREAMS * STEPS; i++) {
        assert_int_equal(goblin_writer_write(writers[i % STREAMS], bytes, STEP), GOBLIN_OK);
    }
    for (unsigned i = 0; i < STREAMS; i++) {
        assert_int_equal(goblin_writer_commit(writers[i], NULL), GOBLIN_OK);
    }
}

static void waiting_put__does_not_wait_for_half_of_a_large_cache(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 200 * GB_MIB;
    sim->options.segment_bytes = GB_MIB;
    gb_simstore_open(sim);
    uint64_t moved = 0;
    for (unsigned i = 0; moved == 0 && i < 200 * GB_MIB / FILLER; i++) {
        miss(sim, i);
        gb_simstore_put(sim, i, FILLER);
        read_times(sim, i, FILLER, 1);
        moved = gb_simstore_stats(sim).reinserted_bytes;
    }
    assert_in_range(moved, GB_MIB, 84 * GB_MIB);
}

static void write_budget__covers_the_moves(void **state)
{
    enum { BURST_S = 600, RATE = 4096 };
    struct gb_simstore *sim = *state;
    sim->options.write_budget_day_bytes = UINT64_C(86400) * RATE;
    open_cache(sim);
    for (uint64_t seconds = 0; seconds * RATE < 2 * STORE; seconds += 10) {
        miss(sim, seconds);
        int rc = gb_simstore_try_put(sim, seconds, FILLER, seconds, GOBLIN_DURABILITY_NONE);
        assert_true(rc == GOBLIN_OK || rc == -EDQUOT);
        read_times(sim, seconds, FILLER, rc == GOBLIN_OK);
        sim->now_ms += 10000;
        assert_in_range(gb_simstore_stats(sim).device_write_bytes, 0,
                        (seconds + BURST_S) * RATE + GB_MIB / 4);
    }
    assert_true(gb_simstore_stats(sim).reinserted_bytes > STORE / 8);
}

/* The budget of ten minutes is far less than the objects that are read. */
static void write_budget__lets_moves_use_what_the_day_has_left(void **state)
{
    enum {
        COUNT = 150,
        DAY_S = 86400,
        DAY_BYTES = 100000000,
        STEP_S = 120,
        STEPS = DAY_S / STEP_S
    };
    static uint64_t written[5 * STEPS];
    struct gb_simstore *sim = *state;
    sim->options.write_budget_day_bytes = DAY_BYTES;
    open_cache(sim);
    gb_simstore_put(sim, COUNT, 3000000);
    sim->now_ms += 600000;
    for (unsigned i = 0; i < GB_ARRAY_LEN(written); i++) {
        sim->now_ms += INT64_C(1000) * STEP_S;
        bool busy = i >= 3 * STEPS; /* from then on, puts take all that they can get */
        for (unsigned n = 0; n < (busy ? 4 : 1); n++) {
            uint64_t number;
            if (i >= 50 && i < 50 + COUNT) {
                number = i - 50;
            } else {
                number = next_filler++;
            }
            int rc = gb_simstore_try_put(sim, number, FILLER, number, GOBLIN_DURABILITY_NONE);
            assert_true(rc == GOBLIN_OK || (rc == -EDQUOT && (busy || i < 50)));
        }
        for (unsigned hot = 0; !busy && i % 200 == 199 && hot <= COUNT; hot++) {
            read_times(sim, hot, hot < COUNT ? FILLER : 3000000, 2);
        }
        written[i] = gb_simstore_stats(sim).device_write_bytes;
        assert_in_range(written[i] - (i >= STEPS ? written[i - STEPS] : 0), 0,
                        DAY_BYTES + DAY_BYTES / 100);
    }
}

static int setup_packed(void **state)
{
    int rc = gb_simstore_setup(state);
    ((struct gb_simstore *)*state)->options.index = GOBLIN_INDEX_PACKED;
    return rc;
}

#define WITH_BOTH_INDEXES(test)                                                                    \
    GB_ON_A_SIMULATED_DISK(test),                                                                  \
        cmocka_unit_test_setup_teardown(test, setup_packed, gb_simstore_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_BOTH_INDEXES(two_reads__earn_a_value_of_any_size_two_reinsertions),
        WITH_BOTH_INDEXES(upload__earns_a_reinsertion_only_by_its_second_read),
        WITH_BOTH_INDEXES(working_set__stays_whole_although_it_fills_segments),
        GB_ON_A_SIMULATED_DISK(working_set__stays_whole_in_several_lanes),
        WITH_BOTH_INDEXES(popularity__survives_other_gets_a_restart_and_a_kill),
        WITH_BOTH_INDEXES(popularity__survives_a_resize),
        GB_ON_A_SIMULATED_DISK(space_for_a_resize__costs_only_what_the_resize_needs),
        GB_ON_A_SIMULATED_DISK(moves__take_at_most_twice_the_bytes_put),
        GB_ON_A_SIMULATED_DISK(hottest_objects__stay_when_the_credit_runs_out),
        GB_ON_A_SIMULATED_DISK(large_value__stays_while_it_is_being_downloaded),
        GB_ON_A_SIMULATED_DISK(streams__finish_although_everything_is_read),
        GB_ON_A_SIMULATED_DISK(waiting_put__does_not_wait_for_half_of_a_large_cache),
        GB_ON_A_SIMULATED_DISK(write_budget__lets_moves_use_what_the_day_has_left),
        GB_ON_A_SIMULATED_DISK(write_budget__covers_the_moves),
    };
    return cmocka_run_group_tests_name("reinsertion", tests, NULL, NULL);
}
