/*
 * Finishes a response with one plain fetch of its remaining bytes, after its pages have stopped
 * matching the record or the store has lost its object.
 *
 * Problem: replicas behind one address often give the same file different ETags. The response has
 * begun with one ETag, and only a replica with that ETag can finish it.
 *
 * Method: request the remainder repeatedly, and close the connection after each try, until a
 * response matches the request's object. Some tries request the whole object and skip the bytes
 * already sent, for origins that compress or mishandle ranges. If no try matches, the object has
 * really changed, and the client's connection is closed.
 *
 * Invariants: no byte is sent from a response that gb_origin_match has not accepted. These fetches
 * are neither shared nor stored.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_REMAINDER_H
#define GB_SERVER_HTTP_REMAINDER_H

#include "server/http/message/http_conn.h"

/* The state of the current try: not started, waiting for headers, or sending the body. */
enum gb_http_remainder_state {
    GB_HTTP_REMAINDER_IDLE,
    GB_HTTP_REMAINDER_REQUESTED,
    GB_HTTP_REMAINDER_RELAYING,
};

/* Initially zero, except for `first`. */
struct gb_http_remainder {
    uint64_t first; /* the first byte of the client's range */
    enum gb_http_remainder_state state;
    unsigned tries; /* failed tries since the last byte was sent */
    /* Last-Modified of the last response that differed only in that header; 0: none. */
    int64_t modified_s;
    uint64_t offset; /* offset in the object of the fetched body's first byte */
};

/* Sends the bytes of the request's object from *at up to `end`, as far as possible without waiting,
 * and advances *at. Closes the connection if the tries are exhausted. A response's producer calls
 * it repeatedly. It replaces the request's follower. */
void gb_http_remainder_send(struct gb_http_conn *conn, struct gb_http_remainder *remainder,
                            uint64_t *at, uint64_t end);

/* Makes the origin supply the remainder of a stored response whose body can no longer be read. The
 * response's producer calls it, and is replaced. Returns false if that is impossible: it takes a
 * 200 from the origin with a strong ETag, a single range, and a request without signed headers. */
bool gb_http_remainder_take_over(struct gb_http_conn *conn);

#endif
