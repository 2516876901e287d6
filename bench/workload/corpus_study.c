/*
 * Generates a corpus that resembles the one of the study (docs/benchmarks/study-benchmarks.md).
 *
 * Problem: only statistics of the original were published: six size classes with their object
 * counts, bytes and shares of the requests, the median and 99th percentile of the sizes, the total
 * bytes stored, and the total bytes that the requests returned. The generated corpus must match
 * them at any scale.
 *
 * Method: within a class, sizes follow a truncated Pareto distribution, whose exponent is found by
 * bisection so that the class has its published bytes. A class that contains a published percentile
 * is split in two at that size, so that the percentile matches too. Request counts within a class
 * follow Zipf's law. If sizes and popularity ranks were paired at random, the requests would return
 * more bytes than the study's did. So larger objects are made less popular, as far as necessary,
 * starting in the last class, which dominates the total.
 *
 * Invariants: pairing only permutes the sizes within a class. It changes the returned bytes, but
 * not a class's objects, bytes or requests.
 */
#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "base/rng.h"
#include "bench/workload/corpus_build.h"
#include "bench/workload/popularity.h"

/* A published size class. `objects`, `gib` and `request_share` are cumulative: they include all
 * smaller classes. The bytes of the last class are computed from the exact total instead of
 * `gib`. */
struct size_class {
    double upper_bytes;
    uint64_t objects;
    double gib; /* total of the sizes, each rounded up to 16 bytes */
    double request_share;
    double cut_bytes;   /* the size of a published percentile in this class, or 0 */
    double cut_objects; /* objects in the whole corpus of at most cut_bytes */
};

#define KIB 1024.0
#define MIB (1024 * KIB)

static const struct size_class classes[] = {
    {16 * KIB, 116720, 1.042, 0.5236, 0, 0},
    {32 * KIB, 200196, 2.741, 0.7512, 26.3 * KIB, 0.50 * 373165},
    {64 * KIB, 245409, 4.775, 0.8406, 0, 0},
    {128 * KIB, 319623, 10.998, 0.9450, 0, 0},
    {256 * KIB, 343728, 14.984, 0.9793, 0, 0},
    {150.1 * MIB, 373165, 62.113, 1.0, 2.495 * MIB, 0.99 * 373165},
};

enum {
    CLASSES = GB_ARRAY_LEN(classes),
    FIT_STEPS = 50,
    BIAS_STEPS = 12,
    SWAP_TRIES = 200000,
    LAST_CLASS_DIVISOR = 8, /* an object has at most 1/8 of the last class's bytes */
};

#define TOLERANCE 1e-5 /* relative error allowed in the returned bytes */

static const double smallest_bytes = 64;
static const double exponent_limit = 60;

/* One size class at the requested scale: its targets, and the objects generated to meet them. */
struct size_class_plan {
    /* The range of sizes, in bytes. */
    double low;
    double high;
    double cut;       /* the size at which the class is split; 0: it is not split */
    double cut_share; /* fraction of the class's objects below `cut` */
    uint64_t objects;
    double bytes; /* target total of the sizes, each rounded up to 16 bytes */
    uint64_t requests;
    uint64_t *sizes;  /* [objects]; ascending until they are paired with `counts` */
    uint32_t *counts; /* [objects], requests for each object, by popularity rank */
};

/* Returns the `u`-quantile of a Pareto distribution truncated to [low, high]: the size below which
 * a fraction `u` of the sizes fall. An exponent near 0 gives the log-uniform distribution. */
static double pareto_quantile(double low, double high, double exponent, double u)
{
    double span = log(high / low);
    double scaled = exponent * span;
    double v = fabs(scaled) < 1e-9 ? u : -log1p(-u * -expm1(-scaled)) / scaled;
    return low * exp(span * v);
}

/* Returns the `u`-quantile of the class's sizes. A split class has a separate truncated
 * distribution on each side of the cut. */
static double class_quantile(const struct size_class_plan *plan, double exponent, double u)
{
    if (plan->cut <= 0) {
        return pareto_quantile(plan->low, plan->high, exponent, u);
    }
    if (u < plan->cut_share) {
        return pareto_quantile(plan->low, plan->cut, exponent, u / plan->cut_share);
    }
    return pareto_quantile(plan->cut, plan->high, exponent,
                           (u - plan->cut_share) / (1 - plan->cut_share));
}

/* Fills plan->sizes for an exponent, and returns their total with each size rounded up to 16 bytes.
 * The sizes are evenly spaced quantiles. The last is the quantile 1, so that the largest object has
 * the published size. */
static double fill_sizes(struct size_class_plan *plan, double exponent)
{
    uint64_t sum = 0;
    uint64_t min_size = (uint64_t)plan->low + 1;
    uint64_t max_size = (uint64_t)plan->high;
    for (uint64_t i = 0; i < plan->objects; i++) {
        double u = ((double)i + 0.5) / ((double)plan->objects - 0.5);
        uint64_t size = (uint64_t)llround(class_quantile(plan, exponent, fmin(u, 1)));
        plan->sizes[i] = gb_min(gb_max(size, min_size), max_size);
        sum += gb_align_up(plan->sizes[i], 16);
    }
    return (double)sum;
}

/* Finds, by bisection, the exponent for which the sizes add up to plan->bytes, and fills the sizes.
 * A larger exponent makes smaller objects. */
static void fit_sizes(struct size_class_plan *plan)
{
    double low = -exponent_limit;
    double high = exponent_limit;
    for (int step = 0; step < FIT_STEPS; step++) {
        double middle = (low + high) / 2;
        if (fill_sizes(plan, middle) > plan->bytes) {
            low = middle;
        } else {
            high = middle;
        }
    }
    (void)fill_sizes(plan, (low + high) / 2);
}

/* Computes the targets of class `index` for the given scale and total number of requests. */
static void plan_class(struct size_class_plan *plan, size_t index, double scale, uint64_t requests)
{
    const struct size_class *class = &classes[index];
    const struct size_class *previous = index == 0 ? NULL : &classes[index - 1];
    uint64_t below_objects = previous == NULL ? 0 : previous->objects;
    double below_gib = previous == NULL ? 0 : previous->gib;
    double below_share = previous == NULL ? 0 : previous->request_share;
    double all = (double)requests;
    /* Round the cumulative values, not their differences, so that the classes add up to the exact
     * totals. */
    plan->objects = (uint64_t)(llround((double)class->objects * scale) -
                               llround((double)below_objects * scale));
    plan->requests = (uint64_t)(llround(all * class->request_share) - llround(all * below_share));
    double gib = index + 1 == CLASSES ? (double)GB_STUDY_OBJECT_BYTES / (double)GB_GIB : class->gib;
    plan->bytes = (gib - below_gib) * (double)GB_GIB * scale;
    plan->low = previous == NULL ? smallest_bytes : previous->upper_bytes;
    plan->high = class->upper_bytes;
    /* At a small scale, shrink the largest object so that it does not dominate its class. */
    if (index + 1 == CLASSES) {
        plan->high = fmin(plan->high, plan->bytes / LAST_CLASS_DIVISOR);
        plan->high = fmax(plan->high, 2 * plan->low);
    }
    plan->cut = class->cut_bytes < plan->high ? class->cut_bytes : 0;
    plan->cut_share =
        (class->cut_objects - (double)below_objects) / (double)(class->objects - below_objects);
}

/* Returns the total bytes that the requests of this class return. */
static double returned_bytes(const struct size_class_plan *plan)
{
    double sum = 0;
    for (uint64_t i = 0; i < plan->objects; i++) {
        sum += (double)plan->sizes[i] * plan->counts[i];
    }
    return sum;
}

struct scored {
    double score;
    uint64_t size;
};

static int compare_score(const void *a, const void *b)
{
    double left = ((const struct scored *)a)->score;
    double right = ((const struct scored *)b)->score;
    return left < right ? -1 : left > right;
}

static int compare_size(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a;
    uint64_t right = *(const uint64_t *)b;
    return left < right ? -1 : left > right;
}

/* Assigns the sizes in `ascending` to popularity ranks. Each size gets a score, which blends its
 * position in `ascending` with noise that depends only on `seed`, and rank r gets the size with the
 * r-th lowest score. A `bias` of 0 pairs at random, 1 makes the smallest object the most popular,
 * and -1 the largest. `scored` is scratch space. */
static void pair_sizes(struct size_class_plan *plan, const uint64_t *ascending,
                       struct scored *scored, double bias, uint64_t seed)
{
    struct gb_rng rng;
    gb_rng_init(&rng, seed);
    for (uint64_t i = 0; i < plan->objects; i++) {
        double position = (double)i / (double)plan->objects;
        double noise = gb_rng_unit(&rng);
        scored[i] = (struct scored){.score = bias * position + (1 - fabs(bias)) * noise,
                                    .size = ascending[i]};
    }
    qsort(scored, plan->objects, sizeof(*scored), compare_score);
    for (uint64_t i = 0; i < plan->objects; i++) {
        plan->sizes[i] = scored[i].size;
    }
}

/* Swaps the sizes of two random objects whenever that brings the returned bytes closer to `target`.
 * This removes the error that pair_sizes leaves: its result changes in jumps, as a popular rank
 * moves from one object to another. */
static void refine_by_swaps(struct size_class_plan *plan, double target, uint64_t seed)
{
    struct gb_rng rng;
    gb_rng_init(&rng, seed);
    double missing = target - returned_bytes(plan);
    for (int i = 0; i < SWAP_TRIES && fabs(missing) > target * TOLERANCE; i++) {
        uint64_t a = gb_rng_below(&rng, plan->objects);
        uint64_t b = gb_rng_below(&rng, plan->objects);
        double gain = ((double)plan->counts[a] - (double)plan->counts[b]) *
                      ((double)plan->sizes[b] - (double)plan->sizes[a]);
        if (fabs(missing - gain) < fabs(missing)) {
            uint64_t size = plan->sizes[a];
            plan->sizes[a] = plan->sizes[b];
            plan->sizes[b] = size;
            missing -= gain;
        }
    }
}

/* Pairs sizes with ranks so that the class's requests return as close to `target` bytes as
 * possible: bisects the bias, then refines by swaps. Errors: -ENOMEM. */
static int fit_pairing(struct size_class_plan *plan, double target, uint64_t seed)
{
    uint64_t *ascending = malloc((plan->objects + 1) * sizeof(*ascending));
    struct scored *scored = malloc((plan->objects + 1) * sizeof(*scored));
    if (ascending == NULL || scored == NULL) {
        free(ascending);
        free(scored);
        return -ENOMEM;
    }
    memcpy(ascending, plan->sizes, plan->objects * sizeof(*ascending));
    qsort(ascending, plan->objects, sizeof(*ascending), compare_size);
    double low = -1;
    double high = 1;
    for (int step = 0; step < BIAS_STEPS; step++) {
        double bias = (low + high) / 2;
        pair_sizes(plan, ascending, scored, bias, seed);
        if (returned_bytes(plan) > target) {
            low = bias;
        } else {
            high = bias;
        }
    }
    free(ascending);
    free(scored);
    if (plan->objects > 1) {
        refine_by_swaps(plan, target, seed + 1);
    }
    return 0;
}

/* Generates the sizes and request counts of a class, and pairs them at random. The caller frees
 * both arrays, also after -ENOMEM. */
static int fill_class(struct size_class_plan *plan, double zipf_exponent, struct gb_rng *rng)
{
    plan->sizes = malloc((plan->objects + 1) * sizeof(*plan->sizes));
    plan->counts = malloc((plan->objects + 1) * sizeof(*plan->counts));
    if (plan->sizes == NULL || plan->counts == NULL) {
        return -ENOMEM;
    }
    if (plan->objects == 0) {
        return 0;
    }
    fit_sizes(plan);
    gb_popularity_zipf(plan->objects, zipf_exponent, plan->requests, plan->counts);
    for (uint64_t i = plan->objects; i > 1; i--) {
        uint64_t other = gb_rng_below(rng, i);
        uint64_t size = plan->sizes[other];
        plan->sizes[other] = plan->sizes[i - 1];
        plan->sizes[i - 1] = size;
    }
    return 0;
}

/* Adjusts the pairing of one class after another, from the largest objects down, until all requests
 * together return `target` bytes. */
static int fit_returned_bytes(struct size_class_plan *plans, double target, uint64_t seed)
{
    double returned = 0;
    for (size_t i = 0; i < CLASSES; i++) {
        returned += returned_bytes(&plans[i]);
    }
    for (size_t i = CLASSES; i > 0 && fabs(returned - target) > target * TOLERANCE; i--) {
        struct size_class_plan *plan = &plans[i - 1];
        double others = returned - returned_bytes(plan);
        int result = fit_pairing(plan, target - others, seed + i);
        if (result < 0) {
            return result;
        }
        returned = others + returned_bytes(plan);
    }
    return 0;
}

/* Merges the objects of all classes into `corpus` and *counts, in random order. */
static int merge_classes(const struct size_class_plan *plans, uint64_t seed,
                         struct gb_corpus *corpus, uint32_t **counts)
{
    uint64_t total = 0;
    for (size_t i = 0; i < CLASSES; i++) {
        total += plans[i].objects;
    }
    uint64_t *sizes = malloc((total + 1) * sizeof(*sizes));
    uint32_t *merged = malloc((total + 1) * sizeof(*merged));
    uint32_t *order = malloc((total + 1) * sizeof(*order));
    if (sizes == NULL || merged == NULL || order == NULL) {
        free(sizes);
        free(merged);
        free(order);
        return -ENOMEM;
    }
    for (uint64_t i = 0; i < total; i++) {
        order[i] = (uint32_t)i;
    }
    struct gb_rng rng;
    gb_rng_init(&rng, seed);
    gb_popularity_shuffle(&rng, order, total);
    uint64_t next = 0;
    for (size_t i = 0; i < CLASSES; i++) {
        for (uint64_t n = 0; n < plans[i].objects; n++, next++) {
            sizes[order[next]] = plans[i].sizes[n];
            merged[order[next]] = plans[i].counts[n];
        }
    }
    free(order);
    corpus->sizes = sizes;
    corpus->count = total;
    *counts = merged;
    return 0;
}

int gb_corpus_study_list(struct gb_corpus_build *build, const struct gb_corpus_options *options,
                         uint64_t requests, uint32_t **counts)
{
    struct size_class_plan plans[CLASSES] = {};
    struct gb_rng rng;
    gb_rng_init(&rng, options->seed);
    int result = 0;
    for (size_t i = 0; i < CLASSES && result == 0; i++) {
        plan_class(&plans[i], i, options->scale, requests);
        result = fill_class(&plans[i], options->zipf_exponent, &rng);
    }
    if (result == 0) {
        double mean = (double)GB_STUDY_REQUEST_BYTES / (double)GB_STUDY_REQUESTS;
        result = fit_returned_bytes(plans, mean * (double)requests, options->seed);
    }
    if (result == 0) {
        result = merge_classes(plans, options->seed, &build->corpus, counts);
    }
    for (size_t i = 0; i < CLASSES; i++) {
        free(plans[i].sizes);
        free(plans[i].counts);
    }
    return result;
}
