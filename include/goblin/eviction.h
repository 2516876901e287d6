/*
 * Being told of every object that leaves a cache for lack of room, with its key: to invalidate what
 * was made of it, to move it elsewhere, or to log it.
 *
 * Told is what goblin_stats counts as left_disk, left_ram or left_admission from then on, each
 * object once. What is deleted, replaced, cleared, expired, or lost with a drive is not told.
 */
#ifndef GOBLIN_EVICTION_H
#define GOBLIN_EVICTION_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

enum goblin_eviction_cause {
    GOBLIN_EVICTION_DISK = 0,      /* the disk is full, and it was among the oldest */
    GOBLIN_EVICTION_RAM = 1,       /* there is not even room for its key */
    GOBLIN_EVICTION_ADMISSION = 2, /* it was in RAM alone (<goblin/goblin.h>, "Admission") */
};

struct goblin_eviction {
    struct goblin_slice key; /* lives until the call returns */
    struct goblin_info info; /* as goblin_stat would have told it before */
    int64_t now_ms;          /* by the store's clock, as `info.expires_ms` is */
    enum goblin_eviction_cause cause;
};

/* Called when the object is gone: a get that begins now misses it, or finds a newer value.
 * Threads: any, the store's own and those that store something; one call at a time.
 * Blocks:  must not, and must be quick: the store holds locks meanwhile, and those who need room
 *          wait. Copy what is wanted and look at it elsewhere. Must not call into any store. */
typedef void (*goblin_evicted_fn)(void *arg, const struct goblin_eviction *eviction);

/* Has `evicted` called from now on, in place of whoever was told before; NULL: nobody is. When this
 * returns, the one before is not being called, and will not be. Nobody at first: it costs nothing.
 * Blocks: while a call is under way; so not from within one. */
GOBLIN_SIZED void goblin_watch_evictions(struct goblin *store, goblin_evicted_fn evicted,
                                         void *arg);

/* ---- with the sizes of structs: see <goblin/version.h> --------------------------------------- */

/* The fields of an eviction behind `info` follow an info of `info_size` bytes, 1024 at most. */
void goblin_watch_evictions_sized(struct goblin *store, goblin_evicted_fn evicted, void *arg,
                                  size_t info_size);

#ifndef GOBLIN_NO_INLINE
static inline void goblin_watch_evictions(struct goblin *store, goblin_evicted_fn evicted,
                                          void *arg)
{
    goblin_watch_evictions_sized(store, evicted, arg, sizeof(struct goblin_info));
}
#endif

#ifdef __cplusplus
}
#endif

#endif
