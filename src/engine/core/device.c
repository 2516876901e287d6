/* Reports errors of the drives, and derives the store's health from them: see device.h. */
#include "engine/core/device.h"

#include "base/clock.h"
#include "base/rng.h"
#include "engine/core/store.h"

/* ---- reporting ----------------------------------------------------------------------------- */

#define LINES_PER_MINUTE 20u

bool gb_device_may_log(struct goblin *store, enum gb_device_lines kind)
{
    struct gb_device_log *log = &store->device_log;
    int64_t now_ms = gb_device_now_ms(store);
    int64_t since_ms = atomic_load(&log->recent[kind].since_ms);
    if (now_ms < since_ms || now_ms - since_ms >= 60000) {
        atomic_store(&log->recent[kind].since_ms, now_ms);
        atomic_store(&log->recent[kind].count, 0);
    }
    unsigned count = atomic_fetch_add(&log->recent[kind].count, 1);
    if (count == LINES_PER_MINUTE) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "errors keep recurring: some are not logged for up to a minute");
    }
    return count < LINES_PER_MINUTE;
}

void gb_device_write_failed(struct goblin *store, struct gb_segment *segment, uint64_t offset,
                            int error)
{
    if (gb_device_may_log(store, GB_LINES_WRITES)) {
        gb_store_log(
            store, GOBLIN_LOG_ERROR,
            "segment %u: write at offset %llu failed (%s): the segment is abandoned and its "
            "data is written elsewhere",
            segment->slot, (unsigned long long)offset, goblin_strerror(error));
    }
    if (gb_segments_fail(&store->segments, segment, error)) {
        gb_store_log(store, GOBLIN_LOG_ERROR,
                     "%s: %u segments of the drive have failed: the drive is retired from writing "
                     "and will be probed periodically; replace it if it does not recover",
                     store->drives[segment->drive].dir, GB_DRIVE_FAILURES_MAX);
    }
    gb_store_wake(store, GB_MAINTENANCE | GB_CLEANER);
}

void gb_device_read_failed(struct goblin *store, uint64_t place, int error)
{
    const struct gb_segment *segment = gb_segment_at(&store->segments, place);
    struct gb_outage *outage = &store->drives[segment->drive].read_outage;
    gb_counters_add_shared(&store->counters, GB_COUNT_read_errors, 1);
    atomic_store(&outage->place, place);
    gb_outage_suspect(outage, error);
}

bool gb_device_is_new_error(struct goblin *store, uint64_t place)
{
    uint64_t hash = gb_rng_mix(place);
    uint32_t bit = 1u << hash % 32;
    _Atomic uint32_t *word = &store->device_log.logged[hash / 32 % GB_DEVICE_LOGGED_WORDS];
    return (atomic_fetch_or_explicit(word, bit, memory_order_relaxed) & bit) == 0;
}

void gb_device_damaged(struct goblin *store, uint64_t place)
{
    gb_counters_add_shared(&store->counters, GB_COUNT_checksum_errors, 1);
    if (!atomic_exchange(&gb_segment_at(&store->segments, place)->health.damaged, true)) {
        atomic_store(&store->device_log.damage_found, true);
    }
    if (gb_device_is_new_error(store, place)) {
        gb_store_log(store, GOBLIN_LOG_ERROR,
                     "segment %u, offset %llu: a value is damaged (%s); %s", gb_place_slot(place),
                     (unsigned long long)gb_place_offset(place), goblin_strerror(GOBLIN_ECORRUPT),
                     store->options.mode == GOBLIN_MODE_CACHE
                         ? "the object is dropped"
                         : "its key stays until it is replaced or deleted, and goblin check lists "
                           "such keys");
    }
}

/* ---- health of the whole store -------------------------------------------------------------- */

static bool is_in_service(struct goblin *store, unsigned drive)
{
    return !store->drives[drive].missing && !gb_segments_is_retired(&store->segments, drive);
}

bool gb_device_can_write(struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (gb_outage_error(&store->drives[i].write_outage) == 0 && is_in_service(store, i)) {
            return true;
        }
    }
    return false;
}

int gb_device_read_error(const struct goblin *store)
{
    int error = 0;
    for (unsigned i = 0; error == 0 && i < store->drive_count; i++) {
        error = gb_outage_error(&store->drives[i].read_outage);
    }
    return error;
}

/* Returns whether the segment makes syncs fail: its data may not be durable, and the cleaner has
 * failed to move that data elsewhere, or does not try while the drive cannot be read. `arg` is the
 * store. */
static bool blocks_syncs(void *arg, struct gb_segment *segment)
{
    const struct gb_drive *drive = gb_store_drive(arg, segment);
    return gb_segment_is_log(segment) && gb_segment_is_at_risk(segment) &&
           (atomic_load(&segment->cleaning.error) < 0 || gb_outage_error(&drive->read_outage) < 0);
}

int gb_device_write_error(struct goblin *store, uint32_t reserve)
{
    struct gb_segments *segments = &store->segments;
    /* All lanes avoid a retired drive, so its errors matter only if no other drive is left. */
    for (unsigned i = 0; i < store->drive_count; i++) {
        int error = gb_outage_error(&store->drives[i].write_outage);
        if (error < 0 && is_in_service(store, i)) {
            return error;
        }
    }
    if (gb_segments_all_retired(segments)) {
        return -EIO;
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        int error = atomic_load(&store->lanes[i].rescue_error);
        if (error < 0) {
            return error;
        }
    }
    const struct gb_segment *blocking = gb_segments_visit(segments, 0, blocks_syncs, store);
    return blocking != NULL ? gb_segment_error(blocking)
                            : gb_segments_creation_error(segments, reserve);
}

/* Segment visitor: stores the segment's last cleaning error in *arg, ignoring -ENOSPC. Stops the
 * visit at the first error. */
static bool find_cleaning_error(void *arg, struct gb_segment *segment)
{
    int *error = arg;
    int last = gb_segment_is_log(segment) ? atomic_load(&segment->cleaning.error) : 0;
    *error = last != -ENOSPC ? last : 0;
    return *error < 0;
}

int gb_device_cleaning_error(struct goblin *store, uint32_t reserve)
{
    int error = gb_device_write_error(store, reserve);
    error = error < 0 ? error : gb_device_read_error(store);
    if (error == 0) {
        (void)gb_segments_visit(&store->segments, 0, find_cleaning_error, &error);
    }
    return error;
}

int64_t gb_device_now_ms(const struct goblin *store)
{
    return store->cleaner.running ? gb_now_ns() / 1000000
                                  : gb_store_clock_ms(store) + store->cleaning.skipped_ms;
}
