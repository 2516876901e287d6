/* A segment whose wipe was interrupted by a kill, or could not be synced before one, must not
 * return after a later power loss. */
#include "engine/gc/reclaim.h"
#include "lib/simstore.h"

#define OBJECTS 60u
#define SIZE    50000u
#define SYNCS   4u /* of garbage collection, at each of which the process is killed */
#define DISKS   6u

static struct gb_segment *oldest_sealed(struct goblin *store)
{
    struct gb_segment *oldest = NULL;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        if (segment->status == GB_SEGMENT_SEALED &&
            (oldest == NULL || segment->generation < oldest->generation)) {
            oldest = segment;
        }
    }
    return oldest;
}

static void put_and_delete_all(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    sim->options.size_bytes = 16 * GB_MIB;
    sim->options.segment_bytes = GB_MIB;
    gb_simstore_open(sim);
    for (uint64_t number = 0; number < OBJECTS; number++) {
        gb_simstore_put(sim, number, SIZE);
    }
    for (uint64_t number = 0; number < OBJECTS; number++) {
        struct gb_key key;
        assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, number), NULL), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim); /* which seals the segment of the tombstones */
}

static void kill_then_cut_power(struct gb_simstore *sim, unsigned nth_sync, bool do_syncs_fail)
{
    put_and_delete_all(sim);
    simdisk_set_cuts_only_kill(sim->disk, true);
    if (do_syncs_fail) {
        simdisk_fail_from_nth(sim->disk, SIMDISK_SYNC, nth_sync);
    } else {
        simdisk_cut_at_nth(sim->disk, SIMDISK_SYNC, nth_sync);
    }
    (void)gb_reclaim_segment(sim->store, oldest_sealed(sim->store));
    simdisk_cut_at_nth(sim->disk, SIMDISK_SYNC, 0);
    simdisk_fail_from_nth(sim->disk, SIMDISK_SYNC, 0);
    gb_simstore_crash(sim);
    /* In this order, no tombstone is kept. */
    for (struct gb_segment *segment; (segment = oldest_sealed(sim->store)) != NULL;) {
        assert_int_equal(gb_reclaim_segment(sim->store, segment), 0);
    }
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, 0);
}

static void deleted_objects__stay_deleted_after_a_kill_and_a_power_loss(void **state)
{
    (void)state;
    for (unsigned run = 0; run < 2 * SYNCS * DISKS; run++) {
        void *fresh = NULL;
        assert_int_equal(gb_simstore_setup(&fresh), 0);
        struct gb_simstore *sim = fresh;
        sim->disk->ops->destroy(sim->disk);
        sim->disk = simdisk_create(run);
        kill_then_cut_power(sim, 1 + run % SYNCS, run >= SYNCS * DISKS);
        assert_int_equal(gb_simstore_teardown(&fresh), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(deleted_objects__stay_deleted_after_a_kill_and_a_power_loss),
    };
    return cmocka_run_group_tests_name("wipes", tests, NULL, NULL);
}
