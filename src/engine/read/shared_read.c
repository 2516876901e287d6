/*
 * Shared reads (shared_read.h): merging planned ranges, starting the reads, and counting their
 * users.
 */
#include "engine/read/shared_read.h"

#include "base/assert.h"
#include "engine/log/drive_cache.h"
#include "engine/read/reader_internal.h"

#define MERGE_CANDIDATES 16u /* only this many of the latest shared reads are tried for a merge */
#define READ_BYTES_MAX   (128 * GB_KIB) /* larger ranges take several concurrent reads */
/* The widest gap between two values that is read rather than skipped. It is less than a SUMMARY
 * record of 16 KiB, which would more than double the bytes that a short scan reads. */
#define GAP_BYTES        (12 * GB_KIB)

void gb_shared_reads_init(struct gb_shared_reads *reads)
{
    *reads = (struct gb_shared_reads){.last = 0};
}

void gb_shared_reads_fini(struct gb_shared_reads *reads)
{
    for (uint32_t i = 0; i < GB_SHARED_READS_MAX; i++) {
        if (reads->slots[i].segment != NULL) {
            atomic_fetch_sub(&reads->slots[i].segment->readers, 1);
            reads->slots[i].segment = NULL;
        }
    }
}

/* Frees the shared read, with its slice and its hold on the segment, once it has no plans and no
 * pieces and is not in flight. */
static void free_if_unused(struct gb_shared_read *shared)
{
    if (shared->plans > 0 || shared->pieces > 0 || shared->reading) {
        return;
    }
    if (shared->data != NULL) {
        gb_reader_free_buffer(shared->reader, shared->buffer);
    } else {
        GB_DEV_ASSERT(shared->reader->shared_reads->waiting > 0);
        shared->reader->shared_reads->waiting--;
    }
    atomic_fetch_sub(&shared->segment->readers, 1);
    shared->segment = NULL;
}

/* ---- planning ------------------------------------------------------------------------------ */

static bool covers(const struct gb_shared_read *shared, const struct gb_segment *segment,
                   uint64_t from, uint64_t to)
{
    return shared->segment == segment && shared->from <= from && to <= shared->to;
}

/* Extends a planned read to cover [from, to). Returns false if the gap between the two is too wide,
 * or the read would exceed `max_bytes`. */
static bool try_extend(struct gb_shared_read *shared, uint64_t from, uint64_t to,
                       uint64_t max_bytes)
{
    GB_DEV_ASSERT(shared->data == NULL);
    uint64_t low = gb_min(shared->from, from);
    uint64_t high = gb_max(shared->to, to);
    if (from > shared->to + GAP_BYTES || shared->from > to + GAP_BYTES || high - low > max_bytes) {
        return false;
    }
    shared->from = low;
    shared->to = high;
    return true;
}

/* Returns a recent shared read that covers [from, to) or has been extended to cover it, or NULL. */
static struct gb_shared_read *merge_with_recent(struct gb_shared_reads *reads,
                                                const struct gb_segment *segment, uint64_t from,
                                                uint64_t to, uint64_t max_bytes)
{
    for (uint32_t i = 0; i < MERGE_CANDIDATES; i++) {
        struct gb_shared_read *shared = &reads->slots[(reads->last - i) % GB_SHARED_READS_MAX];
        if (covers(shared, segment, from, to) ||
            (shared->segment == segment && shared->data == NULL &&
             try_extend(shared, from, to, max_bytes))) {
            return shared;
        }
    }
    return NULL;
}

static struct gb_shared_read *alloc_slot(struct gb_shared_reads *reads)
{
    for (uint32_t i = 1; i <= GB_SHARED_READS_MAX; i++) {
        uint32_t at = (reads->last + i) % GB_SHARED_READS_MAX;
        if (reads->slots[at].segment == NULL) {
            reads->last = at;
            return &reads->slots[at];
        }
    }
    return NULL;
}

struct gb_shared_read *gb_shared_read_plan(struct goblin_reader *reader, struct gb_segment *segment,
                                           uint64_t from, uint64_t to)
{
    struct gb_shared_reads *reads = reader->shared_reads;
    uint64_t max_bytes = gb_min(READ_BYTES_MAX, gb_align_down(reader->buffer_bytes, GB_BLOCK));
    /* Share only bytes that the device already has. Acquire: as in tail.c, the write of those bytes
     * precedes this read. */
    if (to - from > max_bytes ||
        atomic_load_explicit(&segment->written, memory_order_acquire) < to) {
        return NULL;
    }
    struct gb_shared_read *shared = merge_with_recent(reads, segment, from, to, max_bytes);
    if (shared == NULL) {
        shared = alloc_slot(reads);
        if (shared == NULL) {
            return NULL;
        }
        *shared =
            (struct gb_shared_read){.segment = segment, .from = from, .to = to, .reader = reader};
        atomic_fetch_add(&segment->readers, 1);
        reads->waiting++;
    }
    shared->serves_several = shared->plans + shared->pieces > 0;
    shared->plans++;
    return shared;
}

void gb_shared_read_unplan(struct gb_shared_read *shared)
{
    GB_ASSERT(shared->plans > 0);
    shared->plans--;
    free_if_unused(shared);
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Allocates a slice and prepares the device read. Returns false, with nothing changed, if no buffer
 * is free or the queue refuses the read. */
static bool start_read(struct gb_shared_read *shared)
{
    struct goblin_reader *reader = shared->reader;
    shared->data =
        gb_reader_alloc_slice(reader, (uint32_t)(shared->to - shared->from), &shared->buffer);
    if (shared->data == NULL) {
        return false;
    }
    const struct gb_operation read = {
        .op = GB_OP_READ,
        .file = shared->segment->file,
        .buffer = shared->data,
        .len = (uint32_t)(shared->to - shared->from),
        .offset = shared->from,
        .tag = gb_tail_tag(shared, GB_TAG_SHARED_READ),
    };
    if (reader->queue->io->ops->queue_prepare(reader->queue, &read) < 0) {
        gb_reader_free_buffer(reader, shared->buffer);
        shared->data = NULL;
        return false;
    }
    gb_drive_cache_read_segment(reader->store->drives, shared->segment, shared->from);
    shared->reading = true;
    reader->shared_reads->waiting--;
    reader->shared_reads->reading++;
    gb_counters_add(&reader->counters, GB_COUNT_device_reads, 1);
    gb_counters_add(&reader->counters, GB_COUNT_device_read_bytes, read.len);
    return true;
}

void gb_shared_reads_start(struct goblin_reader *reader)
{
    struct gb_shared_reads *reads = reader->shared_reads;
    /* Start the reads in the order of planning, which is the order in which they are needed. */
    for (uint32_t i = 1; reads->waiting > 0 && i <= GB_SHARED_READS_MAX; i++) {
        struct gb_shared_read *shared = &reads->slots[(reads->last + i) % GB_SHARED_READS_MAX];
        if (shared->segment != NULL && shared->data == NULL &&
            (reads->reading == GB_SHARED_READS_DEPTH || !start_read(shared))) {
            return;
        }
    }
}

bool gb_shared_read_attach(struct gb_shared_read *shared, struct gb_piece *piece,
                           uint64_t read_from)
{
    if (shared == NULL || shared->data == NULL ||
        !covers(shared, piece->segment, read_from, read_from + piece->len)) {
        return false;
    }
    shared->pieces++;
    piece->shared_read = shared;
    piece->buffer = GB_NO_BUFFER;
    piece->data = shared->data + (read_from - shared->from);
    return true;
}

int32_t gb_shared_read_result(const struct gb_piece *piece)
{
    const struct gb_shared_read *shared = piece->shared_read;
    GB_DEV_ASSERT(!shared->reading);
    int32_t before = (int32_t)(piece->data - shared->data);
    if (shared->result < 0) {
        return shared->result;
    }
    return shared->result > before ? shared->result - before : 0;
}

void gb_shared_read_complete(struct gb_shared_read *shared, int32_t result)
{
    GB_DEV_ASSERT(shared->reading && shared->reader->shared_reads->reading > 0);
    shared->reading = false;
    shared->result = result;
    shared->reader->shared_reads->reading--;
    free_if_unused(shared);
}

void gb_shared_read_detach(struct gb_piece *piece)
{
    struct gb_shared_read *shared = piece->shared_read;
    GB_ASSERT(shared->pieces > 0);
    shared->pieces--;
    piece->shared_read = NULL;
    free_if_unused(shared);
}
