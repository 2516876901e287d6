/* The table of SCAN cursors: see cursors.h. A cursor is its slot plus random higher bits. */
#include "server/redis/core/cursors.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/rng.h"

#define SLOTS           4096u
#define CANDIDATES      16u
#define KEYS_MAX_BYTES  (256 * GB_KIB)
#define UNUSED_BONUS_MS 3600000

struct saved {
    uint64_t cursor;
    int64_t saved_ms;
    int64_t rank; /* the lowest is forgotten first */
    size_t len;
    unsigned char key[];
};

struct gb_redis_cursors {
    _Atomic uint64_t random[GOBLIN_GROUPS];
    pthread_mutex_t lock; /* guards the following members; a leaf lock */
    struct gb_rng rng;
    uint64_t key_bytes;
    unsigned hand;
    struct saved *slots[SLOTS];
};

struct gb_redis_cursors *gb_cursors_create(void)
{
    struct gb_redis_cursors *cursors = calloc(1, sizeof(*cursors));
    if (cursors != NULL) {
        (void)pthread_mutex_init(&cursors->lock, NULL);
        gb_rng_init(&cursors->rng, gb_clock_ns());
    }
    return cursors;
}

void gb_cursors_destroy(struct gb_redis_cursors *cursors)
{
    if (cursors != NULL) {
        for (unsigned i = 0; i < SLOTS; i++) {
            free(cursors->slots[i]);
        }
        (void)pthread_mutex_destroy(&cursors->lock);
        free(cursors);
    }
}

/* Returns an empty slot once `len` more bytes fit. Forgets the lowest of every few that it
 * passes. */
static unsigned find_slot_locked(struct gb_redis_cursors *cursors, size_t len)
{
    for (unsigned candidates = 0, lowest = 0;;) {
        unsigned slot = cursors->hand++ % SLOTS;
        const struct saved *saved = cursors->slots[slot];
        if (saved != NULL) {
            if (candidates == 0 || saved->rank < cursors->slots[lowest]->rank) {
                lowest = slot;
            }
            candidates++;
        }
        if (candidates == CANDIDATES) {
            cursors->key_bytes -= cursors->slots[lowest]->len;
            free(cursors->slots[lowest]);
            cursors->slots[lowest] = NULL;
            candidates = 0;
            slot = lowest;
        }
        if (cursors->slots[slot] == NULL && cursors->key_bytes + len <= KEYS_MAX_BYTES) {
            return slot;
        }
    }
}

uint64_t gb_cursors_save(struct gb_redis_cursors *cursors, struct goblin_slice key, int64_t now_ms)
{
    struct saved *saved = malloc(sizeof(*saved) + key.len);
    if (saved == NULL) {
        return 0;
    }
    (void)pthread_mutex_lock(&cursors->lock);
    unsigned slot = find_slot_locked(cursors, key.len);
    uint64_t cursor = (1 + gb_rng_below(&cursors->rng, UINT32_MAX)) * SLOTS + slot;
    *saved = (struct saved){cursor, now_ms, now_ms + UNUSED_BONUS_MS, key.len};
    memcpy(saved->key, key.data, key.len);
    cursors->slots[slot] = saved;
    cursors->key_bytes += key.len;
    (void)pthread_mutex_unlock(&cursors->lock);
    return cursor;
}

size_t gb_cursors_load(struct gb_redis_cursors *cursors, uint64_t cursor,
                       unsigned char key[GOBLIN_KEY_MAX])
{
    size_t len = 0;
    (void)pthread_mutex_lock(&cursors->lock);
    struct saved *saved = cursors->slots[cursor % SLOTS];
    if (saved != NULL && saved->cursor == cursor) {
        saved->rank = saved->saved_ms;
        len = saved->len;
        memcpy(key, saved->key, len);
    }
    (void)pthread_mutex_unlock(&cursors->lock);
    return len;
}

_Atomic uint64_t *gb_cursors_random(struct gb_redis_cursors *cursors, unsigned database)
{
    return &cursors->random[database];
}
