/* A cache may forget, but must not go back: buffered changes across a kill, and the downtime. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <goblin/batch.h>
#include <goblin/resize.h>

#include "base/rng.h"
#include "engine/core/store.h"
#include "engine/log/lane.h"
#include "lib/fixture.h"

#define KEYS   200u
#define SMALL  100u
#define ROUNDS 12u

static void open_cache(struct gb_fixture *fixture)
{
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.lose_writes_on_kill = true;
    fixture->options.flush_ms = 3600000; /* only full blocks are written */
    gb_fixture_open(fixture);
}

static void kill_store(struct gb_fixture *fixture)
{
    goblin_reader_destroy(fixture->reader);
    gb_store_abandon(fixture->store);
    fixture->reader = NULL;
    fixture->store = NULL;
}

static void kill_and_open(struct gb_fixture *fixture)
{
    kill_store(fixture);
    open_cache(fixture);
}

static void fill(struct gb_fixture *fixture)
{
    open_cache(fixture);
    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SMALL, 1), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
}

static int erase(struct gb_fixture *fixture, unsigned number)
{
    struct gb_key key;
    return goblin_delete(fixture->store, gb_key_at(&key, number), NULL);
}

static int touch(struct gb_fixture *fixture, unsigned number, int64_t in_ms)
{
    struct gb_key key;
    return goblin_touch(fixture->store, gb_key_at(&key, number), fixture->now_ms + in_ms,
                        GOBLIN_DURABILITY_NONE);
}

/* Puts keys [first, first + count). */
static void put_batch(struct gb_fixture *fixture, unsigned first, unsigned count)
{
    struct gb_key keys[32];
    struct goblin_change changes[32];
    for (unsigned i = 0; i < count; i++) {
        changes[i] = (struct goblin_change){.key = gb_key_at(&keys[i], first + i),
                                            .value = GOBLIN_LITERAL("batch")};
    }
    assert_int_equal(
        goblin_batch_commit(fixture->store, changes, count, GOBLIN_DURABILITY_NONE, NULL),
        GOBLIN_OK);
}

/* The first `gone` keys are misses, and all others are as they were. */
static void expect_gone(struct gb_fixture *fixture, unsigned gone)
{
    for (unsigned i = 0; i < KEYS; i++) {
        if (i < gone) {
            gb_fixture_expect_none(fixture, i);
        } else {
            gb_fixture_expect(fixture, i, SMALL, 1);
        }
    }
}

static void pending_path(const struct gb_fixture *fixture, char path[400])
{
    (void)snprintf(path, 400, "%s/PENDING", fixture->dirs[0]);
}

static void check_lost_changes(struct gb_fixture *fixture)
{
    fill(fixture);
    assert_int_equal(gb_fixture_stream(fixture, 0, 3 * GB_MIB, 2, 65536), GOBLIN_OK);
    assert_int_equal(erase(fixture, 1), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 2, SMALL, 2), GOBLIN_OK);
    assert_int_equal(touch(fixture, 3, -1), GOBLIN_OK);
    put_batch(fixture, 4, 16);
    fixture->options.read_only = true;
    kill_and_open(fixture);
    expect_gone(fixture, 20);
    fixture->options.read_only = false;
    kill_and_open(fixture);
    expect_gone(fixture, 20);
    assert_int_equal(gb_fixture_stats(fixture).crash_dropped, 20);
    kill_store(fixture);
    char path[400];
    pending_path(fixture, path);
    assert_int_equal(unlink(path), 0); /* the log says it now */
    open_cache(fixture);
    expect_gone(fixture, 20);
}

static void kill__drops_exactly_the_keys_whose_change_was_lost(void **state)
{
    check_lost_changes(*state);
}

static void kill__does_the_same_without_a_mapping(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.maintenance = true;
    check_lost_changes(fixture);
    assert_null(fixture->store->pending.mapping.bytes);
}

static void kill__keeps_changes_that_were_written(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture);
    assert_int_equal(touch(fixture, 0, 5000), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 1, SMALL, 1), GOBLIN_OK);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    kill_and_open(fixture);
    expect_gone(fixture, 0);
    gb_fixture_reopen(fixture); /* the entries now lie below a checkpoint */
    kill_and_open(fixture);
    expect_gone(fixture, 0);
}

static void kill__drops_the_old_value_of_one_that_was_in_ram_only(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture);
    gb_fixture_close(fixture);
    fixture->options.admit = GOBLIN_ADMIT_SECOND;
    open_cache(fixture);
    assert_int_equal(erase(fixture, 0), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 0, SMALL, 2), GOBLIN_OK);
    assert_int_equal(gb_fixture_stats(fixture).ram_only_objects, 1);
    kill_and_open(fixture);
    expect_gone(fixture, 1);
}

/* Rewrites one key of the lane until the lane's ring has been overwritten. */
static void wrap_ring(struct gb_fixture *fixture, const struct gb_lane *lane)
{
    struct gb_key key;
    struct goblin_slice name = gb_key_at(&key, KEYS);
    for (unsigned i = KEYS; gb_store_lane(fixture->store, name.data, name.len) != lane; i++) {
        name = gb_key_at(&key, i);
    }
    for (uint32_t i = 0; i <= fixture->store->pending.ring; i++) {
        assert_int_equal(goblin_put(fixture->store, name, GOBLIN_LITERAL(""), NULL, NULL),
                         GOBLIN_OK);
    }
}

static void kill__drops_all_of_a_batch_that_one_lane_wrote_long_ago(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.lanes = 2;
    fill(fixture);
    put_batch(fixture, 0, 16);
    wrap_ring(fixture, &fixture->store->lanes[0]);
    assert_int_equal(gb_lane_written(fixture->store->lanes, gb_lane_serial(fixture->store->lanes)),
                     0);
    assert_int_equal(gb_lane_flush(fixture->store->lanes, 0), 0);
    kill_and_open(fixture);
    expect_gone(fixture, 16);
}

/* As if a write of the lane had stalled while later ones went on. */
static void overflow__drops_everything_once(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.lanes = 1;
    fill(fixture);
    struct gb_lane *lane = fixture->store->lanes;
    assert_int_equal(erase(fixture, 0), GOBLIN_OK);
    gb_lane_lock(lane);
    lane->changes_added += fixture->store->pending.ring;
    gb_lane_unlock(lane);
    assert_int_equal(erase(fixture, 1), GOBLIN_OK);
    kill_and_open(fixture);
    expect_gone(fixture, KEYS);
    assert_int_equal(gb_fixture_put(fixture, KEYS, SMALL, 1), GOBLIN_OK);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    kill_and_open(fixture);
    expect_gone(fixture, KEYS);
    gb_fixture_expect(fixture, KEYS, SMALL, 1);
}

/* A store into a mapping beyond the end of its file faults as one on a failed file system does. */
static void fault_in_the_mapping__is_survived_and_the_list_goes_on(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.catch_sigbus = true;
    fill(fixture);
    char path[400];
    pending_path(fixture, path);
    assert_int_equal(truncate(path, 0), 0);
    assert_int_equal(erase(fixture, 0), GOBLIN_OK);
    assert_true(fixture->store->pending.mapping.failed);
    assert_int_equal(erase(fixture, 1), GOBLIN_OK);
    kill_and_open(fixture);
    expect_gone(fixture, 2);
}

static void random_bytes_in_the_file__drop_nothing(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture);
    kill_store(fixture);
    static uint64_t words[20001];
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (i % 7 == 0) {
            words[i] = UINT64_MAX;
        } else {
            words[i] = i % 5 == 0 ? 0 : gb_rng_mix(i);
        }
    }
    char path[400];
    pending_path(fixture, path);
    int fd = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC);
    assert_int_equal(write(fd, words, sizeof(words) - 3), sizeof(words) - 3);
    assert_int_equal(close(fd), 0);
    open_cache(fixture);
    expect_gone(fixture, 0);
}

static bool look(struct gb_fixture *fixture, unsigned number, struct goblin_info *info)
{
    struct gb_key key;
    *info = (struct goblin_info){};
    return goblin_stat(fixture->store, gb_key_at(&key, number), info) == GOBLIN_OK;
}

static void change_at_random(struct gb_fixture *fixture, uint64_t draw)
{
    unsigned number = (unsigned)(draw >> 8) % (KEYS - 4);
    size_t size = (draw >> 32) % (draw % 64 == 0 ? 2 * GB_MIB : 3000);
    switch (draw % 8) {
    case 1:
        assert_true(erase(fixture, number) >= 0);
        break;
    case 2:
        assert_true(touch(fixture, number, (int64_t)size + 1) >= 0);
        break;
    case 3:
        put_batch(fixture, number, 4);
        break;
    default:
        assert_int_equal(gb_fixture_put(fixture, number, size, 1), GOBLIN_OK);
    }
}

static void random_changes__leave_the_newest_state_or_a_miss(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.write_block_bytes = 64 * GB_KIB;
    fill(fixture);
    uint64_t draws = 0;
    unsigned kept = 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (uint64_t n = gb_rng_mix(++draws) % 1500; n > 0; n--) {
            change_at_random(fixture, gb_rng_mix(++draws));
        }
        static struct goblin_info before[KEYS];
        for (unsigned i = 0; i < KEYS; i++) {
            (void)look(fixture, i, &before[i]);
        }
        kill_and_open(fixture);
        for (unsigned i = 0; i < KEYS; i++) {
            struct goblin_info now;
            if (look(fixture, i, &now)) {
                assert_int_equal(now.version, before[i].version);
                assert_int_equal(now.expires_ms, before[i].expires_ms);
                kept++;
            }
        }
    }
    assert_true(kept > ROUNDS * KEYS / 8);
}

/* ---- downtime ------------------------------------------------------------------------------ */

static void open_after(struct gb_fixture *fixture, int64_t down_ms, int64_t limit_ms)
{
    fixture->now_ms += down_ms;
    fixture->options.max_downtime_ms = limit_ms;
    open_cache(fixture);
}

static void downtime__empties_the_cache_beyond_the_limit_and_for_good(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture);
    fixture->now_ms += 500000;
    gb_fixture_close(fixture);
    open_after(fixture, 60000, 60000);
    assert_int_equal(gb_fixture_stats(fixture).downtime_ms, 60000);
    expect_gone(fixture, 0);
    gb_fixture_close(fixture);
    open_after(fixture, 60001, 60000);
    assert_int_equal(gb_fixture_stats(fixture).downtime_dropped, KEYS);
    kill_store(fixture);
    open_after(fixture, 0, 0);
    expect_gone(fixture, KEYS);
}

static void downtime__is_counted_from_the_kill_of_an_idle_cache(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.max_downtime_ms = 10000;
    fill(fixture);
    fixture->now_ms += 500000;
    struct gb_state_info note = {.running_ms = 0};
    for (unsigned i = 0; note.running_ms != fixture->now_ms; i++) {
        assert_true(i < 3000);
        (void)usleep(10000);
        assert_int_equal(gb_state_read(fixture->store->drives, 1, &note, NULL), 0);
    }
    kill_store(fixture);
    open_after(fixture, 9000, 10000);
    assert_int_equal(gb_fixture_stats(fixture).downtime_ms, 9000);
    expect_gone(fixture, 0);
}

static void downtime__goes_on_through_tools_and_resizes(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture);
    gb_fixture_close(fixture);
    fixture->options.maintenance = true;
    open_after(fixture, 4000, 0);
    assert_int_equal(erase(fixture, 0), GOBLIN_OK);
    gb_fixture_close(fixture);
    fixture->options.maintenance = false;
    fixture->now_ms += 4000;
    fixture->options.size_bytes *= 2;
    const struct goblin_resize_options resize = {.store = &fixture->options};
    assert_int_equal(goblin_resize(&resize, NULL), GOBLIN_OK);
    open_after(fixture, 4000, 10000);
    assert_int_equal(gb_fixture_stats(fixture).downtime_ms, 12000);
    expect_gone(fixture, KEYS);
}

static void downtime__that_is_unknown_or_never_allowed_empties_the_cache(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture);
    gb_fixture_close(fixture);
    open_after(fixture, -5000, 60000); /* the clock was set back */
    assert_int_equal(gb_fixture_stats(fixture).downtime_ms, 0);
    expect_gone(fixture, KEYS);
    gb_fixture_close(fixture);
    fill(fixture);
    gb_fixture_close(fixture);
    open_after(fixture, 0, -1);
    expect_gone(fixture, KEYS);
}

static void downtime__is_refused_in_store_mode(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_STORE;
    gb_fixture_open(fixture);
    gb_fixture_close(fixture);
    fixture->options.mode = GOBLIN_MODE_CACHE; /* which also stands for "as it was made" */
    fixture->options.max_downtime_ms = -1;
    assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_EOPTION);
    fixture->store = NULL;
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(kill__drops_exactly_the_keys_whose_change_was_lost),
        ON_FILES(kill__does_the_same_without_a_mapping),
        ON_FILES(kill__keeps_changes_that_were_written),
        ON_FILES(kill__drops_the_old_value_of_one_that_was_in_ram_only),
        ON_FILES(kill__drops_all_of_a_batch_that_one_lane_wrote_long_ago),
        ON_FILES(overflow__drops_everything_once),
        ON_FILES(fault_in_the_mapping__is_survived_and_the_list_goes_on),
        ON_FILES(random_bytes_in_the_file__drop_nothing),
        GB_ON_BOTH_PATHS(random_changes__leave_the_newest_state_or_a_miss),
        ON_FILES(downtime__empties_the_cache_beyond_the_limit_and_for_good),
        ON_FILES(downtime__is_counted_from_the_kill_of_an_idle_cache),
        ON_FILES(downtime__goes_on_through_tools_and_resizes),
        ON_FILES(downtime__that_is_unknown_or_never_allowed_empties_the_cache),
        ON_FILES(downtime__is_refused_in_store_mode),
    };
    return gb_fixture_run("pending", tests);
}
