/*
 * A gRPC channel to one address, for any service. A call sends one request and gets any number of
 * responses. There are no retries and no deadlines.
 *
 * Connections are opened when a call needs one. Usually there is one; another is added when the
 * server has sent GOAWAY, or when lasting calls have filled their share of the streams.
 *
 * Threads: one at a time. Callbacks run in gb_channel_poll and gb_channel_drop; they may start and
 * cancel calls.
 */
#ifndef GB_CLIENT_CHANNEL_H
#define GB_CLIENT_CHANNEL_H

#include "client/transport.h"
#include "rpc/message.h"

#define GB_CHANNEL_POLL_MAX        32u
#define GB_CHANNEL_METADATA_MAX    6u
#define GB_CHANNEL_CONNECTIONS_MAX 48u

struct gb_channel_call {
    const char *path;
    struct goblin_slice request; /* with its prefix; borrowed while the call is active */
    bool lasting;                /* it may stay open for ever, as a watch does */
    /* The bytes live during the callback. */
    void (*on_message)(struct gb_channel_call *call, struct goblin_slice message);
    /* The call is no longer active; `status`, `text` and `unsent` say how it ended. */
    void (*on_end)(struct gb_channel_call *call);

    int status;  /* enum gb_rpc_status; UNAVAILABLE for a broken connection */
    bool unsent; /* the server certainly did not process it */
    char text[128];

    struct gb_connection *connection; /* NULL unless it is active; it owns the rest */
    struct gb_channel_call *next;
    struct gb_channel_call *prev;
    int32_t stream_id;
    size_t sent_bytes;
    unsigned char prefix[GB_RPC_PREFIX_BYTES];
    size_t received_bytes; /* of the message, with its prefix */
    unsigned char *message;
};

struct gb_channel {
    char address[GB_TRANSPORT_ADDRESS_MAX];
    gnutls_certificate_credentials_t credentials;
    /* A connection with calls is pinged after a second of silence, and closed if it stays silent
     * for this long, plus 1 ms per KiB sent. 0, as after gb_channel_init: no pings. */
    uint32_t patience_ms;
    bool insecure; /* TLS accepts any certificate */

    struct gb_connection *connections; /* oldest first */
    unsigned connection_count;
    unsigned failures; /* to connect; they choose among the host's addresses */
    uint64_t received_bytes;
    uint64_t ended_calls;
    bool dropping;
};

/* `credentials` is borrowed; NULL: no TLS. */
void gb_channel_init(struct gb_channel *channel, const char *address,
                     gnutls_certificate_credentials_t credentials);
/* Closes the connections and ends their calls; `why` is static. The channel holds nothing
 * afterwards, and may be used again. Not from a callback. */
void gb_channel_drop(struct gb_channel *channel, const char *why);
/* Later calls get a new connection, which a load balancer may lead elsewhere. */
void gb_channel_retire(struct gb_channel *channel);

/* `metadata` is pairs of name and value, ended by NULL, and is copied. False: it failed, as on_end
 * would tell, but without that callback. */
bool gb_channel_start(struct gb_channel *channel, struct gb_channel_call *call,
                      const char *const *metadata);
/* No callback follows. Accepts a call that is not active. */
void gb_channel_cancel(struct gb_channel_call *call);

/* Sends, waits up to `timeout_ms` (-1: without limit) for any of the channels, and receives. */
void gb_channel_poll(struct gb_channel *channels, size_t count, int timeout_ms);
/* The same, but it also stops waiting when `wake_fd` is readable; -1: none. */
void gb_channel_poll_or_wake(struct gb_channel *channels, size_t count, int timeout_ms,
                             int wake_fd);

#endif
