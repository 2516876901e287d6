/* Backup files. gb_cluster_backup of cluster.h writes them. */
#ifndef GB_CLUSTER_BACKUP_FILE_H
#define GB_CLUSTER_BACKUP_FILE_H

#include "cluster/backup.h"
#include "cluster/cluster.h"
#include "cluster/data.h"

/* Checks the file, and applies it to `data` unless that is NULL. 0 or an explained error. */
int gb_backup_file_read(FILE *file, const char *name, struct gb_data *data, struct gb_state *state,
                        struct goblin_error *error);

#endif
