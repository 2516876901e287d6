/* What writers may append while the cleaner makes room for them. */
#include "engine/log/throttle.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* A store without lanes has one segment in reserve. */
enum { SEGMENT_BYTES = 1000, NONE_FREE = 1, HALF_FREE = 3, TARGET = 5 };

static struct goblin store;

static int set_up(void **state)
{
    (void)state;
    store = (struct goblin){
        .options.mode = GOBLIN_MODE_STORE,
        .segments.segment_bytes = SEGMENT_BYTES,
        .cleaner.running = true,
    };
    return 0;
}

static void spend_all(uint64_t bytes)
{
    assert_false(gb_throttle_would_wait(&store, bytes));
    gb_throttle_spend(&store, bytes);
    assert_true(gb_throttle_would_wait(&store, 1));
}

static void writers__have_an_advance_and_then_what_is_won(void **state)
{
    (void)state;
    gb_throttle_begin(&store, HALF_FREE, TARGET);
    spend_all(SEGMENT_BYTES);
    gb_throttle_earn(&store, 100);
    spend_all(100);
    gb_throttle_end(&store);
    assert_false(gb_throttle_would_wait(&store, SEGMENT_BYTES));
}

static void writers__at_their_last_segment_go_on_with_a_share(void **state)
{
    (void)state;
    gb_throttle_begin(&store, HALF_FREE, TARGET);
    spend_all(SEGMENT_BYTES);
    gb_throttle_begin(&store, NONE_FREE, TARGET);
    gb_throttle_earn(&store, 100);
    spend_all(33);
    gb_throttle_begin(&store, HALF_FREE, TARGET); /* no second advance */
    spend_all(0);
}

static void writers__of_a_cache_have_all_that_is_won(void **state)
{
    (void)state;
    store.options.mode = GOBLIN_MODE_CACHE;
    gb_throttle_begin(&store, NONE_FREE, TARGET);
    gb_throttle_earn(&store, 100);
    spend_all(100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(writers__have_an_advance_and_then_what_is_won, set_up),
        cmocka_unit_test_setup(writers__at_their_last_segment_go_on_with_a_share, set_up),
        cmocka_unit_test_setup(writers__of_a_cache_have_all_that_is_won, set_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
