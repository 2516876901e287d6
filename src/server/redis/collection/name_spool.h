/*
 * Keeps the members' names of many small sets in the *spool*, the server's temporary space on the
 * drive, ordered by their hashes. SUNION, SDIFF and their STORE forms use it
 * (commands/redis_set_algebra.c).
 *
 * Problem: A large union is computed for one range of hashes at a time. Opening each of thousands
 * of sets again for every range takes time in proportion to the square of their total size.
 *
 * Method: As in an external sort, the names are written in sorted *batches*, each as large as
 * memory allows. A scan then reads only its own range of each batch.
 *
 * Invariant: No scan begins below an earlier one, so each batch needs only one position.
 */
#ifndef GB_SERVER_NAME_SPOOL_H
#define GB_SERVER_NAME_SPOOL_H

#include "server/redis/collection/collection.h"

/* Set `call` and `buffer.loop`, and zero the rest. */
struct gb_name_spool {
    struct gb_redis_call *call;
    struct gb_spoolbuf buffer;
    struct gb_name_batch *batches;
};

/* Adds a batch, on a worker. Returns false if the spool is full, or the attempt has ended. */
bool gb_name_spool_add(struct gb_name_spool *spool, const struct gb_compact *names);
/* Visits the names of a range, some of them repeatedly. Ignores scan.count. */
void gb_name_spool_scan(struct gb_name_spool *spool, struct gb_collection_scan scan);
/* Leaves it empty. */
void gb_name_spool_clear(struct gb_name_spool *spool);

#endif
