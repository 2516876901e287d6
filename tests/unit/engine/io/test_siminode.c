/*
 * Tests that a file of the simulated disk (sim/disk/siminode.h) syncs in linear time.
 *
 * During a simulated outage, failed syncs leave very many writes pending that may or may not have
 * reached the disk. A later write to the same bytes supersedes them once it is synced. The test
 * leaves half a million such writes, overwrites two of their three bytes, and checks that one sync
 * updates them all.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "sim/disk/siminode.h"

/* So many that comparing the writes in pairs would exceed the test's time limit. */
#define WRITES UINT64_C(500000)

static void sync__supersedes_many_doomed_writes_in_linear_time(void **state)
{
    (void)state;
    struct sim_inode *all = NULL;
    struct sim_inode *inode = sim_inode_create(&all, false);
    for (uint64_t i = 0; i < WRITES; i++) {
        sim_inode_write(inode, "111", 3, SIM_PAGE - 1, i);
    }
    assert_int_equal(sim_inode_doom(inode), WRITES);
    for (uint64_t i = 0; i < WRITES; i++) {
        sim_inode_write(inode, "22", 2, SIM_PAGE - 1, WRITES + i);
    }
    sim_inode_sync(inode, UINT64_MAX);
    uint64_t count = 0;
    for (const struct sim_change *old = inode->pending; old != NULL; old = old->next, count++) {
        assert_memory_equal(old->data, "221", 3);
    }
    assert_int_equal(count, WRITES);
    sim_inode_release(inode);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sync__supersedes_many_doomed_writes_in_linear_time),
    };
    return cmocka_run_group_tests_name("siminode", tests, NULL, NULL);
}
