/*
 * Measures the drive with fio, if it is installed, to give reference figures from a well-known
 * tool.
 */
#ifndef GB_BENCH_FIO_H
#define GB_BENCH_FIO_H

#include <stdint.h>

#include "goblin/error.h"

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
