/* The gauge disk_fill_permille against the moment at which store mode refuses a put. */
#include <errno.h>

#include "base/rng.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define ALERT_PERMILLE 850u /* of packaging/monitoring/alerts.yml */

static uint64_t fill_permille(const struct gb_simstore *sim)
{
    return gb_simstore_stats(sim).disk_fill_permille;
}

/* Puts until one is refused, and returns how many were not. */
static uint64_t fill(struct gb_simstore *sim, size_t size, enum goblin_durability durability)
{
    uint64_t count = 0;
    uint64_t quiet = 0; /* puts after which the alert was silent */
    int rc = 0;
    while ((rc = gb_simstore_try_put(sim, count, size, count, durability)) == GOBLIN_OK) {
        count++;
        if ((size > 1000 || count % 64 == 0) && fill_permille(sim) <= ALERT_PERMILLE) {
            quiet = count;
        }
    }
    assert_int_equal(rc, -ENOSPC);
    assert_in_range(fill_permille(sim), 950, 1000);
    assert_in_range(quiet * 100, 70 * count, 92 * count);
    return count;
}

static void try_size(size_t size, enum goblin_durability durability)
{
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    struct gb_simstore *sim = state;
    print_message("values of %zu bytes\n", size);
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.size_bytes = 40 * GB_MIB;
    sim->options.dir_count = 1;
    sim->options.memory_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    assert_int_equal(fill_permille(sim), 0);
    uint64_t count = fill(sim, size, durability);

    gb_simstore_close(sim);
    sim->options.create = false;
    sim->options.read_only = true;
    gb_simstore_open(sim);
    assert_in_range(fill_permille(sim), 900, 1000);

    gb_simstore_close(sim);
    sim->options.read_only = false;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < count; i += 2) {
        struct gb_key key;
        assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, i), NULL), GOBLIN_OK);
    }
    assert_in_range(fill_permille(sim), 400, ALERT_PERMILLE);
    assert_int_equal(gb_simstore_teardown(&state), 0);
}

static void disk_fill__reaches_its_end_when_puts_are_refused(void **state)
{
    (void)state;
    static const size_t sizes[] = {200,   1000,  4096,   16384,  16400,  20481,
                                   65537, 70000, 210000, 350000, 530000, 1100000};
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        try_size(sizes[i], GOBLIN_DURABILITY_NONE);
    }
    try_size(2000 + gb_rng_mix(gb_seed_get()) % 300000, GOBLIN_DURABILITY_NONE);
}

static void disk_fill__does_not_count_padding_that_collecting_removes(void **state)
{
    (void)state;
    try_size(2500, GOBLIN_DURABILITY_WRITTEN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(disk_fill__reaches_its_end_when_puts_are_refused),
        cmocka_unit_test(disk_fill__does_not_count_padding_that_collecting_removes),
    };
    return cmocka_run_group_tests_name("disk_fill", tests, NULL, NULL);
}
