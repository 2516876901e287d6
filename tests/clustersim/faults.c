/* One millisecond of a run, with the faults of the rough time. */
#include <stdio.h>

#include "base/bits.h"
#include "clustersim/world.h"

#define WRONG_MS INT64_C(86400000)
#define IDLE_MS  (INT64_C(3600000) * 3)

void faults_draw_world(struct world *world)
{
    world->node.lease_reads = world_one_in(world, 2);
    world->node.journal_entries = 32u << world_below(world, 5);
    world->node.batch_bytes = 256u << world_below(world, 5);
    /* Little space is left for an archive in some runs, and none in others, so that copies
     * occur. */
    uint64_t entries_bytes = world->node.journal_entries * gb_journal_cost(0);
    world->node.retained_bytes = gb_min(entries_bytes * world_below(world, 3), 4u << 20);
    world->changes_members = !world_one_in(world, 3);
    world->wipes = world_one_in(world, 4);
    world->cold = world_one_in(world, 2);
    world->least_voters = world->changes_members && world_one_in(world, 3) ? 1 : 3;
    /* The clock of a sole voter is a majority. */
    world->clocks = (enum clocks)world_below(world, world->least_voters >= 3 ? 3 : 2);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *machine = &world->machines[i];
        bool drifts = world->clocks == CLOCKS_DRIFTING;
        machine->rate_percent = drifts ? 75 + (int64_t)world_below(world, 56) : 100;
        machine->wall_ahead_ms = (int64_t)world_below(world, 2000) - 1000;
    }
    world->wrong = &world->machines[world_below(world, WORLD_MACHINES)];
    if (world->least_voters >= 3) {
        world->wrong->wall_ahead_ms = world_one_in(world, 2) ? WRONG_MS : -WRONG_MS;
    }
}

static void crash(struct world *world, struct machine *machine)
{
    bool copying = machine->node != NULL && machine->node->journal.head.data_is_empty &&
                   !machine->disk_will_fail && !machine->ended && machine->outage.kinds == 0;
    if (machine->node != NULL) {
        world->result->crashes++;
    }
    machine_crash(machine, world_one_in(world, 2));
    machine->up_at_ms =
        world->now_ms + (int64_t)world_below(world, UINT64_C(6) * WORLD_ELECTION_MS);
    if (copying) {
        ending_expect_refusal(machine);
    }
}

/* Keys are lost on one machine at a time, and only while others can replace them. */
static bool can_hurt(const struct world *world, const struct machine *machine)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        if (world->machines[i].hurt || world->machines[i].barred) {
            return false;
        }
    }
    return world->least_voters >= 3 && machine->node->ready;
}

/* An object is gone after a restart, as with a segment that was lost. */
static void lose_key(struct world *world, struct machine *machine)
{
    char key[16];
    int len = snprintf(key, sizeof(key), "k%u", (unsigned)world_below(world, world->key + 1));
    world_trace(world, "node %llu loses %s", (unsigned long long)machine->id, key);
    machine->hurt = true;
    struct goblin *data = machine->stores[GB_NODE_DATA];
    if (goblin_delete(data, (struct goblin_slice){key, (size_t)len}, NULL) >= 0 &&
        goblin_sync(data) == GOBLIN_OK) {
        world->result->damages++;
    }
    crash(world, machine);
}

/* Nothing can tell a wiped node from the first to a node that has heard of neither. */
static bool is_known_to_all(const struct world *world, const struct machine *machine)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        const struct machine *other = &world->machines[i];
        bool knows = other == machine || (other->node == NULL && !world_wants(world, other));
        for (unsigned j = 0; other->node != NULL && j < other->node->roster.count; j++) {
            const struct gb_roster_entry *entry = &other->node->roster.list[j];
            if (entry->id == machine->id && entry->known) {
                knows = true;
            }
        }
        if (!knows ||
            (other != machine && other->node != NULL && other->node->damaged && other->member)) {
            return false;
        }
    }
    return !world->upgrades && machine->member;
}

/* As a provisioning script does after a disk was replaced. */
static void wipe(struct world *world, struct machine *machine)
{
    world_trace(world, "node %llu is wiped", (unsigned long long)machine->id);
    world->result->wipes++;
    machine_create(machine, machine->id <= world->birth.members.count ? &world->birth : NULL);
    machine->barred = true;
    world->mistakes++;
}

static void schedule_disk_failure(struct world *world, struct machine *machine)
{
    machine->disk_will_fail = true;
    if (world_one_in(world, 3)) {
        simdisk_fail_nth(machine->disk, SIMDISK_SYNC, 1 + world_below(world, 10));
    } else {
        simdisk_cut_at_nth(machine->disk, SIMDISK_ANY, 1 + world_below(world, 60));
    }
}

/* A removed node may run on for long, and to the end. */
static void draw_fault(struct world *world, struct machine *machine)
{
    uint64_t roll = world_below(world, 12000);
    if (machine->node == NULL) {
        return;
    }
    if (roll < 3) {
        crash(world, machine);
    } else if (roll < 5 && !machine->disk_will_fail) {
        schedule_disk_failure(world, machine);
    } else if (roll < 8) {
        machine->up_at_ms =
            world->now_ms + (int64_t)world_below(world, UINT64_C(3) * WORLD_ELECTION_MS);
        world_trace(world, "node %llu is paused", (unsigned long long)machine->id);
    } else if (roll == 8 && can_hurt(world, machine)) {
        lose_key(world, machine);
    } else if (roll == 9 && world->wipes && can_hurt(world, machine) &&
               is_known_to_all(world, machine)) {
        wipe(world, machine);
    } else if (roll >= 10 && roll < 25 && machine->member &&
               gb_effect_find_member(&world->latest.members, machine->id) == NULL) {
        machine_format(machine, NULL);
    }
}

/* Hours pass, with the machines down or frozen. No client retries for so long. */
static void idle(struct world *world)
{
    bool down = world_one_in(world, 2);
    world_trace(world, "hours pass; machines down: %d", down);
    world->result->idle_spells++;
    network_drop(world, 0);
    for (unsigned i = 0; i < WORLD_MACHINES && down; i++) {
        crash(world, &world->machines[i]);
    }
    for (unsigned i = 0; i < WORLD_CLIENTS; i++) {
        struct client *client = &world->clients[i];
        client->identified = false;
        if (client->at == NULL && client->in_doubt) {
            client_give_up(world, client);
        }
    }
    world->idled_ms += IDLE_MS;
}

static void draw_events(struct world *world)
{
    if (world_one_in(world, 300)) {
        network_draw(world);
    }
    if (world->clocks == CLOCKS_STEPPING && world_one_in(world, 400)) {
        world->wrong->wall_ahead_ms = ((int64_t)world_below(world, 3) - 1) * WRONG_MS;
        world_trace(world, "the clock of node %llu steps to %lld ms",
                    (unsigned long long)world->wrong->id, (long long)world->wrong->wall_ahead_ms);
    }
    if (world->clocks != CLOCKS_DRIFTING && world_one_in(world, 8000)) {
        idle(world);
    }
}

void faults_step(struct world *world)
{
    bool blackout = world->rough && world_one_in(world, 8000);
    if (world->rough) {
        draw_events(world);
        damage_draw(world);
    }
    outages_step(world);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *machine = &world->machines[i];
        if (machine->ended || blackout || (machine->disk_will_fail && !world->rough)) {
            crash(world, machine);
        } else if (world->rough) {
            draw_fault(world, machine);
        }
        if (machine->node == NULL && machine->up_at_ms <= world->now_ms &&
            world_wants(world, machine)) {
            if (world->rough && world_one_in(world, 10)) {
                schedule_disk_failure(world, machine);
            }
            machine_start(machine);
        }
    }
    for (unsigned i = 0; i < WORLD_CLIENTS; i++) {
        client_step(world, &world->clients[i]);
    }
    world_step(world);
}
