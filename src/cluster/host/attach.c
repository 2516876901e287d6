/*
 * Attaches a node to a server: the server opens the node's data store as its own store, and uses
 * the node as its backend. Also checks a node's configuration without starting the node.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/tempfile.h"
#include "cluster/host/directory.h"
#include "cluster/host/node_host.h"
#include "cluster/peer/peers.h"
#include "server/server.h"

#define MAPPED_MIN_BYTES (448 << 10)

/* Starts the node. The server calls this once it has opened the data store, `store`. */
static int create_backend(struct gb_backend **out, void *arg, struct goblin *store,
                          struct gb_log *log, struct goblin_error *error)
{
    struct gb_cluster *cluster = arg;
    cluster->data = store;
    cluster->log = log;
    /* Long values pass through several threads. By default each thread's heap would keep the memory
     * of two of them. */
    (void)mallopt(M_MMAP_THRESHOLD, MAPPED_MIN_BYTES);
    (void)mallopt(M_TRIM_THRESHOLD, 2 * MAPPED_MIN_BYTES);
    cluster->plan.journal.log = gb_log_engine;
    cluster->plan.journal.log_arg = log;
    int rc = gb_node_host_start(cluster, error);
    if (rc < 0) {
        gb_node_host_stop(cluster);
        return rc;
    }
    gb_backend_open_spool(&cluster->backend, store, cluster->options.dir, log);
    *out = &cluster->backend;
    return GOBLIN_OK;
}

static uint64_t node_memory_for(void *arg, uint64_t server_bytes)
{
    const struct gb_cluster *cluster = arg;
    return gb_layout_memory_for(&cluster->plan, server_bytes);
}

/* Points the server's options at the node's data store and backend. The operator's options for
 * reads, the index and the device are kept; the journal inherits only the I/O and caching modes. */
static void configure_server(struct gb_cluster *cluster, struct gb_server_options *server)
{
    const struct goblin_options *data = &cluster->plan.data;
    struct goblin_options *store = &server->store;
    server->memory_bytes = data->memory_bytes;
    server->node_memory_bytes = cluster->plan.node_bytes;
    server->node_key_bytes = cluster->plan.key_bytes;
    server->node_memory_for = node_memory_for;
    server->create_backend = create_backend;
    server->create_backend_arg = cluster;
    server->on_ready = gb_placement_set_server;
    server->on_ready_arg = &cluster->placement;
    store->dirs = data->dirs;
    store->dir_count = data->dir_count;
    store->create = data->create;
    store->size_bytes = data->size_bytes;
    store->mode = data->mode;
    store->durability = GOBLIN_DURABILITY_NONE;
    store->keep_expired = data->keep_expired;
    store->preallocate = data->preallocate;
    store->on_loss = gb_repair_queue_add_damaged;
    store->on_loss_arg = &cluster->view.repairs;
    cluster->plan.journal.io = store->io;
    cluster->plan.journal.caching = store->caching;
}

int gb_cluster_attach(struct gb_cluster **out, const struct gb_cluster_options *options,
                      struct gb_server_options *server, struct goblin_error *error)
{
    struct gb_cluster *cluster = calloc(1, sizeof(*cluster));
    if (cluster == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    cluster->backend.ops = &gb_backend_cluster_ops;
    cluster->options = *options;
    cluster->wake_fd = -1;
    cluster->presence_fd = -1;
    (void)pthread_mutex_init(&cluster->lock, NULL);
    (void)pthread_mutex_init(&cluster->watch_lock, NULL);
    TAILQ_INIT(&cluster->local_calls);
    gb_stall_init(&cluster->stall);
    int rc = gb_peers_prepare_options(&cluster->options, error);
    if (rc >= 0) {
        rc = gb_layout_load(&cluster->plan, options->dir, server->memory_bytes, error);
    }
    if (rc >= 0) {
        rc = gb_layout_check_no_resize(options->dir, error);
    }
    if (rc >= 0) {
        rc = gb_summary_find_journal(&cluster->plan, error);
    }
    if (rc < 0) {
        gb_cluster_destroy(cluster);
        return rc;
    }
    configure_server(cluster, server);
    *out = cluster;
    return GOBLIN_OK;
}

/* Fails if the cluster's quota exceeds the capacity of this node. */
static int check_quota(const struct gb_quota *quota, const struct gb_quota *capacity,
                       struct goblin_error *error)
{
    if (gb_quota_fits(quota, capacity)) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error,
                             "the cluster's quota is %" PRIu64 " keys and %" PRIu64
                             " bytes, but this node's memory and disk hold only %" PRIu64
                             " keys and %" PRIu64 " bytes",
                             quota->keys, quota->bytes, capacity->keys, capacity->bytes);
}

int gb_cluster_check(const struct gb_cluster *cluster, char *peer, size_t peer_size,
                     struct goblin_error *error)
{
    const struct gb_layout_plan *plan = &cluster->plan;
    const char *listen = cluster->options.peer_listen;
    struct gb_summary summary;
    if (faccessat(AT_FDCWD, plan->journal_dir, W_OK, AT_EACCESS) != 0) {
        return gb_explain_fail(error, -errno, "%s: %s", plan->journal_dir, strerror(errno));
    }
    int rc = gb_summary_load(&summary, plan, cluster->options.dir, error);
    /* GOBLIN_MISS means a running node without a summary file. Its quota and recorded address are
     * then unknown, and only an explicit --peer-listen is checked. */
    if (rc == GOBLIN_OK) {
        rc = check_quota(&summary.quota, &plan->capacity, error);
        if (rc >= 0) {
            rc = gb_summary_listen_address(&listen, &summary, &cluster->options, error);
        }
    }
    (void)snprintf(peer, peer_size, "%s", listen != NULL ? listen : "");
    return rc < 0 || listen == NULL ? rc : gb_peers_check_address(&cluster->options, listen, error);
}

int gb_cluster_prepare(struct gb_cluster *cluster, struct goblin_error *error)
{
    gb_tempfile_remove_leftovers(cluster->options.dir);
    int rc = gb_directory_ensure_data(cluster->options.dir, error);
    cluster->data_origin = rc == GOBLIN_OK ? GB_DATA_RECREATED : GB_DATA_KEPT;
    return rc < 0 ? rc : GOBLIN_OK;
}

void gb_cluster_destroy(struct gb_cluster *cluster)
{
    if (cluster == NULL) {
        return;
    }
    GB_DEV_ASSERT(!cluster->running && TAILQ_EMPTY(&cluster->local_calls));
    if (cluster->wake_fd >= 0) {
        (void)close(cluster->wake_fd);
    }
    (void)pthread_mutex_destroy(&cluster->lock);
    (void)pthread_mutex_destroy(&cluster->watch_lock);
    gb_stall_fini(&cluster->stall);
    free(cluster);
}
