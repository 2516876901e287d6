/* Buffers that overflow into the spool: see spoolbuf.h. */
#include "server/backend/spoolbuf.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/backend.h"

static struct gb_spool *spool_of(const struct gb_loop *loop)
{
    return &loop->backend->spool;
}

static size_t charge_of(size_t bytes)
{
    return bytes > GB_SPOOLBUF_RESERVED_BYTES ? bytes : 0;
}

/* Takes the memory by which a buffer grows from `from` bytes to `to`. */
static bool take_memory(struct gb_loop *loop, size_t from, size_t to)
{
    enum gb_limits_need need =
        to <= GB_LIMITS_BUFFER_MIN_BYTES ? GB_LIMITS_FOR_COPY : GB_LIMITS_FOR_SPEED;
    return charge_of(to) == 0 || gb_limits_take_spare(loop->limits, to - charge_of(from), need);
}

unsigned char *gb_spoolbuf_reserve(struct gb_spoolbuf *buffer, size_t len)
{
    size_t needed = buffer->tail_len + len;
    if (needed <= buffer->capacity && buffer->tail != NULL) {
        return buffer->tail + buffer->tail_len;
    }
    size_t capacity = gb_max(gb_max(needed, 2 * buffer->capacity), GB_SPOOLBUF_RESERVED_BYTES);
    capacity = gb_min(capacity, buffer->loop->limits->set.whole_bytes);
    if (needed > capacity || !take_memory(buffer->loop, buffer->capacity, capacity)) {
        return NULL;
    }
    unsigned char *tail = realloc(buffer->tail, capacity);
    if (tail == NULL) {
        gb_loop_give_bytes(buffer->loop, charge_of(capacity) - charge_of(buffer->capacity));
        return NULL;
    }
    buffer->tail = tail;
    buffer->capacity = capacity;
    return tail + buffer->tail_len;
}

bool gb_spoolbuf_try_append(struct gb_spoolbuf *buffer, const void *data, size_t len)
{
    unsigned char *to = len > 0 ? gb_spoolbuf_reserve(buffer, len) : NULL;
    if (to != NULL) {
        memcpy(to, data, len);
        buffer->tail_len += len;
    }
    return to != NULL || len == 0;
}

int gb_spoolbuf_flush(struct gb_spoolbuf *buffer)
{
    if (!gb_spool_append(spool_of(buffer->loop), &buffer->spooled, buffer->tail,
                         buffer->tail_len)) {
        return GB_SPOOLBUF_EFULL;
    }
    buffer->tail_len = 0;
    return 0;
}

int gb_spoolbuf_write(struct gb_spoolbuf *buffer, const void *data, size_t len)
{
    bool appended = gb_spoolbuf_flush(buffer) == 0 &&
                    gb_spool_append(spool_of(buffer->loop), &buffer->spooled, data, len);
    return appended ? 0 : GB_SPOOLBUF_EFULL;
}

int gb_spoolbuf_append(struct gb_spoolbuf *buffer, const void *data, size_t len)
{
    if (gb_spoolbuf_try_append(buffer, data, len)) {
        return 0;
    }
    return gb_spoolbuf_write(buffer, data, len);
}

int gb_spoolbuf_read(const struct gb_spoolbuf *buffer, uint64_t offset, void *to, size_t len)
{
    GB_ASSERT(offset + len <= gb_spoolbuf_len(buffer));
    size_t first = gb_min(len, buffer->spooled.len - gb_min(offset, buffer->spooled.len));
    if (first < len) {
        memcpy((char *)to + first, buffer->tail + (offset + first - buffer->spooled.len),
               len - first);
    }
    if (first > 0) {
        return gb_spool_read(spool_of(buffer->loop), &buffer->spooled, offset, to, first);
    }
    return 0;
}

void gb_spoolbuf_truncate(struct gb_spoolbuf *buffer, uint64_t len)
{
    GB_ASSERT(len <= gb_spoolbuf_len(buffer));
    if (len < buffer->spooled.len) {
        gb_spool_truncate(spool_of(buffer->loop), &buffer->spooled, len);
    }
    buffer->tail_len = len - buffer->spooled.len;
}

struct disposal {
    struct gb_job job;
    struct gb_spooled spooled;
};

static void run_disposal(struct gb_job *job)
{
    gb_spool_drop(spool_of(job->loop), &GB_CONTAINER_OF(job, struct disposal, job)->spooled);
}

static void end_disposal(struct gb_job *job)
{
    free(GB_CONTAINER_OF(job, struct disposal, job));
}

void gb_spoolbuf_clear(struct gb_spoolbuf *buffer)
{
    struct gb_loop *loop = buffer->loop;
    if (buffer->spooled.slots != NULL) {
        gb_spoolbuf_truncate(buffer, 0); /* the next command may need the space at once */
        struct disposal *disposal = malloc(sizeof(*disposal));
        if (disposal != NULL) {
            *disposal =
                (struct disposal){{.run = run_disposal, .done = end_disposal}, buffer->spooled};
            gb_work_submit(loop->work, loop, &disposal->job);
        } else {
            gb_spool_drop(spool_of(loop), &buffer->spooled);
        }
    }
    if (buffer->tail != NULL) {
        free(buffer->tail);
        gb_loop_give_bytes(loop, charge_of(buffer->capacity));
    }
    *buffer = (struct gb_spoolbuf){.loop = loop};
}

void gb_spoolbuf_drop(struct gb_spoolbuf *buffer)
{
    gb_spool_drop(spool_of(buffer->loop), &buffer->spooled);
    gb_spoolbuf_clear(buffer);
}

/* ---- readers -------------------------------------------------------------------------------- */

struct goblin_slice gb_spoolbuf_next(const struct gb_spoolbuf_reader *reader)
{
    const unsigned char *bytes = gb_spoolbuf_peek(reader->buffer, reader->offset);
    if (bytes != NULL) {
        return (struct goblin_slice){bytes, gb_spoolbuf_len(reader->buffer) - reader->offset};
    }
    uint64_t used = reader->offset - reader->window_offset;
    return used < reader->window_len
               ? (struct goblin_slice){reader->window + used, reader->window_len - used}
               : (struct goblin_slice){};
}

static void free_window(struct gb_spoolbuf_reader *reader)
{
    if (reader->window_len > 0) {
        free(reader->window);
        gb_loop_give_bytes(reader->buffer->loop, charge_of(reader->window_len));
        reader->window_len = 0;
    }
}

static void run_fill(struct gb_job *job)
{
    struct gb_spoolbuf_reader *reader = GB_CONTAINER_OF(job, struct gb_spoolbuf_reader, job);
    if (reader->window == NULL) {
        reader->result = -ENOMEM;
    } else {
        reader->result = gb_spoolbuf_read(reader->buffer, reader->window_offset, reader->window,
                                          reader->window_len);
    }
}

static void end_fill(struct gb_job *job)
{
    struct gb_spoolbuf_reader *reader = GB_CONTAINER_OF(job, struct gb_spoolbuf_reader, job);
    reader->on_filled(reader);
}

void gb_spoolbuf_fill(struct gb_spoolbuf_reader *reader)
{
    struct gb_loop *loop = reader->buffer->loop;
    free_window(reader);
    size_t len =
        gb_min(reader->buffer->spooled.len - reader->offset, loop->limits->set.whole_bytes);
    while (!take_memory(loop, 0, len)) {
        len /= 2;
    }
    GB_ASSERT(len > 0);
    reader->window = malloc(len);
    reader->window_len = len;
    reader->window_offset = reader->offset;
    reader->job = (struct gb_job){.run = run_fill, .done = end_fill};
    gb_work_submit(loop->work, loop, &reader->job);
}

void gb_spoolbuf_rewind(struct gb_spoolbuf_reader *reader)
{
    free_window(reader);
    reader->offset = 0;
}

void gb_spoolbuf_drop_read(struct gb_spoolbuf *buffer, struct gb_spoolbuf_reader *reader)
{
    free_window(reader);
    reader->offset -= gb_spool_drop_front(spool_of(buffer->loop), &buffer->spooled, reader->offset);
}
