/* Entries of the log, applied to the data store. */
#ifndef GB_CLUSTER_DATA_H
#define GB_CLUSTER_DATA_H

#include "backup/data.h"
#include "cluster/wire/effect.h"

/* Applies an entry unless `data` is NULL, and moves `at` on to it. */
int gb_data_apply_entry(struct gb_data *data, enum gb_entry_type type, uint64_t term,
                        struct goblin_slice payload, struct gb_snapshot *at);

/* Stores an object that has `info`, and whose value every read finds damaged. 0 or an error. */
int gb_data_put_damaged(struct gb_data *data, struct goblin_slice key,
                        const struct goblin_info *info);

/* Whether a write has failed with `error` because garbage collection cannot read. */
bool gb_data_is_starved(struct goblin *store, int error);

#endif
