/*
 * Lets a caller read a large value only as fast as it can use it. A *get* is the engine's state for
 * one read, and its *consumer* is the caller's request, which receives the value in chunks.
 *
 * The *limit* of a get is the position in the payload (the object's metadata and value) from which
 * the consumer wants no more chunks from the device. It is the end of the requested range, unless
 * the request has GOBLIN_GET_LIMITED. Such a request raises its limit with goblin_read_until, for
 * example by as much as its socket will accept, so that no data is read long before it is needed.
 *
 * A get may also be doing a *promotion*, which brings the object's first `promotion.resident` bytes
 * into RAM. `promotion.place` is 0 if there is none.
 *
 * Invariants: The limit only rises. Bytes beyond it are read only for a promotion, and are not
 * delivered.
 */
#ifndef GB_ENGINE_LIMIT_H
#define GB_ENGINE_LIMIT_H

#include "engine/read/reader_internal.h"

/* Sets the first limit of a get with GOBLIN_GET_LIMITED that has found its object. */
void gb_limit_begin(struct gb_get *get);

/* Ends the request if it has reached its limit and its promotion will take long. The get then
 * finishes the promotion without a consumer. */
void gb_limit_release_consumer(struct gb_get *get);
/* Returns whether the get still has a request to deliver to. */
bool gb_limit_has_consumer(const struct gb_get *get);

/* Returns the payload position up to which the get must read. */
static inline uint64_t gb_limit_read_end(const struct gb_get *get)
{
    return get->promotion.place != 0 ? gb_max(get->limit, get->promotion.resident) : get->limit;
}

/* Returns whether the request reads nothing from the device until its limit is raised. That is so
 * if it continues an earlier transfer of the value. */
static inline bool gb_limit_starts_closed(const struct goblin_request *request)
{
    const unsigned flags = GOBLIN_GET_LIMITED | GOBLIN_GET_CONTINUES;
    return (request->flags & flags) == flags;
}

#endif
