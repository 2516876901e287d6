/* Keeps scripts by their SHA-1, the most recently used first. Clients send a forgotten one
 * again. */
#include <stdlib.h>

#include <gnutls/crypto.h>

#include "server/redis/script/script.h"

#define CACHE_BYTES GB_MIB

struct cached {
    struct cached *next;
    size_t len;
    char sha[GB_SCRIPT_SHA_BYTES];
    char source[];
};

struct gb_redis_scripts {
    pthread_mutex_t lock; /* a leaf lock */
    struct cached *first;
};

void gb_script_hash(struct goblin_slice bytes, char sha[GB_SCRIPT_SHA_BYTES])
{
    unsigned char digest[GB_SCRIPT_SHA_BYTES / 2] = {};
    (void)gnutls_hash_fast(GNUTLS_DIG_SHA1, bytes.data, bytes.len, digest);
    for (size_t i = 0; i < sizeof(digest); i++) {
        sha[2 * i] = "0123456789abcdef"[digest[i] >> 4];
        sha[2 * i + 1] = "0123456789abcdef"[digest[i] & 15];
    }
    sha[GB_SCRIPT_SHA_BYTES - 1] = '\0';
}

struct gb_redis_scripts *gb_script_cache_create(void)
{
    struct gb_redis_scripts *cache = calloc(1, sizeof(*cache));
    if (cache != NULL) {
        (void)pthread_mutex_init(&cache->lock, NULL);
    }
    return cache;
}

static void shrink_locked(struct gb_redis_scripts *cache, size_t max_bytes)
{
    size_t bytes = 0;
    for (struct cached **link = &cache->first; *link != NULL;) {
        struct cached *cached = *link;
        bytes += sizeof(*cached) + cached->len;
        if (bytes <= max_bytes) {
            link = &cached->next;
        } else {
            *link = cached->next;
            free(cached);
        }
    }
}

void gb_script_cache_clear(struct gb_redis_scripts *cache)
{
    (void)pthread_mutex_lock(&cache->lock);
    shrink_locked(cache, 0);
    (void)pthread_mutex_unlock(&cache->lock);
}

void gb_script_cache_destroy(struct gb_redis_scripts *cache)
{
    if (cache != NULL) {
        gb_script_cache_clear(cache);
        (void)pthread_mutex_destroy(&cache->lock);
        free(cache);
    }
}

static struct cached *use_locked(struct gb_redis_scripts *cache, const char *sha)
{
    struct cached **link = &cache->first;
    while (*link != NULL && strcasecmp((*link)->sha, sha) != 0) {
        link = &(*link)->next;
    }
    struct cached *cached = *link;
    if (cached != NULL) {
        *link = cached->next;
        cached->next = cache->first;
        cache->first = cached;
    }
    return cached;
}

bool gb_script_cache_add(struct gb_redis_scripts *cache, const char *sha,
                         struct goblin_slice source)
{
    (void)pthread_mutex_lock(&cache->lock);
    struct cached *cached = use_locked(cache, sha);
    if (cached == NULL) {
        cached = malloc(sizeof(*cached) + source.len);
        if (cached != NULL) {
            shrink_locked(cache, CACHE_BYTES - source.len);
            *cached = (struct cached){.next = cache->first, .len = source.len};
            memcpy(cached->sha, sha, sizeof(cached->sha));
            memcpy(cached->source, source.data, source.len);
            cache->first = cached;
        }
    }
    (void)pthread_mutex_unlock(&cache->lock);
    return cached != NULL;
}

int64_t gb_script_cache_find(struct gb_redis_scripts *cache, const char *sha, void *to, size_t len)
{
    (void)pthread_mutex_lock(&cache->lock);
    const struct cached *cached = use_locked(cache, sha);
    int64_t found = cached != NULL ? (int64_t)cached->len : -1;
    if (cached != NULL && to != NULL && cached->len <= len) {
        memcpy(to, cached->source, cached->len);
    }
    (void)pthread_mutex_unlock(&cache->lock);
    return found;
}
