/* Splitting HOST:PORT. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/address.h"

static void split__finds_host_and_port(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *host;
        const char *port;
        bool bare_ipv6;
    } cases[] = {
        {"db:80", "db", "80", false},  {"[::1]:80", "::1", "80", false},
        {"::1:80", "::1", "80", true}, {":80", "", "80", false},
        {"[]:", "", "", false},        {"[:80", "[", "80", false},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct gb_address parts = {.host = ""};
        assert_true(gb_address_split(&parts, cases[i].text, strlen(cases[i].text)));
        assert_int_equal(parts.host_len, strlen(cases[i].host));
        assert_memory_equal(parts.host, cases[i].host, strlen(cases[i].host));
        assert_string_equal(parts.port, cases[i].port);
        assert_int_equal(gb_address_is_bare_ipv6(&parts), cases[i].bare_ipv6);
    }
}

static void split__needs_a_colon_within_the_length(void **state)
{
    (void)state;
    struct gb_address parts;
    assert_false(gb_address_split(&parts, "db:80", 2));
    assert_false(gb_address_split(&parts, "", 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(split__finds_host_and_port),
        cmocka_unit_test(split__needs_a_colon_within_the_length),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
