/* The command line of `goblin-bench cluster`. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "bench/cluster/cluster.h"
#include "bench/util/flags.h"

const char *const gb_cbench_system_names[] = {"goblin", "etcd", NULL};
const char *const gb_cbench_topology_names[] = {"cross-dc", "same-dc", NULL};
const char *const gb_cbench_pressure_names[] = {"extreme", "low", NULL};
const char *const gb_cbench_case_names[] = {
    "write",    "leader-read", "follower-read", "read-existing", "read-absent", "delete",
    "failover", "overload",    "stall",         "memory",        "watchers",    NULL};
const char *const gb_cbench_mode_names[] = {"", "lease", "quorum", "stale", NULL};

/* Parses a comma-separated list of entries of `names` into the mask *chosen, with bit i for
 * names[i]. Returns -EINVAL for an unknown name. */
static int parse_names(unsigned *chosen, const char *const *names, const char *text,
                       struct goblin_error *error)
{
    *chosen = 0;
    do {
        size_t len = strcspn(text, ",");
        unsigned i = 0;
        while (names[i] != NULL && (strlen(names[i]) != len || memcmp(names[i], text, len) != 0)) {
            i++;
        }
        if (names[i] == NULL) {
            return gb_explain_fail(error, -EINVAL,
                                   "\"%.*s\" is unknown; see goblin-bench cluster --help", (int)len,
                                   text);
        }
        *chosen |= 1u << i;
        text += len;
    } while (*text++ == ',');
    return 0;
}

static int parse_systems(void *options, const char *text, struct goblin_error *error)
{
    return parse_names(&((struct gb_cbench_options *)options)->systems, gb_cbench_system_names,
                       text, error);
}

static int parse_topologies(void *options, const char *text, struct goblin_error *error)
{
    return parse_names(&((struct gb_cbench_options *)options)->topologies, gb_cbench_topology_names,
                       text, error);
}

static int parse_pressures(void *options, const char *text, struct goblin_error *error)
{
    return parse_names(&((struct gb_cbench_options *)options)->pressures, gb_cbench_pressure_names,
                       text, error);
}

static int parse_cases(void *options, const char *text, struct goblin_error *error)
{
    return parse_names(&((struct gb_cbench_options *)options)->cases, gb_cbench_case_names, text,
                       error);
}

/* Parses --clients: a comma-separated list of strictly ascending client counts. */
static int parse_clients(void *target, const char *text, struct goblin_error *error)
{
    struct gb_cbench_options *options = target;
    unsigned long last = 1;
    options->step_count = 0;
    do {
        char *end = NULL;
        unsigned long count = strtoul(text, &end, 10);
        if (count <= last || count > GB_CBENCH_CLIENTS_MAX || (*end != ',' && *end != '\0') ||
            options->step_count == GB_CBENCH_STEPS_MAX) {
            return gb_explain_fail(error, -EINVAL,
                                   "expected up to 16 rising numbers from 2 to 1024");
        }
        options->clients[options->step_count++] = (unsigned)count;
        last = count;
        text = end;
    } while (*text++ == ',');
    return 0;
}

#define LIST(name, parse, help) GB_FLAG_CUSTOM(name, parse, "A,B,...", help)

static const struct gb_option flags[] = {
    GB_OPTION_ROW(NAME, "dir", gb_cbench_options, dir, "SCRATCH",
                  "directory for the nodes' data; what is created in it is removed afterwards"),
    GB_OPTION_ROW(NAME, "out", gb_cbench_options, out, "RESULTS",
                  "directory for cluster.md and the plots (default: SCRATCH)"),
    GB_OPTION_ROW(NAME, "json", gb_cbench_options, json, "FILE", "also write the results as JSON"),
    LIST("systems", parse_systems, "goblin, etcd (default: both)"),
    LIST("topology", parse_topologies, "cross-dc, same-dc (default: both)"),
    LIST("pressure", parse_pressures, "extreme, low (default: both)"),
    LIST("cases", parse_cases,
         "write, leader-read, follower-read, read-existing, read-absent, delete, failover, "
         "overload, stall, memory, watchers (default: the first six)"),
    LIST("clients", parse_clients,
         "requests in flight at extreme pressure (default: 16,64,256,512,1024)"),
    GB_OPTION_LIMITED(COUNT, "nodes", gb_cbench_options, nodes, 3, GB_WAN_NODES_MAX, "N",
                      "nodes per cluster (default: 5)"),
    GB_OPTION_TIME(REAL, "duration", gb_cbench_options, duration_s, GB_OPTION_SECOND, 0.01, 3600,
                   "duration of each run, after a warm-up a fifth as long (default: 5s)"),
    GB_OPTION_TIME(REAL, "round-trip", gb_cbench_options, round_trip_ms, GB_OPTION_MILLISECOND, 0,
                   500, "round trip between data centres; a bare number is ms (default: 10ms)"),
    GB_OPTION_LIMITED(COUNT, "keys", gb_cbench_options, keys, 1, 1000000000, "N",
                      "number of keys, with 1 KiB each (default: 50000)"),
    GB_OPTION_LIMITED(SIZE, "memory", gb_cbench_options, memory_bytes, 8 * GB_MIB, 0, "SIZE",
                      "memory of a goblin node (default: 256M)"),
    GB_OPTION_LIMITED(SIZE, "size", gb_cbench_options, size_bytes, 1, 0, "SIZE",
                      "disk space of a goblin node (default: 1G)"),
    GB_OPTION_LIMITED(COUNT, "kills", gb_cbench_options, kills, 1, 1000, "N",
                      "leader kills in the case failover (default: 9)"),
    GB_OPTION_LIMITED(REAL, "overfill", gb_cbench_options, overfill, 0.01, 1000, "X",
                      "the case memory stores X times --memory (default: 10)"),
    GB_OPTION_LIMITED(COUNT, "watchers", gb_cbench_options, watchers, 2, 16384, "N",
                      "prefix watches in the case watchers, only on goblin (default: 10000)"),
    GB_OPTION_ROW(FLAG, "retry-identity", gb_cbench_options, retry_identity, NULL,
                  "goblin's writes carry an identity for safe retries; etcd has none"),
    GB_OPTION_ROW(NAME, "goblin", gb_cbench_options, programs[GB_CBENCH_GOBLIN], "PATH",
                  "the goblin program (default: beside goblin-bench, else from PATH)"),
    GB_OPTION_ROW(NAME, "etcd", gb_cbench_options, programs[GB_CBENCH_ETCD], "PATH",
                  "the etcd program (default: from PATH)"),
    {0},
};

int gb_cbench_options_parse(struct gb_cbench_options *options, int argc, char **argv,
                            struct goblin_error *error)
{
    *options = (struct gb_cbench_options){
        .programs[GB_CBENCH_ETCD] = "etcd",
        .systems = ~0u,
        .topologies = ~0u,
        .pressures = ~0u,
        .cases = GB_CBENCH_STEADY_CASES,
        .clients = {16, 64, 256, 512, 1024},
        .step_count = 5,
        .nodes = 5,
        .keys = 50000,
        .memory_bytes = 256 * GB_MIB,
        .size_bytes = GB_GIB,
        .kills = 9,
        .watchers = 10000,
        .overfill = 10,
        .duration_s = 5,
        .round_trip_ms = 10,
    };
    int rc = gb_flags_parse(flags, options, argc, argv, error);
    if (rc == 1) {
        printf("Usage: goblin-bench cluster --dir SCRATCH [flags]\n\n"
               "Runs clusters in network namespaces of their own and measures them at one "
               "client.\n\n");
        gb_flags_help(flags, stdout);
        printf("\nExit codes: 0 done, 1 failed or an answer was wrong, 2 usage.\n");
    }
    if (rc == 0 && options->dir == NULL) {
        return gb_explain_fail(error, -EINVAL, "--dir is missing: say where the nodes may store");
    }
    if (rc == 0 && options->cases >> GB_CBENCH_STALL != 0 &&
        !gb_cbench_has(options->systems, GB_CBENCH_GOBLIN)) {
        return gb_explain_fail(error, -EINVAL,
                               "the cases stall, memory and watchers need the system goblin");
    }
    options->out = options->out != NULL ? options->out : options->dir;
    return rc;
}
