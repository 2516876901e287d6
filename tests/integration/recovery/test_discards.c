/* A damaged record in a segment without a footer uncovers an older value: that is reported. */
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <goblin/check.h>

#include "engine/core/store.h"
#include "lib/fixture.h"

#define KEY    GOBLIN_LITERAL("the key")
#define MARKER "the second value"

static void put(struct gb_fixture *fixture, struct goblin_slice key, const char *text, size_t size)
{
    const struct goblin_put_options synced = {.durability = GOBLIN_DURABILITY_SYNCED};
    char *value = calloc(1, size);
    assert_non_null(value);
    memcpy(value, text, strlen(text) + 1);
    assert_int_equal(
        goblin_put(fixture->store, key, (struct goblin_slice){value, size}, &synced, NULL),
        GOBLIN_OK);
    free(value);
}

static void begin(struct gb_fixture *fixture, size_t size)
{
    fixture->options.mode = GOBLIN_MODE_STORE;
    fixture->options.size_bytes = 16 * GB_MIB;
    fixture->options.lanes = 1;
    gb_fixture_open(fixture);
    put(fixture, KEY, "the first value", 100);
    put(fixture, KEY, MARKER, size);
    put(fixture, GOBLIN_LITERAL("later"), "", 100);
}

/* Kills the store and flips the byte `distance` from the second value's first. */
static void crash_and_damage(struct gb_fixture *fixture, off_t distance)
{
    goblin_reader_destroy(fixture->reader);
    fixture->reader = NULL;
    gb_store_abandon(fixture->store);
    fixture->store = NULL;
    char pattern[400];
    (void)snprintf(pattern, sizeof(pattern), "%s/*.seg", fixture->dirs[0]);
    glob_t names;
    assert_int_equal(glob(pattern, 0, NULL, &names), 0);
    static char bytes[GB_MIB];
    unsigned flipped = 0;
    for (size_t i = 0; i < names.gl_pathc; i++) {
        int fd = open(names.gl_pathv[i], O_RDWR);
        ssize_t len = read(fd, bytes, sizeof(bytes));
        assert_true(len >= 0);
        char *at = memmem(bytes, (size_t)len, MARKER, strlen(MARKER));
        if (at != NULL) {
            at[distance] ^= 1;
            if (pwrite(fd, at + distance, 1, at + distance - bytes) == 1) {
                flipped++;
            }
        }
        assert_int_equal(close(fd), 0);
    }
    globfree(&names);
    assert_int_equal(flipped, 1);
}

static void count_naming(void *arg, const struct goblin_finding *finding)
{
    if (finding->state == GOBLIN_FINDING_FOUND && finding->key.len == KEY.len &&
        memcmp(finding->key.data, KEY.data, KEY.len) == 0) {
        (*(unsigned *)arg)++;
    }
}

/* How many findings name the key; all of them are damage unless `harmless`. */
static unsigned check(struct gb_fixture *fixture, bool repair, bool harmless)
{
    unsigned named = 0;
    const struct goblin_check_options options = {
        .store = &fixture->options, .repair = repair, .on_finding = count_naming, .arg = &named};
    struct goblin_check_result result;
    assert_int_equal(goblin_check(&options, &result, NULL), GOBLIN_OK);
    assert_int_equal(result.damaged, harmless ? 0 : named);
    return named;
}

static void expect_reported(struct gb_fixture *fixture, bool harmless)
{
    gb_fixture_open(fixture);
    struct goblin_info info;
    assert_int_equal(goblin_stat(fixture->store, KEY, &info), GOBLIN_OK);
    assert_int_equal(info.size, 100);
    assert_true(gb_fixture_logged(fixture, "record is discarded"));
    assert_int_equal(gb_fixture_stats(fixture).values_reverted, 1);
    gb_fixture_close(fixture);
    assert_int_equal(check(fixture, false, harmless), 1);
    assert_int_equal(check(fixture, true, harmless), 1);
    assert_int_equal(check(fixture, false, harmless), 0);
}

static void recovery__reports_a_damaged_small_value(void **state)
{
    begin(*state, 200);
    crash_and_damage(*state, 50);
    expect_reported(*state, false);
}

static void recovery__reports_a_damaged_large_value(void **state)
{
    begin(*state, 40000);
    crash_and_damage(*state, 20000);
    expect_reported(*state, false);
}

static void recovery__reports_a_damaged_header(void **state)
{
    begin(*state, 200);
    crash_and_damage(*state, -16); /* in its checksum */
    expect_reported(*state, false);
}

static void recovery__reports_a_damaged_stream(void **state)
{
    begin(*state, 700000);
    crash_and_damage(*state, 50);
    expect_reported(*state, true);
}

static void recovery__is_silent_if_a_newer_value_is_there(void **state)
{
    struct gb_fixture *fixture = *state;
    begin(fixture, 200);
    put(fixture, KEY, "the third value", 300);
    crash_and_damage(fixture, 50);
    assert_int_equal(check(fixture, false, false), 0);
    gb_fixture_open(fixture);
    assert_false(gb_fixture_logged(fixture, "record is discarded"));
    assert_int_equal(gb_fixture_stats(fixture).values_reverted, 0);
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(recovery__reports_a_damaged_small_value),
        ON_FILES(recovery__reports_a_damaged_large_value),
        ON_FILES(recovery__reports_a_damaged_header),
        ON_FILES(recovery__reports_a_damaged_stream),
        ON_FILES(recovery__is_silent_if_a_newer_value_is_there),
    };
    return gb_fixture_run("discards", tests);
}
