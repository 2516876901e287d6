/* Runs fio and parses its terse output: see fio.h. */
#include "bench/util/fio.h"

#include "base/explain.h"
#include "base/macros.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { ARGUMENTS_MAX = 20 };

int gb_fio_capture(struct gb_process process, const char *log, char output[GB_FIO_OUTPUT_TEXT])
{
    output[0] = '\0';
    int fd;
    if (log) {
        fd = open(log, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    } else {
        fd = memfd_create("fio", MFD_CLOEXEC);
    }
    if (fd < 0) {
        return -errno;
    }
    process.out = fd;
    process.err = log ? fd : GB_PROCESS_DEV_NULL;
    int rc = gb_process_run(&process);
    ssize_t len = pread(fd, output, GB_FIO_OUTPUT_TEXT - 1, 0);
    output[len > 0 ? len : 0] = '\0';
    close(fd);
    return rc;
}

/* Returns the text after the first `separator` in `text`, or NULL if there is none. */
static const char *skip_past(const char *text, char separator)
{
    const char *at = strchr(text, separator);
    return at ? at + 1 : NULL;
}

const char *gb_fio_find_line(const char *output, const char *start)
{
    const char *line = output;
    while (line && !gb_has_prefix(line, start)) {
        line = skip_past(line, '\n');
    }
    return line;
}

double gb_fio_parse_field(const char *output, enum gb_fio_field field)
{
    const char *at = gb_fio_find_line(output, "3;"); /* the first field is the terse version */
    for (unsigned i = 1; at && i < field; i++) {
        at = skip_past(at, ';');
    }
    return at ? strtod(at, NULL) : 0;
}

/* Runs one fio job on `file`. `settings` is a NULL-terminated list of additional arguments. */
static int run_job(const char *file, const char *const *settings, char *output,
                   struct goblin_error *error)
{
    char name[PATH_MAX + 16];
    char *arguments[ARGUMENTS_MAX];
    size_t count = 0;
    snprintf(name, sizeof(name), "--filename=%s", file);
    static const char *const common[] = {
        "fio",        "--name=device",       "--minimal", "--terse-version=3",
        "--direct=1", "--ioengine=io_uring", NULL};
    for (size_t i = 0; common[i]; i++) {
        arguments[count++] = (char *)common[i];
    }
    arguments[count++] = name;
    for (size_t i = 0; settings[i] && count < ARGUMENTS_MAX - 1; i++) {
        arguments[count++] = (char *)settings[i];
    }
    arguments[count] = NULL;
    int rc = gb_fio_capture((struct gb_process){.arguments = arguments}, NULL, output);
    return rc > 0 ? gb_explain_fail(error, -EIO, "fio failed: %.200s", output) : rc;
}

static int run_all_jobs(struct gb_fio *fio, const char *file, uint64_t bytes, char *output,
                        struct goblin_error *error)
{
    char size[48];
    snprintf(size, sizeof(size), "--size=%llu", (unsigned long long)bytes);
    const char *const write[] = {"--rw=write",    "--bs=1M", "--iodepth=8",
                                 "--end_fsync=1", size,      NULL};
    const char *const small[] = {"--rw=randread", "--bs=4k", "--iodepth=1", "--time_based",
                                 "--runtime=3",   size,      NULL};
    const char *const large[] = {"--rw=randread", "--bs=256k", "--iodepth=4", "--time_based",
                                 "--runtime=3",   size,        NULL};
    int rc = run_job(file, write, output, error);
    fio->write_mib_s = rc == 0 ? gb_fio_parse_field(output, GB_FIO_WRITE_KIB_S) / 1024 : 0;
    if (rc == 0) {
        rc = run_job(file, small, output, error);
        fio->read_4k_us = rc == 0 ? gb_fio_parse_field(output, GB_FIO_READ_LATENCY_US) : 0;
    }
    if (rc == 0) {
        rc = run_job(file, large, output, error);
        fio->read_256k_mib_s = rc == 0 ? gb_fio_parse_field(output, GB_FIO_READ_KIB_S) / 1024 : 0;
    }
    return rc;
}

int gb_fio_run(struct gb_fio *fio, const char *dir, uint64_t bytes, struct goblin_error *error)
{
    enum { MIN_BYTES = 4 << 20, UNIT_BYTES = 1 << 20 };
    char file[PATH_MAX];
    char output[GB_FIO_OUTPUT_TEXT];
    memset(fio, 0, sizeof(*fio));
    char *const version[] = {(char *)"fio", (char *)"--version", NULL};
    if (gb_fio_capture((struct gb_process){.arguments = version}, NULL, output) != 0) {
        return 0;
    }
    snprintf(fio->version, sizeof(fio->version), "%.*s", (int)strcspn(output, "\n"), output);
    snprintf(file, sizeof(file), "%s/fio", dir);
    bytes = bytes < MIN_BYTES ? MIN_BYTES : bytes / UNIT_BYTES * UNIT_BYTES;
    int rc = run_all_jobs(fio, file, bytes, output, error);
    unlink(file);
    return rc;
}
