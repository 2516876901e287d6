/* Sets and clears the mark of an unfinished restore. The mark is kept in the file STATE. */
#include <errno.h>

#include <goblin/backup.h>

#include "engine/core/store.h"

int goblin_mark_restoring(struct goblin *store, bool restoring)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.read_only) {
        return -EROFS;
    }
    int rc = 0;
    (void)pthread_mutex_lock(&store->uptime.state_lock);
    if (atomic_exchange(&store->state.restoring, restoring) != restoring) {
        rc = gb_state_write(store->drives, store->drive_count, &store->state, true, true);
    }
    if (rc < 0) {
        atomic_store(&store->state.restoring, !restoring);
    } else {
        atomic_store(&store->budget.restoring, restoring);
        gb_store_rebudget(store);
    }
    (void)pthread_mutex_unlock(&store->uptime.state_lock);
    return rc < 0 ? rc : GOBLIN_OK;
}
