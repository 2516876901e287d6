/* Accumulates the requests and RSS samples of one engine, and converts the totals to its result. */
#include "base/clock.h"
#include "bench/study/study.h"
#include "bench/util/procfs.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum { RSS_INTERVAL_NS = 200 * 1000 * 1000 };

void gb_study_counters_init(struct gb_study_counters *counters, uint64_t link_rate_bps)
{
    memset(counters, 0, sizeof(*counters));
    gb_histogram_init(&counters->first);
    gb_histogram_init(&counters->last);
    gb_histogram_init(&counters->disk_first);
    gb_histogram_init(&counters->disk_last);
    gb_link_init(&counters->link, link_rate_bps);
}

void gb_study_counters_fini(struct gb_study_counters *counters)
{
    free(counters->rss);
    counters->rss = NULL;
}

/* Counts one request. A miss adds to the total time, but not to the latency histograms. */
static void count_request(struct gb_study_counters *counters, const struct gb_read *read)
{
    gb_link_add(&counters->link, read->chunks, read->chunk_count, read->last_ns);
    counters->total_ns += read->last_ns;
    counters->bytes += read->bytes;
    if (read->source == GB_READ_MISS) {
        counters->misses++;
        return;
    }
    gb_histogram_add(&counters->first, read->first_ns);
    gb_histogram_add(&counters->last, read->last_ns);
    if (read->source == GB_READ_DISK) {
        gb_histogram_add(&counters->disk_first, read->first_ns);
        gb_histogram_add(&counters->disk_last, read->last_ns);
    }
}

static enum gb_read_source read_source(const struct gb_worker_record *record)
{
    if (record->answer == GB_ENGINE_MISS) {
        return GB_READ_MISS;
    }
    return record->answer == GB_ENGINE_DISK ? GB_READ_DISK : GB_READ_RAM;
}

int gb_study_counters_slice(struct gb_study_counters *counters, const struct gb_worker *worker,
                            const struct gb_study_slice *slice, struct gb_reads_writer *csv)
{
    /* The chunks of all records are stored consecutively, in the order of the records. */
    const struct gb_chunk *chunks = worker->shared->chunks;
    int rc = 0;
    for (uint64_t i = 0; i < slice->count && rc >= 0; i++) {
        const struct gb_worker_record *record = &worker->shared->records[i];
        struct gb_read read = {
            .engine = worker->ops->name,
            .slice = slice->number,
            .index = slice->first + i,
            .object = worker->schedule->objects[slice->first + i],
            .bytes = record->bytes,
            .first_ns = record->first_ns,
            .last_ns = record->last_ns,
            .source = read_source(record),
            .chunks = chunks,
            .chunk_count = record->chunk_count,
        };
        count_request(counters, &read);
        if (read.index >= slice->half) {
            counters->second_half_ns += read.last_ns;
        }
        chunks += record->chunk_count;
        rc = gb_reads_writer_add(csv, &read);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_reads_writer_flush(csv);
}

int gb_study_counters_sample_rss(struct gb_study_counters *counters, const struct gb_worker *worker,
                                 uint64_t started_ns)
{
    uint64_t now_ns = gb_clock_ns();
    uint64_t rss = 0;
    uint64_t peak = 0;
    if (now_ns - counters->rss_sampled_ns < RSS_INTERVAL_NS ||
        gb_procfs_rss(worker->pid, &rss, &peak) < 0) {
        return 0;
    }
    if (counters->rss_count == counters->rss_capacity) {
        size_t capacity = counters->rss_capacity ? 2 * counters->rss_capacity : 256;
        struct gb_rss_sample *grown = realloc(counters->rss, capacity * sizeof(*grown));
        if (!grown) {
            return -ENOMEM;
        }
        counters->rss = grown;
        counters->rss_capacity = capacity;
    }
    counters->rss_sampled_ns = now_ns;
    counters->rss[counters->rss_count++] = (struct gb_rss_sample){
        .at_s = (double)(now_ns - started_ns) / 1e9,
        .rss_bytes = rss > counters->harness_bytes ? rss - counters->harness_bytes : 0,
    };
    return 0;
}

void gb_study_counters_result(const struct gb_study_counters *counters,
                              const struct gb_worker *worker, const struct gb_schedule *schedule,
                              struct gb_engine_result *result)
{
    const struct gb_corpus *corpus = worker->content->corpus;
    memset(result, 0, sizeof(*result));
    result->name = worker->ops->name;
    result->peer = counters->peer;
    result->disk_peak_bytes = counters->disk_peak_bytes;
    result->objects = corpus->count;
    result->bytes = corpus->total_bytes;
    result->populate_seconds = counters->populate_seconds;
    result->barrier_seconds = counters->barrier_seconds;
    result->requests = schedule->count;
    result->replay_bytes = counters->bytes;
    result->replay_seconds = (double)counters->total_ns / 1e9;
    gb_report_latency(&counters->first, &result->ttfb);
    gb_report_latency(&counters->last, &result->ttlb);
    gb_report_latency(&counters->disk_first, &result->disk_ttfb);
    gb_report_latency(&counters->disk_last, &result->disk_ttlb);
    result->disk_requests = counters->disk_last.count;
    result->misses = counters->misses;
    result->verify_failures = counters->verify_failures;
    result->device_reads = counters->replayed.device_reads;
    result->device_read_bytes = counters->replayed.device_read_bytes;
    result->device_write_bytes = counters->populated.device_write_bytes;
    result->rss_peak_bytes = counters->populate_peak_bytes > counters->replay_peak_bytes
                                 ? counters->populate_peak_bytes
                                 : counters->replay_peak_bytes;
    result->reopen_seconds = counters->reopen_seconds;
    result->warm_seconds = counters->warm_seconds;
    result->verified_bytes = counters->verified_bytes;
    result->rss_populate_bytes = counters->populate_peak_bytes;
    result->rss_replay_bytes = counters->replay_peak_bytes;
    result->replay_write_bytes = counters->replayed.device_write_bytes;
    result->promotions = counters->replayed.promotions;
    result->arena_moved_bytes = counters->replayed.arena_moved_bytes;
    result->memory_budget_bytes = worker->config.memory_bytes;
    result->second_half_seconds = (double)counters->second_half_ns / 1e9;
    result->link = counters->link;
    result->rss = counters->rss;
    result->rss_count = counters->rss_count;
}
