/* Starts, monitors and stops server processes: see net_server.h. */
#include "bench/util/net_server.h"

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/port.h"
#include "base/self.h"
#include "bench/util/cgroup.h"
#include "bench/util/interrupt.h"
#include "bench/util/procfs.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { POLL_MS = 10, START_MS = 120000, STOP_MS = 20000, LINE_MAX_BYTES = 256 };

void gb_net_argv_add(struct gb_net_argv *argv, const char *format, ...)
{
    va_list arguments;
    char *word = argv->text + argv->used;
    size_t space = sizeof(argv->text) - argv->used;
    va_start(arguments, format);
    int len = vsnprintf(word, space, format, arguments);
    va_end(arguments);
    GB_ASSERT(len >= 0 && (size_t)len < space && argv->count < GB_NET_ARGUMENTS_MAX);
    argv->used += (size_t)len + 1;
    argv->words[argv->count++] = word;
    argv->words[argv->count] = NULL;
}

static void sleep_poll_interval(void)
{
    const struct timespec time = {.tv_nsec = POLL_MS * 1000000L};
    nanosleep(&time, NULL);
}

/* ---- addresses, programs and cgroups -------------------------------------------------------- */

const char *gb_net_server_host(const struct gb_net_server *server)
{
    return server->host[0] ? server->host : "127.0.0.1";
}

int gb_net_server_port(uint16_t *port, struct goblin_error *error)
{
    int result = gb_port_reserve(0);
    if (result < 0) {
        return gb_explain_fail(error, result, "no free port on 127.0.0.1: %s", strerror(-result));
    }
    *port = (uint16_t)result;
    return 0;
}

int gb_net_server_find_program(const char *program, char path[PATH_MAX])
{
    if (strchr(program, '/')) {
        snprintf(path, PATH_MAX, "%s", program);
        return access(path, X_OK) == 0 ? 0 : -ENOENT;
    }
    const char *search_path = getenv("PATH");
    char all[PATH_MAX];
    snprintf(all, sizeof(all), "%s:/usr/local/sbin:/usr/sbin:/sbin",
             search_path ? search_path : "/usr/bin");
    char *rest = NULL;
    for (char *dir = strtok_r(all, ":", &rest); dir; dir = strtok_r(NULL, ":", &rest)) {
        if (snprintf(path, PATH_MAX, "%s/%s", dir, program) < PATH_MAX && access(path, X_OK) == 0) {
            return 0;
        }
    }
    return -ENOENT;
}

const char *gb_net_server_find_goblin(char path[PATH_MAX])
{
    static const char name[] = "goblin";
    if (realpath(gb_self_path(), path) == NULL || strlen(path) >= PATH_MAX - sizeof(name)) {
        return name;
    }
    memcpy(strrchr(path, '/') + 1, name, sizeof(name));
    return access(path, X_OK) == 0 ? path : name;
}

int gb_net_server_limit_memory(struct gb_net_server *server, uint64_t bytes,
                               struct goblin_error *error)
{
    char name[64];
    snprintf(name, sizeof(name), "goblin-bench-%d-%s", (int)getpid(), server->name);
    return gb_cgroup_make(server->cgroup, NULL, name, bytes, error);
}

/* ---- starting ------------------------------------------------------------------------------ */

/* Prepares the forked child: redirects its output to the log, and applies the network namespace,
 * the cgroups and the CPU affinity. On failure, writes the cause to the log if possible and exits
 * with code 127. */
static void set_up_child(const struct gb_net_server *server, unsigned cores, pid_t parent)
{
    char log[PATH_MAX + 8];
    snprintf(log, sizeof(log), "%s/log", server->dir);
    int in = open("/dev/null", O_RDONLY);
    int out = open(log, O_WRONLY | O_CREAT | O_APPEND, 0644);
    if (in < 0 || out < 0 || dup2(in, STDIN_FILENO) < 0 || dup2(out, STDOUT_FILENO) < 0 ||
        dup2(out, STDERR_FILENO) < 0) {
        _exit(127);
    }
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (getppid() != parent) { /* the parent exited before the prctl, so no SIGTERM will arrive */
        _exit(127);
    }
    if (server->netns > 0 && setns(server->netns, CLONE_NEWNET) < 0) {
        perror("setns");
        _exit(127);
    }
    if (server->cgroup[0] && gb_cgroup_join(server->cgroup) < 0) {
        perror(server->cgroup);
        _exit(127);
    }
    if (server->io_cgroup[0] && gb_cgroup_join(server->io_cgroup) < 0) {
        perror(server->io_cgroup);
        _exit(127);
    }
    if (cores > 0) {
        cpu_set_t set;
        CPU_ZERO(&set);
        for (unsigned i = 0; i < cores; i++) {
            CPU_SET(i, &set);
        }
        if (sched_setaffinity(0, sizeof(set), &set) < 0) {
            perror("sched_setaffinity");
            _exit(127);
        }
    }
}

/* Turns the child into the server: calls the built-in main function, or executes the program. */
[[noreturn]] static void exec_server(const struct gb_net_server *server,
                                     const struct gb_net_argv *argv)
{
    if (server->own) {
        signal(SIGTERM, SIG_DFL); /* the inherited handlers only set a flag */
        signal(SIGINT, SIG_DFL);
        _exit(server->own(server, server->own_arg));
    }
    /* A server with its own host is in a private network namespace, and needs no credential. */
    if (server->host[0] != '\0') {
        (void)setenv("GOBLIN_OPEN", "memcache,redis,http,https,grpc", 1);
    }
    execv(argv->words[0], argv->words);
    perror(argv->words[0]);
    _exit(127);
}

static bool is_listening(const struct gb_net_server *server)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(server->port)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool connected = fd >= 0 &&
                     inet_pton(AF_INET, gb_net_server_host(server), &address.sin_addr) == 1 &&
                     connect(fd, (const struct sockaddr *)&address, sizeof(address)) == 0;
    if (fd >= 0) {
        close(fd);
    }
    return connected;
}

/* Copies the last non-empty line of the server's log into `line`. */
static void read_last_log_line(const struct gb_net_server *server, char line[LINE_MAX_BYTES])
{
    char path[PATH_MAX + 8];
    char read[LINE_MAX_BYTES];
    snprintf(path, sizeof(path), "%s/log", server->dir);
    snprintf(line, LINE_MAX_BYTES, "it said nothing");
    FILE *file = fopen(path, "re");
    while (file && fgets(read, sizeof(read), file)) {
        read[strcspn(read, "\n")] = '\0';
        if (read[0]) {
            memcpy(line, read, sizeof(read));
        }
    }
    if (file) {
        fclose(file);
    }
}

static int explain_start_failure(const struct gb_net_server *server, int rc, const char *what,
                                 struct goblin_error *error)
{
    char line[LINE_MAX_BYTES];
    read_last_log_line(server, line);
    gb_explain_set(error, "%s %s: %s", server->name, what, line);
    return rc;
}

int gb_net_server_start(struct gb_net_server *server, const struct gb_net_argv *argv,
                        unsigned cores, struct goblin_error *error)
{
    pid_t parent = getpid();
    fflush(NULL);
    pid_t pid = fork();
    if (pid < 0) {
        gb_explain_set(error, "%s: %s", server->name, strerror(errno));
        return -errno;
    }
    if (pid == 0) {
        set_up_child(server, cores, parent);
        exec_server(server, argv);
    }
    server->pid = pid;
    for (int waited = 0; waited < START_MS && !gb_interrupt_seen(); waited += POLL_MS) {
        int status;
        if (waitpid(pid, &status, WNOHANG) == pid) {
            server->pid = 0;
            return explain_start_failure(server, -ECHILD, "ended before it listened", error);
        }
        if (is_listening(server)) {
            return 0;
        }
        sleep_poll_interval();
    }
    gb_net_server_stop(server);
    return explain_start_failure(server, gb_interrupt_seen() ? -EINTR : -ETIMEDOUT,
                                 "does not listen", error);
}

/* ---- monitoring and stopping ---------------------------------------------------------------- */

enum { TREE_MAX = 64 };

bool gb_net_server_has_ended(const struct gb_net_server *server, char how[32])
{
    siginfo_t info = {.si_pid = 0};
    if (server->pid <= 0 ||
        waitid(P_PID, (id_t)server->pid, &info, WEXITED | WNOHANG | WNOWAIT) < 0 ||
        info.si_pid == 0) {
        return false;
    }
    bool is_exit = info.si_code == CLD_EXITED;
    snprintf(how, 32, is_exit ? "with code %d" : "by signal %d", info.si_status);
    return true;
}

int gb_net_server_usage(const struct gb_net_server *server, struct gb_net_usage *usage)
{
    pid_t pids[TREE_MAX];
    int count = gb_procfs_tree(server->pid, pids, TREE_MAX);
    if (count <= 0) {
        return -ECHILD;
    }
    *usage = (struct gb_net_usage){};
    uint64_t shared_max = 0;
    for (int i = 0; i < count; i++) {
        struct gb_procfs_cost cost;
        if (gb_procfs_cost(pids[i], &cost) == 0) { /* a process may have exited since the listing */
            usage->cpu_s += cost.cpu_s;
            usage->read_bytes += cost.read_bytes;
            usage->write_bytes += cost.write_bytes;
            usage->rss_bytes += cost.private_bytes;
            shared_max = gb_max(shared_max, cost.shared_bytes);
        }
    }
    usage->rss_bytes += shared_max;
    return 0;
}

/* Waits up to `timeout_ms` for the child to exit, and reaps it. Returns false on timeout. */
static bool wait_for_exit(pid_t pid, int timeout_ms)
{
    for (int waited = 0; waited <= timeout_ms; waited += POLL_MS) {
        if (waitpid(pid, NULL, WNOHANG) != 0) {
            return true;
        }
        sleep_poll_interval();
    }
    return false;
}

int gb_net_server_stop(struct gb_net_server *server)
{
    int rc = 0;
    if (server->pid > 0) {
        /* List the descendants now, in case they have to be killed later. */
        pid_t pids[TREE_MAX];
        int count = gb_procfs_tree(server->pid, pids, TREE_MAX);
        kill(server->pid, SIGTERM);
        if (!wait_for_exit(server->pid, STOP_MS)) {
            for (int i = 0; i < count; i++) {
                kill(pids[i], SIGKILL);
            }
            wait_for_exit(server->pid, STOP_MS);
            rc = -ETIMEDOUT;
        }
        server->pid = 0;
    }
    /* Only cgroup version 1 has a separate group for I/O. */
    if (server->io_cgroup[0] && strcmp(server->io_cgroup, server->cgroup) != 0) {
        int removed = gb_cgroup_remove(server->io_cgroup);
        rc = rc < 0 ? rc : removed;
    }
    server->io_cgroup[0] = '\0';
    if (server->cgroup[0]) {
        int removed = gb_cgroup_remove(server->cgroup);
        rc = rc < 0 ? rc : removed;
        server->cgroup[0] = '\0';
    }
    return rc;
}
