/*
 * The metrics that explain the hit ratio: misses by cause, the limiting resource, the age at
 * eviction and the expected hit ratio at other sizes. A figure that is not known has no series.
 */
#include <inttypes.h>
#include <stdio.h>

#include <goblin/hit_ratio.h>

#include "base/macros.h"
#include "base/units.h"
#include "server/http/admin/http_admin.h"
#include "server/loop/context.h"

#define PREFIX      "goblin_cache_"
#define GAIN_MIN    0.01 /* a smaller rise of the hit ratio is no reason to grow */
#define STALE_SHARE 20u

/* The limiting resource, in the terms of the command line. */
struct limit {
    const char *resource;
    const char *symptom;
    const char *flag;
    uint64_t bytes; /* 0: there is no size to raise */
};

static struct limit describe_limit(const struct goblin_hit_report *report,
                                   const struct gb_context *context)
{
    switch (report->limit) {
    case GOBLIN_LIMIT_DISK:
        return (struct limit){"disk", "Disk space limits the cache", context->size_flags.disk,
                              report->limit_bytes};
    case GOBLIN_LIMIT_MEMORY: /* the engine knows only its own share of the memory */
        return (struct limit){"memory", "Memory for keys limits the cache",
                              context->size_flags.memory, context->memory_bytes};
    case GOBLIN_LIMIT_ADMISSION:
        return (struct limit){"admission", "Values are dropped without being written",
                              "--write-budget", report->limit_bytes};
    default:
        return (struct limit){.resource = "none"};
    }
}

/* Writes what limits the cache and what to do. The text is a label, so it has no figure that
 * changes from one scrape to the next. */
static void write_advice(FILE *out, const struct goblin_hit_report *report,
                         const struct gb_context *context)
{
    const struct limit limit = describe_limit(report, context);
    char size[GB_UNITS_TEXT];
    (void)gb_units_format_size(size, sizeof(size), limit.bytes);
    if (context->mode == GOBLIN_MODE_STORE) {
        (void)fputs("Store mode evicts nothing.", out);
    } else if (report->limit == GOBLIN_LIMIT_ADMISSION && context->admit != GOBLIN_ADMIT_ALL) {
        (void)fprintf(out, "%s. If gets miss them, use --admit all%s.", limit.symptom,
                      limit.bytes > 0 ? " or raise --write-budget" : "");
    } else if (limit.bytes == 0) {
        (void)fputs("Nothing is being evicted at present.", out);
    } else if (report->limit == GOBLIN_LIMIT_DISK && limit.bytes < context->disk_bytes) {
        (void)fprintf(
            out,
            "%s. It has less than its size, because a file system is full or a drive is missing.",
            limit.symptom);
    } else if (!report->has_curve) {
        (void)fprintf(out, "%s. If gets miss evicted keys, raise %s (now %s).", limit.symptom,
                      limit.flag, size);
    } else if (report->hit_ratio[3] - report->hit_ratio[1] < GAIN_MIN) {
        (void)fprintf(out, "%s. Even four times %s (now %s) would add few hits.", limit.symptom,
                      limit.flag, size);
    } else {
        (void)fprintf(out, "%s. For more hits, raise %s (now %s).", limit.symptom, limit.flag,
                      size);
    }
}

static void write_limit(FILE *out, const struct goblin_hit_report *report,
                        const struct gb_context *context)
{
    const struct limit limit = describe_limit(report, context);
    gb_http_write_metric_header(out, PREFIX, "limit", "1 for the resource that limits the cache",
                                "gauge");
    (void)fprintf(out, PREFIX "limit{resource=\"%s\",advice=\"", limit.resource);
    write_advice(out, report, context);
    (void)fputs("\"} 1\n", out);
    if (limit.bytes > 0) {
        gb_http_write_metric_header(out, PREFIX, "limit_bytes",
                                    "the configured size of the limiting resource", "gauge");
        (void)fprintf(out, PREFIX "limit_bytes %" PRIu64 "\n", limit.bytes);
    }
}

static void write_causes(FILE *out, const struct goblin_hit_report *report)
{
    const struct {
        const char *name;
        uint64_t misses;
    } causes[] = {
        {"unknown", report->misses_unknown}, {"disk", report->misses_disk},
        {"memory", report->misses_memory},   {"admission", report->misses_admission},
        {"expired", report->misses_expired}, {"deleted", report->misses_deleted},
        {"lost", report->misses_lost},
    };
    gb_http_write_metric_header(out, PREFIX, "misses_total",
                                "misses by cause, estimated from a sample of the keys", "counter");
    for (size_t i = 0; i < GB_ARRAY_LEN(causes); i++) {
        (void)fprintf(out, PREFIX "misses_total{cause=\"%s\"} %" PRIu64 "\n", causes[i].name,
                      causes[i].misses);
    }
}

static void write_curve(FILE *out, const struct goblin_hit_report *report)
{
    static const char *const factors[] = {"0.5", "1", "2", "4"};
    gb_http_write_metric_header(out, PREFIX, "expected_hit_ratio",
                                "the hit ratio with a multiple of the limiting resource", "gauge");
    for (size_t i = 0; i < GB_ARRAY_LEN(factors); i++) {
        (void)fprintf(out, PREFIX "expected_hit_ratio{factor=\"%s\"} %.4f\n", factors[i],
                      report->hit_ratio[i]);
    }
}

void gb_http_hit_ratio_write_metrics(FILE *out, const struct gb_loop *loop,
                                     const struct gb_metrics_snapshot *snapshot)
{
    struct goblin_hit_report report;
    goblin_hit_report(loop->store, &report);
    /* To the store a stale response is a hit, so many of them would make its curve false. */
    uint64_t expired = snapshot->counters[GB_METRICS_origin_expired];
    report.misses_expired += expired;
    if (expired > snapshot->counters[GB_METRICS_requests] / STALE_SHARE) {
        report.has_curve = false;
    }
    write_limit(out, &report, loop->context);
    write_causes(out, &report);
    if (report.has_eviction_age) {
        gb_http_write_metric_header(out, PREFIX, "eviction_age_seconds",
                                    "how long recently evicted objects had been unused", "gauge");
        (void)fprintf(out, PREFIX "eviction_age_seconds %.3f\n",
                      (double)report.eviction_age_ms / 1000);
    }
    if (report.has_curve) {
        write_curve(out, &report);
    }
}
