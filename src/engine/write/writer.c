/*
 * The streaming writer (goblin_writer_*), which stores a value that arrives in pieces (ADR 6).
 *
 * Problem: A value may be larger than RAM or a segment, and its size may be unknown until its end.
 * It must stay invisible until it is complete, and must not delay other writes.
 *
 * Method: The writer collects bytes in two blocks of its own. A value that ends within the first
 * block and fits in one record is published like a put. Any other is written into extents: regions
 * that the writer reserves in its lane's segments (writer_extents.c). The commit appends one PUT
 * record that lists them.
 *
 * Invariants: All extents are on the device before that record is appended. Until the writer ends,
 * each extent counts in the `pending` of its segment, which keeps the segment from being freed. The
 * extents of a writer that does not commit are garbage.
 */
#include <goblin/writer.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/core/memory/budget.h"
#include "engine/disk/config.h"
#include "engine/util/memory_shares.h"
#include "engine/write/admission.h"
#include "engine/write/put.h"
#include "engine/write/writer_internal.h"

/* ---- begin and end ------------------------------------------------------------------------- */

/* A writer's two blocks, from the store's pool. The copy of the head is charged to the memory
 * budget together with them. */
struct buffers {
    void *blocks[2];
};

static void give_buffers(struct goblin *store, const struct buffers *buffers)
{
    for (unsigned i = 0; i < 2; i++) {
        if (buffers->blocks[i] != NULL) {
            gb_pool_give(store, buffers->blocks[i]);
        }
    }
    gb_budget_refund(store, GB_ACCOUNT_WRITE, store->options.head_bytes);
    gb_store_rebudget(store);
}

/* Reserves a writer's memory. Returns false if writers already have their share of the budget. */
static bool take_buffers(struct goblin *store, struct buffers *buffers)
{
    *buffers = (struct buffers){.blocks = {NULL}};
    /* Check the pool first, so that the arena does not shrink for a writer that is then refused. */
    if (!gb_pool_can_supply(store, 2, store->options.head_bytes) ||
        !gb_budget_take(store, GB_ACCOUNT_WRITE, store->options.head_bytes,
                        gb_memory_share(GB_MEMORY_WRITES, store->budget.total))) {
        return false;
    }
    buffers->blocks[0] = gb_pool_take(store);
    buffers->blocks[1] = buffers->blocks[0] != NULL ? gb_pool_take(store) : NULL;
    if (buffers->blocks[1] == NULL) {
        give_buffers(store, buffers);
        return false;
    }
    return true;
}

/* Like take_buffers, but exceeds that share. Returns false if the system is out of memory. */
static bool take_buffers_anyway(struct goblin *store, struct buffers *buffers)
{
    (void)gb_budget_take(store, GB_ACCOUNT_WRITE, store->options.head_bytes, UINT64_MAX);
    for (unsigned i = 0; i < 2; i++) {
        buffers->blocks[i] = gb_pool_take_unlimited(store);
    }
    if (buffers->blocks[0] == NULL || buffers->blocks[1] == NULL) {
        give_buffers(store, buffers);
        return false;
    }
    return true;
}

static void free_writer(struct goblin_writer *writer)
{
    struct goblin *store = writer->store;
    if (writer->queue != NULL) {
        writer->queue->io->ops->queue_destroy(writer->queue);
    }
    const struct buffers buffers = {{writer->blocks[0].data, writer->blocks[1].data}};
    give_buffers(store, &buffers);
    atomic_fetch_sub(&store->pool.puts, writer->kind == GB_WRITER_PUT);
    gb_damaged_units_fini(&writer->damaged);
    free(writer->table);
    free(writer->extents);
    free(writer->head);
    const bool is_callers = writer->is_callers;
    free(writer);
    if (is_callers) {
        atomic_fetch_sub(&store->writer_count, 1);
    }
}

/* Creates a writer for a value of `size` bytes, or GOBLIN_SIZE_UNKNOWN. Returns 0 or -ENOMEM.
 * Owns: the buffers, also after an error. */
static int create_writer(struct goblin_writer **out, struct goblin *store,
                         const struct buffers *buffers, struct goblin_slice key, uint64_t size,
                         const struct goblin_put_options *options)
{
    struct goblin_writer *writer = calloc(1, sizeof(*writer) + key.len);
    void *head = malloc(gb_max(store->options.head_bytes, GOBLIN_META_MAX));
    if (writer == NULL || head == NULL) {
        give_buffers(store, buffers);
        free(writer);
        free(head);
        return -ENOMEM;
    }
    writer->head = head;
    writer->head_capacity = store->options.head_bytes;
    writer->blocks[0].data = buffers->blocks[0];
    writer->blocks[1].data = buffers->blocks[1];
    /* Limit the block size: an extent holds whole blocks, so up to one block is wasted at the end
     * of each segment. A value that may fit in one record needs a block of that record's size. */
    bool is_large = size != GOBLIN_SIZE_UNKNOWN && size > gb_lane_inline_max(store);
    writer->block_bytes = (uint32_t)gb_min(gb_config_stream_block_bytes(&store->options),
                                           store->segments.segment_bytes / (is_large ? 8 : 4));
    writer->store = store;
    writer->hash = gb_index_hash(store->index, key.data, key.len);
    writer->follows_miss = gb_recent_misses_has(&store->evictions.recent_misses, writer->hash);
    writer->lane = gb_store_lane(store, key.data, key.len);
    writer->options = *options;
    writer->priority = GB_PRIORITY_PLAIN;
    writer->expected_len = size == GOBLIN_SIZE_UNKNOWN ? size : size + options->meta.len;
    writer->stream = atomic_fetch_add(&store->next_stream, 1) + 1;
    writer->key_len = (uint16_t)key.len;
    memcpy(writer->key, key.data, key.len);
    /* Metadata is the first part of the payload, and always fits in the first block. */
    if (options->meta.len > 0) {
        memcpy(writer->blocks[0].data, options->meta.data, options->meta.len);
        memcpy(writer->head, options->meta.data, options->meta.len);
    }
    writer->fill = (uint32_t)options->meta.len;
    writer->head_len = (uint32_t)options->meta.len;
    writer->payload_len = options->meta.len;
    *out = writer;
    return GOBLIN_OK;
}

static void give_to_caller(struct goblin_writer *writer)
{
    writer->is_callers = true;
    atomic_fetch_add(&writer->store->writer_count, 1);
}

int goblin_writer_begin(struct goblin_writer **out, struct goblin *store, struct goblin_slice key,
                        uint64_t size, const struct goblin_put_options *options)
{
    static const struct goblin_put_options none;
    options = options != NULL ? options : &none;
    int rc = gb_check_put(store, key, size == GOBLIN_SIZE_UNKNOWN ? 0 : size, options);
    if (rc < 0 || options->nowait || !gb_slice_is_valid(options->meta)) {
        return rc < 0 ? rc : -EINVAL;
    }
    struct buffers buffers;
    bool warming = atomic_load(&store->warming);
    bool taken = take_buffers(store, &buffers);
    if (!taken && warming) {
        (void)gb_budget_stop_warmer(store);
        taken = take_buffers(store, &buffers);
    }
    rc = taken ? create_writer(out, store, &buffers, key, size, options) : -ENOMEM;
    if (rc >= 0) {
        give_to_caller(*out);
    }
    return rc;
}

/* ---- write --------------------------------------------------------------------------------- */

int goblin_writer_write(struct goblin_writer *writer, const void *data, size_t len)
{
    if (gb_store_is_inherited(writer->store)) {
        return GOBLIN_EFORKED;
    }
    if (writer->error < 0) {
        return writer->error;
    }
    if (data == NULL && len > 0) {
        writer->error = -EINVAL;
        return writer->error;
    }
    if (writer->expected_len != GOBLIN_SIZE_UNKNOWN &&
        len > writer->expected_len - writer->payload_len) {
        writer->error = GOBLIN_ESIZE;
        return writer->error;
    }
    if (len > 0 && writer->head_len < writer->head_capacity) {
        uint32_t n = (uint32_t)gb_min(len, writer->head_capacity - writer->head_len);
        memcpy(writer->head + writer->head_len, data, n);
        writer->head_len += n;
    }
    const unsigned char *from = data;
    while (len > 0) {
        uint32_t n = (uint32_t)gb_min(len, writer->block_bytes - writer->fill);
        memcpy(writer->blocks[writer->filling].data + writer->fill, from, n);
        writer->fill += n;
        writer->payload_len += n;
        from += n;
        len -= n;
        if (writer->fill == writer->block_bytes) {
            writer->error = gb_writer_drain(writer, false);
            if (writer->error < 0) {
                return writer->error;
            }
        }
    }
    return GOBLIN_OK;
}

/* ---- commit and abort ---------------------------------------------------------------------- */

/* Releases the writer's hold on the segments of its extents, and its share of the space for
 * streams. */
static void release_extents(struct goblin_writer *writer)
{
    struct goblin *store = writer->store;
    gb_writer_abandon_extent(writer);
    for (uint32_t i = 0; i < writer->extent_count; i++) {
        struct gb_extent extent;
        int rc = gb_extent_decode(&extent, writer->extents + (size_t)i * GB_EXTENT_SIZE);
        GB_ASSERT(rc == 0);
        GB_DEV_ASSERT(atomic_load(&store->streaming_bytes) >= extent.len);
        GB_DEV_ASSERT(atomic_load(&gb_segment_at(&store->segments, extent.place)->pending) > 0);
        atomic_fetch_sub(&store->streaming_bytes, extent.len);
        atomic_fetch_sub(&gb_segment_at(&store->segments, extent.place)->pending, 1);
    }
    gb_store_wake(store, GB_SEALER); /* segments may have waited for this to get their footers */
}

static struct gb_segment *segment_of(const struct goblin_writer *writer, uint32_t number)
{
    struct gb_extent extent;
    int rc = gb_extent_decode(&extent, writer->extents + (size_t)number * GB_EXTENT_SIZE);
    GB_ASSERT(rc == 0);
    return gb_segment_at(&writer->store->segments, extent.place);
}

/* Returns the payload bytes in the closed extents. */
static uint64_t extents_len(const struct goblin_writer *writer)
{
    uint64_t len = 0;
    for (uint32_t i = 0; i < writer->extent_count; i++) {
        struct gb_extent extent;
        int rc = gb_extent_decode(&extent, writer->extents + (size_t)i * GB_EXTENT_SIZE);
        GB_ASSERT(rc == 0);
        len += extent.len;
    }
    return len;
}

/* Syncs the segments of the written extents if the durability requires it, and otherwise flags them
 * for the next sync. An earlier flag does not suffice: a sync may have cleared it while the last
 * writes were in flight. Returns an error if a failed sync may have lost some of the bytes. */
static int sync_or_flag_extents(struct goblin_writer *writer)
{
    GB_DEV_ASSERT(writer->room.segment == NULL && writer->fill == 0);
    GB_DEV_ASSERT(extents_len(writer) == writer->payload_len);
    bool sync =
        gb_put_durability(writer->store, writer->options.durability) == GOBLIN_DURABILITY_SYNCED;
    struct gb_segment *last = NULL;
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < writer->extent_count; i++) {
        struct gb_segment *segment = segment_of(writer, i);
        if (segment != last && sync) {
            rc = gb_segment_sync(&writer->store->segments, segment);
        } else if (segment != last && atomic_load(&segment->health.unsafe)) {
            rc = gb_segment_error(segment); /* a failed sync may have lost some of the bytes */
        } else if (segment != last) {
            atomic_store(&segment->stream_dirty, true);
        }
        /* Read this last: gc/rewrite.c sets it before it marks the segment as safe again. */
        if (rc >= 0) {
            rc = atomic_load(&segment->cleaning.stream_error);
        }
        last = segment;
    }
    return rc;
}

/* Writes the remaining bytes, closes the last extent, and syncs if required. This must precede the
 * PUT record that makes the extents valid. */
static int finish_extents(struct goblin_writer *writer)
{
    int rc = gb_writer_drain(writer, true);
    if (rc == 0) {
        rc = gb_writer_close_extent(writer);
    }
    return rc == 0 ? sync_or_flag_extents(writer) : rc;
}

/* Flags the extents' segments whose sync has failed, so that the next sync covers them. The cleaner
 * may have emptied such a segment while the stream was unfinished, but the new object depends on it
 * again. The lane is locked. */
static void note_unsafe_extents(const struct goblin_writer *writer)
{
    GB_ASSERT_LOCKED(&writer->lane->lock);
    for (uint32_t i = 0; i < writer->extent_count; i++) {
        struct gb_segment *segment = segment_of(writer, i);
        if (atomic_load(&segment->health.unsafe)) {
            atomic_store(&segment->stream_dirty, true);
        }
    }
}

/* Lets a value that replaces other objects use the reserves of disk space and index memory. */
static void allow_reserves(struct goblin *store, struct gb_publication *publication, bool extents)
{
    publication->append.priority = extents ? GB_PRIORITY_REWRITE : GB_PRIORITY_SHRINK;
    if (publication->index_memory == -ENOMEM) {
        publication->index_memory = gb_catalog_overdraw(store, 1);
    }
}

/* Counts a put that ended with `result`. The caller holds the lane's lock. */
static void count_put(const struct goblin_writer *writer, int result)
{
    struct gb_lane *lane = writer->lane;
    if (result == GOBLIN_OK) {
        gb_counters_add(&lane->counters, GB_COUNT_puts, 1);
        gb_counters_add(&lane->counters, GB_COUNT_put_bytes, writer->payload_len);
        gb_counters_add(&lane->counters, GB_COUNT_put_key_bytes, writer->key_len);
    } else if (result >= 0) {
        gb_counters_add(&lane->counters, GB_COUNT_puts_refused, 1);
    }
}

/* Appends the PUT record, with the list of extents or else with the value itself, and waits for the
 * requested durability. Returns an enum goblin_answer or an error. */
static int publish_value(struct goblin_writer *writer, bool extents, uint64_t *version)
{
    struct goblin *store = writer->store;
    struct gb_lane *lane = writer->lane;
    const unsigned char *inline_data = writer->blocks[writer->filling].data;
    struct gb_publication publication = {
        .lane = lane,
        .hash = writer->hash,
        .append =
            {
                .record = {.type = GB_RECORD_PUT,
                           .key_len = writer->key_len,
                           .meta_len = (uint16_t)writer->options.meta.len,
                           .marks = writer->options.marks,
                           .flags = writer->options.flags,
                           .version = writer->options.version,
                           .size = writer->payload_len,
                           .expires_ms = gb_put_expiry(store, writer->options.expires_ms),
                           .extent_count = writer->extent_count},
                .key = writer->key,
                .parts = {extents ? writer->extents : inline_data},
                .part_len = {extents ? (size_t)writer->extent_count * GB_EXTENT_SIZE
                                     : writer->payload_len},
                .extents = writer->extents,
                .damaged = extents ? NULL : &writer->damaged,
            },
        .options = &writer->options,
        .index_memory = gb_catalog_ensure_memory(store, 1, writer->key_len, false),
        .follows_miss = writer->follows_miss,
        .form = extents ? GB_FORM_EXTENTS : GB_FORM_DIRECT,
        .object_size = writer->payload_len,
        .resident_parts = {extents ? writer->head : inline_data},
        .resident_len = {extents || writer->damaged.bits != NULL ? writer->head_len
                                                                 : writer->payload_len},
    };
    if (writer->replaces == GB_WRITER_REPLACES_OTHERS) {
        allow_reserves(store, &publication, extents);
    }
    gb_lane_lock(lane);
    int result;
    if (extents) {
        result = gb_publish(store, &publication);
    } else {
        result = gb_admission_publish(store, &publication);
    }
    count_put(writer, result);
    note_unsafe_extents(writer);
    gb_lane_unlock(lane);
    *version = publication.version;
    if (result != GOBLIN_OK) {
        return result;
    }
    int rc = gb_make_durable(store, lane, publication.serial, writer->options.durability);
    if (rc >= 0 && gb_order_is_wanted(&writer->options)) {
        rc = gb_order_finish(store, writer->options.durability, false);
    }
    return rc < 0 ? rc : result;
}

static int replace_options(struct goblin_writer *writer, const struct goblin_put_options *options)
{
    int rc = gb_check_put(writer->store, (struct goblin_slice){writer->key, writer->key_len}, 0,
                          options);
    if (rc < 0) {
        return rc;
    }
    writer->options = *options;
    return GOBLIN_OK;
}

int goblin_writer_amend(struct goblin_writer *writer, uint64_t version, int64_t expires_ms,
                        uint32_t flags, uint8_t marks)
{
    struct goblin_put_options options = writer->options;
    options.version = version;
    options.expires_ms = expires_ms;
    options.flags = flags;
    options.marks = marks;
    return replace_options(writer, &options);
}

int goblin_writer_set_condition(struct goblin_writer *writer, enum goblin_condition condition,
                                uint64_t if_version)
{
    struct goblin_put_options options = writer->options;
    options.condition = condition;
    options.if_version = if_version;
    return replace_options(writer, &options);
}

int goblin_writer_use_reserve(struct goblin_writer *writer)
{
    if (writer->kind != GB_WRITER_PUT) {
        return -EINVAL;
    }
    if (writer->store->options.mode != GOBLIN_MODE_CACHE) {
        writer->replaces = GB_WRITER_REPLACES_OTHERS;
    }
    return GOBLIN_OK;
}

int goblin_writer_mark_damaged(struct goblin_writer *writer)
{
    if (writer->store->options.mode == GOBLIN_MODE_CACHE ||
        writer->expected_len == GOBLIN_SIZE_UNKNOWN ||
        writer->payload_len > writer->options.meta.len) {
        return -EINVAL;
    }
    /* Keep no head: resident bytes are served unverified. */
    writer->head_capacity = writer->head_len = 0;
    for (uint64_t unit = 0; writer->error == 0 && unit < gb_units(writer->expected_len); unit++) {
        writer->error = gb_damaged_units_add(&writer->damaged, unit);
    }
    return writer->error < 0 ? writer->error : GOBLIN_OK;
}

static void end_writer(struct goblin_writer *writer)
{
    (void)gb_writer_wait(writer);
    release_extents(writer);
    free_writer(writer);
}

/* Finishes and publishes the value. */
static int finish_value(struct goblin_writer *writer, uint64_t *version)
{
    int rc = writer->error;
    if (rc == 0 && writer->expected_len != GOBLIN_SIZE_UNKNOWN &&
        writer->payload_len != writer->expected_len) {
        rc = GOBLIN_ESIZE;
    }
    bool extents = writer->queue != NULL || writer->payload_len > gb_lane_inline_max(writer->store);
    if (rc == 0 && gb_order_is_wanted(&writer->options)) {
        rc = gb_order_prepare(writer->store, false);
    }
    if (rc == 0 && extents) {
        rc = finish_extents(writer);
    }
    if (rc == 0) {
        /* Set once the condition has been checked, which rules out a retry. */
        uint64_t key_version = 0;
        unsigned tries = 0;
        do {
            rc = publish_value(writer, extents, &key_version);
        } while ((key_version == 0 || rc == GB_MUST_EVICT) &&
                 gb_put_purge_for_retry(writer->store, &rc, &tries));
        if (version != NULL) {
            *version = key_version;
        }
    }
    return rc;
}

/* Frees the writer whatever the result. */
static int commit_writer(struct goblin_writer *writer, uint64_t *version)
{
    int rc = finish_value(writer, version);
    end_writer(writer);
    return rc;
}

int goblin_writer_try_commit(struct goblin_writer *writer, uint64_t *version)
{
    int rc = gb_store_is_inherited(writer->store) ? GOBLIN_EFORKED : finish_value(writer, version);
    if (rc == GOBLIN_OK) {
        end_writer(writer);
    } else {
        writer->error = rc < 0 ? rc : -EINVAL;
    }
    return rc;
}

int goblin_writer_commit(struct goblin_writer *writer, uint64_t *version)
{
    return gb_store_is_inherited(writer->store) ? GOBLIN_EFORKED : commit_writer(writer, version);
}

void goblin_writer_abort(struct goblin_writer *writer)
{
    if (writer != NULL && !gb_store_is_inherited(writer->store)) {
        end_writer(writer);
    }
}

/* ---- writers that move part of a payload ---------------------------------------------------- */

int gb_writer_begin_move(struct goblin_writer **out, struct goblin *store, struct goblin_slice key,
                         uint64_t len)
{
    static const struct goblin_put_options none;
    /* Exceed the pool's limit: writers that wait for disk space may hold all its blocks. */
    struct buffers buffers;
    if (!take_buffers_anyway(store, &buffers)) {
        return -ENOMEM;
    }
    int rc = create_writer(out, store, &buffers, key, len, &none);
    if (rc < 0) {
        return rc;
    }
    (*out)->kind = GB_WRITER_MOVE;
    (*out)->priority = GB_PRIORITY_MOVE;
    return 0;
}

int gb_writer_finish_move(struct goblin_writer *writer, const unsigned char **extents,
                          uint32_t *count)
{
    int rc = writer->error < 0 ? writer->error : finish_extents(writer);
    *extents = writer->extents;
    *count = writer->extent_count;
    return rc;
}

/* ---- large puts ---------------------------------------------------------------------------- */

/* Takes the buffers for a put, and counts it in pool.puts whatever the result. A put waits only for
 * other puts, which finish by themselves. Open writers may belong to its own thread, so one put at
 * a time exceeds the pool's limit. Returns false if the system is out of memory. */
static bool take_buffers_for_put(struct goblin *store, struct buffers *buffers)
{
    while (!take_buffers(store, buffers)) {
        unsigned none = 0;
        if (atomic_compare_exchange_strong(&store->pool.puts, &none, 1)) {
            return take_buffers_anyway(store, buffers);
        }
        const struct timespec pause = {.tv_nsec = 500000};
        (void)nanosleep(&pause, NULL);
    }
    atomic_fetch_add(&store->pool.puts, 1);
    return true;
}

static int begin_put(struct goblin_writer **out, struct goblin *store, struct goblin_slice key,
                     uint64_t size, const struct goblin_put_options *options)
{
    struct buffers buffers;
    int rc = take_buffers_for_put(store, &buffers)
                 ? create_writer(out, store, &buffers, key, size, options)
                 : -ENOMEM;
    if (rc < 0) {
        atomic_fetch_sub(&store->pool.puts, 1);
    } else {
        (*out)->kind = GB_WRITER_PUT;
    }
    return rc;
}

int goblin_writer_begin_copy(struct goblin_writer **out, struct goblin *store,
                             struct goblin_slice key, uint64_t size)
{
    static const struct goblin_put_options none;
    int rc = gb_check_put(store, key, size == GOBLIN_SIZE_UNKNOWN ? 0 : size, &none);
    if (rc >= 0) {
        rc = begin_put(out, store, key, size, &none);
    }
    if (rc >= 0) {
        give_to_caller(*out);
    }
    return rc;
}

static int put_streamed_once(struct goblin *store, struct goblin_slice key,
                             struct goblin_slice value, const struct goblin_put_options *options,
                             uint64_t *version)
{
    struct goblin_writer *writer = NULL;
    int rc = begin_put(&writer, store, key, value.len, options);
    if (rc < 0) {
        return rc;
    }
    rc = goblin_writer_write(writer, value.data, value.len);
    if (rc < 0) {
        end_writer(writer);
        return rc;
    }
    return commit_writer(writer, version);
}

int gb_put_streamed(struct goblin *store, struct goblin_slice key, struct goblin_slice value,
                    const struct goblin_put_options *options, uint64_t *version)
{
    int rc = -EIO;
    uint64_t key_version = 0; /* set once the condition has been checked, which rules out a retry */
    /* Retry after a device error. Each failure abandons a segment, and a few retire the drive. */
    for (unsigned tries = 0; rc == -EIO && key_version == 0 && tries <= GB_DRIVE_FAILURES_MAX;
         tries++) {
        rc = put_streamed_once(store, key, value, options, &key_version);
    }
    if (version != NULL) {
        *version = key_version;
    }
    return rc;
}
