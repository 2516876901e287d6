/*
 * Tests gb_tempfile_remove_leftovers. FUSE and NFS give a hidden name to a file that is removed
 * while it is open, and a crash leaves that file behind. The function must remove exactly those
 * names, and keep a user's files with similar ones.
 */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/tempfile.h"

/* Creates a file of this name in a new directory, and returns whether the function removes it. */
static bool is_removed(const char *name)
{
    char dir[] = "/tmp/goblin-tempfile-XXXXXX";
    char path[128];
    assert_non_null(mkdtemp(dir));
    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    assert_int_equal(close(open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600)), 0);
    gb_tempfile_remove_leftovers(dir);
    const bool removed = unlink(path) != 0;
    assert_int_equal(rmdir(dir), 0);
    return removed;
}

static void remove_leftovers__removes_generated_names(void **state)
{
    (void)state;
    assert_true(is_removed(".nfs0123456789abcdef00000001"));
    assert_true(is_removed(".fuse_hidden0123456789abcdef"));
}

static void remove_leftovers__keeps_similar_names(void **state)
{
    (void)state;
    assert_false(is_removed(".nfs"));
    assert_false(is_removed(".nfsrc"));
    assert_false(is_removed(".nfs0123456789abcdef"));
    assert_false(is_removed(".nfs0123456789abcdef000000012"));
    assert_false(is_removed(".nfs0123456789abcdef0000000g"));
    assert_false(is_removed(".nfs0123456789abcdef00000001.txt"));
    assert_false(is_removed(".fuse_hidden"));
    assert_false(is_removed(".fuse_hidden0123456789abcde"));
    assert_false(is_removed(".fuse_hidden0123456789abcdef00000001"));
    assert_false(is_removed("_nfs0123456789abcdef00000001"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(remove_leftovers__removes_generated_names),
        cmocka_unit_test(remove_leftovers__keeps_similar_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
