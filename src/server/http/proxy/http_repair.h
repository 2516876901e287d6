/*
 * Finishes a response that has lost its source: the origin's connection has broken, or the store
 * has evicted or cannot read the bytes.
 *
 * The rest is requested again, up to six times within 14 seconds and each time on a new connection,
 * because replicas behind one address may give the same file different ETags. Any progress restarts
 * the count. No byte is sent from a response that gb_origin_match has not accepted. A paged
 * response uses these tries for page fills (http_pages.c), any other for a fetch that is neither
 * shared nor stored.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_REPAIR_H
#define GB_SERVER_HTTP_REPAIR_H

#include "server/http/message/http_conn.h"

/* The tries since the last progress. Initially zero. */
struct gb_http_repair {
    uint64_t at; /* the offset of the next byte to send, at the time of those tries */
    unsigned tries;
    unsigned pauses; /* that have been made or skipped; one precedes each try but the first */
    enum gb_origin_match_result result; /* of the last try */
    /* The offset in the object at which the body of the current try begins, once it has matched;
     * otherwise UINT64_MAX. */
    uint64_t offset;
};

/* Returns true if a try for the bytes from `at` on may start now; the caller then increments
 * `tries`, unless it has to wait for admission. Returns false if the connection will be resumed
 * after a pause, or has been closed because no try is left. Evaluates and leaves the request's
 * follower, which is that of the previous try. */
bool gb_http_repair_may_try(struct gb_http_conn *conn, uint64_t at);

/* Returns whether the try that may start now requests the whole object. */
bool gb_http_repair_omits_range(const struct gb_http_repair *repair);

/* Makes the origin supply the remainder of a whole response, from `relay.at` to `relay.end`. The
 * response's producer calls it, and is replaced. The bytes must match the response of the request's
 * follower, if it has one, and otherwise the request's object. Returns false if that is impossible:
 * it takes a 200 with a strong ETag. */
bool gb_http_repair_begin(struct gb_http_conn *conn);

/* Does the same for a stored response with a single range, whose body can no longer be read. */
bool gb_http_repair_take_over(struct gb_http_conn *conn);

#endif
