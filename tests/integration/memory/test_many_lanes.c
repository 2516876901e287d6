/*
 * Tests stores that have little memory and the most lanes, as a large host has by default.
 *
 * A lane is one of a store's parallel logs. Each lane needs an open segment file, and blocks of the
 * *arena*, the memory that holds keys and resident values. With 16 lanes in 28 MiB, these needs are
 * a large part of the store. They must never be the reason why a put, a batch or a resize is
 * refused.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <goblin/batch.h>
#include <goblin/resize.h>

#include "base/rng.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/maintenance.h"
#include "lib/fixture.h"

#define LANES       16u
#define MEMORY      (28 * GB_MIB)
#define SIZE        (256 * GB_MIB)
#define KEY_WORDS   120u /* long keys, so that few fill the memory */
#define VALUE_BYTES 2000u

struct key {
    uint64_t words[KEY_WORDS];
};

static int put(struct gb_fixture *fixture, uint64_t number)
{
    static const unsigned char value[VALUE_BYTES];
    struct key key;
    for (unsigned i = 0; i < KEY_WORDS; i++) {
        key.words[i] = gb_rng_mix(number * KEY_WORDS + i);
    }
    return goblin_put(fixture->store, (struct goblin_slice){&key, sizeof(key)},
                      (struct goblin_slice){value, sizeof(value)}, NULL, NULL);
}

/* Creates the store and stops its maintenance thread, as if the host gave that no CPU time. */
static void create(struct gb_fixture *fixture, enum goblin_index index)
{
    (void)snprintf(fixture->drive[0], sizeof(fixture->drive[0]), "%s/s%d", fixture->root, index);
    fixture->options.create = true;
    fixture->options.mode = GOBLIN_MODE_STORE;
    fixture->options.index = index;
    fixture->options.size_bytes = SIZE;
    fixture->options.segment_bytes = 0;
    fixture->options.memory_bytes = MEMORY;
    fixture->options.lanes = LANES;
    gb_fixture_open(fixture);
    gb_maintenance_stop(fixture->store);
}

/* Puts keys until one is refused, which only the limit on keys may cause. Returns their number. */
static uint64_t fill(struct gb_fixture *fixture)
{
    uint64_t count = 0;
    int rc = GOBLIN_OK;
    while ((rc = put(fixture, count)) == GOBLIN_OK) {
        count++;
    }
    assert_int_equal(rc, -ENOMEM);
    assert_int_equal(gb_catalog_ensure_memory(fixture->store, 1, sizeof(struct key), false),
                     -ENOMEM);
    return count;
}

static const enum goblin_index indexes[] = {GOBLIN_INDEX_HASHED, GOBLIN_INDEX_PACKED};

static void put__is_refused_only_at_the_limit_on_keys(void **state)
{
    struct gb_fixture *fixture = *state;
    for (unsigned i = 0; i < 2; i++) {
        create(fixture, indexes[i]);
        uint64_t count = fill(fixture);
        for (uint64_t key = 0; key < count; key += 7) {
            assert_int_equal(put(fixture, key), GOBLIN_OK);
        }
        gb_fixture_close(fixture);
    }
}

/* Overwrites keys while a loan of memory to another user leaves the arena only `blocks` blocks.
 * With `earlier_puts`, the lanes have taken their blocks before the loan begins. */
static void put_beside_a_loan(struct gb_fixture *fixture, uint32_t blocks, uint64_t earlier_puts)
{
    struct goblin *store = fixture->store;
    for (uint64_t i = 0; i < earlier_puts; i++) {
        assert_int_equal(put(fixture, i % 64), GOBLIN_OK);
    }
    uint64_t bytes = gb_budget_remaining_bytes(store) - (uint64_t)blocks * store->arena.block_bytes;
    assert_true(gb_budget_take(store, GB_ACCOUNT_OTHER, bytes, MEMORY));
    for (uint64_t i = 0; i < 2000; i++) {
        assert_int_equal(put(fixture, i % 64), GOBLIN_OK);
    }
    assert_in_range(gb_fixture_stats(fixture).memory_used_bytes, 0, MEMORY);
    store->budget.other -= bytes;
    gb_store_rebudget(store);
}

static void overwrites__succeed_in_an_arena_of_any_size(void **state)
{
    struct gb_fixture *fixture = *state;
    for (unsigned i = 0; i < 2; i++) {
        create(fixture, indexes[i]);
        for (uint32_t blocks = LANES; blocks <= 3 * LANES; blocks += 4) {
            put_beside_a_loan(fixture, blocks, blocks % 8 == 0 ? 2000 : 0);
        }
        gb_fixture_close(fixture);
    }
}

static void resize__keeps_all_keys(void **state)
{
    struct gb_fixture *fixture = *state;
    for (unsigned i = 0; i < 2; i++) {
        struct goblin_error error;
        create(fixture, indexes[i]);
        uint64_t count = fill(fixture);
        gb_fixture_close(fixture);
        fixture->options.size_bytes = 2 * SIZE;
        if (goblin_resize(&(struct goblin_resize_options){.store = &fixture->options}, &error) <
            0) {
            fail_msg("%s", error.text);
        }
        gb_fixture_open(fixture);
        assert_int_equal(gb_fixture_stats(fixture).objects, count);
        gb_fixture_close(fixture);
    }
}

/* After an open, no lane has a segment. */
static void batch__commits_in_all_lanes_after_an_open(void **state)
{
    struct gb_fixture *fixture = *state;
    struct gb_key keys[200];
    struct goblin_change changes[200];
    for (unsigned i = 0; i < 200; i++) {
        changes[i] =
            (struct goblin_change){.key = gb_key_at(&keys[i], i), .value = GOBLIN_LITERAL("v")};
    }
    create(fixture, GOBLIN_INDEX_HASHED);
    for (unsigned round = 0; round < 2; round++) {
        assert_int_equal(goblin_batch_commit(fixture->store, changes, 200, 0, NULL), GOBLIN_OK);
        gb_fixture_reopen(fixture);
        assert_int_equal(gb_fixture_stats(fixture).objects, 200);
    }
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(put__is_refused_only_at_the_limit_on_keys),
        TEST(overwrites__succeed_in_an_arena_of_any_size),
        TEST(resize__keeps_all_keys),
        TEST(batch__commits_in_all_lanes_after_an_open),
    };
    return gb_fixture_run("many_lanes", tests);
}
