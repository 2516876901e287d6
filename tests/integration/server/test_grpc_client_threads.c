/* The C client's connections, against the gRPC server over a mock backend. */
#include <errno.h>
#include <string.h>
#include <time.h>

#include "client/client.h"
#include "client/connection.h"
#include "lib/kvmock.h"

#define KEY        GOBLIN_LITERAL("k")
#define PATIENCE_S 60

struct tally {
    unsigned served;
    unsigned refused;
};

static struct goblin_client *start(struct gb_serve *serve, uint64_t network_bytes)
{
    struct goblin_client *client = NULL;
    gb_kvmock_use(serve);
    serve->options.limits.network_bytes = network_bytes;
    gb_serve_start(serve);
    const struct goblin_client_options options = {
        .servers = gb_server_listener(serve->server, 0)->address, .attempt_ms = 10000};
    assert_int_equal(goblin_client_open(&client, &options, NULL), GOBLIN_OK);
    client->next_route_ms = INT64_MAX; /* the mock's route names an address that is not ours */
    return client;
}

static void count(void *arg, const struct goblin_client_event *event)
{
    struct tally *tally = arg;
    tally->served += event->status == GOBLIN_OK;
    tally->refused += event->status == -ENOSPC;
}

static struct goblin_client_watch *watch(struct goblin_client *client, struct tally *tally)
{
    struct goblin_client_watch *made = NULL;
    assert_int_equal(goblin_client_watch(&made, client, &KEY, 1, count, tally), GOBLIN_OK);
    return made;
}

static void await_events(struct goblin_client *client, const struct tally *tally, unsigned wanted)
{
    for (time_t until = time(NULL) + PATIENCE_S; tally->served + tally->refused < wanted;) {
        assert_true(time(NULL) < until);
        (void)goblin_client_poll(client, 100);
    }
}

static void expect_served(struct goblin_client *client)
{
    assert_int_equal(goblin_client_put(client, KEY, KEY, 0, NULL), GOBLIN_OK);
}

static void goaway__leaves_the_watch_and_moves_other_calls(void **state)
{
    /* Its last stream is the highest possible, so it refuses none that has begun. */
    static const unsigned char goaway[17] = {0, 0, 8, GB_H2_GOAWAY, [9] = 0x7f, 0xff, 0xff, 0xff};
    struct goblin_client *client = start(*state, 32 << 20);
    struct tally tally = {0};
    for (unsigned i = 1; i <= 2 * GB_CHANNEL_CONNECTIONS_MAX; i++) {
        struct gb_client_call *call = (struct gb_client_call *)watch(client, &tally);
        await_events(client, &tally, i);
        assert_true(gb_connection_feed(call->attempt.connection, goaway, sizeof(goaway)));
        expect_served(client);
        assert_non_null(call->attempt.connection);
    }
    goblin_client_close(client);
}

static void watches__outnumber_the_streams_of_a_connection(void **state)
{
    enum { COUNT = 2500 };
    static struct goblin_client_watch *watches[COUNT];
    struct gb_serve *serve = *state;
    struct goblin_client *client = start(serve, 16 << 20);
    struct tally tally = {0};
    for (unsigned i = 0; i < COUNT; i++) {
        watches[i] = watch(client, &tally);
    }
    await_events(client, &tally, COUNT);
    assert_int_equal(tally.served, COUNT);
    expect_served(client);
    for (unsigned i = 0; i < COUNT; i++) {
        goblin_client_unwatch(watches[i]);
    }
    expect_served(client);
    gb_await(goblin_client_poll(client, 0) == GOBLIN_OK && gb_serve_gauges(serve).connections == 1);
    goblin_client_close(client);
}

static void watches__are_refused_before_they_fill_the_node(void **state)
{
    enum { COUNT = 4000 };
    struct gb_serve *serve = *state;
    struct goblin_client *client = start(serve, 4 << 20);
    struct tally tally = {0};
    struct goblin_client_watch *first = watch(client, &tally);
    for (unsigned i = 1; i < COUNT; i++) {
        (void)watch(client, &tally);
    }
    await_events(client, &tally, COUNT);
    assert_true(tally.served > 1000 && tally.refused > 1000);
    assert_non_null(strstr(goblin_client_last_error(client), "watches"));
    expect_served(client);

    goblin_client_unwatch(first);
    expect_served(client);
    tally = (struct tally){0};
    (void)watch(client, &tally);
    await_events(client, &tally, 1);
    assert_int_equal(tally.served, 1);
    goblin_client_close(client);
}

static void watches__are_refused_at_the_limit_of_a_client(void **state)
{
    struct goblin_client *client = start(*state, 16 << 20);
    struct goblin_client_watch *last = NULL;
    struct goblin_client_watch *excess = NULL;
    struct tally tally = {0};
    for (unsigned i = 0; i < GB_CLIENT_WATCHES_MAX; i++) {
        last = watch(client, &tally);
    }
    assert_int_equal(goblin_client_watch(&excess, client, &KEY, 1, count, &tally), -ENOSPC);
    assert_non_null(strstr(goblin_client_last_error(client), "watches"));
    goblin_client_unwatch(last);
    (void)watch(client, &tally);
    goblin_client_close(client);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, gb_serve_setup, gb_serve_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(goaway__leaves_the_watch_and_moves_other_calls),
        TEST(watches__outnumber_the_streams_of_a_connection),
        TEST(watches__are_refused_before_they_fill_the_node),
        TEST(watches__are_refused_at_the_limit_of_a_client),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
