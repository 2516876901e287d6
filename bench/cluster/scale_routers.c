/*
 * The scale case `routers`: memcached sets through HAProxy, and through twemproxy in front of it.
 * Both run in the client's network namespace, configured as in docs/guide/fleet.md.
 *
 * twemproxy has one connection, and its rate depends on the node that HAProxy picks for it. So each
 * round starts a new twemproxy, and the direct clients are a multiple of the nodes: HAProxy's round
 * robin then gives every node the same number of rounds.
 */
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/explain.h"
#include "base/rng.h"
#include "bench/cluster/scale.h"
#include "bench/util/median.h"
#include "bench/util/net_socket.h"

enum { CLIENTS_PER_NODE = 16, ROUNDS_PER_NODE = 2, HAPROXY_PORT = 11300, TWEMPROXY_PORT = 22121 };

static void configure_haproxy(FILE *file, uint64_t nodes)
{
    char address[GB_CBENCH_ADDRESS_TEXT];
    fprintf(file,
            "defaults\n  timeout connect 1s\n  timeout client 1h\n  timeout server 1h\n"
            "  retries 3\n  option redispatch 1\n"
            "  default-server check port %u inter 1s fall 2 rise 1"
            " on-marked-down shutdown-sessions\n"
            "listen memcache0\n  bind 127.0.0.1:%d\n  option httpchk GET /readyz\n",
            GB_CBENCH_HTTP_PORT, HAPROXY_PORT);
    for (unsigned id = 1; id <= nodes; id++) {
        fprintf(file, "  server node%u %s\n", id,
                gb_cbench_address(address, id, GB_SCALE_MEMCACHE_PORT));
    }
}

static void configure_twemproxy(FILE *file)
{
    fprintf(file,
            "clusters:\n  listen: 127.0.0.1:%d\n  hash: crc32a\n  distribution: modula\n"
            "  auto_eject_hosts: false\n  timeout: 15000\n"
            "  servers:\n    - 127.0.0.1:%d:1 cluster00\n",
            TWEMPROXY_PORT, HAPROXY_PORT);
}

static int start_router(struct gb_scale_run *run, struct gb_net_server *router)
{
    char program[PATH_MAX];
    struct gb_net_argv argv = {};
    if (gb_net_server_find_program(router->name, program) < 0) {
        return gb_explain_fail(&run->error, -ENOENT, "%s is not installed", router->name);
    }
    (void)snprintf(router->dir, sizeof(router->dir), "%s", run->nodes->scratch);
    gb_net_argv_add(&argv, "%s", program);
    gb_net_argv_add(&argv, router->port == HAPROXY_PORT ? "-f" : "-c");
    gb_net_argv_add(&argv, "%s/%s.conf", router->dir, router->name);
    FILE *file = fopen(argv.words[2], "we");
    if (file != NULL && router->port == HAPROXY_PORT) {
        configure_haproxy(file, run->nodes->options->nodes);
    } else if (file != NULL) {
        configure_twemproxy(file);
    }
    if (file == NULL || fclose(file) != 0) {
        return gb_explain_fail(&run->error, -EIO, "%s: %s", argv.words[2], strerror(errno));
    }
    return gb_net_server_start(router, &argv, 0, &run->error);
}

static int send_set(struct gb_scale_run *run, int fd, struct gb_rng *rng)
{
    const struct gb_cbench_options *options = run->nodes->options;
    char key[GB_CBENCH_KEY_TEXT + 1] = "";
    char request[64 + GB_CBENCH_MEMORY_VALUE_BYTES];
    (void)gb_cbench_key(key, gb_rng_below(rng, options->keys));
    size_t len = (size_t)snprintf(request, sizeof(request), "set %s 0 0 %u\r\n", key,
                                  (unsigned)options->value_bytes);
    for (size_t at = 0; at < options->value_bytes; at += 8) {
        memcpy(request + len + at, &(uint64_t){gb_rng_next(rng)}, 8);
    }
    len += options->value_bytes;
    request[len++] = '\r';
    request[len++] = '\n';
    if (fd < 0 || !gb_net_socket_send(fd, request, len, 0)) {
        return gb_explain_fail(&run->error, -EIO, "cannot send a set to the router");
    }
    return 0;
}

static int receive_stored(struct gb_scale_run *run, int fd)
{
    static const char stored[] = "STORED\r\n";
    char line[128] = "";
    size_t len = 0;
    while (strchr(line, '\n') == NULL) {
        const ssize_t got = recv(fd, line + len, sizeof(line) - 1 - len, 0);
        if (got <= 0) {
            break;
        }
        len += (size_t)got;
    }
    return strcmp(line, stored) == 0 ? 0
                                     : gb_explain_fail(&run->error, -EIO, "a set got \"%.*s\"",
                                                       (int)strcspn(line, "\r\n"), line);
}

/* Runs closed-loop clients, each on its own connection, for a third of --duration. */
static int measure_sets(struct gb_scale_run *run, const struct gb_net_server *router, double *per_s)
{
    struct pollfd clients[CLIENTS_PER_NODE * GB_WAN_NODES_MAX];
    size_t count = CLIENTS_PER_NODE * run->nodes->options->nodes;
    int64_t start_ns = gb_now_ns();
    int64_t until_ns = gb_scale_deadline(run);
    uint64_t sets = 0;
    struct gb_rng rng;
    int rc = 0;
    gb_rng_init(&rng, (uint64_t)start_ns);
    for (size_t i = 0; i < count; i++) {
        clients[i] = (struct pollfd){.fd = gb_net_socket_open(router, false), .events = POLLIN};
        if (rc >= 0) {
            rc = send_set(run, clients[i].fd, &rng);
        }
    }
    for (size_t pending = count; rc == 0 && pending > 0;) {
        int ready = poll(clients, count, 100);
        bool ending = gb_scale_seconds_since(start_ns) > run->nodes->options->duration_s / 3;
        for (size_t i = 0; rc == 0 && ready > 0 && i < count; i++) {
            if (clients[i].revents != 0) {
                rc = receive_stored(run, clients[i].fd);
                if (ending) {
                    pending--;
                } else if (rc >= 0) {
                    rc = send_set(run, clients[i].fd, &rng);
                }
                sets++;
                until_ns = gb_scale_deadline(run);
            }
        }
        if (gb_scale_is_late(until_ns)) {
            rc = gb_explain_fail(&run->error, -ETIMEDOUT, "timed out or interrupted");
        }
    }
    *per_s = (double)sets / gb_scale_seconds_since(start_ns);
    for (size_t i = 0; i < count; i++) {
        if (clients[i].fd >= 0) {
            (void)close(clients[i].fd);
        }
    }
    return rc;
}

/* Reports the median and the range of the rates, and returns the median. */
static double report_rates(struct gb_scale_run *run, const char *group, double *rates, size_t count)
{
    struct gb_median_range range = gb_median_with_range(rates, count);
    gb_scale_report(run, group, "sets_per_s", range.median);
    gb_scale_report(run, group, "min_per_s", range.min);
    gb_scale_report(run, group, "max_per_s", range.max);
    return range.median;
}

int gb_scale_routers(struct gb_scale_run *run)
{
    struct gb_net_server haproxy = {.name = "haproxy", .port = HAPROXY_PORT};
    struct gb_net_server twemproxy = {.name = "nutcracker", .port = TWEMPROXY_PORT};
    double direct[ROUNDS_PER_NODE * GB_WAN_NODES_MAX];
    double pipelined[ROUNDS_PER_NODE * GB_WAN_NODES_MAX];
    size_t rounds = ROUNDS_PER_NODE * run->nodes->options->nodes;
    int rc = start_router(run, &haproxy);
    for (size_t i = 0; rc >= 0 && i < rounds; i++) {
        rc = start_router(run, &twemproxy);
        if (rc >= 0) {
            rc = measure_sets(run, &haproxy, &direct[i]);
        }
        if (rc >= 0) {
            rc = measure_sets(run, &twemproxy, &pipelined[i]);
        }
        (void)gb_net_server_stop(&twemproxy);
    }
    (void)gb_net_server_stop(&haproxy);
    if (rc >= 0) {
        double baseline = report_rates(run, "haproxy", direct, rounds);
        double median = report_rates(run, "twemproxy", pipelined, rounds);
        gb_scale_report(run, "sets", "ratio", median / baseline);
    }
    return rc;
}
