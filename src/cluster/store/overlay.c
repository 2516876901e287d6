/*
 * Implements the overlay (overlay.h) as a ring of records with a hash index.
 *
 * Hash chains link records by number, from newer to older. Dropping the oldest records therefore
 * needs no unlinking: a lookup stops at the first number that has been dropped.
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
