/* Keeps a service from creating files in place of a drive that is not mounted yet. */
#ifndef GB_CLI_MOUNTS_H
#define GB_CLI_MOUNTS_H

#include <stdbool.h>

#include <goblin/error.h>

/* Returns whether the directory is absent, or empty apart from lost+found. */
bool gb_mounts_is_unused(const char *name);

/* Returns -ENODEV with a message if `fstab` lists a file system above `dir` that is not mounted,
 * and otherwise GOBLIN_OK. */
int gb_mounts_check(const char *dir, const char *fstab, struct goblin_error *error);

/* The same with the system's fstab, if this process is a service and the directory is unused. */
int gb_mounts_check_service(const char *dir, struct goblin_error *error);

#endif
