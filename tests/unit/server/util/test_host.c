/* cgroup limits, read from made-up trees. */
#include <ftw.h>
#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "base/bits.h"
#include "server/util/host.h"

static char root[256];

static int setup(void **state)
{
    (void)state;
    const char *parent = getenv("TMPDIR");
    (void)snprintf(root, sizeof(root), "%s/goblin-host-XXXXXX", parent != NULL ? parent : "/tmp");
    return mkdtemp(root) != NULL ? 0 : -1;
}

static int remove_entry(const char *path, const struct stat *status, int flag, struct FTW *walk)
{
    (void)status;
    (void)flag;
    (void)walk;
    return remove(path);
}

static int teardown(void **state)
{
    (void)state;
    return nftw(root, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
}

static void put(const char *name, const char *text)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", root, name);
    for (char *slash = strchr(path + strlen(root), '/'); slash != NULL;
         slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static void expect_limits(unsigned cpus, uint64_t memory_bytes)
{
    struct gb_host host = {.cpus = 256, .memory_bytes = 64 * GB_GIB};
    gb_host_apply_cgroups(&host, root);
    assert_int_equal(host.cpus, cpus);
    assert_int_equal(host.memory_bytes, memory_bytes);
}

static void host__takes_the_tightest_limit_of_nested_v2_groups(void **state)
{
    (void)state;
    put("proc/self/mountinfo", "30 1 0:26 / /c\\040g rw shared:4 - cgroup2 cgroup2 rw\n");
    put("proc/self/cgroup", "0::/a/b/c\n");
    put("c g/a/b/c/cpu.max", "max 100000\n");
    put("c g/a/b/c/memory.max", "max\n");
    put("c g/other/memory.max", "4096\n");
    expect_limits(256, 64 * GB_GIB);
    put("c g/a/cpu.max", "250000 100000\n");
    put("c g/a/b/cpu.max", "800000 100000\n");
    put("c g/a/b/memory.max", "134217728\n");
    expect_limits(3, 128 * GB_MIB);
    put("c g/memory.high", "67108864\n");
    put("c g/a/b/c/cpu.max", "1000 100000\n");
    expect_limits(1, 64 * GB_MIB);
}

static void host__follows_each_v1_controller_to_its_own_group(void **state)
{
    (void)state;
    put("proc/self/mountinfo", "30 1 0:26 / /cg/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n"
                               "31 1 0:27 / /cg/memory rw - cgroup cgroup rw,memory\n");
    put("proc/self/cgroup", "4:cpuset:/set\n3:cpu,cpuacct:/a/b\n2:memory:/m/n\n0::/\n");
    put("cg/cpu,cpuacct/set/cpu.cfs_quota_us", "1000\n");
    put("cg/cpu,cpuacct/set/cpu.cfs_period_us", "50000\n");
    put("cg/cpu,cpuacct/a/b/cpu.cfs_quota_us", "-1\n");
    put("cg/cpu,cpuacct/a/b/cpu.cfs_period_us", "100000\n");
    put("cg/cpu,cpuacct/a/cpu.cfs_quota_us", "200000\n");
    put("cg/cpu,cpuacct/a/cpu.cfs_period_us", "50000\n");
    put("cg/memory/m/n/memory.limit_in_bytes", "9223372036854771712\n");
    put("cg/memory/m/memory.limit_in_bytes", "67108864\n");
    expect_limits(4, 64 * GB_MIB);
}

static void host__reads_a_container_that_mounts_only_its_subtree(void **state)
{
    (void)state;
    put("proc/self/mountinfo", "31 1 0:27 /docker/1 /cg rw - cgroup cgroup rw,memory\n");
    put("cg/memory.limit_in_bytes", "134217728\n");
    put("cg/inner/memory.limit_in_bytes", "67108864\n");
    put("proc/self/cgroup", "2:memory:/docker/1\n");
    expect_limits(256, 128 * GB_MIB);
    put("proc/self/cgroup", "2:memory:/docker/1/inner\n");
    expect_limits(256, 64 * GB_MIB);
    put("proc/self/cgroup", "2:memory:/\n");
    expect_limits(256, 128 * GB_MIB);
}

static void host__ignores_missing_and_malformed_files(void **state)
{
    (void)state;
    expect_limits(256, 64 * GB_GIB);
    put("proc/self/mountinfo", "\n - \n1 2 - cgroup2\n30 1 0:26 / /cg rw - cgroup2 none rw\n");
    put("proc/self/cgroup", "\n0\n0:\n0::/\n");
    put("cg/cpu.max", "100000\n");
    put("cg/memory.max", "");
    expect_limits(256, 64 * GB_GIB);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(host__takes_the_tightest_limit_of_nested_v2_groups),
        TEST(host__follows_each_v1_controller_to_its_own_group),
        TEST(host__reads_a_container_that_mounts_only_its_subtree),
        TEST(host__ignores_missing_and_malformed_files),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
