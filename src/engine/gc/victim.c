/*
 * Chooses the segment that garbage collection empties next.
 *
 * Problem: Freeing a segment costs a copy of its live data. The cleaner should gain much space for
 * few copies, and must not make matters worse while a drive returns errors.
 *
 * Method: Segments are ranked by benefit and cost, as in Rosenblum and Ousterhout's log-structured
 * file system: space gained × age ÷ (segment size + bytes to move). Age counts because objects that
 * have survived for long are likely to stay. The gain includes space that holds no record: the
 * padding of small flushes, and the unwritten end of a segment that was open when the store was
 * closed or killed (ADR 25). Expired objects count as dead once they are measured
 * (expired_space.h).
 *
 * Store mode moves all live objects, so a segment is worth collecting as soon as a little of it is
 * dead. A cache does that only for mostly dead segments, so that overwritten objects do not push
 * out the others. Without such a segment, it evicts the oldest. A volatile store likewise leaves
 * segments with little garbage alone for as long as it can evict (evict_volatile.c).
 *
 * Tombstones are dropped only with the oldest segment of their lane. Moving the live segments
 * before them frees nothing, so it begins while writers still have free space.
 *
 * Invariants: A segment is skipped while its drive has an outage or its back-off lasts. No more
 * data is moved while an emptied segment cannot be freed. A cache does not evict objects that a
 * pause of a few seconds would save.
 */
#include "engine/gc/victim.h"

#include "base/assert.h"
#include "engine/gc/expired_space.h"
#include "engine/gc/reinsertion.h"
#include "engine/gc/rewrite.h"
#include "engine/log/lane_reserve.h"
#include "engine/write/write_budget.h"

#define STORE_GARBAGE_SHARE  32u /* store mode collects a segment once 1/32 of it can be gained */
#define CACHE_LIVE_SHARE     2u  /* a cache collects a segment that is at most 1/2 live */
#define CACHE_GARBAGE_SHARE  4u  /* and of which at least 1/4 can be gained */
#define UNUSED_SHARE         16u /* space without records counts from 1/16 of a segment on */
#define SEGMENT_OVERHEAD     (32 * GB_KIB) /* headers, footer, and the margin that a lane leaves */
#define DELETE_GARBAGE_BYTES (8 * GB_KIB)  /* a copy may lose less than this to padding */
#define ENTRY_GROWTH_BYTES   8u            /* a move may lengthen the summary entry of a record */
#define TOMBSTONE_SHARE      16u /* a lane has too many tombstones above 1/16 of its log */
#define MOVES_PER_TOMBSTONE  3u  /* live bytes that are moved ahead to drop one byte of them */

/* Factors that rank three classes of segments above all others, in this order. An ordinary score is
 * at most an age, which is a 64-bit number. */
#define URGENT_FIRST  0x1p240
#define DEAD_FIRST    0x1p160
#define FAILING_FIRST 0x1p80

/* Totals over the segments of one lane. */
struct lane_overview {
    uint64_t oldest;    /* generation of the oldest segment that is not hidden; UINT64_MAX: none */
    uint64_t log_bytes; /* total size of its segments */
    uint64_t live_bytes;
    /* Size of its tombstones and other records that move while an older segment exists. */
    uint64_t kept_bytes;
    uint64_t largest_bytes; /* size of the largest record in its sealed segments */
    bool open;              /* it has a segment to append to */
};

/* An overview of the log. A first walk of the segment table computes it, and a second makes the
 * choice. In between, lanes may open and seal segments, but only the cleaner, which is the caller,
 * removes one. */
struct overview {
    const struct goblin *store;
    struct lane_overview lanes[GB_LANES_MAX];
    uint64_t newest; /* generation of the newest segment */
    unsigned newest_lane;
    uint32_t free_count;
    bool lacks_file;    /* some segment is unused only while its drive's directory fails */
    bool has_directory; /* some drive in use has a directory that works */
    bool would_evict;   /* a volatile store evicts if it finds no segment that gains much */
    struct obstacles {
        int64_t now_ms;
        bool unreleased;   /* an emptied segment waits for its copies to become durable */
        bool recent_error; /* a segment was deferred, and its back-off is still short */
        bool unrescued;    /* a failed segment is not sealed yet, so its blocks may need space */
    } obstacles;           /* filled in only by take_overview_for_cleaner */
};

static bool is_emptied(const struct gb_segment *segment)
{
    return segment->cleaning.phase == GB_PHASE_EMPTIED && segment->status == GB_SEGMENT_SEALED;
}

static bool find_obstacle(void *arg, struct gb_segment *segment)
{
    struct obstacles *obstacles = arg;
    int error = atomic_load(&segment->cleaning.error);
    if (is_emptied(segment)) {
        obstacles->unreleased = true;
    }
    if (segment->status == GB_SEGMENT_OPEN && atomic_load(&segment->health.failing)) {
        obstacles->unrescued = true;
    }
    if (error < 0 && error != -ENOSPC && segment->status == GB_SEGMENT_SEALED &&
        segment->cleaning.collect.pause_ms < GB_BACKOFF_MAX_MS) {
        obstacles->recent_error = true;
    }
    return false;
}

static void add_directory(struct overview *overview, const struct gb_segment *segment)
{
    const struct gb_drive *drive = gb_store_drive(overview->store, segment);
    if (drive->missing || drive->retired || gb_outage_error(&drive->write_outage) < 0) {
        return;
    }
    if (!drive->directory_fails) {
        overview->has_directory = true;
    } else if (segment->status == GB_SEGMENT_SET_ASIDE && segment->file == NULL) {
        overview->lacks_file = true;
    }
}

/* Returns whether space is short because no drive can create files, although the open ones work.
 * That happens while a volume is unmounted, and is no reason to evict. If another drive still
 * works, the store goes on with that one. */
static bool awaits_files(const struct overview *overview)
{
    return overview->lacks_file && !overview->has_directory;
}

static bool add_to_overview(void *arg, struct gb_segment *segment)
{
    struct overview *overview = arg;
    add_directory(overview, segment);
    if (gb_segment_is_log(segment)) {
        struct lane_overview *lane = &overview->lanes[segment->lane];
        if (segment->generation >=
            atomic_load(&overview->store->cleaning.hidden_below[segment->lane])) {
            lane->oldest = gb_min(lane->oldest, segment->generation);
        }
        lane->log_bytes += overview->store->segments.segment_bytes;
        lane->live_bytes += atomic_load(&segment->live_bytes);
        lane->kept_bytes += atomic_load(&segment->tombstone_bytes);
        if (segment->generation > overview->newest) {
            overview->newest = segment->generation;
            overview->newest_lane = segment->lane;
        }
        if (segment->status == GB_SEGMENT_OPEN) {
            lane->open = true;
        } else if (segment->status == GB_SEGMENT_SEALED) {
            lane->largest_bytes = gb_max(lane->largest_bytes, segment->packing.largest_bytes);
        }
    }
    return false;
}

static void take_overview(struct goblin *store, struct overview *overview)
{
    *overview =
        (struct overview){.store = store, .free_count = gb_segments_free_count(&store->segments)};
    for (unsigned i = 0; i < GB_LANES_MAX; i++) {
        overview->lanes[i].oldest = UINT64_MAX;
    }
    (void)gb_segments_visit(&store->segments, 0, add_to_overview, overview);
}

static bool is_oldest(const struct overview *overview, const struct gb_segment *segment)
{
    uint64_t oldest = overview->lanes[segment->lane].oldest;
    return segment->generation == oldest ||
           segment->generation <
               atomic_load(&overview->store->cleaning.hidden_below[segment->lane]);
}

/* Returns whether the segment blocks its lane: after a failed sync or a lost write block, the lane
 * can make nothing durable until the segment's records have been moved. */
static bool is_urgent(const struct goblin *store, const struct gb_segment *segment)
{
    return gb_segment_is_at_risk(segment) ||
           (atomic_load(&segment->health.failing) && store->lanes[segment->lane].lost_serial != 0 &&
            atomic_load(&segment->pending) == 0);
}

/* Returns whether the segment is a legal victim. It must be sealed and covered by the overview. It
 * must have no unfinished streams, unless it is urgent, and no CLEAR that older segments still
 * need, unless it is failing. */
static bool can_be_emptied(const struct overview *overview, const struct gb_segment *segment)
{
    bool failing = atomic_load(&segment->health.failing);
    uint64_t superseded = atomic_load(&overview->store->cleared.superseded);
    return segment->status == GB_SEGMENT_SEALED && segment->generation <= overview->newest &&
           (atomic_load(&segment->pending) == 0 || is_urgent(overview->store, segment)) &&
           (segment->cleaning.wait != GB_WAIT_FOR_OLDER || failing ||
            is_oldest(overview, segment) || segment->cleaning.clear_sequence <= superseded);
}

static struct gb_victim victim_of(const struct overview *overview, struct gb_segment *segment,
                                  bool evict)
{
    GB_DEV_ASSERT(!evict || overview->store->options.mode == GOBLIN_MODE_CACHE);
    /* The tombstones of an urgent segment move even if it is the oldest, because its lane counts as
     * durable again before the segment is wiped. */
    bool oldest = is_oldest(overview, segment) && (evict || !is_urgent(overview->store, segment));
    /* The watermark needs a complete list of the records, and a failure suggests that there is
     * none. */
    enum gb_eviction eviction = oldest && segment->cleaning.failures == 0
                                    ? GB_EVICTION_BY_WATERMARK
                                    : GB_EVICTION_BY_TOMBSTONE;
    return (struct gb_victim){.segment = segment,
                              .oldest = oldest,
                              .streaming = atomic_load(&segment->pending) > 0,
                              .eviction = evict ? eviction : GB_EVICTION_NONE};
}

/* Returns whether some drive accepts writes but fails reads. Such a drive fills up with garbage
 * that cannot be collected, which is no reason to evict. */
static bool has_write_only_drive(const struct goblin *store)
{
    bool any = false;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        if (gb_outage_error(&drive->read_outage) < 0 && !drive->retired &&
            gb_outage_error(&drive->write_outage) == 0) {
            any = true;
        }
    }
    return any;
}

/* Returns whether the segment can be emptied, and no error is a reason to wait. `evict` selects the
 * rules for an eviction. */
static bool is_available(const struct overview *overview, struct gb_segment *segment, bool evict)
{
    const struct goblin *store = overview->store;
    GB_ASSERT_LOCKED(&store->segments.lock);
    const struct gb_drive *drive = gb_store_drive(store, segment);
    /* A store that sheds its keys would take live records for dead ones. */
    if ((store->cleaning.shed.active && !evict) || !can_be_emptied(overview, segment) ||
        !gb_backoff_is_due(&segment->cleaning.collect, overview->obstacles.now_ms)) {
        return false;
    }
    const struct gb_victim victim = victim_of(overview, segment, evict);
    /* An outage of reads does not matter for a segment whose records need not be read. */
    bool needs_no_read = is_emptied(segment) || gb_victim_is_obsolete(store, &victim);
    if ((!needs_no_read && gb_outage_error(&drive->read_outage) < 0) ||
        (evict && (has_write_only_drive(store) || awaits_files(overview)))) {
        return false;
    }
    if (atomic_load(&segment->health.failing) && !evict) {
        /* A rewrite in place (rewrite.h) needs no space, so it is tried first. */
        return !gb_rewrite_applies(store, segment) || segment->cleaning.rewrite.pause_ms > 0;
    }
    /* Wait while an emptied segment cannot be freed, and before evicting also after a recent error.
     * Once no segment is free, a cache waits neither to evict nor to free a dead segment. */
    bool dead = store->options.mode == GOBLIN_MODE_CACHE && !is_emptied(segment) &&
                atomic_load(&segment->live_bytes) == 0;
    bool last_resort = (evict || dead) && overview->free_count == 0;
    bool waits = overview->obstacles.unreleased || (evict && overview->obstacles.recent_error);
    return gb_outage_error(&drive->write_outage) == 0 && (needs_no_read || last_resort || !waits);
}

/* Returns whether freeing the segment yields usable space. On a retired drive it does not, but
 * failing segments there are still collected to save their records. */
static bool gains_space(const struct goblin *store, const struct gb_segment *segment)
{
    return !gb_store_drive(store, segment)->retired;
}

/* Returns the space that is left in a segment after `taken` bytes. This excludes the gap that even
 * a full segment has because the next record did not fit. Returns 0 if the rest is too small to be
 * worth a copy. */
static uint64_t unused_bytes(const struct goblin *store, const struct overview *overview,
                             const struct gb_segment *segment, uint64_t taken)
{
    uint64_t whole = store->segments.segment_bytes;
    /* A value larger than a write block is cut into extents that fit, so it leaves no larger
     * gap. */
    uint64_t gap =
        gb_min(overview->lanes[segment->lane].largest_bytes, store->options.write_block_bytes);
    uint64_t left = whole - gb_min(whole, taken + gap + SEGMENT_OVERHEAD);
    return left >= whole / UNUSED_SHARE ? left : 0;
}

/* The cost and the gain of collecting a sealed segment, in bytes. */
struct yield {
    uint64_t move_bytes;
    uint64_t unwritten; /* the part of `gain` that is the segment's unwritten end */
    uint64_t gain;
    uint64_t sure_garbage; /* dead records */
    uint64_t sure_gain;    /* like `gain`, without padding that may have been counted as garbage */
};

/* Estimates the cost and gain of collecting the segment. The gain is the larger of two estimates:
 * the dead records plus the unwritten end, or the space left once the moved records are packed. */
static struct yield yield_of(const struct goblin *store, const struct overview *overview,
                             const struct gb_segment *segment)
{
    GB_ASSERT_LOCKED(&store->segments.lock);
    GB_DEV_ASSERT(segment->status == GB_SEGMENT_SEALED);
    uint64_t kept = is_oldest(overview, segment) ? 0 : atomic_load(&segment->tombstone_bytes);
    uint64_t move_bytes = gb_expired_space_unexpired(store, segment) + kept;
    uint64_t appended = atomic_load(&segment->appended_bytes);
    uint64_t garbage = appended > move_bytes ? appended - move_bytes : 0;
    uint64_t unwritten = unused_bytes(store, overview, segment, segment->used_bytes);
    uint64_t unpacked =
        unused_bytes(store, overview, segment, move_bytes + segment->packing.overhead_bytes);
    uint64_t sure_garbage = garbage - gb_min(garbage, segment->packing.uncertain_bytes);
    /* A dropped tombstone also frees its summary entry, which repeats the key and is at least half
     * as long. A cache that overlooked those would evict from a segment that is mostly garbage. */
    uint64_t entries = 0;
    if (store->options.mode == GOBLIN_MODE_CACHE) {
        entries = (atomic_load(&segment->tombstone_bytes) - kept) / 2;
    }
    return (struct yield){.move_bytes = move_bytes,
                          .unwritten = unwritten,
                          .gain = gb_max(garbage + entries + unwritten, unpacked),
                          .sure_garbage = sure_garbage,
                          .sure_gain = gb_max(sure_garbage + unwritten, unpacked)};
}

uint64_t gb_victim_min_gain(const struct goblin *store)
{
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    return store->segments.segment_bytes / (cache ? CACHE_GARBAGE_SHARE : STORE_GARBAGE_SHARE);
}

/* Returns whether the segment is the oldest of a lane that has accumulated too many tombstones.
 * Tombstones can be dropped only by collecting the oldest segments of their lane. */
static bool holds_up_tombstones(const struct overview *overview, const struct gb_segment *segment)
{
    const struct lane_overview *lane = &overview->lanes[segment->lane];
    return is_oldest(overview, segment) &&
           lane->kept_bytes > overview->store->segments.segment_bytes &&
           lane->kept_bytes > lane->log_bytes / TOMBSTONE_SHARE;
}

/* A volatile store moves what a cache would, and the lasting objects among enough garbage. It
 * evicts from any other segment first, or unread objects would be reinserted too. */
static bool is_better_than_evicting(const struct overview *overview,
                                    const struct gb_segment *segment, const struct yield *yield)
{
    uint64_t whole = overview->store->segments.segment_bytes;
    if (gb_segment_evictable_objects(segment) == 0) {
        return yield->gain >= whole / GB_VOLATILE_GAIN_SHARE;
    }
    return yield->gain >= whole / CACHE_GARBAGE_SHARE &&
           yield->move_bytes <= whole / CACHE_LIVE_SHARE;
}

/* Returns space gained × age ÷ (segment size + bytes to move), or a negative number if the segment
 * is not worth collecting. Urgent, dead and failing segments rank above all others. */
static double score_segment(const struct goblin *store, const struct overview *overview,
                            const struct gb_segment *segment)
{
    GB_DEV_ASSERT(segment->generation <= overview->newest);
    uint64_t whole = store->segments.segment_bytes;
    const struct yield yield = yield_of(store, overview, segment);
    uint64_t move_bytes = yield.move_bytes;
    double age = (double)(overview->newest - segment->generation + 1);
    if (is_urgent(store, segment)) {
        return URGENT_FIRST * age;
    }
    if (move_bytes == 0 || is_emptied(segment)) {
        return DEAD_FIRST * age;
    }
    /* Moving a full segment may take more than one free segment. */
    if (atomic_load(&segment->health.failing) && overview->free_count > 1) {
        return FAILING_FIRST * age;
    }
    bool has_target = overview->free_count > 0 || overview->lanes[segment->lane].open;
    if (!gains_space(store, segment) || !has_target) {
        return -1;
    }
    /* A long copy and a rescue may not both fit the last segment, and store mode cannot evict. */
    if (overview->obstacles.unrescued && overview->free_count <= 1 && move_bytes > whole / 2 &&
        store->options.mode != GOBLIN_MODE_CACHE) {
        return -1;
    }
    uint64_t gain = yield.gain;
    /* Otherwise a cache would evict while tombstones take its space. */
    uint64_t min_gain = holds_up_tombstones(overview, segment) ? whole / STORE_GARBAGE_SHARE
                                                               : gb_victim_min_gain(store);
    bool worth = gain >= min_gain && (store->options.mode != GOBLIN_MODE_CACHE ||
                                      move_bytes <= whole / CACHE_LIVE_SHARE);
    if (overview->would_evict) {
        worth = worth && is_better_than_evicting(overview, segment, &yield);
    }
    /* An unwritten end justifies copying more live data than a cache otherwise would: each restart
     * leaves only one such segment per lane. */
    if (!worth && yield.unwritten == 0) {
        return -1;
    }
    /* Without a free segment, a copy that does not fit would use up the last space. */
    if (overview->free_count == 0) {
        return 1 / (double)move_bytes;
    }
    /* For the same reason, age is no argument for a copy that nearly fills the last one. */
    bool barely_fits = overview->free_count == 1 && gain < GB_EXTENT_MIN + SEGMENT_OVERHEAD;
    return (double)gain * (barely_fits ? 1 : age) / (double)(whole + move_bytes);
}

struct victim_choice {
    const struct overview *overview;
    bool failing; /* only failing segments are candidates */
    struct gb_segment *best;
    double best_score; /* the score of `best` */
};

static bool choose_best(void *arg, struct gb_segment *segment)
{
    struct victim_choice *choice = arg;
    bool candidate = is_available(choice->overview, segment, false) &&
                     segment->cleaning.wait != GB_WAIT_FOR_SPACE &&
                     (!choice->failing || atomic_load(&segment->health.failing));
    double score =
        candidate ? score_segment(choice->overview->store, choice->overview, segment) : -1;
    if (score > choice->best_score) {
        choice->best_score = score;
        choice->best = segment;
    }
    return false;
}

/* Ranks a segment for eviction. Above all, reinserting its objects must leave the cleaner a
 * segment. While the moves have drawn on their reserve, only the lane that took it is sure to have
 * space. And a segment that is not the oldest of its lane costs a tombstone for each object. */
static unsigned eviction_rank(const struct overview *overview, const struct gb_segment *segment)
{
    const struct goblin *store = overview->store;
    bool is_safe = overview->free_count > GB_REINSERTION_SEGMENTS_MAX ||
                   !gb_reinsertion_is_downloaded(store, segment);
    bool has_space = overview->free_count == 1 &&
                     atomic_load(&store->cleaning.reinsertion.reserve) > 0 &&
                     segment->lane == overview->newest_lane;
    unsigned rank = is_safe ? 4 : 0;
    if (has_space) {
        rank += 2;
    }
    if (is_oldest(overview, segment)) {
        rank += 1;
    }
    return rank;
}

/* Segment visitor: finds the oldest segment of the highest rank that can be evicted. */
static bool choose_oldest(void *arg, struct gb_segment *segment)
{
    struct victim_choice *choice = arg;
    const struct overview *overview = choice->overview;
    const struct gb_segment *best = choice->best;
    if (!is_available(overview, segment, true) || atomic_load(&segment->pending) > 0 ||
        !gains_space(overview->store, segment)) {
        return false;
    }
    unsigned rank = eviction_rank(overview, segment);
    if (best == NULL || rank > eviction_rank(overview, best) ||
        (rank == eviction_rank(overview, best) && segment->generation < best->generation)) {
        choice->best = segment;
    }
    return false;
}

/* Segment visitor: finds the emptiest segment among the lanes without an open segment. After a
 * restart a lane has none, and may get none from the reserve. Copying this segment frees nothing,
 * but leaves the lane an open segment whose end can take deletes (ADR 16). */
static bool choose_to_reopen(void *arg, struct gb_segment *segment)
{
    struct victim_choice *choice = arg;
    const struct overview *overview = choice->overview;
    if (overview->lanes[segment->lane].open || !is_available(overview, segment, false) ||
        segment->cleaning.wait == GB_WAIT_FOR_SPACE || !gains_space(overview->store, segment)) {
        return false;
    }
    uint64_t whole = overview->store->segments.segment_bytes;
    uint64_t taken =
        yield_of(overview->store, overview, segment).move_bytes + segment->packing.overhead_bytes;
    double left = (double)whole - (double)taken;
    if (taken + whole / STORE_GARBAGE_SHARE <= whole && left > choice->best_score) {
        choice->best_score = left;
        choice->best = segment;
    }
    return false;
}

/* Segment visitor: finds the segment with the most dead records, however few. Deletes of small
 * objects can use up their space before any segment is worth collecting (ADR 16). */
static bool choose_for_deletes(void *arg, struct gb_segment *segment)
{
    struct victim_choice *choice = arg;
    const struct overview *overview = choice->overview;
    if (!is_available(overview, segment, false) || segment->cleaning.wait == GB_WAIT_FOR_SPACE ||
        !gains_space(overview->store, segment)) {
        return false;
    }
    uint64_t garbage = yield_of(overview->store, overview, segment).sure_garbage;
    if (garbage >= DELETE_GARBAGE_BYTES && (double)garbage > choice->best_score) {
        choice->best_score = (double)garbage;
        choice->best = segment;
    }
    return false;
}

static bool is_dead_end(void *arg, struct gb_segment *segment)
{
    return is_oldest(arg, segment) && atomic_load(&segment->live_bytes) == 0 &&
           segment->cleaning.wait != GB_WAIT_FOR_SPACE && is_available(arg, segment, false);
}

/* Like choose_for_deletes, but only if the copy is sure to take no space from deletes. */
static bool choose_for_shrinking(void *arg, struct gb_segment *segment)
{
    const struct overview *overview = ((const struct victim_choice *)arg)->overview;
    uint64_t loss =
        DELETE_GARBAGE_BYTES + (uint64_t)atomic_load(&segment->records) * ENTRY_GROWTH_BYTES;
    return is_available(overview, segment, false) &&
           yield_of(overview->store, overview, segment).sure_garbage > loss &&
           choose_for_deletes(arg, segment);
}

/* What moving all sealed segments of each lane would free, and where that would begin. */
struct compaction {
    const struct overview *overview;
    uint64_t open_bytes[GB_LANES_MAX]; /* the further gain from the open segment */
    uint64_t gain_bytes[GB_LANES_MAX];
    uint64_t growth_bytes[GB_LANES_MAX];     /* that the copies add */
    struct gb_segment *oldest[GB_LANES_MAX]; /* NULL: not available */
};

static bool add_to_compaction(void *arg, struct gb_segment *segment)
{
    struct compaction *compaction = arg;
    const struct overview *overview = compaction->overview;
    if (segment->status == GB_SEGMENT_OPEN && atomic_load(&segment->pending) == 0) {
        compaction->open_bytes[segment->lane] += atomic_load(&segment->tombstone_bytes);
    }
    if (segment->status != GB_SEGMENT_SEALED) {
        return false;
    }
    /* A first move also adds the padding of a sync. */
    uint64_t growth = segment->packing.growth_bytes;
    compaction->growth_bytes[segment->lane] += growth + gb_min(growth, GB_BLOCK / 2);
    uint64_t *gain = &compaction->gain_bytes[segment->lane];
    *gain += yield_of(overview->store, overview, segment).sure_garbage;
    if (!is_oldest(overview, segment)) {
        *gain += atomic_load(&segment->tombstone_bytes);
    } else if (is_available(overview, segment, false) && gains_space(overview->store, segment) &&
               segment->cleaning.wait != GB_WAIT_FOR_SPACE) {
        compaction->oldest[segment->lane] = segment;
    }
    return false;
}

/* Returns the oldest segment of the lane that gains most from compaction (lane_reserve.h), or NULL
 * if none is due. */
static struct gb_segment *choose_to_compact(struct goblin *store, const struct overview *overview)
{
    struct compaction compaction = {.overview = overview};
    (void)gb_segments_visit(&store->segments, 0, add_to_compaction, &compaction);
    struct gb_segment *best = NULL;
    uint64_t best_gain = gb_victim_min_gain(store);
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (compaction.oldest[i] != NULL && compaction.gain_bytes[i] > best_gain &&
            overview->lanes[i].oldest < gb_lane_reserve_compaction_end(&store->lanes[i])) {
            best = compaction.oldest[i];
            best_gain = compaction.gain_bytes[i];
        }
    }
    return best;
}

/* Like choose_to_compact, but may borrow the space of deletes. */
static struct gb_segment *choose_to_compact_in_reserve(struct goblin *store,
                                                       const struct overview *overview)
{
    struct compaction compaction = {.overview = overview};
    (void)gb_segments_visit(&store->segments, 0, add_to_compaction, &compaction);
    struct gb_segment *best = NULL;
    uint64_t best_gain = gb_victim_min_gain(store);
    for (unsigned i = 0; i < store->lane_count; i++) {
        const struct lane_overview *lane = &overview->lanes[i];
        uint64_t gain = compaction.gain_bytes[i] + compaction.open_bytes[i];
        uint64_t growth = compaction.growth_bytes[i];
        uint64_t gap = gb_min(lane->largest_bytes, store->options.write_block_bytes);
        if (compaction.oldest[i] != NULL && gain > best_gain + growth &&
            gb_lane_reserve_begin_move(&store->lanes[i], growth, gap)) {
            if (best != NULL) {
                gb_lane_reserve_end_move(&store->lanes[best->lane]);
            }
            best = compaction.oldest[i];
            best_gain = gain - growth;
        }
    }
    return best;
}

static bool frees_tombstones(void *arg, struct gb_segment *segment)
{
    return holds_up_tombstones(arg, segment) && is_available(arg, segment, false);
}

/* Like frees_tombstones, but only if moving all of the lane's live data would be worth it. */
static bool frees_tombstones_cheaply(void *arg, struct gb_segment *segment)
{
    const struct overview *overview = arg;
    const struct lane_overview *lane = &overview->lanes[segment->lane];
    return lane->live_bytes <= lane->kept_bytes * MOVES_PER_TOMBSTONE &&
           frees_tombstones(arg, segment);
}

/* A volatile store need not move objects that it is about to evict. */
static bool frees_tombstones_in_store(void *arg, struct gb_segment *segment)
{
    const struct overview *overview = arg;
    if (overview->would_evict && gb_segment_evictable_objects(segment) > 0) {
        return frees_tombstones_cheaply(arg, segment);
    }
    return frees_tombstones(arg, segment);
}

/* Returns the segment to collect for its lane's tombstones, or NULL. While segments are short,
 * that happens only in every second choice, so that other victims get their share. */
static struct gb_segment *choose_for_tombstones(struct goblin *store, struct overview *overview,
                                                enum gb_effort effort)
{
    bool ahead = effort == GB_EFFORT_AHEAD;
    if (!ahead) {
        store->cleaning.prefer_tombstones = !store->cleaning.prefer_tombstones;
    }
    /* Moving an old segment that is completely full may take more than one free segment. */
    if (overview->free_count <= 1 || effort == GB_EFFORT_RESCUE ||
        (!ahead && !store->cleaning.prefer_tombstones)) {
        return NULL;
    }
    if (!ahead && store->options.mode != GOBLIN_MODE_CACHE) {
        return gb_segments_visit(&store->segments, 0, frees_tombstones_in_store, overview);
    }
    /* A cache that has fallen behind evicts, so that its writers do not wait for all the moves. */
    if (effort >= GB_EFFORT_ANY || gb_write_budget_is_spent(store)) {
        return NULL;
    }
    return gb_segments_visit(&store->segments, 0, frees_tombstones_cheaply, overview);
}

static void take_overview_for_cleaner(struct goblin *store, struct overview *overview)
{
    take_overview(store, overview);
    overview->obstacles.now_ms = gb_device_now_ms(store);
    (void)gb_segments_visit(&store->segments, 0, find_obstacle, &overview->obstacles);
}

bool gb_victim_awaits_errors(struct goblin *store)
{
    struct overview overview;
    take_overview_for_cleaner(store, &overview);
    return overview.obstacles.unreleased || overview.obstacles.recent_error ||
           has_write_only_drive(store) || awaits_files(&overview) || !gb_device_can_write(store);
}

bool gb_victim_choose(struct goblin *store, enum gb_effort effort, struct gb_victim *victim)
{
    struct gb_segments *segments = &store->segments;
    struct overview overview;
    *victim = (struct gb_victim){.segment = NULL};
    take_overview_for_cleaner(store, &overview);
    overview.would_evict = store->options.mode == GOBLIN_MODE_VOLATILE &&
                           effort == GB_EFFORT_MOVE && gb_evict_count_candidates(store) > 0;
    bool evict = false;
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    struct victim_choice choice = {.overview = &overview, .failing = effort == GB_EFFORT_RESCUE};
    if (effort == GB_EFFORT_DEAD) {
        choice.best = gb_segments_visit(segments, 0, is_dead_end, &overview);
    } else {
        choice.best = choose_for_tombstones(store, &overview, effort);
    }
    if (choice.best == NULL &&
        (choice.failing || effort == GB_EFFORT_MOVE || effort == GB_EFFORT_ANY)) {
        (void)gb_segments_visit(segments, 0, choose_best, &choice);
    }
    bool is_last_resort = !cache && effort == GB_EFFORT_ANY && !overview.obstacles.unrescued;
    if (choice.best == NULL && is_last_resort) {
        choice.best = choose_to_compact(store, &overview);
    }
    /* Writers are waiting, and only the segment reserved for the cleaner is free. */
    bool may_use_last = is_last_resort && overview.free_count == 1;
    if (choice.best == NULL && may_use_last && atomic_load(&store->cleaning.waiting) > 0) {
        (void)gb_segments_visit(segments, 0, choose_to_reopen, &choice);
    }
    if (choice.best == NULL && may_use_last && atomic_load(&store->cleaning.waiting_deletes) > 0) {
        (void)gb_segments_visit(segments, 0, choose_for_deletes, &choice);
    }
    if (choice.best == NULL && is_last_resort && overview.free_count > 0 &&
        atomic_load(&store->cleaning.waiting) > 0 && gb_lane_reserve_is_awaited(store)) {
        (void)gb_segments_visit(segments, 0, choose_for_shrinking, &choice);
        if (choice.best == NULL && store->options.shrink_reserve) {
            choice.best = choose_to_compact_in_reserve(store, &overview);
        }
    }
    if (choice.best == NULL && cache && effort >= GB_EFFORT_ANY) {
        (void)gb_segments_visit(segments, 0, choose_oldest, &choice);
        evict = true;
    }
    if (choice.best != NULL) {
        *victim = victim_of(&overview, choice.best, evict);
        gb_segments_set_status(segments, choice.best, GB_SEGMENT_RECLAIMING);
    }
    return choice.best != NULL;
}

bool gb_victim_claim(struct goblin *store, struct gb_segment *segment, struct gb_victim *victim)
{
    struct overview overview;
    take_overview(store, &overview);
    if (!can_be_emptied(&overview, segment)) {
        return false;
    }
    *victim = victim_of(&overview, segment, false);
    gb_segments_set_status(&store->segments, segment, GB_SEGMENT_RECLAIMING);
    return true;
}

struct gains {
    const struct overview *overview;
    uint64_t bytes;
};

/* Segment visitor: adds the segment's gain if store mode would collect it. */
static bool add_gain(void *arg, struct gb_segment *segment)
{
    struct gains *gains = arg;
    const struct goblin *store = gains->overview->store;
    uint64_t whole = store->segments.segment_bytes;
    if (segment->status == GB_SEGMENT_SEALED && gains_space(store, segment) &&
        !atomic_load(&segment->health.failing)) {
        const struct yield yield = yield_of(store, gains->overview, segment);
        uint64_t gain = yield.move_bytes == 0 ? whole : yield.sure_gain;
        if (gb_segment_evictable_bytes(segment) > 0) {
            /* The tombstones are dropped as evictions pass through the lane. */
            uint64_t live = atomic_load(&segment->live_bytes);
            uint64_t lasting = live - gb_min(live, gb_segment_evictable_bytes(segment));
            uint64_t overhead = live > 0 ? segment->packing.overhead_bytes * lasting / live : 0;
            gain = gb_max(gain, whole - gb_min(whole, lasting + overhead));
        }
        gains->bytes += gain >= whole / STORE_GARBAGE_SHARE ? gain : 0;
    }
    return false;
}

uint64_t gb_victim_gains_bytes(struct goblin *store)
{
    struct overview overview;
    struct gains gains = {.overview = &overview};
    take_overview(store, &overview);
    (void)gb_segments_visit(&store->segments, 0, add_gain, &gains);
    return gains.bytes;
}

bool gb_victim_is_obsolete(const struct goblin *store, const struct gb_victim *victim)
{
    const struct gb_segment *segment = victim->segment;
    /* If objects were dropped without a tombstone, even a dead PUT may hide an older value. */
    bool overrides =
        !victim->oldest && (atomic_load(&segment->tombstone_bytes) > 0 ||
                            atomic_load_explicit(&store->log_has_unindexed, memory_order_relaxed));
    return !overrides && atomic_load(&segment->live_bytes) == 0 && !segment->writing.has_extents &&
           !atomic_load(&segment->writing.overrides_later) &&
           !atomic_load(&segment->health.failing) &&
           atomic_load(&segment->batch) <= atomic_load(&store->batches.settled);
}

/* Returns whether the segment is obsolete, and its replacements are already durable. */
static bool can_free_unread(void *arg, struct gb_segment *segment)
{
    const struct overview *overview = arg;
    const struct gb_victim other = {.segment = segment, .oldest = is_oldest(overview, segment)};
    return segment->cleaning.replacements_synced && is_available(overview, segment, false) &&
           gains_space(overview->store, segment) && gb_victim_is_obsolete(overview->store, &other);
}

unsigned gb_victim_claim_obsolete(struct goblin *store, struct gb_segment **others, unsigned max)
{
    struct overview overview;
    unsigned count = 0;
    take_overview_for_cleaner(store, &overview);
    for (uint32_t slot = 0; count < max; slot = others[count++]->slot + 1) {
        others[count] = gb_segments_visit(&store->segments, slot, can_free_unread, &overview);
        if (others[count] == NULL) {
            break;
        }
        gb_segments_set_status(&store->segments, others[count], GB_SEGMENT_RECLAIMING);
    }
    return count;
}
