/*
 * Writes a stream's bytes into extents. The writer reserves a region in its lane's open segment,
 * and then fills it without the lane's lock, block by block: one block is in flight while the other
 * collects bytes. Each extent ends with its table of checksums.
 *
 * Until the extent is closed, `writer->table` holds:
 *
 *     [ GB_BLOCK bytes for the payload's unaligned tail | a checksum for each unit written ]
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/log/drive_cache.h"
#include "engine/log/lane_internal.h"
#include "engine/log/lane_reserve.h"
#include "engine/log/throttle.h"
#include "engine/write/admission.h"
#include "engine/write/growth.h"
#include "engine/write/writer_internal.h"

#define EXTENT_GROWTH (4 * GB_MIB) /* first region for a value of unknown size; later ones double */

/* ---- reserving regions ---------------------------------------------------------------------- */

/* Counts `bytes` against the space for uncommitted streams, which is half the store. A maintenance
 * tool has no other clients, and may take all but what garbage collection needs. Returns -ENOSPC
 * above the limit, except for a writer that moves data. */
static int count_streaming(const struct goblin_writer *writer, uint64_t bytes)
{
    struct goblin *store = writer->store;
    uint64_t whole = gb_segments_usable_count(&store->segments) * store->segments.segment_bytes;
    uint64_t limit = store->options.maintenance ? whole - whole / 8 : whole / 2;
    if (atomic_fetch_add(&store->streaming_bytes, bytes) + bytes > limit &&
        writer->kind != GB_WRITER_MOVE) {
        atomic_fetch_sub(&store->streaming_bytes, bytes);
        return -ENOSPC;
    }
    return 0;
}

int gb_writer_grow_extents(struct goblin_writer *writer, uint32_t count)
{
    uint64_t need = (uint64_t)writer->extent_count + count;
    if (need <= writer->extent_capacity) {
        return 0;
    }
    uint64_t capacity = gb_max(gb_max(8, need), 2 * (uint64_t)writer->extent_capacity);
    capacity = gb_min(capacity, gb_lane_inline_max(writer->store) / GB_EXTENT_SIZE);
    if (need > capacity) {
        return GOBLIN_ETOOBIG;
    }
    unsigned char *extents = realloc(writer->extents, (size_t)capacity * GB_EXTENT_SIZE);
    if (extents == NULL) {
        return -ENOMEM;
    }
    writer->extents = extents;
    writer->extent_capacity = (uint32_t)capacity;
    return 0;
}

/* Makes writer->table large enough for the region just reserved. Its contents are not kept. */
static int grow_table(struct goblin_writer *writer)
{
    uint64_t table = GB_BLOCK + gb_align_up(gb_units(writer->room.len) * GB_SUM_SIZE + 8, GB_BLOCK);
    if (table <= writer->table_capacity) {
        return 0;
    }
    void *memory = NULL;
    free(writer->table);
    writer->table = NULL;
    writer->table_capacity = 0;
    if (posix_memalign(&memory, GB_BLOCK, table) != 0) {
        return -ENOMEM;
    }
    writer->table = memory;
    writer->table_capacity = table;
    return 0;
}

/* A cache fills the end of a segment with the shortest extent that the format allows, because
 * unused space costs it hits. Store mode prefers fewer extents, which take memory from its keys.
 * Its moves pad a short extent as little as possible, since recovery counts padding as garbage. */
static uint64_t min_region_bytes(const struct goblin_writer *writer, uint64_t want)
{
    const uint64_t shortest = GB_PACKED_MAX + GB_BLOCK;
    if (writer->store->options.mode == GOBLIN_MODE_CACHE) {
        return shortest;
    }
    return writer->kind == GB_WRITER_MOVE && want < GB_EXTENT_MIN
               ? gb_max(shortest, want)
               : gb_max(GB_EXTENT_MIN, gb_min(want, gb_align_up(writer->fill, GB_UNIT)));
}

/* Only a put may use the reserve, and only if it can fit there. Any other stream could hold that
 * space for as long as its caller likes. */
static bool may_use_reserve(const struct goblin_writer *writer, struct goblin_slice key)
{
    struct goblin *store = writer->store;
    uint64_t segments = gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN) -
                        gb_lane_reserved_segments(store, GB_PRIORITY_REWRITE);
    return writer->kind == GB_WRITER_PUT &&
           writer->expected_len < segments * store->segments.segment_bytes &&
           (writer->replaces == GB_WRITER_REPLACES_OTHERS ||
            gb_growth_put_may_use_reserve(store, key, writer->expected_len));
}

static int reserve_region(struct goblin_writer *writer, uint64_t want, uint64_t min_len)
{
    const struct goblin_slice key = {writer->key, writer->key_len};
    gb_lane_lock(writer->lane);
    writer->room.priority = writer->priority;
    int rc = gb_lane_reserve(writer->lane, key, writer->stream, want, min_len, &writer->room);
    if (rc == -ENOSPC && may_use_reserve(writer, key)) {
        writer->room.priority = GB_PRIORITY_REWRITE;
        /* An unfinished extent would keep the cleaner away from the open segment. */
        if (!gb_lane_has_space(writer->lane, want + min_len, GB_PRIORITY_REWRITE)) {
            gb_lane_reserve_seal_garbage(writer->lane);
        }
        rc = gb_lane_reserve(writer->lane, key, writer->stream, want, min_len, &writer->room);
    }
    gb_lane_unlock(writer->lane);
    return rc;
}

/* Reserves the region for the next extent: for the rest of the value if its size is known. The lane
 * may grant less than `want`, but not less than `min_len`. May wait for space. Returns 0 or an
 * error. */
static int open_extent(struct goblin_writer *writer)
{
    GB_DEV_ASSERT(writer->room.segment == NULL);
    struct goblin *store = writer->store;
    bool first = writer->queue == NULL && writer->kind != GB_WRITER_MOVE;
    const struct goblin_slice key = {writer->key, writer->key_len};
    int rc = first ? gb_admission_allow(store, key, &writer->options) : 0;
    if (rc == 0) {
        rc = gb_writer_grow_extents(writer, 1);
    }
    if (rc == 0 && writer->queue == NULL) {
        rc = store->io->ops->queue_create(store->io, 2, &writer->queue);
    }
    if (rc < 0) {
        return rc;
    }
    uint64_t submitted = writer->payload_len - writer->fill;
    /* An extent is within one segment, so a larger request would only count against the limit. */
    uint64_t want =
        gb_min(EXTENT_GROWTH << gb_min(writer->extent_count, 16), store->segments.segment_bytes);
    if (writer->expected_len != GOBLIN_SIZE_UNKNOWN) {
        want = gb_max(writer->expected_len - submitted, writer->fill);
    }
    uint64_t min_len = min_region_bytes(writer, want);
    rc = count_streaming(writer, want);
    /* A value of unknown size may need far less, so settle for less at the limit. */
    while (rc < 0 && writer->expected_len == GOBLIN_SIZE_UNKNOWN && want / 2 >= min_len) {
        want /= 2;
        rc = count_streaming(writer, want);
    }
    if (rc < 0) {
        return rc;
    }
    if (writer->kind != GB_WRITER_MOVE) {
        gb_throttle_wait(store, min_len);
    }
    rc = reserve_region(writer, gb_max(want, min_len), min_len);
    atomic_fetch_sub(&store->streaming_bytes, want);
    if (rc < 0) {
        writer->room.segment = NULL;
        return rc;
    }
    atomic_fetch_add(&store->streaming_bytes, writer->room.len);
    writer->room_used = 0;
    return grow_table(writer);
}

/* Forgets the open extent, which has been closed or abandoned. */
static void reset_open_extent(struct goblin_writer *writer)
{
    writer->room.segment = NULL;
    writer->room_used = 0;
    writer->table_written = false;
    for (unsigned i = 0; i < 2; i++) {
        writer->blocks[i].len = 0;
    }
}

void gb_writer_abandon_extent(struct goblin_writer *writer)
{
    if (writer->room.segment != NULL) {
        GB_DEV_ASSERT(atomic_load(&writer->store->streaming_bytes) >= writer->room.len);
        GB_DEV_ASSERT(atomic_load(&writer->room.segment->pending) > 0);
        atomic_fetch_sub(&writer->store->streaming_bytes, writer->room.len);
        atomic_fetch_sub(&writer->room.segment->pending, 1);
    }
    reset_open_extent(writer);
}

/* Adds the open extent to the list of closed ones, and stops counting its unused end against the
 * space for streams. */
static void add_extent_to_list(struct goblin_writer *writer)
{
    GB_DEV_ASSERT(writer->extent_count < writer->extent_capacity);
    GB_DEV_ASSERT(!writer->blocks[0].in_flight && !writer->blocks[1].in_flight &&
                  !writer->write_failed);
    struct gb_segment *segment = writer->room.segment;
    const struct gb_extent extent = {
        .place = gb_place(segment->slot, writer->room.offset),
        .len = writer->room_used,
        .generation = segment->generation,
    };
    gb_extent_encode(&extent, writer->extents + (size_t)writer->extent_count * GB_EXTENT_SIZE);
    writer->extent_count++;
    uint64_t rest = writer->room.len - writer->room_used;
    atomic_fetch_sub(&writer->store->streaming_bytes, rest);
    if (rest < GB_EXTENT_MIN) {
        /* Do not count a small rest as garbage: a moved copy would reserve as much again. */
        atomic_fetch_sub(&segment->appended_bytes, rest);
    }
    reset_open_extent(writer);
}

/* ---- blocks -------------------------------------------------------------------------------- */

static void note_write_error(struct goblin_writer *writer, struct gb_segment *segment,
                             uint64_t offset, int error)
{
    writer->write_failed = true;
    gb_counters_add_shared(&writer->store->counters, GB_COUNT_write_errors, 1);
    gb_device_write_failed(writer->store, segment, offset, error);
}

/* Waits until the block's write has finished. A failed write sets `write_failed`; only a failure of
 * the queue is returned. */
static int wait_block(struct goblin_writer *writer, struct gb_writer_block *block)
{
    while (block->in_flight) {
        struct gb_event event;
        int n = writer->queue->io->ops->queue_reap(writer->queue, &event, 1, -1);
        if (n < 0) {
            return n;
        }
        if (n == 1) {
            struct gb_writer_block *done = event.tag;
            done->in_flight = false;
            if (event.result < 0) {
                note_write_error(writer, done->segment, done->offset, event.result);
            }
        }
    }
    return 0;
}

int gb_writer_wait(struct goblin_writer *writer)
{
    int rc = wait_block(writer, &writer->blocks[0]);
    int other = wait_block(writer, &writer->blocks[1]);
    return rc < 0 ? rc : other;
}

/* Submits a write of the block's first `len` bytes, to the segment and offset stored in the
 * block. */
static int submit_write(struct goblin_writer *writer, struct gb_writer_block *block, uint32_t len)
{
    GB_DEV_ASSERT(len <= writer->block_bytes && len % GB_BLOCK == 0 &&
                  block->offset % GB_BLOCK == 0);
    const struct gb_operation write = {
        .op = GB_OP_WRITE,
        .file = block->segment->file,
        .buffer = block->data,
        .len = len,
        .offset = block->offset,
        .tag = block,
    };
    const struct gb_io_ops *ops = writer->queue->io->ops;
    int rc = ops->queue_prepare(writer->queue, &write);
    if (rc == 0) {
        rc = ops->queue_submit(writer->queue);
        block->in_flight = true;
        gb_drive_cache_wrote(writer->store, block->segment->drive, len);
    }
    gb_store_count_write(writer->store, len, 0);
    return rc < 0 ? rc : 0;
}

/* Assigns the first `len` bytes of the filling block to the next position in the open extent, and
 * adds their checksums to the table. Returns the block. */
static struct gb_writer_block *assign_block(struct goblin_writer *writer, uint32_t len)
{
    struct gb_writer_block *block = &writer->blocks[writer->filling];
    GB_DEV_ASSERT(!block->in_flight && len <= writer->fill);
    GB_DEV_ASSERT(writer->room_used % GB_UNIT == 0 && writer->room_used + len <= writer->room.len);
    block->segment = writer->room.segment;
    block->offset = writer->room.offset + writer->room_used;
    block->len = len;
    unsigned char *checksums = writer->table + GB_BLOCK + writer->room_used / GB_UNIT * GB_SUM_SIZE;
    gb_table_encode(block->data, len, block->segment->salt, block->offset, checksums);
    (void)gb_damaged_units_mark(&writer->damaged, (writer->payload_len - writer->fill) / GB_UNIT,
                                gb_units(len), checksums);
    writer->room_used += len;
    return block;
}

/* Returns whether the table of checksums fits in the block after `len` last bytes of the value. */
static bool table_fits(const struct goblin_writer *writer, uint32_t len)
{
    uint64_t units = gb_units(writer->room_used + len);
    return gb_align_up(gb_align_up(len, 8) + units * GB_SUM_SIZE, GB_BLOCK) <= writer->block_bytes;
}

/* Submits the value's last bytes and the table of checksums in one write. */
static int submit_last_block(struct goblin_writer *writer)
{
    uint32_t len = writer->fill;
    const unsigned char *checksums = writer->table + GB_BLOCK;
    struct gb_writer_block *block = assign_block(writer, len);
    uint64_t checksums_len = gb_units(writer->room_used) * GB_SUM_SIZE;
    uint32_t at = (uint32_t)gb_align_up(len, 8);
    uint32_t end = (uint32_t)gb_align_up(at + checksums_len, GB_BLOCK);
    memset(block->data + len, 0, at - len);
    memcpy(block->data + at, checksums, checksums_len);
    memset(block->data + at + checksums_len, 0, end - at - checksums_len);
    writer->fill = 0;
    writer->table_written = true;
    return submit_write(writer, block, end);
}

/* Submits `len` bytes of the filling block to the open extent, and switches to the other block.
 * `len` is a multiple of the checksum unit, except at the end of the value. There, the bytes after
 * the last GB_BLOCK boundary are saved in front of the table, and written with it. */
static int submit_block(struct goblin_writer *writer, uint32_t len)
{
    struct gb_writer_block *block = assign_block(writer, len);
    uint32_t tail = len % GB_BLOCK;
    if (tail > 0) {
        memcpy(writer->table, block->data + len - tail, tail);
    }
    int rc = len > tail ? submit_write(writer, block, len - tail) : 0;
    /* Move the remaining bytes to the other block, once its write has finished. */
    struct gb_writer_block *other = &writer->blocks[1 - writer->filling];
    if (rc == 0) {
        rc = wait_block(writer, other);
    }
    if (rc == 0 && writer->write_failed) {
        rc = gb_writer_rescue(writer);
    }
    if (rc == 0) {
        memcpy(other->data, block->data + len, writer->fill - len);
        other->len = 0;
        writer->fill -= len;
        writer->filling = 1 - writer->filling;
    }
    return rc;
}

/* ---- closing ------------------------------------------------------------------------------- */

/* Writes the payload's unaligned tail and the table of checksums. If that fails, moves the extent
 * to another segment. */
static int write_table(struct goblin_writer *writer)
{
    struct gb_segment *segment = writer->room.segment;
    uint64_t end = writer->room.offset + writer->room_used;
    uint32_t tail = (uint32_t)(writer->room_used % GB_BLOCK);
    uint64_t checksums_len = gb_units(writer->room_used) * GB_SUM_SIZE;
    /* Move the checksums up to the tail: [tail | pad to 8 | checksums | pad to GB_BLOCK]. */
    uint32_t at = (uint32_t)gb_align_up(tail, 8);
    memset(writer->table + tail, 0, at - tail);
    memmove(writer->table + at, writer->table + GB_BLOCK, checksums_len);
    uint64_t len = gb_align_up(at + checksums_len, GB_BLOCK);
    memset(writer->table + at + checksums_len, 0, len - at - checksums_len);
    int64_t n = segment->file->io->ops->file_write(segment->file, writer->table, len, end - tail);
    gb_store_count_write(writer->store, len, 0);
    if (n >= 0) {
        return 0;
    }
    /* Move the checksums back: the rescue verifies the extent's bytes with them. */
    memmove(writer->table + GB_BLOCK, writer->table + at, checksums_len);
    note_write_error(writer, segment, end - tail, (int)n);
    return gb_writer_rescue(writer);
}

int gb_writer_close_extent(struct goblin_writer *writer)
{
    int rc = gb_writer_wait(writer);
    if (rc == 0 && writer->write_failed) {
        rc = gb_writer_rescue(writer);
    }
    if (rc == 0 && writer->room.segment != NULL && !writer->table_written) {
        rc = write_table(writer);
    }
    if (rc == 0 && writer->room.segment != NULL) {
        add_extent_to_list(writer);
    }
    return rc;
}

/* Ends the open extent because its segment has failed, although no write of this stream did. Bytes
 * already written there are kept. */
static int leave_failed_segment(struct goblin_writer *writer)
{
    if (writer->room_used > 0) {
        return gb_writer_close_extent(writer);
    }
    gb_writer_abandon_extent(writer);
    return 0;
}

/* Ensures that an extent in a healthy segment is open for the next bytes. */
static int ensure_extent(struct goblin_writer *writer)
{
    int rc = 0;
    const struct gb_segment *segment = writer->room.segment;
    if (segment != NULL && (atomic_load(&segment->health.failing) ||
                            atomic_load(&segment->cleaning.stream_error) < 0)) {
        rc = leave_failed_segment(writer);
    }
    return rc == 0 && writer->room.segment == NULL ? open_extent(writer) : rc;
}

/* Returns whether the open extent is full: less than a checksum unit is left, and the declared rest
 * of the value does not fit in that. */
static bool is_used_up(const struct goblin_writer *writer)
{
    uint64_t left = writer->room.len - writer->room_used;
    uint64_t rest = writer->expected_len - (writer->payload_len - writer->fill);
    return left < GB_UNIT && (rest == 0 || rest > left);
}

int gb_writer_drain(struct goblin_writer *writer, bool last)
{
    int rc = 0;
    while (rc == 0 && writer->fill > 0) {
        rc = ensure_extent(writer);
        if (rc < 0) {
            return rc;
        }
        uint64_t left = writer->room.len - writer->room_used;
        uint32_t len = (uint32_t)gb_min(writer->fill, left);
        /* Only the very end of the value may be a partial checksum unit. */
        if (!last || len < writer->fill) {
            len = (uint32_t)gb_align_down(len, GB_UNIT);
        }
        if (last && len == writer->fill && table_fits(writer, len)) {
            return submit_last_block(writer);
        }
        if (len == 0 && left >= writer->fill) {
            return 0; /* less than a unit is buffered, and more bytes may follow */
        }
        if (len > 0) {
            rc = submit_block(writer, len);
        }
        /* Close a full extent, unless the value has ended: the caller closes the last one. */
        if (rc == 0 && (len == 0 || is_used_up(writer)) && !(last && writer->fill == 0)) {
            rc = gb_writer_close_extent(writer);
        }
    }
    return rc;
}
