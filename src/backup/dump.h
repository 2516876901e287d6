/*
 * Makes the pages of a store's backup, one per call, while the store is in use.
 *
 * Each object is read by one request, however many pages it takes, so its pieces are of one value.
 * Threads: one at a time. Blocks: on the device.
 */
#ifndef GB_BACKUP_DUMP_H
#define GB_BACKUP_DUMP_H

#include <goblin/stats.h>

#include "backup/backup.h"

struct gb_dump;

/* Pages end soon after `page_bytes`. Borrows the store. 0 or an error. */
int gb_dump_create(struct gb_dump **out, struct goblin *store, size_t page_bytes);
/* NULL is fine. */
void gb_dump_destroy(struct gb_dump *dump);

/* The next page, encoded and as its fields; both live until the next call. The last page has `next`
 * 0. Returns 0 or an error. */
int gb_dump_next(struct gb_dump *dump, struct goblin_slice *bytes, struct gb_backup_page *page);

/* How many objects a store has lost, at open or since. Each loss of unknown size counts as one. */
uint64_t gb_dump_losses(const struct goblin_stats *stats);

#endif
