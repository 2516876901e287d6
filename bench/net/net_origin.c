/* The origin server for the proxy cases: see net_origin.h. */
#include "bench/net/net_origin.h"

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "bench/util/interrupt.h"
#include "bench/util/net_socket.h"
#include "bench/util/pace.h"
#include "bench/util/scratch.h"
#include "proto/http/http_range.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define ETAG "\"1\""

enum { PIECE_BYTES = 256 << 10, HEAD_BYTES = 512, SLOW_NS = 30 * 1000 * 1000 };
enum { RATE_BYTES_PER_S = 32 << 20 };

/* One client connection, owned by the thread that serves it. */
struct net_origin_connection {
    const struct gb_net_origin *origin;
    struct gb_payload_window window;
    int fd;
};

struct net_origin_response {
    uint64_t object;
    uint64_t size;
    struct gb_http_range range;
    uint64_t bytes_per_s; /* 0: unlimited */
    bool is_part;
    bool is_cacheable;
};

/* Returns the value of a header field; its `at` is NULL if the field is absent. `start` has the
 * form "\r\nName: ". */
static struct gb_http_text find_header(const char *request, const char *start)
{
    const char *at = strcasestr(request, start);
    at = at ? at + strlen(start) : NULL;
    return (struct gb_http_text){at, at ? strcspn(at, "\r") : 0};
}

/* Advances *at past `word` and returns true, if the text begins with `word`. */
static bool skip_prefix(const char **at, const char *word)
{
    bool found = strncmp(*at, word, strlen(word)) == 0;
    *at += found ? strlen(word) : 0;
    return found;
}

static bool find_object(const struct gb_corpus *corpus, const char *path,
                        struct net_origin_response *response)
{
    size_t len = strcspn(path, "? ");
    for (uint64_t i = 0; i < corpus->count; i++) {
        char key[GB_CORPUS_KEY_MAX];
        if (gb_corpus_key(corpus, i, key) == len && memcmp(key, path, len) == 0) {
            response->object = i;
            response->size = corpus->sizes[i];
            return true;
        }
    }
    return false;
}

static bool send_error(int fd, const char *status)
{
    char head[HEAD_BYTES];
    int len = snprintf(head, sizeof(head), "HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n", status);
    return gb_net_socket_send(fd, head, (size_t)len, 0);
}

static bool send_head(int fd, const struct net_origin_response *response, int flags)
{
    const struct gb_http_range *range = &response->range;
    char head[HEAD_BYTES];
    char part[HEAD_BYTES / 4] = "";
    if (response->is_part) {
        snprintf(part, sizeof(part), "Content-Range: bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64 "\r\n",
                 range->first, range->first + range->len - 1, response->size);
    }
    int len = snprintf(head, sizeof(head),
                       "HTTP/1.1 %s\r\nContent-Type: application/octet-stream\r\n"
                       "Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT\r\n"
                       "ETag: " ETAG "\r\nAccept-Ranges: bytes\r\nCache-Control: %s\r\n"
                       "%sContent-Length: %" PRIu64 "\r\n\r\n",
                       response->is_part ? "206 Partial Content" : "200 OK",
                       response->is_cacheable ? "max-age=86400" : "no-store", part, range->len);
    return gb_net_socket_send(fd, head, (size_t)len, flags);
}

static bool send_body(struct net_origin_connection *connection,
                      const struct net_origin_response *response)
{
    uint64_t end = response->range.first + response->range.len;
    struct gb_bench_pace pace = {.started_ns = (uint64_t)gb_now_ns(),
                                 .per_s = response->bytes_per_s};
    bool ok = true;
    for (uint64_t at = response->range.first; at < end && ok; at += PIECE_BYTES) {
        uint64_t len = gb_min(end - at, PIECE_BYTES);
        const void *data = gb_payload_window_prepare(&connection->window, response->object,
                                                     response->size, at, len);
        pace.taken += len;
        (void)gb_pace_wait(&pace, UINT64_MAX);
        /* Count before sending, so that the counter includes every byte that a client has
         * received. */
        atomic_fetch_add_explicit(connection->origin->body_bytes, len, memory_order_relaxed);
        ok = gb_net_socket_send(connection->fd, data, (size_t)len, at + len < end ? MSG_MORE : 0);
    }
    return ok;
}

/* Responds to one request. A request for several ranges gets the whole object. Returns false if
 * sending fails. */
static bool handle_request(void *arg, int fd, const char *request)
{
    struct net_origin_connection *connection = arg;
    const char *path = request;
    bool is_head = skip_prefix(&path, "HEAD /");
    if (!is_head && !skip_prefix(&path, "GET /")) {
        return send_error(fd, "501 Not Implemented");
    }
    if (skip_prefix(&path, GB_NET_ORIGIN_SLOW)) {
        nanosleep(&(struct timespec){.tv_nsec = SLOW_NS}, NULL);
    }
    struct net_origin_response response = {.is_cacheable = !skip_prefix(&path, GB_NET_ORIGIN_PASS)};
    response.bytes_per_s = skip_prefix(&path, GB_NET_ORIGIN_RATE) ? RATE_BYTES_PER_S : 0;
    if (!find_object(&connection->origin->set->corpus, path, &response)) {
        return send_error(fd, "404 Not Found");
    }
    struct gb_http_text match = find_header(request, "\r\nIf-Match: ");
    if (match.at && !skip_prefix(&match.at, ETAG)) {
        return send_error(fd, "412 Precondition Failed");
    }
    struct gb_http_ranges ranges;
    enum gb_http_range_answer resolution =
        gb_http_range_resolve(find_header(request, "\r\nRange: "), response.size, &ranges);
    if (resolution == GB_HTTP_RANGE_NONE) {
        return send_error(fd, "416 Range Not Satisfiable");
    }
    response.is_part = resolution == GB_HTTP_RANGE_PART && ranges.count == 1;
    response.range = response.is_part ? ranges.at[0] : (struct gb_http_range){.len = response.size};
    if (is_head) {
        return send_head(fd, &response, 0);
    }
    return send_head(fd, &response, MSG_MORE) && send_body(connection, &response);
}

static void *serve_connection(void *arg)
{
    struct net_origin_connection *connection = arg;
    if (gb_payload_window_open(&connection->window, &connection->origin->set->payload) == 0) {
        gb_net_socket_serve(connection->fd, handle_request, connection);
        gb_payload_window_close(&connection->window);
    }
    close(connection->fd);
    free(connection);
    return NULL;
}

static int accept_connection(const struct gb_net_origin *origin, int listener)
{
    struct net_origin_connection *connection = malloc(sizeof(*connection));
    pthread_t thread;
    if (!connection) {
        return -ENOMEM;
    }
    *connection =
        (struct net_origin_connection){.origin = origin, .fd = gb_net_socket_accept(listener)};
    int rc = connection->fd;
    if (rc >= 0) {
        rc = -pthread_create(&thread, NULL, serve_connection, connection);
    }
    if (rc < 0) {
        free(connection);
        return rc;
    }
    return -pthread_detach(thread);
}

/* Runs the origin; this is the main function of its process. Returns only on failure. */
static int origin_main(const struct gb_net_server *server, const void *arg)
{
    const struct gb_net_origin *origin = arg;
    int listener = gb_net_socket_open(server, true);
    int rc = listener;
    if (rc >= 0 && origin->core >= 0) {
        cpu_set_t cores;
        CPU_ZERO(&cores);
        CPU_SET((size_t)origin->core, &cores);
        rc = sched_setaffinity(0, sizeof(cores), &cores) < 0 ? -errno : 0;
    }
    while (rc >= 0) {
        rc = accept_connection(origin, listener);
    }
    fprintf(stderr, "%s\n", strerror(-rc));
    return 1;
}

int gb_net_origin_start(struct gb_net_origin *origin, const char *dir, struct goblin_error *error)
{
    struct gb_net_server *server = &origin->server;
    void *shared = mmap(NULL, sizeof(*origin->body_bytes), PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) {
        return gb_explain_fail(error, -ENOMEM, "no memory for the origin");
    }
    origin->body_bytes = shared;
    *server = (struct gb_net_server){.name = "origin", .own = origin_main, .own_arg = origin};
    snprintf(server->dir, sizeof(server->dir), "%.*s/origin", PATH_MAX - 64, dir);
    int rc = gb_scratch_make(server->dir, error);
    if (rc >= 0) {
        rc = gb_net_server_port(&server->port, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_net_server_start(server, NULL, 0, error);
}

void gb_net_origin_stop(struct gb_net_origin *origin)
{
    gb_net_server_stop(&origin->server);
    if (origin->body_bytes) {
        munmap((void *)origin->body_bytes, sizeof(*origin->body_bytes));
        origin->body_bytes = NULL;
    }
}

uint64_t gb_net_origin_bytes(const struct gb_net_origin *origin)
{
    return origin->body_bytes ? atomic_load_explicit(origin->body_bytes, memory_order_relaxed) : 0;
}

void gb_net_origin_wait_idle(const struct gb_net_origin *origin)
{
    /* The origin is idle once its counter has not changed for twice the delay of /slow/. */
    uint64_t seen = 0;
    while (gb_net_origin_bytes(origin) != seen && !gb_interrupt_seen()) {
        seen = gb_net_origin_bytes(origin);
        nanosleep(&(struct timespec){.tv_nsec = 2L * SLOW_NS}, NULL);
    }
}
