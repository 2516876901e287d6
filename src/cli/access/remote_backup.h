/* Backing up and restoring a running server, with the options of <goblin/backup.h>. */
#ifndef GB_CLI_REMOTE_BACKUP_H
#define GB_CLI_REMOTE_BACKUP_H

#include <goblin/backup.h>

#include "cli/access/client.h"

/* Of a standalone server or a cluster's node. The stream is checked as it passes. */
int gb_remote_backup_save(const struct gb_client_server *server,
                          const struct goblin_backup_options *options,
                          struct goblin_backup_result *result, struct goblin_error *error);

/* Into a standalone server. -EEXIST: its store is not empty. */
int gb_remote_backup_restore(const struct gb_client_server *server,
                             const struct goblin_restore_options *options,
                             struct goblin_backup_result *result, struct goblin_error *error);

#endif
