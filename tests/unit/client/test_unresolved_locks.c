/* A client's attempts to take locks whose outcome it does not know. */
#include <setjmp.h>
#include <stdarg.h>

#include "client/unresolved_locks.h"

#include <cmocka.h>

static void take__returns_each_of_the_newest_once(void **state)
{
    struct gb_unresolved_locks unresolved = {};
    struct gb_lock_identity identity;
    uint64_t number = 0;
    const struct goblin_slice key = {&number, sizeof(number)};
    (void)state;
    for (number = 0; number <= 1024; number++) {
        gb_unresolved_locks_add(&unresolved, key, &(struct gb_lock_identity){.serial = number});
    }
    number = 0;
    assert_false(gb_unresolved_locks_take(&unresolved, key, &identity));
    for (number = 1; number <= 1024; number += 3) {
        assert_false(
            gb_unresolved_locks_take(&unresolved, (struct goblin_slice){&number, 4}, &identity));
        assert_true(gb_unresolved_locks_take(&unresolved, key, &identity));
        assert_int_equal(identity.serial, number);
        assert_false(gb_unresolved_locks_take(&unresolved, key, &identity));
    }
    gb_unresolved_locks_fini(&unresolved);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(take__returns_each_of_the_newest_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
