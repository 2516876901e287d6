/*
 * Produces the study's output: computes the baselines and the offline bound, composes the notes,
 * prints the summary table, and writes the report files through report/report.h.
 */
#include "bench/study/study.h"

#include "base/explain.h"
#include "base/units.h"
#include "bench/engines/rocksdb_api.h"

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    NOTES_MAX = 48,
    NOTE_TEXT = 512,
    BOUND_MIN_HEAD_BYTES = 8 << 10,
    BOUND_OVERHEAD_BYTES = 96, /* header, key and index of an object */
    MIB = 1 << 20,
};

/* The sentences for the end of report.md. `lines` points into `texts`. */
struct notes {
    char texts[NOTES_MAX][NOTE_TEXT];
    const char *lines[NOTES_MAX];
    size_t count;
};

/* Appends a note, or drops it if the list is full. */
[[gnu::format(printf, 2, 3)]] static void add_note(struct notes *notes, const char *format, ...)
{
    if (notes->count < NOTES_MAX) {
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(notes->texts[notes->count], NOTE_TEXT, format, arguments);
        va_end(arguments);
        notes->lines[notes->count] = notes->texts[notes->count];
        notes->count++;
    }
}

static const struct gb_engine_result *find_result(const struct gb_study *study,
                                                  const struct gb_engine_result *results,
                                                  const struct gb_engine_ops *ops)
{
    for (size_t i = 0; i < study->finished; i++) {
        if (study->options.engines[i] == ops) {
            return &results[i];
        }
    }
    return NULL;
}

static double populate_mib_s(const struct gb_engine_result *result)
{
    return result->populate_seconds > 0 ? (double)result->bytes / MIB / result->populate_seconds
                                        : 0;
}

/* ---- baselines ------------------------------------------------------------------------------ */

/* Predicts from the cost curve the device time of the fixed-head policy and of the offline bound
 * (bound.h). The bound's total times add `ram_us`, the time to serve a request's resident bytes,
 * for each request. */
static int compute_bound(const struct gb_study *study, double ram_us, struct gb_baselines *out)
{
    const struct gb_cost_curve curve = {study->curve, study->curve_count};
    const struct gb_bound_options options = {
        .corpus = &study->corpus,
        .schedule = &study->schedule,
        .budget_bytes = study->memory_bytes,
        .floor_bytes = BOUND_MIN_HEAD_BYTES,
        .object_overhead_bytes = BOUND_OVERHEAD_BYTES,
        .curve = &curve,
    };
    struct gb_bound bound;
    struct gb_bound_cost cost;
    uint64_t half = study->schedule.count / 2;
    int rc = gb_bound_init_fixed(&bound, &study->corpus, GB_ENGINE_HEAD_BYTES, &curve);
    if (rc < 0) {
        return rc;
    }
    gb_bound_evaluate(&bound, &study->schedule, 0, 0, &cost);
    out->fixed_device_seconds = cost.device_us / 1e6;
    gb_bound_fini(&bound);
    rc = gb_bound_init(&bound, &options);
    if (rc < 0) {
        return rc;
    }
    gb_bound_evaluate(&bound, &study->schedule, 0, 0, &cost);
    out->bound_device_seconds = cost.device_us / 1e6;
    out->bound_seconds = (cost.device_us + (double)cost.requests * ram_us) / 1e6;
    gb_bound_evaluate(&bound, &study->schedule, half, 0, &cost);
    out->bound_half_seconds = (cost.device_us + (double)cost.requests * ram_us) / 1e6;
    out->bound_min_head_bytes = bound.floor_bytes;
    out->bound_whole_objects = bound.whole_objects;
    gb_bound_fini(&bound);
    return 0;
}

/* Fills the baselines from fio and from the controls `null` and `control`. A baseline that was not
 * measured stays 0. Without fio, the rate at which `control` populated serves as the device's write
 * rate. */
static int compute_baselines(const struct gb_study *study, const struct gb_engine_result *results,
                             struct gb_baselines *out)
{
    const struct gb_engine_result *null = find_result(study, results, &gb_engine_null);
    const struct gb_engine_result *control = find_result(study, results, &gb_engine_control);
    memset(out, 0, sizeof(*out));
    if (null) {
        out->null_populate_mib_s = populate_mib_s(null);
        out->null_request_us = null->ttlb.mean_us;
    }
    out->fio_write_mib_s = study->fio.write_mib_s;
    if (!control) {
        return 0;
    }
    if (out->fio_write_mib_s <= 0) {
        out->fio_write_mib_s = populate_mib_s(control);
    }
    out->fio_read_us = control->disk_ttlb.mean_us;
    out->copy_us = control->ttfb.mean_us;
    return study->curve_count ? compute_bound(study, control->ttfb.mean_us, out) : 0;
}

/* ---- notes --------------------------------------------------------------------------------- */

static void add_engine_notes(struct notes *notes, const struct gb_study *study, size_t i)
{
    const struct gb_study_counters *counters = &study->counters[i];
    char sizes[4][GB_UNITS_TEXT];
    add_note(
        notes,
        "%s: reopened and answered a first get in %.3f s, warm %.3f s later; resident at the most "
        "%s while populating and %s while replaying; %s of bytes compared, %llu wrong.",
        study->options.engines[i]->name, counters->reopen_seconds, counters->warm_seconds,
        gb_units_format_size(sizes[0], GB_UNITS_TEXT, counters->populate_peak_bytes),
        gb_units_format_size(sizes[1], GB_UNITS_TEXT, counters->replay_peak_bytes),
        gb_units_format_size(sizes[2], GB_UNITS_TEXT, counters->verified_bytes),
        (unsigned long long)counters->verify_failures);
    if (counters->replayed.promotions) {
        add_note(
            notes, "%s: %llu promotions, %s moved in RAM while replaying.",
            study->options.engines[i]->name, (unsigned long long)counters->replayed.promotions,
            gb_units_format_size(sizes[3], GB_UNITS_TEXT, counters->replayed.arena_moved_bytes));
    }
}

static void add_method_notes(struct notes *notes, const struct gb_study *study)
{
    add_note(notes,
             "Populating ends when the engine is closed, restartable: its time holds the final "
             "flush, the barrier for background work and the close.");
    add_note(notes,
             "A request's time ends at its last chunk's callback. Resident sizes are those of "
             "the engine's process less what the harness itself held in it.");
    add_note(notes,
             "`control` writes 1 MiB x 8 directly and answers a get by a bare copy of the head "
             "and direct reads of the tail, 64 KiB first, then 256 KiB x 4: the baseline for "
             "reads of the same sizes and for the bare copy.");
    add_note(notes,
             "RocksDB reads through get_pinned, so a value is not copied out. Its 5,220 MiB "
             "(scaled) go through db_write_buffer_size, which makes the write buffer manager; "
             "the cached peers are reopened with the whole budget as cache, their memtables "
             "being empty then.");
    if (study->fio.version[0]) {
        add_note(notes,
                 "%s, direct: write 1 MiB x 8 %.0f MiB/s, read 4 KiB x 1 %.1f us, read 256 KiB "
                 "x 4 %.0f MiB/s.",
                 study->fio.version, study->fio.write_mib_s, study->fio.read_4k_us,
                 study->fio.read_256k_mib_s);
    }
    add_note(
        notes,
        "`rocksdb` reproduces the original study's configuration and is not RocksDB at its best.");
    if (study->options.sequential) {
        add_note(notes,
                 "The engines ran one after the other, so a change in the drive's speed affects "
                 "them unequally. The cost curve was taken while `control` ran.");
    }
    if (study->options.cap) {
        add_note(notes,
                 "Capped by cgroups: 8 GiB of RAM, 33,542 read and 16,771 write operations a "
                 "second.");
    }
    if (study->curve_count) {
        uint64_t slices = study->options.slices;
        char curve[NOTE_TEXT] =
            "Device cost, one value's tail at a time, median (range) over the slices:";
        for (size_t i = 0; i < study->curve_count; i++) {
            const double *sorted_us = study->probes_us[i];
            size_t used = strlen(curve);
            snprintf(curve + used, sizeof(curve) - used, " %llu KiB %.0f (%.0f to %.0f) us%s",
                     (unsigned long long)study->curve[i].bytes >> 10, study->curve[i].us,
                     sorted_us[0], sorted_us[slices - 1], i + 1 < study->curve_count ? "," : ".");
        }
        add_note(notes, "%s", curve);
    }
}

/* ---- the table ----------------------------------------------------------------------------- */

static void print_table(const struct gb_study *study, const struct gb_engine_result *results)
{
    printf("\n%-20s %9s %9s %9s %9s %9s %9s %9s %9s\n", "", "populate", "replay", "first", "first",
           "last", "disk last", "peak RSS", "link");
    printf("%-20s %9s %9s %9s %9s %9s %9s %9s %9s\n", "engine", "MiB/s", "MiB/s", "mean us",
           "p50 us", "mean us", "mean us", "MiB", "MiB/s");
    for (size_t i = 0; i < study->finished; i++) {
        const struct gb_engine_result *result = &results[i];
        double seconds = result->replay_seconds;
        printf("%-20s %9.1f %9.1f %9.2f %9.2f %9.1f %9.1f %9.0f %9.2f\n", result->name,
               populate_mib_s(result),
               seconds > 0 ? (double)result->replay_bytes / MIB / seconds : 0.0,
               result->ttfb.mean_us, result->ttfb.p50_us, result->ttlb.mean_us,
               result->disk_ttlb.mean_us, (double)result->rss_peak_bytes / MIB,
               gb_link_mib_s(&result->link));
    }
}

static int write_reports(const struct gb_study *study, const struct gb_engine_result *results,
                         const struct notes *notes, struct gb_baselines baselines,
                         struct goblin_error *error)
{
    char reads[PATH_MAX];
    char library[PATH_MAX] = "none";
    struct gb_rocksdb_api api;
    struct goblin_error ignored;
    snprintf(reads, sizeof(reads), "%s/reads.csv", study->options.out);
    /* Load RocksDB only to record which library file was used. */
    if (gb_rocksdb_api_open(&api, GB_ROCKSDB_FOR_OBJECTS, study->options.rocksdb_lib, &ignored) ==
        0) {
        gb_rocksdb_api_file(&api, library, sizeof(library));
        gb_rocksdb_api_close(&api);
    }
    const char *const versions[] = {"rocksdb", library, "fio",
                                    study->fio.version[0] ? study->fio.version : "none", NULL};
    const struct gb_bench_report report = {
        .directory = study->options.out,
        .reads_path = reads,
        .command = study->options.command,
        .corpus = study->corpus.description,
        .scale = study->options.corpus.scale,
        .zipf_exponent = study->options.corpus.zipf_exponent,
        .seed = study->options.corpus.seed,
        .request_bytes = study->schedule.total_bytes,
        .engines = results,
        .engine_count = study->finished,
        .yardsticks = baselines,
        .notes = notes->lines,
        .note_count = notes->count,
    };
    gb_report_print_headlines(&report, stdout);
    return gb_report_write(&report, versions, error);
}

int gb_study_report(struct gb_study *study, struct goblin_error *error)
{
    struct gb_baselines baselines;
    size_t count = study->finished;
    uint64_t failures = 0;
    struct gb_engine_result *results = calloc(count, sizeof(*results));
    struct notes *notes = calloc(1, sizeof(*notes));
    int rc = results && notes ? 0 : -ENOMEM;
    for (size_t i = 0; i < count && rc == 0; i++) {
        gb_study_counters_result(&study->counters[i], &study->workers[i], &study->schedule,
                                 &results[i]);
        failures += results[i].verify_failures;
    }
    if (rc >= 0) {
        rc = compute_baselines(study, results, &baselines);
    }
    if (rc == 0) {
        add_method_notes(notes, study);
        for (size_t i = 0; i < count; i++) {
            add_engine_notes(notes, study, i);
        }
        print_table(study, results);
        rc = write_reports(study, results, notes, baselines, error);
    }
    if (rc >= 0 && failures) {
        gb_explain_set(error, "%llu answers did not have the object's bytes: this run is void",
                       (unsigned long long)failures);
        rc = -EBADMSG;
    }
    free(notes);
    free(results);
    return rc;
}
