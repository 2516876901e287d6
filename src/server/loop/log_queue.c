/* The queue of log lines, and the thread that writes them. */
#include "server/loop/log_queue.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/thread.h"
#include "server/util/limits.h"

#define QUEUE_BYTES (4 * GB_MIB)
#define OWN_BYTES   (256 * GB_KIB) /* a queue of this length takes nothing from the pool */

struct gb_log_chunk {
    struct gb_log_chunk *next;
    void *file;
    uint64_t reported;
    size_t len;
    size_t charge; /* bytes taken from the pool */
    char bytes[];
};

void gb_log_queue_init(struct gb_log_queue *queue, gb_log_write_fn write, struct gb_limits *limits)
{
    *queue = (struct gb_log_queue){.write = write, .limits = limits, .last = &queue->first};
    (void)pthread_mutex_init(&queue->lock, NULL);
    (void)pthread_cond_init(&queue->filled, NULL);
}

/* Runs the writer thread, until the queue is ending and empty. Writes without holding the lock. */
static void *write_chunks(void *arg)
{
    struct gb_log_queue *queue = arg;
    (void)pthread_mutex_lock(&queue->lock);
    while (queue->first != NULL || queue->state != GB_LOG_QUEUE_ENDING) {
        struct gb_log_chunk *chunk = queue->first;
        if (chunk == NULL) {
            (void)pthread_cond_wait(&queue->filled, &queue->lock);
            continue;
        }
        queue->first = chunk->next;
        queue->last = queue->first == NULL ? &queue->first : queue->last;
        GB_DEV_ASSERT(queue->bytes >= chunk->len);
        queue->bytes -= chunk->len;
        (void)pthread_mutex_unlock(&queue->lock);
        queue->write(chunk->file, chunk->bytes, chunk->len, chunk->reported);
        if (chunk->charge > 0) {
            gb_limits_give(queue->limits, chunk->charge);
        }
        free(chunk);
        (void)pthread_mutex_lock(&queue->lock);
    }
    (void)pthread_mutex_unlock(&queue->lock);
    return NULL;
}

void gb_log_queue_fini(struct gb_log_queue *queue)
{
    (void)pthread_mutex_lock(&queue->lock);
    bool running = queue->state == GB_LOG_QUEUE_RUNNING;
    queue->state = GB_LOG_QUEUE_ENDING;
    (void)pthread_cond_signal(&queue->filled);
    (void)pthread_mutex_unlock(&queue->lock);
    if (running) {
        (void)pthread_join(queue->thread, NULL);
    }
    GB_DEV_ASSERT(queue->first == NULL && queue->bytes == 0);
    (void)pthread_cond_destroy(&queue->filled);
    (void)pthread_mutex_destroy(&queue->lock);
}

bool gb_log_queue_add(struct gb_log_queue *queue, void *file, const char *bytes, size_t len,
                      uint64_t reported)
{
    struct gb_log_chunk *chunk = malloc(sizeof(*chunk) + len);
    if (chunk == NULL) {
        return false;
    }
    *chunk = (struct gb_log_chunk){.file = file, .reported = reported, .len = len};
    memcpy(chunk->bytes, bytes, len);
    (void)pthread_mutex_lock(&queue->lock);
    if (queue->state == GB_LOG_QUEUE_UNUSED &&
        gb_thread_start(&queue->thread, "goblin-log", write_chunks, queue) == 0) {
        queue->state = GB_LOG_QUEUE_RUNNING;
    }
    bool added = queue->state == GB_LOG_QUEUE_RUNNING && queue->bytes + len <= QUEUE_BYTES;
    if (added && queue->limits != NULL && queue->bytes + len > OWN_BYTES) {
        chunk->charge = sizeof(*chunk) + len;
        added = gb_limits_take_spare(queue->limits, chunk->charge, GB_LIMITS_FOR_SPEED);
    }
    if (added) {
        *queue->last = chunk;
        queue->last = &chunk->next;
        queue->bytes += len;
        (void)pthread_cond_signal(&queue->filled);
    } else {
        free(chunk);
    }
    (void)pthread_mutex_unlock(&queue->lock);
    return added;
}
