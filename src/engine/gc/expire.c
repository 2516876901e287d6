/*
 * Removes expired objects.
 *
 * Problem: The index has no order by expiry, so only a walk finds them. A write that lacks RAM
 * needs their memory, but cannot wait for a walk of all keys.
 *
 * Method: A *pass* walks the catalog. It begins only when the earliest expiry (core/earliest.h) is
 * due, and computes the next one on its way. The cleaner advances it by a few thousand keys at a
 * time, and so does a write that lacks RAM. Keys that expire together are often neighbours in the
 * packed index, so a *probe* first walks from the key with the earliest expiry, for as long as it
 * finds expired objects. A write that finds none probes once more, from a sample. Both walks work
 * in *rounds*, which copy keys out and then remove them one by one: a tombstone needs the lane's
 * lock, which comes before a bucket's.
 *
 * Invariants: An object with an expiry is either ahead of the pass, or counted in `earliest`.
 */
#include "engine/gc/expire.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/log/batches.h"
#include "engine/log/lane.h"

#define ROUND_STEPS        64u
#define CLEANER_STEPS      512u
/* The steps of a write, for some thousand keys. A step of the packed index covers more of them. */
#define WRITE_STEPS_HASHED 1024u
#define WRITE_STEPS_PACKED 64u
#define SHORT_SEARCH_SHARE 8u /* of those steps, for each further search of a write */
/* A write stops once it has removed these bytes of keys: each removal may merge two leaves. */
#define WRITE_KEY_BYTES    (32 * GB_KIB)
/* The cleaner repeats its steps up to these limits, while hurried or each finds an object. */
#define TIMES_MAX          16u
#define REMOVALS_MAX       24000
/* Buffer for a round's keys; exceeds the longest keys of one step. */
#define ROUND_BYTES        (32 * GB_KIB)

/* What one call may still do. It ends when either is used up. */
struct allowance {
    uint32_t steps;
    uint64_t key_bytes; /* of expired keys */
};

/* The expired keys found in one round. `bytes` holds each as a uint32_t length followed by the
 * key. */
struct expired_keys {
    struct goblin *store;
    unsigned char *bytes;
    size_t len;
    struct allowance left; /* for this round and the following ones */
    bool unsettled;        /* some keys were skipped because of must_wait_for_batch */
};

void gb_expire_init(struct gb_expiry_scan *expiry)
{
    gb_earliest_init(&expiry->earliest);
    (void)pthread_mutex_init(&expiry->lock, NULL);
}

void gb_expire_fini(struct gb_expiry_scan *expiry)
{
    gb_earliest_fini(&expiry->earliest);
    (void)pthread_mutex_destroy(&expiry->lock);
}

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

/* Counts an object that stays among those of the next pass. `item` may be NULL. */
static void note_remaining(struct goblin *store, const struct gb_item *item)
{
    if (item != NULL) {
        gb_earliest_note(&store->expiry.earliest, gb_item_key_slice(item), gb_item_expiry(item));
    }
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
    if (!expired || !fits) {
        note_remaining(found->store, item);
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
        } else {
            note_remaining(store, item);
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
        bool removed = gb_store_forget_locked(store, &lookup.locked, item);
        gb_tally_add_shared(&store->tally, GB_COUNT_left_expired, removed);
    } else {
        note_remaining(store, item);
    }
    gb_catalog_unlock(&lookup);
}

/* Removes the objects of the collected keys. Returns their number, or the error of a write. */
static int remove_collected(struct goblin *store, const struct expired_keys *found)
{
    int count = 0;
    for (size_t at = 0; at < found->len; count++) {
        uint32_t key_len = 0;
        memcpy(&key_len, found->bytes + at, sizeof(key_len));
        GB_DEV_ASSERT(at + sizeof(key_len) + key_len <= found->len);
        const unsigned char *key = found->bytes + at + sizeof(key_len);
        int rc = 0;
        if (store->options.mode == GOBLIN_MODE_CACHE) {
            expire_without_record(store, key, key_len);
        } else {
            rc = expire_with_tombstone(store, key, key_len);
        }
        if (rc < 0) {
            /* This object and the following ones remain, so another pass is due. */
            gb_earliest_note(&store->expiry.earliest, (struct goblin_slice){key, key_len}, 1);
            return rc;
        }
        at += sizeof(key_len) + key_len;
    }
    return count;
}

/* Takes one round of the walk, which ends after the last key. Returns as remove_collected. */
static int take_round(struct gb_expiry_walk *walk, struct expired_keys *found)
{
    struct goblin *store = found->store;
    int64_t now_ms = gb_store_expiry_now_ms(store);
    found->len = 0;
    for (uint32_t i = 0;
         walk->active && i < ROUND_STEPS && found->left.steps > 0 && found->len < ROUND_BYTES / 2;
         i++) {
        found->left.steps--;
        walk->active =
            gb_catalog_step_expired(store, &walk->cursor, now_ms, collect_expired_key, found);
    }
    found->left.key_bytes -= gb_min(found->left.key_bytes, found->len);
    return remove_collected(store, found);
}

/* If an expiry is due, aims the probe at its key, and begins a pass unless one is active. */
static void begin_walks(struct goblin *store)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    if (!gb_earliest_is_due(&expiry->earliest, gb_store_expiry_now_ms(store))) {
        return;
    }
    struct gb_keybuf key;
    if (!expiry->probe.active && gb_earliest_take_key(&expiry->earliest, &key)) {
        gb_catalog_seek(store, &expiry->probe.cursor, gb_keybuf_key(&key));
        expiry->probe.active = true;
    }
    if (!expiry->pass.active) {
        GB_DEV_ASSERT(gb_catalog_cursor_is_at_start(&expiry->pass.cursor));
        gb_earliest_reset(&expiry->earliest);
        expiry->pass.active = true;
    }
}

/* Takes rounds of the probe while they find objects, and then of the pass. Returns as
 * remove_collected. */
static int take_rounds(struct gb_expiry_scan *expiry, struct expired_keys *found)
{
    int total = 0;
    while (found->left.steps > 0 && found->left.key_bytes > 0 &&
           (expiry->probe.active || expiry->pass.active)) {
        bool probes = expiry->probe.active;
        int removed = take_round(probes ? &expiry->probe : &expiry->pass, found);
        if (removed < 0) {
            return removed;
        }
        expiry->probe.active = expiry->probe.active && removed > 0;
        total += removed;
    }
    return total;
}

/* Removes expired objects within `allowance`. Releases the expiry lock, which the caller has
 * taken. Returns a positive number if objects were removed or can be now, 0 if not, or an error. */
static int expire_and_unlock(struct goblin *store, struct allowance allowance)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    struct expired_keys found = {.store = store, .left = allowance};
    begin_walks(store);
    int rc = 0;
    if (expiry->probe.active || expiry->pass.active) {
        found.bytes = malloc(ROUND_BYTES);
        rc = found.bytes != NULL ? take_rounds(expiry, &found) : -ENOMEM;
    }
    free(found.bytes);
    if (!expiry->pass.active) {
        atomic_store(&expiry->hurried, false);
    }
    (void)pthread_mutex_unlock(&expiry->lock);
    if (found.unsettled && rc >= 0) {
        int settled = gb_batches_settle(store); /* so that the next round can remove those keys */
        rc = settled < 0 ? settled : 1;
    }
    return rc;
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
    while (gb_earliest_is_due(&store->expiry.earliest, count.now_ms) &&
           gb_catalog_step_expired(store, &cursor, count.now_ms, count_if_expired, &count)) {
    }
    gb_tally_add_shared(&store->tally, GB_COUNT_expired_at_open, count.objects);
}

int gb_expire_some(struct goblin *store)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    const struct allowance allowance = {CLEANER_STEPS, UINT64_MAX};
    int rc = 0;
    int removed = 0;
    bool more = true;
    for (unsigned i = 0; more && i < TIMES_MAX && removed < REMOVALS_MAX; i++) {
        /* A writer that holds the lock may be waiting for the cleaner. */
        rc = pthread_mutex_trylock(&expiry->lock) == 0 ? expire_and_unlock(store, allowance) : 0;
        more = rc >= (int)CLEANER_STEPS || (rc >= 0 && atomic_load(&expiry->hurried));
        /* Writers that wait for a segment or for memory come first. */
        more = more && atomic_load(&store->cleaning.waiting) == 0 &&
               atomic_load(&store->evictions.key_limit.waiting) == 0;
        removed += rc;
    }
    if (more && atomic_load(&expiry->hurried)) {
        gb_store_wake(store, GB_CLEANER); /* start the next round without a pause */
    }
    return rc < 0 ? rc : 0;
}

struct sampled_key {
    int64_t now_ms;
    struct gb_keybuf key; /* empty until an expired object is found */
};

static void keep_key_if_expired(void *arg, const struct gb_item *item, double weight)
{
    (void)weight;
    struct sampled_key *sampled = arg;
    if (sampled->key.len == 0 && gb_expired(gb_item_expiry(item), sampled->now_ms)) {
        gb_keybuf_set(&sampled->key, gb_item_key_slice(item));
    }
}

/* Probes from an expired object in a sample of the catalog, because the pass may be far from the
 * remaining ones. Returns as expire_and_unlock does. */
static int expire_from_sample(struct goblin *store, struct allowance allowance)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    struct sampled_key sampled = {.now_ms = gb_store_expiry_now_ms(store)};
    (void)pthread_mutex_lock(&expiry->lock);
    if (expiry->pass.active || gb_earliest_is_due(&expiry->earliest, sampled.now_ms)) {
        gb_catalog_sample(store, keep_key_if_expired, &sampled);
    }
    if (sampled.key.len == 0) {
        (void)pthread_mutex_unlock(&expiry->lock);
        return 0;
    }
    gb_catalog_seek(store, &expiry->probe.cursor, gb_keybuf_key(&sampled.key));
    expiry->probe.active = true;
    return expire_and_unlock(store, allowance);
}

bool gb_expire_for_write(struct goblin *store, bool again)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    uint64_t before = gb_catalog_count(store);
    (void)pthread_mutex_lock(&expiry->lock);
    atomic_store(&expiry->hurried, true);
    bool packed = store->options.index == GOBLIN_INDEX_PACKED;
    uint32_t steps = packed ? WRITE_STEPS_PACKED : WRITE_STEPS_HASHED;
    const struct allowance first = {steps, WRITE_KEY_BYTES};
    const struct allowance shorter = {steps / SHORT_SEARCH_SHARE, WRITE_KEY_BYTES};
    int rc = expire_and_unlock(store, again ? shorter : first);
    rc = rc == 0 ? expire_from_sample(store, shorter) : rc;
    if (atomic_load(&expiry->hurried)) {
        gb_store_wake(store, GB_CLEANER);
    }
    /* The previous holder of the lock may have removed the objects. */
    return rc > 0 || gb_catalog_count(store) < before;
}
