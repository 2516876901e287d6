/*
 * Takes and releases the memory that a connection sets aside in the network pool, so that it can
 * always finish a request that it has begun. conn_reservation.c explains the amounts.
 *
 * Units: bytes.
 * Threads: call all functions on the thread of the connection's loop.
 */
#ifndef GB_SERVER_CONN_RESERVATION_H
#define GB_SERVER_CONN_RESERVATION_H

#include "server/conn/conn.h"

/* Returns the memory that a connection of the listener reserves when it is accepted. */
uint64_t gb_conn_reservation(const struct gb_loop *loop, const struct gb_listener *listener);
/* These take over the reservation made at the accept, and release it after the close. */
void gb_conn_reservation_init(struct gb_conn *conn);
void gb_conn_reservation_fini(struct gb_conn *conn);
/* Takes the reservation for the next command. Returns false if the pool does not have it. */
bool gb_conn_reservation_take(struct gb_conn *conn);
/* Returns whether gb_conn_reservation_take is likely to succeed. */
bool gb_conn_reservation_is_available(const struct gb_conn *conn);
/* Returns to the pool what the connection's requests no longer need. */
void gb_conn_reservation_settle(struct gb_conn *conn);

#endif
