/* A client's open claims to locks. */
#include <setjmp.h>
#include <stdarg.h>

#include "client/claims.h"

#include <cmocka.h>

static void claims_take__returns_each_of_the_newest_once(void **state)
{
    struct gb_claims claims = {0};
    struct gb_claim_identity identity;
    uint64_t number = 0;
    const struct goblin_slice key = {&number, sizeof(number)};
    (void)state;
    for (number = 0; number <= 1024; number++) {
        gb_claims_add(&claims, key, &(struct gb_claim_identity){.serial = number});
    }
    number = 0;
    assert_false(gb_claims_take(&claims, key, &identity));
    for (number = 1; number <= 1024; number += 3) {
        assert_false(gb_claims_take(&claims, (struct goblin_slice){&number, 4}, &identity));
        assert_true(gb_claims_take(&claims, key, &identity));
        assert_int_equal(identity.serial, number);
        assert_false(gb_claims_take(&claims, key, &identity));
    }
    gb_claims_fini(&claims);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(claims_take__returns_each_of_the_newest_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
