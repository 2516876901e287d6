/*
 * Generates the synthetic traces of `goblin-bench hit-ratio`, which replays one *trace*, a list of
 * requests, through several caches to compare their hit ratios. There are four workloads:
 * - `skewed` gets keys whose popularity follows Zipf's law: the key of rank r is requested in
 *   proportion to 1 / r^exponent.
 * - `stable` gets a few keys equally often, between *uploads*: puts of keys that are never read.
 * - `scans` has popular keys too, interrupted by runs of gets for keys that never recur.
 * - `small` gets small values under millions of long keys from a web shop. It begins with a
 *   *warm-up* that is not counted, and ends with a *sample* of gets that is repeated after the
 *   cache has been killed and restarted.
 *
 * The same seed gives the same trace. `scale` multiplies the numbers of keys and requests. A trace
 * only numbers its objects, and gb_hit_workload_describe derives from that number the key that the
 * caches get. hit_trace.h describes the calls.
 */
#include "base/rng.h"
#include "bench/hit/hit_trace.h"
#include "bench/workload/popularity.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

/* The first three workloads. Each has `gets` gets of `keys` recurring keys, divided into rounds.
 * Each round ends with requests for new keys that never recur. An exponent of 0 makes all keys
 * equally popular. */
static const struct workload_shape {
    double keys;
    double gets;
    double zipf_exponent;
    double size_spread; /* the largest size over the smallest; sizes are log-uniform */
    unsigned rounds;
    double new_keys; /* in each round */
    bool uploads;    /* the new keys are uploaded, not read */
} shapes[] = {
    [GB_HIT_SKEWED] = {25000, 100000, 0.9, 256, 1, 0, false},
    [GB_HIT_STABLE] = {200, 15000, 0, 16, 50, 60, true},
    [GB_HIT_SCANS] = {10000, 100000, 1, 4, 10, 3000, false},
};

/* Returns a new array of `gets` key numbers in random order, in which each key occurs as often as
 * Zipf's law predicts. Returns NULL if memory runs out. */
static uint32_t *draw_keys(struct gb_rng *rng, uint32_t keys, uint64_t gets, double zipf_exponent)
{
    uint32_t *counts = calloc(keys, sizeof(*counts));
    uint32_t *order = counts == NULL ? NULL : calloc(gets, sizeof(*order));
    if (order != NULL) {
        gb_popularity_zipf(keys, zipf_exponent, gets, counts);
        uint64_t at = 0;
        for (uint32_t key = 0; key < keys; key++) {
            for (uint32_t i = 0; i < counts[key]; i++) {
                order[at++] = key;
            }
        }
        gb_popularity_shuffle(rng, order, gets);
    }
    free(counts);
    return order;
}

/* Appends a request for the key `number`. The size that is drawn here counts only for the first
 * request of a key. */
static int add_request(struct gb_hit_trace *trace, const struct workload_shape *shape,
                       struct gb_rng *rng, uint32_t number, bool is_upload)
{
    char key[16];
    snprintf(key, sizeof(key), "%" PRIu32, number);
    const double bytes = GB_HIT_VALUE_DEFAULT_BYTES * pow(shape->size_spread, gb_rng_unit(rng));
    return gb_hit_trace_add(trace, key, (uint64_t)bytes, is_upload);
}

/* Generates the workload `small`. Most of its keys are expected less than once, so exact counts
 * (draw_keys) would never repeat them. This draws the rank of each request instead. The integral of
 * Zipf's density x^-exponent is proportional to x^power. So it draws a uniform number between the
 * values of x^power at 0.5 and at the number of keys plus 0.5, solves for x, and rounds. */
static int generate_small(struct gb_hit_trace *trace, double scale, uint64_t seed)
{
    enum { KEYS = 3200000, WARM_UP = 1440000, MEASURED = 480000, SAMPLE = 50000 };
    enum { MIN_BYTES = 50, MAX_BYTES = 2048, TTL_S = 86400 };
    const double zipf_exponent = 0.9;
    const double power = 1 - zipf_exponent;
    const double low = pow(0.5, power);
    const double span = pow(KEYS * scale + 0.5, power) - low;
    trace->warm_up_count = (uint64_t)(WARM_UP * scale);
    trace->sample_count = (uint64_t)(SAMPLE * scale);
    trace->ttl_s = TTL_S;
    trace->keys = GB_HIT_KEYS_SHOP;
    struct gb_rng rng;
    gb_rng_init(&rng, seed);
    int rc = 0;
    while (rc == 0 && trace->count < (uint64_t)((WARM_UP + MEASURED + SAMPLE) * scale)) {
        const double rank = pow(low + gb_rng_unit(&rng) * span, 1 / power) + 0.5;
        const double bytes = MIN_BYTES * pow((double)MAX_BYTES / MIN_BYTES, gb_rng_unit(&rng));
        char key[24];
        snprintf(key, sizeof(key), "%" PRIu64, (uint64_t)rank);
        rc = gb_hit_trace_add(trace, key, (uint64_t)bytes, false);
    }
    return rc;
}

int gb_hit_workload_generate(struct gb_hit_trace *trace, enum gb_hit_workload workload,
                             double scale, uint64_t seed)
{
    if (workload == GB_HIT_SMALL) {
        return generate_small(trace, scale, seed);
    }
    const struct workload_shape *shape = &shapes[workload];
    const uint64_t round_gets = (uint64_t)(shape->gets * scale / shape->rounds);
    const uint64_t new_keys = (uint64_t)(shape->new_keys * scale);
    uint32_t keys = (uint32_t)(shape->keys * scale);
    struct gb_rng rng;
    gb_rng_init(&rng, seed);
    uint32_t *order = draw_keys(&rng, keys, round_gets * shape->rounds, shape->zipf_exponent);
    int rc = order == NULL ? -ENOMEM : 0;
    for (unsigned pass = 0; rc == 0 && pass < shape->rounds; pass++) {
        for (uint64_t i = 0; rc == 0 && i < round_gets; i++) {
            rc = add_request(trace, shape, &rng, order[pass * round_gets + i], false);
        }
        for (uint64_t i = 0; rc == 0 && i < new_keys; i++) {
            rc = add_request(trace, shape, &rng, keys++, shape->uploads);
        }
    }
    free(order);
    return rc;
}

/* Writes a key of a web shop, of 31 to 84 bytes: a profile, a session, a fragment or a page. */
static int format_shop_key(char *key, size_t size, uint32_t number)
{
    const uint64_t hash = gb_rng_mix(number);
    const uint64_t id = (uint64_t)number * 2654435761u % 9999999967u; /* a prime, so ids differ */
    switch (hash % 4) {
    case 0:
        return snprintf(key, size, "shop:v3:user:%010" PRIu64 ":profile", id);
    case 1:
        return snprintf(key, size, "shop:v3:session:%016" PRIx64 "%016" PRIx64, hash,
                        gb_rng_mix(hash));
    case 2:
        return snprintf(key, size, "shop:v3:views/products/%" PRIu64 "-2026%010" PRIu64 "/summary",
                        id, hash % 10000000000u);
    default:
        return snprintf(key, size,
                        ":1:views.decorators.cache.cache_page..GET.%016" PRIx64 "%016" PRIx64
                        ".en-us.UTC",
                        hash, gb_rng_mix(hash));
    }
}

void gb_hit_workload_describe(const struct gb_hit_trace *trace, uint32_t number,
                              struct gb_hit_object *object)
{
    int len;
    if (trace->keys == GB_HIT_KEYS_SHOP) {
        len = format_shop_key(object->key, sizeof(object->key), number);
    } else {
        len = snprintf(object->key, sizeof(object->key), "%016" PRIx64, gb_rng_mix(number));
    }
    object->key_len = (size_t)len;
    object->number = number;
    object->ttl_s = trace->ttl_s;
    object->size_bytes = trace->objects.corpus.sizes[number];
}
