/* What the verbs that write or read a backup share. */
#ifndef GB_CLI_BACKUP_H
#define GB_CLI_BACKUP_H

#include <stdio.h>

#include <goblin/backup.h>

#include "cli/access/client.h"
#include "cli/util/diagnostics.h"

#define GB_BACKUP_RATE_HELP "most bytes per second (default: no limit)"

/* Writes the backup of `store`, or if that is NULL of `server`, to `path` as gb_sink_init takes it.
 * Errors are explained. */
int gb_backup_save(struct goblin *store, const struct gb_client_server *server, const char *path,
                   uint64_t rate_bytes_s, struct goblin_backup_result *result,
                   struct goblin_error *error);

/* Prints what was `done`, and says if the backup lacks objects. */
enum gb_exit gb_backup_report(FILE *out, const char *done,
                              const struct goblin_backup_result *result);

#endif
