/* Opens that are killed at any sync, and then a power cut, make no drive stale. */
#include "lib/simstore.h"

#define SYNCS_MAX 8u /* more than an open of two drives needs to enter its epoch */
#define OBJECTS   20u

static void kill_open_at_sync(struct gb_simstore *sim, unsigned nth)
{
    simdisk_set_cuts_only_kill(sim->disk, true);
    simdisk_cut_at_nth(sim->disk, SIMDISK_SYNC, nth);
    if (gb_simstore_try_open(sim, NULL) == GOBLIN_OK) {
        gb_store_abandon(sim->store);
        sim->store = NULL;
    }
    simdisk_cut_at_nth(sim->disk, SIMDISK_SYNC, 0);
    simdisk_crash_process(sim->disk);
    simdisk_restart(sim->disk);
}

static void drives__stay_current_after_two_kills_and_a_power_cut(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < OBJECTS; i++) {
        gb_simstore_put(sim, i, 100);
    }
    /* A power cut decides by chance what it keeps, so each pair of kills is tried a few times. */
    for (unsigned i = 0; i < 4 * SYNCS_MAX * SYNCS_MAX; i++) {
        gb_simstore_close(sim);
        kill_open_at_sync(sim, 1 + i % SYNCS_MAX);
        kill_open_at_sync(sim, 1 + i / SYNCS_MAX % SYNCS_MAX);
        simdisk_power_cut(sim->disk);
        simdisk_restart(sim->disk);
        gb_simstore_open(sim);
        assert_int_equal(gb_simstore_stats(sim).objects, OBJECTS);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(drives__stay_current_after_two_kills_and_a_power_cut),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
