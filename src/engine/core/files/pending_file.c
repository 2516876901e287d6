/* Writes entries of the file PENDING, and raises the watermarks that are stored there. */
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

/* The hash is stored first: if the process is killed between the two stores,
 * the new hash with the old sequence number can only drop the key that is being changed. */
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

static void put_watermark(struct goblin *store, unsigned lane, uint64_t sequence)
{
    if (store->pending.file != NULL) {
        (void)gb_pending_file_put(store, GB_PENDING_OVERFLOW_MARKS + lane,
                                  gb_pending_watermark_hash(store->segments.store_id, lane),
                                  sequence);
    }
}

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
