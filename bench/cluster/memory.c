/*
 * The case `memory`: measures the nodes' peak RSS while more data than fits in memory is stored and
 * read back. One follower is stopped with SIGSTOP meanwhile, and catches up afterwards.
 */
#include <errno.h>
#include <signal.h>

#include "base/bits.h"
#include "base/explain.h"
#include "bench/cluster/cluster.h"

#define CLIENTS 256u

uint64_t gb_cbench_memory_size(const struct gb_cbench_options *options)
{
    /* A node's quota is a little over half its size, and a smaller share on a small node. */
    double needed = 2.1 * options->overfill * (double)options->memory_bytes;
    return gb_max(options->size_bytes, gb_align_up((uint64_t)needed + 512 * GB_MIB, 64 * GB_MIB));
}

/* Sends `verb` to the leader once for every key. Returns the elapsed seconds, or -1 on an error or
 * a wrong response. */
static double send_for_all_keys(const struct gb_cbench_nodes *nodes, enum gb_cbench_verb verb,
                                struct gb_cbench_group groups[2], struct goblin_error *error)
{
    double bytes = nodes->options->overfill * (double)nodes->options->memory_bytes;
    groups[0] = (struct gb_cbench_group){.verb = verb,
                                         .clients = CLIENTS,
                                         .in_order = true,
                                         .large_values = true,
                                         .keys = (uint64_t)bytes / GB_CBENCH_MEMORY_VALUE_BYTES};
    groups[1].clients = 0;
    gb_histogram_init(&groups[0].latency_ns);
    void *connection = gb_cbench_nodes_connect(nodes, nodes->leader, error);
    if (connection == NULL) {
        return -1;
    }
    double seconds =
        gb_cbench_load(nodes->system, &connection, groups, GB_CBENCH_UNLIMITED_S, error);
    if (seconds < 0) {
        return -1;
    }
    nodes->system->close(connection);
    if (groups[0].failed + groups[0].wrong > 0) {
        return gb_explain_fail(error, -1, "cannot %s the keys: %s",
                               verb == GB_CBENCH_PUT ? "store" : "read",
                               groups[0].failed > 0 ? groups[0].last_error : "some are wrong");
    }
    return seconds;
}

int gb_cbench_memory(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                     struct goblin_error *error)
{
    struct gb_cbench_group writers[2];
    struct gb_cbench_group readers[2];
    int rc = gb_cbench_http_wait_applied(nodes, nodes->far_id, error);
    if (rc < 0) {
        return rc;
    }
    (void)kill(nodes->servers[nodes->far_id].pid, SIGSTOP);
    double seconds = send_for_all_keys(nodes, GB_CBENCH_PUT, writers, error);
    rc = seconds < 0 || send_for_all_keys(nodes, GB_CBENCH_GET, readers, error) < 0 ? -EIO : 0;
    (void)kill(nodes->servers[nodes->far_id].pid, SIGCONT);
    if (rc >= 0) {
        rc = gb_cbench_http_wait_applied(nodes, nodes->far_id, error);
    }
    rc = rc < 0 ? rc : gb_cbench_nodes_place(nodes, error); /* fails if a node has exited */
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_rows_add_event(rows, nodes, GB_CBENCH_STOPPED_FOLLOWER, &writers[0], seconds,
                                    error);
}
