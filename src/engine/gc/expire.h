/* Removes expired objects from the regions of the index that are due (index/earliest.h). */
#ifndef GB_ENGINE_EXPIRE_H
#define GB_ENGINE_EXPIRE_H

#include "engine/core/store.h"

void gb_expire_init(struct gb_expiry_scan *expiry);
void gb_expire_fini(struct gb_expiry_scan *expiry);

/*
 * Visits a limited number of due regions and removes their expired objects. Does nothing while no
 * object can have expired. Returns 0 or the error of a write.
 *
 * Store mode writes a tombstone for each. Without it, the object's record could be collected before
 * an older record of its key, and recovery would restore the older value. A cache saves that write.
 * It notes instead that the log may hold objects which the index has dropped, and garbage
 * collection then writes the tombstones that are needed.
 *
 * Threads: the cleaner.
 */
int gb_expire_some(struct goblin *store);

/* Takes one such step for a write that lacks RAM, and has the cleaner visit the rest without a
 * pause. Returns whether objects were removed, or more regions are due. Threads: any that holds no
 * lock. A write that calls it `again` searches fewer keys. */
bool gb_expire_for_write(struct goblin *store, bool again);

/* Counts the recovered objects that have expired, as expired_at_open. They are removed later. */
void gb_expire_count_at_open(struct goblin *store);

#endif
