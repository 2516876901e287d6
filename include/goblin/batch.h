/*
 * Batches: puts and deletes of several keys that become visible together and survive a crash
 * together.
 *
 * - Visibility. A thread that has seen one change of a batch sees all of them from then on, in
 *   gets of every kind, scans and iterations. Reads are not snapshots, though: each key is looked
 *   up at its own moment, so a caller can read one key before the batch and another after it.
 * - Crashes. At any durability, a crash of the process or the machine leaves all of a batch or
 *   none of it, apart from keys that were overwritten since. A batch acknowledged as
 *   GOBLIN_DURABILITY_WRITTEN or _SYNCED is as safe as a put with that durability.
 * - Errors. After an error nothing of the batch is stored, unless the error reports only that its
 *   durability was not reached.
 * - Afterwards its objects are independent: each can be replaced or deleted, expire, or be evicted
 *   from a cache. The loss of a drive loses the objects on it, whether or not they came in a batch.
 * - Admission does not apply: a batch is always written, and can overdraw the write budget.
 */
#ifndef GOBLIN_BATCH_H
#define GOBLIN_BATCH_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

#define GOBLIN_BATCH_MAX 4096u /* changes in one batch */

/* The limits of a *short* batch: its changes, and the bytes of their keys, metadata and values. */
#define GOBLIN_BATCH_SHORT_MAX   32u
#define GOBLIN_BATCH_SHORT_BYTES 32768u

/* One put or delete. `options` may be NULL, for all zero. Its durability and nowait are ignored. */
struct goblin_change {
    struct goblin_slice key;
    struct goblin_slice value; /* of a put */
    const struct goblin_put_options *options;
    bool remove;      /* a delete instead of a put */
    uint64_t version; /* out: the object's version after a put, or its current version if this
                         change's condition failed */
};

/* Applies all `count` changes, or none. Every condition is evaluated against the state before the
 * batch, atomically with the changes. If a key appears more than once, all its conditions must
 * hold, and its last change is applied. Deleting a missing key is GOBLIN_OK. `which` may be NULL.
 * Returns: GOBLIN_OK; or, if a condition fails, GOBLIN_MISS, GOBLIN_EXISTS or GOBLIN_CHANGED. Then
 *          nothing is changed, and *which is the index of that change.
 * Threads: any. Short batches are written concurrently, and any other on its own.
 * Blocks:  as goblin_put.
 * Errors:  those of goblin_put;
 *          GOBLIN_ETOOBIG if the batch exceeds goblin_batch_room, or a value does not fit in one
 *          write block (`write_block_bytes` less 12 KiB; store such values with goblin_put);
 *          -EINVAL for more than GOBLIN_BATCH_MAX changes;
 *          -ENOMEM if RAM cannot take so many keys at once.
 *          If a single change caused the error, *which is its index. */
GOBLIN_NODISCARD int goblin_batch_commit(struct goblin *store, struct goblin_change *changes,
                                         size_t count, enum goblin_durability durability,
                                         size_t *which);

/* Like goblin_batch_commit with GOBLIN_DURABILITY_NONE, for event loops. It allocates no memory,
 * and behaves like a put with `nowait`: see "Non-blocking writes" in <goblin/goblin.h>.
 * Errors: -EAGAIN if it would have to wait, or if the batch is not short. Nothing is changed then;
 *         call goblin_batch_commit on another thread, which also reports any lack of space. */
GOBLIN_NODISCARD int goblin_batch_try_commit(struct goblin *store, struct goblin_change *changes,
                                             size_t count, size_t *which);

/* Returns the size limit of a batch in bytes: a quarter of a segment, at most 16 MiB. It is half of
 * a segment that has 8 MiB or more, and is smaller than the default of a cache. Each change counts
 * as twice its key, plus its metadata and value, plus 512. One above 16 KiB adds 4096. */
uint64_t goblin_batch_room(const struct goblin *store);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

/* `sizes`: of struct goblin_change and of struct goblin_put_options. */
GOBLIN_NODISCARD int goblin_batch_commit_sized(struct goblin *store, struct goblin_change *changes,
                                               size_t count, enum goblin_durability durability,
                                               size_t *which, const size_t sizes[2]);
GOBLIN_NODISCARD int goblin_batch_try_commit_sized(struct goblin *store,
                                                   struct goblin_change *changes, size_t count,
                                                   size_t *which, const size_t sizes[2]);

#ifdef __cplusplus
}
#endif

#endif
