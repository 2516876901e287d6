/* Reserving loopback ports. */
#include "base/port.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void reserve__keeps_a_port_for_a_server_that_reuses_addresses(void **state)
{
    (void)state;
    int port = gb_port_reserve(0);
    assert_in_range(port, 1, UINT16_MAX);
    assert_int_equal(gb_port_reserve((uint16_t)port), -EADDRINUSE);

    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons((uint16_t)port),
                                        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int on = 1;
    int server = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)), 0);
    assert_int_equal(bind(server, (const struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(listen(server, 1), 0);
    assert_int_equal(close(server), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reserve__keeps_a_port_for_a_server_that_reuses_addresses),
    };
    return cmocka_run_group_tests_name("port", tests, NULL, NULL);
}
