/*
 * Functions shared by the files of a lane. The caller holds the lane's lock, unless noted.
 *
 *     lane.c          write blocks, records and summaries
 *     lane_header.c   the second header of a new segment
 *     lane_space.c    when to switch segments; waiting for the cleaner
 *     lane_nowait.c   appends that must not wait
 *     lane_sync.c     finished writes, syncs, and reads from write blocks
 *     lane_rescue.c   failed writes
 *     lane_stall.c    reads while the lock's holder is blocked
 */
#ifndef GB_ENGINE_LANE_INTERNAL_H
#define GB_ENGINE_LANE_INTERNAL_H

#include "engine/log/lane.h"

/* Pads a block to a multiple of GB_BLOCK and submits its write. Returns 0 or the queue's error. */
int gb_lane_submit(struct gb_lane *lane, struct gb_write_block *block);

/* Collects finished writes, frees their blocks, and queues the failed ones for rescue. `timeout_ms`
 * is as for queue_reap. Returns the number of writes collected, or an error. */
int gb_lane_reap(struct gb_lane *lane, int timeout_ms);

/* Moves a block's data to the rescue list, because its write failed or its segment is failing.
 * gb_lane_rescue will append its records elsewhere. */
void gb_lane_detach(struct gb_lane *lane, struct gb_write_block *block);
/* Appends the records of the failed blocks again. No append may be open. Returns 0 if no block
 * awaits rescue any more, or else an error. */
int gb_lane_rescue(struct gb_lane *lane);
/* Returns whether a block up to `serial` still awaits rescue. */
bool gb_lane_rescue_pending(const struct gb_lane *lane, uint64_t serial);
/* Returns the error with which the first block that awaits rescue failed, or -EIO. */
int gb_lane_rescue_error(const struct gb_lane *lane);
/* Returns whether a block of the segment has yet to be written or rescued. */
bool gb_lane_has_unwritten(const struct gb_lane *lane, const struct gb_segment *segment);
/* Frees the rescued blocks whose bytes no reader and no other rescue can still need. */
void gb_lane_free_rescued(struct gb_lane *lane);
void gb_lane_rescue_fini(struct gb_lane *lane);

/* Copies a range of which some bytes exist only in a failed block, and reads the rest from the
 * device. Returns GB_PEEKED_MIXED or the error of that read. */
int gb_lane_assemble(const struct gb_lane *lane, const struct gb_segment *segment, uint64_t offset,
                     void *to, uint32_t len);

/* Records that the segment has been written to since its last sync. */
void gb_lane_mark_dirty(struct gb_lane *lane, struct gb_segment *segment);

/* Removes a segment from those to be synced. The lane must have stopped writing to it, and it must
 * be synced or empty. */
void gb_lane_mark_clean(struct gb_lane *lane, struct gb_segment *segment);

/* Reports that the cleaner has moved all records out of a failing segment, which therefore needs no
 * sync. Locks the lane itself. */
void gb_lane_segment_evacuated(struct gb_lane *lane, struct gb_segment *segment);

/* Recomputes segment->written, the offset below which readers may use the device. */
void gb_lane_update_written(struct gb_lane *lane, struct gb_segment *segment);

/* Closes the open segment for appends, if there is one: appends the rest of its summary and submits
 * its last block. The footer is written later (footers.h). Returns 0 or an error. */
int gb_lane_seal(struct gb_lane *lane);

/* Writes the second header of a new segment and waits for it, so that either header protects all
 * later records. If the device fails the write, the segment is failing and the next append switches
 * to another. During an outage the header is also synced, so that segments are not used up for
 * records that cannot become durable. Returns 0, except after a resource error, which frees the
 * segment again. */
int gb_lane_write_second_header(struct gb_lane *lane);

/* Submits the second header without waiting, in a block of its own. Its serial precedes those of
 * the segment's records, so a caller that waits for a record also waits for the header. */
void gb_lane_submit_second_header(struct gb_lane *lane);

/* Opens a new segment, leaving as many free ones as `priority` requires. With `nowait`, which needs
 * lane->header to be free, it returns -EAGAIN rather than wait for the device. */
int gb_lane_open_segment(struct gb_lane *lane, enum gb_priority priority, bool nowait);

/* Reopens, at `position`, a segment that recovery found unfinished, for the cleaner's moves only.
 * The segment gets no footer, because no summary lists its earlier records. Locks the lane itself.
 * Returns false if the lane has already opened a newer segment. */
bool gb_lane_resume(struct gb_lane *lane, struct gb_segment *segment, uint64_t position);

/* Returns whether an append with this priority may close the open segment and open another. */
bool gb_lane_may_switch(struct gb_lane *lane, enum gb_priority priority);

/* Switches to another segment if that needs no wait for the device, and returns whether it did.
 * That requires write blocks for the old segment's summary and the new segment's header, a free
 * segment that has a file, and that the previous write of a second header has finished. */
bool gb_lane_switch_nowait(struct gb_lane *lane, enum gb_priority priority);

/* Returns whether the append can get its write blocks, and submit full ones, without waiting. */
bool gb_lane_has_blocks(struct gb_lane *lane, const struct gb_append *append);

/* Returns an upper bound on a record's size, with the padding before its payload, before its
 * checksum table and at its end. */
uint64_t gb_lane_padded_span(uint32_t key_len, uint64_t payload_len);
#define GB_LANE_ENTRY_BYTES 128u /* upper bound on a summary entry, without its key */

/* Returns the bytes needed for the summary entries that are not yet in the segment. The result
 * includes records that other threads appended while the lane was unlocked. */
uint64_t gb_lane_summary_space(const struct gb_lane *lane);
/* Returns the bytes at the end of each segment that this priority must leave for deletes. That is 0
 * unless the reserve is too small to hold a segment for each lane. A compaction may hold more for
 * its move (lane_reserve.h). */
uint64_t gb_lane_delete_reserve(const struct gb_lane *lane, enum gb_priority priority);
/* Returns whether an append with this priority may add `need` bytes to the open segment. */
bool gb_lane_has_space(struct gb_lane *lane, uint64_t need, enum gb_priority priority);

/* Ensures that an open segment has `need` bytes left, switching segments if necessary. A plain
 * priority unlocks the lane and waits for the cleaner if no segment is free. Returns 0, -ENOSPC or
 * another error. */
int gb_lane_ensure_space(struct gb_lane *lane, uint64_t need, enum gb_priority priority);

/* Returns whether the append fits the open segment, or may take a free one. */
bool gb_lane_can_get_space(struct gb_lane *lane, uint64_t need, enum gb_priority priority);
/* Unlocks the lane, waits until the cleaner has freed a segment that this priority may use, and
 * locks the lane again. Returns 0, -ENOSPC if the cleaner found nothing to free, or an error of the
 * drives. The cleaner itself must not call it. */
int gb_lane_wait_for_space(struct gb_lane *lane, enum gb_priority priority);

/* Returns the number of free segments that appends with this priority must leave. Needs no lock. */
uint32_t gb_lane_reserved_segments(struct goblin *store, enum gb_priority priority);
/* Returns whether the file system has left the store too few files to give each lane a segment. */
bool gb_lane_lacks_files(struct goblin *store);

/* Copies a range of the segment from write blocks and failed blocks. Returns false unless they hold
 * all of it. During a stall, the stall's lock suffices. */
bool gb_lane_copy_blocks(const struct gb_lane *lane, const struct gb_segment *segment,
                         uint64_t offset, unsigned char *to, uint32_t len);

/* Returns whether the cleaner has just failed to find space for such an append, and no object has
 * changed since. Asking it again would take far longer than the refusal, and would fail too. */
bool gb_lane_is_refused(struct gb_lane *lane, uint64_t need, enum gb_priority priority);

#endif
