/*
 * The *overlay* is a Raft leader's table of the keys that it has changed in log entries that are
 * not yet applied to its store. The leader looks a key up here first, so that each request sees the
 * writes of the earlier ones. overlay.h describes each function.
 *
 * Each change adds a *record* with the key's new state. Records are numbered from 1, and those from
 * `dropped` + 1 to `last` exist. They leave only at the two ends: the oldest when their entries
 * have been applied, and the newest when a request is undone. So they are kept in a ring, in which
 * a record's slot is its number modulo the capacity, a power of two.
 *
 * A hash table finds a key's newest record. Its chains link records by number, from newer to older,
 * and 0 ends a chain. Dropping the oldest records therefore needs no unlinking: a lookup stops at
 * the first number that has been dropped. For example, with the chain 9, 6, 2 and `dropped` at 4, a
 * lookup visits 9 and 6, and never touches the freed record 2.
 */
#include "cluster/store/overlay.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <xxhash.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/codec.h"

struct gb_overlay_record {
    uint64_t older; /* the number of the next record in the hash chain */
    uint64_t hash;
    /* The log entry that makes the change. */
    uint64_t index;
    struct gb_overlay_object object;
    size_t key_len;
    unsigned char key[];
};

static struct gb_overlay_record **ring_slot(const struct gb_overlay *overlay, uint64_t number)
{
    return &overlay->ring[number & (overlay->capacity - 1)];
}

/* Doubles the ring. The records keep their numbers, so the hash chains stay valid. */
static int grow_ring(struct gb_overlay *overlay)
{
    uint64_t capacity = gb_max(2 * overlay->capacity, 64);
    struct gb_overlay_record **ring = calloc(capacity, sizeof(struct gb_overlay_record *));
    if (ring == NULL) {
        return -ENOMEM;
    }
    for (uint64_t number = overlay->dropped + 1; number <= overlay->last; number++) {
        ring[number & (capacity - 1)] = *ring_slot(overlay, number);
    }
    free(overlay->ring);
    overlay->ring = ring;
    overlay->capacity = capacity;
    return 0;
}

int gb_overlay_add(struct gb_overlay *overlay, struct goblin_slice key, uint64_t index,
                   const struct gb_overlay_object *object)
{
    /* Records are added in log order. */
    GB_DEV_ASSERT(overlay->last == overlay->dropped ||
                  (*ring_slot(overlay, overlay->last))->index <= index);
    if (overlay->last - overlay->dropped == overlay->capacity && grow_ring(overlay) < 0) {
        return -ENOMEM;
    }
    struct gb_overlay_record *record = malloc(sizeof(*record) + key.len);
    if (record == NULL) {
        return -ENOMEM;
    }
    uint64_t hash = XXH3_64bits(key.data, key.len);
    uint64_t *bucket = &overlay->buckets[hash % GB_OVERLAY_BUCKETS];
    record->older = *bucket;
    record->hash = hash;
    record->index = index;
    record->object = *object;
    record->key_len = key.len;
    memcpy(record->key, key.data, key.len);
    *bucket = ++overlay->last;
    *ring_slot(overlay, overlay->last) = record;
    return 0;
}

bool gb_overlay_find(const struct gb_overlay *overlay, struct goblin_slice key,
                     struct gb_overlay_object *object)
{
    uint64_t hash = XXH3_64bits(key.data, key.len);
    uint64_t number = overlay->buckets[hash % GB_OVERLAY_BUCKETS];
    while (number > overlay->dropped) {
        const struct gb_overlay_record *record = *ring_slot(overlay, number);
        if (record->hash == hash &&
            gb_codec_equal(key, (struct goblin_slice){record->key, record->key_len})) {
            *object = record->object;
            return true;
        }
        number = record->older;
    }
    return false;
}

/* Removes the records after number `last`, newest first. Each is then the first of its hash
 * chain. */
void gb_overlay_undo(struct gb_overlay *overlay, uint64_t last)
{
    GB_DEV_ASSERT(last >= overlay->dropped && last <= overlay->last);
    for (; overlay->last > last; overlay->last--) {
        struct gb_overlay_record *record = *ring_slot(overlay, overlay->last);
        GB_DEV_ASSERT(overlay->buckets[record->hash % GB_OVERLAY_BUCKETS] == overlay->last);
        overlay->buckets[record->hash % GB_OVERLAY_BUCKETS] = record->older;
        free(record);
    }
}

/* Frees the records of the log entries up to `index`. */
void gb_overlay_drop(struct gb_overlay *overlay, uint64_t index)
{
    while (overlay->dropped < overlay->last &&
           (*ring_slot(overlay, overlay->dropped + 1))->index <= index) {
        free(*ring_slot(overlay, ++overlay->dropped));
    }
}

void gb_overlay_fini(struct gb_overlay *overlay)
{
    gb_overlay_drop(overlay, UINT64_MAX);
    free(overlay->ring);
    overlay->ring = NULL;
    overlay->capacity = 0;
}
