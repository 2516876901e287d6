/*
 * Implements goblin_peek and goblin_pin_version (<goblin/peek.h>), for threads that must not block
 * and have no *reader*, the handle with buffers and an I/O queue that a normal get needs. The first
 * copies bytes of a value if they are in RAM. The second creates a *pin*, a handle that keeps one
 * version of a value readable after its key has changed. The caller names the version that it
 * expects, and gets GOBLIN_CHANGED if the key has another.
 *
 * Both look up the key's *item*, its entry in the index, without a lock, and repeat the lookup if a
 * writer has interfered. Each call uses the item only within one RCU read-side section, which keeps
 * its memory from being freed.
 */
#include <goblin/peek.h>

#include <errno.h>
#include <string.h>

#include "engine/core/catalog/catalog_inline.h"
#include "engine/read/pin.h"
#include "engine/read/usage.h"
#include "engine/util/rcu.h"

struct peeked_object {
    uint64_t hash;
    const struct gb_item *item;  /* may have expired */
    struct goblin_pin state;     /* its description, location and sequence */
    struct gb_unpacked unpacked; /* space for the item, if the index stores it in packed form */
};

/* Looks the key up, and takes a consistent copy of its state. Returns GOBLIN_OK, GOBLIN_MISS, or
 * GOBLIN_CHANGED for another version. Call it inside the read-side section. */
static int find_version(struct goblin *store, struct goblin_slice key, uint64_t version,
                        struct peeked_object *out)
{
    struct gb_glimpse lookup;
    out->hash = gb_index_hash(store->index, key.data, key.len);
    do {
        out->item = gb_catalog_find(store, out->hash, key, &lookup, &out->unpacked);
        if (out->item == NULL) {
            return GOBLIN_MISS;
        }
        out->state = (struct goblin_pin){
            .place = atomic_load_explicit(&out->item->place, memory_order_relaxed),
            .sequence = atomic_load_explicit(&out->item->sequence, memory_order_relaxed)};
        gb_item_describe(out->item, &out->state.info);
    } while (!gb_index_unchanged(&lookup));
    if (gb_store_expired(store, out->state.info.expires_ms)) {
        return GOBLIN_MISS;
    }
    return out->state.info.version == version ? GOBLIN_OK : GOBLIN_CHANGED;
}

/* Copies `len` bytes from `offset` of the value. The item holds the metadata and then the value's
 * first bytes. Returns GOBLIN_OK, GOBLIN_CHANGED if the value is too short, or -EAGAIN if some of
 * the bytes are only on disk. */
static int copy_range(const struct peeked_object *found, uint64_t offset, void *to, size_t len)
{
    const struct goblin_info *info = &found->state.info;
    if (offset > info->size || len > info->size - offset) {
        return GOBLIN_CHANGED;
    }
    if (len == 0) {
        return GOBLIN_OK;
    }
    if (info->meta_len + offset + len > gb_item_resident(found->item)) {
        return -EAGAIN;
    }
    memcpy(to, gb_item_bytes(found->item) + info->meta_len + offset, len);
    return GOBLIN_OK;
}

static void count_get(struct gb_counters *counters, bool is_hit, uint64_t bytes)
{
    gb_counters_add_shared(counters, GB_COUNT_gets, 1);
    gb_counters_add_shared(counters, is_hit ? GB_COUNT_hits : GB_COUNT_misses, 1);
    if (is_hit) {
        gb_counters_add_shared(counters, GB_COUNT_hits_resident, 1);
        gb_counters_add_shared(counters, GB_COUNT_get_bytes, bytes);
        gb_counters_add_shared(counters, GB_COUNT_get_resident_bytes, bytes);
    }
}

int goblin_peek(struct goblin *store, struct goblin_slice key, uint64_t version, uint64_t offset,
                struct iovec to, unsigned flags)
{
    int rc = gb_store_is_inherited(store) ? GOBLIN_EFORKED : gb_check_key(key);
    if (rc < 0) {
        return rc;
    }
    /* The statistics of the hottest keys normally sample the accesses, with a countdown that is
     * kept in the reader. This call has no reader, so it samples every get, and no other access. */
    struct gb_hot_sampler sampler = {.skips_left = gb_usage_is_get(flags) ? 0 : INT32_MAX};
    const struct gb_usage usage = {store, &sampler, flags};
    struct peeked_object found;
    gb_rcu_read_lock();
    rc = find_version(store, key, version, &found);
    rc = rc == GOBLIN_OK ? copy_range(&found, offset, to.iov_base, to.iov_len) : rc;
    if (rc == GOBLIN_OK && (flags & GOBLIN_GET_QUIET) == 0) {
        (void)gb_usage_count_hit(usage, found.item, found.hash);
    } else if (rc == GOBLIN_MISS) {
        gb_usage_count_miss(usage, key, found.hash, found.item != NULL);
    }
    gb_rcu_read_unlock();
    if ((rc == GOBLIN_OK || rc == GOBLIN_MISS) && gb_usage_is_get(flags)) {
        count_get(&store->counters, rc == GOBLIN_OK, to.iov_len);
        gb_residency_tick(store, 1);
    }
    return rc;
}

int goblin_pin_version(struct goblin *store, struct goblin_slice key, uint64_t version,
                       uint64_t size, struct goblin_pin **out)
{
    int rc = gb_store_is_inherited(store) ? GOBLIN_EFORKED : gb_check_key(key);
    if (rc < 0) {
        return rc;
    }
    struct peeked_object found;
    struct goblin_pin *state = &found.state;
    gb_rcu_read_lock();
    rc = find_version(store, key, version, &found);
    rc = rc == GOBLIN_OK && state->info.size != size ? GOBLIN_CHANGED : rc;
    if (rc == GOBLIN_OK) {
        gb_store_export_info(store, &state->info);
        /* Higher places are on disk. The generation shows later whether the segment file there has
         * been reused. */
        if (state->place > GB_PLACE_RAM_READ) {
            state->generation = gb_segment_at(&store->segments, state->place)->generation;
        }
        /* A streamed value is stored in pieces, its *extents*. Its item has a list of them, which
         * begins with their number. */
        state->extent_count = gb_item_form(found.item) == GB_FORM_EXTENTS
                                  ? (uint32_t)gb_load_le64(gb_item_side(found.item))
                                  : 1;
        rc = gb_pin_create(out, store, state, found.item);
    }
    gb_rcu_read_unlock();
    return rc;
}
