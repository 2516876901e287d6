/*
 * What the files of libgoblin-client share.
 *
 *     client.c    opening, polling, closing
 *     nodes.c     the nodes that are known, and which of them to ask
 *     retry.c     a call, attempt after attempt
 *     request.c   transactions
 *     meta.c      their user metadata
 *     transfer.c  TRANSFER
 *     simple.c    put, get and delete
 *     blocking.c  waiting for a call
 *     range.c     range reads
 *     renew.c     renewals
 *     watch.c     watches
 *     prefix.c    what a prefix watch has reported
 *     reported.c  what a watch has reported of one key
 *     lock.c      locks, on top of the public calls
 *     claims.c    attempts at a lock whose outcome is not known
 *
 * Threads: a client's owner.
 */
#ifndef GB_CLIENT_CLIENT_H
#define GB_CLIENT_CLIENT_H

#include <goblin-client.h>

#include "base/clock.h"
#include "client/channel.h"
#include "client/claims.h"

#define GB_CLIENT_SERVERS_MAX 16u
#define GB_CLIENT_NODES_MAX   GB_CHANNEL_POLL_MAX
#define GB_CLIENT_WATCHES_MAX 16384u /* they take 32 connections to a node */

/* A decoded response and its memory. */
struct gb_client_response {
    struct goblin_client_answer answer; /* first, for goblin_client_answer_free */
    const void *message;
    struct gb_rpc_arena arena;
};

/* The first member of what it belongs to, which `done` frees. */
struct gb_client_call {
    struct gb_channel_call attempt; /* first; the caller sets path and request */
    const ProtobufCMessageDescriptor *response_type;
    bool writes;
    bool any_node; /* goes to the nearest node instead of the leader */
    bool optional; /* nodes of an older release lack the method */
    /* Set for a stream, which is renewed for ever. It must not end the call. */
    void (*on_response)(struct gb_client_call *call, const void *message);
    /* Once. Owns: `response`, which is NULL unless the status is GOBLIN_OK. */
    void (*done)(struct gb_client_call *call, int status, struct gb_client_response *response);

    /* retry.c's */
    struct goblin_client *client;
    struct gb_client_call *next;
    struct gb_client_call *prev;
    struct gb_client_response *response;
    int64_t deadline_ms;
    int64_t wake_ms;        /* when the attempt is given up, or the next one starts */
    unsigned attempts;      /* since the last response */
    uint64_t stream;        /* differs for each attempt */
    uint32_t lacking_nodes; /* a bit for each that lacks the method, since the last response */
    size_t node;
    uint64_t node_received_bytes; /* when the node was last known to be alive */
    bool may_be_applied;
    uint32_t slot;
    uint64_t serial; /* 0: no identity */
};

struct gb_client_node {
    uint64_t id; /* 0: not known to be a member */
    int64_t avoid_until_ms;
};

struct goblin_client {
    struct goblin_client_options options; /* with its own texts */
    char *authorization;
    gnutls_certificate_credentials_t credentials;
    char id[GB_CLIENT_ID_BYTES];
    uint64_t serial;
    uint32_t slot_count;
    uint32_t *free_slots; /* has room for all */
    uint32_t free_slot_count;
    uint64_t known_version;

    /* The configured servers come first, and stay. */
    struct gb_channel channels[GB_CLIENT_NODES_MAX];
    struct gb_client_node nodes[GB_CLIENT_NODES_MAX];
    size_t node_count;
    size_t server_count;
    size_t leader; /* where to try next */
    size_t nearest;
    struct goblin_client_member members[GB_CLIENT_NODES_MAX];
    size_t member_count;
    struct gb_client_call route_call;
    bool asks_route;
    int route_status;
    int64_t next_route_ms; /* 0: not asked yet; INT64_MAX: never ask */

    struct gb_client_call *calls;
    struct goblin_client_watch *watches;
    struct goblin_client_watch *unwatched; /* until the next poll */
    unsigned watch_count;
    struct gb_claims claims;
    int64_t wake_ms; /* no call's is earlier */
    bool polling;
    bool closing;
    struct goblin_error last_error;
};

static inline int64_t gb_client_now_ms(void)
{
    return gb_now_ns() / 1000000;
}

static inline bool gb_client_is_balanced(const struct goblin_client *client)
{
    return (client->options.flags & GOBLIN_CLIENT_BALANCED) != 0;
}

/* Copies a caller's struct of another release into one of ours. GOBLIN_OK or -E2BIG. */
int gb_client_import(void *to, size_t size, const void *from, size_t from_size);
/* Records the status as the last error, and returns it. */
int gb_client_fail(struct goblin_client *client, int status);
/* goblin_client_poll, which also returns when `wake_fd` is readable. */
int gb_client_poll_or_wake(struct goblin_client *client, int timeout_ms, int wake_fd);

/* Parses options.servers. Errors: -EINVAL, explained. */
int gb_nodes_init(struct goblin_client *client, struct goblin_error *error);
/* Gives a new client with the same options what `from` has learned. */
void gb_nodes_copy(struct goblin_client *to, const struct goblin_client *from);
/* A client with calls under way asks for the members from time to time: once its last known address
 * is gone, it is too late. Returns when this is due next. */
int64_t gb_nodes_refresh(struct goblin_client *client);
size_t gb_nodes_choose(struct goblin_client *client, bool any_node);
/* The node could not serve a call. */
void gb_nodes_failed(struct goblin_client *client, size_t node);
/* The node is not the leader, and names this one; 0: none. */
void gb_nodes_redirect(struct goblin_client *client, size_t node, uint64_t leader_id);
uint64_t gb_nodes_parse_id(ProtobufCBinaryData text);

/* `done` is not called before this returns, nor after an error: -ENOMEM, -ECANCELED. */
int gb_retry_start(struct goblin_client *client, struct gb_client_call *call);
/* Ends the call with that status. */
void gb_retry_finish(struct gb_client_call *call, int status);
void gb_retry_run_timers(struct goblin_client *client);

/* Sends `message` by a call like `model`, and waits for its status. Owns: *response, which is NULL
 * unless that is GOBLIN_OK. */
int gb_blocking_call(struct goblin_client *client, const struct gb_client_call *model,
                     const ProtobufCMessage *message, struct gb_client_response **response);

/* Errors: -ENOMEM. Owns: after GOBLIN_OK the page has the response. */
int gb_range_decode(struct goblin_client_page **out, struct gb_client_response *response);
/* Fills the response's answer, and returns its status. Errors: -ENOMEM, -EPROTO. */
int gb_renew_decode(struct gb_client_response *response, size_t count);

/* Frees the watches that were ended by goblin_client_unwatch, or all. */
void gb_watch_collect(struct goblin_client *client, bool all);

#endif
