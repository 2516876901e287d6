/*
 * Moving what lives in a segment to the head of its lane, so that the segment can be freed. What
 * moves is found through the index and not through its record, so an object is moved (or not found
 * worth it) as it is now. A move takes a fresh sequence and publishes only if the slot still names
 * what was copied.
 */
#ifndef GB_ENGINE_RELOCATE_H
#define GB_ENGINE_RELOCATE_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

struct gb_mover {
    struct goblin *store;
    struct gb_segment *segment; /* what is being emptied */
    struct gb_segment_reader payloads;
    struct gb_readahead ahead; /* of these */
    uint64_t moved_bytes;      /* spans written so far */
    uint64_t cost_bytes;       /* the same, as writers are charged: see throttle.h */
    struct gb_record member;   /* of a batch, if the record that is dealt with counts only with the
                                rest of it: its sequence and membership */
    int read_error;            /* if that is why the last object was not moved; see `bad_block` of
                                  `payloads` */
    bool bound;                /* that has a record again */
};

/* One at a time: the cleaner's. Its memory stays for the next one. */
int gb_mover_init(struct gb_mover *mover, struct goblin *store, struct gb_segment *segment);
void gb_mover_fini(struct gb_mover *mover);
/* Gives that back if there has been no mover for `min_age_ns`. */
void gb_mover_trim(struct goblin *store, int64_t min_age_ns);

/* Moves what the object has in the segment: its payload or some extents of it, or the list of them.
 * In store mode a damaged value moves too, and stays damaged. Returns 0 if it was moved or nothing
 * of it was there; GOBLIN_ECORRUPT for a cache's damaged value; otherwise the error of reading
 * (`read_error`) or writing it. */
int gb_relocate_object(struct gb_mover *mover, struct goblin_slice key);

/* The short way for what most records are: plain puts that have been replaced, or that are small
 * and live. These are moved, if `moves`, with the lane locked once. Returns a bit for each entry,
 * of up to GB_SEGMENT_READER_PREVIEW, that is dealt with; whatever is special, or fails, is not. */
uint32_t gb_relocate_several(struct gb_mover *mover, const struct gb_entry *entries, size_t count,
                             bool moves);

/* Moves a tombstone that still guards against something older, or a META that still amends
 * something older. */
int gb_relocate_amendment(struct gb_mover *mover, const struct gb_entry *entry);

/* Sees to it that there is a record for the member that the mover deals with, if it has one. */
int gb_relocate_stand_in(struct gb_mover *mover);
/* Moves a record without a key as it is. */
int gb_relocate_keyless(struct gb_mover *mover, const struct gb_record *record);

/* Whether the object has something in the slot. */
bool gb_relocate_is_in(const struct gb_item *item, uint32_t slot);
/* Whether an object in extents has one in the slot. */
bool gb_relocate_touches(const struct gb_item *item, uint32_t slot);

/* The object of the key has left, and records of it may lie elsewhere: a tombstone says so. */
int gb_relocate_bury(struct gb_mover *mover, struct goblin_slice key);

#endif
