/*
 * Records that recovery discards because they do not verify, where that uncovers an older value.
 *
 * In a segment without a footer, a torn write cannot always be told from damage to an acknowledged
 * one. Either way the older value is served, and either way that is reported.
 */
#ifndef GB_ENGINE_DISCARDS_H
#define GB_ENGINE_DISCARDS_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

/* A list of them, kept until the whole log has been read. NULL is the empty one. */
struct gb_discards;

/* Copies what it needs. 0 or -ENOMEM. */
int gb_discards_add(struct gb_discards **list, const struct gb_segment *segment,
                    const struct gb_discard *discard);

/* Logs and counts those that matter. */
void gb_discards_report(struct goblin *store, const struct gb_discards *list);

void gb_discards_free(struct gb_discards *list);

/* Whether the store serves something that the record replaced or, if its key is in doubt, may. */
bool gb_discards_matters(struct goblin *store, const struct gb_discard *discard);

#endif
