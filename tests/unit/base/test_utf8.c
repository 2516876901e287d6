/* UTF-8 validation at the boundaries of RFC 3629. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/utf8.h"

static void length__accepts_the_first_and_last_character_of_each_size(void **state)
{
    (void)state;
    static const char *const valid[] = {"\x7f",         "\xc2\x80",         "\xdf\xbf",
                                        "\xe0\xa0\x80", "\xed\x9f\xbf",     "\xee\x80\x80",
                                        "\xef\xbf\xbf", "\xf0\x90\x80\x80", "\xf4\x8f\xbf\xbf"};
    for (size_t i = 0; i < sizeof(valid) / sizeof(valid[0]); i++) {
        size_t len = strlen(valid[i]);
        assert_int_equal(gb_utf8_length((const unsigned char *)valid[i], len), len);
        assert_int_equal(gb_utf8_is_valid(valid[i], len - 1), len == 1);
    }
}

static void is_valid__refuses_overlong_forms_surrogates_and_stray_bytes(void **state)
{
    (void)state;
    static const char *const invalid[] = {
        "\x80",  "\xc1\xbf",         "\xe0\x9f\xbf",     "\xed\xa0\x80", "\xed\xbf\xbf",
        "\xc2z", "\xf0\x8f\xbf\xbf", "\xf4\x90\x80\x80", "\xff",         "ok\xe2\x82"};
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        assert_false(gb_utf8_is_valid(invalid[i], strlen(invalid[i])));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(length__accepts_the_first_and_last_character_of_each_size),
        cmocka_unit_test(is_valid__refuses_overlong_forms_surrogates_and_stray_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
