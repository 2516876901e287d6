/*
 * Backing up an open store as one checksummed stream, and restoring it.
 *
 * A backup keeps keys, values, metadata, versions, expiry times, flags and marks. Writers go on
 * beside it. A key that exists throughout is in it, with one whole value that it had during the
 * call. A key that comes or goes meanwhile may be in it or not, and so may each change of a batch
 * that is committed meanwhile.
 *
 * Both calls take a few MiB beside the store's memory, whatever the size of the objects.
 * Threads: any; callbacks run on the calling one. Blocks: until the stream has ended.
 */
#ifndef GOBLIN_BACKUP_H
#define GOBLIN_BACKUP_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

/* `done_bytes` of the stream have passed; `total_bytes` is an estimate. */
typedef void (*goblin_progress_fn)(void *arg, uint64_t done_bytes, uint64_t total_bytes);

struct goblin_backup_options {
    /* Takes all `len` bytes. A negative result ends the backup and is returned. */
    int (*write)(void *arg, const void *data, size_t len);
    goblin_progress_fn on_progress; /* may be NULL */
    void *arg;
    uint64_t rate_bytes_s; /* 0: no limit */
};

struct goblin_restore_options {
    /* Gives up to `len` bytes; *got is 0 only at the end. A negative result ends the restore and is
     * returned. */
    int (*read)(void *arg, void *buffer, size_t len, size_t *got);
    goblin_progress_fn on_progress; /* may be NULL */
    void *arg;
    uint64_t rate_bytes_s; /* 0: no limit */
    bool overwrite;        /* accept a store that has objects: the backup's keys replace theirs */
    uint8_t reserved[7];
};

struct goblin_backup_result {
    uint64_t objects;
    uint64_t bytes; /* of the stream */
    /* Objects that the backup lacks: they are damaged, a cache could not read them, or the source
     * had lost them at open or since. A loss of unknown size counts as one. */
    uint64_t unreadable;
};

/* Returns GOBLIN_OK when the stream is complete; look at result->unreadable too. `result` may be
 * NULL. Errors: -ENOMEM; those of `write`; in store mode, the error of a failed read. */
GOBLIN_NODISCARD int goblin_backup(struct goblin *store,
                                   const struct goblin_backup_options *options,
                                   struct goblin_backup_result *result, struct goblin_error *error);

/* Restores the backup of a store or of a cluster, and syncs. With `store` NULL it only checks the
 * stream. After an error the store keeps the whole objects that came before it; check first, or
 * clear the store, if that is not wanted. Until it succeeds, a store that was empty is marked as by
 * goblin_mark_restoring. Later writes never get a restored version.
 * Errors: -EEXIST (the store has objects); GOBLIN_ENOTSTORE (no backup); GOBLIN_EFORMAT (of a later
 *         release); -ENODATA (truncated); GOBLIN_ECORRUPT; -ENOSPC, also if a cache evicted objects
 *         meanwhile; those of goblin_put and of `read`. */
GOBLIN_NODISCARD int goblin_restore(struct goblin *store,
                                    const struct goblin_restore_options *options,
                                    struct goblin_backup_result *result,
                                    struct goblin_error *error);

/* For callers that store objects with versions of their own: the store numbers its later writes
 * above `version`. This is as durable as the next write.
 * Errors: -EROFS; -ERANGE from 2^62 on, which the store's own numbers never reach. */
GOBLIN_NODISCARD int goblin_skip_versions(struct goblin *store, uint64_t version);

/* Durably marks the store as holding part of a restore, or removes the mark. A marked store opens
 * with a warning, goblin_check reports it, and its backups count as incomplete. goblin_clear and a
 * repair also remove the mark.
 * Errors: -EROFS; those of the device. */
GOBLIN_NODISCARD int goblin_mark_restoring(struct goblin *store, bool restoring);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

GOBLIN_NODISCARD int goblin_backup_sized(struct goblin *store,
                                         const struct goblin_backup_options *options,
                                         struct goblin_backup_result *result,
                                         struct goblin_error *error, size_t options_size,
                                         size_t result_size);
GOBLIN_NODISCARD int goblin_restore_sized(struct goblin *store,
                                          const struct goblin_restore_options *options,
                                          struct goblin_backup_result *result,
                                          struct goblin_error *error, size_t options_size,
                                          size_t result_size);

#ifdef __cplusplus
}
#endif

#endif
