/*
 * Entry point of goblin-bench. Dispatches to one of the benchmark commands, each of which is
 * implemented in its own file.
 */
#include "base/stdfds.h"
#include "bench/churn/churn.h"
#include "bench/cluster/cluster.h"
#include "bench/hit/hit.h"
#include "bench/kv/kv.h"
#include "bench/micro/micro.h"
#include "bench/net/net.h"
#include "bench/relative/relative.h"
#include "bench/report/simulate.h"
#include "bench/study/study.h"

#include <stdio.h>
#include <string.h>

#include "base/macros.h"

struct bench_command {
    const char *name;
    const char *help;
    int (*run)(int argc, char **argv); /* argv[0] is the command's name; returns an exit code */
};

static const struct bench_command commands[] = {
    {"study", "load and replay a corpus of large objects on several engines", gb_cmd_study},
    {"churn", "read latency during overwrites of a nearly full store", gb_cmd_churn},
    {"kv", "small values and range scans on several engines", gb_cmd_kv},
    {"net", "compare servers under the same network load", gb_cmd_net},
    {"cluster", "replicated stores across simulated data centres", gb_cmd_cluster},
    {"relative", "throughput relative to a baseline, and regressions", gb_cmd_relative},
    {"simulate", "replay recorded requests through an ideal network link", gb_cmd_simulate},
    {"micro", "the cost of single calls, and RAM per object", gb_cmd_micro},
    {"checkpoint", "puts beside a checkpoint, and the time to close and open", gb_cmd_checkpoint},
    {"density", "capacity and speed of the hashed and the packed index", gb_cmd_density},
    {"hit-ratio", "hit ratio compared with FIFO, LRU, S3-FIFO and memcached", gb_cmd_hit_ratio},
};

static void print_help(FILE *out)
{
    fprintf(out, "Usage: goblin-bench COMMAND [flags]\n\nCommands:\n");
    for (size_t i = 0; i < GB_ARRAY_LEN(commands); i++) {
        fprintf(out, "  %-11s %s\n", commands[i].name, commands[i].help);
    }
    fprintf(out, "\nRun goblin-bench COMMAND --help for details.\nExit codes: 0 success, 1 error, "
                 "2 usage error.\n");
}

int main(int argc, char **argv)
{
    int result = gb_stdfds_reserve();
    if (result < 0) {
        fprintf(stderr, "goblin-bench: standard descriptors: %s\n", strerror(-result));
        return 1;
    }
    if (argc < 2) {
        print_help(stderr);
        return 2;
    }
    /* Rewrite "help COMMAND" as "COMMAND --help". */
    if (strcmp(argv[1], "help") == 0 && argc == 3 && argv[2][0] != '-') {
        static char help_flag[] = "--help";
        argv[1] = argv[2];
        argv[2] = help_flag;
    }
    if (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "help") == 0) {
        print_help(stdout);
        return 0;
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(commands); i++) {
        if (strcmp(argv[1], commands[i].name) == 0) {
            return commands[i].run(argc - 1, argv + 1);
        }
    }
    fprintf(stderr, "goblin-bench: \"%s\" is not a command; see goblin-bench --help\n", argv[1]);
    return 2;
}
