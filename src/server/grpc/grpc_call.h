/*
 * A gRPC call, which is one HTTP/2 stream, and the functions with which the services respond to it.
 *
 * A method's handler receives each request decoded. It responds, at once or later, with
 * gb_grpc_send and gb_grpc_finish. Neither function does I/O or frees the call: they queue output,
 * and the connection is flushed before the event loop sleeps. A call is freed once its stream is
 * closed and every gb_grpc_hold has been released. Sending on a finished or closed call does
 * nothing.
 *
 * The files of this folder, first the transport and then the services:
 *
 *     grpc.c             the protocol's entry points; the state of each loop
 *     grpc_session.c     a connection: nghttp2, limits on streams and resets
 *     grpc_heap.c        counts nghttp2's memory
 *     grpc_frames.c      filters out resets that must not reach nghttp2
 *     grpc_headers.c     request headers: method, deadline, encoding, token, retry identity
 *     grpc_input.c       request messages, and flow control by the network budget
 *     grpc_gzip.c        inflates compressed requests
 *     grpc_call.c        responses, deadlines, the lifetime of a call
 *     grpc_reserve.c     admits unary calls, and reserves the memory for their responses
 *     grpc_output.c      the queue of responses, and the payloads of DATA frames
 *     grpc_kv.c          KVStore's unary calls, with grpc_translate.c
 *     grpc_watch.c       KVStore.Watch
 *     grpc_range.c       Coordination.Range and Renew
 *     grpc_prefix.c      Coordination.WatchPrefix, with grpc_pages.c
 *     grpc_route.c       response headers, route checks, KVManager.Router
 *     grpc_admin.c       AppNetAdmin and health checks
 *     grpc_reflection.c  server reflection
 *
 * Threads: the thread of the call's loop.
 */
#ifndef GB_SERVER_GRPC_CALL_H
#define GB_SERVER_GRPC_CALL_H

#include <stddef.h>
#include <sys/queue.h>

#include "rpc/message.h"
#include "server/backend/replicated.h"
#include "server/util/metrics.h"
#include "server/util/tokens.h"

struct gb_grpc_call;

/* One method of a service, as an element of the tables below. */
struct gb_grpc_method {
    const char *path; /* "/package.Service/Method"; NULL ends a table */
    /* The role that the client's token must have. */
    enum gb_role role;
    enum gb_metrics_op op;
    const ProtobufCMessageDescriptor *request;
    /* Handles one decoded request. `request` and `arena` are valid only until the handler
     * returns. */
    void (*handle)(struct gb_grpc_call *call, const void *request, struct gb_rpc_arena *arena);
    bool streams; /* the client may send any number of requests */
};

extern const struct gb_grpc_method gb_grpc_kv_methods[];
extern const struct gb_grpc_method gb_grpc_watch_methods[];
extern const struct gb_grpc_method gb_grpc_range_methods[];
extern const struct gb_grpc_method gb_grpc_prefix_methods[];
extern const struct gb_grpc_method gb_grpc_route_methods[];
extern const struct gb_grpc_method gb_grpc_admin_methods[];
extern const struct gb_grpc_method gb_grpc_reflection_methods[];

/* A message buffer whose memory is charged to the network budget. */
struct gb_grpc_buffer {
    size_t size;
    size_t len; /* bytes received so far */
    unsigned char bytes[];
};

/* The value of the grpc-encoding header. It applies only to messages that are flagged as
 * compressed. */
enum gb_grpc_encoding { GB_GRPC_IDENTITY, GB_GRPC_GZIP, GB_GRPC_UNKNOWN_ENCODING };

enum gb_grpc_effect { GB_GRPC_ONLY_READS, GB_GRPC_WRITES, GB_GRPC_RENEWS, GB_GRPC_EFFECTS };

/* A call also awaits whatever the calls before it in its connection's queue do. */
enum gb_grpc_admission {
    GB_GRPC_NEW,
    GB_GRPC_AWAITS_BACKEND,
    GB_GRPC_AWAITS_POOL,
    GB_GRPC_ADMITTED
};

/* The memory for the response of a unary call. */
struct gb_grpc_reservation {
    size_t bytes;
    size_t lent_bytes; /* the part of them that is charged to the backend, and not to the pool */
    /* A kept request that is destroyed right after the response is encoded, or NULL. The response
     * may take over its charge. */
    struct gb_grpc_buffer *request;
    size_t wanted_bytes; /* 0: the request has not been decoded */
    enum gb_grpc_admission state;
    int64_t since_ms;
    TAILQ_ENTRY(gb_grpc_call) link;
};

struct gb_grpc_call {
    struct gb_loop *loop;
    struct gb_grpc_session *session;
    const struct gb_grpc_method *method;

    /* Set from the request headers. */
    int64_t deadline_ms; /* on the clock of loop->now_ms; INT64_MAX: none */
    enum gb_grpc_encoding encoding;
    /* The token has the write role, or the server uses no tokens. */
    bool may_write;
    /* A follower may serve or forward the request, instead of responding NOT_LEADER. */
    bool any_node;
    /* The retry identity: client id, slot and serial number, by which the cluster recognizes a
     * repeated write. client_len is 0 if the client sent none. */
    uint8_t client_len;
    unsigned char client[GB_KV_CLIENT_MAX];
    uint32_t slot;
    uint64_t serial;

    /* For the method's handler to use; `state` and `tag` mean whatever it chooses. The callbacks
     * may be NULL. */
    union {
        struct gb_transaction transaction;
        struct gb_admin admin;
    };
    void *state;
    uint64_t tag;
    enum gb_grpc_effect effect; /* set before gb_grpc_reserve_response */
    enum gb_metrics_tier tier;  /* for the metrics and the access log; initially `none` */
    void (*on_tick)(struct gb_grpc_call *call); /* see gb_grpc_tick_in */
    /* Called when the client has sent its last request. */
    void (*on_end)(struct gb_grpc_call *call);
    void (*on_free)(struct gb_grpc_call *call);

    /* Private to the transport. `next` and `prev` link the session's open calls. */
    struct gb_grpc_call *next;
    struct gb_grpc_call *prev;
    int32_t stream_id;
    /* Reference count: one for the open stream, and one for each gb_grpc_hold. */
    unsigned holds;
    uint64_t begun_ns;
    struct gb_deadline timer;
    uint64_t failed_sends; /* see gb_grpc_try_send */
    int64_t tick_ms;       /* when to call on_tick; INT64_MAX: never */
    int64_t stall_ms;      /* deadline for the client to send or read more bytes; INT64_MAX: none */
    /* The prefix (compressed flag and length) of the request message being received. prefix_len
     * counts its bytes so far, and is 0 between messages. */
    unsigned char prefix[GB_RPC_PREFIX_BYTES];
    uint8_t prefix_len;
    struct gb_grpc_buffer *input;
    struct gb_waiter waiter;
    bool waiting; /* a long request is waiting for the budget to allow its full buffer */
    /* Number of complete request messages so far. */
    unsigned requests;
    struct gb_grpc_reservation reservation;
    /* Queue of encoded responses that are not completely sent; NULL: empty. */
    struct gb_grpc_response *output;
    struct gb_grpc_response *output_last;
    size_t output_bytes;   /* unsent */
    size_t watch_bytes;    /* its part of the share of watches; 0: it is no watch */
    size_t progress_bytes; /* bytes sent or received since stall_ms was set */
    bool responding;       /* the response headers have been submitted */
    bool finished;         /* the status is set; no more messages are accepted or queued */
    bool closed;           /* the HTTP/2 stream no longer exists */
    enum gb_rpc_status status;
    const char *status_text;
};

/* The memory that a call is charged in the network budget, including nghttp2's stream and
 * frames, and one short response. */
#define GB_GRPC_STREAM_BYTES 768u
#define GB_GRPC_SHORT_BYTES  320u
#define GB_GRPC_CALL_BYTES                                                                         \
    (sizeof(struct gb_grpc_call) + GB_GRPC_STREAM_BYTES + GB_GRPC_SHORT_BYTES)

#define GB_GRPC_CALL_OF(pointer, member)                                                           \
    ((struct gb_grpc_call *)(void *)((char *)(pointer)-offsetof(struct gb_grpc_call, member)))

/* Admits `request`, and reserves memory for its response, less the `kept_bytes` of a kept request.
 * If it returns false, the handler must return without any effect; unless the call has failed, it
 * is called again when it may run. */
bool gb_grpc_reserve_response(struct gb_grpc_call *call, const struct gb_kv_request *request,
                              size_t kept_bytes);

/* Encodes and queues a response. If the network budget has no space, or the client has too many
 * unread responses, finishes the call with UNAVAILABLE instead. */
void gb_grpc_send(struct gb_grpc_call *call, const ProtobufCMessage *message);
/* Like gb_grpc_send, but returns false if memory is short and the caller should try again later. */
bool gb_grpc_try_send(struct gb_grpc_call *call, const ProtobufCMessage *message);
/* Like gb_grpc_send, for a message with one field that is event->value. All watchers share those
 * bytes. `event` may be NULL. */
void gb_grpc_send_event(struct gb_grpc_call *call, const ProtobufCMessage *message,
                        const struct gb_watch_event *event);
/* Ends the call with a status, which is sent after the queued responses. Does nothing if the call
 * is already finished. `text` is a static ASCII string without '%', or NULL. */
void gb_grpc_finish(struct gb_grpc_call *call, enum gb_rpc_status status, const char *text);
void gb_grpc_finish_no_memory(struct gb_grpc_call *call);
/* Returns whether the pool could take `bytes` of output from this watch now. */
bool gb_grpc_watch_has_space(struct gb_grpc_call *call, size_t bytes);
/* Reports a lack of memory that watchers may hold. Those that do not read are then ended early. */
void gb_grpc_report_watch_shortage(struct gb_grpc_call *call);
/* Sends the call's only response, and finishes it with status OK. */
void gb_grpc_reply(struct gb_grpc_call *call, const ProtobufCMessage *message);

/* Admits a call that lasts until its client ends it, and reserves memory for its state until it is
 * freed. The call and its connection then count in the share of watches. Returns false if it has
 * finished the call with RESOURCE_EXHAUSTED. Use it before the first response. */
bool gb_grpc_admit_watch(struct gb_grpc_call *call, size_t state_bytes);

/* These take and release a reference, which keeps the call in memory while the backend works on it.
 * The release may free the call. */
void gb_grpc_hold(struct gb_grpc_call *call);
void gb_grpc_release(struct gb_grpc_call *call);

/* Schedules one call of on_tick after delay_ms, in place of any earlier one. A finished call gets
 * no tick. */
void gb_grpc_tick_in(struct gb_grpc_call *call, int64_t delay_ms);

/* Transfers the buffer with the encoded request to the handler, which must destroy it. Otherwise
 * the buffer is freed when the handler returns. */
struct gb_grpc_buffer *gb_grpc_keep_request(struct gb_grpc_call *call);

/* Call these around the use of a decoded message of `len` encoded bytes. Only one loop at a time
 * has a long one. Blocks: the first, for the few milliseconds that another loop needs. */
void gb_grpc_begin_decoding(struct gb_loop *loop, size_t len);
void gb_grpc_end_decoding(struct gb_loop *loop, size_t len);

/* Allocates a buffer. Returns NULL if the network budget or the memory is exhausted. */
struct gb_grpc_buffer *gb_grpc_buffer_create(struct gb_loop *loop, size_t size);
void gb_grpc_buffer_destroy(struct gb_loop *loop, struct gb_grpc_buffer *buffer);

/* These send watch events ahead of later responses on the same connection. Call the first after
 * queueing an event. Call the second before queueing a response: it flushes the connection if
 * events are queued. That may close the call, so use it only on a held call, in a callback of the
 * backend. */
void gb_grpc_mark_event_queued(struct gb_grpc_call *call);
void gb_grpc_flush_events(struct gb_grpc_call *call);
/* Call last in a watch's on_event, because it may free the call. The loop queues a burst for all
 * watchers before it flushes any, so this sends the events at once if their memory runs short. */
void gb_grpc_end_event(struct gb_grpc_call *call);

static inline const struct gb_replicated_ops *gb_grpc_backend(const struct gb_grpc_call *call)
{
    return call->loop->backend->ops->replicated;
}

/* Returns whether the server offers a service with this fully qualified name. */
bool gb_grpc_is_service(struct goblin_slice name);

#endif
