/*
 * One HTTP/2 connection of a channel, and the calls on it.
 *
 * Threads: the channel's. Callbacks of calls run in all functions that do I/O and in
 * gb_connection_close. They never destroy a connection.
 */
#ifndef GB_CLIENT_CONNECTION_H
#define GB_CLIENT_CONNECTION_H

#include <poll.h>

#include <nghttp2/nghttp2.h>

#include "client/channel.h"

/* Whether the server is alive. Any byte from it counts as the answer to a ping. */
struct gb_liveness {
    int64_t heard_ms;
    int64_t pinged_ms;   /* 0: no ping is unanswered */
    uint64_t sent_bytes; /* since heard_ms; the ping may be queued behind them */
};

struct gb_connection {
    struct gb_channel *channel;
    struct gb_connection *next; /* the channel's */
    struct gb_transport transport;
    nghttp2_session *h2; /* NULL once it is closed */
    struct gb_channel_call *calls;
    unsigned lasting_calls;
    bool greeted; /* the server has sent something; its settings come first */
    bool retired; /* it takes no more calls */
    struct gb_liveness liveness;
    unsigned char *output; /* frames that the socket has not taken */
    size_t output_at;
    size_t output_len;
};

/* Those below that return a text return NULL, or why they failed; it is static. */

/* Starts to connect. Blocks: while a name is resolved. */
const char *gb_connection_create(struct gb_connection **out, struct gb_channel *channel);
/* Ends its calls with UNAVAILABLE. */
void gb_connection_close(struct gb_connection *connection, const char *why);
void gb_connection_destroy(struct gb_connection *connection); /* one that is closed */

/* False after a GOAWAY, when the stream ids are used up, and once it is retired or closed. */
bool gb_connection_is_open(const struct gb_connection *connection);
/* Lasting calls get half of the streams, so that they never keep the others waiting. */
bool gb_connection_has_room(const struct gb_connection *connection, bool lasting);
const char *gb_connection_start(struct gb_connection *connection, struct gb_channel_call *call,
                                const char *const *metadata);
void gb_connection_cancel(struct gb_channel_call *call); /* one that is active */

/* One round of I/O, in this order. After a failure the caller closes the connection. */
const char *gb_connection_send(struct gb_connection *connection, int64_t now_ms);
struct pollfd gb_connection_events(const struct gb_connection *connection);
/* When the next round is due although the socket has nothing; INT64_MAX: never. */
int64_t gb_connection_wake_ms(const struct gb_connection *connection);
const char *gb_connection_receive(struct gb_connection *connection, short events, int64_t now_ms);

/* Hands it bytes from the server. False: they break the protocol. */
bool gb_connection_feed(struct gb_connection *connection, const unsigned char *data, size_t len);

#endif
