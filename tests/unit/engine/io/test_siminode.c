/* A simulated file keeps up with the many writes that an outage leaves pending. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "sim/disk/siminode.h"

#define WRITES UINT64_C(500000) /* comparing them in pairs would take longer than a test may */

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
