/* New clients while requests in progress hold the network memory: they wait for a short peak to
 * pass, and are refused if it lasts. */
#include <unistd.h>

#include "lib/serve.h"
#include "server/conn/conn_end.h"
#include "server/http/http.h"
#include "server/loop/retry.h"
#include "server/memcache/memcache.h"
#include "server/server_internal.h"

static struct gb_memcache *memcache;

static int tear_down(void **state)
{
    int result = gb_serve_teardown(state);
    gb_memcache_destroy(memcache);
    memcache = NULL;
    return result;
}

/* Starts a server and charges its budget as a burst of requests would. Returns the charge. */
static uint64_t start_at_peak(struct gb_serve *serve, const struct gb_protocol *protocol,
                              const void *options)
{
    serve->options.listen[0].protocol = protocol;
    serve->options.listen[0].options = options;
    serve->options.limits.network_bytes = 16 * GB_MIB;
    gb_serve_start(serve);
    uint64_t bytes = serve->options.limits.network_bytes / 8 * 7;
    assert_true(gb_limits_take(&serve->server->limits, bytes));
    return bytes;
}

static uint64_t start_memcache_at_peak(struct gb_serve *serve)
{
    struct goblin_error error;
    assert_int_equal(gb_memcache_create(&memcache, &(struct gb_memcache_options){}, &error),
                     GOBLIN_OK);
    return start_at_peak(serve, &gb_memcache_protocol, memcache);
}

/* Sends a request, ends the peak of `bytes` a little later, and expects the response. */
static void expect_service_after_peak(struct gb_serve *serve, uint64_t bytes, const char *request,
                                      const char *response)
{
    int fd = gb_client_open(serve);
    gb_client_say(fd, request);
    (void)usleep(100 * 1000);
    gb_loop_give_bytes(serve->server->context.loops[0], bytes);
    gb_client_expect(fd, response);
    assert_int_equal(gb_serve_counter(serve, GB_METRICS_rejected), 0);
    (void)close(fd);
}

static void a_memcached_client__waits_for_a_short_peak(void **state)
{
    expect_service_after_peak(*state, start_memcache_at_peak(*state), "get k\r\n", "END\r\n");
}

static void an_http_client__waits_for_a_short_peak(void **state)
{
    static const struct gb_http_options http = {};
    expect_service_after_peak(*state, start_at_peak(*state, &gb_http_protocol, &http),
                              "GET /k HTTP/1.1\r\nHost: a\r\n\r\n", "HTTP/1.1 404");
}

static void clients__are_refused_if_the_peak_lasts(void **state)
{
    struct gb_serve *serve = *state;
    uint64_t bytes = start_memcache_at_peak(serve);
    enum { CLIENTS = 100 };
    int fds[CLIENTS];
    for (int i = 0; i < CLIENTS; i++) {
        fds[i] = gb_client_open(serve);
    }
    /* They share one wait. With a wait for each, the last client's read would time out. */
    for (int i = CLIENTS - 1; i >= 0; i--) {
        gb_client_expect(fds[i], "ERROR Too many open connections\r\n");
        (void)close(fds[i]);
    }
    gb_limits_give(&serve->server->limits, bytes);
}

/* Opens an HTTP connection, and then fills the pool up to the level of requests. */
static int open_idle_before_peak(struct gb_serve *serve, uint64_t *bytes)
{
    static const struct gb_http_options http = {};
    *bytes = start_at_peak(serve, &gb_http_protocol, &http);
    gb_limits_give(&serve->server->limits, *bytes);
    int fd = gb_client_open(serve);
    gb_await(gb_serve_counter(serve, GB_METRICS_accepted) == 1);
    assert_true(gb_limits_take(&serve->server->limits, *bytes));
    return fd;
}

/* A client that has connected but not yet sent its request would not retry after a close. */
static void a_short_peak__closes_no_recent_connection(void **state)
{
    static const char request[] = "GET /k HTTP/1.1\r\nHost: a\r\n\r\n";
    struct gb_serve *serve = *state;
    uint64_t bytes = 0;
    int fd = open_idle_before_peak(serve, &bytes);
    expect_service_after_peak(serve, bytes, request, "HTTP/1.1 404");
    assert_int_equal(gb_serve_ended(serve, GB_CONN_END_evicted), 0);
    gb_client_say(fd, request);
    gb_client_expect(fd, "HTTP/1.1 404");
    (void)close(fd);
}

/* Returns a new connection on which a request has been answered. */
static int open_and_request(struct gb_serve *serve)
{
    int fd = gb_client_open(serve);
    gb_client_say(fd, "GET /k HTTP/1.1\r\nHost: a\r\n\r\n");
    gb_client_expect(fd, "HTTP/1.1 404");
    return fd;
}

/* Only the first new client waits 500 ms for the peak to end. A busy machine may delay some of the
 * later ones as long, but not all. */
static void a_lasting_peak__closes_idle_connections_for_new_ones(void **state)
{
    enum { MAX_CLIENTS = 20 };
    struct gb_serve *serve = *state;
    uint64_t bytes = 0;
    serve->options.clock = NULL;
    int idle_fd = open_idle_before_peak(serve, &bytes);
    struct gb_limits *limits = &serve->server->limits;
    gb_limits_give(limits, bytes);
    bytes =
        gb_shares_level(GB_LIMITS_LEVEL_CONNECTION, gb_limits_budget(limits)) - limits->fixed_bytes;
    assert_true(gb_limits_take_fixed(limits, bytes, GB_LIMITS_LEVEL_CONNECTION));
    bool has_waited = true;
    for (unsigned i = 0; i < MAX_CLIENTS && has_waited; i++) {
        const uint64_t start_ns = uv_hrtime();
        int fd = open_and_request(serve);
        has_waited = (uv_hrtime() - start_ns) / 1000000 > 450;
        gb_await(gb_serve_ended(serve, GB_CONN_END_evicted) == i + 1);
        (void)close(idle_fd);
        idle_fd = fd;
    }
    (void)close(idle_fd);
    gb_loop_give_fixed(serve->server->context.loops[0], bytes);
    assert_false(has_waited);
}

/* Like open_idle_before_peak, but also sends a request, which has to wait. */
static int open_before_peak(struct gb_serve *serve, uint64_t *bytes)
{
    int fd = open_idle_before_peak(serve, bytes);
    gb_client_say(fd, "GET /k HTTP/1.1\r\nHost: a\r\n\r\n");
    gb_await(gb_serve_counter(serve, GB_METRICS_waits_bytes) == 1);
    return fd;
}

static int64_t stopped_clock(void *arg)
{
    (void)arg;
    return 1;
}

static void a_request__waits_for_its_reservation(void **state)
{
    struct gb_serve *serve = *state;
    uint64_t bytes = 0;
    serve->options.clock = stopped_clock;
    int fd = open_before_peak(serve, &bytes);
    /* Closing a connection wakes the waiters, which gb_limits_give does not. */
    gb_limits_give(&serve->server->limits, bytes);
    (void)close(gb_client_open(serve));
    gb_client_expect(fd, "HTTP/1.1 404");
    (void)close(fd);
}

static void a_request__is_refused_if_its_reservation_stays_unavailable(void **state)
{
    struct gb_serve *serve = *state;
    uint64_t bytes = 0;
    serve->options.clock = NULL;
    int fd = open_before_peak(serve, &bytes);
    gb_client_expect(fd, "HTTP/1.1 503");
    (void)close(fd);
    gb_limits_give(&serve->server->limits, bytes);
}

static struct wish {
    struct gb_retry retry; /* must be first */
    uint64_t bytes;
    _Atomic unsigned checks;
    _Atomic bool is_granted;
} wishes[2];
static struct gb_loop *wishing_loop;

static void check_wish(struct gb_retry *retry)
{
    struct wish *wish = (struct wish *)(void *)retry;
    if (gb_limits_take(wishing_loop->limits, wish->bytes)) {
        gb_retry_leave(wishing_loop, retry);
        wish->is_granted = true;
    }
    wish->checks++;
}

static void queue_wishes(struct gb_post *post)
{
    (void)post;
    gb_retry_join(wishing_loop, &wishes[0].retry, check_wish);
    gb_retry_join(wishing_loop, &wishes[1].retry, check_wish);
}

static void waiters__need_no_timer_and_do_not_block_each_other(void **state)
{
    static struct gb_post post = {.run = queue_wishes};
    struct gb_serve *serve = *state;
    serve->options.clock = stopped_clock;
    const uint64_t bytes = start_memcache_at_peak(serve);
    wishing_loop = serve->server->context.loops[0];
    wishes[0].bytes = 8 * GB_MIB;
    wishes[1].bytes = 3 * GB_MIB;
    gb_loop_post(wishing_loop, &post);
    gb_await(wishes[1].checks == 1);
    gb_loop_give_bytes(wishing_loop, 2 * GB_MIB);
    gb_await(wishes[1].is_granted);
    assert_int_equal(wishes[0].checks, 2);
    gb_loop_give_bytes(wishing_loop, bytes - 2 * GB_MIB);
    gb_await(wishes[0].is_granted);
    gb_loop_give_bytes(wishing_loop, wishes[0].bytes + wishes[1].bytes);
}

int main(void)
{
#define ON_SERVER(test) cmocka_unit_test_setup_teardown(test, gb_serve_setup, tear_down)
    const struct CMUnitTest tests[] = {
        ON_SERVER(a_memcached_client__waits_for_a_short_peak),
        ON_SERVER(an_http_client__waits_for_a_short_peak),
        ON_SERVER(clients__are_refused_if_the_peak_lasts),
        ON_SERVER(a_short_peak__closes_no_recent_connection),
        ON_SERVER(a_lasting_peak__closes_idle_connections_for_new_ones),
        ON_SERVER(a_request__waits_for_its_reservation),
        ON_SERVER(waiters__need_no_timer_and_do_not_block_each_other),
        ON_SERVER(a_request__is_refused_if_its_reservation_stays_unavailable),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
