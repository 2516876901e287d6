/*
 * The callbacks through which a segment reader lets recovery continue after a bad block. See
 * bad_blocks.h.
 */
#include "engine/recovery/bad_blocks.h"

#include "base/explain.h"
#include "engine/gc/health_probe.h"

/* Accepts the loss of a block and returns 0, or returns GOBLIN_ESEGMENT if the store must not open
 * without the block. */
static int on_bad_block(void *arg, const struct gb_segment *segment, int error)
{
    struct gb_bad_blocks *blocks = arg;
    struct goblin *store = blocks->store;
    struct gb_drive *drive = &store->drives[segment->drive];
    if (store->options.mode != GOBLIN_MODE_CACHE && !store->options.degraded) {
        return gb_explain_fail(
            blocks->error, GOBLIN_ESEGMENT,
            "%s/" GB_SEGMENT_NAME ": a block could not be read (%s), and may hold the last changes "
            "before a crash: fix the drive or mount it again, or open with `degraded` (--degraded)",
            drive->dir, segment->slot, goblin_strerror(error));
    }
    drive->lost_segment = true;
    if (blocks->reported != segment) {
        blocks->reported = segment;
        gb_counters_add_shared(&store->counters, GB_COUNT_damage_at_open, 1);
        gb_store_log(store, GOBLIN_LOG_ERROR,
                     "segment %u: a block could not be read (%s): changes in it are lost",
                     segment->slot, goblin_strerror(error));
    }
    return 0;
}

/* Returns 0 if other segment reads on the drive work, or else their error. Reading the superblock
 * is not enough, because an error can affect all segment files but not the superblock. */
static int probe_drive(void *arg, const struct gb_segment *segment)
{
    const struct gb_bad_blocks *blocks = arg;
    return gb_health_probe_reads(blocks->store, segment->drive);
}

void gb_bad_blocks_attach(struct gb_bad_blocks *blocks, struct gb_segment_reader *reader)
{
    static const struct gb_segment_reader_losses losses = {.probe = probe_drive,
                                                           .give_up = on_bad_block};
    reader->losses = &losses;
    reader->losses_arg = blocks;
}
