/*
 * A load generator for any protocol whose replies are lines, so that protocols can be compared
 * under the same load. tests/perf/redis_hosts.py runs it.
 *
 *     request_loop PORT CLIENTS MILLISECONDS REQUEST LINES
 *
 * It opens CLIENTS connections to PORT on 127.0.0.1. Each sends REQUEST, waits for a reply of LINES
 * lines, and sends again. Each '#' in REQUEST becomes a random digit, which varies the keys. After
 * MILLISECONDS, the program prints the requests per second. A reply that looks like an error of
 * Redis or memcached ends it early.
 */
#include <arpa/inet.h>
#include <err.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/rng.h"

#define CLIENTS_MAX 256
#define TEXT_BYTES  65536

struct client {
    int fd;
    long lines; /* of the current reply */
};

struct load {
    const char *request;
    long lines;
    struct gb_rng rng;
    uint64_t replies;
};

static void send_request(struct load *load, struct client *client)
{
    char text[TEXT_BYTES];
    size_t len = 0;
    for (; load->request[len] != '\0' && len < sizeof(text); len++) {
        const char c = load->request[len];
        text[len] = (char)(c == '#' ? '0' + (int)gb_rng_below(&load->rng, 10) : c);
    }
    client->lines = 0;
    if (write(client->fd, text, len) != (ssize_t)len) {
        err(1, "write");
    }
}

static void receive(struct load *load, struct client *client)
{
    char text[TEXT_BYTES];
    const ssize_t len = read(client->fd, text, sizeof(text));
    if (len <= 0 || (client->lines == 0 && text[0] == '-') ||
        memmem(text, (size_t)len, "ERROR", 5) != NULL) {
        errx(1, "unexpected reply: %.*s", len > 0 ? (int)len : 0, text);
    }
    for (ssize_t i = 0; i < len; i++) {
        if (text[i] == '\n') {
            client->lines++;
        }
    }
    if (client->lines >= load->lines) {
        load->replies++;
        send_request(load, client);
    }
}

static int connect_to(long port)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons((uint16_t)port),
                                        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, (const struct sockaddr *)&address, sizeof(address)) != 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) != 0) {
        err(1, "port %ld", port);
    }
    return fd;
}

int main(int argc, char **argv)
{
    static struct client clients[CLIENTS_MAX];
    const long count = argc == 6 ? strtol(argv[2], NULL, 10) : 0;
    if (count < 1 || count > CLIENTS_MAX) {
        errx(2, "usage: request_loop PORT CLIENTS MILLISECONDS REQUEST LINES");
    }
    struct load load = {.request = argv[4], .lines = strtol(argv[5], NULL, 10)};
    gb_rng_init(&load.rng, 1);
    const int poller = epoll_create1(EPOLL_CLOEXEC);
    for (long i = 0; i < count; i++) {
        clients[i].fd = connect_to(strtol(argv[1], NULL, 10));
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &clients[i]};
        if (epoll_ctl(poller, EPOLL_CTL_ADD, clients[i].fd, &event) != 0) {
            err(1, "epoll");
        }
    }
    const uint64_t begun_ns = gb_clock_ns();
    const uint64_t end_ns = begun_ns + strtoull(argv[3], NULL, 10) * 1000000;
    for (long i = 0; i < count; i++) {
        send_request(&load, &clients[i]);
    }
    while (gb_clock_ns() < end_ns) {
        struct epoll_event events[CLIENTS_MAX];
        const int ready = epoll_wait(poller, events, CLIENTS_MAX, 100);
        for (int i = 0; i < ready; i++) {
            receive(&load, events[i].data.ptr);
        }
    }
    return printf("%.0f\n", (double)load.replies * 1e9 / (double)(gb_clock_ns() - begun_ns)) < 0;
}
