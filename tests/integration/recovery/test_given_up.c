/* A segment file that the store has removed itself is no loss, whatever an old checkpoint lists. */
#include <stdio.h>

#include "engine/maintenance.h"
#include "lib/fixture.h"

#define PHOTOS  380u
#define JOBS    30000u
#define RESULTS 100u

static void kill_and_open(struct gb_fixture *fixture)
{
    goblin_reader_destroy(fixture->reader);
    gb_store_abandon(fixture->store);
    gb_fixture_open(fixture);
}

/* Leaves a checkpoint that lists objects in segments whose files have made way for a larger one.
 * The store then has too few keys to need that space. */
static void give_up_files(struct gb_fixture *fixture, enum goblin_mode mode)
{
    fixture->options.mode = mode;
    fixture->options.size_bytes = 48 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    fixture->options.checkpoint_s = UINT32_MAX;
    gb_fixture_open(fixture);
    for (unsigned i = 0; i < PHOTOS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, 100000, 1), GOBLIN_OK);
    }
    gb_fixture_reopen(fixture);
    struct goblin *store = fixture->store;
    gb_maintenance_stop(store);
    atomic_store(&store->stopping, false); /* the ticks now run on this thread */
    assert_int_equal(goblin_clear(store), GOBLIN_OK);
    for (unsigned i = 0; i < JOBS; i++) {
        char key[256];
        int len = snprintf(key, sizeof(key), "%0200u", i);
        assert_int_equal(goblin_put(store, (struct goblin_slice){key, (size_t)len},
                                    GOBLIN_LITERAL("job"), NULL, NULL),
                         GOBLIN_OK);
        if (i % 500 == 0) {
            gb_maintenance_tick(store);
        }
    }
    unsigned given_up = 0;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        if (segment->at_open.live_in_checkpoint && segment->file == NULL) {
            given_up++;
        }
    }
    assert_true(given_up > 0);
    assert_int_equal(goblin_clear(store), GOBLIN_OK);
    for (unsigned i = 0; i < RESULTS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, 100, 2), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(store), GOBLIN_OK);
}

static void expect_no_loss(struct gb_fixture *fixture)
{
    const struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_int_equal(stats.damage_at_open + stats.left_drive, 0);
    assert_false(gb_fixture_logged(fixture, "lost"));
    for (unsigned i = 0; i < RESULTS; i++) {
        gb_fixture_expect(fixture, i, 100, 2);
    }
}

static void cache__keeps_its_objects_after_a_kill(void **state)
{
    give_up_files(*state, GOBLIN_MODE_CACHE);
    kill_and_open(*state);
    expect_no_loss(*state);
}

static void store__reports_no_loss_after_a_kill(void **state)
{
    give_up_files(*state, GOBLIN_MODE_STORE);
    kill_and_open(*state);
    expect_no_loss(*state);
}

static void store__reports_no_loss_if_the_list_of_files_is_torn(void **state)
{
    struct gb_fixture *fixture = *state;
    give_up_files(fixture, GOBLIN_MODE_STORE);
    char path[400];
    (void)snprintf(path, sizeof(path), "%s/STATE", fixture->drive[0]);
    FILE *file = fopen(path, "r+b");
    assert_non_null(file);
    assert_int_equal(fseek(file, 2 * GB_BLOCK - 8, SEEK_SET), 0);
    assert_int_equal(fwrite("outdated", 8, 1, file), 1);
    assert_int_equal(fclose(file), 0);
    kill_and_open(fixture);
    expect_no_loss(fixture);
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(cache__keeps_its_objects_after_a_kill),
        ON_FILES(store__reports_no_loss_after_a_kill),
        ON_FILES(store__reports_no_loss_if_the_list_of_files_is_torn),
    };
    return gb_fixture_run("given_up", tests);
}
