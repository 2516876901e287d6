/* Footers of segments that have been filled. */
#include "engine/log/footers.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/store.h"
#include "engine/io/io_many.h"
#include "engine/log/lane_internal.h"

#define SCANNED_BYTES (64 * GB_MIB) /* of segments that wait, as long as one is smaller */
#define WAITING_SHARE 16u           /* of all segments */

/* Segments that are dealt with together. */
struct group {
    struct gb_sealing *sealings[GB_IO_MANY_MAX];
    struct gb_segment *segments[GB_IO_MANY_MAX]; /* that get a footer, by their slots */
    const struct gb_segment_footer *footers[GB_IO_MANY_MAX];
    int results[GB_IO_MANY_MAX];
    unsigned sealing_count;
    unsigned count;
};

static void add(struct group *group, struct gb_sealing *sealing)
{
    group->sealings[group->sealing_count++] = sealing;
    /* Of what was in flight when it was sealed something may have failed since. */
    if (!sealing->whole || atomic_load(&sealing->segment->failing)) {
        return;
    }
    unsigned at = group->count++;
    for (; at > 0 && group->segments[at - 1]->slot > sealing->segment->slot; at--) {
        group->segments[at] = group->segments[at - 1];
        group->footers[at] = group->footers[at - 1];
    }
    group->segments[at] = sealing->segment;
    group->footers[at] = &sealing->footer;
}

/* One of each lane in turn, until there is none or the group is full. */
static void gather(struct goblin *store, struct group *group)
{
    bool more = true;
    *group = (struct group){.count = 0};
    while (more) {
        more = false;
        for (unsigned i = 0; i < store->lane_count && group->sealing_count < GB_IO_MANY_MAX; i++) {
            struct gb_sealing *sealing = gb_lane_take_settled(&store->lanes[i]);
            if (sealing != NULL) {
                add(group, sealing);
                more = true;
            }
        }
    }
}

/* A footer says that its records, and the streams that they list, are safe: synced first. */
static void sync(struct goblin *store, struct group *group)
{
    gb_segments_sync_many(&store->segments, &store->footers.queue, group->segments, group->count,
                          group->results);
    for (unsigned i = 0; i < group->count; i++) {
        struct gb_lane *lane = &store->lanes[group->segments[i]->lane];
        if (group->results[i] >= 0) {
            gb_lane_lock(lane);
            gb_lane_clean(lane, group->segments[i]);
            gb_lane_unlock(lane);
        }
    }
    int rc = group->count > 0 ? gb_segments_sync_streams(&store->segments) : 0;
    for (unsigned i = 0; rc < 0 && i < group->count; i++) {
        group->results[i] = group->results[i] < 0 ? group->results[i] : rc;
    }
}

/* Those that have no fault yet. */
static void write_footers(struct goblin *store, struct group *group)
{
    struct gb_operation writes[GB_IO_MANY_MAX] = {{.file = NULL}};
    void *blocks = NULL;
    bool room = posix_memalign(&blocks, GB_BLOCK, GB_IO_MANY_MAX * (size_t)GB_BLOCK) == 0;
    bool asked[GB_IO_MANY_MAX] = {false};
    for (unsigned i = 0; i < group->count; i++) {
        const struct gb_segment *segment = group->segments[i];
        group->results[i] = group->results[i] == 0 && !room ? -ENOMEM : group->results[i];
        asked[i] = group->results[i] == 0;
        writes[i] = (struct gb_operation){
            .op = GB_OP_WRITE,
            .file = segment->file,
            .buffer = room ? (unsigned char *)blocks + (size_t)i * GB_BLOCK : NULL,
            .len = GB_BLOCK,
            .offset = store->segments.segment_bytes - GB_SEGMENT_FOOTER,
        };
        if (asked[i]) {
            gb_segment_footer_encode(group->footers[i], segment->salt, writes[i].buffer);
        }
    }
    gb_io_many(&store->footers.queue, writes, group->count, group->results);
    for (unsigned i = 0; i < group->count; i++) {
        if (asked[i]) {
            gb_store_count_write(store, GB_BLOCK, group->results[i]);
        }
    }
    free(blocks);
}

static int settle(struct goblin *store, struct group *group)
{
    int rc = 0;
    sync(store, group);
    write_footers(store, group);
    for (unsigned i = 0; i < group->count; i++) {
        if (group->results[i] < 0) {
            rc = group->results[i];
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u: its footer could not be written (%s): every open must scan "
                         "it until it is garbage-collected",
                         group->segments[i]->slot, goblin_strerror(rc));
        }
    }
    for (unsigned i = 0; i < group->sealing_count; i++) {
        gb_segments_seal(&store->segments, group->sealings[i]->segment);
        free(group->sealings[i]);
    }
    atomic_fetch_sub(&store->footers.waiting, group->sealing_count);
    return rc;
}

bool gb_footers_due(struct goblin *store)
{
    uint64_t most = gb_min(SCANNED_BYTES / store->segments.segment_bytes, GB_IO_MANY_MAX);
    most = gb_min(most, store->segments.count / WAITING_SHARE);
    /* What is synced while the cleaner moves on, it need not wait for afterwards. With direct I/O
     * that wins nothing: its reads wait behind the sync instead. */
    if (store->options.caching == GOBLIN_CACHING_BUFFERED && atomic_load(&store->throttle.tight)) {
        most = 1;
    }
    return atomic_load(&store->footers.waiting) >= gb_max(most, 1);
}

void gb_footers_expect(struct goblin *store)
{
    atomic_fetch_add(&store->footers.waiting, 1);
    if (gb_footers_due(store)) {
        gb_store_wake(store, GB_SEALER);
    }
}

int gb_footers_settle(struct goblin *store, bool all)
{
    int rc = 0;
    for (unsigned i = 0; all && i < store->lane_count; i++) {
        int wrote = gb_lane_written(&store->lanes[i], gb_lane_serial(&store->lanes[i]));
        rc = rc < 0 ? rc : wrote;
    }
    (void)pthread_mutex_lock(&store->footers.lock);
    int dealt = 0;
    struct group group = {.sealing_count = GB_IO_MANY_MAX};
    while (group.sealing_count == GB_IO_MANY_MAX) {
        gather(store, &group);
        int settled = settle(store, &group);
        rc = rc < 0 ? rc : settled;
        dealt += (int)group.sealing_count;
    }
    (void)pthread_mutex_unlock(&store->footers.lock);
    return rc < 0 ? rc : dealt;
}
