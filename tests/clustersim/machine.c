/* One simulated machine: the host of a node, with a disk that outlives it. */
#include <string.h>

#include "base/assert.h"
#include "cluster/store/bootstrap.h"
#include "clustersim/world.h"
#include "engine/gc/health_probe.h"
#include "engine/log/lane.h"
#include "lib/stubs.h"
#include "server/store_options.h"
#include "sim/store/simshell.h"

#define TURNS_MAX 4u /* in a millisecond */

/* It times only the stores' back-offs. */
static int64_t store_clock_ms(void *world)
{
    return WORLD_EPOCH_MS + world_real_ms(world);
}

int machine_open(struct machine *machine, enum gb_node_store store)
{
    const char *dir = store == GB_NODE_JOURNAL ? "/journal" : "/data";
    bool packed = store == GB_NODE_DATA && machine->world->options.packed &&
                  gb_rng_mix(machine->id + (uint64_t)machine->world->now_ms) % 4 != 0;
    struct goblin_options options = {
        .dirs = &dir,
        .index = packed ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED,
        .dir_count = 1,
        .create = true,
        .size_bytes = 16 * GB_MIB,
        .segment_bytes = GB_MIB,
        .lanes = store == GB_NODE_JOURNAL ? 1 : 2,
        .mode = GOBLIN_MODE_STORE,
        .memory_bytes = 8 * GB_MIB,
        .residency = machine->world->cold ? GOBLIN_RESIDENCY_FIXED : GOBLIN_RESIDENCY_ADAPTIVE,
        .chunk_bytes = 16 * GB_KIB,
        .first_chunk_bytes = 16 * GB_KIB,
        .write_block_bytes = 64 * GB_KIB,
        .flush_ms = UINT32_MAX,
        .checkpoint_s = UINT32_MAX,
        .on_loss = store == GB_NODE_DATA ? gb_repair_queue_add_damaged : NULL,
        .on_loss_arg = &machine->view.repairs,
        .keep_expired = true,
        .lose_writes_on_kill = true,
        .clock = store_clock_ms,
        .clock_arg = machine->world,
    };
    if (store == GB_NODE_DATA) {
        gb_store_options_complete(&options, 0); /* the node's server opens this one */
    }
    struct goblin_error error;
    int rc =
        gb_store_open(&machine->stores[store], &options, simshell_create(machine->disk), &error);
    if (rc < 0) {
        world_trace(machine->world, "node %llu: %s", (unsigned long long)machine->id, error.text);
    } else if (machine->world->cold) { /* the options allow no head below 4 KiB */
        machine->stores[store]->options.head_bytes = 0;
    }
    return rc;
}

void machine_replace_disk(struct machine *machine)
{
    if (machine->disk != NULL) {
        outages_set(machine, 0, 0);
        machine_crash(machine, false);
        machine->disk->ops->destroy(machine->disk);
        network_drop(machine->world, machine->id);
    }
    machine->disk = simdisk_create(gb_rng_next(&machine->world->rng));
}

void machine_format(struct machine *machine, const struct gb_snapshot *floor)
{
    machine->id = ++machine->world->next_id;
    machine->member = machine->hurt = machine->barred = false;
    machine_create(machine, floor);
}

void machine_create(struct machine *machine, const struct gb_snapshot *floor)
{
    machine_replace_disk(machine);
    machine->incarnation = machine->is_old ? 0 : gb_rng_next(&machine->world->rng) | 1;
    struct gb_journal_head head = {.cluster_id = 1, .id = machine->id, .data_is_empty = true};
    if (floor != NULL) {
        head = (struct gb_journal_head){1, machine->id, floor->term, 0, false, *floor};
    }
    GB_ASSERT(machine_open(machine, GB_NODE_JOURNAL) == GOBLIN_OK);
    struct goblin *store = machine->stores[GB_NODE_JOURNAL];
    if (machine->is_old) {
        GB_ASSERT(gb_journal_create(store, &head) == 0);
    } else {
        GB_ASSERT(gb_bootstrap_journal(store, &head, machine->incarnation, 0) == 0);
    }
    GB_ASSERT(goblin_close(machine->stores[GB_NODE_JOURNAL]) == GOBLIN_OK);
    machine->stores[GB_NODE_JOURNAL] = NULL;
    machine->is_old = false;
}

/* ---- what the node asks for ---------------------------------------------------------------- */

static bool is_connected(void *arg, uint64_t to)
{
    return network_is_connected(arg, to);
}

static bool can_send(void *arg, uint64_t to)
{
    struct world *world = ((struct machine *)arg)->world;
    return network_has_room(arg, to) && (!world->rough || !world_one_in(world, 20));
}

static bool is_backlogged(void *arg, uint64_t to)
{
    (void)to;
    return ((struct machine *)arg)->backlogged;
}

static void send_message(void *arg, uint64_t to, struct goblin_slice header,
                         struct goblin_slice body)
{
    network_send(arg, to, header, body);
}

static void begin_sync(void *arg, enum gb_node_store store)
{
    struct machine *machine = arg;
    struct world *world = machine->world;
    uint64_t most_ms = world->rough && world_one_in(world, 50) ? 2 * WORLD_ELECTION_MS : 3;
    GB_ASSERT(machine->syncs[store].tell_at_ms == 0);
    machine->syncs[store].sync_at_ms = world->now_ms + (int64_t)world_below(world, most_ms);
    machine->syncs[store].tell_at_ms =
        machine->syncs[store].sync_at_ms + (int64_t)world_below(world, 3);
}

static void start_job(void *arg, enum gb_node_job kind)
{
    struct machine *machine = arg;
    struct world *world = machine->world;
    uint64_t most_ms = world->rough && world_one_in(world, 10) ? WORLD_ELECTION_MS / 2 : 2;
    GB_ASSERT(machine->jobs[kind].end_at_ms == 0);
    machine->jobs[kind].run_at_ms = world->now_ms + (int64_t)world_below(world, most_ms);
    machine->jobs[kind].end_at_ms =
        machine->jobs[kind].run_at_ms + (int64_t)world_below(world, most_ms);
    if (kind == GB_JOB_FETCH) {
        world->result->fetches++;
    }
}

static void answer(void *arg, struct gb_call *call)
{
    (void)arg;
    ((struct client *)(void *)call)->answered = true;
}

static bool is_busy(void *arg)
{
    (void)arg;
    return false;
}

/* Within a turn, only reads take time. */
static int64_t now_us(void *arg)
{
    const struct machine *machine = arg;
    struct simdisk_counts counts;
    simdisk_counts(machine->disk, &counts);
    return (int64_t)counts.operations[SIMDISK_READ] * machine->world->read_us;
}

static void changed(void *arg, const struct gb_effect *effect)
{
    gb_watchers_on_change(&((struct machine *)arg)->watchers, effect);
    gb_prefixes_on_change(&((struct machine *)arg)->prefixes, effect);
}

static void passed(void *arg, int64_t time_ms)
{
    gb_watchers_advance_time(&((struct machine *)arg)->watchers, time_ms);
    gb_prefixes_advance_time(&((struct machine *)arg)->prefixes, time_ms);
}

static void set_members(void *arg, const struct gb_kv_members *members)
{
    const struct machine *machine = arg;
    char text[3 * GB_KV_MEMBERS_MAX + 1] = "";
    unsigned voters = 0;
    for (size_t i = 0; i < members->count; i++) {
        if (members->list[i].voter) {
            voters++;
        }
        text[3 * i] = (char)('0' + members->list[i].id % 10);
        text[3 * i + 1] = members->list[i].voter ? 'v' : 's';
        text[3 * i + 2] = ' ';
    }
    if (voters > 0 && voters < machine->world->least_voters) { /* two demotions have raced */
        machine->world->least_voters = voters;
    }
    world_trace(machine->world, "node %llu: members %s", (unsigned long long)machine->id, text);
}

static void log_line(void *arg, enum goblin_log_level level, const char *text, bool fatal)
{
    struct machine *machine = arg;
    world_trace(machine->world, "node %llu: %s", (unsigned long long)machine->id, text);
    if (fatal) {
        machine->ended = true;
    }
    bool resumes = strstr(text, "continuing the copy") != NULL;
    if (resumes || strstr(text, "receiving a copy") != NULL) {
        const struct machine *source = world_machine(machine->world, machine->node->copy_in.source);
        machine->copy_is_hurt =
            (resumes && machine->copy_is_hurt) || (source != NULL && source->hurt);
        if (resumes) {
            machine->world->result->resumed_copies++;
        }
    }
    if (strstr(text, "new id") != NULL && machine->world->mistakes == 0) {
        world_fail(machine->world, "node %llu, without a mistake: %s",
                   (unsigned long long)machine->id, text);
    }
    /* A node may exit on a write error, and fail to start on any. Only the loss of a key explains
     * another error. */
    bool cannot_start =
        machine->node == NULL && (machine->disk_will_fail || machine->outage.kinds != 0);
    bool writes_fail = machine->disk_will_fail || machine->outage.hit_writes;
    bool has_cause =
        fatal ? cannot_start || (writes_fail && strncmp(text, "reading", 7) != 0) : machine->hurt;
    if (level == GOBLIN_LOG_ERROR && !has_cause) {
        world_fail(machine->world, "node %llu, without a cause: %s",
                   (unsigned long long)machine->id, text);
    }
}

/* ---- life ---------------------------------------------------------------------------------- */

static int64_t now_ms(const struct machine *machine)
{
    return world_real_ms(machine->world) * machine->rate_percent / 100;
}

static int64_t wall_ms(const struct machine *machine)
{
    return WORLD_EPOCH_MS + world_real_ms(machine->world) + machine->wall_ahead_ms;
}

void machine_set_time(struct machine *machine)
{
    gb_node_set_time(machine->node, now_ms(machine), wall_ms(machine));
}

void machine_start(struct machine *machine)
{
    struct world *world = machine->world;
    struct goblin_error error = {"a store does not open"};
    int rc = machine_open(machine, GB_NODE_JOURNAL);
    if (rc >= 0) {
        rc = machine_open(machine, GB_NODE_DATA);
    }
    struct gb_node_options options = world->node;
    options.election_ms = machine->election_ms != 0 ? machine->election_ms : options.election_ms;
    options.host =
        (struct gb_node_host){machine, is_connected, can_send,  send_message, begin_sync, answer,
                              is_busy, changed,      passed,    set_members,  log_line,   NULL,
                              now_us,  NULL,         start_job, is_backlogged};
    if (machine->resized.bytes != 0) {
        options.capacity = options.offered = machine->resized;
    }
    options.journal = machine->stores[GB_NODE_JOURNAL];
    options.data = machine->stores[GB_NODE_DATA];
    options.view = memset(&machine->view, 0, sizeof(machine->view));
    options.seed = gb_rng_next(&world->rng);
    options.now_ms = now_ms(machine);
    options.wall_ms = wall_ms(machine);
    watch_reset(machine);
    prefix_reset(machine);
    if (rc >= 0) {
        rc = gb_node_create(&machine->node, &options, &error);
    }
    world_trace(world, "node %llu starts: %d", (unsigned long long)machine->id, rc);
    machine->checked = machine->repairs = 0;
    if (rc < 0 && !machine->disk_will_fail &&
        (machine->outage.kinds == 0 || strstr(error.text, "new id") != NULL)) {
        world_fail(world, "node %llu: %s", (unsigned long long)machine->id, error.text);
    }
    if (rc < 0) {
        machine_crash(machine, true);
    } else {
        machine->heard_ms = world->now_ms;
        network_greet(machine);
    }
}

void machine_crash(struct machine *machine, bool power)
{
    if (power) {
        simdisk_power_cut(machine->disk);
    } else {
        simdisk_crash_process(machine->disk);
        simdisk_drop_caches(machine->disk); /* as the next open does, after a failed sync */
    }
    if (machine->node != NULL) {
        world_trace(machine->world, "node %llu crashes", (unsigned long long)machine->id);
        machine->node->failed = true; /* it sends nothing more */
        gb_node_destroy(machine->node);
        machine->node = NULL;
        prefix_reset(machine);
    }
    for (unsigned store = 0; store < 2; store++) {
        if (machine->stores[store] != NULL) {
            gb_store_abandon(machine->stores[store]);
            machine->stores[store] = NULL;
        }
        machine->syncs[store].sync_at_ms = machine->syncs[store].tell_at_ms = 0;
    }
    memset(machine->jobs, 0, sizeof(machine->jobs));
    simdisk_restart(machine->disk);
    for (unsigned kind = 0; kind < SIMDISK_KINDS; kind++) {
        simdisk_cut_at_nth(machine->disk, (enum simdisk_kind)kind, 0);
        simdisk_fail_nth(machine->disk, (enum simdisk_kind)kind, 0);
    }
    machine->ended = machine->disk_will_fail = false;
    outages_forget_writes(machine);
}

/* A sync is done some time before the node hears of it, so later appends may be lost. */
static void go_on_syncing(struct machine *machine, enum gb_node_store store)
{
    int64_t now = machine->world->now_ms;
    if (machine->syncs[store].sync_at_ms != 0 && machine->syncs[store].sync_at_ms <= now) {
        machine->syncs[store].sync_at_ms = 0;
        machine->syncs[store].result = goblin_sync(machine->stores[store]);
    }
    if (machine->syncs[store].tell_at_ms != 0 && machine->syncs[store].tell_at_ms <= now) {
        machine->syncs[store].tell_at_ms = 0;
        machine->has_events = true;
        gb_node_synced(machine->node, store, machine->syncs[store].result);
    }
}

/* The store changes both before a job reads it and before the node gets the result. A job's reads
 * take a quarter of their time, since they overlap. */
static void continue_job(struct machine *machine, enum gb_node_job kind)
{
    int64_t now = machine->world->now_ms;
    if (machine->jobs[kind].run_at_ms != 0 && machine->jobs[kind].run_at_ms <= now) {
        int64_t began_us = now_us(machine);
        gb_node_run_job(machine->node, kind);
        machine->jobs[kind].run_at_ms = 0;
        machine->jobs[kind].end_at_ms += (now_us(machine) - began_us) / 4000;
    }
    if (machine->jobs[kind].end_at_ms != 0 && machine->jobs[kind].end_at_ms <= now) {
        machine->jobs[kind].end_at_ms = 0;
        machine->has_events = true;
        gb_node_end_job(machine->node, kind);
    }
}

void machine_turn(struct machine *machine)
{
    struct world *world = machine->world;
    uint64_t copies = machine->node->counts.copies;
    machine_set_time(machine);
    go_on_syncing(machine, GB_NODE_JOURNAL);
    go_on_syncing(machine, GB_NODE_DATA);
    for (unsigned kind = 0; kind < GB_NODE_JOBS; kind++) {
        continue_job(machine, (enum gb_node_job)kind);
    }
    if (world->now_ms % 16 == 0) { /* the cleaners' probes */
        gb_health_probe_tick(machine->stores[GB_NODE_JOURNAL]);
        gb_health_probe_tick(machine->stores[GB_NODE_DATA]);
    }
    /* A large read of the server pauses the applying of entries for a few ticks. */
    if (machine->view.pauses > 0 && (!world->rough || world_one_in(world, 8))) {
        machine->view.pauses = 0;
        machine->has_events = true;
    } else if (world->rough && world_one_in(world, 500)) {
        machine->view.pauses = 1;
    }
    /* A round that runs ahead holds the time. The hold ends by itself. */
    if (world->rough && world->now_ms % 1024 == 0) {
        machine->view.held_time_ms = machine->node->now_ms + 1;
    }
    if (world->now_ms - machine->turned_ms >= GB_NODE_TICK_MS / 2) {
        machine->has_events = true;
    }
    for (unsigned i = 0; i < TURNS_MAX && machine->has_events; i++) {
        int64_t began_us = now_us(machine);
        machine->has_events = gb_node_tick(machine->node);
        machine->longest_turn_us =
            gb_max(machine->longest_turn_us, (uint64_t)(now_us(machine) - began_us));
        machine->turned_ms = world->now_ms;
    }
    if (world->now_ms % 64 == 0) {
        gb_stubs_drop_items(machine->stores[GB_NODE_DATA]);
    }
    if (world->rough && world_one_in(world, 100)) { /* one lane gets ahead of the other */
        (void)gb_lane_flush(&machine->stores[GB_NODE_DATA]->lanes[world_below(world, 2)], 0);
    }
    if (machine->node->counts.copies > copies) {
        /* A leader that cannot get ready gives its store unverified, with any damage. */
        const struct machine *source = world_machine(world, machine->node->copy_in.source);
        world->result->copies++;
        machine->hurt = machine->copy_is_hurt || (source != NULL && source->hurt);
    }
    world->result->repairs += machine->node->counts.repairs - machine->repairs;
    machine->repairs = machine->node->counts.repairs;
}
