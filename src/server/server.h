/*
 * The whole server, which src/cli configures and runs. Protocols see it through loop/context.h.
 *
 * gb_server_run is the main function of a server process. It opens the store and the listeners,
 * runs the loops, reports its state to systemd if present, and returns after a shutdown. Tests use
 * gb_server_start and gb_server_stop, which do the same without signals.
 *
 * SIGTERM, SIGINT and SIGUSR1 start a shutdown: after drain_delay_ms the server stops accepting,
 * gives requests in progress up to drain_ms, and closes the store. Each further such signal skips
 * one of these waits. SIGHUP reopens the logs and makes the protocols reload their files.
 */
#ifndef GB_SERVER_SERVER_H
#define GB_SERVER_SERVER_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <goblin/goblin.h>

#include "server/creator.h"
#include "server/exposure.h"
#include "server/loop/context.h"
#include "server/loop/log.h"
#include "server/loop/protocol.h"
#include "server/origin/origin.h"
#include "server/util/limits.h"
#include "server/util/metrics.h"

struct gb_backend;
struct gb_server;

#define GB_SERVER_ADDRESSES_MAX 16u

/* An address at which to serve one protocol. */
struct gb_server_listen {
    const struct gb_protocol *protocol;
    const void *options; /* protocol-specific; must outlive the server */
    /* "127.0.0.1:11211", "[::1]:0", ":11211" (all addresses), "/run/x.sock" or
     * "unix:relative.sock". A host name is resolved. */
    const char *address;
    const char *option; /* that gave the address, without dashes; for messages */
    struct gb_exposure exposure;
    bool tls;
    bool admin;
    bool sentinel;
    bool keeps_idle; /* no idle timeout unless limits.idle_ms is set explicitly */
    /* If the address is in use, the server starts without it, provided that it is a cluster
     * node or has another listener for clients. */
    bool is_optional;
    char own_address[24]; /* storage for an address on loopback that replaces the given one */
};

/* What lowers an explicit limits.connections. */
enum gb_server_fit {
    GB_SERVER_FIT_NOTHING,
    GB_SERVER_FIT_FILES, /* the open-file limit */
    GB_SERVER_FIT_HOST,  /* that, and the memory for socket buffers */
};

struct gb_server_options {
    struct goblin_options store; /* the server sets memory_bytes; it keeps a given log and clock */
    uint64_t memory_bytes;       /* engine and network together; 0: 256 MiB, less on a small host */
    uint64_t node_memory_bytes;  /* the part of a node's --memory that is not in memory_bytes */
    uint64_t node_key_bytes;     /* the store's memory for a node's largest quota of keys */
    /* Returns the --memory of a node whose memory_bytes is `bytes`. It gets create_backend_arg. */
    uint64_t (*node_memory_for)(void *arg, uint64_t bytes);
    const enum goblin_mode *requested_mode; /* as goblin_resize_options.mode; may be NULL */
    enum gb_creator creator;                /* recorded in a new store */
    const char *no_create_flag; /* the option that cleared store.create, for messages; or NULL */
    struct gb_size_flags size_flags; /* NULL members: those of `goblin serve` */
    const char *config_file;         /* the options' source, to warn if it changes; may be NULL */

    struct gb_server_listen listen[GB_SERVER_ADDRESSES_MAX];
    size_t listen_count;
    unsigned unix_mode; /* permissions of unix sockets; 0: 0700 */
    int backlog;        /* 0: 1024 */
    /* Gets one line "PROTOCOL ADDRESS" per listener once all are listening; NULL: no file. */
    const char *port_file;
    const char *pid_file;

    unsigned threads; /* loops, lowered to fit the host (sizing.h); 0: one per usable CPU */
    struct gb_limits_options limits;
    enum gb_server_fit fit_connections;
    /* After a signal, gb_server_run keeps serving for this long while it reports that it is not
     * ready. */
    int64_t drain_delay_ms;
    struct gb_log_options log;
    struct gb_origin_options origin;
    bool quiet_start; /* print no addresses or examples on standard output */

    /* Creates a backend over the store, such as a cluster node. NULL: use the local backend. */
    int (*create_backend)(struct gb_backend **out, void *arg, struct goblin *store,
                          struct gb_log *log, struct goblin_error *error);
    void *create_backend_arg;

    /* Receives the warnings about sizes; NULL: they are logged. */
    void (*on_warning)(const char *text);

    /* Called once, when all listeners accept; may be NULL. */
    void (*on_ready)(void *arg, struct gb_server *server);
    void *on_ready_arg;

    int64_t (*clock)(void *arg); /* monotonic milliseconds for deadlines; NULL: CLOCK_MONOTONIC */
    void *clock_arg;
};

/* Runs the server until a shutdown. Returns GOBLIN_OK after a clean shutdown, or an error
 * with a message in `error`. Once the server has started, its signals stay blocked, so that one
 * which arrives during the stop cannot replace the process's exit status. */
int gb_server_run(const struct gb_server_options *options, struct goblin_error *error);

/* If the address of an admin listener is a bare port, makes it that port on 127.0.0.1. */
void gb_server_complete_admin_address(struct gb_server_listen *listen);

/* Validates the options as far as that is possible without opening anything. */
int gb_server_check(const struct gb_server_options *options, struct goblin_error *error);
/* These check the store and other files, and the addresses, for --check-config; call them after
 * gb_server_check. They change nothing, and work while a server is running on them. `peer` is one
 * more address at which the process will listen, or NULL. */
int gb_server_check_files(const struct gb_server_options *options, struct goblin_error *error);
int gb_server_check_addresses(const struct gb_server_options *options, const char *peer,
                              struct goblin_error *error);
/* The same for the protocols of a standalone server, after those two. */
int gb_server_check_protocols(const struct gb_server_options *options, struct goblin_error *error);

/* These look at a store that the server has not opened. A missing store counts as an empty cache,
 * and one that is in use as not empty. */
enum goblin_mode gb_server_store_mode(const struct goblin_options *store);
bool gb_server_store_is_empty(const struct goblin_options *store);

/* Starts a server, and returns once all listeners accept.
 * Owns: copies *options, but not the data that its pointers refer to. */
int gb_server_start(struct gb_server **out, const struct gb_server_options *options,
                    struct goblin_error *error);
/* Starts draining and returns at once. Threads: any. */
void gb_server_drain(struct gb_server *server);
/* Drains for at most drain_ms, closes the store and frees the server. Returns the result of
 * goblin_close. */
int gb_server_stop(struct gb_server *server);
void gb_server_reload(struct gb_server *server);

/* ---- a running server. Threads: any -------------------------------------------------------- */

/* Returns whether the store is open, all listeners accept, and the server is not draining. */
bool gb_server_ready(const struct gb_server *server);

unsigned gb_server_loop_count(const struct gb_server *server);
struct gb_loop *gb_server_loop(struct gb_server *server, unsigned number);
size_t gb_server_listener_count(const struct gb_server *server);
const struct gb_listener *gb_server_listener(const struct gb_server *server, size_t number);

void gb_server_sum_metrics(struct gb_server *server, struct gb_metrics_snapshot *snapshot);
void gb_server_read_gauges(struct gb_server *server, struct gb_server_gauges *gauges);

#endif
