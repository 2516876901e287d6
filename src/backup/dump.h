/*
 * Produces the backup of a single store, one page per call, while the store is in use.
 *
 * Each object is read by one request, however many pages it spans, so all its pieces belong to the
 * same value.
 *
 * Threads: one at a time.
 * Blocks: on the device.
 */
#ifndef GB_BACKUP_DUMP_H
#define GB_BACKUP_DUMP_H

#include <goblin/stats.h>

#include "backup/backup.h"

struct gb_dump;

/* Creates a dump whose pages end soon after `page_bytes` bytes. Borrows the store. Returns 0 or an
 * error. */
int gb_dump_create(struct gb_dump **out, struct goblin *store, size_t page_bytes);
/* Frees the dump, which may be unfinished or NULL. */
void gb_dump_destroy(struct gb_dump *dump);

/* Produces the next page: encoded in *bytes, and as fields in *page. Both stay valid until the next
 * call. In the last page, `next` is 0. Returns 0 or an error. */
int gb_dump_next(struct gb_dump *dump, struct goblin_slice *bytes, struct gb_backup_page *page);

/* Returns how many objects a store has lost, at its open or since. Each loss of unknown size counts
 * as one. */
uint64_t gb_dump_count_losses(const struct goblin_stats *stats);

#endif
