/* The case `failover`: measures the time from killing the leader until a write succeeds. */
#include <errno.h>
#include <signal.h>

#include "base/clock.h"
#include "base/explain.h"
#include "bench/cluster/cluster.h"
#include "bench/util/interrupt.h"

#define INTERVAL_NS 10000000
#define TIMEOUT_NS  (60 * INT64_C(1000000000))

/* A request that is resent every INTERVAL_NS without waiting for a response. A request that went to
 * the dead leader is lost, and waiting for it would measure the client's timeout instead of the
 * failover. */
struct failover_probe {
    struct gb_cbench_request request; /* must be first: on_probe_done casts it to the probe */
    int64_t succeeded_ns;             /* time of the first success; 0: none yet */
    uint64_t failed;
};

static void on_probe_done(struct gb_cbench_request *request, int status, size_t value_bytes,
                          const char *why)
{
    (void)value_bytes;
    (void)why;
    struct failover_probe *probe = (struct failover_probe *)request;
    if (probe->succeeded_ns == 0) {
        probe->succeeded_ns = status == GOBLIN_OK ? gb_now_ns() : 0;
        if (status < 0) {
            probe->failed++;
        }
    }
}

/* Sends `verb` for key `number` to node `id` repeatedly until it succeeds, and records the time of
 * the success in `probe`. Returns 0, -ENOMEM, -EINTR, or -ETIMEDOUT after a minute. */
static int send_until_success(const struct gb_cbench_nodes *nodes, unsigned id,
                              enum gb_cbench_verb verb, uint64_t number,
                              struct failover_probe *probe, struct goblin_error *error)
{
    static const char value[GB_CBENCH_VALUE_BYTES];
    char key[GB_CBENCH_KEY_TEXT];
    void *connection = gb_cbench_nodes_connect(nodes, id, error);
    if (connection == NULL) {
        return -ENOMEM;
    }
    *probe = (struct failover_probe){.request = {verb,
                                                 gb_cbench_key(key, number),
                                                 {value, verb == GB_CBENCH_PUT ? sizeof(value) : 0},
                                                 on_probe_done}};
    int64_t due_ns = gb_now_ns();
    int64_t until_ns = due_ns + TIMEOUT_NS;
    while (probe->succeeded_ns == 0 && due_ns < until_ns && !gb_interrupt_seen()) {
        if (gb_now_ns() >= due_ns) {
            if (nodes->system->submit(connection, &probe->request) < 0) {
                probe->failed++;
            }
            due_ns = gb_now_ns() + INTERVAL_NS;
        }
        nodes->system->poll(connection, 1);
    }
    nodes->system->close(connection);
    probe->request.key = (struct goblin_slice){NULL, 0};
    if (gb_interrupt_seen()) {
        return gb_explain_fail(error, -EINTR, "interrupted");
    }
    return probe->succeeded_ns != 0
               ? 0
               : gb_explain_fail(error, -ETIMEDOUT, "node %u has served nothing for a minute", id);
}

/*
 * Kills the leader once and adds the failover time to `kills`. The kill directly follows a write,
 * so the followers have their full election timeout ahead of them.
 *
 * Afterwards restarts the old leader and waits until it has caught up, which a stale read of the
 * new key `number` proves.
 */
static int measure_one_kill(struct gb_cbench_nodes *nodes, uint64_t number,
                            struct gb_cbench_group *kills, struct goblin_error *error)
{
    struct failover_probe probe;
    unsigned victim = nodes->leader;
    int rc = send_until_success(nodes, victim, GB_CBENCH_PUT, 0, &probe, error);
    if (rc < 0) {
        return rc;
    }
    int64_t killed_ns = gb_now_ns();
    (void)kill(nodes->servers[victim].pid, SIGKILL);
    (void)gb_net_server_stop(&nodes->servers[victim]);
    rc = send_until_success(nodes, nodes->near_id, GB_CBENCH_PUT, number, &probe, error);
    if (rc < 0) {
        return rc;
    }
    gb_histogram_add(&kills->latency_ns, (uint64_t)(probe.succeeded_ns - killed_ns));
    kills->failed += probe.failed;
    rc = gb_cbench_nodes_spawn(nodes, victim, error);
    if (rc >= 0) {
        rc = send_until_success(nodes, victim, GB_CBENCH_GET_STALE, number, &probe, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_nodes_place(nodes, error);
}

int gb_cbench_failover(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error)
{
    const struct gb_cbench_options *options = nodes->options;
    struct gb_cbench_group kills = {.clients = 1};
    gb_histogram_init(&kills.latency_ns);
    int rc = gb_cbench_send_to_all_keys(nodes, GB_CBENCH_PUT, options->keys, error);
    if (rc >= 0) {
        rc = gb_cbench_nodes_place(nodes, error);
    }
    for (uint64_t i = 0; rc >= 0 && i < options->kills; i++) {
        rc = measure_one_kill(nodes, options->keys + i, &kills, error);
    }
    kills.longest_gap_ns = (int64_t)kills.latency_ns.most;
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_rows_add_event(rows, nodes, GB_CBENCH_KILL, &kills, 0, error);
}
