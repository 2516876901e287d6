/*
 * Writes the file PENDING (docs/adr/0031). The open after a kill of the process reads this file to
 * make sure that no key returns to an older value. The kernel's page cache keeps it when the
 * process dies.
 *
 * A store appends records to several logs, its *lanes*, and every record gets a rising *sequence*
 * number. The file is an array of *entries*, each a hash and a sequence number, and has two uses:
 * - The *change list* (log/pending.h) has a *ring* of entries for each lane. They name the keys
 *   whose changes were acknowledged while their records were still in a buffer. Recovery drops such
 *   a key if the log lacks its change.
 * - Each lane has a *watermark*, and an open that replays the log drops the lane's objects up to
 *   that sequence number. Most evictions write no record, so recovery would otherwise find the
 *   object in the log again. For example, the object written at 500 is evicted only after the
 *   watermark has reached 500.
 *
 * Blocks: writing an entry may wait for the file system, so it is never done under the lock of an
 * index bucket, or the lock for freeing memory (the residency lock).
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
    /* Watermarks that hide records of the log, but not the objects of a checkpoint, a saved copy of
     * the index (recovery/unwritten.c). Set by the open. */
    uint64_t of_replay[GB_LANES_MAX];
};

struct gb_pending_list {
    struct gb_file *file; /* NULL: the store keeps no change list */
    struct gb_mapping mapping;
    uint32_t ring; /* number of entries in each lane's ring */
    _Atomic bool warned;
    struct gb_watermarks watermarks;
    /* Unless `lose_writes_on_kill` is set, this file saves the buffered records, and replaces the
     * rings. */
    struct gb_blocks_file blocks;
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

/* The open file is on the store's first drive. This makes a lane's watermark durable on `drive`, so
 * that the records there do not depend on the first drive for it. Returns 0 or an error. Threads:
 * the cleaner, which frees disk space in the background. */
int gb_pending_file_persist_watermark(struct goblin *store, unsigned drive, unsigned lane);

#endif
