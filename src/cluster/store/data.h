/* Extends backup/data.h with the operations on a data store that only a cluster node needs. */
#ifndef GB_CLUSTER_DATA_H
#define GB_CLUSTER_DATA_H

#include "backup/data.h"
#include "cluster/wire/effect.h"

/* Applies the log entry that follows the snapshot `at`, and advances `at` to that entry. If `data`
 * is NULL, only `at` changes. Returns 0 or an error of gb_data_apply. */
int gb_data_apply_entry(struct gb_data *data, enum gb_entry_type type, uint64_t term,
                        struct goblin_slice payload, struct gb_snapshot *at);

/* Stores a placeholder for an object whose value is lost. It has the attributes in `info`, so the
 * totals match the log, but every read reports its value as damaged. Returns 0 or an error. */
int gb_data_put_damaged(struct gb_data *data, struct goblin_slice key,
                        const struct goblin_info *info);

/* Returns whether a write failed with `error` only because reads are failing, so that garbage
 * collection cannot free space. Such a write can be repeated once reads work again. */
bool gb_data_is_starved(struct goblin *store, int error);

#endif
