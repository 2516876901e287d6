/*
 * Tests goblin_group_clear, which removes all objects of one group. A key's group is the byte after
 * GOBLIN_GROUP_PREFIX, or 0 for a key without that prefix.
 *
 * A clear must take effect at once and atomically, also across a crash, and must leave the other
 * groups alone. It only hides the objects; a later *sweep* of the index frees their memory. The
 * clear itself is recorded in the file CLEARS, of which each drive has two copies. The stores have
 * no background threads. The environment variable GOBLIN_SEED repeats the random choices of the
 * model test.
 */
#include <errno.h>
#include <string.h>

#include <goblin/batch.h>
#include <goblin/groups.h>
#include <goblin/scan.h>

#include "base/rng.h"
#include "engine/maintenance.h"
#include "engine/util/steps.h"
#include "lib/seed.h"
#include "lib/simstore.h"
#include "lib/stubs.h"

#define KINDS      4u /* both modes with both indexes; the even ones are in store mode */
#define GROUPS     3u
#define KEYS       300u /* of each group in the model */
#define OPERATIONS 8000u

static const char zeros[200000];

struct key {
    uint64_t words[8];
};

static struct goblin_slice key_at(struct key *key, unsigned group, uint64_t number)
{
    char prefix[] = GOBLIN_GROUP_PREFIX;
    prefix[sizeof(prefix) - 1] = (char)group;
    if (group != 0 || number % 2 == 0) {
        memcpy(key, prefix, sizeof(prefix));
    }
    for (unsigned i = 1; i < 8; i++) {
        key->words[i] = gb_rng_mix(number * 8 + i);
    }
    return (struct goblin_slice){key, sizeof(*key)};
}

#define KEY(group, number) key_at(&(struct key){}, group, number)

static struct gb_simstore *open_kind(void **state, unsigned kind, uint64_t memory_mib,
                                     uint64_t size_mib)
{
    assert_int_equal(gb_simstore_teardown(state), 0);
    assert_int_equal(gb_simstore_setup(state), 0);
    struct gb_simstore *sim = *state;
    sim->options.mode = kind % 2 == 0 ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
    sim->options.index = kind / 2 == 0 ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED;
    sim->options.memory_bytes = memory_mib * GB_MIB;
    sim->options.size_bytes = size_mib * GB_MIB;
    gb_simstore_open(sim);
    return sim;
}

static int put(struct gb_simstore *sim, unsigned group, uint64_t number, size_t size)
{
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    return goblin_put(sim->store, KEY(group, number), (struct goblin_slice){zeros, size}, &options,
                      NULL);
}

static void put_many(struct gb_simstore *sim, unsigned group, uint64_t count, size_t size)
{
    for (uint64_t i = 0; i < count; i++) {
        assert_int_equal(put(sim, group, i, size), GOBLIN_OK);
    }
}

static void clear(struct gb_simstore *sim, unsigned group)
{
    const struct gb_steps start = gb_steps_get();
    assert_int_equal(goblin_group_clear(sim->store, group), GOBLIN_OK);
    assert_in_range(gb_steps_since(start).steps, 0, 100);
    assert_int_equal(goblin_group_count(sim->store, group, NULL), 0);
}

static void cut_power(struct gb_simstore *sim)
{
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
}

static int count_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    (void)info;
    ++*(uint64_t *)arg;
    return 0;
}

static void expect_objects(struct gb_simstore *sim, uint64_t count)
{
    assert_int_equal(gb_simstore_stats(sim).objects, count);
    uint64_t scanned = 0;
    assert_int_equal(goblin_scan(sim->store, NULL, count_object, &scanned), GOBLIN_OK);
    assert_int_equal(scanned, count);
    uint64_t iterated = 0;
    uint64_t cursor = 0;
    assert_int_equal(goblin_iterate(sim->store, &cursor, 0, count_object, &iterated), GOBLIN_OK);
    assert_int_equal(iterated, count);
}

static void sweep__frees_everything_and_counts_it_once(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        struct gb_simstore *sim = open_kind(state, kind, 32, 64);
        assert_int_equal(goblin_group_clear(sim->store, GOBLIN_GROUPS), -EINVAL);
        put_many(sim, 0, 10000, 4);
        put_many(sim, 1, 10, 4);
        put_many(sim, 15, 10000, 4);
        clear(sim, 15);
        clear(sim, 0);
        for (unsigned i = 0; i < 100; i++) {
            gb_maintenance_tick(sim->store);
        }
        assert_int_equal(gb_simstore_stats(sim).live_user_bytes, 10 * (sizeof(struct key) + 4));
        clear(sim, 1);
        assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
        put_many(sim, 1, 3, 4);
        expect_objects(sim, 3);
        assert_int_equal(gb_simstore_stats(sim).left_cleared, 20010);
    }
}

/* ---- the model ------------------------------------------------------------------------------- */

/* The expected size of each key's value. The objects take so little of the disk that a cache evicts
 * none. */
struct model {
    struct gb_simstore *sim;
    struct gb_rng rng;
    size_t sizes[GROUPS][KEYS]; /* 0: absent */
};

/* Compares every key with the model, and returns the number of objects. Unlike expect_objects, this
 * does not make the store remove cleared objects that are still in the index. */
static uint64_t check_model(const struct model *model)
{
    uint64_t total = 0;
    for (unsigned group = 0; group < GROUPS; group++) {
        uint64_t count = 0;
        for (unsigned i = 0; i < KEYS; i++) {
            size_t size = model->sizes[group][i];
            struct goblin_info info = {.size = 0};
            int rc = goblin_stat(model->sim->store, KEY(group, i), &info);
            assert_int_equal(rc, size > 0 ? GOBLIN_OK : GOBLIN_MISS);
            assert_true(size == 0 || info.size == size);
            if (size > 0) {
                count++;
            }
        }
        assert_int_equal(goblin_group_count(model->sim->store, group, NULL), count);
        total += count;
    }
    return total;
}

static void use_key(struct model *model, unsigned group, uint64_t number)
{
    struct gb_simstore *sim = model->sim;
    size_t *size = &model->sizes[group][number];
    int found = *size > 0 ? GOBLIN_OK : GOBLIN_MISS;
    const struct goblin_slice key = KEY(group, number);
    struct goblin_buffer value = {.data = NULL};
    assert_int_equal(goblin_load(sim->reader, key, &value, NULL, NULL), found);
    goblin_buffer_free(&value);
    uint64_t choice = gb_rng_below(&model->rng, 100);
    if (choice < 10) {
        assert_int_equal(goblin_delete(sim->store, key, NULL), found);
        *size = 0;
    } else if (choice < 20) {
        assert_int_equal(goblin_touch(sim->store, key, sim->now_ms + 9000, 0), found);
    } else if (choice < 40) {
        *size = 1 + gb_rng_below(&model->rng, 100);
        struct goblin_change change = {.key = key, .value = {zeros, *size}};
        assert_int_equal(goblin_batch_commit(sim->store, &change, 1, 0, NULL), GOBLIN_OK);
    } else {
        *size = choice == 99 ? sizeof(zeros) : 1 + gb_rng_below(&model->rng, 12000);
        assert_int_equal(put(sim, group, number, *size), GOBLIN_OK);
    }
}

static void clear_and_disturb(struct model *model, unsigned group)
{
    struct gb_simstore *sim = model->sim;
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    put_many(sim, group, 3, 4);
    if (gb_rng_below(&model->rng, 2) == 0) {
        gb_stubs_drop_items(sim->store);
    }
    clear(sim, group);
    memset(model->sizes[group], 0, sizeof(model->sizes[group]));
    switch (gb_rng_below(&model->rng, 10)) {
    case 0:
        gb_simstore_crash(sim);
        break;
    case 1:
        cut_power(sim);
        break;
    case 2:
        assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
        break;
    case 3:
        gb_simstore_close(sim);
        gb_simstore_open(sim);
        break;
    case 4:
        expect_objects(sim, check_model(model));
        break;
    default:
        break;
    }
    (void)check_model(model);
}

static void clears__agree_with_a_model(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        struct model model = {.sim = open_kind(state, kind, 16, 24)};
        gb_rng_init(&model.rng, gb_seed_get() + kind);
        uint64_t reclaimed = 0;
        for (unsigned i = 1; i <= OPERATIONS; i++) {
            unsigned group = (unsigned)gb_rng_below(&model.rng, GROUPS);
            use_key(&model, group, gb_rng_below(&model.rng, KEYS));
            if (i % 200 == 0) {
                reclaimed += gb_simstore_stats(model.sim).segments_reclaimed;
                clear_and_disturb(&model, group);
            }
        }
        assert_true(reclaimed > 0);
    }
}

/* ---- crashes and damage ---------------------------------------------------------------------- */

static void interrupted_clear__removes_all_objects_or_none(void **state)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        int rc = 0;
        for (unsigned nth = 1; rc != GOBLIN_OK; nth++) {
            struct gb_simstore *sim = open_kind(state, 0, 16, 24);
            if (variant / 2 == 1) {
                put_many(sim, 2, 30, 4);
                clear(sim, 2);
            }
            put_many(sim, 0, 7, 4);
            put_many(sim, 1, 100, 4);
            assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
            simdisk_set_cuts_only_kill(sim->disk, variant % 2 == 1);
            simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, nth);
            rc = goblin_group_clear(sim->store, 1);
            simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, 0);
            gb_simstore_crash(sim);
            bool stays = rc != GOBLIN_OK && goblin_group_count(sim->store, 1, NULL) > 0;
            expect_objects(sim, stays ? 107 : 7);
            assert_int_equal(put(sim, 1, 100, 4), GOBLIN_OK);
            assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
            cut_power(sim);
            expect_objects(sim, stays ? 108 : 8);
        }
    }
}

static void open__needs_one_intact_copy(void **state)
{
    struct gb_simstore *sim = open_kind(state, 0, 16, 24);
    put_many(sim, 0, 7, 4);
    put_many(sim, 1, 100, 4);
    assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
    clear(sim, 1);
    assert_int_equal(simdisk_flip(sim->disk, "/one/CLEARS", 40, 1), 0);
    assert_int_equal(simdisk_flip(sim->disk, "/one/CLEARS", 40 + GB_BLOCK, 1), 0);
    assert_int_equal(simdisk_flip(sim->disk, "/two/CLEARS", 40, 1), 0);
    sim->options.create = false;
    sim->options.read_only = true;
    gb_simstore_crash(sim);
    expect_objects(sim, 7);
    assert_int_equal(goblin_group_clear(sim->store, 0), -EROFS);
    gb_simstore_close(sim);
    assert_int_equal(simdisk_flip(sim->disk, "/two/CLEARS", 40 + GB_BLOCK, 1), 0);
    struct goblin_error error = {""};
    assert_int_equal(gb_simstore_try_open(sim, &error), GOBLIN_ECORRUPT);
    assert_non_null(strstr(error.text, "CLEARS"));
}

/* ---- full stores ----------------------------------------------------------------------------- */

static uint64_t evictions(const struct gb_simstore *sim)
{
    const struct goblin_stats stats = gb_simstore_stats(sim);
    return stats.left_ram + stats.left_disk;
}

/* Fills one group until a put is refused or a cache evicts, clears it, and fills another. */
static void refill(struct gb_simstore *sim, size_t size)
{
    uint64_t count = 0;
    while (put(sim, 1, count, size) == GOBLIN_OK) {
        count++;
        if (count % 64 == 0 && evictions(sim) != 0) {
            break;
        }
    }
    count = goblin_group_count(sim->store, 1, NULL) / 10 * 9;
    uint64_t evicted = evictions(sim);
    clear(sim, 1);
    put_many(sim, 2, count, size);
    assert_int_equal(evictions(sim), evicted);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    assert_int_equal(goblin_group_count(sim->store, 1, NULL), 0);
    assert_int_equal(goblin_group_count(sim->store, 2, NULL), count);
}

static void puts__get_the_cleared_memory(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        refill(open_kind(state, kind, 10, 128), 4);
    }
}

static void puts__get_the_cleared_disk_space(void **state)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        refill(open_kind(state, kind, 32, 32), 1000);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(sweep__frees_everything_and_counts_it_once),
        GB_ON_A_SIMULATED_DISK(clears__agree_with_a_model),
        GB_ON_A_SIMULATED_DISK(interrupted_clear__removes_all_objects_or_none),
        GB_ON_A_SIMULATED_DISK(open__needs_one_intact_copy),
        GB_ON_A_SIMULATED_DISK(puts__get_the_cleared_memory),
        GB_ON_A_SIMULATED_DISK(puts__get_the_cleared_disk_space),
    };
    return cmocka_run_group_tests_name("group_clear", tests, NULL, NULL);
}
