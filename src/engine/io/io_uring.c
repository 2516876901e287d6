/*
 * The io_uring backend: one small ring for each queue.
 *
 * Problem: io.h promises complete transfers and up to `depth` operations in flight. The kernel may
 * transfer fewer bytes or cancel an operation, and the submission ring may be smaller than `depth`.
 *
 * Method: each operation occupies a slot of its queue. Prepared operations wait in a list in
 * memory. A submit moves them into the submission ring and enters the kernel once. After a short
 * transfer or a transient error, the slot returns to the list, to continue where it stopped.
 *
 * Invariants: the completion ring has an entry for every slot, so it never overflows. An operation
 * keeps its file's descriptor acquired from prepare until its event is reaped.
 *
 * The rings do not use SINGLE_ISSUER or DEFER_TASKRUN, because a queue may be passed to another
 * thread. Only a queue with an eventfd uses COOP_TASKRUN, so that a completion does not interrupt
 * the thread that submitted it. An event loop enters the kernel soon enough. A lane's next writer
 * would have to wait for a scheduler tick of the previous one.
 */
#include <errno.h>
#include <liburing.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/low_fds.h"
#include "engine/io/forks.h"
#include "engine/io/io.h"
#include "engine/io/io_file.h"
#include "engine/util/error_kinds.h"

/* Maximum entries in a submission ring. They take 8 KiB, and one system call submits them all. */
#define SUBMISSIONS_MAX 128u

/* After this many transient errors, an operation is executed by a blocking call instead. */
#define TRANSIENT_ERRORS_MAX 8u

/* After the kernel has accepted no submission this many times in a row, with a sched_yield between
 * the attempts, queue_submit returns -EAGAIN. */
#define SUBMIT_TRIES_MAX 64u

#define FLAGS_WANTED   (IORING_SETUP_CQSIZE | IORING_SETUP_SUBMIT_ALL)
#define FLAGS_NEEDED   IORING_SETUP_CQSIZE
#define FLAGS_FOR_LOOP (FLAGS_WANTED | IORING_SETUP_COOP_TASKRUN)

#define PROBE_BYTES 8192u

struct uring_io {
    struct gb_real_io real;
    _Atomic unsigned queues; /* number of existing queues with a ring */
    struct gb_io *fallback;  /* supplies queues when the kernel refuses a ring; NULL: not allowed */
    _Atomic bool fallback_logged; /* the first use of `fallback` has been logged */
    goblin_log_fn log;
    void *log_arg;
};

struct uring_slot {
    struct gb_operation operation;
    int fd; /* acquired while the operation is in flight; negative: the errno from acquiring it */
    uint32_t done; /* bytes transferred so far */
    uint32_t transient_errors;
    struct uring_slot *next; /* in the free list or the waiting list */
};

/* Used only by the thread that currently owns the queue. */
struct uring_queue {
    struct gb_queue base;
    struct io_uring ring;
    struct gb_close_on_fork close_on_fork; /* because the ring holds the store's file locks */
    int event_fd;                          /* -1 until queue_eventfd creates it */
    unsigned depth;
    unsigned in_flight;
    struct uring_slot *free;
    struct uring_slot *waiting; /* operations not yet in the submission ring, oldest first */
    struct uring_slot **waiting_end;
    struct uring_slot slots[];
};

static struct uring_queue *uring_of(struct gb_queue *queue)
{
    return (struct uring_queue *)queue;
}

/* ---- creation ------------------------------------------------------------------------------ */

/* Creates a ring for `depth` operations. Old kernels do not know all of FLAGS_WANTED, and count
 * rings against RLIMIT_MEMLOCK; retries with fewer flags or a smaller submission ring then. */
static int ring_init(struct io_uring *ring, unsigned depth, unsigned flags)
{
    unsigned entries = (unsigned)gb_min(depth, SUBMISSIONS_MAX);
    for (;;) {
        struct io_uring_params params = {.flags = flags, .cq_entries = depth};
        bool acquired = gb_low_fds_acquire();
        int rc = io_uring_queue_init_params(entries, ring, &params);
        gb_low_fds_release(acquired);
        if (rc == -EINVAL && flags == FLAGS_WANTED) {
            flags = FLAGS_NEEDED;
        } else if (rc == -ENOMEM && entries > 1) {
            entries /= 2;
        } else {
            return rc < 0 ? rc : 0;
        }
    }
}

static struct uring_io *io_of(struct gb_io *io)
{
    return (struct uring_io *)io;
}

/* Creates a queue of the sync backend after the kernel has refused a ring with `ring_error`.
 * Returns that error if the fallback is not enabled. Limits count each ring, so the kernel may
 * grant the first ring and refuse a later one. */
static int create_fallback_queue(struct uring_io *io, unsigned depth, int ring_error,
                                 struct gb_queue **out)
{
    if (io->fallback == NULL) {
        return ring_error;
    }
    if (io->log != NULL && !atomic_exchange(&io->fallback_logged, true)) {
        char line[160];
        snprintf(line, sizeof(line),
                 "cannot create more io_uring rings (%s%s): new queues use plain reads and writes",
                 strerror(-ring_error),
                 ring_error == -ENOMEM ? ", RLIMIT_MEMLOCK is too low for them" : "");
        io->log(io->log_arg, GOBLIN_LOG_WARN, line);
    }
    return io->fallback->ops->queue_create(io->fallback, depth, out);
}

/* Registers the descriptors of the store's file locks with the ring. When the process is killed,
 * the kernel finishes the ring's operations after the process has exited, without any notification.
 * The registration keeps the locks held until then, so that no other process opens the store while
 * those writes still reach the disk. */
static int hold_locks(struct uring_io *io, struct io_uring *ring)
{
    struct gb_file_locks *locks = &io->real.locks;
    (void)pthread_mutex_lock(&locks->lock);
    int rc = locks->count > 0 ? io_uring_register_files(ring, locks->fds, locks->count) : 0;
    (void)pthread_mutex_unlock(&locks->lock);
    return rc;
}

static int open_ring(struct uring_io *io, struct io_uring *ring,
                     struct gb_close_on_fork *close_on_fork, unsigned depth, unsigned flags)
{
    int rc = ring_init(ring, depth, flags);
    if (rc != 0) {
        return rc;
    }
    gb_forks_register(close_on_fork, ring->ring_fd);
    (void)io_uring_ring_dontfork(ring); /* a child's mapping would also keep it alive */
    rc = hold_locks(io, ring);
    if (rc != 0) {
        gb_forks_unregister(close_on_fork);
        io_uring_queue_exit(ring);
        return rc;
    }
    /* Acquire: pairs with the release in close_ring. The kernel may give this ring the addresses of
     * one that another thread has just unmapped. */
    (void)atomic_fetch_add_explicit(&io->queues, 1, memory_order_acquire);
    return 0;
}

static void close_ring(struct uring_queue *queue)
{
    /* Without this, the kernel would release the file locks only some time after the ring is
     * closed. */
    (void)io_uring_unregister_files(&queue->ring);
    (void)atomic_fetch_sub_explicit(&io_of(queue->base.io)->queues, 1, memory_order_release);
    gb_forks_unregister(&queue->close_on_fork);
    io_uring_queue_exit(&queue->ring);
}

/* Gives an idle queue a ring for an event loop, if the kernel has one (Linux 5.19). */
static void replace_ring(struct uring_queue *queue)
{
    struct io_uring ring;
    struct gb_close_on_fork close_on_fork;
    if (queue->in_flight == 0 && open_ring(io_of(queue->base.io), &ring, &close_on_fork,
                                           queue->depth, FLAGS_FOR_LOOP) == 0) {
        close_ring(queue);
        queue->ring = ring;
        gb_forks_register(&queue->close_on_fork, ring.ring_fd);
        gb_forks_unregister(&close_on_fork);
    }
}

static int queue_create(struct gb_io *io, unsigned depth, struct gb_queue **out)
{
    if (depth == 0 || depth > GB_QUEUE_DEPTH_MAX) {
        return -EINVAL;
    }
    struct uring_queue *queue = calloc(1, sizeof(*queue) + depth * sizeof(queue->slots[0]));
    if (queue == NULL) {
        return -ENOMEM;
    }
    int rc = open_ring(io_of(io), &queue->ring, &queue->close_on_fork, depth, FLAGS_WANTED);
    if (rc != 0) {
        free(queue);
        return create_fallback_queue(io_of(io), depth, rc, out);
    }
    queue->base.io = io;
    queue->event_fd = -1;
    queue->depth = depth;
    queue->waiting_end = &queue->waiting;
    for (unsigned i = depth; i > 0; i--) {
        queue->slots[i - 1].next = queue->free;
        queue->free = &queue->slots[i - 1];
    }
    *out = &queue->base;
    return 0;
}

/* ---- submission ---------------------------------------------------------------------------- */

static void append_waiting(struct uring_queue *queue, struct uring_slot *slot)
{
    GB_DEV_ASSERT((queue->waiting == NULL) == (queue->waiting_end == &queue->waiting));
    slot->next = NULL;
    *queue->waiting_end = slot;
    queue->waiting_end = &slot->next;
}

static int queue_prepare(struct gb_queue *base, const struct gb_operation *operation)
{
    struct uring_queue *queue = uring_of(base);
    GB_ASSERT(operation->tag != NULL && operation->len <= INT32_MAX);
    struct uring_slot *slot = queue->free;
    if (slot == NULL) {
        return -EAGAIN;
    }
    queue->free = slot->next;
    slot->operation = *operation;
    slot->fd = gb_io_file_acquire(operation->file);
    slot->done = 0;
    slot->transient_errors = 0;
    append_waiting(queue, slot);
    queue->in_flight++;
    return 0;
}

/* The part of a read or write that has not been transferred yet. */
struct remainder {
    unsigned char *buffer;
    uint32_t len;
    uint64_t offset;
};

static struct remainder remainder_of(const struct uring_slot *slot)
{
    const struct gb_operation *operation = &slot->operation;
    struct remainder remaining = {operation->buffer, operation->len, operation->offset};
    if (slot->done > 0) {
        remaining.buffer += slot->done;
        remaining.len -= slot->done;
        remaining.offset += slot->done;
    }
    return remaining;
}

static void fill_sqe(struct io_uring_sqe *sqe, struct uring_slot *slot)
{
    int fd = slot->fd;
    struct remainder remaining = remainder_of(slot);
    if (fd < 0) {
        io_uring_prep_nop(sqe); /* its completion will report the error in slot->fd */
        io_uring_sqe_set_data(sqe, slot);
        return;
    }
    switch (slot->operation.op) {
    case GB_OP_READ:
        io_uring_prep_read(sqe, fd, remaining.buffer, remaining.len, remaining.offset);
        break;
    case GB_OP_WRITE:
        io_uring_prep_write(sqe, fd, remaining.buffer, remaining.len, remaining.offset);
        break;
    case GB_OP_SYNC:
        io_uring_prep_fsync(sqe, fd, IORING_FSYNC_DATASYNC);
        break;
    }
    io_uring_sqe_set_data(sqe, slot);
}

/* Moves waiting operations into the submission ring until the ring is full. */
static void fill_ring(struct uring_queue *queue)
{
    while (queue->waiting != NULL) {
        struct io_uring_sqe *sqe = io_uring_get_sqe(&queue->ring);
        if (sqe == NULL) {
            return;
        }
        struct uring_slot *slot = queue->waiting;
        queue->waiting = slot->next;
        if (queue->waiting == NULL) {
            queue->waiting_end = &queue->waiting;
        }
        fill_sqe(sqe, slot);
    }
}

/* Submits all waiting operations, with one system call unless they exceed the ring. After an error,
 * the unsubmitted operations stay in the submission ring and the waiting list. */
static int queue_submit(struct gb_queue *base)
{
    struct uring_queue *queue = uring_of(base);
    unsigned tries = 0;
    for (;;) {
        fill_ring(queue);
        if (io_uring_sq_ready(&queue->ring) == 0) {
            return 0;
        }
        int rc = io_uring_submit(&queue->ring);
        if (rc > 0) {
            tries = 0;
            continue;
        }
        if (rc < 0 && rc != -EINTR && rc != -EAGAIN && rc != -EBUSY) {
            return rc;
        }
        if (++tries == SUBMIT_TRIES_MAX) {
            return -EAGAIN;
        }
        sched_yield();
    }
}

/* ---- completion ---------------------------------------------------------------------------- */

/* Returns whether a completion's result only means that the operation must be retried. When the
 * submitting thread exits, the kernel cancels the work left for that thread (-ECANCELED), or
 * attempts it without the thread's memory (-EFAULT). */
static bool is_transient_error(int32_t res)
{
    return res == -EAGAIN || res == -EINTR || res == -ECANCELED || res == -EFAULT;
}

/* Executes the remainder of an operation with a blocking call. Returns the result for its event. */
static int32_t execute_blocking(const struct uring_slot *slot)
{
    const struct gb_operation *operation = &slot->operation;
    if (operation->op == GB_OP_SYNC) {
        return gb_io_file_sync(operation->file);
    }
    struct remainder remaining = remainder_of(slot);
    int64_t n;
    if (operation->op == GB_OP_READ) {
        n = gb_io_file_read(operation->file, remaining.buffer, remaining.len, remaining.offset);
    } else {
        n = gb_io_file_write(operation->file, remaining.buffer, remaining.len, remaining.offset);
    }
    return n < 0 ? (int32_t)n : (int32_t)(slot->done + n);
}

/* Applies the result of one completion, `res`, to its operation. Returns true if the operation
 * has finished, and sets *result for its event. Returns false if the remainder must be submitted
 * again. */
static bool apply_completion(struct uring_slot *slot, int32_t res, int32_t *result)
{
    const struct gb_operation *operation = &slot->operation;
    if (slot->fd < 0) {
        *result = slot->fd;
        return true;
    }
    if (is_transient_error(res)) {
        if (++slot->transient_errors < TRANSIENT_ERRORS_MAX) {
            return false;
        }
        *result = execute_blocking(slot);
        return true;
    }
    if (res < 0 || operation->op == GB_OP_SYNC) {
        *result = res;
        return true;
    }
    slot->done += (uint32_t)res;
    if (slot->done < operation->len) {
        /* A short transfer. Continue it if it made progress and stopped at an aligned offset.
         * Otherwise a write has failed, and a read has reached the end of the file. */
        bool misaligned = gb_io_file_is_misaligned(operation->file, operation->offset + slot->done);
        if (res > 0 && !misaligned) {
            return false;
        }
        if (operation->op == GB_OP_WRITE) {
            *result = -EIO;
            return true;
        }
    }
    *result = (int32_t)slot->done;
    return true;
}

static void release_file(const struct uring_slot *slot)
{
    if (slot->fd >= 0) {
        gb_io_file_release(slot->operation.file);
    }
}

/* Turns entries of the completion ring into up to `max` events, without entering the ring.
 * Unfinished operations return to the waiting list. Returns the number of events. */
static unsigned collect_events(struct uring_queue *queue, struct gb_event *events, unsigned max)
{
    unsigned count = 0;
    struct io_uring_cqe *cqe;
    while (count < max && io_uring_cq_ready(&queue->ring) > 0 &&
           io_uring_peek_cqe(&queue->ring, &cqe) == 0) {
        struct uring_slot *slot = io_uring_cqe_get_data(cqe);
        int32_t res = cqe->res;
        io_uring_cqe_seen(&queue->ring, cqe);
        if (!apply_completion(slot, res, &events[count].result)) {
            append_waiting(queue, slot);
            continue;
        }
        events[count].tag = slot->operation.tag;
        count++;
        release_file(slot);
        slot->next = queue->free;
        queue->free = slot;
        GB_DEV_ASSERT(queue->in_flight > 0);
        queue->in_flight--;
    }
    return count;
}

/* Submits and waits for a completion, in one system call if the ring holds all waiting operations.
 * A NULL `deadline` means no limit. Returns 0 (also when interrupted), -ETIME at the deadline, or
 * another negative errno. */
static int enter_and_wait(struct uring_queue *queue, const struct timespec *deadline)
{
    fill_ring(queue);
    if (queue->waiting != NULL) {
        int rc = queue_submit(&queue->base);
        if (rc != 0) {
            return rc;
        }
    }
    int rc;
    if (deadline == NULL) {
        rc = io_uring_submit_and_wait(&queue->ring, 1);
    } else {
        struct timespec now;
        clock_gettime(CLOCK_MONOTONIC, &now);
        int64_t left_ns = (int64_t)(deadline->tv_sec - now.tv_sec) * 1000000000 +
                          (deadline->tv_nsec - now.tv_nsec);
        if (left_ns <= 0) {
            return -ETIME;
        }
        struct __kernel_timespec left = {.tv_sec = left_ns / 1000000000,
                                         .tv_nsec = left_ns % 1000000000};
        struct io_uring_cqe *cqe;
        rc = io_uring_submit_and_wait_timeout(&queue->ring, &cqe, 1, &left, NULL);
    }
    if (rc == -EAGAIN || rc == -EBUSY) {
        return queue_submit(&queue->base);
    }
    return rc == -EINTR || rc > 0 ? 0 : rc;
}

/* Resets the eventfd, then collects again: the reset also erases the notification of a completion
 * that arrived since the last collection. */
static unsigned reset_eventfd_and_collect(struct uring_queue *queue, struct gb_event *events,
                                          unsigned max)
{
    GB_DEV_ASSERT(queue->event_fd >= 0);
    eventfd_t ignored;
    (void)eventfd_read(queue->event_fd, &ignored);
    return collect_events(queue, events, max);
}

static int queue_reap(struct gb_queue *base, struct gb_event *events, unsigned max, int timeout_ms)
{
    struct uring_queue *queue = uring_of(base);
    struct timespec deadline;
    if (timeout_ms > 0) {
        gb_io_deadline(&deadline, timeout_ms);
    }
    unsigned count = collect_events(queue, events, max);
    while (count == 0 && timeout_ms != 0 && queue->in_flight > 0 && max > 0) {
        int waited = enter_and_wait(queue, timeout_ms > 0 ? &deadline : NULL);
        count = collect_events(queue, events, max);
        if (waited == -ETIME) {
            break;
        }
        if (waited != 0 && count == 0) {
            return waited;
        }
    }
    /* Fewer than `max` events mean that the completion ring was emptied. */
    if (count < max && queue->event_fd >= 0) {
        count += reset_eventfd_and_collect(queue, events + count, max - count);
    }
    /* Submit the operations that are still prepared or have to be continued. */
    int rc = 0;
    while (rc == 0 && (queue->waiting != NULL || io_uring_sq_ready(&queue->ring) > 0)) {
        rc = queue_submit(base);
        count += collect_events(queue, events + count, max - count);
    }
    return count == 0 ? rc : (int)count;
}

static int queue_eventfd(struct gb_queue *base)
{
    struct uring_queue *queue = uring_of(base);
    if (queue->event_fd >= 0) {
        return queue->event_fd;
    }
    replace_ring(queue);
    /* The eventfd starts out readable, because the kernel signals it only for later completions,
     * and some may have arrived already. */
    int fd = gb_low_fds_eventfd(1, EFD_CLOEXEC | EFD_NONBLOCK);
    if (fd < 0) {
        return -errno;
    }
    int rc = io_uring_register_eventfd(&queue->ring, fd);
    if (rc != 0) {
        close(fd);
        return rc;
    }
    queue->event_fd = fd;
    return fd;
}

static unsigned queue_in_flight(const struct gb_queue *queue)
{
    return ((const struct uring_queue *)queue)->in_flight;
}

static void queue_destroy(struct gb_queue *base)
{
    struct uring_queue *queue = uring_of(base);
    /* Drop the operations that have not been submitted, then wait for the others. */
    for (; queue->waiting != NULL; queue->waiting = queue->waiting->next) {
        release_file(queue->waiting);
        queue->in_flight--;
    }
    queue->waiting_end = &queue->waiting;
    struct gb_event event; /* discarded */
    while (queue->in_flight > 0 && queue_reap(base, &event, 1, -1) >= 0) {
    }
    close_ring(queue);
    if (queue->event_fd >= 0) {
        close(queue->event_fd);
    }
    free(queue);
}

static void destroy(struct gb_io *io)
{
    GB_ASSERT(atomic_load_explicit(&io_of(io)->queues, memory_order_relaxed) == 0);
    if (io_of(io)->fallback != NULL) {
        io_of(io)->fallback->ops->destroy(io_of(io)->fallback);
    }
    gb_io_file_fini(&io_of(io)->real);
    free(io);
}

static const struct gb_io_ops uring_ops = {
    .name = "uring",
    .destroy = destroy,
    GB_IO_FILE_OPS,
    .queue_create = queue_create,
    .queue_destroy = queue_destroy,
    .queue_prepare = queue_prepare,
    .queue_submit = queue_submit,
    .queue_reap = queue_reap,
    .queue_eventfd = queue_eventfd,
    .queue_in_flight = queue_in_flight,
};

/* ---- the self-test ------------------------------------------------------------------------- */

/* Writes the failed step of the self-test and its error to `why`, with a likely cause if one is
 * known. */
static void explain_failure(char *why, size_t why_len, const char *step, int rc)
{
    const char *hint = "";
    bool from_ring = strstr(step, "io_uring") != NULL; /* otherwise the file system failed */
    if (from_ring && (rc == -EPERM || rc == -EACCES)) {
        hint = " (seccomp or kernel.io_uring_disabled)";
    } else if (from_ring && rc == -ENOSYS) {
        hint = " (not in this kernel, or hidden by seccomp)";
    } else if (from_ring && rc == -ENOMEM) {
        hint = " (RLIMIT_MEMLOCK or memory too small for a ring)";
    }
    snprintf(why, why_len, "%s: %s%s", step, strerror(-rc), hint);
}

/* Executes one operation through the ring and waits for it. A short transfer counts as -EIO. */
static int run_one(struct gb_queue *queue, const struct gb_operation *operation)
{
    int rc = queue_prepare(queue, operation);
    if (rc != 0) {
        return rc;
    }
    struct gb_event event = {};
    rc = queue_reap(queue, &event, 1, -1);
    if (rc < 0) {
        return rc;
    }
    GB_ASSERT(rc == 1 && event.tag == operation->tag);
    if (event.result < 0) {
        return event.result;
    }
    return (uint32_t)event.result == operation->len ? 0 : -EIO;
}

/* Writes, syncs and reads back a pattern. `buffer` holds PROBE_BYTES. On an error, *step names the
 * step that failed. */
static int probe_file(struct gb_queue *queue, struct gb_file *file, unsigned char *buffer,
                      const char **step)
{
    for (unsigned i = 0; i < PROBE_BYTES; i++) {
        buffer[i] = (unsigned char)(i * 31 + i / 251 + 7);
    }
    struct gb_operation operation = {GB_OP_WRITE, file, buffer, PROBE_BYTES, PROBE_BYTES, buffer};
    *step = "write through io_uring";
    int rc = run_one(queue, &operation);
    if (rc != 0) {
        return rc;
    }
    *step = "sync through io_uring";
    rc = run_one(queue, &(struct gb_operation){.op = GB_OP_SYNC, .file = file, .tag = buffer});
    if (rc != 0) {
        return rc;
    }
    memset(buffer, 0, PROBE_BYTES);
    operation.op = GB_OP_READ;
    *step = "read through io_uring";
    rc = run_one(queue, &operation);
    if (rc != 0) {
        return rc;
    }
    for (unsigned i = 0; i < PROBE_BYTES; i++) {
        if (buffer[i] != (unsigned char)(i * 31 + i / 251 + 7)) {
            *step = "read through io_uring gave wrong bytes";
            return -EIO;
        }
    }
    return 0;
}

/* Tests a temporary file in `dir` through the page cache, then with direct I/O if the file system
 * supports that. If `dir` is NULL, tests one file in memory. */
static int probe_dir_files(struct gb_io *io, struct gb_queue *queue, const char *dir,
                           const char **step)
{
    unsigned char *buffer = aligned_alloc(4096, PROBE_BYTES);
    if (buffer == NULL) {
        *step = "probe buffer";
        return -ENOMEM;
    }
    static const unsigned open_flags[] = {0, GB_OPEN_DIRECT};
    int rc = 0;
    for (unsigned i = 0; i < (dir != NULL ? 2u : 1u) && rc == 0; i++) {
        struct gb_file *file;
        *step = "probe file";
        rc = gb_io_file_open_temporary(io, dir, open_flags[i], &file);
        if (rc == -EINVAL && open_flags[i] == GB_OPEN_DIRECT) {
            rc = 0;
            break;
        }
        if (rc == 0) {
            rc = probe_file(queue, file, buffer, step);
            gb_io_file_close(file);
        }
    }
    free(buffer);
    return rc;
}

/* Runs the self-test in `dir`. After a resource error, repeats it in memory: a full or unwritable
 * directory does not mean that io_uring is unusable. */
static int run_self_test(struct gb_io *io, struct gb_queue *queue, const char *dir,
                         const char **step)
{
    int rc = probe_dir_files(io, queue, dir, step);
    bool retry_in_memory = dir != NULL && gb_error_is_resource(rc) && queue_in_flight(queue) == 0;
    if (retry_in_memory) {
        return probe_dir_files(io, queue, NULL, step);
    }
    return rc;
}

int gb_io_uring_create(struct gb_io **out, const char *probe_dir, char *why, size_t why_len)
{
    struct uring_io *uring = calloc(1, sizeof(*uring));
    if (uring == NULL) {
        explain_failure(why, why_len, "io_uring", -ENOMEM);
        return -ENOMEM;
    }
    struct gb_io *io = &uring->real.base;
    io->ops = &uring_ops;
    gb_io_file_init(&uring->real);
    struct gb_queue *queue;
    const char *step = "io_uring_setup";
    int rc = queue_create(io, 1, &queue);
    if (rc != 0) {
        goto free_io;
    }
    if ((uring_of(queue)->ring.features & IORING_FEAT_EXT_ARG) == 0) {
        step = "io_uring older than Linux 5.11";
        rc = -ENOSYS;
    } else {
        static const int none = -1;
        step = "io_uring_register"; /* hold_locks depends on it */
        rc = io_uring_register_files(&uring_of(queue)->ring, &none, 1);
        if (rc == 0) {
            rc = run_self_test(io, queue, probe_dir, &step);
        }
    }
    queue_destroy(queue);
    if (rc != 0) {
        goto free_io;
    }
    *out = io;
    return 0;

free_io:
    explain_failure(why, why_len, step, rc);
    gb_io_file_fini(&uring->real);
    free(uring);
    return rc;
}

int gb_io_uring_enable_fallback(struct gb_io *io, goblin_log_fn log, void *log_arg)
{
    struct uring_io *uring = io_of(io);
    uring->log = log;
    uring->log_arg = log_arg;
    int rc = gb_io_sync_create(&uring->fallback);
    if (rc == 0) {
        /* The fallback backend only supplies queues; the files belong to the uring backend. */
        gb_descriptors_give_up_share(&((struct gb_real_io *)uring->fallback)->descriptors);
    }
    return rc;
}
