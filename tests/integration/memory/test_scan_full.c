/*
 * Tests scans of a store or cache whose keys fill its memory.
 *
 * A scan usually reads the *ordered set*, a sorted set of all keys that is built on demand. Here
 * there is no memory for that set. Scans must still return every key in order, with bounded work,
 * and must neither evict objects nor keep memory afterwards.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <goblin/scan.h>

#include "base/rng.h"
#include "engine/core/memory/key_limit.h"
#include "engine/maintenance.h"
#include "engine/util/steps.h"
#include "lib/simstore.h"

#define DIGITS 16u /* any two keys differ within this many leading bytes */

struct listing {
    struct goblin_range range;
    uint64_t count;
    char last[GOBLIN_KEY_MAX];
    size_t last_len;
};

/* Fills the memory with keys of DIGITS to `max_len` bytes, and returns the number of objects. */
static uint64_t fill(struct gb_simstore *sim, enum goblin_mode mode, size_t max_len)
{
    sim->options.mode = mode;
    sim->options.size_bytes = 256 * GB_MIB;
    gb_simstore_open(sim);
    /* A reader's first scan of values takes memory, and builds the ordered set. */
    assert_int_equal(goblin_scan_values(sim->reader, NULL, 0, NULL, NULL), GOBLIN_OK);
    char text[GOBLIN_KEY_MAX] = "";
    int rc = GOBLIN_OK;
    for (uint64_t i = 0; rc == GOBLIN_OK && i < 2 * sim->options.memory_bytes / max_len; i++) {
        (void)snprintf(text, sizeof(text), "%016" PRIx64, gb_rng_mix(i));
        const struct goblin_slice key = {text, DIGITS + gb_rng_mix(~i) % (max_len - DIGITS + 1)};
        rc = goblin_put(sim->store, key, GOBLIN_LITERAL("v"), NULL, NULL);
    }
    assert_int_equal(rc, mode == GOBLIN_MODE_CACHE ? GOBLIN_OK : -ENOMEM);
    (void)gb_ordered_drop(sim->store);
    return gb_simstore_stats(sim).objects;
}

static int check_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    struct listing *listing = arg;
    int order = memcmp(key.data, listing->last, DIGITS);
    if (listing->count != 0) {
        assert_true(listing->range.reverse ? order < 0 : order > 0);
    }
    listing->count++;
    memcpy(listing->last, key.data, key.len);
    listing->last_len = key.len;
    return 0;
}

static int check_value(void *arg, struct goblin_slice key, const struct goblin_chunk *chunk)
{
    assert_int_equal(chunk->len, 1);
    return check_key(arg, key, NULL);
}

/* Counts the range's keys, in pages if it has a limit, and checks their order. */
static uint64_t list(const struct gb_simstore *sim, struct goblin_range range)
{
    struct listing listing = {.range = range};
    uint64_t before = 0;
    do {
        before = listing.count;
        assert_int_equal(goblin_scan(sim->store, &range, check_key, &listing), GOBLIN_OK);
        range.after = (struct goblin_slice){listing.last, listing.last_len};
    } while (range.limit > 0 && listing.count - before == range.limit);
    return listing.count;
}

static int count_prefix(void *count, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    if (*(const char *)key.data == '7') {
        (*(uint64_t *)count)++;
    }
    return 0;
}

static void expect_scans(struct gb_simstore *sim, uint64_t objects)
{
    uint64_t cursor = 0;
    uint64_t matches = 0;
    const struct gb_steps start = gb_steps_get();
    assert_int_equal(goblin_iterate(sim->store, &cursor, 0, count_prefix, &matches), GOBLIN_OK);
    const uint64_t walk_steps = gb_steps_since(start).steps;
    const uint64_t charged = atomic_load(&sim->store->budget.other);
    assert_int_equal(list(sim, (struct goblin_range){}), objects);
    assert_in_range(gb_steps_since(start).steps, 0, 400 * walk_steps);
    for (unsigned i = 0; i < 4; i++) {
        const struct goblin_range range = {
            .prefix = GOBLIN_LITERAL("7"), .reverse = i % 2 == 1, .limit = i < 2 ? 0 : 100};
        assert_int_equal(list(sim, range), matches);
    }
    struct listing values = {.range = {.prefix = GOBLIN_LITERAL("7")}};
    assert_int_equal(goblin_scan_values(sim->reader, &values.range, 0, check_value, &values),
                     GOBLIN_OK);
    assert_int_equal(values.count, matches);
    assert_int_equal(atomic_load(&sim->store->budget.other), charged);
    assert_int_equal(gb_simstore_stats(sim).memory_ordered_bytes, 0);
    assert_int_equal(gb_simstore_stats(sim).objects, objects);
}

static void full_store__is_scanned_in_order(void **state)
{
    expect_scans(*state, fill(*state, GOBLIN_MODE_STORE, 400));
}

static void full_store__is_scanned_with_the_longest_keys(void **state)
{
    expect_scans(*state, fill(*state, GOBLIN_MODE_STORE, GOBLIN_KEY_MAX));
}

struct cache_before {
    struct goblin *store;
    double fill;
};

/* Whether a lower limit on keys evicts any depends on how near to it the last eviction ended. So
 * the limit itself must not fall. */
static int run_cleaner(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    (void)info;
    const struct cache_before *before = arg;
    assert_true(gb_key_limit_fill(before->store) <= before->fill);
    gb_maintenance_tick(before->store);
    return GOBLIN_CHANGED;
}

static void full_cache__is_scanned_and_keeps_its_objects(void **state)
{
    struct gb_simstore *sim = *state;
    (void)fill(sim, GOBLIN_MODE_CACHE, 400);
    for (unsigned i = 0; i < 20; i++) {
        gb_maintenance_tick(sim->store); /* ends the evictions for the puts */
    }
    uint64_t objects = gb_simstore_stats(sim).objects;
    struct cache_before before = {sim->store, gb_key_limit_fill(sim->store)};
    assert_int_equal(goblin_scan(sim->store, NULL, run_cleaner, &before), GOBLIN_CHANGED);
    expect_scans(sim, objects);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(full_store__is_scanned_in_order),
        GB_ON_A_SIMULATED_DISK(full_store__is_scanned_with_the_longest_keys),
        GB_ON_A_SIMULATED_DISK(full_cache__is_scanned_and_keeps_its_objects),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
