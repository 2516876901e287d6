/*
 * One HTTP/2 connection of a channel, and the calls on it. Only channel.c and tests use this
 * interface.
 *
 * Threads: the thread that uses the channel. Callbacks of calls run in all functions that do I/O
 * and in gb_connection_close. They never destroy a connection.
 */
#ifndef GB_CLIENT_CONNECTION_H
#define GB_CLIENT_CONNECTION_H

#include <poll.h>

#include <nghttp2/nghttp2.h>

#include "client/channel.h"

/* State for detecting a dead server. Any byte from the server counts as the response to a ping. */
struct gb_liveness {
    /* When the socket last showed activity from the server. */
    int64_t received_ms;
    int64_t pinged_ms;   /* when the outstanding ping was sent; 0: there is none */
    uint64_t sent_bytes; /* since received_ms; the ping may be queued after these bytes */
};

struct gb_connection {
    struct gb_channel *channel;
    struct gb_connection *next; /* in the channel's list */
    struct gb_transport transport;
    nghttp2_session *h2; /* NULL once the connection is closed */
    struct gb_channel_call *calls;
    unsigned long_lived_calls;
    bool has_received; /* the server has sent bytes, which begin with its settings */
    bool retired;      /* accepts no new calls */
    struct gb_liveness liveness;
    /* Serialized frames. The socket has not yet accepted the bytes from output_at to output_len. */
    unsigned char *output;
    size_t output_at;
    size_t output_len;
};

/* The functions below that return a string return NULL on success, or a static error text. */

/* Creates a connection and starts to connect. Blocks: while a name is resolved. */
const char *gb_connection_create(struct gb_connection **out, struct gb_channel *channel);
/* Closes the socket and ends all calls with UNAVAILABLE and the text `why`. */
void gb_connection_close(struct gb_connection *connection, const char *why);
void gb_connection_destroy(struct gb_connection *connection); /* only after gb_connection_close */

/* Returns whether the connection accepts new calls. It does not after a GOAWAY, when the stream ids
 * are used up, or once it is retired or closed. */
bool gb_connection_is_open(const struct gb_connection *connection);
/* Returns whether the connection can take another call. Long-lived calls get only half of the
 * streams, so that they never keep other calls waiting. */
bool gb_connection_has_capacity(const struct gb_connection *connection, bool long_lived);
const char *gb_connection_start(struct gb_connection *connection, struct gb_channel_call *call,
                                const char *const *metadata);
void gb_connection_cancel(struct gb_channel_call *call); /* the call must be active */

/* One iteration of I/O calls the next four functions in order, with poll() before the last. After
 * an error the caller closes the connection. */
const char *gb_connection_send(struct gb_connection *connection, int64_t now_ms);
struct pollfd gb_connection_events(const struct gb_connection *connection);
/* Returns when the next iteration is due even without socket events, to send a ping or to time it
 * out. INT64_MAX means never. */
int64_t gb_connection_wake_ms(const struct gb_connection *connection);
const char *gb_connection_receive(struct gb_connection *connection, short events, int64_t now_ms);

/* Processes bytes from the server. Returns false if they violate HTTP/2. */
bool gb_connection_feed(struct gb_connection *connection, const unsigned char *data, size_t len);

#endif
