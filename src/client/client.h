/*
 * Internal declarations of libgoblin-client, the C client of a cluster. Its files:
 *
 *     client.c            opening, polling and closing a client
 *     nodes.c             the known nodes, and the choice of a node for each attempt
 *     retry.c             retries and deadlines of calls
 *     request.c           transactions
 *     meta.c              user metadata in transactions
 *     transfer.c          the TRANSFER command
 *     simple.c            put, get and delete
 *     blocking.c          waiting for a call
 *     range.c             range reads
 *     renew.c             TTL renewals
 *     watch.c             watches
 *     prefix.c            the keys that a prefix watch has reported
 *     reported.c          the last reported state of one watched key
 *     lock.c              locks, built on the public functions
 *     unresolved_locks.c  lock attempts whose outcome is unknown
 *
 * A *call* (struct gb_client_call) makes one or more *attempts*. Each attempt is one gRPC call on
 * the channel to one node (channel.h), which in turn uses connection.h and transport.h.
 *
 * Threads: only the thread that currently uses the client.
 */
#ifndef GB_CLIENT_CLIENT_H
#define GB_CLIENT_CLIENT_H

#include <goblin-client.h>

#include "base/clock.h"
#include "client/channel.h"
#include "client/unresolved_locks.h"

#define GB_CLIENT_SERVERS_MAX 16u
#define GB_CLIENT_NODES_MAX   GB_CHANNEL_POLL_MAX
#define GB_CLIENT_WATCHES_MAX 16384u /* this many need 32 connections to a node */

/* A decoded response, with the arena that holds it. */
struct gb_client_response {
    struct goblin_client_answer answer; /* first member: goblin_client_answer_free casts it */
    /* The protobuf message, of the call's response_type. */
    const void *message;
    struct gb_rpc_arena arena;
};

/* A call with retries. It is the first member of the struct of the operation that makes it, so
 * callbacks can cast it, and `done` may free that struct. The caller zeroes it and sets the fields
 * up to `done`. */
struct gb_client_call {
    struct gb_channel_call attempt; /* First member. The caller sets its path and request. */
    const ProtobufCMessageDescriptor *response_type;
    bool writes;
    bool any_node; /* send it to the nearest node instead of the leader */
    /* Set for a streaming call, which is reopened whenever its stream breaks; otherwise NULL.
     * Receives each response, and must not finish the call. */
    void (*on_response)(struct gb_client_call *call, const void *message);
    /* Runs once, when the call finishes. Owns: `response`, which is NULL unless the status is
     * GOBLIN_OK. */
    void (*done)(struct gb_client_call *call, int status, struct gb_client_response *response);

    /* The remaining fields are managed by retry.c. */
    struct goblin_client *client;
    struct gb_client_call *next;
    struct gb_client_call *prev;
    struct gb_client_response *response;
    /* When the call fails, with all its retries; INT64_MAX for a stream. */
    int64_t deadline_ms;
    int64_t wake_ms; /* when the current attempt times out, or the next one starts */
    /* The latest refusal for load. Other nodes are tried in between, so it counts for a while. */
    struct {
        const char *text;
        size_t node;
        int64_t until_ms;
    } overload;
    /* A watch that a full node has refused tries all nodes in turn, followers too. */
    struct {
        unsigned refusals; /* since the last response */
        bool was_served;
    } placement;
    unsigned attempts;   /* attempts since the last response */
    uint64_t attempt_id; /* differs for each attempt, and so identifies a stream */
    /* Index of the node of the latest attempt. */
    size_t node;
    /* The channel's received_bytes when the node was last known to be alive. */
    uint64_t node_received_bytes;
    /* An attempt at this write may have been committed, although no response confirmed it. */
    bool may_be_applied;
    uint32_t slot;
    uint64_t serial; /* with `slot`, identifies a write; 0: the call has no identity */
};

struct gb_client_node {
    uint64_t id; /* 0: not known to be a member */
    /* Hints that this node is the leader are ignored until this time, after it has failed. */
    int64_t avoid_until_ms;
};

struct goblin_client {
    struct goblin_client_options options; /* the strings are the client's own copies */
    /* "Bearer TOKEN", or NULL without a token. */
    char *authorization;
    gnutls_certificate_credentials_t credentials;
    /* The identity of writes (retry.c): a random id, the last serial number, and the slots. */
    char id[GB_CLIENT_ID_BYTES];
    uint64_t serial;
    uint32_t slot_count;
    uint32_t *free_slots; /* a stack, with capacity for all slot_count slots */
    uint32_t free_slot_count;
    /* The highest version seen in a response. A stale read must not be older than this. */
    uint64_t known_version;

    /* The known nodes, as parallel arrays. The first server_count are the configured servers, which
     * are never replaced. */
    struct gb_channel channels[GB_CLIENT_NODES_MAX];
    struct gb_client_node nodes[GB_CLIENT_NODES_MAX];
    size_t node_count;
    size_t server_count;
    size_t leader; /* index of the presumed leader, where the next attempt goes */
    /* Index of the node for calls with any_node. */
    size_t nearest;
    struct goblin_client_member members[GB_CLIENT_NODES_MAX];
    size_t member_count;
    /* The Router call, which fetches the members. Its result, the number of members or an error, is
     * kept in route_status. */
    struct gb_client_call route_call;
    bool route_pending;
    int route_status;
    /* Earliest time for a Router call after a redirect. 0: none was made yet; INT64_MAX: make none
     * automatically. */
    int64_t next_route_ms;

    /* All pending calls, newest first. */
    struct gb_client_call *calls;
    struct goblin_client_watch *watches;
    struct goblin_client_watch *unwatched; /* unwatched, and to be freed by the next poll */
    unsigned watch_count;
    struct gb_unresolved_locks unresolved_locks;
    int64_t wake_ms; /* no pending call has an earlier wake_ms */
    /* Callbacks may be running, so blocking calls fail with -EDEADLK. */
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

/* Copies a struct from a binding that may have been written for another release. Fields that the
 * caller lacks are zeroed. Returns GOBLIN_OK, or -E2BIG if a field unknown to this release is not
 * zero. */
int gb_client_import(void *to, size_t size, const void *from, size_t from_size);
/* Records the status as the last error, and returns it. */
int gb_client_fail(struct goblin_client *client, int status);
/* Like goblin_client_poll, but also returns when `wake_fd` is readable. */
int gb_client_poll_or_wake(struct goblin_client *client, int timeout_ms, int wake_fd);

/* Parses options.servers into the first nodes. Errors: -EINVAL, with a message in `error`. */
int gb_nodes_init(struct goblin_client *client, struct goblin_error *error);
/* Copies the known nodes and the presumed leader to a new client with the same options. */
void gb_nodes_copy(struct goblin_client *to, const struct goblin_client *from);
/* Refreshes the member list periodically while the client has pending calls, because the list can
 * no longer be fetched once the last known address has gone. Returns when the next refresh is due,
 * or INT64_MAX. */
int64_t gb_nodes_refresh(struct goblin_client *client);
/* Returns the index of the node for the next attempt: the nearest, or the presumed leader. */
size_t gb_nodes_choose(struct goblin_client *client, bool any_node);
/* Records that a node could not serve a call, so that later attempts go to the next node. */
void gb_nodes_failed(struct goblin_client *client, size_t node);
/* Handles a NOT_LEADER response from `node`, which named `leader_id` as the leader (0: none). */
void gb_nodes_redirect(struct goblin_client *client, size_t node, uint64_t leader_id);
/* Parses the node id in "ID" or "ID@ADDRESS". Returns 0 if the text is malformed. */
uint64_t gb_nodes_parse_id(ProtobufCBinaryData text);

/* Starts a call. `done` is never called before this function returns, and not at all if it fails.
 * Errors: -ENOMEM, -ECANCELED. */
int gb_retry_start(struct goblin_client *client, struct gb_client_call *call);
/* Finishes a call: cancels its attempt and calls `done`. An error becomes GOBLIN_CLIENT_EUNKNOWN if
 * the call is a write that may have been applied. */
void gb_retry_finish(struct gb_client_call *call, int status);
/* Times out attempts, starts the retries that are due, and fails calls past their deadline. */
void gb_retry_run_timers(struct goblin_client *client);

/* Sends `message` in a call that is configured like `model`, waits, and returns the call's status.
 * Owns: the caller frees *response, which is NULL unless the status is GOBLIN_OK. */
int gb_blocking_call(struct goblin_client *client, const struct gb_client_call *model,
                     const ProtobufCMessage *message, struct gb_client_response **response);

/* Converts a Range response to a page. Errors: -ENOMEM. Owns: after GOBLIN_OK the page owns the
 * response. */
int gb_range_decode(struct goblin_client_page **out, struct gb_client_response *response);
/* Converts a Renew response with `count` results into `response->answer`. Returns GOBLIN_OK if all
 * keys were renewed, otherwise GOBLIN_CHANGED. Errors: -ENOMEM, -EPROTO. */
int gb_renew_decode(struct gb_client_response *response, size_t count);

/* Frees the watches that goblin_client_unwatch has ended. With `all`, ends and frees every
 * watch. */
void gb_watch_collect(struct goblin_client *client, bool all);

#endif
