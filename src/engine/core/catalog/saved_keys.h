/*
 * Gives numbers to keys, so that the 64-bit cursor of goblin_iterate can name a position in the
 * packed index. Only the most recently saved keys are kept: GB_SAVED_KEYS, or as many as fit in
 * `max_bytes`.
 *
 * Threads: any. The lock is a leaf.
 */
#ifndef GB_ENGINE_SAVED_KEYS_H
#define GB_ENGINE_SAVED_KEYS_H

#include <pthread.h>
#include <stdint.h>

#include "engine/index/keytree.h"

#define GB_SAVED_KEYS 1024u

struct gb_saved_key;

struct gb_saved_keys {
    pthread_mutex_t lock; /* guards the next three fields */
    uint64_t saves;       /* so far; makes each number unique */
    uint64_t bytes;
    struct gb_saved_key *slots[GB_SAVED_KEYS];
    uint64_t max_bytes;
    struct goblin *store; /* its budget is charged for the keys' memory */
};

void gb_saved_keys_init(struct gb_saved_keys *saved, struct goblin *store, uint64_t max_bytes);
void gb_saved_keys_fini(struct gb_saved_keys *saved);

/* Copies the key that has this number. If there is none, sets `key` to the empty key. */
void gb_saved_keys_load(struct gb_saved_keys *saved, uint64_t number, struct gb_keybuf *key);

/* Forgets the key of *number, if any, then saves `key` and sets *number for it. The empty key needs
 * no saving and has the number 0. Returns 0, or -ENOMEM with nothing changed. */
int gb_saved_keys_replace(struct gb_saved_keys *saved, uint64_t *number, struct goblin_slice key);

#endif
