/*
 * Where `goblin memcached` keeps its store: at the paths of ext_path, else beside the file of -e,
 * else in a temporary directory. Problems are reported on standard error.
 *
 * Threads: before the first thread is started.
 */
#ifndef GB_CLI_MEMCACHED_STORE_H
#define GB_CLI_MEMCACHED_STORE_H

#include "cli/memcached/memcached.h"
#include "cli/memcached/scratch.h"
#include "cli/util/daemon.h"

/* All zero at first. */
struct gb_memcached_store {
    char paths[GB_MEMCACHED_STORES_MAX][PATH_MAX];
    const char *dirs[GB_MEMCACHED_STORES_MAX];
    struct gb_scratch scratch;
};

/* While the process is still root's: makes the directories for `user`, if it may. */
void gb_memcached_store_prepare(const struct gb_memcached_settings *settings,
                                const struct gb_daemon_user *user);

/* As the final user: makes the directories, and sets them and the size in `options`.
 * Returns GB_DAEMON_CONTINUE or EX_OSERR. */
int gb_memcached_store_open(struct gb_memcached_store *store,
                            const struct gb_memcached_settings *settings,
                            struct goblin_options *options);

/* Removes a temporary store. */
void gb_memcached_store_close(struct gb_memcached_store *store);

#endif
