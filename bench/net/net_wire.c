/* Emulates a network link between two namespaces: see net_wire.h. */
#include "bench/net/net_wire.h"

#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/net_server.h"
#include "bench/util/process.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* The bucket holds one frame and SLACK_BYTES, so that a late timer loses little of the rate. */
enum { HEADER_BYTES = 14, SLACK_BYTES = 1514, LATENCY_MS = 100, WORDS_MAX = 24, TEXT_BYTES = 512 };

static const char client_end[] = "gbwire0";
static const char server_end[] = "gbwire1";

/* ---- namespaces ---------------------------------------------------------------------------- */

static int open_current_namespace(void)
{
    int fd = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

/* Creates a network namespace, moves this thread into it, and stores its descriptor in *fd. */
static int make_namespace(int *fd)
{
    if (unshare(CLONE_NEWNET) < 0) {
        return -errno;
    }
    *fd = open_current_namespace();
    return *fd < 0 ? *fd : 0;
}

/* ---- tools --------------------------------------------------------------------------------- */

/* Runs the command `text` in the namespace `netns` and waits for it. Arguments are separated by
 * spaces, without quoting. */
static int run_tool(int netns, const char *text, struct goblin_error *error)
{
    char copy[TEXT_BYTES];
    char path[PATH_MAX];
    char *words[WORDS_MAX + 1] = {NULL};
    size_t count = 0;
    char *rest = NULL;
    snprintf(copy, sizeof(copy), "%s", text);
    for (char *word = strtok_r(copy, " ", &rest); word && count < WORDS_MAX;
         word = strtok_r(NULL, " ", &rest)) {
        words[count++] = word;
    }
    if (gb_net_server_find_program(words[0], path) < 0) {
        gb_explain_set(error, "%s is not installed", words[0]);
        return -ENOENT;
    }
    pid_t pid = fork();
    if (pid < 0) {
        gb_explain_set(error, "%s: %s", words[0], strerror(errno));
        return -errno;
    }
    if (pid == 0) {
        if (setns(netns, CLONE_NEWNET) == 0) {
            execv(path, words);
        }
        _exit(127);
    }
    if (gb_process_wait(pid) != 0) {
        gb_explain_set(error, "refused: %s", text);
        return -EIO;
    }
    return 0;
}

static int set_up_end(int netns, const char *name, const char *address, struct goblin_error *error)
{
    char text[TEXT_BYTES];
    snprintf(text, sizeof(text), "ip address add %s/30 dev %s", address, name);
    int rc = run_tool(netns, text, error);
    /* Disable segmentation offload, so that packets are sent one by one as on a real link. */
    snprintf(text, sizeof(text), "ip link set dev %s gso_max_segs 1 up", name);
    if (rc >= 0) {
        rc = run_tool(netns, text, error);
    }
    if (rc < 0) {
        return rc;
    }
    return run_tool(netns, "ip link set dev lo up", error);
}

/* Creates the veth pair, configures both ends, and limits the rate of the servers' end. */
static int set_up_link(const struct gb_net_wire *wire, uint64_t rate_bps, unsigned mtu_bytes,
                       struct goblin_error *error)
{
    char text[TEXT_BYTES];
    snprintf(text, sizeof(text),
             "ip link add %s mtu %u type veth peer name %s mtu %u netns /proc/%d/fd/%d", client_end,
             mtu_bytes, server_end, mtu_bytes, (int)getpid(), wire->server);
    int rc = run_tool(wire->client, text, error);
    if (rc >= 0) {
        rc = set_up_end(wire->client, client_end, GB_NET_WIRE_CLIENT, error);
    }
    if (rc >= 0) {
        rc = set_up_end(wire->server, server_end, GB_NET_WIRE_SERVER, error);
    }
    snprintf(text, sizeof(text), "tc qdisc add dev %s root tbf rate %llubit burst %u latency %dms",
             server_end, (unsigned long long)rate_bps, mtu_bytes + HEADER_BYTES + SLACK_BYTES,
             LATENCY_MS);
    if (rc < 0) {
        return rc;
    }
    return run_tool(wire->server, text, error);
}

int gb_net_wire_open(struct gb_net_wire *wire, uint64_t rate_bps, unsigned mtu_bytes,
                     struct goblin_error *error)
{
    *wire = (struct gb_net_wire){.client = -1, .server = -1};
    wire->original = open_current_namespace();
    int rc = wire->original < 0 ? wire->original : make_namespace(&wire->server);
    rc = rc < 0 ? rc : make_namespace(&wire->client); /* created last, so the thread stays in it */
    if (rc < 0) {
        gb_explain_set(error, "no network namespaces: %s", strerror(-rc));
    } else {
        rc = set_up_link(wire, rate_bps, mtu_bytes, error);
    }
    if (rc < 0) {
        gb_net_wire_close(wire);
    }
    return rc;
}

void gb_net_wire_close(struct gb_net_wire *wire)
{
    if (wire->original >= 0 && setns(wire->original, CLONE_NEWNET) < 0) {
        perror("goblin-bench net: back from the wire");
    }
    int *const ends[] = {&wire->original, &wire->client, &wire->server};
    for (size_t i = 0; i < GB_ARRAY_LEN(ends); i++) {
        if (*ends[i] >= 0) {
            close(*ends[i]);
            *ends[i] = -1;
        }
    }
}
