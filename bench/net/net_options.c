/* Parses and checks the command line of `goblin-bench net`. */
#include "bench/net/net.h"

#include "base/explain.h"
#include "bench/util/flags.h"

#include <errno.h>
#include <sched.h>
#include <string.h>

static const struct gb_net_case *find_case(const char *name, size_t len)
{
    size_t count;
    const struct gb_net_case *all = gb_net_cases(&count);
    for (size_t i = 0; i < count; i++) {
        if (strlen(all[i].name) == len && memcmp(all[i].name, name, len) == 0) {
            return &all[i];
        }
    }
    return NULL;
}

/* Parses the comma-separated list of --cases. Rejects unknown and repeated names. */
static int parse_cases(void *target, const char *text, struct goblin_error *error)
{
    struct gb_net_options *options = target;
    options->case_count = 0;
    for (const char *at = text; at; at = strchr(at, ',')) {
        if (*at == ',') {
            at++;
        }
        size_t len = strcspn(at, ",");
        const struct gb_net_case *found = find_case(at, len);
        if (!found) {
            gb_explain_set(error, "\"%.*s\" is not a valid case; see goblin-bench net --list",
                           (int)len, at);
            return -EINVAL;
        }
        for (size_t i = 0; i < options->case_count; i++) {
            if (options->cases[i] == found) {
                gb_explain_set(error, "%s is named twice", found->name);
                return -EINVAL;
            }
        }
        options->cases[options->case_count++] = found;
    }
    return 0;
}

/* Checks the comma-separated names of --peers, and keeps the list as text. */
static int parse_peers(void *target, const char *text, struct goblin_error *error)
{
    struct gb_net_options *options = target;
    options->peers = text;
    for (const char *at = text; at; at = strchr(at, ',')) {
        char name[32];
        if (*at == ',') {
            at++;
        }
        size_t len = strcspn(at, ",");
        snprintf(name, sizeof(name), "%.*s", (int)len, at);
        if (!gb_net_peer_find(name)) {
            gb_explain_set(
                error,
                "\"%s\" is not a valid peer: choose from goblin, goblin-ram, memcached, "
                "extstore, valkey, kvrocks, nginx, nginx-cached, varnish, fio, rocksdb and null",
                name);
            return -EINVAL;
        }
    }
    return 0;
}

#define ROW(kind, name, field, value, help)                                                        \
    GB_OPTION_ROW(kind, name, gb_net_options, field, value, help)
#define LIMITED(kind, name, field, min, max, value, help)                                          \
    GB_OPTION_LIMITED(kind, name, gb_net_options, field, min, max, value, help)

static const struct gb_option net_flags[] = {
    GB_FLAG_DIR(gb_net_options),
    ROW(NAME, "out", out, "RESULTS", "directory for net.md and the plots"),
    ROW(NAME, "json", json, "FILE", "write the results as JSON"),
    GB_FLAG_CUSTOM("cases", parse_cases, "A,B,...", "cases to run (default: all)"),
    ROW(FLAG, "list", list, NULL, "list the cases and exit"),
    GB_FLAG_CUSTOM(
        "peers", parse_peers, "A,B,...",
        "run only these servers: goblin, goblin-ram, memcached, extstore, valkey, kvrocks, nginx, "
        "nginx-cached, varnish, fio, rocksdb, null"),
    LIMITED(REAL, "scale", scale, 0.001, 100, "X",
            "scales objects and memory; 1 needs 10 GiB of disk, 23 for ranges (default: 1)"),
    LIMITED(REAL, "zipf", zipf, 0, 3, "X", "Zipf exponent; 0 is uniform (default: 0.9)"),
    LIMITED(COUNT, "rounds", rounds, 1, GB_NET_ROUNDS_MAX, "N", "interleaved rounds (default: 5)"),
    GB_OPTION_TIME(REAL, "duration", gb_net_options, duration_s, GB_OPTION_SECOND, 0.05, 3600,
                   "duration of each run, after a warm-up a fifth as long (default: 5s)"),
    LIMITED(COUNT, "threads", threads, 1, GB_NET_THREADS_MAX, "N",
            "load generator threads (default: 1)"),
    LIMITED(COUNT, "server-threads", server_threads, 1, GB_NET_THREADS_MAX, "N",
            "threads per server (default: 1)"),
    LIMITED(COUNT, "connections", connections, 1, 10000, "N", "client connections (default: 16)"),
    LIMITED(COUNT, "depth", depth, 1, GB_NET_DEPTH_MAX, "N",
            "requests in flight per connection in pipelined runs (default: 16)"),
    LIMITED(COUNT, "link-mtu", link_mtu_bytes, 1500, 9216, "N",
            "MTU in the case link; larger frames take less CPU time (default: 1500)"),
    ROW(FLAG, "pin", pin, NULL,
        "pin the servers to the first CPUs and the load generator to the next"),
    ROW(FLAG, "uncapped", uncapped, NULL, "do not limit the servers' memory and IOPS with cgroups"),
    GB_FLAG_SEED(gb_net_options, seed),
    ROW(NAME, "goblin", programs[GB_NET_PROGRAM_goblin], "PATH",
        "goblin program (default: next to goblin-bench, then from PATH)"),
    ROW(NAME, "baseline", programs[GB_NET_PROGRAM_baseline], "PATH",
        "another build of goblin, to run as a peer in every case"),
    ROW(NAME, "memcached", programs[GB_NET_PROGRAM_memcached], "PATH",
        "memcached program (default: from PATH)"),
    ROW(NAME, "nginx", programs[GB_NET_PROGRAM_nginx], "PATH",
        "nginx program, also the backend of varnish (default: from PATH)"),
    ROW(NAME, "varnishd", programs[GB_NET_PROGRAM_varnishd], "PATH",
        "varnishd program (default: from PATH)"),
    ROW(NAME, "fio", programs[GB_NET_PROGRAM_fio], "PATH", "fio program (default: from PATH)"),
    ROW(NAME, "wrk", programs[GB_NET_PROGRAM_wrk], "PATH", "wrk program (default: from PATH)"),
    ROW(NAME, "valkey", programs[GB_NET_PROGRAM_valkey], "PATH",
        "valkey-server program (default: from PATH)"),
    ROW(NAME, "kvrocks", programs[GB_NET_PROGRAM_kvrocks], "PATH",
        "kvrocks program (default: from PATH)"),
    GB_FLAG_ROCKSDB_LIB(gb_net_options),
    GB_FLAG_KEEP(gb_net_options),
    {.name = NULL},
};

static void print_help(void)
{
    printf("Usage: goblin-bench net --dir SCRATCH [flags]\n\n"
           "Starts servers on free ports of 127.0.0.1, loads the same objects into each, and runs\n"
           "the same load against them, interleaved. Then it reads everything back and counts\n"
           "losses. Servers that are not installed are skipped. In an open loop, a request is\n"
           "timed from its scheduled start. Values are verified outside the timed part. Servers\n"
           "are always stopped and their data removed.\n\n"
           "Flags:\n");
    gb_flags_help(net_flags, stdout);
    printf("\n"
           "Exit codes: 0 success, 1 error, wrong data or values lost by goblin, 2 usage error.\n");
}

/* Checks for a missing --dir and for flags that conflict with each other or with the number of
 * CPUs. */
static int check_options(const struct gb_net_options *options, struct goblin_error *error)
{
    cpu_set_t cores;
    if (options->list) {
        return 0;
    }
    if (!options->dir) {
        return gb_explain_fail(error, -EINVAL, GB_FLAG_DIR_MISSING);
    }
    if (options->threads > options->connections) {
        gb_explain_set(error, "--threads must not exceed --connections");
        return -EINVAL;
    }
    uint64_t wanted = options->threads + options->server_threads;
    if (options->pin && sched_getaffinity(0, sizeof(cores), &cores) == 0 &&
        (uint64_t)CPU_COUNT(&cores) < wanted) {
        gb_explain_set(error, "--pin: there are %d processors for %llu threads", CPU_COUNT(&cores),
                       (unsigned long long)wanted);
        return -EINVAL;
    }
    return 0;
}

int gb_net_options_parse(struct gb_net_options *options, int argc, char **argv,
                         struct goblin_error *error)
{
    *options = (struct gb_net_options){
        .programs = {[GB_NET_PROGRAM_memcached] = "memcached",
                     [GB_NET_PROGRAM_nginx] = "nginx",
                     [GB_NET_PROGRAM_varnishd] = "varnishd",
                     [GB_NET_PROGRAM_fio] = "fio",
                     [GB_NET_PROGRAM_wrk] = "wrk",
                     [GB_NET_PROGRAM_valkey] = "valkey-server",
                     [GB_NET_PROGRAM_kvrocks] = "kvrocks"},
        .scale = 1,
        .zipf = 0.9,
        .rounds = 5,
        .duration_s = 5,
        .threads = 1,
        .server_threads = 1,
        .connections = 16,
        .depth = 16,
        .link_mtu_bytes = 1500,
        .seed = 1,
    };
    const struct gb_net_case *all = gb_net_cases(&options->case_count);
    for (size_t i = 0; i < options->case_count; i++) {
        options->cases[i] = &all[i];
    }
    gb_flags_command(options->command, sizeof(options->command), argc, argv);
    int rc = gb_flags_parse(net_flags, options, argc, argv, error);
    if (rc == 1) {
        print_help();
        return 1;
    }
    if (rc < 0) {
        return rc;
    }
    return check_options(options, error);
}
