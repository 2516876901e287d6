/*
 * The server's private state. server.c builds and destroys it, server_store.c opens its store, and
 * server_run.c runs it as a process.
 */
#ifndef GB_SERVER_SERVER_INTERNAL_H
#define GB_SERVER_SERVER_INTERNAL_H

#include <limits.h>
#include <stdatomic.h>

#include "server/loop/listen.h"
#include "server/loop/loop.h"
#include "server/memory_advice.h"
#include "server/server.h"
#include "server/sizing.h"

struct gb_server {
    struct gb_server_options options; /* with all defaults filled in; constant */
    struct gb_sizing sizing;
    struct gb_memory_advice advice;
    struct gb_limits limits;
    struct gb_log *log;
    struct goblin *store;
    struct gb_work *work;
    struct gb_backend *backend;
    struct gb_suspects suspects;
    struct gb_part_sweep *sweep; /* NULL: a protocol has one, or the store is not local */

    struct gb_listener listeners[GB_LOOP_LISTENERS_MAX]; /* constant once the loops run */
    struct gb_listen_place places[GB_LOOP_LISTENERS_MAX];
    unsigned listener_count;

    struct gb_context context; /* owns the loops and the origin */
    unsigned loop_count;       /* loops created so far */

    int64_t drain_until_ms;
    _Atomic bool draining;
    _Atomic bool stop_requested;
    bool was_ready;
    bool skip_drain_wait; /* gb_server_stop does not wait for connections */

    _Atomic bool handles_signals; /* gb_server_run is waiting for signals */
};

/* Opens or creates the store. First resizes a cache whose options request another size or more
 * drives. */
int gb_server_open_store(struct gb_server *server, struct goblin_error *error);

/* Adds advice to the error about an absent store, if an option forbids creating it. */
void gb_server_explain_missing_store(const struct gb_server_options *options,
                                     struct goblin_error *error);

/* The file of each drive that holds the superblock, and that an open store keeps locked. */
#define GB_SERVER_SUPERBLOCK "/GOBLIN"

/* Parts of --check-config, in check_store.c and check_files.c. */
int gb_server_check_store(const struct gb_server_options *options, struct goblin_error *error);
bool gb_server_store_is_open(const struct goblin_options *store);
/* These return 0 if files can be created in `path` or in its directory, or a negative errno. */
int gb_server_check_dir(const char *path);
int gb_server_check_parent(const char *path);
/* Writes `path` if it exists, and otherwise its nearest ancestor that does. */
void gb_server_find_ancestor(char out[PATH_MAX], const char *path);
/* Returns whether two paths, which need not exist, are the same. */
bool gb_server_is_same_path(const char *a, const char *b);

/* Returns the listener's name in the port file and the logs: "admin", or its protocol's name. */
const char *gb_server_listener_name(const struct gb_listener *listener);

/* Returns whether all connections have closed or the drain's deadline has passed. */
bool gb_server_drained(const struct gb_server *server);
bool gb_server_stop_requested(const struct gb_server *server);

#endif
