/*
 * The layout of a B+tree node, and the path from the root to a leaf, for the key tree's files.
 *
 *     0       2       4       5       6       8
 *     +-------+-------+-------+-------+-------+------------
 *     | used  | count | units | level |   0   | key run ...
 *     +-------+-------+-------+-------+-------+------------
 *
 * `units` is the node's size in units of keypages.h, and the number of its first unit identifies
 * it. A leaf has level 0. In an inner node, each key of the run is followed by the number of a
 * child.
 */
#ifndef GB_ENGINE_KEYTREE_INTERNAL_H
#define GB_ENGINE_KEYTREE_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>

#include "engine/index/keyrun.h"
#include "engine/index/keytree.h"

#define GB_KEYTREE_NODE  GB_KEYPAGES_UNIT /* bytes of an ordinary node */
#define GB_KEYTREE_CHILD 4u               /* payload bytes of an inner node's entry */
/* A bound on the depth: every inner node is created with at least two children, and node numbers
 * have 32 bits. */
#define GB_KEYTREE_DEPTH 40u

struct gb_keynode {
    uint16_t used;  /* bytes of the run */
    uint16_t count; /* entries */
    uint8_t units;
    uint8_t level;
    uint16_t zero;
    unsigned char bytes[];
};

_Static_assert(sizeof(struct gb_keynode) == 8, "a node's header is 8 bytes");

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

static inline struct gb_keyrun gb_keytree_run(struct gb_keynode *node)
{
    return (struct gb_keyrun){
        .bytes = node->bytes,
        .used = node->used,
        .payload = node->level > 0 ? GB_KEYTREE_CHILD : 0,
    };
}

/* Returns the leaf that holds the key or would hold it, and fills in `path`. An empty key selects
 * the first leaf. The tree must not be empty. */
struct gb_keynode *gb_keytree_descend(const struct gb_keytree *tree, struct goblin_slice key,
                                      struct gb_keypath *path);

#endif
