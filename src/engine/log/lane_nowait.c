/*
 * Decides whether an append can complete without waiting, for callers such as event loops.
 *
 * Problem: An append can block on the lane's lock, on a free write block, on a submit, or on
 * opening a segment. Once the change is published it cannot be refused any more, so its commit must
 * not block either.
 *
 * Method: Everything is checked before the first byte is copied, and the caller gets -EAGAIN if a
 * check fails. The lock is tried only briefly. The free write blocks are compared with an upper
 * bound on the bytes that the record and its commit append. A full segment is replaced only by one
 * whose file exists, and the new segment's second header is queued instead of awaited.
 *
 * Invariants: The lane stays locked from the checks to the commit, so their results remain true.
 * Only blocks that already have memory count as free. With a backend whose submit blocks, only
 * appends that fit into the current block pass.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/page_size.h"
#include "base/pause.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/io/iomem.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"

#define LOCK_TRIES 200u /* a few microseconds, about the time of an append */

bool gb_lane_try_lock(struct gb_lane *lane)
{
    for (unsigned i = 0; i < LOCK_TRIES; i++) {
        if (pthread_mutex_trylock(&lane->lock) == 0) {
            return true;
        }
        gb_pause();
    }
    return false;
}

static unsigned count_free_blocks(const struct gb_lane *lane)
{
    unsigned count = 0;
    for (unsigned i = 0; i < lane->block_count; i++) {
        const struct gb_write_block *block = &lane->blocks[i];
        if (block->state == GB_WRITE_FREE && block->data != NULL &&
            gb_shadows_is_saved(lane, block)) {
            count++;
        }
    }
    return count;
}

uint64_t gb_lane_padded_span(uint32_t key_len, uint64_t payload_len)
{
    return gb_span(key_len, payload_len) + (payload_len > GB_PACKED_MAX ? GB_BLOCK : 0) + 24;
}

/* Returns an upper bound on the SUMMARY record that the append's commit adds after its record; 0 if
 * it adds none. */
static uint64_t max_summary_bytes(const struct gb_lane *lane, const struct gb_append *append)
{
    uint64_t summary = lane->summary_len + append->record.key_len + GB_LANE_ENTRY_BYTES;
    return summary >= lane->piece_bytes ? gb_lane_padded_span(0, summary) : 0;
}

bool gb_lane_has_blocks(struct gb_lane *lane, const struct gb_append *append)
{
    GB_ASSERT_LOCKED(&lane->lock);
    const uint32_t key_len = append->record.key_len;
    const uint64_t record = gb_lane_padded_span(key_len, gb_record_inline_len(&append->record));
    const uint64_t summary = max_summary_bytes(lane, append);
    uint64_t left = 0;
    if (lane->current != NULL && lane->current->fill < lane->cut_bytes) {
        left = lane->cut_bytes - lane->current->fill;
    }
    if (record + summary <= left) {
        return true;
    }
    if (lane->queue->io->ops->submit_waits) {
        return false;
    }
    /* A header that does not fit leaves the end of a block empty. Allow for that with both the
     * record and the SUMMARY record. */
    const uint64_t block_bytes = lane->store->options.write_block_bytes;
    const uint64_t bytes = record + summary + GB_RECORD_HEADER + key_len + GB_RECORD_HEADER;
    uint64_t need = (bytes - left + block_bytes - 1) / block_bytes;
    /* The record may pass the cut of the next block too, so that the summary begins another. */
    if (lane->cut_bytes < block_bytes && summary > 0 && record > left) {
        need++;
    }
    if (count_free_blocks(lane) < need) {
        (void)gb_lane_reap(lane, 0);
    }
    return count_free_blocks(lane) >= need;
}

/* Accepts only a load that is shorter than a block's cut. Once any of its records has begun a new
 * block, all the rest then fits into that, so one free block is enough. */
static bool has_blocks_for_load(struct gb_lane *lane, const struct gb_load *load)
{
    uint64_t bytes = load->record_bytes;
    const uint64_t summary = lane->summary_len + load->entry_bytes;
    if (summary >= lane->piece_bytes) {
        bytes += gb_lane_padded_span(0, summary);
    }
    /* A new block may begin with up to GB_BLOCK bytes of the last one. */
    if (load->entry_bytes >= lane->piece_bytes || bytes + GB_BLOCK > lane->cut_bytes) {
        return false;
    }
    if (lane->current != NULL && lane->current->fill + bytes <= lane->cut_bytes) {
        return true;
    }
    if (lane->queue->io->ops->submit_waits) {
        return false;
    }
    if (count_free_blocks(lane) == 0) {
        (void)gb_lane_reap(lane, 0);
    }
    return count_free_blocks(lane) > 0;
}

bool gb_lane_is_ready_for(struct gb_lane *lane, const struct gb_load *load,
                          enum gb_priority priority)
{
    GB_ASSERT_LOCKED(&lane->lock);
    /* The blocks come first, because collecting their writes may find that one has failed. */
    return has_blocks_for_load(lane, load) && !gb_lane_rescue_pending(lane, UINT64_MAX) &&
           !gb_write_through_is_on(lane) && gb_pending_has_space(lane, load->records) &&
           gb_lane_load_fits(lane, load, priority);
}

/* Returns whether the block for a segment's second header is free. Allocates it on first use. */
static bool has_header_block(struct gb_lane *lane)
{
    if (lane->header != NULL) {
        return lane->header->state == GB_WRITE_FREE;
    }
    struct gb_write_block *header = calloc(1, sizeof(*header));
    if (header == NULL) {
        return false;
    }
    header->data = gb_iomem_map(GB_BLOCK);
    if (header->data == NULL) {
        free(header);
        return false;
    }
    gb_budget_charge(lane->store, GB_ACCOUNT_OTHER, gb_whole_pages(GB_BLOCK) + sizeof(*header));
    lane->header = header;
    return true;
}

bool gb_lane_switch_nowait(struct gb_lane *lane, enum gb_priority priority)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (!lane->store->options.lose_writes_on_kill) {
        return false; /* recovery ignores a shadow block unless its segment has a header on disk */
    }
    const struct gb_segment *segment = lane->segment;
    if (lane->queue->io->ops->submit_waits || !gb_lane_may_switch(lane, priority) ||
        (segment != NULL && atomic_load(&segment->health.failing))) {
        return false;
    }
    for (unsigned i = 0; i < lane->store->drive_count; i++) {
        if (gb_outage_is_possible(&lane->store->drives[i].write_outage) &&
            !gb_segments_is_retired(&lane->store->segments, i)) {
            /* Only a header write that is awaited shows whether the segment is usable. */
            return false;
        }
    }
    (void)gb_lane_reap(lane, 0);
    /* The new segment needs one block, and the old segment's summary another if it does not fit
     * into the current block. */
    uint64_t summary = lane->summary_len > 0 ? gb_lane_padded_span(0, lane->summary_len) : 0;
    uint64_t left =
        lane->current != NULL ? lane->store->options.write_block_bytes - lane->current->fill : 0;
    unsigned needed_blocks = summary > left ? 2 : 1;
    if (!has_header_block(lane) || count_free_blocks(lane) < needed_blocks) {
        return false;
    }
    return gb_lane_seal(lane) == 0 && gb_lane_open_segment(lane, priority, true) == 0;
}
