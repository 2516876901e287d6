/*
 * Which of several fills of one key may store it.
 *
 * Followers who have fallen behind a streamed fill read on from the store, through a pin that the
 * fill takes when its commit has come back. Until then nothing may replace or delete the object. So
 * a key is streamed by one fill at a time, the others pass their bytes on, and purges wait for a
 * commit that is under way. They also wait for any other write that has begun, which would bring
 * the purged response back.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_CLAIM_H
#define GB_SERVER_ORIGIN_CLAIM_H

#include <stdbool.h>

struct gb_origin_fill;

enum gb_origin_claim {
    GB_ORIGIN_CLAIM_NONE,
    GB_ORIGIN_CLAIM_YIELDED, /* another fill stores the key */
    GB_ORIGIN_CLAIM_WRITE,   /* a put at once, or an update; it excludes no other fill */
    GB_ORIGIN_CLAIM_STREAM,
    GB_ORIGIN_CLAIM_COMMIT, /* until the object is pinned */
};

/* Asks to go on storing at `put_key`. A stream of another version of the object is doomed for it.
 * False: the fill is doomed, or has to yield. */
bool gb_origin_claim_take(struct gb_origin_fill *fill, enum gb_origin_claim wanted);
/* Replaces any claim by GB_ORIGIN_CLAIM_WRITE, which lasts until the fill leaves the table. */
void gb_origin_claim_update(struct gb_origin_fill *fill);

#endif
