/*
 * Runs fio and parses its terse output. gb_fio_run uses this to measure the drive, which gives
 * reference figures from a well-known tool.
 */
#ifndef GB_BENCH_FIO_H
#define GB_BENCH_FIO_H

#include <stdint.h>

#include "bench/util/process.h"
#include "goblin/error.h"

enum { GB_FIO_OUTPUT_TEXT = 8192 };

/* Field numbers in version 3 of fio's terse output, counted from 1 as in fio(1). */
enum gb_fio_field {
    GB_FIO_READ_KIB = 6,
    GB_FIO_READ_KIB_S = 7,
    GB_FIO_READ_MS = 9,
    GB_FIO_READ_LATENCY_US = 40,
    GB_FIO_WRITE_KIB = 47,
    GB_FIO_WRITE_KIB_S = 48,
    GB_FIO_WRITE_MS = 50,
    GB_FIO_USER_PERCENT = 88,
    GB_FIO_SYSTEM_PERCENT = 89,
};

/* Runs fio and stores the start of its standard output in `output`. With a `log`, the output
 * includes standard error and is also kept in that file. Returns as gb_process_run does. */
int gb_fio_capture(struct gb_process process, const char *log, char output[GB_FIO_OUTPUT_TEXT]);

/* Returns the first line of `output` that begins with `start`, or NULL. */
const char *gb_fio_find_line(const char *output, const char *start);

/* Returns a field of the first result line of `output`, or 0 if there is no such field. */
double gb_fio_parse_field(const char *output, enum gb_fio_field field);

struct gb_fio {
    char version[32];   /* "" if fio is not installed; the other fields are then 0 */
    double write_mib_s; /* direct sequential writes of 1 MiB at queue depth 8, synced at the end */
    double read_4k_us;  /* direct random reads of 4 KiB at queue depth 1 */
    double read_256k_mib_s; /* direct random reads of 256 KiB at queue depth 4 */
};

/* Writes a file of about `bytes` in `dir`, reads it for a few seconds, and removes it. Returns 0,
 * also if fio is not installed. If fio fails, returns -EIO and explains it in `error`. */
int gb_fio_run(struct gb_fio *fio, const char *dir, uint64_t bytes, struct goblin_error *error);

#endif
