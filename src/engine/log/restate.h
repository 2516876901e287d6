/* Brings a DELETE or META record up to date before it is appended again. */
#ifndef GB_ENGINE_RESTATE_H
#define GB_ENGINE_RESTATE_H

#include <stdbool.h>

#include "engine/format/format.h"
#include "engine/index/item.h"

/* Makes a DELETE or META say what holds of its key now that it is to be laid again; `item` is the
 * key's (NULL: it has none) and its bucket locked. False: it is needed no longer. */
bool gb_restate_record(struct gb_record *record, const struct gb_item *item);

#endif
