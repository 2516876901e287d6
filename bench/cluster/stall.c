/*
 * The case `stall`: measures how long small writes wait while a follower receives a full copy, and
 * while a large value is replicated.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/rng.h"
#include "bench/cluster/cluster.h"
#include "bench/util/scratch.h"

#define LARGE_BYTES (64 * GB_MIB)

/* The writers run on their own thread, because only the main thread may start a node. Until it is
 * joined, the writers' thread owns every field except `stop`. */
struct writers {
    const struct gb_cbench_system *system;
    void *connection;
    struct gb_cbench_group groups[2];
    _Atomic bool stop;
    double seconds;
    struct goblin_error error;
};

static void *run_writers(void *arg)
{
    struct writers *writers = arg;
    writers->seconds = gb_cbench_load(writers->system, &writers->connection, writers->groups,
                                      GB_CBENCH_UNLIMITED_S, &writers->error);
    return NULL;
}

/* Forces a full copy: stops the farthest follower, deletes its data store, restarts it and waits
 * until it has caught up. Fails if the node reports no copy. */
static int force_copy(struct gb_cbench_nodes *nodes, struct goblin_error *error)
{
    char store[PATH_MAX + 16];
    char response[GB_CBENCH_RESPONSE_TEXT];
    unsigned id = nodes->far_id;
    (void)gb_net_server_stop(&nodes->servers[id]);
    (void)snprintf(store, sizeof(store), "%s/data/data", nodes->servers[id].dir);
    (void)gb_scratch_remove(store);
    int rc = gb_cbench_nodes_spawn(nodes, id, error);
    if (rc >= 0) {
        rc = gb_cbench_http_wait_applied(nodes, id, error);
    }
    if (rc >= 0) {
        rc = gb_cbench_http(id, "GET /_cluster", (struct goblin_slice){NULL, 0}, response, error);
    }
    if (rc >= 0 &&
        (strstr(response, "\"copies\": ") == NULL || strstr(response, "\"copies\": 0") != NULL)) {
        return gb_explain_fail(
            error, -EIO,
            "node %u needed no copy, because its journal held all the data: raise --keys", id);
    }
    return rc;
}

/* Puts a value of 64 MiB at the leader over HTTP, and waits until all nodes have applied it. */
static int put_large(struct gb_cbench_nodes *nodes, struct goblin_error *error)
{
    char response[GB_CBENCH_RESPONSE_TEXT];
    struct gb_rng rng;
    unsigned char *value = malloc(LARGE_BYTES);
    if (value == NULL) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    gb_rng_init(&rng, 1);
    for (size_t at = 0; at < LARGE_BYTES; at += 8) {
        gb_store_le64(value + at, gb_rng_next(&rng));
    }
    int rc = gb_cbench_http(nodes->leader, "PUT /large", (struct goblin_slice){value, LARGE_BYTES},
                            response, error);
    free(value);
    if (rc >= 0 && rc != 201) {
        return gb_explain_fail(error, -EIO, "a value of 64 MiB was answered with status %d%s", rc,
                               rc == 413 ? ": it needs a --size of 1G" : "");
    }
    /* The event lasts until the last follower has applied the value. */
    for (unsigned id = 1; rc >= 0 && id <= nodes->options->nodes; id++) {
        rc = gb_cbench_http_wait_applied(nodes, id, error);
    }
    return rc;
}

static void pause_for(double seconds)
{
    int64_t ns = (int64_t)(seconds * 1e9);
    (void)nanosleep(&(struct timespec){.tv_sec = ns / 1000000000, .tv_nsec = ns % 1000000000},
                    NULL);
}

/* Triggers `event` while the writers run, and adds its row. The writers also run for a fifth of
 * --duration before and after the event. */
static int write_during_event(struct gb_cbench_nodes *nodes, enum gb_cbench_event event,
                              struct gb_cbench_rows *rows, struct goblin_error *error)
{
    struct writers writers = {.system = nodes->system};
    pthread_t thread;
    writers.groups[0] = (struct gb_cbench_group){.verb = GB_CBENCH_PUT,
                                                 .clients = GB_CBENCH_LOW_WRITERS,
                                                 .keys = nodes->options->keys,
                                                 .stop = &writers.stop};
    gb_histogram_init(&writers.groups[0].latency_ns);
    int rc = gb_cbench_nodes_place(nodes, error);
    if (rc < 0) {
        return -EIO;
    }
    writers.connection = gb_cbench_nodes_connect(nodes, nodes->leader, error);
    if (writers.connection == NULL) {
        return -EIO;
    }
    if (pthread_create(&thread, NULL, run_writers, &writers) != 0) {
        nodes->system->close(writers.connection);
        return gb_explain_fail(error, -EAGAIN, "cannot start a thread");
    }
    pause_for(nodes->options->duration_s / 5);
    if (event == GB_CBENCH_COPY) {
        rc = force_copy(nodes, error);
    } else {
        rc = put_large(nodes, error);
    }
    pause_for(nodes->options->duration_s / 5);
    atomic_store_explicit(&writers.stop, true, memory_order_relaxed);
    (void)pthread_join(thread, NULL);
    if (writers.seconds < 0) {
        if (rc < 0) {
            return rc;
        }
        return gb_explain_fail(error, -EIO, "%s", writers.error.text);
    }
    nodes->system->close(writers.connection);
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_rows_add_event(rows, nodes, event, &writers.groups[0], writers.seconds, error);
}

int gb_cbench_stall(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                    struct goblin_error *error)
{
    int rc = gb_cbench_send_to_all_keys(nodes, GB_CBENCH_PUT, nodes->options->keys, error);
    if (rc >= 0) {
        rc = gb_cbench_http_wait_applied(nodes, nodes->far_id, error);
    }
    if (rc >= 0) {
        rc = write_during_event(nodes, GB_CBENCH_COPY, rows, error);
    }
    if (rc < 0) {
        return rc;
    }
    return write_during_event(nodes, GB_CBENCH_LARGE_VALUE, rows, error);
}
