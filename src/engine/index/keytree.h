/*
 * The B+tree behind the ordered set. It stores only keys: distinct strings of 1 to 4096 arbitrary
 * bytes. The top of keytree.c describes the method. keymap.h builds on it to store values too.
 *
 * Threads: the caller holds one lock for all calls, and may hold it shared for those that take a
 * const tree. gb_keytree_count and gb_keytree_bytes need no lock. Blocks: never.
 */
#ifndef GB_ENGINE_KEYTREE_H
#define GB_ENGINE_KEYTREE_H

#include <stdatomic.h>
#include <stdint.h>
#include <string.h>

#include <goblin/goblin.h>

#include "engine/index/keypages.h"

struct gb_keytree_scratch;

struct gb_keytree {
    struct gb_keypages pages;
    struct gb_keytree_scratch *scratch; /* buffers for splitting nodes, and the greatest key */
    uint32_t root;                      /* GB_KEYPAGES_NONE: the tree is empty */
    uint32_t last_leaf;                 /* leaf with the greatest key; GB_KEYPAGES_NONE: unknown */
    uint32_t leaf_bytes;                /* of a usual leaf, for prefetching */
    _Atomic uint64_t count;
    _Atomic uint64_t scratch_bytes;
};

/* Initializes an empty tree whose nodes may take up to `max_bytes`. `tree` must be zeroed or have
 * been through gb_keytree_fini. Returns 0, or -ENOMEM with nothing left to free. */
int gb_keytree_init(struct gb_keytree *tree, uint64_t max_bytes);
/* Frees the tree's memory. Harmless on a tree that is zeroed or already freed. */
void gb_keytree_fini(struct gb_keytree *tree);
/* Removes all keys without visiting them. For `old` see gb_keypages_reset. */
void gb_keytree_reset(struct gb_keytree *tree, struct gb_keypages *old);

/* Inserts a key. Returns 1 if it was added, 0 if it was present, or -ENOMEM. After -ENOMEM the tree
 * may be inconsistent, and only gb_keytree_fini may be called. */
int gb_keytree_insert(struct gb_keytree *tree, struct goblin_slice key);
/* Removes a key. Returns whether it was present. */
bool gb_keytree_remove(struct gb_keytree *tree, struct goblin_slice key);

uint64_t gb_keytree_count(const struct gb_keytree *tree);
/* Returns the memory in use. */
uint64_t gb_keytree_bytes(const struct gb_keytree *tree);

/* A key that has been copied out of the tree. */
struct gb_keybuf {
    uint32_t len;
    unsigned char bytes[GOBLIN_KEY_MAX];
};

static inline struct goblin_slice gb_keybuf_key(const struct gb_keybuf *buffer)
{
    return (struct goblin_slice){buffer->bytes, buffer->len};
}

static inline void gb_keybuf_set(struct gb_keybuf *buffer, struct goblin_slice key)
{
    buffer->len = (uint32_t)key.len;
    memcpy(buffer->bytes, key.data, key.len);
}

/* ---- copying keys out ---------------------------------------------------------------------- */

#define GB_KEYBATCH_KEYS  128u
#define GB_KEYBATCH_BYTES (32u * 1024)

/* Keys copied out of the tree, in scan order. Key i is stored at bytes + keys[i].at. */
struct gb_keybatch {
    uint32_t count;
    uint32_t len;
    struct {
        uint32_t at;
        uint32_t len;
    } keys[GB_KEYBATCH_KEYS];
    unsigned char bytes[GB_KEYBATCH_BYTES];
};

static inline struct goblin_slice gb_keybatch_key(const struct gb_keybatch *batch, uint32_t i)
{
    return (struct goblin_slice){batch->bytes + batch->keys[i].at, batch->keys[i].len};
}

/* Fills `batch` with the first keys that are not less than `from` or, with `exclusive`, greater
 * than it. An empty `from` selects the start of the tree. Copies at most `max_keys`, and at least
 * one if any key qualifies. */
void gb_keytree_forward(const struct gb_keytree *tree, struct goblin_slice from, bool exclusive,
                        uint32_t max_keys, struct gb_keybatch *batch);
/* Fills `batch` with the last keys that are less than `to`, greatest first. An empty `to` selects
 * the end of the tree. Copies at most `max_keys`, all from one leaf. */
void gb_keytree_backward(const struct gb_keytree *tree, struct goblin_slice to, uint32_t max_keys,
                         struct gb_keybatch *batch);

#endif
