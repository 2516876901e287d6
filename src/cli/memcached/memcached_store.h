/*
 * Chooses and creates the directories for the store of `goblin memcached`. It uses the paths of -o
 * ext_path, or else a directory next to the file of -e, or else a temporary directory.
 *
 * Errors: printed on standard error.
 *
 * Threads: call these functions before any other thread starts.
 */
#ifndef GB_CLI_MEMCACHED_STORE_H
#define GB_CLI_MEMCACHED_STORE_H

#include "cli/memcached/memcached.h"
#include "cli/memcached/scratch.h"
#include "cli/util/daemon.h"

/* Zero-initialize it. */
struct gb_memcached_store {
    char paths[GB_MEMCACHED_STORES_MAX][PATH_MAX];
    /* point into `paths`, or to the temporary directory */
    const char *dirs[GB_MEMCACHED_STORES_MAX];
    size_t given[GB_MEMCACHED_STORES_MAX]; /* for each of `dirs`, the index of its ext_path */
    struct gb_scratch scratch;
};

/* Returns GB_DAEMON_CONTINUE, or an exit code if a service's drive is not mounted yet. */
int gb_memcached_store_check_drives(const struct gb_memcached_settings *settings);

/* Creates the directories for `user`, where permitted. Call it while the process is still root.
 * Ignores failures; gb_memcached_store_open tries again. */
void gb_memcached_store_prepare(const struct gb_memcached_settings *settings,
                                const struct gb_daemon_user *user);

/* Creates the directories, and sets them and the store's size in `options`, which then points into
 * `store`. Call it after switching to the final user. Returns GB_DAEMON_CONTINUE or EX_OSERR. */
int gb_memcached_store_open(struct gb_memcached_store *store,
                            const struct gb_memcached_settings *settings,
                            struct goblin_options *options);

/* Releases up to 0.4 gave a store the sum of unequal ext_path sizes. If the store is such a one,
 * warns, sets that size in `options` and returns true. Call it if a resize was refused. */
bool gb_memcached_store_keep_size(const struct gb_memcached_settings *settings,
                                  struct goblin_options *options);

/* Removes the store if it is temporary. */
void gb_memcached_store_close(struct gb_memcached_store *store);

#endif
