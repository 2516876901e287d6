/* The gRPC transport, frame by frame on the test clock: deadlines, floods, memory, draining. */
#include <string.h>
#include <unistd.h>

#include "base/bits.h"
#include "lib/kvmock.h"

#define GET   "/goblin.proto.KVStore/Get"
#define PUT   "/goblin.proto.KVStore/Put"
#define WATCH "/goblin.proto.KVStore/Watch"

enum { WINDOW_UPDATE = 8, PING = 6, CANCEL = 8 };

/* Messages with their prefix, for the key "k". */
static const unsigned char get_k[] = {0, 0, 0, 0, 5, 0x12, 3, 0x0a, 1, 'k'};
static const unsigned char watch_k[] = {0, 0, 0, 0, 7, 0x12, 5, 0x0a, 3, 0x0a, 1, 'k'};

static int start(struct gb_serve *serve)
{
    gb_kvmock_use(serve);
    gb_serve_start(serve);
    int fd = gb_client_open(serve);
    assert_true(gb_h2_greet(fd));
    return fd;
}

static void send_data(int fd, uint32_t stream, const unsigned char *data, size_t len, uint8_t flags)
{
    assert_true(gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_DATA, flags, stream, len, data}));
}

static bool send_reset(int fd, uint32_t stream)
{
    static const unsigned char code[] = {0, 0, 0, CANCEL};
    return gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_RESET, 0, stream, sizeof(code), code});
}

static struct gb_h2_frame expect(int fd, uint8_t type, uint32_t stream)
{
    struct gb_h2_frame frame;
    do {
        assert_true(gb_h2_receive(fd, &frame));
    } while (frame.type != type || frame.stream != stream);
    return frame;
}

/* Returns when the server has read all that was sent. */
static void ping(int fd)
{
    static const unsigned char payload[8];
    assert_true(gb_h2_send(fd, &(struct gb_h2_frame){PING, 0, 0, sizeof(payload), payload}));
    (void)expect(fd, PING, 0);
}

static void expect_served(int fd, uint32_t stream)
{
    assert_true(gb_h2_begin_call(fd, stream, GET));
    send_data(fd, stream, get_k, sizeof(get_k), GB_H2_END_STREAM);
    struct gb_h2_frame frame = expect(fd, GB_H2_DATA, stream);
    assert_int_equal(frame.payload[frame.len - 1], 'k');
}

static void start_watch(int fd, uint32_t stream)
{
    assert_true(gb_h2_begin_call(fd, stream, WATCH));
    send_data(fd, stream, watch_k, sizeof(watch_k), 0);
    (void)expect(fd, GB_H2_DATA, stream);
}

static void expect_memory_returned(struct gb_serve *serve, int fd)
{
    (void)close(fd);
    gb_await(gb_serve_gauges(serve).connections == 0 &&
             gb_serve_gauges(serve).network_bytes == gb_serve_pooled_bytes(serve));
}

static void watch__sends_heartbeats_and_is_not_idle(void **state)
{
    struct gb_serve *serve = *state;
    serve->options.limits.idle_ms = 40000;
    int fd = start(serve);
    start_watch(fd, 1);
    for (int i = 0; i < 3; i++) {
        ping(fd);
        gb_serve_advance(serve, i == 0 ? 30100 : 50000);
        struct gb_h2_frame frame = expect(fd, GB_H2_DATA, 1);
        assert_memory_equal(frame.payload + frame.len - 2, "\x20\x05", 2); /* eventType HEARTBEAT */
    }
    expect_memory_returned(serve, fd);
}

static void call__ends_when_its_request_does_not_arrive(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    assert_true(gb_h2_begin_call(fd, 1, GET));
    send_data(fd, 1, get_k, sizeof(get_k) - 1, 0);
    ping(fd);
    gb_serve_advance(serve, 60100);
    assert_true((expect(fd, GB_H2_HEADERS, 1).flags & GB_H2_END_STREAM) != 0);
    (void)expect(fd, GB_H2_RESET, 1);
    expect_served(fd, 3);
    expect_memory_returned(serve, fd);
}

static void call__is_reset_when_its_response_is_not_taken(void **state)
{
    static const unsigned char no_window[] = {0, 4, 0, 0, 0, 0};
    struct gb_serve *serve = *state;
    int fd = start(serve);
    assert_true(gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_SETTINGS, 0, 0, 6, no_window}));
    assert_true(gb_h2_begin_call(fd, 1, GET));
    send_data(fd, 1, get_k, sizeof(get_k), GB_H2_END_STREAM);
    (void)expect(fd, GB_H2_HEADERS, 1);
    gb_serve_advance(serve, 60100);
    assert_int_equal(expect(fd, GB_H2_RESET, 1).payload[3], CANCEL);
    expect_memory_returned(serve, fd);
}

static void long_request__waits_for_memory_while_short_ones_pass(void **state)
{
    static const unsigned char four_mib[] = {0, 0, 0x40, 0, 0};
    struct gb_serve *serve = *state;
    int fd = start(serve); /* with a budget of 8 MiB */
    for (uint32_t stream = 1; stream <= 3; stream += 2) {
        assert_true(gb_h2_begin_call(fd, stream, PUT));
        send_data(fd, stream, four_mib, sizeof(four_mib), 0);
    }
    (void)expect(fd, WINDOW_UPDATE, 1);
    expect_served(fd, 5);
    assert_int_equal(gb_serve_counter(serve, GB_METRICS_waits_bytes), 1);
    assert_true(send_reset(fd, 1));
    (void)expect(fd, WINDOW_UPDATE, 3);
    expect_memory_returned(serve, fd);
}

static void session__ends_a_flood_of_resets(void **state)
{
    struct gb_serve *serve = *state;
    struct gb_h2_frame frame;
    int fd = start(serve);
    for (uint32_t i = 0; i < 3000 && gb_h2_begin_call(fd, 2 * i + 1, GET); i++) {
        (void)gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_DATA, GB_H2_END_STREAM, 2 * i + 1,
                                                   sizeof(get_k), get_k});
        (void)send_reset(fd, 2 * i + 1);
    }
    gb_await(gb_serve_gauges(serve).connections == 0 ||
             (gb_h2_receive(fd, &frame) && frame.type == GB_H2_GOAWAY));
    expect_memory_returned(serve, fd);
}

static void session__refuses_more_streams_than_it_allows(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    for (uint32_t i = 0; i <= 1024; i++) {
        assert_true(gb_h2_begin_call(fd, 2 * i + 1, GET));
    }
    assert_int_equal(expect(fd, GB_H2_RESET, 2049).payload[3], 7); /* REFUSED_STREAM */
    expect_memory_returned(serve, fd);
}

static void drain__ends_watches_and_answers_calls_that_have_begun(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    start_watch(fd, 1);
    assert_true(gb_h2_begin_call(fd, 3, GET));
    ping(fd);
    gb_server_drain(serve->server);
    assert_true((expect(fd, GB_H2_HEADERS, 1).flags & GB_H2_END_STREAM) != 0);
    send_data(fd, 3, get_k, sizeof(get_k), GB_H2_END_STREAM);
    (void)expect(fd, GB_H2_DATA, 3);
    gb_await(gb_serve_gauges(serve).connections == 0);
    (void)close(fd);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, gb_serve_setup, gb_serve_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(watch__sends_heartbeats_and_is_not_idle),
        TEST(call__ends_when_its_request_does_not_arrive),
        TEST(call__is_reset_when_its_response_is_not_taken),
        TEST(long_request__waits_for_memory_while_short_ones_pass),
        TEST(session__ends_a_flood_of_resets),
        TEST(session__refuses_more_streams_than_it_allows),
        TEST(drain__ends_watches_and_answers_calls_that_have_begun),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
