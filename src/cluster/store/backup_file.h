/* Reading the backup of a cluster or of a single store into a node's data store. */
#ifndef GB_CLUSTER_BACKUP_FILE_H
#define GB_CLUSTER_BACKUP_FILE_H

#include <stdio.h>

#include "backup/backup.h"
#include "cluster/store/data.h"

/* Checks the file, and applies it to `data` unless that is NULL; `last` is its last page, without
 * effects; its totals are then those of the store. 0 or an explained error. */
int gb_backup_file_read(FILE *file, const char *name, struct gb_data *data,
                        struct gb_backup_page *last, struct goblin_error *error);

#endif
