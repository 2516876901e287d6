/* In store mode a damaged or unreadable value keeps its key, whatever garbage collection and
 * crashes do, and garbage collection goes on around it. */
#include <errno.h>
#include <string.h>

#include "base/rng.h"
#include "engine/gc/reclaim.h"
#include "engine/log/footers.h"
#include "engine/log/lane.h"
#include "engine/maintenance.h"
#include "lib/pattern.h"
#include "lib/simstore.h"

#define BAD        9u /* a multiple of 9 has no metadata */
#define NEIGHBOURS 8u
#define SMALL      3000u

/* Packed, aligned, and in extents. */
static const size_t sizes[] = {SMALL, 50000, 1500000};

static const struct gb_item *item_of(struct gb_simstore *sim, uint64_t number)
{
    struct gb_key text;
    struct goblin_slice key = gb_key_at(&text, number);
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(sim->store, key.data, key.len, &lookup);
    gb_catalog_unlock(&lookup);
    assert_non_null(item);
    return item;
}

/* Of the first byte of the payload. */
static uint64_t place_of(struct gb_simstore *sim, uint64_t number)
{
    const struct gb_item *item = item_of(sim, number);
    struct gb_extent extent = {.place = atomic_load(&item->place)};
    if (gb_item_form(item) == GB_FORM_EXTENTS) {
        assert_int_equal(gb_extent_decode(&extent, gb_item_side(item) + GB_EXTENTS_HEADER), 0);
    }
    return extent.place;
}

static const char *path_of(struct gb_simstore *sim, uint64_t place)
{
    static char path[64];
    assert_int_equal(
        gb_segment_path(&sim->store->segments, gb_place_slot(place), path, sizeof(path)), 0);
    return path;
}

static void flip(struct gb_simstore *sim, uint64_t place)
{
    assert_int_equal(simdisk_flip(sim->disk, path_of(sim, place), gb_place_offset(place), 4), 0);
}

static void seal(struct gb_simstore *sim)
{
    assert_int_equal(gb_lane_roll(&sim->store->lanes[0]), 0);
    assert_true(gb_footers_settle(sim->store, true) >= 0);
}

/* An older value of BAD in one segment; then its current one, between neighbours, in the next. */
static void fill(struct gb_simstore *sim, size_t size)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    sim->options.residency = GOBLIN_RESIDENCY_FIXED;
    sim->options.head_bytes = 4096;
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_try_put(sim, BAD, 10, 1, GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
    gb_simstore_put(sim, 50, 900000);
    seal(sim);
    for (uint64_t i = 0; i < NEIGHBOURS; i++) {
        gb_simstore_put(sim, i, 9000);
        if (i == NEIGHBOURS / 2) {
            gb_simstore_put(sim, BAD, size);
        }
    }
    seal(sim);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

static void start_over(void **state)
{
    assert_int_equal(gb_simstore_teardown(state), 0);
    assert_int_equal(gb_simstore_setup(state), 0);
}

static int collect(struct gb_simstore *sim, uint64_t place)
{
    return gb_reclaim_segment(sim->store, gb_segment_at(&sim->store->segments, place));
}

static int take_chunk(void *arg, const struct goblin_chunk *chunk)
{
    (void)arg;
    assert_true(gb_pattern_holds(chunk->data, chunk->len, BAD, chunk->offset));
    return GOBLIN_CHUNK_DONE;
}

static int read_from(struct gb_simstore *sim, uint64_t offset)
{
    struct gb_key key;
    struct goblin_request request = {
        .key = gb_key_at(&key, BAD), .offset = offset, .on_chunk = take_chunk};
    return goblin_get(sim->reader, &request);
}

static void expect_neighbours(struct gb_simstore *sim)
{
    for (uint64_t i = 0; i < NEIGHBOURS; i++) {
        gb_simstore_expect(sim, i, 9000, i);
    }
}

static void expect_damaged(struct gb_simstore *sim, size_t size)
{
    struct gb_key key;
    const struct goblin_put_options absent = {.condition = GOBLIN_IF_ABSENT};
    assert_int_equal(read_from(sim, 0), GOBLIN_ECORRUPT);
    assert_int_equal(
        goblin_put(sim->store, gb_key_at(&key, BAD), GOBLIN_LITERAL("x"), &absent, NULL),
        GOBLIN_EXISTS);
    if (size > GB_UNIT) {
        assert_int_equal(read_from(sim, GB_UNIT), GOBLIN_OK); /* the other units are intact */
    }
    assert_int_equal(gb_simstore_stats(sim).left_bad, 0);
    expect_neighbours(sim);
}

static void damage__outlasts_garbage_collection_and_crashes(void **state)
{
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct gb_simstore *sim = *state;
        fill(sim, sizes[i]);
        flip(sim, place_of(sim, BAD) + 1000);
        gb_simstore_crash(sim);
        for (unsigned moves = 0; moves < 3; moves++) {
            expect_damaged(sim, sizes[i]);
            uint64_t place = place_of(sim, BAD);
            assert_int_equal(collect(sim, place), 0);
            assert_int_not_equal(place_of(sim, BAD), place);
            expect_damaged(sim, sizes[i]);
            gb_simstore_crash(sim); /* its new segment has no footer */
        }
        expect_damaged(sim, sizes[i]);
        assert_int_equal(gb_simstore_stats(sim).values_reverted, 0);
        gb_simstore_put(sim, BAD, sizes[i]);
        gb_simstore_expect(sim, BAD, sizes[i], BAD);
        start_over(state);
    }
}

/* The copy waits in a write block that the drive refuses, and is then appended once more. */
static void damage__is_not_served_from_a_write_block(void **state)
{
    struct gb_simstore *sim = *state;
    fill(sim, SMALL);
    uint64_t place = place_of(sim, BAD);
    flip(sim, place + 1000);
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_try_put(sim, 51, 10, 51, GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
    simdisk_outage(sim->disk, 1u << SIMDISK_WRITE, -EROFS);
    assert_int_equal(collect(sim, place), -EROFS);
    assert_int_not_equal(place_of(sim, BAD), place);
    assert_int_equal(read_from(sim, 0), GOBLIN_ECORRUPT);
    simdisk_outage(sim->disk, 0, 0);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    assert_true(gb_simstore_stats(sim).blocks_rescued > 0);
    expect_damaged(sim, SMALL);
}

static void damage__that_the_head_covers_is_repaired_by_a_move(void **state)
{
    struct gb_simstore *sim = *state;
    fill(sim, 50000);
    assert_true(gb_item_resident(item_of(sim, BAD)) > 1000);
    flip(sim, place_of(sim, BAD) + 1000);
    assert_int_equal(collect(sim, place_of(sim, BAD)), 0);
    gb_simstore_crash(sim);
    gb_simstore_expect(sim, BAD, 50000, BAD);
}

static void damage__of_a_list_of_extents_keeps_the_key(void **state)
{
    struct gb_simstore *sim = *state;
    fill(sim, 1500000);
    flip(sim, atomic_load(&item_of(sim, BAD)->place) + 3);
    for (unsigned moves = 0; moves < 2; moves++) {
        gb_simstore_crash(sim);
        expect_damaged(sim, 0);
        assert_int_equal(collect(sim, place_of(sim, BAD)), 0);
    }
}

/* Overwrites other keys, so that every segment is a victim in time. */
static void churn(struct gb_simstore *sim, unsigned puts)
{
    for (unsigned i = 0; i < puts; i++) {
        gb_simstore_put(sim, 100 + gb_rng_mix(i) % 300, 45000);
        sim->now_ms += 100;
        gb_maintenance_tick(sim->store);
    }
}

static struct gb_segment *spoil_block(struct gb_simstore *sim)
{
    fill(sim, 50000);
    gb_simstore_crash(sim);
    uint64_t place = place_of(sim, BAD);
    assert_int_equal(
        simdisk_unreadable(sim->disk, path_of(sim, place), gb_place_offset(place) + 20000, 1), 0);
    churn(sim, 1200);
    assert_int_equal(place_of(sim, BAD), place);
    assert_int_equal(read_from(sim, 0), -EIO);
    gb_maintenance_tick(sim->store);
    assert_int_equal(gb_simstore_stats(sim).reads_failing, 0); /* one block is no outage */
    expect_neighbours(sim);
    for (uint64_t i = 0; i < NEIGHBOURS; i++) {
        assert_int_not_equal(gb_place_slot(place_of(sim, i)), gb_place_slot(place));
    }
    return gb_segment_at(&sim->store->segments, place);
}

static void bad_block__keeps_its_segment_until_it_can_be_read(void **state)
{
    struct gb_simstore *sim = *state;
    const struct gb_segment *segment = spoil_block(sim);
    uint64_t generation = segment->generation;
    simdisk_readable(sim->disk);
    churn(sim, 200);
    assert_true(segment->generation != generation || !gb_segment_is_log(segment));
    gb_simstore_expect(sim, BAD, 50000, BAD);
}

static void bad_block__is_freed_when_its_key_is_deleted(void **state)
{
    struct gb_simstore *sim = *state;
    const struct gb_segment *segment = spoil_block(sim);
    uint64_t generation = segment->generation;
    struct gb_key key;
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, BAD), NULL), GOBLIN_OK);
    churn(sim, 200);
    assert_true(segment->generation != generation || !gb_segment_is_log(segment));
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    assert_false(gb_simstore_has(sim, BAD));
}

static void damage__that_was_found_in_an_open_segment_outlasts_a_crash(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.residency = GOBLIN_RESIDENCY_FIXED;
    sim->options.head_bytes = 4096;
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_try_put(sim, BAD, 50000, BAD, GOBLIN_DURABILITY_SYNCED),
                     GOBLIN_OK);
    flip(sim, place_of(sim, BAD) + 20000);
    assert_int_equal(read_from(sim, 0), GOBLIN_ECORRUPT);
    gb_maintenance_tick(sim->store);
    gb_simstore_crash(sim);
    assert_int_equal(read_from(sim, 0), GOBLIN_ECORRUPT);
}

static void note_loss(void *arg, enum goblin_log_level level, const char *line)
{
    (void)level;
    if (strstr(line, "a damaged value is discarded") != NULL) {
        *(bool *)arg = true;
    }
}

static void damage__that_a_crash_hides_is_logged(void **state)
{
    static bool logged;
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.log = note_loss;
    sim->options.log_arg = &logged;
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_try_put(sim, BAD, 50000, BAD, GOBLIN_DURABILITY_SYNCED),
                     GOBLIN_OK);
    flip(sim, place_of(sim, BAD) + 20000);
    gb_simstore_crash(sim);
    assert_true(logged);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(damage__outlasts_garbage_collection_and_crashes),
        GB_ON_A_SIMULATED_DISK(damage__is_not_served_from_a_write_block),
        GB_ON_A_SIMULATED_DISK(damage__that_the_head_covers_is_repaired_by_a_move),
        GB_ON_A_SIMULATED_DISK(damage__of_a_list_of_extents_keeps_the_key),
        GB_ON_A_SIMULATED_DISK(damage__that_was_found_in_an_open_segment_outlasts_a_crash),
        GB_ON_A_SIMULATED_DISK(damage__that_a_crash_hides_is_logged),
        GB_ON_A_SIMULATED_DISK(bad_block__keeps_its_segment_until_it_can_be_read),
        GB_ON_A_SIMULATED_DISK(bad_block__is_freed_when_its_key_is_deleted),
    };
    return cmocka_run_group_tests_name("damaged_values", tests, NULL, NULL);
}
