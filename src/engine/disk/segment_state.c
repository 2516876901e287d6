/* Changes a segment's status. This is the one place that knows which changes are legal, and that
 * keeps the table's counts of segments. */
#include "base/assert.h"
#include "engine/disk/segment.h"

#define TO(status) (1u << GB_SEGMENT_##status)

/* Returns whether the segment may get this status now. */
static inline bool is_legal(const struct gb_segment *segment, enum gb_segment_status status)
{
    static const unsigned successors[] = {
        /* Only an open finds a free segment to be sealed or lost. */
        [GB_SEGMENT_FREE] =
            TO(OPEN) | TO(PREPARING) | TO(PARKED) | TO(SET_ASIDE) | TO(SEALED) | TO(LOST),
        [GB_SEGMENT_OPEN] = TO(SEALED) | TO(FREE) | TO(SET_ASIDE),
        [GB_SEGMENT_SEALED] = TO(RECLAIMING) | TO(OPEN),
        [GB_SEGMENT_RECLAIMING] = TO(DRAINING) | TO(SEALED),
        [GB_SEGMENT_DRAINING] = TO(FREE) | TO(HELD) | TO(STUCK) | TO(SET_ASIDE),
        [GB_SEGMENT_STUCK] = TO(DRAINING),
        [GB_SEGMENT_HELD] = TO(FREE) | TO(SET_ASIDE),
        [GB_SEGMENT_PREPARING] = TO(FREE) | TO(SET_ASIDE),
        [GB_SEGMENT_PARKED] = TO(FREE) | TO(SET_ASIDE),
        [GB_SEGMENT_SET_ASIDE] = TO(FREE),
        [GB_SEGMENT_LOST] = TO(FREE),
    };
    unsigned to = 1u << status;
    bool may_have_objects = (to & (TO(OPEN) | TO(SEALED) | TO(RECLAIMING))) != 0;
    bool needs_file = gb_segment_status_is_log(status) && status != GB_SEGMENT_OPEN;
    bool empty = atomic_load(&segment->live_bytes) == 0 && atomic_load(&segment->pending) == 0;
    return (successors[segment->status] & to) != 0 && (may_have_objects || empty) &&
           (!needs_file || segment->file != NULL) &&
           (status != GB_SEGMENT_OPEN || segment->cleaning.phase != GB_PHASE_EMPTIED);
}

/* Adds `change`, which is 1 or -1, to the count that includes segments with this status. */
static void count_status(struct gb_segments *segments, enum gb_segment_status status, int change)
{
    if (status == GB_SEGMENT_FREE || status == GB_SEGMENT_PREPARING) {
        segments->free_count += (uint32_t)change;
    } else if (status == GB_SEGMENT_DRAINING) {
        segments->draining_count += (uint32_t)change;
    } else if (status == GB_SEGMENT_HELD) {
        atomic_fetch_add(&segments->held_count, (uint32_t)change);
    }
}

void gb_segments_set_status_locked(struct gb_segments *segments, struct gb_segment *segment,
                                   enum gb_segment_status status)
{
    GB_ASSERT_LOCKED(&segments->lock);
    GB_ASSERT(is_legal(segment, status));
    count_status(segments, segment->status, -1);
    count_status(segments, status, 1);
    segment->status = (uint8_t)status;
}

void gb_segments_set_status(struct gb_segments *segments, struct gb_segment *segment,
                            enum gb_segment_status status)
{
    (void)pthread_mutex_lock(&segments->lock);
    gb_segments_set_status_locked(segments, segment, status);
    (void)pthread_mutex_unlock(&segments->lock);
}
