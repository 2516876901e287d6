/*
 * Outages: for a while, some kinds of disk operation fail on one, several or all machines. No
 * stored byte changes, so nothing may be lost and no node may need a full copy because of one.
 */
#include <errno.h>

#include "clustersim/world.h"

#define READS  (1u << SIMDISK_READ)
#define OTHERS (1u << SIMDISK_WRITE | 1u << SIMDISK_SYNC | 1u << SIMDISK_NAME)

unsigned outages_draw_machines(struct world *world)
{
    switch (world_below(world, 3)) {
    case 0:
        return 1u << world_below(world, WORLD_MACHINES);
    case 1:
        return (unsigned)world_below(world, 1u << WORLD_MACHINES);
    default:
        return (1u << WORLD_MACHINES) - 1;
    }
}

void outages_set(struct machine *machine, unsigned kinds, int error)
{
    simdisk_outage(machine->disk, kinds, error);
    machine->outage.kinds = kinds;
    if ((kinds & OTHERS) != 0) {
        machine->outage.hit_writes = true;
    }
}

static void begin(struct world *world)
{
    static const int errors[] = {-EIO, -ENOSPC, -ENOENT, -EMFILE, -ENOMEM, -EROFS};
    int error = errors[world_below(world, sizeof(errors) / sizeof(errors[0]))];
    unsigned kinds =
        world_one_in(world, 2) ? READS : 1 + (unsigned)world_below(world, READS | OTHERS);
    unsigned machines = outages_draw_machines(world);
    int64_t until_ms = world->now_ms + (int64_t)world_below(world, UINT64_C(8) * WORLD_ELECTION_MS);
    world_trace(world, "outage until %lld: machines %#x, kinds %#x, error %d", (long long)until_ms,
                machines, kinds, error);
    world->result->outages++;
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        if ((machines >> i & 1) != 0) {
            outages_set(&world->machines[i], kinds, error);
            world->machines[i].outage.until_ms = until_ms;
        }
    }
}

void outages_step(struct world *world)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *machine = &world->machines[i];
        if (machine->outage.kinds != 0 &&
            (!world->rough || machine->outage.until_ms <= world->now_ms)) {
            outages_set(machine, 0, 0);
        }
    }
    if (world->rough && world->cold && world_one_in(world, 1500)) {
        begin(world);
    }
}

void outages_forget_writes(struct machine *machine)
{
    machine->outage.hit_writes = (machine->outage.kinds & OTHERS) != 0;
}
