/*
 * Copies the objects of one store into another, segment by segment, oldest first. That order reads
 * the device sequentially, keeps the order in which a cache will evict, and empties whole files
 * early so that they can be removed.
 *
 * Each copied object is removed from the old store's index, in memory only. A segment's live bytes
 * therefore show whether anything in it is left to copy.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/parts.h"
#include "engine/disk/segment_reader.h"
#include "engine/gc/health_probe.h"
#include "engine/gc/relocate.h"
#include "engine/resize/resize.h"

#define SMALL_BYTES (256 * GB_KIB) /* larger payloads are streamed instead of read in one piece */

/* State of a copy in progress. */
struct copying {
    struct gb_copy_job *copy;
    struct goblin_reader *reader;
    /* The segment that is being copied, and a reader for the small payloads in it. */
    struct gb_segment *segment;
    struct gb_segment_reader payloads;
    struct goblin_writer *writer;
    struct goblin_slice key; /* of the object that is being copied */
    int write_error;         /* result of writing that object to the new store */
    int error;               /* the error that ended the walk over a segment */
    bool skips; /* drop this segment's objects, to make space for the copy of the others */
    unsigned char buffer[SMALL_BYTES];
};

/* ---- one object ---------------------------------------------------------------------------- */

/* Returns put options that preserve the object's metadata, expiry, version, flags and marks. */
static struct goblin_put_options put_options_for(const struct goblin_info *info, const void *meta)
{
    return (struct goblin_put_options){.meta = {meta, info->meta_len},
                                       .expires_ms = info->expires_ms,
                                       .version = info->version,
                                       .flags = info->flags,
                                       .marks = info->marks};
}

/* Writes a chunk of a large object to the new store. The first chunk begins the stream. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct copying *copying = arg;
    int rc = 0;
    if (copying->writer == NULL) {
        const struct goblin_put_options options = put_options_for(chunk->info, chunk->meta.data);
        rc = goblin_writer_begin(&copying->writer, copying->copy->to, copying->key,
                                 chunk->info->size, &options);
    }
    if (rc >= 0) {
        rc = goblin_writer_write(copying->writer, chunk->data, chunk->len);
    }
    copying->write_error = rc < 0 ? rc : 0;
    return rc < 0 ? GOBLIN_CHUNK_STOP : GOBLIN_CHUNK_DONE;
}

/* Streams a large object to the new store. Returns the result of reading it, and leaves the result
 * of writing it in `write_error`. */
static int copy_large(struct copying *copying)
{
    GB_DEV_ASSERT(copying->writer == NULL);
    struct goblin_request request = {.key = copying->key,
                                     .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                     .on_chunk = on_chunk,
                                     .arg = copying};
    int rc = goblin_get(copying->reader, &request);
    if (rc == GOBLIN_OK && copying->write_error == 0) {
        copying->write_error = goblin_writer_commit(copying->writer, NULL);
    } else {
        goblin_writer_abort(copying->writer);
    }
    copying->writer = NULL;
    /* A miss means that the object has expired meanwhile or, if it still exists, is damaged. */
    struct goblin_info info;
    bool has_expired = goblin_stat(copying->copy->from, copying->key, &info) == GOBLIN_MISS;
    if (rc != GOBLIN_MISS) {
        return rc;
    }
    return has_expired ? 0 : GOBLIN_ECORRUPT;
}

/* Copies a payload of at most SMALL_BYTES at `offset`. Reports its results as copy_large does. */
static int copy_small(struct copying *copying, const struct goblin_info *info, uint64_t offset)
{
    GB_DEV_ASSERT(info->meta_len + info->size <= SMALL_BYTES);
    int rc = gb_segment_reader_payload(&copying->payloads, offset, info->meta_len + info->size,
                                       copying->buffer);
    if (rc == 0) {
        const struct goblin_put_options options = put_options_for(info, copying->buffer);
        const struct goblin_slice value = {copying->buffer + info->meta_len, info->size};
        copying->write_error = goblin_put(copying->copy->to, copying->key, value, &options, NULL);
    }
    return rc;
}

/* Stores the key and its attributes with a value of zeros that is marked as damaged, so that every
 * read of it fails. */
static int copy_as_damaged(struct copying *copying, const struct goblin_info *info)
{
    const struct goblin_put_options options = put_options_for(info, copying->buffer);
    struct goblin_writer *writer = NULL;
    memset(copying->buffer, 0, SMALL_BYTES);
    int rc = goblin_writer_begin(&writer, copying->copy->to, copying->key, info->size, &options);
    if (rc >= 0) {
        rc = goblin_writer_mark_damaged(writer);
    }
    for (uint64_t at = 0; rc >= 0 && at < info->size; at += SMALL_BYTES) {
        rc = goblin_writer_write(writer, copying->buffer, gb_min(SMALL_BYTES, info->size - at));
    }
    if (rc < 0) {
        goblin_writer_abort(writer);
        return rc;
    }
    rc = goblin_writer_commit(writer, NULL);
    return rc < 0 ? rc : 0;
}

/* Counts the current object as dropped. A part counts through its owner, which is dropped too. */
static void count_dropped(const struct copying *copying, const struct goblin_info *info)
{
    if (!gb_parts_is_part(copying->key, info->marks, info->flags)) {
        copying->copy->result->dropped++;
    }
}

/* Decides whether the copy continues after an object, and returns 0 if so. A cache drops an object
 * that is damaged or too large for it. In store mode, a damaged object fails the resize, unless the
 * resize can no longer be undone; it is then copied as damaged. A full file system fails both
 * modes. */
static int handle_copy_result(struct copying *copying, const struct goblin_info *info, int read_rc,
                              bool bad_block)
{
    const struct gb_copy_job *copy = copying->copy;
    int write_rc = copying->write_error;
    bool cache = copy->to->options.mode == GOBLIN_MODE_CACHE;
    if (write_rc < 0) {
        bool too_large = write_rc == GOBLIN_ETOOBIG ||
                         (write_rc == -ENOSPC && info->size > copy->to->options.size_bytes / 4);
        const bool is_evictable =
            cache || (copy->to->options.mode == GOBLIN_MODE_VOLATILE && info->expires_ms != 0);
        if (is_evictable && too_large) {
            count_dropped(copying, info);
            return 0;
        }
        return write_rc;
    }
    if (read_rc == GOBLIN_ECORRUPT && !cache && copy->consumes) {
        return copy_as_damaged(copying, info);
    }
    if (cache && (read_rc == GOBLIN_ECORRUPT || bad_block)) {
        gb_store_log(copy->to, GOBLIN_LOG_ERROR, "an object cannot be copied (%s) and is dropped",
                     goblin_strerror(read_rc));
        count_dropped(copying, info);
        copy->result->damaged++;
        return 0;
    }
    return read_rc < 0 ? read_rc : 0;
}

/* Returns the key's item or NULL, and with `remove` takes it out of the index. Only this thread
 * uses the old store, so the item stays valid after its bucket is unlocked. */
static struct gb_item *find_item(struct goblin *store, struct goblin_slice key, bool remove,
                                 struct gb_lookup *lookup)
{
    struct gb_item *item = gb_catalog_lock(store, key.data, key.len, lookup);
    if (item != NULL && remove) {
        gb_store_forget_locked(store, &lookup->locked, item);
    }
    gb_catalog_unlock(lookup);
    return item;
}

/* Drops the parts (base/parts.h) of a dropped or expired owner that the copy has not reached. */
static void drop_parts(const struct copying *copying, const struct goblin_info *owner)
{
    for (unsigned slots = gb_parts_slots(owner->marks, owner->flags); slots != 0;
         slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const struct goblin_slice key =
            gb_parts_key(copying->key, (unsigned)__builtin_ctz(slots), buffer);
        struct gb_lookup lookup;
        if (key.len > 0) {
            (void)find_item(copying->copy->from, key, true, &lookup);
        }
    }
}

static int delete_copy(struct goblin *to, struct goblin_slice key)
{
    struct goblin_info info;
    if (goblin_stat(to, key, &info) != GOBLIN_OK) {
        return 0;
    }
    const int rc = goblin_delete(to, key, NULL);
    return rc < 0 ? rc : 0;
}

/* Deletes what has been copied of a dropped or expired owner and its parts. A volatile store would
 * keep such parts for ever. */
static int delete_copied_parts(const struct copying *copying, const struct goblin_info *owner)
{
    struct goblin *to = copying->copy->to;
    unsigned slots = gb_parts_slots(owner->marks, owner->flags);
    if (slots == 0 || to->options.mode != GOBLIN_MODE_VOLATILE || to->cleaning.shed.active) {
        return 0;
    }
    int rc = delete_copy(to, copying->key);
    for (; rc == 0 && slots != 0; slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        rc = delete_copy(to, gb_parts_key(copying->key, (unsigned)__builtin_ctz(slots), buffer));
    }
    return rc;
}

static int copy_value(struct copying *copying, const struct gb_item *item,
                      const struct goblin_info *info)
{
    copying->write_error = 0;
    if (gb_item_form(item) != GB_FORM_EXTENTS && gb_item_size(item) <= SMALL_BYTES) {
        return copy_small(copying, info, gb_place_offset(atomic_load(&item->place)));
    }
    return copy_large(copying);
}

static void copy_access_count(const struct copying *copying, const struct gb_item *item)
{
    uint8_t heat = atomic_load_explicit(&item->accesses, memory_order_relaxed);
    struct goblin *to = copying->copy->to;
    if (gb_heat_stored(heat) == 0 || to->cleaning.shed.active) {
        return;
    }
    struct gb_lookup lookup;
    struct gb_item *copy = gb_catalog_lock(to, copying->key.data, copying->key.len, &lookup);
    if (copy != NULL) {
        atomic_store_explicit(&copy->accesses, heat, memory_order_relaxed);
        gb_catalog_update_locked(to, copy);
    }
    gb_catalog_unlock(&lookup);
}

/* Copies the key's object if its record or one of its extents is in the current segment, and then
 * removes it from the old index. An expired object is only removed, and so are its parts. */
static int copy_object(struct copying *copying, struct goblin_slice key)
{
    struct goblin *from = copying->copy->from;
    struct gb_lookup lookup;
    const struct gb_item *item = find_item(from, key, false, &lookup);
    if (item == NULL || !gb_relocate_is_in(item, copying->segment->slot)) {
        return 0;
    }
    struct goblin_info info;
    int rc = 0;
    copying->key = key;
    const bool is_current = goblin_stat(from, key, &info) == GOBLIN_OK &&
                            !gb_store_expired(from, gb_resize_owner_expiry(from, key, &info));
    if (!is_current) {
        gb_item_describe(item, &info);
        drop_parts(copying, &info);
        rc = delete_copied_parts(copying, &info);
    } else if (copying->skips || gb_resize_evicts(copying->copy, item)) {
        count_dropped(copying, &info);
        drop_parts(copying, &info);
        rc = delete_copied_parts(copying, &info);
    } else {
        rc = copy_value(copying, item, &info);
        /* As in drive_read.h, a block is bad only if it fails again after other reads worked. */
        bool drive_works = rc == -EIO && gb_health_probe_reads(from, copying->segment->drive) == 0;
        rc = drive_works ? copy_value(copying, item, &info) : rc;
        copy_access_count(copying, item);
        rc = handle_copy_result(copying, &info, rc, drive_works && rc == -EIO);
        if (rc >= 0) {
            rc = gb_resize_count_key(copying->copy, key.len, info.size);
        }
    }
    if (rc == 0) {
        (void)find_item(from, key, true, &lookup);
    }
    return rc;
}

/* ---- one segment --------------------------------------------------------------------------- */

static int on_record(void *arg, const struct gb_entry *entry)
{
    struct copying *copying = arg;
    if (entry->record.type == GB_RECORD_PUT || entry->record.type == GB_RECORD_EXTENT) {
        copying->error =
            copy_object(copying, (struct goblin_slice){entry->key, entry->record.key_len});
    }
    return copying->error < 0 ? -ECANCELED : 0;
}

/* An object that an index scan has found in the segment at `slot`; `len` is 0 if there is none. */
struct resize_unlisted {
    uint32_t slot;
    size_t len;
    unsigned char key[GOBLIN_KEY_MAX];
};

static void find_unlisted(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct resize_unlisted *unlisted = arg;
    if (gb_relocate_is_in(item, unlisted->slot)) {
        unlisted->len = gb_item_key_len(item);
        memcpy(unlisted->key, gb_item_key(item), unlisted->len);
    }
}

/* Copies the objects that the segment's own list of records missed because it is damaged. Finds
 * them by scanning the index. The scan holds a bucket's lock, so it only notes one key; that object
 * is copied afterwards, and the same step is taken again. */
static int copy_unlisted(struct copying *copying)
{
    struct resize_unlisted unlisted = {.slot = copying->segment->slot};
    struct gb_catalog_cursor cursor = {};
    bool more = true;
    int rc = 0;
    while (rc == 0 && more) {
        struct gb_catalog_cursor next;
        gb_catalog_cursor_copy(&next, &cursor);
        unlisted.len = 0;
        more = gb_catalog_step(copying->copy->from, &next, find_unlisted, &unlisted);
        if (unlisted.len > 0) {
            rc = copy_object(copying, (struct goblin_slice){unlisted.key, unlisted.len});
            more = true;
        } else {
            gb_catalog_cursor_copy(&cursor, &next);
        }
    }
    return rc;
}

/* Copies every object that has its record or an extent in the segment. */
static int copy_segment(struct copying *copying, struct gb_segment *segment)
{
    struct gb_segments *segments = &copying->copy->from->segments;
    struct gb_segment_reader records;
    uint64_t used = 0;
    bool sealed = false;
    copying->segment = segment;
    bool tight = copying->copy->to->cleaning.shed.active;
    int rc;
    if (tight) {
        rc = gb_segment_reader_open_narrow(&copying->payloads, segments, segment);
    } else {
        rc = gb_segment_reader_open(&copying->payloads, segments, segment);
    }
    if (rc < 0) {
        return rc;
    }
    /* A failure to list the records is ignored, because copy_unlisted finds the objects too. */
    if (gb_segment_reader_open_narrow(&records, segments, segment) == 0) {
        (void)gb_segment_reader_records(&records, on_record, copying, &used, &sealed);
        gb_segment_reader_close(&records);
    }
    rc = copying->error;
    rc = rc == 0 && atomic_load(&segment->live_bytes) > 0 ? copy_unlisted(copying) : rc;
    GB_DEV_ASSERT(rc != 0 || atomic_load(&segment->live_bytes) == 0);
    gb_segment_reader_close(&copying->payloads);
    return rc;
}

/* ---- all segments -------------------------------------------------------------------------- */

/* Syncs the new store, and then removes the files of the old segments that have nothing left to
 * copy. */
static int remove_copied_segments(const struct gb_copy_job *copy)
{
    GB_ASSERT(copy->consumes);
    struct gb_segments *segments = &copy->from->segments;
    struct gb_io *io = segments->io;
    int rc = goblin_sync(copy->to);
    for (uint32_t i = 0; rc >= 0 && i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        char path[PATH_MAX];
        if (segment->file != NULL && atomic_load(&segment->live_bytes) == 0) {
            io->ops->file_close(segment->file);
            segment->file = NULL;
            rc = gb_segment_path(segments, i, path, sizeof(path));
            if (rc >= 0) {
                rc = io->ops->unlink(io, path);
            }
        }
    }
    /* Let the new store retry drives that were full. */
    gb_segments_clear_full(&copy->to->segments);
    return rc < 0 ? rc : 0;
}

static int compare_generations(const void *a, const void *b)
{
    uint64_t x = (*(struct gb_segment *const *)a)->generation;
    uint64_t y = (*(struct gb_segment *const *)b)->generation;
    return gb_order_u64(x, y);
}

/* Copies all segments, oldest first. `order` is scratch space with an entry for each segment. */
static int copy_in_order(struct copying *copying, struct gb_segment **order)
{
    const struct gb_copy_job *copy = copying->copy;
    struct gb_segments *segments = &copy->from->segments;
    for (uint32_t i = 0; i < segments->count; i++) {
        order[i] = &segments->table[i];
    }
    qsort(order, segments->count, sizeof(struct gb_segment *), compare_generations);
    const uint64_t total = gb_segments_live_bytes(segments);
    int rc = 0;
    uint64_t passed_bytes = 0; /* of the files before this one */
    bool makes_space = false;
    for (uint32_t i = 0; rc == 0 && i < segments->count; i++) {
        bool has_made_space = makes_space && passed_bytes >= copy->skip_bytes;
        makes_space = passed_bytes < copy->skip_bytes;
        passed_bytes += order[i]->generation != 0 ? segments->segment_bytes : 0;
        if (copy->consumes &&
            (i % (segments->count / GB_RESIZE_STEPS + 1) == 0 || has_made_space)) {
            rc = remove_copied_segments(copy);
        }
        if (rc < 0 || atomic_load(&order[i]->live_bytes) == 0) {
            continue;
        }
        uint64_t left = gb_segments_live_bytes(segments);
        GB_DEV_ASSERT(left <= total);
        copying->skips = makes_space;
        if (copy->options->on_progress != NULL) {
            copy->options->on_progress(copy->options->arg, total - left, total);
        }
        rc = copy_segment(copying, order[i]);
    }
    GB_DEV_ASSERT(rc != 0 || gb_catalog_count(copy->from) == 0);
    return rc;
}

int gb_resize_copy(struct gb_copy_job *copy)
{
    GB_DEV_ASSERT(copy->from->options.read_only && !copy->to->options.read_only);
    bool tight = copy->to->cleaning.shed.active;
    const struct goblin_reader_options options = {.buffers = tight ? 1 : 0, .requests = 1};
    struct copying *copying = calloc(1, sizeof(*copying));
    struct gb_segment **order = calloc(copy->from->segments.count, sizeof(struct gb_segment *));
    int rc = -ENOMEM;
    if (copying != NULL && order != NULL) {
        copying->copy = copy;
        rc = goblin_reader_create(&copying->reader, copy->from, &options);
        if (rc >= 0) {
            rc = copy_in_order(copying, order);
        }
        goblin_reader_destroy(copying->reader);
    }
    free(order);
    free(copying);
    return rc;
}
