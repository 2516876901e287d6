/* Fault loops over batches: all of one, or nothing. */
#include "engine/core/store.h"
#include "engine/log/batches.h"
#include "lib/faultloop.h"

#define NONE    GOBLIN_DURABILITY_NONE
#define WRITTEN GOBLIN_DURABILITY_WRITTEN
#define SYNCED  GOBLIN_DURABILITY_SYNCED

static void use_four_lanes(struct gb_world *world)
{
    world->fixture->options.lanes = 4;
}

static void use_two_drives(struct gb_world *world)
{
    world->fixture->options.dir_count = 2;
    use_four_lanes(world);
}

static void use_order(struct gb_world *world)
{
    world->fixture->options.ordered = GOBLIN_ORDERED_ALWAYS;
}

static int commit(struct gb_world *world)
{
    return gb_world_batch(world, 0, 12, 300, NONE);
}

static int commit_written(struct gb_world *world)
{
    return gb_world_batch(world, 0, 12, 300, WRITTEN);
}

static int commit_synced(struct gb_world *world)
{
    return gb_world_batch(world, 0, 12, 300, SYNCED);
}

/* Several write blocks, and from one segment to the next. */
static int commit_large(struct gb_world *world)
{
    int rc = GOBLIN_OK;
    for (uint64_t i = 0; rc == GOBLIN_OK && i < 6; i++) {
        rc = gb_world_batch(world, 20 + 7 * i, 7, 30000, NONE);
    }
    return rc;
}

static void leave_unsettled(struct gb_world *world)
{
    assert_int_equal(gb_world_batch(world, 20, 12, 300, NONE), GOBLIN_OK);
    assert_int_equal(gb_world_batch(world, 40, 12, 300, NONE), GOBLIN_OK);
}

static int settle(struct gb_world *world)
{
    return gb_batches_settle(world->fixture->store);
}

/* One that cannot be laid takes nothing with it, and none of it is found later. */
static int commit_and_settle(struct gb_world *world)
{
    int rc = gb_world_batch(world, 0, 12, 300, NONE);
    return rc < 0 ? rc : gb_batches_settle(world->fixture->store);
}

int main(void)
{
    const struct gb_loop loops[] = {
        {"batch", use_four_lanes, NULL, commit, GB_LOOP_REAL},
        {"batch, written", NULL, NULL, commit_written, 0},
        {"batch, synced", use_two_drives, NULL, commit_synced, 0},
        {"batch in order", use_order, NULL, commit, 0},
        {"batches, large", use_two_drives, NULL, commit_large, 0},
        {"settling", use_two_drives, leave_unsettled, settle, 0},
        {"batch and settling", NULL, NULL, commit_and_settle, 0},
    };
    return gb_loops_run("fault loops, batches", loops, sizeof(loops) / sizeof(loops[0]));
}
