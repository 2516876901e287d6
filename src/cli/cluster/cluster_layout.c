/* Creates and reopens the directory of `goblin cluster dev`: see cluster_layout.h. */
#include "cli/cluster/cluster_layout.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/port.h"
#include "base/units.h"
#include "cluster/cluster.h"

#define DEFAULT_NODES        3u
#define DEFAULT_SIZE_BYTES   GB_GIB
#define DEFAULT_MEMORY_BYTES (128 * GB_MIB)

/* The range for the nodes' ports. It is below the ports that the kernel assigns to outgoing
 * connections, which could otherwise occupy the ports of a stopped node. */
#define PORT_FIRST 20000u
#define PORT_COUNT 12000u

static int fail_with_errno(struct goblin_error *error, const char *path)
{
    return gb_explain_fail(error, -errno, "%s: %s", path, strerror(errno));
}

char *gb_cluster_layout_path(char out[GB_CLUSTER_LAYOUT_PATH],
                             const struct gb_cluster_layout *layout, unsigned id,
                             const char *suffix)
{
    (void)snprintf(out, GB_CLUSTER_LAYOUT_PATH, "%s/node-%u%s", layout->dir, id, suffix);
    return out;
}

/* ---- a new cluster ------------------------------------------------------------------------- */

static bool has_port(const struct gb_cluster_layout *layout, unsigned port)
{
    for (unsigned i = 0; i < layout->nodes * GB_PORT_COUNT; i++) {
        if (layout->ports[i / GB_PORT_COUNT][i % GB_PORT_COUNT] == port) {
            return true;
        }
    }
    return false;
}

/* Reserves the ports that are 0. The search starts at a position derived from the clock, so that a
 * new cluster is unlikely to take the ports of one that is stopped. */
static int choose_ports(struct gb_cluster_layout *layout, struct goblin_error *error)
{
    unsigned start = (unsigned)(gb_clock_ns() / 1000 % PORT_COUNT);
    for (unsigned i = 0, tried = 0; i < layout->nodes * GB_PORT_COUNT; i++) {
        unsigned *chosen = &layout->ports[i / GB_PORT_COUNT][i % GB_PORT_COUNT];
        for (; *chosen == 0 && tried < PORT_COUNT; tried++) {
            unsigned port = PORT_FIRST + (start + tried) % PORT_COUNT;
            int result = -EADDRINUSE;
            if (!has_port(layout, port)) {
                result = gb_port_reserve((uint16_t)port);
            }
            if (result < 0 && result != -EADDRINUSE) {
                return gb_explain_fail(error, result, "cannot use port %u of 127.0.0.1: %s", port,
                                       strerror(-result));
            }
            *chosen = result >= 0 ? port : 0;
        }
        if (*chosen == 0) {
            return gb_explain_fail(error, -EADDRINUSE, "too few free ports on 127.0.0.1");
        }
    }
    return GOBLIN_OK;
}

static int create_nodes(const struct gb_cluster_layout *layout, struct goblin_error *error)
{
    char dir[GB_CLUSTER_LAYOUT_PATH];
    struct gb_cluster_init_options options = {.dir = dir,
                                              .members.count = layout->nodes,
                                              .name = "dev",
                                              .size_bytes = layout->size_bytes,
                                              .memory_bytes = layout->memory_bytes};
    for (unsigned i = 0; i < layout->nodes; i++) {
        struct gb_kv_member *member = &options.members.list[i];
        *member = (struct gb_kv_member){.id = i + 1, .voter = true};
        (void)snprintf(member->peer, sizeof(member->peer), "127.0.0.1:%u",
                       layout->ports[i][GB_PORT_PEER]);
        (void)snprintf(member->grpc, sizeof(member->grpc), "127.0.0.1:%u",
                       layout->ports[i][GB_PORT_GRPC]);
    }
    int result = GOBLIN_OK;
    for (unsigned id = 1; result >= 0 && id <= layout->nodes; id++) {
        options.id = id;
        (void)gb_cluster_layout_path(dir, layout, id, "");
        result = gb_cluster_init(&options, NULL, error);
    }
    return result;
}

/* Writes the layout file: a line "NODES SIZE MEMORY", one line of ports for each node, a line
 * with their Redis ports, and one with their Sentinel ports. */
static int save_layout(const struct gb_cluster_layout *layout, const char *path,
                       struct goblin_error *error)
{
    FILE *file = fopen(path, "we");
    if (file == NULL) {
        return fail_with_errno(error, path);
    }
    (void)fprintf(file, "%u %" PRIu64 " %" PRIu64 "\n", layout->nodes, layout->size_bytes,
                  layout->memory_bytes);
    for (unsigned i = 0; i < layout->nodes; i++) {
        for (unsigned j = 0; j < GB_PORT_REDIS; j++) {
            (void)fprintf(file, "%u%c", layout->ports[i][j], j + 1 < GB_PORT_REDIS ? ' ' : '\n');
        }
    }
    for (unsigned j = GB_PORT_REDIS; j < GB_PORT_COUNT; j++) {
        for (unsigned i = 0; i < layout->nodes; i++) {
            (void)fprintf(file, "%u%c", layout->ports[i][j], i + 1 < layout->nodes ? ' ' : '\n');
        }
    }
    if (fclose(file) == 0) {
        return GOBLIN_OK;
    }
    return fail_with_errno(error, path);
}

static int create_cluster(struct gb_cluster_layout *layout,
                          const struct gb_cluster_layout_options *options, const char *path,
                          struct goblin_error *error)
{
    layout->nodes = options->nodes != 0 ? (unsigned)options->nodes : DEFAULT_NODES;
    layout->size_bytes = options->size_bytes != 0 ? options->size_bytes : DEFAULT_SIZE_BYTES;
    layout->memory_bytes =
        options->memory_bytes != 0 ? options->memory_bytes : DEFAULT_MEMORY_BYTES;
    int result = choose_ports(layout, error);
    if (result >= 0) {
        result = create_nodes(layout, error);
    }
    if (result < 0) {
        return result;
    }
    return save_layout(layout, path, error);
}

/* ---- an existing cluster ------------------------------------------------------------------- */

/* Returns the next number in the file, or 0 if it is missing, malformed or above `max`. */
static uint64_t read_number(FILE *file, uint64_t max)
{
    char word[24];
    uint64_t number = 0;
    bool good = fscanf(file, "%23s", word) == 1 && gb_units_parse_count(word, &number) == 0;
    return good && number <= max ? number : 0;
}

/* Reads the file that save_layout wrote. Returns false if it is malformed. Before 0.6 it had no
 * Redis ports, and before 0.7 no Sentinel ports. */
static bool load_layout(struct gb_cluster_layout *layout, FILE *file)
{
    layout->nodes = (unsigned)read_number(file, GB_KV_MEMBERS_MAX);
    layout->size_bytes = read_number(file, UINT64_MAX);
    layout->memory_bytes = read_number(file, UINT64_MAX);
    bool good = layout->nodes != 0 && layout->size_bytes != 0 && layout->memory_bytes != 0;
    for (unsigned i = 0; good && i < layout->nodes * GB_PORT_REDIS; i++) {
        unsigned port = (unsigned)read_number(file, UINT16_MAX);
        layout->ports[i / GB_PORT_REDIS][i % GB_PORT_REDIS] = port;
        good = port != 0;
    }
    for (unsigned j = GB_PORT_REDIS; good && j < GB_PORT_COUNT; j++) {
        for (unsigned i = 0; i < layout->nodes; i++) {
            layout->ports[i][j] = (unsigned)read_number(file, UINT16_MAX);
        }
    }
    return good;
}

/* Loads the layout file, or creates a new cluster if there is none. For an existing cluster,
 * --nodes and --size must match the file, but --memory may differ. */
static int load_or_create(struct gb_cluster_layout *layout,
                          const struct gb_cluster_layout_options *options,
                          struct goblin_error *error)
{
    char path[GB_CLUSTER_LAYOUT_PATH];
    char size[GB_UNITS_TEXT];
    (void)snprintf(path, sizeof(path), "%s/layout", layout->dir);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        if (errno == ENOENT) {
            return create_cluster(layout, options, path, error);
        }
        return fail_with_errno(error, path);
    }
    bool good = load_layout(layout, file);
    (void)fclose(file);
    if (!good) {
        return gb_explain_fail(error, -EINVAL, "%s: the file is damaged", path);
    }
    if ((options->nodes != 0 && options->nodes != layout->nodes) ||
        (options->size_bytes != 0 && options->size_bytes != layout->size_bytes)) {
        return gb_explain_option(
            error, "%s was created with --nodes %u --size %s; use those or another --dir",
            layout->dir, layout->nodes,
            gb_units_format_size_exact(size, sizeof(size), layout->size_bytes));
    }
    int result = GOBLIN_OK;
    if (has_port(layout, 0)) {
        result = choose_ports(layout, error);
        if (result >= 0) {
            result = save_layout(layout, path, error);
        }
    }
    if (options->memory_bytes != 0) {
        layout->memory_bytes = options->memory_bytes;
    }
    return result;
}

/* ---- options of the nodes ------------------------------------------------------------------ */

static int write_config(const struct gb_cluster_layout *layout,
                        const struct gb_cluster_layout_options *options, unsigned id,
                        struct goblin_error *error)
{
    char path[GB_CLUSTER_LAYOUT_PATH];
    char dir[GB_CLUSTER_LAYOUT_PATH];
    char memory[GB_UNITS_TEXT];
    const unsigned *ports = layout->ports[id - 1];
    FILE *file = fopen(gb_cluster_layout_path(path, layout, id, ".ini"), "we");
    if (file == NULL) {
        return fail_with_errno(error, path);
    }
    (void)fprintf(file,
                  "# Written by goblin cluster dev at every start.\n"
                  "cluster = \"%s\"\nmemory = %s\nleader-reads = %s\nthreads = 1\nlog = info\n"
                  "grpc = 127.0.0.1:%u\nhttp = 127.0.0.1:%u\nmemcache = 127.0.0.1:%u\n",
                  gb_cluster_layout_path(dir, layout, id, ""),
                  gb_units_format_size_exact(memory, sizeof(memory), layout->memory_bytes),
                  options->leader_reads != 0 ? "lease" : "quorum", ports[GB_PORT_GRPC],
                  ports[GB_PORT_HTTP], ports[GB_PORT_MEMCACHE]);
    (void)fprintf(file, "redis = 127.0.0.1:%u\n", ports[GB_PORT_REDIS]);
    if (layout->has_sentinels) {
        (void)fprintf(file, "redis-sentinel = 127.0.0.1:%u\n", ports[GB_PORT_SENTINEL]);
    } else {
        (void)fputs("redis-cluster = true\n", file);
    }
    if (options->election_ms != 0) {
        (void)fprintf(file, "election-timeout = %" PRId64 "ms\n", options->election_ms);
    }
    if (fclose(file) == 0) {
        return GOBLIN_OK;
    }
    return fail_with_errno(error, path);
}

int gb_cluster_layout_open(struct gb_cluster_layout *layout,
                           const struct gb_cluster_layout_options *options,
                           struct goblin_error *error)
{
    if ((mkdir(options->dir, 0700) != 0 && errno != EEXIST) ||
        realpath(options->dir, layout->dir) == NULL) {
        return fail_with_errno(error, options->dir);
    }
    layout->lock_fd = open(layout->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (layout->lock_fd < 0) {
        return fail_with_errno(error, options->dir);
    }
    layout->has_sentinels = !options->redis_cluster;
    int result;
    if (flock(layout->lock_fd, LOCK_EX | LOCK_NB) == 0) {
        result = load_or_create(layout, options, error);
    } else {
        result = gb_explain_fail(error, -EBUSY, "%s: in use by another goblin cluster dev",
                                 options->dir);
    }
    for (unsigned id = 1; result >= 0 && id <= layout->nodes; id++) {
        result = write_config(layout, options, id, error);
    }
    if (result < 0) {
        gb_cluster_layout_close(layout);
    }
    return result;
}

void gb_cluster_layout_close(struct gb_cluster_layout *layout)
{
    (void)close(layout->lock_fd);
    layout->lock_fd = -1;
}
