/* Writes the second header of the segment that a lane has just opened (ADR 12). */
#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/disk/drive.h"
#include "engine/log/headers.h"
#include "engine/log/lane_internal.h"
#include "engine/util/error_kinds.h"

/* Records in the superblocks that the lane uses a segment outside its home drive. If that segment's
 * drive is missing after a crash, recovery must know that the lane may have lost records. */
static void record_foreign_drive(struct gb_lane *lane, const struct gb_segment *segment)
{
    struct goblin *store = lane->store;
    unsigned home = gb_segments_home_drive(&store->segments, lane->number);
    if (home >= store->drive_count || segment->drive == home) {
        return;
    }
    for (unsigned i = 0; i < store->drive_count; i++) {
        struct gb_drive *drive = &store->drives[i];
        if (drive->missing) {
            continue;
        }
        bool retry = !gb_segments_is_retired(&store->segments, i);
        (void)pthread_mutex_lock(&store->segments.superblock_lock);
        int rc = gb_drives_record_strayed_lane(drive, lane->number, retry);
        gb_store_count_superblock_writes(store);
        (void)pthread_mutex_unlock(&store->segments.superblock_lock);
        if (rc == 0) {
            continue;
        }
        gb_outage_suspect(&drive->write_outage, rc); /* a successful probe rewrites it */
        if (gb_device_may_log(store, GB_LINES_WRITES)) {
            gb_store_log(store, GOBLIN_LOG_WARN,
                         "%s: recording the write position of lane %u failed: %s", drive->dir,
                         lane->number, goblin_strerror(rc));
        }
    }
}

int gb_lane_write_second_header(struct gb_lane *lane)
{
    struct goblin *store = lane->store;
    struct gb_segment *segment = lane->segment;
    struct gb_outage *outage = &store->drives[segment->drive].write_outage;
    gb_lane_stall_begin(lane);
    record_foreign_drive(lane, segment);
    int rc = gb_headers_write(store, segment, 1);
    if (rc == 0 && gb_outage_error(outage) < 0) {
        rc = store->io->ops->file_sync(segment->file);
        gb_store_count_sync(store);
    }
    gb_lane_stall_end(lane);
    if (gb_error_is_resource(rc)) {
        lane->segment = NULL;
        return gb_segments_give_back(&store->segments, segment, rc);
    }
    if (rc < 0) {
        segment->writing.failed_headers = GB_FAILED_SECOND_HEADER;
        gb_device_write_failed(store, segment,
                               gb_segment_header_at(store->segments.segment_bytes, 1), rc);
    } else {
        gb_outage_note_success(outage);
    }
    return 0;
}

void gb_lane_submit_second_header(struct gb_lane *lane)
{
    GB_DEV_ASSERT(lane->header->state == GB_WRITE_FREE);
    struct goblin *store = lane->store;
    struct gb_write_block *header = lane->header;
    header->state = GB_WRITE_IN_FLIGHT;
    header->segment = lane->segment;
    header->offset = gb_segment_header_at(store->segments.segment_bytes, 1);
    header->fill = GB_BLOCK;
    header->serial = lane->next_serial++;
    gb_headers_encode(&store->segments, lane->segment, header->data);
    const struct gb_operation write = {
        .op = GB_OP_WRITE,
        .file = lane->segment->file,
        .buffer = header->data,
        .len = GB_BLOCK,
        .offset = header->offset,
        .tag = header,
    };
    const struct gb_io_ops *ops = lane->queue->io->ops;
    int rc = ops->queue_prepare(lane->queue, &write);
    GB_ASSERT(rc == 0);                   /* the queue has an extra slot for this write */
    (void)ops->queue_submit(lane->queue); /* on failure, the next submit or reap sends it */
    gb_store_count_write(store, GB_BLOCK, 0);
}
