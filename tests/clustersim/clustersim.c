/* One run of the simulator: the faults of the rough time, the healing, and the last checks. */
#include <stdio.h>
#include <string.h>

#include "clustersim/world.h"

#define ROUGH_MS   4000
#define HEALING_MS 6000 /* at most */
#define WRONG_MS   INT64_C(86400000)

static void draw_world(struct world *world)
{
    world->node.lease_reads = world_one_in(world, 2);
    world->node.journal_entries = 32u << world_below(world, 5);
    world->node.batch_bytes = 256u << world_below(world, 5);
    world->changes_members = !world_one_in(world, 3);
    world->least_voters = world->changes_members && world_one_in(world, 3) ? 1 : 3;
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        world->machines[i].rate_percent = 75 + (int64_t)world_below(world, 56);
        world->machines[i].wall_ahead_ms = (int64_t)world_below(world, 2000) - 1000;
    }
    /* The clock of a sole voter is a majority: it would expire the answers kept for retries. */
    struct machine *wrong = &world->machines[world_below(world, WORLD_MACHINES)];
    wrong->wall_ahead_ms = world->least_voters >= 3 ? WRONG_MS : wrong->wall_ahead_ms;
}

/* ---- faults -------------------------------------------------------------------------------- */

static void draw_network(struct world *world)
{
    uint64_t percent = world_one_in(world, 2) ? 0 : world_below(world, 50);
    uint64_t alone = world_one_in(world, 3) ? world_below(world, WORLD_MACHINES) : WORLD_MACHINES;
    world->loss_permille = world_one_in(world, 2) ? 0 : (unsigned)world_below(world, 100);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        for (unsigned j = 0; j < WORLD_MACHINES; j++) {
            world->cut[i][j] = world_below(world, 100) < percent || i == alone || j == alone;
        }
    }
    world_trace(world, "network: %llu %% cut, machine %llu alone, loss %u permille",
                (unsigned long long)percent, (unsigned long long)alone, world->loss_permille);
}

static void crash(struct world *world, struct machine *machine)
{
    world->result->crashes += machine->node != NULL;
    machine_crash(machine, world_one_in(world, 2));
    machine->up_at_ms =
        world->now_ms + (int64_t)world_below(world, UINT64_C(6) * WORLD_ELECTION_MS);
}

/* One store at a time, and only while others can replace it. Either the engine tells of a loss, or
 * an object is gone after a restart without a word. */
static void damage(struct world *world, struct machine *machine)
{
    char key[16];
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        if (world->machines[i].hurt || world->least_voters < 3 || !machine->node->ready) {
            return;
        }
    }
    int len = snprintf(key, sizeof(key), "k%u", (unsigned)world_below(world, world->key + 1));
    world_trace(world, "node %llu loses %s", (unsigned long long)machine->id, key);
    world->result->damages++;
    machine->hurt = true;
    gb_repair_note_loss(&machine->view, key, (size_t)len);
    if (goblin_delete(machine->stores[GB_NODE_DATA], (struct goblin_slice){key, (size_t)len},
                      NULL) >= 0 &&
        world_one_in(world, 2) && goblin_sync(machine->stores[GB_NODE_DATA]) == GOBLIN_OK) {
        crash(world, machine);
    }
}

static void doom(struct world *world, struct machine *machine)
{
    machine->doomed = true;
    if (world_one_in(world, 3)) {
        simdisk_fail_nth(machine->disk, SIMDISK_SYNC, 1 + world_below(world, 10));
    } else {
        simdisk_cut_at_nth(machine->disk, SIMDISK_ANY, 1 + world_below(world, 60));
    }
}

static void draw_fault(struct world *world, struct machine *machine)
{
    uint64_t roll = world_below(world, 12000);
    if (machine->node == NULL) {
        return;
    }
    if (roll < 3) {
        crash(world, machine);
    } else if (roll < 5 && !machine->doomed) {
        doom(world, machine);
    } else if (roll < 8) {
        machine->up_at_ms =
            world->now_ms + (int64_t)world_below(world, UINT64_C(3) * WORLD_ELECTION_MS);
        world_trace(world, "node %llu is paused", (unsigned long long)machine->id);
    } else if (roll < 9) {
        damage(world, machine);
    } else if (roll < 40 && machine->member &&
               gb_effect_find_member(&world->latest.members, machine->id) == NULL) {
        machine_format(machine, NULL);
    }
}

static void step(struct world *world)
{
    bool blackout = world->rough && world_one_in(world, 8000);
    if (world->rough && world_one_in(world, 300)) {
        draw_network(world);
    }
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *machine = &world->machines[i];
        if (machine->ended || blackout || (machine->doomed && !world->rough)) {
            crash(world, machine);
        } else if (world->rough) {
            draw_fault(world, machine);
        }
        bool wanted = world->changes_members || machine->id <= world->latest.members.count;
        if (machine->node == NULL && machine->up_at_ms <= world->now_ms && wanted) {
            if (world->rough && world_one_in(world, 10)) {
                doom(world, machine);
            }
            machine_start(machine);
        }
    }
    for (unsigned i = 0; i < WORLD_CLIENTS; i++) {
        client_step(world, &world->clients[i]);
    }
    world_step(world);
}

/* ---- the end ------------------------------------------------------------------------------- */

/* Every member is ready, so its totals match the log, and has applied `index`. */
static bool has_healed(struct world *world, uint64_t index)
{
    for (unsigned i = 0; i < world->latest.members.count; i++) {
        const struct machine *machine = world_machine(world, world->latest.members.list[i].id);
        if (machine != NULL && (machine->node == NULL || !machine->node->ready ||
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
                        (unsigned long long)node->journal.head.floor.index,
                        (unsigned long long)node->commit, (unsigned long long)node->applied.index,
                        node->ready, node->damaged);
        }
    }
}

static void heal(struct world *world)
{
    int64_t began_ms = world->now_ms;
    uint64_t index = 0; /* of a write that was made after the healing began */
    world->rough = false;
    world_trace(world, "healing");
    while (world->result->why[0] == '\0') {
        step(world);
        if (index == 0 && world->last_write_ms > began_ms + INT64_C(5) * WORLD_ELECTION_MS) {
            index = world->latest.index;
        }
        if (index != 0 && world->read_back >= world->key && has_healed(world, index)) {
            return;
        }
        if (world->now_ms > began_ms + HEALING_MS) {
            world_fail(world, "%s after healing",
                       index == 0 ? "no write succeeds" : "a member lags");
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
    struct world *world = world_create(options, result, 3 + (unsigned)(options->seed % 3));
    draw_world(world);
    world->rough = true;
    for (unsigned i = 0; i < ROUGH_MS && result->why[0] == '\0'; i++) {
        step(world);
    }
    heal(world);
    trace_machines(world);
    check_histories(world);
    world_destroy(world);
    return result->why[0] == '\0';
}
