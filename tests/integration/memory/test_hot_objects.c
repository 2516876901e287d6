/* Which objects become whole in RAM. The store runs over the simulated disk and the test runs the
 * maintenance ticks itself, so every run is the same. */
#include <stdlib.h>

#include "base/rng.h"
#include "engine/core/store.h"
#include "engine/maintenance.h"
#include "lib/fixture.h"
#include "lib/pattern.h"
#include "sim/disk/simdisk.h"
#include "sim/store/simshell.h"

#define MEMORY  (16 * GB_MIB) /* arena blocks of 128 KiB */
#define SMALL   1000u
#define CROWD   30000u   /* small objects: twice the memory */
#define FIRST   1000000u /* number of the first large object */
#define LARGEST (8 * GB_MIB)

struct bed {
    struct gb_io *disk;
    struct goblin_options options;
    struct goblin *store;
    struct goblin_reader *reader;
    struct goblin_buffer loaded;
    unsigned char *value;
    int64_t now_ms;
};

static int64_t read_clock(void *arg)
{
    return ((struct bed *)arg)->now_ms;
}

static void open_store(struct bed *bed)
{
    struct goblin_error error = {""};
    assert_int_equal(gb_store_open(&bed->store, &bed->options, simshell_create(bed->disk), &error),
                     GOBLIN_OK);
    assert_int_equal(goblin_reader_create(&bed->reader, bed->store, NULL), GOBLIN_OK);
    bed->options.create = false;
}

static void close_store(struct bed *bed)
{
    goblin_reader_destroy(bed->reader);
    assert_int_equal(goblin_close(bed->store), GOBLIN_OK);
}

static int setup(void **state)
{
    static const char *const dirs[] = {"/one"};
    struct bed *bed = calloc(1, sizeof(*bed));
    assert_non_null(bed);
    bed->disk = simdisk_create(1);
    bed->value = malloc(LARGEST);
    bed->now_ms = 1;
    bed->options = (struct goblin_options){
        .dirs = dirs,
        .dir_count = 1,
        .create = true,
        .size_bytes = 96 * GB_MIB,
        .mode = GOBLIN_MODE_STORE,
        .memory_bytes = MEMORY,
        .checkpoint_s = UINT32_MAX,
        .clock = read_clock,
        .clock_arg = bed,
    };
    open_store(bed);
    *state = bed;
    return 0;
}

static int teardown(void **state)
{
    struct bed *bed = *state;
    close_store(bed);
    bed->disk->ops->destroy(bed->disk);
    goblin_buffer_free(&bed->loaded);
    free(bed->value);
    free(bed);
    return 0;
}

static struct goblin_stats stats_of(const struct bed *bed)
{
    struct goblin_stats stats;
    goblin_stats(bed->store, &stats);
    return stats;
}

static void pass_time(struct bed *bed)
{
    bed->now_ms += 50;
    gb_maintenance_tick(bed->store);
    const struct goblin_stats stats = stats_of(bed);
    assert_true(stats.memory_used_bytes <= stats.memory_budget_bytes);
}

static void put(struct bed *bed, uint64_t number, size_t size)
{
    struct gb_key key;
    gb_pattern_fill(bed->value, size, number, 0);
    const struct goblin_slice value = {bed->value, size};
    assert_int_equal(goblin_put(bed->store, gb_key_at(&key, number), value, NULL, NULL), GOBLIN_OK);
}

static void put_crowd(struct bed *bed)
{
    for (uint64_t i = 0; i < CROWD; i++) {
        put(bed, i, SMALL);
        if (i % 128 == 0) {
            pass_time(bed);
        }
    }
}

/* Checks the bytes. True: all of them came from RAM. */
static bool load(struct bed *bed, uint64_t number)
{
    struct gb_key key;
    struct goblin_info info;
    assert_int_equal(goblin_load(bed->reader, gb_key_at(&key, number), &bed->loaded, &info, NULL),
                     GOBLIN_OK);
    assert_true(gb_pattern_holds(bed->loaded.data, bed->loaded.len, number, 0));
    return info.resident == info.size;
}

static bool becomes_whole(struct bed *bed, uint64_t number, unsigned reads)
{
    for (unsigned i = 0; i < reads; i++) {
        if (load(bed, number)) {
            return true;
        }
        pass_time(bed);
    }
    return false;
}

static uint64_t resident_of(const struct bed *bed, uint64_t number)
{
    struct gb_key key;
    struct goblin_info info;
    assert_int_equal(goblin_stat(bed->store, gb_key_at(&key, number), &info), GOBLIN_OK);
    return info.resident;
}

static void a_large_object__is_whole_after_two_reads_if_memory_is_free(void **state)
{
    struct bed *bed = *state;
    const size_t sizes[] = {70 * GB_KIB,      70 * GB_KIB,  128 * GB_KIB - 100,
                            128 * GB_KIB + 1, 500 * GB_KIB, 2 * GB_MIB + 3};
    for (unsigned i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        put(bed, FIRST + i, sizes[i]);
        assert_true(becomes_whole(bed, FIRST + i, 3));
    }
}

static void an_object_above_a_fifth_of_the_memory__gets_one_block(void **state)
{
    struct bed *bed = *state;
    put(bed, FIRST, 4 * GB_MIB);
    assert_false(becomes_whole(bed, FIRST, 20));
    assert_in_range(resident_of(bed, FIRST), 64 * GB_KIB, 128 * GB_KIB);
}

static void a_hot_object__displaces_small_ones_that_nobody_reads(void **state)
{
    struct bed *bed = *state;
    const size_t sizes[] = {20 * GB_KIB, 100 * GB_KIB, 300 * GB_KIB, 2 * GB_MIB};
    put_crowd(bed);
    for (uint64_t i = CROWD - 200; i < CROWD; i++) {
        assert_true(load(bed, i));
    }
    for (unsigned i = 0; i < 4; i++) {
        put(bed, FIRST + i, sizes[i]);
        assert_true(becomes_whole(bed, FIRST + i, 24));
    }
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(resident_of(bed, FIRST + i), sizes[i]);
    }
    for (uint64_t i = CROWD - 200; i < CROWD; i++) {
        assert_int_equal(resident_of(bed, i), SMALL);
    }
}

static void a_hot_object__displaces_large_ones_that_are_read_less(void **state)
{
    struct bed *bed = *state;
    for (uint64_t i = 1; i <= 20; i++) {
        put(bed, FIRST + i, GB_MIB);
        (void)becomes_whole(bed, FIRST + i, 4);
    }
    put(bed, FIRST, 2 * GB_MIB);
    assert_true(becomes_whole(bed, FIRST, 32));
}

static void spans__give_their_memory_to_new_objects(void **state)
{
    struct bed *bed = *state;
    struct gb_key key;
    for (uint64_t i = 0; i < 4; i++) {
        put(bed, FIRST + i, 2 * GB_MIB);
        assert_true(becomes_whole(bed, FIRST + i, 5));
    }
    assert_int_equal(goblin_delete(bed->store, gb_key_at(&key, FIRST), NULL), GOBLIN_OK);
    put_crowd(bed);
    assert_int_equal(bed->store->arena.span_bytes, 0);
    for (uint64_t i = 1; i < 4; i++) {
        assert_false(load(bed, FIRST + i));
    }
}

struct held {
    const void *data;
    uint64_t hold;
};

static int hold_chunk(void *arg, const struct goblin_chunk *chunk)
{
    *(struct held *)arg = (struct held){chunk->data, chunk->hold};
    return GOBLIN_CHUNK_HOLD;
}

static void a_held_span__outlasts_its_object_and_stops_no_put(void **state)
{
    struct bed *bed = *state;
    struct gb_key key;
    struct held held = {};
    put(bed, FIRST, 2 * GB_MIB);
    assert_true(becomes_whole(bed, FIRST, 3));
    struct goblin_request request = {
        .key = gb_key_at(&key, FIRST), .on_chunk = hold_chunk, .arg = &held};
    assert_int_equal(goblin_get(bed->reader, &request), GOBLIN_OK);
    assert_int_equal(goblin_delete(bed->store, request.key, NULL), GOBLIN_OK);
    put_crowd(bed);
    assert_true(gb_pattern_holds(held.data, 2 * GB_MIB, FIRST, 0));
    goblin_release(bed->reader, held.hold);
    pass_time(bed);
    assert_int_equal(bed->store->arena.span_bytes, 0);
}

static void a_whole_object__survives_garbage_collection(void **state)
{
    struct bed *bed = *state;
    put(bed, FIRST, 300 * GB_KIB);
    assert_true(becomes_whole(bed, FIRST, 3));
    struct gb_rng rng;
    gb_rng_init(&rng, 1);
    for (unsigned i = 0; i < 1200; i++) {
        put(bed, gb_rng_below(&rng, 300), 200 * GB_KIB);
        pass_time(bed);
    }
    assert_true(becomes_whole(bed, FIRST, 6));
    assert_int_equal(stats_of(bed).left_bad, 0);
}

/* Reads every `step`-th object at random. Returns the share of reads that RAM served. */
static double read_crowd(struct bed *bed, uint64_t step, unsigned reads)
{
    struct gb_rng rng;
    gb_rng_init(&rng, reads);
    unsigned hits = 0;
    for (unsigned i = 0; i < reads; i++) {
        if (load(bed, step * gb_rng_below(&rng, CROWD / step))) {
            hits++;
        }
        if (i % 128 == 0) {
            pass_time(bed);
        }
    }
    return (double)hits / reads;
}

static void popular_small_objects__displace_those_that_nobody_reads(void **state)
{
    struct bed *bed = *state;
    put_crowd(bed);
    assert_true(read_crowd(bed, 30, 1000) < 0.5);
    (void)read_crowd(bed, 30, 30000);
    assert_true(read_crowd(bed, 30, 2000) > 0.95);
}

static void uniform_reads__move_next_to_nothing_in_ram(void **state)
{
    struct bed *bed = *state;
    put_crowd(bed);
    uint64_t before = stats_of(bed).arena_moved_bytes;
    (void)read_crowd(bed, 1, 2 * CROWD);
    assert_true(stats_of(bed).arena_moved_bytes - before < UINT64_C(2) * CROWD * SMALL / 50);
}

/* Their floors alone exceed the memory, so a promotion finds nothing to displace. */
static void reads_of_large_objects__copy_less_in_ram_than_they_read(void **state)
{
    static const size_t sizes[] = {12 * GB_KIB, 20 * GB_KIB, 32 * GB_KIB};
    const unsigned count = 2400;
    struct bed *bed = *state;
    for (unsigned i = 0; i < count; i++) {
        put(bed, i, sizes[i % 3]);
        if (i % 16 == 0) {
            pass_time(bed);
        }
    }
    const struct goblin_stats before = stats_of(bed);
    struct gb_rng rng;
    gb_rng_init(&rng, count);
    for (unsigned i = 0; i < 2 * count; i++) {
        (void)load(bed, gb_rng_below(&rng, count));
        pass_time(bed);
    }
    const struct goblin_stats after = stats_of(bed);
    assert_in_range(after.arena_moved_bytes - before.arena_moved_bytes, 0,
                    (after.device_read_bytes - before.device_read_bytes) / 2);
}

/* With the store's own threads. */
static void a_whole_object__is_whole_again_after_a_restart(void **state)
{
    struct gb_fixture *fixture = *state;
    const size_t size = 3 * GB_MIB;
    for (unsigned round = 0; round < 2; round++) {
        fixture->options.heads_dir = round == 0 ? NULL : fixture->root;
        gb_fixture_open(fixture);
        gb_fixture_await_warm(fixture);
        assert_int_equal(gb_fixture_put(fixture, round, size, round), GOBLIN_OK);
        struct gb_key key;
        struct goblin_info info = {};
        for (unsigned i = 0; i < 100 && info.resident < size; i++) {
            gb_fixture_expect(fixture, round, size, round);
            assert_int_equal(goblin_stat(fixture->store, gb_key_at(&key, round), &info), GOBLIN_OK);
        }
        gb_fixture_reopen(fixture);
        gb_fixture_await_warm(fixture);
        assert_int_equal(goblin_stat(fixture->store, gb_key_at(&key, round), &info), GOBLIN_OK);
        assert_int_equal(info.resident, size);
        gb_fixture_expect(fixture, round, size, round);
        gb_fixture_close(fixture);
    }
}

#define ON_BED(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_BED(a_large_object__is_whole_after_two_reads_if_memory_is_free),
        ON_BED(an_object_above_a_fifth_of_the_memory__gets_one_block),
        ON_BED(a_hot_object__displaces_small_ones_that_nobody_reads),
        ON_BED(a_hot_object__displaces_large_ones_that_are_read_less),
        ON_BED(spans__give_their_memory_to_new_objects),
        ON_BED(a_held_span__outlasts_its_object_and_stops_no_put),
        ON_BED(a_whole_object__survives_garbage_collection),
        ON_BED(popular_small_objects__displace_those_that_nobody_reads),
        ON_BED(uniform_reads__move_next_to_nothing_in_ram),
        ON_BED(reads_of_large_objects__copy_less_in_ram_than_they_read),
        GB_ON_BOTH_PATHS(a_whole_object__is_whole_again_after_a_restart),
    };
    return gb_fixture_run("hot_objects", tests);
}
