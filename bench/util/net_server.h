/*
 * Runs a server under test as a child process. The server gets its own directory and port, its
 * resource usage is read from /proc, and it is stopped by its process id.
 *
 * Threads: a server belongs to the thread that started it. When that thread exits, the server gets
 * SIGTERM.
 */
#ifndef GB_BENCH_NET_SERVER_H
#define GB_BENCH_NET_SERVER_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "goblin/error.h"

enum { GB_NET_ARGUMENTS_MAX = 48, GB_NET_ARGUMENT_TEXT = 4096 };

/* A command line that is built one argument at a time. `words` is NULL-terminated and points into
 * `text`. */
struct gb_net_argv {
    char *words[GB_NET_ARGUMENTS_MAX + 1];
    size_t count;
    char text[GB_NET_ARGUMENT_TEXT];
    size_t used;
};

/* Appends one argument, formatted as by printf. Aborts if the struct is full. */
[[gnu::format(printf, 2, 3)]] void gb_net_argv_add(struct gb_net_argv *argv, const char *format,
                                                   ...);

struct gb_net_server {
    const char *name; /* the peer's name, for messages; borrowed */
    pid_t pid;        /* 0: not running */
    char host[16];    /* the IPv4 address it listens on; "": 127.0.0.1 */
    uint16_t port;
    uint16_t tls_port; /* used only if the server has a certificate */
    int netns;         /* descriptor of its network namespace; 0: that of goblin-bench */
    /* The main function of a server that is built into goblin-bench. The child calls it with
     * `own_arg` instead of executing a program, and exits with its result. NULL for an external
     * program. */
    int (*own)(const struct gb_net_server *server, const void *arg);
    const void *own_arg;
    char dir[PATH_MAX];       /* holds all of the server's files */
    char cgroup[PATH_MAX];    /* its memory cgroup; "": none */
    char io_cgroup[PATH_MAX]; /* from gb_cgroup_throttle; "": none */
};

/* The resources used by a server process and all its descendants. */
struct gb_net_usage {
    double cpu_s;
    uint64_t read_bytes; /* read from block devices */
    uint64_t write_bytes;
    /* The private memory of all processes, plus the shared memory of the process that has the most.
     * Pages that they share thus count once. */
    uint64_t rss_bytes;
};

/* Finds a free port of 127.0.0.1, and reserves it as base/port.h describes. */
int gb_net_server_port(uint16_t *port, struct goblin_error *error);

/* Stores the location of an executable in `path`. A `program` that contains a slash is used as it
 * is; any other is searched for in PATH and the sbin directories. Returns 0 or -ENOENT. */
int gb_net_server_find_program(const char *program, char path[PATH_MAX]);

/* Looks for the goblin program in the directory of goblin-bench. Returns `path`, filled in, if it
 * is there, and otherwise just the name "goblin". */
const char *gb_net_server_find_goblin(char path[PATH_MAX]);

/* Creates a memory cgroup of `bytes`, which the server joins when it is started. Returns a negative
 * errno if the machine does not allow that. */
int gb_net_server_limit_memory(struct gb_net_server *server, uint64_t bytes,
                               struct goblin_error *error);

/* Returns the IPv4 address on which the server listens. */
const char *gb_net_server_host(const struct gb_net_server *server);

/*
 * Starts the server and waits until it accepts connections. Its output goes to <dir>/log. It is
 * pinned to the first `cores` CPUs, or not pinned if `cores` is 0. `argv` is the command line; it
 * is ignored if server->own is set.
 *
 * Errors: the errno of fork. -ECHILD if the process exits before it listens, -ETIMEDOUT, or -EINTR
 * after SIGINT or SIGTERM; for these, `error` includes the last line of the log.
 */
int gb_net_server_start(struct gb_net_server *server, const struct gb_net_argv *argv,
                        unsigned cores, struct goblin_error *error);

/* Returns true if the server has exited by itself, and describes that in `how`: "with code 1" or
 * "by signal 9". Does not reap the process. */
bool gb_net_server_has_ended(const struct gb_net_server *server, char how[32]);

/* Reads the server's resource usage so far. Errors: -ECHILD if the process no longer exists. */
int gb_net_server_usage(const struct gb_net_server *server, struct gb_net_usage *usage);

/* Stops the server with SIGTERM and removes its cgroups. If the server is still running after 20 s,
 * it and its descendants get SIGKILL. Safe to call if the server is not running. Returns 0,
 * -ETIMEDOUT if SIGKILL was needed, or the errno of removing a cgroup. */
int gb_net_server_stop(struct gb_net_server *server);

#endif
