/* When no segment is free, opening continues in unfinished ones. What is appended to them must be
 * replayed, whichever checkpoints were written meanwhile. */
#include "engine/core/store.h"
#include "engine/recovery/recover.h"
#include "lib/simstore.h"

#define BYTES 1000u
#define KEYS  16u

static unsigned lane_of(struct gb_simstore *sim, uint64_t number)
{
    struct gb_key text;
    const struct goblin_slice key = gb_key_at(&text, number);
    return gb_store_lane(sim->store, key.data, key.len)->number;
}

static void put_in_lane(struct gb_simstore *sim, unsigned lane, uint64_t seed)
{
    unsigned count = 0;
    for (uint64_t i = 0; i < KEYS; i++) {
        if (lane_of(sim, i) == lane) {
            assert_int_equal(gb_simstore_try_put(sim, i, BYTES, seed, GOBLIN_DURABILITY_SYNCED),
                             GOBLIN_OK);
            count++;
        }
    }
    assert_true(count > 0);
}

/* Resumes as if the free segments were in use. */
static void resume(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->table[i].generation == 0) {
            segments->table[i].status = GB_SEGMENT_SEALED;
        }
    }
    gb_resume_if_stalled(store);
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->table[i].generation == 0) {
            segments->table[i].status = GB_SEGMENT_FREE;
        }
    }
}

/* The checkpoint lists the segment of lane `listed`, and not that of the other. */
static void check_resumed(struct gb_simstore *sim, unsigned listed)
{
    sim->options.dir_count = 1;
    sim->options.lanes = 2;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    put_in_lane(sim, listed, 1);
    gb_simstore_crash(sim);
    assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
    put_in_lane(sim, 1 - listed, 1);
    gb_simstore_crash(sim);

    resume(sim->store);
    for (unsigned lane = 0; lane < 2; lane++) {
        const struct gb_segment *resumed = sim->store->lanes[lane].segment;
        assert_non_null(resumed);
        put_in_lane(sim, lane, 2);
        assert_ptr_equal(sim->store->lanes[lane].segment, resumed);
    }
    gb_simstore_crash(sim);
    for (uint64_t i = 0; i < KEYS; i++) {
        gb_simstore_expect(sim, i, BYTES, 2);
    }
}

static void resumed_segments__are_replayed_if_the_first_was_listed(void **state)
{
    check_resumed(*state, 0);
}

static void resumed_segments__are_replayed_if_the_last_was_listed(void **state)
{
    check_resumed(*state, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(resumed_segments__are_replayed_if_the_first_was_listed),
        GB_ON_A_SIMULATED_DISK(resumed_segments__are_replayed_if_the_last_was_listed),
    };
    return cmocka_run_group_tests_name("resume", tests, NULL, NULL);
}
