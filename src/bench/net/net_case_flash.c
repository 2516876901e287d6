/* The case `flash`: small values of which most are on the drive only. */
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
    KEYS = 8, /* of a get */
    REQUESTS_PER_OBJECT = 8,
    FILL_DEPTH = 4,
    FILL_PER_S = 60 * 1000,
};

static const uint64_t memory_bytes = 256 * GB_MIB;
static const uint64_t memory_least_bytes = 32 * GB_MIB;
/* memcached's hash table and write buffers are not part of its -m. */
static const uint64_t cap_extra_bytes = 64 * GB_MIB;

struct flash {
    struct gb_net_bout bout;
    struct gb_net_set_options set;
    char fio[PATH_MAX]; /* "": it is left out */
};

/* A fio that does not work here is left out; that is no fault of the run. */
static int fio_turn(struct flash *flash, const char *work, struct goblin_error *error)
{
    struct gb_net *net = flash->bout.net;
    const uint64_t duration_ms = (uint64_t)(net->options.duration_s * 1000);
    const struct gb_net_fio fio = {
        .program = flash->fio,
        .dir = flash->bout.dir,
        .file_bytes = flash->bout.set.corpus.total_bytes,
        .warm_ms = duration_ms / 5,
        .duration_ms = duration_ms,
        .depth = (unsigned)gb_min(net->options.connections * KEYS, GB_NET_DEPTH_MAX),
        .pin = net->options.pin,
    };
    struct gb_net_tally *tally = malloc(sizeof(*tally));
    struct goblin_error why = {{0}};
    double cpu_s = 0;
    int rc = tally ? 0 : -ENOMEM;
    if (rc == 0 && gb_net_fio_run(&fio, tally, &cpu_s, &why) < 0) {
        gb_net_leave_out(net, "fio", why.text);
        flash->fio[0] = '\0';
    } else if (rc == 0) {
        struct gb_net_row *row = gb_net_row(net, flash->bout.name, work, "fio");
        rc = row ? 0 : -ENOMEM;
        if (row) {
            gb_net_row_add(row, tally, cpu_s, 0);
        }
    }
    if (rc < 0) {
        gb_explain_set(error, "no memory for figures");
    }
    free(tally);
    return rc;
}

/* extstore drops values that come faster than it writes them, so it gets them at a rate that it
 * keeps up with. The check at the end says how many it held. */
static int fill(struct gb_net_bout *bout, struct gb_net_contender *contender,
                struct goblin_error *error)
{
    const struct gb_net_work work = {
        .name = "fill",
        .depth = FILL_DEPTH,
        .set_share = 1,
        .rate_per_s = gb_net_peer_is_goblin(contender->peer) ? 0 : FILL_PER_S,
        .in_turn = true,
        .prepares = true,
    };
    return gb_net_bout_turn(bout, contender, &work, error);
}

static int start(struct flash *flash, struct goblin_error *error)
{
    struct gb_net_bout *bout = &flash->bout;
    const struct gb_net_options *options = &bout->net->options;
    uint64_t memory = (uint64_t)((double)memory_bytes * options->scale);
    memory = gb_max(gb_align_down(memory, GB_MIB), memory_least_bytes);
    const struct gb_net_plan plan = {
        .memory_bytes = memory,
        .store_bytes = gb_max(4 * bout->set.corpus.total_bytes, 512 * GB_MIB),
        .value_bytes = VALUE_BYTES,
        .cap_bytes = memory + cap_extra_bytes,
        .threads = (unsigned)options->server_threads,
        .many_small = true,
    };
    int rc = gb_net_bout_start_all(bout, &plan, error);
    for (size_t i = 0; i < bout->count && rc == 0; i++) {
        rc = fill(bout, &bout->contenders[i], error);
    }
    return rc;
}

static int all_turns(struct gb_net_bout *bout, const struct gb_net_work *work, uint64_t round,
                     struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < bout->count && rc == 0; i++) {
        rc = gb_net_bout_turn(bout, &bout->contenders[(i + round) % bout->count], work, error);
    }
    return rc;
}

static int uniform_rounds(struct flash *flash, struct goblin_error *error)
{
    static const struct gb_net_work get = {.name = "get, uniform", .keys = KEYS};
    int rc = 0;
    for (uint64_t round = 0; round < flash->bout.net->options.rounds && rc == 0; round++) {
        rc = all_turns(&flash->bout, &get, round, error);
        if (rc == 0 && flash->fio[0] && !gb_interrupt_seen()) {
            rc = fio_turn(flash, get.name, error);
        }
    }
    return rc;
}

/* Every server first gets the same number of requests to learn what is popular. */
static int zipf_rounds(struct flash *flash, struct goblin_error *error)
{
    static const struct gb_net_work get = {.name = "get, Zipf", .keys = KEYS};
    struct gb_net_bout *bout = &flash->bout;
    const struct gb_net_work warm = {
        .name = "warm", .keys = KEYS, .requests = bout->set.corpus.count / 2, .prepares = true};
    flash->set.zipf = bout->net->options.zipf;
    int rc = gb_net_set_reorder(&bout->set, &flash->set, error);
    rc = rc < 0 ? rc : all_turns(bout, &warm, 0, error);
    return rc < 0 ? rc : gb_net_bout_rounds(bout, &get, 1, error);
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
    if (gb_net_wants(net, "fio") &&
        gb_net_server_find(net->options.programs[GB_NET_PROGRAM_fio], flash.fio) < 0) {
        gb_net_leave_out(net, "fio", "not installed");
        flash.fio[0] = '\0';
    }
    int rc = gb_net_bout_open(&flash.bout, net, "flash", peers, error);
    flash.bout.check_keys = KEYS;
    rc = rc < 0 ? rc : gb_net_set_init(&flash.bout.set, &flash.set, error);
    rc = rc < 0 ? rc : start(&flash, error);
    rc = rc < 0 ? rc : uniform_rounds(&flash, error);
    rc = rc < 0 ? rc : zipf_rounds(&flash, error);
    for (size_t i = 0; i < flash.bout.count && rc == 0; i++) {
        rc = gb_net_bout_check(&flash.bout, &flash.bout.contenders[i], error);
    }
    gb_net_bout_close(&flash.bout);
    return rc;
}
