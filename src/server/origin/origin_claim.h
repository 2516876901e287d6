/*
 * Decides which of several fills of one key may store it. A fill acquires a *claim* before it
 * writes.
 *
 * Followers that have fallen behind a streamed fill continue from the store, through a pin. The
 * fill can take that pin only when the result of its commit has reached its loop, and until then
 * nothing may replace or delete the object. So only one fill at a time streams a key, the others
 * just pass their bytes to their clients, and a purge waits for a pending commit. A purge also
 * waits for any other write that has begun, because that write would bring the purged response
 * back.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_CLAIM_H
#define GB_SERVER_ORIGIN_CLAIM_H

struct gb_origin_fill;

enum gb_origin_claim {
    GB_ORIGIN_CLAIM_NONE,
    GB_ORIGIN_CLAIM_YIELDED, /* another fill stores the key */
    GB_ORIGIN_CLAIM_WRITE,   /* a single put or an update; it excludes no other fill */
    GB_ORIGIN_CLAIM_STREAM,
    GB_ORIGIN_CLAIM_COMMIT, /* the stream is committing; lasts until the object is pinned */
};

/* Acquires the claim `wanted` on object.key. Invalidates any fill that streams another version of
 * the object to that key. Returns false if this fill is invalidated or has to yield to another. */
bool gb_origin_claim_take(struct gb_origin_fill *fill, enum gb_origin_claim wanted);
/* Replaces any claim by GB_ORIGIN_CLAIM_WRITE, which lasts until the fill leaves the table. */
void gb_origin_claim_update(struct gb_origin_fill *fill);

/* A forwarded HEAD may show another version than a fill of its key that is under way. The ranges
 * that follow it would then get either. Call the first function before the HEAD is sent. The second
 * returns whether its response contradicts such a fill, even one that has been stored since. */
void gb_origin_claim_note_version(struct gb_origin_fill *fill);
bool gb_origin_claim_is_contradicted(const struct gb_origin_fill *fill);

#endif
