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
        at += *at == ',';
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
        at += *at == ',';
        size_t len = strcspn(at, ",");
        snprintf(name, sizeof(name), "%.*s", (int)len, at);
        if (!gb_net_peer_find(name)) {
            gb_explain_set(error,
                           "\"%s\" is not a valid peer: choose from goblin, goblin-ram, memcached, "
                           "extstore, nginx, varnish, fio, rocksdb and null",
                           name);
            return -EINVAL;
        }
    }
    return 0;
}

#define AT(field) offsetof(struct gb_net_options, field)

static const struct gb_option net_flags[] = {
    {.name = "dir",
     .kind = GB_OPTION_NAME,
     .offset = AT(dir),
     .value = "SCRATCH",
     .help = "scratch location; a temporary directory is created in it"},
    {.name = "out",
     .kind = GB_OPTION_NAME,
     .offset = AT(out),
     .value = "RESULTS",
     .help = "directory for net.md and the plots"},
    {.name = "json",
     .kind = GB_OPTION_NAME,
     .offset = AT(json),
     .value = "FILE",
     .help = "write the results as JSON"},
    {.name = "cases",
     .kind = GB_OPTION_CUSTOM,
     .value = "A,B,...",
     .take = parse_cases,
     .help = "cases to run (default: all)"},
    {.name = "list", .kind = GB_OPTION_FLAG, .offset = AT(list), .help = "list the cases and exit"},
    {.name = "peers",
     .kind = GB_OPTION_CUSTOM,
     .value = "A,B,...",
     .take = parse_peers,
     .help = "run only these servers: goblin, goblin-ram, memcached, extstore, nginx, varnish, "
             "fio, rocksdb, null"},
    {.name = "scale",
     .kind = GB_OPTION_REAL,
     .offset = AT(scale),
     .real_least = 0.001,
     .real_most = 100,
     .value = "X",
     .help = "scales objects and memory; 1 needs 10 GiB of disk, 21 for ranges (default: 1)"},
    {.name = "zipf",
     .kind = GB_OPTION_REAL,
     .offset = AT(zipf),
     .real_least = 0,
     .real_most = 3,
     .value = "X",
     .help = "Zipf exponent; 0 is uniform (default: 0.9)"},
    {.name = "rounds",
     .kind = GB_OPTION_COUNT,
     .offset = AT(rounds),
     .least = 1,
     .most = 100,
     .value = "N",
     .help = "interleaved rounds (default: 3)"},
    {.name = "duration",
     .kind = GB_OPTION_REAL,
     .offset = AT(duration_s),
     .real_least = 0.05,
     .real_most = 3600,
     .unit_ns = GB_OPTION_SECOND,
     .value = "TIME",
     .help = "duration of each run, after a warm-up a fifth as long (default: 5s)"},
    {.name = "threads",
     .kind = GB_OPTION_COUNT,
     .offset = AT(threads),
     .least = 1,
     .most = GB_NET_THREADS_MAX,
     .value = "N",
     .help = "load generator threads (default: 1)"},
    {.name = "server-threads",
     .kind = GB_OPTION_COUNT,
     .offset = AT(server_threads),
     .least = 1,
     .most = GB_NET_THREADS_MAX,
     .value = "N",
     .help = "threads per server (default: 1)"},
    {.name = "connections",
     .kind = GB_OPTION_COUNT,
     .offset = AT(connections),
     .least = 1,
     .most = 10000,
     .value = "N",
     .help = "client connections (default: 16)"},
    {.name = "depth",
     .kind = GB_OPTION_COUNT,
     .offset = AT(depth),
     .least = 1,
     .most = GB_NET_DEPTH_MAX,
     .value = "N",
     .help = "requests in flight per connection in pipelined runs (default: 16)"},
    {.name = "pin",
     .kind = GB_OPTION_FLAG,
     .offset = AT(pin),
     .help = "pin the servers to the first CPUs and the load generator to the next"},
    {.name = "uncapped",
     .kind = GB_OPTION_FLAG,
     .offset = AT(uncapped),
     .help = "do not limit the servers' memory and IOPS with cgroups"},
    {.name = "seed",
     .kind = GB_OPTION_COUNT,
     .offset = AT(seed),
     .value = "N",
     .help = "random seed (default: 1)"},
    {.name = "goblin",
     .kind = GB_OPTION_NAME,
     .offset = AT(programs[GB_NET_PROGRAM_goblin]),
     .value = "PATH",
     .help = "goblin program (default: next to goblin-bench, then from PATH)"},
    {.name = "baseline",
     .kind = GB_OPTION_NAME,
     .offset = AT(programs[GB_NET_PROGRAM_baseline]),
     .value = "PATH",
     .help = "another build of goblin, to run as a peer in every case"},
    {.name = "memcached",
     .kind = GB_OPTION_NAME,
     .offset = AT(programs[GB_NET_PROGRAM_memcached]),
     .value = "PATH",
     .help = "memcached program (default: from PATH)"},
    {.name = "nginx",
     .kind = GB_OPTION_NAME,
     .offset = AT(programs[GB_NET_PROGRAM_nginx]),
     .value = "PATH",
     .help = "nginx program, also the backend of varnish (default: from PATH)"},
    {.name = "varnishd",
     .kind = GB_OPTION_NAME,
     .offset = AT(programs[GB_NET_PROGRAM_varnishd]),
     .value = "PATH",
     .help = "varnishd program (default: from PATH)"},
    {.name = "fio",
     .kind = GB_OPTION_NAME,
     .offset = AT(programs[GB_NET_PROGRAM_fio]),
     .value = "PATH",
     .help = "fio program (default: from PATH)"},
    {.name = "keep",
     .kind = GB_OPTION_FLAG,
     .offset = AT(keep),
     .help = "keep the scratch directory"},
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
        gb_explain_set(error, "--dir is missing: name a directory on the drive to measure");
        return -EINVAL;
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
                     [GB_NET_PROGRAM_fio] = "fio"},
        .scale = 1,
        .zipf = 0.9,
        .rounds = 3,
        .duration_s = 5,
        .threads = 1,
        .server_threads = 1,
        .connections = 16,
        .depth = 16,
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
    return rc < 0 ? rc : check_options(options, error);
}
