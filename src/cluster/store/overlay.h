/*
 * The overlay holds the state of each key that a leader has changed in entries that are not applied
 * yet. The leader looks a key up here before the data store, so that each request sees the writes
 * of the earlier ones.
 *
 * Each change adds a record. Records are added and dropped in log order, and a key's newest record
 * hides its older ones.
 */
#ifndef GB_CLUSTER_OVERLAY_H
#define GB_CLUSTER_OVERLAY_H

#include <goblin/goblin.h>

#define GB_OVERLAY_BUCKETS 8192u

/* The state of an object after the last request that was evaluated. */
struct gb_overlay_object {
    bool stored; /* the object exists, although it may have expired */
    struct goblin_info info;
    /* The entry that holds the object's PUT; 0: the value is only in the store. */
    uint64_t put_index;
    uint32_t put_offset; /* the offset of that PUT in the entry */
};

struct gb_overlay_record;

/* Zero it before use. Records are numbered from 1. */
struct gb_overlay {
    /* The records from dropped + 1 to last, addressed by number. */
    struct gb_overlay_record **ring;
    uint64_t capacity; /* a power of two */
    uint64_t dropped;  /* the records up to this number have been freed */
    uint64_t last;
    uint64_t buckets[GB_OVERLAY_BUCKETS]; /* the number of the newest record in each hash chain */
};

/* Records the key's new state. `index` is the entry that makes the change. Returns 0 or -ENOMEM. */
int gb_overlay_add(struct gb_overlay *overlay, struct goblin_slice key, uint64_t index,
                   const struct gb_overlay_object *object);
/* Copies the key's newest state to `object`. Returns false if the overlay has none. */
bool gb_overlay_find(const struct gb_overlay *overlay, struct goblin_slice key,
                     struct gb_overlay_object *object);
/* Removes the records with numbers above `last`, to undo the evaluation of a request. */
void gb_overlay_undo(struct gb_overlay *overlay, uint64_t last);
/* Drops the records of the entries up to `index`. */
void gb_overlay_drop(struct gb_overlay *overlay, uint64_t index);
void gb_overlay_fini(struct gb_overlay *overlay);

#endif
