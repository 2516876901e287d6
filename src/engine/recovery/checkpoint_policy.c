/*
 * Decides when a checkpoint is worth writing, and reserves space for it within the store's size.
 * The space comes from free segment slots, which are *parked*: kept without a file (docs/adr/0029).
 */
#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/gc/reclaim.h"
#include "engine/log/lane_internal.h"
#include "engine/recovery/epochs.h"
#include "engine/recovery/recover.h"

/* The log must have grown by this multiple of the checkpoint's size. */
#define LOG_GROWTH_FACTOR   10u
/* Checkpoints that keep the access counts: so many in a turnover, if they add at most 1/32 to the
 * writes. */
#define PER_TURNOVER        4u
#define READS_GROWTH_FACTOR 32u
/* Always reserve for two checkpoints if they fit in 1/32 of a drive. */
#define CHEAP_DIVISOR       32u

/* Weighted sums over the sampled objects. */
struct checkpoint_sample {
    double objects;
    double bytes;
};

static void sample_item(void *arg, const struct gb_item *item, double weight)
{
    struct checkpoint_sample *sample = arg;
    sample->objects += weight;
    sample->bytes += gb_item_ram_only(item) ? 0 : weight * (double)gb_checkpoint_entry_bytes(item);
}

/* Estimates the size of one copy of a checkpoint from a sample of the index, with a margin of one
 * sixteenth. */
static uint64_t estimate_bytes(struct goblin *store)
{
    struct checkpoint_sample sample = {.objects = 0};
    gb_catalog_sample(store, sample_item, &sample);
    double mean_bytes = sample.objects > 0 ? sample.bytes / sample.objects : 0;
    uint64_t entries = (uint64_t)(mean_bytes * (double)gb_catalog_count(store));
    return GB_BLOCK + (uint64_t)store->segments.count * GB_SEGMENT_STATE_SIZE + entries / 16 * 17;
}

bool gb_checkpoint_is_due(struct goblin *store, uint64_t log_bytes, uint64_t sequences)
{
    uint64_t copies = gb_min(store->drive_count, GB_CHECKPOINT_COPIES);
    /* Many sequence numbers require a checkpoint even if little was written: see epochs.h. */
    return sequences >= GB_EPOCHS_MARGIN / 2 ||
           (sequences > 0 && log_bytes >= LOG_GROWTH_FACTOR * copies * estimate_bytes(store));
}

bool gb_checkpoint_saves_reads(struct goblin *store, uint64_t log_bytes)
{
    if (!atomic_load_explicit(&store->residency.has_counts, memory_order_relaxed)) {
        return false;
    }
    const uint64_t live_bytes = gb_segments_live_bytes(&store->segments);
    const bool will_evict =
        live_bytes > store->options.size_bytes / 2 || gb_key_limit_fill(store) > 0.5;
    if (!will_evict || log_bytes < live_bytes / PER_TURNOVER) {
        return false;
    }
    const uint64_t copies = gb_min(store->drive_count, GB_CHECKPOINT_COPIES);
    return log_bytes >= READS_GROWTH_FACTOR * copies * estimate_bytes(store);
}

/* ---- space --------------------------------------------------------------------------------- */

static uint64_t drive_bytes(const struct goblin *store)
{
    return store->options.size_bytes / store->drive_count;
}

/* Returns the part of the drive's share of the store size that its segment slots do not use. */
static uint64_t slack_bytes(const struct goblin *store, const struct gb_drive *drive)
{
    uint64_t slots = drive->identity.slot_count * store->segments.segment_bytes;
    return drive_bytes(store) - gb_min(drive_bytes(store), slots);
}

/* Returns whether checkpoints must fit within the store's size. A store whose slots take its
 * whole size was created to keep checkpoints outside that size, and a preallocated store parks
 * no slots. */
static bool is_bounded(const struct goblin *store)
{
    return slack_bytes(store, &store->drives[0]) >= store->segments.segment_bytes &&
           !store->options.preallocate;
}

/* Returns how many slots the drive must park for a checkpoint of `copy_bytes`, and for its
 * successor too if that is cheap. The first drive also holds the shadow blocks. */
static uint64_t slots_for(const struct goblin *store, const struct gb_drive *drive,
                          uint64_t copy_bytes)
{
    GB_DEV_ASSERT(is_bounded(store));
    uint64_t bytes =
        (2 * copy_bytes <= drive_bytes(store) / CHEAP_DIVISOR ? 2 * copy_bytes : copy_bytes) +
        UINT64_C(8) * GB_BLOCK; /* for the store's small files */
    bytes += drive == store->drives ? gb_blocks_file_bytes(store) : 0;
    uint64_t missing_bytes = bytes - gb_min(bytes, slack_bytes(store, drive));
    return (missing_bytes + store->segments.segment_bytes - 1) / store->segments.segment_bytes;
}

uint64_t gb_checkpoint_slots_needed(struct goblin *store, const struct gb_drive *drive)
{
    return is_bounded(store) ? slots_for(store, drive, estimate_bytes(store)) : 0;
}

uint64_t gb_checkpoint_last_slots(const struct goblin *store)
{
    uint64_t copies = gb_min(store->drive_count, GB_CHECKPOINT_COPIES);
    uint64_t copy_bytes = atomic_load(&store->checkpoint_bytes) / copies / 16 * 17;
    return is_bounded(store) ? copies * slots_for(store, &store->drives[0], copy_bytes) : 0;
}

void gb_checkpoint_reserve_space(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint64_t objects = gb_catalog_count(store);
    uint64_t counted = store->cleaning.checkpoint_objects;
    if (!is_bounded(store)) {
        return;
    }
    /* Estimate again only if the number of objects has changed by more than 1/64. */
    if (gb_max(objects, counted) - gb_min(objects, counted) > counted / 64) {
        store->cleaning.checkpoint_objects = objects;
        store->cleaning.checkpoint_estimate_bytes = estimate_bytes(store);
    }
    /* A cache that was filled without shadow blocks must not evict for them until it takes new
     * objects. */
    bool must_not_evict = !store->options.lose_writes_on_kill &&
                          store->options.mode == GOBLIN_MODE_CACHE &&
                          gb_budget_is_before_first_put(store);
    uint32_t min_free = must_not_evict ? gb_reclaim_target(store)
                                       : gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN);
    unsigned copies = 0;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        if (!drive->missing) {
            copies++;
        }
        uint64_t slots = slots_for(store, drive, store->cleaning.checkpoint_estimate_bytes);
        if (!drive->missing && copies <= GB_CHECKPOINT_COPIES) {
            gb_segments_park(segments, i, (uint32_t)gb_min(slots, drive->identity.slot_count / 2),
                             min_free);
        }
    }
}

/* Result of a scan over all segments. */
struct file_scan {
    unsigned drive;
    uint64_t files; /* segment files on `drive` */
    bool failing;   /* some segment of the store is lost or failing */
};

static bool count_file(void *arg, struct gb_segment *segment)
{
    struct file_scan *scan = arg;
    bool has_no_file = segment->status == GB_SEGMENT_PARKED ||
                       (segment->status == GB_SEGMENT_FREE && segment->file == NULL);
    if (segment->drive == scan->drive && !has_no_file) {
        scan->files++;
    }
    if (gb_segment_is_out_of_use(segment) || atomic_load(&segment->health.failing)) {
        scan->failing = true;
    }
    return false;
}

/* Never allows the removal after a loss or while a segment is failing, because only the checkpoint
 * may then record which objects are current. */
bool gb_checkpoint_must_replace(struct goblin *store, const struct gb_drive *drive)
{
    GB_ASSERT_LOCKED(&store->checkpoint_lock);
    struct file_scan scan = {.drive = (unsigned)(drive - store->drives)};
    if (!is_bounded(store) || drive->identity.floor != 0) {
        return false;
    }
    (void)gb_segments_visit(&store->segments, 0, count_file, &scan);
    uint64_t old_bytes =
        atomic_load(&store->checkpoint_bytes) / gb_min(store->drive_count, GB_CHECKPOINT_COPIES);
    return !scan.failing &&
           scan.files * store->segments.segment_bytes + old_bytes + estimate_bytes(store) >
               drive_bytes(store);
}
