/*
 * The eviction policy of a cache (ADR 52): popular objects are *reinserted*, that is, moved from
 * the oldest end of the log to its newest end. This file only decides which; its callers move them.
 *
 * Terms: The log consists of *segment* files, which are appended to in several *lanes*. A segment's
 * *generation* is the sequence number at which it was opened. The *victim* is the segment that is
 * being evicted, and the *mover* holds the state of the copying. A long value is written as a
 * *stream* of pieces, its *extents*, which can be in many segments. A large collection is stored as
 * an *owner*, the object under the user's key, and hidden objects called *parts* (base/parts.h).
 *
 * Problem: The log is evicted in the order in which it was written. An object that is being read
 * stays only if it is copied, which wears the drive and frees nothing for the writers.
 *
 * Method: An object is reinserted if its stored access count is above 0, and the move halves that
 * count. So one read earns one reinsertion, and fifteen earn four. There are three special cases:
 * - For a value in extents, the limits below are checked when its first extent moves, and the count
 *   is halved when its last one does.
 * - A new value can begin in an old segment, if its lane was idle. That beginning is moved as if it
 *   had been read.
 * - Parts have at least as many reinsertions left as their owner.
 *
 * Each byte that is put earns two bytes of *credit* for moves, up to half of the store. While
 * writers wait for space, each victim must also free an eighth of its size. The bytes by which
 * victims fall short of that add up to the *arrears*. Some arrears are allowed, so that a few
 * popular segments in a row can pass. An object with more reinsertions left may exceed both limits
 * by more, its *overdraft*, so the least popular are dropped first. While unfinished streams keep
 * most segments from being freed, only the most popular objects are moved, or none, because moves
 * would spread the streams' extents over yet more segments.
 *
 * Three limits apply, and a move must fit all of them:
 *
 *     limit    protects         is restored by                          overdraft
 *     budget   the drive        time (write_budget.h)                   the same for all objects
 *     credit   the drive        puts                                    by reinsertions left
 *     arrears  waiting writers  victims that free more than an eighth,  by reinsertions left
 *                               or an eviction without waiting writers
 *
 * For example, a store of 8 GiB opens with 4 GiB of credit. If 5 GiB are moved and then 512 MiB are
 * put, it has 4 - 5 + 1 = 0, so objects with one reinsertion left are evicted. Those with two,
 * three and four are moved until the credit is -1, -2 and -4 GiB.
 *
 * With segments of 16 MiB and waiting writers, each victim may move 14 MiB. One that moves all 16
 * adds 2 MiB to the *arrears*. At 4 MiB, in the third such victim, objects with one reinsertion
 * left are evicted, and at 32 MiB those with four.
 *
 * Invariants: Evictions move at most twice the bytes that are put, plus the store's size. A waiting
 * writer's delay depends on the sizes of a segment and of one value, but not of the store.
 */
#include "engine/gc/reinsertion.h"

#include <stdlib.h>

#include "base/parts.h"
#include "engine/disk/segment_hold.h"
#include "engine/log/throttle.h"
#include "engine/write/write_budget.h"

#define CREDIT_PER_BYTE      2u           /* so moves at most triple the bytes written */
#define CREDIT_SHARE         2u           /* the credit is at most 1/2 of the store */
#define FREED_SHARE          8u           /* waiting writers get 1/8 of each victim */
#define ARREARS_MIN_BYTES    (4 * GB_MIB) /* by which the victims may fall short of that */
#define FAR_SHARE            8u           /* see is_far_ahead */
#define RESERVE_MIN_SEGMENTS 24u          /* a smaller cache cannot afford a reserve */

/*
 * By the number of reinsertions that an object has left: how far it may exceed max_arrears, in
 * quarters of that. With segments of 16 MiB:
 *
 *     access count  left    overdraft  evicted at arrears of  whole victims moved in a row
 *     0             0       unused     always                 0
 *     1             1       0          4 MiB                  2
 *     2 to 3        2       1          5 MiB                  2
 *     4 to 7        3       4          8 MiB                  4
 *     8 to 15       4       28         32 MiB                 16
 *
 * The steps make the least popular objects go first. The last is steep, because the highest count
 * may stand for any number of reads. It is finite, because it bounds a writer's wait: 16 victims
 * and the usual share of the next are 270 MiB of moves.
 */
static const int64_t wait_overdrafts[GB_REINSERTIONS_MAX + 1] = {0, 0, 1, 4, 28};

/* Returns the arrears at which objects with one reinsertion left are evicted. */
static int64_t max_arrears(uint64_t victim_bytes)
{
    return (int64_t)gb_max(ARREARS_MIN_BYTES, victim_bytes / 4);
}

/* Returns the bytes that a victim may move without adding to the arrears: 7/8 of its size. */
static int64_t usual_share(uint64_t victim_bytes)
{
    return (int64_t)(victim_bytes / FREED_SHARE * (FREED_SHARE - 1));
}

/* Returns the size of the records that have been put since the open. */
static uint64_t count_put_bytes(const struct goblin *store)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        const struct gb_counters *counters = &store->lanes[i].counters;
        bytes += gb_counters_get(counters, GB_COUNT_put_bytes) +
                 gb_counters_get(counters, GB_COUNT_put_key_bytes) +
                 gb_counters_get(counters, GB_COUNT_puts) * GB_RECORD_HEADER;
    }
    return bytes;
}

/* Returns whether a client that downloads a large value would keep the segment from becoming free.
 * A running read always counts. A *pin*, a handle that keeps a value readable, counts only if the
 * cache has a reserve of free segments, because a pin may last forever. */
bool gb_reinsertion_is_downloaded(const struct goblin *store, const struct gb_segment *segment)
{
    return segment->writing.has_extents && (atomic_load(&store->cleaning.reinsertion.reserve) > 0
                                                ? gb_segment_is_in_use(segment)
                                                : atomic_load(&segment->readers) > 0);
}

struct oldest {
    const struct goblin *store;
    uint64_t generation;
    bool is_downloaded;
};

static bool note_if_oldest(void *arg, struct gb_segment *segment)
{
    struct oldest *oldest = arg;
    if (segment->status == GB_SEGMENT_SEALED && segment->generation < oldest->generation) {
        oldest->generation = segment->generation;
        oldest->is_downloaded = gb_reinsertion_is_downloaded(oldest->store, segment);
    }
    return false;
}

/* Sets the *reserve*, the free segments that puts leave for moves in addition to the one that
 * garbage collection always keeps. The copy of a victim can need two segments, so the reserve is
 * normally one. A victim that is being downloaded does not become free after its move, so the
 * reserve is then two. Once disk or memory is half full, puts also leave a part of the write budget
 * to the moves. */
void gb_reinsertion_reserve(struct goblin *store)
{
    if (store->options.mode != GOBLIN_MODE_CACHE) {
        return;
    }
    struct gb_segments *segments = &store->segments;
    struct oldest oldest = {.store = store, .generation = UINT64_MAX};
    (void)gb_segments_visit(segments, 0, note_if_oldest, &oldest);
    uint32_t usable = gb_segments_usable_count(segments);
    uint32_t reserve = 0;
    if (usable >= RESERVE_MIN_SEGMENTS) {
        reserve = oldest.is_downloaded ? 2 : 1;
    }
    atomic_store_explicit(&store->cleaning.reinsertion.reserve, reserve, memory_order_relaxed);
    gb_write_budget_keep_for_moves(&store->admission,
                                   gb_segments_used_count(segments) > usable / 2 ||
                                       gb_catalog_fill(store) > 0.5);
}

void gb_reinsertion_stop(struct goblin *store)
{
    store->cleaning.reinsertion.spent_bytes = INT64_MAX / 2;
}

static bool count_if_streaming(void *arg, struct gb_segment *segment)
{
    uint32_t *streaming = arg;
    if (atomic_load(&segment->pending) > 0) {
        (*streaming)++;
    }
    return false;
}

/* Returns how many reinsertions an object must have left to be moved. That is 1, unless unfinished
 * streams hold over half of the segments. It is then the maximum, and beyond two thirds more than
 * any object has. */
static unsigned find_min_reinsertions(struct gb_segments *segments, uint32_t usable)
{
    uint32_t streaming = 0;
    (void)gb_segments_visit(segments, 0, count_if_streaming, &streaming);
    if (2 * streaming <= usable) {
        return 1;
    }
    return 3 * streaming > 2 * usable ? GB_REINSERTIONS_MAX + 1 : GB_REINSERTIONS_MAX;
}

struct gb_reinsertion_limits gb_reinsertion_begin(const struct gb_mover *mover,
                                                  uint64_t victim_bytes)
{
    struct goblin *store = mover->store;
    struct gb_reinsertion *reinsertion = &store->cleaning.reinsertion;
    struct gb_segments *segments = &store->segments;
    uint64_t put_bytes = count_put_bytes(store);
    reinsertion->spent_bytes -=
        gb_min(reinsertion->spent_bytes, CREDIT_PER_BYTE * (put_bytes - reinsertion->put_bytes));
    reinsertion->put_bytes = put_bytes;
    if (atomic_load(&store->cleaning.waiting) == 0 && !gb_throttle_has_delayed(store)) {
        reinsertion->arrears_bytes = 0;
    }
    uint32_t usable = gb_segments_usable_count(segments);
    /* Evictions for memory move with the purpose GB_MOVE_PAST_WATERMARK. If memory is the limit, an
     * object passes through a log that is only as long as the live records. With more credit than
     * half of those, one burst of moves could pass them all and evict what has just been put. */
    uint64_t log_bytes = mover->purpose == GB_MOVE_PAST_WATERMARK
                             ? gb_segments_live_bytes(segments)
                             : usable * segments->segment_bytes;
    uint64_t max_credit = log_bytes / CREDIT_SHARE;
    int64_t credit = (int64_t)max_credit - (int64_t)reinsertion->spent_bytes;
    return (struct gb_reinsertion_limits){
        .budget_bytes = gb_write_budget_begin_moves(store),
        .credit_bytes = credit,
        .overdraft_bytes = (int64_t)(max_credit / GB_REINSERTIONS_MAX),
        .min_reinsertions = find_min_reinsertions(segments, usable),
        .victim_bytes = victim_bytes,
        .wait_bytes = usual_share(victim_bytes) + max_arrears(victim_bytes) -
                      (int64_t)reinsertion->arrears_bytes,
    };
}

void gb_reinsertion_end(const struct gb_reinsertion_limits *limits, const struct gb_mover *mover,
                        uint64_t passed_bytes)
{
    struct gb_reinsertion *reinsertion = &mover->store->cleaning.reinsertion;
    gb_write_budget_end_moves(&mover->store->admission, mover->cost_bytes);
    reinsertion->spent_bytes += mover->moved_bytes;
    if (mover->purpose == GB_MOVE_PAST_WATERMARK) {
        /* The overdraft shrinks with the live records. A larger debt would evict even the objects
         * that new credit can pay for. */
        reinsertion->spent_bytes =
            gb_min(reinsertion->spent_bytes, gb_segments_live_bytes(&mover->store->segments));
    }
    uint64_t arrears = reinsertion->arrears_bytes + mover->cost_bytes;
    arrears -= gb_min(arrears, (uint64_t)usual_share(passed_bytes));
    /* Limit the arrears, so that the move of one very long value does not cause the eviction of
     * many later objects. */
    int64_t max =
        max_arrears(limits->victim_bytes) / 4 * (4 + wait_overdrafts[GB_REINSERTIONS_MAX]) +
        usual_share(limits->victim_bytes);
    reinsertion->arrears_bytes = gb_min(arrears, (uint64_t)max);
}

bool gb_reinsertion_is_ample(const struct gb_reinsertion_limits *limits,
                             const struct gb_mover *mover, uint64_t bytes)
{
    return limits->min_reinsertions == 1 &&
           (int64_t)(mover->cost_bytes + bytes) <= limits->budget_bytes &&
           (int64_t)(mover->moved_bytes + bytes) <= limits->credit_bytes &&
           (int64_t)(mover->cost_bytes + bytes) <= limits->wait_bytes;
}

/* Returns whether the value's first extent has moved to a segment that is newer than the victim.
 * The *side* data of an item, the object's entry in the index, is its list of extents. */
static bool has_begun_to_move(const struct gb_mover *mover, const struct gb_item *item)
{
    struct gb_extent first;
    return gb_item_side_len(item) > GB_EXTENTS_HEADER &&
           gb_extent_decode(&first, gb_item_side(item) + GB_EXTENTS_HEADER) == 0 &&
           first.generation > mover->segment->generation;
}

/* Returns whether the value begins in the victim, but continues in a segment that is nearer to the
 * newest end of the log than to the victim. */
static bool has_only_old_beginning(const struct gb_mover *mover, const struct gb_item *item)
{
    const uint64_t victim = mover->segment->generation;
    struct gb_extent extent;
    for (uint32_t at = GB_EXTENTS_HEADER;
         at < gb_item_side_len(item) && gb_extent_decode(&extent, gb_item_side(item) + at) == 0;
         at += GB_EXTENT_SIZE) {
        if (extent.generation != victim) {
            uint64_t head = atomic_load_explicit(&mover->store->sequence, memory_order_relaxed);
            return at > GB_EXTENTS_HEADER && extent.generation > victim + (head - victim) / 2;
        }
    }
    return false;
}

struct distance {
    uint64_t from; /* generations */
    uint64_t to;
    uint32_t between; /* segments */
    uint32_t all;
};

static bool add_to_distance(void *arg, struct gb_segment *segment)
{
    struct distance *distance = arg;
    if (gb_segment_is_log(segment)) {
        distance->all++;
        if (segment->generation > distance->from && segment->generation <= distance->to) {
            distance->between++;
        }
    }
    return false;
}

/* Returns whether over an eighth of the log is evicted between the victim and that segment. */
static bool is_far_ahead(const struct gb_mover *mover, uint64_t generation)
{
    struct distance distance = {.from = mover->segment->generation, .to = generation};
    (void)gb_segments_visit(&mover->store->segments, 0, add_to_distance, &distance);
    return distance.between > distance.all / FAR_SHARE;
}

/* A change of a collection rewrites the owner and only its smallest parts, so an unread owner can
 * be much newer than its other parts. Such a part gets one reinsertion, or the collection would be
 * lost long before the owner's turn. A part gets none if its unread owner is about to be evicted
 * too. */
unsigned gb_reinsertion_count_of_owner(const struct gb_mover *mover, struct goblin_slice key)
{
    const int slot = gb_parts_slot_of(key);
    if (slot < 0) {
        return 0;
    }
    struct goblin *store = mover->store;
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_owner(key, buffer);
    struct gb_lookup lookup;
    const struct gb_item *owner = gb_catalog_lock(store, name.data, name.len, &lookup);
    struct goblin_info info = {};
    unsigned reinsertions = 0;
    uint64_t generation = 0;
    if (owner != NULL && !gb_item_ram_only(owner)) {
        gb_item_describe(owner, &info);
        reinsertions = gb_heat_reinsertions(atomic_load(&owner->accesses));
        generation = gb_segment_at(&store->segments, atomic_load(&owner->place))->generation;
    }
    gb_catalog_unlock(&lookup);
    if ((gb_parts_slots(info.marks, info.flags) >> slot & 1) == 0) {
        return 0;
    }
    return reinsertions == 0 && is_far_ahead(mover, generation) ? 1 : reinsertions;
}

bool gb_reinsertion_keeps(const struct gb_reinsertion_limits *limits, const struct gb_mover *mover,
                          const struct gb_item *item, unsigned reinsertions_of_owner)
{
    unsigned reinsertions =
        gb_heat_reinsertions(atomic_load_explicit(&item->accesses, memory_order_relaxed));
    reinsertions = (unsigned)gb_max(reinsertions, reinsertions_of_owner);
    if (reinsertions == 0 && has_only_old_beginning(mover, item)) {
        reinsertions = 1;
    }
    if (reinsertions < limits->min_reinsertions) {
        return false;
    }
    int64_t credit = limits->credit_bytes - (int64_t)mover->moved_bytes;
    if (has_begun_to_move(mover, item)) { /* finish it; others have spent credit since */
        return credit + reinsertions * limits->overdraft_bytes >= 0;
    }
    bool only_list = gb_mover_leaves_payload(mover, gb_item_form(item), gb_item_size(item));
    int64_t bytes = (int64_t)gb_span(gb_item_key_len(item),
                                     only_list ? gb_item_side_len(item) : gb_item_size(item));
    int64_t cost = (int64_t)mover->cost_bytes;
    unsigned overdrafts = reinsertions < GB_REINSERTIONS_MAX ? reinsertions - 1 : reinsertions;
    return cost + bytes <= limits->budget_bytes &&
           bytes <= credit + overdrafts * limits->overdraft_bytes &&
           cost < limits->wait_bytes +
                      max_arrears(limits->victim_bytes) / 4 * wait_overdrafts[reinsertions];
}

static int compare_generations(const void *a, const void *b)
{
    const struct gb_extent *x = a;
    const struct gb_extent *y = b;
    return gb_order_u64(x->generation, y->generation);
}

/* A value's extents in the order of the log. Each `len` is reused to count the segments from that
 * extent up to the next one. */
struct stretches {
    struct gb_extent *extents;
    uint32_t count;
};

/* Counts the segment for the last extent that is not newer than it, found by binary search. */
static bool count_in_stretch(void *arg, struct gb_segment *segment)
{
    const struct stretches *stretches = arg;
    uint32_t low = 0;
    for (uint32_t high = gb_segment_is_log(segment) ? stretches->count : 0; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        if (stretches->extents[middle].generation <= segment->generation) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low > 0) {
        stretches->extents[low - 1].len++;
    }
    return false;
}

/* Garbage collection moves single extents, so their order in the log need not be that in the value.
 * The extent that counts as the last is the one before the longest stretch of the log without any.
 * For example, with extents in the segments 1, 2 and 90 of 100, it is the one in segment 2: the
 * extent in segment 90 has already been moved. */
bool gb_reinsertion_is_last_extent(const struct gb_mover *mover, struct gb_extent *extents,
                                   uint32_t count)
{
    qsort(extents, count, sizeof(*extents), compare_generations);
    if (count == 0 || extents[count - 1].generation <= mover->segment->generation) {
        return true;
    }
    for (uint32_t i = 0; i < count; i++) {
        extents[i].len = 0;
    }
    (void)gb_segments_visit(&mover->store->segments, 0, count_in_stretch,
                            &(struct stretches){extents, count});
    const struct gb_extent *last = extents;
    for (uint32_t i = 1; i < count; i++) {
        last = extents[i].len > last->len ? &extents[i] : last;
    }
    return last->generation == mover->segment->generation;
}
