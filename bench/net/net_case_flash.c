/*
 * The case `flash`: a million values of 1 KiB, most of which are only on the drive. It compares
 * goblin with memcached's extstore under uniform and Zipf gets, and with fio's random reads.
 */
#include "bench/net/net.h"

#include "base/bits.h"

enum {
    VALUE_BYTES = 1024,
    OBJECTS = 1000 * 1000,
    KEYS = 8, /* keys per get */
    REQUESTS_PER_OBJECT = 8,
    FILL_DEPTH = 4,
    FILL_PER_S = 60 * 1000,
};

static const uint64_t memory_bytes = 256 * GB_MIB;
static const uint64_t memory_min_bytes = 32 * GB_MIB;
/* memcached's hash table and write buffers are not part of its -m. */
static const uint64_t cap_extra_bytes = 64 * GB_MIB;
/* By default extstore has one read in flight, and evicts most small values because it does not get
 * slab pages for their headers in time. */
static const char extstore_tuning[] = "ext_threads=8,ext_max_sleep=1000,slab_automove=2";

struct flash {
    struct gb_net_fixture fixture;
    struct gb_net_set_options set;
};

/* Stores every object. extstore drops values that arrive faster than it writes them, so it is
 * filled at a rate that it can sustain. The final check reports how many values it kept. */
static int fill_instance(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                         struct goblin_error *error)
{
    const struct gb_net_workload workload = {
        .name = "fill",
        .depth = FILL_DEPTH,
        .set_share = 1,
        .rate_per_s = gb_net_peer_is_goblin(instance->peer) ? 0 : FILL_PER_S,
        .each_object_once = true,
        .is_setup = true,
    };
    return gb_net_fixture_run(fixture, instance, &workload, error);
}

/* Starts all servers and fills them. */
static int start_and_fill(struct flash *flash, struct goblin_error *error)
{
    struct gb_net_fixture *fixture = &flash->fixture;
    const struct gb_net_options *options = &fixture->net->options;
    uint64_t memory = (uint64_t)((double)memory_bytes * options->scale);
    memory = gb_max(gb_align_down(memory, GB_MIB), memory_min_bytes);
    const struct gb_net_plan plan = {
        .memory_bytes = memory,
        .store_bytes = gb_max(4 * fixture->set.corpus.total_bytes, 512 * GB_MIB),
        .value_bytes = VALUE_BYTES,
        .cap_bytes = memory + cap_extra_bytes,
        .threads = (unsigned)options->server_threads,
        .tuning = extstore_tuning,
    };
    int rc = gb_net_fixture_start_all(fixture, &plan, error);
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = fill_instance(fixture, &fixture->instances[i], error);
    }
    return rc;
}

static int run_uniform_rounds(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    const uint64_t in_flight = fixture->net->options.connections * KEYS;
    const struct gb_net_workload get = {
        .name = "get, uniform",
        .keys = KEYS,
        .fio = {.pattern = GB_NET_FIO_RANDOM_4K,
                .file_bytes = fixture->set.corpus.total_bytes,
                .depth = (unsigned)gb_min(in_flight, GB_NET_DEPTH_MAX)},
    };
    return gb_net_fixture_run_rounds(fixture, &get, 1, error);
}

/* Switches to a Zipf schedule and measures it. Each server first gets the same number of requests,
 * so that it can learn which objects are popular. */
static int run_zipf_rounds(struct flash *flash, struct goblin_error *error)
{
    static const struct gb_net_workload get = {.name = "get, Zipf", .keys = KEYS};
    struct gb_net_fixture *fixture = &flash->fixture;
    const struct gb_net_workload warm = {
        .name = "warm", .keys = KEYS, .requests = fixture->set.corpus.count / 2, .is_setup = true};
    flash->set.zipf = fixture->net->options.zipf;
    int rc = gb_net_set_reorder(&fixture->set, &flash->set, error);
    if (rc >= 0) {
        rc = gb_net_fixture_run_each(fixture, &warm, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_net_fixture_run_rounds(fixture, &get, 1, error);
}

int gb_net_case_flash(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "extstore", NULL};
    const uint64_t count = gb_max((uint64_t)(OBJECTS * net->options.scale), 1000);
    struct flash flash = {
        .set = {.count = count,
                .least_bytes = VALUE_BYTES,
                .most_bytes = VALUE_BYTES,
                .requests = REQUESTS_PER_OBJECT * count,
                .seed = net->options.seed},
    };
    int rc = gb_net_fixture_open(&flash.fixture, net, "flash", peers, error);
    flash.fixture.check_keys = KEYS;
    if (rc >= 0) {
        rc = gb_net_set_init(&flash.fixture.set, &flash.set, error);
    }
    if (rc >= 0) {
        rc = start_and_fill(&flash, error);
    }
    if (rc >= 0) {
        rc = run_uniform_rounds(&flash.fixture, error);
    }
    if (rc >= 0) {
        rc = run_zipf_rounds(&flash, error);
    }
    for (size_t i = 0; i < flash.fixture.count && rc == 0; i++) {
        rc = gb_net_fixture_check(&flash.fixture, &flash.fixture.instances[i], error);
    }
    gb_net_fixture_close(&flash.fixture);
    return rc;
}
