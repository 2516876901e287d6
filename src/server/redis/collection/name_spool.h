/*
 * Keeps the members' names of many small Redis sets in the *spool*, the server's temporary file,
 * ordered by their hashes. SUNION, SDIFF and their STORE forms use it
 * (commands/redis_set_algebra.c).
 *
 * Problem: A union that does not fit in memory is computed for one range of hashes at a time.
 * Opening each of thousands of sets again for every range takes time in proportion to the square of
 * their total size.
 *
 * Method: As in an external sort, the names are written once, in *batches* that are each sorted in
 * memory. A *scan* visits the names of one range, and reads only that range of each batch. For
 * example, with batches of the hashes {1 5 9} and {2 5 8}, a scan from 4 to 7 visits both 5s, and
 * the next scan skips the 1 and the 2 without reading them.
 *
 * Invariant: No scan begins below an earlier one, so each batch needs only one position. A scan may
 * begin at the same hash again, as when its range was too large.
 *
 * A failed allocation or read ends the *attempt*, the current try of the command's transaction,
 * which is then repeated or fails.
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

/* Sorts `names`, a list in memory from which none has been removed, and writes it as a batch.
 * Returns false if the spool is full, or the attempt has ended. Threads: a worker, since it
 * blocks. */
bool gb_name_spool_add(struct gb_name_spool *spool, const struct gb_compact *names);
/* Calls scan.visit for the names with a hash from scan.from to before scan.to, until it returns
 * false. A name that was added several times is visited as often. Ignores scan.count. */
void gb_name_spool_scan(struct gb_name_spool *spool, struct gb_collection_scan scan);
/* Drops all batches, and frees their space in the spool. */
void gb_name_spool_clear(struct gb_name_spool *spool);

#endif
