/*
 * Warming: reads heads back into RAM after an open, from the heads file of a clean close and then
 * from the log.
 *
 * Problem: Recovery leaves every item without resident bytes. Reading the objects one by one, in
 * index order, would take one random read for each.
 *
 * Method: Scan the index in three passes, which take the objects by access count, hottest first. A
 * pass collects as many objects as fit in a batch, and sorts them by their location in the log.
 * Small objects that are close together are read front to back through one segment reader. The
 * others are read with ordinary gets, several at once.
 *
 * Invariants: The store is already serving, so any object may change or move after it was
 * collected. Bytes become resident only if the object still has the collected sequence. Every
 * promotion that is begun is finished or dropped.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/core/memory/budget.h"
#include "engine/disk/segment_reader.h"
#include "engine/index/span.h"
#include "engine/read/reader.h"
#include "engine/read/reader_internal.h"
#include "engine/recovery/heads.h"
#include "engine/recovery/recover.h"
#include "engine/util/memory_shares.h"
#include "engine/util/rcu.h"

#define GETS_MAX        8u             /* gets in flight at once */
#define BATCH_BYTES_MIN (128 * GB_KIB) /* memory for a batch and its keys */
#define BATCH_BYTES_MAX (64 * GB_MIB)
/* Largest small object, and largest range that is read together. */
#define NEAR_BYTES      (64 * GB_KIB)
#define NEAR_COUNT_MIN  4u /* objects that a range needs to be read together */

/* An object in the batch. */
struct warm_candidate {
    uint64_t place;
    uint64_t sequence;
    uint32_t size;     /* payload size of a small object without extents; 0 for any other */
    uint32_t resident; /* bytes to make resident */
    uint32_t key_at;   /* offset of the key in the batch's buffer */
    uint32_t key_len;
};

/* A get in flight, which copies an object's head from the log into the arena space reserved for
 * it. */
struct warm_get {
    struct warming *warming;
    struct goblin_request request;
    struct gb_promotion promotion;
    uint32_t resident;
    bool busy;
};

struct warming {
    struct goblin *store;
    struct goblin_reader *reader;
    unsigned accesses_min; /* range of access counts that this pass takes */
    unsigned accesses_max;
    /* The batch, one buffer of `capacity` bytes. Entries grow from its start, and their keys grow
     * from its end down to `keys_at`. */
    struct warm_candidate *batch;
    unsigned count;
    uint32_t capacity;
    uint32_t keys_at;
    struct warm_get gets[GETS_MAX];
    /* For small objects: the segment being read (NULL: none), which is held through its `readers`
     * count, and a buffer for one payload. */
    struct gb_segment *segment;
    struct gb_segment_reader segment_reader;
    unsigned char *payload;
};

/* ---- choosing objects ----------------------------------------------------------------------- */

/* Returns how many bytes of the object should be resident: the minimum head or, with adaptive
 * residency, as many as before the close. The head must fit in an arena block, unless the whole
 * object can get a span. */
static uint32_t resident_target(const struct goblin *store, const struct gb_item *item)
{
    uint64_t size = gb_item_size(item);
    uint64_t target = gb_residency_initial(store, size);
    if (store->options.residency == GOBLIN_RESIDENCY_ADAPTIVE) {
        target = gb_max(target, gb_item_warm(item));
    }
    uint64_t max_bytes = gb_arena_item_max(&store->arena) - GB_HEADER_WIDE_BYTES -
                         gb_item_key_len(item) - gb_item_side_len(item) - 8;
    bool spans = target == size && size <= gb_arena_span_max(&store->arena);
    return (uint32_t)(target <= max_bytes || spans ? target : gb_align_down(max_bytes, GB_BLOCK));
}

static size_t batch_space_left(const struct warming *warming)
{
    GB_DEV_ASSERT(warming->count * sizeof(struct warm_candidate) <= warming->keys_at);
    GB_DEV_ASSERT(warming->keys_at <= warming->capacity);
    return warming->keys_at - warming->count * sizeof(struct warm_candidate);
}

static struct goblin_slice key_of(const struct warming *warming,
                                  const struct warm_candidate *candidate)
{
    return (struct goblin_slice){(const unsigned char *)warming->batch + candidate->key_at,
                                 candidate->key_len};
}

static bool is_small(const struct gb_item *item)
{
    return gb_item_form(item) == GB_FORM_DIRECT && gb_item_size(item) <= NEAR_BYTES;
}

/* Adds the object to the batch if it lacks resident bytes, belongs to this pass and fits. */
static void collect_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct warming *warming = arg;
    uint32_t target = resident_target(warming->store, item);
    uint32_t epoch = atomic_load_explicit(&warming->store->residency.epoch, memory_order_relaxed);
    unsigned count =
        gb_heat_count(atomic_load_explicit(&item->accesses, memory_order_relaxed), epoch);
    if (gb_item_resident(item) >= target || count < warming->accesses_min ||
        count > warming->accesses_max || gb_item_ram_only(item) ||
        batch_space_left(warming) < sizeof(struct warm_candidate) + GOBLIN_KEY_MAX) {
        return;
    }
    struct warm_candidate *candidate = &warming->batch[warming->count++];
    *candidate = (struct warm_candidate){
        .place = atomic_load_explicit(&item->place, memory_order_relaxed),
        .sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed),
        .size = is_small(item) ? (uint32_t)gb_item_size(item) : 0,
        .resident = target,
        .key_len = gb_item_key_len(item),
    };
    warming->keys_at -= candidate->key_len;
    candidate->key_at = warming->keys_at;
    memcpy((unsigned char *)warming->batch + candidate->key_at, gb_item_key(item),
           candidate->key_len);
}

static int compare_places(const void *a, const void *b)
{
    const struct warm_candidate *x = a;
    const struct warm_candidate *y = b;
    return gb_order_u64(x->place, y->place);
}

/* Returns the number of consecutive small objects, from entry `i` of the sorted batch on, that end
 * within NEAR_BYTES of the start of the first. */
static unsigned count_near(const struct warming *warming, unsigned i)
{
    const struct warm_candidate *candidate = &warming->batch[i];
    unsigned n = 0;
    while (i + n < warming->count && candidate[n].size > 0 &&
           candidate[n].place + candidate[n].size <= candidate->place + NEAR_BYTES) {
        n++;
    }
    return n;
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Copies bytes from payload offset `at` into the reserved space, and ignores any beyond it. */
static void copy_into_head(struct warm_get *get, uint64_t at, const void *bytes, size_t len)
{
    GB_DEV_ASSERT(get->busy && get->promotion.place != 0);
    if (len > 0 && at < get->resident) {
        memcpy(gb_promotion_bytes(get->warming->store, &get->promotion) + at, bytes,
               gb_min(len, get->resident - at));
    }
}

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct warm_get *get = arg;
    copy_into_head(get, 0, chunk->meta.data, chunk->meta.len);
    copy_into_head(get, chunk->info->meta_len + chunk->offset, chunk->data, chunk->len);
    return GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct warm_get *get = arg;
    GB_DEV_ASSERT(get->busy);
    if (result == GOBLIN_OK) {
        gb_residency_finish(get->warming->store, &get->promotion);
    } else {
        gb_residency_drop(get->warming->store, &get->promotion);
    }
    get->busy = false;
}

/* Finds an idle slot for a get, and waits for completions if all are busy. */
static int wait_for_idle_get(struct warming *warming, struct warm_get **out)
{
    for (;;) {
        for (unsigned i = 0; i < GETS_MAX; i++) {
            if (!warming->gets[i].busy) {
                *out = &warming->gets[i];
                return 0;
            }
        }
        int rc = goblin_poll(warming->reader, -1);
        if (rc < 0) {
            return rc;
        }
    }
}

static void release_segment(struct warming *warming)
{
    if (warming->segment != NULL) {
        GB_DEV_ASSERT(atomic_load(&warming->segment->readers) > 0);
        gb_segment_reader_close(&warming->segment_reader);
        atomic_fetch_sub(&warming->segment->readers, 1);
        warming->segment = NULL;
    }
}

/* Holds the object's segment against reuse and opens the segment reader on it. Returns false if
 * that fails, if the object has moved, or if the device does not have all of its payload yet. */
static bool hold_segment(struct warming *warming, const struct warm_candidate *candidate)
{
    struct goblin *store = warming->store;
    const struct goblin_slice key = key_of(warming, candidate);
    struct gb_segment *segment = gb_segment_at(&store->segments, candidate->place);
    uint64_t end = gb_table_offset(gb_place_offset(candidate->place), candidate->size) +
                   gb_units(candidate->size) * GB_SUM_SIZE;
    if (segment != warming->segment) {
        release_segment(warming);
        /* A segment may be held only while the index still points into it. */
        struct gb_glimpse lookup;
        struct gb_unpacked unpacked;
        uint64_t hash = gb_index_hash(store->index, key.data, key.len);
        gb_rcu_read_lock();
        const struct gb_item *item = gb_catalog_find(store, hash, key, &lookup, &unpacked);
        bool unmoved =
            item != NULL &&
            atomic_load_explicit(&item->place, memory_order_relaxed) == candidate->place &&
            gb_index_unchanged(&lookup);
        if (unmoved) {
            atomic_fetch_add(&segment->readers, 1);
        }
        gb_rcu_read_unlock();
        if (!unmoved) {
            return false;
        }
        if (gb_segment_reader_open_narrow(&warming->segment_reader, &store->segments, segment) <
            0) {
            atomic_fetch_sub(&segment->readers, 1);
            return false;
        }
        warming->segment = segment;
    }
    return atomic_load_explicit(&segment->written, memory_order_acquire) >= end;
}

/* Warms one small object through the segment reader. Returns 1 if the object is done, 0 if it needs
 * a get of its own, or -ENOMEM if memory is full. */
static int warm_from_segment(struct warming *warming, const struct warm_candidate *candidate)
{
    GB_DEV_ASSERT(candidate->size > 0 && candidate->size <= NEAR_BYTES);
    struct goblin *store = warming->store;
    uint64_t offset = gb_place_offset(candidate->place);
    const unsigned char *first = NULL;
    if (!hold_segment(warming, candidate) ||
        gb_segment_reader_at(&warming->segment_reader, offset, 1, &first) < 0 ||
        gb_segment_reader_payload(&warming->segment_reader, offset, candidate->size,
                                  warming->payload) < 0) {
        return 0;
    }
    struct gb_promotion promotion;
    int rc = gb_residency_restore(store, key_of(warming, candidate), candidate->sequence,
                                  candidate->resident, &promotion);
    if (rc > 0) {
        GB_DEV_ASSERT(candidate->resident <= candidate->size);
        memcpy(gb_promotion_bytes(store, &promotion), warming->payload, candidate->resident);
        gb_residency_finish(store, &promotion);
    }
    return rc < 0 ? rc : 1;
}

/* Starts a get for one object's head. Returns 0, or an error that ends warming. */
static int warm_with_get(struct warming *warming, const struct warm_candidate *candidate)
{
    struct warm_get *get = NULL;
    int rc = wait_for_idle_get(warming, &get);
    if (rc < 0) {
        return rc;
    }
    const struct goblin_slice key = key_of(warming, candidate);
    struct goblin *store = warming->store;
    uint32_t resident = candidate->resident;
    rc = gb_residency_restore(store, key, candidate->sequence, resident, &get->promotion);
    if (rc == 0 && resident > store->options.head_bytes) {
        /* A span may have been refused; try the minimum head. */
        resident = store->options.head_bytes;
        rc = gb_residency_restore(store, key, candidate->sequence, resident, &get->promotion);
    }
    if (rc <= 0) {
        return rc;
    }
    get->warming = warming;
    get->resident = resident;
    get->busy = true;
    get->request = (struct goblin_request){
        .key = key,
        .length = resident, /* the metadata arrives in addition; any excess is ignored */
        .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
        .on_chunk = on_chunk,
        .on_done = on_done,
        .arg = get,
    };
    rc = goblin_submit(warming->reader, &get->request);
    if (rc < 0) {
        on_done(get, rc, NULL);
    }
    return rc < 0 ? rc : 0;
}

/* Reads the batch in log order. Some gets may still be in flight on return. Returns 0, or an error
 * that ends warming. */
static int warm_batch(struct warming *warming)
{
    GB_DEV_ASSERT(warming->segment == NULL);
    int rc = 0;
    unsigned together = 0; /* objects from `i` on that are read through the segment reader */
    qsort(warming->batch, warming->count, sizeof(*warming->batch), compare_places);
    for (unsigned i = 0; rc >= 0 && i < warming->count; i++) {
        const struct warm_candidate *candidate = &warming->batch[i];
        if (gb_budget_warming_is_over(warming->store)) {
            rc = -ECANCELED;
            break;
        }
        if (together == 0) {
            unsigned near = count_near(warming, i);
            together = near >= NEAR_COUNT_MIN ? near : 0;
        }
        rc = together > 0 ? warm_from_segment(warming, candidate) : 0;
        if (rc == 0) {
            rc = warm_with_get(warming, candidate);
        }
        if (together > 0) {
            together--;
        }
    }
    release_segment(warming);
    return rc < 0 ? rc : 0;
}

/* Waits until all gets in flight have completed. Returns 0, or an error that ends warming: some
 * gets may then still be in flight. */
static int wait_for_all_gets(struct warming *warming)
{
    int rc = 0;
    do {
        rc = goblin_poll(warming->reader, -1);
    } while (rc > 0);
    return rc;
}

/* Scans the whole index once, and warms the objects in the pass's range one batch at a time. */
static int run_pass(struct warming *warming)
{
    struct gb_catalog_cursor cursor = {};
    bool more = true;
    int rc = 0;
    do {
        warming->count = 0;
        warming->keys_at = warming->capacity;
        do {
            more = gb_catalog_step(warming->store, &cursor, collect_item, warming) &&
                   !gb_budget_warming_is_over(warming->store);
        } while (more && batch_space_left(warming) > BATCH_BYTES_MIN / 2);
        rc = warm_batch(warming);
        int waited = wait_for_all_gets(warming); /* the gets point to keys in the batch */
        rc = rc < 0 ? rc : waited;
    } while (rc == 0 && more);
    return rc;
}

/* Returns the size of the batch buffer. It is larger than the minimum only if the memory budget has
 * plenty left. *taken is the amount charged to the budget, which the caller must give back. */
static uint32_t reserve_batch_memory(struct goblin *store, uint64_t *taken)
{
    const struct gb_arena *arena = &store->arena;
    uint64_t share =
        gb_min(gb_memory_share(GB_MEMORY_WARMER, store->budget.total), BATCH_BYTES_MAX);
    uint64_t allowed = atomic_load(&arena->allowed);
    uint64_t used = atomic_load(&arena->used);
    uint64_t left = allowed > used ? (allowed - used) * arena->block_bytes : 0;
    *taken = 0;
    if (share > BATCH_BYTES_MIN && left > 4 * share &&
        gb_budget_take(store, GB_ACCOUNT_WRITE, share, store->budget.total)) {
        *taken = share;
    }
    return (uint32_t)gb_align_down(gb_max(BATCH_BYTES_MIN, *taken), GB_BLOCK);
}

static void warm_from_log(struct goblin *store)
{
    /* The range of access counts of each pass. */
    static const unsigned bounds[][2] = {{8, 15}, {2, 7}, {0, 1}};
    struct warming warming = {.store = store};
    uint64_t taken = 0;
    warming.capacity = reserve_batch_memory(store, &taken);
    warming.batch = malloc(warming.capacity);
    warming.payload = malloc(NEAR_BYTES);
    const struct goblin_reader_options options = {.requests = 2 * GETS_MAX};
    if (warming.batch != NULL && warming.payload != NULL &&
        gb_reader_try_create(&warming.reader, store, &options) >= 0) {
        int rc = 0;
        for (unsigned i = 0; rc == 0 && i < 3; i++) {
            warming.accesses_min = bounds[i][0];
            warming.accesses_max = bounds[i][1];
            rc = run_pass(&warming);
        }
    }
    goblin_reader_destroy(warming.reader);
    free(warming.payload);
    free(warming.batch);
    gb_budget_refund(store, GB_ACCOUNT_WRITE, taken);
    gb_store_rebudget(store);
}

void gb_warm(struct goblin *store)
{
    int rc = 0;
    if (store->heads_salt != 0 && store->heads_dir != NULL) {
        rc = gb_heads_load(store, store->heads_salt);
        if (rc == GOBLIN_ECORRUPT) {
            gb_store_log(store, GOBLIN_LOG_WARN,
                         "the heads file is damaged: reading heads from the log");
        }
    }
    if (rc != -ENOMEM) {
        warm_from_log(store);
    }
    atomic_store(&store->warming, false);
}
