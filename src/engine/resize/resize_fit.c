/*
 * Decides what fits in the new store of a resize, which copies the objects of an old store into a
 * new one (resize.c).
 *
 * The first half estimates the disk space that the copy needs. The second half chooses the objects
 * to leave out if the new store is too small and may evict: a cache may evict any object, and a
 * *volatile* store those with an expiry.
 *
 * The oldest objects are left out, but popular ones count as younger. A running cache *reinserts*
 * an object that has been read, that is, writes it again instead of evicting it. Here each
 * reinsertion that an object has earned divides its age by four. The resulting age limit is the
 * *cutoff* (core/residency/cutoff.h). To set it, each object gets a *rank*: its reinsertions, and a
 * weight, which is its size on disk. For example, if 10 GiB must fit in 8, the cutoff rises until
 * the objects beyond it weigh 2 GiB. An object with weight 0 is never left out by itself.
 *
 * A large value may consist of an *owner*, the object under the user's key, and hidden objects that
 * are its *parts* (base/parts.h). They are copied or left out together.
 */
#include "base/parts.h"
#include "engine/resize/resize.h"

#define ENTRY_BYTES 32u /* per entry in a list of records, without the key */

/* Returns an upper bound for the disk space of one object. That is its record, the padding that
 * aligns the record, and two entries with its key: in the summary of its *segment* (a file of the
 * log), and in the checkpoint (the saved index). */
static uint64_t max_disk_bytes(size_t key_len, uint64_t payload)
{
    return gb_span((uint32_t)key_len, payload) + (payload > GB_UNIT ? GB_BLOCK : 8) +
           2 * (key_len + ENTRY_BYTES);
}

int64_t gb_resize_owner_expiry(struct goblin *store, struct goblin_slice key,
                               const struct goblin_info *info)
{
    if (!gb_parts_is_part(key, info->marks, info->flags)) {
        return 0;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_owner(key, buffer);
    struct gb_lookup lookup;
    const struct gb_item *owner = gb_catalog_lock(store, name.data, name.len, &lookup);
    const int64_t expires_ms = owner != NULL ? gb_item_expiry(owner) : 0;
    gb_catalog_unlock(&lookup);
    return expires_ms;
}

struct estimating {
    struct goblin *store;
    enum goblin_mode mode;
    struct gb_resize_estimate estimate;
};

/* Every object counts in `all_bytes`. In a volatile store, an object with an expiry does not count
 * in `bytes`, and a part whose owner has an expiry counts in `part_bytes` instead. */
static int add_to_estimate(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct estimating *estimating = arg;
    struct gb_resize_estimate *estimate = &estimating->estimate;
    const int64_t owner_expires_ms = gb_resize_owner_expiry(estimating->store, key, info);
    if (gb_store_expired(estimating->store, owner_expires_ms)) {
        return 0;
    }
    uint64_t payload = info->size + info->meta_len;
    estimate->largest_bytes = gb_max(estimate->largest_bytes, payload);
    const uint64_t bytes = max_disk_bytes(key.len, payload);
    const bool is_volatile = estimating->mode == GOBLIN_MODE_VOLATILE;
    estimate->all_bytes += bytes;
    if (is_volatile && owner_expires_ms != 0) {
        estimate->part_bytes += bytes;
    } else if (!is_volatile || info->expires_ms == 0) {
        estimate->bytes += bytes;
    }
    return 0;
}

struct gb_resize_estimate gb_resize_estimate_space(struct goblin *store, enum goblin_mode mode)
{
    struct estimating estimating = {.store = store, .mode = mode};
    uint64_t cursor = 0;
    if (goblin_iterate(store, &cursor, 0, add_to_estimate, &estimating) < 0) {
        estimating.estimate.bytes = store->options.size_bytes;
        estimating.estimate.all_bytes = store->options.size_bytes;
    }
    return estimating.estimate;
}

/* ---- evictions ------------------------------------------------------------------------------- */

static struct gb_cutoff_rank rank_in_cache(const struct goblin *store, const struct gb_item *item)
{
    if (gb_store_expired(store, gb_item_expiry(item))) {
        return (struct gb_cutoff_rank){}; /* the estimate has left it out already */
    }
    struct goblin_info info;
    gb_item_describe(item, &info);
    if (gb_parts_is_part(gb_item_key_slice(item), info.marks, info.flags)) {
        return (struct gb_cutoff_rank){}; /* see add_parts */
    }
    return (struct gb_cutoff_rank){
        .weight = max_disk_bytes(gb_item_key_len(item), gb_item_size(item)),
        .reinsertions = gb_heat_reinsertions(atomic_load(&item->accesses))};
}

static struct gb_cutoff_rank rank_in_volatile(const struct goblin *store,
                                              const struct gb_item *item)
{
    return gb_item_expiry(item) != 0 ? rank_in_cache(store, item) : (struct gb_cutoff_rank){};
}

static gb_cutoff_rank_fn rank_for(const struct goblin *to)
{
    return to->options.mode == GOBLIN_MODE_CACHE ? rank_in_cache : rank_in_volatile;
}

struct resize_part_walk {
    struct goblin *store;
    struct gb_cutoff_histogram *histogram;
    gb_cutoff_rank_fn rank;
};

static int add_part(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    const struct resize_part_walk *weighing = arg;
    if (!gb_parts_is_part(key, info->marks, info->flags)) {
        return 0;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_owner(key, buffer);
    struct gb_lookup lookup;
    const struct gb_item *owner = gb_catalog_lock(weighing->store, name.data, name.len, &lookup);
    struct gb_cutoff_rank rank = {};
    if (owner != NULL) {
        rank = weighing->rank(weighing->store, owner);
    }
    if (rank.weight > 0) {
        rank.weight = max_disk_bytes(key.len, info->size);
        gb_cutoff_add(weighing->histogram, atomic_load(&owner->sequence), rank);
    }
    gb_catalog_unlock(&lookup);
    return 0;
}

/* A part is evicted with its owner, so its bytes count at the owner's age. */
static void add_parts(struct gb_cutoff_histogram *histogram, struct goblin *store,
                      gb_cutoff_rank_fn rank)
{
    struct resize_part_walk weighing = {store, histogram, rank};
    uint64_t cursor = 0;
    if (goblin_iterate(store, &cursor, 0, add_part, &weighing) < 0) {
        gb_store_log(store, GOBLIN_LOG_WARN, "too little memory to weigh the large collections");
    }
}

/* Returns how many bytes of the estimate the new store takes without evicting. A volatile store
 * keeps two segments for each *lane* (an append stream of the log) and two more as a margin. A
 * cache needs no margin, because it can give up its oldest segments even while it *sheds* its keys,
 * that is, keeps no index for lack of memory (resize_memory.c). */
static uint64_t certain_capacity(struct goblin *to, uint64_t available_bytes)
{
    uint64_t bytes = to->options.size_bytes;
    /* The bytes that an interrupted copy has put in the new store, and that it cannot evict. */
    uint64_t held_bytes = atomic_load(&to->cleaning.shed.bytes);
    if (to->options.mode == GOBLIN_MODE_VOLATILE) {
        const uint64_t live_bytes = gb_segments_live_bytes(&to->segments);
        held_bytes += live_bytes - gb_min(live_bytes, gb_segments_evictable_bytes(&to->segments));
        bytes = gb_min(bytes, available_bytes + held_bytes);
        bytes -= gb_min(bytes, (2 * (uint64_t)to->lane_count + 2) * to->segments.segment_bytes);
    }
    bytes = bytes / 100 * GB_RESIZE_USABLE_PERCENT;
    return bytes - gb_min(bytes, held_bytes);
}

/* The new store normally evicts any excess by itself, and reinserts the objects that have been
 * read. It cannot do that while it sheds its keys, and a volatile store cannot evict a part whose
 * owner has not been copied yet. In those cases the store gets no more than certainly fits. */
void gb_resize_choose_evictions(struct gb_copy_job *copy, uint64_t available_bytes)
{
    struct goblin *to = copy->to;
    if (to->options.mode == GOBLIN_MODE_STORE) {
        return;
    }
    const struct gb_resize_estimate estimate =
        gb_resize_estimate_space(copy->from, to->options.mode);
    const uint64_t bytes = estimate.all_bytes;
    uint64_t capacity = certain_capacity(to, available_bytes);
    const bool parts_may_overflow =
        estimate.part_bytes > 0 && estimate.bytes + estimate.part_bytes > capacity;
    if (!to->cleaning.shed.active && !parts_may_overflow) {
        /* The estimate is an upper bound, so scale the capacity by the factor by which the estimate
         * exceeds the records' true size. */
        uint64_t live = gb_max(1, gb_segments_live_bytes(&copy->from->segments));
        capacity = (uint64_t)((double)to->options.size_bytes * (double)bytes / (double)live);
    }
    if (bytes > capacity) {
        (void)gb_cutoff_raise(&copy->cutoff, copy->from, rank_for(to), add_parts, bytes - capacity);
    }
}

/* Where the parts of an owner are. An earlier attempt at the copy may have been interrupted, and
 * may have used another cutoff. So the parts may all be in the new store already, or one of them
 * may be in neither store. */
enum parts_location { PARTS_TO_COPY, PARTS_COPIED, PARTS_INCOMPLETE };

static enum parts_location find_parts(const struct gb_copy_job *copy, const struct gb_item *owner)
{
    struct goblin_info info;
    gb_item_describe(owner, &info);
    unsigned slots = gb_parts_slots(info.marks, info.flags);
    if (slots == 0 || copy->to->options.mode != GOBLIN_MODE_VOLATILE ||
        copy->to->cleaning.shed.active) {
        return PARTS_TO_COPY;
    }
    enum parts_location found = PARTS_COPIED;
    for (; slots != 0; slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const struct goblin_slice key =
            gb_parts_key(gb_item_key_slice(owner), (unsigned)__builtin_ctz(slots), buffer);
        if (goblin_stat(copy->to, key, &info) == GOBLIN_OK) {
            continue;
        }
        if (goblin_stat(copy->from, key, &info) != GOBLIN_OK) {
            return PARTS_INCOMPLETE;
        }
        found = PARTS_TO_COPY;
    }
    return found;
}

/* Decides for an object that is not a part. An owner whose parts have all been copied is kept, and
 * one that has lost a part is left out, regardless of the cutoff. */
static bool is_left_out(const struct gb_copy_job *copy, const struct gb_item *item)
{
    const struct gb_cutoff_rank rank = rank_for(copy->to)(copy->from, item);
    if (rank.weight == 0) {
        return false;
    }
    const enum parts_location parts = find_parts(copy, item);
    if (parts != PARTS_TO_COPY) {
        return parts == PARTS_INCOMPLETE;
    }
    return gb_cutoff_covers(&copy->cutoff, atomic_load(&item->sequence), rank.reinsertions);
}

/* A part is left out if its owner is. An evicted owner that comes first in the log takes its parts
 * with it (resize_copy.c), so a part without an owner is kept. */
bool gb_resize_evicts(const struct gb_copy_job *copy, const struct gb_item *item)
{
    struct goblin_info info;
    gb_item_describe(item, &info);
    if (!gb_parts_is_part(gb_item_key_slice(item), info.marks, info.flags)) {
        return is_left_out(copy, item);
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice key = gb_parts_owner(gb_item_key_slice(item), buffer);
    struct gb_lookup lookup;
    const struct gb_item *owner = gb_catalog_lock(copy->from, key.data, key.len, &lookup);
    gb_catalog_unlock(&lookup); /* only this thread uses the old store, so the item stays valid */
    return owner != NULL && is_left_out(copy, owner);
}
