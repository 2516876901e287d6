/*
 * Restores a backup into a single store. Call gb_restore_init, feed the bytes to `parser`, and then
 * call gb_restore_finish.
 *
 * Threads: one at a time.
 * Blocks: as the store's writes do.
 * Errors: each is explained in `error`.
 */
#ifndef GB_BACKUP_RESTORE_H
#define GB_BACKUP_RESTORE_H

#include "backup/backup_parser.h"
#include "backup/data.h"

struct gb_restore {
    struct gb_backup_parser parser;
    struct gb_data data;
    uint64_t dropped_before;  /* objects that the store had dropped before the restore */
    uint64_t skipped_version; /* the store's own versions are known to be above this one */
    /* The store gets a mark, because a part of the backup could pass for all of it. */
    bool was_empty;
    /* Set after gb_restore_init to restore only some keys. */
    struct gb_restore_filter {
        bool (*takes)(const void *arg, struct goblin_slice key); /* NULL: all */
        const void *arg;
        uint64_t skipped; /* records */
    } filter;
};

/* Prepares a restore. With `store` NULL, the backup is only checked. Returns -EEXIST if the store
 * has unexpired objects and `overwrite` is false. Call gb_restore_fini even after a failure. */
int gb_restore_init(struct gb_restore *restore, struct goblin *store, bool overwrite,
                    struct goblin_error *error);
/* Completes the restore at the end of the input. Returns 0 only if the whole backup is in the store
 * and synced. */
int gb_restore_finish(struct gb_restore *restore, struct goblin_backup_result *result,
                      struct goblin_error *error);
void gb_restore_fini(struct gb_restore *restore);

/* Returns whether the key is one that a cluster reserves for its own use. */
bool gb_restore_is_internal_key(struct goblin_slice key);

#endif
