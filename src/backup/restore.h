/*
 * Restoring a backup into a single store: begin, feed `intake`, finish.
 *
 * Threads: one at a time. Blocks: as the store's writes. Errors are explained.
 */
#ifndef GB_BACKUP_RESTORE_H
#define GB_BACKUP_RESTORE_H

#include "backup/data.h"
#include "backup/intake.h"

struct gb_restore {
    struct gb_intake intake;
    struct gb_data data;
    uint64_t dropped; /* by the store, before the restore */
    uint64_t skipped; /* the store's own versions are above this */
    bool was_empty;   /* so that a part of the backup could pass for all of it */
};

/* With `store` NULL the backup is only checked. Fini also after a failure. */
int gb_restore_init(struct gb_restore *restore, struct goblin *store, bool overwrite,
                    struct goblin_error *error);
/* The input has ended. 0 means that all of the backup is in the store, and synced. */
int gb_restore_finish(struct gb_restore *restore, struct goblin_backup_result *result,
                      struct goblin_error *error);
void gb_restore_fini(struct gb_restore *restore);

/* Whether the key is one that a cluster keeps for itself. */
bool gb_restore_is_internal(struct goblin_slice key);

#endif
