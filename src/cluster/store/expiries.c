/* Keeps each expiring key in both a hash table and a binary min-heap: see expiries.h. */
#include "cluster/store/expiries.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

static struct gb_expiry **heap_of(const struct gb_expiries *set)
{
    return (struct gb_expiry **)(void *)set->heap.data;
}

static size_t heap_length(const struct gb_expiries *set)
{
    return set->heap.len / sizeof(void *);
}

static void set_position(struct gb_expiries *set, struct gb_expiry *expiry, size_t position)
{
    heap_of(set)[position] = expiry;
    expiry->position = position;
}

/* Fills the vacant heap position `at` with `expiry`, and sifts it up or down to restore the
 * order. */
static void sift(struct gb_expiries *set, struct gb_expiry *expiry, size_t at)
{
    GB_DEV_ASSERT(at < heap_length(set));
    struct gb_expiry **heap = heap_of(set);
    for (; at > 0 && heap[(at - 1) / 2]->expires_ms > expiry->expires_ms; at = (at - 1) / 2) {
        set_position(set, heap[(at - 1) / 2], at);
    }
    for (size_t child = 2 * at + 1; child < heap_length(set); child = 2 * at + 1) {
        bool has_sibling = child + 1 < heap_length(set);
        if (has_sibling && heap[child + 1]->expires_ms < heap[child]->expires_ms) {
            child++;
        }
        if (heap[child]->expires_ms >= expiry->expires_ms) {
            break;
        }
        set_position(set, heap[child], at);
        at = child;
    }
    set_position(set, expiry, at);
}

struct gb_expiry *gb_expiries_find(const struct gb_expiries *set, struct goblin_slice key)
{
    return (struct gb_expiry *)(void *)gb_key_table_find(&set->table, key);
}

struct gb_expiry *gb_expiries_earliest(const struct gb_expiries *set)
{
    return heap_length(set) > 0 ? heap_of(set)[0] : NULL;
}

/* Creates an entry and reserves the last heap position for it. The caller must sift it into place.
 * Returns NULL if the set is full or memory runs out. */
static struct gb_expiry *create_entry(struct gb_expiries *set, struct goblin_slice key)
{
    bool fits = set->bytes + GB_EXPIRY_BYTES + key.len <= set->max_bytes;
    struct gb_expiry *expiry = fits ? malloc(sizeof(*expiry) + key.len) : NULL;
    if (expiry == NULL) {
        return NULL;
    }
    expiry->entry.key = (struct goblin_slice){memcpy(expiry->key, key.data, key.len), key.len};
    expiry->position = heap_length(set);
    if (gb_codec_extend(&set->heap, sizeof(void *)) == NULL ||
        !gb_key_table_add(&set->table, &expiry->entry)) {
        set->heap.len = expiry->position * sizeof(void *);
        set->heap.failed = false;
        free(expiry);
        return NULL;
    }
    set->bytes += GB_EXPIRY_BYTES + key.len;
    return expiry;
}

bool gb_expiries_set(struct gb_expiries *set, struct goblin_slice key,
                     const struct goblin_info *info)
{
    struct gb_expiry *expiry = gb_expiries_find(set, key);
    if (expiry == NULL) {
        expiry = create_entry(set, key);
    }
    if (expiry == NULL) {
        return false;
    }
    expiry->version = info->version;
    expiry->expires_ms = info->expires_ms;
    sift(set, expiry, expiry->position);
    return true;
}

/* Removes the entry from the table and frees it. The caller removes it from the heap. */
static void destroy_entry(struct gb_expiries *set, struct gb_expiry *expiry)
{
    GB_DEV_ASSERT(set->bytes >= GB_EXPIRY_BYTES + expiry->entry.key.len);
    set->bytes -= GB_EXPIRY_BYTES + expiry->entry.key.len;
    gb_key_table_remove(&set->table, &expiry->entry);
    free(expiry);
}

static void release_if_empty(struct gb_expiries *set)
{
    GB_DEV_ASSERT(set->table.count == heap_length(set));
    GB_DEV_ASSERT(heap_length(set) > 0 || set->bytes == 0);
    if (heap_length(set) == 0) {
        gb_codec_free(&set->heap);
    }
}

void gb_expiries_remove(struct gb_expiries *set, struct gb_expiry *expiry)
{
    GB_DEV_ASSERT(expiry->position < heap_length(set) && heap_of(set)[expiry->position] == expiry);
    struct gb_expiry *last = heap_of(set)[heap_length(set) - 1];
    set->heap.len -= sizeof(void *);
    if (last != expiry) {
        sift(set, last, expiry->position);
    }
    destroy_entry(set, expiry);
    release_if_empty(set);
}

void gb_expiries_filter(struct gb_expiries *set, bool (*keeps)(void *arg, struct goblin_slice key),
                        void *arg)
{
    size_t count = heap_length(set);
    /* Rebuild the heap in place. The new heap never grows past the position that is being read. */
    set->heap.len = 0;
    for (size_t i = 0; i < count; i++) {
        struct gb_expiry *expiry = heap_of(set)[i];
        if (keeps != NULL && keeps(arg, expiry->entry.key)) {
            set->heap.len += sizeof(void *);
            sift(set, expiry, heap_length(set) - 1);
        } else {
            destroy_entry(set, expiry);
        }
    }
    release_if_empty(set);
}
