/* Objects that a cache let go while its log still holds them, for lack of RAM, or because their
 * segment was emptied and could not be wiped: a delete that finds nothing deletes them all the
 * same, and they do not come back with a recovery from the log. */
#include <stdio.h>

#include "engine/gc/reclaim.h"
#include "engine/gc/release.h"
#include "engine/log/headers.h"
#include "engine/maintenance.h"
#include "lib/simstore.h"

#define OBJECTS 150000u

static void drop_checkpoint(const struct gb_fixture *fixture)
{
    char path[400];
    (void)snprintf(path, sizeof(path), "%s/CHECKPOINT", fixture->drive[0]);
    assert_int_equal(remove(path), 0);
}

static void delete__means_what_only_the_log_remembers(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.memory_bytes = 8 * GB_MIB;
    fixture->options.write_block_bytes = 64 * GB_KIB;
    gb_fixture_open(fixture);
    struct gb_key key;
    for (unsigned i = 0; i < OBJECTS; i++) {
        assert_int_equal(goblin_put(fixture->store, gb_key_at(&key, i),
                                    GOBLIN_LITERAL("a value that is not long"), NULL, NULL),
                         GOBLIN_OK);
    }
    struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_true(stats.left_ram > 0);
    assert_int_equal(stats.left_disk, 0);
    unsigned missed = 0;
    for (unsigned i = 0; i < OBJECTS; i++) {
        int rc = goblin_delete(fixture->store, gb_key_at(&key, i), NULL);
        assert_true(rc == GOBLIN_OK || rc == GOBLIN_MISS);
        missed += rc == GOBLIN_MISS;
    }
    assert_true(missed > 0);
    gb_fixture_close(fixture);
    drop_checkpoint(fixture);
    gb_fixture_open(fixture);
    for (unsigned i = 0; i < OBJECTS; i++) {
        struct goblin_info info;
        assert_int_equal(goblin_stat(fixture->store, gb_key_at(&key, i), &info), GOBLIN_MISS);
    }
}

/* ---- segments that cannot be wiped ----------------------------------------------------------- */

#define EVICTED_SIZE 40000u

/* Evicts until a segment is empty and, read by somebody, cannot be freed. Returns how many objects
 * were put. */
static uint64_t evict_one_segment(struct gb_simstore *sim)
{
    struct gb_segments *segments = &sim->store->segments;
    uint64_t count = 0;
    while (segments->draining_count == 0) {
        assert_true(count < 2000);
        for (uint32_t i = 0; i < segments->count; i++) {
            atomic_store(&segments->table[i].readers, 1);
        }
        gb_simstore_put(sim, count++, EVICTED_SIZE);
        gb_maintenance_tick(sim->store);
    }
    for (uint32_t i = 0; i < segments->count; i++) {
        atomic_store(&segments->table[i].readers, 0);
    }
    return count;
}

/* Leaves in has[] which objects are there; returns how many are not. */
static uint64_t look(struct gb_simstore *sim, bool *has, uint64_t count)
{
    uint64_t missing = 0;
    for (uint64_t i = 0; i < count; i++) {
        has[i] = gb_simstore_has(sim, i);
        missing += !has[i];
    }
    return missing;
}

static void open_with_one_lane(struct gb_simstore *sim)
{
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
}

static void expect_none_back(struct gb_simstore *sim, const bool *had, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        assert_true(had[i] || !gb_simstore_has(sim, i));
    }
}

static void evict_and_strand(struct gb_simstore *sim, bool closes)
{
    open_with_one_lane(sim);
    uint64_t count = evict_one_segment(sim);
    simdisk_refuse_writes(sim->disk, "/one");
    assert_int_equal(gb_release_drained(sim->store), 0);
    simdisk_refuse_writes(sim->disk, NULL);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    bool had[2000];
    assert_true(look(sim, had, count) > 10);
    if (closes) {
        gb_simstore_close(sim);
        gb_simstore_open(sim);
    } else {
        gb_simstore_crash(sim);
    }
    expect_none_back(sim, had, count);
}

static void evicted__stays_away_after_a_crash(void **state)
{
    evict_and_strand(*state, false);
}

static void evicted__stays_away_after_a_close(void **state)
{
    evict_and_strand(*state, true);
}

static void wipe__that_fails_is_tried_once_more(void **state)
{
    struct gb_simstore *sim = *state;
    open_with_one_lane(sim);
    (void)evict_one_segment(sim);
    for (unsigned nth = 1; nth <= GB_HEADER_COPIES; nth++) {
        simdisk_fail_nth(sim->disk, SIMDISK_WRITE, nth);
        assert_int_equal(gb_release_drained(sim->store), 1);
        (void)evict_one_segment(sim);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(delete__means_what_only_the_log_remembers),
        GB_ON_A_SIMULATED_DISK(evicted__stays_away_after_a_crash),
        GB_ON_A_SIMULATED_DISK(evicted__stays_away_after_a_close),
        GB_ON_A_SIMULATED_DISK(wipe__that_fails_is_tried_once_more),
    };
    return gb_fixture_run("forgotten", tests);
}
