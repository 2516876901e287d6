/*
 * Decides when to end an *orphan*: a fill whose followers have all left.
 *
 * A response of known length is fetched to its end, for the store, and a page fill to the end of
 * its page. But a long poll or an endless stream would hold its connection to the origin to no
 * purpose. So an orphan of unknown length must receive GB_LIMITS_PROGRESS_BYTES in every
 * GB_ORIGIN_ORPHAN_MS. An orphan whose request has not been sent yet, or whose response is unlikely
 * to be stored, ends at once.
 *
 * An origin may limit the connections of a client, and orphans count towards that limit. So when
 * the origin refuses a request, the orphans of the same object and background page fills are ended
 * too (gb_origin_end_orphans).
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_ORPHAN_H
#define GB_SERVER_ORIGIN_ORPHAN_H

#include "server/origin/origin_queue.h"
#include "server/util/wheel.h"

#define GB_ORIGIN_ORPHAN_MS 10000

struct gb_origin_fill;

enum gb_origin_orphan_fate {
    GB_ORIGIN_ORPHAN_KEPT,
    GB_ORIGIN_ORPHAN_UNWANTED, /* the fill ends as soon as it has no follower */
};

struct gb_origin_orphan {
    _Atomic enum gb_origin_orphan_fate fate; /* set by any loop, which then wakes the home loop */
    struct gb_deadline deadline;
    struct gb_origin_pause pause; /* lets the admission queue end it while requests wait */
    uint64_t received;            /* window.received when the deadline was armed */
};

/* Ends the fill, or arms its progress deadline. Called when the last follower has left. */
void gb_origin_orphan_watch(struct gb_origin_fill *fill);

#endif
