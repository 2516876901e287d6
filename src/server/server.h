/*
 * The server as a whole: what src/cli fills in and runs. Protocols see it as loop/context.h.
 *
 * gb_server_run is the life of a process: it opens the store and the listeners, runs the loops,
 * tells systemd (if it listens) how it goes, and returns when SIGTERM or SIGINT has been obeyed.
 * gb_server_start and gb_server_stop are the same without signals, for tests.
 *
 * Signals: SIGTERM, SIGINT, SIGUSR1: after drain_delay_ms, drain (stop accepting, finish what has
 * begun up to drain_ms, close the store); each further one ends a wait. SIGHUP: reopen logs, reload
 * what protocols read from files.
 */
#ifndef GB_SERVER_SERVER_H
#define GB_SERVER_SERVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <goblin/goblin.h>

#include "server/loop/context.h"
#include "server/loop/log.h"
#include "server/loop/protocol.h"
#include "server/origin/origin.h"
#include "server/util/limits.h"
#include "server/util/metrics.h"

struct gb_backend;
struct gb_server;

#define GB_SERVER_ADDRESSES_MAX 16u

/* Where one protocol is served. */
struct gb_server_listen {
    const struct gb_protocol *protocol;
    const void *options;    /* the protocol's own; lives as long as the server */
    const char *address;    /* "127.0.0.1:11211", "[::1]:0", ":11211" (all), "/run/x.sock",
                            "unix:relative.sock"; a name is resolved */
    const char *if_exposed; /* a warning for when other hosts can reach it; may be NULL */
    bool tls;
    bool admin;
    bool keeps_idle; /* its connections have no idle timeout unless limits.idle_ms gives one */
};

struct gb_server_options {
    struct goblin_options store; /* memory_bytes is set by the server, log and clocks as they are */
    uint64_t memory_bytes;       /* engine and network together; 0: 256 MiB, less on a small host */
    const enum goblin_mode *asked_mode; /* as goblin_resize_options.mode; may be NULL */
    const char *no_create_flag; /* the option that cleared store.create, for messages; or NULL */
    const char *config_file;    /* where the options came from, to warn of changes; may be NULL */

    struct gb_server_listen listen[GB_SERVER_ADDRESSES_MAX];
    size_t listen_count;
    unsigned unix_mode;    /* permissions of unix sockets; 0: 0700 */
    int backlog;           /* 0: 1024 */
    const char *port_file; /* written once all listen: a line "PROTOCOL ADDRESS" each; NULL: none */
    const char *pid_file;

    unsigned threads; /* loops, lowered to what fits (sizing.h); 0: one per usable CPU */
    struct gb_limits_options limits;
    bool fit_connections;   /* lower limits.connections to what the open-file limit leaves */
    int64_t drain_delay_ms; /* gb_server_run serves so long after a signal, but is not ready */
    struct gb_log_options log;
    struct gb_origin_options origin;
    bool quiet_start; /* no words about how to talk to it on standard output */

    /* Creates another backend than the local one over the store; may be NULL. */
    int (*create_backend)(struct gb_backend **out, void *arg, struct goblin *store,
                          struct gb_log *log, struct goblin_error *error);
    void *create_backend_arg;

    /* Receives the warnings about options that do not fit the host; NULL: they are logged. */
    void (*on_warning)(const char *text);

    /* Called once, when all listeners accept; may be NULL. */
    void (*on_ready)(void *arg, struct gb_server *server);
    void *on_ready_arg;

    int64_t (*clock)(void *arg); /* monotonic milliseconds for deadlines; NULL: CLOCK_MONOTONIC */
    void *clock_arg;
};

/* Returns GOBLIN_OK after a drained end, or the fault, explained. */
int gb_server_run(const struct gb_server_options *options, struct goblin_error *error);

/* Looks at everything that can be looked at without opening anything. */
int gb_server_check(const struct gb_server_options *options, struct goblin_error *error);
/* For --check-config, after that: the store, the files and the addresses. Changes nothing, and
 * works beside a running server. */
int gb_server_check_files(const struct gb_server_options *options, struct goblin_error *error);

/* Returns when all listeners accept. Owns: options are copied, not what they point to. */
int gb_server_start(struct gb_server **out, const struct gb_server_options *options,
                    struct goblin_error *error);
/* Begins to drain; returns at once. Threads: any. */
void gb_server_drain(struct gb_server *server);
/* Drains, ends after drain_ms at the latest, closes the store. Returns what goblin_close does. */
int gb_server_stop(struct gb_server *server);
void gb_server_reload(struct gb_server *server);

/* Whether a listener's address is neither loopback nor a unix socket. */
bool gb_server_is_exposed(const struct gb_listener *listener);

/* ---- a running server. Threads: any -------------------------------------------------------- */

/* The whole machine is ready: the store is open, all listeners accept, it is not draining. */
bool gb_server_ready(const struct gb_server *server);

unsigned gb_server_loop_count(const struct gb_server *server);
struct gb_loop *gb_server_loop(struct gb_server *server, unsigned number);
size_t gb_server_listener_count(const struct gb_server *server);
const struct gb_listener *gb_server_listener(const struct gb_server *server, size_t number);

void gb_server_sum_metrics(struct gb_server *server, struct gb_metrics_snapshot *snapshot);
void gb_server_read_gauges(struct gb_server *server, struct gb_server_gauges *gauges);

#endif
