/*
 * Tests goblin_batch_try_commit, which commits several changes atomically without blocking.
 *
 * By default, a store *saves* each buffered change: it makes a copy that survives
 * a kill of the process. With `defer_listing` as well, a batch from goblin_batch_try_commit is
 * visible at once, but is saved only later, for example by goblin_list_changes. Until then a kill
 * can undo the batch, so a change that depends on it must not survive alone. For example, an add
 * that succeeds only because the batch has deleted its key must either return -EAGAIN or save the
 * batch first.
 */
#include <errno.h>
#include <string.h>

#include <goblin/batch.h>

#include "lib/simstore.h"

#define KEYS 24u

static struct goblin_change put_of(struct gb_key *key, uint64_t number, const char *value)
{
    return (struct goblin_change){.key = gb_key_at(key, number), .value = {value, strlen(value)}};
}

/* Gives every key a value, without using a batch. Also gives every lane (one of the store's
 * parallel logs) a segment file and its write buffers, so that later changes need not wait for
 * them. */
static void warm_up(struct gb_simstore *sim)
{
    for (uint64_t i = 0; i < 40; i++) {
        gb_simstore_put(sim, 1000 + i, 20000);
    }
    for (unsigned round = 0; round < 2; round++) {
        for (uint64_t i = 0; i < KEYS; i++) {
            gb_simstore_put(sim, i, 6);
        }
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    }
}

/* Commits one batch, without blocking, that deletes key 0 and sets all other keys to `text`. */
static int try_batch_of_all_keys(struct gb_simstore *sim, const char *text)
{
    struct gb_key keys[KEYS];
    struct goblin_change changes[KEYS] = {{.key = gb_key_at(&keys[0], 0), .remove = true}};
    for (unsigned i = 1; i < KEYS; i++) {
        changes[i] = put_of(&keys[i], i, text);
    }
    return goblin_batch_try_commit(sim->store, changes, KEYS, NULL);
}

enum builder { BY_REPLACE, BY_ADD, BY_AMEND, BY_DELETE, BY_BATCH, BUILDERS };

/* Makes a change that depends on the result of try_batch_of_all_keys, after which key 0 is absent
 * and key 1 is present. */
static int build_on_batch(struct goblin *store, enum builder builder, bool nowait)
{
    struct gb_key key;
    struct goblin_change change = put_of(&key, builder == BY_ADD ? 0 : 1, "built");
    const struct goblin_put_options options = {
        .condition = builder == BY_ADD ? GOBLIN_IF_ABSENT : GOBLIN_IF_PRESENT,
        .nowait = nowait && builder != BY_BATCH,
    };
    const struct goblin_amendment amendment = {
        .what = GOBLIN_AMEND_FLAGS, .flags = 7, .nowait = nowait};
    change.options = &options;
    if (builder == BY_AMEND) {
        return goblin_amend(store, change.key, &amendment, NULL);
    }
    if (builder == BY_DELETE) {
        return goblin_delete(store, change.key, &options);
    }
    if (builder == BY_BATCH && nowait) {
        return goblin_batch_try_commit(store, &change, 1, NULL);
    }
    if (builder == BY_BATCH) {
        return goblin_batch_commit(store, &change, 1, GOBLIN_DURABILITY_NONE, NULL);
    }
    return goblin_put(store, change.key, change.value, &options, NULL);
}

static void nowait_change__builds_on_a_deferred_batch_only_once_that_is_saved(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lose_writes_on_kill = false;
    sim->options.defer_listing = true;
    gb_simstore_open(sim);
    warm_up(sim);
    for (enum builder builder = 0; builder < BUILDERS; builder++) {
        assert_int_equal(try_batch_of_all_keys(sim, "after"), GOBLIN_OK);
        assert_int_equal(build_on_batch(sim->store, builder, true), -EAGAIN);
        struct gb_key key;
        const struct goblin_change plain = put_of(&key, 2, "after");
        const struct goblin_put_options nowait = {.nowait = true};
        assert_int_equal(goblin_put(sim->store, plain.key, plain.value, &nowait, NULL), GOBLIN_OK);
        assert_int_equal(goblin_list_changes(sim->store, false), GOBLIN_OK);
        assert_int_equal(build_on_batch(sim->store, builder, true), GOBLIN_OK);
    }
}

/* A blocking put saves its lane, and with it the batch, without a call of goblin_list_changes. */
static void nowait_change__checks_its_condition_after_a_batch_was_saved_in_passing(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lanes = 1;
    sim->options.lose_writes_on_kill = false;
    sim->options.defer_listing = true;
    gb_simstore_open(sim);
    warm_up(sim);
    const struct goblin_put_options if_absent = {.condition = GOBLIN_IF_ABSENT, .nowait = true};
    struct gb_key key;
    struct goblin_change add = put_of(&key, 1, "added");
    add.options = &if_absent;

    assert_int_equal(try_batch_of_all_keys(sim, "after"), GOBLIN_OK);
    gb_simstore_put(sim, 1000, 6);
    assert_int_equal(goblin_put(sim->store, add.key, add.value, &if_absent, NULL), GOBLIN_EXISTS);

    assert_int_equal(try_batch_of_all_keys(sim, "after"), GOBLIN_OK);
    gb_simstore_put(sim, 1000, 6);
    assert_int_equal(goblin_batch_try_commit(sim->store, &add, 1, NULL), GOBLIN_EXISTS);
}

static bool holds(struct gb_simstore *sim, uint64_t number, const char *text)
{
    struct goblin_buffer value = {};
    struct gb_key key;
    const int rc = goblin_load(sim->reader, gb_key_at(&key, number), &value, NULL, NULL);
    const bool is_same =
        rc == GOBLIN_OK && value.len == strlen(text) && memcmp(value.data, text, value.len) == 0;
    goblin_buffer_free(&value);
    return is_same;
}

/* Kills the process at the first disk operation of the change, then at the second, and so on. */
static void blocking_change__survives_a_kill_only_with_the_batch_behind_it(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lanes = 4;
    sim->options.lose_writes_on_kill = false;
    sim->options.defer_listing = true;
    simdisk_set_mappable(sim->disk, false);
    simdisk_set_cuts_only_kill(sim->disk, true);
    gb_simstore_open(sim);
    const enum builder builders[] = {BY_REPLACE, BY_ADD, BY_BATCH};
    for (size_t i = 0; i < sizeof(builders) / sizeof(builders[0]); i++) {
        int rc = -EIO;
        uint64_t n = 0;
        while (rc != GOBLIN_OK) {
            assert_true(++n < 100);
            warm_up(sim);
            assert_int_equal(try_batch_of_all_keys(sim, "after"), GOBLIN_OK);
            simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, n);
            rc = build_on_batch(sim->store, builders[i], false);
            simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, 0);
            gb_simstore_crash(sim);
            const bool has_survived = holds(sim, builders[i] == BY_ADD ? 0 : 1, "built");
            assert_true(has_survived || rc != GOBLIN_OK);
            assert_true(!has_survived || holds(sim, 2, "after"));
        }
        assert_true(n > 1);
    }
}

static void try_commit__needs_no_blocking_batch_before_it(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    warm_up(sim);
    assert_int_equal(try_batch_of_all_keys(sim, "after"), GOBLIN_OK);
    assert_true(holds(sim, 1, "after"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(nowait_change__builds_on_a_deferred_batch_only_once_that_is_saved),
        GB_ON_A_SIMULATED_DISK(
            nowait_change__checks_its_condition_after_a_batch_was_saved_in_passing),
        GB_ON_A_SIMULATED_DISK(blocking_change__survives_a_kill_only_with_the_batch_behind_it),
        GB_ON_A_SIMULATED_DISK(try_commit__needs_no_blocking_batch_before_it),
    };
    return gb_fixture_run("deferred_batches", tests);
}
