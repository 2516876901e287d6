/*
 * Saves a stream after a write to its open extent has failed. The extent's latest bytes are still
 * in the writer's blocks. The earlier ones are on the device, and the writer still has their
 * checksums. A second writer, the carrier, copies all of them to extents in other segments. The
 * failed segment is abandoned, as it is when a lane's write fails.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/util/error_kinds.h"
#include "engine/write/writer_internal.h"

#define READ_BYTES (128 * GB_KIB) /* read at once; a multiple of the checksum unit */

const unsigned char *gb_writer_find_bytes(const struct goblin_writer *writer, uint64_t at,
                                          uint64_t *until)
{
    *until = writer->room_used;
    for (unsigned i = 0; i < 2; i++) {
        const struct gb_writer_block *block = &writer->blocks[i];
        if (block->len == 0) {
            continue;
        }
        GB_ASSERT(block->segment == writer->room.segment && block->offset >= writer->room.offset);
        uint64_t begin = block->offset - writer->room.offset;
        if (at >= begin && at < begin + block->len) {
            *until = begin + block->len;
            return block->data + (at - begin);
        }
        *until = begin > at ? gb_min(*until, begin) : *until;
    }
    return NULL;
}

int gb_writer_read_back(const struct goblin_writer *writer, uint64_t at, uint64_t until,
                        unsigned char *buffer)
{
    const struct gb_segment *segment = writer->room.segment;
    uint64_t offset = writer->room.offset + at;
    GB_ASSERT(at % GB_UNIT == 0 && until % GB_UNIT == 0);
    int64_t n = segment->file->io->ops->file_read(segment->file, buffer, until - at, offset);
    if (n < 0) {
        return (int)n;
    }
    gb_store_count_read(writer->store, (uint64_t)n);
    if ((uint64_t)n < until - at) {
        return -EIO;
    }
    const unsigned char *checksums = writer->table + GB_BLOCK + at / GB_UNIT * GB_SUM_SIZE;
    for (uint64_t unit = 0; unit < until - at; unit += GB_UNIT) {
        if (gb_unit_sum(buffer + unit, GB_UNIT, segment->salt, offset + unit) !=
            gb_load_le64(checksums + unit / GB_UNIT * GB_SUM_SIZE)) {
            return GOBLIN_ECORRUPT;
        }
    }
    return 0;
}

/* Logs that the extent cannot be read back, which ends the stream. Returns the error for the
 * caller. */
static int report_loss(const struct goblin_writer *writer, int error)
{
    gb_store_log(writer->store, GOBLIN_LOG_ERROR,
                 "segment %u: streamed bytes at offset %llu cannot be read back (%s): the value "
                 "must be written again",
                 writer->room.segment->slot, (unsigned long long)writer->room.offset,
                 goblin_strerror(error));
    return gb_error_is_resource(error) ? error : -EIO;
}

/* Writes all bytes of the open extent to the carrier. Sets *lost if some cannot be read back. */
static int copy_to_carrier(const struct goblin_writer *writer, struct goblin_writer *carrier,
                           unsigned char *buffer, bool *lost)
{
    int rc = 0;
    for (uint64_t at = 0, until = 0; rc == 0 && at < writer->room_used; at = until) {
        const unsigned char *bytes = gb_writer_find_bytes(writer, at, &until);
        if (bytes == NULL) {
            until = gb_min(until, at + READ_BYTES);
            rc = gb_writer_read_back(writer, at, until, buffer);
            bytes = buffer;
            *lost = rc < 0;
        }
        if (rc == 0) {
            rc = goblin_writer_write(carrier, bytes, until - at);
        } else {
            rc = report_loss(writer, rc);
        }
        rc = rc == GOBLIN_OK ? 0 : rc;
    }
    return rc;
}

/* Transfers the carrier's extents to the writer, together with the holds on their segments. */
static int adopt_extents(struct goblin_writer *writer, struct goblin_writer *carrier)
{
    int rc = gb_writer_grow_extents(writer, carrier->extent_count);
    if (rc < 0) {
        return rc;
    }
    memcpy(writer->extents + (size_t)writer->extent_count * GB_EXTENT_SIZE, carrier->extents,
           (size_t)carrier->extent_count * GB_EXTENT_SIZE);
    writer->extent_count += carrier->extent_count;
    carrier->extent_count = 0;
    return 0;
}

/* Makes one attempt to copy the open extent through a new carrier. */
static int try_rescue(struct goblin_writer *writer, unsigned char *buffer, bool *lost)
{
    GB_ASSERT_LOCKED(&writer->store->rescue_lock);
    GB_DEV_ASSERT(writer->kind != GB_WRITER_MOVE);
    struct goblin_writer *carrier = NULL;
    const struct goblin_slice key = {writer->key, writer->key_len};
    int rc = gb_writer_begin_move(&carrier, writer->store, key, writer->room_used);
    if (rc < 0) {
        return rc;
    }
    carrier->priority = writer->priority; /* a stream may not use the cleaner's last free segment */
    rc = copy_to_carrier(writer, carrier, buffer, lost);
    if (rc == 0) {
        rc = gb_writer_drain(carrier, true);
    }
    if (rc == 0) {
        rc = gb_writer_close_extent(carrier);
    }
    if (rc == 0) {
        rc = adopt_extents(writer, carrier);
    }
    goblin_writer_abort(carrier);
    return rc;
}

int gb_writer_rescue(struct goblin_writer *writer)
{
    struct goblin *store = writer->store;
    int rc = gb_writer_wait(writer);
    writer->write_failed = false;
    if (rc < 0) {
        return rc;
    }
    if (writer->kind == GB_WRITER_MOVE) {
        const struct gb_segment *segment = writer->room.segment;
        return segment != NULL ? gb_segment_error(segment) : -EIO;
    }
    void *buffer = NULL;
    if (posix_memalign(&buffer, GB_BLOCK, READ_BYTES) != 0) {
        return -ENOMEM;
    }
    /* Each failed try has hit another failing segment, and after this many all drives are retired.
     * Only one stream is rescued at a time, because the carrier's memory exceeds the writers'
     * share. */
    unsigned tries = GB_DRIVE_FAILURES_MAX * store->drive_count;
    bool lost = false;
    (void)pthread_mutex_lock(&store->rescue_lock);
    rc = try_rescue(writer, buffer, &lost);
    for (; rc == -EIO && !lost && tries > 0; tries--) {
        rc = try_rescue(writer, buffer, &lost);
    }
    (void)pthread_mutex_unlock(&store->rescue_lock);
    free(buffer);
    if (rc == 0) {
        gb_writer_abandon_extent(writer);
        /* The stream no longer keeps the failed segment from being emptied. */
        gb_store_wake(store, GB_SEALER | GB_CLEANER);
        gb_counters_add_shared(&store->counters, GB_COUNT_streams_rescued, 1);
    }
    return rc;
}
