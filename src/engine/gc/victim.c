/*
 * Choosing by benefit and cost, as Rosenblum and Ousterhout's log-structured file system does:
 * space gained × age ÷ (segment size + bytes to move). Old segments have shown that their live
 * objects stay.
 *
 * In a store everything that lives moves on, so a segment is worth it as soon as a little of it is
 * dead. In a cache only segments that are mostly dead are emptied that way: what has been
 * overwritten must not push out what has not. Without such, the oldest segment is evicted.
 *
 * Space that holds no record is won as well: the padding of small flushes, and the unwritten end of
 * a segment that was open when the store was closed or killed.
 *
 * Errors must not make collection do harm. A segment is passed over while its drive has an outage,
 * or while it waits for its next attempt. Nothing more is moved while an emptied segment cannot be
 * freed, and a cache does not evict what a pause of a few seconds would save.
 */
#include "engine/gc/victim.h"

#include "engine/gc/rewrite.h"

#define STORE_GARBAGE_SHARE 32u /* a store moves what is left of a segment with 1/32 dead */
#define CACHE_LIVE_SHARE    2u  /* a cache, of one with at most 1/2 alive */
#define CACHE_GARBAGE_SHARE 4u  /* and at least 1/4 to be won */
#define UNUSED_SHARE        16u /* space without records counts from 1/16 of a segment on */
#define SEGMENT_OVERHEAD    (32 * GB_KIB) /* headers, footer, and the margin that a lane leaves */
#define PILE_SHARE          16u /* tombstones of a lane, as a part of its log, that are too many */

/* Above every other score, which is at most an age: a 64-bit number. */
#define URGENT_FIRST  0x1p240
#define DEAD_FIRST    0x1p160
#define FAILING_FIRST 0x1p80

struct lane_survey {
    uint64_t oldest;    /* generation of the oldest segment; UINT64_MAX: none */
    uint64_t log_bytes; /* in segments */
    uint64_t kept_bytes;
    uint64_t largest_bytes; /* of the records in its sealed segments */
    bool open;              /* it has a segment to append to */
};

/* Taken in one pass; the choice is made in another. In between, lanes may open and seal segments,
 * but only the cleaner, which is the caller, removes one. */
struct survey {
    const struct goblin *store;
    struct lane_survey lanes[GB_LANES_MAX];
    uint64_t newest; /* generation */
    uint32_t free_count;
    struct obstacles {
        int64_t now_ms;
        bool unreleased; /* an emptied segment waits for its records to become durable elsewhere */
        bool recent_error; /* a segment was deferred only lately */
    } obstacles;           /* only the cleaner's surveys have them */
};

static bool is_emptied(const struct gb_segment *segment)
{
    return segment->cleaning.phase == GB_PHASE_EMPTIED && segment->status == GB_SEGMENT_SEALED;
}

static bool find_obstacle(void *arg, struct gb_segment *segment)
{
    struct obstacles *obstacles = arg;
    int error = atomic_load(&segment->cleaning.error);
    obstacles->unreleased |= is_emptied(segment);
    obstacles->recent_error |= error < 0 && error != -ENOSPC &&
                               segment->status == GB_SEGMENT_SEALED &&
                               segment->cleaning.collect.pause_ms < GB_BACKOFF_MAX_MS;
    return false;
}

static bool survey_segment(void *arg, struct gb_segment *segment)
{
    struct survey *survey = arg;
    if (gb_segment_is_log(segment)) {
        struct lane_survey *lane = &survey->lanes[segment->lane];
        lane->oldest = gb_min(lane->oldest, segment->generation);
        lane->log_bytes += survey->store->segments.segment_bytes;
        lane->kept_bytes += atomic_load(&segment->kept_bytes);
        survey->newest = gb_max(survey->newest, segment->generation);
        lane->open |= segment->status == GB_SEGMENT_OPEN;
        if (segment->status == GB_SEGMENT_SEALED) {
            lane->largest_bytes = gb_max(lane->largest_bytes, segment->packing.largest_bytes);
        }
    }
    return false;
}

static void take_survey(struct goblin *store, struct survey *survey)
{
    *survey =
        (struct survey){.store = store, .free_count = gb_segments_free_count(&store->segments)};
    for (unsigned i = 0; i < GB_LANES_MAX; i++) {
        survey->lanes[i].oldest = UINT64_MAX;
    }
    (void)gb_segments_visit(&store->segments, 0, survey_segment, survey);
}

static bool is_oldest(const struct survey *survey, const struct gb_segment *segment)
{
    return survey->lanes[segment->lane].oldest == segment->generation;
}

/* Until its records have been moved, its lane can make nothing durable. */
static bool is_urgent(const struct goblin *store, const struct gb_segment *segment)
{
    return gb_segment_is_in_doubt(segment) ||
           (atomic_load(&segment->failing) && store->lanes[segment->lane].lost_serial != 0 &&
            atomic_load(&segment->pending) == 0);
}

static bool can_be_emptied(const struct survey *survey, const struct gb_segment *segment)
{
    bool failing = atomic_load(&segment->failing);
    return segment->status == GB_SEGMENT_SEALED && segment->generation <= survey->newest &&
           (atomic_load(&segment->pending) == 0 || is_urgent(survey->store, segment)) &&
           (!segment->guarded || failing || is_oldest(survey, segment));
}

static struct gb_victim victim_of(const struct survey *survey, struct gb_segment *segment,
                                  bool evict)
{
    /* The tombstones of an urgent one move too: its lane counts as durable before it is wiped. */
    bool oldest = is_oldest(survey, segment) && (evict || !is_urgent(survey->store, segment));
    return (struct gb_victim){.segment = segment,
                              .oldest = oldest,
                              .streaming = atomic_load(&segment->pending) > 0,
                              .evict = evict};
}

/* A drive that takes writes and fails reads fills up with garbage, which is no reason to evict. */
static bool withholds_space(const struct goblin *store)
{
    bool any = false;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        any |= gb_outage_error(&drive->read_outage) < 0 && !drive->retired &&
               gb_outage_error(&drive->write_outage) == 0;
    }
    return any;
}

/* Whether it can be emptied, and no error speaks against trying now. */
static bool is_available(const struct survey *survey, struct gb_segment *segment, bool evict)
{
    const struct goblin *store = survey->store;
    const struct gb_drive *drive = gb_store_drive(store, segment);
    if (!can_be_emptied(survey, segment) ||
        !gb_backoff_is_due(&segment->cleaning.collect, survey->obstacles.now_ms)) {
        return false;
    }
    const struct gb_victim victim = victim_of(survey, segment, evict);
    bool unread = is_emptied(segment) || gb_victim_is_outdated(store, &victim);
    if ((!unread && gb_outage_error(&drive->read_outage) < 0) ||
        (evict && withholds_space(store))) {
        return false;
    }
    if (atomic_load(&segment->failing) && !evict) {
        /* Writing it again needs no space, so that is tried first. */
        return !gb_rewrite_applies(store, segment) || segment->cleaning.rewrite.pause_ms > 0;
    }
    bool last_resort = evict && survey->free_count == 0;
    bool waits = survey->obstacles.unreleased || (evict && survey->obstacles.recent_error);
    return gb_outage_error(&drive->write_outage) == 0 && (unread || last_resort || !waits);
}

/* On a drive that is not written to nothing can be won; but what failed there is to be saved. */
static bool wins_room(const struct goblin *store, const struct gb_segment *segment)
{
    return !gb_store_drive(store, segment)->retired;
}

/* What a segment has left beside `taken` bytes, beyond the gap that a full one has as well because
 * the next record did not fit. 0 if that is too little to be worth a copy. */
static uint64_t unused(const struct goblin *store, const struct survey *survey,
                       const struct gb_segment *segment, uint64_t taken)
{
    uint64_t whole = store->segments.segment_bytes;
    /* Anything larger than a write block is cut into extents that fit. */
    uint64_t gap =
        gb_min(survey->lanes[segment->lane].largest_bytes, store->options.write_block_bytes);
    uint64_t left = whole - gb_min(whole, taken + gap + SEGMENT_OVERHEAD);
    return left >= whole / UNUSED_SHARE ? left : 0;
}

/* What collecting a sealed segment has to move, and what it gains. */
struct yield {
    uint64_t moves;
    uint64_t unwritten; /* of `won` */
    uint64_t won;
    uint64_t surely_won; /* without padding that may have been taken for garbage */
};

static struct yield yield_of(const struct goblin *store, const struct survey *survey,
                             const struct gb_segment *segment)
{
    uint64_t kept = is_oldest(survey, segment) ? 0 : atomic_load(&segment->kept_bytes);
    uint64_t moves = atomic_load(&segment->live_bytes) + kept;
    uint64_t laid = atomic_load(&segment->laid_bytes);
    uint64_t garbage = laid > moves ? laid - moves : 0;
    uint64_t unwritten = unused(store, survey, segment, segment->used_bytes);
    uint64_t unpacked = unused(store, survey, segment, moves + segment->packing.overhead_bytes);
    uint64_t sure_garbage = garbage - gb_min(garbage, segment->packing.doubtful_bytes);
    return (struct yield){.moves = moves,
                          .unwritten = unwritten,
                          .won = gb_max(garbage + unwritten, unpacked),
                          .surely_won = gb_max(sure_garbage + unwritten, unpacked)};
}

/* Space gained × age ÷ (segment size + bytes to move); negative: not worth it. */
static double score(const struct goblin *store, const struct survey *survey,
                    const struct gb_segment *segment)
{
    uint64_t whole = store->segments.segment_bytes;
    const struct yield yield = yield_of(store, survey, segment);
    uint64_t moves = yield.moves;
    double age = (double)(survey->newest - segment->generation + 1);
    if (is_urgent(store, segment)) {
        return URGENT_FIRST * age;
    }
    if (moves == 0 || is_emptied(segment)) {
        return DEAD_FIRST * age;
    }
    /* Moving one that is full may take more than one free segment. */
    if (atomic_load(&segment->failing) && survey->free_count > 1) {
        return FAILING_FIRST * age;
    }
    bool has_target = survey->free_count > 0 || survey->lanes[segment->lane].open;
    if (!wins_room(store, segment) || !has_target) {
        return -1;
    }
    uint64_t won = yield.won;
    bool worth = store->options.mode == GOBLIN_MODE_CACHE
                     ? moves <= whole / CACHE_LIVE_SHARE && won >= whole / CACHE_GARBAGE_SHARE
                     : won >= whole / STORE_GARBAGE_SHARE;
    /* A cache copies more for an unwritten end: each restart leaves only one for each lane. */
    return worth || yield.unwritten > 0 ? (double)won * age / (double)(whole + moves) : -1;
}

struct choice {
    const struct survey *survey;
    bool failing; /* only such segments are candidates */
    struct gb_segment *best;
    double most; /* its score */
};

static bool choose_best(void *arg, struct gb_segment *segment)
{
    struct choice *choice = arg;
    bool candidate = is_available(choice->survey, segment, false) && !segment->cramped &&
                     (!choice->failing || atomic_load(&segment->failing));
    double now = candidate ? score(choice->survey->store, choice->survey, segment) : -1;
    if (now > choice->most) {
        choice->most = now;
        choice->best = segment;
    }
    return false;
}

/* The oldest segment that can be emptied; of those that are their lane's oldest, unless there is no
 * such: the others cost a tombstone for each object that leaves. */
static bool choose_oldest(void *arg, struct gb_segment *segment)
{
    struct choice *choice = arg;
    const struct survey *survey = choice->survey;
    const struct gb_segment *best = choice->best;
    if (!is_available(survey, segment, true) || atomic_load(&segment->pending) > 0 ||
        !wins_room(survey->store, segment)) {
        return false;
    }
    bool first = is_oldest(survey, segment);
    if (best == NULL || (first && !is_oldest(survey, best)) ||
        (first == is_oldest(survey, best) && segment->generation < best->generation)) {
        choice->best = segment;
    }
    return false;
}

/* A lane has no open segment after a restart, and may find none in the reserve. Copying its
 * emptiest segment frees nothing, but leaves it one whose end can take deletes. */
static bool choose_to_reopen(void *arg, struct gb_segment *segment)
{
    struct choice *choice = arg;
    const struct survey *survey = choice->survey;
    if (survey->lanes[segment->lane].open || !is_available(survey, segment, false) ||
        segment->cramped || !wins_room(survey->store, segment)) {
        return false;
    }
    uint64_t whole = survey->store->segments.segment_bytes;
    uint64_t taken =
        yield_of(survey->store, survey, segment).moves + segment->packing.overhead_bytes;
    double left = (double)whole - (double)taken;
    if (taken + whole / STORE_GARBAGE_SHARE <= whole && left > choice->most) {
        choice->most = left;
        choice->best = segment;
    }
    return false;
}

/* Of a lane that has gathered too many tombstones: they leave only as its oldest segments do. */
static bool is_under_pile(void *arg, struct gb_segment *segment)
{
    const struct survey *survey = arg;
    const struct lane_survey *lane = &survey->lanes[segment->lane];
    return is_oldest(survey, segment) && is_available(survey, segment, false) &&
           lane->kept_bytes > survey->store->segments.segment_bytes &&
           lane->kept_bytes > lane->log_bytes / PILE_SHARE;
}

void gb_victim_retry_all(struct goblin *store)
{
    for (uint32_t i = 0; i < store->segments.count; i++) {
        store->segments.table[i].cramped = false;
    }
}

void gb_victim_defer(struct goblin *store, struct gb_segment *segment, int error)
{
    atomic_store(&segment->cleaning.error, error);
    if (segment->cleaning.failures++ > 0) {
        gb_backoff_extend(&segment->cleaning.collect, gb_device_now_ms(store));
    }
}

static bool forget_failures(void *arg, struct gb_segment *segment)
{
    (void)arg;
    segment->cleaning.collect = segment->cleaning.rewrite = (struct gb_backoff){0};
    atomic_store(&segment->cleaning.error, 0);
    return false;
}

void gb_victim_forget_failures(struct goblin *store)
{
    (void)gb_segments_visit(&store->segments, 0, forget_failures, NULL);
}

static bool expire_error(void *arg, struct gb_segment *segment)
{
    const int64_t *now_ms = arg;
    if (atomic_load(&segment->cleaning.error) < 0 && !gb_segment_is_in_doubt(segment) &&
        gb_backoff_is_due(&segment->cleaning.collect, *now_ms)) {
        atomic_store(&segment->cleaning.error, 0);
    }
    return false;
}

void gb_victim_expire_errors(struct goblin *store)
{
    int64_t now_ms = gb_device_now_ms(store);
    (void)gb_segments_visit(&store->segments, 0, expire_error, &now_ms);
}

static void take_cleaners_survey(struct goblin *store, struct survey *survey)
{
    take_survey(store, survey);
    survey->obstacles.now_ms = gb_device_now_ms(store);
    (void)gb_segments_visit(&store->segments, 0, find_obstacle, &survey->obstacles);
}

bool gb_victim_choose(struct goblin *store, enum gb_effort effort, struct gb_victim *victim)
{
    struct gb_segments *segments = &store->segments;
    struct survey survey;
    *victim = (struct gb_victim){.segment = NULL};
    take_cleaners_survey(store, &survey);
    bool evict = false;
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    struct choice choice = {.survey = &survey, .failing = effort == GB_EFFORT_SAVE};
    /* Every other time, so that the rest has its share. */
    store->cleaning.pile_turn = !store->cleaning.pile_turn;
    /* An old segment without a gap may need more than one to be moved into. */
    bool spare = survey.free_count > 1;
    if (!cache && store->cleaning.pile_turn && spare && effort != GB_EFFORT_SAVE) {
        choice.best = gb_segments_visit(segments, 0, is_under_pile, &survey);
    }
    if (choice.best == NULL && effort != GB_EFFORT_EVICT) {
        (void)gb_segments_visit(segments, 0, choose_best, &choice);
    }
    if (choice.best == NULL && !cache && effort == GB_EFFORT_ANY && survey.free_count == 1 &&
        atomic_load(&store->cleaning.waiting) > 0) {
        (void)gb_segments_visit(segments, 0, choose_to_reopen, &choice);
    }
    if (choice.best == NULL && cache && effort >= GB_EFFORT_ANY) {
        (void)gb_segments_visit(segments, 0, choose_oldest, &choice);
        evict = true;
    }
    if (choice.best != NULL) {
        *victim = victim_of(&survey, choice.best, evict);
        gb_segments_claim(segments, choice.best);
    }
    return choice.best != NULL;
}

bool gb_victim_claim(struct goblin *store, struct gb_segment *segment, struct gb_victim *victim)
{
    struct survey survey;
    take_survey(store, &survey);
    if (!can_be_emptied(&survey, segment)) {
        return false;
    }
    *victim = victim_of(&survey, segment, false);
    gb_segments_claim(&store->segments, segment);
    return true;
}

struct gains {
    const struct survey *survey;
    uint64_t bytes;
};

static bool add_gain(void *arg, struct gb_segment *segment)
{
    struct gains *gains = arg;
    const struct goblin *store = gains->survey->store;
    uint64_t whole = store->segments.segment_bytes;
    if (segment->status == GB_SEGMENT_SEALED && wins_room(store, segment) &&
        !atomic_load(&segment->failing)) {
        const struct yield yield = yield_of(store, gains->survey, segment);
        uint64_t won = yield.moves == 0 ? whole : yield.surely_won;
        gains->bytes += won >= whole / STORE_GARBAGE_SHARE ? won : 0;
    }
    return false;
}

uint64_t gb_victim_gains_bytes(struct goblin *store)
{
    struct survey survey;
    struct gains gains = {.survey = &survey};
    take_survey(store, &survey);
    (void)gb_segments_visit(&store->segments, 0, add_gain, &gains);
    return gains.bytes;
}

bool gb_victim_is_outdated(const struct goblin *store, const struct gb_victim *victim)
{
    const struct gb_segment *segment = victim->segment;
    bool guards =
        !victim->oldest && (atomic_load(&segment->kept_bytes) > 0 ||
                            atomic_load_explicit(&store->forgetful, memory_order_relaxed));
    return !guards && atomic_load(&segment->live_bytes) == 0 && !segment->has_rooms &&
           !atomic_load(&segment->failing) &&
           atomic_load(&segment->batch) <= atomic_load(&store->batches.settled);
}

static bool is_outlived(void *arg, struct gb_segment *segment)
{
    const struct survey *survey = arg;
    const struct gb_victim other = {.segment = segment, .oldest = is_oldest(survey, segment)};
    return segment->outlived && is_available(survey, segment, false) &&
           wins_room(survey->store, segment) && gb_victim_is_outdated(survey->store, &other);
}

unsigned gb_victim_choose_others(struct goblin *store, struct gb_segment **others, unsigned most)
{
    struct survey survey;
    unsigned count = 0;
    take_cleaners_survey(store, &survey);
    for (uint32_t slot = 0; count < most; slot = others[count++]->slot + 1) {
        others[count] = gb_segments_visit(&store->segments, slot, is_outlived, &survey);
        if (others[count] == NULL) {
            break;
        }
        gb_segments_claim(&store->segments, others[count]);
    }
    return count;
}
