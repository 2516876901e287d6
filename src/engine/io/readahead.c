/* Chunks of a file that are read before they are needed. */
#include "engine/io/readahead.h"

#include <string.h>

#include "base/bits.h"
#include "engine/util/counters.h"

#define NO_CHUNK UINT64_MAX

void gb_readahead_begin(struct gb_readahead *ahead, struct gb_file *file, uint64_t end)
{
    ahead->file = file;
    ahead->end = end;
    ahead->last = NO_CHUNK;
    ahead->depth = 0;
    for (unsigned i = 0; i < GB_READAHEAD_CHUNKS; i++) {
        ahead->chunks[i] = (struct gb_readahead_chunk){.number = NO_CHUNK};
    }
}

/* Returns the queue; NULL: it has failed, and is no more. */
static struct gb_queue *wait_for(struct gb_readahead *ahead,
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
                gb_tally_add_shared(ahead->tally, GB_COUNT_device_reads, 1);
                gb_tally_add_shared(ahead->tally, GB_COUNT_device_read_bytes, (uint64_t)chunk->len);
            }
        }
        if (count < 0) {
            gb_io_many_end(ahead->queue);
        }
    }
    return *ahead->queue;
}

static unsigned char *bytes_of(const struct gb_readahead *ahead, uint64_t number)
{
    return ahead->memory + number % ahead->count * GB_READAHEAD_CHUNK;
}

static void prepare(struct gb_readahead *ahead, uint64_t number)
{
    struct gb_readahead_chunk *chunk = &ahead->chunks[number % ahead->count];
    uint64_t offset = number * GB_READAHEAD_CHUNK;
    if (chunk->number == number || offset >= ahead->end) {
        return;
    }
    struct gb_queue *queue = wait_for(ahead, chunk);
    if (queue == NULL) {
        return;
    }
    const struct gb_operation read = {
        .op = GB_OP_READ,
        .file = ahead->file,
        .buffer = bytes_of(ahead, number),
        .len = (uint32_t)gb_min(GB_READAHEAD_CHUNK, ahead->end - offset),
        .offset = offset,
        .tag = chunk,
    };
    int rc = queue->io->ops->queue_prepare(queue, &read);
    *chunk = (struct gb_readahead_chunk){.number = number, .len = rc, .in_flight = rc == 0};
}

/* Reading has come to another chunk. */
static void turn_to(struct gb_readahead *ahead, uint64_t number)
{
    bool forward = number - (ahead->last + 1) <= ahead->depth && !ahead->gentle;
    ahead->depth = forward ? (unsigned)gb_min(2 * ahead->depth + 1, ahead->count - 1) : 0;
    ahead->last = number;
    for (unsigned i = 0; i <= ahead->depth; i++) {
        prepare(ahead, number + i);
    }
    if (*ahead->queue != NULL) {
        (void)(*ahead->queue)->io->ops->queue_submit(*ahead->queue); /* or when it is waited for */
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
            turn_to(ahead, number);
        }
        if (wait_for(ahead, chunk) == NULL || chunk->len < (int64_t)(skip + n)) {
            return false;
        }
        memcpy((unsigned char *)to + (at - offset), bytes_of(ahead, number) + skip, n);
        at += n;
    }
    return true;
}

void gb_readahead_end(struct gb_readahead *ahead)
{
    for (unsigned i = 0; i < ahead->count; i++) {
        (void)wait_for(ahead, &ahead->chunks[i]);
    }
}
