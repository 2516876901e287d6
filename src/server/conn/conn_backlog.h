/*
 * The backlog: input that a connection accepts although its output is blocked.
 *
 * Problem: Many clients send a whole pipeline before they read a response. If back-pressure stopped
 * their input, each side would wait for the other.
 *
 * Method: When output has made no progress for limits.hold_ms, further input goes to a spool
 * buffer. Once commands are processed again, they come from that buffer until it is empty.
 *
 * Invariants: The socket's input follows the backlog's. While a job uses the buffer, the connection
 * reads neither.
 */
#ifndef GB_SERVER_CONN_BACKLOG_H
#define GB_SERVER_CONN_BACKLOG_H

#include "server/conn/conn.h"

struct gb_backlog;

/* Starts to watch the progress of output, if the session has a backlog. For a full socket. */
void gb_conn_backlog_watch(struct gb_conn *conn);
/* Returns whether the socket should be read into the backlog now, and reads it once. */
bool gb_conn_backlog_wants(const struct gb_conn *conn);
void gb_conn_backlog_receive(struct gb_conn *conn);

bool gb_conn_backlog_has_input(const struct gb_conn *conn);
bool gb_conn_backlog_is_busy(const struct gb_conn *conn);
/* Moves up to `space` bytes out of the backlog. Returns 0 if it has become busy instead. */
size_t gb_conn_backlog_take(struct gb_conn *conn, unsigned char *to, size_t space);
void gb_conn_backlog_free(struct gb_conn *conn);

/* Receives from the socket like recv, and counts the bytes. An error other than a lack of input
 * aborts the connection. In conn_input.c. */
ssize_t gb_conn_receive(struct gb_conn *conn, unsigned char *to, size_t space);

#endif
