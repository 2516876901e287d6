/*
 * Computes the results of one engine from the measurements of its worker and of the parent process.
 */
#include "bench/churn/churn.h"

#include "base/bits.h"

static const double ns_per_us = 1e3;
static const double ns_per_ms = 1e6;
static const double ns_per_s = 1e9;

static double ratio(double numerator, double denominator)
{
    return denominator > 0 ? numerator / denominator : 0;
}

/* Returns the relative deviation of `value` from `reference`, or 0 if either is missing. */
static double deviation(double value, double reference)
{
    return value > 0 && reference > 0 ? value / reference - 1 : 0;
}

void gb_churn_counts_gain(struct gb_churn_counts *total, const struct gb_churn_counts *before,
                          const struct gb_churn_counts *now)
{
    total->user_bytes += now->user_bytes - before->user_bytes;
    total->engine_user_bytes += now->engine_user_bytes - before->engine_user_bytes;
    total->engine_bytes += now->engine_bytes - before->engine_bytes;
    total->process_bytes += now->process_bytes - before->process_bytes;
    total->device_bytes += now->device_bytes - before->device_bytes;
    total->has_device = now->has_device;
    total->live_bytes = now->live_bytes;
    total->disk_used_bytes = now->disk_used_bytes;
    total->disk_file_bytes = now->disk_file_bytes;
}

static void make_reads(const struct gb_churn_counters *counters, struct gb_churn_reads *reads)
{
    *reads = (struct gb_churn_reads){
        .count = counters->all.count + counters->misses,
        .disk_count = counters->disk.count,
        .misses = counters->misses,
        .seconds = (double)counters->ns / ns_per_s,
        .p50_us = gb_histogram_quantile(&counters->disk, 0.5) / ns_per_us,
        .p99_us = gb_histogram_quantile(&counters->disk, 0.99) / ns_per_us,
        .p999_us = gb_histogram_quantile(&counters->disk, 0.999) / ns_per_us,
        .max_us = (double)counters->disk.most / ns_per_us,
        .all_p99_us = gb_histogram_quantile(&counters->all, 0.99) / ns_per_us,
        .all_max_us = (double)counters->all.most / ns_per_us,
        .gap_ms = (double)counters->gap_ns / ns_per_ms,
    };
}

static void make_writes(const struct gb_churn_store *store, struct gb_churn_result *result)
{
    const struct gb_churn_counters *counters = &store->writes;
    result->puts = counters->all.count;
    result->refused = store->refused;
    result->asked_mib_s = (double)store->write_rate / (double)GB_MIB;
    result->written_mib_s =
        ratio((double)counters->bytes / (double)GB_MIB, (double)counters->ns / ns_per_s);
    result->put_p50_us = gb_histogram_quantile(&counters->all, 0.5) / ns_per_us;
    result->put_p99_us = gb_histogram_quantile(&counters->all, 0.99) / ns_per_us;
    result->put_max_ms = (double)counters->all.most / ns_per_ms;
    result->put_gap_ms = (double)counters->gap_ns / ns_per_ms;
}

static void make_amplification(uint64_t live_bytes, const struct gb_churn_outcome *outcome,
                               struct gb_churn_result *result)
{
    const struct gb_churn_counts *written = &outcome->written;
    double user = (double)written->user_bytes;
    double live = (double)live_bytes;
    result->engine_amplification =
        ratio((double)written->engine_bytes, (double)written->engine_user_bytes);
    result->process_amplification = ratio((double)written->process_bytes, user);
    if (written->has_device) {
        result->device_amplification = ratio((double)written->device_bytes, user);
    }
    result->engine_off = deviation(result->engine_amplification, result->process_amplification);
    result->device_off = deviation(result->device_amplification, result->process_amplification);
    result->peak_amplification = ratio((double)outcome->disk_peak_bytes, live);
    result->disk_amplification = ratio((double)outcome->disk_bytes, live);
    result->engine_space = ratio((double)written->disk_used_bytes, (double)written->live_bytes);
    result->file_off = deviation((double)written->disk_file_bytes, (double)outcome->disk_bytes);
}

void gb_churn_result_make(const char *name, uint64_t live_bytes, const struct gb_churn_store *store,
                          const struct gb_churn_outcome *outcome, struct gb_churn_result *result)
{
    *result = (struct gb_churn_result){.name = name, .outcome = outcome, .store = store};
    for (int i = 0; i < GB_CHURN_PHASES; i++) {
        make_reads(&store->reads[i], &result->reads[i]);
        result->reads[i].cpu_seconds = store->cpu_seconds[i];
    }
    result->busy_ratio =
        ratio(result->reads[GB_CHURN_BUSY].p99_us, result->reads[GB_CHURN_IDLE].p99_us);
    make_writes(store, result);
    make_amplification(live_bytes, outcome, result);
}

bool gb_churn_result_is_void(const struct gb_churn_result *result, bool keeps_all)
{
    uint64_t misses = result->store->lost;
    for (int i = 0; i < GB_CHURN_PHASES; i++) {
        misses += result->reads[i].misses;
    }
    return result->store->wrong > 0 || result->store->stale > 0 || (keeps_all && misses > 0);
}
