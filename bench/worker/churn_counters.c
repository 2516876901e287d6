/* Latency counters and per-second timelines of the churn benchmark: see churn_counters.h. */
#include "bench/worker/churn_counters.h"

#include "base/assert.h"
#include "base/bits.h"

static const uint64_t second_ns = UINT64_C(1000000000);
static const double tail_quantile = 0.99;

void gb_churn_counters_init(struct gb_churn_counters *counters)
{
    gb_histogram_init(&counters->all);
    gb_histogram_init(&counters->disk);
}

void gb_churn_counters_begin(struct gb_churn_counters *counters, uint64_t at_ns)
{
    counters->begun_ns = at_ns;
    counters->last_ns = at_ns;
}

/* Updates the longest time without a completion, given an event at `at_ns`. */
static void update_max_gap(struct gb_churn_counters *counters, uint64_t at_ns)
{
    uint64_t gap_ns = at_ns > counters->last_ns ? at_ns - counters->last_ns : 0;
    counters->gap_ns = gb_max(counters->gap_ns, gap_ns);
    counters->last_ns = gb_max(counters->last_ns, at_ns);
}

void gb_churn_counters_add(struct gb_churn_counters *counters,
                           const struct gb_churn_operation *operation)
{
    update_max_gap(counters, operation->ended_ns);
    if (operation->is_miss) {
        counters->misses++;
        return;
    }
    counters->bytes += operation->bytes;
    gb_histogram_add(&counters->all, operation->took_ns);
    if (operation->is_disk) {
        gb_histogram_add(&counters->disk, operation->took_ns);
    }
}

void gb_churn_counters_end(struct gb_churn_counters *counters, uint64_t at_ns)
{
    update_max_gap(counters, at_ns);
    counters->ns += at_ns - counters->begun_ns;
}

/* ---- timeline: one row for every second ----------------------------------------------------- */

/* Stores the count, p99 and maximum of the current second in its row, and resets the histogram. */
static void close_second(struct gb_churn_timeline *timeline)
{
    struct gb_churn_second *second = &timeline->seconds[timeline->current_row];
    second->count = timeline->current.count;
    second->p99_ns = (uint64_t)gb_histogram_quantile(&timeline->current, tail_quantile);
    second->most_ns = timeline->current.most;
    gb_histogram_init(&timeline->current);
}

void gb_churn_timeline_begin(struct gb_churn_timeline *timeline, uint32_t first, uint32_t end,
                             uint64_t at_ns)
{
    GB_ASSERT(first < end && end <= GB_CHURN_SECONDS_MAX);
    timeline->first = first;
    timeline->end = end;
    timeline->current_row = first;
    timeline->begun_ns = at_ns;
    gb_histogram_init(&timeline->current);
}

void gb_churn_timeline_add(struct gb_churn_timeline *timeline,
                           const struct gb_churn_operation *operation)
{
    uint64_t since_ns =
        operation->ended_ns > timeline->begun_ns ? operation->ended_ns - timeline->begun_ns : 0;
    uint64_t last = timeline->end - 1;
    uint32_t row = (uint32_t)gb_min(timeline->first + since_ns / second_ns, last);
    if (row > timeline->current_row) {
        close_second(timeline);
        timeline->current_row = row;
    }
    if (!operation->is_miss) {
        gb_histogram_add(&timeline->current, operation->took_ns);
        timeline->seconds[timeline->current_row].bytes += operation->bytes;
    }
}

void gb_churn_timeline_end(struct gb_churn_timeline *timeline)
{
    close_second(timeline);
}
