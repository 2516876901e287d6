/*
 * Writes checkpoints; checkpoint_load.c reads them. A checkpoint is a copy of the index on disk;
 * docs/internals/format.md defines its bytes.
 *
 * Problem: Rebuilding the index from the log means reading the summaries of every segment. After
 * the loss of a drive, the log also no longer shows which objects are current.
 *
 * Method: The writer lists the sealed segments that the checkpoint covers, and then walks the index
 * in small steps while the store keeps running. Both lists go into checksummed chunks, in a
 * copy on each of up to two drives. The loader verifies the copies and loads the newest complete
 * one. It takes only objects in covered segments; replay supplies the others. A clean close can
 * also save the resident bytes, hottest first (heads.h).
 *
 * Invariants:
 * - A copy is written under a temporary name, synced and renamed, so it is complete or absent.
 * - The log is synced before the rename, so every record that a checkpoint refers to is durable.
 * - A segment is covered only while it has the generation that the checkpoint lists.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "base/assert.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/log/batches.h"
#include "engine/recovery/heads.h"
#include "engine/recovery/recover.h"
#include "engine/util/error_kinds.h"

#define CHUNK_TARGET (256 * GB_KIB)
#define SYNC_BYTES   (8 * GB_MIB) /* sync this often, so that other syncs wait for little data */

int gb_checkpoint_path(const struct gb_drive *drive, const char *suffix, char *path, size_t len)
{
    int n = snprintf(path, len, "%s/" GB_CHECKPOINT_NAME "%s", drive->dir, suffix);
    return n > 0 && (size_t)n < len ? 0 : -ENAMETOOLONG;
}

/* One copy of the checkpoint that is being written. A copy that fails is abandoned, and writing
 * continues as long as another copy is left. */
struct checkpoint_copy {
    const struct gb_drive *drive;
    struct gb_file *file;
    int error;
};

/* State of a checkpoint that is being written. All copies get the same bytes. */
struct checkpoint_output {
    struct goblin *store;
    struct checkpoint_copy copies[GB_CHECKPOINT_COPIES];
    unsigned copy_count;
    uint64_t offset;
    uint64_t salt;
    uint64_t settled;      /* batches up to this one are complete; later ones are left to replay */
    uint64_t replay_start; /* the next open replays no segment of an older generation */
    uint64_t number;       /* number of the chunk that is being filled */
    enum gb_chunk_kind kind;
    uint64_t count;        /* segments or objects in that chunk */
    unsigned char *buffer; /* chunk header, then body; write_locked frees it */
    size_t len;            /* bytes in the body */
    size_t capacity;
    int error;
};

/* Returns 0 if at least one copy has had no error, or else the error of the first copy. */
static int check_copies(const struct checkpoint_output *output)
{
    GB_DEV_ASSERT(output->copy_count > 0 && output->copy_count <= GB_CHECKPOINT_COPIES);
    for (unsigned i = 0; i < output->copy_count; i++) {
        if (output->copies[i].error >= 0) {
            return 0;
        }
    }
    return output->copies[0].error;
}

/* Appends the bytes to every copy that has not failed. Returns an error once all have failed. */
static int write_to_copies(struct checkpoint_output *output, const void *bytes, size_t len)
{
    for (unsigned i = 0; i < output->copy_count; i++) {
        struct checkpoint_copy *copy = &output->copies[i];
        if (copy->error < 0) {
            continue;
        }
        int64_t n = copy->file->io->ops->file_write(copy->file, bytes, len, output->offset);
        copy->error = n < 0 ? (int)n : 0;
        gb_store_count_write(output->store, len, n);
        if (n >= 0 && (output->offset + len) / SYNC_BYTES > output->offset / SYNC_BYTES) {
            copy->error = copy->file->io->ops->file_sync(copy->file);
            gb_store_count_sync(output->store);
            (void)copy->file->io->ops->file_advise_away(copy->file);
        }
    }
    output->offset += len;
    return check_copies(output);
}

/* Writes the current chunk and starts the next. Skips an empty chunk, except for the end chunk. */
static void flush_chunk(struct checkpoint_output *output)
{
    if (output->error < 0 || (output->count == 0 && output->kind != GB_CHUNK_END)) {
        return;
    }
    GB_DEV_ASSERT((output->count == 0) == (output->len == 0));
    GB_DEV_ASSERT(GB_CHUNK_HEADER + output->len <= output->capacity);
    struct gb_chunk_header header = {
        .kind = output->kind,
        .len = (uint32_t)output->len,
        .count = output->kind == GB_CHUNK_END ? output->number : output->count,
        .number = output->number,
    };
    gb_chunk_encode(&header, output->buffer + GB_CHUNK_HEADER, output->salt, output->buffer);
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): write_locked frees the buffer */
    output->error = write_to_copies(output, output->buffer, GB_CHUNK_HEADER + output->len);
    output->number++;
    output->count = 0;
    output->len = 0;
}

static void flush_chunk_if_full(struct checkpoint_output *output)
{
    if (output->len >= CHUNK_TARGET) {
        flush_chunk(output);
    }
}

/* Returns space for `need` more bytes at the end of the chunk, or NULL after an error. Does no I/O,
 * because the caller may hold a lock. */
static unsigned char *reserve_in_chunk(struct checkpoint_output *output, size_t need)
{
    if (GB_CHUNK_HEADER + output->len + need > output->capacity) {
        size_t capacity = GB_CHUNK_HEADER + gb_max(CHUNK_TARGET, output->len + need);
        unsigned char *buffer = realloc(output->buffer, capacity);
        if (buffer == NULL) {
            output->error = -ENOMEM;
            return NULL;
        }
        output->buffer = buffer;
        output->capacity = capacity;
    }
    return output->error < 0 ? NULL : output->buffer + GB_CHUNK_HEADER + output->len;
}

/* Adds the segment to the chunk if the checkpoint covers it. Returns true to stop the visit after
 * an error. */
static bool add_segment(void *arg, struct gb_segment *segment)
{
    struct checkpoint_output *output = arg;
    GB_ASSERT_LOCKED(&output->store->segments.lock);
    GB_DEV_ASSERT(output->kind == GB_CHUNK_SEGMENTS);
    /* List an emptied segment too: if its headers could not be wiped, recovery must know that none
     * of its records is current. */
    bool empty = gb_segment_status_awaits_wipe(segment->status);
    /* Leave a segment with an unsettled batch to replay, unless replay will never read it. */
    bool replayed = atomic_load(&segment->batch) > output->settled &&
                    segment->generation >= output->replay_start;
    if (!empty && (segment->status != GB_SEGMENT_SEALED || replayed)) {
        return false;
    }
    unsigned char *to = reserve_in_chunk(output, GB_SEGMENT_STATE_SIZE);
    if (to == NULL) {
        return true;
    }
    const struct gb_segment_state state = {
        .slot = segment->slot,
        .generation = segment->generation,
        .live_bytes = atomic_load(&segment->live_bytes),
        .used_bytes = segment->used_bytes,
    };
    gb_segment_state_encode(&state, to);
    output->len += GB_SEGMENT_STATE_SIZE;
    output->count++;
    return false;
}

static void write_segments(struct checkpoint_output *output)
{
    output->kind = GB_CHUNK_SEGMENTS;
    (void)gb_segments_visit(&output->store->segments, 0, add_segment, output);
    flush_chunk(output);
}

/* Returns the size in bytes of the item's encoded extent list, or 0 if it has no extents. */
static uint32_t extent_list_bytes(const struct gb_item *item)
{
    uint32_t side = gb_item_side_len(item);
    return side > 0 ? side - GB_EXTENTS_HEADER : 0;
}

/* Encodes the item as a PUT entry with its current attributes, without the extent list, and returns
 * the length. `epoch` is the aging period of the access counts, not the store's epoch. */
static size_t encode_item(const struct gb_item *item, uint32_t epoch, unsigned char *to)
{
    GB_DEV_ASSERT(!gb_item_ram_only(item));
    uint64_t packed = gb_item_expiry_meta(item);
    uint8_t accesses = atomic_load_explicit(&item->accesses, memory_order_relaxed);
    struct gb_entry entry = {
        .record = {.type = GB_RECORD_PUT,
                   .key_len = (uint16_t)gb_item_key_len(item),
                   .meta_len = (uint16_t)gb_meta_len_of(packed),
                   .extent_count = extent_list_bytes(item) / GB_EXTENT_SIZE,
                   .sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed),
                   .size = gb_item_size(item)},
        .key = gb_item_key(item),
        .place = atomic_load_explicit(&item->place, memory_order_relaxed),
        .resident = gb_item_resident(item),
        .heat = gb_heat_aged(accesses, epoch), /* the next run begins in aging period 0 */
    };
    gb_item_fill_record(item, &entry.record);
    return gb_entry_encode(&entry, to);
}

size_t gb_checkpoint_entry_bytes(const struct gb_item *item)
{
    unsigned char scratch[GB_ENTRY_MAX];
    return encode_item(item, 0, scratch) + extent_list_bytes(item);
}

/* Adds an object and its extent list to the chunk. Skips objects that are in RAM only. */
static void add_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct checkpoint_output *output = arg;
    GB_DEV_ASSERT(output->kind == GB_CHUNK_OBJECTS);
    uint32_t list_bytes = extent_list_bytes(item);
    unsigned char *to =
        gb_item_ram_only(item) ? NULL : reserve_in_chunk(output, GB_ENTRY_MAX + list_bytes);
    if (to == NULL) {
        return;
    }
    uint32_t epoch = atomic_load_explicit(&output->store->residency.epoch, memory_order_relaxed);
    size_t n = encode_item(item, epoch, to);
    GB_DEV_ASSERT(n <= GB_ENTRY_MAX);
    memcpy(to + n, gb_item_side(item) + GB_EXTENTS_HEADER, list_bytes);
    output->len += n + list_bytes;
    output->count++;
}

/* Writes the head block, the segment chunks, the object chunks and the end chunk. */
static int write_file(struct checkpoint_output *output, bool clean, bool heads)
{
    struct goblin *store = output->store;
    unsigned char block[GB_BLOCK];
    /* This must precede both the listing below and the caller's goblin_sync. */
    output->settled = gb_batches_prepare_settle(store);
    struct gb_checkpoint_head head = {
        .sequence = atomic_load(&store->sequence),
        .salt = output->salt,
        .epoch = store->epoch,
        .settled = output->settled,
        .clean = clean,
        .heads = heads,
    };
    memcpy(head.store_id, store->segments.store_id, sizeof(head.store_id));
    gb_checkpoint_head_encode(&head, block);
    int rc = write_to_copies(output, block, sizeof(block));
    if (rc < 0) {
        return rc;
    }
    write_segments(output);
    output->kind = GB_CHUNK_OBJECTS;
    struct gb_catalog_cursor cursor = {};
    for (bool more = true; more && output->error == 0;) {
        more = gb_catalog_step(store, &cursor, add_item, output);
        /* Write only between steps, when no bucket is locked. */
        flush_chunk_if_full(output);
    }
    flush_chunk(output);
    output->kind = GB_CHUNK_END;
    if (output->error == 0 && reserve_in_chunk(output, 8) != NULL) {
        flush_chunk(output);
    }
    return output->error;
}

/* Creates the temporary file of a copy. Removes the drive's old checkpoint first if both do not
 * fit. */
static int open_copy(struct goblin *store, struct checkpoint_copy *copy)
{
    GB_ASSERT_LOCKED(&store->checkpoint_lock);
    char path[4096];
    if (gb_checkpoint_must_replace(store, copy->drive) &&
        gb_checkpoint_path(copy->drive, "", path, sizeof(path)) == 0) {
        (void)store->io->ops->unlink(store->io, path); /* a crash now means a longer recovery */
    }
    int rc = gb_checkpoint_path(copy->drive, GB_CHECKPOINT_NEW, path, sizeof(path));
    if (rc == 0) {
        /* Remove any file that an outage left: its next sync would report the old error. */
        (void)store->io->ops->unlink(store->io, path);
        rc = gb_drive_open_file(copy->drive, path, GB_OPEN_CREATE, &copy->file);
    }
    return rc == 0 ? store->io->ops->file_truncate(copy->file, 0) : rc;
}

/* Syncs and closes a copy, and durably renames it to its final name. A copy that has failed is only
 * closed. Returns 0 or the copy's error. */
static int finish_copy(struct goblin *store, struct checkpoint_copy *copy)
{
    char path[4096];
    char path_new[4096];
    const struct gb_io_ops *ops = store->io->ops;
    int rc = copy->error;
    if (rc >= 0) {
        rc = ops->file_sync(copy->file);
        gb_store_count_sync(store);
    }
    if (copy->file != NULL) {
        (void)ops->file_advise_away(copy->file);
        ops->file_close(copy->file);
        copy->file = NULL;
    }
    int path_rc = gb_checkpoint_path(copy->drive, GB_CHECKPOINT_NEW, path_new, sizeof(path_new));
    if (gb_error_is_no_space(rc) && path_rc == 0) {
        (void)ops->unlink(store->io, path_new); /* free the space for the log */
    }
    rc = rc < 0 ? rc : path_rc;
    if (rc >= 0) {
        rc = gb_checkpoint_path(copy->drive, "", path, sizeof(path));
    }
    if (rc >= 0) {
        rc = ops->rename(store->io, path_new, path);
    }
    if (rc < 0) {
        return rc;
    }
    return ops->sync_dir(store->io, copy->drive->dir);
}

/* Opens a copy on each of the first GB_CHECKPOINT_COPIES drives that are present. */
static void begin_copies(struct checkpoint_output *output)
{
    struct goblin *store = output->store;
    for (unsigned i = 0; i < store->drive_count && output->copy_count < GB_CHECKPOINT_COPIES; i++) {
        if (!store->drives[i].missing) {
            struct checkpoint_copy *copy = &output->copies[output->copy_count++];
            *copy = (struct checkpoint_copy){.drive = &store->drives[i]};
            copy->error = open_copy(store, copy);
        }
    }
}

/* Removes older checkpoints from the drives that got no copy. A failure is harmless, because the
 * loader prefers the newer checkpoint. */
static void remove_older_copies(const struct checkpoint_output *output)
{
    struct goblin *store = output->store;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        bool written = false;
        for (unsigned c = 0; c < output->copy_count; c++) {
            if (output->copies[c].drive == drive) {
                written = true;
            }
        }
        char path[4096];
        if (!written && !drive->missing && gb_checkpoint_path(drive, "", path, sizeof(path)) == 0) {
            (void)store->io->ops->unlink(store->io, path);
        }
    }
}

/* Finishes every copy and logs the failures. Returns 0 if at least one copy is in place. */
static int end_copies(struct checkpoint_output *output)
{
    /* Only a complete file may replace the last checkpoint. */
    GB_ASSERT(check_copies(output) < 0 || (output->kind == GB_CHUNK_END && output->error == 0));
    for (unsigned i = 0; i < output->copy_count; i++) {
        struct checkpoint_copy *copy = &output->copies[i];
        copy->error = finish_copy(output->store, copy);
        if (copy->error < 0 && gb_device_may_log(output->store, GB_LINES_WRITES)) {
            gb_store_log(output->store, GOBLIN_LOG_ERROR, "checkpoint in %s failed: %s",
                         copy->drive->dir, goblin_strerror(copy->error));
        }
    }
    int rc = check_copies(output);
    if (rc >= 0) {
        remove_older_copies(output);
    }
    return rc;
}

/* Writes a checkpoint. The caller holds `checkpoint_lock`. */
static int write_locked(struct goblin *store, enum gb_checkpoint_kind kind)
{
    GB_ASSERT_LOCKED(&store->checkpoint_lock);
    GB_DEV_ASSERT(!store->options.read_only);
    /* An open writes its checkpoint just before it raises the replay start above every segment. */
    struct checkpoint_output output = {
        .store = store,
        .replay_start =
            kind == GB_CHECKPOINT_AT_OPEN ? UINT64_MAX : store->drives[0].identity.floor,
    };
    if (getrandom(&output.salt, sizeof(output.salt), 0) != sizeof(output.salt)) {
        return -EIO;
    }
    bool heads = kind == GB_CHECKPOINT_CLEAN && store->heads_dir != NULL &&
                 gb_heads_write(store, output.salt) == 0;
    begin_copies(&output);
    int rc = check_copies(&output);
    if (rc == 0) {
        rc = write_file(&output, kind != GB_CHECKPOINT_RUNNING, heads);
    }
    /* The records that the entries refer to must be durable before the checkpoint is. */
    if (rc == 0) {
        rc = goblin_sync(store);
        /* The objects that it omits as evicted must stay away when it is gone. */
        gb_pending_file_sync_watermarks(store);
    }
    /* Mark all copies as failed, so that none is renamed. */
    for (unsigned i = 0; rc < 0 && i < output.copy_count; i++) {
        output.copies[i].error = output.copies[i].error < 0 ? output.copies[i].error : rc;
    }
    free(output.buffer);
    rc = end_copies(&output);
    if (rc >= 0) {
        uint64_t copies = 0;
        for (unsigned i = 0; i < output.copy_count; i++) {
            if (output.copies[i].error >= 0) {
                copies++;
            }
        }
        atomic_store(&store->checkpoint_bytes, copies * output.offset);
        gb_counters_add_shared(&store->counters, GB_COUNT_checkpoints, 1);
    }
    return rc;
}

int gb_checkpoint_write(struct goblin *store, enum gb_checkpoint_kind kind)
{
    if (store->cleaning.shed.active) {
        return 0; /* the index lacks objects that the log has */
    }
    (void)pthread_mutex_lock(&store->checkpoint_lock);
    int rc = write_locked(store, kind);
    (void)pthread_mutex_unlock(&store->checkpoint_lock);
    return rc < 0 ? rc : 0;
}

int goblin_checkpoint(struct goblin *store)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.read_only) {
        return -EROFS;
    }
    int rc = gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING);
    return rc < 0 ? rc : GOBLIN_OK;
}
