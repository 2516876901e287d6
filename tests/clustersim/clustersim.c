/* One run of the simulator: the rough time, the healing, and the last checks. */
#include <stdio.h>
#include <string.h>

#include "cluster/node/slice.h"
#include "clustersim/world.h"

#define ROUGH_MS   4000
#define HEALING_MS 6000 /* at most */

/* Every member is ready, so its totals match the log, and has applied `index`. */
static bool has_healed(struct world *world, uint64_t index)
{
    for (unsigned i = 0; i < world->latest.members.count; i++) {
        const struct machine *machine = world_machine(world, world->latest.members.list[i].id);
        if (machine != NULL && world_serves(world, machine) &&
            (machine->node == NULL || !machine->node->ready ||
             machine->node->applied.index < index)) {
            return false;
        }
    }
    return true;
}

static void trace_machines(const struct world *world)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        const struct gb_node *node = world->machines[i].node;
        if (node != NULL) {
            world_trace(world,
                        "node %llu: term %llu leader %llu journal %llu-%llu floor %llu commit %llu "
                        "applied %llu ready %d damaged %d",
                        (unsigned long long)node->id, (unsigned long long)node->journal.head.term,
                        (unsigned long long)node->leader, (unsigned long long)node->journal.first,
                        (unsigned long long)node->journal.last,
                        (unsigned long long)node->journal.head.snapshot.index,
                        (unsigned long long)node->commit, (unsigned long long)node->applied.index,
                        node->ready, node->damaged);
        }
    }
}

/* Any one node of three or more may stay down, if no other has lost anything. Only a leader gives
 * copies, so two nodes that both need one may be unable to do without it. */
static void draw_dead(struct world *world)
{
    unsigned empty = 0;
    bool whole = world->least_voters >= 3 && world_one_in(world, 2);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        if (world->machines[i].hurt || world->machines[i].barred) {
            whole = false;
        }
        if (world->machines[i].empty && world->machines[i].member) {
            empty++;
        }
    }
    if (whole && empty < 2) {
        struct machine *leader = world_leader(world);
        world->dead = leader != NULL && world_one_in(world, 2)
                          ? leader
                          : &world->machines[world_below(world, WORLD_MACHINES)];
        world_trace(world, "node %llu stays down", (unsigned long long)world->dead->id);
        machine_crash(world->dead, true);
    }
}

/* No administration from the rough time is still to take effect. Nor is the handover of a leader
 * whose probes, which back off, have yet to find that its disk works again. */
static bool is_settled(struct world *world)
{
    const struct machine *leader = world_leader(world);
    return leader != NULL && leader->node->leading.evaluating &&
           !gb_node_cannot_read(leader->node) && leader->node->urgent.first == NULL &&
           leader->node->leading.successor == 0 && !gb_consensus_is_transferring(leader->node) &&
           !gb_consensus_is_changing(leader->node) && leader->node->copy_out.to == 0 &&
           leader->node->leading.parts.upload == 0;
}

static void heal(struct world *world)
{
    int64_t began_ms = world->now_ms;
    uint64_t index = 0; /* of a write that was made after the healing began */
    world->rough = false;
    memset(world->links, 0, sizeof(world->links));
    world_trace(world, "healing");
    draw_dead(world);
    while (world->result->why[0] == '\0') {
        faults_step(world);
        if (index == 0 && world->last_write_ms > began_ms + INT64_C(5) * WORLD_ELECTION_MS) {
            index = world->latest.index;
        }
        bool audited = index != 0 && damage_audit(world);
        if (audited && world->read_back >= world->key && has_healed(world, index) &&
            is_settled(world)) {
            return;
        }
        if (world->now_ms > began_ms + HEALING_MS) {
            const char *why = "the leader does not settle";
            if (index == 0) {
                why = "no write succeeds";
            } else if (!has_healed(world, index)) {
                why = "a member lags";
            } else if (!audited) {
                why = "a damaged key is neither repaired nor reported";
            }
            world_fail(world, "%s after healing", why);
        }
    }
}

static void check_histories(struct world *world)
{
    for (unsigned i = 0; i < WORLD_CLIENTS; i++) {
        client_give_up(world, &world->clients[i]);
    }
    for (unsigned key = 0; key < WORLD_KEYS && world->result->why[0] == '\0'; key++) {
        const struct history *history = &world->histories[key];
        if (history_is_linearizable(history)) {
            continue;
        }
        for (const struct history_op *op = history->ops; op < history->ops + history->count; op++) {
            world_trace(world, "%llu to %lld: kind %d wrote %u saw %u",
                        (unsigned long long)op->began, (long long)op->ended, op->kind, op->written,
                        op->seen);
        }
        world_fail(world, "the history of key %u is not linearizable", key);
    }
}

bool clustersim_run(const struct clustersim_options *options, struct clustersim_result *result)
{
    result->why[0] = '\0';
    struct clustersim_options drawn = *options;
    uint64_t random = gb_rng_mix(options->seed);
    drawn.quota_keys = random % 8 == 0 ? 14 : 0;
    drawn.old_founders = random / 8 % 8 == 0;
    drawn.packed = options->seed % 2 == 0;
    struct world *world = world_create(&drawn, result, 3 + (unsigned)(options->seed % 3));
    faults_draw_world(world);
    world->read_us = random / 64 % 2 == 0 ? GB_SLICE_US : 0;
    world->rough = true;
    for (unsigned i = 0; i < ROUGH_MS && result->why[0] == '\0'; i++) {
        faults_step(world);
    }
    heal(world);
    if (result->why[0] == '\0') {
        calm_run(world);
    }
    trace_machines(world);
    check_histories(world);
    if (result->why[0] == '\0') {
        ending_run(world);
    }
    world_destroy(world);
    return result->why[0] == '\0';
}
