/* What the host process does around an open store: chdir, fork, other users, fewer rights. */
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <goblin/batch.h>
#include <goblin/check.h>
#include <goblin/scan.h>

#include "engine/core/store.h"
#include "lib/fixture.h"

#define NOBODY  65534
#define OBJECTS 40u
#define SIZE    100000u

static void put_all(struct gb_fixture *fixture)
{
    for (uint64_t i = 0; i < OBJECTS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SIZE, i), GOBLIN_OK);
    }
}

static void expect_all(struct gb_fixture *fixture)
{
    for (uint64_t i = 0; i < OBJECTS; i++) {
        gb_fixture_expect(fixture, i, SIZE, i);
    }
}

static void store__outlives_a_change_of_directory(void **state)
{
    struct gb_fixture *fixture = *state;
    int home = open(".", O_PATH | O_CLOEXEC);
    assert_int_equal(chdir(fixture->root), 0);
    fixture->dirs[0] = "drive0";
    gb_fixture_open(fixture);
    assert_int_equal(chdir("drive0"), 0);
    put_all(fixture);
    gb_fixture_close(fixture);
    assert_int_equal(access("CHECKPOINT", F_OK), 0);
    assert_int_equal(fchdir(home), 0);
    assert_int_equal(close(home), 0);
    fixture->dirs[0] = fixture->drive[0];
    gb_fixture_open(fixture);
    expect_all(fixture);
}

/* ---- fork ---------------------------------------------------------------------------------- */

static bool refuses_everything(struct gb_fixture *fixture, struct goblin_writer *writer)
{
    struct goblin *store = fixture->store;
    const struct goblin_slice key = GOBLIN_LITERAL("key");
    struct goblin_change change = {.key = key};
    struct goblin_buffer value = {};
    struct goblin_request request = {.key = key};
    struct goblin_reader *reader = NULL;
    struct goblin_info info;
    uint64_t cursor = 0;
    int result = 0;
    goblin_writer_abort(writer);
    goblin_reader_destroy(fixture->reader);
    const int answers[] = {
        goblin_put(store, key, key, NULL, NULL),
        goblin_delete(store, key, NULL),
        goblin_touch(store, key, 0, GOBLIN_DURABILITY_NONE),
        goblin_batch_commit(store, &change, 1, GOBLIN_DURABILITY_NONE, NULL),
        goblin_writer_write(writer, "x", 1),
        goblin_writer_commit(writer, NULL),
        goblin_stat(store, key, &info),
        goblin_load(fixture->reader, key, &value, NULL, NULL),
        goblin_submit(fixture->reader, &request),
        goblin_get_many(fixture->reader, &request, 1, &result),
        goblin_poll(fixture->reader, 0),
        goblin_reader_create(&reader, store, NULL),
        goblin_iterate(store, &cursor, 0, NULL, NULL),
        goblin_scan(store, NULL, NULL, NULL),
        goblin_scan_values(fixture->reader, NULL, 0, NULL, NULL),
        goblin_sync(store),
        goblin_checkpoint(store),
        goblin_clear(store),
        goblin_close(store),
    };
    bool all = true;
    for (size_t i = 0; i < sizeof(answers) / sizeof(answers[0]); i++) {
        if (answers[i] != GOBLIN_EFORKED) {
            all = false;
        }
    }
    return all;
}

static void child__gets_errors_and_leaves_the_parent_alone(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_writer *writer = NULL;
    gb_fixture_open(fixture);
    put_all(fixture);
    assert_int_equal(
        goblin_writer_begin(&writer, fixture->store, GOBLIN_LITERAL("stream"), 0, NULL), GOBLIN_OK);
    pid_t child = fork();
    if (child == 0) {
        _exit(refuses_everything(fixture, writer) ? 0 : 1);
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
    struct goblin *second = NULL;
    assert_int_equal(goblin_open(&second, &fixture->options, NULL), -EBUSY);
    gb_fixture_reopen(fixture);
    expect_all(fixture);
}

/* Forks a child that lives until `leash` is closed by all others. */
static bool fork_idler(const int leash[2])
{
    pid_t child = fork();
    if (child == 0) {
        char byte = 0;
        (void)close(leash[1]);
        _exit(read(leash[0], &byte, 1) == 0 ? 0 : 1);
    }
    return child > 0;
}

static void idle_child__does_not_keep_the_lock_of_a_killed_parent(void **state)
{
    struct gb_fixture *fixture = *state;
    int leash[2];
    assert_int_equal(pipe(leash), 0);
    pid_t parent = fork();
    if (parent == 0) {
        _exit(gb_fixture_try_open(fixture, NULL) == GOBLIN_OK && fork_idler(leash) ? 0 : 1);
    }
    int status = -1;
    assert_int_equal(waitpid(parent, &status, 0), parent);
    assert_int_equal(status, 0);
    int rc = -EBUSY;
    for (unsigned i = 0; rc == -EBUSY && i < 20; i++) { /* the kernel ends rings at its leisure */
        rc = gb_fixture_try_open(fixture, NULL);
    }
    assert_int_equal(close(leash[0]) | close(leash[1]), 0);
    assert_int_equal(rc, GOBLIN_OK);
}

/* ---- owners and rights --------------------------------------------------------------------- */

static glob_t list_files(const struct gb_fixture *fixture)
{
    char pattern[400];
    glob_t names;
    (void)snprintf(pattern, sizeof(pattern), "%s/*", fixture->dirs[0]);
    assert_int_equal(glob(pattern, 0, NULL, &names), 0);
    return names;
}

/* Without root, the owner is the test's own user and only the mode differs. */
static void new_files__take_the_owner_and_mode_of_the_store(void **state)
{
    struct gb_fixture *fixture = *state;
    uid_t user = geteuid() == 0 ? NOBODY : geteuid();
    gid_t group = geteuid() == 0 ? NOBODY : getegid();
    gb_fixture_open(fixture);
    gb_fixture_close(fixture);
    glob_t names = list_files(fixture);
    for (size_t i = 0; i < names.gl_pathc; i++) {
        assert_int_equal(chown(names.gl_pathv[i], user, group) | chmod(names.gl_pathv[i], 0660), 0);
    }
    size_t before = names.gl_pathc;
    globfree(&names);
    fixture->options.preallocate = true;
    gb_fixture_open(fixture);
    gb_fixture_close(fixture);
    names = list_files(fixture);
    assert_true(names.gl_pathc > before);
    for (size_t i = 0; i < names.gl_pathc; i++) {
        struct stat status;
        assert_int_equal(stat(names.gl_pathv[i], &status), 0);
        assert_int_equal(status.st_uid, user);
        assert_int_equal(status.st_gid, group);
        assert_int_equal(status.st_mode & ACCESSPERMS, 0660);
    }
    globfree(&names);
}

static void ignore(void *arg, const struct goblin_finding *finding)
{
    (void)arg;
    (void)finding;
}

/* On the io_uring path, opening fails unless the probe passes. */
static void reading__needs_no_write_permission(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    put_all(fixture);
    gb_fixture_close(fixture);
    glob_t names = list_files(fixture);
    for (size_t i = 0; i < names.gl_pathc; i++) {
        assert_int_equal(chmod(names.gl_pathv[i], 0444), 0);
    }
    globfree(&names);
    assert_int_equal(chmod(fixture->root, 0755) | chmod(fixture->dirs[0], 0555), 0);
    uid_t user = geteuid();
    bool other = user == 0 && seteuid(NOBODY) == 0;
    int refused = gb_fixture_try_open(fixture, NULL);
    const struct goblin_check_options options = {.store = &fixture->options, .on_finding = ignore};
    struct goblin_check_result result;
    int checked = goblin_check(&options, &result, NULL);
    fixture->options.read_only = true;
    int opened = gb_fixture_try_open(fixture, NULL);
    assert_int_equal((other ? seteuid(user) : 0) | chmod(fixture->dirs[0], 0755), 0);
    assert_int_equal(refused, -EACCES);
    assert_int_equal(checked, GOBLIN_OK);
    assert_int_equal(result.objects, OBJECTS);
    assert_int_equal(result.damaged + result.harmless, 0);
    assert_int_equal(opened, GOBLIN_OK);
    assert_int_equal(goblin_reader_create(&fixture->reader, fixture->store, NULL), GOBLIN_OK);
    expect_all(fixture);
    assert_false(gb_fixture_logged(fixture, "io_uring"));
}

static void hash__differs_with_each_open_and_lanes_do_not(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    uint64_t hash = gb_index_hash(fixture->store->index, "key", 3);
    gb_fixture_reopen(fixture);
    assert_int_not_equal(gb_index_hash(fixture->store->index, "key", 3), hash);
    /* XXH3 of no bytes is 0x2d06800538d394c2. */
    assert_int_equal(gb_record_lane("", 0, 13), 0x80 % 13);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(store__outlives_a_change_of_directory),
        GB_ON_BOTH_PATHS(child__gets_errors_and_leaves_the_parent_alone),
        GB_ON_BOTH_PATHS(idle_child__does_not_keep_the_lock_of_a_killed_parent),
        GB_ON_BOTH_PATHS(new_files__take_the_owner_and_mode_of_the_store),
        GB_ON_BOTH_PATHS(reading__needs_no_write_permission),
        GB_ON_BOTH_PATHS(hash__differs_with_each_open_and_lanes_do_not),
    };
    return gb_fixture_run("host", tests);
}
