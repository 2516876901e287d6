/* Write blocks in shared huge pages: none overlaps another, and the budget knows what is mapped. */
#include <string.h>

#include "base/page_size.h"
#include "engine/core/store.h"
#include "engine/io/iomem.h"
#include "lib/simstore.h"

#define BLOCK_BYTES (384 * GB_KIB) /* five to a slab, and some left over */
#define BLOCKS      12u

static struct goblin *open_with(struct gb_simstore *sim, uint64_t memory_bytes)
{
    sim->options.memory_bytes = memory_bytes;
    sim->options.size_bytes = 256 * GB_MIB;
    sim->options.segment_bytes = 4 * GB_MIB;
    sim->options.write_block_bytes = BLOCK_BYTES;
    gb_simstore_open(sim);
    assert_int_equal(sim->store->budget.write, 0);
    return sim->store;
}

static void blocks__fill_the_slabs_there_may_be_and_then_come_alone(void **state)
{
    if (gb_buffer_page_bytes() != 2 * GB_MIB) {
        skip(); /* the counts below are those of such slabs */
    }
    struct goblin *store = open_with(*state, 2 * gb_buffer_page_bytes() * 24);
    unsigned char *blocks[BLOCKS];
    for (unsigned i = 0; i < BLOCKS; i++) {
        blocks[i] = gb_slabs_take(store);
        memset(blocks[i], (int)i, BLOCK_BYTES);
    }
    assert_int_equal(store->budget.write, 2 * gb_buffer_page_bytes() + 2 * BLOCK_BYTES);
    gb_slabs_give(store, blocks[7]);
    assert_ptr_equal(gb_slabs_take(store), blocks[7]);
    for (unsigned i = 0; i < BLOCKS; i++) {
        assert_int_equal(blocks[i][0], i);
        assert_int_equal(blocks[i][BLOCK_BYTES - 1], i);
        assert_int_equal(store->slabs.count, 2 - i / 5);
        gb_slabs_give(store, blocks[i]);
    }
    assert_int_equal(store->budget.write, 0);
}

static void a_small_budget__has_no_slab(void **state)
{
    struct goblin *store = open_with(*state, 32 * GB_MIB);
    unsigned char *block = gb_slabs_take(store);
    assert_int_equal(store->budget.write, BLOCK_BYTES);
    gb_slabs_give(store, block);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(blocks__fill_the_slabs_there_may_be_and_then_come_alone),
        GB_ON_A_SIMULATED_DISK(a_small_budget__has_no_slab),
    };
    return cmocka_run_group_tests_name("slab", tests, NULL, NULL);
}
