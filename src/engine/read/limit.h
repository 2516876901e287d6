/*
 * Lets a caller read a large value only as fast as it can use it. A *get* is the engine's state for
 * one read, and its *consumer* is the caller's request, which receives the value in chunks.
 *
 * The *limit* of a get is the position in the payload (the object's metadata and value) from which
 * the consumer wants no more chunks from the device. It is the end of the requested range, unless
 * the request has GOBLIN_GET_LIMITED. Such a request raises its limit with goblin_read_until, for
 * example by as much as its socket will accept, so that no data is read long before it is needed.
 *
 * A request that has received everything up to its limit ends with GOBLIN_OK. The caller may fetch
 * the rest of the value with a new request, which it marks with GOBLIN_GET_CONTINUES.
 *
 * A get may also be doing a *promotion*, which copies the first `promotion.resident` bytes of the
 * payload into RAM for later reads. `promotion.place` is the location of that copy in memory, or 0
 * if there is no promotion.
 *
 * Invariants: The limit only rises. Bytes beyond it are read only for a promotion, and are not
 * delivered.
 */
#ifndef GB_ENGINE_LIMIT_H
#define GB_ENGINE_LIMIT_H

#include "engine/read/reader_internal.h"

/* Sets the limit with which a GOBLIN_GET_LIMITED get starts, once it has found its object. That
 * limit allows about one chunk to be read from the device. It allows none if the range begins in
 * RAM, or if gb_limit_starts_closed is true. */
void gb_limit_begin(struct gb_get *get);

/* Keeps a request from waiting for a long promotion. If the request has received everything up to
 * its limit, and the promotion needs more bytes than can be read at once, this completes the
 * request with GOBLIN_OK. The get then finishes the promotion without a consumer. Otherwise, and
 * for a blocking call, this does nothing. */
void gb_limit_release_consumer(struct gb_get *get);
/* Returns whether the get still has a request to deliver to. */
bool gb_limit_has_consumer(const struct gb_get *get);

/* Returns the payload position up to which the get must read. */
static inline uint64_t gb_limit_read_end(const struct gb_get *get)
{
    return get->promotion.place != 0 ? gb_max(get->limit, get->promotion.resident) : get->limit;
}

/* Returns whether the request reads nothing from the device until its limit is raised. That is so
 * for a limited request that continues where an earlier request for the same value has ended. */
static inline bool gb_limit_starts_closed(const struct goblin_request *request)
{
    const unsigned flags = GOBLIN_GET_LIMITED | GOBLIN_GET_CONTINUES;
    return (request->flags & flags) == flags;
}

#endif
