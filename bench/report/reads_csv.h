/*
 * Writes and reads the file reads.csv, which has one row for every measured request:
 *
 *     engine,slice,index,object,bytes,first_ns,last_ns,source,chunks
 *     goblin,0,17,40223,70000,1480,61200,disk,16384:1480 53616:61200
 *
 * `index` is the request's position in the schedule. Times count from the start of the request.
 * `source` is ram, disk or miss. `chunks` lists `bytes:ready_ns` in callback order, separated by
 * spaces, and is empty for an empty value or a miss. Engine names consist of letters, digits, dots,
 * dashes and underscores.
 *
 * The reader finds the columns by name, using csv.h. It also accepts the format of the original
 * study:
 *
 *     engine,io_mode,sequence,key,expected_bytes,returned_bytes,time_to_first_byte_ns,
 *     time_to_end_ns,status
 *
 * In that format it names engines ENGINE-IO_MODE and counts every hit as a read from disk.
 *
 * Memory use is one buffer plus the longest row. Threads: each writer or reader is used by one
 * thread.
 */
#ifndef GB_BENCH_READS_CSV_H
#define GB_BENCH_READS_CSV_H

#include <stddef.h>
#include <stdint.h>

#include "bench/report/link.h"
#include "goblin/error.h"

enum { GB_READ_ENGINE_MAX = 48 };

enum gb_read_source { GB_READ_RAM, GB_READ_DISK, GB_READ_MISS };

struct gb_read {
    const char *engine; /* when reading: valid until the next row is read */
    uint64_t slice;
    uint64_t index;
    uint64_t object;
    uint64_t bytes;
    uint64_t first_ns;
    uint64_t last_ns;
    enum gb_read_source source;
    const struct gb_chunk *chunks; /* when reading: valid until the next row is read */
    size_t chunk_count;
};

struct gb_reads_writer;

/* Creates the file and writes the header. With `append`, continues an existing file and writes the
 * header only if the file is empty. Owns: the caller owns *out until it closes the writer. Errors:
 * the errno of open, -ENOMEM. */
[[nodiscard]] int gb_reads_writer_open(const char *path, int append, struct gb_reads_writer **out);
/* Buffers one row. After a write error, this and every later call return that error. */
int gb_reads_writer_add(struct gb_reads_writer *writer, const struct gb_read *read);
/* Writes the buffered rows to the kernel, so that a crash of the process loses no finished row. */
int gb_reads_writer_flush(struct gb_reads_writer *writer);
/* Flushes, closes and frees the writer, which may be NULL. Returns 0 or the first error since
 * open. */
int gb_reads_writer_close(struct gb_reads_writer *writer);

struct gb_reads_reader;

/* Opens the file and finds its header. Owns: the caller owns *out until it closes the reader.
 * Errors: the errno of open, -EINVAL, -ENOMEM. */
[[nodiscard]] int gb_reads_reader_open(const char *path, struct gb_reads_reader **out,
                                       struct goblin_error *error);
/* Reads the next row into *out. Returns 1, 0 at the end of the file, or -EINVAL with the message
 * "file:line: reason". */
[[nodiscard]] int gb_reads_reader_next(struct gb_reads_reader *reader, struct gb_read *out,
                                       struct goblin_error *error);
/* Returns true if the file has no chunk times. The reader then assumes that 16 KiB arrive with the
 * first byte and the rest with the last. */
bool gb_reads_reader_assumes_chunks(const struct gb_reads_reader *reader);
void gb_reads_reader_close(struct gb_reads_reader *reader); /* NULL is allowed */

#endif
