/* Implements goblin_iterate, which visits every object. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/store.h"

/* One copied object. Its key is at `key_offset` in the `keys` of struct step_copy. */
struct iterate_entry {
    struct goblin_info info;
    uint64_t position; /* see gb_catalog_position */
    size_t key_offset;
    uint32_t key_len;
};

/* The objects of one step of a walk, copied so that the callbacks can run without a lock. */
struct step_copy {
    struct goblin *store;
    uint64_t from;                 /* objects before this position were visited earlier */
    struct iterate_entry *entries; /* ordered by position */
    size_t count;
    size_t entries_capacity_bytes;
    unsigned char *keys;
    size_t keys_len;
    size_t keys_capacity;
    int error;
    bool ended; /* the last object has been visited */
};

/* Grows `memory` to at least `bytes` and returns it. On failure returns NULL, and `memory` stays
 * valid. */
static void *grow_array(void *memory, size_t *capacity, size_t bytes)
{
    if (bytes <= *capacity) {
        return memory;
    }
    void *grown = realloc(memory, 2 * bytes);
    *capacity = grown != NULL ? 2 * bytes : *capacity;
    return grown;
}

/* Adds an entry and its key to the copy, keeping the entries sorted. Returns 0 or -ENOMEM. */
static int add_entry(struct step_copy *copy, const struct iterate_entry *entry, const void *key)
{
    struct iterate_entry *entries = grow_array(copy->entries, &copy->entries_capacity_bytes,
                                               (copy->count + 1) * sizeof(*entry));
    if (entries == NULL) {
        return -ENOMEM;
    }
    copy->entries = entries;
    unsigned char *keys =
        grow_array(copy->keys, &copy->keys_capacity, copy->keys_len + entry->key_len);
    if (keys == NULL) {
        return -ENOMEM;
    }
    copy->keys = keys;
    memcpy(keys + copy->keys_len, key, entry->key_len);
    copy->keys_len += entry->key_len;
    size_t at = copy->count++;
    for (; at > 0 && entries[at - 1].position > entry->position; at--) {
        entries[at] = entries[at - 1];
    }
    entries[at] = *entry;
    return 0;
}

/* Copies an item, unless it has expired or was visited earlier. */
static void copy_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct step_copy *copy = arg;
    struct iterate_entry entry = {.key_offset = copy->keys_len, .key_len = gb_item_key_len(item)};
    entry.position =
        gb_catalog_position(copy->store, (struct goblin_slice){gb_item_key(item), entry.key_len});
    gb_item_describe(item, &entry.info);
    if (copy->error < 0 || entry.position < copy->from ||
        gb_expired(entry.info.expires_ms, gb_store_expiry_now_ms(copy->store))) {
        return;
    }
    gb_store_export_info(copy->store, &entry.info);
    copy->error = add_entry(copy, &entry, gb_item_key(item));
}

static struct goblin_slice key_of(const struct step_copy *copy, size_t i)
{
    return (struct goblin_slice){copy->keys + copy->entries[i].key_offset,
                                 copy->entries[i].key_len};
}

/* Visits the objects of one step, and moves the cursor to the first object not visited. Returns 0,
 * -ENOMEM, or the callback's nonzero result. */
static int visit_step(struct step_copy *copy, struct gb_catalog_cursor *cursor,
                      goblin_iterate_fn visit, void *arg)
{
    struct gb_catalog_cursor next;
    gb_catalog_cursor_copy(&next, cursor);
    copy->from = cursor->position;
    copy->count = copy->keys_len = 0;
    bool more = gb_catalog_step(copy->store, &next, copy_item, copy);
    if (copy->error < 0) {
        return copy->error;
    }
    int rc = 0;
    size_t i = 0;
    for (; rc == 0 && i < copy->count; i++) {
        rc = visit(arg, key_of(copy, i), &copy->entries[i].info);
    }
    if (i < copy->count) {
        gb_catalog_seek(copy->store, cursor, key_of(copy, i));
    } else {
        gb_catalog_cursor_copy(cursor, &next);
        copy->ended = !more;
    }
    return rc;
}

int goblin_iterate(struct goblin *store, uint64_t *cursor, size_t limit, goblin_iterate_fn visit,
                   void *arg)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    struct step_copy copy = {.store = store};
    struct gb_catalog_cursor position;
    gb_catalog_load_cursor(store, *cursor, &position);
    size_t count = 0;
    int rc = 0;
    do {
        rc = visit_step(&copy, &position, visit, arg);
        count += copy.count;
    } while (rc == 0 && !copy.ended && (limit == 0 || count < limit));
    free(copy.entries);
    free(copy.keys);
    int saved = gb_catalog_save_cursor(store, &position, cursor);
    rc = saved < 0 ? saved : rc;
    return rc != 0 ? rc : GOBLIN_OK;
}
