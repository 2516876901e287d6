/*
 * Encodes and sends the requests of one connection, and verifies and counts the replies: see
 * net_conn.h.
 */
#include "bench/net/net_conn.h"

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "bench/report/link.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    SMALL_BYTES = 16 << 10, /* values up to this are copied, so that they can be pipelined */
    BODY_CHUNK_BYTES = 256 << 10,
    FLUSH_MAX_BYTES = 1 << 20, /* bytes sent per flush, so that other connections are not starved */
    KEY_SPACE = 256,
    HEAD_SPACE = 128, /* space for the parts of a request other than its keys */
};

/* ---- opening and closing ------------------------------------------------------------------- */

static int connect_to(const char *host, uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    if (inet_pton(AF_INET, host ? host : "127.0.0.1", &address.sin_addr) != 1) {
        return -EINVAL;
    }
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -errno;
    }
    const int on = 1;
    if (connect(fd, (const struct sockaddr *)&address, sizeof(address)) < 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) < 0) {
        int rc = -errno;
        close(fd);
        return rc;
    }
    return fd;
}

/* Adds the socket to the thread's epoll set, or modifies its events. */
static int update_epoll(struct gb_net_conn *conn, int operation, bool wants_out)
{
    struct epoll_event event = {
        .events = EPOLLIN | (wants_out ? (uint32_t)EPOLLOUT : 0),
        .data.ptr = conn,
    };
    conn->wants_out = wants_out;
    return epoll_ctl(conn->thread->epoll, operation, conn->fd, &event) < 0 ? -errno : 0;
}

/* Connects, performs the TLS handshake if required, and registers the socket. */
static int open_socket(struct gb_net_conn *conn)
{
    int fd = connect_to(conn->thread->load->host, conn->thread->load->port);
    if (fd < 0) {
        return fd;
    }
    conn->fd = fd;
    gb_net_reply_init(&conn->reply, conn->thread->load->protocol);
    int rc = conn->thread->load->http.tls ? gb_net_tls_open(&conn->tls, fd) : 0;
    if (rc < 0) {
        return rc;
    }
    return update_epoll(conn, EPOLL_CTL_ADD, false);
}

int gb_net_conn_open(struct gb_net_conn *conn, struct gb_net_thread *thread)
{
    *conn = (struct gb_net_conn){.thread = thread, .fd = -1};
    conn->requests = calloc(thread->load->depth, sizeof(*conn->requests));
    if (!conn->requests || gb_samples_init(&conn->samples) < 0) {
        return -ENOMEM;
    }
    return open_socket(conn);
}

static void close_socket(struct gb_net_conn *conn)
{
    gb_net_tls_close(&conn->tls);
    if (conn->fd >= 0) {
        close(conn->fd); /* also removes it from the epoll set */
        conn->fd = -1;
    }
}

void gb_net_conn_close(struct gb_net_conn *conn)
{
    close_socket(conn);
    gb_samples_fini(&conn->samples);
    free(conn->requests);
    free(conn->out);
    conn->requests = NULL;
    conn->out = NULL;
}

int gb_net_conn_reconnect(struct gb_net_conn *conn)
{
    struct gb_net_thread *thread = conn->thread;
    thread->in_flight -= conn->in_flight;
    conn->head = 0;
    conn->in_flight = 0;
    conn->out_len = 0;
    conn->out_sent = 0;
    conn->body_bytes = 0;
    conn->crlf_left = 0;
    conn->in_value = false;
    close_socket(conn);
    return open_socket(conn);
}

/* ---- requests ------------------------------------------------------------------------------ */

bool gb_net_conn_is_free(const struct gb_net_conn *conn)
{
    return conn->in_flight < conn->thread->load->depth && conn->body_bytes == 0 &&
           conn->crlf_left == 0;
}

uint64_t gb_net_thread_object(const struct gb_net_thread *thread, uint64_t position)
{
    const struct gb_net_set *set = thread->load->set;
    if (thread->load->in_turn) {
        return position % set->corpus.count;
    }
    return set->schedule.objects[(thread->load->first + position) % set->schedule.count];
}

/* Ensures that `bytes` more fit in the output buffer. Returns 0 or -ENOMEM. */
static int reserve_output(struct gb_net_conn *conn, size_t bytes)
{
    if (conn->out_sent == conn->out_len) {
        conn->out_sent = 0;
        conn->out_len = 0;
    }
    if (conn->out_capacity - conn->out_len >= bytes) {
        return 0;
    }
    size_t capacity = (conn->out_len + bytes) * 2;
    unsigned char *out = realloc(conn->out, capacity);
    if (!out) {
        return -ENOMEM;
    }
    conn->out = out;
    conn->out_capacity = capacity;
    return 0;
}

static void append_bytes(struct gb_net_conn *conn, const void *data, size_t len)
{
    GB_ASSERT(conn->out_capacity - conn->out_len >= len);
    memcpy(conn->out + conn->out_len, data, len);
    conn->out_len += len;
}

static void append_text(struct gb_net_conn *conn, const char *text)
{
    append_bytes(conn, text, strlen(text));
}

static void append_key(struct gb_net_conn *conn, uint64_t object)
{
    char key[GB_CORPUS_KEY_MAX];
    append_bytes(conn, key, gb_corpus_key(&conn->thread->load->set->corpus, object, key));
}

/* Appends a request of memcached's binary protocol: a get, or a set without its value. Flags,
 * expiry, opaque and cas are 0. */
static void append_binary_request(struct gb_net_conn *conn, uint64_t object, bool is_set,
                                  uint64_t size)
{
    enum { HEADER = 24, SET_EXTRAS = 8 };
    char key[GB_CORPUS_KEY_MAX];
    size_t key_len = gb_corpus_key(&conn->thread->load->set->corpus, object, key);
    unsigned char extras = is_set ? SET_EXTRAS : 0;
    unsigned char head[HEADER + SET_EXTRAS] = {0x80, is_set, 0, (unsigned char)key_len, extras};
    uint32_t body = htonl((uint32_t)(extras + key_len + size));
    memcpy(head + 8, &body, sizeof(body));
    append_bytes(conn, head, HEADER + (size_t)extras);
    append_bytes(conn, key, key_len);
}

static void append_redis_request(struct gb_net_conn *conn, uint64_t object, bool is_set,
                                 uint64_t size)
{
    char key[GB_CORPUS_KEY_MAX];
    char length[HEAD_SPACE];
    size_t key_len = gb_corpus_key(&conn->thread->load->set->corpus, object, key);
    append_text(conn, is_set ? "*3\r\n$3\r\nSET\r\n" : "*2\r\n$3\r\nGET\r\n");
    snprintf(length, sizeof(length), "$%zu\r\n", key_len);
    append_text(conn, length);
    append_bytes(conn, key, key_len);
    append_text(conn, "\r\n");
    if (is_set) {
        snprintf(length, sizeof(length), "$%" PRIu64 "\r\n", size);
        append_text(conn, length);
    }
}

/* The part of an object that a get requests. */
struct expected_value {
    const struct gb_net_set *set;
    uint64_t object;
    uint64_t offset;
    uint64_t bytes;
};

/* Returns the part of `object` that the request covers. A range's offset depends only on the
 * request's position, so it can be computed again to verify the reply. */
static struct expected_value requested_part(const struct gb_net_load *load,
                                            const struct gb_net_request *request, uint64_t object)
{
    uint64_t size = load->set->corpus.sizes[object];
    uint64_t schedule_position = load->first + request->position;
    struct expected_value value = {.set = load->set, .object = object, .bytes = size};
    if (load->http.range_bytes > 0) {
        value.bytes = load->http.range_bytes;
        GB_ASSERT(value.bytes <= size);
        value.offset = load->http.random ? gb_rng_mix(schedule_position) % (size - value.bytes + 1)
                                         : schedule_position % (size / value.bytes) * value.bytes;
    }
    return value;
}

static void append_http_get(struct gb_net_conn *conn, const struct gb_net_request *request)
{
    const struct gb_net_load *load = conn->thread->load;
    uint64_t object = gb_net_thread_object(conn->thread, request->position);
    char text[HEAD_SPACE];
    append_text(conn, "GET /");
    append_text(conn, load->http.prefix ? load->http.prefix : "");
    append_key(conn, object);
    append_text(conn, load->http.query ? load->http.query : "");
    if (load->http.unique) {
        snprintf(text, sizeof(text), "?%" PRIu64, load->first + request->position);
        append_text(conn, text);
    }
    append_text(conn, " HTTP/1.1\r\nHost: 127.0.0.1\r\n");
    if (load->http.range_bytes > 0) {
        struct expected_value value = requested_part(load, request, object);
        snprintf(text, sizeof(text), "Range: bytes=%" PRIu64 "-%" PRIu64 "\r\n", value.offset,
                 value.offset + value.bytes - 1);
        append_text(conn, text);
    }
    append_text(conn, "\r\n");
}

static int append_get(struct gb_net_conn *conn, const struct gb_net_request *request)
{
    const struct gb_net_thread *thread = conn->thread;
    int rc = reserve_output(conn, 2 * (size_t)HEAD_SPACE + (size_t)request->keys * KEY_SPACE);
    if (rc < 0) {
        return rc;
    }
    if (thread->load->protocol == GB_NET_HTTP) {
        append_http_get(conn, request);
        return 0;
    }
    if (thread->load->protocol != GB_NET_MEMCACHE) {
        GB_ASSERT(request->keys == 1);
        const uint64_t object = gb_net_thread_object(thread, request->position);
        if (thread->load->protocol == GB_NET_REDIS) {
            append_redis_request(conn, object, false, 0);
        } else {
            append_binary_request(conn, object, false, 0);
        }
        return 0;
    }
    append_text(conn, "get");
    for (uint32_t i = 0; i < request->keys; i++) {
        append_text(conn, " ");
        append_key(conn, gb_net_thread_object(thread, request->position + i));
    }
    append_text(conn, "\r\n");
    return 0;
}

/* Appends a set or PUT. A small value is copied into the output; a large one is left for
 * send_body. */
static int append_set(struct gb_net_conn *conn, const struct gb_net_request *request)
{
    struct gb_net_thread *thread = conn->thread;
    uint64_t object = gb_net_thread_object(thread, request->position);
    uint64_t size = thread->load->set->corpus.sizes[object];
    bool is_http = thread->load->protocol == GB_NET_HTTP;
    bool is_text = !is_http && thread->load->protocol != GB_NET_BINARY;
    char numbers[HEAD_SPACE];
    int rc =
        reserve_output(conn, 2 * HEAD_SPACE + KEY_SPACE + (size <= SMALL_BYTES ? (size_t)size : 0));
    if (rc < 0) {
        return rc;
    }
    if (thread->load->protocol == GB_NET_REDIS) {
        append_redis_request(conn, object, true, size);
    } else if (is_text || is_http) {
        snprintf(numbers, sizeof(numbers),
                 is_http ? " HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %llu\r\n\r\n"
                         : " 0 0 %llu\r\n",
                 (unsigned long long)size);
        append_text(conn, is_http ? "PUT /" : "set ");
        append_key(conn, object);
        append_text(conn, numbers);
    } else {
        append_binary_request(conn, object, true, size);
    }
    if (size > SMALL_BYTES) {
        conn->body_object = object;
        conn->body_bytes = size;
        conn->body_sent = 0;
        conn->crlf_left = is_text ? 2 : 0;
        return 0;
    }
    if (size > 0) {
        append_bytes(conn, gb_payload_window_prepare(&thread->window, object, size, 0, size),
                     (size_t)size);
    }
    if (is_text) {
        append_text(conn, "\r\n");
    }
    return 0;
}

/* Claims up to `keys` consecutive positions and stores the first in *position. Returns the number
 * claimed, which is 0 once the limit is reached. */
static uint32_t claim_positions(struct gb_net_thread *thread, uint32_t keys, uint64_t *position)
{
    uint64_t first = atomic_fetch_add_explicit(thread->next, keys, memory_order_relaxed);
    if (first >= thread->limit) {
        thread->is_exhausted = true;
        return 0;
    }
    *position = first;
    return (uint32_t)gb_min(keys, thread->limit - first);
}

/* Chooses the next request: a refill if one is waiting, otherwise a set or a get according to
 * set_share. The result's `keys` is 0 if no request is left. */
static struct gb_net_request choose_request(struct gb_net_thread *thread)
{
    const struct gb_net_load *load = thread->load;
    struct gb_net_request request = {.is_set = true};
    if (thread->missed_count > 0) {
        request.is_refill = true;
        request.position = thread->missed[--thread->missed_count];
        request.keys = 1;
        return request;
    }
    request.is_set = load->set_share > 0 && gb_rng_unit(&thread->rng) < load->set_share;
    request.keys = claim_positions(thread, request.is_set || load->keys == 0 ? 1 : load->keys,
                                   &request.position);
    return request;
}

int gb_net_conn_queue_request(struct gb_net_conn *conn, uint64_t due_ns, uint64_t now_ns)
{
    struct gb_net_thread *thread = conn->thread;
    const struct gb_net_load *load = thread->load;
    struct gb_net_request request = choose_request(thread);
    if (request.keys == 0) {
        return 0;
    }
    request.due_ns = due_ns ? due_ns : now_ns;
    request.sent_ns = now_ns;
    bool is_set = request.is_set;
    int rc;
    if (is_set) {
        rc = append_set(conn, &request);
    } else {
        rc = append_get(conn, &request);
    }
    if (rc < 0) {
        return rc;
    }
    conn->requests[(conn->head + conn->in_flight) % load->depth] = request;
    conn->in_flight++;
    thread->in_flight++;
    return 1;
}

/* ---- sending -------------------------------------------------------------------------------- */

static ssize_t transmit(struct gb_net_conn *conn, const void *data, size_t len, int flags)
{
    if (conn->tls.session) {
        return gb_net_tls_send(&conn->tls, data, len);
    }
    return send(conn->fd, data, len, MSG_NOSIGNAL | MSG_DONTWAIT | flags);
}

/* Sends one piece of the large value, or of the CRLF after it. Returns as send(2) does. */
static ssize_t send_body(struct gb_net_conn *conn)
{
    struct gb_net_thread *thread = conn->thread;
    if (conn->body_bytes == 0) {
        static const char line_end[] = {'\r', '\n'};
        ssize_t sent =
            transmit(conn, line_end + sizeof(line_end) - conn->crlf_left, conn->crlf_left, 0);
        conn->crlf_left -= sent > 0 ? (size_t)sent : 0;
        return sent;
    }
    uint64_t len = gb_min(conn->body_bytes - conn->body_sent, BODY_CHUNK_BYTES);
    const void *data = gb_payload_window_prepare(&thread->window, conn->body_object,
                                                 conn->body_bytes, conn->body_sent, len);
    ssize_t sent = transmit(conn, data, (size_t)len, 0);
    conn->body_sent += sent > 0 ? (uint64_t)sent : 0;
    if (conn->body_sent == conn->body_bytes) {
        conn->body_bytes = 0;
    }
    return sent;
}

int gb_net_conn_flush(struct gb_net_conn *conn)
{
    size_t flushed = 0;
    bool full = false;
    while (!full && flushed < FLUSH_MAX_BYTES) {
        ssize_t sent;
        if (conn->out_sent < conn->out_len) {
            int more = conn->body_bytes > 0 ? MSG_MORE : 0;
            sent = transmit(conn, conn->out + conn->out_sent, conn->out_len - conn->out_sent, more);
            conn->out_sent += sent > 0 ? (size_t)sent : 0;
        } else if (conn->body_bytes > 0 || conn->crlf_left > 0) {
            sent = send_body(conn);
        } else {
            break;
        }
        if (sent < 0 && errno != EAGAIN && errno != EINTR) {
            return -errno;
        }
        full = sent < 0 && errno == EAGAIN;
        flushed += sent > 0 ? (size_t)sent : 0;
    }
    bool left = conn->out_sent < conn->out_len || conn->body_bytes > 0 || conn->crlf_left > 0;
    return left == conn->wants_out ? 0 : update_epoll(conn, EPOLL_CTL_MOD, left);
}

/* ---- receiving ------------------------------------------------------------------------------ */

/* Returns true if `data` matches the expected value, `arg`, at `offset` within the requested
 * part. */
static bool matches_expected(void *arg, uint64_t offset, const void *data, size_t len)
{
    const struct expected_value *value = arg;
    return gb_payload_verify(&value->set->payload, value->object,
                             value->set->corpus.sizes[value->object], value->offset + offset, data,
                             len);
}

/* Finds the requested key to which a new value belongs, and records it in `conn`. Values arrive in
 * the order of the keys, with misses omitted, so the search starts after the previous hit. HTTP and
 * binary replies name no key and match the first candidate. Returns false if no key matches. */
static bool find_value(struct gb_net_conn *conn, const struct gb_net_request *request,
                       const struct gb_net_event *event)
{
    const struct gb_net_thread *thread = conn->thread;
    for (uint32_t i = request->hits > 0 ? conn->value_index + 1 : 0; i < request->keys; i++) {
        uint64_t object = gb_net_thread_object(thread, request->position + i);
        char key[GB_CORPUS_KEY_MAX];
        size_t len = gb_corpus_key(&thread->load->set->corpus, object, key);
        if (!event->key || (len == event->key_len && memcmp(key, event->key, len) == 0)) {
            conn->value_object = object;
            conn->value_index = i;
            return true;
        }
    }
    return false;
}

/* Finishes the value being received, if any. Marks the request as wrong if the length or the
 * samples differ, or if the status is 206 without a range request or vice versa. */
static void end_value(struct gb_net_conn *conn, struct gb_net_request *request)
{
    if (!conn->in_value) {
        return;
    }
    const struct gb_net_load *load = conn->thread->load;
    struct expected_value value = requested_part(load, request, conn->value_object);
    uint64_t compared = 0;
    conn->in_value = false;
    bool is_part = conn->reply.code == 206;
    if (conn->samples.bytes != value.bytes || is_part != (load->http.range_bytes > 0) ||
        !gb_samples_match(&conn->samples, matches_expected, &value, &compared)) {
        request->is_wrong = true;
    }
}

/* Samples the next piece of a value. If load->whole is set, also verifies all of its bytes. */
static void on_body(struct gb_net_conn *conn, struct gb_net_request *request,
                    const struct gb_net_event *event, uint64_t now_ns)
{
    const struct gb_net_load *load = conn->thread->load;
    struct expected_value value = requested_part(load, request, conn->value_object);
    if (request->first_byte_ns == 0) {
        request->first_byte_ns = now_ns;
    }
    if (load->whole && !request->is_wrong) {
        request->is_wrong = !matches_expected(&value, conn->samples.bytes, event->data, event->len);
    }
    gb_samples_add(&conn->samples, event->data, event->len);
}

/* Adds a successful request to the latency histograms, unless time_every excludes it. */
static void record_latencies(const struct gb_net_thread *thread,
                             const struct gb_net_request *request, uint64_t now_ns)
{
    struct gb_net_counters *counters = thread->counters;
    unsigned timed = thread->load->time_every;
    if (timed > 0 && request->position % timed != timed - 1) {
        return;
    }
    if (request->is_set) {
        gb_histogram_add(&counters->set_ns, now_ns - request->due_ns);
    } else if (request->hits > 0) {
        uint64_t first_ns = request->first_byte_ns ? request->first_byte_ns : now_ns;
        gb_histogram_add(&counters->first_ns, first_ns - request->due_ns);
        gb_histogram_add(&counters->get_ns, now_ns - request->due_ns);
    }
    gb_histogram_add(&counters->sent_ns, now_ns - request->sent_ns);
}

/* Returns the total size of the request's objects, according to the corpus. Any bytes that a server
 * sent beyond those sizes are wrong anyway. */
static uint64_t request_bytes(const struct gb_net_thread *thread,
                              const struct gb_net_request *request)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < request->keys; i++) {
        bytes +=
            thread->load->set->corpus.sizes[gb_net_thread_object(thread, request->position + i)];
    }
    return bytes;
}

static void count_request(struct gb_net_thread *thread, const struct gb_net_request *request,
                          enum gb_net_status status)
{
    struct gb_net_counters *counters = thread->counters;
    uint64_t bytes = request_bytes(thread, request);
    counters->requests++;
    if (status == GB_NET_REFUSED) {
        counters->refused++;
    }
    if (request->is_refill) {
        if (status == GB_NET_DONE) {
            counters->refilled++;
        }
        return;
    }
    if (request->is_set) {
        counters->sets++;
        if (status == GB_NET_DONE) {
            counters->stored++;
        }
        counters->set_bytes += status == GB_NET_DONE ? bytes : 0;
        return;
    }
    counters->asked += request->keys;
    counters->hits += request->hits;
    if (status == GB_NET_DONE || status == GB_NET_MISSING) {
        counters->misses += request->keys - request->hits;
    }
}

/* Completes the oldest request. Counts it if the warm-up has ended, and queues a refill if it
 * missed. */
static void on_reply(struct gb_net_conn *conn, struct gb_net_request *request,
                     enum gb_net_status status, uint64_t now_ns)
{
    struct gb_net_thread *thread = conn->thread;
    end_value(conn, request);
    /* Wrong values and errors invalidate the result, so they count during the warm-up too. */
    if (request->is_wrong) {
        thread->counters->wrong++;
    }
    if (status == GB_NET_ERROR) {
        thread->counters->errors++;
    }
    if (now_ns >= thread->count_from_ns) {
        count_request(thread, request, status);
        if (status == GB_NET_DONE) {
            /* With a modelled link, a request ends when the link has delivered its last byte. */
            record_latencies(thread, request, gb_max(now_ns, request->sent_ns + request->link_ns));
        }
        thread->link_total_ns += request->link_ns;
        thread->last_reply_ns = now_ns;
    }
    if (thread->load->refills && !request->is_set && request->keys == 1 && request->hits == 0 &&
        thread->missed_count < GB_NET_MISSED_MAX) {
        thread->missed[thread->missed_count++] = request->position;
    }
    conn->head = (conn->head + 1) % thread->load->depth;
    conn->in_flight--;
    thread->in_flight--;
}

/* Applies one parser event to the oldest request. Returns 0, -EPROTO for a malformed or unsolicited
 * reply, or -ECONNRESET if the server will close the connection. */
static int on_event(struct gb_net_conn *conn, const struct gb_net_event *event, uint64_t now_ns)
{
    struct gb_net_request *request = &conn->requests[conn->head];
    if (event->kind == GB_NET_MORE) {
        return 0;
    }
    if (event->kind == GB_NET_BAD || conn->in_flight == 0) {
        conn->thread->counters->errors++;
        return -EPROTO;
    }
    if (event->kind == GB_NET_REPLY) {
        on_reply(conn, request, event->status, now_ns);
        return event->closes ? -ECONNRESET : 0;
    }
    if (event->kind == GB_NET_BODY) {
        if (conn->in_value) {
            on_body(conn, request, event, now_ns);
        }
        return 0;
    }
    /* The event is GB_NET_VALUE: finish the previous value and begin the next. */
    end_value(conn, request);
    gb_samples_clear(&conn->samples);
    if (request->is_set) { /* ignore the body of a response to PUT */
        return 0;
    }
    if (!find_value(conn, request, event)) {
        request->is_wrong = true;
        return 0;
    }
    conn->in_value = true;
    request->hits++;
    if (now_ns >= conn->thread->count_from_ns) {
        conn->thread->counters->got_bytes +=
            requested_part(conn->thread->load, request, conn->value_object).bytes;
    }
    return 0;
}

int gb_net_conn_receive(struct gb_net_conn *conn)
{
    struct gb_net_thread *thread = conn->thread;
    ssize_t got;
    if (conn->tls.session) {
        got = gb_net_tls_receive(&conn->tls, thread->in, GB_NET_IN_BYTES);
    } else {
        got = recv(conn->fd, thread->in, GB_NET_IN_BYTES, MSG_DONTWAIT);
    }
    if (got < 0) {
        return errno == EAGAIN || errno == EINTR ? 0 : -errno;
    }
    if (got == 0) {
        return -ECONNRESET;
    }
    uint64_t now_ns = gb_clock_ns();
    const unsigned char *data = thread->in;
    size_t len = (size_t)got;
    struct gb_net_event event;
    int rc;
    thread->received_ns = now_ns;
    /* Pass the bytes through the modelled link. The depth is 1, so they all belong to the oldest
     * request. */
    if (thread->load->link_rate_bps > 0) {
        struct gb_net_request *request = &conn->requests[conn->head];
        const struct gb_chunk chunk = {.bytes = len, .ready_ns = now_ns - request->sent_ns};
        request->link_ns =
            gb_link_chunk_end_ns(thread->load->link_rate_bps, chunk, request->link_ns);
    }
    do {
        size_t used = gb_net_reply_next(&conn->reply, data, len, &event);
        data += used;
        len -= used;
        rc = on_event(conn, &event, now_ns);
    } while (rc == 0 && event.kind != GB_NET_MORE);
    return rc < 0 ? rc : 1;
}
