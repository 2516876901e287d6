/*
 * The steps from which cases are built: select and start the servers, store the objects, run
 * workloads, check for losses, and stop the servers. See net.h.
 */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"
#include "bench/net/net_wrk.h"
#include "bench/util/cgroup.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CHECK_DEPTH = 4 };

/* ---- selecting and starting servers --------------------------------------------------------- */

bool gb_net_is_peer_selected(const struct gb_net *net, const char *peer)
{
    const char *list = net->options.peers;
    size_t len = strlen(peer);
    for (const char *at = list; at; at = strchr(at, ',')) {
        if (*at == ',') {
            at++;
        }
        if (strncmp(at, peer, len) == 0 && (at[len] == ',' || at[len] == '\0')) {
            return true;
        }
    }
    return list == NULL;
}

int gb_net_fixture_open(struct gb_net_fixture *fixture, struct gb_net *net, const char *name,
                        const char *const *peers, struct goblin_error *error)
{
    char path[PATH_MAX];
    *fixture = (struct gb_net_fixture){.net = net, .name = name};
    snprintf(fixture->dir, sizeof(fixture->dir), "%.*s/%s", PATH_MAX - 64, net->scratch, name);
    for (; *peers; peers++) {
        const struct gb_net_peer *peer = gb_net_peer_find(*peers);
        if (!gb_net_is_peer_selected(net, *peers)) {
            continue;
        }
        if (!peer->builtin_main &&
            gb_net_server_find_program(net->options.programs[peer->program], path) < 0) {
            gb_net_record_skipped(net, *peers, "not installed");
            continue;
        }
        fixture->instances[fixture->count++].peer = peer;
        if (strcmp(*peers, "goblin") == 0 && net->options.programs[GB_NET_PROGRAM_baseline]) {
            fixture->instances[fixture->count++].peer = gb_net_peer_find("baseline");
        }
    }
    if (fixture->count == 0) {
        gb_explain_set(error, "%s: none of its peers is wanted and installed", name);
        return -ENOENT;
    }
    return gb_scratch_make(fixture->dir, error);
}

void gb_net_fixture_close(struct gb_net_fixture *fixture)
{
    for (size_t i = 0; i < fixture->count; i++) {
        if (gb_net_server_stop(&fixture->instances[i].server) < 0) {
            fprintf(stderr, "%s: %s did not end when it was asked to\n", fixture->name,
                    fixture->instances[i].peer->name);
        }
    }
    gb_net_origin_stop(&fixture->origin);
    gb_net_set_fini(&fixture->set);
    if (fixture->dir[0] && !fixture->net->options.keep) {
        gb_scratch_remove(fixture->dir);
    }
}

struct gb_net_instance *gb_net_fixture_find(struct gb_net_fixture *fixture, const char *peer)
{
    for (size_t i = 0; i < fixture->count; i++) {
        if (strcmp(fixture->instances[i].peer->name, peer) == 0) {
            return &fixture->instances[i];
        }
    }
    return NULL;
}

int gb_net_fixture_start(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                         struct goblin_error *error)
{
    const struct gb_net_options *options = &fixture->net->options;
    struct gb_net_server *server = &instance->server;
    const struct gb_net_plan *plan = &instance->plan;
    struct gb_net_argv argv = {.count = 0};
    char program[PATH_MAX];
    server->name = instance->peer->name;
    snprintf(server->dir, sizeof(server->dir), "%.*s/%s", PATH_MAX - 64, fixture->dir,
             server->name);
    int rc = gb_scratch_make(server->dir, error);
    if (rc >= 0) {
        rc = gb_net_server_port(&server->port, error);
    }
    if (rc == 0 && plan->certificate) {
        rc = gb_net_server_port(&server->tls_port, error);
    }
    if (rc < 0) {
        return rc;
    }
    if (fixture->wire) {
        snprintf(server->host, sizeof(server->host), "%s", GB_NET_WIRE_SERVER);
        server->netns = fixture->wire->server;
    }
    /* If the machine does not allow the cgroups, warn and run the server without them. */
    if (plan->cap_bytes > 0 && !options->uncapped &&
        (gb_net_server_limit_memory(server, plan->cap_bytes, error) < 0 ||
         (plan->throttles &&
          gb_cgroup_throttle(server->io_cgroup, server->cgroup, server->dir, error) < 0))) {
        fprintf(stderr, "%s: %s: %s; it runs without\n", fixture->name, server->name, error->text);
    }
    server->own = instance->peer->builtin_main;
    server->own_arg = plan->null;
    if (!server->own) {
        rc = gb_net_server_find_program(options->programs[instance->peer->program], program);
        if (rc < 0) {
            gb_explain_set(error, "%s: the program was not found", server->name);
            return rc;
        }
        gb_net_argv_add(&argv, "%s", program);
        rc = instance->peer->command(plan, server, &argv, error);
    }
    unsigned cores = options->pin ? plan->threads : 0;
    if (rc < 0) {
        return rc;
    }
    return gb_net_server_start(server, &argv, cores, error);
}

int gb_net_fixture_start_all(struct gb_net_fixture *fixture, const struct gb_net_plan *plan,
                             struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        fixture->instances[i].plan = *plan;
        rc = gb_net_fixture_start(fixture, &fixture->instances[i], error);
    }
    return rc;
}

/* ---- runs ----------------------------------------------------------------------------------- */

/* Samples the resource usage of a server at the start and end of a run's measured period. */
struct meter {
    const struct gb_net_server *server;
    struct gb_net_usage begun;
    struct gb_net_usage ended;
    const struct gb_net_origin *origin;
    /* The origin's count at the start; after the end, the bytes sent in between. */
    uint64_t origin_bytes;
    /* the first error from sampling, or 0 */
    int result;
};

/* Takes a sample; called by the load generator at both ends of the measured period. */
static void sample_usage(void *arg, bool begins)
{
    struct meter *meter = arg;
    if (!begins) {
        gb_net_origin_wait_idle(meter->origin);
    }
    int rc = gb_net_server_usage(meter->server, begins ? &meter->begun : &meter->ended);
    meter->result = meter->result < 0 ? meter->result : rc;
    meter->origin_bytes = gb_net_origin_bytes(meter->origin) - meter->origin_bytes;
}

static struct gb_net_run *add_run_to_row(struct gb_net_row *row,
                                         const struct gb_net_counters *counters,
                                         const struct meter *meter)
{
    const struct gb_net_usage *begun = &meter->begun;
    const struct gb_net_usage *ended = &meter->ended;
    struct gb_net_run *run =
        gb_net_row_add(row, counters, ended->cpu_s - begun->cpu_s, ended->rss_bytes);
    uint64_t read_bytes = ended->read_bytes - gb_min(begun->read_bytes, ended->read_bytes);
    run->drive_share = counters->got_bytes ? (double)read_bytes / (double)counters->got_bytes : 0;
    row->device_read_bytes += read_bytes;
    row->device_write_bytes += ended->write_bytes - gb_min(begun->write_bytes, ended->write_bytes);
    row->origin_bytes += meter->origin_bytes;
    row->has_origin = meter->origin->server.pid > 0;
    row->is_capped = meter->server->cgroup[0] != '\0';
    row->is_throttled = meter->server->io_cgroup[0] != '\0';
    return run;
}

/* Fills `load` from the workload, with defaults from the command line. A workload that has neither
 * a request count nor each_object_once runs for --duration, after a warm-up. */
static void configure_load(const struct gb_net_fixture *fixture,
                           const struct gb_net_instance *instance,
                           const struct gb_net_workload *workload, struct gb_net_load *load)
{
    const struct gb_net_options *options = &fixture->net->options;
    unsigned connections = (unsigned)options->connections;
    unsigned threads = (unsigned)options->threads;
    connections = workload->connections ? workload->connections : connections;
    bool is_timed = workload->requests == 0 && !workload->each_object_once;
    uint64_t duration_ms = (uint64_t)(options->duration_s * 1000);
    *load = (struct gb_net_load){
        .set = &fixture->set,
        .protocol = workload->binary ? GB_NET_BINARY : instance->plan.protocol,
        .host = gb_net_server_host(&instance->server),
        .port = workload->http.tls ? instance->server.tls_port : instance->server.port,
        .http = workload->http,
        .link_rate_bps = workload->link_rate_bps,
        .threads = threads < connections ? threads : connections,
        .connections = connections,
        .depth = workload->depth ? workload->depth : 1,
        .keys = workload->keys,
        .set_share = workload->set_share,
        .rate_per_s = workload->rate_per_s,
        .in_turn = workload->each_object_once,
        .whole = workload->verify_all,
        .time_every = workload->time_every,
        .refills = workload->refills,
        .first = instance->position,
        .requests = workload->requests,
        .warm_ms = is_timed ? duration_ms / GB_NET_WARM_UP_DIVISOR : 0,
        .duration_ms = is_timed ? duration_ms : 0,
        .seed = options->seed + instance->position,
        .first_core = options->pin ? (int)options->server_threads : -1,
        .on_boundary = sample_usage,
    };
}

/* Prints one line of progress for a finished run. */
static void print_progress(const struct gb_net_fixture *fixture,
                           const struct gb_net_instance *instance,
                           const struct gb_net_workload *workload,
                           const struct gb_net_counters *counters)
{
    double seconds = counters->seconds > 0 ? counters->seconds : 1;
    fprintf(stderr, "%-10s %-28s %-12s %10.0f/s %8.0f MiB/s %s\n", fixture->name, workload->name,
            instance->peer->name, (double)(counters->asked + counters->sets) / seconds,
            (double)(counters->got_bytes + counters->set_bytes) / (double)GB_MIB / seconds,
            counters->wrong > 0 ? "WRONG BYTES" : "");
}

void gb_net_fixture_rewind(struct gb_net_fixture *fixture)
{
    for (size_t i = 0; i < fixture->count; i++) {
        fixture->instances[i].position = 0;
    }
}

static void sync_file_system(const struct gb_net_fixture *fixture)
{
    int fd = open(fixture->dir, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)syncfs(fd);
        close(fd);
    }
}

static const char *note_for(const struct gb_net_instance *instance)
{
    bool lacks_cgroup = instance->plan.cap_bytes > 0 && !instance->server.cgroup[0];
    return lacks_cgroup ? "not in a memory cgroup" : instance->plan.advantage;
}

int gb_net_fixture_run(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                       const struct gb_net_workload *workload, struct goblin_error *error)
{
    struct gb_net_row *row =
        gb_net_row(fixture->net, fixture->name, workload->name, instance->peer->name);
    struct gb_net_counters *counters = malloc(sizeof(*counters));
    struct meter meter = {.server = &instance->server, .origin = &fixture->origin};
    struct gb_net_load load;
    if (!row || !counters) {
        free(counters);
        gb_explain_set(error, "no memory for figures");
        return -ENOMEM;
    }
    configure_load(fixture, instance, workload, &load);
    load.boundary_arg = &meter;
    const struct gb_net_wrk wrk = {.program = workload->wrk, .dir = fixture->dir};
    double wrk_p99_us = 0;
    int rc;
    if (wrk.program) {
        rc = gb_net_wrk_run(&wrk, &load, counters, &wrk_p99_us, error);
    } else {
        rc = gb_net_load_run(&load, counters, error);
    }
    char how[32];
    /* A server's exit is reported in preference to the connection error that it caused. */
    if (rc != -EINTR && gb_net_server_has_ended(&instance->server, how)) {
        rc = -ECHILD;
        gb_explain_set(error, "%s: %s ended %s under load, %s", fixture->name, instance->peer->name,
                       how, workload->name);
    } else if (rc < 0) {
        char where[128];
        snprintf(where, sizeof(where), "%s: %s, %s", fixture->name, instance->peer->name,
                 workload->name);
        gb_explain_wrap(error, "%s", where);
    } else if (meter.result < 0) {
        rc = meter.result;
        gb_explain_set(error, "%s: %s cannot be watched: %s", fixture->name, instance->peer->name,
                       strerror(-rc));
    } else {
        struct gb_net_run *run = add_run_to_row(row, counters, &meter);
        run->p99_us = wrk.program ? wrk_p99_us : run->p99_us;
        row->is_setup = workload->is_setup;
        row->note = note_for(instance);
        row->is_unequal = instance->plan.advantage != NULL;
        instance->position = workload->each_object_once ? instance->position : counters->next;
        print_progress(fixture, instance, workload, counters);
    }
    free(counters);
    if (rc == 0 && workload->syncs) {
        sync_file_system(fixture);
    }
    return rc;
}

int gb_net_fixture_run_each(struct gb_net_fixture *fixture, const struct gb_net_workload *workload,
                            struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        rc = gb_net_fixture_run(fixture, &fixture->instances[i], workload, error);
    }
    return rc;
}

int gb_net_fixture_run_round(struct gb_net_fixture *fixture, const struct gb_net_workload *workload,
                             uint64_t round, struct goblin_error *error)
{
    int rc = 0;
    for (size_t slot = 0; slot < fixture->count && rc == 0; slot++) {
        size_t chosen = (size_t)(slot + round) % fixture->count;
        rc = gb_net_fixture_run(fixture, &fixture->instances[chosen], workload, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_net_helper_fio(fixture, workload, error);
}

int gb_net_fixture_run_rounds(struct gb_net_fixture *fixture,
                              const struct gb_net_workload *workloads, size_t count,
                              struct goblin_error *error)
{
    int rc = 0;
    for (uint64_t round = 0; round < fixture->net->options.rounds; round++) {
        for (size_t i = 0; i < count && rc == 0; i++) {
            rc = gb_net_fixture_run_round(fixture, &workloads[i], round, error);
        }
    }
    return rc;
}

/* ---- storing and checking all objects ------------------------------------------------------- */

int gb_net_fixture_fill(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                        unsigned depth, struct goblin_error *error)
{
    const struct gb_net_workload fill = {
        .name = "fill",
        .depth = depth,
        .set_share = 1,
        .each_object_once = true,
        .is_setup = true,
    };
    return gb_net_fixture_run(fixture, instance, &fill, error);
}

void gb_net_plan_default_segments(struct gb_net_plan *plan, double scale)
{
    const uint64_t default_bytes = 32 * GB_MIB; /* of a store of 8 GiB */
    const uint64_t segment_count = 64;
    plan->segment_bytes = default_bytes;
    while (plan->segment_bytes > GB_MIB &&
           (double)plan->segment_bytes > scale * (double)default_bytes) {
        plan->segment_bytes /= 2;
    }
    plan->store_bytes =
        gb_max(segment_count * plan->segment_bytes, (uint64_t)(scale * (double)(2 * GB_GIB)));
}

int gb_net_fixture_wrap_logs(struct gb_net_fixture *fixture, struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < fixture->count && rc == 0; i++) {
        struct gb_net_instance *instance = &fixture->instances[i];
        const struct gb_net_workload wrap = {
            .name = "wrap the log",
            .depth = (unsigned)fixture->net->options.depth,
            .set_share = 1,
            .requests = instance->plan.store_bytes / instance->plan.value_bytes,
            .is_setup = true,
        };
        if (gb_net_peer_is_goblin(instance->peer)) {
            rc = gb_net_fixture_run(fixture, instance, &wrap, error);
        }
    }
    return rc;
}

int gb_net_fixture_check(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                         struct goblin_error *error)
{
    const struct gb_net_workload check = {
        .name = "check",
        .depth = CHECK_DEPTH,
        .keys = fixture->check_keys,
        .connections = fixture->check_connections,
        .each_object_once = true,
        .verify_all = true,
        .is_setup = true,
    };
    int rc = gb_net_fixture_run(fixture, instance, &check, error);
    if (rc == 0) {
        const char *peer = instance->peer->name;
        struct gb_net_row *row = gb_net_row(fixture->net, fixture->name, "check", peer);
        const struct gb_net_row *fill = gb_net_row(fixture->net, fixture->name, "fill", peer);
        if (!row || !fill) {
            return -ENOMEM;
        }
        uint64_t stored = fill->counters.stored;
        row->objects = fixture->set.corpus.count;
        row->is_checked = true;
        row->lost = stored > row->counters.hits ? stored - row->counters.hits : 0;
    }
    return rc;
}
