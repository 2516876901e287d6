/*
 * The reservation of an HTTP request: the memory that it needs to finish, however little the pool
 * can spare later (docs/adr/0024).
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_RESERVATION_H
#define GB_SERVER_HTTP_RESERVATION_H

#include "server/http/message/http_conn.h"

/* Spends `bytes` on a head that then takes `total_bytes`. Returns false if memory is short. */
bool gb_http_reservation_take_head(struct gb_http_conn *conn, uint64_t bytes, uint64_t total_bytes);

/* Takes the rest of the reservation of a request whose head is valid, and returns true. Otherwise
 * suspends the request until it should try again or, if it has waited too long, responds with
 * 503. */
bool gb_http_reservation_admit(struct gb_http_conn *conn);

/* Releases what the request does not need for the rest of its response. */
void gb_http_reservation_lower(struct gb_http_conn *conn);

/* Releases the whole reservation of a request that has been cleaned up. */
void gb_http_reservation_release(struct gb_http_conn *conn);

#endif
