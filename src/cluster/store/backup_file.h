/* Restores the backup of a cluster, or of a standalone store, into a node's data store. */
#ifndef GB_CLUSTER_BACKUP_FILE_H
#define GB_CLUSTER_BACKUP_FILE_H

#include <stdio.h>

#include "backup/backup.h"
#include "cluster/store/data.h"

/* Verifies the backup in `file`, and applies it to `data` unless that is NULL. Sets `last` to the
 * backup's last page, without its effects. If the backup was applied, the totals in `last` are
 * those of the store. Returns 0 or an error, with a message that starts with `name`. */
int gb_backup_file_read(FILE *file, const char *name, struct gb_data *data,
                        struct gb_backup_page *last, struct goblin_error *error);

#endif
