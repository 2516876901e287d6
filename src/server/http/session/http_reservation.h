/*
 * Reserves memory for an HTTP request before the request is handled (docs/adr/0024).
 *
 * All connections take their memory from one limited *pool*. If requests took it piece by piece,
 * they could all run out halfway and wait for each other. So each request first takes a
 * *reservation*: all the memory that it needs to finish, however little the pool can spare later.
 * Under load, a new request thus waits or gets a 503, and the running ones complete.
 *
 * A request calls these functions in the order in which they are declared. Its *head* is the
 * request line with the headers.
 *
 * Threads: only the thread of the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_RESERVATION_H
#define GB_SERVER_HTTP_RESERVATION_H

#include "server/http/message/http_conn.h"

/* Takes `bytes` more for a head that is being received or parsed, and that then occupies
 * `total_bytes`. Returns false if memory is short. Long heads are refused before short ones, so
 * that they cannot crowd out ordinary requests. */
bool gb_http_reservation_take_head(struct gb_http_conn *conn, uint64_t bytes, uint64_t total_bytes);

/* Takes the rest of the reservation, once the head has been parsed, and returns true. If memory is
 * short, it returns false and suspends the request; call it again when the request is resumed. If
 * the memory is still missing then, it responds with 503 and returns false. */
bool gb_http_reservation_admit(struct gb_http_conn *conn);

/* Call when the response has begun. Releases the memory that the rest of the response does not
 * need, so that a slow download holds little. A request with a body keeps its reservation. */
void gb_http_reservation_lower(struct gb_http_conn *conn);

/* Releases the whole reservation of a request that has been cleaned up. */
void gb_http_reservation_release(struct gb_http_conn *conn);

#endif
