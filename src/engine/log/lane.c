/*
 * Appends records to a lane: fills and submits write blocks, opens and closes segments, and builds
 * their summaries. lane.h describes the method, and lane_internal.h lists the other files.
 */
#include "engine/log/lane.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/io/iomem.h"
#include "engine/log/drive_cache.h"
#include "engine/log/footers.h"
#include "engine/log/headers.h"
#include "engine/log/lane_internal.h"
#include "engine/log/lane_reserve.h"
#include "engine/log/pending.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"
#include "engine/util/error_kinds.h"
#include "engine/util/prefetch.h"

#define LANE_UNITS_MAX 512u /* most units in a record: those of the largest write block */

uint32_t gb_lane_inline_max(const struct goblin *store)
{
    return gb_config_inline_max(&store->options);
}

int gb_lane_init(struct gb_lane *lane, struct goblin *store, unsigned number)
{
    *lane = (struct gb_lane){.store = store, .number = number, .next_serial = 1};
    gb_cursor_init(&lane->cursor, GB_BLOCK_HOT);
    (void)pthread_mutex_init(&lane->lock, NULL);
    (void)pthread_mutex_init(&lane->stall.lock, NULL);
    (void)pthread_mutex_init(&lane->deferred.lock, NULL);
    (void)pthread_mutex_init(&lane->shadows.lock, NULL);
    (void)pthread_mutex_init(&lane->sync_lock, NULL);
    (void)pthread_cond_init(&lane->sync_done, NULL);
    lane->block_count = store->budget.plan.lane_blocks;
    lane->cut_bytes = gb_shadows_cut_bytes(lane);
    lane->piece_bytes = store->budget.plan.summary_piece_bytes;
    size_t summary_bytes = (size_t)lane->piece_bytes + GB_ENTRY_MAX;
    lane->summary = malloc(summary_bytes);
    lane->spare_rescue = malloc(sizeof(*lane->spare_rescue));
    if (lane->summary == NULL || lane->spare_rescue == NULL) {
        return -ENOMEM;
    }
    gb_budget_charge(store, GB_ACCOUNT_OTHER, summary_bytes);
    return store->io->ops->queue_create(store->io, GB_LANE_WRITES_MAX, &lane->queue);
}

void gb_lane_fini(struct gb_lane *lane)
{
    if (lane->store == NULL) {
        return;
    }
    if (lane->queue != NULL) {
        lane->queue->io->ops->queue_destroy(lane->queue);
    }
    for (unsigned i = 0; i < lane->block_count; i++) {
        gb_slabs_give(lane->store, lane->blocks[i].data);
    }
    if (lane->header != NULL) {
        gb_iomem_unmap(lane->header->data, GB_BLOCK);
        free(lane->header);
    }
    gb_lane_rescue_fini(lane);
    while (lane->sealing != NULL) {
        struct gb_sealing *next = lane->sealing->next;
        free(lane->sealing);
        lane->sealing = next;
    }
    free(lane->summary);
    free(lane->deferred.entries);
    (void)pthread_mutex_destroy(&lane->lock);
    (void)pthread_mutex_destroy(&lane->stall.lock);
    (void)pthread_mutex_destroy(&lane->deferred.lock);
    (void)pthread_mutex_destroy(&lane->shadows.lock);
    (void)pthread_mutex_destroy(&lane->sync_lock);
    (void)pthread_cond_destroy(&lane->sync_done);
    lane->store = NULL;
}

/* ---- write blocks -------------------------------------------------------------------------- */

/* Makes a free block the current one, at the lane's position and with the next serial. */
static void start_block(struct gb_lane *lane, struct gb_write_block *block)
{
    GB_DEV_ASSERT(block->state == GB_WRITE_FREE && lane->current == NULL);
    GB_DEV_ASSERT(gb_shadows_is_saved(lane, block));
    block->state = GB_WRITE_FILLING;
    block->segment = lane->segment;
    block->offset = lane->position;
    block->fill = 0;
    block->serial = lane->next_serial++;
    block->spills_from = 0;
    block->first_record = 0;
    block->since_ns = gb_now_ns();
    block->changes_added = lane->changes_added;
    lane->current = block;
    GB_ASSERT(block->offset % GB_BLOCK == 0);
}

static int allocate_block(struct gb_lane *lane, struct gb_write_block *block)
{
    gb_lane_stall_begin(lane);
    unsigned char *data = gb_slabs_take(lane->store);
    gb_lane_stall_end(lane);
    block->data = data;
    return block->data != NULL ? 0 : -ENOMEM;
}

void gb_lane_trim(struct gb_lane *lane, int64_t min_age_ns)
{
    gb_lane_lock(lane);
    int64_t now = gb_now_ns();
    for (unsigned i = 0; i < lane->block_count; i++) {
        struct gb_write_block *block = &lane->blocks[i];
        if (block->data != NULL && block->state == GB_WRITE_FREE &&
            now - block->since_ns >= min_age_ns && gb_shadows_is_saved(lane, block)) {
            gb_slabs_give(lane->store, block->data);
            block->data = NULL;
        }
    }
    gb_lane_unlock(lane);
}

/* Returns a free block, preferably one that can be used at once, or NULL if none is free. */
static struct gb_write_block *find_free_block(struct gb_lane *lane)
{
    struct gb_write_block *spare = NULL;
    for (unsigned i = 0; i < lane->block_count; i++) {
        struct gb_write_block *block = &lane->blocks[i];
        if (block->state == GB_WRITE_FREE &&
            (spare == NULL || spare->data == NULL ||
             (block->data != NULL && !gb_shadows_is_saved(lane, spare)))) {
            spare = block;
        }
    }
    return spare;
}

/* Finds a free block that has memory. Allocates memory if necessary, and otherwise waits for a
 * write to finish. Returns 0, -ENOMEM or the queue's error. */
static int await_free_block(struct gb_lane *lane, struct gb_write_block **out)
{
    for (;;) {
        struct gb_write_block *spare = find_free_block(lane);
        if (spare != NULL && spare->data == NULL) {
            (void)gb_lane_reap(lane, 0);
            spare = find_free_block(lane);
        }
        if (spare != NULL && (spare->data != NULL || allocate_block(lane, spare) == 0)) {
            gb_shadows_release(lane, spare);
            *out = spare;
            return 0;
        }
        if (spare != NULL && lane->queue->io->ops->queue_in_flight(lane->queue) == 0) {
            return -ENOMEM;
        }
        int rc = gb_lane_reap(lane, -1);
        if (rc < 0) {
            return rc;
        }
    }
}

/* Starts a new current block. Errors: as await_free_block. */
static int start_next_block(struct gb_lane *lane)
{
    struct gb_write_block *block = NULL;
    int rc = await_free_block(lane, &block);
    if (rc == 0) {
        start_block(lane, block);
    }
    return rc;
}

/* Submits a write. This counts as a stall only if the backend's submit blocks. */
static int submit_write(struct gb_lane *lane, const struct gb_operation *write)
{
    const struct gb_io_ops *ops = lane->queue->io->ops;
    if (ops->submit_waits) {
        gb_lane_stall_begin(lane);
    }
    int rc = ops->queue_prepare(lane->queue, write);
    if (rc == 0) {
        rc = ops->queue_submit(lane->queue);
    }
    if (ops->submit_waits) {
        gb_lane_stall_end(lane);
    }
    return rc;
}

int gb_lane_submit(struct gb_lane *lane, struct gb_write_block *block)
{
    GB_ASSERT_LOCKED(&lane->lock);
    GB_ASSERT(block->state == GB_WRITE_FILLING || block->state == GB_WRITE_HELD);
    uint32_t len = (uint32_t)gb_align_up(block->fill, GB_BLOCK);
    memset(block->data + block->fill, 0, len - block->fill);
    if (block == lane->current) {
        lane->position = block->offset + len;
        lane->current = NULL;
    }
    if (len == 0) {
        block->state = GB_WRITE_FREE;
        return 0;
    }
    const struct gb_operation write = {
        .op = GB_OP_WRITE,
        .file = block->segment->file,
        .buffer = block->data,
        .len = len,
        .offset = block->offset,
        .tag = block,
    };
    block->state = GB_WRITE_IN_FLIGHT;
    int rc = submit_write(lane, &write);
    gb_counters_add(&lane->counters, GB_COUNT_device_writes, 1);
    gb_counters_add(&lane->counters, GB_COUNT_device_write_bytes, len);
    gb_admission_charge(&lane->store->admission, len);
    gb_drive_cache_wrote(lane->store, block->segment->drive, len);
    return rc < 0 ? rc : 0;
}

/* ---- appending bytes at the lane's position ------------------------------------------------- */

/* Appends bytes to the current block, and continues in the next when it is full. The full block is
 * held back, not submitted, until the open header in it has been written. */
static int append_across_blocks(struct gb_lane *lane, const void *data, uint64_t len)
{
    const unsigned char *from = data;
    uint32_t block_bytes = lane->store->options.write_block_bytes;
    while (len > 0) {
        struct gb_write_block *block = lane->current;
        if (block == NULL || block->fill == block_bytes) {
            if (block != NULL) {
                block->state = GB_WRITE_HELD;
                lane->current = NULL;
            }
            int rc = start_next_block(lane);
            if (rc < 0) {
                return rc;
            }
            block = lane->current;
        }
        uint32_t n = (uint32_t)gb_min(len, block_bytes - block->fill);
        memcpy(block->data + block->fill, from, n);
        from += n;
        block->fill += n;
        lane->position += n;
        len -= n;
    }
    return 0;
}

/* Appends bytes. This is the fast path for the usual case that they fit into the current block. */
static inline int append_bytes(struct gb_lane *lane, const void *data, uint64_t len)
{
    struct gb_write_block *block = lane->current;
    if (block == NULL || len > lane->store->options.write_block_bytes - block->fill) {
        return append_across_blocks(lane, data, len);
    }
    if (len > 0) {
        memcpy(block->data + block->fill, data, len);
        block->fill += (uint32_t)len;
        lane->position += len;
    }
    return 0;
}

/* Appends zeros up to `offset`, which is at most GB_BLOCK bytes ahead. */
static int pad_to(struct gb_lane *lane, uint64_t offset)
{
    static const unsigned char zeroes[GB_BLOCK];
    GB_ASSERT(offset >= lane->position && offset - lane->position <= sizeof(zeroes));
    return append_bytes(lane, zeroes, offset - lane->position);
}

/* Locates the bytes [begin, end) of the payload in its two parts. piece[i] and size[i] receive the
 * bytes that part i contributes, which may be none. */
static void locate_payload_range(const struct gb_append *append, uint64_t begin, uint64_t end,
                                 const unsigned char *piece[2], size_t size[2])
{
    uint64_t from = 0; /* where the part starts in the payload */
    for (unsigned i = 0; i < 2; i++) {
        uint64_t first = gb_max(from, begin);
        uint64_t until = gb_min(from + append->part_len[i], end);
        size[i] = until > first ? (size_t)(until - first) : 0;
        piece[i] = size[i] > 0 ? (const unsigned char *)append->parts[i] + (first - from) : NULL;
        from += append->part_len[i];
    }
}

/* Appends the unit that starts `at` bytes into the payload, and stores its checksum. Hashing unit
 * by unit keeps the bytes in the CPU cache for the copy. It hashes the caller's buffers, because
 * hashing the write block would have to wait for the stores of the copy. */
static int append_unit(struct gb_lane *lane, const struct gb_append *append, uint64_t at,
                       unsigned char *checksum)
{
    const struct gb_layout *layout = &append->layout;
    const unsigned char *piece[2];
    size_t size[2];
    locate_payload_range(append, at, gb_min(at + GB_UNIT, layout->payload_len), piece, size);
    gb_store_le64(checksum, gb_unit_sum2(piece[0], size[0], piece[1], size[1], lane->segment->salt,
                                         layout->payload_offset + at));
    int rc = append_bytes(lane, piece[0], size[0]);
    if (rc < 0) {
        return rc;
    }
    return append_bytes(lane, piece[1], size[1]);
}

/* Appends the payload and its checksum table, each with the padding that precedes it. */
static int append_payload(struct gb_lane *lane, const struct gb_append *append)
{
    unsigned char table[LANE_UNITS_MAX * GB_SUM_SIZE];
    const struct gb_layout *layout = &append->layout;
    uint64_t units = gb_units(layout->payload_len);
    GB_ASSERT(units <= LANE_UNITS_MAX &&
              layout->payload_len == append->part_len[0] + append->part_len[1]);
    int rc = pad_to(lane, layout->payload_offset);
    for (uint64_t i = 0; rc == 0 && i < units; i++) {
        rc = append_unit(lane, append, i * GB_UNIT, table + i * GB_SUM_SIZE);
    }
    if (rc == 0) {
        rc = pad_to(lane, layout->table_offset);
    }
    if (append->damaged != NULL && gb_damaged_units_mark(append->damaged, 0, units, table)) {
        atomic_store(&lane->segment->marked_end, layout->end); /* before an item points here */
    }
    if (rc < 0) {
        return rc;
    }
    return append_bytes(lane, table, units * GB_SUM_SIZE);
}

/* Ensures that the current block has `head_len` bytes left before its cut, for a header and key.
 * They must be in one block, because they are encoded in place. */
static int ensure_header_space(struct gb_lane *lane, uint32_t head_len)
{
    int rc = 0;
    if (lane->current != NULL && lane->current->fill + head_len > lane->cut_bytes) {
        rc = gb_lane_submit(lane, lane->current);
    }
    if (rc == 0 && lane->current == NULL) {
        rc = start_next_block(lane);
    }
    return rc;
}

/* Appends a record with an open header: skips the space for header and key, and copies the payload
 * and checksums. On success the record ends at append->layout.end. */
static int append_record(struct gb_lane *lane, struct gb_append *append)
{
    uint32_t head_len = GB_RECORD_HEADER + append->record.key_len;
    int rc = ensure_header_space(lane, head_len);
    if (rc < 0) {
        return rc;
    }
    append->first_block = lane->current;
    append->first_fill = lane->current->fill;
    append->first_position = lane->position;
    append->offset = lane->position;
    append->header = lane->current->data + lane->current->fill;
    if (lane->current->first_record == 0) {
        lane->current->first_record = append->offset;
    }
    gb_record_layout(&append->record, append->offset, &append->layout);
    lane->current->fill += head_len;
    lane->position += head_len;
    if (append->layout.payload_len > 0) {
        rc = append_payload(lane, append);
    }
    if (rc == 0) {
        rc = pad_to(lane, append->layout.end);
    }
    /* If the record continues in another block, a rescue of that block must find its start. */
    if (rc == 0 && lane->current != append->first_block) {
        lane->current->spills_from = append->offset;
    }
    return rc;
}

void gb_lane_cancel(struct gb_lane *lane, struct gb_append *append)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (lane->current != NULL && lane->current != append->first_block) {
        lane->current->state = GB_WRITE_FREE;
    }
    append->first_block->state = GB_WRITE_FILLING;
    append->first_block->fill = append->first_fill;
    if (append->first_block->first_record == append->offset) {
        append->first_block->first_record = 0;
    }
    lane->current = append->first_block;
    lane->position = append->first_position;
}

/* ---- segments ------------------------------------------------------------------------------ */

/* The record fits in the first block of the new segment, so this does not wait. */
static int append_owed_clear(struct gb_lane *lane, bool nowait)
{
    struct gb_append append = {
        .record = {.type = GB_RECORD_CLEAR, .flags = lane->store->cleared.torn.flags},
        .priority = GB_PRIORITY_MOVE,
        .nowait = nowait};
    int rc = append_record(lane, &append);
    if (rc == 0) {
        (void)gb_lane_commit(lane, &append, lane->owed_clear);
        lane->owed_clear = 0;
    }
    return rc;
}

int gb_lane_open_segment(struct gb_lane *lane, enum gb_priority priority, bool nowait)
{
    GB_ASSERT_LOCKED(&lane->lock);
    GB_DEV_ASSERT(lane->segment == NULL);
    struct goblin *store = lane->store;
    /* Get the block for the first header now, so that no segment is left open without one. */
    struct gb_write_block *first = NULL;
    int rc = await_free_block(lane, &first);
    if (rc < 0) {
        return rc;
    }
    const struct gb_segment_request taking = {
        .lane = lane->number,
        .generation = gb_store_next_sequence(store),
        .reserve = gb_lane_reserved_segments(store, priority),
        .nowait = nowait,
    };
    rc = -EIO;
    gb_lane_stall_begin(lane);
    for (unsigned tries = 0; rc < 0 && !gb_error_is_resource(rc) && tries < GB_DRIVE_FAILURES_MAX;
         tries++) {
        rc = gb_segments_take(&store->segments, &taking, &lane->segment);
    }
    gb_lane_stall_end(lane);
    if (rc < 0) {
        lane->segment = NULL;
        lane->refused_headers = 0;
        return rc;
    }
    if (nowait) {
        gb_lane_submit_second_header(lane);
    } else {
        rc = gb_lane_write_second_header(lane);
    }
    lane->refused_headers = rc < 0 ? lane->refused_headers + 1 : 0;
    if (rc < 0) {
        return rc;
    }
    lane->reserved_for = priority;
    gb_store_wake(store, GB_CLEANER); /* to prepare or free the next segments */
    lane->position = 0;
    lane->footer = (struct gb_segment_footer){.generation = taking.generation};
    lane->summary_len = 0;
    lane->summary_count = 0;
    lane->omits_footer = false;
    /* The first header is written with the first records. */
    unsigned char block[GB_BLOCK];
    gb_headers_encode(&store->segments, lane->segment, block);
    gb_lane_reserve_update(lane);
    start_block(lane, first);
    rc = append_bytes(lane, block, sizeof(block));
    return rc == 0 && lane->owed_clear != 0 ? append_owed_clear(lane, nowait) : rc;
}

/* Encodes the open header and key, and updates the footer. Submits the record's first block if it
 * was held back for this header. */
static void stamp_header(struct gb_lane *lane, struct gb_append *append, uint64_t sequence)
{
    append->record.sequence = sequence;
    gb_record_encode(&append->record, append->key, lane->segment->salt, append->offset,
                     append->header);
    struct gb_segment_footer *footer = &lane->footer;
    footer->used_bytes = append->layout.end;
    footer->max_sequence = gb_max(footer->max_sequence, sequence);
    if (footer->min_sequence == 0 || sequence < footer->min_sequence) {
        footer->min_sequence = sequence;
    }
    if (append->first_block != lane->current) {
        /* An error is reported to the callers that wait for the block's serial. */
        (void)gb_lane_submit(lane, append->first_block);
    }
}

/* Appends the gathered summary entries as a SUMMARY record, and lists it in the footer. After an
 * error the entries are dropped, and the segment must get no footer. */
static int append_summary(struct gb_lane *lane)
{
    if (lane->summary_len == 0) {
        return 0;
    }
    struct gb_append piece = {
        .record = {.type = GB_RECORD_SUMMARY, .size = lane->summary_len},
        .parts = {lane->summary},
        .part_len = {lane->summary_len},
    };
    GB_ASSERT(lane->footer.piece_count < GB_PIECES_MAX);
    int rc = append_record(lane, &piece);
    if (rc == 0) {
        stamp_header(lane, &piece, gb_store_next_sequence(lane->store));
        lane->footer.pieces[lane->footer.piece_count++] = (uint32_t)(piece.offset >> 3);
        lane->footer.record_count += lane->summary_count;
    } else if (piece.first_block != NULL) {
        gb_lane_cancel(lane, &piece);
    }
    lane->summary_len = 0;
    lane->summary_count = 0;
    return rc;
}

/* Adds a committed record to the summary, and appends a SUMMARY record once enough has gathered. */
static int add_to_summary(struct gb_lane *lane, const struct gb_append *append)
{
    struct gb_entry entry = {.record = append->record, .key = append->key, .place = append->offset};
    lane->summary_len += (uint32_t)gb_entry_encode(&entry, lane->summary + lane->summary_len);
    lane->summary_count++;
    return lane->summary_len >= lane->piece_bytes ? append_summary(lane) : 0;
}

int gb_lane_seal(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct gb_segment *segment = lane->segment;
    if (segment == NULL) {
        return 0;
    }
    struct gb_sealing *sealing = malloc(sizeof(*sealing));
    if (sealing == NULL) {
        return -ENOMEM;
    }
    bool failing = atomic_load(&segment->health.failing);
    int rc = failing ? 0 : append_summary(lane);
    if (lane->current != NULL && failing) {
        gb_lane_detach(lane, lane->current);
    } else if (lane->current != NULL) {
        int submitted = gb_lane_submit(lane, lane->current);
        rc = rc < 0 ? rc : submitted;
    }
    segment->used_bytes = lane->position;
    sealing->segment = segment;
    sealing->summary_complete = rc == 0 && !lane->omits_footer && !failing;
    sealing->footer = lane->footer;
    sealing->next = lane->sealing;
    lane->sealing = sealing;
    lane->segment = NULL;
    gb_lane_update_written(lane, segment);
    gb_lane_reserve_update(lane);
    gb_footers_add_waiting(lane->store);
    return rc;
}

/* Returns the bytes that a segment must have left for this record and for being sealed after it,
 * not counting the summary entries gathered so far. */
static uint64_t space_needed(const struct gb_append *append)
{
    uint64_t payload = gb_record_inline_len(&append->record);
    uint64_t record = gb_span(append->record.key_len, payload) + 2 * (uint64_t)GB_BLOCK;
    uint64_t summary = append->record.key_len + GB_LANE_ENTRY_BYTES;
    return record + gb_span(0, summary) + 2 * (uint64_t)GB_BLOCK + GB_SEGMENT_TRAILER;
}

/* ---- appending ----------------------------------------------------------------------------- */

/* Returns whether this append should try to rescue failed blocks. The cleaner appends in every
 * tick, so after a failed rescue it observes the back-off. */
static bool may_rescue(const struct gb_lane *lane, enum gb_priority priority)
{
    return priority != GB_PRIORITY_MOVE || atomic_load(&lane->rescue_error) == 0 ||
           gb_backoff_is_due(&lane->rescue_backoff, gb_device_now_ms(lane->store));
}

/* Ensures that the open segment has space for the append. Returns 0 or an error of
 * gb_lane_begin. */
static int prepare_append(struct gb_lane *lane, const struct gb_append *append)
{
    uint64_t need = space_needed(append);
    if (append->same_segment) {
        return gb_lane_has_space(lane, need, append->priority) ? 0 : -EAGAIN;
    }
    if (gb_lane_is_refused(lane, need, append->priority)) {
        return -ENOSPC;
    }
    if (append->nowait) {
        bool ready = !gb_lane_rescue_pending(lane, UINT64_MAX) && gb_pending_has_space(lane, 1) &&
                     !gb_write_through_is_on(lane) && !gb_shadows_is_too_large(lane, append) &&
                     (gb_lane_has_space(lane, need, append->priority) ||
                      gb_lane_switch_nowait(lane, append->priority)) &&
                     gb_lane_has_blocks(lane, append);
        return ready ? 0 : -EAGAIN;
    }
    if (may_rescue(lane, append->priority)) {
        (void)gb_lane_rescue(lane); /* if it lacks space, so will this append */
    }
    if (!gb_lane_has_space(lane, need, append->priority)) {
        /* Prefer the switch that does not block, so that other threads do not wait for the lock. */
        (void)gb_lane_switch_nowait(lane, append->priority);
    }
    return gb_lane_ensure_space(lane, need, append->priority);
}

int gb_lane_begin(struct gb_lane *lane, struct gb_append *append)
{
    GB_ASSERT_LOCKED(&lane->lock);
    int rc = prepare_append(lane, append);
    if (rc < 0) {
        return rc;
    }
    rc = append_record(lane, append);
    if (rc < 0 && append->first_block != NULL) {
        gb_lane_cancel(lane, append);
    }
    return rc;
}

/* Returns a free block that can be used without waiting for the device, or NULL. */
static struct gb_write_block *find_ready_block(struct gb_lane *lane, bool nowait)
{
    struct gb_write_block *block = find_free_block(lane);
    if (block == NULL || !gb_shadows_is_saved(lane, block)) {
        return NULL;
    }
    if (block->data == NULL && (nowait || allocate_block(lane, block) < 0)) {
        return NULL;
    }
    return block;
}

/* Decides whether the current block is submitted with `fill` bytes, although it has space left.
 * That is so if it has reached its cut, or holds a step for a drive with readers (drive_cache.h).
 * Returns the block that follows it, or NULL if it goes on filling. */
static struct gb_write_block *choose_early_successor(struct gb_lane *lane, uint32_t fill,
                                                     bool nowait)
{
    const struct gb_io_ops *ops = lane->queue->io->ops;
    struct gb_write_block *next = NULL;
    if (fill >= lane->cut_bytes && lane->cut_bytes < lane->store->options.write_block_bytes) {
        if (nowait) {
            return ops->submit_waits ? NULL : find_ready_block(lane, true);
        }
        return await_free_block(lane, &next) == 0 ? next : NULL;
    }
    const struct gb_drive *drive = gb_store_drive(lane->store, lane->segment);
    if (ops->submit_waits || !gb_drive_cache_is_due(&drive->cache, fill)) {
        return NULL;
    }
    (void)gb_lane_reap(lane, 0);
    /* If the device is behind, full blocks are the most efficient. */
    return ops->queue_in_flight(lane->queue) > 0 ? NULL : find_ready_block(lane, nowait);
}

/* Submits the current block before it is full, if that is due. To avoid padding, the block ends at
 * a GB_BLOCK boundary inside the record just committed. The rest of that record moves to the next
 * block, as if this block had been full. */
static void write_early(struct gb_lane *lane, const struct gb_append *append)
{
    struct gb_write_block *block = lane->current;
    uint32_t aligned_fill = (uint32_t)gb_align_down(block->fill, GB_BLOCK);
    uint32_t rest = block->fill - aligned_fill;
    /* The record must start in this block, with its header and key before the boundary. */
    if (block != append->first_block ||
        aligned_fill < append->first_fill + GB_RECORD_HEADER + append->record.key_len) {
        return;
    }
    struct gb_write_block *next = choose_early_successor(lane, aligned_fill, append->nowait);
    if (next == NULL) {
        return;
    }
    /* Readers may look at the blocks during the submit, so the rest moves first. */
    block->fill = aligned_fill;
    block->state = GB_WRITE_HELD;
    lane->current = NULL;
    lane->position -= rest;
    start_block(lane, next);
    memcpy(next->data, block->data + aligned_fill, rest);
    next->spills_from = rest > 0 ? append->offset : 0;
    next->fill = rest;
    lane->position += rest;
    (void)gb_lane_submit(lane, block); /* errors are reported as in stamp_header */
}

uint64_t gb_lane_commit(struct gb_lane *lane, struct gb_append *append, uint64_t sequence)
{
    GB_ASSERT_LOCKED(&lane->lock);
    GB_DEV_ASSERT(lane->position == append->layout.end);
    GB_DEV_ASSERT(append->layout.end <= lane->store->segments.segment_bytes - GB_SEGMENT_TRAILER);
    stamp_header(lane, append, sequence);
    if (gb_shadows_is_too_large(lane, append)) {
        gb_write_through_begin(lane);
    } else {
        write_early(lane, append);
    }
    gb_segment_count_appended(lane->segment, &append->record);
    if (lane->current != NULL) {
        gb_prefetch_for_write(lane->current->data + lane->current->fill,
                              gb_span(append->record.key_len, append->layout.payload_len));
    }
    uint64_t serial = lane->current != NULL ? lane->current->serial : lane->next_serial - 1;
    /* gb_lane_begin made space for the summary, so an error here comes from the device or from a
     * lack of memory. The segment then gets no footer, and recovery scans it. */
    if (add_to_summary(lane, append) < 0) {
        lane->omits_footer = true;
    }
    gb_lane_reserve_update(lane);
    return serial;
}

/* Like gb_lane_ensure_space, but also waits until the segment's second header is written. A stream
 * bypasses the write blocks, so its bytes could not be rescued from a segment that turns out to
 * have no header. */
static int ensure_stream_space(struct gb_lane *lane, uint64_t need, enum gb_priority priority)
{
    int rc = gb_lane_ensure_space(lane, need, priority);
    while (rc >= 0 && lane->header != NULL && lane->header->state == GB_WRITE_IN_FLIGHT &&
           lane->header->segment == lane->segment) {
        rc = gb_lane_reap(lane, -1);
        if (rc >= 0) {
            rc = gb_lane_ensure_space(lane, need, priority);
        }
    }
    return rc;
}

int gb_lane_reserve(struct gb_lane *lane, struct goblin_slice key, uint64_t stream, uint64_t want,
                    uint64_t min_len, struct gb_reservation *reservation)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct gb_append extent = {
        .record = {.type = GB_RECORD_EXTENT,
                   .key_len = (uint16_t)key.len,
                   .size = min_len,
                   .link = stream},
        .key = key.data,
    };
    /* The overhead is header, padding, the checksums for `min_len` bytes, and space for sealing. */
    uint64_t overhead = space_needed(&extent) - min_len;
    (void)gb_lane_rescue(lane);
    int rc = ensure_stream_space(lane, min_len + overhead, reservation->priority);
    if (rc < 0) {
        return rc;
    }
    overhead += gb_lane_summary_space(lane) + gb_lane_delete_reserve(lane, reservation->priority);
    uint64_t left = lane->store->segments.segment_bytes - lane->position - overhead;
    /* A longer payload needs more checksums than `overhead` includes. */
    uint64_t max_len = left - gb_units(left) * GB_SUM_SIZE;
    extent.record.size = gb_max(min_len, gb_min(want, max_len));
    GB_ASSERT(extent.record.size > GB_PACKED_MAX);
    uint32_t head_len = GB_RECORD_HEADER + (uint32_t)key.len;
    rc = ensure_header_space(lane, head_len);
    if (rc < 0) {
        return rc;
    }
    extent.first_block = lane->current;
    extent.offset = lane->position;
    extent.header = lane->current->data + lane->current->fill;
    if (lane->current->first_record == 0) {
        lane->current->first_record = extent.offset;
    }
    lane->current->fill += head_len;
    lane->position += head_len;
    /* An extent starts on a block boundary, like every payload above GB_PACKED_MAX. */
    extent.layout.payload_offset = gb_align_up(lane->position, GB_BLOCK);
    extent.layout.end =
        gb_align_up(gb_table_offset(extent.layout.payload_offset, extent.record.size) +
                        gb_units(extent.record.size) * GB_SUM_SIZE,
                    GB_BLOCK);
    stamp_header(lane, &extent, gb_store_next_sequence(lane->store));
    GB_ASSERT(lane->current == extent.first_block && extent.first_block != NULL);
    (void)gb_lane_submit(lane, lane->current); /* errors are reported as in stamp_header */
    reservation->segment = lane->segment;
    reservation->offset = extent.layout.payload_offset;
    reservation->len = extent.record.size;
    GB_ASSERT(lane->position == reservation->offset);
    atomic_fetch_add(&lane->segment->pending, 1);
    /* Skip the reserved space. */
    lane->position = extent.layout.end;
    gb_segment_count_appended(lane->segment, &extent.record);
    if (add_to_summary(lane, &extent) < 0) {
        lane->omits_footer = true;
    }
    gb_lane_reserve_update(lane);
    return 0;
}
