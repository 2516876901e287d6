/*
 * The cases for a caching proxy in front of an origin (net_origin.h). `proxy` measures hits, misses
 * and uncacheable responses; `ranges` measures ranges of one large object.
 */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/macros.h"
#include "bench/net/net_tls.h"
#include "bench/util/scratch.h"

#include <stdio.h>

enum {
    PROXY_CONNECTIONS = 32,
    FETCH_CONNECTIONS = 4,
    REPEAT_MAX = 1000,
    RANDOM_BYTES = 64 << 10,
    SEQUENTIAL_MAX = 16, /* ranges per sequential run */
    COLD_RANGES = 8,     /* ranges per cold run on several connections, at scale 1 */
};

static const char *const peers[] = {"goblin", "nginx", NULL};
static const uint64_t memory_bytes = 256 * GB_MIB;

/* Creates one object for each of `sizes`, which must be ascending, and a schedule of one
 * request. */
static int make_set(struct gb_net_fixture *fixture, const uint64_t *sizes, size_t count,
                    struct goblin_error *error)
{
    struct gb_corpus *corpus = &fixture->set.corpus;
    const struct gb_net_set_options set = {
        .count = count,
        .least_bytes = 1,
        .most_bytes = 1,
        .requests = 1,
        .seed = fixture->net->options.seed,
    };
    int rc = gb_net_set_init(&fixture->set, &set, error);
    corpus->total_bytes = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        corpus->sizes[i] = corpus->max_bytes = sizes[i];
        corpus->total_bytes += sizes[i];
    }
    return rc;
}

/* Starts the origin, then every instance as a proxy for it. With --pin, the origin shares the load
 * generator's CPU. */
static int start_origin_and_proxies(struct gb_net_fixture *fixture, struct gb_net_plan plan,
                                    struct goblin_error *error)
{
    const struct gb_net_options *options = &fixture->net->options;
    fixture->origin.set = &fixture->set;
    fixture->origin.core = options->pin ? (int)options->server_threads : -1;
    int rc = gb_net_origin_start(&fixture->origin, fixture->dir, error);
    plan.protocol = GB_NET_HTTP;
    plan.threads = (unsigned)options->server_threads;
    plan.proxied_port = fixture->origin.server.port;
    if (rc < 0) {
        return rc;
    }
    return gb_net_fixture_start_all(fixture, &plan, error);
}

/* ---- proxy --------------------------------------------------------------------------------- */

enum { KIB_1, KIB_16, KIB_128, MIB_1 };
static const uint64_t proxy_sizes[] = {GB_KIB, 16 * GB_KIB, 128 * GB_KIB, GB_MIB};

enum proxy_case_client { BUILT_IN, WRK };

/* The workloads, each of which requests one object. Stored misses are last, because they may evict
 * the objects that the others hit. */
static const struct {
    const char *name;
    uint32_t object;
    enum proxy_case_client client;
    struct gb_net_http http;
} proxy_workloads[] = {
    {"hit, 1 KiB", KIB_1, BUILT_IN, {}},
    {"hit, 16 KiB", KIB_16, BUILT_IN, {}},
    {"hit, 128 KiB", KIB_128, BUILT_IN, {}},
    {"hit, 1 MiB", MIB_1, BUILT_IN, {}},
    {"hit, 128 KiB, wrk", KIB_128, WRK, {}},
    {"hit, 1 MiB, wrk", MIB_1, WRK, {}},
    {"TLS hit, 1 KiB", KIB_1, BUILT_IN, {.tls = true}},
    {"TLS hit, 128 KiB", KIB_128, BUILT_IN, {.tls = true}},
    {"uncacheable, 16 KiB", KIB_16, BUILT_IN, {.prefix = GB_NET_ORIGIN_PASS}},
    {"stored miss, 16 KiB", KIB_16, BUILT_IN, {.unique = true}},
};

/* Requests the most recent misses again. A unique URL contains its schedule position, so moving the
 * position back repeats the URLs. Responses that the proxy did not store show up as bytes from the
 * origin. */
static int repeat_misses(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                         struct goblin_error *error)
{
    const struct gb_net_workload repeat = {
        .name = "last misses again",
        .requests = gb_min(instance->position, REPEAT_MAX),
        .http.unique = true,
        .verify_all = true,
        .is_setup = true,
    };
    instance->position -= repeat.requests;
    return gb_net_fixture_run(fixture, instance, &repeat, error);
}

/* Loads every object into the caches, then measures each workload. */
static int run_proxy_rounds(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    struct gb_net_workload fetch = {
        .name = "fetch", .each_object_once = true, .verify_all = true, .is_setup = true};
    int rc = gb_net_fixture_run_each(fixture, &fetch, error);
    fetch.http.tls = true; /* the scheme may be part of a cache's key */
    if (rc >= 0) {
        rc = gb_net_fixture_run_each(fixture, &fetch, error);
    }
    char wrk[PATH_MAX];
    const bool has_wrk = gb_net_helper_find(fixture, GB_NET_PROGRAM_wrk, "wrk", wrk);
    for (size_t i = 0; i < GB_ARRAY_LEN(proxy_workloads) && rc == 0; i++) {
        if (proxy_workloads[i].client == WRK && !has_wrk) {
            continue;
        }
        const struct gb_net_workload workload = {
            .name = proxy_workloads[i].name,
            .wrk = proxy_workloads[i].client == WRK ? wrk : NULL,
            .connections = PROXY_CONNECTIONS,
            .http = proxy_workloads[i].http,
        };
        fixture->set.schedule.objects[0] = proxy_workloads[i].object;
        gb_net_fixture_rewind(fixture);
        rc = gb_net_fixture_run_rounds(fixture, &workload, 1, error);
    }
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = repeat_misses(fixture, &fixture->instances[i], error);
    }
    return rc;
}

int gb_net_case_proxy(struct gb_net *net, struct goblin_error *error)
{
    struct gb_net_fixture fixture;
    char certificate[PATH_MAX];
    const struct gb_net_plan plan = {
        .memory_bytes = memory_bytes,
        .store_bytes = gb_max((uint64_t)(net->options.scale * 4096), 256) * GB_MIB,
        .tcp_nopush = true,
        .certificate = certificate,
    };
    int rc = gb_net_fixture_open(&fixture, net, "proxy", peers, error);
    snprintf(certificate, sizeof(certificate), "%.*s/tls.pem", PATH_MAX - 64, fixture.dir);
    if (rc >= 0) {
        rc = gb_net_tls_certificate(certificate, error);
    }
    if (rc >= 0) {
        rc = make_set(&fixture, proxy_sizes, GB_ARRAY_LEN(proxy_sizes), error);
    }
    if (rc >= 0) {
        rc = start_origin_and_proxies(&fixture, plan, error);
    }
    if (rc >= 0) {
        rc = run_proxy_rounds(&fixture, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

/* ---- ranges -------------------------------------------------------------------------------- */

/* Measures a cold object that several connections read at once, under a new URL in each round. An
 * unmeasured round comes first, because a server is faster while it has free memory. */
static int run_cold_rounds(struct gb_net_fixture *fixture, uint64_t range_bytes,
                           struct goblin_error *error)
{
    const uint64_t size = fixture->set.corpus.max_bytes;
    char query[32] = "?first";
    const struct gb_net_workload first = {
        .name = "fill the memory",
        .connections = FETCH_CONNECTIONS,
        .requests = size / range_bytes,
        .http = {.query = query, .range_bytes = range_bytes},
        .verify_all = true,
        .is_setup = true,
        .syncs = true,
    };
    const struct gb_net_workload cold = {
        .name = "cold, four connections",
        .connections = FETCH_CONNECTIONS,
        .requests = first.requests,
        .http = first.http,
        .syncs = true,
        .fio = {.pattern = GB_NET_FIO_SYNCED_WRITES, .file_bytes = size},
    };
    int rc = gb_net_fixture_run_each(fixture, &first, error);
    for (uint64_t round = 0; round < fixture->net->options.rounds && rc == 0; round++) {
        snprintf(query, sizeof(query), "?round=%llu", (unsigned long long)round);
        rc = gb_net_fixture_run_round(fixture, &cold, round, error);
    }
    return rc;
}

/* Measures cold ranges from the slow origin, each under a new URL. Then loads the whole object into
 * the caches and measures warm ranges, sequential and random. */
static int run_ranges_rounds(struct gb_net_fixture *fixture, uint64_t range_bytes,
                             struct goblin_error *error)
{
    const uint64_t ranges = fixture->set.corpus.max_bytes / range_bytes;
    const uint64_t sequential_ranges = gb_min(ranges, SEQUENTIAL_MAX);
    const struct gb_net_workload cold = {
        .name = "cold, sequential",
        .connections = 1,
        .requests = 1,
        .http = {.prefix = GB_NET_ORIGIN_SLOW, .unique = true, .range_bytes = range_bytes},
        .verify_all = true,
        .syncs = true,
    };
    const struct gb_net_workload fetch = {
        .name = "fetch",
        .connections = FETCH_CONNECTIONS,
        .requests = ranges,
        .http.range_bytes = range_bytes,
        .verify_all = true,
        .is_setup = true,
        .syncs = true,
    };
    const struct gb_net_workload sequential = {
        .name = "warm, sequential",
        .connections = 1,
        .requests = sequential_ranges,
        .http.range_bytes = range_bytes,
        .fio = {.pattern = GB_NET_FIO_SEQUENTIAL, .file_bytes = sequential_ranges * range_bytes},
    };
    const struct gb_net_workload scattered = {
        .name = "warm, random 64 KiB",
        .http = {.range_bytes = RANDOM_BYTES, .random = true},
    };
    int rc = gb_net_fixture_run_rounds(fixture, &cold, 1, error);
    if (rc >= 0) {
        rc = gb_net_fixture_run_each(fixture, &fetch, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_run_rounds(fixture, &sequential, 1, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_net_fixture_run_rounds(fixture, &scattered, 1, error);
}

/* Measures one cold range from an origin that limits each connection, under a new URL each time. */
static int run_limited_rounds(struct gb_net_fixture *fixture, uint64_t range_bytes,
                              struct goblin_error *error)
{
    const struct gb_net_workload limited = {
        .name = "cold, limited origin",
        .connections = 1,
        .requests = 1,
        .http = {.prefix = GB_NET_ORIGIN_RATE, .unique = true, .range_bytes = range_bytes},
        .verify_all = true,
        .syncs = true,
    };
    return gb_net_fixture_run_rounds(fixture, &limited, 1, error);
}

/* One part of the case `ranges`, with servers of its own. */
struct ranges_part {
    uint64_t object_bytes; /* a whole number of ranges */
    uint64_t range_bytes;
    int (*run)(struct gb_net_fixture *fixture, uint64_t range_bytes, struct goblin_error *error);
};

/* Runs one part on servers that can each cache `stored_bytes`. */
static int run_ranges_part(struct gb_net *net, const struct ranges_part *part,
                           uint64_t stored_bytes, struct goblin_error *error)
{
    const struct gb_net_plan plan = {
        .memory_bytes = gb_net_memory_within(memory_bytes),
        .cap_bytes = memory_bytes,
        .store_bytes = stored_bytes + stored_bytes / 2 + 256 * GB_MIB,
        .slices = true,
    };
    const uint64_t fio_bytes = gb_min(part->object_bytes, SEQUENTIAL_MAX * part->range_bytes);
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "ranges", peers, error);
    if (rc >= 0) {
        rc = gb_scratch_check(fixture.dir, plan.store_bytes + stored_bytes + fio_bytes, error);
    }
    if (rc >= 0) {
        rc = make_set(&fixture, &part->object_bytes, 1, error);
    }
    if (rc >= 0) {
        rc = start_origin_and_proxies(&fixture, plan, error);
    }
    if (rc >= 0) {
        rc = part->run(&fixture, part->range_bytes, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

int gb_net_case_ranges(struct gb_net *net, struct goblin_error *error)
{
    const struct gb_net_options *options = &net->options;
    const uint64_t scaled_mib = gb_max((uint64_t)(options->scale * 8192), 8);
    const uint64_t range_bytes = gb_min(scaled_mib / FETCH_CONNECTIONS, 64) * GB_MIB;
    const struct ranges_part cold = {
        .object_bytes =
            gb_max((uint64_t)(options->scale * COLD_RANGES), FETCH_CONNECTIONS) * range_bytes,
        .range_bytes = range_bytes,
        .run = run_cold_rounds,
    };
    const struct ranges_part rest = {
        .object_bytes = scaled_mib * GB_MIB / range_bytes * range_bytes,
        .range_bytes = range_bytes,
        .run = run_ranges_rounds,
    };
    const struct ranges_part limited = {
        .object_bytes = FETCH_CONNECTIONS * range_bytes,
        .range_bytes = FETCH_CONNECTIONS * range_bytes,
        .run = run_limited_rounds,
    };
    /* All parts get one size of store, because with --keep the others reopen the first's. */
    const uint64_t stored_bytes = gb_max((options->rounds + 1) * cold.object_bytes,
                                         rest.object_bytes + options->rounds * range_bytes);
    int rc = run_ranges_part(net, &cold, stored_bytes, error);
    if (rc >= 0) {
        rc = run_ranges_part(net, &limited, stored_bytes, error);
    }
    if (rc < 0) {
        return rc;
    }
    return run_ranges_part(net, &rest, stored_bytes, error);
}
