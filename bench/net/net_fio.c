/* Runs fio and parses its results: see net_fio.h. */
#include "bench/net/net_fio.h"

#include "base/bits.h"
#include "base/explain.h"
#include "bench/util/fio.h"
#include "bench/util/net_server.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BATCH = 32, DEFAULT_DEPTH = 4, MESSAGE_BYTES = 160 };

static uint64_t block_bytes(const struct gb_net_fio_job *job)
{
    if (job->pattern == GB_NET_FIO_RANDOM_4K) {
        return 4 * GB_KIB;
    }
    return job->pattern == GB_NET_FIO_RANDOM_64K ? 64 * GB_KIB : GB_MIB;
}

static void add_words(struct gb_net_argv *argv, const char *const *words)
{
    for (; *words; words++) {
        gb_net_argv_add(argv, "%s", *words);
    }
}

static void add_pattern(const struct gb_net_fio *fio, struct gb_net_argv *argv)
{
    static const char *const writes[] = {"--filename=writes", "--rw=write", "--fdatasync=64",
                                         "--unlink=1", NULL};
    static const char *const sequential[] = {"--filename=reads", "--rw=read", NULL};
    static const char *const scattered[] = {"--filename=reads", "--rw=randread", "--norandommap",
                                            "--randrepeat=0",   "--time_based",  NULL};
    if (fio->job.pattern == GB_NET_FIO_SYNCED_WRITES) {
        add_words(argv, writes);
    } else if (fio->job.pattern == GB_NET_FIO_SEQUENTIAL) {
        add_words(argv, sequential);
        gb_net_argv_add(argv, "--loops=%u", fio->job.passes ? fio->job.passes : 1);
    } else {
        add_words(argv, scattered);
        gb_net_argv_add(argv, "--ramp_time=%llums", (unsigned long long)fio->warm_ms);
        gb_net_argv_add(argv, "--runtime=%llums", (unsigned long long)fio->duration_ms);
    }
}

/* Builds fio's command line. Small reads are submitted and collected in batches, which costs the
 * least CPU time. Large buffers are aligned for huge pages, which keep a transfer in one piece. */
static void make_command(const struct gb_net_fio *fio, struct gb_net_argv *argv)
{
    static const char *const common[] = {
        "--output-format=terse",
        "--terse-version=3",
        "--name=drive",
        "--ioengine=io_uring",
        "--direct=1",
        "--gtod_reduce=1",
        "--thread",
        NULL,
    };
    const struct gb_net_fio_job *job = &fio->job;
    const unsigned depth = job->depth ? job->depth : DEFAULT_DEPTH;
    gb_net_argv_add(argv, "%s", fio->program);
    add_words(argv, common);
    add_pattern(fio, argv);
    gb_net_argv_add(argv, "--size=%llu", (unsigned long long)job->file_bytes);
    gb_net_argv_add(argv, "--bs=%llu", (unsigned long long)block_bytes(job));
    gb_net_argv_add(argv, "--iodepth=%u", depth);
    if (job->pattern == GB_NET_FIO_RANDOM_4K) {
        gb_net_argv_add(argv, "--iodepth_batch_submit=%d", BATCH);
        gb_net_argv_add(argv, "--iodepth_batch_complete_max=%u", depth);
    } else {
        gb_net_argv_add(argv, "--iomem_align=4194304");
    }
    if (fio->pin) {
        gb_net_argv_add(argv, "--cpus_allowed=0");
    }
}

/* Runs fio in fio->dir, and keeps its output in fio.log there. Returns as gb_fio_capture does. */
static int run_fio(const struct gb_net_fio *fio, char output[GB_FIO_OUTPUT_TEXT])
{
    struct gb_net_argv argv = {.count = 0};
    char program[PATH_MAX];
    char log[PATH_MAX + 16];
    if (!realpath(fio->program, program)) {
        return -errno;
    }
    make_command(fio, &argv);
    snprintf(log, sizeof(log), "%s/fio.log", fio->dir);
    const struct gb_process process = {
        .arguments = argv.words,
        .program = program,
        .dir = fio->dir,
        .variable = "GLIBC_TUNABLES=glibc.malloc.hugetlb=1",
    };
    return gb_fio_capture(process, log, output);
}

int gb_net_fio_run(const struct gb_net_fio *fio, struct gb_net_counters *counters, double *cpu_s,
                   struct goblin_error *error)
{
    char output[GB_FIO_OUTPUT_TEXT] = "";
    int rc = run_fio(fio, output);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s", strerror(-rc));
    }
    const char *message = rc != 0 ? gb_fio_find_line(output, "fio:") : NULL;
    if (message) {
        int len = (int)gb_min(strcspn(message, "\n"), MESSAGE_BYTES);
        return gb_explain_fail(error, -ECHILD, "%.*s", len, message);
    }
    bool writes = fio->job.pattern == GB_NET_FIO_SYNCED_WRITES;
    double kib = gb_fio_parse_field(output, writes ? GB_FIO_WRITE_KIB : GB_FIO_READ_KIB);
    double ms = gb_fio_parse_field(output, writes ? GB_FIO_WRITE_MS : GB_FIO_READ_MS);
    if (rc != 0 || ms <= 0) {
        return gb_explain_fail(error, -ECHILD, "it gave no figures");
    }
    gb_net_counters_init(counters);
    counters->got_bytes = (uint64_t)kib * GB_KIB;
    counters->requests = counters->asked = counters->hits =
        counters->got_bytes / block_bytes(&fio->job);
    counters->seconds = ms / 1000;
    double percent = gb_fio_parse_field(output, GB_FIO_USER_PERCENT) +
                     gb_fio_parse_field(output, GB_FIO_SYSTEM_PERCENT);
    *cpu_s = counters->seconds * percent / 100;
    return 0;
}
