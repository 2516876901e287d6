/*
 * A spool buffer holds any number of bytes in bounded memory: the newest in RAM, as far as the pool
 * can spare it, and the others in the backend's spool.
 *
 * Threads: one at a time. Calls that block are for workers.
 */
#ifndef GB_SERVER_SPOOLBUF_H
#define GB_SERVER_SPOOLBUF_H

#include <errno.h>

#include "server/backend/spool.h"
#include "server/loop/work.h"

/* The RAM that a buffer or a reader always gets. The reservation of its owner covers that. */
#define GB_SPOOLBUF_RESERVED_BYTES 512u
#define GB_SPOOLBUF_EFULL          (-ENOBUFS) /* the spool is full, or cannot be written */

/* Embedded in its owner, which sets `loop` and zeroes the rest. */
struct gb_spoolbuf {
    struct gb_loop *loop;
    struct gb_spooled spooled;
    unsigned char *tail; /* the bytes after those */
    size_t tail_len;
    size_t capacity;
};

static inline uint64_t gb_spoolbuf_len(const struct gb_spoolbuf *buffer)
{
    return buffer->spooled.len + buffer->tail_len;
}

/* Returns the bytes from `offset` on if they are in RAM, and otherwise NULL. */
static inline const unsigned char *gb_spoolbuf_peek(const struct gb_spoolbuf *buffer,
                                                    uint64_t offset)
{
    bool in_ram = buffer->tail != NULL && offset >= buffer->spooled.len;
    return in_ram ? buffer->tail + (offset - buffer->spooled.len) : NULL;
}

/* Returns RAM for `len` more bytes, or NULL. Add the number of bytes used to tail_len. */
unsigned char *gb_spoolbuf_reserve(struct gb_spoolbuf *buffer, size_t len);
/* Appends bytes if they fit in RAM. */
bool gb_spoolbuf_try_append(struct gb_spoolbuf *buffer, const void *data, size_t len);
/* These block, and return 0 or GB_SPOOLBUF_EFULL. A flush moves the tail to the spool, and a write
 * appends without using RAM. */
int gb_spoolbuf_append(struct gb_spoolbuf *buffer, const void *data, size_t len);
int gb_spoolbuf_write(struct gb_spoolbuf *buffer, const void *data, size_t len);
int gb_spoolbuf_flush(struct gb_spoolbuf *buffer);
/* Blocks unless the range is in RAM. Returns 0 or a negative errno. */
int gb_spoolbuf_read(const struct gb_spoolbuf *buffer, uint64_t offset, void *to, size_t len);
void gb_spoolbuf_truncate(struct gb_spoolbuf *buffer, uint64_t len);
/* Empties the buffer and frees its memory. A job frees its part of the spool. */
void gb_spoolbuf_clear(struct gb_spoolbuf *buffer);
/* The same without a job. Blocks. */
void gb_spoolbuf_drop(struct gb_spoolbuf *buffer);

/* Reads a buffer in order on its loop. The owner sets `buffer` and `on_filled`. */
struct gb_spoolbuf_reader {
    const struct gb_spoolbuf *buffer;
    void (*on_filled)(struct gb_spoolbuf_reader *reader);
    uint64_t offset; /* of the next byte; the owner advances it */
    int result;      /* of the last fill */

    struct gb_job job;
    unsigned char *window;
    uint64_t window_offset;
    size_t window_len;
};

/* Returns the next bytes that are in RAM. If there are none before the end, call
 * gb_spoolbuf_fill. */
struct goblin_slice gb_spoolbuf_next(const struct gb_spoolbuf_reader *reader);
/* Reads ahead on a worker. The buffer must not change until on_filled is called. */
void gb_spoolbuf_fill(struct gb_spoolbuf_reader *reader);
/* Frees the reader's memory, and returns it to the start. */
void gb_spoolbuf_rewind(struct gb_spoolbuf_reader *reader);
/* Frees the spool's space for most of the bytes that the reader has passed. Blocks. */
void gb_spoolbuf_drop_read(struct gb_spoolbuf *buffer, struct gb_spoolbuf_reader *reader);

#endif
