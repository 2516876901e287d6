/* Measures the round-trip time through the router with ICMP echo messages (RFC 792). */
#include <arpa/inet.h>
#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "bench/cluster/wan.h"

#define IP_HEADER_BYTES 20

struct echo {
    uint8_t type; /* 8: request; 0: reply */
    uint8_t code;
    uint16_t checksum;
    uint32_t unused;
    /* The payload, which the reply returns unchanged. */
    int64_t sent_ns;
};

/* Returns the Internet checksum: the complement of the ones' complement sum of all 16-bit words. */
static uint16_t checksum(const struct echo *echo)
{
    uint16_t words[sizeof(*echo) / 2];
    uint32_t sum = 0;
    memcpy(words, echo, sizeof(words));
    for (size_t i = 0; i < sizeof(words) / 2; i++) {
        sum += words[i];
        sum = (sum & 0xffff) + (sum >> 16);
    }
    return (uint16_t)~sum;
}

/* Runs the ping thread: sends a request, records the reply's delay and sleeps 20 ms, until
 * stopped. */
static void *run_pings(void *arg)
{
    struct gb_ping *ping = arg;
    do {
        unsigned char reply[IP_HEADER_BYTES + sizeof(struct echo)];
        struct echo echo = {.type = 8, .sent_ns = gb_now_ns()};
        echo.checksum = checksum(&echo);
        if (send(ping->fd, &echo, sizeof(echo), 0) > 0 &&
            recv(ping->fd, reply, sizeof(reply), 0) == (ssize_t)sizeof(reply) &&
            reply[IP_HEADER_BYTES] == 0) {
            memcpy(&echo, reply + IP_HEADER_BYTES, sizeof(echo));
            gb_histogram_add(&ping->times_ns, (uint64_t)(gb_now_ns() - echo.sent_ns));
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 20000000}, NULL);
    } while (!atomic_load_explicit(&ping->stopping, memory_order_relaxed));
    return NULL;
}

int gb_ping_start(struct gb_ping *ping, unsigned endpoint)
{
    const struct sockaddr_in to = {.sin_family = AF_INET,
                                   .sin_addr.s_addr = htonl(GB_WAN_NETWORK + endpoint + 1)};
    const struct timeval timeout = {.tv_sec = 2};
    gb_histogram_init(&ping->times_ns);
    atomic_init(&ping->stopping, false);
    ping->fd = socket(AF_INET, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_ICMP);
    if (ping->fd < 0) {
        return -errno;
    }
    int rc = setsockopt(ping->fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout)) < 0 ||
                     connect(ping->fd, (const struct sockaddr *)&to, sizeof(to)) < 0
                 ? -errno
                 : -pthread_create(&ping->thread, NULL, run_pings, ping);
    if (rc < 0) {
        (void)close(ping->fd);
    }
    return rc;
}

double gb_ping_stop(struct gb_ping *ping)
{
    atomic_store_explicit(&ping->stopping, true, memory_order_relaxed);
    (void)pthread_join(ping->thread, NULL);
    (void)close(ping->fd);
    return gb_histogram_quantile(&ping->times_ns, 0.5) / 1e6;
}
