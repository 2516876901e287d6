/* Backing up and restoring a running server, with the options of <goblin/backup.h>. */
#ifndef GB_CLI_REMOTE_BACKUP_H
#define GB_CLI_REMOTE_BACKUP_H

#include <goblin/backup.h>

#include "cli/access/client.h"

/* Downloads the backup of a standalone server or of a cluster node, and passes it to
 * options->write. The stream is verified as it arrives. Returns 0 or an explained error. */
int gb_remote_backup_save(const struct gb_client_server *server,
                          const struct goblin_backup_options *options,
                          struct goblin_backup_result *result, struct goblin_error *error);

/* Uploads the backup from options->read to a standalone server. Returns 0 or an explained error:
 * -EEXIST if the server's store is not empty. After a success, `error` may hold a warning. */
int gb_remote_backup_restore(const struct gb_client_server *server,
                             const struct goblin_restore_options *options,
                             struct goblin_backup_result *result, struct goblin_error *error);

#endif
