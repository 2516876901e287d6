/*
 * Removes expired objects.
 *
 * Problem: The index has no order by expiry, so only a walk finds them. A write that lacks RAM
 * needs their memory, but cannot wait for a walk of all keys.
 *
 * Method: The catalog knows the earliest expiry in each small region (index/earliest.h). A *search*
 * takes due regions until none is left or its quota of work is used up. Each visit is thus caused
 * by an expiry that has passed, although its object may have been renewed, removed or moved since.
 * A visit copies the expired keys out and then removes them one by one: a tombstone needs the
 * lane's lock, which comes before the index's. The cleaner searches, and so does a write that lacks
 * RAM.
 *
 * Invariants: A region in which a visit leaves an expired object is due again.
 */
#include "engine/gc/expire.h"

#include <string.h>

#include "base/assert.h"
#include "base/parts.h"
#include "engine/core/catalog/packed.h"
#include "engine/log/batches.h"
#include "engine/log/lane.h"

/* The keys that one search examines. */
#define CLEANER_KEYS    8192u
#define WRITE_KEYS      4096u
#define RETRY_KEYS      512u /* for each further search of a write */
#define VISIT_KEYS_MIN  8u   /* an empty region takes time too */
#define NEIGHBOUR_KEYS  32u  /* for one step of remove_neighbours */
/* A write stops once it has removed these bytes of keys: each removal may merge two leaves. */
#define WRITE_KEY_BYTES (32 * GB_KIB)
/* The limits of one tick of the cleaner. */
#define SEARCHES_MAX    16u
#define REMOVALS_MAX    24000
#define FOUND_BYTES     (2 * (size_t)GOBLIN_KEY_MAX)

/* What one search may still do. It ends when either is used up. */
struct expiry_quota {
    uint64_t keys;
    uint64_t key_bytes; /* of expired keys */
};

/* The expired keys of one region. */
struct expired_keys {
    uint32_t remaining; /* found and not yet dealt with, including those that `bytes` lacks */
    size_t len;
    unsigned char bytes[FOUND_BYTES]; /* each key as a uint32_t length and its bytes */
};

/* A result besides 0 and errors: the object stays because of must_wait_for_batch. */
enum { UNSETTLED = 1 };

void gb_expire_init(struct gb_expiry_scan *expiry)
{
    (void)pthread_mutex_init(&expiry->lock, NULL);
}

void gb_expire_fini(struct gb_expiry_scan *expiry)
{
    (void)pthread_mutex_destroy(&expiry->lock);
}

/* The removal of one expired object, and then of its parts (base/parts.h). */
struct removal {
    int64_t now_ms;
    struct goblin_info owner; /* zero until that object has been removed */
    enum gb_counter counter;  /* for the latest removal */
};

/* Returns whether `item`, which may be NULL, has still expired or belongs to the removed owner. A
 * part with a higher version has been written for a new one. */
static bool is_due(const struct gb_item *item, const struct removal *removal)
{
    if (item == NULL || removal->owner.version == 0) {
        return item != NULL && gb_expired(gb_item_expiry(item), removal->now_ms);
    }
    struct goblin_info part;
    gb_item_describe(item, &part);
    return part.version < removal->owner.version &&
           gb_parts_is_part(gb_item_key_slice(item), part.marks, part.flags);
}

static void note_removal(struct removal *removal, const struct gb_item *item)
{
    removal->counter = removal->owner.version == 0 ? GB_COUNT_left_expired : GB_COUNT_left_deleted;
    if (removal->owner.version == 0) {
        gb_item_describe(item, &removal->owner);
    }
}

/* Returns whether the item may belong to a batch that a crash can still undo. That would restore
 * the key's previous value, so store mode must not write a tombstone for the key yet. */
static bool must_wait_for_batch(const struct goblin *store, const struct gb_item *item)
{
    return store->options.mode != GOBLIN_MODE_CACHE &&
           gb_batches_may_undo(&store->batches,
                               atomic_load_explicit(&item->sequence, memory_order_relaxed));
}

static void collect_key(void *arg, struct goblin_slice key)
{
    struct expired_keys *found = arg;
    uint32_t key_len = (uint32_t)key.len;
    found->remaining++;
    if (found->len + sizeof(key_len) + key_len <= FOUND_BYTES) {
        memcpy(found->bytes + found->len, &key_len, sizeof(key_len));
        memcpy(found->bytes + found->len + sizeof(key_len), key.data, key_len);
        found->len += sizeof(key_len) + key_len;
    }
}

/* Removes the key's object and appends a tombstone, if the object is still expired (store mode).
 * Returns 0, UNSETTLED or the error of the append. */
static int expire_with_tombstone(struct goblin *store, const unsigned char *key, uint32_t key_len,
                                 struct removal *removal)
{
    struct gb_lane *lane = gb_store_lane(store, key, key_len);
    struct gb_append append = {
        .record = {.type = GB_RECORD_DELETE, .key_len = (uint16_t)key_len},
        .key = key,
        .priority = GB_PRIORITY_DELETE,
    };
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        struct gb_lookup lookup;
        struct gb_item *item = gb_catalog_lock(store, key, key_len, &lookup);
        bool expired = is_due(item, removal);
        if (expired && removal->owner.version == 0 && must_wait_for_batch(store, item)) {
            expired = false;
            rc = UNSETTLED;
        }
        uint64_t sequence = 0;
        if (expired) {
            note_removal(removal, item);
            sequence = gb_store_next_sequence(store);
            append.record.version = atomic_load_explicit(&item->version, memory_order_relaxed);
            gb_store_forget_locked(store, &lookup.locked, item);
        }
        gb_catalog_unlock(&lookup);
        if (expired) {
            (void)gb_lane_commit(lane, &append, sequence);
            gb_counters_add(&lane->counters, removal->counter, 1);
        } else {
            gb_lane_cancel(lane, &append);
        }
    }
    gb_lane_unlock(lane);
    return rc;
}

/* Removes the key's object from the index without writing a record, if the object is still expired
 * (cache mode). */
static void expire_without_record(struct goblin *store, const unsigned char *key, uint32_t key_len,
                                  struct removal *removal)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_CACHE);
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key, key_len, &lookup);
    if (is_due(item, removal)) {
        note_removal(removal, item);
        gb_store_note_unindexed(store, item);
        bool removed = gb_store_forget_locked(store, &lookup.locked, item);
        gb_counters_add_shared(&store->counters, removal->counter, removed);
    }
    gb_catalog_unlock(&lookup);
}

static int remove_one(struct goblin *store, struct goblin_slice key, struct removal *removal)
{
    if (store->options.mode != GOBLIN_MODE_CACHE) {
        return expire_with_tombstone(store, key.data, (uint32_t)key.len, removal);
    }
    expire_without_record(store, key.data, (uint32_t)key.len, removal);
    return 0;
}

static int remove_with_parts(struct goblin *store, struct goblin_slice key, int64_t now_ms)
{
    struct removal removal = {.now_ms = now_ms};
    int rc = remove_one(store, key, &removal);
    for (unsigned slots = gb_parts_slots(removal.owner.marks, removal.owner.flags);
         rc == 0 && slots != 0; slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const struct goblin_slice part = gb_parts_key(key, (unsigned)__builtin_ctz(slots), buffer);
        rc = part.len > 0 ? remove_one(store, part, &removal) : 0;
    }
    return rc;
}

/* Removes the objects of the collected keys, and counts them in *removed. Returns as
 * expire_with_tombstone does. */
static int remove_collected(struct goblin *store, struct expired_keys *found, int64_t now_ms,
                            int *removed)
{
    for (size_t at = 0; at < found->len;) {
        uint32_t key_len = 0;
        memcpy(&key_len, found->bytes + at, sizeof(key_len));
        GB_DEV_ASSERT(at + sizeof(key_len) + key_len <= found->len);
        const unsigned char *key = found->bytes + at + sizeof(key_len);
        int rc = remove_with_parts(store, (struct goblin_slice){key, key_len}, now_ms);
        if (rc != 0) {
            return rc;
        }
        found->remaining--;
        (*removed)++;
        at += sizeof(key_len) + key_len;
    }
    return 0;
}

static void spend(struct expiry_quota *left, uint32_t keys, const struct expired_keys *found)
{
    left->keys -= gb_min(left->keys, gb_max(keys, VISIT_KEYS_MIN));
    left->key_bytes -= gb_min(left->key_bytes, found->len);
}

static bool is_used_up(const struct expiry_quota *left)
{
    return left->keys == 0 || left->key_bytes == 0;
}

static void collect_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    collect_key(arg, gb_item_key_slice(item));
}

/* The packed index frees memory only where neighbouring leaves shrink, and those may be in any
 * region. This continues in key order from the first key in `found`, while it finds expired ones.
 * It clears no region's time. Counts and returns as remove_collected does. */
static int remove_neighbours(struct goblin *store, struct expired_keys *found, int64_t now_ms,
                             struct expiry_quota *left, int *removed)
{
    uint32_t key_len = 0;
    memcpy(&key_len, found->bytes, sizeof(key_len));
    struct gb_keybuf cursor;
    gb_keybuf_set(&cursor, (struct goblin_slice){found->bytes + sizeof(key_len), key_len});
    const struct gb_packed_filter filter = {now_ms};
    const struct gb_packed_step step = {NEIGHBOUR_KEYS, &filter, collect_item, found};
    int rc = 0;
    for (bool more = true; more && rc == 0 && found->len > 0 && !is_used_up(left);) {
        found->len = found->remaining = 0;
        more = gb_packed_step(store, &cursor, &step);
        rc = remove_collected(store, found, now_ms, removed);
        spend(left, NEIGHBOUR_KEYS, found);
    }
    return rc;
}

/* Visits due regions within the quota. Counts and returns as remove_collected does. */
static int search(struct goblin *store, int64_t now_ms, struct expiry_quota left, int *removed)
{
    struct gb_earliest *earliest = &store->expiry.earliest;
    struct expired_keys found;
    struct gb_region_visit visit = {.now_ms = now_ms, .found = collect_key, .arg = &found};
    int rc = 0;
    while (rc == 0 && !is_used_up(&left) && gb_earliest_take_due(earliest, now_ms, &visit.region)) {
        found.len = found.remaining = visit.seen = 0;
        gb_catalog_visit_region(store, &visit);
        bool dense = found.remaining * NEIGHBOUR_KEYS > visit.seen; /* a step would find another */
        rc = remove_collected(store, &found, now_ms, removed);
        if (found.remaining > 0) {
            gb_earliest_note(earliest, visit.region, 1);
        }
        spend(&left, visit.seen, &found);
        if (rc == 0 && dense && store->packed != NULL) {
            rc = remove_neighbours(store, &found, now_ms, &left, removed);
        }
    }
    return rc;
}

/* Searches, and releases the expiry lock, which the caller has taken. Adds the removed objects to
 * *removed. Returns 1 if regions are still due, 0 if not, or an error. */
static int search_and_unlock(struct goblin *store, struct expiry_quota quota, int *removed)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    int64_t now_ms = gb_store_expiry_now_ms(store);
    int rc = search(store, now_ms, quota, removed);
    bool due = gb_earliest_is_due(&expiry->earliest, now_ms);
    if (!due) {
        atomic_store(&expiry->hurried, false);
    }
    (void)pthread_mutex_unlock(&expiry->lock);
    if (rc == UNSETTLED) {
        rc = gb_batches_settle(store); /* so that the next search can remove the object */
    }
    return rc < 0 ? rc : due;
}

struct expired_count {
    int64_t now_ms;
    uint64_t objects;
};

static void count_if_expired(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct expired_count *count = arg;
    if (gb_expired(gb_item_expiry(item), count->now_ms)) {
        count->objects++;
    }
}

void gb_expire_count_at_open(struct goblin *store)
{
    if (!atomic_load(&store->expiring) || store->options.keep_expired) {
        return;
    }
    struct expired_count count = {
        .now_ms = gb_store_now_ms(store),
        .objects =
            gb_counters_get(&store->counters, GB_COUNT_left_expired), /* removed during recovery */
    };
    struct gb_catalog_cursor cursor = {};
    while (gb_earliest_is_due(&store->expiry.earliest, count.now_ms) &&
           gb_catalog_step_expired(store, &cursor, count.now_ms, count_if_expired, &count)) {
    }
    gb_counters_add_shared(&store->counters, GB_COUNT_expired_at_open, count.objects);
}

int gb_expire_some(struct goblin *store)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    const struct expiry_quota quota = {CLEANER_KEYS, UINT64_MAX};
    int rc = 0;
    int removed = 0;
    bool more = true;
    for (unsigned i = 0; more && i < SEARCHES_MAX && removed < REMOVALS_MAX; i++) {
        /* A writer that holds the lock may be waiting for the cleaner. */
        rc = 0;
        if (pthread_mutex_trylock(&expiry->lock) == 0) {
            rc = search_and_unlock(store, quota, &removed);
        }
        /* Writers that wait for a segment or for memory come first. */
        more = rc > 0 && atomic_load(&store->cleaning.waiting) == 0 &&
               atomic_load(&store->evictions.key_limit.waiting) == 0;
    }
    if (more && atomic_load(&expiry->hurried)) {
        gb_store_wake(store, GB_CLEANER); /* start the next tick without a pause */
    }
    return rc < 0 ? rc : 0;
}

bool gb_expire_for_write(struct goblin *store, bool again)
{
    struct gb_expiry_scan *expiry = &store->expiry;
    uint64_t before = gb_catalog_count(store);
    (void)pthread_mutex_lock(&expiry->lock);
    const struct expiry_quota quota = {again ? RETRY_KEYS : WRITE_KEYS, WRITE_KEY_BYTES};
    int removed = 0;
    bool due = search_and_unlock(store, quota, &removed) > 0;
    if (due) {
        atomic_store(&expiry->hurried, true);
        gb_store_wake(store, GB_CLEANER);
    }
    /* The previous holder of the lock may have removed the objects. */
    return due || removed > 0 || gb_catalog_count(store) < before;
}
