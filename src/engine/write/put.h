/*
 * Publishing: appending a PUT record and making it the current value of its key. Puts, the
 * streaming writer, admission and garbage collection share this code. The header also declares the
 * checks that all kinds of writes have in common.
 */
#ifndef GB_ENGINE_PUT_H
#define GB_ENGINE_PUT_H

#include "engine/core/store.h"
#include "engine/log/lane.h"
#include "engine/log/order.h"

/* The arguments and results of gb_publish. */
struct gb_publication {
    struct gb_lane *lane; /* locked by the caller */
    uint64_t hash;
    struct gb_append append;
    const struct goblin_put_options *options;
    enum gb_form form;
    uint64_t object_size;          /* size of the payload: metadata and value */
    const void *resident_parts[2]; /* the first bytes of the payload, in up to two parts */
    size_t resident_len[2];
    /* Keep at least this many bytes resident, whatever the residency policy. */
    uint32_t resident_min;
    /* Not 0: this is a relocation, a new record for an existing object. It is published only if the
     * key's item still has this sequence, and takes over that item's metadata. */
    uint64_t source_sequence;
    int index_memory; /* the result of gb_catalog_ensure_memory; 0 for a relocation */
    /* Write no PUT record (admission.h). `resident_parts` must hold the whole payload. */
    bool ram_only;
    bool follows_miss;    /* a stream's key was among the recent misses when the stream began */
    bool needs_tombstone; /* internal: the log may hold an older value of the key */
    bool holds_block;     /* internal: the item is outside the lane's blocks (gb_arena_hold) */
    uint64_t version;     /* out: the key's version after the call; 0: none, or not looked up */
    uint64_t serial;      /* out: the write block to wait for */
};

/* Appends the record and allocates the item. Then, under the bucket's lock, checks the condition,
 * draws the sequence number and points the index at the item. Returns an enum goblin_answer or an
 * error; nothing is stored unless the result is GOBLIN_OK. */
int gb_publish(struct goblin *store, struct gb_publication *publication);

/* Allocates the publication's item in the arena, and copies key, list of extents and resident bytes
 * into it. The lane is locked. Returns NULL if RAM is short. */
struct gb_item *gb_publish_alloc_item(struct goblin *store, struct gb_publication *publication);

/* Stores a value that is too large for one record, through a writer. The caller has checked the
 * options. Returns as goblin_put. */
int gb_put_streamed(struct goblin *store, struct goblin_slice key, struct goblin_slice value,
                    const struct goblin_put_options *options, uint64_t *version);

/* Returns the options' condition without the bit that is no part of it. */
static inline unsigned gb_condition_of(const struct goblin_put_options *options)
{
    return options->condition & ~GOBLIN_IN_ORDER;
}

/* Checks the options' condition against the key's item, which is NULL for an absent key. Returns
 * GOBLIN_OK, GOBLIN_EXISTS, GOBLIN_MISS or GOBLIN_CHANGED. */
int gb_check_condition(const struct goblin_put_options *options, const struct gb_item *item);

/* Returns the options of a delete in the form that gb_check_put validates. */
static inline struct goblin_put_options gb_delete_options(struct goblin_put_options options)
{
    if (gb_condition_of(&options) == (GOBLIN_IF_VERSION | GOBLIN_OR_ABSENT)) {
        options.condition &= ~GOBLIN_OR_ABSENT;
    }
    return options;
}

/* Returns whether a write that has ended with *result is worth another try: it lacked RAM, and
 * this call has ended the warming, removed expired objects or waited for an eviction. Turns
 * GB_MUST_EVICT into -ENOMEM, and serves GB_MUST_SAVE. *tries is 0 at a write's first call. Call
 * with no lock held. */
bool gb_put_purge_for_retry(struct goblin *store, int *result, unsigned *tries);

/* Subtracts `by_ms`, which is positive, from the key's expiry if that was set before the open
 * (gc/catch_up.h). Returns as goblin_amend. */
int gb_amend_shorten(struct goblin *store, struct goblin_slice key, int64_t by_ms, bool nowait);

/* Counts a `nowait` operation that would have had to wait, and returns -EAGAIN. */
int gb_would_wait(struct goblin *store);

/* Converts a caller's expiry time to the form that records hold. A time before 1970 becomes 1,
 * which is just as expired, and the latest time is in the year 2527. With `steady_expiry` the
 * result is in the store's own time (core/steady.h). */
static inline int64_t gb_put_expiry(const struct goblin *store, int64_t expires_ms)
{
    expires_ms = expires_ms < 0 ? 1 : (int64_t)gb_min((uint64_t)expires_ms, GB_SIZE_MASK);
    if (expires_ms == 0 || !store->options.steady_expiry) {
        return expires_ms;
    }
    struct gb_steady *steady = (struct gb_steady *)(uintptr_t)&store->uptime.steady;
    return gb_steady_import(steady, &store->options, expires_ms);
}

/* Checks that the store is writable, and that the key, the value's length and the options are
 * valid. Returns 0 or the error for the caller. */
int gb_check_put(const struct goblin *store, struct goblin_slice key, uint64_t value_len,
                 const struct goblin_put_options *options);

#endif
