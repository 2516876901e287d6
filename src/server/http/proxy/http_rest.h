/*
 * Finishing a response with one plain fetch, after its pages have stopped matching or the store has
 * lost its object.
 *
 * Replicas behind one address often give one file different ETags. The response has begun with one
 * of them, and only that replica can finish it. So the rest is requested again and again, each time
 * closing the connection, until a response matches the record. Some tries ask for the whole object
 * and skip what was sent, for origins that compress or mishandle ranges. If none matches, the
 * object has really changed, and the response is cut.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_REST_H
#define GB_SERVER_HTTP_REST_H

#include "server/http/message/http_conn.h"

enum gb_http_rest_state {
    GB_HTTP_REST_IDLE,
    GB_HTTP_REST_REQUESTED,
    GB_HTTP_REST_RELAYING,
};

/* Zero but for `first` before its first use. */
struct gb_http_rest {
    uint64_t first; /* the first byte of the client's range */
    enum gb_http_rest_state state;
    unsigned tries;     /* since the last byte was sent */
    int64_t modified_s; /* of the last response that differed only in that; 0: none */
    uint64_t offset;    /* in the object, of the fetched body's first byte */
};

/* From the producer of a response for look.object: sends from *at up to `end` as far
 * as it can, or cuts the connection. It uses the request's follower. */
void gb_http_rest_send(struct gb_http_conn *conn, struct gb_http_rest *rest, uint64_t *at,
                       uint64_t end);

/* From the producer of a stored response whose body can no longer be read: hands the rest over to
 * the origin. False: that is impossible. */
bool gb_http_rest_take_over(struct gb_http_conn *conn);

#endif
