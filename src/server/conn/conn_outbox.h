/*
 * An event loop's *outbox*: a list of the connections that have a *short reply* ready, which is
 * output that is one block of memory and needs no TLS. A system call for each reply would take much
 * of a busy loop's time. So the loop sends them all in one call before it sleeps, through an
 * io_uring ring (send_ring.h). For example, 20 clients whose requests arrive in one poll get their
 * replies from a single call. conn_outbox.c describes the method.
 *
 * Threads: the thread of the loop.
 */
#ifndef GB_SERVER_CONN_OUTBOX_H
#define GB_SERVER_CONN_OUTBOX_H

#include "server/conn/send_ring.h"

struct gb_conn;
struct gb_loop;

struct gb_outbox {
    struct gb_send_ring *ring; /* NULL: every connection writes its own output at once */
    struct gb_conn *conns[GB_SEND_RING_WRITES_MAX];
    unsigned count;
};

/* Puts the connection in the outbox and returns true if its output is a short reply. Otherwise
 * returns false, and the caller must call gb_conn_flush and gb_conn_update_state itself. An outbox
 * that becomes full is sent at once, which may close other connections, so do not call this from a
 * protocol's request handlers. */
bool gb_outbox_add(struct gb_conn *conn);

/* Writes the replies, updates the state of their connections, and empties the outbox. */
void gb_outbox_send(struct gb_loop *loop);

/* Writes the connection's reply now, if it has one in the outbox. Call before it is closed. */
void gb_outbox_send_early(struct gb_conn *conn);

#endif
