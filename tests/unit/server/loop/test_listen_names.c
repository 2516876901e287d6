/* Listening at a name with many addresses. This program replaces the resolver: the name "N" has the
 * addresses 127.0.0.1 to 127.0.0.N. */
#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "server/loop/listen.h"

#define ADDRESSES_MAX 40

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): glibc's names are reserved */
int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints,
                struct addrinfo **list)
{
    static struct sockaddr_in addresses[ADDRESSES_MAX];
    static struct addrinfo results[ADDRESSES_MAX];
    (void)port;
    (void)hints;
    uint32_t count = (uint32_t)strtoul(name, NULL, 10);
    for (uint32_t i = 0; i < count; i++) {
        addresses[i] = (struct sockaddr_in){.sin_family = AF_INET,
                                            .sin_addr.s_addr = htonl(INADDR_LOOPBACK + i)};
        results[i] = (struct addrinfo){.ai_addr = (struct sockaddr *)&addresses[i],
                                       .ai_addrlen = sizeof(addresses[i]),
                                       .ai_next = i + 1 < count ? &results[i + 1] : NULL};
    }
    *list = results;
    return 0;
}

void freeaddrinfo(struct addrinfo *list)
{
    (void)list;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static const struct gb_listen_options options = {.sockets = 1, .backlog = 16};

static void open__listens_at_every_address_of_a_name(void **state)
{
    (void)state;
    struct gb_listen_place places[GB_LISTEN_PLACES_MAX];
    int count = gb_listen_open(places, "32:0", &options, NULL);
    assert_int_equal(count, 32);
    for (int i = 0; i < count; i++) {
        gb_listen_close(&places[i]);
    }
}

static void open__refuses_a_name_with_too_many_addresses(void **state)
{
    (void)state;
    struct gb_listen_place places[GB_LISTEN_PLACES_MAX];
    struct goblin_error error;
    assert_int_equal(gb_listen_open(places, "33:0", &options, &error), -EINVAL);
    assert_non_null(strstr(error.text, "at most 32 resolved addresses"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(open__listens_at_every_address_of_a_name),
        cmocka_unit_test(open__refuses_a_name_with_too_many_addresses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
