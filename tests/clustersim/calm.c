/*
 * The calm time: a healed cluster under load, on links of limited speed. A majority stays healthy,
 * so every request must succeed in time and no election may happen. Meanwhile a backup is taken,
 * and one follower may be slow and distant, take a full copy, or be started from an old copy of its
 * directory.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "clustersim/world.h"

#define CALM_MS      600
#define BYTES_PER_MS 3000
#define LAG_MS       400 /* three election timeouts, on a slow clock */

/* A ready follower that the majority can do without; NULL: none. */
static struct machine *find_spare(struct world *world, const struct machine *leader)
{
    struct machine *machine = &world->machines[world_below(world, WORLD_MACHINES)];
    bool spare = machine != leader && machine->node != NULL && machine->node->ready &&
                 gb_node_peer(leader->node, machine->id) != NULL &&
                 gb_read_has_majority(leader->node, machine->id);
    return spare ? machine : NULL;
}

static void roll_back(struct world *world, const struct machine *leader, struct machine *machine)
{
    struct gb_journal *journal = &machine->node->journal;
    uint64_t match = gb_consensus_match(leader->node, machine->id);
    if (match <= journal->head.snapshot.index) {
        return;
    }
    world_trace(world, "node %llu is rolled back", (unsigned long long)machine->id);
    world->result->rollbacks++;
    uint64_t back = world_below(world, match - journal->head.snapshot.index);
    GB_ASSERT(gb_journal_truncate(journal, match - back) == 0);
    machine_crash(machine, false);
    network_drop(world, machine->id);
    machine->barred = true;
    world->mistakes++;
    machine_start(machine);
}

static void disturb(struct world *world, const struct machine *leader)
{
    struct machine *machine = find_spare(world, leader);
    world->spare = machine;
    if (machine != NULL && world_one_in(world, 3)) {
        roll_back(world, leader, machine);
    } else if (machine != NULL) {
        struct link *link = &world->links[leader - world->machines][machine - world->machines];
        link->bytes_per_ms = BYTES_PER_MS >> world_below(world, 8);
        link->delay_ms = (int64_t)world_below(world, WORLD_ELECTION_MS / 2);
        if (!world_one_in(world, 3)) {
            machine->hurt = true;
            gb_apply_mark_damaged(machine->node, "the simulator says so");
        }
    }
}

/* A node that says that it is ready has applied what was committed LAG_MS ago. */
static void check_lag(struct world *world, uint64_t old_commit)
{
    struct gb_kv_status status;
    if (world->spare != NULL && world->spare->node != NULL) {
        gb_node_status(world->spare->node, &status);
        if (status.ready && status.applied_index < old_commit) {
            world_fail(world, "node %llu is far behind, and says that it is ready",
                       (unsigned long long)status.id);
        }
    }
}

/* A node that cannot serve has noticed by now, and so has its leader. */
static void check_outsiders(struct world *world, const struct machine *leader)
{
    struct gb_kv_status led;
    gb_node_status(leader->node, &led);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        const struct machine *machine = &world->machines[i];
        const struct gb_kv_member *member = gb_effect_find_member(&led.members, machine->id);
        struct gb_kv_status status;
        if (machine->node == NULL || !machine->member || (member != NULL && !machine->barred)) {
            continue;
        }
        gb_node_status(machine->node, &status);
        bool knows = gb_health_is_withdrawn(machine->node) || world->upgrades ||
                     gb_effect_find_member(&machine->node->members, machine->id) == NULL;
        if (status.ready || !knows ||
            (member != NULL && led.match_index[member - led.members.list] != 0)) {
            world_fail(world, "node %llu cannot serve, and that has gone unnoticed",
                       (unsigned long long)machine->id);
        }
    }
}

/* Each entry crosses a link once, with its header. */
static void check_traffic(struct world *world, const struct machine *leader, uint64_t logged_bytes)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        const struct link *link = &world->links[leader - world->machines][i];
        const struct machine *machine = &world->machines[i];
        if (machine->node != NULL && machine != world->spare && machine->node->ready &&
            link->entry_bytes > logged_bytes + world->node.window_bytes) {
            world_fail(world, "a follower was sent %llu bytes for a log of %llu",
                       (unsigned long long)link->entry_bytes, (unsigned long long)logged_bytes);
        }
    }
}

static uint64_t bytes_after(struct gb_journal *journal, uint64_t index)
{
    uint64_t bytes = 0;
    while (++index <= journal->last) {
        struct gb_message_entry entry;
        if (index >= journal->first) {
            bytes += 13 + gb_journal_slot(journal, index)->len;
        } else if (gb_journal_read(journal, index, &entry) == 0) {
            bytes += 13 + entry.payload.len;
        }
    }
    return bytes;
}

void calm_run(struct world *world)
{
    const struct machine *leader = world_leader(world);
    uint64_t term = leader->node->leading.term;
    uint64_t logged_bytes = 0;
    uint64_t least_match = leader->node->journal.last;
    for (unsigned i = 0; i < WORLD_MACHINES; i++) { /* a follower may still have a backlog */
        const struct machine *machine = &world->machines[i];
        if (world_serves(world, machine)) {
            least_match = gb_min(least_match, machine->node->journal.last);
        }
    }
    logged_bytes = bytes_after(&leader->node->journal,
                               gb_max(least_match, gb_journal_oldest(&leader->node->journal) - 1));
    for (unsigned i = 0; i < WORLD_MACHINES * WORLD_MACHINES; i++) {
        world->links[i / WORLD_MACHINES][i % WORLD_MACHINES] =
            (struct link){.bytes_per_ms = BYTES_PER_MS};
    }
    world_trace(world, "calm");
    world->calm = true;
    world->calm_since_ms = world_real_ms(world);
    disturb(world, leader);
    uint64_t commits[CALM_MS];
    for (unsigned ms = 0; ms < CALM_MS && world->result->why[0] == '\0'; ms++) {
        uint64_t last = leader->node->journal.last;
        commits[ms] = leader->node->commit;
        check_lag(world, ms >= LAG_MS ? commits[ms - LAG_MS] : 0);
        ending_back_up(world, leader);
        faults_step(world);
        logged_bytes += bytes_after(&leader->node->journal, last);
        if (leader->node->leading.term != term) {
            world_fail(world, "an election in calm times");
        }
    }
    check_outsiders(world, leader);
    check_traffic(world, leader, logged_bytes);
    world->calm = false;
}
