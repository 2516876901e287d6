/*
 * The cases `link` and `link-model`: one client requests the study's corpus over a link of 937
 * Mbit/s. `link` has the kernel shape its packets (net_wire.h). `link-model` uses loopback and
 * passes the arrival times through an ideal link (report/link.h). Goblin is compared with the null
 * server (net_null.h), which serves from RAM or from RocksDB.
 */
#include "bench/net/net.h"

#include "base/bits.h"
#include "bench/engines/engine.h"
#include "bench/engines/rocksdb_api.h"

#include <stdio.h>

static const double study_scale = 1.0 / 48;
static const double memory_share = 0.08;
static const uint64_t rate_bps = 937000000;

enum {
    MEMORY_MIN_BYTES = 16 << 20,
    STORAGE_FACTOR = 2,
};

/* Returns the memory budget of an engine: a fixed share of the corpus. */
static uint64_t engine_memory_bytes(const struct gb_net_fixture *fixture)
{
    return gb_max((uint64_t)(memory_share * (double)fixture->set.corpus.total_bytes),
                  MEMORY_MIN_BYTES);
}

/* Returns the limit of a server's memory cgroup. Goblin and RocksDB both bypass the page cache and
 * get engine_memory_bytes() for their own use. The limit adds the overhead of RocksDB, which holds
 * several copies of a value while it loads. */
static uint64_t cgroup_limit_bytes(const struct gb_net_fixture *fixture)
{
    return 2 * engine_memory_bytes(fixture) + 8 * fixture->set.corpus.max_bytes + 128 * GB_MIB;
}

static int start_instance(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                          const struct gb_net_null *null, struct goblin_error *error)
{
    uint64_t bytes = fixture->set.corpus.total_bytes;
    instance->plan = (struct gb_net_plan){
        .protocol = GB_NET_HTTP,
        .memory_bytes = engine_memory_bytes(fixture),
        .store_bytes = gb_max(STORAGE_FACTOR * bytes, 256 * GB_MIB),
        .value_bytes = fixture->set.corpus.max_bytes,
        .threads = (unsigned)fixture->net->options.server_threads,
        .cap_bytes = cgroup_limit_bytes(fixture),
        .throttles = true,
        .link_rate_bps = rate_bps,
        .null = null,
    };
    return gb_net_fixture_start(fixture, instance, error);
}

/* The configurations of the two null servers, which copy Goblin's response header. */
struct null_servers {
    /* Backed by RocksDB, with a cache as its users would configure it. */
    struct gb_net_null rocksdb;
    struct gb_net_null null;
};

/* Starts the null server `peer`, if it is an instance. It serves from `engine`, or from RAM if
 * `engine` is NULL. */
static int start_null_server(struct gb_net_fixture *fixture, const char *peer,
                             const struct gb_engine_ops *engine, struct gb_net_null *null,
                             struct goblin_error *error)
{
    struct gb_net_instance *ours = gb_net_fixture_find(fixture, "goblin");
    struct gb_net_instance *instance = gb_net_fixture_find(fixture, peer);
    if (!instance) {
        return 0;
    }
    int rc = gb_net_null_init(null, &fixture->set, ours ? &ours->server : NULL, error);
    null->engine = engine;
    null->rocksdb_lib = fixture->net->options.rocksdb_lib;
    null->memory_bytes = engine_memory_bytes(fixture);
    if (rc < 0) {
        return rc;
    }
    return start_instance(fixture, instance, null, error);
}

/* Starts and fills Goblin first, because the null servers fetch their response header from it. */
static int start_all(struct gb_net_fixture *fixture, struct null_servers *null_servers,
                     struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc >= 0; i++) {
        struct gb_net_instance *ours = &fixture->instances[i];
        if (gb_net_peer_is_goblin(ours->peer)) {
            rc = start_instance(fixture, ours, NULL, error);
            if (rc >= 0) {
                rc = gb_net_fixture_fill(fixture, ours, 1, error);
            }
            if (rc >= 0) {
                rc = gb_net_fixture_check(fixture, ours, error);
            }
        }
    }
    if (rc >= 0) {
        rc = start_null_server(fixture, "rocksdb", &gb_engine_rocksdb_cached,
                               &null_servers->rocksdb, error);
    }
    if (rc < 0) {
        return rc;
    }
    return start_null_server(fixture, "null", NULL, &null_servers->null, error);
}

/* Every peer gets the same requests in a round. In rounds of equal time they would drift apart in
 * the schedule, and the few largest objects would decide each ratio. */
static int warm_and_measure(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    const struct gb_net_options *options = &fixture->net->options;
    const struct gb_schedule *schedule = &fixture->set.schedule;
    struct gb_net_workload warm = {.name = "warm", .connections = 1, .is_setup = true};
    struct gb_net_workload get = {.name = "get", .connections = 1};
    warm.requests = gb_max(schedule->count / 2, 1);
    if (fixture->wire) {
        double mean_bits = 8 * (double)schedule->total_bytes / (double)schedule->count;
        get.requests = gb_max((uint64_t)(options->duration_s * (double)rate_bps / mean_bits), 1);
        warm.requests = gb_min(warm.requests, get.requests * options->rounds);
    } else {
        get.requests = gb_max(warm.requests / options->rounds, 1);
        get.link_rate_bps = rate_bps;
    }
    int rc = gb_net_fixture_run_each(fixture, &warm, error);
    if (rc < 0) {
        return rc;
    }
    return gb_net_fixture_run_rounds(fixture, &get, 1, error);
}

/* Returns true if rocksdb is selected and its library loads. */
static bool has_rocksdb(struct gb_net *net)
{
    struct gb_rocksdb_api api;
    struct goblin_error error;
    if (!gb_net_is_peer_selected(net, "rocksdb")) {
        return false;
    }
    if (gb_rocksdb_api_open(&api, GB_ROCKSDB_FOR_OBJECTS, net->options.rocksdb_lib, &error) < 0) {
        gb_net_record_skipped(net, "rocksdb", error.text);
        return false;
    }
    gb_rocksdb_api_close(&api);
    return true;
}

/* Runs either case: over `wire`, or over the modelled link if `wire` is NULL. */
static int run_link_case(struct gb_net *net, const char *name, const struct gb_net_wire *wire,
                         struct goblin_error *error)
{
    const char *const peers[] = {"goblin", "null", has_rocksdb(net) ? "rocksdb" : NULL, NULL};
    struct null_servers null_servers;
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, name, peers, error);
    fixture.wire = wire;
    if (rc >= 0) {
        rc = gb_net_set_study(&fixture.set, net->options.scale * study_scale, net->options.zipf,
                              net->options.seed, error);
    }
    if (rc >= 0) {
        rc = start_all(&fixture, &null_servers, error);
    }
    if (rc >= 0) {
        rc = warm_and_measure(&fixture, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

int gb_net_case_link(struct gb_net *net, struct goblin_error *error)
{
    struct gb_net_wire wire;
    if (gb_net_wire_open(&wire, rate_bps, (unsigned)net->options.link_mtu_bytes, error) < 0) {
        gb_net_record_skipped(net, "link", error->text);
        return 0;
    }
    int rc = run_link_case(net, "link", &wire, error);
    gb_net_wire_close(&wire);
    return rc;
}

int gb_net_case_link_model(struct gb_net *net, struct goblin_error *error)
{
    return run_link_case(net, "link-model", NULL, error);
}
