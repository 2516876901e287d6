/*
 * Insertion and removal in the B+tree of keys. keytree_copy.c reads keys out of it.
 *
 * Problem: Scans need the keys in order, which the hash index does not provide. The ordered copy of
 * the keys must take little memory, even if the keys are long (ADR 11).
 *
 * Method: A node is a list of front-coded keys (keylist.h) of up to 512 bytes. A node whose first
 * key is long may be larger: that key plus 256 bytes. Leaves hold the keys. Inner nodes hold
 * separators, each shortened to the prefix that distinguishes two children and followed by a
 * child's number. A full node is split in the middle by bytes. If the new key is its last, the node
 * is split at the end instead, so keys that arrive in order leave full nodes. A nearly empty leaf
 * is merged with a neighbour, and an empty one is freed at once. Inner nodes, about a hundredth of
 * the tree, are not merged, only freed when empty.
 *
 * Invariants: No node is empty, and all leaves have the same depth. A child holds the keys from its
 * separator up to, but excluding, the next. The first separator of an inner node is empty, so its
 * child covers all keys less than the second.
 */
#include "engine/index/keytree.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/index/keytree_internal.h"

/* A leaf with less than UNDERFULL_BYTES is merged with a neighbour if together they take at most
 * MERGED_BYTES_MAX, which leaves space for more keys. The result fits in either leaf, because nodes
 * are allocated in units of GB_KEYTREE_NODE bytes (512). */
#define UNDERFULL_BYTES  (GB_KEYTREE_NODE / 4)
#define MERGED_BYTES_MAX (GB_KEYTREE_NODE / 4 * 3)

/* The largest contents of a node before it is split: three long separators and a new one, encoded
 * again with the first key in full. */
#define SCRATCH_BYTES (6 * GB_KEYLIST_ENTRY_MAX)

/* Work buffers, allocated once per tree. */
struct gb_keytree_scratch {
    /* An overfull node with its new entry, and the right half after the split. */
    unsigned char whole[SCRATCH_BYTES];
    unsigned char right[SCRATCH_BYTES];
    /* The separator that is being inserted into a parent, and the one from the parent's own
     * split. */
    unsigned char separator[GOBLIN_KEY_MAX];
    unsigned char next_separator[GOBLIN_KEY_MAX];
    unsigned char last[GOBLIN_KEY_MAX]; /* the greatest key; valid while tree->last_leaf is known */
    uint32_t last_len;
    uint32_t last_at; /* offset of that key's entry in its leaf */
};

int gb_keytree_init(struct gb_keytree *tree, uint64_t max_bytes)
{
    tree->root = GB_KEYPAGES_NONE;
    tree->leaf_bytes = GB_KEYTREE_NODE;
    tree->last_leaf = GB_KEYPAGES_NONE;
    tree->scratch = malloc(sizeof(*tree->scratch));
    if (tree->scratch == NULL) {
        return -ENOMEM;
    }
    int rc = gb_keypages_init(&tree->pages, max_bytes);
    if (rc < 0) {
        gb_keytree_fini(tree);
        return rc;
    }
    atomic_store(&tree->scratch_bytes, sizeof(*tree->scratch));
    return 0;
}

void gb_keytree_fini(struct gb_keytree *tree)
{
    free(tree->scratch);
    tree->scratch = NULL;
    gb_keypages_fini(&tree->pages);
    tree->root = GB_KEYPAGES_NONE;
    tree->last_leaf = GB_KEYPAGES_NONE;
    atomic_store(&tree->count, 0);
    atomic_store(&tree->scratch_bytes, 0);
}

void gb_keytree_reset(struct gb_keytree *tree, struct gb_keypages *old)
{
    gb_keypages_reset(&tree->pages, old);
    tree->root = GB_KEYPAGES_NONE;
    tree->last_leaf = GB_KEYPAGES_NONE;
    atomic_store(&tree->count, 0);
}

uint64_t gb_keytree_count(const struct gb_keytree *tree)
{
    return atomic_load_explicit(&tree->count, memory_order_relaxed);
}

uint64_t gb_keytree_bytes(const struct gb_keytree *tree)
{
    return gb_keypages_bytes(&tree->pages) +
           atomic_load_explicit(&tree->scratch_bytes, memory_order_relaxed);
}

/* Adds `change` to the number of keys; UINT64_MAX subtracts one. A load and a store suffice,
 * because only the holder of the tree's lock changes the count. */
static void add_to_count(struct gb_keytree *tree, uint64_t change)
{
    atomic_store_explicit(&tree->count, gb_keytree_count(tree) + change, memory_order_relaxed);
}

/* ---- nodes --------------------------------------------------------------------------------- */

static uint32_t units_for(const struct gb_keylist *list)
{
    uint64_t bytes = gb_align_up(list->used + sizeof(struct gb_keynode), GB_KEYPAGES_UNIT);
    bytes = list->payload == GB_KEYLIST_VALUES ? gb_max(bytes, GB_KEYTREE_VALUE_LEAF) : bytes;
    return (uint32_t)(bytes / GB_KEYPAGES_UNIT);
}

uint32_t gb_keytree_make_node(struct gb_keytree *tree, const struct gb_keylist *list,
                              uint32_t count, uint32_t level)
{
    GB_DEV_ASSERT(count > 0);
    uint32_t units = units_for(list);
    uint32_t number = gb_keypages_alloc(&tree->pages, units);
    if (number != GB_KEYPAGES_NONE) {
        struct gb_keynode *node = gb_keypages_at(&tree->pages, number);
        *node = (struct gb_keynode){.used = (uint16_t)list->used,
                                    .count = (uint16_t)count,
                                    .units = (uint8_t)units,
                                    .level = (uint8_t)level,
                                    .payload = (uint8_t)list->payload};
        memcpy(node->bytes, list->bytes, list->used);
    }
    return number;
}

void gb_keytree_free_node(struct gb_keytree *tree, uint32_t number)
{
    gb_keypages_free(&tree->pages, number, gb_keytree_node(tree, number)->units);
}

/* Points the parent of the path's node at `depth`, or else the tree's root, at node `number`. */
static void relink_node(struct gb_keytree *tree, const struct gb_keypath *path, uint32_t depth,
                        uint32_t number)
{
    if (depth == 0) {
        tree->root = number;
        return;
    }
    const struct gb_keystep *step = &path->steps[depth - 1];
    struct gb_keylist parent = gb_keytree_list(gb_keytree_node(tree, step->number));
    gb_keylist_set_child(&parent, step->at, number);
}

int gb_keytree_rewrite_node(struct gb_keytree *tree, struct gb_keypath *path, uint32_t depth,
                            const struct gb_keylist *list, uint32_t count)
{
    uint32_t old = path->steps[depth].number;
    struct gb_keynode *node = gb_keytree_node(tree, old);
    if (units_for(list) == node->units) {
        memcpy(node->bytes, list->bytes, list->used);
        node->used = (uint16_t)list->used;
        node->count = (uint16_t)count;
        return 0;
    }
    uint32_t number = gb_keytree_make_node(tree, list, count, node->level);
    if (number == GB_KEYPAGES_NONE) {
        return -ENOMEM;
    }
    gb_keytree_free_node(tree, old);
    path->steps[depth].number = number;
    relink_node(tree, path, depth, number);
    return 0;
}

/* ---- searching ------------------------------------------------------------------------------ */

/* Returns the entry of an inner node whose child covers the key: the last that is not greater. */
static uint32_t find_covering_entry(const struct gb_keylist *list, struct goblin_slice key)
{
    struct gb_keylist_position position = gb_keylist_seek(list, key);
    GB_DEV_ASSERT(position.found || position.before != GB_KEYLIST_NONE);
    return position.found ? position.at : position.before;
}

/* Prefetches the first `bytes` of a node. A search reads them in order and each step depends on the
 * last, so the cache misses would not overlap otherwise. */
static void prefetch_node(const struct gb_keynode *node, uint32_t bytes)
{
    for (uint32_t at = 0; at < bytes; at += 64) {
        __builtin_prefetch((const char *)node + at);
    }
}

struct gb_keynode *gb_keytree_descend(const struct gb_keytree *tree, struct goblin_slice key,
                                      struct gb_keypath *path)
{
    path->depth = 0;
    uint32_t number = tree->root;
    for (uint32_t level = gb_keytree_node(tree, number)->level;; level--) {
        GB_ASSERT(path->depth < GB_KEYTREE_DEPTH);
        struct gb_keynode *node = gb_keytree_node(tree, number);
        struct gb_keystep *step = &path->steps[path->depth];
        *step = (struct gb_keystep){.number = number};
        if (level == 0) { /* known without waiting for the leaf's memory */
            return node;
        }
        struct gb_keylist list = gb_keytree_list(node);
        step->at = find_covering_entry(&list, key);
        number = gb_keylist_child(&list, step->at);
        prefetch_node(gb_keytree_node(tree, number),
                      level == 1 ? tree->leaf_bytes : GB_KEYTREE_NODE);
        path->depth++;
    }
}

/* ---- insertion ------------------------------------------------------------------------------ */

/* An entry to insert into a node of the path: first a key for the leaf, then after each split a
 * separator and the new child for the parent. */
struct insertion {
    struct goblin_slice key;
    uint32_t child;
    uint32_t depth; /* of the target node; 0 is the root */
};

/*
 * Returns the maximum bytes that a node with this key list may hold before it is split. A long
 * first key raises the limit, so that other keys still fit. The empty first separator of an inner
 * node does not count as that key.
 *
 * Here and below, `payload > 0` identifies an inner node: a key list's `payload` is the number of
 * bytes that follow each key, which is a child's number in an inner node and nothing in a leaf.
 * Leaves with values never get here: keymap_leaves.c splits them.
 */
static uint32_t max_node_bytes(const struct gb_keylist *list)
{
    uint32_t first = gb_keylist_entry(list, 0).next;
    if (list->payload > 0 && first < list->used) {
        first = gb_keylist_entry(list, first).next;
    }
    uint32_t node = GB_KEYTREE_NODE - (uint32_t)sizeof(struct gb_keynode);
    return (uint32_t)gb_max(node, first + GB_KEYTREE_NODE / 2);
}

/* Returns the offset of the first entry of the right half. If the new key went to the end of the
 * node (`at_end`), the split is as far right as possible, because more keys are likely to follow
 * there. Each half gets at least one key, or two children. */
static uint32_t choose_split(const struct gb_keylist *list, uint32_t count, bool at_end)
{
    uint32_t min_per_half = list->payload > 0 ? 2 : 1;
    if (!at_end) {
        return gb_keylist_middle(list, count, min_per_half);
    }
    uint32_t split_at = list->used;
    uint32_t at = 0;
    for (uint32_t i = 0; i < count; i++) {
        split_at = i == count - min_per_half ? at : split_at;
        at = gb_keylist_entry(list, at).next;
    }
    return split_at;
}

static uint32_t count_entries(const struct gb_keylist *list)
{
    uint32_t count = 0;
    for (uint32_t at = 0; at < list->used; at = gb_keylist_entry(list, at).next) {
        count++;
    }
    return count;
}

/* Splits the overfull key list `whole`. The path's node keeps the entries before `split_at`, and a
 * new node gets the rest. Sets the key and child of `insertion` to the entry that the parent needs
 * for the new node. Returns 0 or -ENOMEM. */
static int split_node(struct gb_keytree *tree, struct gb_keypath *path, struct gb_keylist *whole,
                      uint32_t split_at, struct insertion *insertion)
{
    GB_DEV_ASSERT(split_at > 0 && split_at < whole->used);
    struct gb_keytree_scratch *scratch = tree->scratch;
    struct gb_keylist right = {.bytes = scratch->right, .payload = whole->payload};
    struct gb_keylist_entry entry = gb_keylist_entry(whole, split_at);
    uint32_t len = gb_keylist_key(whole, split_at, scratch->next_separator);
    if (whole->payload > 0) {
        /* Inner node: the separator at the split moves up to the parent. Its child becomes the
         * first child of the right half, under an empty separator. */
        const struct gb_keylist_position first = {.before = GB_KEYLIST_NONE};
        gb_keylist_insert(&right, &first, (struct goblin_slice){"", 0},
                          gb_keylist_child(whole, split_at));
        gb_keylist_append(&right, whole, entry.next);
    } else {
        gb_keylist_append(&right, whole, split_at);
        len = entry.shared + 1; /* the shortest prefix that is greater than the left half's keys */
    }
    whole->used = split_at;
    uint32_t level = gb_keytree_node(tree, path->steps[insertion->depth].number)->level;
    uint32_t number = gb_keytree_make_node(tree, &right, count_entries(&right), level);
    if (number == GB_KEYPAGES_NONE ||
        gb_keytree_rewrite_node(tree, path, insertion->depth, whole, count_entries(whole)) < 0) {
        return -ENOMEM;
    }
    memcpy(scratch->separator, scratch->next_separator, len);
    insertion->key = (struct goblin_slice){scratch->separator, len};
    insertion->child = number;
    return 0;
}

/* Adds a new root above the two halves of the old root, after a split. Returns 0 or -ENOMEM. */
static int raise_root(struct gb_keytree *tree, const struct insertion *insertion)
{
    struct gb_keylist list = {.bytes = tree->scratch->whole, .payload = GB_KEYTREE_CHILD};
    const struct gb_keylist_position first = {.before = GB_KEYLIST_NONE};
    gb_keylist_insert(&list, &first, (struct goblin_slice){"", 0}, tree->root);
    struct gb_keylist_position position = gb_keylist_seek(&list, insertion->key);
    gb_keylist_insert(&list, &position, insertion->key, insertion->child);
    uint32_t level = gb_keytree_node(tree, tree->root)->level + 1u;
    uint32_t number = gb_keytree_make_node(tree, &list, 2, level);
    if (number == GB_KEYPAGES_NONE) {
        return -ENOMEM;
    }
    tree->root = number;
    return 0;
}

/* Inserts an entry that does not fit into the node's present allocation, by enlarging or splitting
 * the node. Returns 0 if it was enlarged, 1 if it was split and `insertion` now describes the entry
 * for the parent, or -ENOMEM. */
static int grow_or_split(struct gb_keytree *tree, struct gb_keypath *path,
                         const struct gb_keylist_position *position, struct insertion *insertion)
{
    const struct gb_keynode *node = gb_keytree_node(tree, path->steps[insertion->depth].number);
    struct gb_keylist whole = {
        .bytes = tree->scratch->whole,
        .used = node->used,
        .payload = node->payload,
    };
    memcpy(whole.bytes, node->bytes, node->used);
    bool at_end = position->at == whole.used;
    gb_keylist_insert(&whole, position, insertion->key, insertion->child);
    uint32_t count = node->count + 1u;
    uint32_t min_to_split = node->level > 0 ? 4 : 2;
    if (count < min_to_split || whole.used <= max_node_bytes(&whole)) {
        return gb_keytree_rewrite_node(tree, path, insertion->depth, &whole, count);
    }
    uint32_t split_at = choose_split(&whole, count, at_end);
    int rc = split_node(tree, path, &whole, split_at, insertion);
    return rc < 0 ? rc : 1;
}

/* Inserts an entry at `position` of the path's node at insertion->depth, and propagates splits
 * towards the root. Returns 0 or -ENOMEM. */
static int insert_entry(struct gb_keytree *tree, struct gb_keypath *path,
                        struct gb_keylist_position position, struct insertion *insertion)
{
    for (;;) {
        struct gb_keynode *node = gb_keytree_node(tree, path->steps[insertion->depth].number);
        struct gb_keylist list = gb_keytree_list(node);
        uint32_t growth = gb_keylist_growth(&list, &position, (uint32_t)insertion->key.len);
        if (node->used + growth <= gb_keytree_capacity(node)) {
            gb_keylist_insert(&list, &position, insertion->key, insertion->child);
            node->used = (uint16_t)list.used;
            node->count++;
            return 0;
        }
        int rc = grow_or_split(tree, path, &position, insertion);
        if (rc <= 0) {
            return rc;
        }
        if (insertion->depth == 0) {
            return raise_root(tree, insertion);
        }
        insertion->depth--;
        node = gb_keytree_node(tree, path->steps[insertion->depth].number);
        list = gb_keytree_list(node);
        position = gb_keylist_seek(&list, insertion->key);
    }
}

int gb_keytree_add_leaf(struct gb_keytree *tree, struct gb_keypath *path,
                        struct goblin_slice separator, uint32_t number)
{
    struct insertion insertion = {.key = separator, .child = number};
    int rc = 0;
    if (path->depth == 0) {
        rc = raise_root(tree, &insertion);
    } else {
        insertion.depth = path->depth - 1;
        struct gb_keystep *step = &path->steps[insertion.depth];
        struct gb_keynode *parent = gb_keytree_node(tree, step->number);
        struct gb_keylist list = gb_keytree_list(parent);
        struct gb_keylist_position position = gb_keylist_seek(&list, separator);
        bool fits = list.used + gb_keylist_growth(&list, &position, (uint32_t)separator.len) <=
                    gb_keytree_capacity(parent);
        rc = insert_entry(tree, path, position, &insertion);
        if (fits) {
            step->at = position.at;
            path->steps[path->depth].number = number;
            return rc;
        }
    }
    if (rc == 0) {
        (void)gb_keytree_descend(tree, separator, path);
    }
    return rc;
}

/* Creates the root leaf of an empty tree, with one key. Returns 0 or -ENOMEM. */
static int create_root(struct gb_keytree *tree, struct goblin_slice key)
{
    struct gb_keylist list = {.bytes = tree->scratch->whole};
    const struct gb_keylist_position first = {.before = GB_KEYLIST_NONE};
    gb_keylist_insert(&list, &first, key, 0);
    tree->root = gb_keytree_make_node(tree, &list, 1, 0);
    return tree->root != GB_KEYPAGES_NONE ? 0 : -ENOMEM;
}

bool gb_keytree_is_last_leaf(const struct gb_keytree *tree, const struct gb_keypath *path)
{
    for (uint32_t i = 0; i < path->depth; i++) {
        struct gb_keylist list = gb_keytree_list(gb_keytree_node(tree, path->steps[i].number));
        if (gb_keylist_entry(&list, path->steps[i].at).next < list.used) {
            return false;
        }
    }
    return true;
}

/* Records the greatest key and its location, for try_append. */
static void remember_last(struct gb_keytree *tree, uint32_t leaf, uint32_t at,
                          struct goblin_slice key)
{
    struct gb_keytree_scratch *scratch = tree->scratch;
    memcpy(scratch->last, key.data, key.len);
    scratch->last_len = (uint32_t)key.len;
    scratch->last_at = at;
    tree->last_leaf = leaf;
}

/* Appends a key that is greater than all others to the last leaf, without a descent, so that keys
 * which arrive in order cost little. Returns false if the key is not known to be the greatest, or
 * does not fit in that leaf. */
static bool try_append(struct gb_keytree *tree, struct goblin_slice key)
{
    const struct gb_keytree_scratch *scratch = tree->scratch;
    if (tree->last_leaf == GB_KEYPAGES_NONE) {
        return false;
    }
    const unsigned char *bytes = key.data;
    uint32_t shared =
        gb_keylist_common_prefix(scratch->last, scratch->last_len, bytes, (uint32_t)key.len);
    bool is_greatest =
        shared < key.len && (shared == scratch->last_len || bytes[shared] > scratch->last[shared]);
    struct gb_keynode *leaf = gb_keytree_node(tree, tree->last_leaf);
    struct gb_keylist list = gb_keytree_list(leaf);
    const struct gb_keylist_position position = {
        .at = list.used, .before = scratch->last_at, .shared = shared};
    if (!is_greatest || list.used + gb_keylist_growth(&list, &position, (uint32_t)key.len) >
                            gb_keytree_capacity(leaf)) {
        return false;
    }
    gb_keylist_insert(&list, &position, key, 0);
    leaf->used = (uint16_t)list.used;
    leaf->count++;
    remember_last(tree, tree->last_leaf, position.at, key);
    return true;
}

/* Inserts a key into a non-empty tree by descending from the root. Returns 1 if it was added, 0 if
 * it was present, or -ENOMEM. */
static int insert_by_descent(struct gb_keytree *tree, struct goblin_slice key)
{
    struct gb_keypath path;
    struct gb_keynode *leaf = gb_keytree_descend(tree, key, &path);
    struct gb_keylist list = gb_keytree_list(leaf);
    uint32_t count = leaf->count;
    struct gb_keylist_position position = gb_keylist_seek(&list, key);
    if (position.found) {
        return 0;
    }
    tree->last_leaf = GB_KEYPAGES_NONE;
    bool last = position.at == list.used && gb_keytree_is_last_leaf(tree, &path);
    struct insertion insertion = {.key = key, .depth = path.depth};
    int rc = insert_entry(tree, &path, position, &insertion);
    if (rc < 0) {
        return rc;
    }
    uint32_t number = path.steps[path.depth].number;
    if (last && gb_keytree_node(tree, number)->count == count + 1) { /* the leaf was not split */
        remember_last(tree, number, position.at, key);
    }
    return 1;
}

int gb_keytree_insert(struct gb_keytree *tree, struct goblin_slice key)
{
    int rc = 1;
    if (tree->root == GB_KEYPAGES_NONE) {
        rc = create_root(tree, key);
        rc = rc < 0 ? rc : 1;
    } else if (!try_append(tree, key)) {
        rc = insert_by_descent(tree, key);
    }
    if (rc == 1) {
        add_to_count(tree, 1);
    }
    return rc;
}

/* ---- removal -------------------------------------------------------------------------------- */

/* Removes the entry at `at` from the path's inner node at `depth`. If it was the only entry, frees
 * the node and removes it from its own parent in the same way. The caller frees the child. */
static void remove_child(struct gb_keytree *tree, const struct gb_keypath *path, uint32_t depth,
                         uint32_t at)
{
    uint32_t number = path->steps[depth].number;
    struct gb_keynode *node = gb_keytree_node(tree, number);
    GB_DEV_ASSERT(node->level > 0 && at < node->used);
    if (node->count == 1) {
        gb_keytree_free_node(tree, number);
        if (depth == 0) {
            tree->root = GB_KEYPAGES_NONE;
        } else {
            remove_child(tree, path, depth - 1, path->steps[depth - 1].at);
        }
        return;
    }
    struct gb_keylist list = gb_keytree_list(node);
    if (at == 0) {
        /* The empty first separator must stay, so give it the second child and remove the second
         * entry instead. */
        at = gb_keylist_entry(&list, 0).next;
        gb_keylist_set_child(&list, 0, gb_keylist_child(&list, at));
    }
    gb_keylist_remove(&list, at);
    node->used = (uint16_t)list.used;
    node->count--;
}

void gb_keytree_remove_leaf(struct gb_keytree *tree, const struct gb_keypath *path)
{
    gb_keytree_free_node(tree, path->steps[path->depth].number);
    if (path->depth == 0) {
        tree->root = GB_KEYPAGES_NONE;
    } else {
        remove_child(tree, path, path->depth - 1, path->steps[path->depth - 1].at);
    }
}

void gb_keytree_lower_root(struct gb_keytree *tree)
{
    while (tree->root != GB_KEYPAGES_NONE) {
        struct gb_keynode *root = gb_keytree_node(tree, tree->root);
        if (root->level == 0 || root->count > 1) {
            return;
        }
        struct gb_keylist list = gb_keytree_list(root);
        uint32_t child = gb_keylist_child(&list, 0);
        gb_keytree_free_node(tree, tree->root);
        tree->root = child;
    }
}

void gb_keytree_move_lower(struct gb_keytree *tree, struct gb_keylist *parent, uint32_t at)
{
    uint32_t old = gb_keylist_child(parent, at);
    const struct gb_keynode *node = gb_keytree_node(tree, old);
    uint32_t number = gb_keypages_alloc(&tree->pages, node->units);
    if (number == GB_KEYPAGES_NONE) {
        return;
    }
    if (number > old) {
        gb_keypages_free(&tree->pages, number, node->units);
        return;
    }
    memcpy(gb_keytree_node(tree, number), node, sizeof(*node) + node->used);
    gb_keylist_set_child(parent, at, number);
    gb_keytree_free_node(tree, old);
}

/* Merges two adjacent leaves, the children of the entries `left` and `right` in the parent of the
 * path's leaf, into the left one. Returns false if together they are too large. */
static bool merge_leaves(struct gb_keytree *tree, const struct gb_keypath *path, uint32_t left,
                         uint32_t right)
{
    uint32_t depth = path->depth - 1;
    struct gb_keylist parent = gb_keytree_list(gb_keytree_node(tree, path->steps[depth].number));
    uint32_t from_number = gb_keylist_child(&parent, right);
    struct gb_keynode *to = gb_keytree_node(tree, gb_keylist_child(&parent, left));
    struct gb_keynode *from = gb_keytree_node(tree, from_number);
    GB_DEV_ASSERT(to->level == 0 && from->level == 0);
    if ((uint32_t)to->used + from->used > MERGED_BYTES_MAX) {
        return false;
    }
    struct gb_keylist to_run = gb_keytree_list(to);
    struct gb_keylist from_run = gb_keytree_list(from);
    gb_keylist_append(&to_run, &from_run, 0);
    GB_DEV_ASSERT(to_run.used <= gb_keytree_capacity(to));
    to->used = (uint16_t)to_run.used;
    to->count = (uint16_t)(to->count + from->count);
    gb_keytree_free_node(tree, from_number);
    gb_keytree_move_lower(tree, &parent, left);
    remove_child(tree, path, depth, right);
    return true;
}

/* Tries to merge the path's leaf with its right sibling, or else with its left sibling. */
static void merge_with_neighbour(struct gb_keytree *tree, const struct gb_keypath *path)
{
    const struct gb_keystep *step = &path->steps[path->depth - 1];
    struct gb_keylist parent = gb_keytree_list(gb_keytree_node(tree, step->number));
    uint32_t next = gb_keylist_entry(&parent, step->at).next;
    if ((next == parent.used || !merge_leaves(tree, path, step->at, next)) && step->at > 0) {
        (void)merge_leaves(tree, path, gb_keylist_previous(&parent, step->at), step->at);
    }
}

bool gb_keytree_remove(struct gb_keytree *tree, struct goblin_slice key)
{
    if (tree->root == GB_KEYPAGES_NONE) {
        return false;
    }
    struct gb_keypath path;
    struct gb_keynode *leaf = gb_keytree_descend(tree, key, &path);
    struct gb_keylist list = gb_keytree_list(leaf);
    struct gb_keylist_position position = gb_keylist_seek(&list, key);
    if (!position.found) {
        return false;
    }
    add_to_count(tree, UINT64_MAX);
    tree->last_leaf = GB_KEYPAGES_NONE;
    if (leaf->count == 1) {
        gb_keytree_remove_leaf(tree, &path);
    } else {
        gb_keylist_remove(&list, position.at);
        leaf->used = (uint16_t)list.used;
        leaf->count--;
        if (leaf->used < UNDERFULL_BYTES && path.depth > 0) {
            merge_with_neighbour(tree, &path);
        }
    }
    gb_keytree_lower_root(tree);
    return true;
}
