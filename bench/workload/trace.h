/*
 * Reads a trace (a request log from another system) as a corpus and a schedule. The formats are:
 *
 *     oracle    libCacheSim oracleGeneral: packed 24-byte little-endian records of u32 time, u64
 *               object, u32 size, i64 next access
 *     csv       either a header, possibly after '#', that names the columns for the object, its
 *               size and optionally the operation and op_count, as in libCacheSim's and
 *               CacheLib's traces; or no header, and the columns time, object, size
 *     twitter   Twitter cache-trace clusters: timestamp, key, key size, value size, client,
 *               operation, ttl; no header
 *     wiki      Wikimedia caching data of 2019: tab-separated relative_unix, hashed path and query,
 *               (image type,) response size, time to first byte; with or without its header
 *
 * If no format is given, a name that contains "oracleGeneral" or ".bin" selects oracle, unless it
 * also has the extension of a text file. For other files the first row determines the format. Text
 * is parsed by csv.h, and title lines above the table are skipped. Compressed files (.zst, .gz,
 * .xz, .lz4, .bz2) are decompressed by source.h.
 *
 * An object's size is the largest that the trace shows for it. Reads (get, gets, read, head and so
 * on, or rows without an operation) become requests. Writes only contribute objects and sizes, and
 * deletes are ignored. options->scale is the fraction of the objects to keep. They are chosen by a
 * hash of the key, and keep all their requests.
 */
#ifndef GB_BENCH_TRACE_H
#define GB_BENCH_TRACE_H

#include <stdio.h>

#include "bench/workload/corpus.h"
#include "bench/workload/corpus_build.h"

/*
 * Reads options->path, in options->trace_format, into `build` and `schedule`. Stops after
 * options->requests requests unless that is 0. The caller computes schedule->total_bytes.
 *
 * Owns: the caller frees schedule->objects, also after an error.
 *
 * Errors: -EINVAL with the message "file:line: cause" ("file:record" for a binary trace); -E2BIG
 * for more than 2^32 - 1 objects or requests.
 */
[[nodiscard]] int gb_trace_read(struct gb_corpus_build *build,
                                const struct gb_corpus_options *options,
                                struct gb_schedule *schedule, struct goblin_error *error);

/* Like gb_trace_read, but reads an open stream; `name` is its name in messages. Returns 0 at the
 * end of the stream, or 1 if it stopped at options->requests. */
[[nodiscard]] int gb_trace_read_stream(struct gb_corpus_build *build,
                                       const struct gb_corpus_options *options, FILE *file,
                                       const char *name, struct gb_schedule *schedule,
                                       struct goblin_error *error);

#endif
