/*
 * A callback for each object that a cache evicts, with its key. Use it to invalidate derived data,
 * to move the object elsewhere, or for logging.
 *
 * It reports each object that goblin_stats counts in left_disk, left_ram or left_admission, once,
 * from the moment the callback is set. It does not report objects that are deleted, replaced,
 * cleared, expired or lost with a drive.
 */
#ifndef GOBLIN_EVICTION_H
#define GOBLIN_EVICTION_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

enum goblin_eviction_cause {
    GOBLIN_EVICTION_DISK = 0,      /* the disk is full, and the object was among the oldest */
    GOBLIN_EVICTION_RAM = 1,       /* keys fill the memory, and it was among the oldest */
    GOBLIN_EVICTION_ADMISSION = 2, /* it was in RAM only; see "Admission" in <goblin/goblin.h> */
};

struct goblin_eviction {
    struct goblin_slice key; /* valid until the callback returns */
    struct goblin_info info; /* what goblin_stat would have returned before the eviction */
    int64_t now_ms;          /* by the store's clock, like `info.expires_ms` */
    enum goblin_eviction_cause cause;
};

/* Called after the object has been evicted: a get that starts now misses, or finds a newer value.
 * Threads: the store's own, or any that is writing to the store; one call at a time.
 * Blocks:  must not block, and must be quick. The store holds locks during the call, and writers
 *          that need free space wait for it. Copy what you need and process it elsewhere. It must
 *          not call into any store. */
typedef void (*goblin_evicted_fn)(void *arg, const struct goblin_eviction *eviction);

/* Sets the eviction callback, replacing any previous one. NULL removes it. `arg` is passed to it.
 * When this returns, the previous callback is not running and will not be called again. A store
 * opens without a callback, and then the feature costs nothing.
 * Threads: any, but not from within the callback.
 * Blocks:  while the callback is running. */
void goblin_watch_evictions(struct goblin *store, goblin_evicted_fn evicted, void *arg);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

/* In each eviction, `info` takes `info_size` bytes (at most 1024), and the later fields follow. */
void goblin_watch_evictions_sized(struct goblin *store, goblin_evicted_fn evicted, void *arg,
                                  size_t info_size);

#ifdef __cplusplus
}
#endif

#endif
