/*
 * Lists the reasons for which a client connection (conn.h) is closed. The metrics count closed
 * connections under these names, so a name must not change.
 */
#ifndef GB_SERVER_CONN_END_H
#define GB_SERVER_CONN_END_H

/* Calls X(name) for each reason. */
#define GB_CONN_ENDS(X)                                                                            \
    X(client)    /* the peer closed or reset the socket */                                         \
    X(session)   /* the session closed the connection */                                           \
    X(idle)      /* no input arrived within idle_ms */                                             \
    X(request)   /* a command or a handshake did not arrive within request_ms */                   \
    X(stalled)   /* the client did not accept output within stall_ms */                            \
    X(changed)   /* an object changed while a slow client was receiving it */                      \
    X(broken)    /* a read failed after part of the value had been sent */                         \
    X(drained)   /* the server is shutting down */                                                 \
    X(handshake) /* the TLS handshake failed */                                                    \
    X(evicted)   /* closed while idle, to admit a new connection */                                \
    X(memory)    /* a command got no memory within request_ms */

enum gb_conn_end {
#define GB_X(name) GB_CONN_END_##name,
    GB_CONN_ENDS(GB_X)
#undef GB_X
        GB_CONN_END_COUNT,
};

#endif
