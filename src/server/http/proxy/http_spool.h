/*
 * Keeps the part of a response that a slow client has not taken yet in the spool, so that the
 * origin does not wait for that client. http_spool.c describes the method.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_SPOOL_H
#define GB_SERVER_HTTP_SPOOL_H

#include "server/http/message/http_conn.h"

/* Part of a request's origin state. Initially zero. */
struct gb_http_spool {
    struct gb_http_conn *conn; /* set once the timer has been armed */
    struct gb_deadline timer;
    /* The time and request.bytes_out at which the timer was armed. They give the client's speed. */
    int64_t since_ms;
    uint64_t bytes_out;
    /* 1 + the bytes that the store had written when the client was first found slow; 0: not yet. */
    uint64_t first_turnover;
    bool is_complete; /* the producer has written the whole body */
};

/* Calls the producer of a request that has an origin, and sends what waits in the spool. Returns
 * true when the whole body has been passed to the connection. */
bool gb_http_spool_produce(struct gb_http_conn *conn);

/* Discards what waits in the spool, at the end of the request. */
void gb_http_spool_clean(struct gb_http_conn *conn);

#endif
