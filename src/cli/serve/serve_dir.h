/* Where the store of `goblin serve` is, and how large, when the options do not say. */
#ifndef GB_CLI_SERVE_DIR_H
#define GB_CLI_SERVE_DIR_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

#include <goblin/error.h>

/* Where a service manager, a root process or a user keeps caches. Errors: GOBLIN_EOPTION. */
int gb_serve_dir_choose(char out[PATH_MAX], struct goblin_error *error);

/* Makes a private directory, and its parent too if that is new. */
int gb_serve_dir_make(const char *dir, struct goblin_error *error);

/* Whether it is absent, or empty apart from lost+found. */
bool gb_serve_dir_is_unused(const char *name);

/* A quarter of what is free where the directory is, or will be. Units: bytes. */
uint64_t gb_serve_dir_default_size(const char *dir);

#endif
