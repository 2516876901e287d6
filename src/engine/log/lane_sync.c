/*
 * Makes a lane's records durable: collects finished writes, waits for writes, and shares syncs
 * among concurrent callers (group commit). Also reads back bytes that the device does not have yet.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/core/store.h"
#include "engine/log/batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"

#define RESCUES_MAX 8u /* consecutive rescues before a wait for a write fails */

void gb_lane_update_written(struct gb_lane *lane, struct gb_segment *segment)
{
    uint64_t written = segment == lane->segment ? lane->position : segment->used_bytes;
    for (unsigned i = 0; i < lane->block_count; i++) {
        const struct gb_write_block *block = &lane->blocks[i];
        if (block->state != GB_WRITE_FREE && block->segment == segment) {
            written = gb_min(written, block->offset);
        }
    }
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        if (rescue->segment == segment) {
            written = gb_min(written, rescue->offset);
        }
    }
    /* Release: pairs with the acquire load of a reader that then reads from the device. */
    atomic_store_explicit(&segment->written, written, memory_order_release);
}

/* The list of dirty segments overflows if the lane fills segments faster than the sealer syncs
 * them. The next sync then finds the others by their flag, in the table of segments. */
void gb_lane_mark_dirty(struct gb_lane *lane, struct gb_segment *segment)
{
    if (atomic_exchange(&segment->dirty, true)) {
        return;
    }
    if (lane->dirty_count < GB_LANE_DIRTY_MAX) {
        lane->dirty[lane->dirty_count++] = segment;
    } else {
        lane->dirty_overflow = true;
    }
}

void gb_lane_mark_clean(struct gb_lane *lane, struct gb_segment *segment)
{
    GB_ASSERT_LOCKED(&lane->lock);
    unsigned kept = 0;
    for (unsigned i = 0; i < lane->dirty_count; i++) {
        if (lane->dirty[i] != segment) {
            lane->dirty[kept++] = lane->dirty[i];
        }
    }
    lane->dirty_count = kept;
    atomic_store(&segment->dirty, false);
}

int gb_lane_reap(struct gb_lane *lane, int timeout_ms)
{
    struct gb_event events[GB_LANE_WRITES_MAX];
    const struct gb_io_ops *ops = lane->queue->io->ops;
    gb_lane_stall_begin(lane);
    int count = ops->queue_reap(lane->queue, events, GB_LANE_WRITES_MAX, timeout_ms);
    gb_lane_stall_end(lane);
    for (int i = 0; i < count; i++) {
        struct gb_write_block *block = events[i].tag;
        GB_DEV_ASSERT(block->state == GB_WRITE_IN_FLIGHT);
        struct gb_segment *segment = block->segment;
        if (events[i].result < 0) {
            gb_counters_add(&lane->counters, GB_COUNT_write_errors, 1);
            gb_device_write_failed(lane->store, segment, block->offset, events[i].result);
        }
        /* A failed second header needs no rescue. A block of records does if its write failed, or
         * if its segment has no header by which recovery could find it. */
        if (block == lane->header) {
            /* The first header has the same contents. */
            segment->writing.failed_headers =
                events[i].result < 0 ? GB_FAILED_SECOND_HEADER : GB_FAILED_NO_HEADER;
        } else if (events[i].result < 0 ||
                   segment->writing.failed_headers == GB_FAILED_BOTH_HEADERS) {
            gb_lane_detach(lane, block);
        } else {
            segment->writing.block_written = true;
            gb_shadows_skip(lane, block);
        }
        block->state = GB_WRITE_FREE;
        gb_lane_mark_dirty(lane, segment);
        gb_lane_update_written(lane, segment);
    }
    return count;
}

/* Retries the rescue of failed blocks, with a back-off. Every write also tries a rescue, but a
 * timer must not do so in a tight loop. */
static void rescue_in_background(struct gb_lane *lane)
{
    if (lane->rescues == NULL) {
        lane->rescue_backoff = (struct gb_backoff){};
        return;
    }
    int64_t now_ms = gb_device_now_ms(lane->store);
    if (gb_backoff_is_due(&lane->rescue_backoff, now_ms) && gb_device_can_write(lane->store) &&
        gb_lane_rescue(lane) < 0) {
        gb_backoff_extend(&lane->rescue_backoff, now_ms);
    }
}

static bool is_all_written(const struct gb_lane *lane)
{
    for (unsigned i = 0; i < lane->block_count; i++) {
        if (lane->blocks[i].state != GB_WRITE_FREE) {
            return false;
        }
    }
    return !gb_lane_rescue_pending(lane, UINT64_MAX) && lane->lost_serial == 0;
}

int gb_lane_flush(struct gb_lane *lane, int64_t min_age_ns)
{
    int rc = 0;
    gb_lane_lock(lane);
    struct gb_write_block *block = lane->current;
    if (gb_write_through_has_unprotected(lane)) {
        min_age_ns = 0;
    }
    if (block != NULL && block->fill > 0 && gb_now_ns() - block->since_ns >= min_age_ns) {
        rc = gb_lane_submit(lane, block);
    }
    (void)gb_lane_reap(lane, 0);
    if (lane->segment != NULL && atomic_load(&lane->segment->health.failing)) {
        (void)gb_lane_seal(lane); /* so that the cleaner can empty it */
    }
    rescue_in_background(lane);
    if (gb_write_through_is_on(lane) && is_all_written(lane)) {
        gb_write_through_end(lane);
    }
    gb_pending_update_overflow(lane);
    gb_lane_unlock(lane);
    return rc;
}

bool gb_lane_is_writing(struct gb_lane *lane)
{
    gb_lane_lock(lane);
    (void)gb_lane_reap(lane, 0);
    bool writing = lane->queue->io->ops->queue_in_flight(lane->queue) > 0;
    gb_lane_unlock(lane);
    return writing;
}

uint64_t gb_lane_serial(struct gb_lane *lane)
{
    gb_lane_lock(lane);
    uint64_t serial = lane->next_serial - 1;
    gb_lane_unlock(lane);
    return serial;
}

static bool is_in_flight(const struct gb_write_block *block, uint64_t serial)
{
    return block->state == GB_WRITE_IN_FLIGHT && block->serial <= serial;
}

static bool in_flight_up_to(const struct gb_lane *lane, uint64_t serial)
{
    if (lane->header != NULL && is_in_flight(lane->header, serial)) {
        return true;
    }
    for (unsigned i = 0; i < lane->block_count; i++) {
        if (is_in_flight(&lane->blocks[i], serial)) {
            return true;
        }
    }
    return false;
}

/* Returns the last block that may now hold the records first appended to block `serial`. It is a
 * later block if records have since been moved because of a failed write. */
static uint64_t serial_after_moves(const struct gb_lane *lane, uint64_t serial)
{
    uint64_t moved_to = atomic_load(&lane->moved_to);
    return serial < moved_to ? moved_to : serial;
}

int gb_lane_rescue_error(const struct gb_lane *lane)
{
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        if (!rescue->done) {
            return gb_segment_error(rescue->segment);
        }
    }
    return -EIO;
}

/* Waits until the records of all blocks up to `serial` are written. If a block fails, rescues its
 * records and then waits for their copies. Returns 0 or an error. */
static int written_locked(struct gb_lane *lane, uint64_t serial)
{
    GB_ASSERT_LOCKED(&lane->lock);
    for (unsigned tries = 0; tries < RESCUES_MAX; tries++) {
        int rc = 0;
        uint64_t until = serial_after_moves(lane, serial);
        if (lane->current != NULL && lane->current->serial <= until) {
            rc = gb_lane_submit(lane, lane->current);
        }
        while (rc >= 0 && in_flight_up_to(lane, until)) {
            rc = gb_lane_reap(lane, -1);
        }
        if (rc >= 0 && !gb_lane_rescue_pending(lane, until)) {
            /* Once a block is lost, no caller that waits for it or a later block can be told that
             * all earlier data is written. */
            return lane->lost_serial != 0 && lane->lost_serial <= until ? -EIO : 0;
        }
        if (rc < 0 || gb_lane_rescue(lane) < 0) {
            return rc < 0 ? rc : gb_lane_rescue_error(lane); /* also if the rescue lacked space */
        }
    }
    return gb_lane_rescue_error(lane);
}

int gb_lane_written(struct gb_lane *lane, uint64_t serial)
{
    gb_lane_lock(lane);
    bool is_write_through = gb_write_through_is_on(lane);
    int rc = written_locked(lane, is_write_through ? lane->next_serial - 1 : serial);
    if (rc == 0 && is_write_through) {
        gb_write_through_end(lane);
    }
    gb_lane_unlock(lane);
    return rc;
}

static bool clear_if_dirty(void *arg, struct gb_segment *segment)
{
    const unsigned *lane = arg;
    return segment->lane == *lane && gb_segment_is_log(segment) &&
           atomic_exchange(&segment->dirty, false);
}

/* Finds the next dirty segment that did not fit into the lane's list, from slot *at on. Clears its
 * flag and advances *at. Returns NULL if there is none. */
static struct gb_segment *next_unlisted_dirty(const struct gb_lane *lane, uint32_t *at)
{
    struct gb_segments *segments = &lane->store->segments;
    unsigned number = lane->number;
    struct gb_segment *found = gb_segments_visit(segments, *at, clear_if_dirty, &number);
    *at = found != NULL ? found->slot + 1 : segments->count;
    return found;
}

static bool is_emptied(struct gb_segments *segments, const struct gb_segment *segment)
{
    enum gb_segment_status status = gb_segments_status(segments, segment);
    return gb_segment_status_awaits_wipe(status) || !gb_segment_status_is_log(status);
}

/* Syncs a segment, with the lane unlocked. After an error the segment is marked dirty again, unless
 * the cleaner has emptied it during the sync. */
static int sync_segment(struct gb_lane *lane, struct gb_segment *segment)
{
    int rc = gb_segment_sync(&lane->store->segments, segment);
    if (rc < 0) {
        gb_lane_lock(lane);
        if (!is_emptied(&lane->store->segments, segment)) {
            gb_lane_mark_dirty(lane, segment);
        }
        gb_lane_unlock(lane);
    }
    return rc;
}

/* Waits for the writes up to `serial`, and syncs every segment written to since its last sync. Sets
 * *durable_serial to the serial up to which all blocks are durable if the result is 0. */
static int sync_dirty(struct gb_lane *lane, uint64_t serial, uint64_t *durable_serial)
{
    gb_lane_lock(lane);
    int rc = written_locked(lane, serial);
    /* Take over the list of dirty segments, to sync them without the lock. */
    struct gb_segment *dirty[GB_LANE_DIRTY_MAX];
    unsigned count = lane->dirty_count;
    bool overflowed = lane->dirty_overflow;
    memcpy(dirty, lane->dirty, sizeof(dirty));
    for (unsigned i = 0; i < count; i++) {
        atomic_store(&dirty[i]->dirty, false);
    }
    lane->dirty_count = 0;
    lane->dirty_overflow = false;
    /* The syncs cover all blocks before the first one that is unwritten or awaits rescue. */
    *durable_serial = lane->next_serial - 1;
    if (lane->header != NULL && lane->header->state != GB_WRITE_FREE) {
        *durable_serial = gb_min(*durable_serial, lane->header->serial - 1);
    }
    for (unsigned i = 0; i < lane->block_count; i++) {
        if (lane->blocks[i].state != GB_WRITE_FREE) {
            *durable_serial = gb_min(*durable_serial, lane->blocks[i].serial - 1);
        }
    }
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        if (!rescue->done) {
            *durable_serial = gb_min(*durable_serial, rescue->serial - 1);
        }
    }
    gb_lane_unlock(lane);
    for (unsigned i = 0; i < count; i++) {
        int synced = sync_segment(lane, dirty[i]);
        rc = rc < 0 ? rc : synced;
    }
    uint32_t at = 0;
    while (overflowed) {
        struct gb_segment *segment = next_unlisted_dirty(lane, &at);
        if (segment == NULL) {
            break;
        }
        int synced = sync_segment(lane, segment);
        rc = rc < 0 ? rc : synced;
    }
    return rc;
}

/* Group commit: one caller at a time syncs on behalf of all. The others wait for it, and sync
 * themselves only if its sync did not cover their serial. */
int gb_lane_synced(struct gb_lane *lane, uint64_t serial)
{
    int rc = 0;
    (void)pthread_mutex_lock(&lane->sync_lock);
    while (rc >= 0 && lane->synced_serial < serial_after_moves(lane, serial)) {
        if (lane->syncing) {
            (void)pthread_cond_wait(&lane->sync_done, &lane->sync_lock);
            continue;
        }
        lane->syncing = true;
        (void)pthread_mutex_unlock(&lane->sync_lock);
        uint64_t durable_serial = 0;
        rc = sync_dirty(lane, serial, &durable_serial);
        (void)pthread_mutex_lock(&lane->sync_lock);
        GB_DEV_ASSERT(lane->syncing);
        lane->syncing = false;
        if (rc >= 0) {
            lane->synced_serial = gb_max(lane->synced_serial, durable_serial);
        }
        (void)pthread_cond_broadcast(&lane->sync_done);
    }
    (void)pthread_mutex_unlock(&lane->sync_lock);
    return rc < 0 ? rc : 0;
}

int gb_lane_roll(struct gb_lane *lane)
{
    int rc = 0;
    gb_lane_lock(lane);
    if (lane->segment != NULL && lane->position > GB_SEGMENT_HEADER) {
        /* Only a footer lets recovery tell known damage from a torn write. */
        if (gb_segments_free_soon_count(&lane->store->segments) == 0 &&
            !atomic_load(&lane->segment->health.damaged)) {
            lane->omits_footer = true;
        }
        rc = gb_lane_seal(lane);
    }
    gb_lane_unlock(lane);
    return rc;
}

/* ---- footers ------------------------------------------------------------------------------- */

bool gb_lane_has_unwritten(const struct gb_lane *lane, const struct gb_segment *segment)
{
    GB_ASSERT_LOCKED(&lane->lock);
    bool unwritten = lane->header != NULL && lane->header->state != GB_WRITE_FREE &&
                     lane->header->segment == segment;
    for (unsigned i = 0; i < lane->block_count; i++) {
        if (lane->blocks[i].state != GB_WRITE_FREE && lane->blocks[i].segment == segment) {
            unwritten = true;
        }
    }
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        if (!rescue->done && rescue->segment == segment) {
            unwritten = true;
        }
    }
    return unwritten;
}

struct gb_sealing *gb_lane_pop_sealing(struct gb_lane *lane)
{
    struct gb_sealing *found = NULL;
    gb_lane_lock(lane);
    (void)gb_lane_reap(lane, 0);
    gb_lane_free_rescued(lane);
    for (struct gb_sealing **at = &lane->sealing; *at != NULL; at = &(*at)->next) {
        struct gb_segment *segment = (*at)->segment;
        /* A failing segment gets no footer, and its records must not wait for a slow stream. */
        if (!gb_lane_has_unwritten(lane, segment) &&
            (atomic_load(&segment->pending) == 0 || atomic_load(&segment->health.failing))) {
            found = *at;
            *at = found->next;
            break;
        }
    }
    gb_lane_unlock(lane);
    return found;
}

/* ---- reading unwritten bytes ---------------------------------------------------------------- */

bool gb_lane_copy_blocks(const struct gb_lane *lane, const struct gb_segment *segment,
                         uint64_t offset, unsigned char *to, uint32_t len)
{
    while (len > 0) {
        uint32_t n = 0;
        for (unsigned i = 0; i < lane->block_count && n == 0; i++) {
            const struct gb_write_block *block = &lane->blocks[i];
            if (block->state == GB_WRITE_FREE || block->segment != segment ||
                offset < block->offset) {
                continue;
            }
            uint64_t skip = offset - block->offset;
            /* A submitted block also holds its padding. */
            uint64_t available = block->state == GB_WRITE_IN_FLIGHT
                                     ? gb_align_up(block->fill, GB_BLOCK)
                                     : block->fill;
            if (skip < available) {
                n = (uint32_t)gb_min(len, available - skip);
                memcpy(to, block->data + skip, n);
            }
        }
        for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL && n == 0;
             rescue = rescue->next) {
            uint64_t available = rescue->offset + gb_align_up(rescue->fill, GB_BLOCK);
            if (rescue->segment == segment && offset >= rescue->offset && offset < available) {
                n = (uint32_t)gb_min(len, available - offset);
                memcpy(to, rescue->data + (offset - rescue->offset), n);
            }
        }
        if (n == 0) {
            return false;
        }
        offset += n;
        to += n;
        len -= n;
    }
    return true;
}

int gb_lane_fetch(struct gb_lane *lane, struct gb_segment *segment, uint64_t offset, void *to,
                  uint32_t len, uint64_t end)
{
    if (segment->overlay != NULL) {
        return gb_lane_peek(lane, segment, offset, to, len,
                            end); /* no write will bring those bytes */
    }
    int rc = GB_PEEKED_NOTHING;
    gb_lane_lock(lane);
    (void)gb_lane_reap(lane, 0);
    if (atomic_load(&segment->written) < end) {
        if (gb_lane_copy_blocks(lane, segment, offset, to, len)) {
            rc = GB_PEEKED_BLOCKS;
        } else {
            /* Part of the range is already on the device, so wait until the rest is written too. If
             * that write fails, assemble the range from the device and the failed blocks, unless a
             * block was lost. */
            int write_rc = written_locked(lane, lane->next_serial - 1);
            if (atomic_load(&segment->written) < end) {
                rc = write_rc == 0 || lane->lost_serial == 0
                         ? gb_lane_assemble(lane, segment, offset, to, len)
                         : write_rc;
            }
        }
    }
    gb_lane_unlock(lane);
    return rc;
}

/* ---- entry points for durability ------------------------------------------------------------ */

static int protect_from_kill(struct goblin *store, struct gb_lane *lane, uint64_t serial)
{
    int rc = gb_write_through_is_on(lane) ? gb_lane_written(lane, serial) : 0;
    if (rc < 0 || !store->options.defer_listing) {
        return rc;
    }
    /* The change rests on earlier ones, which may be deferred. If one of those is a member of a
     * batch, it counts only with the members in the other lanes. */
    rc = gb_write_through_protect_deferred(lane, false);
    const bool has_batches = !gb_batches_are_settled(&store->batches);
    for (unsigned i = 0; has_batches && rc >= 0 && i < store->lane_count; i++) {
        rc = gb_write_through_protect_deferred(&store->lanes[i], false);
    }
    return rc;
}

int gb_make_durable(struct goblin *store, struct gb_lane *lane, uint64_t serial,
                    enum goblin_durability durability)
{
    switch (gb_put_durability(store, durability)) {
    case GOBLIN_DURABILITY_SYNCED:
        return gb_lane_synced(lane, serial);
    case GOBLIN_DURABILITY_WRITTEN:
        return gb_lane_written(lane, serial);
    case GOBLIN_DURABILITY_NONE:
    case GOBLIN_DURABILITY_DEFAULT:
    default:
        return protect_from_kill(store, lane, serial);
    }
}

int goblin_flush(struct goblin *store)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    /* Start the writes of all lanes before waiting for any. */
    uint64_t serials[GB_LANES_MAX];
    const unsigned count = store->lane_count;
    for (unsigned i = 0; i < count; i++) {
        serials[i] = gb_lane_serial(&store->lanes[i]);
        (void)gb_lane_flush(&store->lanes[i], 0);
    }
    int rc = gb_group_clears_make_durable(store);
    for (unsigned i = 0; i < count; i++) {
        int written = gb_lane_written(&store->lanes[i], serials[i]);
        rc = rc < 0 ? rc : written;
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

int goblin_sync(struct goblin *store)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    /* Sync streamed bytes before the records that refer to them. */
    int rc = gb_segments_sync_streams(&store->segments);
    const int cleared = gb_group_clears_make_durable(store);
    rc = rc < 0 ? rc : cleared;
    for (unsigned i = 0; i < store->lane_count; i++) {
        int synced = gb_lane_synced(&store->lanes[i], gb_lane_serial(&store->lanes[i]));
        rc = rc < 0 ? rc : synced;
    }
    return rc < 0 ? rc : GOBLIN_OK;
}
