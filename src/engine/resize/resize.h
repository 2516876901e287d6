/* Resizing: what its files share, and its entry points. docs/adr/0029 has the design. */
#ifndef GB_ENGINE_RESIZE_H
#define GB_ENGINE_RESIZE_H

#include <limits.h>

#include <goblin/resize.h>

#include "engine/core/store.h"

#define GB_RESIZE_STEPS  128u /* in which a consumed store is removed */
#define GB_RESIZE_NAME   "RESIZE"
#define GB_RESIZE_PREFIX "new." /* of the new store's files, until they replace the old ones */

/* ---- resize_native.c, resize.c ------------------------------------------------------------- */

int gb_native_resize(const struct goblin_resize_options *options, struct goblin_error *error);
/* Before a store is opened: finishes or undoes a resize that was interrupted. */
int gb_resize_settle(const struct goblin_options *options, struct goblin_error *error);

/* The same two on a given disk, with absolute paths. `threads`: the new store has its own. */
int gb_resize_on(struct gb_io *io, const struct goblin_resize_options *options, bool threads,
                 struct goblin_error *error);
int gb_resize_settle_on(struct gb_io *io, const struct goblin_resize_options *options, bool threads,
                        struct goblin_error *error);

/* Those of the caller's options that apply to the stores which a resize opens; no directories. */
struct goblin_options gb_resize_plain_options(const struct goblin_options *options);
/* Adds the objects that a store has evicted or lost since it was opened. */
void gb_resize_count_losses(struct goblin_resize_result *result, struct goblin *store);
/* Gives the result to the caller, or else to the store's log. */
void gb_resize_report(const struct goblin_resize_result *result, const struct goblin *store,
                      const struct goblin_resize_options *options);

/* ---- resize_survey.c ----------------------------------------------------------------------- */

enum gb_resize_work { GB_RESIZE_COPY, GB_RESIZE_MODE_ONLY };

struct gb_survey {
    enum gb_resize_work work;
    const char *from[GB_DRIVES_MAX];
    size_t from_count;
    struct gb_identity identity;  /* the newest of its drives */
    struct goblin_options target; /* with its size, segment size, lanes and mode */
};

/* Reads the superblocks without a lock. GOBLIN_OK: a change is needed; GOBLIN_EXISTS; an error. */
int gb_resize_survey(struct gb_survey *survey, struct gb_io *io,
                     const struct goblin_resize_options *options, struct goblin_error *error);

/* ---- resize_mode.c ------------------------------------------------------------------------- */

int gb_resize_mode(struct gb_io *io, const struct gb_survey *survey,
                   const struct goblin_resize_options *options, struct goblin_error *error);

/* ---- resize_plan.c ------------------------------------------------------------------------- */

/* Each phase is recorded in every directory before its work begins. */
enum gb_resize_phase {
    GB_RESIZE_TENTATIVE, /* the old store is whole; a crash undoes the resize */
    GB_RESIZE_CONSUMING, /* old segments are removed once they are copied */
    GB_RESIZE_REMOVING,
    GB_RESIZE_RENAMING,
    GB_RESIZE_DONE,
};

#define GB_PLAN_DIRS_MAX (2 * GB_DRIVES_MAX)

/* Zero it first, and set `io`. */
struct gb_plan {
    struct gb_io *io;
    uint64_t id;
    enum gb_resize_phase phase;
    unsigned count;
    struct gb_plan_dir {
        char *path;
        unsigned from; /* its place among the old drives, from 1; 0: it is added */
        unsigned to;
        struct gb_file *file; /* holds the lock; NULL: there is none */
        uint64_t len;         /* of the plan in it, without the phase */
    } dirs[GB_PLAN_DIRS_MAX];
};

/* Locks the directories, making those that are absent, and records the plan in each. */
int gb_plan_create(struct gb_plan *plan, const struct gb_survey *survey);
/* Locks and reads the plan that any of these directories has.
 * Errors: -ENOENT: there is none; -EBUSY: the resize is running. */
int gb_plan_load(struct gb_plan *plan, const char *const *dirs, size_t count);
/* Fills a zeroed plan from the bytes of its file; *self is the directory that has this copy.
 * Returns the length without the phase, GOBLIN_ECORRUPT or -ENOMEM. */
int64_t gb_plan_decode(struct gb_plan *plan, struct goblin_slice bytes, unsigned *self);
int gb_plan_enter(struct gb_plan *plan, enum gb_resize_phase phase);
/* Fills `dirs` with the old or the new drives, and returns their number. */
size_t gb_plan_list(const struct gb_plan *plan, bool old, const char *dirs[GB_DRIVES_MAX]);
void gb_plan_fini(struct gb_plan *plan);

/* ---- resize_files.c ------------------------------------------------------------------------ */

/* A view of `disk` that a store can own, in which every file name has `prefix`. NULL: no memory. */
struct gb_io *gb_resize_view(struct gb_io *disk, const char *prefix);
int gb_resize_path(char path[PATH_MAX], const char *dir, const char *name);
bool gb_resize_has(struct gb_io *io, const char *dir, const char *name);
/* Undoes a tentative plan, or replaces the old store's files by the new one's; ends the plan. */
int gb_resize_undo(struct gb_plan *plan);
int gb_resize_replace(struct gb_plan *plan);

/* ---- resize_copy.c ------------------------------------------------------------------------- */

struct gb_copy {
    struct goblin *from; /* read-only; objects leave its index as they are copied */
    struct goblin *to;
    bool consumes;
    const struct goblin_resize_options *options;
    struct goblin_resize_result *result; /* counts the objects that are not copied */
};

struct gb_need {
    uint64_t bytes; /* that the objects and their checkpoint take at most, in full segments */
    uint64_t largest_bytes;
};

struct gb_need gb_resize_need(struct goblin *store);
int gb_resize_copy(const struct gb_copy *copy);

#endif
