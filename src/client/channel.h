/*
 * A gRPC channel: one connection to one address, opened when a call needs it, for any service.
 * A call sends one request and gets any number of responses. There are no retries and no timers.
 *
 * Threads: one at a time. Callbacks run in gb_channel_poll and gb_channel_drop; they may start and
 * cancel calls.
 */
#ifndef GB_CLIENT_CHANNEL_H
#define GB_CLIENT_CHANNEL_H

#include <nghttp2/nghttp2.h>

#include "client/transport.h"
#include "rpc/message.h"

#define GB_CHANNEL_POLL_MAX     32u
#define GB_CHANNEL_METADATA_MAX 6u

struct gb_channel_call {
    const char *path;
    struct goblin_slice request; /* with its prefix; borrowed while the call is active */
    /* The bytes live during the callback. */
    void (*on_message)(struct gb_channel_call *call, struct goblin_slice message);
    /* The call is no longer active; `status`, `text` and `unsent` say how it ended. */
    void (*on_end)(struct gb_channel_call *call);

    int status;  /* enum gb_rpc_status; UNAVAILABLE for a broken connection */
    bool unsent; /* the server certainly did not process it */
    char text[128];

    struct gb_channel *channel; /* NULL unless it is active; the rest is the channel's */
    struct gb_channel_call *next;
    struct gb_channel_call *prev;
    int32_t stream_id;
    size_t sent_bytes;
    unsigned char prefix[GB_RPC_PREFIX_BYTES];
    size_t received_bytes; /* of the message, with its prefix */
    unsigned char *message;
};

struct gb_channel {
    struct gb_transport transport;
    nghttp2_session *h2; /* NULL: not connected */
    struct gb_channel_call *calls;
    uint64_t received_bytes;
    bool dropping;
    unsigned char *output; /* frames that the socket has not taken */
    size_t output_at;
    size_t output_len;
};

/* `credentials` is borrowed; NULL: no TLS. */
void gb_channel_init(struct gb_channel *channel, const char *address,
                     gnutls_certificate_credentials_t credentials);
/* Closes the connection and ends its calls; `why` is static. The channel holds nothing afterwards,
 * and may be used again. Not from a callback. */
void gb_channel_drop(struct gb_channel *channel, const char *why);

/* `metadata` is pairs of name and value, ended by NULL, and is copied. False: it failed, as on_end
 * would tell, but without that callback. */
bool gb_channel_start(struct gb_channel *channel, struct gb_channel_call *call,
                      const char *const *metadata);
/* No callback follows. Accepts a call that is not active. */
void gb_channel_cancel(struct gb_channel_call *call);

/* Sends, waits up to `timeout_ms` (-1: without limit) for any of the channels, and receives. */
void gb_channel_poll(struct gb_channel *channels, size_t count, int timeout_ms);

/* Hands bytes from the server to a connected channel. False: they break the protocol. */
bool gb_channel_feed(struct gb_channel *channel, const unsigned char *data, size_t len);

#endif
