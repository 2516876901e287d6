/* The simulated world: its machines, and Raft's invariants. */
#include "clustersim/world.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "base/assert.h"
#include "base/bits.h"

#define SILENT_MS (INT64_C(8) * WORLD_ELECTION_MS)
#define AHEAD_MS  60000 /* that cluster time may be: the honest clocks are less wrong */

static thread_local uint64_t entropy;

/* Replaces the C library's, so that the stores' ids and salts follow from the seed too. */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): libc's are reserved */
ssize_t getrandom(void *buffer, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < len; i++) {
        ((unsigned char *)buffer)[i] = (unsigned char)gb_rng_split(&entropy);
    }
    return (ssize_t)len;
}

void world_fail(struct world *world, const char *format, ...)
{
    if (world->result->why[0] == '\0') {
        va_list arguments;
        va_start(arguments, format);
        (void)vsnprintf(world->result->why, sizeof(world->result->why), format, arguments);
        va_end(arguments);
        world_trace(world, "FAILED: %s", world->result->why);
    }
}

void world_trace(const struct world *world, const char *format, ...)
{
    if (world->options.trace) {
        va_list arguments;
        va_start(arguments, format);
        (void)printf("%6lld ", (long long)world->now_ms);
        (void)vprintf(format, arguments);
        (void)putchar('\n');
        va_end(arguments);
    }
}

struct machine *world_machine(struct world *world, uint64_t id)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        if (world->machines[i].id == id) {
            return &world->machines[i];
        }
    }
    return NULL;
}

struct world *world_create(const struct clustersim_options *options,
                           struct clustersim_result *result, unsigned voters)
{
    struct world *world = calloc(1, sizeof(*world));
    GB_ASSERT(world != NULL);
    world->options = *options;
    world->result = result;
    world->now_ms = 1000;
    gb_rng_init(&world->rng, options->seed);
    entropy = options->seed;
    world->node = (struct gb_node_options){
        .election_ms = WORLD_ELECTION_MS,
        .capacity = {.keys = 4096, .bytes = 4u << 20},
        .journal_bytes = 2u << 20,
        .journal_entries = 256,
        .window_bytes = 16384,
        .batch_bytes = 512,
        .range_expired_max = 1000,
    };
    struct gb_snapshot *floor = &world->latest;
    *floor = (struct gb_snapshot){.index = 1, .term = 1, .members_index = 1};
    floor->quota = world->node.capacity;
    floor->quota.keys = options->quota_keys != 0 ? options->quota_keys : floor->quota.keys;
    for (; floor->members.count < voters; floor->members.count++) {
        struct gb_kv_member *member = &floor->members.list[floor->members.count];
        *member = (struct gb_kv_member){.id = floor->members.count + 1, .voter = true};
        (void)snprintf(member->peer, sizeof(member->peer), "node:%u", floor->members.count + 1);
    }
    world->birth = *floor;
    world->upgrades = options->old_founders;
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        bool old = i < voters && options->old_founders;
        world->machines[i] = (struct machine){.world = world, .rate_percent = 100, .is_old = old};
        machine_format(&world->machines[i], i < voters ? floor : NULL);
    }
    return world;
}

void world_destroy(struct world *world)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        machine_crash(&world->machines[i], false);
        world->machines[i].disk->ops->destroy(world->machines[i].disk);
    }
    for (unsigned i = 0; i < WORLD_CLIENTS; i++) {
        gb_call_fini(&world->clients[i].call);
    }
    network_drop(world, 0);
    gb_call_fini(&world->backup.client.call);
    gb_call_fini(&world->damage.client.call);
    gb_codec_free(&world->backup.bytes);
    gb_call_scratch_free(&world->scratch);
    free(world);
}

struct machine *world_leader(struct world *world)
{
    struct machine *leader = NULL;
    for (struct machine *at = world->machines; at < world->machines + WORLD_MACHINES; at++) {
        if (at->node != NULL &&
            at->node->leading.term > (leader != NULL ? leader->node->leading.term : 0)) {
            leader = at;
        }
    }
    return leader;
}

void world_forget_log(struct world *world)
{
    memset(world->leaders, 0, sizeof(world->leaders));
    memset(world->terms, 0,
           sizeof(world->terms[0]) * gb_min(2 * world->latest.index + 1024, WORLD_INDEXES));
    memset(world->states, 0, sizeof(world->states[0]) * (world->latest.index + 1));
    world->latest.index = 0;
    world->least_voters = 1;
}

/* ---- invariants ---------------------------------------------------------------------------- */

static void agree(struct world *world, uint64_t *known, uint64_t value, const char *what)
{
    if (*known != 0 && *known != value) {
        world_fail(world, "two nodes differ in %s", what);
    }
    *known = value;
}

static void check_serving(struct world *world, struct machine *machine)
{
    const struct gb_node *node = machine->node;
    unsigned voters = 0;
    for (unsigned i = 0; i < node->members.count; i++) {
        if (node->members.list[i].voter) {
            voters++;
        }
    }
    if (voters > 1 && machine->turned_ms - machine->heard_ms > SILENT_MS) {
        struct gb_kv_status status;
        gb_node_status(node, &status);
        if (status.ready || status.role == GB_KV_LEADER) {
            world_fail(world, "node %llu is cut off and does not say so",
                       (unsigned long long)node->id);
        }
    }
    if (node->applied.state.totals.keys * 10 > node->applied.quota.keys * 11) {
        world_fail(world, "the keys exceed the quota");
    }
    if (machine->turned_ms == world->now_ms) {
        watch_check(machine);
        prefix_check(machine);
    }
}

static void check_machine(struct world *world, struct machine *machine)
{
    const struct gb_node *node = machine->node;
    const struct gb_snapshot *applied = &node->applied;
    GB_ASSERT(node->commit < WORLD_INDEXES && node->leading.term < WORLD_TERMS);
    if (gb_node_leads(node)) {
        if (world->leaders[node->leading.term] == 0) {
            world->result->elections++;
        }
        agree(world, &world->leaders[node->leading.term], node->id, "the leader of a term");
    }
    while (machine->checked < node->commit) {
        uint64_t term = gb_journal_term(&node->journal, ++machine->checked);
        if (term != 0) {
            agree(world, &world->terms[machine->checked], term, "a committed entry");
        }
    }
    uint64_t hash = gb_rng_mix(applied->state.totals.checksum + applied->state.version) ^
                    gb_rng_mix((uint64_t)applied->state.time_ms + applied->members_index);
    agree(world, &world->states[applied->index], hash | 1, "the state at an index");
    if (applied->index > world->latest.index) {
        if (applied->members_index != world->latest.members_index) {
            world->result->changes++;
        }
        world->latest = *applied;
    }
    if (world->least_voters >= 3 &&
        applied->state.time_ms > WORLD_EPOCH_MS + world_real_ms(world) + AHEAD_MS) {
        world_fail(world, "one wrong clock has moved cluster time");
    }
    machine->empty = node->damaged;
    if (gb_effect_find_member(&world->latest.members, machine->id) != NULL) {
        machine->member = true;
    }
}

void world_step(struct world *world)
{
    world->now_ms++;
    network_deliver(world);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *machine = &world->machines[i];
        if (machine->node != NULL && machine->up_at_ms <= world->now_ms) {
            machine_turn(machine);
        }
        if (machine->node != NULL && !machine->ended) {
            check_machine(world, machine);
            check_serving(world, machine);
        }
    }
}
