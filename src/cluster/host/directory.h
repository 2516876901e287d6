/*
 * Creates a node's directory so that an interrupted creation is never mistaken for a node and does
 * not block the next attempt.
 *
 * The marker file `size.unfinished` is created before the stores, and renamed to `size` once they
 * are complete. While the marker exists without `size`, the stores are known to be left from an
 * unfinished creation and may be removed.
 *
 * Threads: one at a time.
 * Errors: a negative code, with a message in `error`.
 */
#ifndef GB_CLUSTER_DIRECTORY_H
#define GB_CLUSTER_DIRECTORY_H

#include "cluster/store/layout.h"

struct gb_directory {
    const char *path; /* borrowed */
    int fd;           /* locked with flock, to exclude other commands */
    /* gb_directory_begin created the directory, so an abort removes it. */
    bool is_new;
};

/* Checks that a node can be created in `path`. Returns -EEXIST if `path` holds a node, or other
 * files with the names that a node uses. Changes nothing. */
int gb_directory_check_vacant(const char *path, struct goblin_error *error);

/* Returns -ENOTEMPTY if `path` is the directory of a store, either standalone or within a node. */
int gb_directory_check_no_store(const char *path, struct goblin_error *error);

/* Begins a creation: locks `path`, creating it if needed, removes the remains of an unfinished
 * creation, and makes the marker and empty directories for the stores. After success, the caller
 * must call gb_directory_commit or gb_directory_abort. */
int gb_directory_begin(struct gb_directory *directory, const char *path,
                       struct goblin_error *error);
/* Writes the sizes in `plan` to the marker and renames it, which completes the node. Aborts the
 * creation on failure. Unlocks the directory in either case. */
int gb_directory_commit(struct gb_directory *directory, const struct gb_layout_plan *plan,
                        struct goblin_error *error);
/* Removes the stores and the marker, and unlocks the directory. */
void gb_directory_abort(struct gb_directory *directory);

/* Locks the directory of an existing node against other commands. The caller unlocks it by closing
 * `directory->fd`. */
int gb_directory_lock(struct gb_directory *directory, const char *path, struct goblin_error *error);

/* Creates the directory of the data store. Returns GOBLIN_OK, GOBLIN_EXISTS or an error. */
int gb_directory_ensure_data(const char *path, struct goblin_error *error);
/* If the process runs as root, gives the new file `fd` the owner and group of the directory
 * `path`. */
void gb_directory_set_owner(const char *path, int fd);

#endif
