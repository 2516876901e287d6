/*
 * The case `flash`: a million values of 1 KiB, most of which are only on the drive. It compares
 * goblin with memcached's extstore under uniform and Zipf gets, and with fio's random reads.
 */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"
#include "bench/net/net_fio.h"
#include "bench/util/interrupt.h"

#include <errno.h>
#include <stdlib.h>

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

struct flash {
    struct gb_net_fixture fixture;
    struct gb_net_set_options set;
    char fio[PATH_MAX]; /* the path of fio; "": fio is skipped */
};

/* Runs fio once and adds the result to a row of `workload`. If fio does not work on this machine,
 * it is skipped from then on, which is not an error. */
static int run_fio(struct flash *flash, const char *workload, struct goblin_error *error)
{
    struct gb_net *net = flash->fixture.net;
    const uint64_t duration_ms = (uint64_t)(net->options.duration_s * 1000);
    const struct gb_net_fio fio = {
        .program = flash->fio,
        .dir = flash->fixture.dir,
        .file_bytes = flash->fixture.set.corpus.total_bytes,
        .warm_ms = duration_ms / 5,
        .duration_ms = duration_ms,
        .depth = (unsigned)gb_min(net->options.connections * KEYS, GB_NET_DEPTH_MAX),
        .pin = net->options.pin,
    };
    struct gb_net_tally *counters = malloc(sizeof(*counters));
    struct goblin_error why = {{0}};
    double cpu_s = 0;
    int rc = counters ? 0 : -ENOMEM;
    if (rc == 0 && gb_net_fio_run(&fio, counters, &cpu_s, &why) < 0) {
        gb_net_record_skipped(net, "fio", why.text);
        flash->fio[0] = '\0';
    } else if (rc == 0) {
        struct gb_net_row *row = gb_net_row(net, flash->fixture.name, workload, "fio");
        rc = row ? 0 : -ENOMEM;
        if (row) {
            gb_net_row_add(row, counters, cpu_s, 0);
        }
    }
    if (rc < 0) {
        gb_explain_set(error, "no memory for figures");
    }
    free(counters);
    return rc;
}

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
        .many_small = true,
    };
    int rc = gb_net_fixture_start_all(fixture, &plan, error);
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = fill_instance(fixture, &fixture->instances[i], error);
    }
    return rc;
}

/* Runs the workload once on each instance, in an order that rotates with `round`. */
static int run_round(struct gb_net_fixture *fixture, const struct gb_net_workload *workload,
                     uint64_t round, struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = gb_net_fixture_run(fixture, &fixture->instances[(i + round) % fixture->count],
                                workload, error);
    }
    return rc;
}

static int run_uniform_rounds(struct flash *flash, struct goblin_error *error)
{
    static const struct gb_net_workload get = {.name = "get, uniform", .keys = KEYS};
    int rc = 0;
    for (uint64_t round = 0; round < flash->fixture.net->options.rounds && rc == 0; round++) {
        rc = run_round(&flash->fixture, &get, round, error);
        if (rc == 0 && flash->fio[0] && !gb_interrupt_seen()) {
            rc = run_fio(flash, get.name, error);
        }
    }
    return rc;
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
    rc = rc < 0 ? rc : run_round(fixture, &warm, 0, error);
    return rc < 0 ? rc : gb_net_fixture_run_rounds(fixture, &get, 1, error);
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
    if (gb_net_is_peer_selected(net, "fio") &&
        gb_net_server_find_program(net->options.programs[GB_NET_PROGRAM_fio], flash.fio) < 0) {
        gb_net_record_skipped(net, "fio", "not installed");
        flash.fio[0] = '\0';
    }
    int rc = gb_net_fixture_open(&flash.fixture, net, "flash", peers, error);
    flash.fixture.check_keys = KEYS;
    rc = rc < 0 ? rc : gb_net_set_init(&flash.fixture.set, &flash.set, error);
    rc = rc < 0 ? rc : start_and_fill(&flash, error);
    rc = rc < 0 ? rc : run_uniform_rounds(&flash, error);
    rc = rc < 0 ? rc : run_zipf_rounds(&flash, error);
    for (size_t i = 0; i < flash.fixture.count && rc == 0; i++) {
        rc = gb_net_fixture_check(&flash.fixture, &flash.fixture.instances[i], error);
    }
    gb_net_fixture_close(&flash.fixture);
    return rc;
}
