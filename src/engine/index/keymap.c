/*
 * The locks of a key map, its lookups, and the changes that stay within one leaf. keymap_leaves.c
 * has the changes that add, remove or resize leaves.
 *
 * Problem: Every put changes the tree, and a descent takes a good part of a put's time. One lock
 * for the tree would serialize the writers, and most callers look a key up twice.
 *
 * Method: The map's lock guards the shape of the tree: the inner nodes, and which leaves exist.
 * Most calls share it, and lock only their leaf. A change that does not fit its leaf is repeated
 * with the lock held exclusively. Sharers count themselves in the slot of their CPU, so that they
 * write to no common cache line. The slot also remembers the leaf that was used last. That leaf is
 * tried before a descent, which serves repeated lookups and keys that come in order.
 *
 * Invariants: A leaf is locked only by a sharer, and a sharer locks one leaf at a time. Taking the
 * exclusive lock clears the remembered leaves, so they always exist.
 */
#include "engine/index/keymap_internal.h"

#include <errno.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

/* A slot's `recent` holds a leaf's number above these bits. */
#define RECENT_VALID 1u
#define RECENT_LAST  2u /* it is the last leaf, so it also covers all greater keys */
#define RECENT_TWICE 4u /* two descents in a row have reached it: keys probably come in order */
#define RECENT_SHIFT 3

/* A leaf that is less than two thirds full tries to merge each time it has lost this many bytes. */
#define MERGE_STEP_BYTES 128u

int gb_keymap_create(struct gb_keymap **out, uint64_t max_bytes)
{
    struct gb_keymap *map = aligned_alloc(alignof(struct gb_keymap), sizeof(*map));
    if (map == NULL) {
        return -ENOMEM;
    }
    memset(map, 0, offsetof(struct gb_keymap, window));
    /* The allocator doubles this again. No node has more than 28 units, so the allocator passes
     * over 64 units only if at least a quarter of their pages is in use. */
    int rc = gb_keytree_init(&map->tree, 2 * max_bytes);
    if (rc < 0) {
        free(map);
        return rc;
    }
    map->tree.leaf_bytes = GB_KEYTREE_VALUE_LEAF;
    *out = map;
    return 0;
}

void gb_keymap_destroy(struct gb_keymap *map)
{
    if (map != NULL) {
        gb_keytree_fini(&map->tree);
        free(map);
    }
}

/* The slots are read one after another, so their sum can be slightly negative. */
static uint64_t at_least_zero(uint64_t sum)
{
    return sum > INT64_MAX ? 0 : sum;
}

uint64_t gb_keymap_count(const struct gb_keymap *map)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < GB_KEYMAP_SLOTS; i++) {
        sum += atomic_load_explicit(&map->slots[i].count, memory_order_relaxed);
    }
    return at_least_zero(sum);
}

uint64_t gb_keymap_entry_bytes(const struct gb_keymap *map)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < GB_KEYMAP_SLOTS; i++) {
        sum += atomic_load_explicit(&map->slots[i].entry_bytes, memory_order_relaxed);
    }
    return at_least_zero(sum);
}

uint64_t gb_keymap_bytes(const struct gb_keymap *map)
{
    return sizeof(*map) + gb_keytree_bytes(&map->tree);
}

uint64_t gb_keymap_allocated_bytes(const struct gb_keymap *map)
{
    return sizeof(*map) + atomic_load_explicit(&map->tree.scratch_bytes, memory_order_relaxed) +
           gb_keypages_allocated_bytes(&map->tree.pages);
}

struct gb_keymap_size gb_keymap_measure(const struct gb_keymap *map)
{
    return (struct gb_keymap_size){gb_keymap_bytes(map), gb_keymap_allocated_bytes(map)};
}

/* ---- the map's lock -------------------------------------------------------------------------- */

/* A sharer stores `sharers` and then loads `exclusive`, and lock_exclusive does the reverse. All
 * four accesses are sequentially consistent, so at least one of the two sees the other. */
static bool try_share(struct gb_keymap *map, struct gb_keymap_slot *slot)
{
    atomic_fetch_add(&slot->sharers, 1);
    if (!atomic_load(&map->exclusive)) {
        return true;
    }
    atomic_fetch_sub(&slot->sharers, 1);
    return false;
}

/* Returns the slot to pass to unlock_shared. */
static struct gb_keymap_slot *lock_shared(struct gb_keymap *map)
{
    struct gb_keymap_slot *slot = &map->slots[(unsigned)sched_getcpu() % GB_KEYMAP_SLOTS];
    if (!try_share(map, slot)) {
        unsigned spins = 0;
        atomic_fetch_add(&map->blocked, 1);
        while (atomic_load_explicit(&map->exclusive, memory_order_relaxed) ||
               !try_share(map, slot)) {
            gb_index_wait(&spins);
        }
        atomic_fetch_sub(&map->blocked, 1);
    }
    return slot;
}

static void unlock_shared(struct gb_keymap_slot *slot)
{
    atomic_fetch_sub_explicit(&slot->sharers, 1, memory_order_release);
}

/* Lets blocked sharers go first, so that a series of exclusive calls cannot starve them. */
static void lock_exclusive(struct gb_keymap *map)
{
    unsigned spins = 0;
    while (atomic_load_explicit(&map->blocked, memory_order_relaxed) > 0 ||
           atomic_load_explicit(&map->exclusive, memory_order_relaxed) ||
           atomic_exchange(&map->exclusive, true)) {
        gb_index_wait(&spins);
    }
    for (unsigned i = 0; i < GB_KEYMAP_SLOTS; i++) {
        struct gb_keymap_slot *slot = &map->slots[i];
        while (atomic_load(&slot->sharers) > 0) {
            gb_index_wait(&spins);
        }
        if (atomic_load_explicit(&slot->recent, memory_order_relaxed) != 0) {
            atomic_store_explicit(&slot->recent, 0, memory_order_relaxed);
        }
    }
}

static void unlock_exclusive(struct gb_keymap *map)
{
    atomic_store_explicit(&map->exclusive, false, memory_order_release);
}

/* ---- finding a key --------------------------------------------------------------------------- */

/* A key's place in its leaf, while the map's lock is shared and the leaf is locked. */
struct location {
    struct gb_keymap_slot *slot;
    struct gb_keynode *leaf; /* NULL: the map is empty */
    struct gb_keylist list;
    struct gb_keylist_position position;
};

static void search_leaf(struct location *location, struct gb_keynode *leaf, struct goblin_slice key)
{
    location->leaf = leaf;
    location->list = gb_keytree_lock_leaf(leaf);
    location->position = gb_keylist_seek(&location->list, key);
}

/* Searches the slot's recent leaf. Returns false, with no leaf locked, unless the keys in that leaf
 * prove that it covers `key`. */
static bool search_recent_leaf(struct gb_keymap *map, struct location *location,
                               struct goblin_slice key)
{
    uint64_t recent = atomic_load_explicit(&location->slot->recent, memory_order_relaxed);
    if (recent == 0) {
        return false;
    }
    search_leaf(location, gb_keytree_node(&map->tree, (uint32_t)(recent >> RECENT_SHIFT)), key);
    uint32_t at = location->position.at;
    if (location->position.found ||
        (at > 0 && (at < location->list.used || (recent & RECENT_LAST) != 0))) {
        return true;
    }
    gb_keytree_unlock_leaf(location->leaf);
    return false;
}

static void remember_leaf(struct gb_keymap *map, struct gb_keymap_slot *slot,
                          const struct gb_keypath *path)
{
    uint64_t number = path->steps[path->depth].number;
    bool twice =
        atomic_load_explicit(&slot->recent, memory_order_relaxed) >> RECENT_SHIFT == number;
    uint64_t recent = number << RECENT_SHIFT | RECENT_VALID | (twice ? RECENT_TWICE : 0) |
                      (gb_keytree_is_last_leaf(&map->tree, path) ? RECENT_LAST : 0);
    atomic_store_explicit(&slot->recent, recent, memory_order_relaxed);
}

/* Shares the map's lock, and locks the key's leaf. Returns the key's value, or NULL. */
static unsigned char *lock_key(struct gb_keymap *map, struct goblin_slice key,
                               struct location *location)
{
    location->slot = lock_shared(map);
    if (map->tree.root == GB_KEYPAGES_NONE) {
        location->leaf = NULL;
        return NULL;
    }
    if (!search_recent_leaf(map, location, key)) {
        struct gb_keypath path;
        struct gb_keynode *leaf = gb_keytree_descend(&map->tree, key, &path);
        remember_leaf(map, location->slot, &path);
        search_leaf(location, leaf, key);
    }
    return location->position.found ? gb_keylist_value(&location->list, location->position.at)
                                    : NULL;
}

static void unlock_key(struct location *location)
{
    if (location->leaf != NULL) {
        gb_keytree_unlock_leaf(location->leaf);
    }
    unlock_shared(location->slot);
}

/* ---- one key --------------------------------------------------------------------------------- */

void gb_keymap_prefetch(struct gb_keymap *map, struct goblin_slice key)
{
    struct location location = {.slot = lock_shared(map)};
    uint64_t recent = atomic_load_explicit(&location.slot->recent, memory_order_relaxed);
    if ((recent & RECENT_TWICE) != 0 && search_recent_leaf(map, &location, key)) {
        gb_keytree_unlock_leaf(location.leaf);
    } else if (map->tree.root != GB_KEYPAGES_NONE) {
        struct gb_keypath path;
        (void)gb_keytree_descend(&map->tree, key, &path);
        remember_leaf(map, location.slot, &path);
    }
    unlock_shared(location.slot);
}

bool gb_keymap_get(struct gb_keymap *map, struct goblin_slice key,
                   unsigned char value[GB_KEYMAP_VALUE_MAX])
{
    struct location location;
    const unsigned char *found = lock_key(map, key, &location);
    if (found != NULL) {
        memcpy(value, found, found[0]);
    }
    unlock_key(&location);
    return found != NULL;
}

void gb_keymap_set_byte(struct gb_keymap *map, struct goblin_slice key, uint32_t at, uint8_t byte)
{
    struct location location;
    unsigned char *found = lock_key(map, key, &location);
    if (found != NULL) {
        GB_ASSERT(at > 0 && at < found[0]);
        found[at] = byte;
    }
    unlock_key(&location);
}

/* Completes a change of the location's key list, which has added `keys` entries. */
static void commit_list(struct location *location, int keys)
{
    struct gb_keynode *leaf = location->leaf;
    gb_keymap_account(location->slot, keys, (int64_t)location->list.used - leaf->used);
    leaf->used = (uint16_t)location->list.used;
    leaf->count = (uint16_t)(leaf->count + keys);
}

bool gb_keymap_put(struct gb_keymap *map, struct goblin_slice key, const unsigned char *value,
                   unsigned char old[GB_KEYMAP_VALUE_MAX])
{
    GB_ASSERT(value[0] > 0 && value[0] <= GB_KEYMAP_VALUE_MAX && key.len > 0);
    int64_t expires_ms = gb_keymap_expiry_of(map, value);
    if (expires_ms != 0 && !atomic_load_explicit(&map->expiries.any, memory_order_relaxed)) {
        atomic_store_explicit(&map->expiries.any, true, memory_order_relaxed);
    }
    struct location location;
    const unsigned char *found = lock_key(map, key, &location);
    bool fits = false;
    if (found != NULL) {
        memcpy(old, found, found[0]);
        fits = location.list.used - found[0] + value[0] <= gb_keytree_capacity(location.leaf);
    } else if (location.leaf != NULL) {
        uint32_t growth = gb_keylist_growth(&location.list, &location.position, (uint32_t)key.len);
        fits = location.list.used + growth + value[0] <= gb_keytree_capacity(location.leaf);
    }
    if (fits) {
        gb_keylist_put_value(&location.list, &location.position, key, value);
        commit_list(&location, found == NULL);
        gb_keymap_note_expiry(map, location.leaf, expires_ms);
    }
    unlock_key(&location);
    if (fits) {
        return found != NULL;
    }
    lock_exclusive(map);
    bool replaced = gb_keymap_put_locked(map, key, value, old);
    unlock_exclusive(map);
    return replaced;
}

bool gb_keymap_remove(struct gb_keymap *map, struct goblin_slice key)
{
    struct location location;
    bool found = lock_key(map, key, &location) != NULL;
    bool empties_leaf = found && location.leaf->count == 1;
    bool should_merge = false;
    if (found && !empties_leaf) {
        gb_keylist_remove(&location.list, location.position.at);
        should_merge =
            location.list.used < gb_keytree_capacity(location.leaf) / 3 * 2 &&
            location.list.used / MERGE_STEP_BYTES < location.leaf->used / MERGE_STEP_BYTES;
        commit_list(&location, -1);
    }
    unlock_key(&location);
    if (empties_leaf || should_merge) {
        lock_exclusive(map);
        if (empties_leaf) {
            found = gb_keymap_remove_locked(map, key);
        } else {
            gb_keymap_merge_locked(map, key);
        }
        unlock_exclusive(map);
    }
    return found;
}

/* ---- many keys ------------------------------------------------------------------------------- */

void gb_keymap_reset(struct gb_keymap *map, struct gb_keypages *old)
{
    lock_exclusive(map);
    gb_keytree_reset(&map->tree, old);
    for (unsigned i = 0; i < GB_KEYMAP_SLOTS; i++) {
        atomic_store(&map->slots[i].count, 0);
        atomic_store(&map->slots[i].entry_bytes, 0);
    }
    unlock_exclusive(map);
}

void gb_keymap_forward(struct gb_keymap *map, struct goblin_slice from, bool exclusive,
                       uint32_t max_keys, struct gb_keybatch *batch)
{
    struct gb_keymap_slot *slot = lock_shared(map);
    gb_keytree_forward(&map->tree, from, exclusive, max_keys, batch);
    unlock_shared(slot);
}

void gb_keymap_backward(struct gb_keymap *map, struct goblin_slice to, uint32_t max_keys,
                        struct gb_keybatch *batch)
{
    struct gb_keymap_slot *slot = lock_shared(map);
    gb_keytree_backward(&map->tree, to, max_keys, batch);
    unlock_shared(slot);
}

/* Visits the key list's entries from `at` on, and decodes their keys in `key`. That must already
 * begin with the prefix that the first of them shares. Returns whether an entry was refused. */
static bool visit_list(const struct gb_keylist *list, uint32_t at, struct gb_keybuf *key,
                       gb_keymap_visit_fn visit, void *arg)
{
    while (at < list->used) {
        struct gb_keylist_entry entry = gb_keylist_entry(list, at);
        memcpy(key->bytes + entry.shared, list->bytes + entry.key, entry.rest);
        key->len = entry.shared + entry.rest;
        if (!visit(arg, gb_keybuf_key(key), list->bytes + entry.key + entry.rest)) {
            return true;
        }
        at = entry.next;
    }
    return false;
}

bool gb_keymap_visit(struct gb_keymap *map, struct gb_keybuf *cursor, gb_keymap_visit_fn visit,
                     void *arg)
{
    struct gb_keymap_slot *slot = lock_shared(map);
    struct gb_keypath path;
    struct gb_keynode *leaf = NULL;
    if (map->tree.root != GB_KEYPAGES_NONE) {
        leaf = gb_keytree_descend(&map->tree, gb_keybuf_key(cursor), &path);
        remember_leaf(map, slot, &path);
    }
    bool refused = false;
    for (bool first = true; leaf != NULL && !refused; first = false) {
        /* The cursor lies between the first entry and its predecessor, so it has their common
         * prefix. */
        struct gb_keylist list = gb_keytree_lock_leaf(leaf);
        uint32_t at = first ? gb_keylist_seek(&list, gb_keybuf_key(cursor)).at : 0;
        refused = visit_list(&list, at, cursor, visit, arg);
        gb_keytree_unlock_leaf(leaf);
        leaf = refused ? leaf : gb_keytree_next_leaf(&map->tree, &path);
    }
    unlock_shared(slot);
    cursor->len = refused ? cursor->len : 0;
    return refused;
}

void gb_keymap_visit_region(struct gb_keymap *map, struct gb_region_visit *visit)
{
    struct gb_keymap_slot *slot = lock_shared(map);
    gb_keymap_visit_region_shared(map, visit);
    unlock_shared(slot);
}

/* Returns the offset of a random one of the key list's `count` entries. */
static uint32_t random_entry(const struct gb_keylist *list, uint32_t count, struct gb_rng *rng)
{
    uint32_t at = 0;
    for (uint64_t skip = gb_rng_below(rng, count); skip > 0; skip--) {
        at = gb_keylist_entry(list, at).next;
    }
    return at;
}

double gb_keymap_sample(struct gb_keymap *map, struct gb_rng *rng, struct gb_keybuf *key)
{
    struct gb_keymap_slot *slot = lock_shared(map);
    double weight = 0;
    if (map->tree.root != GB_KEYPAGES_NONE) {
        struct gb_keynode *node = gb_keytree_node(&map->tree, map->tree.root);
        for (weight = 1; node->level > 0;) {
            struct gb_keylist list = gb_keytree_list(node);
            weight *= node->count;
            node = gb_keytree_node(&map->tree,
                                   gb_keylist_child(&list, random_entry(&list, node->count, rng)));
        }
        struct gb_keylist list = gb_keytree_lock_leaf(node);
        weight *= node->count;
        key->len = gb_keylist_key(&list, random_entry(&list, node->count, rng), key->bytes);
        gb_keytree_unlock_leaf(node);
    }
    unlock_shared(slot);
    return weight;
}

bool gb_keymap_compact(struct gb_keymap *map, struct gb_keybuf *cursor, uint32_t fill,
                       struct gb_keymap_step *step)
{
    GB_ASSERT(fill > GB_KEYMAP_FULL / 2 && fill <= GB_KEYMAP_FULL);
    lock_exclusive(map);
    step->before = gb_keymap_measure(map);
    bool more = gb_keymap_compact_locked(map, cursor, fill);
    step->after = gb_keymap_measure(map);
    unlock_exclusive(map);
    return more;
}
