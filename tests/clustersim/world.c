/* The simulated world: its machines, the network between them, and Raft's invariants. */
#include "clustersim/world.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

#define AHEAD_MS 60000 /* that cluster time may be: the honest clocks are less wrong */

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
    world->node = (struct gb_node_options){
        .election_ms = WORLD_ELECTION_MS,
        .capacity = {.keys = 4096, .bytes = 4u << 20},
        .journal_bytes = 2u << 20,
        .journal_entries = 256,
        .window_bytes = 16384,
        .batch_bytes = 512,
    };
    struct gb_floor *floor = &world->latest;
    *floor = (struct gb_floor){.index = 1, .term = 1, .members_index = 1};
    floor->quota = world->node.capacity;
    for (; floor->members.count < voters; floor->members.count++) {
        struct gb_kv_member *member = &floor->members.list[floor->members.count];
        *member = (struct gb_kv_member){.id = floor->members.count + 1, .voter = true};
        (void)snprintf(member->peer, sizeof(member->peer), "node:%u", floor->members.count + 1);
    }
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        world->machines[i] = (struct machine){.world = world, .rate_percent = 100};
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
    while (world->packets != NULL) {
        struct packet *packet = world->packets;
        world->packets = packet->next;
        free(packet);
    }
    gb_call_scratch_free(&world->scratch);
    free(world);
}

/* ---- the network --------------------------------------------------------------------------- */

static int64_t draw_delay_ms(struct world *world)
{
    if (!world->rough) {
        return 1;
    }
    return 1 + (int64_t)world_below(world, world_one_in(world, 60) ? 3 * WORLD_ELECTION_MS : 4);
}

void world_send(struct world *world, const struct machine *from, uint64_t to,
                struct goblin_slice header, struct goblin_slice body)
{
    const struct machine *target = world_machine(world, to);
    unsigned copies = 1;
    if (world->rough && target != NULL) {
        bool lost = world->cut[from - world->machines][target - world->machines] ||
                    world_below(world, 1000) < world->loss_permille;
        bool twice =
            *(const unsigned char *)header.data != GB_MESSAGE_FORWARD && world_one_in(world, 30);
        copies = lost ? 0 : 1 + twice;
    }
    for (; copies > 0; copies--) {
        struct packet *packet = malloc(sizeof(*packet) + header.len + body.len);
        GB_ASSERT(packet != NULL);
        *packet = (struct packet){NULL, world->now_ms + draw_delay_ms(world), from->id, to,
                                  header.len + body.len};
        memcpy(packet->bytes, header.data, header.len);
        if (body.len > 0) {
            memcpy(packet->bytes + header.len, body.data, body.len);
        }
        struct packet **link = &world->packets;
        while (*link != NULL && (*link)->at_ms <= packet->at_ms) {
            link = &(*link)->next;
        }
        packet->next = *link;
        *link = packet;
    }
}

/* What is sent to a paused machine waits for it. */
static void deliver(struct world *world)
{
    struct packet **link = &world->packets;
    while (*link != NULL && (*link)->at_ms <= world->now_ms) {
        struct packet *packet = *link;
        struct machine *machine = world_machine(world, packet->to);
        bool up = machine != NULL && machine->node != NULL;
        if (up && machine->up_at_ms > world->now_ms) {
            link = &packet->next;
            continue;
        }
        *link = packet->next;
        if (up) {
            machine_set_time(machine);
            machine->has_events = true;
            if (!gb_node_receive(machine->node, packet->from,
                                 (struct goblin_slice){packet->bytes, packet->len})) {
                world_fail(world, "a message of type %u is malformed", packet->bytes[0]);
            }
        }
        free(packet);
    }
}

/* ---- invariants ---------------------------------------------------------------------------- */

static void agree(struct world *world, uint64_t *known, uint64_t value, const char *what)
{
    if (*known != 0 && *known != value) {
        world_fail(world, "two nodes differ in %s", what);
    }
    *known = value;
}

static void check_machine(struct world *world, struct machine *machine)
{
    const struct gb_node *node = machine->node;
    const struct gb_floor *applied = &node->applied;
    GB_ASSERT(node->commit < WORLD_INDEXES && node->leading.term < WORLD_TERMS);
    if (gb_node_leads(node)) {
        world->result->elections += world->leaders[node->leading.term] == 0;
        agree(world, &world->leaders[node->leading.term], node->id, "the leader of a term");
    }
    while (machine->checked < node->commit) {
        uint64_t term = gb_journal_term(&node->journal, ++machine->checked);
        if (term != 0) {
            agree(world, &world->terms[machine->checked], term, "a committed entry");
        }
    }
    uint64_t hash = gb_rng_mix(applied->state.totals.sum + applied->state.version) ^
                    gb_rng_mix((uint64_t)applied->state.time_ms + applied->members_index);
    agree(world, &world->states[applied->index], hash | 1, "the state at an index");
    if (applied->index > world->latest.index) {
        world->result->changes += applied->members_index != world->latest.members_index;
        world->latest = *applied;
    }
    if (world->least_voters >= 3 &&
        applied->state.time_ms > WORLD_EPOCH_MS + world->now_ms + AHEAD_MS) {
        world_fail(world, "one wrong clock has moved cluster time");
    }
    machine->member |= gb_effect_find_member(&world->latest.members, machine->id) != NULL;
}

void world_step(struct world *world)
{
    world->now_ms++;
    deliver(world);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *machine = &world->machines[i];
        if (machine->node != NULL && machine->up_at_ms <= world->now_ms) {
            machine_turn(machine);
        }
        if (machine->node != NULL && !machine->ended) {
            check_machine(world, machine);
        }
    }
}
