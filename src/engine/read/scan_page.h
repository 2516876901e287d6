/*
 * Selects the next keys of a scan, which visits a range of keys in sorted order (scan.c). A scan
 * normally uses the ordered set (core/catalog/ordered.h), a sorted copy of all keys. This module
 * replaces that set when it does not fit in memory.
 *
 * Problem: The index is a hash table, which has no order, and only a small part of its keys can be
 * copied.
 *
 * Method: One walk of the index collects a *page*: the keys that come first in the rest of the
 * range. They are kept in a heap whose root is the last of them. When the page is too large, the
 * root is dropped, and from then on only keys before the new root are added.
 *
 * Every page costs a walk of the whole index, so pages grow. The first has up to 16,384 keys, and
 * each further one up to 8 times as many, until a page takes 1/32 of the store's memory. A store
 * with more memory has more keys but also larger pages, and so needs about as many walks. A page is
 * smaller if that much memory is not free.
 *
 * Invariants: A page has no gaps. If it ends with the key "m", it has every remaining key of the
 * range up to "m", except perhaps those that were added or removed during the walk. A page is empty
 * only if no key of the range remains.
 */
#ifndef GB_ENGINE_SCAN_PAGE_H
#define GB_ENGINE_SCAN_PAGE_H

#include "engine/core/store.h"

struct gb_scan;
struct gb_page_key;

/* Owned by its scan. */
struct gb_scan_page {
    struct gb_page_key **keys; /* a heap during the walk, and then in the order of the scan */
    size_t count;
    size_t next;            /* the first key that has not been copied out */
    size_t wanted;          /* the number of keys for the next walk to select */
    uint64_t charged_bytes; /* to the budget; 0: the scan has no page */
    bool is_last;           /* no key of the range follows this page */
};

/* Prepares for a scan of up to `limit` objects, and allocates nothing. */
void gb_scan_page_init(struct gb_scan *scan, size_t limit);
void gb_scan_page_fini(struct gb_scan *scan);

/* Copies the scan's next keys, at least one unless its range has ended. Returns 0, or -ENOMEM if
 * the system is out of memory. Blocks: for a walk of the index, if the page is used up. */
int gb_scan_page_copy(struct gb_scan *scan, struct gb_keybatch *batch, uint32_t max_keys);

#endif
