/* Runs fio and parses its results: see net_fio.h. */
#include "bench/net/net_fio.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/fio.h"
#include "bench/util/net_server.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { READ_BYTES = 4096, BATCH = 32, MESSAGE_BYTES = 160 };

/* Builds fio's command line. Reads are submitted and collected in batches, which costs the least
 * CPU time. */
static void make_command(const struct gb_net_fio *fio, struct gb_net_argv *argv)
{
    static const char *const fixed[] = {
        "--output-format=terse", "--terse-version=3", "--name=reads",  "--rw=randread",
        "--ioengine=io_uring",   "--direct=1",        "--norandommap", "--randrepeat=0",
        "--gtod_reduce=1",       "--time_based",      "--thread",
    };
    gb_net_argv_add(argv, "%s", fio->program);
    for (size_t i = 0; i < GB_ARRAY_LEN(fixed); i++) {
        gb_net_argv_add(argv, "%s", fixed[i]);
    }
    gb_net_argv_add(argv, "--filename=reads");
    gb_net_argv_add(argv, "--size=%llu", (unsigned long long)fio->file_bytes);
    gb_net_argv_add(argv, "--bs=%d", READ_BYTES);
    gb_net_argv_add(argv, "--iodepth=%u", fio->depth);
    gb_net_argv_add(argv, "--iodepth_batch_submit=%d", BATCH);
    gb_net_argv_add(argv, "--iodepth_batch_complete_max=%u", fio->depth);
    gb_net_argv_add(argv, "--ramp_time=%llums", (unsigned long long)fio->warm_ms);
    gb_net_argv_add(argv, "--runtime=%llums", (unsigned long long)fio->duration_ms);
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
        .arguments = argv.words, .program = program, .dir = fio->dir};
    return gb_fio_capture(process, log, output);
}

int gb_net_fio_run(const struct gb_net_fio *fio, struct gb_net_tally *counters, double *cpu_s,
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
    if (rc != 0 || gb_fio_parse_field(output, GB_FIO_READ_MS) <= 0) {
        return gb_explain_fail(error, -ECHILD, "it gave no figures");
    }
    gb_net_tally_init(counters);
    counters->got_bytes = (uint64_t)gb_fio_parse_field(output, GB_FIO_READ_KIB) * 1024;
    counters->requests = counters->asked = counters->hits = counters->got_bytes / READ_BYTES;
    counters->seconds = gb_fio_parse_field(output, GB_FIO_READ_MS) / 1000;
    double percent = gb_fio_parse_field(output, GB_FIO_USER_PERCENT) +
                     gb_fio_parse_field(output, GB_FIO_SYSTEM_PERCENT);
    *cpu_s = counters->seconds * percent / 100;
    return 0;
}
