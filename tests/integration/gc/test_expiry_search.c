/*
 * Tests the search for expired objects among many live ones, with the hashed and the packed index.
 *
 * The search must find every expired object, and its work must be in proportion to their number,
 * not to the size of the store. Work is counted in *steps*, such as locking a bucket or visiting an
 * entry (engine/util/steps.h). The stores have no background threads, so all steps are counted on
 * the test's thread. The environment variable GOBLIN_SEED repeats the random choices.
 */
#include <errno.h>

#include "base/rng.h"
#include "engine/core/catalog/packed.h"
#include "engine/gc/expire.h"
#include "engine/util/steps.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define KEY_WORDS        8u
#define SPREAD_MS        100000u /* more milliseconds than keys, so few expire at once */
#define STEPS_PER_EXPIRY 200u    /* enough to search a few regions of the index */
#define CHANGED_KEYS     20000u

struct run {
    struct gb_simstore *sim;
    struct gb_rng rng;
    uint64_t key[KEY_WORDS];
};

static struct run begin_run(void **state, bool cache, bool packed)
{
    assert_int_equal(gb_simstore_teardown(state), 0);
    assert_int_equal(gb_simstore_setup(state), 0);
    struct run run = {.sim = *state};
    struct goblin_options *options = &run.sim->options;
    options->mode = cache ? GOBLIN_MODE_CACHE : GOBLIN_MODE_STORE;
    options->index = packed ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED;
    options->memory_bytes = 10 * GB_MIB;
    options->size_bytes = 128 * GB_MIB;
    gb_rng_init(&run.rng, gb_seed_get());
    assert_int_equal(gb_simstore_try_open(run.sim, NULL), GOBLIN_OK);
    return run;
}

static struct goblin_slice key_at(struct run *run, uint64_t number)
{
    run->key[0] = gb_rng_mix(number);
    return (struct goblin_slice){run->key, sizeof(run->key)};
}

static int64_t random_expiry(struct run *run)
{
    return run->sim->now_ms + 1 + (int64_t)gb_rng_below(&run->rng, SPREAD_MS);
}

static int put(struct run *run, uint64_t number, int64_t expires_ms)
{
    const struct goblin_put_options options = {.expires_ms = expires_ms};
    return goblin_put(run->sim->store, key_at(run, number), GOBLIN_LITERAL("v"), &options, NULL);
}

/* Asserts that another search takes no step at all. */
static void expect_rest(struct run *run)
{
    const struct gb_steps start = gb_steps_get();
    assert_int_equal(gb_expire_some(run->sim->store), 0);
    assert_int_equal(gb_steps_since(start).steps, 0);
}

static void full_store__takes_few_steps_for_each_expired_key(void **state)
{
    for (unsigned packed = 0; packed < 2; packed++) {
        struct run run = begin_run(state, false, packed);
        uint64_t count = 0;
        while (put(&run, count, random_expiry(&run)) == GOBLIN_OK) {
            count++;
        }
        uint64_t added = 0;
        const struct gb_steps start = gb_steps_get();
        for (unsigned i = 0; i < 5000; i++) {
            run.sim->now_ms++;
            int rc = put(&run, count + i, random_expiry(&run));
            assert_true(rc == GOBLIN_OK || rc == -ENOMEM);
            if (rc == GOBLIN_OK) {
                added++;
            }
        }
        uint64_t steps = gb_steps_since(start).steps;
        uint64_t expired = gb_simstore_stats(run.sim).left_expired;
        assert_in_range(steps, 0, expired * STEPS_PER_EXPIRY);
        assert_in_range(added, count / 25, count); /* a twentieth has expired */
    }
}

/* Puts, touches or deletes a random key. `expiries` has 0 for each key that is absent. */
static void change_key(struct run *run, int64_t expiries[CHANGED_KEYS], bool deletes)
{
    uint64_t number = gb_rng_below(&run->rng, CHANGED_KEYS);
    int64_t expires_ms = deletes ? 0 : random_expiry(run);
    struct goblin *store = run->sim->store;
    if (deletes) {
        assert_true(goblin_delete(store, key_at(run, number), NULL) >= 0);
    } else if (expiries[number] > run->sim->now_ms && number % 2 == 0) {
        assert_int_equal(goblin_touch(store, key_at(run, number), expires_ms, 0), GOBLIN_OK);
    } else {
        assert_int_equal(put(run, number, expires_ms), GOBLIN_OK);
    }
    expiries[number] = expires_ms;
}

/* The index grows and shrinks during the test, so keys move between the buckets of the hashed index
 * and between the leaves of the packed one. */
static void cleaner__leaves_no_expired_key_and_then_rests(void **state)
{
    for (unsigned kind = 0; kind < 4; kind++) {
        struct run run = begin_run(state, kind / 2, kind % 2);
        int64_t expiries[CHANGED_KEYS] = {};
        for (unsigned round = 0; round < 200; round++) {
            for (unsigned i = 0; i < 400; i++) {
                change_key(&run, expiries, round % 100 >= 70);
            }
            if (run.sim->store->packed != NULL && round % 10 == 0) {
                gb_packed_compact(run.sim->store);
            }
            run.sim->now_ms += SPREAD_MS / 200;
            assert_int_equal(gb_expire_some(run.sim->store), 0);
            uint64_t live = 0;
            for (unsigned i = 0; i < CHANGED_KEYS; i++) {
                if (expiries[i] > run.sim->now_ms) {
                    live++;
                }
            }
            assert_int_equal(gb_catalog_count(run.sim->store), live);
            expect_rest(&run);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(full_store__takes_few_steps_for_each_expired_key),
        GB_ON_A_SIMULATED_DISK(cleaner__leaves_no_expired_key_and_then_rests),
    };
    return cmocka_run_group_tests_name("expiry_search", tests, NULL, NULL);
}
