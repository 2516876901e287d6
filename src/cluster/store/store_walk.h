/*
 * A walk over a store that may change meanwhile. It reads the objects as effects, many at once, and
 * visits every object that exists throughout.
 *
 * The order of a store's index differs from node to node and from run to run. So a walk that
 * another node may have to continue is divided into *sections*, by a fixed hash of the key. Each
 * section costs one pass over the index, and no memory.
 *
 * Threads: one at a time.
 * Blocks: on the device.
 */
#ifndef GB_CLUSTER_STORE_WALK_H
#define GB_CLUSTER_STORE_WALK_H

#include "cluster/store/bulk.h"

/* Zero it and set the first four fields. Free `keys` afterwards. */
struct gb_store_walk {
    size_t piece_bytes; /* a longer value is read as PIECEs of this length */
    unsigned sections;  /* at least 1 */
    unsigned section;   /* the earlier ones are complete */
    size_t reads_max;   /* in one step, up to GB_BULK_ITEMS_MAX */

    uint64_t cursor;
    /* The last keys found, each with its length and its object's size. Those from keys_at on are
     * unread. */
    struct gb_outbuf keys;
    size_t keys_at;
    bool has_last_keys; /* no keys of this section follow them */
    uint64_t offset;    /* bytes already read of the value of the key at keys_at */
    uint64_t version;   /* that value's version, while `offset` is not 0 */
};

static inline bool gb_store_walk_has_ended(const struct gb_store_walk *walk)
{
    return walk->section == walk->sections;
}

/* Takes one short step, which ends a section, finds more keys, or appends effects to `out`: at most
 * `bytes` of objects, or a single object or piece. Returns 0, -ENOMEM, or the error of a read; the
 * walk then stays at that object. */
int gb_store_walk_step(struct gb_store_walk *walk, struct gb_bulk *bulk, struct gb_outbuf *out,
                       size_t bytes);
/* Returns the key of the object at which the walk has failed, or of which it has read a piece. */
struct goblin_slice gb_store_walk_key(const struct gb_store_walk *walk);
/* Moves the walk past that object. */
void gb_store_walk_skip(struct gb_store_walk *walk);

#endif
