/*
 * Writes the file PENDING. If the process is killed, the store's log lacks the latest changes, so
 * recovery could bring back old values and evicted objects. PENDING shows recovery which objects to
 * drop instead. The file is an array of 16-byte *entries*, each a hash and a sequence number. The
 * kernel's page cache keeps it when the process dies, so most writes need no sync.
 *
 * A store appends records to several logs, its *lanes*, and every record gets a rising *sequence*
 * number. There are four kinds of entry:
 * - An entry with the hash of a key notes a change that was acknowledged while its record was still
 *   in a buffer. Recovery drops the key if the log lacks that change.
 * - A lane's *overflow mark* shows that the lane ran out of entries, and overwrote one that was
 *   still needed. Recovery then drops every object that the lost entry could have named.
 * - A lane's *watermark* covers a cache's evictions, most of which write no record. Recovery drops
 *   all of the lane's objects up to that sequence number, whether or not they were evicted. For
 *   example, the object written at 500 may be evicted only once the watermark is at least 500;
 *   otherwise it would return after a kill. Eviction proceeds from the oldest record, and first
 *   rewrites the objects that are to stay, which gives them numbers above the watermark.
 * - A lane's *replay watermark* makes recovery ignore the log's objects up to it, but not those in
 *   a *checkpoint*, a saved copy of the index. It exists because releases up to 0.5 raised the
 *   watermark past objects that they kept. An open that finds such objects after a clean close
 *   turns the watermark into a replay watermark, so that a later kill does not drop them.
 *
 * Reserved hashes identify the last three kinds (format/format_pending.h). pending_file.h describes
 * the calls.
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

/* The hash must reach the file before the sequence number. gb_io_map_write guarantees that: it
 * copies an aligned 16-byte entry into the mapped file with two volatile 8-byte stores, in order,
 * or uses one system call if there is no mapping. A kill between the two stores leaves the new hash
 * with the old number. At worst, recovery then drops the key that was being changed. In the other
 * order, it could drop the unrelated key of the old entry. */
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

/* Writes a watermark to its entry. The file begins with GB_PENDING_OVERFLOW_MARKS overflow marks,
 * and the watermarks follow them. For a replay watermark, `lane` is the lane's number plus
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
    /* If PENDING is newer than the log, a watermark may exceed the store's last sequence number.
     * Lower it to that number. Otherwise new objects would get numbers below the watermark, and the
     * next recovery would drop them. */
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

/* A store may have several drives, and the other functions write only the PENDING on the first.
 * This one writes and syncs a lane's watermark in the PENDING on `drive`, and creates that file if
 * necessary. Recovery reads the files of all drives, so it finds the watermark even if the first
 * drive is lost. Returns 0 or an error. */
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
