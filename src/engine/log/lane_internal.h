/* What the files of a lane share. All with the lane locked. */
#ifndef GB_ENGINE_LANE_INTERNAL_H
#define GB_ENGINE_LANE_INTERNAL_H

#include "engine/log/lane.h"

/* Hands a block to the device, padded to GB_BLOCK. */
int gb_lane_submit(struct gb_lane *lane, struct gb_write_block *block);

/* Takes finished writes; timeout as in queue_reap. */
int gb_lane_reap(struct gb_lane *lane, int timeout_ms);

/* The device refused the block, or shall not have it: its records are to go elsewhere. */
void gb_lane_detach(struct gb_lane *lane, struct gb_write_block *block);
/* Appends them again; no append is open. Returns 0 if none waits any more. */
int gb_lane_rescue(struct gb_lane *lane);
bool gb_lane_rescue_pending(const struct gb_lane *lane, uint64_t serial);
/* Why the blocks that wait for their rescue were refused. */
int gb_lane_refusal(const struct gb_lane *lane);
/* Whether a block for the segment is still to be written or rescued. */
bool gb_lane_has_unwritten(const struct gb_lane *lane, const struct gb_segment *segment);
/* Frees those whose records are elsewhere, once nobody can need their bytes. */
void gb_lane_forget_rescued(struct gb_lane *lane);
void gb_lane_rescue_fini(struct gb_lane *lane);

/* Copies bytes of which some are only in a block that failed. GB_PEEKED_MIXED, or the error of
 * reading the others. */
int gb_lane_assemble(const struct gb_lane *lane, const struct gb_segment *segment, uint64_t offset,
                     void *to, uint32_t len);

/* The segment has been written to since its last sync. */
void gb_lane_note_dirty(struct gb_lane *lane, struct gb_segment *segment);

/* The segment, in which the lane writes no more, has been synced or holds nothing: it is no longer
 * among those to be synced. */
void gb_lane_clean(struct gb_lane *lane, struct gb_segment *segment);

/* A failing segment of the lane holds nothing any more: it need not be synced. Locks the lane. */
void gb_lane_saved(struct gb_lane *lane, struct gb_segment *segment);

/* Recomputes how far a segment is written. */
void gb_lane_advance(struct gb_lane *lane, struct gb_segment *segment);

/* Closes the open segment for appends; its footer follows, see footers.h. */
int gb_lane_seal(struct gb_lane *lane);

/* Opens another one that leaves to others what the claim must leave. With `nowait`, for which
 * lane->header must be free, it does not wait for the device: -EAGAIN where it would have to. */
int gb_lane_open_segment(struct gb_lane *lane, enum gb_claim claim, bool nowait);

/* Continues at `position` in a segment that recovery found unfinished, for the cleaner alone. Its
 * earlier records are in no summary, so it gets no footer. Locks the lane. False: the lane has
 * opened a newer segment. */
bool gb_lane_resume(struct gb_lane *lane, struct gb_segment *segment, uint64_t position);

/* Whether to turn to another segment; see gb_lane_ready. */
bool gb_lane_may_turn(struct gb_lane *lane, enum gb_claim claim);

/* Turns to another segment if nothing of that waits for the device: there are write blocks for what
 * the old one still gets and for the new one's header, a free segment has a file, and the second
 * header before is written. */
bool gb_lane_turn_at_once(struct gb_lane *lane, enum gb_claim claim);

/* Whether there are write blocks for it, and the device takes full ones without waiting. */
bool gb_lane_has_blocks(struct gb_lane *lane, const struct gb_append *append);

/* With what may lie in front of the payload, of its table and behind. */
uint64_t gb_lane_padded_span(uint32_t key_len, uint64_t payload_len);
#define GB_LANE_ENTRY_BYTES 128u /* of an entry besides its key, at most */

/* What the rest of the summary takes; what others have appended while the lane was unlocked
 * counts. */
uint64_t gb_lane_summary_room(const struct gb_lane *lane);
/* The end of the segment, which is left to deletes where the reserve has not one for each lane. */
uint64_t gb_lane_kept_end(const struct gb_lane *lane, enum gb_claim claim);
/* Whether the open segment takes so many bytes more. */
bool gb_lane_has_room(struct gb_lane *lane, uint64_t need, enum gb_claim claim);

/* An open segment with `need` bytes left. May unlock and lock the lane. */
int gb_lane_ready(struct gb_lane *lane, uint64_t need, enum gb_claim claim);

/* Waits, with the lane unlocked, until the cleaner has freed a segment for such appends, or has
 * found nothing: -ENOSPC. Not for the cleaner. */
int gb_lane_wait(struct gb_lane *lane, enum gb_claim claim);

/* Free segments that such appends must leave. */
uint32_t gb_lane_reserve_segments(const struct goblin *store, enum gb_claim claim);

/* Copies bytes of the segment from write blocks. False: not all of them are there. */
bool gb_lane_copy_blocks(const struct gb_lane *lane, const struct gb_segment *segment,
                         uint64_t offset, unsigned char *to, uint32_t len);

#endif
