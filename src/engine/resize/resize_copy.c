/*
 * Copies the objects of one store into another, segment by segment, oldest first. That reads the
 * device in order, lets a smaller cache keep the newest objects, and empties whole files early.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/disk/segment_reader.h"
#include "engine/gc/relocate.h"
#include "engine/gc/trial.h"
#include "engine/resize/resize.h"

#define SMALL_BYTES (256 * GB_KIB) /* up to here a payload is read from the tape */
#define ENTRY_BYTES 32u            /* beside the key, in a summary or a checkpoint */

struct copying {
    const struct gb_copy *copy;
    struct goblin_reader *reader;
    struct gb_segment *segment;
    struct gb_segment_reader payloads;
    struct goblin_writer *writer;
    struct goblin_slice key; /* of the object at hand */
    int write_fault;
    int fault;  /* that ended the walk of a segment */
    bool skips; /* a smaller cache would evict the objects of this segment anyway */
    unsigned char buffer[SMALL_BYTES];
};

static int add_need(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    uint64_t payload = info->size + info->meta_len;
    struct gb_need *need = arg;
    need->largest_bytes = gb_max(need->largest_bytes, payload);
    need->bytes += gb_span((uint32_t)key.len, payload) + (payload > GB_UNIT ? GB_BLOCK : 8) +
                   2 * (key.len + ENTRY_BYTES);
    return 0;
}

struct gb_need gb_resize_need(struct goblin *store)
{
    struct gb_need need = {.bytes = 0};
    uint64_t cursor = 0;
    if (goblin_iterate(store, &cursor, 0, add_need, &need) < 0) {
        need.bytes = store->options.size_bytes;
    }
    return need;
}

/* ---- one object ---------------------------------------------------------------------------- */

static struct goblin_put_options options_of(const struct goblin_info *info, const void *meta)
{
    return (struct goblin_put_options){.meta = {meta, info->meta_len},
                                       .expires_ms = info->expires_ms,
                                       .version = info->version,
                                       .flags = info->flags,
                                       .marks = info->marks};
}

static int take_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct copying *copying = arg;
    int rc = 0;
    if (copying->writer == NULL) {
        const struct goblin_put_options options = options_of(chunk->info, chunk->meta.data);
        rc = gb_native_writer_begin(&copying->writer, copying->copy->to, copying->key,
                                    chunk->info->size, &options);
    }
    rc = rc < 0 ? rc : goblin_writer_write(copying->writer, chunk->data, chunk->len);
    copying->write_fault = rc < 0 ? rc : 0;
    return rc < 0 ? GOBLIN_CHUNK_STOP : GOBLIN_CHUNK_DONE;
}

/* These two return what reading gave, and leave what writing gave in write_fault. */
static int copy_large(struct copying *copying)
{
    struct goblin_request request = {.key = copying->key,
                                     .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                     .on_chunk = take_chunk,
                                     .arg = copying};
    int rc = gb_native_get(copying->reader, &request);
    if (rc == GOBLIN_OK && copying->write_fault == 0) {
        copying->write_fault = goblin_writer_commit(copying->writer, NULL);
    } else {
        goblin_writer_abort(copying->writer);
    }
    copying->writer = NULL;
    struct goblin_info info;
    bool has_expired = gb_native_stat(copying->copy->from, copying->key, &info) == GOBLIN_MISS;
    return rc != GOBLIN_MISS ? rc : has_expired ? 0 : GOBLIN_ECORRUPT;
}

static int copy_small(struct copying *copying, const struct goblin_info *info, uint64_t offset)
{
    int rc = gb_segment_reader_payload(&copying->payloads, offset, info->meta_len + info->size,
                                       copying->buffer);
    if (rc == 0) {
        const struct goblin_put_options options = options_of(info, copying->buffer);
        const struct goblin_slice value = {copying->buffer + info->meta_len, info->size};
        copying->write_fault =
            gb_native_put(copying->copy->to, copying->key, value, &options, NULL);
    }
    return rc;
}

/* The key and its attributes, with a value that fails every read. */
static int copy_as_damaged(struct copying *copying, const struct goblin_info *info)
{
    const struct goblin_put_options options = options_of(info, copying->buffer);
    struct goblin_writer *writer = NULL;
    memset(copying->buffer, 0, SMALL_BYTES);
    int rc = gb_native_writer_begin(&writer, copying->copy->to, copying->key, info->size, &options);
    rc = rc < 0 ? rc : goblin_writer_mark_damaged(writer);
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

/* A cache goes on without an object that is damaged or too large for it. A store that can no longer
 * go back keeps a damaged one as such. A full file system stops both. */
static int judge(struct copying *copying, const struct goblin_info *info, int read, bool bad_block)
{
    const struct gb_copy *copy = copying->copy;
    int written = copying->write_fault;
    bool cache = copy->to->options.mode == GOBLIN_MODE_CACHE;
    if (written < 0) {
        bool too_large = written == GOBLIN_ETOOBIG ||
                         (written == -ENOSPC && info->size > copy->to->options.size_bytes / 4);
        copy->result->dropped += cache && too_large;
        return cache && too_large ? 0 : written;
    }
    if (read == GOBLIN_ECORRUPT && !cache && copy->consumes) {
        return copy_as_damaged(copying, info);
    }
    if (cache && (read == GOBLIN_ECORRUPT || bad_block)) {
        gb_store_log(copy->to, GOBLIN_LOG_ERROR, "an object cannot be copied (%s) and is dropped",
                     goblin_strerror(read));
        copy->result->dropped++;
        copy->result->damaged++;
        return 0;
    }
    return read < 0 ? read : 0;
}

/* The old store is this thread's alone, so an item stays valid without its lock. */
static struct gb_item *find(struct goblin *store, struct goblin_slice key, bool forgets)
{
    struct gb_locked locked;
    gb_index_lock(store->index, gb_index_hash(store->index, key.data, key.len), &locked);
    struct gb_item *item = gb_index_find_locked(&locked, key.data, key.len);
    if (item != NULL && forgets) {
        gb_store_forget_locked(store, &locked, item);
    }
    gb_index_unlock(&locked);
    return item;
}

static int copy_value(struct copying *copying, const struct gb_item *item,
                      const struct goblin_info *info)
{
    copying->write_fault = 0;
    return gb_item_form(item) != GB_FORM_EXTENTS && gb_item_size(item) <= SMALL_BYTES
               ? copy_small(copying, info, gb_place_offset(atomic_load(&item->place)))
               : copy_large(copying);
}

/* Copies the object of a key if it has anything in the segment at hand. */
static int copy_object(struct copying *copying, struct goblin_slice key)
{
    struct goblin *from = copying->copy->from;
    const struct gb_item *item = find(from, key, false);
    if (item == NULL || !gb_relocate_is_in(item, copying->segment->slot)) {
        return 0;
    }
    struct goblin_info info;
    int rc = 0;
    copying->key = key;
    bool current = gb_native_stat(from, key, &info) == GOBLIN_OK;
    if (current && copying->skips) {
        copying->copy->result->dropped++;
    } else if (current) {
        rc = copy_value(copying, item, &info);
        /* As in drive_read.h: a block is bad only if it fails again after other reads worked. */
        bool drive_works = rc == -EIO && gb_trial_reads(from, copying->segment->drive) == 0;
        rc = drive_works ? copy_value(copying, item, &info) : rc;
        rc = judge(copying, &info, rc, drive_works && rc == -EIO);
    }
    if (rc == 0) {
        (void)find(from, key, true);
    }
    return rc;
}

/* ---- one segment --------------------------------------------------------------------------- */

static int take_entry(void *arg, const struct gb_entry *entry)
{
    struct copying *copying = arg;
    if (entry->record.type == GB_RECORD_PUT || entry->record.type == GB_RECORD_EXTENT) {
        copying->fault =
            copy_object(copying, (struct goblin_slice){entry->key, entry->record.key_len});
    }
    return copying->fault < 0 ? -ECANCELED : 0;
}

struct stray {
    uint32_t slot;
    size_t len;
    unsigned char key[GOBLIN_KEY_MAX];
};

static void note_stray(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct stray *stray = arg;
    if (gb_relocate_is_in(item, stray->slot)) {
        stray->len = gb_item_key_len(item);
        memcpy(stray->key, gb_item_key(item), stray->len);
    }
}

/* Objects that the segment's own listing has missed, because it is damaged. */
static int copy_strays(struct copying *copying)
{
    struct stray stray = {.slot = copying->segment->slot};
    uint64_t cursor = 0;
    int rc = 0;
    do {
        uint64_t next = cursor;
        stray.len = 0;
        gb_index_scan_bucket(copying->copy->from->index, &next, note_stray, &stray);
        rc = stray.len > 0 ? copy_object(copying, (struct goblin_slice){stray.key, stray.len}) : 0;
        cursor = stray.len > 0 ? cursor : next;
    } while (rc == 0 && (cursor != 0 || stray.len > 0));
    return rc;
}

static int copy_segment(struct copying *copying, struct gb_segment *segment)
{
    struct gb_segments *segments = &copying->copy->from->segments;
    struct gb_segment_reader records;
    uint64_t used = 0;
    bool sealed = false;
    copying->segment = segment;
    int rc = gb_segment_reader_open(&copying->payloads, segments, segment);
    if (rc < 0) {
        return rc;
    }
    if (gb_segment_reader_open(&records, segments, segment) == 0) {
        (void)gb_segment_reader_records(&records, take_entry, copying, &used, &sealed);
        gb_segment_reader_close(&records);
    }
    rc = copying->fault;
    rc = rc == 0 && atomic_load(&segment->live_bytes) > 0 ? copy_strays(copying) : rc;
    gb_segment_reader_close(&copying->payloads);
    return rc;
}

/* ---- all segments -------------------------------------------------------------------------- */

/* Removes the files of the segments that hold nothing any more, once their copies are durable. */
static int release(const struct gb_copy *copy)
{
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
            rc = rc < 0 ? rc : io->ops->unlink(io, path);
        }
    }
    gb_segments_hope(&copy->to->segments);
    return rc < 0 ? rc : 0;
}

static int by_age(const void *a, const void *b)
{
    uint64_t x = (*(struct gb_segment *const *)a)->generation;
    uint64_t y = (*(struct gb_segment *const *)b)->generation;
    return (x > y) - (x < y);
}

static int copy_in_order(struct copying *copying, struct gb_segment **order)
{
    const struct gb_copy *copy = copying->copy;
    struct gb_segments *segments = &copy->from->segments;
    for (uint32_t i = 0; i < segments->count; i++) {
        order[i] = &segments->table[i];
    }
    qsort(order, segments->count, sizeof(struct gb_segment *), by_age);
    const uint64_t total = gb_segments_live_bytes(segments);
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < segments->count; i++) {
        if (copy->consumes && i % (segments->count / GB_RESIZE_STEPS + 1) == 0) {
            rc = release(copy);
        }
        if (rc < 0 || atomic_load(&order[i]->live_bytes) == 0) {
            continue;
        }
        uint64_t left = gb_segments_live_bytes(segments);
        copying->skips = copy->to->options.mode == GOBLIN_MODE_CACHE &&
                         left > copy->to->options.size_bytes + segments->segment_bytes;
        if (copy->options->on_progress != NULL) {
            copy->options->on_progress(copy->options->arg, total - left, total);
        }
        rc = copy_segment(copying, order[i]);
    }
    return rc;
}

int gb_resize_copy(const struct gb_copy *copy)
{
    const struct goblin_reader_options options = {.buffers = 4, .requests = 1};
    struct copying *copying = calloc(1, sizeof(*copying));
    struct gb_segment **order = calloc(copy->from->segments.count, sizeof(struct gb_segment *));
    int rc = -ENOMEM;
    if (copying != NULL && order != NULL) {
        copying->copy = copy;
        rc = gb_native_reader_create(&copying->reader, copy->from, &options);
        rc = rc < 0 ? rc : copy_in_order(copying, order);
        goblin_reader_destroy(copying->reader);
    }
    free(order);
    free(copying);
    return rc;
}
