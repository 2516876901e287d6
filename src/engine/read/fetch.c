/*
 * Implements goblin_fetch, which loads a value for a thread that has no reader of its own. A
 * *reader* (struct goblin_reader) holds the buffers and the I/O queue for reads, and serves one
 * thread at a time. The store keeps a pool of readers, and each call borrows one for as long as its
 * load takes. The pool grows on demand, and a call waits if all readers are busy and no more may be
 * added.
 */
#include "engine/read/fetch.h"

#include "base/bits.h"
#include "engine/read/reader.h"
#include "engine/util/memory_shares.h"

/* The requests that each reader can hold. A call makes one, but a failed request may keep its place
 * until its device reads have ended, so the next call needs a second place. */
#define REQUESTS 2u

void gb_fetch_pool_init(struct gb_fetch_pool *pool)
{
    (void)pthread_mutex_init(&pool->lock, NULL);
    (void)pthread_cond_init(&pool->changed, NULL);
}

void gb_fetch_pool_fini(struct gb_fetch_pool *pool)
{
    (void)pthread_cond_destroy(&pool->changed);
    (void)pthread_mutex_destroy(&pool->lock);
}

void gb_fetch_pool_drain(struct goblin *store)
{
    struct gb_fetch_pool *pool = &store->fetch_pool;
    (void)pthread_mutex_lock(&pool->lock);
    while (pool->idle_count > 0) {
        goblin_reader_destroy(pool->idle[--pool->idle_count]);
        pool->count--;
    }
    (void)pthread_cond_broadcast(&pool->changed);
    (void)pthread_mutex_unlock(&pool->lock);
}

/* Returns whether a pool of `count` readers may grow. The first reader is always allowed, and
 * further ones while all together stay within the pool's share of the memory. */
static bool may_add_reader(struct goblin *store, unsigned count)
{
    const struct goblin_reader_options options = {.requests = REQUESTS};
    return count == 0 || (count < GB_FETCH_READERS_MAX &&
                          gb_reader_planned_bytes(store, &options, count + 1) <=
                              gb_memory_share(GB_MEMORY_FETCH_READERS, store->budget.total));
}

/* Creates a reader. If memory is short, the pool's first reader gets only one buffer. */
static int create_reader(struct goblin *store, bool is_first, struct goblin_reader **out)
{
    struct goblin_reader_options options = {.requests = REQUESTS};
    int rc = gb_reader_try_create(out, store, &options);
    if (rc == -ENOMEM && is_first) {
        options.buffers = 1;
        rc = goblin_reader_create(out, store, &options);
    }
    return rc;
}

/* Takes an idle reader, creates one, or waits for one. Fails only if the pool has none at all. */
static int borrow_reader(struct goblin *store, struct goblin_reader **out)
{
    struct gb_fetch_pool *pool = &store->fetch_pool;
    int rc = GOBLIN_OK;
    *out = NULL;
    (void)pthread_mutex_lock(&pool->lock);
    while (*out == NULL) {
        if (pool->idle_count > 0) {
            *out = pool->idle[--pool->idle_count];
            break;
        }
        if (may_add_reader(store, pool->count)) {
            rc = create_reader(store, pool->count == 0, out);
        }
        if (*out != NULL) {
            pool->count++;
        } else if (pool->count == 0) {
            break;
        } else {
            (void)pthread_cond_wait(&pool->changed, &pool->lock);
        }
    }
    (void)pthread_mutex_unlock(&pool->lock);
    return *out != NULL ? GOBLIN_OK : rc;
}

static void return_reader(struct gb_fetch_pool *pool, struct goblin_reader *reader)
{
    (void)pthread_mutex_lock(&pool->lock);
    pool->idle[pool->idle_count++] = reader;
    (void)pthread_cond_signal(&pool->changed);
    (void)pthread_mutex_unlock(&pool->lock);
}

int goblin_fetch(struct goblin *store, struct goblin_slice key, struct goblin_buffer *buffer,
                 struct goblin_info *info, struct goblin_buffer *meta)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    struct goblin_reader *reader = NULL;
    int rc = borrow_reader(store, &reader);
    if (rc < 0) {
        return rc;
    }
    rc = goblin_load(reader, key, buffer, info, meta);
    return_reader(&store->fetch_pool, reader);
    return rc;
}
