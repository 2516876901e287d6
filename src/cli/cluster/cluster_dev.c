/*
 * `goblin cluster dev`: runs the nodes of a cluster as child processes on loopback. It starts the
 * nodes, waits until all are ready, prints their addresses, and stops them on a signal.
 * cluster_layout.h manages their directory.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/publish.h"
#include "base/self.h"
#include "cli/cluster/cluster.h"
#include "cli/cluster/cluster_layout.h"
#include "cli/serve/redis_discovery.h"

#define POLL_NS    50000000
#define READY_S    300u
#define GRACEFUL_S 40u /* time to stop before SIGKILL; a node drains for up to 30 s */

struct dev_settings {
    struct gb_cluster_layout_options layout;
    const char *port_file;
};

static const struct gb_option dev_options[] = {
    GB_OPTION_ROW(NAME, "dir", dev_settings, layout.dir, "DIR",
                  "where the nodes live; created if absent, else reused"),
    GB_OPTION_LIMITED(COUNT, "nodes", dev_settings, layout.nodes, 1, GB_KV_MEMBERS_MAX, "N",
                      "number of nodes (default: 3)"),
    GB_OPTION_ROW(NAME, "port-file", dev_settings, port_file, "FILE",
                  "once all are ready, write lines ID PID PROTOCOL ADDRESS there"),
    GB_OPTION_LIMITED(SIZE, "size", dev_settings, layout.size_bytes, 1, 0, "SIZE",
                      "disk for each node (default: 1G)"),
    GB_OPTION_LIMITED(SIZE, "memory", dev_settings, layout.memory_bytes, 64 * GB_MIB, 0, "SIZE",
                      "RAM for each node (default: 128M)"),
    GB_OPTION_ROW(CHOICE, "leader-reads", dev_settings, layout.leader_reads, "quorum|lease",
                  "as for serve (default: quorum)"),
    GB_OPTION_LIMITED(DURATION, "election-timeout", dev_settings, layout.election_ms, 100, 60000,
                      "TIME", "as for serve (default: 1s)"),
    GB_REDIS_CLUSTER_ROW(dev_settings, layout.redis_cluster),
    {},
};

struct dev {
    struct gb_cluster_layout layout;
    char program[PATH_MAX];        /* the path of this executable */
    pid_t pids[GB_KV_MEMBERS_MAX]; /* indexed by id - 1; 0: not running */
    unsigned running;
    sigset_t signals;     /* blocked, and received by poll_signals */
    sigset_t mask_before; /* the original signal mask, restored in each child */
    bool stopping;
    bool failed; /* a node did not stop cleanly */
};

/* ---- processes ----------------------------------------------------------------------------- */

/* Executes `goblin serve` in a forked child, and never returns. The node gets SIGTERM when the
 * parent dies, so that it does not outlive a parent that is killed. */
static void exec_node(const struct dev *dev, const char *config, int log_fd, pid_t parent)
{
    if (prctl(PR_SET_PDEATHSIG, SIGTERM) == 0 && getppid() == parent &&
        dup2(log_fd, STDOUT_FILENO) >= 0 && dup2(log_fd, STDERR_FILENO) >= 0 &&
        sigprocmask(SIG_SETMASK, &dev->mask_before, NULL) == 0) {
        (void)execl(dev->program, dev->program, "serve", "--quiet", "--config", config,
                    (char *)NULL);
    }
    perror(dev->program);
    _exit(GB_EXIT_ERROR);
}

static int start_node(struct dev *dev, unsigned id, struct goblin_error *error)
{
    char path[GB_CLUSTER_LAYOUT_PATH];
    int log_fd = open(gb_cluster_layout_path(path, &dev->layout, id, ".log"),
                      O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (log_fd < 0) {
        return gb_explain_fail(error, -errno, "%s: %s", path, strerror(errno));
    }
    pid_t parent = getpid();
    pid_t pid = fork();
    if (pid == 0) {
        exec_node(dev, gb_cluster_layout_path(path, &dev->layout, id, ".ini"), log_fd, parent);
    }
    int result = GOBLIN_OK;
    if (pid <= 0) {
        result = gb_explain_fail(error, -errno, "fork: %s", strerror(errno));
    }
    (void)close(log_fd);
    if (pid > 0) {
        dev->pids[id - 1] = pid;
        dev->running++;
    }
    return result;
}

/* Reports the exit of a node, unless it stopped cleanly during the shutdown. Only an unclean exit
 * during the shutdown sets dev->failed. */
static void report_exit(struct dev *dev, unsigned id, int status)
{
    char path[GB_CLUSTER_LAYOUT_PATH];
    bool clean = WIFEXITED(status) ? WEXITSTATUS(status) == 0 : WTERMSIG(status) == SIGTERM;
    if (dev->stopping && clean) {
        return;
    }
    dev->failed = dev->failed || dev->stopping;
    (void)gb_print_error(GB_EXIT_OK, "cluster dev: node %u ended with %s %d; its log is %s", id,
                         WIFEXITED(status) ? "exit code" : "signal",
                         WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status),
                         gb_cluster_layout_path(path, &dev->layout, id, ".log"));
    if (!dev->stopping) {
        (void)gb_print_error(GB_EXIT_OK, "cluster dev: to start it again: %s serve --config %s",
                             dev->program, gb_cluster_layout_path(path, &dev->layout, id, ".ini"));
    }
}

static void reap_nodes(struct dev *dev)
{
    for (unsigned i = 0; i < dev->layout.nodes; i++) {
        int status = 0;
        if (dev->pids[i] != 0 && waitpid(dev->pids[i], &status, WNOHANG) == dev->pids[i]) {
            dev->pids[i] = 0;
            dev->running--;
            report_exit(dev, i + 1, status);
        }
    }
}

/* Waits up to POLL_NS for a signal, and reaps the nodes that have exited. Returns true if the
 * signal requests a stop. */
static bool poll_signals(struct dev *dev)
{
    int signal = sigtimedwait(&dev->signals, NULL, &(struct timespec){.tv_nsec = POLL_NS});
    reap_nodes(dev);
    return signal > 0 && signal != SIGCHLD;
}

static void signal_nodes(const struct dev *dev, int signal)
{
    for (unsigned i = 0; i < dev->layout.nodes; i++) {
        if (dev->pids[i] != 0) {
            (void)kill(dev->pids[i], signal);
        }
    }
}

/* Sends SIGTERM to all nodes and waits for them to exit. Kills them after GRACEFUL_S, or at a
 * further stop signal. */
static void stop_nodes(struct dev *dev)
{
    uint64_t deadline_ns = gb_clock_ns() + GRACEFUL_S * UINT64_C(1000000000);
    reap_nodes(dev);
    dev->stopping = true;
    signal_nodes(dev, SIGTERM);
    /* A suspended node cannot handle SIGTERM until it continues. */
    signal_nodes(dev, SIGCONT);
    while (dev->running > 0) {
        if (poll_signals(dev) || gb_clock_ns() > deadline_ns) {
            signal_nodes(dev, SIGKILL);
        }
    }
}

/* ---- readiness ----------------------------------------------------------------------------- */

static bool is_ready(const struct dev *dev, unsigned id)
{
    char address[32];
    char *text = NULL;
    (void)snprintf(address, sizeof(address), "127.0.0.1:%u",
                   dev->layout.ports[id - 1][GB_PORT_HTTP]);
    const struct gb_client_server server = {.address = address};
    struct goblin_error ignored;
    int result = gb_client_fetch(&text, &server, "/readyz", 256, &ignored);
    free(text);
    return result == GOBLIN_OK;
}

/* Waits until every node is ready. Returns GOBLIN_OK, -EINTR after a stop signal, or an error with
 * a message in `error`. */
static int await_ready(struct dev *dev, struct goblin_error *error)
{
    uint64_t deadline_ns = gb_clock_ns() + READY_S * UINT64_C(1000000000);
    for (unsigned id = 1; id <= dev->layout.nodes;) {
        if (poll_signals(dev)) {
            return -EINTR;
        }
        if (dev->running < dev->layout.nodes) {
            return gb_explain_fail(error, -ECHILD, "a node ended before the cluster was ready");
        }
        if (gb_clock_ns() > deadline_ns) {
            return gb_explain_fail(error, -ETIMEDOUT, "node %u is not ready after %u s", id,
                                   READY_S);
        }
        while (id <= dev->layout.nodes && is_ready(dev, id)) {
            id++;
        }
    }
    return GOBLIN_OK;
}

static void print_ports(FILE *out, const struct dev *dev)
{
    static const char *const names[] = {[GB_PORT_GRPC] = "grpc",
                                        [GB_PORT_HTTP] = "http",
                                        [GB_PORT_MEMCACHE] = "memcache",
                                        [GB_PORT_REDIS] = "redis",
                                        [GB_PORT_SENTINEL] = "redis-sentinel"};
    const unsigned end = dev->layout.has_sentinels ? GB_PORT_COUNT : GB_PORT_SENTINEL;
    for (unsigned i = 0; i < dev->layout.nodes; i++) {
        for (unsigned port = GB_PORT_GRPC; port < end; port++) {
            (void)fprintf(out, "%u %ld %s 127.0.0.1:%u\n", i + 1, (long)dev->pids[i], names[port],
                          dev->layout.ports[i][port]);
        }
    }
}

static int write_port_file(const struct dev *dev, const char *path, struct goblin_error *error)
{
    struct gb_publish out;
    int rc = gb_publish_open(&out, path);
    if (rc == 0) {
        print_ports(out.file, dev);
        rc = gb_publish_close(&out);
    }
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
    }
    return GOBLIN_OK;
}

/* ---- the subcommand ------------------------------------------------------------------------ */

/* Starts the nodes, publishes their addresses once all are ready, and waits for a stop signal. The
 * caller stops the nodes, also after an error. */
static int supervise(struct dev *dev, const char *port_file, struct goblin_error *error)
{
    int result = GOBLIN_OK;
    for (unsigned id = 1; result >= 0 && id <= dev->layout.nodes; id++) {
        result = start_node(dev, id, error);
    }
    if (result >= 0) {
        result = await_ready(dev, error);
    }
    if (result >= 0 && port_file != NULL) {
        result = write_port_file(dev, port_file, error);
    }
    if (result < 0) {
        return result == -EINTR ? GOBLIN_OK : result;
    }
    print_ports(stdout, dev);
    (void)fflush(stdout);
    while (!poll_signals(dev)) {
    }
    return GOBLIN_OK;
}

static void block_signals(struct dev *dev)
{
    static const int awaited[] = {SIGTERM, SIGINT, SIGHUP, SIGCHLD};
    (void)signal(SIGCHLD, SIG_DFL); /* if SIGCHLD were ignored, waitpid would report no exits */
    (void)sigemptyset(&dev->signals);
    for (size_t i = 0; i < GB_ARRAY_LEN(awaited); i++) {
        (void)sigaddset(&dev->signals, awaited[i]);
    }
    (void)sigprocmask(SIG_BLOCK, &dev->signals, &dev->mask_before);
}

static enum gb_exit run_dev(const struct gb_verb_call *call)
{
    const struct dev_settings *settings = call->settings;
    struct goblin_error error = {};
    struct dev dev = {};
    if (settings->layout.dir == NULL) {
        return gb_print_error(GB_EXIT_USAGE, "cluster dev: --dir is required");
    }
    if (realpath(gb_self_path(), dev.program) == NULL) {
        return gb_print_error(GB_EXIT_ERROR, "cluster dev: %s: %s", gb_self_path(),
                              strerror(errno));
    }
    (void)unsetenv("GOBLIN_DEFAULT_ADMIN"); /* an image's one port, which the nodes cannot share */
    block_signals(&dev);
    int result = gb_cluster_layout_open(&dev.layout, &settings->layout, &error);
    if (result < 0) {
        return gb_cluster_print_error("dev", result, &error);
    }
    if (settings->port_file != NULL) {
        /* A file from an earlier run would wrongly signal that the nodes are ready. */
        (void)unlink(settings->port_file);
    }
    result = supervise(&dev, settings->port_file, &error);
    stop_nodes(&dev);
    gb_cluster_layout_close(&dev.layout);
    if (result < 0) {
        return gb_cluster_print_error("dev", result, &error);
    }
    return dev.failed ? GB_EXIT_ERROR : GB_EXIT_OK;
}

const struct gb_verb gb_cluster_dev_verb = {
    .name = "cluster dev",
    .operands = "",
    .summary = "Runs a whole cluster on 127.0.0.1, for development",
    .details = "Each node is a process of its own. One that is killed stays down until you run\n"
               "goblin serve --config DIR/node-ID.ini. SIGTERM or Ctrl-C stops the nodes that\n"
               "dev started. A reused DIR keeps its data and its ports.",
    .options = dev_options,
    .settings_bytes = sizeof(struct dev_settings),
    .run = run_dev,
};
