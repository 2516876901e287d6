/*
 * A key map: a key tree (keytree.h) that stores a short value with each key, for concurrent use. A
 * value is a string of up to GB_KEYMAP_VALUE_MAX bytes whose first byte is its length. The tops of
 * keymap.c and keymap_leaves.c describe the method.
 *
 * No change fails. The map reserves so much address space that it cannot run out while the caller
 * keeps gb_keymap_bytes below the `max_bytes` of gb_keymap_create.
 *
 * Threads: any. The map's locks are leaves in the lock order. Blocks: a thread that waits for one
 * of them spins, then yields.
 */
#ifndef GB_ENGINE_KEYMAP_H
#define GB_ENGINE_KEYMAP_H

#include <stdint.h>

#include "base/rng.h"
#include "engine/index/earliest.h"
#include "engine/index/keytree.h"

#define GB_KEYMAP_VALUE_MAX 56u

struct gb_keymap;

/* Creates an empty map. Owns: the caller owns *out until gb_keymap_destroy. Errors: -ENOMEM. */
int gb_keymap_create(struct gb_keymap **out, uint64_t max_bytes);
void gb_keymap_destroy(struct gb_keymap *map);

uint64_t gb_keymap_count(const struct gb_keymap *map);
/* Returns the memory in use. */
uint64_t gb_keymap_bytes(const struct gb_keymap *map);
/* Returns gb_keymap_bytes without the free nodes in partly used pages, which new nodes take
 * first. */
uint64_t gb_keymap_allocated_bytes(const struct gb_keymap *map);
/* Returns the bytes of all entries, which is what full leaves would take. */
uint64_t gb_keymap_entry_bytes(const struct gb_keymap *map);
/* Returns about the most that compaction leaves unused, in and between the leaves, if the entries
 * grow to `entry_bytes` in all. */
uint64_t gb_keymap_max_unused_bytes(const struct gb_keymap *map, uint64_t entry_bytes);

/* ---- one key -------------------------------------------------------------------------------- */

/* Finds the key's leaf and prefetches it, so that the thread's next call for the key is faster. */
void gb_keymap_prefetch(struct gb_keymap *map, struct goblin_slice key);

/* Copies the key's value. Returns false if the key is absent. */
bool gb_keymap_get(struct gb_keymap *map, struct goblin_slice key,
                   unsigned char value[GB_KEYMAP_VALUE_MAX]);
/* Sets the key's value. Returns whether it had one, and then copies that to `old`. */
bool gb_keymap_put(struct gb_keymap *map, struct goblin_slice key, const unsigned char *value,
                   unsigned char old[GB_KEYMAP_VALUE_MAX]);
/* Sets byte `at` of the key's value, if the key is present. `at` must not be 0. */
void gb_keymap_set_byte(struct gb_keymap *map, struct goblin_slice key, uint32_t at, uint8_t byte);
/* Removes a key. Returns whether it was present. */
bool gb_keymap_remove(struct gb_keymap *map, struct goblin_slice key);

/* ---- many keys ------------------------------------------------------------------------------ */

/* Like gb_keytree_reset. No thread may be adding or removing a key. */
void gb_keymap_reset(struct gb_keymap *map, struct gb_keypages *old);

/* Like gb_keytree_forward and gb_keytree_backward. */
void gb_keymap_forward(struct gb_keymap *map, struct goblin_slice from, bool exclusive,
                       uint32_t max_keys, struct gb_keybatch *batch);
void gb_keymap_backward(struct gb_keymap *map, struct goblin_slice to, uint32_t max_keys,
                        struct gb_keybatch *batch);

/* Returns false to refuse the entry. It runs under the map's locks, so it should only copy. */
typedef bool (*gb_keymap_visit_fn)(void *arg, struct goblin_slice key, const unsigned char *value);

/* Visits the entries in order from the key in `cursor` on; an empty key is the start. If `visit`
 * refuses an entry, sets the cursor to that key and returns true. After the last entry, empties the
 * cursor and returns false. */
bool gb_keymap_visit(struct gb_keymap *map, struct gb_keybuf *cursor, gb_keymap_visit_fn visit,
                     void *arg);

/* Copies a random key. Keys in sparse parts of the tree are chosen more often, so this returns the
 * weight of the sample: the inverse of its probability. Returns 0 if the map is empty. */
double gb_keymap_sample(struct gb_keymap *map, struct gb_rng *rng, struct gb_keybuf *key);

/* A leaf's fill is given in sixteenths. */
#define GB_KEYMAP_FULL 16u

/* The results of gb_keymap_bytes and gb_keymap_allocated_bytes. */
struct gb_keymap_size {
    uint64_t bytes;
    uint64_t allocated_bytes;
};

struct gb_keymap_size gb_keymap_measure(const struct gb_keymap *map);

/* The sizes around one call of gb_keymap_compact. No writer has changed the map in between. */
struct gb_keymap_step {
    struct gb_keymap_size before;
    struct gb_keymap_size after;
};

/* Compacts a few dozen leaves from the key in `cursor` on, to at most `fill`, and moves them to low
 * addresses. Advances the cursor. After the last leaves, empties it and returns false. */
bool gb_keymap_compact(struct gb_keymap *map, struct gb_keybuf *cursor, uint32_t fill,
                       struct gb_keymap_step *step);

/* ---- expiries ------------------------------------------------------------------------------- */

/* Returns the expiry in a value, or 0 if it has none. */
typedef int64_t (*gb_keymap_expiry_fn)(const void *arg, const unsigned char *value);

/* Makes a new map note the expiries of its values in `earliest`. */
void gb_keymap_track_expiries(struct gb_keymap *map, struct gb_earliest *earliest,
                              gb_keymap_expiry_fn expiry_of, const void *arg);

/* Visits the expired keys of a region, and notes the expiries of the others. */
void gb_keymap_visit_region(struct gb_keymap *map, struct gb_region_visit *visit);

#endif
