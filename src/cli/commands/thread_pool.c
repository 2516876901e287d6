/* A thread pool with a bounded job queue; see thread_pool.h. */
#include "cli/commands/thread_pool.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

int gb_thread_pool_start(struct gb_thread_pool *pool, unsigned workers, void *(*work)(void *),
                         void *arg)
{
    GB_ASSERT(workers >= 1 && workers <= GB_THREAD_POOL_MAX);
    *pool = (struct gb_thread_pool){};
    (void)pthread_mutex_init(&pool->lock, NULL);
    (void)pthread_cond_init(&pool->job_added, NULL);
    (void)pthread_cond_init(&pool->job_removed, NULL);
    int err = 0;
    while (pool->thread_count < workers && err == 0) {
        err = pthread_create(&pool->threads[pool->thread_count], NULL, work, arg);
        if (err == 0) {
            pool->thread_count++;
        }
    }
    if (pool->thread_count > 0) {
        return 0;
    }
    gb_thread_pool_finish(pool);
    return -err;
}

int gb_thread_pool_submit(struct gb_thread_pool *pool, const void *bytes, size_t len)
{
    void *copy = malloc(len + 1); /* never allocate zero bytes */
    if (copy == NULL) {
        return -ENOMEM;
    }
    memcpy(copy, bytes, len);
    (void)pthread_mutex_lock(&pool->lock);
    GB_ASSERT(!pool->closed);
    while (pool->count == GB_THREAD_POOL_QUEUE) {
        (void)pthread_cond_wait(&pool->job_removed, &pool->lock);
    }
    pool->jobs[(pool->first + pool->count++) % GB_THREAD_POOL_QUEUE] =
        (struct gb_thread_pool_job){copy, len};
    (void)pthread_cond_signal(&pool->job_added);
    (void)pthread_mutex_unlock(&pool->lock);
    return 0;
}

bool gb_thread_pool_take(struct gb_thread_pool *pool, struct gb_thread_pool_job *job)
{
    (void)pthread_mutex_lock(&pool->lock);
    while (pool->count == 0 && !pool->closed) {
        (void)pthread_cond_wait(&pool->job_added, &pool->lock);
    }
    bool taken = pool->count > 0;
    if (taken) {
        *job = pool->jobs[pool->first];
        pool->first = (pool->first + 1) % GB_THREAD_POOL_QUEUE;
        pool->count--;
        (void)pthread_cond_signal(&pool->job_removed);
    }
    (void)pthread_mutex_unlock(&pool->lock);
    return taken;
}

void gb_thread_pool_finish(struct gb_thread_pool *pool)
{
    (void)pthread_mutex_lock(&pool->lock);
    pool->closed = true;
    (void)pthread_cond_broadcast(&pool->job_added);
    (void)pthread_mutex_unlock(&pool->lock);
    for (unsigned i = 0; i < pool->thread_count; i++) {
        (void)pthread_join(pool->threads[i], NULL);
    }
    (void)pthread_cond_destroy(&pool->job_added);
    (void)pthread_cond_destroy(&pool->job_removed);
    (void)pthread_mutex_destroy(&pool->lock);
}
