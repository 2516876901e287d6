/*
 * Reports records that recovery discards because they fail verification, if discarding them exposes
 * an older value.
 *
 * In a segment without a footer, a torn write cannot always be distinguished from damage to an
 * acknowledged write. In both cases the store serves the older value and reports that.
 */
#ifndef GB_ENGINE_DISCARDS_H
#define GB_ENGINE_DISCARDS_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

/* A list of discarded records, kept until the whole log has been read. NULL is the empty list. */
struct gb_discards;

/* Adds a copy of `discard` and its key to the list. Returns 0 or -ENOMEM. */
int gb_discards_add(struct gb_discards **list, const struct gb_segment *segment,
                    const struct gb_discard *discard);

/* Logs and counts the records that expose an older value. Also logs damaged values whose keys are
 * now absent in store mode. */
void gb_discards_report(struct goblin *store, const struct gb_discards *list);

/* Gives a new record to each value that a cache serves in place of a discarded stream with an
 * expiry. Once that stream's extents are freed, a later open could not tell it from a complete one
 * that has expired, and would drop the value. After an error, it still may. */
void gb_discards_persist(struct goblin *store, const struct gb_discards *list);

void gb_discards_free(struct gb_discards *list);

/* Returns whether the store serves a value that the discarded record had replaced. If the record's
 * key could not be verified, returns whether that is possible. */
bool gb_discards_reverts_value(struct goblin *store, const struct gb_discard *discard);

#endif
