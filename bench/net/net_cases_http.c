/*
 * The HTTP cases `static`, `hot`, `disk` and `large`. `large` also runs over memcached's protocol.
 */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum {
    FILL_DEPTH = 1,
    STORAGE_FACTOR = 2, /* drive space, as a multiple of the corpus */
    HOT_CONNECTIONS = 32,
    SMALL_BYTES = 64 << 10,
    SMALL_REQUESTS = 1000,
    DISK_OBJECTS = 8192,
    DISK_DATA_PER_MEMORY = 4,
    LARGE_REQUESTS = 4,
    MIXED_REQUESTS = 8, /* alternating between the large and the small object */
};

/* Scales the study's objects and requests, to 1.3 GiB. */
static const double study_scale = 1.0 / 48;
static const double memory_share = 0.08;        /* RAM, as a fraction of the corpus */
static const uint64_t cap_min_bytes = 48 << 20; /* with less, some peers do not start */
static const uint64_t large_bytes = 512 << 20;
static const uint64_t large_cap_bytes = 128 << 20;

/* The peers of the cases in which Goblin reads from the drive. */
static const char *const drive_peers[] = {"goblin", "nginx", "nginx-cached", NULL};

/* ---- static -------------------------------------------------------------------------------- */

/* Starts an nginx from which varnish fetches each object once. It is not measured and has no
 * cgroup. */
static int start_origin(struct gb_net_fixture *fixture, struct gb_net_server *origin,
                        const char *files, struct goblin_error *error)
{
    const struct gb_net_plan plan = {.files = files, .threads = 1};
    struct gb_net_argv argv = {.count = 0};
    char program[PATH_MAX];
    const char *nginx = fixture->net->options.programs[GB_NET_PROGRAM_nginx];
    origin->name = "origin";
    snprintf(origin->dir, sizeof(origin->dir), "%.*s/origin", PATH_MAX - 64, fixture->dir);
    if (gb_net_server_find_program(nginx, program) < 0) {
        gb_explain_set(error, "varnish has nothing to fetch from: %s is not installed", nginx);
        return -ENOENT;
    }
    int rc = gb_scratch_make(origin->dir, error);
    if (rc >= 0) {
        rc = gb_net_server_port(&origin->port, error);
    }
    gb_net_argv_add(&argv, "%s", program);
    if (rc >= 0) {
        rc = gb_net_peer_find("nginx")->command(&plan, origin, &argv, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_net_server_start(origin, &argv, 0, error);
}

/* Loads the corpus into the instance. Goblin gets it by PUT. The others get one GET for each
 * object, which fills varnish's storage or, for nginx, the page cache. */
static int load_corpus(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                       struct goblin_error *error)
{
    static const struct gb_net_workload fetch = {
        .name = "fetch", .each_object_once = true, .verify_all = true, .is_setup = true};
    if (gb_net_peer_is_goblin(instance->peer)) {
        int rc = gb_net_fixture_fill(fixture, instance, FILL_DEPTH, error);
        if (rc < 0) {
            return rc;
        }
        return gb_net_fixture_check(fixture, instance, error);
    }
    return gb_net_fixture_run(fixture, instance, &fetch, error);
}

static int load_corpus_into_all(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = load_corpus(fixture, &fixture->instances[i], error);
    }
    return rc;
}

/* Writes the objects as files for nginx into a new directory named after `owner`, and stores its
 * path in `files`. */
static int write_files(const struct gb_net_fixture *fixture, const char *owner,
                       char files[PATH_MAX], struct goblin_error *error)
{
    snprintf(files, PATH_MAX, "%.*s/%s-files", PATH_MAX - 64, fixture->dir, owner);
    int rc = gb_scratch_make(files, error);
    if (rc < 0) {
        return rc;
    }
    return gb_net_set_write(&fixture->set, files, error);
}

/* Removes the memory limit if the instance is the nginx that serves everything from RAM. */
static void uncap_if_cached(struct gb_net_instance *instance)
{
    if (strcmp(instance->peer->name, "nginx-cached") == 0) {
        instance->plan.cap_bytes = 0;
        instance->plan.advantage = "unequal: no memory limit, all files in the page cache";
    }
}

/* Starts one instance of `static` in a memory cgroup, and loads the corpus into it. */
static int static_start(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                        const char *files, uint16_t origin_port, struct goblin_error *error)
{
    uint64_t corpus_bytes = fixture->set.corpus.total_bytes;
    uint64_t cap = gb_max((uint64_t)(memory_share * (double)corpus_bytes), cap_min_bytes);
    instance->plan = (struct gb_net_plan){
        .protocol = GB_NET_HTTP,
        .memory_bytes = gb_net_memory_within(cap),
        .store_bytes = gb_max(STORAGE_FACTOR * corpus_bytes, 256 * GB_MIB),
        .value_bytes = fixture->set.corpus.max_bytes,
        .cap_bytes = cap,
        .threads = (unsigned)fixture->net->options.server_threads,
        .tcp_nopush = true,
        .files = files,
        .origin_port = origin_port,
    };
    uncap_if_cached(instance);
    char own_files[PATH_MAX];
    int rc = 0;
    if (instance->plan.cap_bytes == 0) { /* its cached pages must not serve the other nginx */
        instance->plan.files = own_files;
        rc = write_files(fixture, instance->peer->name, own_files, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_start(fixture, instance, error);
    }
    instance->plan.files = NULL;
    if (rc < 0) {
        return rc;
    }
    return load_corpus(fixture, instance, error);
}

/* Starts and loads all instances, varnish first. Its origin reads the files into the page cache,
 * where they count against no instance's cgroup. They are therefore dropped from the page cache
 * before nginx starts. */
static int static_start_all(struct gb_net_fixture *fixture, struct gb_net_server *origin,
                            const char *files, struct goblin_error *error)
{
    struct gb_net_instance *varnish = gb_net_fixture_find(fixture, "varnish");
    int rc = 0;
    if (varnish) {
        rc = start_origin(fixture, origin, files, error);
        if (rc >= 0) {
            rc = static_start(fixture, varnish, files, origin->port, error);
        }
        if (rc >= 0) {
            rc = gb_net_set_forget(&fixture->set, files, error);
        }
    }
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        if (&fixture->instances[i] != varnish) {
            rc = static_start(fixture, &fixture->instances[i], files, 0, error);
        }
    }
    return rc;
}

int gb_net_case_static(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "nginx", "nginx-cached", "varnish", NULL};
    static const struct gb_net_workload workloads[] = {
        {.name = "get"},
        {.name = "get, one connection", .connections = 1},
    };
    struct gb_net_server origin = {.name = "origin"};
    struct gb_net_fixture fixture;
    char files[PATH_MAX];
    int rc = gb_net_fixture_open(&fixture, net, "static", peers, error);
    if (rc >= 0) {
        rc = gb_net_set_study(&fixture.set, net->options.scale * study_scale, net->options.zipf,
                              net->options.seed, error);
    }
    if (rc >= 0) {
        rc = write_files(&fixture, "nginx", files, error);
    }
    if (rc >= 0) {
        rc = static_start_all(&fixture, &origin, files, error);
    }
    for (size_t i = 0; i < fixture.count && rc == 0; i++) {
        static const struct gb_net_workload warm = {.name = "warm", .is_setup = true};
        rc = gb_net_fixture_run(&fixture, &fixture.instances[i], &warm, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_run_rounds(&fixture, workloads, GB_ARRAY_LEN(workloads), error);
    }
    gb_net_server_stop(&origin);
    gb_net_fixture_close(&fixture);
    return rc;
}

/* ---- hot and disk -------------------------------------------------------------------------- */

/* Starts all instances with `plan`, and loads the corpus into them. Each nginx gets files of its
 * own, because a cached page is charged only to the cgroup that read it first. */
static int start_and_load(struct gb_net_fixture *fixture, struct gb_net_plan plan,
                          struct goblin_error *error)
{
    int rc = 0;
    plan.value_bytes = fixture->set.corpus.max_bytes;
    plan.threads = (unsigned)fixture->net->options.server_threads;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        struct gb_net_instance *instance = &fixture->instances[i];
        char files[PATH_MAX];
        instance->plan = plan;
        uncap_if_cached(instance);
        if (instance->peer->program == GB_NET_PROGRAM_nginx) {
            instance->plan.files = files;
            rc = write_files(fixture, instance->peer->name, files, error);
        }
        if (rc >= 0) {
            rc = gb_net_fixture_start(fixture, instance, error);
        }
        instance->plan.files = NULL;
    }
    if (rc < 0) {
        return rc;
    }
    return load_corpus_into_all(fixture, error);
}

int gb_net_case_hot(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "nginx", NULL};
    static const struct gb_net_workload get = {.name = "get", .connections = HOT_CONNECTIONS};
    const struct gb_net_set_options set = {
        .count = 1,
        .least_bytes = GB_MIB,
        .most_bytes = GB_MIB,
        .requests = 1,
        .seed = net->options.seed,
    };
    const struct gb_net_plan plan = {
        .protocol = GB_NET_HTTP,
        .memory_bytes = 256 * GB_MIB,
        .store_bytes = 256 * GB_MIB,
    };
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "hot", peers, error);
    if (rc >= 0) {
        rc = gb_net_set_init(&fixture.set, &set, error);
    }
    if (rc >= 0) {
        rc = start_and_load(&fixture, plan, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_run_rounds(&fixture, &get, 1, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

/* Measures reads from the drive: Goblin's memory holds little more than the objects' heads. */
int gb_net_case_disk(struct gb_net *net, struct goblin_error *error)
{
    const struct gb_net_set_options set = {
        .count = gb_max((uint64_t)(DISK_OBJECTS * net->options.scale), 1),
        .least_bytes = SMALL_BYTES,
        .most_bytes = SMALL_BYTES,
        .seed = net->options.seed,
    };
    const struct gb_net_workload get = {
        .name = "get, one connection",
        .connections = 1,
        .fio = {.pattern = GB_NET_FIO_RANDOM_64K,
                .file_bytes = set.count * SMALL_BYTES,
                .depth = 1},
    };
    const uint64_t cap = gb_max(set.count * SMALL_BYTES / DISK_DATA_PER_MEMORY, cap_min_bytes);
    const struct gb_net_plan plan = {
        .protocol = GB_NET_HTTP,
        .memory_bytes = gb_net_memory_within(cap),
        .cap_bytes = cap,
        .store_bytes = gb_max(STORAGE_FACTOR * set.count * SMALL_BYTES, 256 * GB_MIB),
    };
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "disk", drive_peers, error);
    if (rc >= 0) {
        rc = gb_net_set_init(&fixture.set, &set, error);
    }
    if (rc >= 0) {
        rc = start_and_load(&fixture, plan, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_run_rounds(&fixture, &get, 1, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

/* ---- large --------------------------------------------------------------------------------- */

/* The two objects that each workload requests alternately; 0 is small and 1 is large. The third
 * workload times the small object right after the large one. That is the fair comparison with the
 * large object, which also follows a large one: after sending 512 MiB, a server has cold caches. */
enum { LARGE_WORKLOADS = 3 };
static const uint32_t large_schedules[LARGE_WORKLOADS][2] = {{0, 0}, {1, 1}, {1, 0}};

static int run_large_rounds(struct gb_net_fixture *fixture,
                            const struct gb_net_workload workloads[LARGE_WORKLOADS],
                            struct goblin_error *error)
{
    int rc = 0;
    for (uint64_t round = 0; round < fixture->net->options.rounds; round++) {
        for (size_t workload = 0; workload < LARGE_WORKLOADS && rc == 0; workload++) {
            memcpy(fixture->set.schedule.objects, large_schedules[workload],
                   sizeof(large_schedules[workload]));
            gb_net_fixture_rewind(fixture); /* `time_every` counts from the start of the schedule */
            rc = gb_net_fixture_run_round(fixture, &workloads[workload], round, error);
        }
    }
    return rc;
}

static uint64_t large_object_bytes(const struct gb_net_options *options)
{
    uint64_t bytes = (uint64_t)((double)large_bytes * options->scale);
    return gb_max(gb_min(bytes, large_bytes), GB_MIB);
}

/* Creates a small object, a large object and a schedule of two requests. */
static int make_large_set(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    const struct gb_net_options *options = &fixture->net->options;
    const struct gb_net_set_options set = {
        .count = 2,
        .least_bytes = SMALL_BYTES,
        .most_bytes = SMALL_BYTES,
        .requests = 2,
        .seed = options->seed,
    };
    int rc = gb_net_set_init(&fixture->set, &set, error);
    if (rc == 0) {
        fixture->set.corpus.sizes[1] = large_object_bytes(options);
        fixture->set.corpus.max_bytes = fixture->set.corpus.sizes[1];
        fixture->set.corpus.total_bytes = SMALL_BYTES + fixture->set.corpus.sizes[1];
    }
    return rc;
}

static int run_large_case(struct gb_net *net, const char *const *peers,
                          enum gb_net_protocol protocol,
                          const struct gb_net_workload workloads[LARGE_WORKLOADS],
                          struct goblin_error *error)
{
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "large", peers, error);
    if (rc >= 0) {
        rc = make_large_set(&fixture, error);
    }
    const struct gb_net_plan plan = {
        .protocol = protocol,
        .memory_bytes = gb_net_memory_within(large_cap_bytes),
        .cap_bytes = large_cap_bytes,
        .store_bytes = gb_max(4 * fixture.set.corpus.total_bytes, 256 * GB_MIB),
    };
    if (rc >= 0) {
        rc = start_and_load(&fixture, plan, error);
    }
    if (rc >= 0) {
        rc = run_large_rounds(&fixture, workloads, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

/* Measures the download of a large object, and the first byte of it and of a small one. Over
 * memcached's protocol goblin has no peer, because memcached accepts such values only if its memory
 * holds several. */
int gb_net_case_large(struct gb_net *net, struct goblin_error *error)
{
    static const char *const ours[] = {"goblin", NULL};
    const struct gb_net_workload http[] = {
        {.name = "64 KiB", .connections = 1, .requests = SMALL_REQUESTS},
        {.name = "large",
         .connections = 1,
         .requests = LARGE_REQUESTS,
         .fio = {.pattern = GB_NET_FIO_SEQUENTIAL,
                 .file_bytes = large_object_bytes(&net->options),
                 .passes = LARGE_REQUESTS}},
        {.name = "64 KiB after large",
         .connections = 1,
         .requests = MIXED_REQUESTS,
         .time_every = 2},
    };
    static const struct gb_net_workload memcache[] = {
        {.name = "64 KiB, memcached's", .connections = 1, .requests = SMALL_REQUESTS},
        {.name = "large, memcached's", .connections = 1, .requests = LARGE_REQUESTS},
        {.name = "64 KiB after large, memcached's",
         .connections = 1,
         .requests = MIXED_REQUESTS,
         .time_every = 2},
    };
    int rc = 0;
    if (gb_net_is_peer_selected(net, "goblin")) {
        rc = run_large_case(net, ours, GB_NET_MEMCACHE, memcache, error);
    }
    if (rc < 0) {
        return rc;
    }
    return run_large_case(net, drive_peers, GB_NET_HTTP, http, error);
}
