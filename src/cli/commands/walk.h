/* Visits the regular files below a directory, sorted by name. */
#ifndef GB_CLI_WALK_H
#define GB_CLI_WALK_H

#include <stddef.h>
#include <stdint.h>

struct gb_walk_file {
    const char *path;     /* includes the root, so it can be opened */
    const char *relative; /* relative to the root */
    uint64_t size;
    int fault; /* error code: 0, or the positive errno that made this path unreadable */
};

/* A nonzero result ends the walk. The strings in `file` are valid only during the call. */
typedef int (*gb_walk_fn)(void *arg, const struct gb_walk_file *file);

/*
 * Calls `visit` for each regular file below `root`, and for each path that cannot be read. The
 * directories in `avoid` are not entered, so that a store inside the tree is not loaded into
 * itself. Symbolic links, sockets, devices and pipes are skipped and counted in *skipped.
 *
 * Returns 0, the visitor's nonzero result, or a negative errno: -ENOTDIR if `root` is not a
 * directory.
 */
int gb_walk_run(const char *root, const char *const *avoid, size_t avoid_count, gb_walk_fn visit,
                void *arg, uint64_t *skipped);

#endif
