/*
 * The fast path for gets of small resident objects, which are most of a cache's requests. The bytes
 * are copied out inside the RCU read-side section and delivered after it, so the request needs no
 * pin, no state and no entry in the active list.
 */
#include <string.h>

#include "base/assert.h"
#include "engine/index/index_look.h"
#include "engine/read/usage.h"
#include "engine/util/rcu.h"

#define TICK_REQUESTS 256u

/* A hit whose bytes have been copied out of the arena. */
struct hit {
    struct goblin_info info;
    uint64_t from;  /* payload position of the first byte copied */
    uint64_t start; /* the requested payload range is [start, end) */
    uint64_t end;
};

/* Counts a request towards the ageing of access counts, which is advanced in batches. */
static inline void count_request(struct goblin_reader *reader)
{
    if (++reader->ticks == TICK_REQUESTS) {
        reader->ticks = 0;
        gb_residency_tick(reader->store, TICK_REQUESTS);
    }
}

/* Counts an access, and queues an object that is in RAM only for writing. A few accesses make a
 * small object worth its memory, so from the fourth on only one request in four is recorded. */
static GB_ALWAYS_INLINE void count_access(struct goblin_reader *reader, unsigned flags,
                                          struct gb_item *item, uint64_t hash)
{
    struct goblin *store = reader->store;
    uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
    (void)gb_heat_touch_sampled(item, epoch, 4, reader->ticks % 4 == 0);
    gb_residency_note_count(&store->residency);
    if (__builtin_expect(gb_hot_keys_advance(&reader->hot) ||
                             gb_key_sample_wants_hit(&store->evictions.sample, hash) ||
                             gb_item_ram_only(item),
                         0)) {
        gb_usage_record_hit(gb_usage_of(reader, flags), item, hash);
    }
}

/* Counts a hit. Only the reader's thread writes these counters, so no atomic addition is needed. */
static inline void count_hit(struct goblin_reader *reader, uint64_t bytes)
{
    uint64_t hits = atomic_load_explicit(&reader->small_hits, memory_order_relaxed);
    uint64_t total = atomic_load_explicit(&reader->small_bytes, memory_order_relaxed);
    atomic_store_explicit(&reader->small_hits, hits + 1, memory_order_relaxed);
    atomic_store_explicit(&reader->small_bytes, total + bytes, memory_order_relaxed);
}

/* Returns the key's item and fills in `info`, or returns NULL if the key is absent or expired. Call
 * it inside the read-side section. The bucket's version is not checked again: gb_item_describe
 * orders its own loads, and an item's bytes never change. */
static GB_ALWAYS_INLINE struct gb_item *find_item(const struct goblin_reader *reader,
                                                  struct goblin_slice key, uint64_t hash,
                                                  struct goblin_info *info)
{
    struct goblin *store = reader->store;
    struct gb_glimpse lookup;
    const struct gb_item *item =
        gb_index_find_inline(store->index, hash, key.data, key.len, &lookup);
    if (item == NULL || gb_cleared_hides(&store->cleared, item)) {
        return NULL;
    }
    gb_item_describe(item, info);
    if (gb_store_expired(store, info->expires_ms)) {
        return NULL;
    }
    gb_store_export_info(store, info);
    return (struct gb_item *)(uintptr_t)item;
}

/* Copies the requested range to `to`. Returns false if the range is not
 * resident or not small, or the request may be pinned. Call it inside the read-side section. */
static inline bool copy_range(const struct goblin_request *request, struct gb_item *item,
                              struct hit *hit, unsigned char *to)
{
    uint32_t meta_len = hit->info.meta_len;
    uint64_t size = hit->info.size;
    uint64_t start = gb_min(request->offset, size);
    uint64_t len = size - start;
    if (request->length != 0) {
        len = gb_min(len, request->length);
    }
    hit->start = start + meta_len;
    hit->end = hit->start + len;
    /* Requested metadata precedes the value, so copy everything from the start of the payload. */
    bool want_meta = (request->flags & GOBLIN_GET_META) != 0;
    hit->from = want_meta && meta_len > 0 ? 0 : hit->start;
    if (hit->end > gb_item_resident(item) || hit->end - hit->from > GB_SMALL_MAX ||
        (request->flags & GOBLIN_GET_PIN) != 0) {
        return false;
    }
    memcpy(to, gb_item_bytes(item) + hit->from, hit->end - hit->from);
    return true;
}

/* Delivers a copied hit as one chunk, from the `small` buffer of the first free get. The get is off
 * the free list during the callback, so that requests submitted by the callback use other gets, and
 * stays off while the chunk is held. Returns GOBLIN_OK or GOBLIN_ECANCELED. */
static inline int deliver_hit(struct gb_get *get, struct goblin_request *request,
                              const struct hit *hit)
{
    GB_DEV_ASSERT(get->free && get->small_holds == 0);
    struct goblin_reader *reader = get->reader;
    struct goblin_chunk chunk = {
        .data = get->small + (hit->start - hit->from),
        .len = hit->end - hit->start,
        .offset = hit->start - hit->info.meta_len,
        .info = &hit->info,
        .resident = true,
        .last = true,
        .hold = gb_hold_token(GB_HOLD_SMALL, get->number),
    };
    if ((request->flags & GOBLIN_GET_META) != 0) {
        chunk.meta = (struct goblin_slice){get->small, hit->info.meta_len};
    }
    reader->free_gets = get->next;
    int action = request->on_chunk(request->arg, &chunk);
    if (action == GOBLIN_CHUNK_HOLD) {
        get->free = false;
        get->small_holds = 1;
    } else {
        get->next = reader->free_gets;
        reader->free_gets = get;
    }
    if (gb_usage_is_get(request->flags)) {
        count_hit(reader, chunk.len);
    }
    return action < 0 ? GOBLIN_ECANCELED : GOBLIN_OK;
}

int gb_get_small(struct goblin_reader *reader, struct goblin_request *request, uint64_t hash)
{
    struct gb_get *get = reader->free_gets;
    struct hit hit;
    count_request(reader);
    gb_rcu_read_lock();
    struct gb_item *item = find_item(reader, request->key, hash, &hit.info);
    bool done = item != NULL && copy_range(request, item, &hit, get->small);
    if (done && (request->flags & GOBLIN_GET_QUIET) == 0) {
        count_access(reader, request->flags, item, hash);
    }
    gb_rcu_read_unlock();
    if (!done) {
        return GB_GET_NOT_SMALL;
    }
    int result = deliver_hit(get, request, &hit);
    if (request->on_done != NULL) {
        request->on_done(request->arg, result, result == GOBLIN_OK ? &hit.info : NULL);
    }
    return result;
}

/* Copies the value to into[0] and the metadata to into[1], if given. Returns false unless the
 * payload is small and resident and the buffers are large enough. Call it inside the read-side
 * section. */
static inline bool copy_whole(const struct gb_item *item, const struct goblin_info *info,
                              struct goblin_buffer *const into[2])
{
    uint64_t payload = info->meta_len + info->size;
    if (payload > gb_item_resident(item) || payload > GB_SMALL_MAX ||
        info->size >= into[0]->capacity) {
        return false;
    }
    const unsigned char *bytes = gb_item_bytes(item);
    if (into[1] != NULL) {
        if (info->meta_len >= into[1]->capacity) {
            return false;
        }
        into[1]->len = info->meta_len;
        memcpy(into[1]->data, bytes, info->meta_len);
    }
    into[0]->len = info->size;
    memcpy(into[0]->data, bytes + info->meta_len, info->size);
    return true;
}

bool gb_get_small_load(struct goblin_reader *reader, struct goblin_slice key, uint64_t hash,
                       struct goblin_buffer *const into[2], struct goblin_info *info)
{
    struct goblin_info found;
    count_request(reader);
    gb_rcu_read_lock();
    struct gb_item *item = find_item(reader, key, hash, &found);
    bool done = item != NULL && copy_whole(item, &found, into);
    if (done) {
        count_access(reader, 0, item, hash);
    }
    gb_rcu_read_unlock();
    if (!done) {
        return false;
    }
    count_hit(reader, found.size);
    if (info != NULL) {
        *info = found;
    }
    return true;
}
