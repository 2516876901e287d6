/* Changing the mode of a store in place, on a simulated disk with two drives. */
#include <errno.h>
#include <string.h>

#include "engine/resize/resize.h"
#include "lib/sanitized.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define OBJECTS 150u
#define CUTS    (GB_SANITIZED ? 6u : 20u) /* spread over the change, and as many at its end */

static size_t size_of(uint64_t number)
{
    if (number % 50 == 1) {
        return 1200 * GB_KIB;
    }
    return number % 3 == 0 ? 60 * GB_KIB : number * 7;
}

static bool is_evicted(uint64_t number)
{
    return number % 4 == 2;
}

/* As a cache does when it lacks RAM: without a record. */
static void evict(struct goblin *store, uint64_t number)
{
    struct gb_key buffer;
    struct gb_lookup lookup;
    const struct goblin_slice key = gb_key_at(&buffer, number);
    atomic_store(&store->log_has_unindexed, true);
    gb_store_forget_locked(store, &lookup.locked,
                           gb_catalog_lock(store, key.data, key.len, &lookup));
    gb_catalog_unlock(&lookup);
}

/* Every key has an older value in the log. */
static struct gb_simstore *create(enum goblin_mode mode)
{
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    struct gb_simstore *sim = state;
    sim->options.mode = mode;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < UINT64_C(2) * OBJECTS; i++) {
        gb_simstore_put(sim, i % OBJECTS, i < OBJECTS ? 9000 : size_of(i % OBJECTS));
    }
    for (uint64_t i = 0; i < OBJECTS; i++) {
        struct gb_key key;
        if (is_evicted(i) && mode == GOBLIN_MODE_CACHE) {
            evict(sim->store, i);
        } else if (is_evicted(i)) {
            assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, i), NULL), GOBLIN_OK);
        }
    }
    gb_simstore_close(sim);
    sim->options.mode = GOBLIN_MODE_CACHE;
    return sim;
}

static void destroy(struct gb_simstore *sim)
{
    void *state = sim;
    assert_int_equal(gb_simstore_teardown(&state), 0);
}

static int change(struct gb_simstore *sim, enum goblin_mode mode)
{
    struct goblin_resize_result result = {.dropped = 0};
    const struct goblin_resize_options options = {
        .store = &sim->options, .mode = &mode, .result = &result};
    int rc = gb_resize_on(sim->disk, &options, false, NULL);
    assert_int_equal(result.dropped, 0);
    return rc;
}

/* Returns the mode. */
static enum goblin_mode expect_objects(struct gb_simstore *sim)
{
    gb_simstore_open(sim);
    enum goblin_mode mode = sim->store->options.mode;
    for (uint64_t i = 0; i < OBJECTS; i++) {
        assert_int_equal(gb_simstore_has(sim, i), !is_evicted(i));
        if (!is_evicted(i)) {
            gb_simstore_expect(sim, i, size_of(i), i);
        }
    }
    assert_int_equal(sim->store->drives[1].identity.mode, mode);
    gb_simstore_close(sim);
    return mode;
}

static void lose_checkpoints(struct gb_simstore *sim)
{
    assert_int_equal(sim->disk->ops->unlink(sim->disk, "/one/" GB_CHECKPOINT_NAME), 0);
    assert_int_equal(sim->disk->ops->unlink(sim->disk, "/two/" GB_CHECKPOINT_NAME), 0);
}

static uint64_t operations(struct gb_simstore *sim)
{
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    return counts.operations[SIMDISK_ANY];
}

static void cut_off_everywhere(enum goblin_mode from, enum goblin_mode to)
{
    uint64_t seed = gb_seed_get();
    struct gb_simstore *sim = create(from);
    uint64_t length = operations(sim);
    assert_int_equal(change(sim, to), GOBLIN_OK);
    length = operations(sim) - length;
    destroy(sim);
    unsigned through = 0;
    for (uint64_t i = 0; i < UINT64_C(2) * CUTS; i++) {
        uint64_t step = i < CUTS ? length / CUTS : 60 / CUTS;
        uint64_t at = i < CUTS ? 1 + i * step + seed % step : length - (i - CUTS) * step - seed % 3;
        sim = create(from);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, at);
        (void)change(sim, to);
        simdisk_restart(sim->disk);
        bool changed = expect_objects(sim) == to;
        if (changed) {
            through++;
        }
        assert_int_equal(change(sim, to), changed ? GOBLIN_EXISTS : GOBLIN_OK);
        lose_checkpoints(sim);
        assert_int_equal(expect_objects(sim), to);
        destroy(sim);
    }
    assert_in_range(through, 1, 2 * CUTS - 1);
}

static void cache__becomes_a_store_without_its_evicted_keys_wherever_it_is_cut_off(void **state)
{
    (void)state;
    cut_off_everywhere(GOBLIN_MODE_CACHE, GOBLIN_MODE_STORE);
}

static void store__becomes_a_cache_wherever_it_is_cut_off(void **state)
{
    (void)state;
    cut_off_everywhere(GOBLIN_MODE_STORE, GOBLIN_MODE_CACHE);
}

static void full_cache__keeps_its_objects_and_can_be_emptied_as_a_store(void **state)
{
    struct gb_simstore *sim = *state;
    enum { PUTS = 1500 };
    bool had[PUTS];
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < PUTS; i++) {
        gb_simstore_put(sim, i, 30 * GB_KIB);
        if (i % 40 == 0) {
            evict(sim->store, i);
        }
    }
    gb_simstore_close(sim);
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < PUTS; i++) {
        had[i] = gb_simstore_has(sim, i);
    }
    gb_simstore_close(sim);
    assert_int_equal(change(sim, GOBLIN_MODE_STORE), GOBLIN_OK);
    lose_checkpoints(sim);
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < PUTS; i++) {
        struct gb_key key;
        assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, i), NULL),
                         had[i] ? GOBLIN_OK : GOBLIN_MISS);
    }
    gb_simstore_put(sim, 0, 30 * GB_KIB);
}

static void open__refuses_store_mode_for_a_cache(void **state)
{
    struct gb_simstore *sim = *state;
    struct goblin_error error = {""};
    gb_simstore_open(sim);
    gb_simstore_close(sim);
    sim->options.mode = GOBLIN_MODE_STORE;
    assert_int_equal(gb_simstore_try_open(sim, &error), GOBLIN_EOPTION);
    assert_non_null(strstr(error.text, "goblin resize --mode store"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cache__becomes_a_store_without_its_evicted_keys_wherever_it_is_cut_off),
        cmocka_unit_test(store__becomes_a_cache_wherever_it_is_cut_off),
        GB_ON_A_SIMULATED_DISK(full_cache__keeps_its_objects_and_can_be_emptied_as_a_store),
        GB_ON_A_SIMULATED_DISK(open__refuses_store_mode_for_a_cache),
    };
    return cmocka_run_group_tests_name("mode", tests, NULL, NULL);
}
