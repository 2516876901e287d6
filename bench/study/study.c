/*
 * Runs the study benchmark. After preparing the corpus and measuring the drive with fio, it starts
 * a worker process (worker/worker.h) for each engine and sends one order at a time: populate,
 * reopen, replay the slices in rotation, verify, and close. The reports are written last.
 *
 * The engines are measured in groups: all in one group, or one per group with --sequential.
 */
#include "bench/study/study.h"

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/progress.h"
#include "base/units.h"
#include "bench/util/cgroup.h"
#include "bench/util/interrupt.h"
#include "bench/util/median.h"
#include "bench/util/procfs.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    WAIT_MS = 100,
    PROBE_READS = 200,    /* reads of each size for the cost curve, over all slices */
    PROBE_READS_MIN = 20, /* minimum reads of each size after one slice */
    PROBE_FIRST_BYTES = 4 << 10,
};

static const uint64_t cap_memory_bytes = UINT64_C(8) << 30;
static const uint64_t worker_overhead_bytes = UINT64_C(256) << 20;

static uint64_t size_of_object(void *arg, uint64_t number)
{
    const struct gb_corpus *corpus = arg;
    return corpus->sizes[number];
}

/* ---- preparation ---------------------------------------------------------------------------- */

/* Returns the memory budget of each engine: --memory, or else the original study's budget scaled to
 * this corpus, and at least 8 MiB. */
static uint64_t study_memory_budget(const struct gb_study *study)
{
    enum { MIN_BYTES = 8 << 20, UNIT_BYTES = 64 << 10 };
    if (study->options.memory_bytes) {
        return study->options.memory_bytes;
    }
    double share = (double)study->corpus.total_bytes / (double)GB_STUDY_OBJECT_BYTES;
    if (study->options.corpus.kind == GB_CORPUS_STUDY) {
        share = study->options.corpus.scale;
    }
    uint64_t bytes = (uint64_t)(share * (double)GB_STUDY_MEMORY_BYTES) / UNIT_BYTES * UNIT_BYTES;
    return bytes < MIN_BYTES ? MIN_BYTES : bytes;
}

/* Returns the peak disk space that the run needs, as a multiple of the corpus's size. fio, and each
 * engine with --sequential, has the disk to itself. Interleaved engines keep their files at the
 * same time, each at most max_final_factor times the corpus once it is loaded. */
static double study_disk_factor(const struct gb_study_options *options)
{
    static const double max_final_factor = 1.1;
    double single_peak = options->no_fio ? 0 : 1;
    double kept = 0;
    double extra = 0;
    for (size_t i = 0; i < options->engine_count; i++) {
        double factor = options->engines[i]->load_factor;
        single_peak = fmax(single_peak, factor);
        kept += fmin(factor, max_final_factor);
        extra = fmax(extra, factor - max_final_factor);
    }
    /* Engines populate one after another, so only one needs its extra space for loading at a
     * time. */
    return options->sequential ? single_peak : fmax(single_peak, kept + extra);
}

/* Fails if the disk or the available RAM is too small for the engines that run at once. */
static int study_check_resources(const struct gb_study *study, struct goblin_error *error)
{
    size_t at_once = study->options.sequential ? 1 : study->options.engine_count;
    uint64_t available = UINT64_MAX;
    uint64_t memory = at_once * (study->memory_bytes + worker_overhead_bytes);
    double disk = study_disk_factor(&study->options) * (double)study->corpus.total_bytes;
    int rc = gb_scratch_check(study->options.dir, (uint64_t)disk, error);
    if (rc < 0) {
        return rc;
    }
    gb_procfs_available(&available);
    if (study->options.cap && available > cap_memory_bytes) {
        available = cap_memory_bytes;
    }
    if (memory > available) {
        char need[GB_UNITS_TEXT];
        char have[GB_UNITS_TEXT];
        gb_explain_set(
            error,
            "%zu engines at once may need %s of RAM and %s are free: give --sequential, fewer "
            "--engines, a smaller --scale or less --memory",
            at_once, gb_units_format_size(need, sizeof(need), memory),
            gb_units_format_size(have, sizeof(have), available));
        return -ENOMEM;
    }
    return 0;
}

/* Returns the index of the first request of a slice. */
static uint64_t study_slice_first(const struct gb_study *study, uint64_t slice)
{
    return study->schedule.count * slice / study->options.slices;
}

/* Allocates the shared memory in which workers record their requests, sized for the largest
 * slice. */
static int study_create_shared(struct gb_study *study, struct goblin_error *error)
{
    uint64_t requests = 1;
    uint64_t bytes = 0;
    for (uint64_t slice = 0; slice < study->options.slices; slice++) {
        uint64_t first = study_slice_first(study, slice);
        uint64_t end = study_slice_first(study, slice + 1);
        uint64_t slice_bytes = 0;
        for (uint64_t i = first; i < end; i++) {
            slice_bytes += study->corpus.sizes[study->schedule.objects[i]];
        }
        requests = end - first > requests ? end - first : requests;
        bytes = slice_bytes > bytes ? slice_bytes : bytes;
    }
    study->shared = gb_worker_shared_create(requests, bytes);
    if (!study->shared) {
        gb_explain_set(error, "no memory for the records of a slice: give more --slices");
        return -ENOMEM;
    }
    return 0;
}

/* Builds the corpus and schedule, checks the resources, creates the directories, and opens a new
 * reads.csv. */
static int study_prepare(struct gb_study *study, struct goblin_error *error)
{
    char reads[PATH_MAX];
    const struct gb_study_options *options = &study->options;
    int rc = gb_corpus_make(&options->corpus, &study->corpus, &study->schedule, error);
    if (rc < 0) {
        return rc;
    }
    study->memory_bytes = study_memory_budget(study);
    if (study->schedule.count < options->slices) {
        study->options.slices = study->schedule.count ? study->schedule.count : 1;
    }
    rc = gb_content_init(&study->content, &study->corpus, error);
    if (rc >= 0) {
        rc = study_create_shared(study, error);
    }
    if (rc >= 0) {
        rc = gb_scratch_make(options->out, error);
    }
    if (rc >= 0) {
        rc = gb_scratch_make(options->dir, error);
    }
    if (rc >= 0) {
        rc = study_check_resources(study, error);
    }
    if (rc < 0) {
        return rc;
    }
    snprintf(study->scratch, sizeof(study->scratch), "%s/goblin-study-%d", options->dir,
             (int)getpid());
    rc = gb_scratch_make(study->scratch, error);
    snprintf(reads, sizeof(reads), "%s/reads.csv", options->out);
    unlink(reads);
    if (rc >= 0) {
        rc = gb_reads_writer_open(reads, 0, &study->csv);
    }
    if (rc < 0 && !error->text[0]) {
        gb_explain_set(error, "--out %s: %s", options->out, strerror(-rc));
    }
    return rc;
}

/* Configures engine i, creates its directory and forks its worker. */
static int study_start_worker(struct gb_study *study, size_t i, struct goblin_error *error)
{
    const struct gb_study_options *options = &study->options;
    struct gb_worker *worker = &study->workers[i];
    worker->ops = options->engines[i];
    worker->schedule = &study->schedule;
    worker->content = &study->content;
    worker->shared = study->shared;
    worker->verify_every = options->verify_every;
    if ((size_t)snprintf(worker->dir, sizeof(worker->dir), "%s/%s", study->scratch,
                         worker->ops->name) >= sizeof(worker->dir)) {
        gb_explain_set(error, "--dir: the path is too long");
        return -ENAMETOOLONG;
    }
    worker->config = (struct gb_engine_config){
        .dir = worker->dir,
        .rocksdb_lib = options->rocksdb_lib,
        .rocksdb_options = options->rocksdb_options,
        .memory_bytes = study->memory_bytes,
        .min_head_bytes = study->options.min_head_bytes,
        .link_rate_bps = options->link_rate_bps,
        .first_chunk_bytes = study->options.first_chunk_bytes,
        .objects = study->corpus.count,
        .bytes = study->corpus.total_bytes,
        .scale = (double)study->memory_bytes / (double)GB_STUDY_MEMORY_BYTES,
        .workers = (unsigned)options->workers,
        .size_of = size_of_object,
        .size_arg = &study->corpus,
    };
    int rc = gb_scratch_make(worker->dir, error);
    if (rc < 0) {
        return rc;
    }
    return gb_worker_start(worker, error);
}

/* ---- orders to the workers ------------------------------------------------------------------ */

/* Waits for worker i to reply to the last order. Unless `progress` is NULL, it meanwhile updates
 * the progress line and samples the worker's RSS. */
static int study_wait(struct gb_study *study, size_t i, struct gb_progress *progress,
                      struct gb_worker_reply *reply, struct goblin_error *error)
{
    struct gb_study_counters *counters = &study->counters[i];
    int rc = 0;
    while (rc == 0) {
        if (gb_interrupt_seen()) {
            gb_explain_set(error, "interrupted");
            return -EINTR;
        }
        rc = gb_worker_receive(&study->workers[i], WAIT_MS, reply, error);
        if (progress) {
            gb_progress_show(
                progress, atomic_load_explicit(&study->shared->done_bytes, memory_order_relaxed));
            gb_study_counters_sample_rss(counters, &study->workers[i], study->started_ns);
        }
        /* Sample the size of the files only while populating, that is, until its time is
         * recorded. */
        uint64_t disk_bytes = 0;
        if (progress && counters->populate_seconds == 0 &&
            gb_scratch_usage(study->workers[i].dir, &disk_bytes) == 0) {
            counters->disk_peak_bytes = gb_max(counters->disk_peak_bytes, disk_bytes);
        }
    }
    if (rc > 0) {
        counters->harness_bytes = reply->harness_bytes;
        counters->verified_bytes += reply->verified_bytes;
        counters->verify_failures += reply->verify_failures;
    }
    return rc < 0 ? rc : 0;
}

/* Sends an order to worker i and waits for the reply. `bytes` is the total for the progress
 * line. */
static int study_run_order(struct gb_study *study, size_t i, const struct gb_worker_order *order,
                           uint64_t bytes, struct gb_worker_reply *reply,
                           struct goblin_error *error)
{
    static const char *const labels[] = {
        [GB_WORKER_POPULATE] = "populate", [GB_WORKER_REOPEN] = "reopen",
        [GB_WORKER_PROBE] = "probe",       [GB_WORKER_REPLAY] = "replay",
        [GB_WORKER_VERIFY] = "verify",     [GB_WORKER_END] = "end",
    };
    char label[64];
    struct gb_progress progress;
    uint64_t done =
        order->verb == GB_WORKER_REPLAY ? order->first * 100 / study->schedule.count : 0;
    snprintf(label, sizeof(label), "%s %s", labels[order->verb], study->workers[i].ops->name);
    if (order->verb == GB_WORKER_REPLAY) {
        size_t used = strlen(label);
        snprintf(label + used, sizeof(label) - used, " (%u %% of the schedule)", (unsigned)done);
    }
    gb_progress_init(&progress, label, bytes);
    int rc = gb_worker_send(&study->workers[i], order, error);
    if (rc >= 0) {
        rc = study_wait(study, i, &progress, reply, error);
    }
    gb_progress_clear(&progress);
    return rc;
}

static int study_populate(struct gb_study *study, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    const struct gb_worker_order order = {.verb = GB_WORKER_POPULATE};
    struct gb_study_counters *counters = &study->counters[i];
    int rc = study_run_order(study, i, &order, study->corpus.total_bytes, &reply, error);
    if (rc < 0) {
        return rc;
    }
    counters->populate_seconds = reply.seconds;
    counters->barrier_seconds = reply.barrier_seconds;
    counters->populate_peak_bytes = reply.peak_bytes;
    counters->populated = reply.device;
    char barrier[GB_UNITS_TEXT];
    fprintf(stderr, "%-20s populated: %9.1f MiB/s (%s of barrier)\n", study->workers[i].ops->name,
            (double)study->corpus.total_bytes / (1 << 20) / reply.seconds,
            gb_units_format_duration(barrier, sizeof(barrier),
                                     (uint64_t)(reply.barrier_seconds * 1e9)));
    return 0;
}

static int study_reopen(struct gb_study *study, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    const struct gb_worker_order order = {.verb = GB_WORKER_REOPEN};
    int rc = study_run_order(study, i, &order, 0, &reply, error);
    if (rc == 0) {
        study->counters[i].reopen_seconds = reply.seconds;
        study->counters[i].warm_seconds = reply.warm_seconds;
        study->counters[i].peer = reply.peer;
    }
    return rc;
}

/* Measures the device's cost curve (read time by size) after a slice. Engine i is `control`, which
 * reads the device directly. After the last slice, each point of the curve is set to the median of
 * its measurements, which ignores moments when the device was slow. */
static int study_probe(struct gb_study *study, size_t i, uint64_t slice, struct goblin_error *error)
{
    uint64_t slices = study->options.slices;
    uint64_t bytes = PROBE_FIRST_BYTES;
    for (size_t point = 0; point < GB_STUDY_CURVE_POINTS && bytes <= study->corpus.total_bytes;
         point++, bytes *= 2) {
        struct gb_worker_reply reply;
        const struct gb_worker_order order = {
            .verb = GB_WORKER_PROBE,
            .first = bytes,
            .count = gb_max(PROBE_READS / slices, PROBE_READS_MIN),
        };
        int rc = study_run_order(study, i, &order, 0, &reply, error);
        if (rc < 0) {
            return rc;
        }
        double *probes_us = study->probes_us[point];
        probes_us[slice] = reply.probe_us;
        if (slice + 1 == slices) {
            study->curve[point] = (struct gb_cost_point){bytes, gb_median_sort(probes_us, slices)};
            study->curve_count = point + 1;
        }
    }
    return 0;
}

/* Has engine i replay one slice, and adds the measurements to its counters and to reads.csv. */
static int study_replay_slice(struct gb_study *study, size_t i, const struct gb_study_slice *slice,
                              struct goblin_error *error)
{
    struct gb_worker_reply reply;
    struct gb_study_counters *counters = &study->counters[i];
    const struct gb_worker_order order = {
        .verb = GB_WORKER_REPLAY, .first = slice->first, .count = slice->count};
    int rc = study_run_order(study, i, &order, study->schedule.total_bytes / study->options.slices,
                             &reply, error);
    if (rc < 0) {
        return rc;
    }
    counters->replay_peak_bytes = reply.peak_bytes > counters->replay_peak_bytes
                                      ? reply.peak_bytes
                                      : counters->replay_peak_bytes;
    counters->replayed.device_reads += reply.device.device_reads;
    counters->replayed.device_read_bytes += reply.device.device_read_bytes;
    counters->replayed.device_writes += reply.device.device_writes;
    counters->replayed.device_write_bytes += reply.device.device_write_bytes;
    counters->replayed.promotions += reply.device.promotions;
    counters->replayed.arena_moved_bytes += reply.device.arena_moved_bytes;
    counters->replayed.memory_used_bytes = reply.device.memory_used_bytes;
    rc = gb_study_counters_slice(counters, &study->workers[i], slice, study->csv);
    if (rc < 0) {
        gb_explain_set(error, "--out: writing reads.csv: %s", strerror(-rc));
    }
    return rc;
}

/* Replays the schedule on the current group of `count` engines. Every engine replays slice 0, then
 * every engine slice 1, and so on. Each slice starts with a different engine. */
static int study_replay(struct gb_study *study, size_t count, struct goblin_error *error)
{
    for (uint64_t number = 0; number < study->options.slices; number++) {
        struct gb_study_slice slice = {
            .number = number,
            .first = study_slice_first(study, number),
            .half = study->schedule.count / 2,
        };
        slice.count = study_slice_first(study, number + 1) - slice.first;
        for (size_t position = 0; position < count; position++) {
            size_t i = study->finished + (size_t)(position + number) % count;
            int rc = study_replay_slice(study, i, &slice, error);
            if (rc == 0 && study->workers[i].ops->probe) {
                rc = study_probe(study, i, number, error);
            }
            if (rc < 0) {
                return rc;
            }
        }
    }
    char requests[GB_UNITS_TEXT];
    fprintf(stderr, "%zu engines replayed %s requests in %llu turns\n", count,
            gb_units_format_count(requests, sizeof(requests), study->schedule.count),
            (unsigned long long)study->options.slices);
    return 0;
}

/* Verifies every object of engine i, unless verification is off or the engine stores no values. */
static int study_verify(struct gb_study *study, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    const struct gb_worker_order order = {.verb = GB_WORKER_VERIFY};
    if (!study->options.verify_every || !study->workers[i].ops->keeps_bytes) {
        return 0;
    }
    return study_run_order(study, i, &order, study->corpus.total_bytes, &reply, error);
}

static int study_end(struct gb_study *study, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    const struct gb_worker_order order = {.verb = GB_WORKER_END};
    return study_run_order(study, i, &order, 0, &reply, error);
}

/* ---- the command ---------------------------------------------------------------------------- */

/* Calls `step` for the next `count` unfinished engines, and stops at the first error. */
static int study_for_each_engine(struct gb_study *study, size_t count,
                                 int (*step)(struct gb_study *, size_t, struct goblin_error *),
                                 struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        rc = step(study, study->finished + i, error);
    }
    return rc;
}

/* Waits for the reply that a new worker sends when it is ready. */
static int study_wait_ready(struct gb_study *study, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    return study_wait(study, i, NULL, &reply, error);
}

/* Stops worker i and, without --keep, deletes its files, to free memory and disk for the next
 * group. */
static int study_release(struct gb_study *study, size_t i, struct goblin_error *error)
{
    (void)error;
    gb_worker_stop(&study->workers[i]);
    if (!study->options.keep) {
        gb_scratch_remove(study->workers[i].dir);
    }
    return 0;
}

/* Runs all steps for the next `count` engines, whose workers exist at the same time. */
static int study_measure_group(struct gb_study *study, size_t count, struct goblin_error *error)
{
    int rc = study_for_each_engine(study, count, study_start_worker, error);
    if (rc >= 0) {
        rc = study_for_each_engine(study, count, study_wait_ready, error);
    }
    if (rc >= 0) {
        rc = study_for_each_engine(study, count, study_populate, error);
    }
    if (rc >= 0) {
        rc = study_for_each_engine(study, count, study_reopen, error);
    }
    if (rc >= 0) {
        rc = study_replay(study, count, error);
    }
    if (rc >= 0) {
        rc = study_for_each_engine(study, count, study_verify, error);
    }
    if (rc >= 0) {
        rc = study_for_each_engine(study, count, study_end, error);
    }
    if (rc >= 0) {
        rc = study_for_each_engine(study, count, study_release, error);
    }
    study->finished += rc < 0 ? 0 : count;
    return rc;
}

static int study_measure(struct gb_study *study, struct goblin_error *error)
{
    int rc = 0;
    if (!study->options.no_fio) {
        fprintf(stderr, "fio: writing as many bytes as the corpus has, then reading\n");
        rc = gb_fio_run(&study->fio, study->scratch, study->corpus.total_bytes, error);
    }
    study->started_ns = gb_clock_ns();
    size_t count = study->options.engine_count;
    while (rc == 0 && study->finished < count) {
        rc = study_measure_group(study, study->options.sequential ? 1 : count, error);
    }
    return rc;
}

static int study_run(struct gb_study *study, struct goblin_error *error)
{
    int rc = study_prepare(study, error);
    if (rc == 0) {
        rc = study_measure(study, error);
    }
    for (size_t i = 0; i < study->options.engine_count; i++) {
        gb_worker_stop(&study->workers[i]);
    }
    int closed = gb_reads_writer_close(study->csv);
    study->csv = NULL;
    if (rc == 0 && closed < 0) {
        rc = closed;
        gb_explain_set(error, "--out: writing reads.csv: %s", strerror(-rc));
    }
    if (study->scratch[0] && !study->options.keep) {
        gb_scratch_remove(study->scratch);
    }
    /* After an error, still report the engines that finished, provided that reads.csv was closed
     * cleanly. */
    if (rc < 0 && closed == 0 && study->finished > 0) {
        struct goblin_error ignored;
        fprintf(stderr, "reporting the %zu engines that finished\n", study->finished);
        (void)gb_study_report(study, &ignored);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_study_report(study, error);
}

/* With --cap, moves this process into cgroups that have the original study's limits. The workers
 * inherit them. */
static int study_apply_limits(const struct gb_study *study, struct gb_cgroup *group,
                              struct goblin_error *error)
{
    struct gb_cgroup_limits limits = {
        .read_iops = GB_CGROUP_READ_IOPS,
        .write_iops = GB_CGROUP_WRITE_IOPS,
        .memory_bytes = cap_memory_bytes,
    };
    if (!study->options.cap) {
        return 0;
    }
    int rc = gb_scratch_make(study->options.dir, error);
    if (rc >= 0) {
        rc =
            gb_cgroup_device(study->options.dir, &limits.device_major, &limits.device_minor, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_cgroup_enter(group, NULL, &limits, error);
}

static int study_init(struct gb_study *study)
{
    study->counters = calloc(study->options.engine_count, sizeof(*study->counters));
    if (!study->counters) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < study->options.engine_count; i++) {
        gb_study_counters_init(&study->counters[i], study->options.link_rate_bps);
    }
    return 0;
}

static void study_fini(struct gb_study *study)
{
    for (size_t i = 0; i < study->options.engine_count && study->counters; i++) {
        gb_study_counters_fini(&study->counters[i]);
    }
    free(study->counters);
    gb_worker_shared_destroy(study->shared);
    if (study->content.corpus) {
        gb_content_fini(&study->content);
    }
    gb_corpus_fini(&study->corpus);
    gb_schedule_fini(&study->schedule);
    free(study);
}

int gb_cmd_study(int argc, char **argv)
{
    struct goblin_error error = {};
    struct gb_study *study = calloc(1, sizeof(*study));
    struct gb_cgroup *group = calloc(1, sizeof(*group));
    int status = 1;
    if (!study || !group) {
        fprintf(stderr, "goblin-bench study: out of memory\n");
        goto free_all;
    }
    int rc = gb_study_options_parse(&study->options, argc, argv, &error);
    if (rc != 0) {
        status = rc < 0 ? 2 : 0;
        goto report_error;
    }
    gb_interrupt_catch();
    rc = study_init(study);
    if (rc >= 0) {
        rc = study_apply_limits(study, group, &error);
    }
    if (rc >= 0) {
        rc = study_run(study, &error);
    }
    status = rc < 0;
    if (gb_cgroup_leave(group) < 0) {
        fprintf(stderr, "goblin-bench study: a cgroup of --cap could not be removed\n");
    }
report_error:
    if (rc < 0) {
        fprintf(stderr, "goblin-bench study: %s\n",
                error.text[0] ? error.text : goblin_strerror(rc));
    }
free_all:
    if (study) {
        study_fini(study);
    }
    free(group);
    return status;
}
