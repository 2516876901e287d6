/*
 * Copies live records from a victim segment to the end of their lane, so that the victim can be
 * freed. empty.c decides which records to move.
 *
 * An object is looked up in the index, not taken from its old record, so the copy has its current
 * state. The copy gets a new sequence number, and is published only if the index still refers to
 * the object that was copied. If a concurrent write has replaced the object, the copy is discarded.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_RELOCATE_H
#define GB_ENGINE_RELOCATE_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

enum gb_move_purpose {
    GB_MOVE_TO_COLLECT,
    GB_MOVE_TO_REINSERT, /* from eviction, which halves the object's access count (reinsertion.c) */
    GB_MOVE_PAST_WATERMARK, /* likewise, but only the PUT record has to be newer */
};

/* The state of moving records out of one segment. */
struct gb_mover {
    struct goblin *store;
    struct gb_segment *segment; /* the victim */
    enum gb_move_purpose purpose;
    /* For one payload; GB_MOVE_PAST_WATERMARK needs only GB_PACKED_MAX bytes. */
    unsigned char *buffer;
    struct gb_segment_reader payloads;
    struct gb_readahead ahead; /* read-ahead for `payloads` */
    uint64_t moved_bytes;      /* size of the records written so far (gb_span) */
    uint64_t cost_bytes;       /* the same, as writers are charged for it: see log/throttle.h */
    /* The record being collected, if it is a member of an unsettled batch; else all zero. Only its
     * sequence and membership are used. */
    struct gb_record member;
    uint64_t sequence; /* of the record being collected; 0: none, or an extent */
    int sync_error;    /* of the batches, before a tombstone; it is not tried again */
    /* The error of the read that kept the last object from moving; 0: none. See also
     * `payloads.bad_block`. */
    int read_error;
    bool member_written; /* a new record carries the membership of `member` */
};

/* Returns whether a move leaves a payload of this form and size where it is. A long direct payload
 * has the layout of an extent, so it becomes one. */
static inline bool gb_mover_leaves_payload(const struct gb_mover *mover, enum gb_form form,
                                           uint64_t size)
{
    return mover->purpose == GB_MOVE_PAST_WATERMARK &&
           (form == GB_FORM_EXTENTS || size > GB_PACKED_MAX);
}

/* Prepares to move records out of `segment`. A store has one mover at a time, and keeps the buffers
 * for the next. Returns 0 or a negative error; call gb_mover_fini only after success. */
int gb_mover_init(struct gb_mover *mover, struct goblin *store, struct gb_segment *segment);
void gb_mover_fini(struct gb_mover *mover);
/* Counts a record that was appended on behalf of the victim. */
void gb_mover_count(struct gb_mover *mover, uint32_t key_len, uint64_t payload_len);
/* Frees the mover's buffers if they have been unused for `min_age_ns`. */
void gb_mover_trim(struct goblin *store, int64_t min_age_ns);

/* Moves the parts of the key's object that are in the victim: its payload, some of its extents, or
 * its list of extents. In store mode a damaged value moves too, and stays damaged. Returns 0 if the
 * object was moved or had no part there; GOBLIN_ECORRUPT for a damaged value in a cache; otherwise
 * the error of a read (also in `read_error`) or a write. */
int gb_relocate_object(struct gb_mover *mover, struct goblin_slice key);

/* The treatment of live objects in gb_relocate_small_objects. */
enum gb_live_objects {
    GB_LIVE_MOVE_SMALL,  /* moves the small ones, under one hold of the lane's lock */
    GB_LIVE_SKIP_UNREAD, /* counts those that have not been read as finished */
    GB_LIVE_MOVE_READ,   /* skips likewise, and moves the small ones among the others */
    GB_LIVE_VISIT,       /* leaves all to the caller */
};

#define GB_RELOCATE_GROUP_BYTES (256 * GB_KIB) /* the most payload that one call moves */

/* Handles up to GB_SEGMENT_READER_PREVIEW entries at once, as a fast path for the most common
 * records: plain PUTs, replaced or live. Returns a bit for each entry that is finished. The caller
 * must handle the others, which are special cases or have failed. */
uint32_t gb_relocate_small_objects(struct gb_mover *mover, const struct gb_entry *entries,
                                   size_t count, enum gb_live_objects live_objects);

/* Appends a DELETE or META record again, updated to the key's current state, because it may still
 * override a record in an older segment. Appends nothing if a newer value on disk has made the
 * record unnecessary. Returns 0 or the error of the append. */
int gb_relocate_delete_or_meta(struct gb_mover *mover, const struct gb_entry *entry);

/* Appends a STANDIN record for `mover->member`, unless there is no such member or a new record
 * already carries its membership. Returns 0 or the error of the append. */
int gb_relocate_write_standin(struct gb_mover *mover);
/* Appends a copy of a record without a key: a CLEAR, VOID or STANDIN. Returns 0 or the error of the
 * append. */
int gb_relocate_keyless(struct gb_mover *mover, const struct gb_record *record);

/* Returns whether the object's record or any of its extents is in the segment `slot`. */
bool gb_relocate_is_in(const struct gb_item *item, uint32_t slot);
/* Returns whether an object of the form GB_FORM_EXTENTS has an extent in the segment `slot`. */
bool gb_relocate_has_extent_in(const struct gb_item *item, uint32_t slot);

/* Appends a tombstone for a dropped object, of whose key other segments may hold records. Appends
 * nothing if the key has an object on disk again. Returns 0 or the error of the append. */
int gb_relocate_write_tombstone(struct gb_mover *mover, struct goblin_slice key);

#endif
