/*
 * Creating a node's directory so that it is either whole or out of the way.
 *
 * The file `size.unfinished` is made before the stores and renamed to `size` after them. While it
 * exists without `size`, the stores are known to be the remains of a creation and may be removed.
 *
 * Threads: one at a time. Errors are explained.
 */
#ifndef GB_CLUSTER_DIRECTORY_H
#define GB_CLUSTER_DIRECTORY_H

#include "cluster/store/layout.h"

struct gb_directory {
    const char *path; /* borrowed */
    int fd;           /* locked, so that two creations do not meet */
    bool is_new;
};

/* -EEXIST: `path` holds a node, or something else in the place of one. Changes nothing. */
int gb_directory_check_vacant(const char *path, struct goblin_error *error);

/* -ENOTEMPTY: `path` is the directory of a store, standalone or of a node. */
int gb_directory_check_no_store(const char *path, struct goblin_error *error);

/* Removes what an earlier creation left, and makes empty directories for the stores. After success,
 * gb_directory_commit or gb_directory_abort is due. */
int gb_directory_begin(struct gb_directory *directory, const char *path,
                       struct goblin_error *error);
/* Aborts if it fails. */
int gb_directory_commit(struct gb_directory *directory, const struct gb_layout_plan *plan,
                        struct goblin_error *error);
void gb_directory_abort(struct gb_directory *directory);

/* Locks the directory of an existing node against other commands. The caller closes `fd`. */
int gb_directory_lock(struct gb_directory *directory, const char *path, struct goblin_error *error);

/* Makes the directory of the data store if it is missing. */
int gb_directory_renew_data(const char *path, struct goblin_error *error);
/* Under root, gives what has just been created in the directory `path` to its owner. */
void gb_directory_give(const char *path, int fd);

#endif
