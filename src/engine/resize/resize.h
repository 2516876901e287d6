/*
 * Changes a store's size, drives, geometry or mode. This header has the entry points and the
 * declarations that the files of this folder share. resize.c gives an overview, and docs/adr/0029
 * has the design.
 */
#ifndef GB_ENGINE_RESIZE_H
#define GB_ENGINE_RESIZE_H

#include <limits.h>

#include <goblin/resize.h>

#include "engine/core/store.h"

#define GB_RESIZE_STEPS  128u /* steps in which the old store's copied segments are removed */
#define GB_RESIZE_NAME   "RESIZE"
#define GB_RESIZE_PREFIX "new." /* of the new store's files, until they replace the old ones */

/* ---- resize_native.c, resize.c ------------------------------------------------------------- */

/* Finishes or undoes an interrupted resize. Call it before opening a store. Returns GOBLIN_OK or an
 * error; -EINPROGRESS if there is such a resize and `options` are read-only. */
int gb_resize_recover(const struct goblin_options *options, struct goblin_error *error);

/* Like goblin_resize and gb_resize_recover, but on the given disk and with absolute paths.
 * `threads` starts the background threads of the new store. */
int gb_resize_on(struct gb_io *io, const struct goblin_resize_options *options, bool threads,
                 struct goblin_error *error);
int gb_resize_recover_on(struct gb_io *io, const struct goblin_resize_options *options,
                         bool threads, struct goblin_error *error);

/* Returns the subset of the caller's options that applies to the stores which a resize opens. The
 * directories are not set. */
struct goblin_options gb_resize_base_options(const struct goblin_options *options);
/* Adds to `result` the objects that `store` has evicted or lost since it was opened. */
void gb_resize_count_losses(struct goblin_resize_result *result, struct goblin *store);
/* Adds `result` to options->result, or logs it if the caller passed none. */
void gb_resize_report(const struct goblin_resize_result *result, const struct goblin *store,
                      const struct goblin_resize_options *options);

/* ---- resize_inspect.c ----------------------------------------------------------------------- */

enum gb_resize_work { GB_RESIZE_COPY, GB_RESIZE_MODE_ONLY };

/* The store as found in its superblocks, and the store that the caller wants. */
struct gb_resize_inspection {
    enum gb_resize_work work;
    const char *from[GB_DRIVES_MAX]; /* the store's current directories, in drive order */
    size_t from_count;
    struct gb_identity identity;  /* the newest superblock among them */
    struct goblin_options target; /* with the resulting size, segment size, lanes and mode */
};

/* Reads the superblocks, without a lock, and compares them with the options. Returns GOBLIN_OK if a
 * change is needed, GOBLIN_EXISTS if not, or an error. */
int gb_resize_inspect(struct gb_resize_inspection *inspection, struct gb_io *io,
                      const struct goblin_resize_options *options, struct goblin_error *error);

/* ---- resize_mode.c ------------------------------------------------------------------------- */

/* Changes the store's mode in place, without a copy. Returns GOBLIN_OK or an error. */
int gb_resize_mode(struct gb_io *io, const struct gb_resize_inspection *inspection,
                   const struct goblin_resize_options *options, struct goblin_error *error);

/* ---- resize_plan.c ------------------------------------------------------------------------- */

/* Each phase is recorded in every directory before its work begins. The phase never goes back. */
enum gb_resize_phase {
    GB_RESIZE_TENTATIVE, /* the old store is intact; after a crash the resize is undone */
    GB_RESIZE_CONSUMING, /* old segments are removed as soon as they have been copied */
    GB_RESIZE_REMOVING,  /* the copy is complete, and the old store's files are removed */
    GB_RESIZE_RENAMING,  /* the new store's files lose their prefix */
    GB_RESIZE_DONE,      /* only the RESIZE files are left to remove */
};

#define GB_PLAN_DIRS_MAX (2 * GB_DRIVES_MAX)

/* The plan of a resize: its old and new directories and its phase. Every directory has a copy in
 * the file RESIZE. Zero the struct and set `io` before use. */
struct gb_plan {
    struct gb_io *io;
    uint64_t id;
    enum gb_resize_phase phase;
    unsigned count;
    struct gb_plan_dir {
        char *path;
        unsigned old_position; /* among the old drives, from 1; 0: it is being added */
        unsigned new_position; /* among the new drives, from 1; 0: it is being removed */
        struct gb_file *file;  /* its RESIZE file, locked; NULL: it has none */
        uint64_t len;          /* bytes of that file before the phase byte */
    } dirs[GB_PLAN_DIRS_MAX];
};

/* Creates the directories that are absent, and writes and locks the plan in every directory.
 * Returns 0, -EBUSY if a plan exists already, or another error. */
int gb_plan_create(struct gb_plan *plan, const struct gb_resize_inspection *inspection);
/* Locks and reads the plan that any of these directories has, and then its other copies.
 * Errors: -ENOENT if there is no plan; -EBUSY if the resize is still running. */
int gb_plan_load(struct gb_plan *plan, const char *const *dirs, size_t count);
/* Fills a zeroed plan from the bytes of a RESIZE file. *self is the index of the directory that
 * holds this copy. Returns the length without the phase byte, GOBLIN_ECORRUPT or -ENOMEM. */
int64_t gb_plan_decode(struct gb_plan *plan, struct goblin_slice bytes, unsigned *self);
/* Sets the phase and syncs it in every directory that has the plan. Returns 0 or an error. */
int gb_plan_enter_phase(struct gb_plan *plan, enum gb_resize_phase phase);
/* Fills `dirs` with the old or the new drives, in order, and returns their number. */
size_t gb_plan_list_dirs(const struct gb_plan *plan, bool old, const char *dirs[GB_DRIVES_MAX]);
/* Releases the locks and frees the paths. The files stay. */
void gb_plan_fini(struct gb_plan *plan);

/* ---- resize_space.c ------------------------------------------------------------------------ */

/* If the store is a cache and stays one, removes segment files until its file systems have space
 * for a resize to begin. Evicts if it must, and adds those objects to *evicted. Returns whether it
 * has made any space. */
bool gb_resize_make_space(struct gb_io *io, const struct gb_resize_inspection *inspection,
                          const struct goblin_resize_options *options, uint64_t *evicted);

/* ---- resize_files.c ------------------------------------------------------------------------ */

/* Returns an I/O backend that forwards to `disk` and puts `prefix` before every file name, or NULL
 * if out of memory. A store can own the view: destroying it does not destroy `disk`. */
struct gb_io *gb_resize_view(struct gb_io *disk, const char *prefix);
/* Joins `dir` and `name`. Returns 0 or -ENAMETOOLONG. */
int gb_resize_path(char path[PATH_MAX], const char *dir, const char *name);
bool gb_resize_file_exists(struct gb_io *io, const char *dir, const char *name);
/* Removes the new store's files and then the plan, which must be in the tentative phase. */
int gb_resize_undo(struct gb_plan *plan);
/* Replaces the old store's files with the new store's, continuing from the plan's phase, and then
 * removes the plan. */
int gb_resize_replace(struct gb_plan *plan);

/* ---- resize_copy.c ------------------------------------------------------------------------- */

struct gb_copy_job {
    struct goblin *from; /* read-only; objects leave its index as they are copied */
    struct goblin *to;
    bool consumes;       /* remove the segment files of `from` once they have been copied */
    uint64_t skip_bytes; /* of the oldest segments of a cache, which are removed without a copy */
    struct gb_cutoff cutoff; /* the objects for which the new store has no space */
    const struct goblin_resize_options *options;
    struct goblin_resize_result *result; /* counts the objects that are not copied */
    uint64_t key_bytes; /* memory of the keys that `to` has got since it last shed them */
    uint64_t shed_objects;
    uint64_t shed_parts; /* among those objects; `result` counts no parts (base/parts.h) */
};

/* Copies all objects. Returns 0 or an error. */
int gb_resize_copy(struct gb_copy_job *copy);
/* Deletes the evictable owners that lack a part, and the parts that lack their owner. Call it when
 * the new store has all its keys in the index. Returns 0 or an error. */
int gb_resize_remove_fragments(struct gb_copy_job *copy);

/* ---- resize_fit.c -------------------------------------------------------------------------- */

#define GB_RESIZE_USABLE_PERCENT 80u /* of a store's size is usable, whatever the objects are */

struct gb_resize_estimate {
    uint64_t bytes;         /* upper bound for objects and checkpoint, in full segments */
    uint64_t all_bytes;     /* the same, with the objects that may be evicted */
    uint64_t part_bytes;    /* of the parts (base/parts.h) that `bytes` leaves out */
    uint64_t largest_bytes; /* the largest payload */
};

/* Estimates the disk space that a copy of the store's objects needs. For a copy in volatile `mode`,
 * `bytes` leaves out those with an expiry. */
struct gb_resize_estimate gb_resize_estimate_space(struct goblin *store, enum goblin_mode mode);
/* Returns the expiry of the owner of a part (base/parts.h), even if it has passed. Returns 0 for
 * any other object, and for a part without an owner. */
int64_t gb_resize_owner_expiry(struct goblin *store, struct goblin_slice key,
                               const struct goblin_info *info);
/* Sets the cutoff so that the objects that are left fit in the new store, which can get
 * `available_bytes` more from its file systems. */
void gb_resize_choose_evictions(struct gb_copy_job *copy, uint64_t available_bytes);
/* Returns whether the copy leaves out the old store's object. */
bool gb_resize_evicts(const struct gb_copy_job *copy, const struct gb_item *item);

/* ---- resize_memory.c ----------------------------------------------------------------------- */

/* Frees the memory of a new store that has been reopened, so that the old one can be opened. Like
 * the next function, call it before the new store has threads. Returns 0 or the error of a sync. */
int gb_resize_yield_memory(struct gb_copy_job *copy);
/* Returns -ENOMEM if the new store is in store mode, and its larger tables leave too little memory
 * for the keys. Call it before the next function. */
int gb_resize_check_memory(const struct gb_copy_job *copy, struct goblin_error *error);
/* Charges the new store for the old one's memory, and decides whether it sheds its keys. */
void gb_resize_share_memory(const struct gb_copy_job *copy);
/* Counts an object that has been copied, and sheds the keys when that is due. */
int gb_resize_count_key(struct gb_copy_job *copy, size_t key_len, uint64_t size);
/* Syncs the new store and empties its index. Both return 0 or the error of the sync. */
int gb_resize_shed(struct gb_copy_job *copy);

#endif
