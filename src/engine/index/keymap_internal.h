/* The state of a key map, and the calls between its files. */
#ifndef GB_ENGINE_KEYMAP_INTERNAL_H
#define GB_ENGINE_KEYMAP_INTERNAL_H

#include "engine/index/keymap.h"
#include "engine/index/keytree_internal.h"

#define GB_KEYMAP_SLOTS 8u

#define GB_KEYMAP_ENTRY_MAX    (GB_KEYLIST_ENTRY_MAX + GB_KEYMAP_VALUE_MAX)
/* The largest leaf: 17 units, which hold two of the longest entries. */
#define GB_KEYMAP_LEAF_MAX     8704u
/* The most that is repacked at once: at least three leaves and a new entry. */
#define GB_KEYMAP_WINDOW_BYTES (40u * 1024)

static_assert(GB_KEYMAP_WINDOW_BYTES >= 3 * GB_KEYMAP_LEAF_MAX + GB_KEYMAP_ENTRY_MAX, "they fit");

/* What the threads on one CPU write, in a cache line of its own. The two totals are this slot's
 * part of the map's, and may wrap around. */
struct gb_keymap_slot {
    alignas(64) _Atomic uint32_t sharers; /* threads that hold the map's lock shared */
    _Atomic uint64_t recent;              /* the leaf used last; see keymap.c. 0: none */
    _Atomic uint64_t count;
    _Atomic uint64_t entry_bytes;
};

struct gb_keymap_expiries {
    struct gb_earliest *earliest; /* NULL: they are not tracked */
    gb_keymap_expiry_fn expiry_of;
    const void *arg;
    _Atomic bool any; /* a value has had an expiry; until then, moved leaves need not be read */
};

struct gb_keymap {
    struct gb_keytree tree; /* its `count` is not used */
    struct gb_keymap_expiries expiries;
    struct gb_keymap_slot slots[GB_KEYMAP_SLOTS];
    alignas(64) _Atomic bool exclusive; /* a thread holds the lock exclusively, or waits for it */
    _Atomic uint32_t blocked;           /* threads that wait to share the lock */

    /* Work buffers for the holder of the exclusive lock. */
    alignas(64) unsigned char window[GB_KEYMAP_WINDOW_BYTES];
    unsigned char leaf[GB_KEYMAP_LEAF_MAX + GB_KEYMAP_ENTRY_MAX];
    struct gb_keybuf key;
};

/* These three need the exclusive lock, and otherwise do what the calls of keymap.h do. */
bool gb_keymap_put_locked(struct gb_keymap *map, struct goblin_slice key,
                          const unsigned char *value, unsigned char old[GB_KEYMAP_VALUE_MAX]);
bool gb_keymap_remove_locked(struct gb_keymap *map, struct goblin_slice key);
bool gb_keymap_compact_locked(struct gb_keymap *map, struct gb_keybuf *cursor, uint32_t fill);

/* Merges the leaf that covers `key` with its neighbours, if they fit in fewer leaves. Needs the
 * exclusive lock. */
void gb_keymap_merge_locked(struct gb_keymap *map, struct goblin_slice key);

/* Decodes the entries in [at, end) into `key`, which holds the key before them. Returns their
 * number. */
uint32_t gb_keymap_decode_keys(const struct gb_keylist *list, uint32_t at, uint32_t end,
                               struct gb_keybuf *key);

static inline int64_t gb_keymap_expiry_of(const struct gb_keymap *map, const unsigned char *value)
{
    return map->expiries.earliest != NULL ? map->expiries.expiry_of(map->expiries.arg, value) : 0;
}

/* Notes an expiry, unless it is 0, in the region of a leaf that the caller has locked. */
void gb_keymap_note_expiry(struct gb_keymap *map, const struct gb_keynode *leaf,
                           int64_t expires_ms);
/* Notes all expiries in a node that was written or moved. Needs the exclusive lock. */
void gb_keymap_note_node(struct gb_keymap *map, uint32_t number);
/* gb_keymap_visit_region for a caller that shares the lock. */
void gb_keymap_visit_region_shared(struct gb_keymap *map, struct gb_region_visit *visit);

/* Adds to the map's totals. The amounts may be negative. */
static inline void gb_keymap_account(struct gb_keymap_slot *slot, int64_t keys, int64_t bytes)
{
    if (keys != 0) {
        atomic_fetch_add_explicit(&slot->count, (uint64_t)keys, memory_order_relaxed);
    }
    if (bytes != 0) {
        atomic_fetch_add_explicit(&slot->entry_bytes, (uint64_t)bytes, memory_order_relaxed);
    }
}

#endif
