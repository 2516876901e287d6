/* Hot objects are sent from copies: always the current value, and within the limits. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/page_size.h"
#include "lib/pattern.h"
#include "lib/serve.h"
#include "server/http/http.h"
#include "server/http/object/http_hot.h"

enum { SIZE = 1000000, SMALL = 200001, MANY = 3 * GB_HTTP_HOT_HITS };

static unsigned char bytes[SIZE];
static _Atomic unsigned interruptions;

/* Replaces the C library's. An interrupted call sends less than there is room
 * for. */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
__attribute__((visibility("default"))) ssize_t sendfile64(int to, int from, off64_t *offset,
                                                          size_t count)
{
    if (count > 1 && atomic_load(&interruptions) > 0) {
        atomic_fetch_sub(&interruptions, 1);
        count = 1;
    }
    return syscall(SYS_sendfile, to, from, offset, count);
}

static int start(struct gb_serve *serve)
{
    static const struct gb_http_options http = {};
    serve->options.listen[0].protocol = &gb_http_protocol;
    serve->options.listen[0].options = &http;
    serve->options.threads = 1;
    serve->options.memory_bytes = gb_max(serve->options.memory_bytes, 128 * GB_MIB);
    serve->options.limits.stall_ms = 600000;
    gb_serve_start(serve);
    return gb_client_open(serve);
}

/* Reads a response's head and returns its status. */
static long read_head(int fd)
{
    char head[2048] = "";
    for (size_t len = 0; strstr(head, "\r\n\r\n") == NULL; len++) {
        assert_true(len + 1 < sizeof(head));
        gb_client_receive(fd, &head[len], 1);
    }
    return strtol(head + strlen("HTTP/1.1 "), NULL, 10);
}

static void put(int fd, uint64_t seed)
{
    gb_client_say(fd, "PUT /k HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\n");
    gb_pattern_fill(bytes, SIZE, seed, 0);
    gb_client_send(fd, bytes, SIZE);
    assert_in_range(read_head(fd), 201, 204);
}

static void ask(int fd)
{
    gb_client_say(fd, "GET /k HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_int_equal(read_head(fd), 200);
}

static void expect_bytes(int fd, size_t len, uint64_t seed, uint64_t offset)
{
    gb_client_receive(fd, bytes, len);
    assert_true(gb_pattern_holds(bytes, len, seed, offset));
}

/* Whether the response came from a copy. */
static bool get(struct gb_serve *serve, int fd, uint64_t seed)
{
    uint64_t before = gb_serve_counter(serve, GB_METRICS_hot_sends);
    ask(fd);
    expect_bytes(fd, SIZE, seed, 0);
    return gb_serve_counter(serve, GB_METRICS_hot_sends) > before;
}

static uint64_t bytes_after_a_period(struct gb_serve *serve)
{
    gb_serve_advance(serve, GB_HTTP_HOT_PERIOD_MS);
    return gb_serve_gauges(serve).network_bytes;
}

static void a_copy__is_charged_until_the_object_cools(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    put(fd, 1);
    assert_false(get(serve, fd, 1));
    gb_await(get(serve, fd, 1));
    assert_true(gb_serve_gauges(serve).network_bytes > SIZE);
    gb_await(bytes_after_a_period(serve) < SIZE);
    assert_false(get(serve, fd, 1));
    (void)close(fd);
}

static void a_copy__is_never_sent_for_other_bytes(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    put(fd, 1);
    gb_await(get(serve, fd, 1));

    uint64_t before = gb_serve_counter(serve, GB_METRICS_hot_sends);
    gb_client_say(fd, "GET /k HTTP/1.1\r\nHost: a\r\nRange: bytes=100-\r\n\r\n");
    assert_int_equal(read_head(fd), 206);
    expect_bytes(fd, SIZE - 100, 1, 100);
    assert_int_equal(gb_serve_counter(serve, GB_METRICS_hot_sends), before + 1);

    put(fd, 2);
    for (unsigned i = 0; i < MANY; i++) {
        (void)get(serve, fd, 2);
    }
    gb_client_say(fd, "DELETE /k HTTP/1.1\r\nHost: a\r\n\r\nGET /k HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_int_equal(read_head(fd), 204);
    assert_int_equal(read_head(fd), 404);
    (void)close(fd);
}

/* The second client asks for more than its socket holds, and leaves without reading it. */
static void a_slow_client__gets_the_value_that_it_asked_for(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    int slow[] = {gb_client_open(serve), gb_client_open(serve)};
    put(fd, 1);
    gb_await(get(serve, fd, 1));
    uint64_t before = gb_serve_counter(serve, GB_METRICS_hot_sends);
    ask(slow[0]);
    assert_int_equal(gb_serve_counter(serve, GB_METRICS_hot_sends), before + 1);
    for (unsigned i = 0; i < MANY; i++) {
        gb_client_say(slow[1], "GET /k HTTP/1.1\r\nHost: a\r\n\r\n");
    }
    gb_await(gb_serve_counter(serve, GB_METRICS_hot_sends) > before + 1);

    for (uint64_t seed = 2; seed < 6; seed++) {
        (void)bytes_after_a_period(serve);
        put(fd, seed);
        for (unsigned i = 0; i < MANY; i++) {
            (void)get(serve, fd, seed);
        }
    }
    expect_bytes(slow[0], SIZE, 1, 0);
    (void)close(slow[0]);
    (void)close(slow[1]);
    gb_await(bytes_after_a_period(serve) < SIZE);
    (void)close(fd);
}

static void an_interrupted_send__goes_on(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    put(fd, 1);
    gb_await(get(serve, fd, 1));
    for (unsigned times = 1; times <= MANY; times++) {
        atomic_store(&interruptions, times);
        assert_true(get(serve, fd, 1));
        assert_int_equal(atomic_load(&interruptions), 0);
    }
    (void)close(fd);
}

/* Each asks for more than its socket holds, so it stays in the middle of a response. */
static void many_slow_clients__share_one_copy(void **state)
{
    enum { CLIENTS = 72 };
    struct gb_serve *serve = *state;
    int fds[CLIENTS];
    int fd = start(serve);
    put(fd, 1);
    gb_await(get(serve, fd, 1));
    for (unsigned i = 0; i < CLIENTS; i++) {
        fds[i] = gb_client_open(serve);
        for (unsigned j = 0; j < MANY; j++) {
            gb_client_say(fds[i], "GET /k HTTP/1.1\r\nHost: a\r\n\r\n");
        }
    }
    assert_true(get(serve, fd, 1));
    for (unsigned i = 0; i < CLIENTS; i++) {
        assert_int_equal(read_head(fds[i]), 200);
        expect_bytes(fds[i], SIZE, 1, 0);
        (void)close(fds[i]);
    }
    gb_await(get(serve, fd, 1));
    (void)close(fd);
}

/* Such a copy is rounded up to a huge page, which the response must not show. */
static void a_large_copy__is_charged_in_huge_pages(void **state)
{
    enum { LARGE = SIZE + SIZE / 2 };
    struct gb_serve *serve = *state;
    serve->options.limits.network_bytes = 32 * GB_MIB;
    serve->options.memory_bytes = 512 * GB_MIB;
    int fd = start(serve);
    gb_client_say(fd, "PUT /k HTTP/1.1\r\nHost: a\r\nContent-Length: 1500000\r\n\r\n");
    for (size_t at = 0; at < LARGE; at += LARGE / 2) {
        gb_pattern_fill(bytes, LARGE / 2, 1, at);
        gb_client_send(fd, bytes, LARGE / 2);
    }
    assert_int_equal(read_head(fd), 201);
    gb_await((ask(fd), expect_bytes(fd, SIZE, 1, 0), expect_bytes(fd, LARGE - SIZE, 1, SIZE),
              gb_serve_counter(serve, GB_METRICS_hot_sends) > 1));
    assert_in_range(gb_serve_gauges(serve).network_bytes, gb_buffer_page_bytes(),
                    gb_buffer_page_bytes() + SIZE);
    gb_client_say(fd, "GET /none HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_int_equal(read_head(fd), 404);
    gb_await(bytes_after_a_period(serve) < SIZE);
    (void)close(fd);
}

/* Gets value `n` from byte `first` on. Returns whether it came from a copy. */
static bool get_small(struct gb_serve *serve, int fd, unsigned n, unsigned first)
{
    char text[100];
    uint64_t before = gb_serve_counter(serve, GB_METRICS_hot_sends);
    (void)snprintf(text, sizeof(text), "GET /%u HTTP/1.1\r\nHost: a\r\nRange: bytes=%u-\r\n\r\n", n,
                   first);
    gb_client_say(fd, text);
    assert_int_equal(read_head(fd), 206);
    expect_bytes(fd, SMALL - first, n, first);
    return gb_serve_counter(serve, GB_METRICS_hot_sends) > before;
}

static void keep_hot(struct gb_serve *serve, int fd, unsigned n)
{
    for (unsigned i = 0; i < MANY; i++) {
        (void)get_small(serve, fd, n, 0);
    }
}

/* Returns how many of the values come from a copy. */
static unsigned heat_all(struct gb_serve *serve, int fd, unsigned count)
{
    unsigned copied = 0;
    for (unsigned n = 0; n < count; n++) {
        keep_hot(serve, fd, n);
    }
    for (unsigned n = 0; n < count; n++) {
        if (get_small(serve, fd, n, n)) {
            copied++;
        }
    }
    return copied;
}

/* More of them than fit in one huge page. Some may share a slot, and so get no copy. */
static void small_copies__share_a_file_until_the_last_one_cools(void **state)
{
    enum { VALUES = 20 };
    struct gb_serve *serve = *state;
    serve->options.limits.network_bytes = 64 * GB_MIB;
    serve->options.memory_bytes = 512 * GB_MIB;
    int fd = start(serve);
    for (unsigned n = 0; n < VALUES; n++) {
        char text[100];
        (void)snprintf(text, sizeof(text),
                       "PUT /%u HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n", n, SMALL);
        gb_client_say(fd, text);
        gb_pattern_fill(bytes, SMALL, n, 0);
        gb_client_send(fd, bytes, SMALL);
        assert_int_equal(read_head(fd), 201);
    }
    gb_await(get_small(serve, fd, 0, 0));
    /* On a slow machine the first ones can cool, or wait for their copy, until they are counted. */
    gb_await(heat_all(serve, fd, VALUES) > gb_buffer_page_bytes() / SMALL);
    assert_in_range(gb_serve_gauges(serve).network_bytes, 2 * gb_buffer_page_bytes(),
                    3 * gb_buffer_page_bytes() - 1);
    bool one_file = false;
    gb_await((one_file = bytes_after_a_period(serve) < 2 * gb_buffer_page_bytes(),
              keep_hot(serve, fd, 0), one_file));
    gb_await(bytes_after_a_period(serve) < SIZE);
    (void)close(fd);
}

static bool has_hit_ram(struct gb_serve *serve)
{
    static struct gb_metrics_snapshot metrics;
    memset(&metrics, 0, sizeof(metrics));
    gb_server_sum_metrics(serve->server, &metrics);
    return metrics.latency[GB_METRICS_OP_get][GB_METRICS_TIER_ram].count > 0;
}

static void expect_no_copy(struct gb_serve *serve)
{
    int fd = start(serve);
    put(fd, 1);
    gb_await((get(serve, fd, 1), has_hit_ram(serve)));
    for (unsigned i = 0; i < MANY; i++) {
        assert_false(get(serve, fd, 1));
    }
    (void)close(fd);
}

static void a_small_budget__makes_no_copy(void **state)
{
    struct gb_serve *serve = *state;
    serve->options.limits.network_bytes = 4 * GB_MIB;
    expect_no_copy(serve);
}

static void few_descriptors__make_no_copy(void **state)
{
    struct gb_serve *serve = *state;
    serve->options.limits.connections = 4;
    expect_no_copy(serve);
}

#define ON_SERVER(test) cmocka_unit_test_setup_teardown(test, gb_serve_setup, gb_serve_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_SERVER(a_copy__is_charged_until_the_object_cools),
        ON_SERVER(a_copy__is_never_sent_for_other_bytes),
        ON_SERVER(a_slow_client__gets_the_value_that_it_asked_for),
        ON_SERVER(an_interrupted_send__goes_on),
        ON_SERVER(many_slow_clients__share_one_copy),
        ON_SERVER(a_large_copy__is_charged_in_huge_pages),
        ON_SERVER(small_copies__share_a_file_until_the_last_one_cools),
        ON_SERVER(a_small_budget__makes_no_copy),
        ON_SERVER(few_descriptors__make_no_copy),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
