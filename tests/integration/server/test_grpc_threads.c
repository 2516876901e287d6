/* The gRPC transport, frame by frame on the test clock: deadlines, floods, memory, draining. */
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <nghttp2/nghttp2.h>

#include "base/bits.h"
#include "base/macros.h"
#include "lib/kvmock.h"
#include "server/conn/conn.h"
#include "server/http/http.h"
#include "server/loop/retry.h"
#include "server/server_internal.h"

#define GET   "/goblin.proto.KVStore/Get"
#define PUT   "/goblin.proto.KVStore/Put"
#define MANY  "/goblin.proto.KVStore/Transaction"
#define RENEW "/goblin.v1.Coordination/Renew"
#define WATCH "/goblin.proto.KVStore/Watch"

enum { WINDOW_UPDATE = 8, PING = 6, REFUSED_STREAM = 7, CANCEL = 8 };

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

/* gRPC libraries report this code as UNAVAILABLE, and CANCEL as CANCELLED. */
static void watch__is_unavailable_when_its_responses_are_not_taken(void **state)
{
    static const unsigned char small_window[] = {0, 4, 0, 0, 0, 7};
    struct gb_serve *serve = *state;
    int fd = start(serve);
    assert_true(gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_SETTINGS, 0, 0, 6, small_window}));
    start_watch(fd, 1);
    ping(fd);
    gb_serve_advance(serve, 60100);
    assert_int_equal(expect(fd, GB_H2_RESET, 1).payload[3], REFUSED_STREAM);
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
    const int on = 1;
    struct gb_serve *serve = *state;
    struct gb_h2_frame frame;
    int fd = start(serve);
    assert_int_equal(setsockopt(fd, IPPROTO_TCP, TCP_CORK, &on, sizeof(on)), 0);
    for (uint32_t i = 0; i < 50000 && gb_h2_begin_call(fd, 2 * i + 1, GET); i++) {
        (void)gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_DATA, GB_H2_END_STREAM, 2 * i + 1,
                                                   sizeof(get_k), get_k});
        (void)send_reset(fd, 2 * i + 1);
    }
    gb_await(gb_serve_gauges(serve).connections == 0 ||
             (gb_h2_receive(fd, &frame) && frame.type == GB_H2_GOAWAY));
    expect_memory_returned(serve, fd);
}

static void session__outlives_bursts_of_cancellations(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    uint32_t stream = 1;
    for (int burst = 0; burst < 24; burst++, stream += 2000) {
        for (uint32_t i = 0; i < 1000; i++) {
            assert_true(gb_h2_begin_call(fd, stream + 2 * i, GET));
        }
        for (uint32_t i = 0; i < 1000; i++) {
            assert_true(send_reset(fd, stream + 2 * i));
        }
        ping(fd);
        if (burst == 11) {
            gb_serve_advance(serve, 5000);
        }
    }
    expect_served(fd, stream);
    expect_memory_returned(serve, fd);
}

static void session__ignores_the_reset_of_a_call_that_was_never_sent(void **state)
{
    static const unsigned char reset[] = {0, 0, 4, GB_H2_RESET, 0, 0, 0, 0, 5, 0, 0, 0, CANCEL};
    struct gb_serve *serve = *state;
    int fd = start(serve);
    start_watch(fd, 1);
    assert_true(send_reset(fd, 3));
    for (size_t i = 0; i < sizeof(reset); i++) {
        gb_client_send(fd, reset + i, 1);
        (void)usleep(1000); /* so that they tend to arrive one by one */
    }
    expect_served(fd, 7);
    expect_memory_returned(serve, fd);
}

/* The fields of the first response on a new connection, as lines. */
static const char *answer_to(struct gb_serve *serve, const char *encoding,
                             const unsigned char *message, size_t len)
{
    static char text[512];
    nghttp2_hd_inflater *inflater = NULL;
    int fd = gb_client_open(serve);
    assert_true(gb_h2_greet(fd) && gb_h2_begin_encoded_call(fd, 1, GET, encoding));
    send_data(fd, 1, message, len, GB_H2_END_STREAM);
    assert_int_equal(nghttp2_hd_inflate_new(&inflater), 0);
    struct gb_h2_frame frame = expect(fd, GB_H2_HEADERS, 1);
    for (size_t at = 0, filled = 0; at < frame.len;) {
        nghttp2_nv field;
        int flags = 0;
        ssize_t used =
            nghttp2_hd_inflate_hd2(inflater, &field, &flags, frame.payload + at, frame.len - at, 1);
        assert_true(used > 0 && (flags & NGHTTP2_HD_INFLATE_EMIT) != 0);
        at += (size_t)used;
        filled += (size_t)snprintf(text + filled, sizeof(text) - filled, "%s: %s\n", field.name,
                                   field.value);
    }
    nghttp2_hd_inflate_del(inflater);
    (void)close(fd);
    return text;
}

static void request__is_inflated_or_refused_with_the_right_status(void **state)
{
    /* get_k in two gzip members, and a byte that belongs to neither. */
    unsigned char packed[] = {0x1,  0x0,  0x0, 0x0, 0x2d, 0x1f, 0x8b, 0x8, 0x0,  0x0,  0x0,
                              0x0,  0x0,  0x2, 0x3, 0x13, 0x62, 0x6,  0x0, 0x96, 0x33, 0x24,
                              0xa0, 0x2,  0x0, 0x0, 0x0,  0x1f, 0x8b, 0x8, 0x0,  0x0,  0x0,
                              0x0,  0x0,  0x2, 0x3, 0xe3, 0x62, 0xcc, 0x6, 0x0,  0x55, 0xd5,
                              0xad, 0x31, 0x3, 0x0, 0x0,  0x0,  0x0};
    const size_t len = sizeof(packed) - 1;
    struct gb_serve *serve = *state;
    int fd = start(serve);
    assert_null(strstr(answer_to(serve, "gzip", packed, len), "grpc-status"));
    assert_null(strstr(answer_to(serve, "gzip", get_k, sizeof(get_k)), "grpc-status"));
    assert_null(strstr(answer_to(serve, "snappy", get_k, sizeof(get_k)), "grpc-status"));
    assert_non_null(strstr(answer_to(serve, "snappy", packed, len),
                           "grpc-accept-encoding: identity,gzip\ngrpc-status: 12\n"));
    assert_non_null(strstr(answer_to(serve, NULL, packed, len), "grpc-status: 13\n"));
    assert_non_null(strstr(answer_to(serve, "identity", packed, len), "grpc-status: 13\n"));
    const size_t wrong_lens[] = {5, len - 1, len + 1};
    for (size_t i = 0; i < 3; i++) {
        packed[4] = (unsigned char)(wrong_lens[i] - 5);
        assert_non_null(
            strstr(answer_to(serve, "gzip", packed, wrong_lens[i]), "grpc-status: 13\n"));
    }
    packed[4] = (unsigned char)(len - 5);
    packed[0] = 2;
    assert_non_null(strstr(answer_to(serve, "gzip", packed, len), "grpc-status: 13\n"));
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

static void begin_long_field(struct gb_serve *serve, int fd, uint32_t stream)
{
    /* The field "x", with the first byte of 60,000. */
    static const unsigned char field[] = {0, 1, 'x', 0x7f, 0xe1, 0xd3, 0x03, 'y'};
    ping(fd);
    uint64_t before = gb_serve_gauges(serve).network_bytes;
    assert_true(
        gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_HEADERS, 0, stream, sizeof(field), field}));
    gb_await(gb_serve_gauges(serve).network_bytes > before + 50000);
}

static void session__pays_for_a_header_field_that_has_begun(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start(serve);
    begin_long_field(serve, fd, 1);
    expect_memory_returned(serve, fd);
}

static void session__closes_if_it_has_no_memory_to_report_an_error(void **state)
{
    static const unsigned char no_window[] = {0, 4, 0, 0, 0, 0};
    struct gb_serve *serve = *state;
    serve->options.limits.network_bytes = 8 * GB_MIB; /* and no loan */
    int fd = start(serve);
    struct gb_limits *limits = &serve->server->limits;
    assert_true(gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_SETTINGS, 0, 0, 6, no_window}));
    for (uint32_t stream = 1; stream < 25; stream += 2) {
        assert_true(gb_h2_begin_call(fd, stream, GET));
        send_data(fd, stream, get_k, sizeof(get_k), GB_H2_END_STREAM);
        (void)expect(fd, GB_H2_HEADERS, stream);
    }
    begin_long_field(serve, fd, 25); /* uses up what the calls have paid for */
    uint64_t taken = 0;
    while (gb_limits_take(limits, 256)) {
        taken += 256;
    }
    gb_serve_advance(serve, 60100);
    gb_await(gb_serve_gauges(serve).connections == 0);
    gb_limits_give(limits, taken);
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

static void crowd__evicts_no_new_connection_from_another_reserve(void **state)
{
    struct gb_serve *serve = *state;
    static const struct gb_http_options http;
    int crowd[80];
    serve->options.listen[1] = (struct gb_server_listen){
        .protocol = &gb_http_protocol, .options = &http, .address = "127.0.0.1:0"};
    serve->options.listen_count = 2;
    serve->options.limits.connections = 64;
    int fd = start(serve);
    start_watch(fd, 1);
    int reserved = gb_client_open_at(gb_server_listener(serve->server, 1)->address);
    gb_await(gb_serve_gauges(serve).connections == 2);
    gb_serve_advance(serve, 2000);
    for (size_t i = 0; i < GB_ARRAY_LEN(crowd); i++) {
        crowd[i] = gb_client_open(serve);
        assert_true(gb_h2_greet(crowd[i]));
        if (i == 0) {
            expect_served(crowd[i], 1);
        }
    }
    /* The first of the crowd has had its call. It is evicted after any older connection. */
    gb_await(gb_serve_ended(serve, GB_CONN_END_evicted) > 0);
    gb_client_say(reserved, "GET /healthz HTTP/1.1\r\nHost: goblin\r\n\r\n");
    gb_client_expect(reserved, "HTTP/1.1 200");
    for (size_t i = 0; i < GB_ARRAY_LEN(crowd); i++) {
        (void)close(crowd[i]);
    }
    (void)close(reserved);
    (void)close(fd);
}

/* ---- calls that wait ------------------------------------------------------------------------ */

/* Requests without their prefix, and entries of a transaction. A long put needs LONG_BYTES more. */
#define LONG_BYTES       15000u
#define ONLY_K           "\x12\x03\x0a\x01k"
#define RENEW_K          "\x12\x05\x0a\x01k\x18\x09"
#define LONG_PUT_P       "\x12\x9e\x75\x0a\x01p\x12\x98\x75"
#define ENTRY_GET(key)   "\x1a\x05\x12\x03\x0a\x01" key
#define ENTRY_LONG_PUT_P "\x1a\xa1\x75\x0a\x9e\x75\x0a\x01p\x12\x98\x75"

/* Sends `head` as a request. Unless `tail` is NULL, a long value and `tail` follow. */
static void send_call(int fd, uint32_t stream, const char *path, const char *head, const char *tail)
{
    unsigned char message[GB_H2_PAYLOAD_MAX] = {};
    int len = snprintf((char *)message + 5, sizeof(message) - 5, "%s%*s%s", head,
                       tail != NULL ? (int)LONG_BYTES : 0, "", tail != NULL ? tail : "");
    gb_store_le32(message + 1, __builtin_bswap32((uint32_t)len));
    assert_true(gb_h2_begin_call(fd, stream, path));
    send_data(fd, stream, message, 5 + (size_t)len, GB_H2_END_STREAM);
}

enum outcome { RUNS = 0, FAILS = GB_H2_END_STREAM };

/* Expects the next response on a connection of open_stalled. */
static void expect_next(int fd, uint32_t stream, enum outcome outcome)
{
    struct gb_h2_frame frame;
    do {
        assert_true(gb_h2_receive(fd, &frame));
    } while (frame.type != GB_H2_HEADERS);
    assert_int_equal(frame.stream, stream);
    assert_int_equal(frame.flags & GB_H2_END_STREAM, outcome);
}

/* Returns a connection that gets only the headers of responses. */
static int open_stalled(struct gb_serve *serve)
{
    static const unsigned char no_window[] = {0, 4, 0, 0, 0, 0};
    int fd = gb_client_open(serve);
    assert_true(gb_h2_greet(fd));
    assert_true(gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_SETTINGS, 0, 0, 6, no_window}));
    ping(fd);
    return fd;
}

/* Starts with a fixed pool of 1 MiB, and a value for "k". Returns a stalled connection. */
static int start_with_value(struct gb_serve *serve, size_t len)
{
    static const char value[300 * GB_KIB];
    serve->options.limits.network_bytes = GB_MIB;
    gb_kvmock_use(serve);
    gb_serve_start(serve);
    assert_int_equal(goblin_put(serve->server->store, GOBLIN_LITERAL("k"),
                                (struct goblin_slice){value, len}, NULL, NULL),
                     GOBLIN_OK);
    return open_stalled(serve);
}

static void writes__stay_behind_one_that_waits_for_the_backend(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start_with_value(serve, 1);
    gb_kvmock_set_space(0);
    send_call(fd, 1, PUT, LONG_PUT_P, "");
    send_call(fd, 3, PUT, ONLY_K, NULL);
    send_call(fd, 5, RENEW, RENEW_K, NULL);
    send_call(fd, 7, GET, ONLY_K, NULL);
    expect_next(fd, 7, RUNS);
    gb_kvmock_set_space(UINT64_MAX);
    gb_retry_notify(serve->server->context.loops[0]);
    for (uint32_t stream = 1; stream <= 5; stream += 2) {
        expect_next(fd, stream, RUNS);
    }
    expect_memory_returned(serve, fd);
}

static void request_timeout__exempts_a_complete_request_that_waits(void **state)
{
    struct gb_serve *serve = *state;
    serve->options.limits.request_ms = 1000;
    int fd = start_with_value(serve, 1);
    gb_kvmock_set_space(0);
    send_call(fd, 1, PUT, LONG_PUT_P, "");
    for (uint32_t stream = 3; stream <= 7; stream += 2) {
        send_call(fd, stream, GET, ONLY_K, NULL);
        expect_next(fd, stream, RUNS);
        gb_serve_advance(serve, 1100);
    }
    gb_kvmock_set_space(UINT64_MAX);
    gb_retry_notify(serve->server->context.loops[0]);
    expect_next(fd, 1, RUNS);
    expect_memory_returned(serve, fd);
}

/* A follower may not have the value yet when it reserves the response. */
static void committed_write__gets_a_response_that_is_longer_than_reserved(void **state)
{
    static char bytes[2 * GB_MIB];
    static const struct goblin_slice value = {bytes, sizeof(bytes)};
    struct gb_serve *serve = *state;
    int fd = start_with_value(serve, 1);
    gb_kvmock_return_once(&value);
    send_call(fd, 1, MANY, ENTRY_GET("k") ENTRY_LONG_PUT_P, "");
    expect_next(fd, 1, RUNS);
    assert_true(gb_kvmock_lent_bytes() > GB_MIB);
    expect_memory_returned(serve, fd);
    gb_await(gb_kvmock_lent_bytes() == 0);
}

static void requests__may_fill_the_pool_only_while_they_wait_for_the_backend(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start_with_value(serve, 260 * GB_KIB);
    send_call(fd, 1, GET, ONLY_K, NULL);
    expect_next(fd, 1, RUNS);
    gb_kvmock_set_space(0);
    const uint32_t last = 3 + 2 * (GB_MIB / 2 / LONG_BYTES);
    for (uint32_t stream = 3; stream <= last; stream += 2) {
        send_call(fd, stream, MANY, ENTRY_LONG_PUT_P, ENTRY_GET("k"));
    }
    send_call(fd, last + 2, MANY, ENTRY_GET("p"), NULL);
    expect_next(fd, last + 2, RUNS);
    gb_kvmock_set_space(UINT64_MAX);
    gb_retry_notify(serve->server->context.loops[0]);
    expect_next(fd, last, FAILS);
    expect_memory_returned(serve, fd);
}

static void renewal__waits_behind_a_write_for_five_seconds_at_most(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start_with_value(serve, 300 * GB_KIB);
    send_call(fd, 1, GET, ONLY_K, NULL);
    expect_next(fd, 1, RUNS);
    send_call(fd, 3, MANY, ENTRY_LONG_PUT_P, ENTRY_GET("k"));
    send_call(fd, 5, RENEW, RENEW_K, NULL);
    send_call(fd, 7, MANY, ENTRY_GET("p"), NULL);
    expect_next(fd, 7, RUNS);
    gb_serve_advance(serve, 5100);
    expect_next(fd, 3, FAILS);
    expect_next(fd, 5, RUNS);
    expect_memory_returned(serve, fd);
}

static void transaction__reserves_for_the_values_that_it_puts_and_returns(void **state)
{
    struct gb_serve *serve = *state;
    int fd = start_with_value(serve, 100000);
    send_call(fd, 1, MANY, ENTRY_GET("p") ENTRY_LONG_PUT_P,
              ENTRY_GET("p") ENTRY_GET("k") ENTRY_GET("p"));
    expect_next(fd, 1, RUNS);
    /* The request's own memory covers one copy of "p". */
    assert_in_range(serve->server->limits.long_response_bytes, 100000 + LONG_BYTES,
                    101000 + LONG_BYTES);
    expect_memory_returned(serve, fd);
}

static void stalled_response__keeps_no_other_out_of_a_nearly_full_pool(void **state)
{
    struct gb_serve *serve = *state;
    int stalled = start_with_value(serve, 100000);
    int fd = open_stalled(serve);
    struct gb_limits *limits = &serve->server->limits;
    send_call(stalled, 1, GET, ONLY_K, NULL);
    expect_next(stalled, 1, RUNS);
    uint64_t taken = gb_limits_spare(limits, GB_LIMITS_FOR_LINE) - 150000;
    assert_true(gb_limits_take(limits, taken));
    send_call(fd, 1, GET, ONLY_K, NULL);
    gb_await(gb_serve_counter(serve, GB_METRICS_waits_bytes) == 1);
    gb_serve_advance(serve, 5100);
    expect_next(fd, 1, RUNS);
    gb_limits_give(limits, taken);
    (void)close(stalled);
    expect_memory_returned(serve, fd);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, gb_serve_setup, gb_serve_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(watch__sends_heartbeats_and_is_not_idle),
        TEST(call__ends_when_its_request_does_not_arrive),
        TEST(call__is_reset_when_its_response_is_not_taken),
        TEST(watch__is_unavailable_when_its_responses_are_not_taken),
        TEST(long_request__waits_for_memory_while_short_ones_pass),
        TEST(session__ends_a_flood_of_resets),
        TEST(session__outlives_bursts_of_cancellations),
        TEST(session__ignores_the_reset_of_a_call_that_was_never_sent),
        TEST(request__is_inflated_or_refused_with_the_right_status),
        TEST(session__refuses_more_streams_than_it_allows),
        TEST(session__pays_for_a_header_field_that_has_begun),
        TEST(session__closes_if_it_has_no_memory_to_report_an_error),
        TEST(drain__ends_watches_and_answers_calls_that_have_begun),
        TEST(crowd__evicts_no_new_connection_from_another_reserve),
        TEST(request_timeout__exempts_a_complete_request_that_waits),
        TEST(committed_write__gets_a_response_that_is_longer_than_reserved),
        TEST(writes__stay_behind_one_that_waits_for_the_backend),
        TEST(requests__may_fill_the_pool_only_while_they_wait_for_the_backend),
        TEST(renewal__waits_behind_a_write_for_five_seconds_at_most),
        TEST(transaction__reserves_for_the_values_that_it_puts_and_returns),
        TEST(stalled_response__keeps_no_other_out_of_a_nearly_full_pool),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
