/*
 * Ending fills that nobody follows any more.
 *
 * A response of known length is fetched to its end, for the store. A long poll or an endless stream
 * would keep its connection to the origin for nothing. So without a length, a fill that has no
 * follower must receive GB_LIMITS_PROGRESS_BYTES within GB_ORIGIN_ORPHAN_MS. A request that has not
 * been sent yet, or whose response is unlikely to be stored, ends at once.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_ORPHAN_H
#define GB_SERVER_ORIGIN_ORPHAN_H

#include "server/util/wheel.h"

#define GB_ORIGIN_ORPHAN_MS 10000

struct gb_origin_fill;

struct gb_origin_orphan {
    struct gb_deadline deadline;
    uint64_t come;   /* of the fill, when the deadline was armed */
    bool background; /* it was started for the store, so it waits for its head */
};

/* The last follower has left. This may end the fill. */
void gb_origin_orphan_watch(struct gb_origin_fill *fill);

#endif
