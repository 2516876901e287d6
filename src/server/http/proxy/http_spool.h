/*
 * Keeps a slow client of the caching proxy from holding up the origin, the web server behind the
 * proxy. While a client's socket is full, a timer measures its speed. If the client is slow, the
 * rest of its response is moved to the *spool*, the server's temporary file, and sent from there.
 * That is done only if the origin is waiting for this client, or if the cached object may be
 * evicted before the client has read it. http_spool.c has the details.
 *
 * A response's *producer* is the function that writes its body. For a request that involves the
 * origin, http_session.c calls gb_http_spool_produce instead of the producer.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_SPOOL_H
#define GB_SERVER_HTTP_SPOOL_H

#include "server/http/message/http_conn.h"

/* The state for watching one client. It is part of struct gb_http_origin, and initially zero. */
struct gb_http_spool {
    struct gb_http_conn *conn; /* set once the timer has been armed */
    struct gb_deadline timer;
    /* The time and request.bytes_out at which the timer was armed. They give the client's speed. */
    int64_t since_ms;
    uint64_t bytes_out;
    /* 1 + the bytes that the store had written to its drives when the client was first found slow;
     * 0 until then. The more the store has written since, the sooner it may evict the object. */
    uint64_t first_turnover;
    bool is_complete; /* the producer has written the whole body */
};

/* Calls the request's producer, and sends the bytes that wait in the spool. Returns true when the
 * whole body has been passed to the connection. */
bool gb_http_spool_produce(struct gb_http_conn *conn);

/* Stops watching the client, and discards the bytes that wait in the spool. Call it at the end of
 * the request. */
void gb_http_spool_clean(struct gb_http_conn *conn);

#endif
