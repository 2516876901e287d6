/*
 * Batches: puts and deletes of several keys that become visible together and survive a crash
 * together.
 *
 * Keep in mind:
 * - Readers in the process: whoever has seen one change of a batch sees all of them from then on.
 *   That goes for gets of every kind, scans and iterations. Each of them looks a key up at a moment
 *   of its own: what read one key before the batch and another one after it has seen both sides.
 * - A crash, be it of the process or of the machine, leaves all of a batch or nothing of it, as far
 *   as nobody has overwritten it since, whatever its durability was. Once GOBLIN_DURABILITY_WRITTEN
 *   or _SYNCED has been acknowledged it leaves all, as of a put.
 * - A fault leaves nothing of it, but for one that says that its durability was not reached.
 * - Afterwards its objects are objects like others: each may be replaced, deleted, expire or, in a
 *   cache, be evicted by itself. A drive that is lost takes what lay on it, of batches too.
 * - Admission passes batches: they are always written, at the budget's debt.
 */
#ifndef GOBLIN_BATCH_H
#define GOBLIN_BATCH_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

#define GOBLIN_BATCH_MAX 4096u /* changes */

/* Of the options durability and nowait do not count; NULL: all zero. */
struct goblin_change {
    struct goblin_slice key;
    struct goblin_slice value; /* of a put */
    const struct goblin_put_options *options;
    bool remove;      /* it is a delete */
    uint64_t version; /* out, of a put: the version the object now has; of a change whose condition
                         does not hold, what the object has */
};

/* Carries all the changes out, or none. Of several of one key the last one counts, the others are
 * as if they were not there. All conditions are judged in one step with the changes: if one does
 * not hold, nothing is changed, the answer is that change's, and *which (NULL is fine) is its place
 * in `changes`. To delete what is not there is GOBLIN_OK.
 * Returns GOBLIN_OK, GOBLIN_MISS, GOBLIN_EXISTS or GOBLIN_CHANGED.
 * Threads: any, but batches of one store are laid one after the other.
 * Blocks:  as goblin_put.
 * Errors:  as goblin_put; GOBLIN_ETOOBIG: more than goblin_batch_room, or a value that does not go
 *          into one write block (`write_block_bytes` less 12 KiB; such values are put by
 *          themselves); -EINVAL: more than GOBLIN_BATCH_MAX changes; -ENOMEM: RAM has no room for
 *          so many keys at once. *which is the change that is at fault, where it is one. */
GOBLIN_SIZED GOBLIN_NODISCARD int goblin_batch_commit(struct goblin *store,
                                                      struct goblin_change *changes, size_t count,
                                                      enum goblin_durability durability,
                                                      size_t *which);

/* Bytes that the changes of a batch may come to together: each counts its key twice, its metadata
 * and value, and 512; one of more than 16 KiB also 4096. A quarter of a segment, up to 16 MiB. */
uint64_t goblin_batch_room(const struct goblin *store);

/* ---- with the sizes of structs: see <goblin/version.h> --------------------------------------- */

/* `sizes`: of struct goblin_change and of struct goblin_put_options. */
GOBLIN_NODISCARD int goblin_batch_commit_sized(struct goblin *store, struct goblin_change *changes,
                                               size_t count, enum goblin_durability durability,
                                               size_t *which, const size_t sizes[2]);

#ifndef GOBLIN_NO_INLINE
static inline int goblin_batch_commit(struct goblin *store, struct goblin_change *changes,
                                      size_t count, enum goblin_durability durability,
                                      size_t *which)
{
    const size_t sizes[2] = {sizeof(struct goblin_change), sizeof(struct goblin_put_options)};
    return goblin_batch_commit_sized(store, changes, count, durability, which, sizes);
}
#endif

#ifdef __cplusplus
}
#endif

#endif
