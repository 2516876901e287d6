/*
 * Turns the sample of keys (core/access/key_sample.h) and the store's counters into
 * goblin_hit_report.
 *
 * Problem: The sample's counts are noisy, and describe LRU caches. The report must agree with the
 * exact counters, describe this cache, and follow a workload that changes.
 *
 * Method: The exact number of misses is divided among the causes that the sample has seen, and the
 * rest is unknown. The curve starts from the measured hit ratio. A larger cache gains the misses of
 * evicted keys that it would still hold, and a smaller one loses the hits that it would not. Those
 * are divided by all gets, not by the sampled ones, so that one hot key cannot distort them. Recent
 * counts halve as further gets and evictions arrive.
 *
 * Invariants: The misses by cause only grow, and add up to all misses. The curve never falls.
 */
#include "engine/hit_report.h"

#include <float.h>
#include <stdlib.h>

#include <goblin/hit_ratio.h>

#include "engine/core/memory/budget.h"
#include "engine/gc/reclaim.h"
#include "engine/read/reader_internal.h"

#define OWED_SAMPLES_MAX  16      /* limits the effect of a hot key that is in the sample */
#define OWED_LATE_MAX     4096    /* for the misses that arrive during an update */
#define GETS_PER_OBJECT   16u     /* recent gets halve at this many, */
#define RECENT_GETS_MIN   100000u /* but not at fewer than these */
#define RECENT_MS         900000  /* they also halve this often, while there are plenty */
#define CURVE_SAMPLES_MIN 100     /* sampled gets that a curve needs */
#define FULL_SHARE        0.75  /* a cache with less of what it held when it evicted is not full */
#define CLEARED_SHARE     0.25  /* evictions alone do not leave so little */
#define RESTART_TURNOVERS 2     /* until the sample knows the keys that a larger cache would hold */
#define FIXED_MEMORY      2.5e6 /* bytes of buffers that do not grow with the memory */
#define LIMITS            (GOBLIN_LIMIT_ADMISSION + 1)

struct totals {
    uint64_t hits;
    uint64_t misses;
    uint64_t evictions[LIMITS];
};

struct recent {
    double hits;
    double misses;
    struct gb_sample_counts sampled;
};

struct hit_report_contents {
    double bytes; /* of keys and payloads */
    double keys;
};

/* `lock` guards all fields, and comes before the readers' and the segments' locks. */
struct gb_hit_history {
    pthread_mutex_t lock;
    struct totals totals; /* at the last update */
    struct gb_sample_result sample;
    struct recent recent;
    int64_t halved_ms;
    double evictions[LIMITS];        /* recent ones */
    double turnovers;                /* evictions per object; the curve needs 1 */
    struct hit_report_contents last; /* at the last update */
    struct hit_report_contents full; /* at the last eviction */
    uint64_t misses[GB_ABSENCES];
    double owed[GB_ABSENCES]; /* estimated misses that are not in `misses` yet */
};

static double lesser(double a, double b)
{
    return a < b ? a : b;
}

static struct totals read_totals(struct goblin *store)
{
    const struct gb_counters *counters = &store->counters;
    (void)pthread_mutex_lock(&store->readers_lock);
    struct totals totals = {.hits = gb_counters_get(counters, GB_COUNT_hits),
                            .misses = gb_counters_get(counters, GB_COUNT_misses)};
    for (const struct goblin_reader *reader = store->readers; reader != NULL;
         reader = reader->next) {
        totals.hits += gb_counters_get(&reader->counters, GB_COUNT_hits) +
                       atomic_load_explicit(&reader->small_hits, memory_order_relaxed);
        totals.misses += gb_counters_get(&reader->counters, GB_COUNT_misses);
    }
    (void)pthread_mutex_unlock(&store->readers_lock);
    totals.evictions[GOBLIN_LIMIT_DISK] = gb_counters_get(counters, GB_COUNT_left_disk);
    totals.evictions[GOBLIN_LIMIT_MEMORY] = gb_counters_get(counters, GB_COUNT_left_ram);
    totals.evictions[GOBLIN_LIMIT_ADMISSION] =
        gb_counters_get(counters, GB_COUNT_left_admission) +
        gb_counters_get(counters, GB_COUNT_admission_rejected);
    return totals;
}

/* ---- the limiting resource ------------------------------------------------------------------- */

static struct hit_report_contents read_contents(const struct goblin *store)
{
    return (struct hit_report_contents){.bytes =
                                            (double)atomic_load(&store->segments.live_user_bytes),
                                        .keys = (double)gb_catalog_count(store)};
}

static bool is_far_less(struct hit_report_contents a, struct hit_report_contents b, double share)
{
    return a.bytes <= b.bytes * share && a.keys < b.keys * share;
}

/* Adds the evictions since the last update. Returns whether there were any. */
static bool count_evictions(struct gb_hit_history *history, const struct totals *totals,
                            struct hit_report_contents now)
{
    double added[LIMITS];
    double sum = 0;
    for (unsigned i = 0; i < LIMITS; i++) {
        added[i] = (double)(totals->evictions[i] - history->totals.evictions[i]);
        sum += added[i];
    }
    /* The evictions may have come before a clear. */
    if (sum > 0) {
        history->full = is_far_less(now, history->last, CLEARED_SHARE) ? history->last : now;
    }
    history->last = now;
    bool emptied = is_far_less(now, history->full, FULL_SHARE);
    double kept = (now.keys + 1) / (now.keys + 1 + 2 * sum);
    for (unsigned i = 0; i < LIMITS; i++) {
        history->evictions[i] = emptied ? 0 : history->evictions[i] * kept + added[i];
    }
    history->turnovers += (sum - added[GOBLIN_LIMIT_ADMISSION]) / (now.keys + 1);
    return sum > 0;
}

/* Admission is meant to drop many objects, so it limits only if it causes the most misses. */
static enum goblin_limit find_limit(const struct gb_hit_history *history)
{
    const double *evictions = history->evictions;
    const double *misses = history->recent.sampled.misses;
    enum goblin_limit limit = evictions[GOBLIN_LIMIT_MEMORY] > evictions[GOBLIN_LIMIT_DISK]
                                  ? GOBLIN_LIMIT_MEMORY
                                  : GOBLIN_LIMIT_DISK;
    if (evictions[GOBLIN_LIMIT_ADMISSION] > 0 &&
        (evictions[limit] <= 0 ||
         misses[GB_ABSENCE_ADMISSION] > misses[GB_ABSENCE_DISK] + misses[GB_ABSENCE_MEMORY])) {
        return GOBLIN_LIMIT_ADMISSION;
    }
    return evictions[limit] > 0 ? limit : GOBLIN_LIMIT_NONE;
}

/* Returns the store's size, less the segments that its file systems or drives cannot provide. */
static uint64_t usable_disk_bytes(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint64_t usable = gb_segments_usable_count(segments);
    for (unsigned i = 0; i < store->drive_count; i++) {
        usable -=
            store->drives[i].missing ? gb_min(usable, segments->count / store->drive_count) : 0;
    }
    return usable < segments->count ? usable * segments->segment_bytes : store->options.size_bytes;
}

struct overhead {
    uint64_t bytes;
    uint32_t segments;
};

static bool add_overhead(void *arg, struct gb_segment *segment)
{
    struct overhead *overhead = arg;
    if (segment->status == GB_SEGMENT_SEALED) {
        overhead->bytes += segment->packing.overhead_bytes;
        overhead->segments++;
    }
    return false;
}

/* Returns the space for records: some segments stay free, and summaries repeat each key. */
static double record_space_bytes(struct goblin *store)
{
    struct overhead overhead = {.bytes = 0};
    (void)gb_segments_visit(&store->segments, 0, add_overhead, &overhead);
    uint64_t whole = store->segments.segment_bytes;
    uint64_t count = usable_disk_bytes(store) / whole;
    count -= gb_min(gb_reclaim_target(store), count / 2);
    uint64_t overhead_bytes = overhead.bytes / gb_max(overhead.segments, 1);
    return (double)(count * (whole - gb_min(overhead_bytes, whole / 2)));
}

/* Returns what the cache can hold: of its limiting resource, that is what it held when it last
 * evicted. The rest is extrapolated from its present objects. */
static struct hit_report_contents find_capacity(struct goblin *store, enum goblin_limit limit,
                                                struct hit_report_contents now)
{
    const struct hit_report_contents *full = &store->evictions.history->full;
    struct gb_segments *segments = &store->segments;
    double disk = record_space_bytes(store);
    double fill = now.keys > 0 ? lesser(gb_key_limit_fill(store), 1) : 0;
    double user_share = (now.bytes + 1) / ((double)gb_segments_live_bytes(segments) + 1);
    double estimated_keys = fill > 0 ? now.keys / fill : (double)FLT_MAX;
    return (struct hit_report_contents){
        .bytes = limit == GOBLIN_LIMIT_DISK ? full->bytes : disk * lesser(user_share, 1),
        .keys = limit == GOBLIN_LIMIT_MEMORY ? full->keys : estimated_keys,
    };
}

/* Returns the factor by which the memory for keys grows if all memory does by `factor`. */
static double scale_memory(const struct goblin *store, double factor)
{
    double fixed = FIXED_MEMORY / (double)store->budget.total;
    return factor < 0.5 ? factor : (factor - fixed) / (1 - fixed);
}

/* Scales the limiting resource, or both while neither limits. */
static struct gb_zone_limits size_zones(struct goblin *store, struct hit_report_contents now)
{
    static const double factors[GB_ZONE_BEYOND] = {0.125, 0.5, 1, 2, 4};
    enum goblin_limit limit = find_limit(store->evictions.history);
    const struct hit_report_contents capacity =
        store->options.mode != GOBLIN_MODE_STORE ? find_capacity(store, limit, now)
                                                 : (struct hit_report_contents){FLT_MAX, FLT_MAX};
    struct gb_zone_limits limits = {.objects = (uint64_t)now.keys};
    for (unsigned i = 0; i < GB_ZONE_BEYOND; i++) {
        limits.bytes[i] = capacity.bytes * (limit == GOBLIN_LIMIT_MEMORY ? 1 : factors[i]);
        limits.keys[i] =
            capacity.keys * (limit == GOBLIN_LIMIT_DISK ? 1 : scale_memory(store, factors[i]));
    }
    return limits;
}

/* ---- gets ------------------------------------------------------------------------------------ */

/* Divides `misses` new misses among the causes. One sampled miss stands for many, so an estimate
 * that exceeds them is carried forward. */
static void attribute_misses(struct gb_hit_history *history, uint64_t misses)
{
    double *owed = history->owed;
    double sum = 0;
    for (unsigned i = GB_ABSENCE_UNKNOWN + 1; i < GB_ABSENCES; i++) {
        owed[i] += history->sample.counts.misses[i];
        sum += owed[i];
    }
    double share = sum > (double)misses ? (double)misses / sum : 1;
    double due = 0.5; /* rounds the running sum, so that the parts add up */
    uint64_t given = 0;
    for (unsigned i = GB_ABSENCE_UNKNOWN + 1; i < GB_ABSENCES; i++) {
        due += owed[i] * share;
        uint64_t part = gb_min((uint64_t)due, misses) - given;
        given += part;
        history->misses[i] += part;
        owed[i] = lesser(owed[i] - lesser(owed[i], (double)part),
                         OWED_LATE_MAX + OWED_SAMPLES_MAX * history->sample.weight);
    }
    history->misses[GB_ABSENCE_UNKNOWN] += misses - given;
}

static void count_gets(struct gb_hit_history *history, const struct totals *totals,
                       uint64_t objects, int64_t now_ms)
{
    struct recent *recent = &history->recent;
    const struct gb_sample_counts *added = &history->sample.counts;
    double max_gets = (double)gb_max(GETS_PER_OBJECT * objects, RECENT_GETS_MIN);
    if (now_ms - history->halved_ms >= RECENT_MS) {
        max_gets = lesser(max_gets, 10 * CURVE_SAMPLES_MIN * history->sample.weight);
    }
    double kept = recent->hits + recent->misses > max_gets ? 0.5 : 1;
    history->halved_ms = kept < 1 ? now_ms : history->halved_ms;
    recent->hits = recent->hits * kept + (double)(totals->hits - history->totals.hits);
    recent->misses = recent->misses * kept + (double)(totals->misses - history->totals.misses);
    for (unsigned i = 0; i < GB_ABSENCES; i++) {
        recent->sampled.misses[i] = recent->sampled.misses[i] * kept + added->misses[i];
    }
    for (unsigned i = 0; i < GB_ZONES; i++) {
        recent->sampled.hits[i] = recent->sampled.hits[i] * kept + added->hits[i];
        recent->sampled.evicted[i] = recent->sampled.evicted[i] * kept + added->evicted[i];
    }
}

static void update_locked(struct goblin *store)
{
    struct gb_hit_history *history = store->evictions.history;
    /* A miss reaches the sample before the counters. In this order, none lacks its cause. */
    const struct totals totals = read_totals(store);
    const struct hit_report_contents now = read_contents(store);
    bool was_learning = history->turnovers < 0;
    bool evicted = count_evictions(history, &totals, now);
    if (was_learning && history->turnovers >= 0) {
        history->recent = (struct recent){.hits = 0};
    }
    const struct gb_zone_limits limits = size_zones(store, now);
    history->sample = gb_key_sample_update(&store->evictions.sample, &limits);
    _Atomic uint64_t *exact = store->evictions.miss_causes.misses;
    history->owed[GB_ABSENCE_EXPIRED] += (double)atomic_exchange(&exact[GB_MISS_CAUSE_EXPIRED], 0);
    history->owed[GB_ABSENCE_DELETED] +=
        (double)(atomic_exchange(&exact[GB_MISS_CAUSE_CLEARED], 0) +
                 atomic_exchange(&exact[GB_MISS_CAUSE_DELETED], 0));
    attribute_misses(history, totals.misses - history->totals.misses);
    count_gets(history, &totals, limits.objects, gb_store_now_ms(store));
    history->totals = totals;
    if (evicted && find_limit(history) != GOBLIN_LIMIT_ADMISSION &&
        gb_key_sample_restart_if_sparse(&store->evictions.sample)) {
        history->turnovers = 0;
        history->recent = (struct recent){.hits = 0};
    }
}

void gb_hit_report_update(struct goblin *store)
{
    struct gb_hit_history *history = store->evictions.history;
    if (history != NULL) {
        (void)pthread_mutex_lock(&history->lock);
        update_locked(store);
        (void)pthread_mutex_unlock(&history->lock);
    }
}

/* ---- the report ------------------------------------------------------------------------------ */

static double sum_of_zones(const double *counts, enum gb_zone first, enum gb_zone last)
{
    double sum = 0;
    for (enum gb_zone i = first; i <= last; i++) {
        sum += counts[i];
    }
    return sum;
}

static void draw_curve(const struct recent *recent, double hit_ratio[GOBLIN_CURVE_POINTS])
{
    const struct gb_sample_counts *sampled = &recent->sampled;
    double gets = recent->hits + recent->misses;
    double lost = sum_of_zones(sampled->hits, GB_ZONE_WHOLE, GB_ZONE_TWICE);
    double twice = sum_of_zones(sampled->evicted, 0, GB_ZONE_TWICE);
    double fourfold = sum_of_zones(sampled->evicted, 0, GB_ZONE_FOURFOLD);
    hit_ratio[0] = (recent->hits - lesser(lost, recent->hits)) / gets;
    hit_ratio[1] = recent->hits / gets;
    hit_ratio[2] = (recent->hits + lesser(twice, recent->misses)) / gets;
    hit_ratio[3] = (recent->hits + lesser(fourfold, recent->misses)) / gets;
}

static void describe(struct goblin *store, struct goblin_hit_report *report)
{
    const struct gb_hit_history *history = store->evictions.history;
    const struct goblin_options *options = &store->options;
    const uint64_t sizes[LIMITS] = {0, usable_disk_bytes(store), options->memory_bytes,
                                    options->write_budget_day_bytes};
    enum goblin_limit limit = find_limit(history);
    double gets = history->recent.hits + history->recent.misses;
    *report = (struct goblin_hit_report){
        .misses_unknown = history->misses[GB_ABSENCE_UNKNOWN],
        .misses_disk = history->misses[GB_ABSENCE_DISK],
        .misses_memory = history->misses[GB_ABSENCE_MEMORY],
        .misses_admission = history->misses[GB_ABSENCE_ADMISSION],
        .misses_expired = history->misses[GB_ABSENCE_EXPIRED],
        .misses_deleted = history->misses[GB_ABSENCE_DELETED],
        .misses_lost = history->misses[GB_ABSENCE_LOST],
        .limit = limit,
        .limit_bytes = sizes[limit],
        .has_eviction_age = limit != GOBLIN_LIMIT_NONE && history->sample.eviction_age_ms >= 0,
        .has_curve = (limit == GOBLIN_LIMIT_DISK || limit == GOBLIN_LIMIT_MEMORY) &&
                     history->turnovers >= 1 && gets >= CURVE_SAMPLES_MIN * history->sample.weight,
    };
    if (report->has_eviction_age) {
        report->eviction_age_ms = (uint64_t)history->sample.eviction_age_ms;
    }
    if (report->has_curve) {
        draw_curve(&history->recent, report->hit_ratio);
    }
}

void goblin_hit_report(struct goblin *store, struct goblin_hit_report *report)
{
    *report = (struct goblin_hit_report){.limit = GOBLIN_LIMIT_NONE};
    if (gb_store_is_inherited(store)) {
        return;
    }
    struct gb_hit_history *history = store->evictions.history;
    if (history == NULL) {
        report->misses_unknown = read_totals(store).misses;
        return;
    }
    (void)pthread_mutex_lock(&history->lock);
    update_locked(store);
    describe(store, report);
    (void)pthread_mutex_unlock(&history->lock);
}

int gb_hit_report_init(struct goblin *store)
{
    if (store->options.maintenance) {
        return 0;
    }
    int rc = gb_hot_keys_create(store, store->budget.plan.hot_keys);
    if (rc >= 0) {
        rc = gb_key_sample_init(store, store->budget.plan.sample_keys);
    }
    struct gb_hit_history *history = rc < 0 ? NULL : calloc(1, sizeof(*history));
    if (history == NULL) {
        return -ENOMEM;
    }
    gb_budget_charge(store, GB_ACCOUNT_OTHER, sizeof(*history));
    (void)pthread_mutex_init(&history->lock, NULL);
    bool was_full = gb_segments_live_bytes(&store->segments) > usable_disk_bytes(store) / 2 ||
                    gb_catalog_fill(store) > 0.5;
    history->turnovers = was_full ? -RESTART_TURNOVERS : 0;
    history->halved_ms = gb_store_now_ms(store);
    store->evictions.history = history;
    gb_hit_report_update(store);
    return 0;
}

void gb_hit_report_fini(struct goblin *store)
{
    if (store->evictions.history != NULL) {
        (void)pthread_mutex_destroy(&store->evictions.history->lock);
        free(store->evictions.history);
    }
    gb_key_sample_fini(&store->evictions.sample);
    gb_hot_keys_destroy(store->evictions.hot_keys);
}
