/* Lanes, room: when a lane turns to another segment, what it leaves to others, and waiting for the
 * cleaner. */
#include <errno.h>

#include "engine/core/store.h"
#include "engine/log/lane_internal.h"
#include "engine/util/error_kinds.h"

#define PATIENCE_PASSING 250u /* fruitless rounds of reclaiming, 20 ms or more each */
#define FUTILE_WAITS_MAX 8u
#define REFUSALS_MAX     3u  /* of headers in a row; then more free segments would not help */
#define KEPT_END         32u /* of a segment's size, what puts leave to deletes */

uint32_t gb_lane_reserve_segments(const struct goblin *store, enum gb_claim claim)
{
    if (claim == GB_CLAIM_MOVE) {
        return 0;
    }
    if (claim == GB_CLAIM_DELETE || store->options.mode == GOBLIN_MODE_CACHE) {
        return 1;
    }
    /* One for the cleaner and one for each lane's deletes, as far as that is a small part. */
    return (uint32_t)gb_min(gb_max(2, store->segments.count / 8), store->lane_count + 1);
}

uint64_t gb_lane_summary_room(const struct gb_lane *lane)
{
    return lane->summary_len + gb_units(lane->summary_len) * GB_SUM_SIZE;
}

static int wait_for_room(struct gb_lane *lane, enum gb_claim claim)
{
    struct goblin *store = lane->store;
    struct gb_segments *segments = &store->segments;
    if (lane->refused_headers >= REFUSALS_MAX) {
        return -ENOSPC;
    }
    gb_lane_unlock(lane);
    uint32_t failures = atomic_load(&store->cleaning.failures);
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    uint32_t enough = gb_lane_reserve_segments(store, claim);
    int rc = -ENOSPC;
    atomic_fetch_add(&store->cleaning.waiting, 1);
    while (!atomic_load(&store->keeper_stop)) {
        /* In this order, so that a segment that is freed in between is seen as one or the other. */
        uint32_t failed = atomic_load(&store->cleaning.failures) - failures;
        bool draining = gb_segments_draining_count(segments) > 0;
        if (gb_segments_free_count(segments) > enough) {
            rc = 0;
            break;
        }
        int error = failed > 2 ? gb_device_cleaning_error(store, enough) : 0;
        if (error < 0) {
            rc = error;
            break;
        }
        /* Streams and readers that keep old segments end: a cache is never full for long, nor is a
         * store that has emptied some. */
        bool passing = store->cleaner.running && (cache || draining);
        if (failed > (passing ? PATIENCE_PASSING : 2)) {
            break;
        }
        if (gb_store_ask_cleaner(store)) {
            gb_segments_wait(segments, enough, 20000000);
        }
    }
    atomic_fetch_sub(&store->cleaning.waiting, 1);
    gb_lane_lock(lane);
    return rc;
}

int gb_lane_wait(struct gb_lane *lane, enum gb_claim claim)
{
    int rc = wait_for_room(lane, claim);
    bool cache = lane->store->options.mode == GOBLIN_MODE_CACHE;
    if (rc == -ENOSPC && cache && lane->segment != NULL && lane->kept_for == GB_CLAIM_PLAIN &&
        atomic_load(&lane->segment->pending) == 0) {
        /* It found nothing to evict: what the lane is filling is all that can leave. */
        rc = gb_lane_seal(lane);
        rc = rc < 0 ? rc : wait_for_room(lane, claim);
        /* The segment into which the cleaner moved what stays will do as well. */
        rc = rc == -ENOSPC && lane->segment != NULL ? 0 : rc;
    }
    /* Segments whose writes fail are freed again at once, so the caller would retry for ever. */
    lane->futile_waits = gb_device_can_write(lane->store) ? 0 : lane->futile_waits + 1;
    int error = lane->futile_waits > FUTILE_WAITS_MAX ? gb_device_write_error(lane->store, 0) : 0;
    return rc == 0 ? error : rc;
}

bool gb_lane_resume(struct gb_lane *lane, struct gb_segment *segment, uint64_t position)
{
    gb_lane_lock(lane);
    if (lane->footer.generation > segment->generation) {
        gb_lane_unlock(lane);
        return false;
    }
    segment->unpaired = segment->headless = false;
    segment->outlived = false;
    lane->summary_len = lane->summary_count = 0;
    lane->segment = segment;
    lane->position = position;
    lane->kept_for = GB_CLAIM_MOVE;
    lane->footer = (struct gb_segment_footer){.generation = segment->generation};
    lane->summary_failed = true;
    gb_lane_advance(lane, segment);
    gb_lane_unlock(lane);
    return true;
}

/* Whether to turn to another segment. While there is none, one with something alive in it stays
 * open for the small records that still fit, such as deletes. */
bool gb_lane_may_turn(struct gb_lane *lane, enum gb_claim claim)
{
    struct gb_segments *segments = &lane->store->segments;
    uint32_t reserve = gb_lane_reserve_segments(lane->store, claim);
    if (lane->segment == NULL || atomic_load(&lane->segment->failing)) {
        return true; /* nobody can go on in it, whoever it was for */
    }
    if (claim < lane->kept_for) {
        return false;
    }
    return atomic_load(&lane->segment->live_bytes) == 0 ||
           gb_segments_free_count(segments) > reserve;
}

/* The last free segments stay for what they were taken for, until there are as many again: what is
 * being emptied fits into the very last, and deletes into those before it; filled up by others,
 * they would free nothing ever. */
static bool may_fill(struct gb_lane *lane, enum gb_claim claim)
{
    while (claim < lane->kept_for &&
           gb_segments_free_count(&lane->store->segments) >=
               gb_lane_reserve_segments(lane->store, lane->kept_for - 1)) {
        lane->kept_for--;
    }
    return claim >= lane->kept_for;
}

uint64_t gb_lane_kept_end(const struct gb_lane *lane, enum gb_claim claim)
{
    const struct goblin *store = lane->store;
    bool keeps = claim == GB_CLAIM_PLAIN && store->options.mode == GOBLIN_MODE_STORE &&
                 gb_lane_reserve_segments(store, claim) <= store->lane_count;
    return keeps ? store->segments.segment_bytes / KEPT_END : 0;
}

bool gb_lane_has_room(struct gb_lane *lane, uint64_t need, enum gb_claim claim)
{
    return lane->segment != NULL && !atomic_load(&lane->segment->failing) &&
           may_fill(lane, claim) &&
           lane->position + need + gb_lane_summary_room(lane) + gb_lane_kept_end(lane, claim) <=
               lane->store->segments.segment_bytes &&
           lane->footer.piece_count + 2 < GB_PIECES_MAX;
}

int gb_lane_ready(struct gb_lane *lane, uint64_t need, enum gb_claim claim)
{
    struct goblin *store = lane->store;
    for (;;) {
        if (gb_lane_has_room(lane, need, claim)) {
            return 0;
        }
        int rc = -ENOSPC;
        if (gb_lane_may_turn(lane, claim)) {
            rc = gb_lane_seal(lane);
            rc = rc < 0 ? rc : gb_lane_open_segment(lane, claim, false);
        }
        /* Only the next probe can help, and "no space" would not name the cause. */
        bool stopped = rc == -ENOSPC && !gb_device_can_write(store);
        int error = stopped ? gb_device_write_error(store, 0) : 0;
        if (error < 0 && !gb_error_is_resource(error)) {
            return error;
        }
        if (rc == -ENOSPC && claim == GB_CLAIM_PLAIN) {
            rc = gb_lane_wait(lane, claim);
            /* Without freeing a segment, the cleaner may have turned the lane to one with room. */
            rc = rc == -ENOSPC && gb_lane_has_room(lane, need, claim) ? 0 : rc;
        }
        if (rc < 0) {
            return rc;
        }
    }
}

/* ---- several records ------------------------------------------------------------------------- */

void gb_load_add(struct gb_load *load, const struct gb_record *record)
{
    load->record_bytes += gb_lane_padded_span(record->key_len, gb_record_inline_len(record));
    load->entry_bytes += record->key_len + GB_LANE_ENTRY_BYTES;
}

static uint64_t pieces_of(const struct gb_lane *lane, const struct gb_load *load)
{
    return (load->entry_bytes + lane->summary_len) / lane->piece_bytes + 1;
}

/* Both ends of a piece and of a write block may be padded, and of a segment's last one. */
static uint64_t need_of(const struct gb_lane *lane, const struct gb_load *load)
{
    uint64_t pieces = pieces_of(lane, load);
    uint64_t bytes = load->record_bytes + load->entry_bytes +
                     gb_units(load->entry_bytes) * GB_SUM_SIZE + pieces * 2 * GB_BLOCK;
    uint64_t blocks = bytes / lane->store->options.write_block_bytes + 2;
    return bytes + (blocks + 4) * GB_BLOCK + GB_SEGMENT_TRAILER;
}

bool gb_lane_takes(struct gb_lane *lane, const struct gb_load *load, enum gb_claim claim)
{
    return gb_lane_has_room(lane, need_of(lane, load), claim) &&
           lane->footer.piece_count + 2 + pieces_of(lane, load) < GB_PIECES_MAX;
}

int gb_lane_make_room(struct gb_lane *lane, const struct gb_load *load, enum gb_claim claim)
{
    (void)gb_lane_rescue(lane);
    int rc = 0;
    if (lane->footer.piece_count + 2 + pieces_of(lane, load) >= GB_PIECES_MAX) {
        rc = gb_lane_seal(lane);
    }
    return rc < 0 ? rc : gb_lane_ready(lane, need_of(lane, load), claim);
}
