/*
 * A pool of file descriptors, which lets a store use more files than the process may keep open.
 *
 * A store has one file for each segment, and a large store has thousands, while RLIMIT_NOFILE is
 * often 1024. The pool therefore closes an idle file when it needs a descriptor for another, and
 * reopens the file by its path on the next use. A descriptor is never closed while it is acquired.
 * The stores of a process divide half of the limit equally among their pools; the other half is
 * left to the application.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_DESCRIPTORS_H
#define GB_ENGINE_DESCRIPTORS_H

#include <pthread.h>
#include <stdatomic.h>

struct gb_descriptor {
    char *path; /* NULL: the file has no path, so the pool never closes it to save a descriptor */
    int flags;  /* open(2) flags for reopening the file */
    int fd;     /* changes only under the pool's lock, while `users` is GB_DESCRIPTOR_CLOSED */
    /* The number of acquisitions that have not been released, or GB_DESCRIPTOR_CLOSED. */
    _Atomic int users;
    _Atomic bool recent;        /* acquired since the clock hand last passed */
    struct gb_descriptor *next; /* ring of the open descriptors; guarded by the pool's lock */
    struct gb_descriptor *previous;
};

#define GB_DESCRIPTOR_CLOSED (-1) /* value of `users` while the file is closed */

struct gb_descriptors {
    pthread_mutex_t lock;
    struct gb_descriptor *hand; /* the clock hand: next candidate for closing; NULL: empty ring */
    unsigned open;              /* number of descriptors in the ring */
    /* Maximum for `open`: the pool's share; changes when a pool is added or removed. */
    unsigned most;
    struct gb_descriptors *next; /* list of all pools in the process; guarded by the list's lock */
    _Atomic int base_dir;        /* see gb_descriptors_base_dir; AT_FDCWD until it is needed */
};

/* Returns how many descriptors one pool may keep open, given the current RLIMIT_NOFILE and the
 * current number of pools. */
unsigned gb_descriptors_share(void);

void gb_descriptors_init(struct gb_descriptors *pool);
/* Gives the pool's share of the limit to the other pools. For a pool that will never hold a
 * file. */
void gb_descriptors_give_up_share(struct gb_descriptors *pool);
/* Destroys the pool. The caller must have closed all of its descriptors. */
void gb_descriptors_fini(struct gb_descriptors *pool);

/* Returns the directory descriptor to pass to openat(2) and similar calls together with `path`. The
 * application may change its working directory, so the pool opens that directory when it sees the
 * first relative path, and resolves all later ones against it. */
int gb_descriptors_base_dir(struct gb_descriptors *pool, const char *path);

/* Opens a path for brief use, without adding it to the pool. If the process is out of descriptors,
 * closes idle files of the pool and retries. Returns the descriptor, which the caller must close,
 * or a negative errno. */
int gb_descriptors_open_unpooled(struct gb_descriptors *pool, const char *path, int flags);

/* Initializes an unused `descriptor`, opens `path` with the open(2) `flags`, and leaves the file
 * acquired. Returns the file descriptor or a negative errno. */
int gb_descriptors_open(struct gb_descriptors *pool, struct gb_descriptor *descriptor,
                        const char *path, int flags);
/* Initializes `descriptor` with an open `fd` that has no path. It stays open until
 * gb_descriptors_close. */
void gb_descriptors_adopt(struct gb_descriptor *descriptor, int fd);
void gb_descriptors_close(struct gb_descriptors *pool, struct gb_descriptor *descriptor);

/* Keeps the file open until gb_descriptors_release, and reopens it first if the pool has closed it.
 * Returns its file descriptor, or the negative errno from open(2). */
int gb_descriptors_acquire(struct gb_descriptors *pool, struct gb_descriptor *descriptor);
void gb_descriptors_release(struct gb_descriptor *descriptor);

#endif
