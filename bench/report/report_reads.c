/*
 * Derives plot data from reads.csv, in one pass and in bounded memory: latency distributions, a
 * sample of times to first and last byte, and throughput over time.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/macros.h"
#include "base/rng.h"
#include "bench/report/reads_csv.h"
#include "bench/report/report_parts.h"

enum {
    SAMPLES_MAX = 600, /* points of the scatter plot, per engine */
    SPANS_MAX = 64,    /* points of the throughput plot, per engine */
};

#define FIRST_SPAN_NS UINT64_C(1000000)

struct read_sample {
    uint64_t first_ns;
    uint64_t last_ns;
};

/* A summary of one engine's reads. For the throughput plot, the elapsed time is divided into at
 * most SPANS_MAX spans of equal length. */
struct digest {
    const char *name;
    struct gb_histogram first;
    struct gb_histogram last;
    /* Reservoir sample: every row is equally likely to be in it. */
    struct read_sample samples[SAMPLES_MAX];
    uint64_t rows;
    uint64_t elapsed_ns;       /* total of the request times; requests run one at a time */
    uint64_t span_ns;          /* length of a span; doubles when all spans are used */
    uint64_t spans[SPANS_MAX]; /* bytes returned in each span */
};

struct digests {
    size_t count;
    struct digest *items;
    struct gb_rng rng;
};

static struct digest *find_digest(struct digests *digests, const char *name)
{
    for (size_t i = 0; i < digests->count; i++) {
        if (strcmp(digests->items[i].name, name) == 0) {
            return &digests->items[i];
        }
    }
    return NULL;
}

/* Merges neighbouring spans in pairs, which doubles their length and frees the upper half of the
 * array. */
static void merge_spans(struct digest *digest)
{
    for (size_t i = 0; i < SPANS_MAX / 2; i++) {
        digest->spans[i] = digest->spans[2 * i] + digest->spans[2 * i + 1];
    }
    memset(digest->spans + SPANS_MAX / 2, 0, SPANS_MAX / 2 * sizeof(digest->spans[0]));
    digest->span_ns *= 2;
}

/* Adds one read to the throughput spans, the histograms and the sample. */
static void add_read(struct digests *digests, struct digest *digest, const struct gb_read *read)
{
    /* Reservoir sampling: the first rows fill the sample. A later row replaces a random entry with
     * probability SAMPLES_MAX / (rows + 1). */
    uint64_t sample_index =
        digest->rows < SAMPLES_MAX ? digest->rows : gb_rng_below(&digests->rng, digest->rows + 1);
    digest->rows++;
    digest->elapsed_ns += read->last_ns;
    while (digest->elapsed_ns / digest->span_ns >= SPANS_MAX) {
        merge_spans(digest);
    }
    digest->spans[digest->elapsed_ns / digest->span_ns] += read->bytes;
    gb_histogram_add(&digest->first, read->first_ns);
    gb_histogram_add(&digest->last, read->last_ns);
    if (sample_index < SAMPLES_MAX) {
        digest->samples[sample_index] = (struct read_sample){read->first_ns, read->last_ns};
    }
}

static int digest_reads(struct digests *digests, const char *path, struct goblin_error *error)
{
    struct gb_reads_reader *reader;
    int result = gb_reads_reader_open(path, &reader, error);
    if (result < 0) {
        return result;
    }
    struct gb_read read;
    while ((result = gb_reads_reader_next(reader, &read, error)) > 0) {
        struct digest *digest = find_digest(digests, read.engine);
        if (digest != NULL && read.source != GB_READ_MISS) {
            add_read(digests, digest, &read);
        }
    }
    gb_reads_reader_close(reader);
    return result;
}

static void write_distribution(FILE *file, const char *name, const char *label,
                               const struct gb_histogram *histogram)
{
    uint32_t cursor = 0;
    double value;
    double share = 0;
    (void)fprintf(file, "\"%s %s\"\n", name, label);
    while (gb_histogram_next(histogram, &cursor, &value, &share)) {
        (void)fprintf(file, "%.3f %.6f\n", value / 1e3, share);
    }
    (void)fprintf(file, "\n\n");
}

static void write_distributions(FILE *file, const struct digest *digest)
{
    write_distribution(file, digest->name, "first byte", &digest->first);
    write_distribution(file, digest->name, "last byte", &digest->last);
}

static void write_samples(FILE *file, const struct digest *digest)
{
    (void)fprintf(file, "\"%s\"\n", digest->name);
    for (uint64_t i = 0; i < digest->rows && i < SAMPLES_MAX; i++) {
        (void)fprintf(file, "%.3f %.3f\n", (double)digest->samples[i].first_ns / 1e3,
                      (double)digest->samples[i].last_ns / 1e3);
    }
    (void)fprintf(file, "\n\n");
}

/* Writes the throughput of each span but the last, which is not full. If that is the only span,
 * writes its mean as a horizontal line, because gnuplot refuses to draw an empty plot. */
static void write_spans(FILE *file, const struct digest *digest)
{
    (void)fprintf(file, "\"%s\"\n", digest->name);
    uint64_t used = digest->elapsed_ns / digest->span_ns;
    double seconds = (double)digest->span_ns / 1e9;
    for (uint64_t i = 0; i < used; i++) {
        (void)fprintf(file, "%.4f %.2f\n", ((double)i + 0.5) * seconds,
                      gb_report_mib_s(digest->spans[i], seconds));
    }
    if (used == 0) {
        double elapsed = (double)digest->elapsed_ns / 1e9;
        double mib_s = gb_report_mib_s(digest->spans[0], elapsed);
        (void)fprintf(file, "0 %.2f\n%.9f %.2f\n", mib_s, elapsed, mib_s);
    }
    (void)fprintf(file, "\n\n");
}

/* Writes the three data files, with blocks for each engine. */
static int write_data(const struct gb_bench_report *report, const struct digests *digests,
                      struct goblin_error *error)
{
    static const struct {
        const char *name;
        const char *columns;
        void (*write)(FILE *file, const struct digest *digest);
    } files[] = {
        {"latency_cdf.dat", "us, share of requests up to it", write_distributions},
        {"first_last.dat", "first byte us, last byte us (a sample)", write_samples},
        {"throughput.dat", "seconds of storage time, MiB/s", write_spans},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(files); i++) {
        FILE *file = gb_report_create(report->directory, files[i].name, error);
        if (file == NULL) {
            return -EIO;
        }
        (void)fprintf(file, "# %s\n", files[i].columns);
        for (size_t e = 0; e < digests->count; e++) {
            files[i].write(file, &digests->items[e]);
        }
        int result = gb_report_finish(report->directory, file, files[i].name, error);
        if (result < 0) {
            return result;
        }
    }
    return 0;
}

int gb_report_reads_data(const struct gb_bench_report *report,
                         const struct gb_gnuplot_legend *legend, struct goblin_error *error)
{
    struct digests digests = {.count = legend->count,
                              .items = calloc(legend->count, sizeof(*digests.items))};
    if (digests.items == NULL) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    gb_rng_init(&digests.rng, 1);
    for (size_t i = 0; i < digests.count; i++) {
        digests.items[i].name = legend->series[i].name;
        digests.items[i].span_ns = FIRST_SPAN_NS;
        gb_histogram_init(&digests.items[i].first);
        gb_histogram_init(&digests.items[i].last);
    }
    int result = digest_reads(&digests, report->reads_path, error);
    if (result == 0) {
        result = write_data(report, &digests, error);
    }
    bool has_reads = false;
    for (size_t i = 0; i < digests.count; i++) {
        has_reads = has_reads || digests.items[i].rows > 0;
    }
    free(digests.items);
    return result < 0 ? result : has_reads;
}
