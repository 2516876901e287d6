/*
 * Advances the sequence number, so that the versions which the store assigns stay apart from those
 * that callers have supplied, as in a restore.
 */
#include <errno.h>

#include <goblin/backup.h>

#include "engine/core/store.h"

#define OFFSET_LIMIT (UINT64_C(1) << 40)

int goblin_skip_versions(struct goblin *store, uint64_t version)
{
    if (store->options.read_only) {
        return -EROFS;
    }
    if (version >= UINT64_C(1) << 62) {
        return -ERANGE;
    }
    /* Two stores that are restored from one backup must not assign the same versions afterwards.
     * The sequence at which this run began derives from the store's random id (recovery/epochs.h),
     * so it supplies an offset that differs between stores. */
    version += store->epoch_start_sequence % OFFSET_LIMIT;
    uint64_t now = atomic_load(&store->sequence);
    while (now < version && !atomic_compare_exchange_weak(&store->sequence, &now, version)) {
    }
    return GOBLIN_OK;
}
