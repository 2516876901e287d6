/* The default directory and the default size of the store of `goblin serve`. */
#ifndef GB_CLI_SERVE_DIR_H
#define GB_CLI_SERVE_DIR_H

#include <limits.h>
#include <stdint.h>

#include <goblin/error.h>

/* Writes the default directory to `out`: systemd's cache directory for a service, /var/cache/goblin
 * for root and for an owner without a home, or otherwise a directory in the user's cache directory.
 * Errors: GOBLIN_EOPTION. */
int gb_serve_dir_choose(char out[PATH_MAX], struct goblin_error *error);

/* Creates `dir` with mode 0700, and its parent too if that is missing. Returns GOBLIN_OK, also if
 * `dir` exists, or a negative errno. */
int gb_serve_dir_create(const char *dir, struct goblin_error *error);

/* Returns a quarter of the free bytes on the file system that holds `dir` or will hold it, but at
 * least 64 MiB and at most 8 GiB. */
uint64_t gb_serve_dir_default_size(const char *dir);

#endif
