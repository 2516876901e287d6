/* The options for a store that is a copy of others, and the promise of goblin_iterate they need. */
#include <errno.h>
#include <string.h>

#include "engine/maintenance.h"
#include "lib/simstore.h"

#define OBJECTS 600u
#define SIZE    (20 * GB_KIB)

static void configure(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
}

static void keep_expired__leaves_expiry_to_the_caller(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_key key;
    struct goblin_info info;
    configure(sim);
    sim->options.keep_expired = true;
    gb_simstore_open(sim);
    gb_simstore_put(sim, 1, 100);
    assert_int_equal(goblin_touch(sim->store, gb_key_at(&key, 1), 5, GOBLIN_DURABILITY_SYNCED),
                     GOBLIN_OK);
    gb_maintenance_tick(sim->store);
    gb_simstore_crash(sim);
    gb_simstore_expect(sim, 1, 100, 1);
    assert_int_equal(goblin_stat(sim->store, gb_key_at(&key, 1), &info), GOBLIN_OK);
    assert_int_equal(info.expires_ms, 5);
    sim->options.keep_expired = false;
    gb_simstore_crash(sim);
    assert_false(gb_simstore_has(sim, 1));
}

static void preallocate__takes_all_space_at_open_or_fails(void **state)
{
    struct gb_simstore *sim = *state;
    configure(sim);
    sim->options.preallocate = true;
    simdisk_set_capacity(sim->disk, sim->options.size_bytes / 2);
    assert_int_equal(gb_simstore_try_open(sim, NULL), -ENOSPC);
    simdisk_set_capacity(sim->disk, SIMDISK_CAPACITY);
    gb_simstore_open(sim);
    assert_true(gb_simstore_stats(sim).disk_file_bytes >= sim->options.size_bytes);
}

static void note_loss(void *arg, const void *key, size_t key_len)
{
    memcpy(arg, key, key_len);
}

static void on_loss__names_a_damaged_object(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_key lost = {""};
    struct gb_key key;
    struct goblin_buffer buffer = {};
    configure(sim);
    sim->options.lanes = 1;
    sim->options.on_loss = note_loss;
    sim->options.on_loss_arg = lost.text;
    gb_simstore_open(sim);
    gb_simstore_put(sim, 1, 40 * GB_KIB);
    gb_simstore_close(sim);
    assert_int_equal(simdisk_flip(sim->disk, "/one/00000000.seg", 40 * GB_KIB, 1), 0);
    gb_simstore_open(sim);
    assert_int_equal(goblin_load(sim->reader, gb_key_at(&key, 1), &buffer, NULL, NULL),
                     GOBLIN_ECORRUPT);
    assert_true(gb_simstore_has(sim, 1));
    assert_string_equal(lost.text, key.text);
    goblin_buffer_free(&buffer);
}

static int count_visit(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    ((unsigned *)arg)[info->size - SIZE]++;
    return 0;
}

static void iterate__visits_each_object_once_while_the_cleaner_moves_them(void **state)
{
    struct gb_simstore *sim = *state;
    unsigned visits[OBJECTS + 1] = {};
    configure(sim);
    gb_simstore_open(sim);
    for (uint64_t number = 1; number <= OBJECTS; number++) {
        gb_simstore_put(sim, number, SIZE + number);
        gb_simstore_put(sim, 0, SIZE);
    }
    uint64_t moved = gb_simstore_stats(sim).reinserted_bytes;
    uint64_t cursor = 0;
    do {
        assert_int_equal(goblin_iterate(sim->store, &cursor, 4, count_visit, visits), GOBLIN_OK);
        for (unsigned i = 0; i < 8; i++) {
            gb_simstore_put(sim, 0, SIZE);
        }
    } while (cursor != 0);
    assert_true(gb_simstore_stats(sim).reinserted_bytes > moved);
    for (uint64_t number = 1; number <= OBJECTS; number++) {
        assert_int_equal(visits[number], 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(keep_expired__leaves_expiry_to_the_caller),
        GB_ON_A_SIMULATED_DISK(preallocate__takes_all_space_at_open_or_fails),
        GB_ON_A_SIMULATED_DISK(on_loss__names_a_damaged_object),
        GB_ON_A_SIMULATED_DISK(iterate__visits_each_object_once_while_the_cleaner_moves_them),
    };
    return cmocka_run_group_tests_name("replica options", tests, NULL, NULL);
}
