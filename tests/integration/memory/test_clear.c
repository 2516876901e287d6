/*
 * A clear does a bounded amount of work, and everything behaves as if the store were empty before
 * the sweep has run. The stores have no background threads. Each test runs with both modes and both
 * indexes.
 */
#include <errno.h>

#include <goblin/batch.h>
#include <goblin/hit_ratio.h>
#include <goblin/scan.h>

#include "base/rng.h"
#include "engine/disk/segment_reader.h"
#include "engine/log/lane.h"
#include "engine/maintenance.h"
#include "engine/util/steps.h"
#include "lib/simstore.h"
#include "lib/stubs.h"

#define KINDS     4u
#define KEYS      30000u
#define MAX_STEPS 20000u /* of one put: a few slices of the clock hand */

struct key {
    uint64_t words[8];
};

static struct goblin_slice key_at(struct key *key, uint64_t number)
{
    for (unsigned i = 0; i < 8; i++) {
        key->words[i] = gb_rng_mix(number * 8 + i);
    }
    return (struct goblin_slice){key, sizeof(*key)};
}

#define KEY(number) key_at(&(struct key){}, number)

static struct gb_simstore *open_kind(void **state, unsigned kind, uint64_t memory_mib,
                                     uint64_t size_mib)
{
    assert_int_equal(gb_simstore_teardown(state), 0);
    assert_int_equal(gb_simstore_setup(state), 0);
    struct gb_simstore *sim = *state;
    sim->options.mode = kind % 2 == 0 ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
    sim->options.index = kind / 2 == 0 ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED;
    sim->options.memory_bytes = memory_mib * GB_MIB;
    sim->options.size_bytes = size_mib * GB_MIB;
    gb_simstore_open(sim);
    return sim;
}

static int put(struct gb_simstore *sim, uint64_t number, size_t size,
               const struct goblin_put_options *options)
{
    static const char zeros[4000];
    return goblin_put(sim->store, KEY(number), (struct goblin_slice){zeros, size}, options, NULL);
}

static void put_many(struct gb_simstore *sim, uint64_t first, uint64_t count, size_t size)
{
    for (uint64_t i = first; i < first + count; i++) {
        assert_int_equal(put(sim, i, size, NULL), GOBLIN_OK);
    }
}

static void clear(struct gb_simstore *sim)
{
    const struct gb_steps start = gb_steps_get();
    assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
    assert_in_range(gb_steps_since(start).steps, 0, 100);
}

static int count_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    (void)info;
    ++*(uint64_t *)arg;
    return 0;
}

static void expect_objects(struct gb_simstore *sim, uint64_t count)
{
    assert_int_equal(gb_simstore_stats(sim).objects, count);
    uint64_t scanned = 0;
    assert_int_equal(goblin_scan(sim->store, NULL, count_object, &scanned), GOBLIN_OK);
    assert_int_equal(scanned, count);
    assert_int_equal(gb_simstore_stats(sim).ordered_keys, count);
    uint64_t iterated = 0;
    uint64_t cursor = 0;
    assert_int_equal(goblin_iterate(sim->store, &cursor, 0, count_object, &iterated), GOBLIN_OK);
    assert_int_equal(iterated, count);
}

static void clear__resets_the_counters_at_once(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        struct gb_simstore *sim = open_kind(state, kind, 32, 64);
        put_many(sim, 0, KEYS, 4);
        expect_objects(sim, KEYS);
        clear(sim);
        put_many(sim, 0, 10, 4);
        clear(sim);
        struct goblin_stats stats = gb_simstore_stats(sim);
        assert_int_equal(stats.left_cleared, KEYS + 10);
        assert_int_equal(stats.left_overwritten, 0);
        assert_int_equal(stats.objects + stats.ordered_keys, 0);
        assert_int_equal(stats.live_bytes + stats.live_user_bytes, 0);
        assert_in_range(stats.memory_fill_permille, 0, 10);
        for (unsigned i = 0; i < 100; i++) {
            gb_maintenance_tick(sim->store);
        }
        stats = gb_simstore_stats(sim);
        assert_int_equal(stats.arena_live_bytes + gb_index_count(sim->store->index), 0);
        assert_int_equal(stats.left_cleared, KEYS + 10);
        assert_int_equal(stats.objects + stats.live_bytes + stats.live_user_bytes, 0);
    }
}

static void expect_absent_for_reads(struct gb_simstore *sim, uint64_t number)
{
    struct goblin_info info;
    struct goblin_buffer value = {.data = NULL};
    assert_int_equal(goblin_stat(sim->store, KEY(number), &info), GOBLIN_MISS);
    assert_int_equal(goblin_load(sim->reader, KEY(number), &value, NULL, NULL), GOBLIN_MISS);
    goblin_buffer_free(&value);
}

static void cleared_objects__are_absent_for_every_call(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        struct gb_simstore *sim = open_kind(state, kind, 32, 64);
        put_many(sim, 0, KEYS, 4);
        struct goblin_info info;
        assert_int_equal(goblin_stat(sim->store, KEY(1), &info), GOBLIN_OK);
        clear(sim);
        expect_absent_for_reads(sim, 0);
        assert_int_equal(gb_simstore_stats(sim).misses_cleared, 1);
        const struct goblin_put_options same = {.condition = GOBLIN_IF_VERSION,
                                                .if_version = info.version};
        const struct goblin_put_options present = {.condition = GOBLIN_IF_PRESENT};
        const struct goblin_put_options absent = {.condition = GOBLIN_IF_ABSENT};
        assert_int_equal(put(sim, 1, 4, &same), GOBLIN_MISS);
        assert_int_equal(put(sim, 2, 4, &present), GOBLIN_MISS);
        assert_int_equal(put(sim, 3, 4, &absent), GOBLIN_OK);
        assert_int_equal(goblin_touch(sim->store, KEY(4), sim->now_ms + 9, 0), GOBLIN_MISS);
        assert_int_equal(goblin_delete(sim->store, KEY(5), NULL), GOBLIN_MISS);
        struct goblin_change changes[] = {
            {.key = KEY(6)}, {.key = KEY(7), .options = &absent}, {.key = KEY(8), .remove = true}};
        assert_int_equal(goblin_batch_commit(sim->store, changes, 3, 0, NULL), GOBLIN_OK);
        const struct goblin_stats stats = gb_simstore_stats(sim);
        assert_int_equal(stats.left_overwritten + stats.left_deleted, 0);
        assert_int_equal(stats.live_user_bytes, 3 * sizeof(struct key) + 4);
        expect_objects(sim, 3);
    }
}

static void cleared_objects__stay_away_after_a_restart(void **state)
{
    for (unsigned i = 0; i < 3 * KINDS; i++) {
        struct gb_simstore *sim = open_kind(state, i % KINDS, 32, 64);
        put_many(sim, 0, KEYS / 2, 100);
        assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
        clear(sim);
        put_many(sim, 0, 5, 4);
        if (i / KINDS == 0) {
            gb_simstore_close(sim);
            gb_simstore_open(sim);
        } else if (i / KINDS == 1) {
            assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        } else {
            assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
            gb_simstore_crash(sim);
        }
        expect_absent_for_reads(sim, 5);
        expect_objects(sim, 5);
    }
}

static uint64_t evictions(const struct gb_simstore *sim)
{
    const struct goblin_stats stats = gb_simstore_stats(sim);
    return stats.left_ram + stats.left_disk;
}

/* Puts new keys until one is refused or a cache evicts. Returns their number. */
static uint64_t fill(struct gb_simstore *sim, size_t size)
{
    uint64_t count = 0;
    while (put(sim, count, size, NULL) == GOBLIN_OK) {
        count++;
        if (count % 64 == 0 && evictions(sim) != 0) {
            break;
        }
    }
    return count;
}

static void puts__get_the_cleared_memory(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        struct gb_simstore *sim = open_kind(state, kind, 10, 128);
        uint64_t count = fill(sim, 4);
        const struct goblin_stats full = gb_simstore_stats(sim);
        clear(sim);
        assert_int_equal(goblin_borrow_memory(sim->store, GB_MIB), GOBLIN_OK);
        goblin_return_memory(sim->store, GB_MIB);
        for (uint64_t i = 0; i < full.objects / 100 * 99; i++) {
            const struct gb_steps start = gb_steps_get();
            assert_int_equal(put(sim, count + i, 4, NULL), GOBLIN_OK);
            assert_in_range(gb_steps_since(start).steps, 0, MAX_STEPS);
        }
        const struct goblin_stats stats = gb_simstore_stats(sim);
        assert_int_equal(stats.left_ram, full.left_ram);
        assert_in_range(stats.memory_used_bytes, 0, sim->options.memory_bytes);
        assert_in_range(stats.memory_index_bytes, 0, full.memory_index_bytes / 20 * 21);
    }
}

static void puts__get_the_cleared_disk_space(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        struct gb_simstore *sim = open_kind(state, kind, 32, 32);
        uint64_t count = fill(sim, 4000);
        uint64_t evicted = evictions(sim);
        clear(sim);
        put_many(sim, count, count / 10 * 9, 4000);
        assert_int_equal(evictions(sim), evicted);
        expect_absent_for_reads(sim, count - 1);
        expect_objects(sim, count / 10 * 9);
    }
}

static void recovery__does_not_walk_the_index_for_every_clear(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        struct gb_simstore *sim = open_kind(state, kind, 32, 64);
        put_many(sim, 0, KEYS, 4);
        for (unsigned i = 0; i < 200; i++) {
            assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
            put_many(sim, i, 3, 4);
        }
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        const struct gb_steps start = gb_steps_get();
        gb_simstore_crash(sim);
        assert_in_range(gb_steps_since(start).steps, 0, 10 * KEYS);
        expect_objects(sim, 3);
    }
}

static void clears_during_an_upload__do_not_fill_the_disk(void **state)
{
    static const char part[300000];
    for (unsigned kind = 0; kind < 2; kind++) {
        struct gb_simstore *sim = open_kind(state, kind, 32, 32);
        struct goblin_writer *writer = NULL;
        assert_int_equal(goblin_writer_begin(&writer, sim->store, KEY(0), 2 * sizeof(part), NULL),
                         GOBLIN_OK);
        assert_int_equal(goblin_writer_write(writer, part, sizeof(part)), GOBLIN_OK);
        for (unsigned i = 0; i < 60; i++) {
            put_many(sim, 1, 400, 4000);
            assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
        }
        assert_int_equal(goblin_writer_write(writer, part, sizeof(part)), GOBLIN_OK);
        assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        gb_simstore_crash(sim);
        expect_objects(sim, 1);
    }
}

static void clear_that_a_crash_interrupts__removes_all_objects_or_none(void **state)
{
    int rc = 0;
    for (unsigned nth = 1; rc != GOBLIN_OK; nth++) {
        struct gb_simstore *sim = open_kind(state, 0, 32, 32);
        put_many(sim, 0, 100, 4);
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, nth);
        rc = goblin_clear(sim->store);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, 0);
        gb_simstore_crash(sim);
        uint64_t left = gb_simstore_stats(sim).objects > 0 && rc != GOBLIN_OK ? 100 : 0;
        expect_objects(sim, left);
        put_many(sim, 100, 20, 4);
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        gb_simstore_crash(sim);
        expect_objects(sim, left + 20);
    }
}

static void kill_store(struct gb_simstore *sim)
{
    goblin_reader_destroy(sim->reader);
    sim->reader = NULL;
    gb_store_abandon(sim->store);
    sim->store = NULL;
    simdisk_crash_process(sim->disk);
    simdisk_restart(sim->disk);
}

/* Cuts the power at a clear's `nth` operation. Returns whether the clear had finished. */
static bool cut_clear(struct gb_simstore *sim, unsigned nth)
{
    put_many(sim, 0, 100, 4);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, nth);
    const int rc = goblin_clear(sim->store);
    simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, 0);
    kill_store(sim);
    return rc == GOBLIN_OK;
}

enum { OPEN_WRITES = 12 };

/* Opens the store while its write number `nth`, from 0, fails. Returns whether a clear stays
 * torn. */
static bool open_with_failing_write(struct gb_simstore *sim, unsigned nth)
{
    simdisk_outage(sim->disk, 1u << SIMDISK_WRITE, -ENOMEM);
    simdisk_limit_outage(sim->disk, nth, 1);
    const int rc = gb_simstore_try_open(sim, &(struct goblin_error){});
    simdisk_outage(sim->disk, 0, 0);
    if (rc != GOBLIN_OK) {
        gb_simstore_open(sim);
    }
    return sim->store->cleared.torn.lanes != 0;
}

static void clear_that_the_open_cannot_complete__precedes_later_writes(void **state)
{
    unsigned incomplete = 0;
    bool finished = false;
    for (unsigned step = 0; !finished; step++) {
        struct gb_simstore *sim = open_kind(state, 0, 32, 32);
        finished = cut_clear(sim, 1 + step / OPEN_WRITES);
        if (open_with_failing_write(sim, step % OPEN_WRITES)) {
            incomplete++;
        }
        const uint64_t left = gb_simstore_stats(sim).objects;
        put_many(sim, 100, 20, 4);
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        gb_simstore_crash(sim);
        expect_objects(sim, left + 20);
    }
    assert_true(incomplete > 0);
}

/* Closes the store, and creates it again on a disk with other random choices. */
static void reseed(struct gb_simstore *sim, uint64_t seed)
{
    gb_simstore_close(sim);
    sim->disk->ops->destroy(sim->disk);
    sim->disk = simdisk_create(seed);
    gb_simstore_open(sim);
}

/* The power cut may keep later blocks of a lane, and lose the one with its CLEAR. */
static void torn_clear__holds_after_a_power_cut_among_later_writes(void **state)
{
    enum { SEEDS = 24 };
    unsigned incomplete = 0;
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        bool finished = false;
        for (unsigned step = 0; !finished; step++) {
            struct gb_simstore *sim = open_kind(state, 0, 32, 32);
            reseed(sim, seed);
            finished = cut_clear(sim, 1 + step / OPEN_WRITES);
            if (!open_with_failing_write(sim, step % OPEN_WRITES)) {
                continue;
            }
            incomplete++;
            put_many(sim, 100, 4000, 4);
            gb_store_abandon(sim->store);
            simdisk_power_cut(sim->disk);
            simdisk_restart(sim->disk);
            gb_simstore_open(sim);
            for (unsigned i = 0; i < 100; i++) {
                assert_int_equal(goblin_stat(sim->store, KEY(i), NULL), GOBLIN_MISS);
            }
        }
    }
    assert_true(incomplete > 0);
}

/* An earlier release may have gone on serving the objects of a lane that its clear had missed. */
static void clear_in_one_lane__reaches_a_used_lane_only_with_its_flag(void **state)
{
    for (uint32_t flags = 0; flags <= GB_CLEAR_ALL_LANES; flags++) {
        struct gb_simstore *sim = open_kind(state, 0, 32, 32);
        struct gb_lane *lane = &sim->store->lanes[0];
        put_many(sim, 0, 100, 4);
        unsigned elsewhere = 0;
        for (unsigned i = 0; i < 100; i++) {
            if (gb_store_lane(sim->store, KEY(i).data, sizeof(struct key)) != lane) {
                elsewhere++;
            }
        }
        assert_in_range(elsewhere, 1, 99);
        struct gb_append append = {.record = {.type = GB_RECORD_CLEAR, .flags = flags}};
        gb_lane_lock(lane);
        assert_int_equal(gb_lane_begin(lane, &append), 0);
        (void)gb_lane_commit(lane, &append, gb_store_next_sequence(sim->store));
        gb_lane_unlock(lane);
        put_many(sim, 100, 20, 4);
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        gb_simstore_crash(sim);
        expect_objects(sim, flags == 0 ? elsewhere + 20 : 20);
    }
}

/* Returns the first record of the lane's open segment. */
static struct gb_record read_first_record(struct gb_lane *lane)
{
    struct gb_segment_reader reader;
    const unsigned char *bytes = NULL;
    struct gb_record record;
    assert_int_equal(gb_segment_reader_open_narrow(&reader, &lane->store->segments, lane->segment),
                     0);
    assert_int_equal(gb_segment_reader_at(&reader, GB_SEGMENT_HEADER, GB_RECORD_HEADER, &bytes), 0);
    assert_int_equal(
        gb_record_decode(&record, lane->segment->salt, GB_SEGMENT_HEADER, bytes, GB_RECORD_HEADER),
        0);
    gb_segment_reader_close(&reader);
    return record;
}

/* The original may be collected while a third lane still lacks its record. A copy is then the only
 * evidence that the clear holds for that lane. */
static void torn_clear__is_completed_with_the_flags_of_its_record(void **state)
{
    for (uint32_t flags = 0; flags <= GB_CLEAR_ALL_LANES; flags++) {
        unsigned incomplete = 0;
        for (unsigned nth = 0; nth < OPEN_WRITES; nth++) {
            struct gb_simstore *sim = open_kind(state, 0, 32, 32);
            struct gb_lane *lane = &sim->store->lanes[0];
            put_many(sim, 0, 100, 4);
            struct gb_append append = {.record = {.type = GB_RECORD_CLEAR, .flags = flags}};
            gb_lane_lock(lane);
            assert_int_equal(gb_lane_begin(lane, &append), 0);
            (void)gb_lane_commit(lane, &append, gb_store_next_sequence(sim->store));
            gb_lane_unlock(lane);
            assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
            kill_store(sim);
            if (open_with_failing_write(sim, nth)) {
                incomplete++;
            }
            put_many(sim, 100, 20, 4);
            assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
            const struct gb_record copy = read_first_record(&sim->store->lanes[1]);
            assert_int_equal(copy.type, GB_RECORD_CLEAR);
            assert_int_equal(copy.flags, flags);
        }
        assert_true(incomplete > 0);
    }
}

/* Finds the object of key 0, as a thread without the lane's lock does, and then clears. */
static struct gb_item *find_and_clear(struct gb_simstore *sim, struct gb_lookup *lookup)
{
    struct key key;
    struct gb_item *item = gb_catalog_lock(sim->store, key_at(&key, 0).data, sizeof(key), lookup);
    assert_non_null(item);
    clear(sim);
    return item;
}

static void eviction_that_a_clear_overtakes__is_not_counted(void **state)
{
    for (unsigned kind = 1; kind < KINDS; kind += 2) {
        struct gb_simstore *sim = open_kind(state, kind, 32, 64);
        put_many(sim, 0, 1, 4);
        struct gb_lookup lookup;
        const struct gb_item *item = find_and_clear(sim, &lookup);
        gb_evict_locked(sim->store, &lookup.locked, item, GOBLIN_EVICTION_RAM);
        gb_catalog_unlock(&lookup);
        assert_int_equal(gb_simstore_stats(sim).left_cleared + evictions(sim), 1);
        expect_objects(sim, 0);
        expect_absent_for_reads(sim, 0);
        struct goblin_hit_report report;
        goblin_hit_report(sim->store, &report);
        assert_int_equal(report.misses_memory, 0);
        assert_int_equal(report.misses_deleted, 1);
    }
}

/* The sweep may have passed the bucket already, and would never remove the copy. */
static void promotion_that_a_clear_overtakes__adds_no_item(void **state)
{
    struct gb_simstore *sim = open_kind(state, KINDS - 1, 32, 64);
    put_many(sim, 0, 1, 4);
    struct gb_lookup lookup;
    const struct gb_item *copy = gb_catalog_lock(sim->store, KEY(0).data, KEY(0).len, &lookup);
    gb_catalog_unlock(&lookup);
    gb_stubs_drop_items(sim->store);
    const struct gb_item *stub = find_and_clear(sim, &lookup);
    bool replaced = gb_catalog_replace_item_locked(sim->store, &lookup.locked, stub, copy);
    gb_catalog_unlock(&lookup);
    assert_false(replaced);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(clear__resets_the_counters_at_once),
        GB_ON_A_SIMULATED_DISK(cleared_objects__are_absent_for_every_call),
        GB_ON_A_SIMULATED_DISK(cleared_objects__stay_away_after_a_restart),
        GB_ON_A_SIMULATED_DISK(puts__get_the_cleared_memory),
        GB_ON_A_SIMULATED_DISK(puts__get_the_cleared_disk_space),
        GB_ON_A_SIMULATED_DISK(recovery__does_not_walk_the_index_for_every_clear),
        GB_ON_A_SIMULATED_DISK(clears_during_an_upload__do_not_fill_the_disk),
        GB_ON_A_SIMULATED_DISK(clear_that_a_crash_interrupts__removes_all_objects_or_none),
        GB_ON_A_SIMULATED_DISK(clear_that_the_open_cannot_complete__precedes_later_writes),
        GB_ON_A_SIMULATED_DISK(torn_clear__holds_after_a_power_cut_among_later_writes),
        GB_ON_A_SIMULATED_DISK(clear_in_one_lane__reaches_a_used_lane_only_with_its_flag),
        GB_ON_A_SIMULATED_DISK(torn_clear__is_completed_with_the_flags_of_its_record),
        GB_ON_A_SIMULATED_DISK(eviction_that_a_clear_overtakes__is_not_counted),
        GB_ON_A_SIMULATED_DISK(promotion_that_a_clear_overtakes__adds_no_item),
    };
    return cmocka_run_group_tests_name("clear", tests, NULL, NULL);
}
