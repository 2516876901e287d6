/*
 * The *overlay* is a Raft leader's table of the changes that it has logged, but not yet applied to
 * its data store.
 *
 * The leader *evaluates* each request, which means that it checks the request's conditions and
 * computes its changes, and puts the result in an *entry* of the log. The store changes only after
 * a majority has the entry, but the next request cannot wait for that. So the leader looks a key up
 * here before the store, and each request sees the writes of the earlier ones. For example, if
 * entry 7 creates a key, a second "put if absent" must fail even while entry 7 is uncommitted.
 *
 * Each change adds a *record* with the key's new state, but without its value, which stays in the
 * entry. Records are added and dropped in log order, and a key's newest record hides its older
 * ones.
 */
#ifndef GB_CLUSTER_OVERLAY_H
#define GB_CLUSTER_OVERLAY_H

#include <goblin/goblin.h>

#define GB_OVERLAY_BUCKETS 8192u

/* The state of an object after the last request that was evaluated. */
struct gb_overlay_object {
    bool stored;             /* the object exists, although it may have expired */
    struct goblin_info info; /* its version, size, expiry and other attributes */
    /* The log index of the entry with the put that holds the object's value; 0: the value is only
     * in the store. */
    uint64_t put_index;
    uint32_t put_offset; /* the offset of that put in the entry */
};

struct gb_overlay_record;

/* Zero it before use. Records are numbered from 1. */
struct gb_overlay {
    /* The records from dropped + 1 to last, addressed by number. */
    struct gb_overlay_record **ring;
    uint64_t capacity;                    /* a power of two */
    uint64_t dropped;                     /* the records up to this number have been freed */
    uint64_t last;                        /* the number of the newest record */
    uint64_t buckets[GB_OVERLAY_BUCKETS]; /* the number of the newest record in each hash chain */
};

/* Records the key's new state. `index` is the entry that makes the change. Returns 0 or -ENOMEM. */
int gb_overlay_add(struct gb_overlay *overlay, struct goblin_slice key, uint64_t index,
                   const struct gb_overlay_object *object);
/* Copies the key's newest state to `object`. Returns false if the overlay has none. */
bool gb_overlay_find(const struct gb_overlay *overlay, struct goblin_slice key,
                     struct gb_overlay_object *object);
/* Undoes the evaluation of a request, by removing the records with numbers above `last`. Pass the
 * value that overlay->last had before the request. */
void gb_overlay_undo(struct gb_overlay *overlay, uint64_t last);
/* Drops the records of the entries up to `index`. Call it once those have been applied, or with
 * UINT64_MAX to empty the overlay. */
void gb_overlay_drop(struct gb_overlay *overlay, uint64_t index);
void gb_overlay_fini(struct gb_overlay *overlay);

#endif
