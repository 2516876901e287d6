/*
 * Finds the expired keys of a *key map* (keymap.h), the B+tree that holds all keys in the more
 * compact of the store's two indexes. The search for expired objects divides the keys into small
 * sets called *regions*. It keeps the earliest expiry of each, and visits only the regions whose
 * time has passed (earliest.h). This file defines the regions of a key map, and visits them. It
 * also *notes* each expiry, which lowers the region's time if the expiry is earlier.
 *
 * Problem: If regions were ranges of keys, their bounds would have to be stored, and to follow the
 * keys as they change.
 *
 * Method: Regions are defined by address instead. The tree's address space is divided into *ranges*
 * of 4 KiB, and a leaf belongs to the range in which it begins. The map has more address space than
 * memory, and so more ranges than regions: with n regions, range r belongs to region r % n. When
 * entries move to another leaf or address, their expiries are noted again for the new region.
 *
 * Invariants: An expiry is noted before its leaf or the map is unlocked. No leaf moves during a
 * visit, because the visit holds the map's lock in shared mode.
 */
#include "engine/index/keymap_internal.h"
#include "engine/util/steps.h"

/* Nodes are allocated in *units* of 512 bytes (keypages.h), and a node's number is that of its
 * first unit. This is the number of units in a range. */
#define REGION_UNITS (GB_EARLIEST_REGION_BYTES / GB_KEYPAGES_UNIT)

static_assert(GB_KEYPAGES_UNITS_MAX % REGION_UNITS == 0,
              "a range is within one word of the bitmap");

void gb_keymap_track_expiries(struct gb_keymap *map, struct gb_earliest *earliest,
                              gb_keymap_expiry_fn expiry_of, const void *arg)
{
    map->expiries.earliest = earliest;
    map->expiries.expiry_of = expiry_of;
    map->expiries.arg = arg;
}

void gb_keymap_note_expiry(struct gb_keymap *map, const struct gb_keynode *leaf, int64_t expires_ms)
{
    if (expires_ms != 0) {
        size_t offset = (size_t)((const unsigned char *)leaf - map->tree.pages.base);
        uint32_t range = (uint32_t)(offset / GB_EARLIEST_REGION_BYTES);
        struct gb_earliest *earliest = map->expiries.earliest;
        gb_earliest_note(earliest, range % earliest->regions, expires_ms);
    }
}

/* Passes the leaf's expired keys to `visit`, unless that is NULL, and notes all other expiries. */
static void visit_leaf(struct gb_keymap *map, struct gb_keynode *leaf,
                       const struct gb_region_visit *visit)
{
    const struct gb_keylist list = gb_keytree_list(leaf);
    int64_t next_ms = INT64_MAX;
    struct gb_keybuf key;
    uint32_t decoded = 0; /* `key` is that of the entry before this offset */
    for (uint32_t at = 0; at < list.used;) {
        struct gb_keylist_entry entry = gb_keylist_entry(&list, at);
        int64_t expires_ms = gb_keymap_expiry_of(map, list.bytes + entry.key + entry.rest);
        at = entry.next;
        if (expires_ms != 0 && visit != NULL && expires_ms <= visit->now_ms) {
            (void)gb_keymap_decode_keys(&list, decoded, at, &key);
            decoded = at;
            visit->found(visit->arg, gb_keybuf_key(&key));
        } else if (expires_ms != 0 && expires_ms < next_ms) {
            next_ms = expires_ms;
        }
    }
    gb_keymap_note_expiry(map, leaf, next_ms);
}

/* Notes the expiries of a node again after it has received entries or moved. Only leaves (level 0)
 * have any. */
void gb_keymap_note_node(struct gb_keymap *map, uint32_t number)
{
    struct gb_keynode *node = gb_keytree_node(&map->tree, number);
    if (atomic_load_explicit(&map->expiries.any, memory_order_relaxed) && node->level == 0) {
        visit_leaf(map, node, NULL);
    }
}

/* Visits the leaves that begin in the range from unit `first` on. The allocator's bitmap shows
 * which units are in use, but not where a node begins. No node crosses a word of that bitmap, so
 * the loop starts at the word's first unit and steps from node to node by their sizes. */
static void visit_range(struct gb_keymap *map, uint32_t first, struct gb_region_visit *visit)
{
    uint64_t used = map->tree.pages.used[first / GB_KEYPAGES_UNITS_MAX];
    uint32_t start = first - first % GB_KEYPAGES_UNITS_MAX;
    for (uint32_t unit = start; unit < first; unit++) {
        __builtin_prefetch(gb_keytree_node(&map->tree, unit));
    }
    for (uint32_t at = 0; at < GB_EARLIEST_REGION_BYTES; at += 64) {
        __builtin_prefetch((const char *)gb_keytree_node(&map->tree, first) + at);
    }
    for (uint32_t unit = start; unit < first + REGION_UNITS;) {
        if ((used >> (unit - start) & 1) == 0) {
            unit++;
            continue;
        }
        struct gb_keynode *node = gb_keytree_node(&map->tree, unit);
        if (unit >= first && node->level == 0) {
            (void)gb_keytree_lock_leaf(node);
            visit->seen += node->count;
            gb_steps_count(node->count, 0);
            visit_leaf(map, node, visit);
            gb_keytree_unlock_leaf(node);
        }
        unit += node->units;
    }
}

/* Visits every range of the region. The caller holds the map's lock in shared mode. */
void gb_keymap_visit_region_shared(struct gb_keymap *map, struct gb_region_visit *visit)
{
    uint64_t end = (uint64_t)atomic_load(&map->tree.pages.words_used) * GB_KEYPAGES_UNITS_MAX;
    for (uint64_t range = visit->region; range * REGION_UNITS < end;
         range += map->expiries.earliest->regions) {
        visit_range(map, (uint32_t)(range * REGION_UNITS), visit);
    }
}
