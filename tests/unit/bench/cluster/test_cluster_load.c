/* The cluster benchmark's load generator, on a system that accepts every request. */
#include "bench/cluster/cluster.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { CLIENTS = 3 };

struct connection {
    struct gb_cbench_request *pending[CLIENTS];
    size_t count;
};

static int submit(void *arg, struct gb_cbench_request *request)
{
    struct connection *connection = arg;
    assert_true(connection->count < CLIENTS);
    connection->pending[connection->count++] = request;
    return 0;
}

static void complete_one(void *arg, int timeout_ms)
{
    (void)timeout_ms;
    struct connection *connection = arg;
    struct gb_cbench_request *request = connection->pending[--connection->count];
    request->done(request, GOBLIN_OK, 0, "");
}

/* As when a stall at the start outlasts the whole run. */
static void load__sends_one_request_for_each_client_if_no_time_is_left(void **state)
{
    (void)state;
    static struct gb_cbench_group groups[2] = {
        {.verb = GB_CBENCH_PUT, .clients = CLIENTS, .keys = 10}};
    const struct gb_cbench_system system = {.submit = submit, .poll = complete_one};
    struct connection connection = {.count = 0};
    void *handle = &connection;
    struct goblin_error error;
    assert_true(gb_cbench_load(&system, &handle, groups, 0, &error) >= 0);
    assert_int_equal(groups[0].latency_ns.count, CLIENTS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(load__sends_one_request_for_each_client_if_no_time_is_left),
    };
    return cmocka_run_group_tests_name("cluster_load", tests, NULL, NULL);
}
