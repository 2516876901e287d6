/*
 * The cases with values of 256 KiB to 8 MiB over memcached's protocol. In `mixed` they fit in
 * memcached's RAM. In `extstore` they are six times the RAM, and memcached uses the drive too.
 */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"

#include <errno.h>
#include <string.h>

enum {
    VALUE_MIN_BYTES = 256 << 10,
    VALUE_MAX_BYTES = 8 << 20,
    FILL_DEPTH = 4,
    DATA_PER_MEMORY = 6,
    FILL_MEMORY_S = 3, /* extstore is given as many bytes as its RAM holds in this time */
    REFILL_PASSES_MAX = 2,
};

/* extstore's write buffers are not part of its -m. It uses the rest as page cache. */
static const uint64_t cap_extra_bytes = 128 * GB_MIB;
/* By default extstore writes values only when less RAM is free than one large value needs. It then
 * evicts others to store or read one. Here it writes whatever has been idle for a second. */
static const char extstore_tuning[] = "ext_threads=4,ext_max_sleep=1000,ext_item_age=1";

enum { GET, GET_AND_SET, GET_AND_REFILL, WORKLOADS };
static const struct gb_net_workload workloads[WORKLOADS] = {
    [GET] = {.name = "get"},
    [GET_AND_SET] = {.name = "get 9, set 1", .set_share = 0.1},
    /* A peer that has dropped values responds to a miss at almost no cost, and keeps only the
     * values that it prefers. Real clients would store the missing values again. */
    [GET_AND_REFILL] = {.name = "get, misses set", .refills = true},
};

static uint64_t scaled_memory(const struct gb_net *net, uint64_t bytes, uint64_t min_bytes)
{
    return gb_max((uint64_t)((double)bytes * net->options.scale), min_bytes);
}

static int make_set(struct gb_net_fixture *fixture, uint64_t total_bytes,
                    struct goblin_error *error)
{
    const struct gb_net_set_options set = {
        .total_bytes = total_bytes,
        .least_bytes = VALUE_MIN_BYTES,
        .most_bytes = VALUE_MAX_BYTES,
        .zipf = fixture->net->options.zipf,
        .seed = fixture->net->options.seed,
    };
    return gb_net_set_init(&fixture->set, &set, error);
}

/* Stores the values in extstore, which drops those that arrive faster than it writes them. It is
 * therefore filled slowly, and what it has dropped is set again until nothing is missing or the
 * passes are used up. */
static int fill_extstore(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                         struct goblin_error *error)
{
    const uint64_t fill_s = (uint64_t)DATA_PER_MEMORY * FILL_MEMORY_S;
    struct gb_net_workload pass = {
        .name = "fill",
        .connections = 1,
        .set_share = 1,
        .rate_per_s = gb_max(fixture->set.corpus.count / fill_s, 1),
        .each_object_once = true,
        .is_setup = true,
        .syncs = true,
    };
    int rc = gb_net_fixture_run(fixture, instance, &pass, error);
    pass.name = "refill";
    pass.rate_per_s *= 4; /* most requests are now gets */
    pass.set_share = 0;
    pass.refills = true;
    for (unsigned i = 0; i < REFILL_PASSES_MAX && rc == 0; i++) {
        rc = gb_net_fixture_run(fixture, instance, &pass, error);
        const struct gb_net_row *row =
            gb_net_row_find(fixture->net, fixture->name, pass.name, instance->peer->name);
        if (rc == 0 && row->runs[i].values_s >= row->runs[i].ops_s) {
            break;
        }
    }
    return rc;
}

/* Starts an instance, stores every value in it and reads them back. */
static int start_and_fill(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                          struct goblin_error *error)
{
    instance->plan.value_bytes = VALUE_MAX_BYTES;
    instance->plan.threads = (unsigned)fixture->net->options.server_threads;
    int rc = gb_net_fixture_start(fixture, instance, error);
    if (rc == 0) {
        if (strcmp(instance->peer->name, "extstore") == 0) {
            rc = fill_extstore(fixture, instance, error);
        } else {
            rc = gb_net_fixture_fill(fixture, instance, FILL_DEPTH, error);
        }
    }
    if (rc < 0) {
        return rc;
    }
    return gb_net_fixture_check(fixture, instance, error);
}

/* Finishes the rounds of each workload before the next begins, because sets can make extstore drop
 * values. */
static int run_extstore_rounds(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    const struct gb_net_fio_job fio = {
        .pattern = GB_NET_FIO_RANDOM_1M,
        .file_bytes = fixture->set.corpus.total_bytes,
        .depth = (unsigned)gb_min(fixture->net->options.connections, GB_NET_DEPTH_MAX),
    };
    int rc = 0;
    for (size_t i = 0; i < WORKLOADS && rc == 0; i++) {
        struct gb_net_workload workload = workloads[i];
        workload.syncs = true;
        workload.fio = i == GET ? fio : workload.fio;
        rc = gb_net_fixture_run_rounds(fixture, &workload, 1, error);
    }
    return rc;
}

int gb_net_case_mixed(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "memcached", NULL};
    const uint64_t memory = scaled_memory(net, 2 * GB_GIB, 256 * GB_MIB);
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "mixed", peers, error);
    if (rc >= 0) {
        rc = make_set(&fixture, memory / 2, error);
    }
    for (size_t i = 0; i < fixture.count && rc == 0; i++) {
        struct gb_net_instance *instance = &fixture.instances[i];
        bool is_ours = gb_net_peer_is_goblin(instance->peer);
        instance->plan = (struct gb_net_plan){
            .memory_bytes = is_ours ? memory / 8 : memory,
            .store_bytes = gb_max(2 * memory, GB_GIB),
            .advantage = is_ours ? NULL : "unequal: eight times the memory, all values in RAM",
        };
        rc = start_and_fill(&fixture, instance, error);
    }
    if (rc >= 0) {
        rc = gb_net_fixture_run_rounds(&fixture, workloads, WORKLOADS, error);
    }
    gb_net_fixture_close(&fixture);
    return rc;
}

int gb_net_case_extstore(struct gb_net *net, struct goblin_error *error)
{
    static const char *const peers[] = {"goblin", "extstore", "memcached", NULL};
    const uint64_t memory = scaled_memory(net, 256 * GB_MIB, 64 * GB_MIB);
    const uint64_t data_bytes = DATA_PER_MEMORY * memory;
    const struct gb_net_plan on_drive = {
        .memory_bytes = memory,
        .cap_bytes = memory + cap_extra_bytes,
        .store_bytes = 3 * data_bytes,
        .tuning = extstore_tuning,
    };
    const struct gb_net_plan in_ram = {
        .memory_bytes = 2 * data_bytes,
        .advantage = "limit: no memory limit, all values in RAM",
    };
    struct gb_net_fixture fixture;
    int rc = gb_net_fixture_open(&fixture, net, "extstore", peers, error);
    fixture.check_connections = 1; /* extstore needs RAM for every read in flight */
    if (rc >= 0) {
        rc = make_set(&fixture, data_bytes, error);
    }
    for (size_t i = 0; i < fixture.count && rc == 0; i++) {
        struct gb_net_instance *instance = &fixture.instances[i];
        instance->plan = strcmp(instance->peer->name, "memcached") == 0 ? in_ram : on_drive;
        rc = start_and_fill(&fixture, instance, error);
    }
    if (rc >= 0) {
        rc = run_extstore_rounds(&fixture, error);
    }
    if (rc == 0 &&
        gb_net_row_derive_limit(net, fixture.name, workloads[GET].name, "memcached") < 0) {
        rc = gb_explain_fail(error, -ENOMEM, "no memory for figures");
    }
    gb_net_fixture_close(&fixture);
    return rc;
}
