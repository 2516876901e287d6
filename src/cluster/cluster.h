/*
 * A node of the replicated service, as the command line sees it.
 *
 * A node's directory holds two stores, `journal` and `data`. gb_cluster_init creates them;
 * gb_cluster_attach turns the options of a server into those of the node in a directory.
 *
 * Threads: one at a time. Every error is explained in `error`.
 */
#ifndef GB_CLUSTER_CLUSTER_H
#define GB_CLUSTER_CLUSTER_H

#include <signal.h>
#include <stdio.h>

#include "proto/kv/kv.h"

struct gb_server_options;

struct gb_cluster_init_options {
    const char *dir;
    uint64_t id;
    /* Of a new cluster: all its members, `id` among them. Every founding member is given the same
     * name, members and sizes, from which the cluster's id and quota follow. */
    struct gb_kv_members members;
    const char *name;
    /* Of a node that is to be added to a running cluster instead: that cluster's id. */
    uint64_t join;
    /* Of a new cluster with one member: the file of a backup to start from, or NULL. */
    const char *backup;
    uint64_t *lacking; /* gets the number of objects that the backup lacks; may be NULL */

    bool if_absent; /* a directory that holds this node gives GOBLIN_EXISTS, and stays as it is */
    bool await_all; /* the node founds its cluster only when every member has answered */

    uint64_t size_bytes;                      /* of disk, for both stores; 0: 1 GiB */
    uint64_t memory_bytes;                    /* that the node will be run with; 0: 256 MiB */
    const volatile sig_atomic_t *interrupted; /* once not 0, it fails with -EINTR; may be NULL */
};

/* Refuses a directory that holds a node already. A failure leaves nothing behind, and what a kill
 * leaves is removed by the next attempt. *cluster_id may be NULL. */
int gb_cluster_init(const struct gb_cluster_init_options *options, uint64_t *cluster_id,
                    struct goblin_error *error);

struct gb_cluster_resizing {
    const char *dir;
    uint64_t size_bytes;
    uint64_t memory_bytes; /* 0: as recorded */

    /* Filled in: the quota that the node can hold now. No keys: its memory was never recorded. */
    uint64_t capacity_keys;
    uint64_t capacity_bytes;
    uint64_t damaged; /* objects that could not be read */
    bool sparse;      /* it is back at its old size, but the file system is too full to hold that */
};

/* Changes the sizes of a stopped node. After a kill the node does not start until this has been
 * repeated, with any sizes. */
int gb_cluster_resize(struct gb_cluster_resizing *resizing, struct goblin_error *error);

struct gb_cluster_recovery {
    const char *dir;
    struct gb_kv_member member; /* its id and addresses */
    bool force;                 /* accepts a node that is known to lack data */

    uint64_t cluster_id;  /* filled in, as the rest */
    uint64_t keys;        /* that the store has */
    uint64_t logged_keys; /* that the log says it should have */
};

/* Makes the stopped node the only member of a new cluster, with all of its journal, and raises the
 * version. What only other nodes had is lost. */
int gb_cluster_recover(struct gb_cluster_recovery *recovery, struct goblin_error *error);

struct gb_cluster_options {
    const char *dir;
    const char *peer_listen;    /* HOST:PORT; NULL: this member's peer address */
    const char *grpc_forwarded; /* HOST:PORT that leads to a gRPC listener from outside, or NULL */
    /* Mutual TLS between peers: all three, or none. PEM files, read again at SIGHUP. */
    const char *peer_cert;
    const char *peer_key;
    const char *peer_ca;
    bool peer_plain;      /* allows peer traffic without TLS off loopback */
    bool lease_reads;     /* the same on every node */
    uint32_t election_ms; /* 0: 1000 */
};

/* If `options->dir` is vacant, asks the hosts in `options->members` until it is safe to create the
 * node, and sets `join` or `await_all`. Meanwhile it answers them at `node->peer_listen`, and tells
 * `say` what it waits for. GOBLIN_EXISTS: the directory is not vacant, and nothing was asked. */
int gb_cluster_canvass(struct gb_cluster_init_options *options,
                       const struct gb_cluster_options *node, void (*say)(const char *text),
                       struct goblin_error *error);

struct gb_cluster;

/* Sets the store, the memory split and the backend of `server`, whose memory_bytes is the node's
 * whole budget. Opens nothing. Owns: `options` is copied, not what it points to; *out must outlive
 * the server and is freed by gb_cluster_destroy. */
int gb_cluster_attach(struct gb_cluster **out, const struct gb_cluster_options *options,
                      struct gb_server_options *server, struct goblin_error *error);
/* For --check-config: refuses what starting the node would. Changes nothing, and works beside a
 * running node. */
int gb_cluster_check(const struct gb_cluster *cluster, struct goblin_error *error);
/* Before the server starts: makes the directory of a data store that was deleted. */
int gb_cluster_prepare(const struct gb_cluster *cluster, struct goblin_error *error);
void gb_cluster_destroy(struct gb_cluster *cluster);

#endif
