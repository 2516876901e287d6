/*
 * The layout of a B+tree node, and the path from the root to a leaf, for the key tree's files.
 *
 *     0       2       4       5       6         7        8
 *     +-------+-------+-------+-------+---------+--------+------------
 *     | used  | count | units | level | payload | locked | key list ...
 *     +-------+-------+-------+-------+---------+--------+------------
 *
 * `units` is the node's size in units of keypages.h, and the number of its first unit identifies
 * it. A leaf has level 0. In an inner node, each key of the key list is followed by the number of a
 * child. Only the leaves of a key map (keymap.h) have values and use `locked`.
 */
#ifndef GB_ENGINE_KEYTREE_INTERNAL_H
#define GB_ENGINE_KEYTREE_INTERNAL_H

#include <stdint.h>

#include "engine/index/index_internal.h"
#include "engine/index/keylist.h"
#include "engine/index/keytree.h"

#define GB_KEYTREE_NODE       GB_KEYPAGES_UNIT /* bytes of an ordinary node */
#define GB_KEYTREE_VALUE_LEAF 1024u            /* the smallest leaf with values */
#define GB_KEYTREE_CHILD      4u               /* payload bytes of an inner node's entry */
/* A bound on the depth: every inner node is created with at least two children, and node numbers
 * have 32 bits. */
#define GB_KEYTREE_DEPTH      40u

struct gb_keynode {
    uint16_t used;  /* bytes of the key list */
    uint16_t count; /* entries */
    uint8_t units;
    uint8_t level;
    uint8_t payload; /* of the key list */
    _Atomic bool locked;
    unsigned char bytes[];
};

static_assert(sizeof(struct gb_keynode) == 8, "a node's header is 8 bytes");

/* A node on the path, and the offset of the entry that leads to the next node. */
struct gb_keystep {
    uint32_t number;
    uint32_t at;
};

struct gb_keypath {
    uint32_t depth; /* steps[0] is the root, and steps[depth] the leaf */
    struct gb_keystep steps[GB_KEYTREE_DEPTH];
};

static inline struct gb_keynode *gb_keytree_node(const struct gb_keytree *tree, uint32_t number)
{
    return gb_keypages_at(&tree->pages, number);
}

static inline struct gb_keylist gb_keytree_list(struct gb_keynode *node)
{
    return (struct gb_keylist){.bytes = node->bytes, .used = node->used, .payload = node->payload};
}

/* Returns the bytes of key list that fit in the node's allocation. */
static inline uint32_t gb_keytree_capacity(const struct gb_keynode *node)
{
    return node->units * GB_KEYPAGES_UNIT - (uint32_t)sizeof(*node);
}

/* Locks a leaf's `used`, `count` and key list, if it has values. Returns the key list. */
static inline struct gb_keylist gb_keytree_lock_leaf(struct gb_keynode *leaf)
{
    unsigned spins = 0;
    while (leaf->payload == GB_KEYLIST_VALUES &&
           atomic_exchange_explicit(&leaf->locked, true, memory_order_acquire)) {
        gb_index_wait(&spins);
    }
    return gb_keytree_list(leaf);
}

static inline void gb_keytree_unlock_leaf(struct gb_keynode *leaf)
{
    if (leaf->payload == GB_KEYLIST_VALUES) {
        atomic_store_explicit(&leaf->locked, false, memory_order_release);
    }
}

/* Returns the leaf that holds the key or would hold it, and fills in `path`. An empty key selects
 * the first leaf. The tree must not be empty. */
struct gb_keynode *gb_keytree_descend(const struct gb_keytree *tree, struct goblin_slice key,
                                      struct gb_keypath *path);
/* Moves the path to the next leaf and returns it, or returns NULL at the end of the tree. */
struct gb_keynode *gb_keytree_next_leaf(const struct gb_keytree *tree, struct gb_keypath *path);
bool gb_keytree_is_last_leaf(const struct gb_keytree *tree, const struct gb_keypath *path);

/* ---- changing the shape of the tree ---------------------------------------------------------- */

/* Allocates a node and copies the key list into it. Returns its number, or GB_KEYPAGES_NONE if
 * memory has run out. */
uint32_t gb_keytree_make_node(struct gb_keytree *tree, const struct gb_keylist *list,
                              uint32_t count, uint32_t level);
void gb_keytree_free_node(struct gb_keytree *tree, uint32_t number);

/* Replaces the contents of the path's node at `depth` by `list`. If that needs a different number
 * of units, the node is reallocated, and the path and the parent are updated. Returns 0 or
 * -ENOMEM. */
int gb_keytree_rewrite_node(struct gb_keytree *tree, struct gb_keypath *path, uint32_t depth,
                            const struct gb_keylist *list, uint32_t count);

/* Links the leaf `number` after the path's leaf, for the keys from `separator` on, and moves the
 * path to it. Returns 0 or -ENOMEM. */
int gb_keytree_add_leaf(struct gb_keytree *tree, struct gb_keypath *path,
                        struct goblin_slice separator, uint32_t number);
/* Frees the path's leaf, and any ancestors that have no other child. */
void gb_keytree_remove_leaf(struct gb_keytree *tree, const struct gb_keypath *path);
/* Replaces the root by its child as long as it has only one. */
void gb_keytree_lower_root(struct gb_keytree *tree);

/* Moves the parent's child at `at` to the lowest free units, if they are lower than its present
 * ones. A shrinking tree thus frees whole pages. */
void gb_keytree_move_lower(struct gb_keytree *tree, struct gb_keylist *parent, uint32_t at);

#endif
