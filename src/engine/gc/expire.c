/* Deleting what has expired, some buckets of the index at a time. */
#include "engine/gc/expire.h"

#include <stdlib.h>
#include <string.h>

#include "engine/log/batches.h"
#include "engine/log/lane.h"

#define ROUND_BUCKETS 512u
#define AGAIN_MAX     4u            /* times over the same buckets */
#define ROUND_BYTES   (32 * GB_KIB) /* of keys; more than one bucket's longest */

/* Keys found in a round, each behind its length. */
struct harvest {
    struct goblin *store;
    unsigned char *bytes;
    size_t len;
    bool spilled; /* some did not fit */
    bool waits;   /* some that a store must not say of on its own */
};

static bool is_expired(struct goblin *store, const struct gb_item *item)
{
    int64_t expires = gb_item_expiry(item);
    return gb_expired(expires, gb_store_expiry_now_ms(store));
}

/* A crash that takes it back, with a batch, brings back what was there before: no record may say
 * that nothing is there. */
static bool must_wait(const struct goblin *store, const struct gb_item *item)
{
    return store->options.mode == GOBLIN_MODE_STORE &&
           gb_batches_may_undo(&store->batches,
                               atomic_load_explicit(&item->sequence, memory_order_relaxed));
}

static void gather(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct harvest *harvest = arg;
    uint32_t key_len = gb_item_key_len(item);
    bool expired = is_expired(harvest->store, item);
    if (expired && must_wait(harvest->store, item)) {
        harvest->waits = true;
        expired = false;
    }
    bool fits = harvest->len + sizeof(key_len) + key_len <= ROUND_BYTES;
    harvest->spilled |= expired && !fits;
    if (!expired || !fits) {
        return;
    }
    memcpy(harvest->bytes + harvest->len, &key_len, sizeof(key_len));
    memcpy(harvest->bytes + harvest->len + sizeof(key_len), gb_item_key(item), key_len);
    harvest->len += sizeof(key_len) + key_len;
}

static int bury(struct goblin *store, const unsigned char *key, uint32_t key_len)
{
    uint64_t hash = gb_index_hash(store->index, key, key_len);
    struct gb_lane *lane = gb_store_lane(store, key, key_len);
    struct gb_append append = {
        .record = {.type = GB_RECORD_DELETE, .key_len = (uint16_t)key_len},
        .key = key,
        .claim = GB_CLAIM_DELETE,
    };
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        struct gb_locked locked;
        gb_index_lock(store->index, hash, &locked);
        struct gb_item *item = gb_index_find_locked(&locked, key, key_len);
        bool expired = item != NULL && is_expired(store, item) && !must_wait(store, item);
        uint64_t sequence = 0;
        if (expired) {
            sequence = gb_store_next_sequence(store);
            append.record.version = atomic_load_explicit(&item->version, memory_order_relaxed);
            gb_store_forget_locked(store, &locked, item);
        }
        gb_index_unlock(&locked);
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

static void forget(struct goblin *store, const unsigned char *key, uint32_t key_len)
{
    struct gb_locked locked;
    gb_index_lock(store->index, gb_index_hash(store->index, key, key_len), &locked);
    const struct gb_item *item = gb_index_find_locked(&locked, key, key_len);
    if (item != NULL && is_expired(store, item)) {
        gb_store_forgetful(store, item);
        gb_store_forget_locked(store, &locked, item);
        gb_tally_add_shared(&store->tally, GB_COUNT_left_expired, 1);
    }
    gb_index_unlock(&locked);
}

/* Goes on from *cursor. 1: some were left, and may go the next time; 0; or a fault. */
static int expire_from(struct goblin *store, uint64_t *cursor)
{
    struct harvest harvest = {.store = store, .bytes = malloc(ROUND_BYTES)};
    if (harvest.bytes == NULL) {
        return -ENOMEM;
    }
    uint32_t buckets = 0;
    do {
        gb_index_scan_bucket(store->index, cursor, gather, &harvest);
        buckets++;
    } while (*cursor != 0 && buckets < ROUND_BUCKETS && harvest.len < ROUND_BYTES / 2);
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < harvest.len;) {
        uint32_t key_len = 0;
        memcpy(&key_len, harvest.bytes + at, sizeof(key_len));
        const unsigned char *key = harvest.bytes + at + sizeof(key_len);
        if (store->options.mode == GOBLIN_MODE_CACHE) {
            forget(store, key, key_len);
        } else {
            rc = bury(store, key, key_len);
        }
        at += sizeof(key_len) + key_len;
    }
    free(harvest.bytes);
    if (harvest.waits) {
        int settled = gb_batches_settle(store); /* for the next round */
        rc = rc < 0 ? rc : settled;
    }
    return rc < 0 ? rc : harvest.waits || harvest.spilled;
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
        .objects = gb_tally_get(&store->tally, GB_COUNT_left_expired), /* during recovery */
    };
    uint64_t cursor = 0;
    do {
        gb_index_scan_bucket(store->index, &cursor, count_if_expired, &count);
    } while (cursor != 0);
    gb_tally_add_shared(&store->tally, GB_COUNT_expired_at_open, count.objects);
}

int gb_expire_some(struct goblin *store)
{
    int rc = 0;
    if (atomic_exchange(&store->residency.clogged, false)) {
        gb_expire_all(store);
    } else if (atomic_load_explicit(&store->expiring, memory_order_relaxed)) {
        rc = expire_from(store, &store->cleaning.expire_cursor);
    }
    return rc < 0 ? rc : 0;
}

void gb_expire_all(struct goblin *store)
{
    uint64_t cursor = 0;
    int rc = 0;
    do {
        uint64_t start = cursor;
        rc = expire_from(store, &cursor);
        for (unsigned i = 0; rc == 1 && i < AGAIN_MAX; i++) {
            cursor = start;
            rc = expire_from(store, &cursor);
        }
    } while (rc >= 0 && cursor != 0);
}
