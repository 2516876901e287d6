/* The error formatter. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/explain.h"

static void explain_wrap__prefixes_outside_in(void **state)
{
    (void)state;
    struct goblin_error error = {};
    gb_explain_wrap(&error, "drive %d", 2);
    assert_string_equal(error.text, "drive 2");
    gb_explain_wrap(&error, "open %s", "store");
    assert_string_equal(error.text, "open store: drive 2");
}

static void explain_set__truncates_and_may_quote_the_old_message(void **state)
{
    (void)state;
    struct goblin_error error;
    gb_explain_set(&error, "%0600d", 0);
    gb_explain_set(&error, "a%s", error.text);
    assert_int_equal(strlen(error.text), sizeof(error.text) - 1);
    assert_memory_equal(error.text, "a00", 3);
}

static void explain_fail__returns_the_code_without_a_message_buffer(void **state)
{
    (void)state;
    assert_int_equal(gb_explain_fail(NULL, -EIO, "lost"), -EIO);
    assert_int_equal(gb_explain_option(NULL, "lost"), GOBLIN_EOPTION);
    gb_explain_wrap(NULL, "lost");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(explain_wrap__prefixes_outside_in),
        cmocka_unit_test(explain_set__truncates_and_may_quote_the_old_message),
        cmocka_unit_test(explain_fail__returns_the_code_without_a_message_buffer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
