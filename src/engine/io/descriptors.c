/*
 * The pool of file descriptors (see descriptors.h).
 *
 * Problem: a store may have more files than descriptors, and every read and write needs its file to
 * stay open for the duration, preferably without taking a lock.
 *
 * Method: the open descriptors form a ring, from which the CLOCK algorithm picks one to close: the
 * hand clears `recent` as it passes, and closes the first descriptor that is neither recent nor
 * acquired. Acquiring an open file is one compare-and-swap on `users`. Only opening and closing
 * take the pool's lock.
 *
 * Invariants: a descriptor with a path is in the ring exactly when `users` is not
 * GB_DESCRIPTOR_CLOSED. `users` changes to or from that value only under the pool's lock, and the
 * hand closes a descriptor only if `users` is 0. A pool exceeds its share rather than wait for an
 * acquired descriptor.
 */
#include "engine/io/descriptors.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/low_fds.h"

#define FILE_MODE   0640
/* BUDGET_* bound the descriptors of all pools together; SHARE_MIN is the minimum for one pool. */
#define BUDGET_MIN  8u
#define BUDGET_MAX  (1u << 20)
#define SHARE_MIN   4u
/* Approximate descriptors of a store outside its pool: locks, rings, lists. */
#define STORE_FILES 8u

/* All pools of the process, which share one RLIMIT_NOFILE. Take this lock before a pool's lock. */
static struct {
    pthread_mutex_t lock;
    struct gb_descriptors *first;
    unsigned count;
} pools = {.lock = PTHREAD_MUTEX_INITIALIZER};

static bool evict_locked(struct gb_descriptors *pool);

/* ---- sharing the limit --------------------------------------------------------------------- */

/* Returns the descriptors for each of `pool_count` pools: an equal part of half the limit, after
 * subtracting STORE_FILES for every store but the first. */
static unsigned share_per_pool(unsigned pool_count)
{
    struct rlimit limit;
    uint64_t budget = BUDGET_MAX;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        budget = gb_max(gb_min(limit.rlim_cur / 2, BUDGET_MAX), BUDGET_MIN);
    }
    budget -= gb_min(budget, (uint64_t)STORE_FILES * (pool_count - 1));
    return (unsigned)gb_max(budget / pool_count, SHARE_MIN);
}

/* Sets the share of every pool, and closes idle descriptors above it. The caller holds
 * pools.lock. */
static void rebalance_locked(void)
{
    GB_ASSERT_LOCKED(&pools.lock);
    unsigned share = pools.count > 0 ? share_per_pool(pools.count) : 0;
    for (struct gb_descriptors *pool = pools.first; pool != NULL; pool = pool->next) {
        (void)pthread_mutex_lock(&pool->lock);
        pool->most = share;
        while (pool->open > share && evict_locked(pool)) {
        }
        (void)pthread_mutex_unlock(&pool->lock);
    }
}

/* Empties the list of pools after fork(). A child must not touch its parent's pools, because
 * threads that do not exist in the child may hold their locks. */
static void forget_pools_in_child(void)
{
    (void)pthread_mutex_init(&pools.lock, NULL);
    pools.first = NULL;
    pools.count = 0;
}

static void install_fork_handler(void)
{
    (void)pthread_atfork(NULL, NULL, forget_pools_in_child);
}

unsigned gb_descriptors_share(void)
{
    (void)pthread_mutex_lock(&pools.lock);
    unsigned share = share_per_pool(pools.count > 0 ? pools.count : 1);
    (void)pthread_mutex_unlock(&pools.lock);
    return share;
}

void gb_descriptors_init(struct gb_descriptors *pool)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, install_fork_handler);
    *pool = (struct gb_descriptors){.base_dir = AT_FDCWD};
    (void)pthread_mutex_init(&pool->lock, NULL);
    (void)pthread_mutex_lock(&pools.lock);
    pool->next = pools.first;
    pools.first = pool;
    pools.count++;
    rebalance_locked();
    (void)pthread_mutex_unlock(&pools.lock);
}

void gb_descriptors_give_up_share(struct gb_descriptors *pool)
{
    (void)pthread_mutex_lock(&pools.lock);
    for (struct gb_descriptors **link = &pools.first; *link != NULL; link = &(*link)->next) {
        if (*link == pool) {
            *link = pool->next;
            pools.count--;
            break;
        }
    }
    rebalance_locked();
    (void)pthread_mutex_unlock(&pools.lock);
}

void gb_descriptors_fini(struct gb_descriptors *pool)
{
    gb_descriptors_give_up_share(pool);
    GB_ASSERT(pool->hand == NULL);
    if (atomic_load(&pool->base_dir) != AT_FDCWD) {
        (void)close(atomic_load(&pool->base_dir));
    }
    (void)pthread_mutex_destroy(&pool->lock);
}

int gb_descriptors_base_dir(struct gb_descriptors *pool, const char *path)
{
    int base = atomic_load(&pool->base_dir);
    if (path[0] == '/' || base != AT_FDCWD) {
        return base;
    }
    int fd = gb_low_fds_open(".", O_PATH | O_DIRECTORY | O_CLOEXEC, 0);
    if (fd >= 0 && !atomic_compare_exchange_strong(&pool->base_dir, &base, fd)) {
        (void)close(fd);
    }
    return atomic_load(&pool->base_dir);
}

/* ---- the ring; the caller holds the pool's lock --------------------------------------------- */

/* Inserts the descriptor just before the clock hand, so that the hand reaches it last. */
static void link_locked(struct gb_descriptors *pool, struct gb_descriptor *descriptor)
{
    GB_ASSERT_LOCKED(&pool->lock);
    GB_DEV_ASSERT((pool->hand == NULL) == (pool->open == 0));
    if (pool->hand == NULL) {
        descriptor->next = descriptor->previous = descriptor;
        pool->hand = descriptor;
    } else {
        descriptor->next = pool->hand;
        descriptor->previous = pool->hand->previous;
        descriptor->previous->next = descriptor;
        pool->hand->previous = descriptor;
    }
    pool->open++;
}

static void unlink_locked(struct gb_descriptors *pool, struct gb_descriptor *descriptor)
{
    GB_ASSERT_LOCKED(&pool->lock);
    GB_DEV_ASSERT(pool->open > 0 && descriptor->path != NULL);
    descriptor->previous->next = descriptor->next;
    descriptor->next->previous = descriptor->previous;
    if (pool->hand == descriptor) {
        pool->hand = descriptor->next == descriptor ? NULL : descriptor->next;
    }
    pool->open--;
}

/* Closes one descriptor that is not acquired. Returns false if all are in use. Two passes are
 * enough, because the first clears every `recent` flag. */
static bool evict_locked(struct gb_descriptors *pool)
{
    GB_ASSERT_LOCKED(&pool->lock);
    unsigned steps = 2 * pool->open;
    for (struct gb_descriptor *descriptor = pool->hand; descriptor != NULL && steps > 0; steps--) {
        struct gb_descriptor *candidate = descriptor;
        descriptor = descriptor->next;
        pool->hand = descriptor;
        int unused = 0;
        if (atomic_exchange_explicit(&candidate->recent, false, memory_order_relaxed)) {
            continue;
        }
        /* Acquire: pairs with the release of the last user. */
        if (atomic_compare_exchange_strong_explicit(&candidate->users, &unused,
                                                    GB_DESCRIPTOR_CLOSED, memory_order_acquire,
                                                    memory_order_relaxed)) {
            unlink_locked(pool, candidate);
            (void)close(candidate->fd);
            return true;
        }
    }
    return false;
}

/* Calls openat(2), and closes idle files to retry if the process or system is out of descriptors.
 * Returns the descriptor or a negative errno. Releases the pool's lock while it creates a file,
 * because creation blocks while the file system is frozen. */
static int open_path_locked(struct gb_descriptors *pool, const char *path, int flags)
{
    GB_ASSERT_LOCKED(&pool->lock);
    bool creates = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
    int fd;
    do {
        int base = gb_descriptors_base_dir(pool, path);
        if (creates) {
            (void)pthread_mutex_unlock(&pool->lock);
        }
        bool acquired = gb_low_fds_acquire();
        fd = openat(base, path, flags | O_CLOEXEC, FILE_MODE);
        fd = fd < 0 ? -errno : fd;
        gb_low_fds_release(acquired);
        if (creates) {
            (void)pthread_mutex_lock(&pool->lock);
        }
    } while (fd == -EINTR || ((fd == -EMFILE || fd == -ENFILE) && evict_locked(pool)));
    return fd;
}

/* Opens a closed descriptor, adds it to the ring and leaves it acquired once. Returns the file
 * descriptor or a negative errno. */
static int open_locked(struct gb_descriptors *pool, struct gb_descriptor *descriptor, int flags)
{
    GB_ASSERT_LOCKED(&pool->lock);
    GB_DEV_ASSERT(atomic_load(&descriptor->users) == GB_DESCRIPTOR_CLOSED);
    while (pool->open >= pool->most && evict_locked(pool)) {
    }
    int fd = open_path_locked(pool, descriptor->path, flags);
    if (fd < 0) {
        return fd;
    }
    descriptor->fd = fd;
    link_locked(pool, descriptor);
    /* Release: a thread that sees the new count also sees `fd`. */
    atomic_store_explicit(&descriptor->users, 1, memory_order_release);
    return fd;
}

/* ---- one file ------------------------------------------------------------------------------ */

int gb_descriptors_open_unpooled(struct gb_descriptors *pool, const char *path, int flags)
{
    (void)pthread_mutex_lock(&pool->lock);
    int fd = open_path_locked(pool, path, flags);
    (void)pthread_mutex_unlock(&pool->lock);
    return fd;
}

int gb_descriptors_open(struct gb_descriptors *pool, struct gb_descriptor *descriptor,
                        const char *path, int flags)
{
    *descriptor =
        (struct gb_descriptor){.path = strdup(path), .flags = flags & ~(O_CREAT | O_EXCL)};
    atomic_init(&descriptor->users, GB_DESCRIPTOR_CLOSED);
    if (descriptor->path == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_lock(&pool->lock);
    int fd = open_locked(pool, descriptor, flags);
    (void)pthread_mutex_unlock(&pool->lock);
    if (fd < 0) {
        free(descriptor->path);
    }
    return fd;
}

void gb_descriptors_adopt(struct gb_descriptor *descriptor, int fd)
{
    *descriptor = (struct gb_descriptor){.fd = fd};
}

void gb_descriptors_close(struct gb_descriptors *pool, struct gb_descriptor *descriptor)
{
    /* Errors of close(2) are ignored: the descriptor is released in any case, and data that must be
     * durable has been synced before. */
    if (descriptor->path == NULL) {
        (void)close(descriptor->fd);
        return;
    }
    (void)pthread_mutex_lock(&pool->lock);
    if (atomic_load(&descriptor->users) != GB_DESCRIPTOR_CLOSED) {
        unlink_locked(pool, descriptor);
        (void)close(descriptor->fd);
    }
    (void)pthread_mutex_unlock(&pool->lock);
    free(descriptor->path);
}

int gb_descriptors_acquire(struct gb_descriptors *pool, struct gb_descriptor *descriptor)
{
    /* Fast path: the file is open, so count one more user without the lock. */
    int users = atomic_load_explicit(&descriptor->users, memory_order_relaxed);
    while (users != GB_DESCRIPTOR_CLOSED) {
        /* Acquire: pairs with the release in open_locked. */
        if (atomic_compare_exchange_weak_explicit(&descriptor->users, &users, users + 1,
                                                  memory_order_acquire, memory_order_relaxed)) {
            atomic_store_explicit(&descriptor->recent, true, memory_order_relaxed);
            return descriptor->fd;
        }
    }
    (void)pthread_mutex_lock(&pool->lock);
    int fd = 0;
    if (atomic_load(&descriptor->users) == GB_DESCRIPTOR_CLOSED) {
        fd = open_locked(pool, descriptor, descriptor->flags);
    } else {
        /* Another thread has opened the file meanwhile. It stays open, because closing needs the
         * lock that this thread holds. */
        (void)atomic_fetch_add(&descriptor->users, 1);
        fd = descriptor->fd;
    }
    (void)pthread_mutex_unlock(&pool->lock);
    return fd;
}

void gb_descriptors_release(struct gb_descriptor *descriptor)
{
    /* Release: this thread's use of the descriptor happens before the clock hand closes it. */
    int users = atomic_fetch_sub_explicit(&descriptor->users, 1, memory_order_release);
    GB_ASSERT(users > 0);
}
