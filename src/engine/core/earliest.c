/* The earliest expiry among a set of objects: see earliest.h. */
#include "engine/core/earliest.h"

void gb_earliest_init(struct gb_earliest *earliest)
{
    (void)pthread_mutex_init(&earliest->lock, NULL);
    gb_earliest_reset(earliest);
}

void gb_earliest_fini(struct gb_earliest *earliest)
{
    (void)pthread_mutex_destroy(&earliest->lock);
}

void gb_earliest_lower(struct gb_earliest *earliest, struct goblin_slice key, int64_t expires_ms)
{
    (void)pthread_mutex_lock(&earliest->lock);
    if (expires_ms < atomic_load(&earliest->expires_ms)) {
        atomic_store(&earliest->expires_ms, expires_ms);
        gb_keybuf_set(&earliest->key, key);
    }
    (void)pthread_mutex_unlock(&earliest->lock);
}

bool gb_earliest_take_key(struct gb_earliest *earliest, struct gb_keybuf *key)
{
    (void)pthread_mutex_lock(&earliest->lock);
    gb_keybuf_set(key, gb_keybuf_key(&earliest->key));
    earliest->key.len = 0;
    (void)pthread_mutex_unlock(&earliest->lock);
    return key->len > 0;
}

void gb_earliest_reset(struct gb_earliest *earliest)
{
    (void)pthread_mutex_lock(&earliest->lock);
    atomic_store(&earliest->expires_ms, INT64_MAX);
    earliest->key.len = 0;
    (void)pthread_mutex_unlock(&earliest->lock);
}
