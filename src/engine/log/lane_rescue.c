/*
 * Lanes, failed writes. A block that the device refused is taken out of the lane with all its
 * bytes, its segment is abandoned, and at the next moment at which no append is open the records
 * that still count are appended again, to another segment. Until then, and while requests that
 * began before may look for them, they are read from here.
 *
 * That needs a free segment, and a read if a record began in the block before. Where either fails,
 * the block is written in its place again. If that fails too, it stays here for the next attempt:
 * a passing error loses nothing.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"
#include "engine/log/batches.h"
#include "engine/log/headers.h"
#include "engine/log/lane_internal.h"
#include "engine/log/restate.h"

/* ---- what failed --------------------------------------------------------------------------- */

void gb_lane_detach(struct gb_lane *lane, struct gb_write_block *block)
{
    struct gb_rescue *rescue = lane->spare_rescue;
    lane->spare_rescue = NULL;
    if (rescue == NULL) {
        rescue = malloc(sizeof(*rescue));
    }
    if (rescue == NULL) {
        /* Without a note of it the bytes are lost, and whoever waits for them must know. */
        lane->lost_serial = gb_max(lane->lost_serial, block->serial);
        block->state = GB_WRITE_FREE;
        return;
    }
    *rescue = (struct gb_rescue){
        .data = block->data,
        .segment = block->segment,
        .offset = block->offset,
        .fill = block->fill,
        .serial = block->serial,
        .spills_from = block->spills_from,
        .first_record = block->first_record,
    };
    /* In the order of their serials. */
    struct gb_rescue **at = &lane->rescues;
    while (*at != NULL && (*at)->serial < rescue->serial) {
        at = &(*at)->next;
    }
    rescue->next = *at;
    *at = rescue;
    block->data = NULL;
    block->state = GB_WRITE_FREE;
    if (block == lane->current) {
        lane->position = block->offset + gb_align_up(block->fill, GB_BLOCK);
        lane->current = NULL;
    }
}

void gb_lane_rescue_fini(struct gb_lane *lane)
{
    while (lane->rescues != NULL) {
        struct gb_rescue *next = lane->rescues->next;
        gb_slabs_give(lane->store, lane->rescues->data);
        free(lane->rescues);
        lane->rescues = next;
    }
    free(lane->spare_rescue);
    lane->spare_rescue = NULL;
}

bool gb_lane_rescue_pending(const struct gb_lane *lane, uint64_t serial)
{
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        if (!rescue->done && rescue->serial <= serial) {
            return true;
        }
    }
    return false;
}

/* ---- appending again ----------------------------------------------------------------------- */

/* Makes the record of `append` say what holds now, draws its new sequence and, for an object, gives
 * the item its new place. False: nothing of it holds. The bucket is locked. */
static bool restate(struct gb_lane *lane, struct gb_append *append, struct gb_item *item)
{
    struct goblin *store = lane->store;
    struct gb_record *record = &append->record;
    if (record->type != GB_RECORD_PUT) {
        bool holds = gb_restate_record(record, item);
        record->sequence = holds ? gb_store_next_sequence(store) : record->sequence;
        return holds;
    }
    if (item == NULL ||
        atomic_load_explicit(&item->sequence, memory_order_relaxed) != record->sequence) {
        return false;
    }
    uint64_t place = gb_place(lane->segment->slot, append->layout.payload_offset);
    gb_store_move_locked(store, item, place, record);
    return true;
}

/* Whether it is a member of a batch over which another batch stands, which a crash may take back.
 * Then it is laid as it was, in its place before that. */
static bool may_be_back(const struct goblin *store, const struct gb_record *record,
                        const struct gb_item *item)
{
    return gb_record_is_member(record) && item != NULL &&
           gb_batches_may_undo(&store->batches,
                               atomic_load_explicit(&item->sequence, memory_order_relaxed));
}

enum outcome {
    LAID,
    OUTDATED,  /* its key has something newer */
    FORGOTTEN, /* its key has nothing at all */
};

/* The record that is being appended again. */
struct salvage {
    int64_t records; /* of the block, so far */
    struct gb_damaged_units damaged;
    unsigned char head[GB_RECORD_HEADER + GOBLIN_KEY_MAX];
    unsigned char payload[];
};

/* Returns an enum outcome, or an error. */
static int append_again(struct gb_lane *lane, const struct gb_record *record,
                        const struct salvage *salvage)
{
    const unsigned char *key = salvage->head + GB_RECORD_HEADER;
    uint64_t len = gb_record_inline_len(record);
    struct gb_append append = {
        .record = *record,
        .key = key,
        .parts = {salvage->payload},
        .part_len = {len},
        .damaged = &salvage->damaged,
        .claim = GB_CLAIM_MOVE,
    };
    int rc = gb_lane_begin(lane, &append);
    if (rc < 0) {
        return rc;
    }
    enum outcome outcome = LAID; /* a CLEAR with its own sequence: it clears no more */
    if (record->key_len > 0) {
        struct gb_locked locked;
        gb_index_lock(lane->store->index, gb_index_hash(lane->store->index, key, record->key_len),
                      &locked);
        struct gb_item *item = gb_index_find_locked(&locked, key, record->key_len);
        bool holds = restate(lane, &append, item) || may_be_back(lane->store, record, item);
        outcome = holds ? LAID : item != NULL ? OUTDATED : FORGOTTEN;
        gb_index_unlock(&locked);
    }
    if (outcome == LAID) {
        (void)gb_lane_commit(lane, &append, append.record.sequence);
    } else {
        gb_lane_cancel(lane, &append);
    }
    return (int)outcome;
}

/* The same; and what was let go without a tombstone has one in its stead, or an older record of its
 * key would step forward. */
static int lay_again(struct gb_lane *lane, struct gb_record *record, const struct salvage *salvage)
{
    gb_batches_loosen(lane->store, record);
    if (record->type == GB_RECORD_STANDIN && !gb_record_is_member(record)) {
        return 0;
    }
    int rc = append_again(lane, record, salvage);
    if (rc == FORGOTTEN && (gb_record_is_member(record) ||
                            atomic_load_explicit(&lane->store->forgetful, memory_order_relaxed))) {
        struct gb_record tombstone = *record;
        tombstone.type = GB_RECORD_DELETE;
        (void)gb_restate_record(&tombstone, NULL);
        rc = append_again(lane, &tombstone, salvage);
    }
    return rc < 0 ? rc : 0;
}

/* Where the lane has the byte at `offset` of the segment, and how many from there on; NULL: it has
 * not. */
static const unsigned char *find_bytes(const struct gb_lane *lane, const struct gb_segment *segment,
                                       uint64_t offset, uint64_t *count)
{
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        uint64_t end = rescue->offset + rescue->fill;
        if (rescue->segment == segment && offset >= rescue->offset && offset < end) {
            *count = end - offset;
            return rescue->data + (offset - rescue->offset);
        }
    }
    for (unsigned i = 0; i < lane->block_count; i++) {
        const struct gb_write_block *block = &lane->blocks[i];
        uint64_t end = block->offset + block->fill;
        if (block->state != GB_WRITE_FREE && block->segment == segment && offset >= block->offset &&
            offset < end) {
            *count = end - offset;
            return block->data + (offset - block->offset);
        }
    }
    return NULL;
}

/* The bytes of [offset, offset + len), from the lane's blocks or else from the device. */
static int fetch(const struct gb_lane *lane, struct gb_segment_reader *tape, uint64_t offset,
                 unsigned char *to, uint64_t len)
{
    while (len > 0) {
        uint64_t n = 0;
        const unsigned char *bytes = find_bytes(lane, tape->segment, offset, &n);
        if (bytes == NULL) {
            n = GB_BLOCK - offset % GB_BLOCK;
            int rc = gb_segment_reader_at(tape, offset, (uint32_t)n, &bytes);
            if (rc < 0) {
                return rc;
            }
        }
        n = gb_min(n, len);
        memcpy(to, bytes, n);
        offset += n;
        to += n;
        len -= n;
    }
    return 0;
}

int gb_lane_assemble(const struct gb_lane *lane, const struct gb_segment *segment, uint64_t offset,
                     void *to, uint32_t len)
{
    struct gb_segment_reader tape;
    int rc = gb_segment_reader_open(&tape, &lane->store->segments, segment);
    if (rc == 0) {
        rc = fetch(lane, &tape, offset, to, len);
        gb_segment_reader_close(&tape);
    }
    return rc < 0 ? rc : GB_PEEKED_MIXED;
}

static int fetch_payload(const struct gb_lane *lane, struct gb_segment_reader *tape,
                         const struct gb_layout *layout, struct salvage *salvage)
{
    gb_damaged_units_fini(&salvage->damaged);
    int rc = fetch(lane, tape, layout->payload_offset, salvage->payload, layout->payload_len);
    for (uint64_t at = 0; rc == 0 && at < layout->payload_len; at += GB_UNIT) {
        unsigned char stored[GB_SUM_SIZE];
        uint64_t sum = gb_unit_sum(salvage->payload + at, gb_min(GB_UNIT, layout->payload_len - at),
                                   tape->segment->salt, layout->payload_offset + at);
        rc = fetch(lane, tape, layout->table_offset + at / GB_UNIT * GB_SUM_SIZE, stored,
                   sizeof(stored));
        if (rc == 0 && gb_load_le64(stored) == gb_marked_sum(sum)) {
            rc = gb_damaged_units_add(&salvage->damaged, at / GB_UNIT);
        } else if (rc == 0 && gb_load_le64(stored) != sum) {
            rc = GOBLIN_ECORRUPT;
        }
    }
    return rc;
}

/* A record is given up only if its bytes are wrong or in a bad block. Other errors pass. */
static int read_result(const struct gb_lane *lane, const struct gb_segment_reader *tape,
                       uint64_t offset, int error)
{
    if (error == GOBLIN_ECORRUPT || error == -ENODATA || tape->bad_block) {
        return GOBLIN_ECORRUPT;
    }
    gb_device_read_failed(lane->store, gb_place(tape->segment->slot, offset), error);
    return error;
}

/* The record at `offset`, if there is one; *end is then where it ends. GOBLIN_ECORRUPT: its bytes
 * cannot be had. */
static int salvage_record(struct gb_lane *lane, struct gb_segment_reader *tape,
                          struct salvage *salvage, uint64_t offset, uint64_t *end)
{
    struct gb_record record;
    unsigned char *key = salvage->head + GB_RECORD_HEADER;
    *end = 0;
    gb_segment_reader_forget(tape); /* appending the one before may have completed a write */
    int rc = fetch(lane, tape, offset, salvage->head, GB_RECORD_HEADER);
    if (rc < 0) {
        return read_result(lane, tape, offset, rc);
    }
    uint32_t key_len = gb_record_peek_key_len(salvage->head);
    rc = key_len > GOBLIN_KEY_MAX ? GOBLIN_ECORRUPT
                                  : fetch(lane, tape, offset + GB_RECORD_HEADER, key, key_len);
    if (rc < 0 || gb_record_decode(&record, tape->segment->salt, offset, salvage->head,
                                   GB_RECORD_HEADER + key_len) < 0) {
        return read_result(lane, tape, offset, rc < 0 ? rc : GOBLIN_ECORRUPT);
    }
    struct gb_layout layout;
    gb_record_layout(&record, offset, &layout);
    *end = layout.end;
    if (record.type == GB_RECORD_SUMMARY || record.type == GB_RECORD_EXTENT) {
        return 0; /* the listing is given up with the segment; rooms count by their PUT alone */
    }
    salvage->records++;
    rc = fetch_payload(lane, tape, &layout, salvage);
    return rc < 0 ? read_result(lane, tape, offset, rc) : lay_again(lane, &record, salvage);
}

/* The segment's first header again, or else its second if that failed too. Without either, blocks
 * that did reach the segment are safe only once the cleaner has moved their records. */
static void save_header(struct gb_lane *lane, struct gb_rescue *rescue)
{
    struct gb_segment *segment = rescue->segment;
    if (gb_headers_write(lane->store, segment, 0) == 0) {
        return;
    }
    while (lane->header != NULL && lane->header->state == GB_WRITE_IN_FLIGHT &&
           gb_lane_reap(lane, -1) >= 0) {
    }
    if (segment->unpaired && gb_headers_write(lane->store, segment, 1) < 0) {
        segment->headless = true;
        rescue->lost |= segment->landed;
    }
}

/* What cannot be had is lost, and the rest goes on; what has no room waits for some. */
static int or_lost(struct gb_rescue *rescue, int rc)
{
    rescue->lost |= rc == GOBLIN_ECORRUPT;
    return rc == GOBLIN_ECORRUPT ? 0 : rc;
}

/* All records with bytes in the block. */
static int salvage_block(struct gb_lane *lane, struct gb_rescue *rescue)
{
    struct salvage *salvage = malloc(sizeof(*salvage) + gb_lane_inline_max(lane->store));
    if (salvage == NULL) {
        return -ENOMEM;
    }
    salvage->records = 0;
    salvage->damaged = (struct gb_damaged_units){.bits = NULL};
    struct gb_segment_reader tape;
    int rc = gb_segment_reader_open(&tape, &lane->store->segments, rescue->segment);
    if (rc == 0 && rescue->offset == 0) {
        save_header(lane, rescue);
    }
    if (rc == 0) {
        uint64_t end = 0;
        if (rescue->spills_from != 0) {
            /* Its beginning may be on a device that fails. */
            rc = salvage_record(lane, &tape, salvage, rescue->spills_from, &end);
            rc = or_lost(rescue, rc);
        }
        uint64_t offset = rescue->first_record;
        while (rc == 0 && offset != 0 && offset < rescue->offset + rescue->fill) {
            rc = salvage_record(lane, &tape, salvage, offset, &end);
            rc = or_lost(rescue, rc);
            offset = end;
        }
    }
    atomic_fetch_sub(&rescue->segment->records, rc == 0 ? salvage->records : 0);
    gb_segment_reader_close(&tape);
    gb_damaged_units_fini(&salvage->damaged);
    free(salvage);
    return rc;
}

/* Repeats the write that failed. Records that were appended again in the meantime do no harm: they
 * are in a newer segment. */
static int write_in_place(struct gb_lane *lane, struct gb_rescue *rescue)
{
    struct goblin *store = lane->store;
    struct gb_segment *segment = rescue->segment;
    if (gb_segments_is_retired(&store->segments, segment->drive)) {
        return -EIO;
    }
    uint32_t len = (uint32_t)gb_align_up(rescue->fill, GB_BLOCK);
    memset(rescue->data + rescue->fill, 0, len - rescue->fill);
    gb_lane_stall_begin(lane);
    int64_t n = segment->headless ? gb_headers_write(store, segment, 0) : 0;
    if (n >= 0 && len > 0) {
        n = store->io->ops->file_write(segment->file, rescue->data, len, rescue->offset);
        gb_store_count_write(store, len, n);
    }
    gb_lane_stall_end(lane);
    if (n < 0) {
        gb_outage_suspect(&store->drives[segment->drive].write_outage, (int)n);
        return (int)n;
    }
    segment->landed = true;
    segment->headless = false;
    rescue->lost = false;
    gb_lane_note_dirty(lane, segment);
    return 0;
}

/* Requests that looked the records up at their old place may still come; and a block beside it,
 * with which it shares a record, may still have to be rescued. */
static bool is_needed(const struct gb_lane *lane, const struct gb_segment *segment)
{
    return atomic_load(&segment->readers) > 0 || gb_lane_has_unwritten(lane, segment);
}

void gb_lane_forget_rescued(struct gb_lane *lane)
{
    for (struct gb_rescue **at = &lane->rescues; *at != NULL;) {
        struct gb_rescue *rescue = *at;
        if (is_needed(lane, rescue->segment)) {
            at = &rescue->next;
            continue;
        }
        *at = rescue->next;
        struct gb_segment *segment = rescue->segment;
        gb_slabs_give(lane->store, rescue->data);
        free(rescue);
        gb_lane_advance(lane, segment);
    }
}

#define EXTRA_ATTEMPTS 16u

int gb_lane_rescue(struct gb_lane *lane)
{
    if (lane->rescues == NULL || lane->rescuing) {
        return 0;
    }
    lane->rescuing = true;
    /* Blocks that fail during the rescue join the list, and could do so for ever. */
    unsigned attempts = EXTRA_ATTEMPTS;
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        attempts += rescue->done ? 0 : 2;
    }
    int rc = 0;
    for (struct gb_rescue *rescue = lane->rescues; rc == 0 && rescue != NULL;
         rescue = rescue->next) {
        if (rescue->done) {
            continue;
        }
        rc = attempts > 0 ? salvage_block(lane, rescue) : gb_lane_refusal(lane);
        attempts -= attempts > 0;
        rc = rc < 0 && write_in_place(lane, rescue) == 0 ? 0 : rc;
        if (rc == 0) {
            rescue->done = true;
            if (rescue->lost) {
                lane->lost_serial = gb_max(lane->lost_serial, rescue->serial);
            }
            atomic_store(&lane->moved_to, lane->next_serial - 1);
            gb_tally_add(&lane->tally, GB_COUNT_blocks_rescued, 1);
        }
    }
    atomic_store(&lane->rescue_error, rc < 0 ? gb_lane_refusal(lane) : 0);
    gb_lane_forget_rescued(lane);
    lane->rescuing = false;
    return rc;
}

static bool fails_in_same_lane(void *arg, struct gb_segment *segment)
{
    const struct gb_segment *saved = arg;
    return segment != saved && segment->lane == saved->lane && atomic_load(&segment->failing) &&
           gb_segment_is_log(segment) && segment->status != GB_SEGMENT_DRAINING &&
           segment->cleaning.phase != GB_PHASE_EMPTIED;
}

void gb_lane_saved(struct gb_lane *lane, struct gb_segment *segment)
{
    gb_lane_lock(lane);
    gb_lane_clean(lane, segment);
    /* It is in blocks that may still have to be written. */
    atomic_store(&lane->moved_to, lane->next_serial - 1);
    if (gb_segments_visit(&lane->store->segments, 0, fails_in_same_lane, segment) == NULL) {
        lane->lost_serial = 0;
    }
    /* A stream that was unfinished may have committed since; it does so with the lane locked. */
    atomic_store(&segment->stream_dirty, atomic_load(&segment->live_bytes) > 0);
    gb_lane_unlock(lane);
}
