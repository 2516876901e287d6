/* Runs fio and parses its results: see net_fio.h. */
#include "bench/net/net_fio.h"

#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/net_server.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { READ_BYTES = 4096, BATCH = 32, LINE_BYTES = 8192 };

/* Field numbers in version 3 of fio's terse output, counted from 1 as in fio(1). */
enum { FIELD_READ_KIB = 6, FIELD_READ_MS = 9, FIELD_USER_PERCENT = 88, FIELD_SYSTEM_PERCENT = 89 };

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

/* Runs fio in fio->dir, with its output in the file `log`. Returns 0, 1 if fio failed, or a
 * negative errno if it could not be run. */
static int spawn_and_wait(const struct gb_net_fio *fio, const char *log)
{
    struct gb_net_argv argv = {.count = 0};
    posix_spawn_file_actions_t actions;
    char program[PATH_MAX];
    pid_t pid = 0;
    int status = 0;
    make_command(fio, &argv);
    if (!realpath(fio->program, program)) {
        return -errno;
    }
    int rc = posix_spawn_file_actions_init(&actions);
    if (rc != 0) {
        return -rc;
    }
    rc = posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, log,
                                          O_WRONLY | O_CREAT | O_TRUNC, 0644);
    rc = rc ? rc : posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO);
    rc = rc ? rc : posix_spawn_file_actions_addchdir_np(&actions, fio->dir);
    rc = rc ? rc : posix_spawn(&pid, program, &actions, NULL, argv.words, environ);
    posix_spawn_file_actions_destroy(&actions);
    while (rc == 0 && waitpid(pid, &status, 0) < 0) {
        rc = errno == EINTR ? 0 : errno;
    }
    return rc != 0 ? -rc : status != 0;
}

/* Copies into `line` the first line of the log that begins with `start`, or "" if there is none. */
static void find_line(const char *log, const char *start, char line[LINE_BYTES])
{
    FILE *file = fopen(log, "re");
    bool found = false;
    while (file && !found && fgets(line, LINE_BYTES, file)) {
        found = gb_has_prefix(line, start);
    }
    line[found ? strcspn(line, "\n") : 0] = '\0';
    if (file) {
        fclose(file);
    }
}

/* Returns field `number` of a terse line, or 0 if the line has no such field. */
static double terse_field(const char *line, unsigned number)
{
    for (unsigned i = 1; i < number && line; i++) {
        line = strchr(line, ';');
        line = line ? line + 1 : NULL;
    }
    return line ? strtod(line, NULL) : 0;
}

int gb_net_fio_run(const struct gb_net_fio *fio, struct gb_net_tally *counters, double *cpu_s,
                   struct goblin_error *error)
{
    char log[PATH_MAX + 16];
    char line[LINE_BYTES];
    snprintf(log, sizeof(log), "%s/fio.log", fio->dir);
    int rc = spawn_and_wait(fio, log);
    if (rc < 0) {
        gb_explain_set(error, "%s", strerror(-rc));
        return rc;
    }
    /* A result line begins with the terse version, and an error message with "fio:". */
    find_line(log, rc == 0 ? "3;" : "fio:", line);
    if (rc != 0 || terse_field(line, FIELD_READ_MS) <= 0) {
        gb_explain_set(error, "%.160s", rc != 0 && line[0] ? line : "it gave no figures");
        return -ECHILD;
    }
    gb_net_tally_init(counters);
    counters->got_bytes = (uint64_t)terse_field(line, FIELD_READ_KIB) * 1024;
    counters->requests = counters->asked = counters->hits = counters->got_bytes / READ_BYTES;
    counters->seconds = terse_field(line, FIELD_READ_MS) / 1000;
    double percent =
        terse_field(line, FIELD_USER_PERCENT) + terse_field(line, FIELD_SYSTEM_PERCENT);
    *cpu_s = counters->seconds * percent / 100;
    return 0;
}
