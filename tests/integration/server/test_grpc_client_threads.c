/* The C client's connections, against the gRPC server over a mock backend. */
#include <errno.h>
#include <string.h>
#include <time.h>

#include "client/client.h"
#include "client/connection.h"
#include "lib/kvmock.h"

#define KEY        GOBLIN_LITERAL("k")
#define PATIENCE_S 60

struct counters {
    unsigned served;
    unsigned refused;
};

static struct goblin_client *open_client(struct gb_serve *serve)
{
    struct goblin_client *client = NULL;
    const struct goblin_client_options options = {
        .servers = gb_server_listener(serve->server, 0)->address, .attempt_ms = 10000};
    assert_int_equal(goblin_client_open(&client, &options, NULL), GOBLIN_OK);
    client->next_route_ms = INT64_MAX; /* the mock's route names an address that is not ours */
    return client;
}

static struct goblin_client *start(struct gb_serve *serve, uint64_t network_bytes)
{
    gb_kvmock_use(serve);
    serve->options.limits.network_bytes = network_bytes;
    gb_serve_start(serve);
    return open_client(serve);
}

static void count(void *arg, const struct goblin_client_event *event)
{
    struct counters *counters = arg;
    if (event->status == GOBLIN_OK) {
        counters->served++;
    }
    if (event->status == -ENOSPC) {
        counters->refused++;
    }
}

static struct goblin_client_watch *watch(struct goblin_client *client, struct counters *counters)
{
    struct goblin_client_watch *made = NULL;
    assert_int_equal(goblin_client_watch(&made, client, &KEY, 1, count, counters), GOBLIN_OK);
    return made;
}

static void await_events(struct goblin_client *client, const struct counters *counters,
                         unsigned wanted)
{
    for (time_t until = time(NULL) + PATIENCE_S; counters->served + counters->refused < wanted;) {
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
    struct counters counters = {};
    for (unsigned i = 1; i <= 2 * GB_CHANNEL_CONNECTIONS_MAX; i++) {
        struct gb_client_call *call = (struct gb_client_call *)watch(client, &counters);
        await_events(client, &counters, i);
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
    struct counters counters = {};
    for (unsigned i = 0; i < COUNT; i++) {
        watches[i] = watch(client, &counters);
    }
    await_events(client, &counters, COUNT);
    assert_int_equal(counters.served, COUNT);
    expect_served(client);
    for (unsigned i = 0; i < COUNT; i++) {
        goblin_client_unwatch(watches[i]);
    }
    expect_served(client);
    gb_await(goblin_client_poll(client, 0) == GOBLIN_OK && gb_serve_gauges(serve).connections == 1);
    goblin_client_close(client);
}

static void watch_many(struct goblin_client *client, struct counters *counters, unsigned number)
{
    for (unsigned i = 0; i < number; i++) {
        (void)watch(client, counters);
    }
    await_events(client, counters, number);
}

static void watches__are_refused_before_they_fill_the_node(void **state)
{
    enum { EARLY = 100, COUNT = 4000 };
    struct goblin_client *client = start(*state, 4 << 20);
    struct counters single = {};
    struct counters early = {};
    struct counters burst = {};
    struct goblin_client_watch *first = watch(client, &single);
    watch_many(client, &early, EARLY);
    watch_many(client, &burst, COUNT);
    /* A watch may be ended, and start again, if its connection has outgrown the share. */
    gb_await(goblin_client_poll(client, 0) == GOBLIN_OK &&
             gb_kvmock_watch_count() + single.refused + early.refused + burst.refused ==
                 1 + EARLY + COUNT);
    assert_true(gb_kvmock_watch_count() > 1000 && burst.refused > 1000);
    assert_non_null(strstr(goblin_client_last_error(client), "watches"));
    expect_served(client);
    assert_int_equal(early.served + early.refused, EARLY);

    goblin_client_unwatch(first);
    expect_served(client);
    single = (struct counters){};
    watch_many(client, &single, 1);
    assert_int_equal(single.served, 1);
    goblin_client_close(client);
}

/* A call ends while the answers to many pings wait in its connection's memory. */
static void watches__outlast_queued_frames_in_a_full_share(void **state)
{
    enum { EARLY = 20, PINGS = 300 };
    struct gb_serve *serve = *state;
    struct goblin_client *client = start(serve, 4 << 20);
    struct goblin_client *other = open_client(serve);
    struct counters early = {};
    struct counters filling = {};
    watch_many(client, &early, EARLY);
    struct goblin_client_watch *last = watch(client, &early);
    await_events(client, &early, EARLY + 1);
    for (unsigned i = 1; filling.refused == 0; i++) {
        (void)watch(other, &filling);
        await_events(other, &filling, i);
    }
    nghttp2_session *h2 = ((struct gb_client_call *)last)->attempt.connection->h2;
    for (unsigned i = 0; i < PINGS; i++) {
        assert_int_equal(nghttp2_submit_ping(h2, NGHTTP2_FLAG_NONE, NULL), 0);
    }
    goblin_client_unwatch(last);
    (void)goblin_client_poll(client, 0);
    expect_served(client);
    assert_int_equal(gb_kvmock_watch_count(), EARLY + filling.served);
    assert_int_equal(early.served, EARLY + 1);
    goblin_client_close(other);
    goblin_client_close(client);
}

static void watches__are_refused_at_the_limit_of_a_client(void **state)
{
    struct goblin_client *client = start(*state, 16 << 20);
    struct goblin_client_watch *last = NULL;
    struct goblin_client_watch *excess = NULL;
    struct counters counters = {};
    for (unsigned i = 0; i < GB_CLIENT_WATCHES_MAX; i++) {
        last = watch(client, &counters);
    }
    assert_int_equal(goblin_client_watch(&excess, client, &KEY, 1, count, &counters), -ENOSPC);
    assert_non_null(strstr(goblin_client_last_error(client), "watches"));
    goblin_client_unwatch(last);
    (void)watch(client, &counters);
    goblin_client_close(client);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, gb_serve_setup, gb_serve_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(goaway__leaves_the_watch_and_moves_other_calls),
        TEST(watches__outnumber_the_streams_of_a_connection),
        TEST(watches__are_refused_before_they_fill_the_node),
        TEST(watches__outlast_queued_frames_in_a_full_share),
        TEST(watches__are_refused_at_the_limit_of_a_client),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
