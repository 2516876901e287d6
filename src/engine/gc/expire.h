/* Expired objects leave, some buckets of the index at a time. */
#ifndef GB_ENGINE_EXPIRE_H
#define GB_ENGINE_EXPIRE_H

#include "engine/core/store.h"

/* Looks at some more of the index and lets go of what has expired there. In a store a tombstone
 * tells of it: a record whose object merely vanished could leave before an older one of its key,
 * which would come back. A cache saves the writing: it is `forgetful`, and whoever reclaims disk
 * minds that. The cleaner's work. Returns 0 or the error of a write. */
int gb_expire_some(struct goblin *store);

/* The same for the whole index at once. Threads: any that holds no lock. */
void gb_expire_all(struct goblin *store);

/* Counts the recovered objects that have expired, as expired_at_open. They are removed later. */
void gb_expire_count_at_open(struct goblin *store);

#endif
