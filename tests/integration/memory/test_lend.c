/* Memory that the application borrows from a store. */
#include <errno.h>
#include <unistd.h>

#include "lib/fixture.h"

static void a_loan__takes_bytes_of_values_but_no_objects(void **state)
{
    struct gb_fixture *fixture = *state;
    enum { OBJECTS = 6000, SIZE = 4000 };
    fixture->options.mode = GOBLIN_MODE_CACHE;
    gb_fixture_open(fixture);
    for (unsigned i = 0; i < OBJECTS; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, SIZE, i), GOBLIN_OK);
    }
    uint64_t arena_bytes = gb_fixture_stats(fixture).memory_arena_bytes;
    assert_int_equal(goblin_borrow_memory(fixture->store, fixture->options.memory_bytes), -ENOMEM);
    uint64_t lent = 0;
    while (goblin_borrow_memory(fixture->store, GB_MIB) == GOBLIN_OK) {
        lent += GB_MIB;
    }
    assert_in_range(lent, 4 * GB_MIB, fixture->options.memory_bytes);
    struct goblin_stats stats = gb_fixture_stats(fixture);
    for (unsigned ms = 0; stats.memory_used_bytes > stats.memory_budget_bytes; ms++) {
        assert_true(ms < 60000);
        (void)usleep(1000);
        stats = gb_fixture_stats(fixture);
    }
    assert_true(stats.memory_other_bytes >= lent);
    assert_true(stats.memory_arena_bytes < arena_bytes);
    for (unsigned i = 0; i < OBJECTS; i++) {
        gb_fixture_expect(fixture, i, SIZE, i);
    }
    goblin_return_memory(fixture->store, lent);
    assert_int_equal(goblin_borrow_memory(fixture->store, lent / 2), GOBLIN_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(a_loan__takes_bytes_of_values_but_no_objects),
    };
    return gb_fixture_run("lend", tests);
}
