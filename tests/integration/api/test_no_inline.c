/* With GOBLIN_NO_INLINE, every field that the headers declare takes effect. */
#define GOBLIN_NO_INLINE

#include <string.h>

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

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(options__are_cleared_and_checked_to_the_last_field),
        ON_FILES(stats__are_filled_to_the_last_field),
        ON_FILES(resize__uses_its_newest_fields),
    };
    return gb_fixture_run("no_inline", tests);
}
