/*
 * Queues whose operations run on worker threads, through the blocking calls of their files. The
 * thread that owns the queue then does not block on the device, even without io_uring.
 *
 * Each operation has a slot, which moves through the lists free -> prepared -> submitted -> done ->
 * free. It is on no list while a worker executes it.
 */
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/low_fds.h"
#include "base/thread.h"
#include "engine/io/io_file.h"

struct thread_queue_slot {
    struct gb_operation operation;
    int32_t result;
    struct thread_queue_slot *next;
};

/* A FIFO list of slots. */
struct slot_list {
    struct thread_queue_slot *first;
    /* The link to which the next slot is appended. */
    struct thread_queue_slot **last;
};

struct thread_queue {
    struct gb_queue base; /* base.io points to `io`, which serves only this queue */
    struct gb_io io;
    unsigned in_flight; /* this and the next two are used only by the owning thread */
    struct thread_queue_slot *free;
    struct slot_list prepared;

    pthread_mutex_t lock; /* guards all members below; a leaf lock */
    /* Wakes workers: an operation was submitted, or `stopping` set. */
    pthread_cond_t work_available;
    pthread_cond_t work_done; /* wakes the owner: an operation is done */
    struct slot_list submitted;
    struct slot_list done;
    unsigned waiting; /* length of `submitted` */
    /* Workers that wait for an operation, workers started, and the limit for the latter. */
    unsigned idle;
    unsigned threads;
    unsigned threads_max;
    pthread_t ids[GB_IO_THREADS_MAX];
    int event_fd; /* readable while `done` is not empty; -1 until queue_eventfd creates it */
    bool stopping;

    struct thread_queue_slot slots[];
};

static struct thread_queue *queue_of(struct gb_queue *queue)
{
    return (struct thread_queue *)queue;
}

/* ---- lists of slots ------------------------------------------------------------------------- */

static void list_init(struct slot_list *list)
{
    list->first = NULL;
    list->last = &list->first;
}

static void list_append(struct slot_list *list, struct thread_queue_slot *slot)
{
    slot->next = NULL;
    *list->last = slot;
    list->last = &slot->next;
}

/* Removes and returns the oldest slot. The list must not be empty. */
static struct thread_queue_slot *list_pop(struct slot_list *list)
{
    struct thread_queue_slot *slot = list->first;
    list->first = slot->next;
    if (list->first == NULL) {
        list->last = &list->first;
    }
    return slot;
}

/* ---- worker threads ------------------------------------------------------------------------- */

/* Makes the eventfd readable, if there is one. */
static void signal_eventfd_locked(const struct thread_queue *queue)
{
    GB_ASSERT_LOCKED(&queue->lock);
    static const uint64_t one = 1;
    if (queue->event_fd >= 0) {
        ssize_t n = write(queue->event_fd, &one, sizeof(one));
        GB_ASSERT(n == (ssize_t)sizeof(one)); /* the counter stays small, so it cannot overflow */
    }
}

/* Executes the oldest submitted operation and moves it to `done`. Releases the lock meanwhile. */
static void execute_next_locked(struct thread_queue *queue)
{
    GB_ASSERT_LOCKED(&queue->lock);
    GB_DEV_ASSERT(queue->waiting > 0);
    struct thread_queue_slot *slot = list_pop(&queue->submitted);
    queue->waiting--;
    (void)pthread_mutex_unlock(&queue->lock);
    slot->result = gb_io_execute(&slot->operation);
    (void)pthread_mutex_lock(&queue->lock);
    if (queue->done.first == NULL) {
        signal_eventfd_locked(queue);
    }
    list_append(&queue->done, slot);
    (void)pthread_cond_signal(&queue->work_done);
}

/* Runs a worker thread: executes operations until the queue is stopping and none is left. */
static void *run_worker(void *arg)
{
    struct thread_queue *queue = arg;
    (void)pthread_mutex_lock(&queue->lock);
    for (;;) {
        while (queue->submitted.first == NULL && !queue->stopping) {
            queue->idle++;
            (void)pthread_cond_wait(&queue->work_available, &queue->lock);
            queue->idle--;
        }
        if (queue->submitted.first == NULL) {
            break;
        }
        execute_next_locked(queue);
    }
    (void)pthread_mutex_unlock(&queue->lock);
    return NULL;
}

static void start_thread_locked(struct thread_queue *queue)
{
    GB_ASSERT_LOCKED(&queue->lock);
    GB_DEV_ASSERT(queue->threads < queue->threads_max);
    if (gb_thread_start(&queue->ids[queue->threads], "goblin-reads", run_worker, queue) == 0) {
        queue->threads++;
    }
}

/* ---- the functions of struct gb_io_ops ------------------------------------------------------ */

static void queue_destroy(struct gb_queue *base)
{
    struct thread_queue *queue = queue_of(base);
    (void)pthread_mutex_lock(&queue->lock);
    queue->stopping = true;
    (void)pthread_cond_broadcast(&queue->work_available);
    (void)pthread_mutex_unlock(&queue->lock);
    for (unsigned i = 0; i < queue->threads; i++) {
        (void)pthread_join(queue->ids[i], NULL);
    }
    GB_DEV_ASSERT(queue->submitted.first == NULL && queue->waiting == 0);
    if (queue->event_fd >= 0) {
        (void)close(queue->event_fd);
    }
    (void)pthread_cond_destroy(&queue->work_done);
    (void)pthread_cond_destroy(&queue->work_available);
    (void)pthread_mutex_destroy(&queue->lock);
    free(queue);
}

static int queue_prepare(struct gb_queue *base, const struct gb_operation *operation)
{
    struct thread_queue *queue = queue_of(base);
    GB_ASSERT(operation->tag != NULL && operation->len <= INT32_MAX);
    struct thread_queue_slot *slot = queue->free;
    if (slot == NULL) {
        return -EAGAIN;
    }
    queue->free = slot->next;
    queue->in_flight++;
    slot->operation = *operation;
    list_append(&queue->prepared, slot);
    return 0;
}

static int queue_submit(struct gb_queue *base)
{
    struct thread_queue *queue = queue_of(base);
    if (queue->prepared.first == NULL) {
        return 0;
    }
    (void)pthread_mutex_lock(&queue->lock);
    while (queue->prepared.first != NULL) {
        list_append(&queue->submitted, list_pop(&queue->prepared));
        queue->waiting++;
        if (queue->waiting > queue->idle && queue->threads < queue->threads_max) {
            start_thread_locked(queue); /* if this fails, the existing workers do it later */
        }
        (void)pthread_cond_signal(&queue->work_available);
    }
    while (queue->threads == 0 && queue->submitted.first != NULL) {
        execute_next_locked(queue); /* no worker could be started */
    }
    (void)pthread_mutex_unlock(&queue->lock);
    return 0;
}

/* Waits until an operation is done or the timeout has passed. A negative timeout never passes. */
static void wait_for_done_locked(struct thread_queue *queue, int timeout_ms)
{
    GB_ASSERT_LOCKED(&queue->lock);
    struct timespec until;
    gb_io_deadline(&until, timeout_ms);
    int rc = 0;
    while (queue->done.first == NULL && rc == 0) {
        if (timeout_ms < 0) {
            rc = pthread_cond_wait(&queue->work_done, &queue->lock);
        } else {
            rc = pthread_cond_timedwait(&queue->work_done, &queue->lock, &until);
        }
    }
}

/* Resets the eventfd, if there is one, so that it is no longer readable. */
static void reset_eventfd_locked(const struct thread_queue *queue)
{
    GB_ASSERT_LOCKED(&queue->lock);
    GB_DEV_ASSERT(queue->done.first == NULL);
    uint64_t count = 0;
    if (queue->event_fd >= 0) {
        /* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): it is non-blocking */
        ssize_t n = read(queue->event_fd, &count, sizeof(count));
        GB_ASSERT(n == (ssize_t)sizeof(count) || errno == EAGAIN);
    }
}

static int queue_reap(struct gb_queue *base, struct gb_event *events, unsigned max, int timeout_ms)
{
    struct thread_queue *queue = queue_of(base);
    (void)queue_submit(base);
    if (queue->in_flight == 0) {
        return 0;
    }
    unsigned count = 0;
    (void)pthread_mutex_lock(&queue->lock);
    if (timeout_ms != 0) {
        wait_for_done_locked(queue, timeout_ms);
    }
    bool had_events = queue->done.first != NULL;
    while (count < max && queue->done.first != NULL) {
        struct thread_queue_slot *slot = list_pop(&queue->done);
        events[count++] = (struct gb_event){slot->operation.tag, slot->result};
        slot->next = queue->free;
        queue->free = slot;
    }
    if (had_events && queue->done.first == NULL) {
        reset_eventfd_locked(queue);
    }
    (void)pthread_mutex_unlock(&queue->lock);
    GB_DEV_ASSERT(count <= queue->in_flight);
    queue->in_flight -= count;
    return (int)count;
}

static int queue_eventfd(struct gb_queue *base)
{
    struct thread_queue *queue = queue_of(base);
    (void)pthread_mutex_lock(&queue->lock);
    int fd = queue->event_fd;
    if (fd < 0) {
        fd = gb_low_fds_eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
        queue->event_fd = fd;
        fd = fd < 0 ? -errno : fd;
        if (queue->done.first != NULL) {
            signal_eventfd_locked(queue);
        }
    }
    (void)pthread_mutex_unlock(&queue->lock);
    return fd;
}

static unsigned queue_in_flight(const struct gb_queue *base)
{
    return ((const struct thread_queue *)base)->in_flight;
}

/* Has only the queue functions: this backend has no files, and is created as a part of its
 * queue. */
static const struct gb_io_ops thread_ops = {
    .name = "threads",
    .queue_destroy = queue_destroy,
    .queue_prepare = queue_prepare,
    .queue_submit = queue_submit,
    .queue_reap = queue_reap,
    .queue_eventfd = queue_eventfd,
    .queue_in_flight = queue_in_flight,
};

static void init_locks(struct thread_queue *queue)
{
    pthread_condattr_t monotonic;
    (void)pthread_condattr_init(&monotonic);
    (void)pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    (void)pthread_mutex_init(&queue->lock, NULL);
    (void)pthread_cond_init(&queue->work_available, NULL);
    (void)pthread_cond_init(&queue->work_done, &monotonic);
    (void)pthread_condattr_destroy(&monotonic);
}

int gb_io_threads_queue_create(unsigned depth, unsigned threads, struct gb_queue **out)
{
    if (depth == 0 || depth > GB_QUEUE_DEPTH_MAX || threads == 0 || threads > GB_IO_THREADS_MAX) {
        return -EINVAL;
    }
    struct thread_queue *queue = calloc(1, sizeof(*queue) + depth * sizeof(queue->slots[0]));
    if (queue == NULL) {
        return -ENOMEM;
    }
    queue->io.ops = &thread_ops;
    queue->base.io = &queue->io;
    queue->threads_max = threads;
    queue->event_fd = -1;
    list_init(&queue->prepared);
    list_init(&queue->submitted);
    list_init(&queue->done);
    for (unsigned i = 0; i < depth; i++) {
        queue->slots[i].next = queue->free;
        queue->free = &queue->slots[i];
    }
    init_locks(queue);
    *out = &queue->base;
    return 0;
}
