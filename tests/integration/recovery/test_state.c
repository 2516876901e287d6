/* The file STATE: the memory that a store last had, and copies of an open store. */
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include <goblin/check.h>
#include <goblin/resize.h>

#include "engine/core/store.h"
#include "lib/fixture.h"

#define KEYS 5000u /* of 2 KiB: more than 8 MiB can hold */

static void ignore(void *arg, const struct goblin_finding *finding)
{
    (void)arg;
    (void)finding;
}

/* The number of findings that are damage, or a fault. */
static int check(struct gb_fixture *fixture, bool repair)
{
    const struct goblin_check_options options = {
        .store = &fixture->options, .repair = repair, .on_finding = ignore};
    struct goblin_check_result result;
    int rc = goblin_check(&options, &result, NULL);
    return rc < 0 ? rc : (int)result.damaged;
}

static void fill(struct gb_fixture *fixture)
{
    uint64_t key[256] = {};
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.memory_bytes = 48 * GB_MIB;
    gb_fixture_open(fixture);
    for (key[0] = 0; key[0] < KEYS; key[0]++) {
        const struct goblin_slice name = {key, sizeof(key)};
        assert_int_equal(goblin_put(fixture->store, name, GOBLIN_LITERAL("v"), NULL, NULL),
                         GOBLIN_OK);
    }
    gb_fixture_close(fixture);
    fixture->options.maintenance = true;
}

static void expect_whole(struct gb_fixture *fixture, uint64_t given, uint64_t taken)
{
    fixture->options.memory_bytes = given;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_stats(fixture).memory_budget_bytes, taken);
    assert_int_equal(gb_fixture_stats(fixture).objects, KEYS);
    gb_fixture_close(fixture);
}

static void expect_refused(struct gb_fixture *fixture)
{
    fixture->options.memory_bytes = 8 * GB_MIB;
    assert_int_equal(gb_fixture_try_open(fixture, NULL), -ENOMEM);
    fixture->store = NULL;
    assert_int_equal(check(fixture, false), -ENOMEM);
}

static void maintenance__defaults_to_the_last_memory_and_never_evicts_with_less(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture);
    expect_refused(fixture);
    expect_whole(fixture, 16 * GB_MIB, 16 * GB_MIB);
    expect_whole(fixture, 0, 48 * GB_MIB);
    fixture->options.maintenance = false;
    expect_whole(fixture, 0, 256 * GB_MIB);
    expect_whole(fixture, 300 * GB_MIB, 300 * GB_MIB);
    expect_whole(fixture, 0, 300 * GB_MIB);
}

static void maintenance__never_evicts_from_a_store_without_the_file(void **state)
{
    struct gb_fixture *fixture = *state;
    char path[400];
    fill(fixture);
    (void)snprintf(path, sizeof(path), "%s/STATE", fixture->dirs[0]);
    assert_int_equal(truncate(path, 100), 0);
    expect_refused(fixture);
    assert_int_equal(unlink(path), 0);
    expect_refused(fixture);
    expect_whole(fixture, 0, 256 * GB_MIB);
}

static void resize__keeps_the_record_and_evicts_nothing(void **state)
{
    struct gb_fixture *fixture = *state;
    const struct goblin_resize_options options = {.store = &fixture->options};
    fill(fixture);
    fixture->options.size_bytes *= 2;
    fixture->options.memory_bytes = 8 * GB_MIB;
    assert_int_equal(goblin_resize(&options, NULL), -ENOMEM);
    fixture->options.memory_bytes = 0;
    assert_int_equal(goblin_resize(&options, NULL), GOBLIN_OK);
    expect_whole(fixture, 0, 48 * GB_MIB);
}

static void copy_store(const char *from, const char *to)
{
    char path[400];
    glob_t names;
    assert_int_equal(mkdir(to, 0700), 0);
    (void)snprintf(path, sizeof(path), "%s/*", from);
    assert_int_equal(glob(path, 0, NULL, &names), 0);
    for (size_t i = 0; i < names.gl_pathc; i++) {
        (void)snprintf(path, sizeof(path), "%s%s", to, strrchr(names.gl_pathv[i], '/'));
        int in = open(names.gl_pathv[i], O_RDONLY);
        int out = open(path, O_WRONLY | O_CREAT, 0600);
        assert_true(sendfile(out, in, NULL, 8 * GB_MIB) >= 0);
        assert_int_equal(close(in) | close(out), 0);
    }
    globfree(&names);
}

static bool warns(struct gb_fixture *fixture)
{
    fixture->log_len = 0;
    gb_fixture_open(fixture);
    bool warned = gb_fixture_logged(fixture, "copied while it was open");
    gb_fixture_close(fixture);
    return warned;
}

static void copy__is_reported_if_the_store_was_open_until_it_is_accepted(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    copy_store(fixture->drive[0], fixture->drive[1]);
    gb_fixture_close(fixture);
    copy_store(fixture->drive[0], fixture->drive[2]);
    fixture->dirs[0] = fixture->drive[2];
    assert_false(warns(fixture));
    assert_int_equal(check(fixture, false), 0);
    fixture->dirs[0] = fixture->drive[1];
    assert_int_equal(check(fixture, false), 1);
    assert_true(warns(fixture));
    assert_int_equal(check(fixture, true), 1);
    assert_int_equal(check(fixture, false), 0);
    assert_false(warns(fixture));
}

/* Its files equal those of a copy of the running store, so only the user can accept it. */
static void copy_of_a_killed_store__has_every_write_and_is_explained(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_STORE;
    assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_OK);
    const struct goblin_slice key = GOBLIN_LITERAL("key");
    assert_int_equal(goblin_put(fixture->store, key, key, NULL, NULL), GOBLIN_OK);
    gb_store_abandon(fixture->store);
    fixture->store = NULL;
    copy_store(fixture->drive[0], fixture->drive[1]);
    fixture->dirs[0] = fixture->drive[1];
    gb_fixture_open(fixture);
    assert_true(gb_fixture_logged(fixture, "a copy that began after a crash is complete"));
    gb_fixture_close(fixture);
    assert_int_equal(check(fixture, true), 1);
    assert_false(warns(fixture));
    gb_fixture_open(fixture);
    assert_int_equal(goblin_stat(fixture->store, key, NULL), GOBLIN_OK);
}

static void crash__is_no_copy_even_after_a_rename(void **state)
{
    struct gb_fixture *fixture = *state;
    assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_OK);
    gb_store_abandon(fixture->store);
    fixture->store = NULL;
    assert_int_equal(rename(fixture->drive[0], fixture->drive[1]), 0);
    fixture->dirs[0] = fixture->drive[1];
    assert_int_equal(check(fixture, false), 0);
    assert_false(warns(fixture));
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(maintenance__defaults_to_the_last_memory_and_never_evicts_with_less),
        ON_FILES(maintenance__never_evicts_from_a_store_without_the_file),
        ON_FILES(resize__keeps_the_record_and_evicts_nothing),
        ON_FILES(copy__is_reported_if_the_store_was_open_until_it_is_accepted),
        ON_FILES(copy_of_a_killed_store__has_every_write_and_is_explained),
        ON_FILES(crash__is_no_copy_even_after_a_rename),
    };
    return gb_fixture_run("state", tests);
}
