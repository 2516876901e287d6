/* Runs of failed reads on real files, beginning at each read of an open or a repair in turn:
 * whether the call fails or not, everything stored is as it was. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <goblin/backup.h>
#include <goblin/check.h>

#include "lib/fixture.h"

#define OBJECTS 6u
#define SIZE    40000u
#define ALWAYS  1000000

/* After `skip` reads of files whose path contains `part`, `count` of them fail. */
static struct {
    const char *_Atomic part; /* NULL: none fails */
    _Atomic long skip;
    _Atomic long count;
    _Atomic long failed;
} drive;

static bool is_in_part(int fd, const char *part)
{
    char link[40];
    char path[600] = "";
    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof(path) - 1) > 0 && strstr(path, part) != NULL;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the C library's */
ssize_t pread(int fd, void *buffer, size_t len, off_t offset)
{
    const char *part = drive.part;
    if (part != NULL && is_in_part(fd, part) && drive.skip-- <= 0 && drive.count-- > 0) {
        drive.failed++;
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, buffer, len, offset);
}

static void fail_reads(const char *part, long skip, long count)
{
    drive.part = NULL;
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
        long count;
    } runs[] = {{"/", 1}, {"/", 3}, {"/", 4}, {"/", ALWAYS}, {".seg", ALWAYS}};
    unsigned failures = 0;
    for (size_t i = 0; i < sizeof(runs) / sizeof(runs[0]); i++) {
        bool hit = true;
        for (long skip = 0; hit; skip++) {
            fail_reads(runs[i].part, skip, runs[i].count);
            int rc = attempt(fixture);
            hit = drive.failed > 0;
            assert_true(rc >= 0 || (runs[i].count > 1 && hit));
            assert_true(rc >= 0 || rc == -EIO || rc == GOBLIN_ESEGMENT);
            failures += rc < 0;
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

#define ON_REAL_FILES(test)                                                                        \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_REAL_FILES(open__changes_nothing_in_a_store),
        ON_REAL_FILES(open__does_not_empty_a_cache),
        ON_REAL_FILES(repair__removes_nothing_from_a_store),
        ON_REAL_FILES(repair__removes_nothing_from_a_cache),
    };
    return cmocka_run_group_tests_name("read_errors", tests, NULL, NULL);
}
