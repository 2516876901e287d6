/* Functions shared by the verbs that write or read a backup. */
#ifndef GB_CLI_BACKUP_H
#define GB_CLI_BACKUP_H

#include <stdio.h>

#include <goblin/backup.h>

#include "cli/access/client.h"
#include "cli/util/diagnostics.h"

#define GB_BACKUP_RATE_HELP "most bytes per second (default: no limit)"

/* Writes a backup of `store`, or of `server` if `store` is NULL, to `path` (as for gb_sink_init). A
 * backup that lacks objects does not replace an existing file; it is saved as FILE.incomplete. On
 * failure, returns a negative code with its message in `error`. */
int gb_backup_save(struct goblin *store, const struct gb_client_server *server, const char *path,
                   uint64_t rate_bytes_s, struct goblin_backup_result *result,
                   struct goblin_error *error);

/* Prints a summary that starts with `action`, such as "saved", unless `out` is NULL. If the backup
 * lacks objects, reports that and returns GB_EXIT_MISS. */
enum gb_exit gb_backup_report(FILE *out, const char *action,
                              const struct goblin_backup_result *result);

#endif
