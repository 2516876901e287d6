/* Single, blocking HTTP requests to a node. */
#include <arpa/inet.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/cluster/cluster.h"

/* The timeout of each send and receive. */
#define SOCKET_TIMEOUT_S    60
#define CATCH_UP_TIMEOUT_NS (600 * INT64_C(1000000000)) /* how long a node may take to catch up */
#define METRICS_BYTES       (1u << 20)

static bool send_all(int fd, const void *bytes, size_t len)
{
    for (size_t at = 0; at < len;) {
        ssize_t sent = send(fd, (const char *)bytes + at, len - at, MSG_NOSIGNAL);
        if (sent < 0) {
            return false;
        }
        at += (size_t)sent;
    }
    return true;
}

/* Uses HTTP/1.0, so that the response is not chunked. */
static int exchange(unsigned id, const char *request, struct goblin_slice body, char *response,
                    size_t capacity, struct goblin_error *error)
{
    const struct timeval timeout = {.tv_sec = SOCKET_TIMEOUT_S};
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons(GB_CBENCH_HTTP_PORT),
                                        .sin_addr.s_addr = htonl(GB_WAN_NETWORK + id + 1)};
    char head[256];
    (void)snprintf(head, sizeof(head),
                   "%s HTTP/1.0\r\nHost: node\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n",
                   request, body.len);
    ssize_t len = -1;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)) == 0 &&
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout)) == 0 &&
        connect(fd, (const struct sockaddr *)&address, sizeof(address)) == 0 &&
        send_all(fd, head, strlen(head))) {
        /* Ignore a send error: the node may reject the request early, and its response is more
         * informative. */
        (void)send_all(fd, body.data, body.len);
        len = recv(fd, response, capacity - 1, MSG_WAITALL);
    }
    const char *why = len < 0 ? strerror(errno) : "the answer is not HTTP";
    if (fd >= 0) {
        (void)close(fd);
    }
    response[len > 0 ? len : 0] = '\0';
    if (!gb_has_prefix(response, "HTTP/1.")) {
        return gb_explain_fail(error, -EIO, "%s at node %u: %s", request, id, why);
    }
    return (uint16_t)strtoul(response + strcspn(response, " "), NULL, 10);
}

int gb_cbench_http(unsigned id, const char *request, struct goblin_slice body,
                   char response[GB_CBENCH_RESPONSE_TEXT], struct goblin_error *error)
{
    return exchange(id, request, body, response, GB_CBENCH_RESPONSE_TEXT, error);
}

double gb_cbench_http_metric(unsigned id, const char *name)
{
    struct goblin_error error;
    char *text = malloc(METRICS_BYTES);
    size_t len = strlen(name);
    double total = NAN;
    if (text != NULL && exchange(id, "GET /metrics", (struct goblin_slice){NULL, 0}, text,
                                 METRICS_BYTES, &error) == 200) {
        total = 0;
        for (const char *at = text; (at = strstr(at + 1, name)) != NULL;) {
            if (at[-1] == '\n' && (at[len] == ' ' || at[len] == '{')) {
                total += strtod(at + strcspn(at, " "), NULL);
            }
        }
    }
    free(text);
    return total;
}

int gb_cbench_http_wait_applied(const struct gb_cbench_nodes *nodes, unsigned id,
                                struct goblin_error *error)
{
    char response[GB_CBENCH_RESPONSE_TEXT];
    int64_t until_ns = gb_now_ns() + CATCH_UP_TIMEOUT_NS;
    int rc = 0;
    /* Reads are linearizable, so even a miss shows that the node has applied all earlier writes. */
    while (gb_cbench_http(id, "GET /absent", (struct goblin_slice){NULL, 0}, response, error) !=
           404) {
        rc = gb_cbench_nodes_check(nodes, error);
        if (rc != 0) {
            break;
        }
        if (gb_now_ns() > until_ns) {
            return gb_explain_fail(error, -ETIMEDOUT, "node %u does not catch up", id);
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 20000000}, NULL);
    }
    return rc;
}
