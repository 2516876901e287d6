/*
 * Scans of a key range. A scan copies a batch of keys out of the catalog, looks up
 * and visits each without holding a lock, and then continues after the batch's last key.
 */
#include <goblin/scan.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/memory/budget.h"
#include "engine/read/scan_internal.h"

#define SKIPPED_MAX 1024u

static bool is_valid_bound(struct goblin_slice slice)
{
    return slice.len <= GOBLIN_KEY_MAX && (slice.len == 0 || slice.data != NULL);
}

/* Copies the slice's bytes to `buffer`, and points the slice at the copy. */
static void copy_slice(unsigned char *buffer, struct goblin_slice *slice)
{
    if (slice->len > 0) {
        memcpy(buffer, slice->data, slice->len);
    }
    slice->data = buffer;
}

/* Sets *out to the smallest key after all keys with this prefix: the prefix up to its last byte
 * below 0xff, with that byte incremented. Returns false if the prefix has no such byte. */
static bool find_prefix_end(struct goblin_slice prefix, unsigned char *buffer,
                            struct goblin_slice *out)
{
    const unsigned char *bytes = prefix.data;
    size_t len = prefix.len;
    while (len > 0 && bytes[len - 1] == 0xff) {
        len--;
    }
    if (len == 0) {
        return false;
    }
    memcpy(buffer, bytes, len);
    buffer[len - 1]++;
    *out = (struct goblin_slice){buffer, len};
    return true;
}

/* Reduces the range's `from`, `to`, `prefix` and `after` to one lower and one upper bound. */
static void set_bounds(struct gb_scan *scan, const struct goblin_range *range)
{
    struct goblin_slice low = range->from;
    struct goblin_slice high = range->to;
    struct goblin_slice prefix_end;
    unsigned char buffer[GOBLIN_KEY_MAX];
    scan->exclude_low = false;
    if (range->prefix.len > 0) {
        if (low.len == 0 || gb_scan_compare(low, range->prefix) < 0) {
            low = range->prefix;
        }
        if (find_prefix_end(range->prefix, buffer, &prefix_end) &&
            (high.len == 0 || gb_scan_compare(prefix_end, high) < 0)) {
            high = prefix_end;
        }
    }
    /* `after` is an exclusive bound on the side where the scan starts. */
    if (range->after.len > 0 && range->reverse) {
        high = high.len == 0 || gb_scan_compare(range->after, high) < 0 ? range->after : high;
    } else if (range->after.len > 0 && (low.len == 0 || gb_scan_compare(low, range->after) <= 0)) {
        low = range->after;
        scan->exclude_low = true;
    }
    scan->low = low;
    scan->high = high;
    copy_slice(scan->low_bytes, &scan->low);
    copy_slice(scan->high_bytes, &scan->high);
}

int gb_scan_init(struct gb_scan *scan, struct goblin *store, const struct goblin_range *range)
{
    gb_scan_page_init(scan, gb_scan_limit(range));
    if (store->options.ordered == GOBLIN_ORDERED_OFF) {
        return GOBLIN_EUNORDERED;
    }
    if (!is_valid_bound(range->from) || !is_valid_bound(range->to) ||
        !is_valid_bound(range->prefix) || !is_valid_bound(range->after)) {
        return GOBLIN_EKEY;
    }
    scan->store = store;
    scan->reverse = range->reverse;
    scan->ended = false;
    scan->skipped = 0;
    set_bounds(scan, range);
    return 0;
}

/* Returns how many leading keys of the batch are within the bound at which the scan ends. */
static uint32_t count_within_range(const struct gb_scan *scan, const struct gb_keybatch *batch)
{
    uint32_t count = batch->count;
    for (; count > 0; count--) {
        struct goblin_slice key = gb_keybatch_key(batch, count - 1);
        if (scan->reverse ? scan->low.len == 0 || gb_scan_compare(key, scan->low) >= 0
                          : scan->high.len == 0 || gb_scan_compare(key, scan->high) < 0) {
            break;
        }
    }
    return count;
}

/* Moves the bound at which the scan starts, so that the next batch follows this one's last key. */
static void advance_bound(struct gb_scan *scan, const struct gb_keybatch *batch)
{
    struct goblin_slice last = gb_keybatch_key(batch, batch->count - 1);
    struct goblin_slice *bound = scan->reverse ? &scan->high : &scan->low;
    unsigned char *bytes = scan->reverse ? scan->high_bytes : scan->low_bytes;
    memcpy(bytes, last.data, last.len);
    *bound = (struct goblin_slice){bytes, last.len};
    scan->exclude_low = !scan->reverse;
}

int gb_scan_next(struct gb_scan *scan, struct gb_keybatch *batch, size_t max_keys)
{
    struct gb_ordered_request query = {
        .bound = scan->reverse ? scan->high : scan->low,
        .exclusive = scan->exclude_low,
        .reverse = scan->reverse,
        .max_keys = (uint32_t)gb_min(max_keys, GB_KEYBATCH_KEYS),
        .batch = batch,
    };
    batch->count = 0;
    if (query.max_keys == 0 || scan->ended) {
        return 0;
    }
    /* A scan that has needed one page uses pages to its end. */
    bool copied = scan->page.charged_bytes == 0 && gb_catalog_copy_keys(scan->store, &query) == 0;
    int rc = copied ? 0 : gb_scan_page_copy(scan, batch, query.max_keys);
    if (rc < 0) {
        return rc;
    }
    uint32_t count = batch->count;
    if (count == 0) {
        scan->ended = true;
        return 0;
    }
    advance_bound(scan, batch);
    batch->count = count_within_range(scan, batch);
    scan->ended = batch->count < count; /* the other keys are beyond the range */
    return (int)batch->count;
}

void gb_scan_count_skipped(struct gb_scan *scan)
{
    scan->skipped++;
    if (scan->skipped == SKIPPED_MAX && atomic_load(&scan->store->expiring)) {
        atomic_store(&scan->store->expiry.hurried, true);
    }
}

int goblin_sort_keys(struct goblin *store)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.ordered == GOBLIN_ORDERED_OFF) {
        return GOBLIN_EUNORDERED;
    }
    int rc = 0;
    while (rc == 0 && store->options.index != GOBLIN_INDEX_PACKED) {
        rc = gb_ordered_build(store);
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

/* ---- goblin_scan: keys with their object information ---------------------------------------- */

/* The state of one goblin_scan. */
struct info_scan {
    struct gb_scan scan;
    struct gb_keybatch batch;
    size_t left; /* objects still to visit, within the range's limit */
};

static void prefetch_keys(const struct gb_index *index, const struct gb_keybatch *batch,
                          uint32_t first)
{
    uint64_t hashes[GB_INDEX_PREFETCH_MAX] = {};
    uint32_t count = (uint32_t)gb_min(batch->count - first, GB_INDEX_PREFETCH_MAX);
    for (uint32_t i = 0; i < count; i++) {
        struct goblin_slice key = gb_keybatch_key(batch, first + i);
        hashes[i] = gb_index_hash(index, key.data, key.len);
    }
    gb_index_prefetch_many(index, hashes, count, true);
}

/* Looks up and visits the keys of the batch, up to the limit. Returns 0 or the callback's nonzero
 * result. */
static int visit_batch(struct info_scan *info_scan, goblin_iterate_fn visit, void *arg)
{
    struct goblin *store = info_scan->scan.store;
    for (uint32_t i = 0; i < info_scan->batch.count && info_scan->left > 0; i++) {
        if (i % GB_INDEX_PREFETCH_MAX == 0) {
            prefetch_keys(store->index, &info_scan->batch, i);
        }
        struct goblin_slice key = gb_keybatch_key(&info_scan->batch, i);
        struct goblin_info info;
        if (goblin_stat(store, key, &info) != GOBLIN_OK) {
            gb_scan_count_skipped(&info_scan->scan);
            continue;
        }
        int rc = visit(arg, key, &info);
        if (rc != 0) {
            return rc;
        }
        info_scan->left--;
    }
    return 0;
}

int goblin_scan(struct goblin *store, const struct goblin_range *range, goblin_iterate_fn visit,
                void *arg)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    static const struct goblin_range all;
    range = range != NULL ? range : &all;
    struct info_scan *info_scan = malloc(sizeof(*info_scan));
    if (info_scan == NULL) {
        return -ENOMEM;
    }
    gb_budget_charge(store, GB_ACCOUNT_SCANS, sizeof(*info_scan));
    info_scan->left = gb_scan_limit(range);
    int rc = gb_scan_init(&info_scan->scan, store, range);
    while (rc == 0 && info_scan->left > 0) {
        /* A small limit must not cost a descent of the tree for each expired key. */
        rc = gb_scan_next(&info_scan->scan, &info_scan->batch,
                          gb_max(info_scan->left, info_scan->scan.skipped));
        if (rc <= 0) {
            break;
        }
        rc = visit_batch(info_scan, visit, arg);
    }
    gb_scan_page_fini(&info_scan->scan);
    gb_budget_refund(store, GB_ACCOUNT_SCANS, sizeof(*info_scan));
    free(info_scan);
    return rc != 0 ? rc : GOBLIN_OK;
}
