/*
 * Changing the size, the drives or the mode of a closed store.
 *
 * The objects are copied, with their versions, into a new store in the same directories, which then
 * replaces the old one. If the file system has no room for both, the old store's files are removed
 * as the copy goes on. After a crash, the next goblin_open for writing, or goblin_resize, finishes
 * the change or undoes it; no object is lost either way.
 *
 * A change of the mode alone needs no copy. After a crash the store has either mode, and loses no
 * more than after any other crash.
 */
#ifndef GOBLIN_RESIZE_H
#define GOBLIN_RESIZE_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Objects that the store had and no longer has, apart from expired ones. */
struct goblin_resize_result {
    uint64_t dropped;
    uint64_t damaged; /* those of `dropped` that were missing or unreadable */
};

struct goblin_resize_options {
    /* As the store is to be opened afterwards. size_bytes 0 keeps the size; segment_bytes and lanes
     * 0 are chosen as for a new store. Mode 0 keeps the mode, and any other becomes the
     * store's. */
    const struct goblin_options *store;
    /* The directories that it has now, in order. NULL: those of `store` that hold a drive, so this
     * is needed only to remove one. */
    const char *const *from_dirs;
    size_t from_dir_count;

    /* Called from time to time by the calling thread; may be NULL. */
    void (*on_progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes);
    void *arg;

    /* Only compares the options with the superblocks: locks nothing and changes nothing. */
    bool check_only;
    /* Changes only the size, drives or mode of a cache, the size of a volatile store, and between
     * store and volatile mode. Any other difference is the error that goblin_open would give. */
    bool caches_only;
    uint8_t reserved[6];

    /* The mode that it is to have, in place of store->mode, which cannot ask for a cache. May be
     * NULL. */
    const enum goblin_mode *mode;
    /* Filled in on success. NULL: dropped objects are only logged. */
    struct goblin_resize_result *result;
};

/* A cache that shrinks keeps its newest and its most read objects, and a volatile store also all
 * that have no expiry. Needs memory for the index twice.
 * Returns GOBLIN_OK, or GOBLIN_EXISTS if the store is already as described.
 * Errors: those of goblin_open; -ENOSPC: the file system is too full, or in store mode the objects
 *         do not fit. Unless `error` says that the resize is unfinished, the store is unchanged.
 * Blocks: for as long as copying takes. */
GOBLIN_NODISCARD int goblin_resize(const struct goblin_resize_options *options,
                                   struct goblin_error *error);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

GOBLIN_NODISCARD int goblin_resize_sized(const struct goblin_resize_options *options,
                                         struct goblin_error *error, size_t options_size,
                                         size_t store_size);

#ifdef __cplusplus
}
#endif

#endif
