/* The cases over HTTP; `large` over memcached's protocol, too. */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum {
    FILL_DEPTH = 1,
    STORAGE_TIMES = 2, /* of the corpus, on the drive */
    HOT_CONNECTIONS = 32,
    SMALL_BYTES = 64 << 10,
    SMALL_REQUESTS = 1000,
    DISK_OBJECTS = 8192,
    LARGE_REQUESTS = 20,
    MIXED_REQUESTS = 40, /* of both by turns */
};

static const double study_scale = 1.0 / 48; /* of objects and requests: 1.3 GiB */
static const double memory_share = 0.08;    /* of the corpus */
static const uint64_t cap_least = 48 << 20; /* or some peer would not even start */
static const uint64_t large_bytes = 512 << 20;

/* ---- static -------------------------------------------------------------------------------- */

/* The server that varnish fetches from, once; not measured and not in a group. */
static int start_origin(struct gb_net_bout *bout, struct gb_net_server *origin, const char *files,
                        struct goblin_error *error)
{
    const struct gb_net_plan plan = {.files = files, .threads = 1};
    struct gb_net_argv argv = {.count = 0};
    char program[PATH_MAX];
    const char *nginx = bout->net->options.programs[GB_NET_PROGRAM_nginx];
    origin->name = "origin";
    snprintf(origin->dir, sizeof(origin->dir), "%.*s/origin", PATH_MAX - 64, bout->dir);
    if (gb_net_server_find(nginx, program) < 0) {
        gb_explain_set(error, "varnish has nothing to fetch from: %s is not installed", nginx);
        return -ENOENT;
    }
    int rc = gb_scratch_make(origin->dir, error);
    rc = rc < 0 ? rc : gb_net_server_port(&origin->port, error);
    gb_net_argv_add(&argv, "%s", program);
    rc = rc < 0 ? rc : gb_net_peer_find("nginx")->command(&plan, origin, &argv, error);
    return rc < 0 ? rc : gb_net_server_start(origin, &argv, 0, error);
}

/* Puts the corpus where the contender serves it from. */
static int supply(struct gb_net_bout *bout, struct gb_net_contender *contender,
                  struct goblin_error *error)
{
    static const struct gb_net_work fetch = {
        .name = "fetch", .in_turn = true, .whole = true, .prepares = true};
    if (gb_net_peer_is_goblin(contender->peer)) {
        int rc = gb_net_bout_fill(bout, contender, FILL_DEPTH, error);
        return rc < 0 ? rc : gb_net_bout_check(bout, contender, error);
    }
    return gb_net_bout_turn(bout, contender, &fetch, error);
}

static int supply_all(struct gb_net_bout *bout, struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < bout->count && rc == 0; i++) {
        rc = supply(bout, &bout->contenders[i], error);
    }
    return rc;
}

/* The set as files for nginx, in a new directory whose path is put in `files`. */
static int write_files(const struct gb_net_bout *bout, char files[PATH_MAX],
                       struct goblin_error *error)
{
    snprintf(files, PATH_MAX, "%.*s/files", PATH_MAX - 64, bout->dir);
    int rc = gb_scratch_make(files, error);
    return rc < 0 ? rc : gb_net_set_write(&bout->set, files, error);
}

static int static_start(struct gb_net_bout *bout, struct gb_net_contender *contender,
                        const char *files, uint16_t origin_port, struct goblin_error *error)
{
    uint64_t corpus_bytes = bout->set.corpus.total_bytes;
    uint64_t cap = gb_max((uint64_t)(memory_share * (double)corpus_bytes), cap_least);
    contender->plan = (struct gb_net_plan){
        .protocol = GB_NET_HTTP,
        .memory_bytes = gb_net_memory_within(cap),
        .store_bytes = gb_max(STORAGE_TIMES * corpus_bytes, 256 * GB_MIB),
        .value_bytes = bout->set.corpus.max_bytes,
        .cap_bytes = cap,
        .threads = (unsigned)bout->net->options.server_threads,
        .corks = true,
        .files = files,
        .origin_port = origin_port,
    };
    int rc = gb_net_bout_start(bout, contender, error);
    return rc < 0 ? rc : supply(bout, contender, error);
}

/* The origin's reading brings files into the page cache on nobody's account; they leave it before
 * nginx starts. */
static int static_start_all(struct gb_net_bout *bout, struct gb_net_server *origin,
                            const char *files, struct goblin_error *error)
{
    struct gb_net_contender *varnish = gb_net_bout_find(bout, "varnish");
    int rc = 0;
    if (varnish) {
        rc = start_origin(bout, origin, files, error);
        rc = rc < 0 ? rc : static_start(bout, varnish, files, origin->port, error);
        rc = rc < 0 ? rc : gb_net_set_forget(&bout->set, files, error);
    }
    for (size_t i = 0; i < bout->count && rc == 0; i++) {
        if (&bout->contenders[i] != varnish) {
            rc = static_start(bout, &bout->contenders[i], files, 0, error);
        }
    }
    return rc;
}

int gb_net_case_static(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "nginx", "varnish", NULL};
    static const struct gb_net_work works[] = {
        {.name = "get"},
        {.name = "get, one connection", .connections = 1},
    };
    struct gb_net_server origin = {.name = "origin"};
    struct gb_net_bout bout;
    char files[PATH_MAX];
    int rc = gb_net_bout_open(&bout, net, "static", peers, error);
    rc = rc < 0 ? rc
                : gb_net_set_study(&bout.set, net->options.scale * study_scale, net->options.zipf,
                                   net->options.seed, error);
    rc = rc < 0 ? rc : write_files(&bout, files, error);
    rc = rc < 0 ? rc : static_start_all(&bout, &origin, files, error);
    for (size_t i = 0; i < bout.count && rc == 0; i++) {
        static const struct gb_net_work warm = {.name = "warm", .prepares = true};
        rc = gb_net_bout_turn(&bout, &bout.contenders[i], &warm, error);
    }
    rc = rc < 0 ? rc : gb_net_bout_rounds(&bout, works, sizeof(works) / sizeof(works[0]), error);
    gb_net_server_stop(&origin);
    gb_net_bout_close(&bout);
    return rc;
}

/* ---- hot and disk -------------------------------------------------------------------------- */

/* Objects of one size, which nginx has in the page cache. `plan` gives Goblin's sizes. */
static int run_beside_nginx(struct gb_net *net, const char *name, const struct gb_net_work *work,
                            const struct gb_net_set_options *set, struct gb_net_plan plan,
                            struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "nginx", NULL};
    struct gb_net_bout bout;
    char files[PATH_MAX];
    plan.protocol = GB_NET_HTTP;
    plan.value_bytes = set->most_bytes;
    plan.threads = (unsigned)net->options.server_threads;
    plan.files = files;
    int rc = gb_net_bout_open(&bout, net, name, peers, error);
    rc = rc < 0 ? rc : gb_net_set_init(&bout.set, set, error);
    rc = rc < 0 ? rc : write_files(&bout, files, error);
    rc = rc < 0 ? rc : gb_net_bout_start_all(&bout, &plan, error);
    rc = rc < 0 ? rc : supply_all(&bout, error);
    rc = rc < 0 ? rc : gb_net_bout_rounds(&bout, work, 1, error);
    gb_net_bout_close(&bout);
    return rc;
}

int gb_net_case_hot(struct gb_net *net, struct goblin_error *error)
{
    static const struct gb_net_work get = {.name = "get", .connections = HOT_CONNECTIONS};
    const struct gb_net_set_options set = {
        .count = 1,
        .least_bytes = GB_MIB,
        .most_bytes = GB_MIB,
        .requests = 1,
        .seed = net->options.seed,
    };
    const struct gb_net_plan plan = {.memory_bytes = 256 * GB_MIB, .store_bytes = 256 * GB_MIB};
    return run_beside_nginx(net, "hot", &get, &set, plan, error);
}

/* Goblin's memory holds little more than the heads. */
int gb_net_case_disk(struct gb_net *net, struct goblin_error *error)
{
    static const struct gb_net_work get = {.name = "get, one connection", .connections = 1};
    const struct gb_net_set_options set = {
        .count = gb_max((uint64_t)(DISK_OBJECTS * net->options.scale), 1),
        .least_bytes = SMALL_BYTES,
        .most_bytes = SMALL_BYTES,
        .seed = net->options.seed,
    };
    const struct gb_net_plan plan = {
        .memory_bytes = gb_max(set.count * SMALL_BYTES / 5, 16 * GB_MIB),
        .store_bytes = gb_max(STORAGE_TIMES * set.count * SMALL_BYTES, 256 * GB_MIB),
    };
    return run_beside_nginx(net, "disk", &get, &set, plan, error);
}

/* ---- large --------------------------------------------------------------------------------- */

/* What a work asks for by turns: the small object, the large one, and the small one behind the
 * large one, as the large one is itself: whoever has sent 512 MiB begins with cold caches. */
enum { LARGE_WORKS = 3 };
static const uint32_t large_turns[LARGE_WORKS][2] = {{0, 0}, {1, 1}, {1, 0}};

static int large_rounds(struct gb_net_bout *bout, const struct gb_net_work works[LARGE_WORKS],
                        struct goblin_error *error)
{
    int rc = 0;
    for (uint64_t round = 0; round < bout->net->options.rounds; round++) {
        for (size_t work = 0; work < LARGE_WORKS && rc == 0; work++) {
            memcpy(bout->set.schedule.objects, large_turns[work], sizeof(large_turns[work]));
            for (size_t i = 0; i < bout->count && rc == 0; i++) {
                bout->contenders[i].place = 0; /* `timed` counts from the schedule's beginning */
                rc = gb_net_bout_turn(bout, &bout->contenders[i], &works[work], error);
            }
        }
    }
    return rc;
}

/* Two objects, and a schedule of two requests. */
static int large_set(struct gb_net_bout *bout, struct goblin_error *error)
{
    const struct gb_net_options *options = &bout->net->options;
    const struct gb_net_set_options set = {
        .count = 2,
        .least_bytes = SMALL_BYTES,
        .most_bytes = SMALL_BYTES,
        .requests = 2,
        .seed = options->seed,
    };
    int rc = gb_net_set_init(&bout->set, &set, error);
    if (rc == 0) {
        uint64_t bytes = (uint64_t)((double)large_bytes * options->scale);
        bout->set.corpus.sizes[1] = gb_max(gb_min(bytes, large_bytes), GB_MIB);
        bout->set.corpus.max_bytes = bout->set.corpus.sizes[1];
        bout->set.corpus.total_bytes = SMALL_BYTES + bout->set.corpus.sizes[1];
    }
    return rc;
}

static int large_bout(struct gb_net *net, const char *const *peers, enum gb_net_protocol protocol,
                      const struct gb_net_work works[LARGE_WORKS], struct goblin_error *error)
{
    struct gb_net_bout bout;
    char files[PATH_MAX];
    int rc = gb_net_bout_open(&bout, net, "large", peers, error);
    rc = rc < 0 ? rc : large_set(&bout, error);
    rc = rc < 0 ? rc : write_files(&bout, files, error);
    if (rc == 0) {
        const struct gb_net_plan plan = {
            .protocol = protocol,
            .memory_bytes = 128 * GB_MIB,
            .store_bytes = gb_max(4 * bout.set.corpus.total_bytes, 256 * GB_MIB),
            .value_bytes = bout.set.corpus.max_bytes,
            .threads = (unsigned)net->options.server_threads,
            .files = files,
        };
        rc = gb_net_bout_start_all(&bout, &plan, error);
    }
    rc = rc < 0 ? rc : supply_all(&bout, error);
    rc = rc < 0 ? rc : large_rounds(&bout, works, error);
    gb_net_bout_close(&bout);
    return rc;
}

/* Over memcached's protocol goblin is only compared with itself: memcached takes such values only
 * with a memory that holds several. */
int gb_net_case_large(struct gb_net *net, struct goblin_error *error)
{
    static const char *const servers[] = {"goblin", "nginx", NULL};
    static const char *const ours[] = {"goblin", NULL};
    static const struct gb_net_work http[] = {
        {.name = "64 KiB", .connections = 1, .requests = SMALL_REQUESTS},
        {.name = "large", .connections = 1, .requests = LARGE_REQUESTS},
        {.name = "64 KiB after large", .connections = 1, .requests = MIXED_REQUESTS, .timed = 2},
    };
    static const struct gb_net_work memcache[] = {
        {.name = "64 KiB, memcached's", .connections = 1, .requests = SMALL_REQUESTS},
        {.name = "large, memcached's", .connections = 1, .requests = LARGE_REQUESTS},
        {.name = "64 KiB after large, memcached's",
         .connections = 1,
         .requests = MIXED_REQUESTS,
         .timed = 2},
    };
    int rc = 0;
    if (gb_net_wants(net, "goblin")) {
        rc = large_bout(net, ours, GB_NET_MEMCACHE, memcache, error);
    }
    return rc < 0 ? rc : large_bout(net, servers, GB_NET_HTTP, http, error);
}
