/*
 * Residency decides which bytes of which objects stay in RAM.
 *
 * With the fixed policy, every object keeps a head of head_bytes while memory lasts. With the
 * adaptive policy that head is a minimum, and the remaining memory goes to the bytes with the
 * highest *worth*: accesses x device time saved / bytes. With a link rate, the link's idle time
 * counts as saved time too, and an object can also be resident up to its cover (cover.h).
 *
 * These files implement this, and each explains its algorithm:
 * - residency.c frees memory with a clock hand, which walks the arena's blocks and *cuts*
 *   (shortens) the items that are worth least.
 * - residency_choice.c chooses the block to walk.
 * - residency_space.c moves the hand for new objects and for the other accounts of the budget.
 * - promote.c moves the hand for a *candidate*, an object that is being read from the device.
 * - promote_request.c moves the hand on the maintenance thread, for a hot candidate that needs more
 *   memory than one read can wait for.
 *
 * Lock order: residency -> bucket -> arena. A caller may hold a lane's lock, so the hand only tries
 * those of the lanes.
 */
#ifndef GB_ENGINE_RESIDENCY_H
#define GB_ENGINE_RESIDENCY_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "engine/core/residency/cover.h"
#include "engine/index/arena.h"

struct goblin;

/* Number of upcoming items whose index buckets the clock hand prefetches. */
#define GB_RESIDENCY_PREFETCH 32u

/* Selects the minimum heads that a walk may cut, leaving only the item's header and key. */
enum gb_min_heads {
    GB_MIN_HEADS_KEEP,
    GB_MIN_HEADS_CUT_UNREAD,   /* those of objects that have not been read recently */
    GB_MIN_HEADS_CUT_BY_WORTH, /* those worth less than the threshold */
};

/* Selects the bytes that the clock hand may cut. */
struct gb_demand {
    double threshold; /* bytes whose worth is no higher than this are cut */
    enum gb_min_heads min_heads;
    bool for_puts; /* the memory is for new objects, not for a promotion */
};

/* The request of one hot object that the maintenance thread free memory for it; see
 * promote_request.c. */
struct gb_promote_request {
    _Atomic uint32_t
        blocks; /* blocks that other promotions must leave free; 0: no active request */
    /* A request was made and has not been fulfilled. Stays set after the request expires. */
    bool made;
    uint64_t hash;
    int64_t made_ms;
    int64_t survivor_limit_bytes; /* the request expires when walks have kept so many more bytes */
    struct gb_demand demand;
};

/* The state of the clock hand and the policy. `lock` guards the fields that are not atomic, unless
 * their comment names an owner. */
struct gb_residency {
    pthread_mutex_t lock;
    struct gb_cursor hot;  /* allocates items that have more than their minimum head */
    struct gb_cursor cold; /* allocates surviving minimum heads and headers */
    uint32_t block;        /* the block being walked; GB_NO_BLOCK: none */
    uint32_t offset;       /* position of the next item in `block` */
    /* [prefetch_first, prefetch_end) holds the key hashes of the next items. */
    uint32_t prefetch_first;
    uint32_t prefetch_end;
    uint64_t prefetch_hash[GB_RESIDENCY_PREFETCH];
    int64_t prefetch_ms;       /* those items are removed if they have expired by this time */
    int64_t credit;            /* bytes that walks for candidates have freed, not yet spent */
    double threshold;          /* the worth up to which bytes are cut for new objects */
    uint32_t walked_fixed;     /* its headers and keys when the walk of `block` began */
    uint32_t walked_kept;      /* bytes of `block` that have survived so far */
    uint32_t last_kept;        /* bytes kept of the last live item that the hand met */
    int64_t copy_budget_bytes; /* copying that large candidates may still cause; see promote.c */
    _Atomic uint32_t spare_target; /* blocks that the maintenance thread keeps free for puts */
    _Atomic uint32_t renewals;     /* blocks that puts requested since the last maintenance tick */
    _Atomic bool starved;          /* a put found no free block since the last maintenance tick */
    bool urgent; /* the hand walks even if pinned blocks make it exceed the budget */
    _Atomic uint32_t waiting_callers; /* threads to which the maintenance thread yields `lock` */
    _Atomic uint32_t small_pause;     /* reads of small objects to skip before the next attempt */
    uint32_t small_backoff;           /* the length of the last such pause */
    struct gb_promote_request promote_request;
    struct gb_cover cover;
    /* Maintenance ticks since spare_target was last too low or changed. Owned by that thread. */
    uint32_t calm_ticks;
    _Atomic uint32_t epoch;          /* each new epoch halves all access counts */
    _Atomic bool has_counts;         /* some object has had an access count since the open */
    _Atomic uint64_t epoch_requests; /* requests since the epoch began */
};

void gb_residency_init(struct gb_residency *residency);
void gb_residency_fini(struct gb_residency *residency);

/* Blocks that promotions leave free, in addition to spare_target. While it walks a block, the hand
 * may need one hot and one cold block for the survivors. */
#define GB_RESIDENCY_RESERVE 2u

/* Blocks of the budget that only the hand may use, because a moved item exists twice for a
 * while. */
#define GB_RESIDENCY_HAND 2u

/* One more block of the budget stays unused, because an account may grow while readers still pin
 * the blocks that would be freed for it. */
#define GB_RESIDENCY_MARGIN 1u

/* Blocks of address space beyond the budget, so that the hand can always copy a surviving item. */
#define GB_RESIDENCY_EXTRA 16u

/* Returns how many payload bytes of a new object are resident: its minimum head. */
uint32_t gb_residency_initial(const struct goblin *store, uint64_t size);

/* ---- access counts -------------------------------------------------------------------------- */

/* An item's `heat` byte holds an access count in its upper four bits, and in its lower four bits
 * the epoch in which the count was stored. The count saturates at this value. */
#define GB_HEAT_MAX 15u

/* Returns the access count, halved once for each epoch that has passed since it was stored. */
static inline unsigned gb_heat_count(uint8_t heat, uint32_t epoch)
{
    if (heat >> 4 == 0) {
        return heat == GB_HEAT_READ_ONCE + (epoch & 7u) ? 1 : 0;
    }
    return (unsigned)(heat >> 4) >> ((epoch - heat) & 15u);
}

/* Returns the access count without that decay. Eviction uses it (gc/reinsertion.c), because any
 * number of epochs can pass before the cleaner reaches an object. */
static inline unsigned gb_heat_stored(uint8_t heat)
{
    return heat >> 4;
}

/* Returns how often the count lets a cache reinsert the object instead of evicting it: 0 to 4. */
static inline unsigned gb_heat_reinsertions(uint8_t heat)
{
    const unsigned count = gb_heat_stored(heat);
    return count > 0 ? 32 - (unsigned)__builtin_clz(count) : 0;
}

/* Returns the heat of a count above 0 in the first epoch of a run. */
static inline uint8_t gb_heat_of_count(unsigned count)
{
    return (uint8_t)(count << 4);
}

static inline uint8_t gb_heat_halved(uint8_t heat)
{
    return gb_heat_stored(heat) > 1 ? (uint8_t)(gb_heat_stored(heat) / 2 << 4 | (heat & 15u)) : 0;
}

/* Returns `heat` as if it had been stored `epochs` earlier. */
static inline uint8_t gb_heat_aged(uint8_t heat, uint32_t epochs)
{
    return gb_heat_stored(heat) > 0 ? (uint8_t)((heat & ~15u) | ((heat - epochs) & 15u)) : 0;
}

/* Counts an access and returns the new count. Concurrent updates may be lost. Once the count has
 * reached `sample_from`, it is stored only if `sampled` is set, so that most accesses do not dirty
 * the item's cache line. */
static inline unsigned gb_heat_touch_sampled(struct gb_item *item, uint32_t epoch,
                                             unsigned sample_from, bool sampled)
{
    uint8_t heat = atomic_load_explicit(&item->accesses, memory_order_relaxed);
    if (heat == GB_HEAT_UNASKED) {
        atomic_store_explicit(&item->accesses, (uint8_t)(GB_HEAT_READ_ONCE + (epoch & 7u)),
                              memory_order_relaxed);
        return 1;
    }
    unsigned count = gb_heat_count(heat, epoch);
    bool writes = count < sample_from || sampled;
    if (count < 15) {
        count++;
    }
    uint8_t next = (uint8_t)(count << 4 | (epoch & 15u));
    if (writes && next != heat) {
        atomic_store_explicit(&item->accesses, next, memory_order_relaxed);
    }
    return count;
}

/* Counts an access, without sampling, and returns the new count. */
static inline unsigned gb_heat_touch(struct gb_item *item, uint32_t epoch)
{
    return gb_heat_touch_sampled(item, epoch, 16, true);
}

/* Records that an object gets an access count. Only the first call dirties the cache line. */
static inline void gb_residency_note_count(struct gb_residency *residency)
{
    if (!atomic_load_explicit(&residency->has_counts, memory_order_relaxed)) {
        atomic_store_explicit(&residency->has_counts, true, memory_order_relaxed);
    }
}

/* Adds `requests` to the current epoch, and starts a new one after about six per object. */
void gb_residency_tick(struct goblin *store, uint64_t requests);

/* ---- freeing memory ------------------------------------------------------------------------- */

/* Adapts spare_target to the number of blocks that puts have taken recently, and returns it.
 * Threads: the maintenance thread, once per tick. */
uint32_t gb_residency_update_spare_target(struct goblin *store);

/* While the budget is tight, seals the arena blocks of idle lanes, so that the hand can reach them.
 * A busy lane gives its blocks up when they are full. Never waits for a lane's lock. */
void gb_residency_seal_lanes(struct goblin *store);

/* Returns a cursor with space for an item of `bytes`, which does not fit in the lane's cursor
 * `own`. That is `own` with a new block, or else the hand's, with the residency lock held. Pass it
 * to gb_residency_release_cursor. Returns NULL if memory is full. With `nowait`, never waits or
 * moves the hand, and so can fail where a waiting call would succeed.
 * Blocks: may wait for an RCU grace period, so it must not be called in a read-side section. */
struct gb_cursor *gb_residency_acquire(struct goblin *store, struct gb_cursor *own, uint32_t bytes,
                                       bool nowait);
void gb_residency_release_cursor(struct goblin *store, const struct gb_cursor *cursor);

/* Opens a new block for the cursor, and moves the hand as far as that takes. Returns false if
 * memory is full. Threads: recovery. */
bool gb_residency_renew(struct goblin *store, struct gb_cursor *cursor);

/* Moves the hand until `blocks` blocks are free or only wait to be released. Returns false if no
 * more can be freed. */
bool gb_residency_reclaim(struct goblin *store, uint32_t blocks);

/* Frees memory for the promotion request, if there is one. Threads: the maintenance thread. */
void gb_residency_serve_promote_request(struct goblin *store);

/* Frees dead items by finishing the current walk, or else by walking one sparsely filled block.
 * Cuts no minimum head, and other bytes only of objects whose access count is 0. Returns false if
 * there is no such block. */
bool gb_residency_compact(struct goblin *store);

/* While more than half of the used memory is dead, compacts it until `blocks` blocks are ready for
 * reuse. Overwrites would otherwise take new memory up to the limit, and the kernel can take
 * milliseconds to provide a huge page. Cuts no item. */
void gb_residency_recycle(struct goblin *store, uint32_t blocks);

/* Returns the bytes by which the arena exceeds its part of the budget. Walked blocks that readers
 * pin do not count. */
uint64_t gb_residency_deficit(struct goblin *store);

/* Moves the hand until there is no deficit, or until this call has freed `enough_bytes`, which
 * leaves the rest to concurrent callers. If it can do neither, returns whether the deficit is at
 * most `max_deficit`. That is no target, because other threads may have reduced it since.
 * Blocks: may wait for an RCU grace period. */
bool gb_residency_shrink(struct goblin *store, uint64_t max_deficit, uint64_t enough_bytes);

/* Waits for an RCU grace period, then frees the unpinned blocks that were walked before it. */
void gb_residency_release(struct goblin *store);

/* ---- promotion ----------------------------------------------------------------------------- */

/* A promotion in progress: a larger copy of an item, which is allocated in the arena and is being
 * filled with payload. The index does not point to the copy yet. */
struct gb_promotion {
    uint64_t place; /* location of the copy in the arena; 0: none */
    /* The original item's sequence number, which reveals a change of the object. */
    uint64_t sequence;
    /* Payload bytes that the copy will hold, and those that it holds so far. */
    uint32_t resident;
    uint32_t filled;
};

/* Attempts to promote `item`, completely if it fits in a block or a span. `count` is its access
 * count, including this access. The item must be pinned or a private copy. If this returns true,
 * the caller must fill and finish *promotion, or drop it. */
bool gb_residency_admit(struct goblin *store, const struct gb_item *item, unsigned count,
                        struct gb_promotion *promotion);

/* Allocates memory for the first `resident` bytes of an object that the open loaded without
 * payload. Returns 1 if the caller must now fill and finish *promotion, or drop it. Returns 0 if
 * the object is gone, has changed, already has those bytes, or needs a span and cannot get one.
 * Returns -ENOMEM if memory is full. */
int gb_residency_restore(struct goblin *store, struct goblin_slice key, uint64_t sequence,
                         uint32_t resident, struct gb_promotion *promotion);

/* Returns the address of the copy's first payload byte. */
unsigned char *gb_promotion_bytes(struct goblin *store, const struct gb_promotion *promotion);

/* Points the index to the copy, unless the object has changed. All `resident` bytes must have been
 * filled in. */
void gb_residency_finish(struct goblin *store, struct gb_promotion *promotion);
/* Ends a promotion without publishing its copy. Does nothing if there is no copy. */
void gb_residency_drop(struct goblin *store, struct gb_promotion *promotion);

#endif
