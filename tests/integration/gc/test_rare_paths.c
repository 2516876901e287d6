/* Paths that ordinary workloads hardly reach, set up through the internals. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "engine/gc/reclaim.h"
#include "engine/index/index_internal.h"
#include "engine/log/lane_internal.h"
#include "engine/maintenance.h"
#include "engine/write/writer_internal.h"
#include "lib/simstore.h"

#define COLLIDING_KEYS 20u /* of GOBLIN_KEY_MAX bytes: more than the cleaner collects at a time */

static struct gb_lane *open_one_lane(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lanes = 1;
    sim->options.dir_count = 1;
    gb_simstore_open(sim);
    return &sim->store->lanes[0];
}

static void seal(struct gb_lane *lane)
{
    gb_lane_lock(lane);
    assert_int_equal(gb_lane_seal(lane), 0);
    gb_lane_unlock(lane);
    assert_int_equal(goblin_sync(lane->store), GOBLIN_OK);
    gb_maintenance_tick(lane->store);
}

static void open__ignores_a_summary_that_points_outside_its_segment(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_lane *lane = open_one_lane(sim);
    gb_simstore_put(sim, 1, 10);
    struct gb_entry entry;
    char key[sizeof(struct gb_key)];
    assert_int_equal(gb_entry_decode(&entry, lane->summary, lane->summary_len), lane->summary_len);
    entry.key = memcpy(key, entry.key, entry.record.key_len);
    entry.place = gb_place(60000, entry.place);
    lane->summary_len = (uint32_t)gb_entry_encode(&entry, lane->summary);
    seal(lane);
    gb_simstore_crash(sim);
    gb_simstore_expect(sim, 1, 10, 1);
}

static void index__gives_no_node_the_place_that_a_split_has_reserved(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    struct gb_index *index = sim->store->index;
    const uint64_t max_buckets = index->max_buckets;
    index->max_buckets = ++index->reserved + index->nodes;
    const struct gb_bucket *node = gb_index_alloc_node(index);
    index->reserved--;
    index->max_buckets = max_buckets;
    assert_null(node);
}

static void reclaim__moves_unlisted_objects_that_share_a_bucket(void **state)
{
    static char keys[COLLIDING_KEYS][GOBLIN_KEY_MAX];
    struct gb_simstore *sim = *state;
    struct gb_lane *lane = open_one_lane(sim);
    for (unsigned i = 0, tried = 0; i < COLLIDING_KEYS; i++) {
        do {
            (void)snprintf(keys[i], GOBLIN_KEY_MAX, "%u", tried++);
        } while (gb_index_hash(sim->store->index, keys[i], GOBLIN_KEY_MAX) % 4096 != 0);
        const struct goblin_slice key = {keys[i], GOBLIN_KEY_MAX};
        assert_int_equal(goblin_put(sim->store, key, key, NULL, NULL), GOBLIN_OK);
        lane->summary_len = lane->summary_count = 0;
    }
    struct gb_segment *segment = lane->segment;
    gb_simstore_put(sim, 1, 10); /* the summary's only entry */
    seal(lane);
    assert_int_equal(gb_reclaim_segment(sim->store, segment), 0);
    gb_simstore_crash(sim);
    for (unsigned i = 0; i < COLLIDING_KEYS; i++) {
        struct goblin_info info;
        const struct goblin_slice key = {keys[i], GOBLIN_KEY_MAX};
        assert_int_equal(goblin_stat(sim->store, key, &info), GOBLIN_OK);
    }
}

static void stream__may_have_as_many_extents_as_fit_a_record(void **state)
{
    struct gb_simstore *sim = *state;
    struct goblin_writer *writer = NULL;
    gb_simstore_open(sim);
    const struct goblin_slice key = {"key", 3};
    assert_int_equal(goblin_writer_begin(&writer, sim->store, key, GOBLIN_SIZE_UNKNOWN, NULL),
                     GOBLIN_OK);
    const uint32_t max = gb_lane_inline_max(sim->store) / GB_EXTENT_SIZE;
    uint32_t count = 0;
    while (gb_writer_grow_extents(writer, count + 1) == 0) {
        count++;
    }
    assert_int_equal(gb_writer_grow_extents(writer, count + 1), GOBLIN_ETOOBIG);
    goblin_writer_abort(writer);
    assert_int_equal(count, max);
}

static void *drop_ordered_set(void *store)
{
    return gb_ordered_drop(store) ? store : NULL;
}

static void ordered_set__that_was_built_again_is_not_freed_by_an_earlier_drop(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    gb_simstore_put(sim, 1, 10);
    while (gb_ordered_build(sim->store) == 0) {
    }
    struct gb_ordered *ordered = &sim->store->ordered;
    pthread_t thread;
    (void)pthread_mutex_lock(&ordered->building);
    assert_int_equal(pthread_create(&thread, NULL, drop_ordered_set, sim->store), 0);
    while (ordered->state != GB_ORDERED_DROPPED) {
        (void)usleep(100);
    }
    ordered->state = GB_ORDERED_COMPLETE; /* as after a build by the holder of the lock */
    (void)pthread_mutex_unlock(&ordered->building);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_not_equal(gb_ordered_bytes(ordered), 0);
}

/* An earlier failure of another kind must not count as a failed sync. */
static void eviction__keeps_a_victim_whose_reinserted_objects_were_not_synced(void **state)
{
    enum { OBJECTS = 200, BYTES = 10000 };
    struct gb_simstore *sim = *state;
    sim->options.lanes = 1;
    sim->options.dir_count = 1;
    gb_simstore_open(sim);
    gb_simstore_put(sim, 0, BYTES);
    struct gb_segment *victim = sim->store->lanes[0].segment;
    for (unsigned i = 1; i < OBJECTS; i++) {
        gb_simstore_put(sim, i, BYTES);
        gb_simstore_expect(sim, 0, BYTES, 0);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_maintenance_tick(sim->store);
    gb_victim_defer(sim->store, victim, -ENOSPC);
    simdisk_fail_nth(sim->disk, SIMDISK_SYNC, 1);
    assert_int_equal(gb_reclaim_some(sim->store, GB_EFFORT_EVICT), -EIO);
    simdisk_power_cut_tearing_all(sim->disk);
    gb_simstore_crash(sim);
    gb_simstore_expect(sim, 0, BYTES, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(stream__may_have_as_many_extents_as_fit_a_record),
        GB_ON_A_SIMULATED_DISK(ordered_set__that_was_built_again_is_not_freed_by_an_earlier_drop),
        GB_ON_A_SIMULATED_DISK(index__gives_no_node_the_place_that_a_split_has_reserved),
        GB_ON_A_SIMULATED_DISK(open__ignores_a_summary_that_points_outside_its_segment),
        GB_ON_A_SIMULATED_DISK(reclaim__moves_unlisted_objects_that_share_a_bucket),
        GB_ON_A_SIMULATED_DISK(eviction__keeps_a_victim_whose_reinserted_objects_were_not_synced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
