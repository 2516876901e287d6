/* Which listeners other hosts can reach. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/server.h"

static bool is_exposed(const char *address)
{
    struct gb_server_listen listen = {
        .address = address,
        .option = "redis",
        .exposure = {.access = GB_KEYS_FOR_ANYONE, .protection = "--auth-file FILE"}};
    struct goblin_error error;
    return gb_exposure_apply(&listen, 1, &error) == GOBLIN_EOPTION;
}

static void exposure__exempts_only_loopback_and_unix_sockets(void **state)
{
    (void)state;
    assert_false(is_exposed("127.0.0.2:80"));
    assert_false(is_exposed("[::1]:80"));
    assert_false(is_exposed("[::ffff:127.0.0.1]:80"));
    assert_false(is_exposed("/run/goblin.sock"));
    assert_true(is_exposed(":80"));
    assert_true(is_exposed("0.0.0.0:80"));
    assert_true(is_exposed("[::]:80"));
    assert_true(is_exposed("[::12]:80"));
    assert_true(is_exposed("192.0.2.127:80"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exposure__exempts_only_loopback_and_unix_sockets),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
