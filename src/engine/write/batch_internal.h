/*
 * The state of a *batch*, an atomic group of puts and deletes, during goblin_batch_commit. Only two
 * files use it. batch.c locks the keys' *lanes* (the append streams of the log), checks the
 * conditions and appends a record for each change; if it lacks space or memory, it waits and makes
 * another *attempt*. batch_publish.c then *publishes* the batch, which makes the changes visible in
 * the index.
 *
 * An *item* is an object's entry in the index: a header, the key, and the *resident* bytes of the
 * value, which are those kept in RAM.
 */
#ifndef GB_ENGINE_BATCH_INTERNAL_H
#define GB_ENGINE_BATCH_INTERNAL_H

#include <goblin/batch.h>

#include "engine/log/lane_internal.h"

/* A *member* of the batch: one change that takes effect, with its record and item. Of several
 * changes to one key, only the last becomes a member. */
struct gb_batch_member {
    struct goblin_change *change;
    const struct goblin_put_options *options;
    struct gb_lane *lane;
    struct gb_locked locked; /* the key's hash and, while publishing, its bucket lock */
    struct gb_item *item;    /* a put's new item while it is held; otherwise NULL */
    struct gb_record record;
    /* Location of the payload on disk. */
    uint64_t place;
    /* The key had no item, and publishing has added it to the hash table. */
    bool inserted;
};

/* The batch's request for memory in the index. A cache must evict nothing for a batch whose
 * conditions fail, but cannot evict while the lanes are locked to check them. So the request is
 * made twice if necessary:
 * 1. With GB_INDEX_FREE_MEMORY, which only takes what is free. If that fails, the conditions hold
 *    and the batch would enlarge the index, the attempt ends with -EAGAIN.
 * 2. With GB_INDEX_ANY_MEMORY in all later attempts. A failure is then final: -ENOMEM. */
struct gb_index_request {
    uint32_t keys;
    uint64_t key_bytes;
    enum { GB_INDEX_FREE_MEMORY, GB_INDEX_ANY_MEMORY } source;
    int result; /* of gb_catalog_ensure_memory in the current attempt */
};

struct gb_batch {
    struct goblin *store;
    struct goblin_change *changes; /* the caller's array */
    size_t change_count;
    bool nowait;     /* it gets one attempt, which returns -EAGAIN rather than wait */
    bool is_ordered; /* a crash keeps it only with all earlier ordered changes (log/order.h) */
    /* The batch may be acknowledged before its records are written, so a cache notes its keys in a
     * file. After a kill, recovery then drops their outdated values (log/pending.h). */
    bool buffered;
    /* In the order of the changes; only the last change of each key. */
    struct gb_batch_member *members;
    struct gb_locked **locks; /* the members' `locked`, for gb_index_lock_many */
    uint16_t *table; /* hash table for finding duplicate keys: member index + 1; 0: empty */
    uint64_t table_mask;
    uint32_t count;
    uint32_t lanes;            /* a bit for each lane with a member */
    uint32_t appended_lanes;   /* a bit for each lane with a record of the current attempt */
    enum gb_priority priority; /* how much of the log's last free space it may use */
    uint64_t bytes;            /* keys, metadata and values */
    /* RAM that the new items need: for their resident bytes, and for headers and keys. */
    uint64_t resident_bytes;
    uint64_t bare_bytes;
    struct gb_index_request index;
    /* For each lane: the space that its records need, and the serial number of the write buffer
     * that holds the last of them. A durable commit waits until that buffer is on disk. */
    struct gb_load loads[GB_LANES_MAX];
    uint64_t serials[GB_LANES_MAX];
    size_t which; /* index of the change whose condition failed, or GB_BATCH_NO_CHANGE */
};

/* Returns the length of the *payload*: the metadata and the value together. */
static inline uint64_t gb_batch_payload_len(const struct gb_batch_member *member)
{
    return member->change->remove ? 0 : member->options->meta.len + member->change->value.len;
}

static inline uint32_t gb_batch_key_len(const struct gb_batch_member *member)
{
    return (uint32_t)member->change->key.len;
}

/* Makes all changes visible at once, with all their buckets locked. An error changes nothing. */
int gb_batch_publish(struct gb_batch *batch);

#endif
