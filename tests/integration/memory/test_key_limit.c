/*
 * Tests a cache whose keys fill its memory long before its values fill the disk.
 *
 * Such a cache evicts in the order of its log, oldest first. Objects that have been read are
 * *reinserted* instead: appended to the log again. The log consists of parallel *lanes*, and each
 * lane records an eviction *watermark*, the sequence number up to which recovery drops its objects.
 * After a kill, the cache must therefore recover just the objects that it held.
 * engine/gc/evict_keys.c describes the method.
 *
 * The tests use long keys, so that few fill the memory. The first HOT keys are read regularly, and
 * must never be evicted.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include <goblin/writer.h>

#include "base/rng.h"
#include "engine/gc/evict_keys.h"
#include "engine/gc/reclaim.h"
#include "engine/log/lane.h"
#include "engine/log/pending.h"
#include "engine/maintenance.h"
#include "lib/simstore.h"
#include "sim/store/simshell.h"

#define KEY_WORDS 50u
#define CAPACITY  UINT64_C(8000) /* about this many keys fit in 8 MiB */
#define HOT       200u

static uint64_t words[KEY_WORDS];
static const unsigned char zeros[300000];

static struct goblin_slice key_at(uint64_t number)
{
    for (unsigned i = 0; i < KEY_WORDS; i++) {
        words[i] = gb_rng_mix(number * KEY_WORDS + i);
    }
    return (struct goblin_slice){words, sizeof(words)};
}

static void open_cache(struct gb_simstore *sim)
{
    assert_int_equal(gb_store_open(&sim->store, &sim->options, simshell_create(sim->disk), NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_reader_create(&sim->reader, sim->store, NULL), GOBLIN_OK);
}

static void kill_and_open(struct gb_simstore *sim)
{
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    goblin_reader_destroy(sim->reader);
    gb_store_abandon(sim->store);
    open_cache(sim);
    assert_int_equal(gb_simstore_stats(sim).left_ram, 0);
}

/* One segment file of the log holds several times as many keys as fit in the memory. */
static int setup_hashed(void **state)
{
    int rc = gb_simstore_setup(state);
    struct goblin_options *options = &((struct gb_simstore *)*state)->options;
    options->dir_count = 1;
    options->lanes = 2;
    options->memory_bytes = 8 * GB_MIB;
    options->segment_bytes = 16 * GB_MIB;
    options->size_bytes = 512 * GB_MIB;
    options->residency = GOBLIN_RESIDENCY_ADAPTIVE;
    return rc;
}

static int setup_packed(void **state)
{
    int rc = setup_hashed(state);
    ((struct gb_simstore *)*state)->options.index = GOBLIN_INDEX_PACKED;
    return rc;
}

static void put(struct gb_simstore *sim, uint64_t number, size_t size, int64_t ttl_ms)
{
    const struct goblin_put_options options = {.expires_ms = ttl_ms > 0 ? sim->now_ms + ttl_ms : 0};
    assert_int_equal(
        goblin_put(sim->store, key_at(number), (struct goblin_slice){zeros, size}, &options, NULL),
        GOBLIN_OK);
    if (number % 64 == 0) {
        gb_maintenance_tick(sim->store);
    }
}

static void touch(struct gb_simstore *sim, uint64_t number, int64_t ttl_ms)
{
    assert_int_equal(
        goblin_touch(sim->store, key_at(number), sim->now_ms + ttl_ms, GOBLIN_DURABILITY_NONE),
        GOBLIN_OK);
}

static bool get(struct gb_simstore *sim, uint64_t number)
{
    struct goblin_buffer value = {.data = NULL};
    int rc = goblin_load(sim->reader, key_at(number), &value, NULL, NULL);
    goblin_buffer_free(&value);
    assert_true(rc >= 0);
    return rc == GOBLIN_OK;
}

static void expect_hot_keys(struct gb_simstore *sim)
{
    for (unsigned i = 0; i < HOT; i++) {
        assert_true(get(sim, i));
    }
}

/* Puts the keys [from, to) and reads the hot ones meanwhile. */
static void pass_keys(struct gb_simstore *sim, uint64_t from, uint64_t to)
{
    for (uint64_t i = from; i < to; i++) {
        put(sim, i, i < HOT ? 1000 : 50, 0);
        if (i >= HOT && i % 256 == 0) {
            expect_hot_keys(sim);
        }
    }
}

static void hot_keys__stay_in_ram_and_survive_a_kill(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    pass_keys(sim, 0, 2 * CAPACITY);
    const struct goblin_stats before = gb_simstore_stats(sim);
    pass_keys(sim, 2 * CAPACITY, 6 * CAPACITY);
    const struct goblin_stats after = gb_simstore_stats(sim);
    uint64_t hits = after.hits - before.hits;
    assert_in_range(after.hits_resident - before.hits_resident, hits - hits / 20, hits);
    assert_in_range(after.objects, before.objects / 10 * 9, before.objects / 10 * 11);
    assert_int_equal(after.objects + after.left_ram, 6 * CAPACITY);
    assert_true(after.segments_reclaimed > 0);
    kill_and_open(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, after.objects);
    expect_hot_keys(sim);
    pass_keys(sim, 6 * CAPACITY, 8 * CAPACITY);
}

/* An overwrite resets the access count, but its record is the newest of the log. */
static void overwritten_keys__outlast_the_keys_put_before(void **state)
{
    struct gb_simstore *sim = *state;
    struct goblin_info info;
    open_cache(sim);
    for (uint64_t i = 0; i < 4 * CAPACITY; i++) {
        put(sim, HOT + i, 50, 0);
        if (i % 16 == 0) {
            uint64_t tag = i / 16 % HOT;
            assert_true(i / 16 < HOT || goblin_stat(sim->store, key_at(tag), &info) == GOBLIN_OK);
            put(sim, tag, 50, 0);
        }
    }
    assert_true(gb_simstore_stats(sim).left_ram > 2 * CAPACITY);
    assert_int_equal(gb_simstore_stats(sim).reinserted_bytes, 0);
}

/* The packed index stores a common prefix only once. So these keys take far less memory there than
 * in the list of keys that one step of eviction builds. */
static void similar_keys__are_evicted_in_order_and_stay_so(void **state)
{
    struct gb_simstore *sim = *state;
    char key[1000] = {};
    uint64_t count = 0;
    sim->options.lanes = 1;
    open_cache(sim);
    for (; count % 64 != 0 || gb_simstore_stats(sim).left_ram < 2000; count++) {
        memcpy(key + sizeof(key) - sizeof(count), &count, sizeof(count));
        assert_int_equal(goblin_put(sim->store, (struct goblin_slice){key, sizeof(key)},
                                    (struct goblin_slice){zeros, 1}, NULL, NULL),
                         GOBLIN_OK);
        if (count % 64 == 0) {
            gb_maintenance_tick(sim->store);
        }
    }
    uint64_t evicted = gb_simstore_stats(sim).left_ram;
    kill_and_open(sim);
    for (uint64_t i = 0; i < count; i++) {
        struct goblin_info info;
        memcpy(key + sizeof(key) - sizeof(i), &i, sizeof(i));
        int rc = goblin_stat(sim->store, (struct goblin_slice){key, sizeof(key)}, &info);
        assert_int_equal(rc == GOBLIN_OK, i >= evicted);
    }
}

static void unfinished_streams__do_not_stop_evictions(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lanes = 1;
    open_cache(sim);
    struct goblin_writer *writer = NULL;
    const uint64_t large = 10 * CAPACITY;
    assert_int_equal(
        goblin_writer_begin(&writer, sim->store, key_at(large), 2 * sizeof(zeros), NULL),
        GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, zeros, sizeof(zeros)), GOBLIN_OK);
    pass_keys(sim, 0, 3 * CAPACITY);
    assert_int_equal(goblin_writer_write(writer, zeros, sizeof(zeros)), GOBLIN_OK);
    assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
    /* Reinserting the value copies none of its extents, the pieces in which it was streamed. */
    for (unsigned i = 0; i < HOT; i++) {
        assert_int_equal(goblin_delete(sim->store, key_at(i), NULL), GOBLIN_OK);
    }
    uint64_t moved = gb_simstore_stats(sim).reinserted_bytes;
    for (uint64_t i = 3 * CAPACITY; i < 6 * CAPACITY; i++) {
        put(sim, i, 50, 0);
        assert_true(i % 1024 != 0 || get(sim, large));
    }
    assert_in_range(gb_simstore_stats(sim).reinserted_bytes - moved, 1, sizeof(zeros) / 10);
    kill_and_open(sim);
    assert_true(get(sim, large));
}

static void paused_stream__does_not_fill_the_disk_with_tombstones(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lanes = 1;
    sim->options.segment_bytes = GB_MIB;
    sim->options.size_bytes = 24 * GB_MIB;
    sim->options.memory_bytes = 32 * GB_MIB;
    open_cache(sim);
    struct goblin_writer *writer = NULL;
    const uint64_t count = 9 * CAPACITY;
    assert_int_equal(goblin_writer_begin(&writer, sim->store, key_at(count), sizeof(zeros), NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, zeros, sizeof(zeros)), GOBLIN_OK);
    put(sim, count + 1, 50, 0);
    pass_keys(sim, 0, CAPACITY);
    assert_int_equal(goblin_delete(sim->store, key_at(count + 1), NULL), GOBLIN_OK);
    pass_keys(sim, CAPACITY, count);
    assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
    const struct goblin_stats stats = gb_simstore_stats(sim);
    assert_true(stats.objects > 3 * CAPACITY / 2);
    assert_int_equal(stats.left_ram, 0);
    kill_and_open(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, stats.objects);
    assert_true(get(sim, count));
    assert_false(get(sim, count + 1));
}

static void cut_power(struct gb_simstore *sim)
{
    simdisk_power_cut_tearing_all(sim->disk);
    goblin_reader_destroy(sim->reader);
    gb_store_abandon(sim->store);
    simdisk_restart(sim->disk);
}

static uint64_t next_in_second_lane(struct gb_simstore *sim, uint64_t number)
{
    do {
        number++;
    } while (gb_store_lane(sim->store, key_at(number).data, sizeof(words))->number != 1);
    return number;
}

static void hidden_segment__has_its_watermark_on_its_own_drive(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.memory_bytes = 32 * GB_MIB;
    open_cache(sim);
    const uint64_t deleted = next_in_second_lane(sim, 9 * CAPACITY);
    put(sim, deleted, 50, 0);
    struct goblin_writer *writer = NULL;
    assert_int_equal(goblin_writer_begin(&writer, sim->store,
                                         key_at(next_in_second_lane(sim, deleted)), sizeof(zeros),
                                         NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, zeros, sizeof(zeros)), GOBLIN_OK);
    pass_keys(sim, 0, CAPACITY);
    assert_int_equal(goblin_delete(sim->store, key_at(deleted), NULL), GOBLIN_OK);
    pass_keys(sim, CAPACITY, 9 * CAPACITY);
    assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    cut_power(sim);
    (void)sim->disk->ops->unlink(sim->disk, "/one/PENDING");
    open_cache(sim);
    expect_hot_keys(sim);
    assert_false(get(sim, deleted));
}

/* A large value that is reinserted stays in place, and its new record points to it as to the
 * extents of a streamed value. A segment's footer vouches for the extents that its records list,
 * after a sync of the streams. So that sync must cover this value too. */
static void payload_that_stays__is_synced_like_a_stream(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lanes = 1;
    open_cache(sim);
    struct gb_lane *lane = &sim->store->lanes[0];
    put(sim, 1, 40000, 0);
    assert_true(get(sim, 1));
    assert_int_equal(gb_evict_keys_advance_end(sim->store, lane->segment, GB_COUNT_left_ram), 1);
    assert_true(gb_lane_written(lane, gb_lane_serial(lane)) >= 0);
    assert_int_equal(gb_segments_sync_streams(&sim->store->segments), 0);
    cut_power(sim);
    open_cache(sim);
    assert_true(get(sim, 1));
}

static void fail_on_damage(void *arg, enum goblin_log_level level, const char *line)
{
    (void)arg;
    assert_true(level == GOBLIN_LOG_INFO || strstr(line, "too small for the keys") != NULL);
}

static void large_hot_values__stay_without_being_copied(void **state)
{
    struct gb_simstore *sim = *state;
    const size_t size = 40000;
    sim->options.log = fail_on_damage;
    open_cache(sim);
    for (uint64_t i = 0; i < 3 * CAPACITY; i++) {
        put(sim, i, i < HOT ? size : 50, 0);
        if (i % 2048 == HOT) {
            expect_hot_keys(sim);
        }
    }
    assert_in_range(gb_simstore_stats(sim).reinserted_bytes, 1, HOT * size / 10);
    kill_and_open(sim);
    expect_hot_keys(sim);
    /* Garbage collection finds the values by their first records. */
    for (uint32_t slot = 0; slot < sim->store->segments.count; slot++) {
        struct gb_segment *segment = &sim->store->segments.table[slot];
        if (segment->status == GB_SEGMENT_SEALED) {
            assert_int_equal(gb_reclaim_segment(sim->store, segment), 0);
        }
    }
    assert_true(gb_simstore_stats(sim).reinserted_bytes > HOT * size);
    kill_and_open(sim);
    expect_hot_keys(sim);
}

static void ram_only_keys__do_not_evict_admitted_ones(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.admit = GOBLIN_ADMIT_SECOND;
    open_cache(sim);
    for (uint64_t i = 0; i < 4 * CAPACITY; i++) {
        put(sim, i, i / CAPACITY % 2, 0);
        assert_true(i >= HOT || get(sim, i));
    }
    assert_int_equal(gb_simstore_stats(sim).left_ram, 0);
    expect_hot_keys(sim);
}

static void spent_write_budget__evicts_no_hot_keys(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.memory_bytes += GB_MIB / 4;
    open_cache(sim);
    pass_keys(sim, 0, 2 * CAPACITY);
    sim->options.write_budget_day_bytes = GB_GIB;
    sim->options.memory_bytes -= GB_MIB / 4; /* so the keys are above their limit */
    kill_and_open(sim);
    gb_maintenance_tick(sim->store);
    gb_admission_charge(&sim->store->admission, 8 * GB_MIB);
    for (uint64_t i = 0; i < 2 * CAPACITY; i++) {
        (void)get(sim, i);
    }
    pass_keys(sim, 2 * CAPACITY, 2 * CAPACITY + 500);
    assert_int_equal(gb_simstore_stats(sim).left_ram, 0);
    sim->now_ms += 600000;
    pass_keys(sim, 3 * CAPACITY, 3 * CAPACITY + 200);
    assert_true(gb_simstore_stats(sim).reinserted_bytes > 0);
}

static void recovery__keeps_renewed_keys_among_many_expired_ones(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    for (uint64_t i = 0; i < 6 * CAPACITY; i++) {
        put(sim, i, 10, i < HOT ? 2000 : (int64_t)(i % 3) * 1000000);
        if (i >= HOT) {
            touch(sim, i, 1000000); /* a renewal that a later record takes back */
            touch(sim, i, 100);
            touch(sim, i % HOT, 2000);
        }
        sim->now_ms++;
    }
    assert_int_equal(gb_simstore_stats(sim).left_ram, 0);
    kill_and_open(sim);
    expect_hot_keys(sim);
}

/* Releases up to 0.5 raised the watermark over the objects that they reinserted. */
static void objects_behind_an_old_watermark__survive_a_later_kill(void **state)
{
    struct gb_simstore *sim = *state;
    open_cache(sim);
    pass_keys(sim, 0, 1000);
    for (unsigned lane = 0; lane < sim->store->lane_count; lane++) {
        gb_pending_file_raise(sim->store, lane, atomic_load(&sim->store->sequence));
    }
    gb_simstore_close(sim);
    open_cache(sim);
    kill_and_open(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, 1000);
    pass_keys(sim, 1000, 2 * CAPACITY);
    kill_and_open(sim);
    expect_hot_keys(sim);
    assert_false(get(sim, HOT));
}

#define WITH_BOTH_INDEXES(test)                                                                    \
    cmocka_unit_test_setup_teardown(test, setup_hashed, gb_simstore_teardown),                     \
        cmocka_unit_test_setup_teardown(test, setup_packed, gb_simstore_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_BOTH_INDEXES(hot_keys__stay_in_ram_and_survive_a_kill),
        WITH_BOTH_INDEXES(overwritten_keys__outlast_the_keys_put_before),
        WITH_BOTH_INDEXES(similar_keys__are_evicted_in_order_and_stay_so),
        WITH_BOTH_INDEXES(unfinished_streams__do_not_stop_evictions),
        cmocka_unit_test_setup_teardown(paused_stream__does_not_fill_the_disk_with_tombstones,
                                        setup_hashed, gb_simstore_teardown),
        GB_ON_A_SIMULATED_DISK(hidden_segment__has_its_watermark_on_its_own_drive),
        WITH_BOTH_INDEXES(payload_that_stays__is_synced_like_a_stream),
        WITH_BOTH_INDEXES(large_hot_values__stay_without_being_copied),
        WITH_BOTH_INDEXES(ram_only_keys__do_not_evict_admitted_ones),
        WITH_BOTH_INDEXES(spent_write_budget__evicts_no_hot_keys),
        WITH_BOTH_INDEXES(recovery__keeps_renewed_keys_among_many_expired_ones),
        WITH_BOTH_INDEXES(objects_behind_an_old_watermark__survive_a_later_kill),
    };
    return cmocka_run_group_tests_name("key_limit", tests, NULL, NULL);
}
