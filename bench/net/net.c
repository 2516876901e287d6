/*
 * The entry point of goblin-bench net: runs the selected cases in order, then writes the reports.
 * See net.h for the terms and the other files.
 */
#include "bench/net/net.h"

#include "base/explain.h"
#include "bench/util/interrupt.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* The disk space that a case may need at scale 1. Only one case has files on the drive at a time.
 * The case `ranges` needs more and checks for that itself. */
static const uint64_t disk_bytes = UINT64_C(10) << 30;

static void print_list(void)
{
    size_t count;
    const struct gb_net_case *all = gb_net_cases(&count);
    for (size_t i = 0; i < count; i++) {
        printf("%-10s %s\n", all[i].name, all[i].help);
    }
}

/* Fills in the default for --goblin. The options may then point into `path`. */
static void find_goblin(struct gb_net *net, char path[PATH_MAX])
{
    if (!net->options.programs[GB_NET_PROGRAM_goblin]) {
        net->options.programs[GB_NET_PROGRAM_goblin] = gb_net_server_find_goblin(path);
    }
}

/* Checks the free space in --dir, and creates the scratch directory and --out. */
static int make_scratch(struct gb_net *net, struct goblin_error *error)
{
    char dir[PATH_MAX];
    double needed = net->options.scale * (double)disk_bytes;
    int rc = gb_scratch_make(net->options.dir, error);
    if (rc >= 0) {
        rc = gb_scratch_check(net->options.dir, (uint64_t)needed, error);
    }
    if (rc == 0 && !realpath(net->options.dir, dir)) { /* servers change their directory */
        rc = -errno;
        gb_explain_set(error, "--dir %s: %s", net->options.dir, strerror(-rc));
    }
    if (rc == 0) {
        snprintf(net->scratch, sizeof(net->scratch), "%.*s/goblin-net-%d", PATH_MAX - 128, dir,
                 (int)getpid());
        rc = gb_scratch_make(net->scratch, error);
    }
    if (rc == 0 && net->options.out) {
        rc = gb_scratch_make(net->options.out, error);
    }
    return rc;
}

/* Runs all selected cases, continuing after a failure. Returns the first error and prints later
 * ones. Returns -EINTR if interrupted. */
static int run_cases(struct gb_net *net, struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < net->options.case_count && !gb_interrupt_seen(); i++) {
        struct goblin_error case_error = {};
        int result = net->options.cases[i]->run(net, &case_error);
        if (result < 0 && rc == 0) {
            rc = result;
            *error = case_error;
        } else if (result < 0) {
            fprintf(stderr, "goblin-bench net: %s\n", case_error.text);
        }
    }
    if (gb_interrupt_seen()) {
        gb_explain_set(error, "interrupted");
        rc = -EINTR;
    }
    return rc;
}

/* Reports all rows, including those of a case that failed. Returns -EBADMSG if the results are
 * invalid (gb_net_is_void). */
static int write_reports(const struct gb_net *net, struct goblin_error *error)
{
    gb_net_report_print(net, stdout);
    int rc = net->options.json ? gb_net_report_json(net, net->options.json, error) : 0;
    if (rc == 0 && net->options.out) {
        rc = gb_net_plots(net, error);
        if (rc >= 0) {
            rc = gb_net_report_markdown(net, error);
        }
    }
    if (rc == 0 && gb_net_is_void(net)) {
        gb_explain_set(error, "values were wrong, replies made no sense, a proxy failed requests, "
                              "or goblin lost objects: "
                              "this run is void");
        rc = -EBADMSG;
    }
    return rc;
}

static int run_benchmark(struct gb_net *net, struct goblin_error *error)
{
    char goblin[PATH_MAX];
    struct goblin_error report_error = {};
    find_goblin(net, goblin);
    int rc = make_scratch(net, error);
    if (rc >= 0) {
        rc = run_cases(net, error);
    }
    if (net->scratch[0] && !net->options.keep) {
        gb_scratch_remove(net->scratch);
    }
    if (net->row_count > 0 && rc != -EINTR) {
        /* Keep the explanation of an earlier error. */
        int reported = write_reports(net, rc < 0 ? &report_error : error);
        rc = rc < 0 ? rc : reported;
    }
    return rc;
}

int gb_cmd_net(int argc, char **argv)
{
    struct goblin_error error = {};
    struct gb_net *net = calloc(1, sizeof(*net));
    if (!net) {
        fprintf(stderr, "goblin-bench net: out of memory\n");
        return 1;
    }
    int status = 2;
    int rc = gb_net_options_parse(&net->options, argc, argv, &error);
    if (rc == 0 && net->options.list) {
        print_list();
    } else if (rc == 0) {
        gb_interrupt_catch();
        rc = run_benchmark(net, &error);
        status = 1;
    }
    if (rc < 0) {
        fprintf(stderr, "goblin-bench net: %s\n", error.text[0] ? error.text : goblin_strerror(rc));
    }
    for (size_t i = 0; i < net->row_count; i++) {
        free(net->rows[i]);
    }
    free(net);
    return rc < 0 ? status : 0;
}
