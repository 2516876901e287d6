/*
 * Writes the file PENDING (docs/adr/0031). The open after a kill reads this file to make sure that
 * no key returns to an older value. It holds the change list (log/pending.h) and the watermarks.
 *
 * Each lane has a watermark, which is a sequence number. Most evictions write no record, so
 * recovery would find the object in the log again. Such an object is therefore evicted only after
 * the watermark has reached its sequence number, and an open that replays the log drops all objects
 * up to the watermark.
 *
 * Blocks: writing an entry may wait for the file system, so it is never done under a bucket lock or
 * the residency lock.
 */
#ifndef GB_ENGINE_PENDING_FILE_H
#define GB_ENGINE_PENDING_FILE_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/core/files/blocks_file.h"
#include "engine/disk/config.h"
#include "engine/io/io_map.h"

struct goblin;

struct gb_watermarks {
    pthread_mutex_t lock; /* held while a watermark is raised */
    /* Each is stored (release) only after it has been written to the file. */
    _Atomic uint64_t of_lane[GB_LANES_MAX];
    /* Watermarks that apply to the log, but not to checkpoints (recovery/unwritten.c). Set by the
     * open. */
    uint64_t of_replay[GB_LANES_MAX];
};

struct gb_pending_list {
    struct gb_file *file; /* NULL: the store keeps no change list */
    struct gb_mapping mapping;
    uint32_t ring; /* number of entries in each lane's ring */
    _Atomic bool warned;
    struct gb_watermarks watermarks;
    struct gb_blocks_file blocks; /* with `kill_safe`, it takes the changes instead of the rings */
};

void gb_pending_file_init(struct gb_pending_list *pending);
void gb_pending_file_fini(struct gb_pending_list *pending);

/* Writes the entry at position `index` of the file. Returns 0, or an error that it has logged. */
int gb_pending_file_put(struct goblin *store, uint64_t index, uint64_t hash, uint64_t sequence);

/* Logs that the file cannot be written, on the first call only. */
void gb_pending_file_warn(struct goblin *store, int error);

/* Raises the watermark of a lane to at least `sequence`. */
void gb_pending_file_raise(struct goblin *store, unsigned lane, uint64_t sequence);

/* Writes the watermarks that recovery found or raised. Called once the file is open. */
void gb_pending_file_put_watermarks(struct goblin *store);

/* Makes the watermarks survive a power loss, if it can. */
void gb_pending_file_sync_watermarks(struct goblin *store);

/* Makes a lane's watermark durable in the file of one drive, so that the segments there do not
 * depend on the first drive for it. Returns 0 or an error. Threads: the cleaner. */
int gb_pending_file_persist_watermark(struct goblin *store, unsigned drive, unsigned lane);

#endif
