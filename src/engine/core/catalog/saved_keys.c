/* The table of saved keys. A key's number is its slot plus a multiple of the number of slots. */
#include "engine/core/catalog/saved_keys.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/core/memory/budget.h"

struct gb_saved_key {
    uint64_t number;
    size_t len;
    unsigned char bytes[];
};

void gb_saved_keys_init(struct gb_saved_keys *saved, struct goblin *store, uint64_t max_bytes)
{
    GB_ASSERT(max_bytes >= sizeof(struct gb_saved_key) + GOBLIN_KEY_MAX);
    *saved = (struct gb_saved_keys){.max_bytes = max_bytes, .store = store};
    (void)pthread_mutex_init(&saved->lock, NULL);
}

static void clear_slot(struct gb_saved_keys *saved, uint64_t slot)
{
    if (saved->slots[slot] != NULL) {
        uint64_t bytes = sizeof(struct gb_saved_key) + saved->slots[slot]->len;
        saved->bytes -= bytes;
        gb_budget_refund(saved->store, GB_ACCOUNT_OTHER, bytes);
        free(saved->slots[slot]);
        saved->slots[slot] = NULL;
    }
}

void gb_saved_keys_fini(struct gb_saved_keys *saved)
{
    for (uint32_t i = 0; i < GB_SAVED_KEYS; i++) {
        clear_slot(saved, i);
    }
    (void)pthread_mutex_destroy(&saved->lock);
}

static const struct gb_saved_key *find_locked(struct gb_saved_keys *saved, uint64_t number)
{
    GB_ASSERT_LOCKED(&saved->lock);
    const struct gb_saved_key *entry = saved->slots[number % GB_SAVED_KEYS];
    return entry != NULL && entry->number == number ? entry : NULL;
}

void gb_saved_keys_load(struct gb_saved_keys *saved, uint64_t number, struct gb_keybuf *key)
{
    key->len = 0;
    (void)pthread_mutex_lock(&saved->lock);
    const struct gb_saved_key *entry = find_locked(saved, number);
    if (entry != NULL) {
        gb_keybuf_set(key, (struct goblin_slice){entry->bytes, entry->len});
    }
    (void)pthread_mutex_unlock(&saved->lock);
}

/* Returns an empty slot. Forgets the oldest keys until there is one and `bytes` more fit. */
static uint32_t free_slot_locked(struct gb_saved_keys *saved, uint64_t bytes)
{
    GB_ASSERT_LOCKED(&saved->lock);
    for (;;) {
        bool fits = saved->bytes + bytes <= saved->max_bytes;
        uint64_t oldest = UINT64_MAX;
        for (uint32_t i = 0; i < GB_SAVED_KEYS; i++) {
            if (saved->slots[i] == NULL && fits) {
                return i;
            }
            oldest = saved->slots[i] != NULL ? gb_min(oldest, saved->slots[i]->number) : oldest;
        }
        clear_slot(saved, oldest % GB_SAVED_KEYS);
    }
}

int gb_saved_keys_replace(struct gb_saved_keys *saved, uint64_t *number, struct goblin_slice key)
{
    struct gb_saved_key *entry = key.len > 0 ? malloc(sizeof(*entry) + key.len) : NULL;
    if (key.len > 0 && entry == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_lock(&saved->lock);
    if (find_locked(saved, *number) != NULL) {
        clear_slot(saved, *number % GB_SAVED_KEYS);
    }
    *number = 0;
    if (entry != NULL) {
        uint32_t slot = free_slot_locked(saved, sizeof(*entry) + key.len);
        *number = entry->number = ++saved->saves * GB_SAVED_KEYS + slot;
        entry->len = key.len;
        memcpy(entry->bytes, key.data, key.len);
        saved->slots[slot] = entry;
        saved->bytes += sizeof(*entry) + key.len;
        gb_budget_charge(saved->store, GB_ACCOUNT_OTHER, sizeof(*entry) + key.len);
    }
    (void)pthread_mutex_unlock(&saved->lock);
    return 0;
}
