/* A lane that gets no memory for a write block at an awkward moment loses no acknowledged put. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/log/lane_internal.h"
#include "lib/memfault.h"
#include "lib/simstore.h"

#define KEY_BYTES 3000u /* so that a few records fill a SUMMARY record */
#define PUTS      60u

static struct goblin_slice long_key(char key[KEY_BYTES], unsigned number)
{
    (void)snprintf(key, KEY_BYTES, "%0*u", (int)KEY_BYTES - 1, number);
    return (struct goblin_slice){key, KEY_BYTES};
}

static void open_one_lane(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lanes = 1;
    sim->options.dir_count = 1;
    sim->options.memory_bytes = 8 * GB_MIB; /* too little for slabs: each block is mapped */
    gb_simstore_open(sim);
}

/* Returns whether the put was stored although its `nth` allocation failed. */
static bool put_failing(struct gb_simstore *sim, unsigned number, size_t size, uint64_t nth)
{
    static const char value[8000];
    char key[KEY_BYTES];
    gb_memfault_arm(nth);
    int rc = goblin_put(sim->store, long_key(key, number), (struct goblin_slice){value, size}, NULL,
                        NULL);
    (void)gb_memfault_disarm();
    assert_true(rc == GOBLIN_OK || rc == -ENOMEM);
    return rc == GOBLIN_OK;
}

static void assert_no_block_is_held(const struct gb_lane *lane)
{
    assert_true(lane->summary_len < lane->piece_bytes);
    for (unsigned i = 0; i < lane->block_count; i++) {
        assert_int_not_equal(lane->blocks[i].state, GB_WRITE_HELD);
    }
}

static void expect_after_crash(struct gb_simstore *sim, const bool stored[PUTS])
{
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    for (unsigned i = 0; i < PUTS; i++) {
        char key[KEY_BYTES];
        struct goblin_info info;
        assert_int_equal(goblin_stat(sim->store, long_key(key, i), &info),
                         stored[i] ? GOBLIN_OK : GOBLIN_MISS);
    }
}

static void summary__without_a_second_block_is_left_out(void **state)
{
    (void)state;
    unsigned failed_summaries = 0;
    for (size_t size = 0; size <= 8000; size += 500) {
        void *sim = NULL;
        bool stored[PUTS];
        assert_int_equal(gb_simstore_setup(&sim), 0);
        open_one_lane(sim);
        struct goblin *store = ((struct gb_simstore *)sim)->store;
        for (unsigned i = 0; i < PUTS; i++) {
            stored[i] = put_failing(sim, i, size, i == 0 ? UINT32_MAX : 1);
            assert_no_block_is_held(&store->lanes[0]);
            if (!stored[i]) {
                assert_int_equal(goblin_sync(store), GOBLIN_OK); /* frees the only block */
            }
        }
        if (store->lanes[0].omits_footer) {
            failed_summaries++;
        }
        expect_after_crash(sim, stored);
        assert_int_equal(gb_simstore_teardown(&sim), 0);
    }
    assert_true(failed_summaries > 0);
}

static void segment__is_not_opened_without_a_block_for_its_header(void **state)
{
    (void)state;
    for (uint64_t nth = 1; nth <= 6; nth++) {
        void *sim = NULL;
        bool stored[PUTS] = {false};
        assert_int_equal(gb_simstore_setup(&sim), 0);
        open_one_lane(sim);
        stored[0] = put_failing(sim, 0, 100, nth);
        stored[1] = put_failing(sim, 1, 100, UINT32_MAX);
        assert_true(stored[1]);
        expect_after_crash(sim, stored);
        assert_int_equal(gb_simstore_teardown(&sim), 0);
    }
}

static void detach__without_memory_leaves_no_current_block(void **state)
{
    struct gb_simstore *sim = *state;
    open_one_lane(sim);
    assert_true(put_failing(sim, 0, 100, UINT32_MAX));
    struct gb_lane *lane = &sim->store->lanes[0];
    free(lane->spare_rescue);
    lane->spare_rescue = NULL;
    gb_lane_lock(lane);
    gb_memfault_arm(1);
    gb_lane_detach(lane, lane->current);
    const bool has_failed = gb_memfault_disarm();
    gb_lane_unlock(lane);
    assert_true(has_failed);
    assert_null(lane->current);
    gb_simstore_crash(sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(summary__without_a_second_block_is_left_out),
        cmocka_unit_test(segment__is_not_opened_without_a_block_for_its_header),
        GB_ON_A_SIMULATED_DISK(detach__without_memory_leaves_no_current_block),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
