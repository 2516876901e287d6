/* The last states of an emptied segment: held while it has pins or readers, then free. */
#include "engine/disk/segment_hold.h"

#include "base/assert.h"

/* segment->pins has the count in its low PIN_BITS bits, and the low bits of a generation above
 * them. */
#define PIN_BITS 24u

/* Frees an empty segment and wakes the waiters. Sets the segment aside instead if its drive is
 * retired, or if it failed with a device error and the drive has not passed a health probe
 * since. */
static void free_locked(struct gb_segments *segments, struct gb_segment *segment)
{
    GB_ASSERT_LOCKED(&segments->lock);
    GB_DEV_ASSERT(segment->status == GB_SEGMENT_DRAINING || segment->status == GB_SEGMENT_HELD);
    const struct gb_drive *drive = &segments->drives[segment->drive];
    bool healthy = !atomic_load(&segment->health.failing) ||
                   atomic_load(&segment->health.resource_error) < 0 ||
                   segment->health.failed_in_period < drive->reinstatements;
    if (drive->retired || !healthy) {
        gb_segments_set_status_locked(segments, segment, GB_SEGMENT_SET_ASIDE);
    } else {
        atomic_store(&segment->health.failing, false);
        gb_segments_set_status_locked(segments, segment, GB_SEGMENT_FREE);
    }
    (void)pthread_cond_broadcast(&segments->freed);
}

void gb_segment_begin_generation(struct gb_segment *segment, uint64_t generation)
{
    segment->generation = generation;
    atomic_store(&segment->pins, generation << PIN_BITS);
}

/* Because of the generation, a pin whose segment was freed by force neither holds nor releases the
 * segment's next contents. */
void gb_segment_count_pin(struct gb_segment *segment, uint64_t generation, bool add)
{
    uint64_t word = atomic_load(&segment->pins);
    uint64_t next = 0;
    do {
        uint64_t count = word % (1u << PIN_BITS);
        if (word - count != generation << PIN_BITS || (!add && count == 0)) {
            return;
        }
        next = generation << PIN_BITS | (add ? count + 1 : count - 1) % (1u << PIN_BITS);
    } while (!atomic_compare_exchange_weak(&segment->pins, &word, next));
}

/* Returns whether pins hold the segment. They do not hold a failing one. */
static bool is_pinned(const struct gb_segment *segment)
{
    return atomic_load(&segment->pins) % (1u << PIN_BITS) > 0 &&
           !atomic_load(&segment->health.failing);
}

bool gb_segment_is_in_use(const struct gb_segment *segment)
{
    return is_pinned(segment) || atomic_load(&segment->readers) > 0;
}

bool gb_segments_free(struct gb_segments *segments, struct gb_segment *segment)
{
    bool copied = segments->io->ops->file_overwrite(segment->file) == GB_OVERWRITE_FILE_COPIES;
    (void)pthread_mutex_lock(&segments->lock);
    GB_ASSERT(segment->status == GB_SEGMENT_DRAINING);
    bool held = gb_segment_is_in_use(segment);
    if (held) {
        gb_segments_set_status_locked(segments, segment, GB_SEGMENT_HELD);
    } else {
        free_locked(segments, segment);
    }
    /* Reusing a file that is copied on write would take more space than the file has. */
    bool replaces = copied && segment->status == GB_SEGMENT_FREE;
    if (replaces) {
        gb_segments_set_status_locked(segments, segment, GB_SEGMENT_PARKED);
    }
    (void)pthread_mutex_unlock(&segments->lock);
    if (replaces) {
        gb_segments_replace_file(segments, segment);
    }
    return !held;
}

bool gb_segments_add_reader(struct gb_segments *segments, struct gb_segment *segment,
                            uint64_t generation, uint64_t restores)
{
    (void)pthread_mutex_lock(&segments->lock);
    bool intact = (gb_segment_is_log(segment) || segment->status == GB_SEGMENT_HELD) &&
                  segment->generation == generation && !atomic_load(&segment->health.failing) &&
                  segment->health.restored_at <= restores;
    atomic_fetch_add(&segment->readers, intact);
    (void)pthread_mutex_unlock(&segments->lock);
    return intact;
}

uint32_t gb_segments_free_held(struct gb_segments *segments, bool force)
{
    if (atomic_load(&segments->held_count) == 0) {
        return 0;
    }
    uint32_t freed = 0;
    struct gb_segment *oldest = NULL;
    (void)pthread_mutex_lock(&segments->lock);
    for (uint32_t i = 0; i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->status != GB_SEGMENT_HELD || atomic_load(&segment->readers) > 0) {
            continue;
        }
        if (!is_pinned(segment)) {
            free_locked(segments, segment);
            freed++;
        } else if (oldest == NULL || segment->generation < oldest->generation) {
            oldest = segment;
        }
    }
    if (force && freed == 0 && oldest != NULL) {
        free_locked(segments, oldest);
        freed++;
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return freed;
}
