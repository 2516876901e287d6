/*
 * Creates and removes scratch directories, and measures their used and free space. Each function
 * returns 0 or a negative errno.
 */
#ifndef GB_BENCH_SCRATCH_H
#define GB_BENCH_SCRATCH_H

#include <stddef.h>
#include <stdint.h>

#include "goblin/error.h"

/* Creates a directory and any missing parents. An existing directory is not an error. */
int gb_scratch_make(const char *path, struct goblin_error *error);

/* Removes a directory that this program created, with all its contents. Does not follow links or
 * enter other file systems. A missing directory is not an error. */
int gb_scratch_remove(const char *path);

/* Sets *bytes to the space available to this user on the file system of `path`. */
int gb_scratch_free_space(const char *path, uint64_t *bytes);

/* Returns -ENOSPC if fewer than `needed` bytes are free; `error` then suggests how to need less. */
int gb_scratch_check(const char *path, uint64_t needed, struct goblin_error *error);

/* Sets *bytes to the disk space that the files below `path` occupy, as du counts it. Files that are
 * deleted during the scan are skipped. */
int gb_scratch_usage(const char *path, uint64_t *bytes);

#endif
