/*
 * Finds the next keys of a scan in sorted order, when the store has no memory for a sorted copy of
 * all keys. scan.c then takes its keys from a *page*, a sorted array of the first keys in the rest
 * of the scan's range. To fill the page, this file walks the whole unordered index, keeps the first
 * keys so far in a heap of limited size, and finally sorts the heap. When the page is used up,
 * another walk selects the next.
 *
 * The heap's *root* is its last key in the scan's order, and is dropped when the page is too large.
 * For example, if a page holds three keys and the walk finds d, b, e, a, c, then a displaces e, and
 * c displaces d. scan_page.h has the invariants.
 */
#include "engine/read/scan_page.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/read/scan_internal.h"
#include "engine/util/memory_shares.h"

#define FIRST_KEYS     16384u        /* in the first page; callbacks often end a scan early */
#define GROWTH         8u            /* each page may have this many times the keys of the last */
#define PAGE_MIN_BYTES (64 * GB_KIB) /* taken even if the memory budget is used up */
#define KEY_OVERHEAD   32u           /* the length, and the allocator's header and padding */

struct gb_page_key {
    uint16_t len;
    unsigned char bytes[];
};

/* The state of one walk. */
struct selection {
    struct gb_scan *scan;
    int64_t now_ms;
    size_t max_keys;
    int64_t free_bytes;
    int error;
};

static struct goblin_slice key_at(const struct gb_scan_page *page, size_t i)
{
    return (struct goblin_slice){page->keys[i]->bytes, page->keys[i]->len};
}

static bool precedes(const struct gb_scan *scan, struct goblin_slice a, struct goblin_slice b)
{
    int order = gb_scan_compare(a, b);
    return scan->reverse ? order > 0 : order < 0;
}

/* ---- the heap -------------------------------------------------------------------------------- */

static void swap_keys(struct gb_scan_page *page, size_t i, size_t j)
{
    struct gb_page_key *key = page->keys[i];
    page->keys[i] = page->keys[j];
    page->keys[j] = key;
}

static void push_key(struct gb_scan *scan, struct gb_page_key *key)
{
    struct gb_scan_page *page = &scan->page;
    size_t i = page->count++;
    page->keys[i] = key;
    for (; i > 0 && precedes(scan, key_at(page, (i - 1) / 2), key_at(page, i)); i = (i - 1) / 2) {
        swap_keys(page, i, (i - 1) / 2);
    }
}

/* Moves the root of the heap keys[0..last] to index `last`, and makes a heap of the rest. */
static void move_root_to(struct gb_scan *scan, size_t last)
{
    struct gb_scan_page *page = &scan->page;
    swap_keys(page, 0, last);
    for (size_t i = 0, child = 1; child < last; i = child, child = 2 * i + 1) {
        if (child + 1 < last && precedes(scan, key_at(page, child), key_at(page, child + 1))) {
            child++;
        }
        if (!precedes(scan, key_at(page, i), key_at(page, child))) {
            break;
        }
        swap_keys(page, i, child);
    }
}

/* ---- selecting a page ------------------------------------------------------------------------ */

static bool is_in_range(const struct gb_scan *scan, struct goblin_slice key)
{
    int order = gb_scan_compare(key, scan->low);
    return (order > 0 || (order == 0 && !scan->exclude_low)) &&
           (scan->high.len == 0 || gb_scan_compare(key, scan->high) < 0);
}

/* Handles one object of the walk: adds its key to the heap if it may belong in the page, and then
 * drops roots until the page fits its limits again. */
static void select_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct selection *selection = arg;
    struct gb_scan *scan = selection->scan;
    struct gb_scan_page *page = &scan->page;
    const struct goblin_slice key = gb_item_key_slice(item);
    /* Once a key has been dropped, the page is not the last, and takes only keys before its
     * root. */
    if ((!page->is_last && !precedes(scan, key, key_at(page, 0))) || !is_in_range(scan, key) ||
        gb_expired(gb_item_expiry(item), selection->now_ms)) {
        return;
    }
    struct gb_page_key *copy = malloc(sizeof(*copy) + key.len);
    if (copy == NULL) {
        selection->error = -ENOMEM;
        return;
    }
    copy->len = (uint16_t)key.len;
    memcpy(copy->bytes, key.data, key.len);
    selection->free_bytes -= copy->len + KEY_OVERHEAD;
    push_key(scan, copy);
    while (page->count > selection->max_keys || selection->free_bytes < 0) {
        GB_ASSERT(page->count > 1);
        move_root_to(scan, --page->count);
        selection->free_bytes += page->keys[page->count]->len + KEY_OVERHEAD;
        free(page->keys[page->count]);
        page->is_last = false;
    }
}

/* Charges memory for a page to the store's memory budget, and returns the amount. It halves `bytes`
 * until the budget agrees, but always takes at least PAGE_MIN_BYTES. */
static uint64_t take_memory(struct goblin *store, uint64_t bytes)
{
    const struct gb_budget *budget = &store->budget;
    for (bytes = gb_min(bytes, gb_memory_share(GB_MEMORY_SCAN_PAGE, budget->total));; bytes /= 2) {
        bytes = gb_max(bytes, PAGE_MIN_BYTES);
        if (gb_budget_take(store, GB_ACCOUNT_SCANS, bytes,
                           bytes > PAGE_MIN_BYTES ? budget->total : UINT64_MAX)) {
            return bytes;
        }
    }
}

/* Replaces the page by the first keys of the rest of the range. Returns 0 or -ENOMEM. */
static int select_page(struct gb_scan *scan)
{
    struct goblin *store = scan->store;
    struct gb_scan_page *page = &scan->page;
    gb_scan_page_fini(scan);
    /* A key takes about as much memory in the page as in the index. */
    uint64_t key_bytes =
        gb_max(gb_catalog_key_bytes(store) / (gb_catalog_count(store) + 1), KEY_OVERHEAD);
    page->charged_bytes = take_memory(store, page->wanted * key_bytes);
    size_t max_keys = (size_t)gb_min(page->wanted, page->charged_bytes / key_bytes + 1);
    size_t array_bytes = (max_keys + 1) * sizeof(struct gb_page_key *);
    page->keys = malloc(array_bytes);
    if (page->keys == NULL) {
        return -ENOMEM;
    }
    page->wanted = max_keys * GROWTH;
    page->is_last = true;
    struct selection selection = {.scan = scan,
                                  .now_ms = gb_store_expiry_now_ms(store),
                                  .max_keys = max_keys,
                                  .free_bytes = (int64_t)(page->charged_bytes - array_bytes)};
    gb_catalog_walk(store, select_item, &selection);
    for (size_t count = page->count; count > 1; count--) {
        move_root_to(scan, count - 1);
    }
    return selection.error;
}

void gb_scan_page_init(struct gb_scan *scan, size_t limit)
{
    scan->page = (struct gb_scan_page){.wanted = (size_t)gb_min(limit, FIRST_KEYS)};
}

void gb_scan_page_fini(struct gb_scan *scan)
{
    struct gb_scan_page *page = &scan->page;
    if (page->charged_bytes == 0) {
        return;
    }
    for (size_t i = 0; i < page->count; i++) {
        free(page->keys[i]);
    }
    free(page->keys);
    gb_budget_refund(scan->store, GB_ACCOUNT_SCANS, page->charged_bytes);
    gb_store_rebudget(scan->store);
    *page = (struct gb_scan_page){.wanted = page->wanted};
}

int gb_scan_page_copy(struct gb_scan *scan, struct gb_keybatch *batch, uint32_t max_keys)
{
    struct gb_scan_page *page = &scan->page;
    int rc = page->next == page->count && !page->is_last ? select_page(scan) : 0;
    batch->count = batch->len = 0;
    while (rc == 0 && page->next < page->count && batch->count < max_keys) {
        const struct goblin_slice key = key_at(page, page->next);
        if (key.len > sizeof(batch->bytes) - batch->len) {
            break;
        }
        memcpy(batch->bytes + batch->len, key.data, key.len);
        batch->keys[batch->count].at = batch->len;
        batch->keys[batch->count++].len = (uint32_t)key.len;
        batch->len += (uint32_t)key.len;
        do { /* a walk may visit a key twice */
            page->next++;
        } while (page->next < page->count && !precedes(scan, key, key_at(page, page->next)));
    }
    return rc;
}
