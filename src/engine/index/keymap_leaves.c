/*
 * Splitting, merging and compacting the leaves of a key map. Everything here runs under the map's
 * exclusive lock.
 *
 * Problem: The leaves are nearly all of the map's memory. Splitting full leaves in half would leave
 * them two thirds full, and less once keys are also removed.
 *
 * Method: One operation, *repacking*, joins the entries of a *window* of sibling leaves and cuts
 * them into new leaves. A leaf that overflows is repacked with its two neighbours, so three leaves
 * become four only when all are nearly full. Three leaves that fit in two are repacked too.
 * Compaction repacks a larger window into as few leaves as possible. A key after the last one
 * starts a new leaf instead, so keys that arrive in order leave full leaves.
 *
 * Invariants: Those of keytree.c. A leaf with several entries is at most GB_KEYMAP_LEAF_MAX bytes.
 */
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/index/keymap_internal.h"
#include "engine/util/steps.h"

#define WINDOW_LEAVES_MAX 48u
#define NEIGHBOURHOOD     3u  /* a leaf and its two neighbours */
#define SHARED_FILL       15u /* fuller leaves would overflow again at once */
#define ENTRIES_PER_LEAF  8u  /* a leaf with long keys is enlarged to hold about this many */

/* A longer entry enlarges its leaf. With a mean of up to LONG_RAMP less, some entries do. */
#define LONG_ENTRY (GB_KEYTREE_VALUE_LEAF / ENTRIES_PER_LEAF)
#define LONG_RAMP  16u

/* Adjacent children of one parent. */
struct leaf_window {
    uint32_t first_at; /* the parent's entry for the first leaf */
    uint32_t last_at;
    uint32_t count;
    uint32_t leaves[WINDOW_LEAVES_MAX];
    uint32_t used;          /* by the key lists of all leaves */
    uint32_t capacity;      /* of all leaves */
    struct gb_keylist list; /* the joined entries, set by join_leaves */
};

/* The map's address space cannot run out (keymap.h). */
static void must_succeed(bool succeeded)
{
    GB_ASSERT(succeeded);
}

/* Returns the bytes that a leaf may hold if its first entry takes `first_bytes`. */
static uint32_t leaf_limit(uint32_t first_bytes)
{
    uint64_t bytes = gb_align_up((uint64_t)ENTRIES_PER_LEAF * first_bytes, GB_KEYPAGES_UNIT);
    bytes = gb_min(gb_max(bytes, GB_KEYTREE_VALUE_LEAF), GB_KEYMAP_LEAF_MAX);
    return (uint32_t)(bytes - sizeof(struct gb_keynode));
}

uint64_t gb_keymap_max_unused_bytes(const struct gb_keymap *map, uint64_t entry_bytes)
{
    uint64_t mean = gb_min(entry_bytes / (gb_keymap_count(map) + 1), GB_KEYMAP_ENTRY_MAX);
    /* This has no steps, unlike leaf_limit, or a delete could lower the limit on keys. */
    uint64_t limit = gb_max(ENTRIES_PER_LEAF * mean + GB_KEYPAGES_UNIT / 2, leaf_limit(0));
    limit = gb_min(limit, GB_KEYMAP_LEAF_MAX);
    uint64_t padding = gb_min(mean, GB_KEYPAGES_UNIT); /* the last entry may just not fit */
    uint64_t leaves = entry_bytes / (limit - padding);
    /* A long leaf that takes another unit moves, and the gap that it leaves fits no leaf of that
     * size. About one in eight such gaps stays. Short entries can be in long leaves too, if their
     * keys share a long prefix. */
    uint64_t long_share = gb_min(mean - gb_min(mean, LONG_ENTRY - LONG_RAMP), LONG_RAMP);
    uint64_t long_bytes =
        gb_max(leaves * limit / LONG_RAMP * long_share, gb_keypages_long_bytes(&map->tree.pages));
    return leaves * padding + long_bytes / 8;
}

static struct gb_keynode *leaf_of(const struct gb_keymap *map, const struct gb_keypath *path)
{
    return gb_keytree_node(&map->tree, path->steps[path->depth].number);
}

static struct gb_keynode *parent_of(const struct gb_keymap *map, const struct gb_keypath *path)
{
    return gb_keytree_node(&map->tree, path->steps[path->depth - 1].number);
}

/* ---- windows --------------------------------------------------------------------------------- */

/* Selects up to `max_leaves` siblings, starting with the parent's entry at `at`. If the path's leaf
 * is the root, selects that alone. */
static void select_window(const struct gb_keymap *map, const struct gb_keypath *path, uint32_t at,
                          uint32_t max_leaves, struct leaf_window *window)
{
    *window = (struct leaf_window){.first_at = at};
    struct gb_keylist parent = {.used = 0};
    if (path->depth > 0) {
        parent = gb_keytree_list(parent_of(map, path));
    }
    do {
        uint32_t number = path->depth > 0 ? gb_keylist_child(&parent, at) : map->tree.root;
        const struct gb_keynode *leaf = gb_keytree_node(&map->tree, number);
        if (window->used + leaf->used + GB_KEYMAP_ENTRY_MAX > GB_KEYMAP_WINDOW_BYTES) {
            return;
        }
        window->leaves[window->count++] = number;
        window->used += leaf->used;
        window->capacity += gb_keytree_capacity(leaf);
        window->last_at = at;
        at = path->depth > 0 ? gb_keylist_entry(&parent, at).next : 0;
    } while (at < parent.used && window->count < max_leaves);
}

/* Selects the path's leaf and the two nearest siblings, as far as it has any. */
static void select_neighbourhood(const struct gb_keymap *map, const struct gb_keypath *path,
                                 struct leaf_window *window)
{
    uint32_t at = 0;
    if (path->depth > 0) {
        struct gb_keylist parent = gb_keytree_list(parent_of(map, path));
        at = path->steps[path->depth - 1].at;
        bool is_last = gb_keylist_entry(&parent, at).next == parent.used;
        for (unsigned back = is_last ? 2 : 1; back > 0 && at > 0; back--) {
            at = gb_keylist_previous(&parent, at);
        }
    }
    select_window(map, path, at, NEIGHBOURHOOD, window);
}

uint32_t gb_keymap_decode_keys(const struct gb_keylist *list, uint32_t at, uint32_t end,
                               struct gb_keybuf *key)
{
    uint32_t count = 0;
    for (; at < end; count++) {
        struct gb_keylist_entry entry = gb_keylist_entry(list, at);
        memcpy(key->bytes + entry.shared, list->bytes + entry.key, entry.rest);
        key->len = entry.shared + entry.rest;
        at = entry.next;
    }
    return count;
}

/* Appends the entries of `from` in [at, end) to `to`. The first of them has `key`, of which it
 * shares `shared` bytes with the last key in `to`. */
static void append_entries(struct gb_keylist *to, const struct gb_keylist *from, uint32_t at,
                           uint32_t end, struct goblin_slice key, uint32_t shared)
{
    const struct gb_keylist_position position = {.at = to->used, .shared = shared};
    gb_keylist_put_value(to, &position, key, gb_keylist_value(from, at));
    uint32_t second = gb_keylist_entry(from, at).next;
    memcpy(to->bytes + to->used, from->bytes + second, end - second);
    to->used += end - second;
}

/* Joins the window's entries in map->window. If `edited` is not NULL, it stands in for the path's
 * leaf. */
static void join_leaves(struct gb_keymap *map, const struct gb_keypath *path,
                        const struct gb_keylist *edited, struct leaf_window *window)
{
    window->list = (struct gb_keylist){.bytes = map->window, .payload = GB_KEYLIST_VALUES};
    map->key.len = 0;
    for (uint32_t i = 0; i < window->count; i++) {
        struct gb_keynode *leaf = gb_keytree_node(&map->tree, window->leaves[i]);
        struct gb_keylist list =
            edited != NULL && leaf == leaf_of(map, path) ? *edited : gb_keytree_list(leaf);
        struct gb_keylist_entry first = gb_keylist_entry(&list, 0);
        const struct goblin_slice key = {list.bytes + first.key, first.rest};
        uint32_t shared =
            gb_keylist_common_prefix(map->key.bytes, map->key.len, key.data, first.rest);
        append_entries(&window->list, &list, 0, list.used, key, shared);
        if (i + 1 < window->count) {
            (void)gb_keymap_decode_keys(&list, 0, list.used, &map->key);
        }
    }
}

/* ---- repacking ------------------------------------------------------------------------------- */

/* Returns the end of a leaf that begins with the key list's entry at `at`. It takes entries until
 * it has `wanted` bytes or the next would exceed `fill`. */
static uint32_t find_leaf_end(const struct gb_keylist *list, uint32_t at, uint32_t wanted,
                              uint32_t fill)
{
    struct gb_keylist_entry first = gb_keylist_entry(list, at);
    /* The first key is stored in full, and its length may then take one more byte. */
    uint32_t extra = first.shared;
    if (first.shared + first.rest >= 0x80) {
        extra++;
    }
    uint32_t max_bytes = leaf_limit(first.next - at + extra) * fill / GB_KEYMAP_FULL;
    uint32_t end = first.next;
    while (end < list->used && end - at < wanted) {
        uint32_t next = gb_keylist_entry(list, end).next;
        if (next - at + extra > max_bytes) {
            break;
        }
        end = next;
    }
    return end;
}

/* Returns the fewest leaves that hold the key list at `fill`. */
static uint32_t count_leaves(const struct gb_keylist *list, uint32_t fill)
{
    uint32_t count = 0;
    for (uint32_t at = 0; at < list->used; count++) {
        at = find_leaf_end(list, at, UINT32_MAX, fill);
    }
    return count;
}

/* Unlinks all of the window's leaves but the first, and moves the path to that one. */
static void unlink_leaves(struct gb_keymap *map, struct gb_keypath *path,
                          const struct leaf_window *window)
{
    if (path->depth == 0) {
        return;
    }
    struct gb_keynode *parent = parent_of(map, path);
    struct gb_keylist list = gb_keytree_list(parent);
    for (uint32_t i = 1; i < window->count; i++) {
        gb_keylist_remove(&list, gb_keylist_entry(&list, window->first_at).next);
    }
    parent->used = (uint16_t)list.used;
    parent->count = (uint16_t)(parent->count - (window->count - 1));
    path->steps[path->depth - 1].at = window->first_at;
    path->steps[path->depth].number = window->leaves[0];
}

/* Replaces the window's leaves by leaves that hold its joined key list, none above `fill`. The
 * entries are spread evenly over `spread` leaves; with 1, each leaf is filled in turn. */
static void repack(struct gb_keymap *map, struct gb_keypath *path, const struct leaf_window *window,
                   uint32_t spread, uint32_t fill)
{
    struct gb_keytree *tree = &map->tree;
    const struct gb_keylist *list = &window->list;
    int64_t new_bytes = 0;
    uint32_t i = 0;
    gb_steps_count(0, list->used);
    unlink_leaves(map, path, window);
    for (uint32_t at = 0; at < list->used; i++) {
        uint32_t end =
            find_leaf_end(list, at, (list->used - at) / (i < spread ? spread - i : 1), fill);
        struct gb_keylist_entry first = gb_keylist_entry(list, at);
        struct gb_keylist leaf = {.bytes = map->leaf, .payload = GB_KEYLIST_VALUES};
        (void)gb_keymap_decode_keys(list, at, first.next, &map->key);
        append_entries(&leaf, list, at, end, gb_keybuf_key(&map->key), 0);
        if (i > 0) {
            /* Reuse an old leaf, so that pages are not returned only to be faulted in again. */
            uint32_t number =
                i < window->count ? window->leaves[i] : gb_keytree_make_node(tree, &leaf, 1, 0);
            const struct goblin_slice separator = {map->key.bytes, first.shared + 1};
            must_succeed(number != GB_KEYPAGES_NONE);
            must_succeed(gb_keytree_add_leaf(tree, path, separator, number) == 0);
        }
        uint32_t count = 1 + gb_keymap_decode_keys(list, first.next, end, &map->key);
        must_succeed(gb_keytree_rewrite_node(tree, path, path->depth, &leaf, count) == 0);
        gb_keymap_note_node(map, path->steps[path->depth].number);
        new_bytes += leaf.used;
        at = end;
    }
    for (; i < window->count; i++) {
        gb_keytree_free_node(tree, window->leaves[i]);
    }
    gb_keytree_lower_root(tree);
    gb_keymap_account(map->slots, 0, new_bytes - window->used);
}

/* ---- one key --------------------------------------------------------------------------------- */

/* Copies the leaf's key list to map->leaf, where it has space to grow. */
static struct gb_keylist copy_for_editing(struct gb_keymap *map, const struct gb_keynode *leaf)
{
    memcpy(map->leaf, leaf->bytes, leaf->used);
    return (struct gb_keylist){
        .bytes = map->leaf, .used = leaf->used, .payload = GB_KEYLIST_VALUES};
}

/* Stores the edited key list, which has `count` entries, in the path's leaf. Resizes the leaf to
 * fit. */
static void store_edited(struct gb_keymap *map, struct gb_keypath *path,
                         const struct gb_keylist *edited, uint32_t count)
{
    gb_keymap_account(map->slots, 0, (int64_t)edited->used - leaf_of(map, path)->used);
    must_succeed(gb_keytree_rewrite_node(&map->tree, path, path->depth, edited, count) == 0);
    gb_keymap_note_node(map, path->steps[path->depth].number);
}

/* Returns the number of a new leaf with one entry. */
static uint32_t make_leaf(struct gb_keymap *map, struct goblin_slice key,
                          const unsigned char *value)
{
    struct gb_keylist list = {.bytes = map->leaf, .payload = GB_KEYLIST_VALUES};
    gb_keylist_put_value(&list, &(struct gb_keylist_position){.at = 0}, key, value);
    uint32_t number = gb_keytree_make_node(&map->tree, &list, 1, 0);
    must_succeed(number != GB_KEYPAGES_NONE);
    gb_keymap_account(map->slots, 0, list.used);
    gb_keymap_note_node(map, number);
    return number;
}

bool gb_keymap_put_locked(struct gb_keymap *map, struct goblin_slice key,
                          const unsigned char *value, unsigned char old[GB_KEYMAP_VALUE_MAX])
{
    struct gb_keytree *tree = &map->tree;
    if (tree->root == GB_KEYPAGES_NONE) {
        tree->root = make_leaf(map, key, value);
        gb_keymap_account(map->slots, 1, 0);
        return false;
    }
    struct gb_keypath path;
    const struct gb_keynode *leaf = gb_keytree_descend(tree, key, &path);
    struct gb_keylist edited = copy_for_editing(map, leaf);
    const struct gb_keylist_position position = gb_keylist_seek(&edited, key);
    if (position.found) {
        const unsigned char *found = gb_keylist_value(&edited, position.at);
        memcpy(old, found, found[0]);
    }
    gb_keylist_put_value(&edited, &position, key, value);
    uint32_t added_keys = position.found ? 0 : 1;
    gb_keymap_account(map->slots, added_keys, 0);
    if (edited.used <= leaf_limit(gb_keylist_entry(&edited, 0).next)) {
        store_edited(map, &path, &edited, leaf->count + added_keys);
    } else if (position.at == leaf->used && gb_keytree_is_last_leaf(tree, &path)) {
        const struct goblin_slice separator = {key.data, position.shared + 1};
        must_succeed(gb_keytree_add_leaf(tree, &path, separator, make_leaf(map, key, value)) == 0);
    } else {
        struct leaf_window window;
        select_neighbourhood(map, &path, &window);
        join_leaves(map, &path, &edited, &window);
        repack(map, &path, &window, count_leaves(&window.list, SHARED_FILL), GB_KEYMAP_FULL);
    }
    return position.found;
}

bool gb_keymap_remove_locked(struct gb_keymap *map, struct goblin_slice key)
{
    if (map->tree.root == GB_KEYPAGES_NONE) {
        return false;
    }
    struct gb_keypath path;
    const struct gb_keynode *leaf = gb_keytree_descend(&map->tree, key, &path);
    struct gb_keylist edited = copy_for_editing(map, leaf);
    const struct gb_keylist_position position = gb_keylist_seek(&edited, key);
    if (position.found && leaf->count == 1) {
        gb_keymap_account(map->slots, -1, -(int64_t)leaf->used);
        gb_keytree_remove_leaf(&map->tree, &path);
        gb_keytree_lower_root(&map->tree);
    } else if (position.found) {
        gb_keymap_account(map->slots, -1, 0);
        gb_keylist_remove(&edited, position.at);
        store_edited(map, &path, &edited, leaf->count - 1u);
    }
    return position.found;
}

/* Estimates whether the window's entries fit in fewer leaves, without joining them. */
static bool fits_in_fewer_leaves(const struct gb_keymap *map, const struct leaf_window *window)
{
    uint64_t limit = 0;
    for (uint32_t i = 0; i < window->count; i++) {
        struct gb_keylist list = gb_keytree_list(gb_keytree_node(&map->tree, window->leaves[i]));
        limit = gb_max(limit, leaf_limit(gb_keylist_entry(&list, 0).next));
    }
    return window->used <= (window->count - 1) * limit * SHARED_FILL / GB_KEYMAP_FULL;
}

void gb_keymap_merge_locked(struct gb_keymap *map, struct goblin_slice key)
{
    if (map->tree.root == GB_KEYPAGES_NONE) {
        return;
    }
    struct gb_keypath path;
    struct leaf_window window;
    const struct gb_keynode *leaf = gb_keytree_descend(&map->tree, key, &path);
    select_neighbourhood(map, &path, &window);
    /* Repacking pays if it frees at least the smallest leaf. */
    uint32_t smaller = window.capacity - leaf_limit(0);
    if (window.used > smaller * SHARED_FILL / GB_KEYMAP_FULL) {
        return;
    }
    if (fits_in_fewer_leaves(map, &window)) {
        join_leaves(map, &path, NULL, &window);
        repack(map, &path, &window, count_leaves(&window.list, SHARED_FILL), GB_KEYMAP_FULL);
    } else {
        /* An enlarged leaf can shrink by itself, for a third of the copying. */
        const struct gb_keylist entries = copy_for_editing(map, leaf);
        gb_steps_count(0, entries.used);
        store_edited(map, &path, &entries, leaf->count);
    }
}

/* ---- compaction ------------------------------------------------------------------------------ */

/* Returns the first key after the window, in place, or an empty key at the end of the tree. */
static struct goblin_slice key_after(const struct gb_keymap *map, const struct gb_keypath *path,
                                     const struct leaf_window *window)
{
    struct gb_keypath last = *path;
    if (last.depth > 0) {
        last.steps[last.depth - 1].at = window->last_at;
    }
    struct gb_keynode *next = gb_keytree_next_leaf(&map->tree, &last);
    if (next == NULL) {
        return (struct goblin_slice){"", 0};
    }
    struct gb_keylist list = gb_keytree_list(next);
    struct gb_keylist_entry first = gb_keylist_entry(&list, 0);
    return (struct goblin_slice){list.bytes + first.key, first.rest};
}

static void move_child_lower(struct gb_keymap *map, struct gb_keylist *parent, uint32_t at)
{
    struct gb_keytree *tree = &map->tree;
    uint32_t number = gb_keylist_child(parent, at);
    if (gb_keypages_may_have_lower(&tree->pages, number, gb_keytree_node(tree, number)->units)) {
        gb_keytree_move_lower(tree, parent, at);
        gb_keymap_note_node(map, gb_keylist_child(parent, at));
    }
}

/* Moves the window's leaves and their ancestors into free space at lower addresses. Compaction
 * frees nodes all over the tree, but only whole pages can be returned to the system. */
static void move_window_lower(struct gb_keymap *map, const struct gb_keypath *path,
                              const struct leaf_window *window)
{
    for (uint32_t depth = path->depth; depth-- > 0;) {
        const struct gb_keystep *step = &path->steps[depth];
        struct gb_keylist list = gb_keytree_list(gb_keytree_node(&map->tree, step->number));
        uint32_t last_at = depth == path->depth - 1 ? window->last_at : step->at;
        for (uint32_t at = step->at; at <= last_at; at = gb_keylist_entry(&list, at).next) {
            move_child_lower(map, &list, at);
        }
    }
}

/* Selects the window that begins with the leaf of the cursor's key. */
static void select_from_cursor(struct gb_keymap *map, const struct gb_keybuf *cursor,
                               struct gb_keypath *path, struct leaf_window *window)
{
    (void)gb_keytree_descend(&map->tree, gb_keybuf_key(cursor), path);
    uint32_t at = path->depth > 0 ? path->steps[path->depth - 1].at : 0;
    select_window(map, path, at, WINDOW_LEAVES_MAX, window);
}

bool gb_keymap_compact_locked(struct gb_keymap *map, struct gb_keybuf *cursor, uint32_t fill)
{
    if (map->tree.root == GB_KEYPAGES_NONE) {
        cursor->len = 0;
        return false;
    }
    struct gb_keypath path;
    struct leaf_window window;
    select_from_cursor(map, cursor, &path, &window);
    gb_steps_count(window.count, 0);
    move_window_lower(map, &path, &window);
    select_from_cursor(map, cursor, &path, &window); /* the nodes may have new numbers */
    gb_keybuf_set(cursor, key_after(map, &path, &window));
    if (window.used <= (window.capacity - leaf_limit(0)) * fill / GB_KEYMAP_FULL) {
        join_leaves(map, &path, NULL, &window);
        repack(map, &path, &window, 1, fill);
    }
    return cursor->len > 0;
}
