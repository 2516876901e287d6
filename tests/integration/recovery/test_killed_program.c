/*
 * Tests what a program that embeds the library keeps when it is killed. With the default options
 * that is every change that has returned, in every mode, and also in a full store that was written
 * with `lose_writes_on_kill`.
 *
 * A child process opens the store, makes changes and sends itself SIGTERM. The parent then checks
 * the store.
 */
#include <errno.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <goblin/batch.h>

#include "base/macros.h"
#include "lib/fixture.h"

#define SMALL    100u
#define STREAMED 700000u
#define OLD      1u /* the seeds of the values */
#define NEW      2u
#define FLAGS    7u

/* The keys' numbers, by the change that the killed program makes. */
enum { PUT, STREAM, DELETE, TOUCH, AMEND, BATCH_PUT, BATCH_DELETE, ORDERED, NOWAIT, KEYS };

static const enum goblin_mode modes[] = {GOBLIN_MODE_CACHE, GOBLIN_MODE_STORE,
                                         GOBLIN_MODE_VOLATILE};

/* Runs `change` on the closed store in a child process, which is then killed. */
static void change_and_kill(struct gb_fixture *fixture, bool (*change)(struct gb_fixture *))
{
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        if (gb_fixture_try_open(fixture, nullptr) == GOBLIN_OK && change(fixture)) {
            (void)raise(SIGTERM);
        }
        _exit(1);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM);
}

static int delete_key(struct gb_fixture *fixture, uint64_t number,
                      const struct goblin_put_options *options)
{
    struct gb_key key;
    return goblin_delete(fixture->store, gb_key_at(&key, number), options);
}

static bool commit_batch(struct gb_fixture *fixture)
{
    struct gb_key keys[2];
    struct goblin_change changes[] = {
        {.key = gb_key_at(&keys[0], BATCH_PUT), .value = GOBLIN_LITERAL("")},
        {.key = gb_key_at(&keys[1], BATCH_DELETE), .remove = true},
    };
    return goblin_batch_commit(fixture->store, changes, 2, GOBLIN_DURABILITY_DEFAULT, nullptr) ==
           GOBLIN_OK;
}

static bool delete_like_an_event_loop(struct gb_fixture *fixture)
{
    int rc = delete_key(fixture, NOWAIT, &(struct goblin_put_options){.nowait = true});
    if (rc == -EAGAIN) {
        rc = delete_key(fixture, NOWAIT, nullptr);
    }
    return rc == GOBLIN_OK;
}

static bool make_every_change(struct gb_fixture *fixture)
{
    struct gb_key key;
    const struct goblin_amendment amendment = {.what = GOBLIN_AMEND_FLAGS, .flags = FLAGS};
    const struct goblin_put_options in_order = {.condition = GOBLIN_IN_ORDER};
    return gb_fixture_stream(fixture, STREAM, STREAMED, NEW, 65536) == GOBLIN_OK &&
           commit_batch(fixture) && delete_key(fixture, ORDERED, &in_order) == GOBLIN_OK &&
           gb_fixture_put(fixture, PUT, SMALL, NEW) == GOBLIN_OK &&
           delete_key(fixture, DELETE, nullptr) == GOBLIN_OK &&
           goblin_touch(fixture->store, gb_key_at(&key, TOUCH), fixture->now_ms + 1000,
                        GOBLIN_DURABILITY_DEFAULT) == GOBLIN_OK &&
           goblin_amend(fixture->store, gb_key_at(&key, AMEND), &amendment, nullptr) == GOBLIN_OK &&
           delete_like_an_event_loop(fixture);
}

static struct goblin_info stat_key(struct gb_fixture *fixture, uint64_t number)
{
    struct gb_key key;
    struct goblin_info info;
    assert_int_equal(goblin_stat(fixture->store, gb_key_at(&key, number), &info), GOBLIN_OK);
    return info;
}

static void expect_every_change(struct gb_fixture *fixture)
{
    gb_fixture_expect(fixture, PUT, SMALL, NEW);
    gb_fixture_expect(fixture, STREAM, STREAMED, NEW);
    gb_fixture_expect_none(fixture, DELETE);
    assert_int_equal(stat_key(fixture, TOUCH).expires_ms, fixture->now_ms + 1000);
    assert_int_equal(stat_key(fixture, AMEND).flags, FLAGS);
    assert_int_equal(stat_key(fixture, BATCH_PUT).size, 0);
    gb_fixture_expect_none(fixture, BATCH_DELETE);
    gb_fixture_expect_none(fixture, ORDERED);
    gb_fixture_expect_none(fixture, NOWAIT);
}

/* Leaves a closed store in which every key has its old value. */
static void create_store(struct gb_fixture *fixture, enum goblin_mode mode)
{
    fixture->options.create = true;
    fixture->options.mode = mode;
    fixture->options.flush_ms = UINT32_MAX;
    gb_fixture_open(fixture);
    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SMALL, OLD), GOBLIN_OK);
    }
    gb_fixture_close(fixture);
}

static void kill__loses_no_change_in_any_mode(void **state)
{
    struct gb_fixture *fixture = *state;
    for (size_t i = 0; i < 2 * GB_ARRAY_LEN(modes); i++) {
        fixture->options.never_stale = i % 2 == 1;
        create_store(fixture, modes[i / 2]);
        change_and_kill(fixture, make_every_change);
        fixture->options.read_only = true;
        gb_fixture_open(fixture);
        expect_every_change(fixture);
        fixture->options.read_only = false;
        gb_fixture_reopen(fixture);
        expect_every_change(fixture);
        gb_fixture_close(fixture);
        gb_fixture_erase(fixture);
    }
}

static bool put_around_a_flush(struct gb_fixture *fixture)
{
    return gb_fixture_put(fixture, 0, SMALL, NEW) == GOBLIN_OK &&
           goblin_flush(fixture->store) == GOBLIN_OK &&
           gb_fixture_put(fixture, 1, SMALL, NEW) == GOBLIN_OK;
}

static void bulk_load__keeps_only_what_it_has_flushed(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.lose_writes_on_kill = true;
    create_store(fixture, GOBLIN_MODE_STORE);
    change_and_kill(fixture, put_around_a_flush);
    fixture->options.lose_writes_on_kill = false;
    gb_fixture_open(fixture);
    gb_fixture_expect(fixture, 0, SMALL, NEW);
    gb_fixture_expect(fixture, 1, SMALL, OLD);
}

static bool delete_first_keys(struct gb_fixture *fixture)
{
    for (unsigned i = 0; i < KEYS; i++) {
        if (delete_key(fixture, i, nullptr) != GOBLIN_OK) {
            return false;
        }
    }
    return true;
}

/* Fills a store with the least memory and without shadow blocks until it refuses a put with
 * `refusal`. With the default options it must then have every object, and take deletes that survive
 * a kill. */
static void check_full_store(struct gb_fixture *fixture, size_t value_bytes, int refusal)
{
    fixture->options.memory_bytes = 8 * GB_MIB;
    fixture->options.segment_bytes = 0;
    fixture->options.lanes = 0;
    fixture->options.flush_ms = UINT32_MAX;
    fixture->options.lose_writes_on_kill = true;
    gb_fixture_open(fixture);
    uint64_t count = 0;
    int rc = gb_fixture_put(fixture, count, value_bytes, OLD);
    while (rc == GOBLIN_OK) {
        rc = gb_fixture_put(fixture, ++count, value_bytes, OLD);
    }
    assert_int_equal(rc, refusal);
    gb_fixture_close(fixture);

    fixture->options.lose_writes_on_kill = false;
    change_and_kill(fixture, delete_first_keys);
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_stats(fixture).objects, count - KEYS);
    gb_fixture_expect_none(fixture, KEYS - 1);
    gb_fixture_expect(fixture, count - 1, value_bytes, OLD);
}

static void store_full_of_keys__opens_with_its_memory(void **state)
{
    check_full_store(*state, 1, -ENOMEM);
}

static void packed_store_full_of_keys__opens_with_its_memory(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.index = GOBLIN_INDEX_PACKED;
    check_full_store(fixture, 1, -ENOMEM);
}

static void smallest_store__opens_with_a_full_disk(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.size_bytes = 8 * GB_MIB;
    check_full_store(fixture, 5000, -ENOSPC);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(kill__loses_no_change_in_any_mode),
        GB_ON_BOTH_PATHS(bulk_load__keeps_only_what_it_has_flushed),
        GB_ON_BOTH_PATHS(store_full_of_keys__opens_with_its_memory),
        GB_ON_BOTH_PATHS(packed_store_full_of_keys__opens_with_its_memory),
        GB_ON_BOTH_PATHS(smallest_store__opens_with_a_full_disk),
    };
    return gb_fixture_run("killed_program", tests);
}
