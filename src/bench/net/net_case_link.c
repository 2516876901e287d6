/* The cases of one client behind a link of 937 Mbit/s, which is emulated or modelled. */
#include "bench/net/net.h"

#include "base/bits.h"
#include "bench/engines/engine.h"
#include "bench/engines/rocksdb_api.h"

#include <stdio.h>

static const double study_scale = 1.0 / 48;
static const double memory_share = 0.08;
static const uint64_t rate_bps = 937000000;

enum {
    MEMORY_LEAST = 16 << 20,
    STORAGE_TIMES = 2,
};

static uint64_t memory_of(const struct gb_net_bout *bout)
{
    return gb_max((uint64_t)(memory_share * (double)bout->set.corpus.total_bytes), MEMORY_LEAST);
}

/* Both engines bypass the page cache and get memory_of() for their own. The cgroup adds what
 * RocksDB needs besides, which holds several copies of a value while it loads. */
static uint64_t cap_of(const struct gb_net_bout *bout)
{
    return 2 * memory_of(bout) + 8 * bout->set.corpus.max_bytes + 128 * GB_MIB;
}

static int start(struct gb_net_bout *bout, struct gb_net_contender *contender,
                 const struct gb_net_null *null, struct goblin_error *error)
{
    uint64_t bytes = bout->set.corpus.total_bytes;
    contender->plan = (struct gb_net_plan){
        .protocol = GB_NET_HTTP,
        .memory_bytes = memory_of(bout),
        .store_bytes = gb_max(STORAGE_TIMES * bytes, 256 * GB_MIB),
        .value_bytes = bout->set.corpus.max_bytes,
        .threads = (unsigned)bout->net->options.server_threads,
        .cap_bytes = bout->wire ? 0 : cap_of(bout),
        .throttles = !bout->wire,
        .link_rate_bps = rate_bps,
        .null = null,
    };
    return gb_net_bout_start(bout, contender, error);
}

/* Those that take over the headers of the one that is measured. */
struct followers {
    struct gb_net_null rocksdb; /* with RocksDB behind it, cached as its users have it */
    struct gb_net_null null;
};

static int follow(struct gb_net_bout *bout, const char *peer, const struct gb_engine_ops *engine,
                  struct gb_net_null *null, struct goblin_error *error)
{
    struct gb_net_contender *ours = gb_net_bout_find(bout, "goblin");
    struct gb_net_contender *contender = gb_net_bout_find(bout, peer);
    if (!contender) {
        return 0;
    }
    int rc = gb_net_null_init(null, &bout->set, ours ? &ours->server : NULL, error);
    null->engine = engine;
    null->memory_bytes = memory_of(bout);
    return rc < 0 ? rc : start(bout, contender, null, error);
}

static int start_all(struct gb_net_bout *bout, struct followers *followers,
                     struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < bout->count && rc >= 0; i++) {
        struct gb_net_contender *ours = &bout->contenders[i];
        if (gb_net_peer_is_goblin(ours->peer)) {
            rc = start(bout, ours, NULL, error);
            rc = rc < 0 ? rc : gb_net_bout_fill(bout, ours, 1, error);
            rc = rc < 0 ? rc : gb_net_bout_check(bout, ours, error);
        }
    }
    rc = rc < 0 ? rc
                : follow(bout, "rocksdb", &gb_engine_rocksdb_cached, &followers->rocksdb, error);
    return rc < 0 ? rc : follow(bout, "null", NULL, &followers->null, error);
}

static int measure(struct gb_net_bout *bout, struct goblin_error *error)
{
    struct gb_net_work warm = {.name = "warm", .connections = 1, .prepares = true};
    struct gb_net_work get = {.name = "get", .connections = 1};
    if (!bout->wire) { /* every peer gets the same requests: the schedule, once */
        warm.requests = gb_max(bout->set.schedule.count / 2, 1);
        get.requests = gb_max(warm.requests / bout->net->options.rounds, 1);
        get.link_rate_bps = rate_bps;
    }
    int rc = gb_net_bout_each(bout, &warm, error);
    return rc < 0 ? rc : gb_net_bout_rounds(bout, &get, 1, error);
}

static bool has_rocksdb(struct gb_net *net)
{
    struct gb_rocksdb_api api;
    struct goblin_error error;
    if (!gb_net_wants(net, "rocksdb")) {
        return false;
    }
    if (gb_rocksdb_api_open(&api, GB_ROCKSDB_FOR_OBJECTS, NULL, &error) < 0) {
        gb_net_leave_out(net, "rocksdb", error.text);
        return false;
    }
    gb_rocksdb_api_close(&api);
    return true;
}

static int run(struct gb_net *net, const char *name, const struct gb_net_wire *wire,
               struct goblin_error *error)
{
    const char *const peers[] = {"goblin", "null", has_rocksdb(net) ? "rocksdb" : NULL, NULL};
    struct followers followers;
    struct gb_net_bout bout;
    int rc = gb_net_bout_open(&bout, net, name, peers, error);
    bout.wire = wire;
    rc = rc < 0 ? rc
                : gb_net_set_study(&bout.set, net->options.scale * study_scale, net->options.zipf,
                                   net->options.seed, error);
    rc = rc < 0 ? rc : start_all(&bout, &followers, error);
    rc = rc < 0 ? rc : measure(&bout, error);
    gb_net_bout_close(&bout);
    return rc;
}

int gb_net_case_link(struct gb_net *net, struct goblin_error *error)
{
    struct gb_net_wire wire;
    if (gb_net_wire_open(&wire, rate_bps, error) < 0) {
        gb_net_leave_out(net, "link", error->text);
        return 0;
    }
    int rc = run(net, "link", &wire, error);
    gb_net_wire_close(&wire);
    return rc;
}

int gb_net_case_link_model(struct gb_net *net, struct goblin_error *error)
{
    return run(net, "link-model", NULL, error);
}
