/*
 * A gRPC channel to one address, for any service. A call sends one request and receives any number
 * of responses. The channel has no retries and no deadlines; retry.c adds those.
 *
 * A connection is opened when a call needs it. Usually a channel has one connection. Another is
 * added when the server has sent GOAWAY, or when long-lived calls have filled their share of the
 * HTTP/2 streams.
 *
 * Threads: one at a time. Callbacks run inside gb_channel_poll and gb_channel_drop; they may start
 * and cancel calls.
 */
#ifndef GB_CLIENT_CHANNEL_H
#define GB_CLIENT_CHANNEL_H

#include "client/transport.h"
#include "rpc/message.h"

/* Limits: channels in one poll, metadata pairs of one call, and connections of one channel. */
#define GB_CHANNEL_POLL_MAX        32u
#define GB_CHANNEL_METADATA_MAX    6u
#define GB_CHANNEL_CONNECTIONS_MAX 48u

/* One gRPC call. The caller allocates it and sets the fields up to on_end. */
struct gb_channel_call {
    const char *path;
    /* The encoded message with its gRPC prefix; borrowed while the call is active. */
    struct goblin_slice request;
    bool long_lived; /* may stay open indefinitely, as a watch does */
    /* Receives one response message. The bytes are valid only during the callback. */
    void (*on_message)(struct gb_channel_call *call, struct goblin_slice message);
    /* Runs when the call has ended and is no longer active. The outcome is in `status`, `text` and
     * `unsent`. */
    void (*on_end)(struct gb_channel_call *call);

    int status;  /* enum gb_rpc_status; UNAVAILABLE for a broken connection */
    bool unsent; /* the server certainly did not process the request */
    /* The server's grpc-message, or a description of a local error. */
    char text[128];

    /* NULL unless the call is active. The connection manages this field and those below. */
    struct gb_connection *connection;
    struct gb_channel_call *next;
    struct gb_channel_call *prev;
    int32_t stream_id;
    /* Bytes of the request that have been handed to nghttp2. */
    size_t sent_bytes;
    unsigned char prefix[GB_RPC_PREFIX_BYTES];
    size_t received_bytes; /* of the current response, including its prefix */
    /* Collects a response that arrives in several chunks; otherwise NULL. */
    unsigned char *message;
};

struct gb_channel {
    char address[GB_TRANSPORT_ADDRESS_MAX];
    gnutls_certificate_credentials_t credentials;
    /* A connection with calls is pinged after a second of silence, and closed if the server stays
     * silent for this long, plus 1 ms per KiB sent. 0, the default, disables pings. */
    uint32_t ping_timeout_ms;
    bool insecure; /* TLS accepts any certificate */

    struct gb_connection *connections; /* oldest first */
    unsigned connection_count;
    /* Counts failed connects, which selects the next of the host's addresses to try. */
    unsigned connect_failures;
    /* Totals over all connections. Callers compare two readings to detect activity. */
    uint64_t received_bytes;
    uint64_t ended_calls;
    /* True during gb_channel_drop, when new calls are refused. */
    bool dropping;
};

/* Initializes a channel without connecting. `credentials` is borrowed; NULL disables TLS. */
void gb_channel_init(struct gb_channel *channel, const char *address,
                     gnutls_certificate_credentials_t credentials);
/* Closes all connections and ends their calls, with the static string `why` as the error text.
 * The channel holds no resources afterwards, and may be used again. Do not call this from a
 * callback. */
void gb_channel_drop(struct gb_channel *channel, const char *why);
/* Makes later calls use a new connection, which a load balancer may direct to another node. Active
 * calls continue, and connections that have received nothing yet stay usable. */
void gb_channel_retire(struct gb_channel *channel);

/* Starts a call. `metadata` is a NULL-terminated array of alternating names and values, and is
 * copied. Returns false if the call could not be started: `status`, `text` and `unsent` are then
 * set, but on_end is not called. */
bool gb_channel_start(struct gb_channel *channel, struct gb_channel_call *call,
                      const char *const *metadata);
/* Cancels a call without running any callback. Does nothing if the call is not active. */
void gb_channel_cancel(struct gb_channel_call *call);

/* Sends pending output, waits up to `timeout_ms` (-1: without limit) for activity on any of the
 * channels, and processes their input. */
void gb_channel_poll(struct gb_channel *channels, size_t count, int timeout_ms);
/* Like gb_channel_poll, but also stops waiting when `wake_fd` is readable. -1 means no such
 * descriptor. */
void gb_channel_poll_or_wake(struct gb_channel *channels, size_t count, int timeout_ms,
                             int wake_fd);

#endif
