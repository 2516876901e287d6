/* The plain calls take the structs as the headers declare them: every field takes effect. */
#include <errno.h>
#include <string.h>

#include <goblin/backup.h>
#include <goblin/capacity.h>
#include <goblin/check.h>
#include <goblin/resize.h>

#include "lib/fixture.h"

static void options__are_cleared_and_checked_to_the_last_field(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_options options;
    memset(&options, 0xff, sizeof(options));
    goblin_options_init(&options);
    assert_int_equal(options.link_rate_bps, 0);

    options = fixture->options;
    options.link_rate_bps = 1; /* too low */
    int (*check_options)(const struct goblin_options *, struct goblin_error *) =
        goblin_options_check;
    assert_int_equal(check_options(&options, NULL), GOBLIN_EOPTION);
    assert_int_equal(goblin_open(&fixture->store, &options, NULL), GOBLIN_EOPTION);
}

static void stats__are_filled_to_the_last_field(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_stats stats;
    size_t count = 0;
    memset(&stats, 0xff, sizeof(stats));
    gb_fixture_open(fixture);
    goblin_stats(fixture->store, &stats);
    assert_int_equal(stats.misses_cleared, 0);
    assert_non_null(goblin_stats_fields(&count));
    assert_int_equal(count, sizeof(stats) / sizeof(uint64_t));
}

static void resize__uses_its_newest_fields(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    gb_fixture_close(fixture);
    fixture->options.mode = GOBLIN_MODE_CACHE;
    const enum goblin_mode mode = GOBLIN_MODE_CACHE;
    struct goblin_resize_result result = {.dropped = UINT64_MAX};
    const struct goblin_resize_options options = {
        .store = &fixture->options, .mode = &mode, .result = &result};
    assert_int_equal(goblin_resize(&options, NULL), GOBLIN_OK);
    assert_int_equal(result.dropped, 0);
}

static void null_structs__count_as_all_zero(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_check_result found;
    uint64_t objects = 0;
    assert_int_equal(goblin_options_check(NULL, NULL), GOBLIN_EOPTION);
    assert_int_equal(goblin_open(&fixture->store, NULL, NULL), GOBLIN_EOPTION);
    assert_int_equal(goblin_resize(NULL, NULL), GOBLIN_EOPTION);
    assert_int_equal(goblin_resize(&(struct goblin_resize_options){}, NULL), GOBLIN_EOPTION);
    assert_int_equal(goblin_check(NULL, &found, NULL), GOBLIN_EOPTION);
    assert_int_equal(goblin_check(&(struct goblin_check_options){}, &found, NULL), GOBLIN_EOPTION);
    gb_fixture_open(fixture);
    assert_int_equal(goblin_capacity(fixture->store, NULL, &objects), GOBLIN_EKEY);
    assert_int_equal(goblin_backup(fixture->store, NULL, NULL, NULL), -EINVAL);
    assert_int_equal(goblin_restore(fixture->store, NULL, NULL, NULL), -EINVAL);
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(options__are_cleared_and_checked_to_the_last_field),
        ON_FILES(stats__are_filled_to_the_last_field),
        ON_FILES(resize__uses_its_newest_fields),
        ON_FILES(null_structs__count_as_all_zero),
    };
    return gb_fixture_run("whole_structs", tests);
}
