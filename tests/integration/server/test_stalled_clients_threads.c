/* Clients that stop reading or writing in the middle of large values: the others are served all the
 * same, and they themselves get what they asked for, as of when they asked. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/mcclient.h"
#include "lib/pattern.h"
#include "server/conn/conn.h"
#include "server/http/http.h"
#include "server/memcache/memcache.h"

enum { BIG = 8000000, STALLED = 24 };
enum { MEMCACHE, HTTP }; /* listeners */

static const char half_a_put[] =
    "PUT /up HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\nabc";

static struct gb_memcache *memcache;

/* A server with the object "big", whose clients may take as long as they like. */
static void start(struct gb_serve *serve)
{
    static const struct gb_http_options http = {0};
    struct goblin_error error;
    assert_int_equal(gb_memcache_create(&memcache, &(struct gb_memcache_options){0}, &error),
                     GOBLIN_OK);
    serve->options.listen[HTTP] = serve->options.listen[MEMCACHE];
    serve->options.listen[MEMCACHE].protocol = &gb_memcache_protocol;
    serve->options.listen[MEMCACHE].options = memcache;
    serve->options.listen[HTTP].protocol = &gb_http_protocol;
    serve->options.listen[HTTP].options = &http;
    serve->options.listen_count = 2;
    serve->options.threads = 1;
    serve->options.clock = NULL;
    serve->options.limits.request_ms = serve->options.limits.stall_ms = 600000;
    gb_serve_start(serve);
    int fd = gb_client_open(serve);
    gb_mcclient_set(fd, "big", BIG, 1);
    gb_client_expect(fd, "STORED\r\n");
    (void)close(fd);
}

static int tear_down(void **state)
{
    int result = gb_serve_teardown(state);
    gb_memcache_destroy(memcache);
    return result;
}

static uint64_t count_parked(struct gb_serve *serve)
{
    return gb_serve_counter(serve, GB_METRICS_waits_socket);
}

static uint64_t count_accepted(struct gb_serve *serve)
{
    return gb_serve_counter(serve, GB_METRICS_accepted);
}

/* A client that says this and nothing more, once the server has got so far that `count` grows. */
static int stall(struct gb_serve *serve, size_t listener, const char *text,
                 uint64_t (*count)(struct gb_serve *serve))
{
    uint64_t before = count(serve);
    int fd = gb_client_open_at(gb_server_listener(serve->server, listener)->address);
    gb_client_say(fd, text);
    gb_await(count(serve) > before);
    return fd;
}

/* ---- the others ---------------------------------------------------------------------------- */

static void expect_service_beside(struct gb_serve *serve, size_t listener, const char *text,
                                  uint64_t (*count)(struct gb_serve *serve))
{
    int stalled[STALLED];
    start(serve);
    for (unsigned i = 0; i < STALLED; i++) {
        stalled[i] = stall(serve, listener, text, count);
    }
    int fd = gb_client_open(serve);
    gb_client_say(fd, "set k 0 0 1\r\nv\r\nget big\r\n");
    gb_client_expect(fd, "STORED\r\n");
    gb_mcclient_expect(fd, "big", BIG, 1);
    (void)close(fd);
    for (unsigned i = 0; i < STALLED; i++) {
        (void)close(stalled[i]);
    }
}

static void stalled_gets_of_many_keys__keep_nobody_out(void **state)
{
    expect_service_beside(*state, MEMCACHE, "get big big big big\r\n", count_parked);
}

static void stalled_sets__keep_nobody_out(void **state)
{
    expect_service_beside(*state, MEMCACHE, "set up 0 0 1000000\r\nabc", count_accepted);
}

static void stalled_downloads__keep_nobody_out(void **state)
{
    expect_service_beside(*state, HTTP, "GET /big HTTP/1.1\r\nHost: a\r\n\r\n", count_parked);
}

static void stalled_uploads__keep_nobody_out(void **state)
{
    expect_service_beside(*state, HTTP, half_a_put, count_accepted);
}

static void a_full_budget__still_serves_those_who_are_there(void **state)
{
    struct gb_serve *serve = *state;
    enum { UPLOADS = 12 };
    int uploads[UPLOADS];
    serve->options.limits.network_bytes = GB_MIB;
    start(serve);
    int fd = stall(serve, MEMCACHE, "", count_accepted);
    for (unsigned i = 0; i < UPLOADS; i++) {
        uploads[i] = stall(serve, HTTP, "", count_accepted);
    }
    for (unsigned i = 0; i < UPLOADS; i++) {
        gb_client_say(uploads[i], half_a_put);
    }
    gb_await(gb_serve_counter(serve, GB_METRICS_uploads) == 1 + UPLOADS);
    gb_mcclient_set(fd, "streamed", 300000, 2);
    gb_client_say(fd, "get streamed\r\n");
    gb_client_expect(fd, "STORED\r\n");
    gb_mcclient_expect(fd, "streamed", 300000, 2);
    assert_true(gb_serve_gauges(serve).network_bytes <= GB_MIB);
    (void)close(fd);
    for (unsigned i = 0; i < UPLOADS; i++) {
        (void)close(uploads[i]);
    }
}

static void idle_connections__make_room_oldest_first(void **state)
{
    struct gb_serve *serve = *state;
    enum { PLACES = 4, CLIENTS = 8 };
    int fds[CLIENTS];
    serve->options.limits.connections = PLACES;
    start(serve);
    gb_await(gb_serve_gauges(serve).connections == 0);
    for (unsigned i = 0; i < CLIENTS; i++) {
        fds[i] = stall(serve, HTTP, "", count_accepted);
        if (i >= PLACES) {
            gb_client_expect_end(fds[i - PLACES]);
        }
    }
    assert_int_equal(gb_serve_ended(serve, GB_CONN_END_evicted), CLIENTS - PLACES);
    for (unsigned i = PLACES; i < CLIENTS; i++) {
        gb_client_say(fds[i], half_a_put);
    }
    gb_await(gb_serve_counter(serve, GB_METRICS_uploads) == 1 + PLACES);
    int refused = gb_client_open_at(gb_server_listener(serve->server, HTTP)->address);
    gb_client_say(refused, "GET /big HTTP/1.1\r\nHost: a\r\n\r\n");
    gb_client_expect(refused, "HTTP/1.1 503 ");
    (void)close(refused);
    for (unsigned i = 0; i < CLIENTS; i++) {
        (void)close(fds[i]);
    }
}

/* The store's size allows a spool of 16 MiB. */
static void an_upload__that_outgrows_the_spool_waits_for_a_writer(void **state)
{
    struct gb_serve *serve = *state;
    enum { SIZE = 10000000, FIRST = 9000000, CLIENTS = 2 };
    int fds[CLIENTS];
    serve->options.store.size_bytes = 64 * GB_MIB;
    serve->options.store.segment_bytes = GB_MIB;
    serve->options.limits.streams = 2;
    start(serve);
    int direct = stall(serve, HTTP, half_a_put, count_accepted);
    gb_await(gb_serve_gauges(serve).streams == 1);
    unsigned char *value = malloc(SIZE);
    assert_non_null(value);
    gb_pattern_fill(value, SIZE, 5, 0);
    fds[0] = stall(serve, MEMCACHE, "set a 0 0 10000000\r\n", count_accepted);
    fds[1] = stall(serve, MEMCACHE, "set b 0 0 10000000\r\n", count_accepted);
    gb_await(gb_serve_gauges(serve).streams_waiting == CLIENTS);
    (void)close(direct);
    gb_await(gb_serve_gauges(serve).streams == 0);
    for (unsigned i = 0; i < CLIENTS; i++) {
        gb_client_send(fds[i], value, FIRST);
    }
    gb_await(gb_serve_gauges(serve).streams == 1);
    for (unsigned i = CLIENTS; i-- > 0;) {
        gb_client_send(fds[i], value + FIRST, SIZE - FIRST);
        gb_client_say(fds[i], i == 0 ? "\r\nget a\r\n" : "\r\nget b\r\n");
    }
    for (unsigned i = 0; i < CLIENTS; i++) {
        gb_client_expect(fds[i], "STORED\r\n");
        gb_mcclient_expect(fds[i], i == 0 ? "a" : "b", SIZE, 5);
        (void)close(fds[i]);
    }
    free(value);
}

/* ---- they themselves ----------------------------------------------------------------------- */

static void a_change__does_not_overtake_the_gets_before_it(void **state)
{
    static const struct {
        const char *commands;
        const char *end;
    } pipelines[] = {
        {"get big big\r\ndelete big\r\nget big\r\n", "END\r\nDELETED\r\nEND\r\n"},
        {"get big big\r\nset big 0 0 1\r\nv\r\nmg big v\r\n", "END\r\nSTORED\r\nVA 1\r\nv\r\n"},
        {"get big big\r\ntouch big -1\r\nget big\r\n", "END\r\nTOUCHED\r\nEND\r\n"},
        {"get big big\r\nflush_all\r\nget big\r\n", "END\r\nOK\r\nEND\r\n"},
    };
    start(*state);
    for (size_t i = 0; i < sizeof(pipelines) / sizeof(pipelines[0]); i++) {
        int fd = stall(*state, MEMCACHE, pipelines[i].commands, count_parked);
        gb_mcclient_expect(fd, "big", BIG, 1);
        gb_mcclient_expect(fd, "big", BIG, 1);
        gb_client_expect(fd, pipelines[i].end);
        gb_mcclient_set(fd, "big", BIG, 1);
        gb_client_expect(fd, "STORED\r\n");
        (void)close(fd);
    }
}

static void a_line_without_end__closes_when_the_get_before_it_is_answered(void **state)
{
    char text[30000] = "get big\r\n"; /* more than the server reads */
    memset(text + strlen(text), 'x', sizeof(text) - strlen(text) - 1);
    start(*state);
    int fd = stall(*state, MEMCACHE, text, count_accepted);
    gb_mcclient_expect(fd, "big", BIG, 1);
    gb_client_expect(fd, "END\r\n");
    gb_client_expect_end(fd);
    (void)close(fd);
}

/* Such an object is handed over whole while its key is still in the loop's input buffer. */
static void an_object_in_ram__is_found_again_when_others_have_spoken(void **state)
{
    struct gb_serve *serve = *state;
    enum { SIZE = 14000, ANSWER = SIZE + sizeof("VALUE key 0 14000\r\n\r\nEND\r\n") - 1 };
    serve->options.store.head_bytes = 16 * GB_KIB;
    serve->options.limits.output_bytes = 1; /* nothing is copied */
    start(serve);
    int fd = gb_client_open(serve);
    gb_mcclient_set(fd, "key", SIZE, 2);
    gb_client_expect(fd, "STORED\r\n");
    unsigned asked = 0;
    while (count_parked(serve) == 0) {
        asked++;
        gb_client_say(fd, "get key\r\n");
        gb_await(gb_serve_counter(serve, GB_METRICS_bytes_out) > asked * ANSWER ||
                 count_parked(serve) > 0);
    }
    int other = gb_client_open(serve);
    gb_client_say(other, "get other\r\n");
    gb_client_expect(other, "END\r\n");
    while (asked-- > 0) {
        gb_mcclient_expect(fd, "key", SIZE, 2);
        gb_client_expect(fd, "END\r\n");
    }
    (void)close(other);
    (void)close(fd);
}

int main(void)
{
#define ON_SERVER(test) cmocka_unit_test_setup_teardown(test, gb_serve_setup, tear_down)
    const struct CMUnitTest tests[] = {
        ON_SERVER(stalled_gets_of_many_keys__keep_nobody_out),
        ON_SERVER(stalled_sets__keep_nobody_out),
        ON_SERVER(stalled_downloads__keep_nobody_out),
        ON_SERVER(stalled_uploads__keep_nobody_out),
        ON_SERVER(a_full_budget__still_serves_those_who_are_there),
        ON_SERVER(idle_connections__make_room_oldest_first),
        ON_SERVER(an_upload__that_outgrows_the_spool_waits_for_a_writer),
        ON_SERVER(a_change__does_not_overtake_the_gets_before_it),
        ON_SERVER(a_line_without_end__closes_when_the_get_before_it_is_answered),
        ON_SERVER(an_object_in_ram__is_found_again_when_others_have_spoken),
    };
    return cmocka_run_group_tests_name("stalled_clients", tests, NULL, NULL);
}
