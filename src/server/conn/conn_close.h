/*
 * Decides when a connection closes; conn_close.c explains lingering and eviction. Only the files of
 * this folder use it.
 *
 * Threads: the connection's loop.
 */
#ifndef GB_SERVER_CONN_CLOSE_H
#define GB_SERVER_CONN_CLOSE_H

#include "server/conn/conn_internal.h"

/* Closes a connection that is done, or lets it linger. Returns false if it is not done. */
bool gb_conn_close_if_done(struct gb_conn *conn);
/* Adds the connection to the loop's idle list if it may be evicted now. */
void gb_conn_mark_if_idle(struct gb_conn *conn);
/* Returns whether the session reports requests in progress. */
bool gb_conn_is_busy(const struct gb_conn *conn);

#endif
