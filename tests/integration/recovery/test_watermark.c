/* What a cache has evicted stays away after a kill, and what is being read is not evicted. */
#include <stdio.h>
#include <unistd.h>

#include "base/macros.h"
#include "base/rng.h"
#include "engine/core/store.h"
#include "engine/disk/segment.h"
#include "engine/maintenance.h"
#include "lib/fixture.h"

#define OBJECTS 150000u
#define READ    200u /* of them, the first */
#define SMALL   24u
#define LARGE   40000u

static bool had[4 * OBJECTS];

static void kill_and_open(struct gb_fixture *fixture)
{
    goblin_reader_destroy(fixture->reader);
    gb_store_abandon(fixture->store);
    gb_fixture_open(fixture);
}

static bool has(struct gb_fixture *fixture, unsigned number)
{
    struct gb_key key;
    struct goblin_info info;
    return goblin_stat(fixture->store, gb_key_at(&key, number), &info) == GOBLIN_OK;
}

static unsigned note_objects(struct gb_fixture *fixture, unsigned count)
{
    unsigned present = 0;
    for (unsigned i = 0; i < count; i++) {
        had[i] = has(fixture, i);
        if (had[i]) {
            present++;
        }
    }
    return present;
}

/* Returns how many are left. */
static unsigned expect_none_back(struct gb_fixture *fixture, unsigned count)
{
    unsigned left = 0;
    for (unsigned i = 0; i < count; i++) {
        bool present = has(fixture, i);
        assert_true(had[i] || !present);
        if (present) {
            left++;
        }
    }
    return left;
}

static void open_small_cache(struct gb_fixture *fixture)
{
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.memory_bytes = 8 * GB_MIB;
    fixture->options.write_block_bytes = 64 * GB_KIB;
    gb_fixture_open(fixture);
}

/* Returns how many objects stay. The next open has memory for all. */
static unsigned overfill_memory(struct gb_fixture *fixture)
{
    open_small_cache(fixture);
    for (unsigned i = 0; i < OBJECTS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SMALL, 1), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    unsigned present = note_objects(fixture, OBJECTS);
    assert_true(present < OBJECTS);
    fixture->options.memory_bytes = 64 * GB_MIB;
    return present;
}

static void evicted_from_ram__stays_away_and_most_others_stay(void **state)
{
    struct gb_fixture *fixture = *state;
    unsigned present = overfill_memory(fixture);
    kill_and_open(fixture);
    assert_in_range(expect_none_back(fixture, OBJECTS), present / 2, present);
    assert_int_equal(gb_fixture_put(fixture, 0, SMALL, 2), GOBLIN_OK);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    unsigned left = note_objects(fixture, OBJECTS);
    kill_and_open(fixture);
    assert_int_equal(expect_none_back(fixture, OBJECTS), left);
    gb_fixture_expect(fixture, 0, SMALL, 2);
}

/* Returns the percentage of the objects that are left. */
static unsigned kill_after_sync(struct gb_fixture *fixture, unsigned count)
{
    assert_true(count < GB_ARRAY_LEN(had));
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    gb_maintenance_stop(fixture->store); /* or it could evict after the count */
    unsigned present = note_objects(fixture, count);
    fixture->options.memory_bytes = 64 * GB_MIB;
    kill_and_open(fixture);
    return present > 0 ? 100 * expect_none_back(fixture, count) / present : 0;
}

/* Puts keys from `first` on until a fifth as many objects have been evicted as the cache holds, and
 * kills it. With `garbage`, the cleaner moves the objects meanwhile. All must be left. */
static void expect_all_to_survive(struct gb_fixture *fixture, unsigned first, bool garbage)
{
    unsigned count = first;
    for (struct goblin_stats stats = {.objects = 5}; stats.left_ram < stats.objects / 5; count++) {
        assert_int_equal(gb_fixture_put(fixture, count, SMALL, 1), GOBLIN_OK);
        if (count % 100 == 0) {
            stats = gb_fixture_stats(fixture);
            assert_int_equal(gb_fixture_put(fixture, OBJECTS, garbage ? LARGE : 1, 1), GOBLIN_OK);
        }
    }
    assert_int_equal(kill_after_sync(fixture, count), 100);
}

static void evicted_from_ram__costs_no_others_after_they_were_moved_on_disk(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.size_bytes = 32 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    open_small_cache(fixture);
    expect_all_to_survive(fixture, 0, true);
}

static void evicted_from_ram__costs_no_others_after_a_restart(void **state)
{
    struct gb_fixture *fixture = *state;
    open_small_cache(fixture);
    for (unsigned i = 0; i < OBJECTS / 3; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SMALL, 1), GOBLIN_OK);
    }
    gb_fixture_reopen(fixture);
    expect_all_to_survive(fixture, OBJECTS / 3, false);
}

/* The only unread objects are then the newest, and evicting one would take the watermark past
 * all. */
static void evicted_from_ram__costs_no_others_after_all_were_read(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.memory_bytes = 20 * GB_MIB;
    gb_fixture_open(fixture);
    unsigned count = 0;
    for (; count % 100 != 0 || gb_fixture_stats(fixture).left_ram == 0; count++) {
        assert_int_equal(gb_fixture_put(fixture, count, 0, 1), GOBLIN_OK);
    }
    for (unsigned i = 0; i < 2 * count; i++) {
        struct gb_key key;
        struct goblin_buffer value = {.data = NULL};
        assert_true(goblin_load(fixture->reader, gb_key_at(&key, i / 2), &value, NULL, NULL) >= 0);
        goblin_buffer_free(&value);
    }
    struct goblin_reader *reader = NULL;
    assert_int_equal(goblin_reader_create(&reader, fixture->store, NULL), GOBLIN_OK);
    goblin_reader_destroy(reader);
    for (unsigned end = count + count / 64; count < end; count++) {
        assert_int_equal(gb_fixture_put(fixture, count, 0, 1), GOBLIN_OK);
    }
    assert_int_equal(kill_after_sync(fixture, count), 100);
}

static void evicted_from_ram__stays_away_after_a_close_without_the_checkpoint(void **state)
{
    struct gb_fixture *fixture = *state;
    (void)overfill_memory(fixture);
    gb_fixture_reopen(fixture);
    (void)expect_none_back(fixture, OBJECTS);
    gb_fixture_close(fixture);
    char path[400];
    (void)snprintf(path, sizeof(path), "%s/CHECKPOINT", fixture->drive[0]);
    assert_int_equal(unlink(path), 0);
    gb_fixture_open(fixture);
    (void)expect_none_back(fixture, OBJECTS);
}

/* Segments that seem to be read cannot be wiped, so the log keeps what was evicted from them. */
static void evicted_from_disk__stays_away_before_its_segment_is_wiped(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.size_bytes = 64 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    gb_fixture_open(fixture);
    struct gb_segments *segments = &fixture->store->segments;
    unsigned count = 0;
    for (; gb_fixture_stats(fixture).left_disk == 0; count++) {
        assert_int_equal(gb_fixture_put(fixture, count, LARGE, 1), GOBLIN_OK);
        for (uint32_t i = 0; i < segments->count; i++) {
            if (gb_segments_status(segments, &segments->table[i]) == GB_SEGMENT_SEALED) {
                atomic_store(&segments->table[i].readers, 1);
            }
        }
        (void)usleep(100); /* lets the cleaner begin before the last segment is taken */
    }
    unsigned present = note_objects(fixture, count);
    assert_true(present < count);
    kill_and_open(fixture);
    assert_true(expect_none_back(fixture, count) > present / 2);
}

/* Compaction moves some extents of a large object, which gives it a new sequence. Evicting its
 * older extents must not cost the objects that were stored in between. */
static void evicted_from_disk__costs_no_other_object_whatever_the_sizes(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.size_bytes = 32 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    gb_fixture_open(fixture);
    unsigned count = 0;
    for (uint64_t total = 0; total < 3 * fixture->options.size_bytes; count++) {
        uint64_t mixed = gb_rng_mix(count);
        size_t size = mixed % 25 == 0 ? 300000 + (mixed >> 32) % 3000000 : LARGE / 2;
        assert_int_equal(gb_fixture_put(fixture, count, size, 1), GOBLIN_OK);
        total += size;
    }
    gb_maintenance_stop(fixture->store);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    unsigned present = note_objects(fixture, count);
    goblin_reader_destroy(fixture->reader);
    fixture->reader = NULL;
    gb_store_abandon(fixture->store);
    fixture->options.read_only = true; /* so that the cleaner evicts nothing more */
    fixture->options.create = false;
    gb_fixture_open(fixture);
    assert_int_equal(expect_none_back(fixture, count), present);
}

static void keys_that_are_read__stay_while_others_are_evicted(void **state)
{
    struct gb_fixture *fixture = *state;
    open_small_cache(fixture);
    for (unsigned i = 0; i < 2 * OBJECTS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SMALL, 1), GOBLIN_OK);
        for (unsigned j = 0; i % 5000 == READ && j < READ; j++) {
            gb_fixture_expect(fixture, j, SMALL, 1);
        }
    }
    assert_true(gb_fixture_stats(fixture).left_ram > OBJECTS);
}

static void change_and_kill(struct gb_fixture *fixture, bool never_stale)
{
    fixture->options.mode = GOBLIN_MODE_STORE;
    fixture->options.lose_writes_on_kill = true;
    fixture->options.never_stale = never_stale;
    fixture->options.flush_ms = 3600000;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_put(fixture, 0, SMALL, 1), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 1, SMALL, 1), GOBLIN_OK);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 0, SMALL, 2), GOBLIN_OK);
    fixture->options.never_stale = false;
    kill_and_open(fixture);
    gb_fixture_expect(fixture, 1, SMALL, 1);
}

static void store__keeps_the_older_value(void **state)
{
    change_and_kill(*state, false);
    gb_fixture_expect(*state, 0, SMALL, 1);
}

static void store__that_is_never_stale_drops_it_whoever_opens_it(void **state)
{
    change_and_kill(*state, true);
    gb_fixture_expect_none(*state, 0);
    kill_and_open(*state);
    gb_fixture_expect_none(*state, 0);
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(evicted_from_ram__stays_away_and_most_others_stay),
        ON_FILES(evicted_from_ram__costs_no_others_after_they_were_moved_on_disk),
        ON_FILES(evicted_from_ram__costs_no_others_after_a_restart),
        ON_FILES(evicted_from_ram__costs_no_others_after_all_were_read),
        ON_FILES(evicted_from_ram__stays_away_after_a_close_without_the_checkpoint),
        ON_FILES(evicted_from_disk__stays_away_before_its_segment_is_wiped),
        ON_FILES(evicted_from_disk__costs_no_other_object_whatever_the_sizes),
        ON_FILES(keys_that_are_read__stay_while_others_are_evicted),
        ON_FILES(store__keeps_the_older_value),
        ON_FILES(store__that_is_never_stale_drops_it_whoever_opens_it),
    };
    return gb_fixture_run("watermark", tests);
}
