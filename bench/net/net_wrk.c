/* Runs wrk and parses its results: see net_wrk.h. */
#include "bench/net/net_wrk.h"

#include "base/bits.h"
#include "base/explain.h"
#include "bench/util/fio.h"
#include "bench/util/interrupt.h"
#include "bench/util/net_server.h"

#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MARK "figures:"

enum wrk_figure { DURATION_US, REQUESTS, BYTES, BAD_STATUS, SOCKET_ERRORS, P99_US, FIGURES };

/* Prints the figures, which wrk's own report rounds. A script that defines only `done` does not
 * change how wrk sends or reads. */
static const char script[] =
    "function done(summary, latency)\n"
    "  local errors = summary.errors\n"
    "  print(string.format('" MARK " %.0f %.0f %.0f %.0f %.0f %.0f', summary.duration,\n"
    "    summary.requests, summary.bytes, errors.status,\n"
    "    errors.connect + errors.read + errors.write + errors.timeout, latency:percentile(99)))\n"
    "end\n";

static int write_script(const char *path)
{
    FILE *file = fopen(path, "we");
    if (!file) {
        return -errno;
    }
    bool is_written = fputs(script, file) >= 0;
    return fclose(file) == 0 && is_written ? 0 : -EIO;
}

static uint64_t requested_object(const struct gb_net_load *load)
{
    return load->set->schedule.objects[0];
}

static void make_command(const char *program, const char *script_path,
                         const struct gb_net_load *load, struct gb_net_argv *argv)
{
    char key[GB_CORPUS_KEY_MAX];
    size_t key_len = gb_corpus_key(&load->set->corpus, requested_object(load), key);
    uint64_t seconds = gb_max((load->duration_ms + 500) / 1000, 1);
    gb_net_argv_add(argv, "%s", program);
    gb_net_argv_add(argv, "--threads=%u", load->threads);
    gb_net_argv_add(argv, "--connections=%u", load->connections);
    gb_net_argv_add(argv, "--duration=%llus", (unsigned long long)seconds);
    gb_net_argv_add(argv, "--timeout=30s");
    gb_net_argv_add(argv, "--script=%s", script_path);
    /* The built-in generator's Host, which may be part of a cache's key. */
    gb_net_argv_add(argv, "--header=Host: 127.0.0.1");
    gb_net_argv_add(argv, "http://%s:%u/%.*s", load->host ? load->host : "127.0.0.1", load->port,
                    (int)key_len, key);
}

static void signal_boundary(const struct gb_net_load *load, bool begins)
{
    if (load->on_boundary) {
        load->on_boundary(load->boundary_arg, begins);
    }
}

/* Runs wrk on the generator's CPUs, which it inherits from this thread. Returns as gb_process_run
 * does. */
static int run_pinned(const struct gb_net_load *load, const struct gb_net_argv *argv,
                      const char *log, char output[GB_FIO_OUTPUT_TEXT])
{
    cpu_set_t before;
    if (sched_getaffinity(0, sizeof(before), &before) < 0) {
        return -errno;
    }
    if (load->first_core >= 0) {
        cpu_set_t cores;
        CPU_ZERO(&cores);
        for (unsigned i = 0; i < load->threads; i++) {
            CPU_SET((size_t)load->first_core + i, &cores);
        }
        if (sched_setaffinity(0, sizeof(cores), &cores) < 0) {
            return -errno;
        }
    }
    signal_boundary(load, true);
    int rc = gb_fio_capture((struct gb_process){.arguments = argv->words}, log, output);
    signal_boundary(load, false);
    return sched_setaffinity(0, sizeof(before), &before) < 0 ? -errno : rc;
}

static bool parse_figures(const char *output, uint64_t figures[FIGURES])
{
    const char *at = gb_fio_find_line(output, MARK);
    if (!at) {
        return false;
    }
    at += strlen(MARK);
    for (size_t i = 0; i < FIGURES; i++) {
        char *end = NULL;
        figures[i] = strtoull(at, &end, 10);
        if (end == at) {
            return false;
        }
        at = end;
    }
    return figures[DURATION_US] > 0;
}

static void count_figures(const struct gb_net_load *load, const uint64_t figures[FIGURES],
                          struct gb_net_counters *counters)
{
    gb_net_counters_init(counters);
    counters->seconds = (double)figures[DURATION_US] / 1e6;
    counters->requests = counters->asked = figures[REQUESTS];
    counters->refused = gb_min(figures[BAD_STATUS], figures[REQUESTS]);
    counters->hits = counters->asked - counters->refused;
    counters->unanswered = figures[SOCKET_ERRORS];
    counters->got_bytes = counters->hits * load->set->corpus.sizes[requested_object(load)];
    counters->wrong = figures[BYTES] < counters->got_bytes; /* some responses were too short */
    counters->next = load->first;
}

int gb_net_wrk_run(const struct gb_net_wrk *wrk, const struct gb_net_load *load,
                   struct gb_net_counters *counters, double *p99_us, struct goblin_error *error)
{
    struct gb_net_argv argv = {.count = 0};
    char script_path[PATH_MAX + 16];
    char log[PATH_MAX + 16];
    char output[GB_FIO_OUTPUT_TEXT] = "";
    uint64_t figures[FIGURES];
    snprintf(script_path, sizeof(script_path), "%s/wrk.lua", wrk->dir);
    snprintf(log, sizeof(log), "%s/wrk.log", wrk->dir);
    make_command(wrk->program, script_path, load, &argv);
    int rc = write_script(script_path);
    if (rc >= 0) {
        rc = run_pinned(load, &argv, log, output);
    }
    rc = gb_interrupt_seen() ? -EINTR : rc;
    if (rc < 0) {
        return gb_explain_fail(error, rc, "wrk: %s", strerror(-rc));
    }
    if (rc > 0 || !parse_figures(output, figures)) {
        return gb_explain_fail(error, -ECHILD, "wrk gave no figures: %.*s",
                               (int)strcspn(output, "\n"), output);
    }
    count_figures(load, figures, counters);
    *p99_us = (double)figures[P99_US];
    return 0;
}
