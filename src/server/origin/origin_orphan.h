/*
 * Ending fills that nobody follows any more.
 *
 * A response of known length is fetched to its end, for the store. A long poll or an endless stream
 * would keep its connection to the origin for nothing. So without a length, a fill that has no
 * follower must receive GB_LIMITS_PROGRESS_BYTES within GB_ORIGIN_ORPHAN_MS. A request that has not
 * been sent yet, or whose response is unlikely to be stored, ends at once.
 *
 * An origin may limit a client's connections, and count such a fill. So when it refuses a request,
 * those of the same object are ended too (gb_origin_end_orphans).
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_ORPHAN_H
#define GB_SERVER_ORIGIN_ORPHAN_H

#include "server/util/wheel.h"

#define GB_ORIGIN_ORPHAN_MS 10000

struct gb_origin_fill;

enum gb_origin_orphan_fate {
    GB_ORIGIN_ORPHAN_KEPT,
    GB_ORIGIN_ORPHAN_UNWANTED, /* it ends as soon as it has no follower */
};

struct gb_origin_orphan {
    uint64_t object; /* gb_origin_hash of the base key, for a page its record's; constant */
    _Atomic enum gb_origin_orphan_fate fate; /* set from any loop, before a poke */
    struct gb_deadline deadline;
    uint64_t come;   /* of the fill, when the deadline was armed */
    bool background; /* it was started for the store, so it waits for its head */
};

/* The last follower has left. This may end the fill. */
void gb_origin_orphan_watch(struct gb_origin_fill *fill);

#endif
