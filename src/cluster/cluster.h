/*
 * The interface between the command line and a cluster node: creating, resizing, recovering and
 * running the node.
 *
 * A node's directory holds two stores, `journal` and `data`. gb_cluster_init creates them.
 * gb_cluster_attach modifies the options of a server so that the server runs that node.
 *
 * Threads: one at a time.
 * Errors: a negative code, with a message in `error`.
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
    /* To found a new cluster: all its members, including `id`. Every founding member must be given
     * the same name, members and sizes, because they determine the cluster's id and quota. */
    struct gb_kv_members members;
    const char *name;
    /* To create a node that will be added to a running cluster: the id of that cluster. 0: found a
     * new cluster. */
    uint64_t join;
    /* For a new cluster with one member: the path of a backup to start from, or NULL. */
    const char *backup;
    /* Receives the number of objects missing from the backup; may be NULL. */
    uint64_t *missing_objects;

    bool if_absent; /* if `dir` already holds this node, leave it and return GOBLIN_EXISTS */
    bool await_all; /* the node founds its cluster only after every member has responded */

    uint64_t size_bytes;   /* disk space for both stores together; 0: 1 GiB */
    uint64_t memory_bytes; /* the memory that the node will be run with; 0: 256 MiB */
    /* If this flag becomes nonzero, the call fails with -EINTR; may be NULL. */
    const volatile sig_atomic_t *interrupted;
};

/* Creates a node in `options->dir`, and stores the id of its cluster in *cluster_id, which may be
 * NULL. Refuses a directory that already holds a node, but see `if_absent`. A failed call leaves
 * nothing behind. If the process is killed, the next call removes the remains. */
int gb_cluster_init(const struct gb_cluster_init_options *options, uint64_t *cluster_id,
                    struct goblin_error *error);

struct gb_cluster_resizing {
    const char *dir;
    uint64_t size_bytes;
    uint64_t memory_bytes;            /* 0: keep the recorded value */
    void (*report)(const char *text); /* receives lines of progress; may be NULL */

    /* Output, as are the fields below: the quota that the node can hold after the resize.
     * `capacity_keys` is 0 if the node's memory was never recorded. */
    uint64_t capacity_keys;
    uint64_t capacity_bytes;
    uint64_t damaged; /* the number of objects that could not be read */
    /* The node is back at its old size, but the file system is too full to allocate all of that
     * space. */
    bool sparse;
};

/* Changes the disk and memory sizes of a stopped node. If the process is killed, the node refuses
 * to start until the resize has been run again, with the same or other sizes. */
int gb_cluster_resize(struct gb_cluster_resizing *resizing, struct goblin_error *error);

struct gb_cluster_recovery {
    const char *dir;
    struct gb_kv_member member; /* the node's id and addresses in the new cluster */
    bool force;                 /* recover even if the node is known to lack data */

    uint64_t cluster_id;  /* output, as are the fields below */
    uint64_t keys;        /* the number of keys in the data store */
    uint64_t logged_keys; /* the number of keys that it should have according to the log */
};

/* Makes a stopped node the only member of a new cluster. Applies the node's whole journal, and
 * raises the counter from which object versions are drawn. Writes that only other nodes had are
 * lost. */
int gb_cluster_recover(struct gb_cluster_recovery *recovery, struct goblin_error *error);

struct gb_cluster_options {
    const char *dir;
    const char *peer_listen; /* HOST:PORT; NULL: this member's recorded peer address */
    /* An outside HOST:PORT that is forwarded to a gRPC listener, or NULL. */
    const char *grpc_forwarded;
    /* PEM files for mutual TLS between peers: give all three or none. SIGHUP reloads them. */
    const char *peer_cert;
    const char *peer_key;
    const char *peer_ca;
    bool peer_plain;      /* allows peer traffic without TLS on addresses other than loopback */
    bool lease_reads;     /* use leader leases for reads; must be the same on every node */
    uint32_t election_ms; /* the election timeout; 0: 1000 */
};

/* Decides whether a new node should found a cluster or join one, before gb_cluster_init creates the
 * node. Contacts the hosts in `options->members` until one choice is safe, and then sets
 * `options->join` or `options->await_all`. Meanwhile it responds to those hosts at
 * `node->peer_listen`, and passes each reason for waiting to the callback `report`. Returns
 * GOBLIN_EXISTS, without contacting any host, if `options->dir` is not vacant. */
int gb_cluster_discover(struct gb_cluster_init_options *options,
                        const struct gb_cluster_options *node, void (*report)(const char *text),
                        struct goblin_error *error);

struct gb_cluster;

/* Configures `server` to run the node in `options->dir`: sets its store options, its share of the
 * memory and its backend. On entry, `server->memory_bytes` is the node's whole budget. Opens no
 * store.
 * Owns: `options` is copied, but its strings are borrowed. *out must outlive the server, and is
 * freed by gb_cluster_destroy. */
int gb_cluster_attach(struct gb_cluster **out, const struct gb_cluster_options *options,
                      struct gb_server_options *server, struct goblin_error *error);
/* Returns the error with which starting the node would fail, for --check-config. Changes nothing,
 * and also works while the node is running. Writes the address at which it would listen for peers,
 * or "" if that is unknown. */
int gb_cluster_check(const struct gb_cluster *cluster, char *peer, size_t peer_size,
                     struct goblin_error *error);
/* Recreates the directory of the data store if it was deleted. Call it before the server starts. */
int gb_cluster_prepare(struct gb_cluster *cluster, struct goblin_error *error);
void gb_cluster_destroy(struct gb_cluster *cluster);

#endif
