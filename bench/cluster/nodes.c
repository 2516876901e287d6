/* Starts, monitors and stops the node processes of a cluster, and assigns them to data centres. */
#include <errno.h>
#include <signal.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "bench/cluster/cluster.h"
#include "bench/util/interrupt.h"
#include "bench/util/procfs.h"
#include "bench/util/scratch.h"

#define ELECTION_TIMEOUT_NS (60 * INT64_C(1000000000))

const char *gb_cbench_address(char text[GB_CBENCH_ADDRESS_TEXT], unsigned id, unsigned port)
{
    char host[GB_WAN_HOST_TEXT];
    (void)snprintf(text, GB_CBENCH_ADDRESS_TEXT, "%s:%hu", gb_wan_host(host, id),
                   (unsigned short)port);
    return text;
}

void *gb_cbench_nodes_connect(const struct gb_cbench_nodes *nodes, unsigned id,
                              struct goblin_error *error)
{
    char address[GB_CBENCH_ADDRESS_TEXT];
    /* Set the message in advance: connect() fails only for lack of memory. */
    gb_explain_set(error, "out of memory");
    return nodes->system->connect(nodes->options, gb_cbench_address(address, id, GB_CBENCH_PORT));
}

int gb_cbench_nodes_spawn(struct gb_cbench_nodes *nodes, unsigned id, struct goblin_error *error)
{
    return gb_net_server_start(&nodes->servers[id], &nodes->commands[id], 0, error);
}

/* Creates the directory and command line of node `id`, and starts it in its network namespace. */
static int start_node(struct gb_cbench_nodes *nodes, unsigned id, struct goblin_error *error)
{
    struct gb_net_server *server = &nodes->servers[id];
    struct gb_net_argv *argv = &nodes->commands[id];
    server->name = gb_cbench_system_names[nodes->system_id];
    server->port = GB_CBENCH_PORT;
    server->netns = nodes->wan->namespaces[id];
    (void)gb_wan_host(server->host, id);
    (void)snprintf(server->dir, sizeof(server->dir), "%s/node-%u", nodes->scratch, id);
    gb_net_argv_add(argv, "%s", nodes->program);
    int rc = gb_scratch_make(server->dir, error);
    if (rc >= 0) {
        rc = nodes->system->prepare(nodes, id, argv, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_nodes_spawn(nodes, id, error);
}

int gb_cbench_nodes_start(struct gb_cbench_nodes *nodes, struct goblin_error *error)
{
    int rc = 0;
    for (unsigned id = 1; rc >= 0 && id <= nodes->options->nodes; id++) {
        rc = start_node(nodes, id, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_nodes_place(nodes, error);
}

int gb_cbench_nodes_check(const struct gb_cbench_nodes *nodes, struct goblin_error *error)
{
    char how[32];
    for (unsigned id = 1; id <= nodes->options->nodes; id++) {
        if (gb_net_server_has_ended(&nodes->servers[id], how)) {
            return gb_explain_fail(error, -ECHILD, "node %u has ended %s", id, how);
        }
    }
    return gb_interrupt_seen() ? gb_explain_fail(error, -EINTR, "interrupted") : 0;
}

int gb_cbench_nodes_place(struct gb_cbench_nodes *nodes, struct goblin_error *error)
{
    unsigned count = (unsigned)nodes->options->nodes;
    int64_t until_ns = gb_now_ns() + ELECTION_TIMEOUT_NS;
    int rc = 0;
    while ((rc = gb_cbench_nodes_check(nodes, error)) == 0) {
        nodes->leader = nodes->system->find_leader(nodes);
        if (nodes->leader != 0) {
            break;
        }
        if (gb_now_ns() > until_ns) {
            return gb_explain_fail(error, -ETIMEDOUT, "no leader was elected");
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 20000000}, NULL);
    }
    /* Assign two nodes to each data centre, starting with the leader. The client is in the first
     * data centre. */
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        unsigned id = (nodes->leader - 1 + i) % count + 1;
        atomic_store_explicit(&nodes->wan->sites[id],
                              nodes->topology == GB_CBENCH_CROSS_DC ? i / 2 : 0,
                              memory_order_relaxed);
        nodes->near_id = i == 1 ? id : nodes->near_id;
        nodes->far_id = id;
    }
    return rc;
}

void gb_cbench_nodes_usage(const struct gb_cbench_nodes *nodes, double *cpu_s, uint64_t *peak_bytes)
{
    *cpu_s = 0;
    *peak_bytes = 0;
    for (unsigned id = 1; id <= nodes->options->nodes; id++) {
        clockid_t clock = 0;
        struct timespec used;
        uint64_t rss = 0;
        uint64_t peak = 0;
        if (clock_getcpuclockid(nodes->servers[id].pid, &clock) == 0 &&
            clock_gettime(clock, &used) == 0) {
            *cpu_s += (double)used.tv_sec + (double)used.tv_nsec / 1e9;
        }
        if (gb_procfs_rss(nodes->servers[id].pid, &rss, &peak) == 0) {
            *peak_bytes = gb_max(*peak_bytes, peak);
        }
    }
}

void gb_cbench_nodes_stop(struct gb_cbench_nodes *nodes)
{
    for (unsigned id = 1; id <= nodes->options->nodes; id++) {
        if (nodes->servers[id].pid > 0) {
            (void)kill(nodes->servers[id].pid, SIGKILL);
        }
    }
    for (unsigned id = 1; id <= nodes->options->nodes; id++) {
        (void)gb_net_server_stop(&nodes->servers[id]);
        if (nodes->servers[id].dir[0] != '\0') {
            (void)gb_scratch_remove(nodes->servers[id].dir);
        }
    }
}
