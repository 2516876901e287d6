/* When a checkpoint is worth writing, and the space that it takes from the store's size. */
#include "engine/log/lane_internal.h"
#include "engine/recovery/epochs.h"
#include "engine/recovery/recover.h"

#define LOG_TIMES      10u /* the log written since the last one, as a multiple of its size */
#define SAMPLE_OBJECTS 256u
#define CHEAP_SHARE    32u /* of a drive: so much is kept for the next checkpoint in any case */

struct sample {
    uint64_t objects;
    uint64_t bytes;
};

static void add_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct sample *sample = arg;
    sample->objects++;
    sample->bytes += gb_item_ram_only(item) ? 0 : gb_checkpoint_entry_bytes(item);
}

/* Of one copy, with a sixteenth to spare. */
static uint64_t estimate_bytes(struct goblin *store)
{
    struct sample sample = {.objects = 0};
    uint64_t cursor = 0;
    unsigned buckets = 0;
    do {
        gb_index_scan_bucket(store->index, &cursor, add_item, &sample);
    } while (cursor != 0 && sample.objects < SAMPLE_OBJECTS && ++buckets < 16 * SAMPLE_OBJECTS);
    uint64_t entries = sample.bytes * gb_index_count(store->index) / gb_max(sample.objects, 1);
    return GB_BLOCK + (uint64_t)store->segments.count * GB_SEGMENT_STATE_SIZE + entries / 16 * 17;
}

bool gb_checkpoint_is_due(struct goblin *store, uint64_t log_bytes, uint64_t sequences)
{
    uint64_t copies = gb_min(store->drive_count, GB_CHECKPOINT_COPIES);
    return sequences >= GB_EPOCHS_MARGIN / 2 ||
           (sequences > 0 && log_bytes >= LOG_TIMES * copies * estimate_bytes(store));
}

/* ---- space --------------------------------------------------------------------------------- */

static uint64_t drive_bytes(const struct goblin *store)
{
    return store->options.size_bytes / store->drive_count;
}

/* What the drive's size leaves beside all its slots. */
static uint64_t slack_bytes(const struct goblin *store, const struct gb_drive *drive)
{
    uint64_t slots = drive->identity.slot_count * store->segments.segment_bytes;
    return drive_bytes(store) - gb_min(drive_bytes(store), slots);
}

/* A store whose slots take its whole size was created with checkpoints outside it. */
static bool is_bounded(const struct goblin *store)
{
    return slack_bytes(store, &store->drives[0]) >= store->segments.segment_bytes &&
           !store->options.preallocate;
}

/* For a checkpoint of `one` bytes. */
static uint64_t slots_for(const struct goblin *store, const struct gb_drive *drive, uint64_t one)
{
    uint64_t bytes = (2 * one <= drive_bytes(store) / CHEAP_SHARE ? 2 * one : one) +
                     UINT64_C(8) * GB_BLOCK; /* the small files */
    uint64_t short_bytes = bytes - gb_min(bytes, slack_bytes(store, drive));
    return (short_bytes + store->segments.segment_bytes - 1) / store->segments.segment_bytes;
}

uint64_t gb_checkpoint_slots(struct goblin *store, const struct gb_drive *drive)
{
    return is_bounded(store) ? slots_for(store, drive, estimate_bytes(store)) : 0;
}

uint64_t gb_checkpoint_last_slots(const struct goblin *store)
{
    uint64_t copies = gb_min(store->drive_count, GB_CHECKPOINT_COPIES);
    uint64_t one = atomic_load(&store->checkpoint_bytes) / copies / 16 * 17;
    return is_bounded(store) ? copies * slots_for(store, &store->drives[0], one) : 0;
}

void gb_checkpoint_keep_room(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint64_t objects = gb_index_count(store->index);
    uint64_t counted = store->cleaning.room_objects;
    if (!is_bounded(store)) {
        return;
    }
    if (gb_max(objects, counted) - gb_min(objects, counted) > counted / 64) {
        store->cleaning.room_objects = objects;
        store->cleaning.room_bytes = estimate_bytes(store);
    }
    unsigned copies = 0;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        copies += !drive->missing;
        uint64_t slots = slots_for(store, drive, store->cleaning.room_bytes);
        if (!drive->missing && copies <= GB_CHECKPOINT_COPIES) {
            gb_segments_park(segments, i, (uint32_t)gb_min(slots, drive->identity.slot_count / 2),
                             gb_lane_reserve_segments(store, GB_CLAIM_PLAIN));
        }
    }
}

struct census {
    unsigned drive;
    uint64_t files;
    bool failing;
};

static bool count_file(void *arg, struct gb_segment *segment)
{
    struct census *census = arg;
    bool unmade = segment->status == GB_SEGMENT_PARKED ||
                  (segment->status == GB_SEGMENT_FREE && segment->file == NULL);
    census->files += segment->drive == census->drive && !unmade;
    census->failing |= segment->status == GB_SEGMENT_LOST || atomic_load(&segment->failing);
    return false;
}

/* After a loss, only the checkpoint knows which objects are current. */
bool gb_checkpoint_must_replace(struct goblin *store, const struct gb_drive *drive)
{
    struct census census = {.drive = (unsigned)(drive - store->drives)};
    if (!is_bounded(store) || drive->identity.floor != 0) {
        return false;
    }
    (void)gb_segments_visit(&store->segments, 0, count_file, &census);
    uint64_t old =
        atomic_load(&store->checkpoint_bytes) / gb_min(store->drive_count, GB_CHECKPOINT_COPIES);
    return !census.failing &&
           census.files * store->segments.segment_bytes + old + estimate_bytes(store) >
               drive_bytes(store);
}
