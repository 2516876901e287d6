/*
 * The Redis cases of the network benchmark, which starts real servers and measures them under the
 * same load. A *case* is one such comparison, and a *peer* is one of its servers.
 * - "redis" compares Goblin with Valkey, on values of 1 KiB that all fit in RAM. It measures gets,
 *   pipelined gets and sets.
 * - "redis-1k", "redis-100k" and "redis-4m" compare it with Kvrocks, a Redis server that stores on
 *   disk. The values total six times the memory, so most gets read the drive. Only gets are
 *   measured.
 *
 * The *fixture* holds a case's servers and objects. With --baseline it also has the *baseline*,
 * another build of Goblin to compare with.
 */
#include "bench/net/net.h"

#include <string.h>

#include "base/bits.h"
#include "bench/util/process.h"

/* The memory that a server is configured with, the limit of its memory cgroup, and the total size
 * of the values in the two kinds of case. --scale multiplies the last two. */
#define MEMORY_BYTES (256 * GB_MIB)
#define CAP_BYTES    (320 * GB_MIB)
#define IN_RAM_BYTES (50000 * GB_KIB)
#define DRIVE_BYTES  (1536 * GB_MIB)

/* Removes the baseline from the fixture if it refuses --redis. Releases before 0.5 have no Redis
 * listener, and such a baseline must not end the run. */
static void drop_old_baseline(struct gb_net_fixture *fixture)
{
    struct gb_net_instance *baseline = gb_net_fixture_find(fixture, "baseline");
    if (baseline == NULL) {
        return;
    }
    char *const arguments[] = {"goblin",     "serve",   "--check-config", "--store",
                               fixture->dir, "--redis", "127.0.0.1:0",    NULL};
    const struct gb_process probe = {
        .arguments = arguments,
        .program = fixture->net->options.programs[GB_NET_PROGRAM_baseline],
        .out = GB_PROCESS_DEV_NULL,
        .err = GB_PROCESS_DEV_NULL,
    };
    if (gb_process_run(&probe) > 0) {
        gb_net_record_skipped(fixture->net, "baseline in the Redis cases", "it refuses --redis");
        baseline->peer = fixture->instances[--fixture->count].peer;
    }
}

/* Runs one case: starts Goblin and `peer`, stores every object once, reads all back to verify them,
 * and then measures the workloads. In a workload, `depth` is the number of pipelined requests and
 * `set_share` the fraction of sets. */
static int compare(struct gb_net *net, const char *name, const char *peer, uint64_t value_bytes,
                   struct goblin_error *error)
{
    const bool in_ram = strcmp(peer, "valkey") == 0;
    const uint64_t total_bytes =
        (uint64_t)((double)(in_ram ? IN_RAM_BYTES : DRIVE_BYTES) * net->options.scale);
    const struct gb_net_set_options set = {.count = gb_max(total_bytes / value_bytes, 16),
                                           .least_bytes = value_bytes,
                                           .most_bytes = value_bytes,
                                           .seed = net->options.seed};
    struct gb_net_plan plan = {.protocol = GB_NET_REDIS,
                               .memory_bytes = MEMORY_BYTES,
                               .store_bytes = gb_max(2 * total_bytes, 512 * GB_MIB),
                               .value_bytes = value_bytes,
                               .cap_bytes = CAP_BYTES,
                               .threads = (unsigned)net->options.server_threads};
    if (in_ram) {
        gb_net_plan_default_segments(&plan, net->options.scale);
    }
    /* One connection, because Kvrocks holds whole values in memory and could be killed for many. */
    const struct gb_net_workload fill = {.name = "fill",
                                         .connections = 1,
                                         .depth = (unsigned)gb_max(128 * GB_KIB / value_bytes, 1),
                                         .set_share = 1,
                                         .each_object_once = true,
                                         .is_setup = true,
                                         .syncs = true};
    const struct gb_net_workload workloads[] = {
        {.name = "get"},
        {.name = "get, pipelined", .depth = (unsigned)net->options.depth},
        {.name = "set", .set_share = 1},
    };
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, name, (const char *const[]){"goblin", peer, NULL},
                                 error);
    drop_old_baseline(&fixture);
    fixture.check_connections = value_bytes > GB_MIB ? 1 : 0;
    if (rc >= 0) {
        rc = gb_net_set_init(&fixture.set, &set, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_start_all(&fixture, &plan, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_run_each(&fixture, &fill, error);
    }
    for (size_t i = 0; i < fixture.count && rc == 0; i++) {
        rc = gb_net_fixture_check(&fixture, &fixture.instances[i], error);
    }
    /* Sets are measured only after Goblin's log has wrapped, so that they include the cost of its
     * garbage collection. */
    if (rc == 0 && in_ram) {
        rc = gb_net_fixture_wrap_logs(&fixture, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_run_rounds(&fixture, workloads, in_ram ? 3 : 1, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

int gb_net_case_redis(struct gb_net *net, struct goblin_error *error)
{
    return compare(net, "redis", "valkey", GB_KIB, error);
}

int gb_net_case_redis_1k(struct gb_net *net, struct goblin_error *error)
{
    return compare(net, "redis-1k", "kvrocks", GB_KIB, error);
}

int gb_net_case_redis_100k(struct gb_net *net, struct goblin_error *error)
{
    return compare(net, "redis-100k", "kvrocks", 100 * GB_KIB, error);
}

int gb_net_case_redis_4m(struct gb_net *net, struct goblin_error *error)
{
    return compare(net, "redis-4m", "kvrocks", 4 * GB_MIB, error);
}
