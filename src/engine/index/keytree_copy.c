/*
 * Copies batches of keys out of the B+tree, in ascending or descending order. Leaves have no links
 * to their siblings, so a scan moves between them along its path from the root.
 */
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/index/keytree_internal.h"

/* ---- moving between leaves ------------------------------------------------------------------ */

/* Descends from the selected entry of the path's node at `depth` to the first leaf below it or,
 * with `last`, the last. Completes the path and returns the leaf. */
static struct gb_keynode *descend_to_edge(const struct gb_keytree *tree, struct gb_keypath *path,
                                          uint32_t depth, bool last)
{
    for (;;) {
        struct gb_keylist list = gb_keytree_list(gb_keytree_node(tree, path->steps[depth].number));
        uint32_t number = gb_keylist_child(&list, path->steps[depth].at);
        struct gb_keynode *node = gb_keytree_node(tree, number);
        depth++;
        path->steps[depth] = (struct gb_keystep){.number = number};
        if (node->level == 0) {
            path->depth = depth;
            return node;
        }
        list = gb_keytree_list(node);
        path->steps[depth].at = last ? gb_keylist_previous(&list, list.used) : 0;
    }
}

struct gb_keynode *gb_keytree_next_leaf(const struct gb_keytree *tree, struct gb_keypath *path)
{
    for (uint32_t depth = path->depth; depth-- > 0;) {
        struct gb_keystep *step = &path->steps[depth];
        struct gb_keylist list = gb_keytree_list(gb_keytree_node(tree, step->number));
        uint32_t next = gb_keylist_entry(&list, step->at).next;
        if (next < list.used) {
            step->at = next;
            return descend_to_edge(tree, path, depth, false);
        }
    }
    return NULL;
}

/* Moves the path to the previous leaf and returns it, or returns NULL at the start of the tree. */
static struct gb_keynode *previous_leaf(const struct gb_keytree *tree, struct gb_keypath *path)
{
    for (uint32_t depth = path->depth; depth-- > 0;) {
        struct gb_keystep *step = &path->steps[depth];
        struct gb_keylist list = gb_keytree_list(gb_keytree_node(tree, step->number));
        if (step->at > 0) {
            step->at = gb_keylist_previous(&list, step->at);
            return descend_to_edge(tree, path, depth, true);
        }
    }
    return NULL;
}

static struct gb_keynode *last_leaf(const struct gb_keytree *tree, struct gb_keypath *path)
{
    struct gb_keynode *root = gb_keytree_node(tree, tree->root);
    path->depth = 0;
    path->steps[0] = (struct gb_keystep){.number = tree->root};
    if (root->level == 0) {
        return root;
    }
    struct gb_keylist list = gb_keytree_list(root);
    path->steps[0].at = gb_keylist_previous(&list, list.used);
    return descend_to_edge(tree, path, 0, true);
}

/* ---- copying ------------------------------------------------------------------------------- */

static bool has_space(const struct gb_keybatch *batch, uint32_t max_keys, uint32_t len)
{
    return batch->count < max_keys && batch->len + len <= GB_KEYBATCH_BYTES;
}

/* Appends the entry's key to the batch: the shared prefix from `shared_from`, and the remaining
 * bytes from the key list. */
static void copy_key(struct gb_keybatch *batch, const struct gb_keylist *list,
                     const struct gb_keylist_entry *entry, const unsigned char *shared_from)
{
    unsigned char *to = batch->bytes + batch->len;
    memcpy(to, shared_from, entry->shared);
    memcpy(to + entry->shared, list->bytes + entry->key, entry->rest);
    batch->keys[batch->count].at = batch->len;
    batch->keys[batch->count].len = entry->shared + entry->rest;
    batch->count++;
    batch->len += entry->shared + entry->rest;
}

/* Appends the keys of the entries in [begin, end) to the batch. Returns false if the batch fills up
 * before `end`. The first key is decoded from the start of the key list; each later key takes its
 * prefix from the key copied before it. */
static bool copy_entries(struct gb_keybatch *batch, const struct gb_keylist *list, uint32_t begin,
                         uint32_t end, uint32_t max_keys)
{
    GB_DEV_ASSERT(begin <= end && end <= list->used);
    unsigned char first[GOBLIN_KEY_MAX];
    if (begin == end) {
        return true;
    }
    (void)gb_keylist_key(list, begin, first);
    const unsigned char *last = first;
    for (uint32_t at = begin; at < end;) {
        struct gb_keylist_entry entry = gb_keylist_entry(list, at);
        if (!has_space(batch, max_keys, entry.shared + entry.rest)) {
            return false;
        }
        copy_key(batch, list, &entry, last);
        last = batch->bytes + batch->keys[batch->count - 1].at;
        at = entry.next;
    }
    return true;
}

void gb_keytree_forward(const struct gb_keytree *tree, struct goblin_slice from, bool exclusive,
                        uint32_t max_keys, struct gb_keybatch *batch)
{
    batch->count = 0;
    batch->len = 0;
    if (tree->root == GB_KEYPAGES_NONE) {
        return;
    }
    max_keys = (uint32_t)gb_min(max_keys, GB_KEYBATCH_KEYS);
    struct gb_keypath path;
    from.data = from.len > 0 ? from.data : "";
    struct gb_keynode *leaf = gb_keytree_descend(tree, from, &path);
    struct gb_keylist list = gb_keytree_lock_leaf(leaf);
    uint32_t begin = 0;
    if (from.len > 0) {
        struct gb_keylist_position position = gb_keylist_seek(&list, from);
        begin =
            position.found && exclusive ? gb_keylist_entry(&list, position.at).next : position.at;
    }
    while (copy_entries(batch, &list, begin, list.used, max_keys)) {
        gb_keytree_unlock_leaf(leaf);
        leaf = gb_keytree_next_leaf(tree, &path);
        if (leaf == NULL) {
            return;
        }
        list = gb_keytree_lock_leaf(leaf);
        begin = 0;
    }
    gb_keytree_unlock_leaf(leaf);
}

/* Returns the offset at which the last `max_keys` entries before `end` begin. */
static uint32_t find_last_entries(const struct gb_keylist *list, uint32_t end, uint32_t max_keys)
{
    uint32_t count = 0;
    for (uint32_t at = 0; at < end; at = gb_keylist_entry(list, at).next) {
        count++;
    }
    uint32_t begin = 0;
    for (; count > max_keys; count--) {
        begin = gb_keylist_entry(list, begin).next;
    }
    return begin;
}

static void reverse_batch(struct gb_keybatch *batch)
{
    for (uint32_t i = 0; i < batch->count / 2; i++) {
        uint32_t j = batch->count - 1 - i;
        uint32_t at = batch->keys[i].at;
        uint32_t len = batch->keys[i].len;
        batch->keys[i] = batch->keys[j];
        batch->keys[j].at = at;
        batch->keys[j].len = len;
    }
}

void gb_keytree_backward(const struct gb_keytree *tree, struct goblin_slice to, uint32_t max_keys,
                         struct gb_keybatch *batch)
{
    batch->count = 0;
    batch->len = 0;
    if (tree->root == GB_KEYPAGES_NONE) {
        return;
    }
    max_keys = (uint32_t)gb_min(max_keys, GB_KEYBATCH_KEYS);
    struct gb_keypath path;
    struct gb_keynode *leaf =
        to.len > 0 ? gb_keytree_descend(tree, to, &path) : last_leaf(tree, &path);
    struct gb_keylist list = gb_keytree_lock_leaf(leaf);
    uint32_t end = to.len > 0 ? gb_keylist_seek(&list, to).at : list.used;
    if (end == 0) {
        gb_keytree_unlock_leaf(leaf);
        leaf = previous_leaf(tree, &path);
        if (leaf == NULL) {
            return;
        }
        list = gb_keytree_lock_leaf(leaf);
        end = list.used;
    }
    /* A key list can only be decoded forwards, so copy its last keys in ascending order and then
     * reverse them. If they do not all fit, the greatest would be missing: start again with
     * fewer. */
    uint32_t wanted = max_keys;
    while (!copy_entries(batch, &list, find_last_entries(&list, end, wanted), end, max_keys)) {
        wanted = (uint32_t)gb_min(wanted, batch->count + 1) / 2;
        wanted = (uint32_t)gb_max(wanted, 1);
        batch->count = 0;
        batch->len = 0;
    }
    gb_keytree_unlock_leaf(leaf);
    reverse_batch(batch);
}
