/*
 * The store: what ties index, RAM log, disk log and readers together. Internal to the engine.
 * ARCHITECTURE.md gives the order of its locks.
 */
#ifndef GB_ENGINE_STORE_H
#define GB_ENGINE_STORE_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include <goblin/goblin.h>
#include <goblin/stats.h>

#include "engine/core/admission_state.h"
#include "engine/core/batches_state.h"
#include "engine/core/budget_state.h"
#include "engine/core/device.h"
#include "engine/core/evict.h"
#include "engine/core/lane_state.h"
#include "engine/core/ordered.h"
#include "engine/core/pending_file.h"
#include "engine/core/pool.h"
#include "engine/core/residency.h"
#include "engine/core/slab.h"
#include "engine/core/steady.h"
#include "engine/core/workers_state.h"
#include "engine/disk/segment.h"
#include "engine/disk/state.h"
#include "engine/index/arena.h"
#include "engine/index/index.h"
#include "engine/io/forks.h"
#include "engine/util/counters.h"
#include "engine/util/native.h"

struct goblin_reader;
struct gb_unwritten;

/* See recovery/run_state.h. */
struct gb_uptime {
    uint64_t downtime_ms; /* before this open; 0: not known */
    bool counts;          /* the store's usual program has it open, and may write */
    int64_t opened_ns;
    uint64_t sequence; /* when it was last recorded as running */
    struct gb_steady steady;
    pthread_mutex_t state_lock; /* for changing and writing the store's `state` while it is open */
};

struct goblin {
    struct goblin_options options; /* resolved: no zeros left; dirs and heads_dir not valid */
    char *heads_dir;
    struct gb_io *io;
    struct gb_drive *drives;
    unsigned drive_count;
    struct gb_state_note state;
    struct gb_uptime uptime;
    bool keeps_keys; /* a cache evicts nothing for lack of RAM; see run_state.h */

    struct gb_budget budget;
    struct gb_pool pool;
    struct gb_slabs slabs;
    struct gb_arena arena;
    struct gb_index *index;
    unsigned forks; /* gb_forks_depth at open; here because every call reads both */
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
    struct gb_unwritten *unwritten; /* while it is being opened; see recovery/unwritten.h */
    uint64_t checkpoint_sequence;   /* of the one that was loaded; 0: none */
    bool closed_cleanly;            /* nothing was written after that */

    _Atomic uint64_t sequence;        /* the last one drawn */
    _Atomic uint64_t next_stream;     /* numbers streams */
    _Atomic uint64_t streaming_bytes; /* reserved by uncommitted streams */
    _Atomic uint64_t pinned_bytes;    /* copied by pins of values in RAM only */
    pthread_mutex_t rescue_lock;      /* one stream is moved from a failed segment at a time */
    uint64_t epoch;
    uint64_t opening_sequence; /* the last one before this epoch's */

    struct gb_tally tally; /* shared adds, and what ended readers had counted */

    pthread_mutex_t readers_lock;
    struct goblin_reader *readers;

    struct gb_worker keeper;
    struct gb_worker sealer;
    struct gb_worker cleaner;
    struct gb_worker checkpointer;
    struct gb_worker warmer;
    void (*round)(struct goblin *store); /* their work, for a store without them; set at open */
    void (*purge)(struct goblin *store); /* removes all that has expired; the same */
    pthread_mutex_t keeper_lock;         /* of what wakes them */
    _Atomic bool keeper_stop;            /* of all */
    _Atomic uint32_t poked;              /* one bit for each thread that has work */
    struct gb_throttle throttle;
    struct gb_cleaning cleaning;
    struct gb_footers footers;
    _Atomic bool expiring;  /* an object has had an expiry since open */
    _Atomic bool forgetful; /* the log may hold objects that the index has let go */
    _Atomic bool warming;
    pthread_mutex_t checkpoint_lock; /* one checkpoint at a time */
    uint64_t heads_salt; /* of the heads file that goes with the checkpoint loaded; 0: none */
    _Atomic uint64_t checkpoint_bytes; /* of the files that are there */
    _Atomic uint64_t heads_bytes;
};

/* ---- shared pieces ------------------------------------------------------------------------- */

/* The time as callers and later openings count it. */
static inline int64_t gb_store_clock_ms(const struct goblin *store)
{
    return store->options.clock(store->options.clock_arg);
}

/* The store's own time: see steady.h. */
static inline int64_t gb_store_now_ms(const struct goblin *store)
{
    struct gb_steady *steady = (struct gb_steady *)(uintptr_t)&store->uptime.steady;
    return store->options.steady_expiry ? gb_steady_now_ms(steady, &store->options)
                                        : gb_store_clock_ms(store);
}

/* As of the last gb_store_now_ms. */
static inline int64_t gb_store_skew_ms(const struct goblin *store)
{
    return atomic_load_explicit(&store->uptime.steady.skew_ms, memory_order_relaxed);
}

/* Turns the description of an item, once its expiry has been judged, into what callers get. */
static inline void gb_store_export_info(const struct goblin *store, struct goblin_info *info)
{
    if (info->expires_ms != 0 && gb_store_skew_ms(store) != 0) {
        info->expires_ms = gb_steady_shift(info->expires_ms, -gb_store_skew_ms(store));
    }
}

/* The time by which expiry is judged. */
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

/* This is a child of the process that opened the store, and must not touch it. */
static inline bool gb_store_is_inherited(const struct goblin *store)
{
    return store->forks != gb_forks_depth;
}

static inline const struct gb_drive *gb_store_drive(const struct goblin *store,
                                                    const struct gb_segment *segment)
{
    return &store->drives[segment->drive];
}

/* What went to the device, or came from it, elsewhere than through a lane or a reader, which count
 * for themselves. `answer`: of the write; 0 where its failure is counted elsewhere. */
static inline void gb_store_count_write(struct goblin *store, uint64_t bytes, int64_t answer)
{
    bool failed = answer < 0 && answer != -ENOSPC && answer != -EDQUOT;
    gb_tally_add_shared(&store->tally, GB_COUNT_write_errors, failed);
    gb_tally_add_shared(&store->tally, GB_COUNT_device_writes, 1);
    gb_tally_add_shared(&store->tally, GB_COUNT_device_write_bytes, bytes);
    gb_admission_charge(&store->admission, bytes);
}

static inline void gb_store_count_sync(struct goblin *store)
{
    gb_tally_add_shared(&store->tally, GB_COUNT_device_syncs, 1);
}

static inline void gb_store_count_read(struct goblin *store, uint64_t bytes)
{
    gb_tally_add_shared(&store->tally, GB_COUNT_device_reads, 1);
    gb_tally_add_shared(&store->tally, GB_COUNT_device_read_bytes, bytes);
}

/* What has been written to identities of drives since it was last counted. */
void gb_store_count_identities(struct goblin *store);

static inline bool gb_expired(int64_t expires_ms, int64_t now_ms)
{
    return expires_ms != 0 && expires_ms <= now_ms;
}

/* The clock is asked only about what expires at all. */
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

void gb_store_log(const struct goblin *store, enum goblin_log_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Opens over a given I/O backend, without background threads (see keeper.h); the tests' door.
 * Owns: io on success and on failure. */
int gb_store_open(struct goblin **out, const struct goblin_options *options, struct gb_io *io,
                  struct goblin_error *error);

/* As a power cut or kill would: frees memory, writes nothing. The tests' other door. */
void gb_store_abandon(struct goblin *store);

/* The arena gets what the rest of the budget leaves. */
void gb_store_rebudget(struct goblin *store);
/* The same, but never more than it has: what a thread finds that is overtaken while it counts gives
 * nothing away that others have just taken. */
void gb_store_tighten(struct goblin *store);

/* Takes `bytes` for one of the budget's accounts, at the arena's cost; false if the account would
 * pass `most`. Given back by subtracting and gb_store_rebudget. May wait for a grace period. */
bool gb_store_take_memory(struct goblin *store, _Atomic uint64_t *account, uint64_t bytes,
                          uint64_t most);

/* Wakes background threads: they have work. */
void gb_store_wake(struct goblin *store, uint32_t whom);

/* Free segments are needed. True: the cleaner has been woken. False: the store has no background
 * threads, and the caller has made their round. No lock is held. */
bool gb_store_ask_cleaner(struct goblin *store);

/* For a damaged value, and for one that a cache reports as a miss because it cannot be read. */
static inline void gb_store_tell_loss(const struct goblin *store, const void *key, size_t key_len)
{
    if (store->options.on_loss != NULL) {
        store->options.on_loss(store->options.on_loss_arg, key, key_len);
    }
}

/* Takes the item out of the index with all its accounts; the bucket is locked and `locked` has
 * found it. */
void gb_store_forget_locked(struct goblin *store, struct gb_locked *locked,
                            const struct gb_item *item);

/* An object expires then from now on (0: never). Until one does nobody looks for the expired. */
static inline void gb_store_note_expiry(struct goblin *store, int64_t expires_ms)
{
    if (expires_ms != 0 && !store->options.keep_expired &&
        !atomic_load_explicit(&store->expiring, memory_order_relaxed)) {
        atomic_store_explicit(&store->expiring, true, memory_order_relaxed);
    }
}

/* The item is about to be forgotten without a record that says so: the log may still hold it. */
static inline void gb_store_forgetful(struct goblin *store, const struct gb_item *item)
{
    if (!gb_item_ram_only(item)) {
        atomic_store_explicit(&store->forgetful, true, memory_order_relaxed);
    }
}

/* Live accounts on disk of an object's record and extents; or that it is in RAM alone. */
void gb_store_disk_born(struct goblin *store, const struct gb_item *item);
void gb_store_disk_died(struct goblin *store, const struct gb_item *item);

/* The object's record has been laid again: the item stays where it is and gets the new place of its
 * payload, `record` a fresh sequence and what amendments have made of it. The bucket is locked. */
void gb_store_move_locked(struct goblin *store, struct gb_item *item, uint64_t place,
                          struct gb_record *record);
/* Gives the key's item the record's version, expiry, flags and marks; if its header is too short
 * for them, a copy that `cursor` lays replaces it. False: the cursor has no room for that. */
bool gb_store_amend_locked(struct goblin *store, struct gb_locked *locked, struct gb_item *item,
                           const struct gb_record *record, struct gb_cursor *cursor);
/* Born and died at once, without touching what an overwrite leaves as it was. */
void gb_store_disk_replaced(struct goblin *store, const struct gb_item *old,
                            const struct gb_item *item);

#endif
