/* The cases of a caching proxy before an origin: whole responses, and ranges of a large object. */
#include "bench/net/net.h"

#include "base/bits.h"
#include "bench/net/net_tls.h"
#include "bench/util/scratch.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

enum {
    PROXY_CONNECTIONS = 32,
    FETCH_CONNECTIONS = 4,
    AGAIN_MOST = 1000,
    RANDOM_BYTES = 64 << 10,
    SEQUENTIAL_MOST = 16, /* ranges in a turn */
};

static const char *const peers[] = {"goblin", "nginx", NULL};
static const uint64_t memory_bytes = 256 * GB_MIB;

/* Objects of these sizes, in rising order, and a schedule of one request. */
static int make_set(struct gb_net_bout *bout, const uint64_t *sizes, size_t count,
                    struct goblin_error *error)
{
    struct gb_corpus *corpus = &bout->set.corpus;
    const struct gb_net_set_options set = {
        .count = count,
        .least_bytes = 1,
        .most_bytes = 1,
        .requests = 1,
        .seed = bout->net->options.seed,
    };
    int rc = gb_net_set_init(&bout->set, &set, error);
    corpus->total_bytes = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        corpus->sizes[i] = corpus->max_bytes = sizes[i];
        corpus->total_bytes += sizes[i];
    }
    return rc;
}

/* The origin shares the load generator's processor. */
static int start(struct gb_net_bout *bout, struct gb_net_plan plan, struct goblin_error *error)
{
    const struct gb_net_options *options = &bout->net->options;
    bout->origin.set = &bout->set;
    bout->origin.core = options->pin ? (int)options->server_threads : -1;
    int rc = gb_net_origin_start(&bout->origin, bout->dir, error);
    plan.protocol = GB_NET_HTTP;
    plan.threads = (unsigned)options->server_threads;
    plan.proxied_port = bout->origin.server.port;
    return rc < 0 ? rc : gb_net_bout_start_all(bout, &plan, error);
}

/* ---- proxy --------------------------------------------------------------------------------- */

enum { KIB_1, KIB_16, KIB_128, MIB_1 };
static const uint64_t proxy_sizes[] = {GB_KIB, 16 * GB_KIB, 128 * GB_KIB, GB_MIB};

/* The stored misses come last, because they may evict the hits. */
static const struct {
    const char *name;
    uint32_t object;
    struct gb_net_http http;
} proxy_works[] = {
    {"hit, 1 KiB", KIB_1, {0}},
    {"hit, 16 KiB", KIB_16, {0}},
    {"hit, 128 KiB", KIB_128, {0}},
    {"hit, 1 MiB", MIB_1, {0}},
    {"TLS hit, 1 KiB", KIB_1, {.tls = true}},
    {"TLS hit, 128 KiB", KIB_128, {.tls = true}},
    {"uncacheable, 16 KiB", KIB_16, {.prefix = GB_NET_ORIGIN_PASS}},
    {"stored miss, 16 KiB", KIB_16, {.unique = true}},
};

/* Repeats the last misses. Whatever was not stored shows as bytes from the origin. */
static int repeat_misses(struct gb_net_bout *bout, struct gb_net_contender *contender,
                         struct goblin_error *error)
{
    const struct gb_net_work again = {
        .name = "last misses again",
        .requests = gb_min(contender->place, AGAIN_MOST),
        .http.unique = true,
        .whole = true,
        .prepares = true,
    };
    contender->place -= again.requests;
    return gb_net_bout_turn(bout, contender, &again, error);
}

static int proxy_rounds(struct gb_net_bout *bout, struct goblin_error *error)
{
    struct gb_net_work fetch = {.name = "fetch", .in_turn = true, .whole = true, .prepares = true};
    int rc = gb_net_bout_each(bout, &fetch, error);
    fetch.http.tls = true; /* the scheme may be part of a cache's key */
    rc = rc < 0 ? rc : gb_net_bout_each(bout, &fetch, error);
    for (size_t i = 0; i < COUNT_OF(proxy_works) && rc == 0; i++) {
        const struct gb_net_work work = {
            .name = proxy_works[i].name,
            .connections = PROXY_CONNECTIONS,
            .http = proxy_works[i].http,
        };
        bout->set.schedule.objects[0] = proxy_works[i].object;
        for (size_t who = 0; who < bout->count; who++) {
            bout->contenders[who].place = 0;
        }
        rc = gb_net_bout_rounds(bout, &work, 1, error);
    }
    for (size_t i = 0; i < bout->count && rc == 0; i++) {
        rc = repeat_misses(bout, &bout->contenders[i], error);
    }
    return rc;
}

int gb_net_case_proxy(struct gb_net *net, struct goblin_error *error)
{
    struct gb_net_bout bout;
    char certificate[PATH_MAX];
    const struct gb_net_plan plan = {
        .memory_bytes = memory_bytes,
        .store_bytes = gb_max((uint64_t)(net->options.scale * 4096), 256) * GB_MIB,
        .corks = true,
        .certificate = certificate,
    };
    int rc = gb_net_bout_open(&bout, net, "proxy", peers, error);
    snprintf(certificate, sizeof(certificate), "%.*s/tls.pem", PATH_MAX - 64, bout.dir);
    rc = rc < 0 ? rc : gb_net_tls_certificate(certificate, error);
    rc = rc < 0 ? rc : make_set(&bout, proxy_sizes, COUNT_OF(proxy_sizes), error);
    rc = rc < 0 ? rc : start(&bout, plan, error);
    rc = rc < 0 ? rc : proxy_rounds(&bout, error);
    gb_net_bout_close(&bout);
    return rc;
}

/* ---- ranges -------------------------------------------------------------------------------- */

/* Keeps the writing of nginx's files out of the turns that follow. */
static void finish_writes(const struct gb_net_bout *bout)
{
    int fd = open(bout->dir, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)syncfs(fd);
        close(fd);
    }
}

static int ranges_rounds(struct gb_net_bout *bout, uint64_t range_bytes, struct goblin_error *error)
{
    const uint64_t ranges = bout->set.corpus.max_bytes / range_bytes;
    const struct gb_net_work cold = {
        .name = "cold, sequential",
        .connections = 1,
        .requests = 1,
        .http = {.prefix = GB_NET_ORIGIN_SLOW, .unique = true, .range_bytes = range_bytes},
        .whole = true,
    };
    const struct gb_net_work fetch = {
        .name = "fetch",
        .connections = FETCH_CONNECTIONS,
        .requests = ranges,
        .http.range_bytes = range_bytes,
        .whole = true,
        .prepares = true,
    };
    const struct gb_net_work sequential = {
        .name = "warm, sequential",
        .connections = 1,
        .requests = gb_min(ranges, SEQUENTIAL_MOST),
        .http.range_bytes = range_bytes,
    };
    const struct gb_net_work scattered = {
        .name = "warm, random 64 KiB",
        .http = {.range_bytes = RANDOM_BYTES, .random = true},
    };
    int rc = gb_net_bout_rounds(bout, &cold, 1, error);
    rc = rc < 0 ? rc : gb_net_bout_each(bout, &fetch, error);
    finish_writes(bout);
    rc = rc < 0 ? rc : gb_net_bout_rounds(bout, &sequential, 1, error);
    return rc < 0 ? rc : gb_net_bout_rounds(bout, &scattered, 1, error);
}

int gb_net_case_ranges(struct gb_net *net, struct goblin_error *error)
{
    const uint64_t scaled_mib = gb_max((uint64_t)(net->options.scale * 8192), 8);
    const uint64_t range_bytes = gb_min(scaled_mib / FETCH_CONNECTIONS, 64) * GB_MIB;
    const uint64_t size = scaled_mib * GB_MIB / range_bytes * range_bytes;
    const uint64_t stored_bytes = size + net->options.rounds * range_bytes;
    const struct gb_net_plan plan = {
        .memory_bytes = gb_net_memory_within(memory_bytes),
        .cap_bytes = memory_bytes,
        .store_bytes = stored_bytes + stored_bytes / 2 + 256 * GB_MIB,
        .slices = true,
    };
    struct gb_net_bout bout;
    int rc = gb_net_bout_open(&bout, net, "ranges", peers, error);
    rc = rc < 0 ? rc : gb_scratch_check(bout.dir, plan.store_bytes + stored_bytes, error);
    rc = rc < 0 ? rc : make_set(&bout, &size, 1, error);
    rc = rc < 0 ? rc : start(&bout, plan, error);
    rc = rc < 0 ? rc : ranges_rounds(&bout, range_bytes, error);
    gb_net_bout_close(&bout);
    return rc;
}
