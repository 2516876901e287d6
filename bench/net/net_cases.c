/*
 * The cases `small`, `binary`, `ram` and `burst`, which use memcached's protocol, and the table
 * of all cases.
 */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum {
    SMALL_BYTES = 1024,
    SMALL_OBJECTS = 100 * 1000,
    RAM_OBJECTS = 500 * 1000,
    MANY_KEYS = 16,
    FILL_DEPTH = 4,
    BURST_OBJECTS = 40 * 1000,
    BURST_BYTES = 16 << 10,
};

/* Returns `value` multiplied by --scale, but at least `min`. */
static uint64_t scaled(const struct gb_net *net, uint64_t value, uint64_t min)
{
    return gb_max((uint64_t)((double)value * net->options.scale), min);
}

static unsigned pipeline_depth(const struct gb_net *net)
{
    return (unsigned)net->options.depth;
}

static int fill_all(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = gb_net_fixture_fill(fixture, &fixture->instances[i], FILL_DEPTH, error);
    }
    return rc;
}

static int check_all(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = gb_net_fixture_check(fixture, &fixture->instances[i], error);
    }
    return rc;
}

static int make_small_set(struct gb_net_fixture *fixture, uint64_t objects,
                          struct goblin_error *error)
{
    const struct gb_net_set_options set = {
        .count = scaled(fixture->net, objects, 1000),
        .least_bytes = SMALL_BYTES,
        .most_bytes = SMALL_BYTES,
        .zipf = fixture->net->options.zipf,
        .seed = fixture->net->options.seed,
    };
    return gb_net_set_init(&fixture->set, &set, error);
}

/* Returns a plan with several times the space that the objects need, so that none is evicted. */
static struct gb_net_plan small_plan(const struct gb_net_fixture *fixture)
{
    uint64_t bytes = fixture->set.corpus.total_bytes;
    return (struct gb_net_plan){
        .memory_bytes = gb_max(4 * bytes, 64 * GB_MIB),
        .store_bytes = gb_max(8 * bytes, 512 * GB_MIB),
        .value_bytes = SMALL_BYTES,
        .threads = (unsigned)fixture->net->options.server_threads,
    };
}

/* ---- small --------------------------------------------------------------------------------- */

/* Returns a rate that every server can sustain: half of the slowest one's rate of unpipelined
 * gets. */
static uint64_t common_rate(struct gb_net_fixture *fixture)
{
    double min = 0;
    for (size_t i = 0; i < fixture->count; i++) {
        const struct gb_net_row *row =
            gb_net_row(fixture->net, fixture->name, "get", fixture->instances[i].peer->name);
        double ops = row ? gb_net_row_ops(row) : 0;
        min = i == 0 || ops < min ? ops : min;
    }
    return gb_max((uint64_t)(min / 2), 1);
}

static int run_small_workloads(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    const unsigned depth = pipeline_depth(fixture->net);
    const struct gb_net_workload closed[] = {
        {.name = "get"},
        {.name = "set", .set_share = 1},
        {.name = "get, pipelined", .depth = depth},
        {.name = "set, pipelined", .depth = depth, .set_share = 1},
        {.name = "get of 16 keys", .keys = MANY_KEYS},
    };
    int rc = gb_net_fixture_run_rounds(fixture, closed, GB_ARRAY_LEN(closed), error);
    const struct gb_net_workload open = {.name = "get, open loop",
                                         .rate_per_s = common_rate(fixture)};
    if (rc < 0) {
        return rc;
    }
    return gb_net_fixture_run_rounds(fixture, &open, 1, error);
}

static int run_binary_workloads(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    const unsigned depth = pipeline_depth(fixture->net);
    const struct gb_net_workload workloads[] = {
        {.name = "get"},
        {.name = "get, binary", .binary = true},
        {.name = "set", .set_share = 1},
        {.name = "set, binary", .set_share = 1, .binary = true},
        {.name = "get, pipelined", .depth = depth},
        {.name = "get, pipelined, binary", .depth = depth, .binary = true},
        {.name = "set, pipelined", .depth = depth, .set_share = 1},
        {.name = "set, pipelined, binary", .depth = depth, .set_share = 1, .binary = true},
    };
    return gb_net_fixture_run_rounds(fixture, workloads, GB_ARRAY_LEN(workloads), error);
}

/* Runs a case with small values: starts and fills the servers, calls `workloads`, then checks for
 * losses. */
static int run_small_case(struct gb_net *net, const char *name,
                          int (*workloads)(struct gb_net_fixture *fixture,
                                           struct goblin_error *error),
                          struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "goblin-ram", "memcached", NULL};
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, name, peers, error);
    if (rc >= 0) {
        rc = make_small_set(&fixture, SMALL_OBJECTS, error);
    }
    if (rc == 0) {
        struct gb_net_plan plan = small_plan(&fixture);
        gb_net_plan_default_segments(&plan, net->options.scale);
        rc = gb_net_fixture_start_all(&fixture, &plan, error);
    }
    if (rc >= 0) {
        rc = fill_all(&fixture, error);
    }
    if (rc == 0) {
        rc = gb_net_fixture_wrap_logs(&fixture, error);
    }
    if (rc >= 0) {
        rc = workloads(&fixture, error);
    }
    if (rc >= 0) {
        rc = check_all(&fixture, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

static int case_small(struct gb_net *net, struct goblin_error *error)
{
    return run_small_case(net, "small", run_small_workloads, error);
}

static int case_binary(struct gb_net *net, struct goblin_error *error)
{
    return run_small_case(net, "binary", run_binary_workloads, error);
}

/* ---- ram ----------------------------------------------------------------------------------- */

/* Fills one server, and records the growth of its RSS per object found by the check. */
static int measure_ram_per_object(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                                  struct goblin_error *error)
{
    struct gb_net_usage before;
    struct gb_net_usage after;
    int rc = gb_net_server_usage(&instance->server, &before);
    if (rc >= 0) {
        rc = gb_net_fixture_fill(fixture, instance, FILL_DEPTH, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_check(fixture, instance, error);
    }
    if (rc >= 0) {
        rc = gb_net_server_usage(&instance->server, &after);
    }
    struct gb_net_row *row = gb_net_row(fixture->net, fixture->name, "check", instance->peer->name);
    if (rc == 0 && row && row->counters.hits > 0) {
        double grown = (double)after.rss_bytes - (double)before.rss_bytes;
        row->per_object_bytes = grown / (double)row->counters.hits;
    }
    return rc;
}

static int case_ram(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "goblin-ram", "memcached", NULL};
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "ram", peers, error);
    if (rc >= 0) {
        rc = make_small_set(&fixture, RAM_OBJECTS, error);
    }
    if (rc == 0) {
        const struct gb_net_plan plan = small_plan(&fixture);
        rc = gb_net_fixture_start_all(&fixture, &plan, error);
    }
    for (size_t i = 0; i < fixture.count && rc == 0; i++) {
        rc = measure_ram_per_object(&fixture, &fixture.instances[i], error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

/* ---- burst --------------------------------------------------------------------------------- */

/* Stores values at full speed in one server at a time, and counts how many it loses. */
static int case_burst(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "extstore", NULL};
    const struct gb_net_plan plan = {
        .memory_bytes = 64 * GB_MIB,
        .store_bytes = GB_GIB,
        .value_bytes = BURST_BYTES,
        .threads = (unsigned)net->options.server_threads,
    };
    const struct gb_net_set_options set = {
        .count = scaled(net, BURST_OBJECTS, 100),
        .least_bytes = BURST_BYTES,
        .most_bytes = BURST_BYTES,
        .seed = net->options.seed,
    };
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "burst", peers, error);
    if (rc >= 0) {
        rc = gb_net_set_init(&fixture.set, &set, error);
    }
    for (size_t i = 0; i < fixture.count && rc == 0; i++) {
        struct gb_net_instance *instance = &fixture.instances[i];
        instance->plan = plan;
        rc = gb_net_fixture_start(&fixture, instance, error);
        if (rc >= 0) {
            rc = gb_net_fixture_fill(&fixture, instance, pipeline_depth(net), error);
        }
        if (rc >= 0) {
            rc = gb_net_fixture_check(&fixture, instance, error);
        }
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

/* ---- the table of cases --------------------------------------------------------------------- */

static const struct gb_net_case cases[] = {
    {"small", "values of 1 KiB in RAM: get, set, pipelined or not, open loop", case_small},
    {"binary", "the same values: memcached's binary protocol beside its text one", case_binary},
    {"ram", "what one object of 1 KiB takes of RAM", case_ram},
    {"mixed", "256 KiB to 8 MiB that fit memcached's RAM; goblin has an eighth of it",
     gb_net_case_mixed},
    {"extstore", "the same values, six times the RAM, beside memcached's extstore and fio",
     gb_net_case_extstore},
    {"burst", "40,000 values of 16 KiB at full speed, then count what is there", case_burst},
    {"flash", "values of 1 KiB, four times the RAM, beside extstore and fio", gb_net_case_flash},
    {"hot", "one object of 1 MiB over HTTP and 32 connections, beside nginx", gb_net_case_hot},
    {"static", "the study's corpus over HTTP with RAM for 8 %, beside nginx and varnish",
     gb_net_case_static},
    {"large", "a download of 512 MiB beside nginx and fio; its first byte and that of 64 KiB",
     gb_net_case_large},
    {"link", "one client behind 937 Mbit/s, beside a server that answers from RAM alone",
     gb_net_case_link},
    {"link-model", "the same on the loopback, with arrival times passed through an ideal link",
     gb_net_case_link_model},
    {"disk", "64 KiB from the drive over one connection, beside nginx and fio", gb_net_case_disk},
    {"proxy", "hits, misses and uncacheable responses of a proxy, beside nginx", gb_net_case_proxy},
    {"ranges", "ranges of 8 GiB through a proxy, beside nginx's slices and fio",
     gb_net_case_ranges},
    {"redis", "values of 1 KiB in RAM over the Redis protocol, beside Valkey", gb_net_case_redis},
    {"redis-1k", "1.5 GiB of such values on the drive, beside Kvrocks", gb_net_case_redis_1k},
    {"redis-100k", "the same with values of 100 KiB", gb_net_case_redis_100k},
    {"redis-4m", "the same with values of 4 MiB", gb_net_case_redis_4m},
};

const struct gb_net_case *gb_net_cases(size_t *count)
{
    *count = GB_ARRAY_LEN(cases);
    return cases;
}
