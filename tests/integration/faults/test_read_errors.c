/* Runs of failed reads, or of files that are not found, beginning at each step of an open, a repair
 * or a resize in turn: whether the call fails or not, everything stored is as it was. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <goblin/backup.h>
#include <goblin/check.h>
#include <goblin/resize.h>

#include "lib/fixture.h"

#define OBJECTS       6u
#define SIZE          40000u
#define STREAMED_SIZE 400000u
#define ALWAYS        1000000

/* After `skip` reads, or opens, of files whose path contains `part`, `count` of them fail. */
static struct {
    const char *_Atomic part; /* NULL: none fails */
    _Atomic int open_error;   /* 0: reads fail */
    _Atomic long skip;
    _Atomic long count;
    _Atomic long failed;
} drive;

static bool fails_now(void)
{
    if (drive.skip-- > 0) {
        return false;
    }
    bool fails = drive.count-- > 0;
    if (fails) {
        drive.failed++;
    }
    return fails;
}

static bool is_in_part(int fd, const char *part)
{
    char name[40];
    char target[600] = "";
    (void)snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    return readlink(name, target, sizeof(target) - 1) > 0 && strstr(target, part) != NULL;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the C library's */
ssize_t pread(int fd, void *buffer, size_t len, off_t offset)
{
    const char *part = drive.part;
    if (part != NULL && drive.open_error == 0 && is_in_part(fd, part) && fails_now()) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, buffer, len, offset);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the C library's */
int openat(int dir, const char *path, int flags, ...)
{
    const char *part = drive.part;
    if (part != NULL && drive.open_error != 0 && strstr(path, part) != NULL && fails_now()) {
        errno = drive.open_error;
        return -1;
    }
    return (int)syscall(SYS_openat, dir, path, flags, 0640);
}

static void begin_failing(const char *part, int open_error, long skip, long count)
{
    drive.part = NULL;
    drive.open_error = open_error;
    drive.skip = skip;
    drive.count = count;
    drive.failed = 0;
    drive.part = part;
}

/* The mark of an unfinished restore shows that STATE was not overwritten. */
static void fill(struct gb_fixture *fixture, enum goblin_mode mode, bool restoring)
{
    fixture->options.mode = mode;
    fixture->options.size_bytes = 8 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    fixture->options.lanes = 1;
    gb_fixture_open(fixture);
    for (uint64_t i = 0; i < OBJECTS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SIZE, i), GOBLIN_OK);
    }
    assert_true(goblin_mark_restoring(fixture->store, restoring) >= 0);
    gb_fixture_close(fixture);
}

static void expect_unchanged(struct gb_fixture *fixture, bool restoring)
{
    drive.part = NULL;
    fixture->options.read_only = true;
    gb_fixture_open(fixture);
    for (uint64_t i = 0; i < OBJECTS; i++) {
        gb_fixture_expect(fixture, i, SIZE, i);
    }
    struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_int_equal(stats.left_drive + stats.damage_at_open + stats.segments_lost, 0);
    assert_int_equal(stats.restore_unfinished, restoring);
    gb_fixture_close(fixture);
    fixture->options.read_only = false;
}

/* Calls `attempt` for every run of failed reads. Returns how often it failed. */
static unsigned try_all(struct gb_fixture *fixture, int (*attempt)(struct gb_fixture *),
                        bool restoring)
{
    static const struct {
        const char *part;
        int open_error;
        long count;
    } runs[] = {
        {"/", 0, 1},          {"/", 0, 3},         {"/", 0, 4},           {"/", 0, ALWAYS},
        {".seg", 0, ALWAYS},  {".seg", ENOENT, 2}, {".seg", EIO, ALWAYS}, {".seg", ENOENT, ALWAYS},
        {"STATE", ENOENT, 2},
    };
    unsigned failures = 0;
    for (size_t i = 0; i < sizeof(runs) / sizeof(runs[0]); i++) {
        bool hit = true;
        for (long skip = 0; hit; skip++) {
            begin_failing(runs[i].part, runs[i].open_error, skip, runs[i].count);
            int rc = attempt(fixture);
            hit = drive.failed > 0;
            assert_true(rc >= 0 || (runs[i].count > 1 && hit));
            assert_true(rc >= 0 || rc == -EIO || rc == GOBLIN_ESEGMENT ||
                        (runs[i].open_error == ENOENT && (rc == -EAGAIN || rc == -ENOENT)));
            if (rc < 0) {
                failures++;
            }
            expect_unchanged(fixture, restoring);
        }
    }
    return failures;
}

static int open_and_close(struct gb_fixture *fixture)
{
    struct goblin_error error;
    int rc = gb_fixture_try_open(fixture, &error);
    if (rc >= 0) {
        gb_fixture_await_warm(fixture);
        gb_fixture_close(fixture);
    }
    return rc;
}

static void open__changes_nothing_in_a_store(void **state)
{
    fill(*state, GOBLIN_MODE_STORE, true);
    assert_true(try_all(*state, open_and_close, true) > 0);
}

static void open__does_not_empty_a_cache(void **state)
{
    fill(*state, GOBLIN_MODE_CACHE, true);
    assert_true(try_all(*state, open_and_close, true) > 0);
}

static void create__does_not_replace_a_store_that_was_not_found(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture, GOBLIN_MODE_STORE, false);
    fixture->options.create = true;
    for (long skip = 0; skip < 8; skip++) {
        for (long count = 1; count < 4; count++) {
            begin_failing("/", ENOENT, skip, count);
            (void)open_and_close(fixture);
            fixture->options.create = false;
            expect_unchanged(fixture, false);
            fixture->options.create = true;
        }
    }
}

static void refuse_verdict(void *arg, const struct goblin_finding *finding)
{
    (void)arg;
    assert_true(finding->harmless || strstr(finding->what, "could not be read") != NULL);
}

static int repair(struct gb_fixture *fixture)
{
    const struct goblin_check_options options = {
        .store = &fixture->options, .repair = true, .on_finding = refuse_verdict};
    struct goblin_check_result result;
    int rc = goblin_check(&options, &result, NULL);
    assert_int_equal(result.removed, 0);
    return rc;
}

static void repair__removes_nothing_from_a_store(void **state)
{
    fill(*state, GOBLIN_MODE_STORE, false);
    assert_true(try_all(*state, repair, false) > 0);
}

static void repair__removes_nothing_from_a_cache(void **state)
{
    fill(*state, GOBLIN_MODE_CACHE, false);
    assert_true(try_all(*state, repair, false) > 0);
}

static void resize__drops_nothing_from_a_cache(void **state)
{
    struct gb_fixture *fixture = *state;
    fill(fixture, GOBLIN_MODE_CACHE, false);
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_put(fixture, OBJECTS, STREAMED_SIZE, 1), GOBLIN_OK);
    gb_fixture_close(fixture);
    const struct goblin_resize_options resize = {.store = &fixture->options};
    bool hit = true;
    for (long skip = 0; hit; skip++) {
        fixture->options.size_bytes = skip % 2 == 0 ? 12 * GB_MIB : 10 * GB_MIB;
        begin_failing(".seg", 0, skip, 3);
        int rc = goblin_resize(&resize, NULL);
        hit = drive.failed > 0;
        drive.part = NULL;
        assert_true(rc >= 0 || goblin_resize(&resize, NULL) >= 0);
        expect_unchanged(fixture, false);
        gb_fixture_open(fixture);
        gb_fixture_expect(fixture, OBJECTS, STREAMED_SIZE, 1);
        gb_fixture_close(fixture);
    }
}

/* As when its volume is unmounted lazily, and mounted again. */
static void directory_replaced__gets_no_files_and_loses_nothing(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_STORE;
    fixture->options.size_bytes = 32 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    fixture->options.lanes = 1;
    fixture->options.durability = GOBLIN_DURABILITY_SYNCED;
    gb_fixture_open(fixture);
    /* This opens a segment, which takes further puts until the next one needs a new file. */
    assert_int_equal(gb_fixture_put(fixture, 0, 100000, 0), GOBLIN_OK);
    const char *dir = fixture->options.dirs[0];
    char volume[600];
    (void)snprintf(volume, sizeof(volume), "%s.volume", dir);
    assert_int_equal(rename(dir, volume), 0);
    assert_int_equal(mkdir(dir, 0700), 0);
    uint64_t stored = 1;
    while (stored < 200 && gb_fixture_put(fixture, stored, 100000, stored) == GOBLIN_OK) {
        stored++;
    }
    assert_in_range(stored, 2, 199);
    assert_int_equal(rmdir(dir), 0);
    assert_int_equal(rename(volume, dir), 0);
    gb_fixture_reopen(fixture);
    for (uint64_t i = 0; i < stored; i++) {
        gb_fixture_expect(fixture, i, 100000, i);
    }
}

#define ON_REAL_FILES(test)                                                                        \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_REAL_FILES(open__changes_nothing_in_a_store),
        ON_REAL_FILES(open__does_not_empty_a_cache),
        ON_REAL_FILES(create__does_not_replace_a_store_that_was_not_found),
        ON_REAL_FILES(repair__removes_nothing_from_a_store),
        ON_REAL_FILES(repair__removes_nothing_from_a_cache),
        ON_REAL_FILES(resize__drops_nothing_from_a_cache),
        ON_REAL_FILES(directory_replaced__gets_no_files_and_loses_nothing),
    };
    return cmocka_run_group_tests_name("read_errors", tests, NULL, NULL);
}
