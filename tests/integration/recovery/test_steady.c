/* With steady_expiry, objects keep their time to live when the clock is stepped. */
#include <time.h>
#include <unistd.h>

#include <goblin/resize.h>

#include "engine/core/store.h"
#include "lib/fixture.h"

#define HOUR_MS  INT64_C(3600000)
#define YEAR_MS  (HOUR_MS * 24 * 365)
#define SLACK_MS INT64_C(600000) /* far more than a test takes */

enum { EARLY, LATE, TOUCHED, FOREVER, PAST };

static _Atomic int64_t ahead_ms;

static int64_t stepped_clock(void *arg)
{
    (void)arg;
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return INT64_C(1800000000000) + now.tv_sec * 1000 + now.tv_nsec / 1000000 + ahead_ms;
}

static void put(struct gb_fixture *fixture, unsigned number, int64_t ttl_ms)
{
    struct gb_key key;
    const struct goblin_put_options options = {.expires_ms =
                                                   ttl_ms == 0 ? 0 : stepped_clock(NULL) + ttl_ms};
    assert_int_equal(
        goblin_put(fixture->store, gb_key_at(&key, number), GOBLIN_LITERAL("x"), &options, NULL),
        GOBLIN_OK);
}

static void expect_left(struct gb_fixture *fixture, unsigned number, int64_t ttl_ms)
{
    struct gb_key key;
    struct goblin_info stated;
    struct goblin_info loaded;
    struct goblin_buffer value = {};
    assert_int_equal(goblin_stat(fixture->store, gb_key_at(&key, number), &stated), GOBLIN_OK);
    assert_int_equal(goblin_load(fixture->reader, gb_key_at(&key, number), &value, &loaded, NULL),
                     GOBLIN_OK);
    goblin_buffer_free(&value);
    assert_int_equal(loaded.expires_ms, stated.expires_ms);
    if (ttl_ms == 0) {
        assert_int_equal(stated.expires_ms, 0);
    } else {
        assert_in_range(stated.expires_ms - stepped_clock(NULL), ttl_ms - SLACK_MS, ttl_ms + 1000);
    }
}

static void expect_all(struct gb_fixture *fixture)
{
    expect_left(fixture, EARLY, HOUR_MS);
    expect_left(fixture, LATE, 2 * HOUR_MS);
    expect_left(fixture, TOUCHED, 3 * HOUR_MS);
    expect_left(fixture, FOREVER, 0);
    gb_fixture_expect_none(fixture, PAST);
}

static void fill_across_a_step(struct gb_fixture *fixture, int64_t step_ms)
{
    fixture->options.clock = stepped_clock;
    fixture->options.steady_expiry = true;
    gb_fixture_open(fixture);
    put(fixture, EARLY, HOUR_MS);
    put(fixture, TOUCHED, 0);
    put(fixture, FOREVER, 0);
    put(fixture, PAST, -1000);
    ahead_ms += step_ms;
    put(fixture, LATE, 2 * HOUR_MS);
    struct gb_key key;
    assert_int_equal(goblin_touch(fixture->store, gb_key_at(&key, TOUCHED),
                                  stepped_clock(NULL) + 3 * HOUR_MS, GOBLIN_DURABILITY_SYNCED),
                     GOBLIN_OK);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    expect_all(fixture);
}

static void kill_once_recorded(struct gb_fixture *fixture, uint32_t skews)
{
    struct gb_state_info note = {.running_ms = 0};
    for (unsigned i = 0; note.skews.count < skews; i++) {
        assert_true(i < 3000);
        (void)usleep(10000);
        assert_int_equal(gb_state_read(fixture->store->drives, 1, &note, NULL), 0);
    }
    goblin_reader_destroy(fixture->reader);
    gb_store_abandon(fixture->store);
    gb_fixture_open(fixture);
}

static void step__moves_expiries_also_for_later_opens(void **state)
{
    struct gb_fixture *fixture = *state;
    fill_across_a_step(fixture, 24 * HOUR_MS);
    gb_fixture_reopen(fixture);
    expect_all(fixture);
    ahead_ms -= 100 * HOUR_MS;
    fixture->options.steady_expiry = false;
    gb_fixture_reopen(fixture);
    expect_all(fixture);
    gb_fixture_reopen(fixture);
    expect_all(fixture);
}

static void step__moves_expiries_across_kills(void **state)
{
    struct gb_fixture *fixture = *state;
    fill_across_a_step(fixture, -24 * HOUR_MS);
    kill_once_recorded(fixture, 1);
    expect_all(fixture);
    put(fixture, LATE, 2 * HOUR_MS);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    kill_once_recorded(fixture, 1);
    expect_all(fixture);
    ahead_ms += 100 * HOUR_MS;
    expect_all(fixture);
    kill_once_recorded(fixture, 2);
    expect_all(fixture);
}

static void step__is_applied_once_by_a_resize(void **state)
{
    struct gb_fixture *fixture = *state;
    fill_across_a_step(fixture, 24 * HOUR_MS);
    gb_fixture_close(fixture);
    fixture->options.size_bytes *= 2;
    const struct goblin_resize_options resize = {.store = &fixture->options};
    assert_int_equal(goblin_resize(&resize, NULL), GOBLIN_OK);
    gb_fixture_open(fixture);
    expect_all(fixture);
}

/* ---- a clock that is wrong at the open ----------------------------------------------------- */

static void open_and_put(struct gb_fixture *fixture)
{
    fixture->options.clock = stepped_clock;
    fixture->options.steady_expiry = true;
    gb_fixture_open(fixture);
    put(fixture, EARLY, 2 * HOUR_MS);
    put(fixture, PAST, HOUR_MS / 2);
}

static void reopen_after_step(struct gb_fixture *fixture, int64_t step_ms)
{
    gb_fixture_close(fixture);
    ahead_ms += step_ms;
    gb_fixture_open(fixture);
}

static void clock_behind_at_open__counts_the_downtime_once_corrected(void **state)
{
    struct gb_fixture *fixture = *state;
    open_and_put(fixture);
    reopen_after_step(fixture, HOUR_MS - YEAR_MS);
    expect_left(fixture, EARLY, 2 * HOUR_MS);
    ahead_ms += YEAR_MS;
    for (unsigned i = 0; i < 3; i++) {
        expect_left(fixture, EARLY, HOUR_MS);
        gb_fixture_expect_none(fixture, PAST);
        gb_fixture_reopen(fixture);
    }
}

static void clock_behind_at_open__keeps_the_ttls_that_were_set_meanwhile(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    open_and_put(fixture);
    reopen_after_step(fixture, -YEAR_MS);
    put(fixture, LATE, HOUR_MS);
    assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
    kill_once_recorded(fixture, 1);
    ahead_ms += YEAR_MS + 5 * HOUR_MS;
    for (unsigned i = 0; i < 3; i++) {
        expect_left(fixture, EARLY, 2 * HOUR_MS);
        expect_left(fixture, LATE, HOUR_MS);
        gb_fixture_reopen(fixture);
    }
}

static void clock_behind_at_open__counts_the_downtime_only_for_older_ttls(void **state)
{
    struct gb_fixture *fixture = *state;
    open_and_put(fixture);
    put(fixture, TOUCHED, HOUR_MS);
    reopen_after_step(fixture, HOUR_MS - YEAR_MS);
    put(fixture, LATE, HOUR_MS / 2);
    struct gb_key key;
    assert_int_equal(goblin_touch(fixture->store, gb_key_at(&key, TOUCHED),
                                  stepped_clock(NULL) + 3 * HOUR_MS, GOBLIN_DURABILITY_NONE),
                     GOBLIN_OK);
    ahead_ms += YEAR_MS;
    for (unsigned i = 0; i < 3; i++) {
        gb_fixture_reopen(fixture);
        expect_left(fixture, EARLY, HOUR_MS);
        expect_left(fixture, LATE, HOUR_MS / 2);
        expect_left(fixture, TOUCHED, 3 * HOUR_MS);
        gb_fixture_expect_none(fixture, PAST);
    }
}

static void clock_behind_at_open__is_remembered_through_a_resize(void **state)
{
    struct gb_fixture *fixture = *state;
    open_and_put(fixture);
    reopen_after_step(fixture, -YEAR_MS);
    gb_fixture_close(fixture);
    fixture->options.size_bytes *= 2;
    const struct goblin_resize_options resize = {.store = &fixture->options};
    assert_int_equal(goblin_resize(&resize, NULL), GOBLIN_OK);
    ahead_ms += YEAR_MS + HOUR_MS;
    gb_fixture_open(fixture);
    expect_left(fixture, EARLY, HOUR_MS);
}

static void clock_behind_at_open__may_be_corrected_between_opens(void **state)
{
    struct gb_fixture *fixture = *state;
    open_and_put(fixture);
    reopen_after_step(fixture, -YEAR_MS);
    put(fixture, LATE, 3 * HOUR_MS);
    gb_fixture_reopen(fixture);
    reopen_after_step(fixture, YEAR_MS + HOUR_MS);
    for (unsigned i = 0; i < 2; i++) {
        expect_left(fixture, EARLY, HOUR_MS);
        expect_left(fixture, LATE, 2 * HOUR_MS);
        gb_fixture_reopen(fixture);
    }
}

static void clock_ahead_until_a_close__does_not_stretch_ttls(void **state)
{
    struct gb_fixture *fixture = *state;
    open_and_put(fixture);
    reopen_after_step(fixture, -YEAR_MS);
    expect_left(fixture, EARLY, 2 * HOUR_MS);
    reopen_after_step(fixture, HOUR_MS); /* an ordinary downtime */
    expect_left(fixture, EARLY, HOUR_MS);
    gb_fixture_expect_none(fixture, PAST);
}

static void open__counts_the_objects_that_have_expired(void **state)
{
    struct gb_fixture *fixture = *state;
    open_and_put(fixture);
    reopen_after_step(fixture, HOUR_MS);
    assert_int_equal(gb_fixture_stats(fixture).expired_at_open, 1);
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(step__moves_expiries_also_for_later_opens),
        ON_FILES(step__moves_expiries_across_kills),
        ON_FILES(step__is_applied_once_by_a_resize),
        ON_FILES(clock_behind_at_open__counts_the_downtime_once_corrected),
        ON_FILES(clock_behind_at_open__keeps_the_ttls_that_were_set_meanwhile),
        ON_FILES(clock_behind_at_open__counts_the_downtime_only_for_older_ttls),
        ON_FILES(clock_behind_at_open__is_remembered_through_a_resize),
        ON_FILES(clock_behind_at_open__may_be_corrected_between_opens),
        ON_FILES(clock_ahead_until_a_close__does_not_stretch_ttls),
        ON_FILES(open__counts_the_objects_that_have_expired),
    };
    return gb_fixture_run("steady", tests);
}
