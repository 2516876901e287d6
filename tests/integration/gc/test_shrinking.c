/*
 * Tests that a full store still accepts the changes that add no live data: a shorter value, a new
 * expiry (a *touch*), or a rename by a batch.
 *
 * A store is an append-only log, so even these changes need space until garbage collection (the
 * *cleaner*) has freed the old records. The option `shrink_reserve` makes puts of new data leave a
 * reserve of disk space and memory for them. Most tests fill the disk or the memory, repeat such
 * changes many times, and check that deletes still work afterwards. The environment variable
 * GOBLIN_SEED repeats the random choices.
 */
#include <errno.h>

#include <goblin/batch.h>

#include "base/rng.h"
#include "engine/maintenance.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define KEY_WORDS   8u
#define VALUE_BYTES 3000u
#define DAY_MS      INT64_C(86400000)
#define LARGE_KEY   UINT64_C(1000000000)
#define NEW_KEY     UINT64_C(2000000000)

static const unsigned char zeros[GB_MIB];

struct key {
    uint64_t words[KEY_WORDS];
};

struct run {
    struct gb_simstore *sim;
    struct gb_rng rng;
    uint64_t count; /* keys below this number exist */
};

static struct goblin_slice key_at(struct key *key, uint64_t number)
{
    for (unsigned i = 0; i < KEY_WORDS; i++) {
        key->words[i] = gb_rng_mix(number * KEY_WORDS + i);
    }
    return (struct goblin_slice){key, sizeof(*key)};
}

static int put(const struct run *run, uint64_t number, size_t size)
{
    struct key key;
    return goblin_put(run->sim->store, key_at(&key, number), (struct goblin_slice){zeros, size},
                      NULL, NULL);
}

static int touch(const struct run *run, uint64_t number)
{
    struct key key;
    return goblin_touch(run->sim->store, key_at(&key, number), ++run->sim->now_ms + DAY_MS, 0);
}

static struct goblin_info info_of(const struct run *run, uint64_t number)
{
    struct key key;
    struct goblin_info info;
    assert_int_equal(goblin_stat(run->sim->store, key_at(&key, number), &info), GOBLIN_OK);
    return info;
}

static int rename_key(const struct run *run, uint64_t from, uint64_t to, size_t size)
{
    struct key keys[2];
    struct goblin_change changes[] = {{.key = key_at(&keys[0], to), .value = {zeros, size}},
                                      {.key = key_at(&keys[1], from), .remove = true}};
    return goblin_batch_commit(run->sim->store, changes, 2, GOBLIN_DURABILITY_WRITTEN, NULL);
}

static struct run open_store(void **state)
{
    struct run run = {.sim = *state};
    run.sim->options.mode = GOBLIN_MODE_STORE;
    gb_rng_init(&run.rng, gb_seed_get());
    gb_simstore_open(run.sim);
    return run;
}

/* Puts values of `size` bytes until one is refused. Then puts empty values until 64 in a row fail
 * with `error`, so that every lane (one of the store's parallel logs) is full. */
static void fill(struct run *run, size_t size, int error)
{
    while (put(run, run->count, size) == GOBLIN_OK) {
        run->count++;
    }
    for (uint64_t number = NEW_KEY + 1, refused = 0; refused < 64; number++) {
        int rc = put(run, number, 0);
        assert_true(rc == GOBLIN_OK || rc == error);
        refused = rc == error ? refused + 1 : 0;
    }
}

static void expect_deletes_to_make_space(const struct run *run)
{
    for (uint64_t i = 0; i < run->count; i++) {
        struct key key;
        assert_int_equal(
            goblin_delete(run->sim->store, key_at(&key, i * 1000003 % run->count), NULL),
            GOBLIN_OK);
    }
    assert_int_equal(put(run, NEW_KEY, VALUE_BYTES), GOBLIN_OK);
}

static void restart(const struct run *run)
{
    assert_int_equal(goblin_sync(run->sim->store), GOBLIN_OK);
    gb_simstore_crash(run->sim);
}

/* ---- a full disk ----------------------------------------------------------------------------- */

static void full_disk__takes_shorter_values_but_no_longer_ones(void **state)
{
    struct run run = open_store(state);
    fill(&run, VALUE_BYTES, -ENOSPC);
    assert_int_equal(put(&run, 0, VALUE_BYTES + 1), -ENOSPC);
    assert_int_equal(rename_key(&run, 0, NEW_KEY, VALUE_BYTES + 1), -ENOSPC);
    for (unsigned i = 1; i <= 2000; i++) {
        assert_int_equal(put(&run, 0, VALUE_BYTES - i), GOBLIN_OK);
    }
    for (unsigned i = 0; i < 3000; i++) {
        uint64_t number = gb_rng_below(&run.rng, run.count);
        assert_int_equal(put(&run, number, info_of(&run, number).size - 1), GOBLIN_OK);
        if (i % 1000 == 999) {
            restart(&run);
        }
    }
    expect_deletes_to_make_space(&run);
}

/* Asserts that garbage collection stops copying after two ticks of the background work. */
static void expect_cleaner_to_rest(const struct run *run)
{
    gb_maintenance_tick(run->sim->store);
    gb_maintenance_tick(run->sim->store);
    uint64_t reclaimed = gb_simstore_stats(run->sim).segments_reclaimed;
    gb_maintenance_tick(run->sim->store);
    assert_int_equal(gb_simstore_stats(run->sim).segments_reclaimed, reclaimed);
}

static void full_disk__takes_touches_of_all_keys_repeatedly(void **state)
{
    struct run run = open_store(state);
    fill(&run, 200, -ENOSPC);
    for (uint64_t i = 0; i < 2 * run.count; i++) {
        assert_int_equal(touch(&run, i * 1000003 % run.count), GOBLIN_OK);
        if (i % 64 == 0) {
            (void)put(&run, LARGE_KEY + i, VALUE_BYTES); /* must not take the space for the next */
        }
        if (i == run.count) {
            restart(&run);
        }
    }
    expect_cleaner_to_rest(&run);
    restart(&run);
    for (uint64_t i = 0; i < run.count; i++) {
        assert_int_equal(info_of(&run, i * 1000003 % run.count).expires_ms,
                         run.sim->now_ms + DAY_MS - (int64_t)(run.count - 1 - i));
    }
    expect_deletes_to_make_space(&run);
}

static void full_disk__takes_touches_of_one_key_among_large_values(void **state)
{
    struct run run = open_store(state);
    fill(&run, 40000, -ENOSPC);
    for (unsigned i = 0; i < 60000; i++) {
        assert_int_equal(touch(&run, 0), GOBLIN_OK);
    }
    expect_deletes_to_make_space(&run);
}

/* Fills a store without `shrink_reserve`, and restarts it with that option. */
static struct run fill_without_reserve(void **state, size_t size, int error)
{
    struct gb_simstore *sim = *state;
    sim->options.shrink_reserve = false;
    struct run run = open_store(state);
    fill(&run, size, error);
    sim->options.shrink_reserve = true;
    restart(&run);
    return run;
}

static void full_disk__filled_without_the_reserve_keeps_space_for_deletes(void **state)
{
    struct run run = fill_without_reserve(state, 200, -ENOSPC);
    for (uint64_t i = 0; i < UINT64_C(1500) * run.sim->options.lanes; i++) {
        assert_int_equal(touch(&run, i), GOBLIN_OK);
    }
    for (unsigned i = 0; i < 16; i++) {
        for (unsigned j = 0; j < 2000 && touch(&run, i) == GOBLIN_OK; j++) {
        }
    }
    restart(&run);
    assert_int_not_equal(info_of(&run, 1000).expires_ms, 0);
    expect_deletes_to_make_space(&run);
}

static void expect_touches(const struct run *run, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        assert_int_equal(touch(run, i * 1000003 % run->count), GOBLIN_OK);
        if (i == count / 2) {
            restart(run);
        }
    }
    expect_cleaner_to_rest(run);
    expect_deletes_to_make_space(run);
}

static void full_disk__filled_without_the_reserve_takes_touches_of_all_keys(void **state)
{
    struct run run = fill_without_reserve(state, VALUE_BYTES, -ENOSPC);
    expect_touches(&run, 2 * run.count);
}

static void full_disk__takes_touches_after_deletes_have_used_the_reserve(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.shrink_reserve = false;
    struct run run = open_store(state);
    while (put(&run, LARGE_KEY + run.count, 0) == GOBLIN_OK &&
           put(&run, run.count, 2 * (size_t)VALUE_BYTES) == GOBLIN_OK) {
        run.count++;
    }
    sim->options.shrink_reserve = true;
    restart(&run);
    for (uint64_t i = 0; i < run.count; i++) {
        struct key key;
        assert_int_equal(goblin_delete(sim->store, key_at(&key, LARGE_KEY + i), NULL), GOBLIN_OK);
    }
    expect_touches(&run, 4 * run.count);
}

static void smallest_store__takes_touches_of_tiny_objects(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 8 * GB_MIB;
    struct run run = open_store(state);
    fill(&run, 1, -ENOSPC);
    expect_touches(&run, 2 * run.count);
}

static void full_disk__is_not_copied_after_a_clean_restart(void **state)
{
    struct run run = fill_without_reserve(state, 200, -ENOSPC);
    gb_simstore_close(run.sim);
    gb_simstore_open(run.sim);
    expect_cleaner_to_rest(&run);
    assert_in_range(gb_simstore_stats(run.sim).segments_reclaimed, 0, run.sim->options.lanes);
    assert_int_equal(put(&run, 0, 199), GOBLIN_OK);
}

/* The garbage from small values can be spread so thinly that copying any one segment of the log
 * would gain nothing. */
static void full_disk__shortens_small_values_all_over_the_log(void **state)
{
    struct run run = open_store(state);
    fill(&run, 200, -ENOSPC);
    for (uint64_t i = 0; i < run.count / 2; i++) {
        assert_int_equal(put(&run, gb_rng_below(&run.rng, run.count), 199), GOBLIN_OK);
    }
    expect_cleaner_to_rest(&run);
    expect_deletes_to_make_space(&run);
}

static void full_disk__takes_batches_that_add_nothing(void **state)
{
    struct run run = open_store(state);
    fill(&run, VALUE_BYTES, -ENOSPC);
    for (unsigned i = 0; i < 1000; i++) {
        uint64_t number = gb_rng_below(&run.rng, run.count);
        assert_int_equal(rename_key(&run, number, NEW_KEY, VALUE_BYTES), GOBLIN_OK);
        assert_int_equal(rename_key(&run, NEW_KEY, number, VALUE_BYTES), GOBLIN_OK);
    }
    expect_deletes_to_make_space(&run);
}

static void full_disk__shortens_values_of_a_mebibyte(void **state)
{
    struct run run = open_store(state);
    for (unsigned i = 0; i < 6; i++) {
        assert_int_equal(put(&run, LARGE_KEY + i, GB_MIB >> i % 3), GOBLIN_OK);
    }
    fill(&run, VALUE_BYTES, -ENOSPC);
    for (unsigned i = 0; i < 200; i++) {
        uint64_t number = LARGE_KEY + gb_rng_below(&run.rng, 6);
        assert_int_equal(put(&run, number, info_of(&run, number).size - 1), GOBLIN_OK);
    }
    expect_deletes_to_make_space(&run);
}

/* ---- a memory full of keys ------------------------------------------------------------------- */

static void full_memory__takes_first_expiries_and_renames(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 256 * GB_MIB;
    struct run run = open_store(state);
    fill(&run, 1, -ENOMEM);
    uint64_t touched = 0;
    for (; touched < 3000; touched++) {
        assert_int_equal(rename_key(&run, touched, NEW_KEY, 1), GOBLIN_OK);
        assert_int_equal(rename_key(&run, NEW_KEY, touched, 1), GOBLIN_OK);
        assert_int_equal(touch(&run, touched), GOBLIN_OK);
        (void)put(&run, LARGE_KEY + touched, 1); /* must not take the memory for the next */
    }
    for (uint64_t i = 0; i < run.count; i++) {
        assert_int_equal(touch(&run, i), GOBLIN_OK);
        (void)put(&run, LARGE_KEY + touched + i, 1);
    }
    assert_in_range(gb_simstore_stats(sim).memory_used_bytes, 0, sim->options.memory_bytes);
    restart(&run);
    assert_int_not_equal(info_of(&run, run.count - 1).expires_ms, 0);
    assert_int_equal(touch(&run, 0), GOBLIN_OK);
    expect_deletes_to_make_space(&run);
}

struct long_keys {
    size_t len;
    size_t shared; /* the bytes of their common prefix; a multiple of 8 */
};

static int put_long_key(const struct run *run, uint64_t number, struct long_keys keys, bool touches)
{
    uint64_t words[1024 / sizeof(uint64_t)] = {};
    for (size_t i = keys.shared / sizeof(uint64_t); i < keys.len / sizeof(uint64_t) + 1; i++) {
        words[i] = gb_rng_mix(number * 1024 + i);
    }
    const struct goblin_slice key = {words, keys.len};
    if (touches) {
        return goblin_touch(run->sim->store, key, run->sim->now_ms + DAY_MS, 0);
    }
    return goblin_put(run->sim->store, key, (struct goblin_slice){zeros, 1}, NULL, NULL);
}

/* With these lengths, the packed index fills its leaves well only until the keys have expiries. */
static void full_memory__takes_first_expiries_of_long_keys(void **state)
{
    static const struct long_keys lengths[] = {{104, 0}, {232, 0}, {400, 0}, {1000, 0}, {416, 400}};
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 512 * GB_MIB;
    struct run run = open_store(state);
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++) {
        uint64_t count = 0;
        int rc = GOBLIN_OK;
        while ((rc = put_long_key(&run, count, lengths[i], false)) == GOBLIN_OK) {
            count++;
        }
        assert_true(rc == -ENOMEM && count > 1000);
        for (uint64_t key = 0; key < count; key++) {
            assert_int_equal(put_long_key(&run, key, lengths[i], true), GOBLIN_OK);
        }
        assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
        restart(&run);
    }
}

static void full_memory__filled_without_the_reserve_opens_whole(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 256 * GB_MIB;
    struct run run = fill_without_reserve(state, 1, -ENOMEM);
    for (uint64_t i = 0; i < 3000; i++) {
        assert_int_equal(touch(&run, i), GOBLIN_OK);
    }
    expect_deletes_to_make_space(&run);
}

static int one_lane(void **state)
{
    int rc = gb_simstore_setup(state);
    struct gb_simstore *sim = *state;
    sim->options.lanes = 1;
    sim->options.shrink_reserve = true;
    sim->options.dir_count = 1;
    return rc;
}

static int four_lanes_packed(void **state)
{
    int rc = gb_simstore_setup(state);
    struct gb_simstore *sim = *state;
    sim->options.lanes = 4;
    sim->options.shrink_reserve = true;
    sim->options.size_bytes = 44 * GB_MIB;
    sim->options.index = GOBLIN_INDEX_PACKED;
    return rc;
}

#define WITH(test, setup)                                                                          \
    {                                                                                              \
#test " (" #setup ")", test, setup, gb_simstore_teardown, NULL                             \
    }
#define IN_BOTH_STORES(test) WITH(test, one_lane), WITH(test, four_lanes_packed)

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_BOTH_STORES(full_disk__takes_shorter_values_but_no_longer_ones),
        IN_BOTH_STORES(full_disk__takes_touches_of_all_keys_repeatedly),
        IN_BOTH_STORES(full_disk__takes_touches_of_one_key_among_large_values),
        IN_BOTH_STORES(full_disk__filled_without_the_reserve_keeps_space_for_deletes),
        IN_BOTH_STORES(full_disk__filled_without_the_reserve_takes_touches_of_all_keys),
        IN_BOTH_STORES(full_disk__takes_touches_after_deletes_have_used_the_reserve),
        WITH(smallest_store__takes_touches_of_tiny_objects, one_lane),
        IN_BOTH_STORES(full_disk__is_not_copied_after_a_clean_restart),
        IN_BOTH_STORES(full_disk__shortens_small_values_all_over_the_log),
        IN_BOTH_STORES(full_disk__takes_batches_that_add_nothing),
        IN_BOTH_STORES(full_disk__shortens_values_of_a_mebibyte),
        IN_BOTH_STORES(full_memory__takes_first_expiries_and_renames),
        WITH(full_memory__takes_first_expiries_of_long_keys, four_lanes_packed),
        IN_BOTH_STORES(full_memory__filled_without_the_reserve_opens_whole),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
