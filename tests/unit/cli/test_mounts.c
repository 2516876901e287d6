/*
 * Tests gb_mounts_check, which refuses a store's directory if fstab puts it on a drive that is not
 * mounted. Each case writes its own fstab in a temporary directory. The plain directory `ssd`
 * stands for a mount point without its drive, and /proc for a drive that is mounted.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include <goblin/goblin.h>

#include "cli/util/mounts.h"

static char work[] = "/tmp/goblin-serve-dir-XXXXXX";

static int setup(void **state)
{
    (void)state;
    return mkdtemp(work) == NULL || chdir(work) != 0 || mkdir("ssd", 0700) != 0 ||
           symlink("ssd", "link") != 0;
}

static int teardown(void **state)
{
    (void)state;
    return unlink("fstab") != 0 || unlink("link") != 0 || rmdir("ssd") != 0 || rmdir(work) != 0;
}

/* Writes `lines` as the fstab, with each @ replaced by the working directory, and returns the
 * result of checking `dir` against it. */
static int check(const char *dir, const char *lines)
{
    struct goblin_error error = {};
    FILE *file = fopen("fstab", "w");
    assert_non_null(file);
    for (; *lines != '\0'; lines++) {
        assert_true((*lines == '@' ? fputs(work, file) : fputc(*lines, file)) >= 0);
    }
    assert_int_equal(fclose(file), 0);
    const int result = gb_mounts_check(dir, "fstab", &error);
    assert_true(result == GOBLIN_OK || strstr(error.text, "is not mounted") != NULL);
    return result;
}

static void check_mounted__refuses_a_directory_on_a_missing_drive(void **state)
{
    (void)state;
    assert_int_equal(check("ssd", "/dev/b @/ssd ext4 nofail 0 0\n"), -ENODEV);
    assert_int_equal(check("ssd/new/store", "/dev/a / ext4 rw\n/dev/b @/ssd/ xfs rw\n"), -ENODEV);
    assert_int_equal(check("link/store", "/dev/b @/ssd ext4 rw\n"), -ENODEV);
    assert_int_equal(check("ssd/store", "/dev/b @/link ext4 rw\n"), -ENODEV);
    assert_int_equal(check("absent/store", "/dev/b @/absent ext4 rw\n"), -ENODEV);
    assert_int_equal(check("/absent/store", "/dev/b /absent ext4 rw\n"), -ENODEV);
    assert_int_equal(check("ssd/store", "/proc @/ssd none bind\n"), -ENODEV);
    assert_int_equal(check("ssd/store", "@/absent @/ssd none rbind\n"), -ENODEV);
}

static void check_mounted__accepts_any_other(void **state)
{
    (void)state;
    assert_int_equal(check("/proc/store", "proc /proc proc rw\n"), GOBLIN_OK);
    assert_int_equal(check("ssd2/store", "/dev/b @/ssd ext4 rw\n"), GOBLIN_OK);
    assert_int_equal(check("none", "/dev/a / ext4 rw\n/dev/c none swap sw\n"), GOBLIN_OK);
    assert_int_equal(check("ssd", "#/dev/b @/ssd ext4 rw\n"), GOBLIN_OK);
    assert_int_equal(check("ssd/store", "@/link @/ssd none bind\n"), GOBLIN_OK);
    assert_int_equal(gb_mounts_check("ssd", "no-fstab", NULL), GOBLIN_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(check_mounted__refuses_a_directory_on_a_missing_drive),
        cmocka_unit_test(check_mounted__accepts_any_other),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
