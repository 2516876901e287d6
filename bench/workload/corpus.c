/*
 * Builds a corpus and its schedule: checks the options, lists the objects of the chosen kind, and
 * orders the requests. See corpus.h.
 */
#include "bench/workload/corpus.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/rng.h"
#include "base/units.h"
#include "bench/workload/corpus_build.h"
#include "bench/workload/popularity.h"
#include "bench/workload/trace.h"

static const char apt_lists[] = "/var/lib/apt/lists";

void gb_corpus_defaults(struct gb_corpus_options *options)
{
    *options = (struct gb_corpus_options){
        .kind = GB_CORPUS_STUDY, .scale = 1, .zipf_exponent = 0.9, .seed = 1};
}

void gb_corpus_fini(struct gb_corpus *corpus)
{
    free(corpus->sizes);
    free(corpus->directory);
    free(corpus->key_text);
    free(corpus->key_offsets);
    *corpus = (struct gb_corpus){};
}

void gb_schedule_fini(struct gb_schedule *schedule)
{
    free(schedule->objects);
    *schedule = (struct gb_schedule){};
}

size_t gb_corpus_key(const struct gb_corpus *corpus, uint64_t object, char key[GB_CORPUS_KEY_MAX])
{
    if (corpus->key_text == NULL) {
        /* The key is a bijective hash of the object number in hexadecimal, so keys are opaque,
         * unique and unordered. The digits are formatted by hand because load generators make
         * millions of keys a second. */
        enum { DIGITS = 16 };
        uint64_t opaque = gb_rng_mix(object ^ gb_rng_mix(corpus->seed));
        for (int i = DIGITS - 1; i >= 0; i--) {
            key[i] = "0123456789abcdef"[opaque & 15];
            opaque >>= 4;
        }
        return DIGITS;
    }
    size_t len = corpus->key_offsets[object + 1] - corpus->key_offsets[object];
    memcpy(key, corpus->key_text + corpus->key_offsets[object], len);
    return len;
}

static int check_options(const struct gb_corpus_options *options, struct goblin_error *error)
{
    double max_scale = options->kind == GB_CORPUS_STUDY ? 64 : 1;
    if (!(options->scale > 0 && options->scale <= max_scale)) {
        return gb_explain_fail(error, -EINVAL, "scale %g is not within (0, %g]", options->scale,
                               max_scale);
    }
    if (!(options->zipf_exponent >= 0 && options->zipf_exponent <= 3)) {
        return gb_explain_fail(error, -EINVAL, "Zipf exponent %g is not within [0, 3]",
                               options->zipf_exponent);
    }
    if (!(options->scan_share >= 0 && options->scan_share < 1)) {
        return gb_explain_fail(error, -EINVAL, "scan share %g is not within [0, 1)",
                               options->scan_share);
    }
    if (options->requests > UINT32_MAX) {
        return gb_explain_fail(error, -EINVAL, "more than %u requests", UINT32_MAX);
    }
    bool needs_path = options->kind == GB_CORPUS_DATA || options->kind == GB_CORPUS_TRACE;
    if (needs_path && options->path == NULL) {
        return gb_explain_fail(error, -EINVAL, "no path to read the corpus from");
    }
    return 0;
}

/* Returns the number of requests for a corpus that does not define one, using the study's ratio of
 * requests to objects. */
static uint64_t default_requests(double objects)
{
    return (uint64_t)llround(objects * ((double)GB_STUDY_REQUESTS / (double)GB_STUDY_OBJECTS));
}

/* Lists a DATA or DEBIAN corpus, keeps a random fraction options->scale of its objects, and
 * allocates *counts with the number of requests for each. Sampling has shuffled the objects, so an
 * object's number serves as its Zipf rank. */
static int list_files_or_packages(struct gb_corpus_build *build,
                                  const struct gb_corpus_options *options, uint32_t **counts,
                                  struct goblin_error *error)
{
    const char *path = options->path != NULL ? options->path : apt_lists;
    int result;
    if (options->kind == GB_CORPUS_DATA) {
        result = gb_corpus_data_list(build, path, error);
    } else {
        result = gb_corpus_debian_list(build, path, error);
    }
    if (result < 0) {
        return result;
    }
    if (build->corpus.count == 0) {
        return gb_explain_fail(error, -EINVAL, "%s: no objects found", path);
    }
    double share = (double)build->corpus.count * options->scale;
    uint64_t keep = share < 1 ? 1 : (uint64_t)llround(share);
    result = gb_corpus_build_sample(build, keep, options->seed);
    if (result < 0) {
        return result;
    }
    uint64_t count = build->corpus.count;
    *counts = malloc((count + 1) * sizeof(**counts));
    if (*counts == NULL) {
        return -ENOMEM;
    }
    uint64_t requests =
        options->requests != 0 ? options->requests : default_requests((double)count);
    gb_popularity_zipf(count, options->zipf_exponent, requests, *counts);
    return 0;
}

static int list_study(struct gb_corpus_build *build, const struct gb_corpus_options *options,
                      uint32_t **counts, struct goblin_error *error)
{
    double objects = (double)GB_STUDY_OBJECTS * options->scale;
    uint64_t requests = options->requests != 0 ? options->requests : default_requests(objects);
    int result = gb_corpus_study_list(build, options, requests, counts);
    if (result == 0 && build->corpus.count == 0) {
        return gb_explain_fail(error, -EINVAL, "scale %g leaves no objects", options->scale);
    }
    return result;
}

static void write_description(struct gb_corpus *corpus, const struct gb_corpus_options *options,
                              const struct gb_schedule *schedule)
{
    static const char *const kinds[] = {"study", "debian", "data", "trace"};
    char objects[GB_UNITS_TEXT];
    char bytes[GB_UNITS_TEXT];
    char requests[GB_UNITS_TEXT];
    char returned[GB_UNITS_TEXT];
    char order[64];
    if (options->is_each_once) {
        (void)snprintf(order, sizeof(order), "each once");
    } else if (options->kind == GB_CORPUS_TRACE) {
        (void)snprintf(order, sizeof(order), "in the log's order");
    } else {
        (void)snprintf(order, sizeof(order), "Zipf %g%s", options->zipf_exponent,
                       options->kind == GB_CORPUS_STUDY ? " within size classes" : "");
    }
    (void)snprintf(corpus->description, sizeof(corpus->description),
                   "%s: %s objects, %s; %s requests, %s, %s", kinds[options->kind],
                   gb_units_format_count(objects, sizeof(objects), corpus->count),
                   gb_units_format_size(bytes, sizeof(bytes), corpus->total_bytes),
                   gb_units_format_count(requests, sizeof(requests), schedule->count),
                   gb_units_format_size(returned, sizeof(returned), schedule->total_bytes), order);
}

/* Builds the schedule from the request counts. For a trace, `schedule` already holds the requests
 * and `counts` is NULL. */
static int make_schedule(const struct gb_corpus *corpus, const struct gb_corpus_options *options,
                         const uint32_t *counts, struct gb_schedule *schedule)
{
    if (options->is_each_once) {
        gb_schedule_fini(schedule);
        return gb_popularity_each_once(corpus, options->seed, schedule);
    }
    if (options->kind == GB_CORPUS_TRACE) {
        for (uint64_t i = 0; i < schedule->count; i++) {
            schedule->total_bytes += corpus->sizes[schedule->objects[i]];
        }
        return 0;
    }
    return gb_popularity_schedule(corpus, counts, options, schedule);
}

int gb_corpus_make(const struct gb_corpus_options *options, struct gb_corpus *corpus,
                   struct gb_schedule *schedule, struct goblin_error *error)
{
    int result = check_options(options, error);
    if (result < 0) {
        return result;
    }
    struct gb_corpus_build build;
    struct gb_schedule new_schedule = {};
    uint32_t *counts = NULL;
    gb_corpus_build_init(&build);
    if (options->kind == GB_CORPUS_STUDY) {
        result = list_study(&build, options, &counts, error);
    } else if (options->kind == GB_CORPUS_TRACE) {
        result = gb_trace_read(&build, options, &new_schedule, error);
    } else {
        result = list_files_or_packages(&build, options, &counts, error);
    }
    if (result < 0) {
        goto fini_build;
    }
    gb_corpus_build_finish(&build, corpus);
    corpus->seed = options->seed;
    result = make_schedule(corpus, options, counts, &new_schedule);
    if (result < 0) {
        gb_corpus_fini(corpus);
        goto fini_build;
    }
    write_description(corpus, options, &new_schedule);
    *schedule = new_schedule;
    free(counts);
    return 0;

fini_build:
    gb_schedule_fini(&new_schedule);
    gb_corpus_build_fini(&build);
    free(counts);
    if (result == -ENOMEM) {
        return gb_explain_fail(error, result, "not enough memory for the corpus");
    }
    return result;
}
