/*
 * Keeps the last five minutes of the metrics that the status page charts (history.h).
 *
 * A *sample* is one row of numbers, taken every PERIOD_MS and stored in a ring. Each column of the
 * rows is a *series*: the uptime, the metrics in SERIES, the count of gets for each *tier* (RAM,
 * disk or miss), and a histogram of the latency of gets. That histogram is cumulative, as in
 * Prometheus: each column counts the gets that took at most its *bound*. To keep the rows short,
 * each bound is twice the previous one, whereas the server's own metrics have GB_METRICS_STEPS
 * buckets for each doubling.
 */
#include "server/loop/history.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/hit_ratio.h>
#include <goblin/stats.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/context.h"
#include "server/loop/loop.h"

#define PERIOD_MS 5000
#define SAMPLES   61u                       /* 60 periods lie between them */
#define BOUNDS    (GB_METRICS_OCTAVES + 2u) /* one for each factor of two, and +Inf */

#define MEMORY(X, part)  X("goblin_memory_" #part "_bytes", stats.memory_##part##_bytes)
#define MISSES(X, cause) X("goblin_cache_misses_total{cause=\"" #cause "\"}", report.misses_##cause)
#define ORIGIN(X, name)                                                                            \
    X("goblin_server_origin_" #name "_total", metrics->counters[GB_METRICS_origin_##name])

/* The series other than those of gets, as X(name, its value in read_series). */
#define SERIES(X)                                                                                  \
    X("goblin_puts_total", stats.puts)                                                             \
    X("goblin_deletes_total", stats.deletes)                                                       \
    X("goblin_server_network_bytes", gauges.network_bytes)                                         \
    MEMORY(X, arena)                                                                               \
    MEMORY(X, index)                                                                               \
    MEMORY(X, ordered)                                                                             \
    MEMORY(X, write)                                                                               \
    MEMORY(X, read)                                                                                \
    MEMORY(X, other)                                                                               \
    MISSES(X, unknown)                                                                             \
    MISSES(X, disk)                                                                                \
    MISSES(X, memory)                                                                              \
    MISSES(X, admission)                                                                           \
    MISSES(X, expired)                                                                             \
    MISSES(X, deleted)                                                                             \
    MISSES(X, lost)                                                                                \
    ORIGIN(X, requests)                                                                            \
    ORIGIN(X, collapsed)                                                                           \
    ORIGIN(X, revalidated)                                                                         \
    ORIGIN(X, failures)                                                                            \
    ORIGIN(X, stale)                                                                               \
    ORIGIN(X, unstored)

#define GB_X(name, value) name,
static const char *const names[] = {SERIES(GB_X)};
#undef GB_X

/* The columns of a sample. */
enum {
    UPTIME_MS = 0,
    FIRST_SERIES = 1,
    FIRST_TIER = FIRST_SERIES + GB_ARRAY_LEN(names),
    FIRST_BOUND = FIRST_TIER + GB_METRICS_TIER_COUNT,
    COLUMNS = FIRST_BOUND + BOUNDS,
};

struct gb_history {
    pthread_mutex_t lock;
    uint64_t count; /* of all samples so far */
    int64_t due_ms; /* the uptime at which the next sample is taken */
    uint64_t ring[SAMPLES][COLUMNS];
};

struct gb_history *gb_history_create(void)
{
    struct gb_history *history = calloc(1, sizeof(*history));
    if (history != NULL) {
        (void)pthread_mutex_init(&history->lock, NULL);
    }
    return history;
}

void gb_history_destroy(struct gb_history *history)
{
    if (history != NULL) {
        (void)pthread_mutex_destroy(&history->lock);
        free(history);
    }
}

/* Writes the present values of SERIES to `out`, in their order. */
static void read_series(const struct gb_context *context, const struct gb_metrics_snapshot *metrics,
                        uint64_t *out)
{
    struct goblin_stats stats;
    struct goblin_hit_report report;
    struct gb_server_gauges gauges;
    goblin_stats(context->loops[0]->store, &stats);
    goblin_hit_report(context->loops[0]->store, &report);
    report.misses_expired += metrics->counters[GB_METRICS_origin_expired];
    context->read_gauges(context->server, &gauges);
#define GB_X(name, value) *out++ = (value);
    SERIES(GB_X)
#undef GB_X
}

/* Returns the last bucket of the metrics' finer histogram that a bound includes. */
static unsigned bucket_of_bound(unsigned bound)
{
    return (unsigned)gb_min((uint64_t)bound * GB_METRICS_STEPS, GB_METRICS_BUCKETS - 1);
}

static void read_gets(const struct gb_metrics_snapshot *metrics, uint64_t *sample)
{
    for (unsigned tier = 0; tier < GB_METRICS_TIER_COUNT; tier++) {
        const struct gb_metrics_times *times = &metrics->latency[GB_METRICS_OP_get][tier];
        sample[FIRST_TIER + tier] = times->count;
        uint64_t cumulative = 0;
        unsigned bucket = 0;
        for (unsigned bound = 0; bound < BOUNDS; bound++) {
            for (; bucket <= bucket_of_bound(bound); bucket++) {
                cumulative += times->buckets[bucket];
            }
            sample[FIRST_BOUND + bound] += cumulative;
        }
    }
}

void gb_history_update(struct gb_history *history, const struct gb_context *context)
{
    const int64_t uptime_ms = gb_context_uptime_ms(context);
    if (uptime_ms < history->due_ms) {
        return;
    }
    struct gb_metrics_snapshot *metrics = calloc(1, sizeof(*metrics));
    if (metrics == NULL) {
        return;
    }
    uint64_t sample[COLUMNS] = {[UPTIME_MS] = (uint64_t)uptime_ms};
    gb_context_sum_metrics(context, metrics);
    read_series(context, metrics, sample + FIRST_SERIES);
    read_gets(metrics, sample);
    free(metrics);
    history->due_ms = uptime_ms + PERIOD_MS;

    (void)pthread_mutex_lock(&history->lock);
    memcpy(history->ring[history->count % SAMPLES], sample, sizeof(sample));
    history->count++;
    (void)pthread_mutex_unlock(&history->lock);
}

static void print_name(unsigned column, FILE *out)
{
    if (column == UPTIME_MS) {
        (void)fputs("goblin_server_uptime_seconds", out);
    } else if (column < FIRST_TIER) {
        (void)fputs(names[column - FIRST_SERIES], out);
    } else if (column < FIRST_BOUND) {
        (void)fprintf(out, "goblin_request_seconds_count{op=\"get\",tier=\"%s\"}",
                      gb_metrics_tier_names[column - FIRST_TIER].name);
    } else if (column < COLUMNS - 1) {
        const uint64_t bound_ns = gb_metrics_bound_ns(bucket_of_bound(column - FIRST_BOUND));
        (void)fprintf(out, "goblin_request_seconds_bucket{op=\"get\",le=\"%.9g\"}",
                      (double)bound_ns / 1e9);
    } else {
        (void)fputs("goblin_request_seconds_bucket{op=\"get\",le=\"+Inf\"}", out);
    }
}

void gb_history_print(struct gb_history *history, FILE *out)
{
    (void)pthread_mutex_lock(&history->lock);
    const uint64_t first = history->count - gb_min(history->count, SAMPLES);
    for (unsigned column = 0; column < COLUMNS; column++) {
        print_name(column, out);
        for (uint64_t i = first; i < history->count; i++) {
            const uint64_t value = history->ring[i % SAMPLES][column];
            if (column == UPTIME_MS) {
                (void)fprintf(out, " %.3f", (double)value / 1000);
            } else {
                (void)fprintf(out, " %" PRIu64, value);
            }
        }
        (void)fputc('\n', out);
    }
    (void)pthread_mutex_unlock(&history->lock);
}
