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
    "failover", "overload",    "stall",         "memory",        "watchers",    "watch-start",
    "backup",   "copy",        "idle-copy",     "routers",       "restart",     NULL};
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
    unsigned *cases = &((struct gb_cbench_options *)options)->cases;
    *cases = GB_CBENCH_SCALE_CASES;
    return strcmp(text, "scale") == 0 ? 0 : parse_names(cases, gb_cbench_case_names, text, error);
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
    LIST("topology", parse_topologies, "cross-dc, same-dc (default: both; scale: same-dc)"),
    LIST("pressure", parse_pressures, "extreme, low (default: both)"),
    LIST("cases", parse_cases,
         "write, leader-read, follower-read, read-existing, read-absent, delete, failover, "
         "overload, stall, memory, watchers (default: the first six); or of the scale cases "
         "watch-start, backup, copy, idle-copy, routers, restart; or scale for all of those"),
    LIST("clients", parse_clients,
         "requests in flight at extreme pressure (default: 16,64,256,512,1024)"),
    GB_OPTION_LIMITED(COUNT, "nodes", gb_cbench_options, nodes, 3, GB_WAN_NODES_MAX, "N",
                      "nodes per cluster (default: 5; scale: 3)"),
    GB_OPTION_TIME(REAL, "duration", gb_cbench_options, duration_s, GB_OPTION_SECOND, 0.01, 3600,
                   "duration of each run, after a warm-up a fifth as long (default: 5s)"),
    GB_OPTION_TIME(REAL, "round-trip", gb_cbench_options, round_trip_ms, GB_OPTION_MILLISECOND, 0,
                   500, "round trip between data centres; a bare number is ms (default: 10ms)"),
    GB_OPTION_LIMITED(COUNT, "keys", gb_cbench_options, keys, 1, 1000000000, "N",
                      "number of keys, with 1 KiB each (default: 50000; scale: 2000000)"),
    GB_OPTION_LIMITED(SIZE, "memory", gb_cbench_options, memory_bytes, 8 * GB_MIB, 0, "SIZE",
                      "memory of a goblin node (default: 256M; scale: what the keys need)"),
    GB_OPTION_LIMITED(SIZE, "size", gb_cbench_options, size_bytes, 1, 0, "SIZE",
                      "disk space of a goblin node (default: 1G; scale: what the values need)"),
    GB_OPTION_LIMITED(COUNT, "kills", gb_cbench_options, kills, 1, 1000, "N",
                      "leader kills in the case failover (default: 9)"),
    GB_OPTION_LIMITED(REAL, "overfill", gb_cbench_options, overfill, 0.01, 1000, "X",
                      "the case memory stores X times --memory (default: 10)"),
    GB_OPTION_LIMITED(COUNT, "watchers", gb_cbench_options, watchers, 2, 16384, "N",
                      "prefix watches in the case watchers, only on goblin (default: 10000)"),
    GB_OPTION_LIMITED(SIZE, "value-size", gb_cbench_options, value_bytes, 1,
                      GB_CBENCH_MEMORY_VALUE_BYTES, "SIZE",
                      "length of a value in the scale cases (default: 1K)"),
    GB_OPTION_LIMITED(COUNT, "rate", gb_cbench_options, restart_per_s, 1, 100000, "N",
                      "writes a second in the case restart (default: 5000)"),
    GB_OPTION_TIME(REAL, "down", gb_cbench_options, down_s, GB_OPTION_SECOND, 0, 3600,
                   "how long each node is down in the case restart (default: 30s)"),
    GB_OPTION_TIME(REAL, "timeout", gb_cbench_options, timeout_s, GB_OPTION_SECOND, 0.01, 86400,
                   "longest wait in a scale case, as for a copy or a watcher (default: 5m)"),
    GB_OPTION_ROW(FLAG, "retry-identity", gb_cbench_options, retry_identity, NULL,
                  "goblin's writes carry an identity for safe retries; etcd has none"),
    GB_OPTION_ROW(NAME, "goblin", gb_cbench_options, programs[GB_CBENCH_GOBLIN], "PATH",
                  "the goblin program (default: beside goblin-bench, else from PATH)"),
    GB_OPTION_ROW(NAME, "etcd", gb_cbench_options, programs[GB_CBENCH_ETCD], "PATH",
                  "the etcd program (default: from PATH)"),
    {},
};

unsigned gb_cbench_cases_of(const struct gb_cbench_options *options,
                            enum gb_cbench_system_id system)
{
    unsigned only_goblin = 1u << GB_CBENCH_STALL | 1u << GB_CBENCH_MEMORY |
                           1u << GB_CBENCH_WATCHERS | 1u << GB_CBENCH_IDLE_COPY |
                           1u << GB_CBENCH_ROUTERS;
    return system == GB_CBENCH_GOBLIN ? options->cases : options->cases & ~only_goblin;
}

static void set_default(uint64_t *option, uint64_t value)
{
    *option = *option != 0 ? *option : value;
}

/* Sets the defaults that depend on the cases. Nodes of the scale cases get little more than their
 * quota requires; the factors follow from cluster/store/layout.c. */
static void complete_options(struct gb_cbench_options *options)
{
    bool scale = (options->cases & GB_CBENCH_SCALE_CASES) != 0;
    if (options->topologies == 0) {
        options->topologies = scale ? 1u << GB_CBENCH_SAME_DC : ~0u;
    }
    set_default(&options->nodes, scale ? 3 : 5);
    set_default(&options->keys, scale ? 2000000 : 50000);
    uint64_t memory_mib = gb_max(options->keys * 304 / GB_MIB + 31, 64);
    uint64_t quota_mib = options->keys * (options->value_bytes + 320) / GB_MIB;
    uint64_t size_mib = gb_max(quota_mib * 19 / 10, quota_mib * 31 / 20 + 512);
    set_default(&options->memory_bytes, (scale ? memory_mib : 256) * GB_MIB);
    set_default(&options->size_bytes, (scale ? size_mib : 1024) * GB_MIB);
    options->out = options->out != NULL ? options->out : options->dir;
}

int gb_cbench_options_parse(struct gb_cbench_options *options, int argc, char **argv,
                            struct goblin_error *error)
{
    *options = (struct gb_cbench_options){
        .programs[GB_CBENCH_ETCD] = "etcd",
        .systems = ~0u,
        .pressures = ~0u,
        .cases = GB_CBENCH_STEADY_CASES,
        .clients = {16, 64, 256, 512, 1024},
        .step_count = 5,
        .value_bytes = GB_CBENCH_VALUE_BYTES,
        .restart_per_s = 5000,
        .down_s = 30,
        .timeout_s = 300,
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
    if (rc == 0 && options->cases != GB_CBENCH_SCALE_CASES &&
        options->cases != gb_cbench_cases_of(options, GB_CBENCH_ETCD) &&
        !gb_cbench_has(options->systems, GB_CBENCH_GOBLIN)) {
        return gb_explain_fail(
            error, -EINVAL,
            "the cases stall, memory, watchers, idle-copy and routers need the system goblin");
    }
    if (rc == 0 && (options->cases & GB_CBENCH_SCALE_CASES) != 0 &&
        (options->cases & ~GB_CBENCH_SCALE_CASES) != 0) {
        return gb_explain_fail(
            error, -EINVAL, "the scale cases have their own defaults: run the others separately");
    }
    complete_options(options);
    return rc;
}
