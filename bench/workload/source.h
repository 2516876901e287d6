/*
 * Opens an input file as a stream. A file whose name ends in .zst, .gz, .xz, .lz4 or .bz2 is piped
 * through the usual decompression tool.
 *
 * Threads: one.
 */
#ifndef GB_BENCH_SOURCE_H
#define GB_BENCH_SOURCE_H

#include <stdio.h>
#include <sys/types.h>

#include "goblin/error.h"

struct gb_workload_source {
    FILE *file;
    pid_t tool_pid; /* the decompressor; 0 if the file is read directly */
    const char *tool_name;
};

/* Opens `path` for reading through source->file. Errors, with a message: the errno of open; -ENOENT
 * if the decompressor is not installed. */
[[nodiscard]] int gb_source_open(struct gb_workload_source *source, const char *path,
                                 struct goblin_error *error);
/* Closes the stream and waits for the decompressor. Returns -EIO with a message if the decompressor
 * failed, which indicates a damaged file. A caller that stopped reading early passes 0 for
 * `is_at_end`, and the failure that this causes is ignored. */
int gb_source_close(struct gb_workload_source *source, const char *path, int is_at_end,
                    struct goblin_error *error);

#endif
