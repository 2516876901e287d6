/*
 * struct goblin ties together the index, arena, disk log and readers of one open store. This header
 * defines it, with the helpers that the engine shares. ARCHITECTURE.md gives the lock order.
 */
#ifndef GB_ENGINE_STORE_H
#define GB_ENGINE_STORE_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/batch.h>
#include <goblin/eviction.h>
#include <goblin/hit_ratio.h>
#include <goblin/scan.h>
#include <goblin/stats.h>
#include <goblin/writer.h>

#include "engine/core/admission_state.h"
#include "engine/core/batches_state.h"
#include "engine/core/catalog/catalog.h"
#include "engine/core/catalog/group_clears.h"
#include "engine/core/device.h"
#include "engine/core/files/pending_file.h"
#include "engine/core/lane_state.h"
#include "engine/core/memory/budget_state.h"
#include "engine/core/memory/pool.h"
#include "engine/core/memory/slab.h"
#include "engine/core/residency/evict.h"
#include "engine/core/residency/residency.h"
#include "engine/core/steady.h"
#include "engine/core/workers_state.h"
#include "engine/disk/segment_space.h"
#include "engine/disk/state.h"
#include "engine/io/forks.h"
#include "engine/util/counters.h"

struct gb_packed;
struct goblin_reader;
struct gb_unwritten;

/* Times of the current run, which the file STATE passes to the next; see recovery/run_state.h. */
struct gb_uptime {
    uint64_t downtime_ms; /* how long the store was closed before this run; 0: unknown */
    bool is_serving;      /* a cache that is open for writing, and not by a maintenance tool */
    int64_t opened_ns;
    uint64_t sequence; /* the sequence number when the store was last recorded as running */
    struct gb_steady steady;
    pthread_mutex_t state_lock; /* held to change or write the store's `state` while it is open */
};

struct goblin {
    struct goblin_options options; /* defaults filled in; dirs and heads_dir are not valid */
    char *heads_dir;
    struct gb_io *io;
    struct gb_drive *drives;
    unsigned drive_count;
    struct gb_state_info state;
    struct gb_uptime uptime;
    bool keeps_keys; /* a cache must not evict for lack of RAM; see recovery/run_state.h */

    struct gb_budget budget;
    struct gb_pool pool;
    struct gb_slabs slabs;
    struct gb_arena arena;
    struct gb_index *index;
    unsigned forks; /* gb_forks_depth at open; next to `index` because every call reads both */
    struct gb_packed *packed; /* NULL with the hashed index; only the catalog uses it */
    struct gb_cleared cleared;
    struct gb_ordered ordered;
    struct gb_segments segments;
    struct gb_residency residency;
    struct gb_admission admission;
    struct gb_batches batches;
    struct gb_evictions evictions;
    struct gb_device_log device_log;
    struct gb_lane lanes[GB_LANES_MAX];
    unsigned lane_count;
    struct gb_pending_list pending;
    struct gb_unwritten *unwritten; /* only during the open; see recovery/unwritten.h */
    uint64_t checkpoint_sequence;   /* sequence number of the checkpoint that was loaded; 0: none */
    bool closed_cleanly;            /* nothing was written after that checkpoint */

    _Atomic uint64_t sequence;        /* the last sequence number assigned */
    struct gb_hashed_totals hashed;   /* zero with the packed index */
    _Atomic uint64_t next_stream;     /* source of stream numbers */
    _Atomic uint64_t streaming_bytes; /* reserved by uncommitted streams */
    _Atomic uint64_t pinned_bytes;    /* copied by pins of values in RAM only */
    pthread_mutex_t rescue_lock;      /* held while a stream is moved out of a failed segment */
    uint64_t epoch;
    uint64_t epoch_start_sequence; /* the last sequence number before those of this epoch */

    struct gb_counters counters; /* shared counters, including those of destroyed readers */
    struct gb_groups groups;
    pthread_mutex_t readers_lock;
    struct goblin_reader *readers;
    struct gb_fetch_pool fetch_pool;
    _Atomic unsigned writer_count;

    struct gb_store_thread maintenance;
    struct gb_store_thread sealer;
    struct gb_store_thread cleaner;
    struct gb_store_thread checkpointer;
    struct gb_store_thread warmer;
    void (*run_tick)(struct goblin *store); /* gb_maintenance_tick, for a store without threads */
    bool (*purge_expired)(struct goblin *store, bool again); /* gb_expire_for_write */
    pthread_mutex_t wake_lock;  /* the mutex for the threads' condition variables */
    _Atomic bool stopping;      /* all background threads must exit */
    _Atomic uint32_t wake_bits; /* GB_MAINTENANCE etc.: the threads that have work */
    struct gb_throttle throttle;
    struct gb_cleaning cleaning;
    struct gb_expiry_scan expiry;
    struct gb_footers footers;
    _Atomic bool expiring;          /* some object has had an expiry since the open */
    _Atomic bool log_has_unindexed; /* the log may hold objects that have left the index */
    _Atomic bool log_has_outdated;  /* ... and some of them must not be served again */
    _Atomic bool warming;
    pthread_mutex_t checkpoint_lock; /* held while a checkpoint is written */
    uint64_t heads_salt; /* salt of the heads file that matches the loaded checkpoint; 0: none */
    _Atomic uint64_t checkpoint_bytes; /* size of the checkpoint files on disk */
    _Atomic uint64_t heads_bytes;
    struct gb_group_clears group_clears;
};

/* ---- shared helpers ------------------------------------------------------------------------- */

/* Returns the wall-clock time, which callers and later runs use. */
static inline int64_t gb_store_clock_ms(const struct goblin *store)
{
    return store->options.clock(store->options.clock_arg);
}

/* Returns store time, which steps of the clock may not affect; see steady.h. */
static inline int64_t gb_store_now_ms(const struct goblin *store)
{
    struct gb_steady *steady = (struct gb_steady *)(uintptr_t)&store->uptime.steady;
    return store->options.steady_expiry ? gb_steady_now_ms(steady, &store->options)
                                        : gb_store_clock_ms(store);
}

/* Returns store time minus the clock, as of the last gb_store_now_ms. */
static inline int64_t gb_store_skew_ms(const struct goblin *store)
{
    return atomic_load_explicit(&store->uptime.steady.skew_ms, memory_order_relaxed);
}

/* Converts info->expires_ms from store time to the caller's clock. Check for expiry first. */
static inline void gb_store_export_info(const struct goblin *store, struct goblin_info *info)
{
    if (info->expires_ms != 0 && gb_store_skew_ms(store) != 0) {
        info->expires_ms = gb_steady_shift(info->expires_ms, -gb_store_skew_ms(store));
    }
}

/* Returns the time with which expiries are compared. With keep_expired, nothing expires. */
static inline int64_t gb_store_expiry_now_ms(const struct goblin *store)
{
    return store->options.keep_expired ? INT64_MIN : gb_store_now_ms(store);
}

static inline uint64_t gb_store_next_sequence(struct goblin *store)
{
    return atomic_fetch_add_explicit(&store->sequence, 1, memory_order_relaxed) + 1;
}

static inline struct gb_lane *gb_store_lane(struct goblin *store, const void *key, size_t key_len)
{
    return &store->lanes[gb_record_lane(key, key_len, store->lane_count)];
}

/* Returns whether this process was forked after the open, and so must not use the store. */
static inline bool gb_store_is_inherited(const struct goblin *store)
{
    return store->forks != gb_forks_depth;
}

static inline const struct gb_drive *gb_store_drive(const struct goblin *store,
                                                    const struct gb_segment *segment)
{
    return &store->drives[segment->drive];
}

/* These count device I/O that bypasses lanes and readers, which have their own counters. `result`
 * is the result of the write; pass 0 if a failure is counted elsewhere. */
static inline void gb_store_count_write(struct goblin *store, uint64_t bytes, int64_t result)
{
    bool failed = result < 0 && result != -ENOSPC && result != -EDQUOT;
    gb_counters_add_shared(&store->counters, GB_COUNT_write_errors, failed);
    gb_counters_add_shared(&store->counters, GB_COUNT_device_writes, 1);
    gb_counters_add_shared(&store->counters, GB_COUNT_device_write_bytes, bytes);
    gb_admission_charge(&store->admission, bytes);
}

static inline void gb_store_count_sync(struct goblin *store)
{
    gb_counters_add_shared(&store->counters, GB_COUNT_device_syncs, 1);
}

static inline void gb_store_count_read(struct goblin *store, uint64_t bytes)
{
    gb_counters_add_shared(&store->counters, GB_COUNT_device_reads, 1);
    gb_counters_add_shared(&store->counters, GB_COUNT_device_read_bytes, bytes);
}

/* Adds the drives' superblock writes and syncs since the last call to the store's counters. */
void gb_store_count_superblock_writes(struct goblin *store);

static inline bool gb_expired(int64_t expires_ms, int64_t now_ms)
{
    return expires_ms != 0 && expires_ms <= now_ms;
}

/* Returns whether the expiry has passed. Reads the clock only if there is an expiry. */
static inline bool gb_store_expired(const struct goblin *store, int64_t expires_ms)
{
    return expires_ms != 0 && gb_expired(expires_ms, gb_store_expiry_now_ms(store));
}

static inline bool gb_slice_is_valid(struct goblin_slice slice)
{
    return slice.data != NULL || slice.len == 0;
}

static inline int gb_check_key(struct goblin_slice key)
{
    return key.data != NULL && key.len >= 1 && key.len <= GOBLIN_KEY_MAX ? 0 : GOBLIN_EKEY;
}

[[gnu::format(printf, 3, 4)]] void gb_store_log(const struct goblin *store,
                                                enum goblin_log_level level, const char *format,
                                                ...);

/* Like goblin_open, on the given I/O backend and without background threads (maintenance.h).
 * Owns: io, on success and on failure. */
int gb_store_open(struct goblin **out, const struct goblin_options *options, struct gb_io *io,
                  struct goblin_error *error);

/* Frees the store without writing anything, as a power cut or a kill would. Tests use this too. */
void gb_store_abandon(struct goblin *store);

/* Sets the arena's limit to the memory that the other accounts leave of the budget. */
void gb_store_rebudget(struct goblin *store);
/* Only lowers that limit, so outdated counts cannot release what another thread has reserved. */
void gb_store_tighten(struct goblin *store);

/* Wakes the background threads in `threads`, a mask of GB_MAINTENANCE and its relatives. */
void gb_store_wake(struct goblin *store, uint32_t threads);

/* Requests free segments. Wakes the cleaner and returns true; in a store without background
 * threads, runs their tick and returns false. The caller must hold no lock. */
bool gb_store_request_cleaning(struct goblin *store);

/* Calls on_loss for a damaged value, or for an unreadable one that a cache reports as a miss. */
static inline void gb_store_report_loss(const struct goblin *store, const void *key, size_t key_len)
{
    if (store->options.on_loss != NULL) {
        store->options.on_loss(store->options.on_loss_arg, key, key_len);
    }
}

/* Removes a found object (catalog.h) from the catalog and all accounts, without writing a record.
 * Returns as gb_catalog_remove_locked does, which is true under the lock of the key's lane. */
bool gb_store_forget_locked(struct goblin *store, struct gb_locked *locked,
                            const struct gb_item *item);

/* Sets `expiring` for a new expiry (0: never). */
static inline void gb_store_note_expiry(struct goblin *store, int64_t expires_ms)
{
    if (expires_ms != 0 && !store->options.keep_expired &&
        !atomic_load_explicit(&store->expiring, memory_order_relaxed)) {
        atomic_store_explicit(&store->expiring, true, memory_order_relaxed);
    }
}

/* Notes that the item leaves the index without a tombstone, so the log may still hold it. */
static inline void gb_store_note_unindexed(struct goblin *store, const struct gb_item *item)
{
    if (!gb_item_ram_only(item)) {
        atomic_store_explicit(&store->log_has_unindexed, true, memory_order_relaxed);
    }
}

/* These add or subtract the object's live bytes on disk, or count a RAM-only object. */
void gb_store_disk_add_live(struct goblin *store, const struct gb_item *item);
void gb_store_disk_remove_live(struct goblin *store, const struct gb_item *item);

/* Points the item to `place`, where its record was appended again. Fills `record` with a new
 * sequence number and the item's current metadata. The item must be found (catalog.h). */
void gb_store_move_locked(struct goblin *store, struct gb_item *item, uint64_t place,
                          struct gb_record *record);
/* Gives the item the record's version, expiry, flags and marks. If its header is too short for
 * them, replaces it by a copy allocated from `cursor`; returns false if that does not fit. */
bool gb_store_amend_locked(struct goblin *store, struct gb_locked *locked, struct gb_item *item,
                           const struct gb_record *record, struct gb_cursor *cursor);
/* Counts `item` as live and `old` as dead, skipping totals that the overwrite leaves unchanged. */
void gb_store_disk_replace_live(struct goblin *store, const struct gb_item *old,
                                const struct gb_item *item);

#endif
