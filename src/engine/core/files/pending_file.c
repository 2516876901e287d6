/*
 * Writes the file PENDING, which shows the open after a kill which objects it must drop, so that no
 * key returns to an older value. The file is an array of 16-byte *entries*, each a hash and a
 * sequence number. The kernel's page cache keeps it when the process dies, so most writes need no
 * sync.
 *
 * A store appends records to several logs, its *lanes*, and every record gets a rising *sequence*
 * number. There are two main kinds of entry:
 * - An entry with the hash of a key notes a change that was acknowledged while its record was still
 *   in a buffer. Recovery drops the key if the log lacks that change.
 * - A lane's *watermark* covers evictions, most of which write no record. Recovery drops the lane's
 *   objects up to that sequence number. For example, the object written at 500 may be evicted only
 *   once the watermark is at least 500; otherwise it would return after a kill.
 *
 * A lane also has a *replay watermark*, which hides only records of the log, and not the objects of
 * a *checkpoint*, a saved copy of the index. Special hashes identify both kinds of watermark
 * (format/format_pending.h). pending_file.h describes the calls.
 */
#include "engine/core/files/pending_file.h"

#include <endian.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/disk/drive_files.h"
#include "engine/format/format_pending.h"

void gb_pending_file_init(struct gb_pending_list *pending)
{
    (void)pthread_mutex_init(&pending->watermarks.lock, NULL);
}

void gb_pending_file_fini(struct gb_pending_list *pending)
{
    (void)pthread_mutex_destroy(&pending->watermarks.lock);
}

void gb_pending_file_warn(struct goblin *store, int error)
{
    if (!atomic_exchange(&store->pending.warned, true)) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "the file " GB_PENDING_NAME
                     " cannot be written (%s): changes are slower, because each waits for the "
                     "drive, and evicted objects may return after a kill",
                     goblin_strerror(error));
    }
}

/* The hash is stored before the sequence number. If the process is killed between the two stores,
 * the entry has the new hash with the old number. At worst, recovery then drops the key that was
 * being changed. In the other order, it could drop the unrelated key of the old entry. */
int gb_pending_file_put(struct goblin *store, uint64_t index, uint64_t hash, uint64_t sequence)
{
    struct gb_pending_list *pending = &store->pending;
    const uint64_t entry[2] = {htole64(hash), htole64(sequence)};
    int rc = gb_io_map_write(&pending->mapping, pending->file, index * sizeof(entry), entry,
                             sizeof(entry));
    if (rc < 0) {
        gb_pending_file_warn(store, rc);
    }
    return rc;
}

/* ---- watermarks ------------------------------------------------------------------------------ */

/* Writes a watermark to its entry. The watermarks follow the first GB_PENDING_OVERFLOW_MARKS
 * entries of the file. For a replay watermark, `lane` is the lane's number plus
 * GB_PENDING_REPLAY_WATERMARKS. */
static void put_watermark(struct goblin *store, unsigned lane, uint64_t sequence)
{
    if (store->pending.file != NULL) {
        (void)gb_pending_file_put(store, GB_PENDING_OVERFLOW_MARKS + lane,
                                  gb_pending_watermark_hash(store->segments.store_id, lane),
                                  sequence);
    }
}

/* Writes the file first, so that a thread which sees the new watermark in RAM may evict at once. */
static void raise_locked(struct goblin *store, unsigned lane, uint64_t sequence)
{
    GB_ASSERT_LOCKED(&store->pending.watermarks.lock);
    _Atomic uint64_t *watermark = &store->pending.watermarks.of_lane[lane];
    if (sequence > atomic_load_explicit(watermark, memory_order_relaxed)) {
        put_watermark(store, lane, sequence);
        atomic_store_explicit(watermark, sequence, memory_order_release);
    }
}

void gb_pending_file_raise(struct goblin *store, unsigned lane, uint64_t sequence)
{
    struct gb_watermarks *watermarks = &store->pending.watermarks;
    if (sequence > atomic_load_explicit(&watermarks->of_lane[lane], memory_order_acquire)) {
        (void)pthread_mutex_lock(&watermarks->lock);
        raise_locked(store, lane, sequence);
        (void)pthread_mutex_unlock(&watermarks->lock);
    }
}

/* Writes and syncs the watermarks that recovery has found or raised. */
void gb_pending_file_put_watermarks(struct goblin *store)
{
    /* The file may come from a later state of the store than the log. Limit its watermarks, so that
     * they do not cover objects that are stored from now on. */
    uint64_t last_sequence = atomic_load(&store->sequence);
    for (unsigned lane = 0; lane < store->lane_count; lane++) {
        put_watermark(store, GB_PENDING_REPLAY_WATERMARKS + lane,
                      gb_min(store->pending.watermarks.of_replay[lane], last_sequence));
        _Atomic uint64_t *watermark = &store->pending.watermarks.of_lane[lane];
        atomic_store(watermark, gb_min(atomic_load(watermark), last_sequence));
        put_watermark(store, lane, atomic_load(watermark));
    }
    /* A power loss must neither bring back what this open has dropped, nor drop what it has
     * kept. */
    gb_pending_file_sync_watermarks(store);
}

void gb_pending_file_sync_watermarks(struct goblin *store)
{
    bool any = false;
    for (unsigned lane = 0; lane < store->lane_count; lane++) {
        if (atomic_load(&store->pending.watermarks.of_lane[lane]) > 0 ||
            store->pending.watermarks.of_replay[lane] > 0) {
            any = true;
        }
    }
    if (any && store->pending.file != NULL) {
        (void)store->io->ops->file_sync(store->pending.file);
        gb_store_count_sync(store);
    }
}

/* The open file is on the store's first drive. This also makes a lane's watermark durable on
 * `drive`, so that it still hides the records there if the first drive is lost. Returns 0 or an
 * error. */
int gb_pending_file_persist_watermark(struct goblin *store, unsigned drive, unsigned lane)
{
    const struct gb_io_ops *ops = store->io->ops;
    struct gb_file *file = NULL;
    int rc = gb_drive_open_named(&store->drives[drive], GB_PENDING_NAME, GB_OPEN_CREATE, &file);
    if (rc < 0) {
        return rc;
    }
    const uint64_t entry[2] = {htole64(gb_pending_watermark_hash(store->segments.store_id, lane)),
                               htole64(atomic_load(&store->pending.watermarks.of_lane[lane]))};
    int64_t n = ops->file_write(file, entry, sizeof(entry),
                                (GB_PENDING_OVERFLOW_MARKS + lane) * sizeof(entry));
    rc = n < 0 ? (int)n : ops->file_sync(file);
    gb_store_count_sync(store);
    ops->file_close(file);
    if (rc < 0) {
        return rc;
    }
    return ops->sync_dir(store->io, store->drives[drive].dir);
}
