/* Stores the contents of a pipe, terminal or file as one object. */
#ifndef GB_CLI_STREAM_H
#define GB_CLI_STREAM_H

#include <goblin/writer.h>

#include "base/progress.h"

/* Size of the read buffer. A value smaller than this is stored with one put; others are
 * streamed. */
#define GB_STREAM_BUFFER ((size_t)1 << 20)

struct gb_stream_source {
    int fd;
    uint64_t size;                /* expected size in bytes, or GOBLIN_SIZE_UNKNOWN */
    unsigned char *buffer;        /* GB_STREAM_BUFFER bytes, owned by the caller */
    struct gb_progress *progress; /* may be NULL */
    uint64_t bytes;               /* out: number of bytes read */
    int read_error;               /* out: the negative errno if reading `fd` failed, else 0 */
};

/* Returns the number of bytes from the current offset of `fd` to the end of a regular file. Returns
 * GOBLIN_SIZE_UNKNOWN if that number is 0, or if `fd` is not a regular file. */
uint64_t gb_stream_size(int fd);

/* Reads the source to its end and stores the data as one object. Returns the same results as
 * goblin_put, a read error, or GOBLIN_ESIZE if the data does not have the expected size. */
int gb_stream_put(struct goblin *store, struct goblin_slice key, struct gb_stream_source *source,
                  const struct goblin_put_options *options, uint64_t *version);

#endif
