/*
 * Tests calls that follow an error of the simulated disk.
 *
 * A failed write or sync leaves a change that is visible in memory but not durable. A later close,
 * sync or delete must not mistake that change for a durable one, and a later read must not mistake
 * a block that was never written for damaged data.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <goblin/groups.h>

#include "engine/log/footers.h"
#include "engine/maintenance.h"
#include "lib/fixture.h"
#include "lib/simstore.h"

/* On a full file system, a close may skip its checkpoint (the saved copy of the index). But it must
 * report that the sync of the log has failed. */
static void close__reports_a_sync_that_fails_for_lack_of_space(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    gb_simstore_put(sim, 0, 100);
    assert_int_equal(goblin_flush(sim->store), GOBLIN_OK);
    simdisk_outage(sim->disk, 1u << SIMDISK_SYNC, -ENOSPC);
    assert_int_equal(goblin_sync(sim->store), -ENOSPC);
    gb_maintenance_tick(sim->store);
    goblin_reader_destroy(sim->reader);
    sim->reader = NULL;
    int rc = goblin_close(sim->store);
    sim->store = NULL;
    assert_int_equal(rc, -ENOSPC);
}

#define GROUP_KEY GOBLIN_LITERAL(GOBLIN_GROUP_PREFIX "\001key")

/* Puts an object in group 1, and lets the clear of that group fail on disk. The object is then
 * hidden, but a crash could bring it back. */
static void fail_to_clear_group(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lose_writes_on_kill = false;
    gb_simstore_open(sim);
    assert_int_equal(goblin_put(sim->store, GROUP_KEY, GOBLIN_LITERAL("old"), NULL, NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_group_prepare_clears(sim->store), GOBLIN_OK);
    simdisk_outage(sim->disk, 1u << SIMDISK_NAME, -EIO);
    assert_int_equal(goblin_group_clear(sim->store, 1), -EIO);
    simdisk_outage(sim->disk, 0, 0);
    assert_int_equal(goblin_stat(sim->store, GROUP_KEY, NULL), GOBLIN_MISS);
}

static void sync__saves_a_clear_that_has_failed(void **state)
{
    struct gb_simstore *sim = *state;
    fail_to_clear_group(sim);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    assert_int_equal(goblin_stat(sim->store, GROUP_KEY, NULL), GOBLIN_MISS);
}

static void delete__does_not_rest_on_a_clear_that_has_failed(void **state)
{
    struct gb_simstore *sim = *state;
    fail_to_clear_group(sim);
    assert_int_equal(goblin_delete(sim->store, GROUP_KEY, NULL), GOBLIN_MISS);
    gb_simstore_crash(sim);
    assert_int_equal(goblin_stat(sim->store, GROUP_KEY, NULL), GOBLIN_MISS);
}

struct pinning {
    struct goblin_reader *reader;
    struct goblin_request request;
    struct goblin_pin *pin;
    int result;
};

static int pin_once(void *arg, const struct goblin_chunk *chunk)
{
    (void)chunk;
    struct pinning *pinning = arg;
    if (pinning->pin == NULL) {
        assert_int_equal(goblin_pin(pinning->reader, &pinning->request, &pinning->pin), GOBLIN_OK);
    }
    return GOBLIN_CHUNK_DONE;
}

static void note_result(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct pinning *pinning = arg;
    pinning->result = result;
}

static void pin__of_a_block_that_was_never_written_finds_no_damage(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
    gb_simstore_put(sim, 1, 100);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_put(sim, 0, 30000);
    struct gb_segment *segment = sim->store->lanes[0].segment;
    struct gb_key key;
    struct pinning pinning = {.reader = sim->reader};
    pinning.request = (struct goblin_request){
        .key = gb_key_at(&key, 0), .on_chunk = pin_once, .on_done = note_result, .arg = &pinning};
    assert_int_equal(goblin_get(sim->reader, &pinning.request), GOBLIN_OK);

    /* This error keeps the write from reaching the file at all. */
    simdisk_outage(sim->disk, 1u << SIMDISK_WRITE, -EMFILE);
    simdisk_limit_outage(sim->disk, 0, 1);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    assert_int_equal(goblin_delete(sim->store, pinning.request.key, NULL), GOBLIN_OK);
    assert_true(gb_footers_settle(sim->store, true) >= 0);
    gb_segments_restore(&sim->store->segments, segment); /* as when the segment is resumed */

    pinning.result = -EINPROGRESS;
    assert_int_equal(goblin_submit_pinned(sim->reader, &pinning.request, pinning.pin), GOBLIN_OK);
    while (pinning.result == -EINPROGRESS) {
        assert_true(goblin_poll(sim->reader, -1) >= 0);
    }
    goblin_unpin(sim->reader, pinning.pin);
    assert_int_equal(pinning.result, GOBLIN_MISS);
    assert_int_equal(gb_simstore_stats(sim).checksum_errors, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(close__reports_a_sync_that_fails_for_lack_of_space),
        GB_ON_A_SIMULATED_DISK(sync__saves_a_clear_that_has_failed),
        GB_ON_A_SIMULATED_DISK(delete__does_not_rest_on_a_clear_that_has_failed),
        GB_ON_A_SIMULATED_DISK(pin__of_a_block_that_was_never_written_finds_no_damage),
    };
    return cmocka_run_group_tests_name("after errors", tests, NULL, NULL);
}
