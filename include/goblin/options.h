/*
 * The options for creating and opening a store.
 *
 * Initialize a struct with GOBLIN_OPTIONS_INIT (bindings: goblin_options_init), set the fields that
 * you need, and pass it to goblin_open. A zero field means the default. The size, segment size,
 * lanes and mode are recorded when the store is created. At a later open, 0 means the recorded
 * value, and any other value must agree with it.
 */
#ifndef GOBLIN_OPTIONS_H
#define GOBLIN_OPTIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <goblin/error.h>
#include <goblin/version.h>

#ifdef __cplusplus
extern "C" {
#endif

enum goblin_mode {
    GOBLIN_MODE_CACHE = 0, /* when it is full, the oldest unread objects are evicted */
    GOBLIN_MODE_STORE = 1, /* nothing live is evicted; a full store refuses to grow: -ENOSPC */
    /* Store mode, except that objects with an expiry are evicted as in a cache. */
    GOBLIN_MODE_VOLATILE = 2,
};

enum goblin_residency {
    GOBLIN_RESIDENCY_ADAPTIVE = 0, /* a minimum head each; other RAM goes where it saves most */
    GOBLIN_RESIDENCY_FIXED = 1,    /* a head of head_bytes each, and nothing more */
};

enum goblin_durability {
    GOBLIN_DURABILITY_DEFAULT = 0, /* in a write: the store's default; in the options: NONE */
    GOBLIN_DURABILITY_NONE = 1,    /* copied to the page cache: survives a process crash */
    GOBLIN_DURABILITY_WRITTEN = 2, /* the device write has completed */
    GOBLIN_DURABILITY_SYNCED = 3,  /* fdatasync has returned: survives a power loss */
};

enum goblin_io {
    GOBLIN_IO_AUTO = 0,  /* io_uring if its self-test passes; otherwise SYNC, which is logged */
    GOBLIN_IO_URING = 1, /* io_uring, or the open fails */
    GOBLIN_IO_SYNC = 2,  /* pread and pwrite in the calling thread */
};

enum goblin_caching {
    GOBLIN_CACHING_DIRECT = 0,   /* O_DIRECT; where that is refused, BUFFERED with a warning */
    GOBLIN_CACHING_BUFFERED = 1, /* through the page cache, which `memory_bytes` does not limit */
};

enum goblin_ordered {
    GOBLIN_ORDERED_AUTO = 0,   /* keep keys in order from the first scan on, at no cost before */
    GOBLIN_ORDERED_ALWAYS = 1, /* from the open on, so that the first scan does not wait */
    GOBLIN_ORDERED_OFF = 2,    /* never; scans are refused */
};

/* How a store keeps its keys in RAM. The files on disk are the same for both. */
enum goblin_index {
    GOBLIN_INDEX_DEFAULT = 0, /* what the store last had; hashed for a new store */
    GOBLIN_INDEX_HASHED = 1,  /* the fastest: a hash table, and a header for each object */
    GOBLIN_INDEX_PACKED = 2,  /* more objects in the same memory: a tree of compressed keys */
};

enum goblin_admit {
    GOBLIN_ADMIT_ALL = 0,    /* every value is written to disk */
    GOBLIN_ADMIT_SECOND = 1, /* a new value stays in RAM only until it is read */
};

enum goblin_log_level { GOBLIN_LOG_ERROR = 0, GOBLIN_LOG_WARN = 1, GOBLIN_LOG_INFO = 2 };

/* Receives one line of the log, without a newline. It must not call into the same store.
 * Threads: any of the library's or the caller's. */
typedef void (*goblin_log_fn)(void *arg, enum goblin_log_level level, const char *line);

/* Returns the time that expiries are compared with, in milliseconds since 1970-01-01 UTC.
 * Threads: any. It must not block. */
typedef int64_t (*goblin_clock_fn)(void *arg);

/* Reports an object whose value is damaged, or that a cache answers with a miss because it cannot
 * be read. It is called before the read ends, and may be called again for the same object. It must
 * be quick, and must not call into any store.
 * Threads: any. */
typedef void (*goblin_loss_fn)(void *arg, const void *key, size_t key_len);

/* Returns the limit that the user must give the program so that the store gets `store_bytes`.
 * Threads: the one that opens or resizes the store. */
typedef uint64_t (*goblin_memory_fn)(void *arg, uint64_t store_bytes);

struct goblin_options {
    /* One directory per drive; each on its own file system is fastest. The names are borrowed for
     * the call. An empty or absent directory becomes a store only with `create`. */
    const char *const *dirs;
    size_t dir_count;
    const char *heads_dir; /* a clean close saves the resident bytes here, and the next open reads
                              them in one pass; NULL: heads are read back from the log */
    bool create;
    bool read_only; /* takes a shared lock, starts no background work, and writes nothing */

    /* A drive is missing if it is absent, unreadable, an empty directory, or cannot be written.
     *
     * A cache opens without its missing drives, if at least one is present, and logs each. Their
     * objects are misses. A drive that returns after the cache was opened without it is stale,
     * because its objects may have been replaced: it is erased and used again. An empty directory
     * in its place is used with `create`. Store mode does none of this unless asked to by the next
     * two options, and otherwise returns GOBLIN_EDRIVE.
     *
     * A returning drive is recognized as stale only if it is opened together with a drive that
     * stayed in use. Otherwise its old values are served.
     *
     * A segment with two unreadable headers is treated like a missing drive (GOBLIN_ESEGMENT).
     * After a crash, a cache also drops the objects that such a segment may have replaced. An
     * error that affects other reads of the drive too ends the open instead, and changes
     * nothing. */
    bool degraded;     /* store mode: open without missing drives and unreadable segments */
    bool readd_drives; /* erase and use stale drives, and use empty directories for lost ones */

    /* Recorded at creation; <goblin/resize.h> changes them. */
    uint64_t size_bytes;    /* disk space of all drives together; required with `create` */
    uint64_t segment_bytes; /* a power of two from 1 MiB to 1 GiB; 0: chosen from size_bytes */
    unsigned lanes;         /* independent append streams, 1 to 16, best a multiple of the drives;
                               0: chosen from the CPUs, the drives, the memory and the size */
    /* GOBLIN_MODE_CACHE is 0, so it opens an existing store of any mode. */
    enum goblin_mode mode;

    /* All memory that the library allocates for this store, from 8 MiB to 1 TiB. 0: what the store
     * last had, and at least 256 MiB unless `maintenance` is set. */
    uint64_t memory_bytes;
    enum goblin_residency residency;
    enum goblin_ordered ordered; /* when to keep the ordered keys that <goblin/scan.h> needs */
    uint32_t head_bytes; /* a multiple of 4096; 0: 16 KiB if fixed, at least 8 KiB if adaptive */

    /* Reading. */
    uint32_t chunk_bytes;       /* of a tail chunk: a multiple of 16 KiB up to 4 MiB; 0: 256 KiB */
    uint32_t first_chunk_bytes; /* of the first tail chunk; 0: 64 KiB */
    unsigned depth;             /* chunks in flight for each request, 1 to 64; 0: 4 */

    /* Writing. */
    enum goblin_durability durability; /* for writes that give none; DEFAULT means NONE */
    uint32_t write_block_bytes;        /* of one device write: a power of two from 64 KiB to 8 MiB;
                                          0: 2 MiB, or less with little memory */
    /* A write with GOBLIN_DURABILITY_NONE is submitted to the device within this many milliseconds.
     * This gives no guarantee against power loss. 0: 1000. */
    uint32_t flush_ms;
    /* Seconds between checkpoints; 0: 300; UINT32_MAX: only at close. A checkpoint is skipped until
     * the log has grown by ten times the checkpoint's size. With 300, a store that evicts writes up
     * to four more in each turnover, to keep its access counts over a crash. */
    uint32_t checkpoint_s;

    /* Limiting a cache's writes; see "Admission" in <goblin/goblin.h>. */
    enum goblin_admit admit;
    uint64_t write_budget_day_bytes; /* the most to write to the drives in a day, internal writes
                                        included: 1 MiB to 32 TiB; 0: no limit */

    enum goblin_io io;
    enum goblin_caching caching;

    goblin_log_fn log; /* NULL: nothing is logged */
    void *log_arg;
    goblin_clock_fn clock; /* NULL: CLOCK_REALTIME */
    void *clock_arg;

    /* The next four are for stores that are replicas of others. */
    goblin_loss_fn on_loss; /* NULL: damage is only logged and counted */
    void *on_loss_arg;
    bool keep_expired; /* nothing expires; the caller evaluates `expires_ms` and deletes */
    bool preallocate;  /* the open creates every segment file, or fails with -ENOSPC */
    /* Set by a tool that is not the store's usual program. With less memory than the store last
     * had, a cache then returns -ENOMEM instead of evicting, and the recorded amount is kept. */
    bool maintenance;
    /* Lets the store install a SIGBUS handler, which stays for the life of the process and passes
     * on signals that are not its own. The files that protect buffered changes from a kill are then
     * memory-mapped on any file system. Otherwise they are mapped only on tmpfs and on ext4 with
     * its default journaling and allocation, and elsewhere each change costs system calls. */
    bool catch_sigbus;
    uint8_t reserved[4];
    /* A cache that was down for longer than this, or for an unknown time, opens empty. Opens with
     * `maintenance`, and those that end within a second without a change, do not interrupt the
     * downtime. 0: no limit; negative: it always opens empty. */
    int64_t max_downtime_ms;

    /* With `lose_writes_on_kill`, store mode treats a kill as a cache does: a key whose buffered
     * change was lost is a miss, and does not show its older value. */
    bool never_stale;
    /* Changes with `nowait` are protected from the end of the process only by goblin_list_changes,
     * because the protection waits while the file system is frozen. Before Linux 6.7 its files are
     * then not memory-mapped, or that wait would stop all threads. */
    bool defer_listing;
    /* When `clock` is stepped while the store is open, every expiry moves with it, so that objects
     * keep the time that they had left. Later opens see the moved expiries too. A clock that an
     * open finds set back counts as such a step. */
    bool steady_expiry;
    uint8_t unused[5];
    /* The bits per second at which one client receives, from 1 Mbit/s to 10 Tbit/s. Adaptive
     * residency then prefers heads that keep such a link busy for the drive's measured latency to
     * whole objects, at the price of more device reads. Fixed residency ignores it. 0: no link. */
    uint64_t link_rate_bps;

    /* Any open may choose either index, and a writable one records its choice. The packed index
     * always has its keys in order, so `ordered` only decides whether scans are allowed. */
    enum goblin_index index;
    /* The size of the large values that the program puts most often. If write_block_bytes is 0, the
     * lanes get blocks in which such a value is one record, as long as those take at most a tenth
     * of the memory and a segment holds 16 such values. Such a put then allows `nowait`, unless
     * it is too large to be copied (see `lose_writes_on_kill`). 0: none. */
    uint32_t record_bytes;

    bool kill_safe; /* has no effect: every store is, unless `lose_writes_on_kill` is set */
    /* In store mode, new data leaves enough disk space and memory for any number of changes that
     * add none, such as an expiry for every key. That takes a few percent of the disk, and up to a
     * fifth of the memory while the keys have no expiry. */
    bool shrink_reserve;
    uint8_t spare[6];

    /* If `memory_bytes` is too small, the error or warning names an amount that suffices. A program
     * whose own limit covers more than the store converts that amount here. NULL: it is named as it
     * is. */
    goblin_memory_fn total_memory;
    void *total_memory_arg;
    /* Bits of GOBLIN_MARKS. Admission does not apply to a value that has any of them, so it is
     * always written and can overdraw the write budget. This is for values that others depend on,
     * such as the list of the pages that have a tag. */
    uint64_t admitted_marks;

    /* By default, changes with GOBLIN_DURABILITY_NONE survive the death of the process, though not
     * a power loss. Each is copied to a file in the page cache, which takes as much memory as the
     * write blocks. To keep that copy small, a large value waits for the device instead: from 1 MiB
     * with two lanes, and from 128 KiB with 16, or more with over 1 GiB of memory.
     *
     * This option saves the copy, for bulk loads that can be repeated. Any end of the process
     * without goblin_close or goblin_flush, even by exit(), then loses the changes of the last
     * `flush_ms`, and those that the device had not completed. A cache misses their keys, and the
     * other modes serve the older values. */
    bool lose_writes_on_kill;
    uint8_t reserved_at_end[7];
};

#ifdef __cplusplus
#define GOBLIN_OPTIONS_INIT                                                                        \
    {                                                                                              \
    }
#else
#define GOBLIN_OPTIONS_INIT                                                                        \
    {                                                                                              \
        0                                                                                          \
    }
#endif

/* Sets every option to its default, like GOBLIN_OPTIONS_INIT. */
void goblin_options_init(struct goblin_options *options);

/* Validates the options without touching a disk.
 * Returns: GOBLIN_OK.
 * Errors:  GOBLIN_EOPTION, with the field, its limit and the remedy in `error`. */
int goblin_options_check(const struct goblin_options *options, struct goblin_error *error);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

void goblin_options_init_sized(struct goblin_options *options, size_t options_size);
int goblin_options_check_sized(const struct goblin_options *options, struct goblin_error *error,
                               size_t options_size);

#ifdef __cplusplus
}
#endif

#endif
