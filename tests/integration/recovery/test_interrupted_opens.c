/* A kill before a sync of the superblocks or of BATCHES, and then a power cut, lose nothing. */
#include <goblin/batch.h>
#include <string.h>

#include "engine/log/batches.h"
#include "lib/simstore.h"

#define SYNCS_MAX 8u /* more than an open of two drives needs to enter its epoch */
#define OBJECTS   20u

enum interruption { KILL, POWER_CUT };

static void stop_at_sync(struct gb_simstore *sim, unsigned nth)
{
    simdisk_set_cuts_only_kill(sim->disk, true);
    simdisk_cut_at_nth(sim->disk, SIMDISK_SYNC, nth);
}

/* Ends the process, if it has not stopped at a sync, and starts the machine again. */
static void interrupt(struct gb_simstore *sim, enum interruption how)
{
    if (sim->store != NULL) {
        goblin_reader_destroy(sim->reader);
        sim->reader = NULL;
        gb_store_abandon(sim->store);
        sim->store = NULL;
    }
    simdisk_cut_at_nth(sim->disk, SIMDISK_SYNC, 0);
    if (how == KILL) {
        simdisk_crash_process(sim->disk);
    } else {
        simdisk_power_cut_tearing_all(sim->disk);
    }
    simdisk_restart(sim->disk);
}

static void interrupt_open_at_sync(struct gb_simstore *sim, enum interruption how, unsigned nth)
{
    stop_at_sync(sim, nth);
    (void)gb_simstore_try_open(sim, NULL);
    interrupt(sim, how);
}

static void interrupt_settling_at_sync(struct gb_simstore *sim, enum interruption how, unsigned nth)
{
    struct goblin_change changes[] = {
        {.key = {"a", 1}, .value = {"1", 1}},
        {.key = {"b", 1}, .value = {"2", 1}},
    };
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, GOBLIN_DURABILITY_NONE, NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    stop_at_sync(sim, nth);
    (void)gb_batches_settle(sim->store);
    interrupt(sim, how);
    gb_simstore_open(sim);
}

static void create_store(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < OBJECTS; i++) {
        gb_simstore_put(sim, i, 100);
    }
}

static void drives__stay_current_after_two_kills_and_a_power_cut(void **state)
{
    struct gb_simstore *sim = *state;
    create_store(sim);
    /* A power cut decides by chance what it keeps, so each pair of kills is tried a few times. */
    for (unsigned i = 0; i < 4 * SYNCS_MAX * SYNCS_MAX; i++) {
        gb_simstore_close(sim);
        interrupt_open_at_sync(sim, KILL, 1 + i % SYNCS_MAX);
        interrupt_open_at_sync(sim, KILL, 1 + i / SYNCS_MAX % SYNCS_MAX);
        simdisk_power_cut(sim->disk);
        simdisk_restart(sim->disk);
        gb_simstore_open(sim);
        assert_int_equal(gb_simstore_stats(sim).objects, OBJECTS);
    }
}

/* The kill leaves one of two alternating blocks unsynced, and the next open writes the other. */
static void one_drive__opens_after_a_kill_and_a_power_cut_during_opens(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.dir_count = 1;
    create_store(sim);
    for (unsigned i = 0; i < 4 * 4; i++) {
        gb_simstore_close(sim);
        interrupt_open_at_sync(sim, KILL, 1 + i % 4);
        interrupt_open_at_sync(sim, POWER_CUT, 1 + i / 4);
        gb_simstore_open(sim);
        struct goblin_stats stats = gb_simstore_stats(sim);
        assert_int_equal(stats.objects, OBJECTS);
        assert_int_equal(stats.damage_at_open, 0);
    }
}

static void count_unreadable(void *arg, enum goblin_log_level level, const char *line)
{
    (void)level;
    if (strstr(line, "cannot be read") != NULL) {
        (*(unsigned *)arg)++;
    }
}

static void completed_batches__stay_recorded_after_a_kill_and_a_power_cut(void **state)
{
    struct gb_simstore *sim = *state;
    static unsigned unreadable;
    sim->options.dir_count = 1;
    sim->options.log = count_unreadable;
    sim->options.log_arg = &unreadable;
    create_store(sim);
    for (unsigned i = 0; i < 4 * 4; i++) {
        interrupt_settling_at_sync(sim, KILL, 1 + i % 4);
        interrupt_settling_at_sync(sim, POWER_CUT, 1 + i / 4);
        assert_int_equal(unreadable, 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(drives__stay_current_after_two_kills_and_a_power_cut),
        GB_ON_A_SIMULATED_DISK(one_drive__opens_after_a_kill_and_a_power_cut_during_opens),
        GB_ON_A_SIMULATED_DISK(completed_batches__stay_recorded_after_a_kill_and_a_power_cut),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
