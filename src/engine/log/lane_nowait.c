/* Lanes, for who must not wait: whether an append can be done at once. */
#include <stdlib.h>

#include "base/pause.h"
#include "engine/core/store.h"
#include "engine/io/iomem.h"
#include "engine/log/lane_internal.h"

#define LOCK_TRIES 200u /* some microseconds, which is what an append takes */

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
        count += block->state == GB_WRITE_FREE && block->data != NULL;
    }
    return count;
}

uint64_t gb_lane_padded_span(uint32_t key_len, uint64_t payload_len)
{
    return gb_span(key_len, payload_len) + (payload_len > GB_PACKED_MAX ? GB_BLOCK : 0) + 24;
}

/* Bytes that the record takes in write blocks, at most, and the piece of the summary that its
 * commit may lay behind it. */
static uint64_t bytes_to_lay(const struct gb_lane *lane, const struct gb_append *append)
{
    uint32_t key_len = append->record.key_len;
    uint64_t bytes = gb_lane_padded_span(key_len, gb_record_inline_len(&append->record));
    uint64_t summary = lane->summary_len + key_len + GB_LANE_ENTRY_BYTES;
    return summary >= lane->piece_bytes ? bytes + gb_lane_padded_span(0, summary) : bytes;
}

bool gb_lane_has_blocks(struct gb_lane *lane, const struct gb_append *append)
{
    uint64_t bytes = bytes_to_lay(lane, append);
    uint64_t block_bytes = lane->store->options.write_block_bytes;
    uint64_t left = lane->current != NULL ? block_bytes - lane->current->fill : 0;
    if (bytes <= left) {
        return true;
    }
    if (lane->queue->io->ops->submit_waits) {
        return false;
    }
    /* Of each block a header that does not fit leaves the end empty. */
    bytes += GB_RECORD_HEADER + append->record.key_len + GB_RECORD_HEADER;
    uint64_t need = (bytes - left + block_bytes - 1) / block_bytes;
    if (count_free_blocks(lane) < need) {
        (void)gb_lane_reap(lane, 0);
    }
    return count_free_blocks(lane) >= need;
}

/* Made when it is first needed. */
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
    atomic_fetch_add(&lane->store->budget.other, GB_BLOCK + sizeof(*header));
    lane->header = header;
    return true;
}

bool gb_lane_turn_at_once(struct gb_lane *lane, enum gb_claim claim)
{
    const struct gb_segment *segment = lane->segment;
    if (lane->queue->io->ops->submit_waits || !gb_lane_may_turn(lane, claim) ||
        (segment != NULL && atomic_load(&segment->failing))) {
        return false;
    }
    for (unsigned i = 0; i < lane->store->drive_count; i++) {
        if (gb_outage_is_possible(&lane->store->drives[i].write_outage) &&
            !gb_segments_is_retired(&lane->store->segments, i)) {
            return false; /* a header that is waited for tells whether the segment is of any use */
        }
    }
    (void)gb_lane_reap(lane, 0);
    uint64_t summary = lane->summary_len > 0 ? gb_lane_padded_span(0, lane->summary_len) : 0;
    uint64_t left =
        lane->current != NULL ? lane->store->options.write_block_bytes - lane->current->fill : 0;
    if (!has_header_block(lane) || count_free_blocks(lane) < 1u + (summary > left)) {
        return false;
    }
    return gb_lane_seal(lane) == 0 && gb_lane_open_segment(lane, claim, true) == 0;
}
