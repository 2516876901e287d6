/*
 * The keys that a leader has changed in entries which are not applied yet. Records are added and
 * dropped in log order; a newer one of a key hides the older.
 */
#ifndef GB_CLUSTER_OVERLAY_H
#define GB_CLUSTER_OVERLAY_H

#include <goblin/goblin.h>

#define GB_OVERLAY_BUCKETS 8192u

/* An object as of the last decision. */
struct gb_overlay_object {
    bool stored; /* it may have expired */
    struct goblin_info info;
    uint64_t put_index;  /* of the entry that holds its PUT; 0: only the store has it */
    uint32_t put_offset; /* of the effect in it */
};

struct gb_overlay_record;

/* Zero it first. Records are numbered from 1. */
struct gb_overlay {
    struct gb_overlay_record **ring;
    uint64_t capacity; /* a power of two */
    uint64_t dropped;  /* records up to this one are gone */
    uint64_t last;
    uint64_t buckets[GB_OVERLAY_BUCKETS]; /* the newest record of each chain */
};

/* 0 or -ENOMEM. `index`: of the entry that makes the change. */
int gb_overlay_add(struct gb_overlay *overlay, struct goblin_slice key, uint64_t index,
                   const struct gb_overlay_object *object);
bool gb_overlay_find(const struct gb_overlay *overlay, struct goblin_slice key,
                     struct gb_overlay_object *object);
/* Takes back the records after `last`. */
void gb_overlay_undo(struct gb_overlay *overlay, uint64_t last);
/* Drops the records of entries up to `index`. */
void gb_overlay_drop(struct gb_overlay *overlay, uint64_t index);
void gb_overlay_fini(struct gb_overlay *overlay);

#endif
