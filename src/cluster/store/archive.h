/*
 * The archive holds a range of committed entries in the journal's store, many to an object, for
 * members that lag (ADR 55). In the journal itself, even an entry of one byte takes a block of the
 * disk, a key in memory and a read of its own. docs/internals/cluster-format.md defines the bytes.
 *
 * Nothing here is needed for safety: a member that misses an entry takes a full copy. So a failed
 * write empties the archive, and nothing is synced.
 *
 * Threads: the node's thread only.
 * Blocks: on the device.
 */
#ifndef GB_CLUSTER_ARCHIVE_H
#define GB_CLUSTER_ARCHIVE_H

#include <goblin/reader.h>

#include "cluster/wire/message.h"

/* One object of the archive, with consecutive entries of one term. */
struct gb_archive_bundle {
    uint64_t first;
    uint64_t last;
    uint64_t term;
    uint64_t cost_bytes;
};

/* Zero it, and set `store` and `reader`. */
struct gb_archive {
    struct goblin *store;
    struct goblin_reader *reader;
    uint64_t bundle_bytes; /* the size at which a bundle is written; set by the owner */

    struct gb_archive_bundle *bundles; /* the written ones, oldest first, without gaps */
    size_t count;
    size_t capacity;
    uint64_t bytes; /* their total cost */

    struct gb_archive_bundle open; /* follows the written ones; `first` 0: there is none */
    struct gb_outbuf open_entries;

    /* The bundle that was read last, and its entries from `index` on. */
    struct {
        struct gb_outbuf buffer;
        struct gb_inbuf rest;
        uint64_t index;
    } reading;
};

/* Finds the latest run of bundles that ends at or before the entry `last`, and deletes all other
 * bundles. Returns 0 or an error. */
int gb_archive_load(struct gb_archive *archive, uint64_t last);
void gb_archive_fini(struct gb_archive *archive);

/* Returns the last entry that was added, or 0 if the archive is empty. */
uint64_t gb_archive_last(const struct gb_archive *archive);
/* Returns the written bundle that holds the entry, or NULL. */
const struct gb_archive_bundle *gb_archive_find(const struct gb_archive *archive, uint64_t index);
/* Reads an entry, whose payload stays valid until the next call. Consecutive entries of a bundle
 * share one read. A long entry is read into `buffer`. Returns 0, GOBLIN_ECORRUPT if the entry is
 * damaged or in no written bundle, or another error. */
int gb_archive_read(struct gb_archive *archive, uint64_t index, struct gb_outbuf *buffer,
                    struct gb_message_entry *entry);

/* Adds a committed entry. Unless it follows the last one, the archive is emptied first. */
void gb_archive_add(struct gb_archive *archive, uint64_t index,
                    const struct gb_message_entry *entry);
/* Writes the open bundle, if there is one. */
void gb_archive_flush(struct gb_archive *archive);
/* Deletes the oldest bundles until the rest cost at most `bytes`, but none that holds an entry from
 * `needed` on. */
void gb_archive_shrink(struct gb_archive *archive, uint64_t bytes, uint64_t needed);
void gb_archive_clear(struct gb_archive *archive);

#endif
