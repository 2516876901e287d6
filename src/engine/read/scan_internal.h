/*
 * A cursor over a key range, shared by goblin_scan (scan.c) and the scan of values (scan_values.c).
 * It yields batches of keys, each copied out of the catalog's tree under that tree's lock. The
 * caller then looks the keys up without that lock. Without a tree, see scan_page.h.
 *
 * Threads: one at a time per scan.
 */
#ifndef GB_ENGINE_SCAN_INTERNAL_H
#define GB_ENGINE_SCAN_INTERNAL_H

#include <string.h>

#include <goblin/scan.h>

#include "engine/core/store.h"
#include "engine/read/scan_page.h"

struct gb_scan {
    struct goblin *store;
    size_t skipped; /* keys without a live object */
    struct gb_scan_page page;
    bool reverse;
    bool ended;
    bool exclude_low; /* `low` itself is not in the range */
    /* The rest of the range; `high` is exclusive. An empty slice means no bound. The slices point
     * into the arrays below. */
    struct goblin_slice low;
    struct goblin_slice high;
    unsigned char low_bytes[GOBLIN_KEY_MAX];
    unsigned char high_bytes[GOBLIN_KEY_MAX];
};

/* Compares two keys in byte order, like memcmp. A prefix sorts before the keys that begin with
 * it. */
static inline int gb_scan_compare(struct goblin_slice a, struct goblin_slice b)
{
    int order = memcmp(a.data, b.data, a.len < b.len ? a.len : b.len);
    return order != 0 ? order : gb_order_u64(a.len, b.len);
}

/* Starts a scan of `range`, which is copied. End it with gb_scan_page_fini. Returns 0,
 * GOBLIN_EUNORDERED if the options forbid scans, or GOBLIN_EKEY for an invalid bound. */
int gb_scan_init(struct gb_scan *scan, struct goblin *store, const struct goblin_range *range);

/* Fills `batch` with up to `max_keys` next keys. Returns their number, which is 0 at the end of the
 * range or if `max_keys` is 0, or -ENOMEM.
 * Blocks: while the ordered set is being built, or a page is selected. */
int gb_scan_next(struct gb_scan *scan, struct gb_keybatch *batch, size_t max_keys);

/* Counts a key that had no live object. Many of them hurry the removal of expired objects. */
void gb_scan_count_skipped(struct gb_scan *scan);

/* Returns the maximum number of objects to visit. A `limit` of 0 means no limit. */
static inline size_t gb_scan_limit(const struct goblin_range *range)
{
    return range->limit != 0 ? range->limit : SIZE_MAX;
}

#endif
