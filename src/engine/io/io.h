/*
 * The I/O interface: one table of functions for files, directories, and asynchronous reads and
 * writes.
 *
 * All disk access of the engine goes through a struct gb_io. There are three backends: uring
 * (io_uring), sync (pread and pwrite in the calling thread), and the simulated disk of the tests.
 * All functions return errors as a negative errno. Paths are absolute, or relative to the directory
 * that was the working directory when the first relative path was used.
 *
 * New files and directories get the owner of the first file that was opened, so that a store keeps
 * its owner even when another user writes to it.
 *
 * For a file opened with GB_OPEN_DIRECT, lengths, offsets and buffers must be multiples of the
 * file's alignment.
 *
 * Threads: a gb_io and its files may be used from any thread. A gb_queue belongs to one thread at a
 * time, which may pass it to another under a lock. Close all files and destroy all queues before
 * their gb_io.
 */
#ifndef GB_ENGINE_IO_H
#define GB_ENGINE_IO_H

#include <stddef.h>
#include <stdint.h>

#include <goblin/options.h>

struct gb_io;
struct gb_file;
struct gb_queue;

enum gb_open_flags {
    GB_OPEN_CREATE = 1u << 0,    /* create the file if it does not exist */
    GB_OPEN_EXCLUSIVE = 1u << 1, /* with CREATE: -EEXIST if the file exists */
    /* O_DIRECT. Fails with -EINVAL if the file system does not support it; with CREATE, the file
     * may then have been created anyway. */
    GB_OPEN_DIRECT = 1u << 2,
    GB_OPEN_READ_ONLY = 1u << 3,
};

/* The alignment that direct I/O requires, in bytes. Both are 1 for a file opened without
 * GB_OPEN_DIRECT. */
struct gb_alignment {
    uint32_t memory; /* of buffers */
    uint32_t offset; /* of offsets and lengths */
};

/* Identifies a file: the values survive renames and reboots, but differ in a copy of the file. */
struct gb_fingerprint {
    uint64_t inode;
    uint64_t born_ns; /* creation time since 1970; 0: the file system does not report it */
};

/* What the file system does when a file's blocks are overwritten. */
enum gb_overwrite {
    GB_OVERWRITE_IN_PLACE,
    GB_OVERWRITE_FILE_COPIES,   /* it copies this file's blocks, but not those of a new file */
    GB_OVERWRITE_ALWAYS_COPIES, /* it copies on write in all files */
};

/* A completed operation. `result` is a negative errno, 0 for a sync, or the bytes transferred by a
 * read or write. Transfers are complete, except that a read stops at the end of the file. */
struct gb_event {
    void *tag;
    int32_t result;
};

/* A sync covers only the writes whose events were reaped before the sync was prepared. */
enum gb_op { GB_OP_READ, GB_OP_WRITE, GB_OP_SYNC };

struct gb_operation {
    enum gb_op op;
    struct gb_file *file;
    void *buffer; /* source or destination; owned by the queue until the event is reaped */
    uint32_t len;
    uint64_t offset;
    void *tag; /* returned in the event; never NULL */
};

#define GB_QUEUE_DEPTH_MAX 4096u

/* Receives one name in a directory. A nonzero result stops the listing, which returns that
 * result. */
typedef int (*gb_list_fn)(void *arg, const char *name);

struct gb_mapping;

struct gb_io_ops {
    const char *name;
    bool submit_waits; /* queue_submit executes the operations itself, so it blocks on the device */

    void (*destroy)(struct gb_io *io);

    /* Files. Owns: the caller owns *out until file_close. */
    int (*file_open)(struct gb_io *io, const char *path, unsigned flags, struct gb_file **out);
    void (*file_close)(struct gb_file *file);
    int (*file_size)(struct gb_file *file, uint64_t *bytes);
    int (*file_fingerprint)(struct gb_file *file, struct gb_fingerprint *out);
    /* Gets the alignment that the kernel reports (statx), or 4096 if it reports none. */
    int (*file_alignment)(struct gb_file *file, struct gb_alignment *out);
    /* Allocates disk blocks for [0, bytes) and grows the file to that size. Never writes zeros: if
     * the file system cannot preallocate (-EOPNOTSUPP), leaves a sparse file of that size and
     * returns 1. */
    int (*file_allocate)(struct gb_file *file, uint64_t bytes);
    enum gb_overwrite (*file_overwrite)(struct gb_file *file);
    /* Returns whether the file system has less than `bytes` free. With `exact` it may find that out
     * by allocating them. */
    bool (*file_lacks_space)(struct gb_file *file, uint64_t bytes, bool exact);
    /* Lets a small file system free what recent syncs have left in its log. Does not wait. */
    void (*file_trim_log)(struct gb_file *file);
    int (*file_truncate)(struct gb_file *file, uint64_t bytes);
    int (*file_sync)(struct gb_file *file);              /* fdatasync */
    int (*file_lock)(struct gb_file *file, bool shared); /* -EWOULDBLOCK if held; close unlocks */
    int (*file_advise_away)(struct gb_file *file);       /* drops its pages from the page cache */
    /* Transfer all `len` bytes or fail; only a read at the end of the file returns fewer. Both
     * block. */
    int64_t (*file_read)(struct gb_file *file, void *buffer, size_t len, uint64_t offset);
    int64_t (*file_write)(struct gb_file *file, const void *buffer, size_t len, uint64_t offset);
    /* See gb_io_map and gb_io_unmap (io_map.h). */
    int (*file_map)(struct gb_file *file, size_t len, const struct goblin_options *options,
                    struct gb_mapping *mapping);
    void (*file_unmap)(struct gb_mapping *mapping);

    /* Directories and file names. */
    int (*rename)(struct gb_io *io, const char *from, const char *to);
    int (*unlink)(struct gb_io *io, const char *path);
    int (*make_dir)(struct gb_io *io, const char *path); /* -EEXIST if it exists */
    /* Skips . and .. */
    int (*list)(struct gb_io *io, const char *dir, gb_list_fn visit, void *arg);
    int (*sync_dir)(struct gb_io *io, const char *dir);
    int (*free_space)(struct gb_io *io, const char *dir, uint64_t *bytes);
    /* Gets an *id that is equal for directories that share their free space. */
    int (*space_id)(struct gb_io *io, const char *dir, uint64_t *id);

    /* Queues. `depth` is the maximum number of operations in flight, up to GB_QUEUE_DEPTH_MAX (else
     * -EINVAL). An operation is in flight from queue_prepare until its event is reaped. Events
     * arrive in any order. */
    int (*queue_create)(struct gb_io *io, unsigned depth, struct gb_queue **out);
    /* Drops operations that were prepared but never submitted, and waits for the others. */
    void (*queue_destroy)(struct gb_queue *queue);
    /* Queues one operation, which starts at the next submit. -EAGAIN: `depth` are in flight. */
    int (*queue_prepare)(struct gb_queue *queue, const struct gb_operation *operation);
    /* Starts the prepared operations. After an error (-ENOMEM or -EAGAIN: the kernel is out of
     * memory), the operations that have not started stay prepared: submit or reap again. */
    int (*queue_submit)(struct gb_queue *queue);
    /* Collects up to `max` events, and submits operations that are still prepared. With timeout_ms
     * 0 it does not wait; with a negative one it waits for an event. Returns the number of events:
     * 0 after a timeout, or at once if nothing is in flight. */
    int (*queue_reap)(struct gb_queue *queue, struct gb_event *events, unsigned max,
                      int timeout_ms);
    /* Returns a descriptor that is readable while events may be pending. A reap that collects the
     * last event resets it, so poll it level-triggered. The queue owns the descriptor: never close
     * or read it. -ENOSYS if submit completes all operations itself. */
    int (*queue_eventfd)(struct gb_queue *queue);
    unsigned (*queue_in_flight)(const struct gb_queue *queue);
};

/* The first member of every backend's struct. */
struct gb_io {
    const struct gb_io_ops *ops;
    /* For hash tables: random, but 0 on a simulated disk, whose runs must be repeatable. */
    uint64_t seed;
    uint64_t boot_id; /* changes when the system restarts, as after a power loss; 0: unknown */
    /* The time since that restart on a simulated machine; NULL: CLOCK_BOOTTIME has it. */
    const int64_t *since_boot_ms;
};

/* The first members of every backend's file and queue structs. */
struct gb_file {
    struct gb_io *io;
};

struct gb_queue {
    struct gb_io *io;
};

/* ---- the two backends for real files -------------------------------------------------------- */

/* Creates the backend that uses pread and pwrite in the calling thread. queue_submit executes the
 * operations, and the next reap returns their events. Owns: the caller owns *out until
 * ops->destroy. */
int gb_io_sync_create(struct gb_io **out);

/*
 * Creates the backend that uses io_uring for queued reads, writes and syncs. Its other calls are
 * those of the sync backend.
 *
 * First tests io_uring by writing a temporary file in `probe_dir` and reading it back through a
 * ring. The file leaves no name in the directory, and is created in memory if `probe_dir` is NULL,
 * full or not writable. If the test fails, returns a negative errno and a one-line reason in `why`,
 * which holds `why_len` bytes.
 */
int gb_io_uring_create(struct gb_io **out, const char *probe_dir, char *why, size_t why_len);

/* Makes queue_create return a queue of the sync backend when the kernel refuses a ring (because of
 * RLIMIT_MEMLOCK, the descriptor limit, or a seccomp filter installed later). Logs the first such
 * case. Call it before creating any queue. */
int gb_io_uring_enable_fallback(struct gb_io *io, goblin_log_fn log, void *log_arg);

/* ---- queues served by threads --------------------------------------------------------------- */

#define GB_IO_THREADS_MAX 16u

/*
 * Creates a queue whose operations are executed by up to `threads` threads of its own, through the
 * blocking calls of each file's backend. It is for callers that must not block on the device when
 * the backend's own queues would (submit_waits). A thread is started when an operation finds none
 * idle, and runs until the queue is destroyed. If no thread at all can be started, submit executes
 * the operations itself.
 *
 * Owns: the caller owns *out until queue_destroy. Errors: -EINVAL, -ENOMEM.
 */
int gb_io_threads_queue_create(unsigned depth, unsigned threads, struct gb_queue **out);

#endif
