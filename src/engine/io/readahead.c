/*
 * Reads chunks of a file before they are needed (see readahead.h).
 *
 * Problem: the cleaner should not wait for each read, but it skips records that are dead or
 * resident in RAM, and reading those would be wasted.
 *
 * Method: as in the kernel's page cache, the number of chunks read ahead doubles while reading
 * moves forward, and drops to zero after a jump.
 *
 * Invariants: chunk N of the file uses buffer N % count. Fewer than `count` chunks are read ahead,
 * so they never overwrite the current one. A buffer is reused only after its previous read has
 * completed.
 */
#include "engine/io/readahead.h"

#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/util/counters.h"

#define NO_CHUNK UINT64_MAX

void gb_readahead_begin(struct gb_readahead *ahead, struct gb_file *file, uint64_t end)
{
    GB_DEV_ASSERT(ahead->count >= 1 && ahead->count <= GB_READAHEAD_CHUNKS);
    ahead->file = file;
    ahead->end = end;
    ahead->last = NO_CHUNK;
    ahead->depth = 0;
    for (unsigned i = 0; i < GB_READAHEAD_CHUNKS; i++) {
        ahead->chunks[i] = (struct gb_readahead_chunk){.number = NO_CHUNK};
    }
}

/* Reaps events until `wanted` is no longer in flight. Returns the queue, or NULL if the queue has
 * failed and was destroyed. */
static struct gb_queue *wait_for_chunk(struct gb_readahead *ahead,
                                       const struct gb_readahead_chunk *wanted)
{
    while (*ahead->queue != NULL && wanted->in_flight) {
        struct gb_queue *queue = *ahead->queue;
        struct gb_event events[GB_READAHEAD_CHUNKS];
        int count = queue->io->ops->queue_reap(queue, events, GB_READAHEAD_CHUNKS, -1);
        for (int i = 0; i < count; i++) {
            struct gb_readahead_chunk *chunk = events[i].tag;
            chunk->len = events[i].result;
            chunk->in_flight = false;
            if (chunk->len >= 0) {
                gb_counters_add_shared(ahead->counters, GB_COUNT_device_reads, 1);
                gb_counters_add_shared(ahead->counters, GB_COUNT_device_read_bytes,
                                       (uint64_t)chunk->len);
            }
        }
        if (count < 0) {
            gb_io_many_end(ahead->queue);
        }
    }
    return *ahead->queue;
}

static unsigned char *chunk_buffer(const struct gb_readahead *ahead, uint64_t number)
{
    return ahead->memory + number % ahead->count * GB_READAHEAD_CHUNK;
}

/* Prepares the read of chunk `number`, unless that chunk is already buffered or in flight, or
 * starts at or after the end. */
static void prepare_chunk(struct gb_readahead *ahead, uint64_t number)
{
    struct gb_readahead_chunk *chunk = &ahead->chunks[number % ahead->count];
    uint64_t offset = number * GB_READAHEAD_CHUNK;
    if (chunk->number == number || offset >= ahead->end) {
        return;
    }
    struct gb_queue *queue = wait_for_chunk(ahead, chunk);
    if (queue == NULL) {
        return;
    }
    const struct gb_operation read = {
        .op = GB_OP_READ,
        .file = ahead->file,
        .buffer = chunk_buffer(ahead, number),
        .len = (uint32_t)gb_min(GB_READAHEAD_CHUNK, ahead->end - offset),
        .offset = offset,
        .tag = chunk,
    };
    int rc = queue->io->ops->queue_prepare(queue, &read);
    *chunk = (struct gb_readahead_chunk){.number = number, .len = rc, .in_flight = rc == 0};
}

/* Makes `number` the current chunk: adjusts the depth, and starts the reads of this chunk and of
 * the chunks to be read ahead. */
static void advance_to_chunk(struct gb_readahead *ahead, uint64_t number)
{
    /* True if `number` is in [last + 1, last + 1 + depth]. A step backwards wraps to a large
     * difference, and NO_CHUNK + 1 wraps to chunk 0. */
    bool forward = number - (ahead->last + 1) <= ahead->depth && !ahead->gentle;
    ahead->depth = forward ? (unsigned)gb_min(2 * ahead->depth + 1, ahead->count - 1) : 0;
    ahead->last = number;
    for (unsigned i = 0; i <= ahead->depth; i++) {
        prepare_chunk(ahead, number + i);
    }
    if (*ahead->queue != NULL) {
        /* If this fails, wait_for_chunk submits again. */
        (void)(*ahead->queue)->io->ops->queue_submit(*ahead->queue);
    }
}

bool gb_readahead_copy(struct gb_readahead *ahead, uint64_t offset, uint32_t len, void *to)
{
    if (offset + len > ahead->end) {
        return false;
    }
    for (uint64_t at = offset; at < offset + len;) {
        uint64_t number = at / GB_READAHEAD_CHUNK;
        uint64_t skip = at % GB_READAHEAD_CHUNK;
        uint64_t n = gb_min(offset + len - at, GB_READAHEAD_CHUNK - skip);
        const struct gb_readahead_chunk *chunk = &ahead->chunks[number % ahead->count];
        if (number != ahead->last) {
            advance_to_chunk(ahead, number);
        }
        if (wait_for_chunk(ahead, chunk) == NULL || chunk->len < (int64_t)(skip + n)) {
            return false;
        }
        GB_DEV_ASSERT(chunk->number == number && !chunk->in_flight);
        memcpy((unsigned char *)to + (at - offset), chunk_buffer(ahead, number) + skip, n);
        at += n;
    }
    return true;
}

void gb_readahead_end(struct gb_readahead *ahead)
{
    for (unsigned i = 0; i < ahead->count; i++) {
        (void)wait_for_chunk(ahead, &ahead->chunks[i]);
    }
}
