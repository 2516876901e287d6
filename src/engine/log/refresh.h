/*
 * Brings a DELETE or META record up to date before garbage collection or a rescue appends it again.
 */
#ifndef GB_ENGINE_REFRESH_H
#define GB_ENGINE_REFRESH_H

#include "engine/format/format.h"
#include "engine/index/item.h"

/* Rewrites a DELETE or META record to describe its key's current state. `item` is the key's item,
 * or NULL if it has none; the caller holds the bucket's lock. Returns false if the record is no
 * longer needed. */
bool gb_refresh_record(struct gb_record *record, const struct gb_item *item);

#endif
