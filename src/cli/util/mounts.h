/*
 * Keeps a service from creating its store on the wrong drive. Suppose that the store is
 * /mnt/ssd/goblin, and that the drive for /mnt/ssd is not mounted yet when the service starts. The
 * directory then looks unused, and a new, empty store would be created on the root file system. The
 * commands that start a server call gb_mounts_check_service first, to detect this case.
 */
#ifndef GB_CLI_MOUNTS_H
#define GB_CLI_MOUNTS_H

#include <goblin/error.h>

/* Returns whether the directory is absent, or empty apart from lost+found. */
bool gb_mounts_is_unused(const char *name);

/* Returns -ENODEV with a message if the file `fstab` lists a mount point at or above `dir` where
 * nothing is mounted. Otherwise returns GOBLIN_OK, even if `fstab` cannot be read. */
int gb_mounts_check(const char *dir, const char *fstab, struct goblin_error *error);

/* Calls gb_mounts_check with /etc/fstab if systemd has started this process and the directory is
 * unused. Otherwise returns GOBLIN_OK. */
int gb_mounts_check_service(const char *dir, struct goblin_error *error);

#endif
