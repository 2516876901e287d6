/*
 * The earliest expiry among a set of objects, with that object's key. The catalog notes every
 * expiry that it stores, so the scan for expired objects (gc/expire.h) knows when there can be any,
 * and where one of them is.
 *
 * Threads: any. `lock` is a leaf.
 */
#ifndef GB_ENGINE_EARLIEST_H
#define GB_ENGINE_EARLIEST_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/index/keytree.h"

struct gb_earliest {
    _Atomic int64_t expires_ms; /* INT64_MAX: none; changes under `lock` */
    pthread_mutex_t lock;
    struct gb_keybuf key; /* empty once it has been taken */
};

void gb_earliest_init(struct gb_earliest *earliest);
void gb_earliest_fini(struct gb_earliest *earliest);

/* The slow path of gb_earliest_note. */
void gb_earliest_lower(struct gb_earliest *earliest, struct goblin_slice key, int64_t expires_ms);

/* Adds an object to the set, unless `expires_ms` is 0. Call it once a walk of the catalog can find
 * the object: a walk that follows gb_earliest_reset then either visits it or this call counts. */
static inline void gb_earliest_note(struct gb_earliest *earliest, struct goblin_slice key,
                                    int64_t expires_ms)
{
    if (expires_ms != 0 && expires_ms < atomic_load(&earliest->expires_ms)) {
        gb_earliest_lower(earliest, key, expires_ms);
    }
}

static inline bool gb_earliest_is_due(struct gb_earliest *earliest, int64_t now_ms)
{
    return atomic_load(&earliest->expires_ms) <= now_ms;
}

/* Moves the key of the earliest object to *key. Returns false if it was taken before. */
bool gb_earliest_take_key(struct gb_earliest *earliest, struct gb_keybuf *key);

/* Empties the set. */
void gb_earliest_reset(struct gb_earliest *earliest);

#endif
