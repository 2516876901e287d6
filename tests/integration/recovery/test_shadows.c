/*
 * Tests that buffered changes survive a kill of the process.
 *
 * Each *lane*, one of a store's parallel logs, collects records in a write block in memory. By
 * default, the store also *saves* them: it copies them to a *shadow block* in the file BLOCKS.
 * The next writable open *completes* the log from the shadow blocks, and a read-only open reads
 * them in place. With `defer_listing`, a change with `nowait` is saved only later, by
 * goblin_list_changes. A store with `lose_writes_on_kill` can instead note the changed keys in the
 * file PENDING, so that recovery drops their old values.
 *
 * The tests kill stores on the simulated disk, also after failed writes, damage, and the loss of a
 * drive.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include <goblin/batch.h>

#include "base/macros.h"
#include "engine/format/format_headers.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"
#include "engine/maintenance.h"
#include "lib/fixture.h"
#include "lib/simstore.h"

#define OBJECTS 60u

static size_t size_at(uint64_t number)
{
    static const size_t sizes[] = {0, 100, 3000, 20000, 40000, 150000, 10};
    return sizes[number % 7];
}

static void kill_store(struct gb_simstore *sim)
{
    goblin_reader_destroy(sim->reader);
    sim->reader = NULL;
    gb_store_abandon(sim->store);
    sim->options.create = false;
}

static void reopen(struct gb_simstore *sim)
{
    kill_store(sim);
    gb_simstore_open(sim);
}

static struct gb_simstore *create(void **state)
{
    assert_int_equal(gb_simstore_teardown(state), 0);
    assert_int_equal(gb_simstore_setup(state), 0);
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.lose_writes_on_kill = false;
    simdisk_set_mappable(sim->disk, false); /* so that writes of shadow blocks can fail */
    gb_simstore_open(sim);
    return sim;
}

static void put_all(struct gb_simstore *sim, uint64_t from, uint64_t to)
{
    for (uint64_t i = from; i < to; i++) {
        gb_simstore_put(sim, i, size_at(i));
    }
}

static void expect_all(struct gb_simstore *sim, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        gb_simstore_expect(sim, i, size_at(i), i);
    }
}

static void read_only_open__sees_the_changes_and_writes_nothing(void **state)
{
    for (unsigned count = 1; count < OBJECTS; count += 3) {
        struct gb_simstore *sim = create(state);
        put_all(sim, 0, count);
        sim->options.lose_writes_on_kill = true;
        sim->options.read_only = true;
        reopen(sim);
        expect_all(sim, count);
        assert_int_equal(gb_simstore_stats(sim).device_writes, 0);
        sim->options.read_only = false;
        reopen(sim);
        reopen(sim);
        expect_all(sim, count);
    }
}

static void flip_headers(struct gb_simstore *sim, uint32_t slot)
{
    char path[32];
    (void)snprintf(path, sizeof(path), "/one/" GB_SEGMENT_NAME, slot);
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        uint64_t at = gb_segment_header_at(sim->options.segment_bytes, copy);
        assert_int_equal(simdisk_flip(sim->disk, path, at + 40, 1), 0);
    }
}

static void refused_open__keeps_the_changes_for_the_next(void **state)
{
    struct gb_simstore *sim = create(state);
    put_all(sim, 0, OBJECTS);
    const uint32_t slot = sim->store->lanes[0].segment->slot;
    kill_store(sim);
    flip_headers(sim, slot);
    assert_int_equal(gb_simstore_try_open(sim, NULL), GOBLIN_ESEGMENT);
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    assert_int_equal(counts.changes, sim->before.changes);
    flip_headers(sim, slot);
    gb_simstore_open(sim);
    expect_all(sim, OBJECTS);
}

static void failed_write__of_a_shadow_or_a_block_loses_nothing(void **state)
{
    for (unsigned nth = 1; nth < 2 * OBJECTS; nth++) {
        struct gb_simstore *sim = create(state);
        simdisk_fail_nth(sim->disk, SIMDISK_WRITE, nth);
        struct simdisk_counts counts = {.failed = 0};
        unsigned count = 0;
        for (unsigned more = nth % 4 + 1; more > 0;) {
            gb_simstore_put(sim, count++, 9000);
            simdisk_counts(sim->disk, &counts);
            if (counts.failed > 0) {
                more--;
            }
        }
        reopen(sim);
        while (count-- > 0) {
            gb_simstore_expect(sim, count, 9000, count);
        }
    }
}

/* Later rounds reuse shadow blocks that still hold the records of earlier rounds. */
static void small_change__costs_one_write_without_a_mapping(void **state)
{
    struct gb_simstore *sim = create(state);
    for (unsigned round = 0; round < 3; round++) {
        const unsigned count = 2000 >> round;
        struct simdisk_counts before;
        struct simdisk_counts after;
        simdisk_counts(sim->disk, &before);
        for (unsigned i = 0; i < count; i++) {
            assert_int_equal(gb_simstore_try_put(sim, i, 20, round, GOBLIN_DURABILITY_NONE),
                             GOBLIN_OK);
        }
        simdisk_counts(sim->disk, &after);
        assert_in_range(after.operations[SIMDISK_WRITE] - before.operations[SIMDISK_WRITE], count,
                        count + count / 8);
        reopen(sim);
        for (unsigned i = 0; i < count; i++) {
            gb_simstore_expect(sim, i, 20, round);
        }
    }
}

static void failed_completion__serves_and_keeps_the_changes(void **state)
{
    struct gb_simstore *sim = create(state);
    put_all(sim, 0, OBJECTS);
    kill_store(sim);
    simdisk_fail_nth(sim->disk, SIMDISK_WRITE, 1);
    gb_simstore_open(sim);
    assert_true(sim->store->pending.blocks.is_retained);
    expect_all(sim, OBJECTS);
    put_all(sim, OBJECTS, OBJECTS + 10);
    reopen(sim);
    assert_false(sim->store->pending.blocks.is_retained);
    expect_all(sim, OBJECTS + 10);
}

static void failed_completion__and_a_clean_close_survive_a_power_cut(void **state)
{
    struct gb_simstore *sim = create(state);
    put_all(sim, 0, 5);
    kill_store(sim);
    simdisk_outage(sim->disk, 1u << SIMDISK_WRITE, -EMFILE); /* which leaves the segment as it is */
    simdisk_limit_outage(sim->disk, 0, 1);
    gb_simstore_open(sim);
    assert_true(sim->store->pending.blocks.is_retained);
    gb_simstore_close(sim);
    simdisk_power_cut_tearing_all(sim->disk);
    simdisk_restart(sim->disk);
    gb_simstore_open(sim);
    expect_all(sim, 5);
}

static void damaged_shadow__does_not_replace_synced_records(void **state)
{
    static const unsigned char garbage[100] = {1};
    for (uint64_t at = 0; at < 3 * (uint64_t)GB_BLOCK; at += at < 32 ? 4 : 500) {
        struct gb_simstore *sim = create(state);
        put_all(sim, 0, 5);
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        assert_true(gb_blocks_file_write(sim->store, at, garbage, at < 32 ? 4 : sizeof(garbage)));
        reopen(sim);
        expect_all(sim, 5);
    }
}

static void deferred_change__survives_a_kill_only_once_it_is_saved(void **state)
{
    struct gb_simstore *sim = create(state);
    const struct goblin_put_options nowait = {.nowait = true};
    struct gb_key key;
    sim->options.defer_listing = true;
    reopen(sim);
    put_all(sim, 0, 2);
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), &nowait), GOBLIN_OK);
    assert_int_equal(goblin_list_changes(sim->store, true), -EAGAIN);
    assert_int_equal(goblin_list_changes(sim->store, false), GOBLIN_OK);
    assert_int_equal(goblin_list_changes(sim->store, true), GOBLIN_OK);
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 1), &nowait), GOBLIN_OK);
    reopen(sim);
    assert_false(gb_simstore_has(sim, 0));
    assert_true(gb_simstore_has(sim, 1));
}

static void change_that_finds_its_work_done__saves_the_deferred_one(void **state)
{
    struct gb_simstore *sim = create(state);
    const struct goblin_put_options nowait = {.nowait = true};
    struct gb_key key;
    sim->options.defer_listing = true;
    reopen(sim);
    put_all(sim, 0, 1);
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), &nowait), GOBLIN_OK);
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), NULL), GOBLIN_MISS);
    reopen(sim);
    assert_false(gb_simstore_has(sim, 0));
}

static void put_in_ram_only__saves_the_deferred_delete_of_the_old_value(void **state)
{
    struct gb_simstore *sim = *state;
    const struct goblin_put_options nowait = {.nowait = true};
    struct gb_key key;
    sim->options.lose_writes_on_kill = false;
    sim->options.defer_listing = true;
    sim->options.admit = GOBLIN_ADMIT_SECOND;
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_try_put(sim, 0, 10, 0, GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), &nowait), GOBLIN_OK);
    gb_simstore_put(sim, 0, 20);
    assert_int_equal(gb_simstore_stats(sim).ram_only_objects, 1);
    reopen(sim);
    assert_false(gb_simstore_has(sim, 0));
}

static struct gb_lane *lane_of(struct gb_simstore *sim, uint64_t number)
{
    struct gb_key text;
    const struct goblin_slice key = gb_key_at(&text, number);
    return gb_store_lane(sim->store, key.data, key.len);
}

/* The batch deletes two keys. One delete is saved in a shadow block. The other is in a lane that
 * writes directly to the log instead, and that write fails. */
static void delete_that_misses__fails_if_a_kill_would_undo_the_batch_before_it(void **state)
{
    struct gb_simstore *sim = create(state);
    simdisk_set_mappable(sim->disk, true);
    reopen(sim);
    uint64_t other = 1;
    while (lane_of(sim, other) == lane_of(sim, 0)) {
        other++;
    }
    gb_simstore_put(sim, 0, 10);
    gb_simstore_put(sim, other, 10);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_write_through_begin(lane_of(sim, other));
    simdisk_outage(sim->disk, 1u << SIMDISK_WRITE, -EIO);
    struct gb_key keys[2];
    struct goblin_change changes[2] = {{.key = gb_key_at(&keys[0], 0), .remove = true},
                                       {.key = gb_key_at(&keys[1], other), .remove = true}};
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, GOBLIN_DURABILITY_NONE, NULL),
                     -EIO);
    assert_false(gb_simstore_has(sim, 0));
    assert_int_equal(goblin_delete(sim->store, changes[0].key, NULL), -EIO);
    assert_int_equal(goblin_list_changes(sim->store, false), -EIO);
    kill_store(sim);
    sim->store = NULL;
}

/* Deletes a key while the drive takes no write, in the way that the options ask for. Returns the
 * result on which the caller would acknowledge the delete. */
static int delete_in_outage(struct gb_simstore *sim, bool nowait)
{
    struct gb_key key;
    const struct goblin_put_options options = {.nowait = nowait};
    gb_simstore_put(sim, 0, 10);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_put(sim, 0, 10); /* so that the lane has a write block */
    simdisk_outage(sim->disk, 1u << SIMDISK_WRITE, -EIO);
    int rc = goblin_delete(sim->store, gb_key_at(&key, 0), &options);
    if (rc < 0) {
        return rc;
    }
    return goblin_list_changes(sim->store, false);
}

static void change__that_is_neither_saved_nor_written_is_an_error(void **state)
{
    for (unsigned i = 0; i < 8; i++) {
        struct gb_simstore *sim = create(state);
        sim->options.lose_writes_on_kill = (i & 1) == 0;
        sim->options.never_stale = sim->options.lose_writes_on_kill;
        sim->options.defer_listing = (i & 2) != 0;
        reopen(sim);
        assert_int_equal(delete_in_outage(sim, (i & 4) != 0), -EIO);
        assert_int_equal(goblin_list_changes(sim->store, true), -EAGAIN);
        assert_int_equal(goblin_list_changes(sim->store, false), -EIO);

        /* The background work ends that state, without any further change. */
        simdisk_outage(sim->disk, 0, 0);
        for (unsigned round = 0; round < 30; round++) {
            sim->now_ms += 1000;
            simdisk_pass_time(sim->disk, 1000000);
            gb_maintenance_tick(sim->store);
        }
        assert_int_equal(goblin_list_changes(sim->store, true), GOBLIN_OK);
        reopen(sim);
        assert_false(gb_simstore_has(sim, 0));
    }
}

static void flush__keeps_changes_that_were_never_saved(void **state)
{
    struct gb_simstore *sim = create(state);
    const struct goblin_put_options nowait = {.nowait = true};
    struct gb_key key;
    sim->options.defer_listing = true;
    reopen(sim);
    put_all(sim, 0, 2);
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), &nowait), GOBLIN_OK);
    assert_int_equal(goblin_flush(sim->store), GOBLIN_OK);
    reopen(sim);
    assert_false(gb_simstore_has(sim, 0));
    assert_true(gb_simstore_has(sim, 1));
}

/* Returns the size of the pages of BLOCKS that have been used. The file is created with zeros, so
 * the pages with other bytes are those that a kernel would find dirty. */
static uint64_t count_used_bytes_of_file(struct gb_simstore *sim)
{
    static const unsigned char zeros[GB_BLOCK];
    struct gb_file *file = sim->store->pending.blocks.file;
    unsigned char page[GB_BLOCK];
    uint64_t bytes = 0;
    for (uint64_t at = 0; file->io->ops->file_read(file, page, GB_BLOCK, at) == GB_BLOCK;
         at += GB_BLOCK) {
        if (memcmp(page, zeros, GB_BLOCK) != 0) {
            bytes += GB_BLOCK;
        }
    }
    return bytes;
}

static void shadows__of_16_lanes_use_few_pages_for_values_of_any_size(void **state)
{
    static const size_t sizes[] = {1000, 10240, 102400, 132000, 140000, 1000000};
    struct gb_simstore *sim = *state;
    sim->options.dir_count = 1;
    sim->options.size_bytes = 3900 * GB_MIB;
    sim->options.segment_bytes = 16 * GB_MIB;
    sim->options.memory_bytes = 600 * GB_MIB;
    sim->options.write_block_bytes = 0;
    sim->options.lanes = 16;
    simdisk_set_mappable(sim->disk, false); /* a mapped file is slow to read page by page */
    sim->options.lose_writes_on_kill = false;
    gb_simstore_open(sim);
    uint64_t count = 0;
    for (size_t i = 0; i < GB_ARRAY_LEN(sizes); i++) {
        const struct goblin_stats before = gb_simstore_stats(sim);
        uint64_t bytes = 0;
        for (; bytes < 24 * GB_MIB; bytes += sizes[i]) {
            gb_simstore_put(sim, count++, sizes[i]);
        }
        assert_in_range(count_used_bytes_of_file(sim), 1, 9 * GB_MIB);
        /* Blocks are written early, so that their shadow blocks stay small. Neither that nor the
         * wait for the drive adds much padding, or splits a record. */
        const struct goblin_stats after = gb_simstore_stats(sim);
        if (sizes[i] >= 102400 && sizes[i] <= 140000) {
            assert_in_range(after.device_write_bytes - before.device_write_bytes, 1,
                            bytes + bytes / 16);
            assert_in_range(after.device_writes - before.device_writes, 1,
                            bytes / sizes[i] * 5 / 4);
        }
        reopen(sim);
        assert_int_equal(gb_simstore_stats(sim).objects, count);
        gb_simstore_expect(sim, count - 1, sizes[i], count - 1);
    }
}

/* Leaves a killed cache in which all objects are synced, and their deletes only buffered. */
static void delete_all_and_kill(struct gb_simstore *sim)
{
    put_all(sim, 0, OBJECTS);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    for (unsigned i = 0; i < OBJECTS; i++) {
        struct gb_key key;
        assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, i), NULL), GOBLIN_OK);
    }
    kill_store(sim);
}

static void expect_to_stay_empty(struct gb_simstore *sim)
{
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, 0);
    simdisk_readable(sim->disk);
    reopen(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, 0);
}

static void cache__serves_nothing_stale_without_its_first_drive(void **state)
{
    struct gb_simstore *sim = *state;
    const char *dirs[] = {"/one", "/two", "/three"};
    sim->options.dirs = dirs;
    sim->options.dir_count = sim->options.lanes = 3;
    sim->options.size_bytes = 96 * GB_MIB;
    sim->options.lose_writes_on_kill = false;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < 2; i++) {
        delete_all_and_kill(sim);
        dirs[i] = i == 0 ? "/lost/one" : "/lost/two";
        expect_to_stay_empty(sim);
    }
}

static void cache__serves_nothing_stale_if_its_changes_cannot_be_read(void **state)
{
    struct gb_simstore *sim = *state;
    for (unsigned has_shadows = 0; has_shadows < 2; has_shadows++) {
        sim->options.lose_writes_on_kill = !has_shadows;
        gb_simstore_open(sim);
        delete_all_and_kill(sim);
        const char *path = has_shadows ? "/one/BLOCKS" : "/one/PENDING";
        assert_int_equal(simdisk_unreadable(sim->disk, path, 0, GB_BLOCK), 0);
        expect_to_stay_empty(sim);
        gb_simstore_close(sim);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(read_only_open__sees_the_changes_and_writes_nothing),
        GB_ON_A_SIMULATED_DISK(refused_open__keeps_the_changes_for_the_next),
        GB_ON_A_SIMULATED_DISK(failed_write__of_a_shadow_or_a_block_loses_nothing),
        GB_ON_A_SIMULATED_DISK(small_change__costs_one_write_without_a_mapping),
        GB_ON_A_SIMULATED_DISK(failed_completion__serves_and_keeps_the_changes),
        GB_ON_A_SIMULATED_DISK(failed_completion__and_a_clean_close_survive_a_power_cut),
        GB_ON_A_SIMULATED_DISK(damaged_shadow__does_not_replace_synced_records),
        GB_ON_A_SIMULATED_DISK(deferred_change__survives_a_kill_only_once_it_is_saved),
        GB_ON_A_SIMULATED_DISK(change_that_finds_its_work_done__saves_the_deferred_one),
        GB_ON_A_SIMULATED_DISK(put_in_ram_only__saves_the_deferred_delete_of_the_old_value),
        GB_ON_A_SIMULATED_DISK(delete_that_misses__fails_if_a_kill_would_undo_the_batch_before_it),
        GB_ON_A_SIMULATED_DISK(change__that_is_neither_saved_nor_written_is_an_error),
        GB_ON_A_SIMULATED_DISK(flush__keeps_changes_that_were_never_saved),
        GB_ON_A_SIMULATED_DISK(shadows__of_16_lanes_use_few_pages_for_values_of_any_size),
        GB_ON_A_SIMULATED_DISK(cache__serves_nothing_stale_without_its_first_drive),
        GB_ON_A_SIMULATED_DISK(cache__serves_nothing_stale_if_its_changes_cannot_be_read),
    };
    return cmocka_run_group_tests_name("shadows", tests, NULL, NULL);
}
