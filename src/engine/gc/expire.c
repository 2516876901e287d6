/*
 * Removes expired objects. Each round first copies their keys out of a part of the index, and
 * then removes them one by one: a tombstone needs the lane's lock, which comes before a bucket's.
 */
#include "engine/gc/expire.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/log/batches.h"
#include "engine/log/lane.h"

#define ROUND_STEPS 512u
#define RESCANS_MAX 4u /* repeated scans of the same objects in gb_expire_all */
/* Buffer for a round's keys; exceeds the longest keys of one step. */
#define ROUND_BYTES (32 * GB_KIB)

/* The expired keys found in one round. `bytes` holds each as a uint32_t length followed by the
 * key. */
struct expired_keys {
    struct goblin *store;
    unsigned char *bytes;
    size_t len;
    bool overflowed; /* some keys did not fit in `bytes` */
    bool unsettled;  /* some keys were skipped because of must_wait_for_batch */
};

static bool is_expired(struct goblin *store, const struct gb_item *item)
{
    int64_t expires = gb_item_expiry(item);
    return gb_expired(expires, gb_store_expiry_now_ms(store));
}

/* Returns whether the item may belong to a batch that a crash can still undo. That would restore
 * the key's previous value, so store mode must not write a tombstone for the key yet. */
static bool must_wait_for_batch(const struct goblin *store, const struct gb_item *item)
{
    return store->options.mode == GOBLIN_MODE_STORE &&
           gb_batches_may_undo(&store->batches,
                               atomic_load_explicit(&item->sequence, memory_order_relaxed));
}

/* Index visitor: adds the item's key to the list if the item has expired and may be removed now. */
static void collect_expired_key(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct expired_keys *found = arg;
    uint32_t key_len = gb_item_key_len(item);
    bool expired = is_expired(found->store, item);
    if (expired && must_wait_for_batch(found->store, item)) {
        found->unsettled = true;
        expired = false;
    }
    bool fits = found->len + sizeof(key_len) + key_len <= ROUND_BYTES;
    found->overflowed |= expired && !fits;
    if (!expired || !fits) {
        return;
    }
    memcpy(found->bytes + found->len, &key_len, sizeof(key_len));
    memcpy(found->bytes + found->len + sizeof(key_len), gb_item_key(item), key_len);
    found->len += sizeof(key_len) + key_len;
}

/* Removes the key's object and appends a tombstone, if the object is still expired (store mode).
 * Returns 0 or the error of the append. */
static int expire_with_tombstone(struct goblin *store, const unsigned char *key, uint32_t key_len)
{
    struct gb_lane *lane = gb_store_lane(store, key, key_len);
    struct gb_append append = {
        .record = {.type = GB_RECORD_DELETE, .key_len = (uint16_t)key_len},
        .key = key,
        .claim = GB_CLAIM_DELETE,
    };
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        struct gb_lookup lookup;
        struct gb_item *item = gb_catalog_lock(store, key, key_len, &lookup);
        bool expired = item != NULL && is_expired(store, item) && !must_wait_for_batch(store, item);
        uint64_t sequence = 0;
        if (expired) {
            sequence = gb_store_next_sequence(store);
            append.record.version = atomic_load_explicit(&item->version, memory_order_relaxed);
            gb_store_forget_locked(store, &lookup.locked, item);
        }
        gb_catalog_unlock(&lookup);
        if (expired) {
            (void)gb_lane_commit(lane, &append, sequence);
            gb_tally_add(&lane->tally, GB_COUNT_left_expired, 1);
        } else {
            gb_lane_cancel(lane, &append);
        }
    }
    gb_lane_unlock(lane);
    return rc;
}

/* Removes the key's object from the index without writing a record, if the object is still expired
 * (cache mode). */
static void expire_without_record(struct goblin *store, const unsigned char *key, uint32_t key_len)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_CACHE);
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key, key_len, &lookup);
    if (item != NULL && is_expired(store, item)) {
        gb_store_note_unindexed(store, item);
        gb_store_forget_locked(store, &lookup.locked, item);
        gb_tally_add_shared(&store->tally, GB_COUNT_left_expired, 1);
    }
    gb_catalog_unlock(&lookup);
}

/* Removes the expired objects of some steps from the cursor on, and advances it. Returns 0; 1
 * if it skipped objects that another scan of these steps may remove; or a negative error. */
static int expire_from(struct goblin *store, struct gb_catalog_cursor *cursor)
{
    struct expired_keys found = {.store = store, .bytes = malloc(ROUND_BYTES)};
    if (found.bytes == NULL) {
        return -ENOMEM;
    }
    int64_t now_ms = gb_store_expiry_now_ms(store);
    uint32_t steps = 0;
    while (gb_catalog_step_expired(store, cursor, now_ms, collect_expired_key, &found) &&
           ++steps < ROUND_STEPS && found.len < ROUND_BYTES / 2) {
    }
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < found.len;) {
        uint32_t key_len = 0;
        memcpy(&key_len, found.bytes + at, sizeof(key_len));
        GB_DEV_ASSERT(at + sizeof(key_len) + key_len <= found.len);
        const unsigned char *key = found.bytes + at + sizeof(key_len);
        if (store->options.mode == GOBLIN_MODE_CACHE) {
            expire_without_record(store, key, key_len);
        } else {
            rc = expire_with_tombstone(store, key, key_len);
        }
        at += sizeof(key_len) + key_len;
    }
    free(found.bytes);
    if (found.unsettled) {
        int settled = gb_batches_settle(store); /* so that the next scan can remove those keys */
        rc = rc < 0 ? rc : settled;
    }
    return rc < 0 ? rc : found.unsettled || found.overflowed;
}

struct expired_count {
    int64_t now_ms;
    uint64_t objects;
};

static void count_if_expired(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct expired_count *count = arg;
    count->objects += gb_expired(gb_item_expiry(item), count->now_ms);
}

void gb_expire_count_at_open(struct goblin *store)
{
    if (!atomic_load(&store->expiring) || store->options.keep_expired) {
        return;
    }
    struct expired_count count = {
        .now_ms = gb_store_now_ms(store),
        .objects = gb_tally_get(&store->tally, GB_COUNT_left_expired), /* removed during recovery */
    };
    struct gb_catalog_cursor cursor = {0};
    while (gb_catalog_step_expired(store, &cursor, count.now_ms, count_if_expired, &count)) {
    }
    gb_tally_add_shared(&store->tally, GB_COUNT_expired_at_open, count.objects);
}

int gb_expire_some(struct goblin *store)
{
    int rc = 0;
    /* The clock hand is short of memory and has met expired objects that it may not remove. */
    if (atomic_exchange(&store->residency.needs_expiry, false)) {
        gb_expire_all(store);
    } else if (atomic_load_explicit(&store->expiring, memory_order_relaxed)) {
        rc = expire_from(store, &store->cleaning.expire_cursor);
    }
    return rc < 0 ? rc : 0;
}

void gb_expire_all(struct goblin *store)
{
    struct gb_catalog_cursor cursor = {0};
    int rc = 0;
    do {
        const struct gb_catalog_cursor start = cursor;
        rc = expire_from(store, &cursor);
        for (unsigned i = 0; rc == 1 && i < RESCANS_MAX; i++) {
            cursor = start;
            rc = expire_from(store, &cursor);
        }
    } while (rc >= 0 && !gb_catalog_cursor_is_at_start(&cursor));
}
