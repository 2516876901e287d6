/*
 * The file PENDING of a running store (docs/adr/0031): what the open after a kill needs to know so
 * that no key returns to an older state. It holds the rings of buffered changes (log/pending.h) and
 * the horizons.
 *
 * A lane's horizon is a sequence. Eviction writes no record, so an object may be evicted only if
 * the horizon has reached it, and an open that relies on the log drops everything up to there.
 *
 * Writing an entry may wait for the file system. It is never done under a bucket's lock or the
 * residency lock.
 */
#ifndef GB_ENGINE_PENDING_FILE_H
#define GB_ENGINE_PENDING_FILE_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/disk/config.h"
#include "engine/io/io_map.h"

struct goblin;

struct gb_horizons {
    pthread_mutex_t lock; /* held while one is raised */
    /* Stored (release) after the file has them. */
    _Atomic uint64_t of_lane[GB_LANES_MAX];
    _Atomic uint64_t of_all; /* no lane's is lower */
};

struct gb_pending_list {
    struct gb_file *file; /* NULL: nothing is listed */
    struct gb_mapping mapping;
    uint32_t ring; /* entries for each lane */
    _Atomic bool warned;
    struct gb_horizons horizons;
};

void gb_pending_file_init(struct gb_pending_list *pending);
void gb_pending_file_fini(struct gb_pending_list *pending);

/* Writes the entry at `index`. A failure is logged. */
void gb_pending_file_put(struct goblin *store, uint64_t index, uint64_t hash, uint64_t sequence);

/* Logs, once, that the file cannot be written. */
void gb_pending_file_warn(struct goblin *store, int fault);

/* Raises the horizon of one lane, or of all, to at least `sequence`. */
void gb_pending_file_raise(struct goblin *store, unsigned lane, uint64_t sequence);
void gb_pending_file_raise_all(struct goblin *store, uint64_t sequence);

/* Writes the horizons that recovery found or raised. Once the file is open. */
void gb_pending_file_put_horizons(struct goblin *store);

#endif
