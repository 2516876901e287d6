/*
 * A call: one HTTP/2 stream, as the services see it.
 *
 * A service's handler gets each request decoded, and answers now or later with gb_grpc_send and
 * gb_grpc_finish. Neither does I/O or frees the call: the connection is flushed before the loop
 * sleeps. A call is freed once its stream is closed and nothing holds it; sending on a finished or
 * closed call does nothing.
 *
 *     grpc.c             the protocol; the state of each loop
 *     grpc_session.c     a connection: nghttp2, limits on streams and resets
 *     grpc_frames.c      resets that must not reach nghttp2
 *     grpc_headers.c     request headers: method, deadline, encoding, token, retry identity
 *     grpc_input.c       request messages, and flow control by the network budget
 *     grpc_gzip.c        inflating them
 *     grpc_call.c        responses, deadlines, the life of a call
 *     grpc_kv.c          KVStore's unary calls, with grpc_translate.c
 *     grpc_watch.c       KVStore.Watch
 *     grpc_range.c       Coordination.Range and Renew
 *     grpc_prefix.c      Coordination.WatchPrefix
 *     grpc_route.c       response headers, route checks, KVManager.Router
 *     grpc_admin.c       AppNetAdmin and health checks
 *     grpc_reflection.c  server reflection
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_GRPC_CALL_H
#define GB_SERVER_GRPC_CALL_H

#include <stddef.h>

#include "rpc/message.h"
#include "server/backend/replicated.h"
#include "server/util/metrics.h"
#include "server/util/tokens.h"

struct gb_grpc_call;

struct gb_grpc_method {
    const char *path; /* NULL ends a table */
    enum gb_role role;
    enum gb_metrics_op op;
    const ProtobufCMessageDescriptor *request;
    /* The request and the arena live during the call. */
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

/* Bytes taken from the network budget. */
struct gb_grpc_buffer {
    struct gb_grpc_buffer *next;
    size_t size;
    size_t len; /* filled, or sent */
    unsigned char bytes[];
};

/* What grpc-encoding names; it applies to the messages that are flagged as compressed. */
enum gb_grpc_encoding { GB_GRPC_IDENTITY, GB_GRPC_GZIP, GB_GRPC_UNKNOWN_ENCODING };

struct gb_grpc_call {
    struct gb_loop *loop;
    struct gb_grpc_session *session;
    const struct gb_grpc_method *method;

    /* From the request headers. */
    int64_t deadline_ms; /* INT64_MAX: none */
    enum gb_grpc_encoding encoding;
    bool may_write;
    bool any_node;
    uint8_t client_len;
    unsigned char client[GB_KV_CLIENT_MAX];
    uint32_t slot;
    uint64_t serial;

    /* The service's. The callbacks may be NULL. */
    union {
        struct gb_transaction transaction;
        struct gb_admin admin;
    };
    void *state;
    uint64_t tag;
    void (*on_tick)(struct gb_grpc_call *call); /* see gb_grpc_tick_in */
    void (*on_end)(struct gb_grpc_call *call);  /* the client has sent its last request */
    void (*on_free)(struct gb_grpc_call *call);

    /* The transport's. */
    struct gb_grpc_call *next;
    struct gb_grpc_call *prev;
    int32_t stream_id;
    unsigned holds;
    uint64_t begun_ns;
    struct gb_deadline timer;
    int64_t tick_ms;  /* INT64_MAX: none */
    int64_t stall_ms; /* when the client must have sent or taken more; INT64_MAX: nothing is due */
    unsigned char prefix[GB_RPC_PREFIX_BYTES];
    uint8_t prefix_len;
    struct gb_grpc_buffer *input;
    struct gb_waiter waiter;
    bool waiting; /* for the budget to hold all of a long request */
    unsigned requests;
    struct gb_grpc_buffer *output;
    struct gb_grpc_buffer *output_last;
    size_t output_bytes;
    size_t moved_bytes; /* since stall_ms was set */
    bool responding;    /* response headers are submitted */
    bool finished;      /* the status is set */
    bool closed;        /* the stream is gone */
    enum gb_rpc_status status;
    const char *status_text;
};

/* What a call takes of the network budget, with nghttp2's stream and frames. */
#define GB_GRPC_CALL_BYTES (sizeof(struct gb_grpc_call) + 768)

#define GB_GRPC_CALL_OF(pointer, member)                                                           \
    ((struct gb_grpc_call *)(void *)((char *)(pointer)-offsetof(struct gb_grpc_call, member)))

/* Queues a response. If the budget has no room, or the client is far behind, the call is finished
 * with UNAVAILABLE instead. */
void gb_grpc_send(struct gb_grpc_call *call, const ProtobufCMessage *message);
/* Ends the call after what is queued. `text` is static ASCII without '%', or NULL. */
void gb_grpc_finish(struct gb_grpc_call *call, enum gb_rpc_status status, const char *text);
void gb_grpc_finish_no_memory(struct gb_grpc_call *call);
/* The only response, and status OK. */
void gb_grpc_reply(struct gb_grpc_call *call, const ProtobufCMessage *message);

/* Keeps a call in memory while the backend works on it. */
void gb_grpc_hold(struct gb_grpc_call *call);
void gb_grpc_release(struct gb_grpc_call *call);

/* Has on_tick called once after so long, unless the call is finished by then. */
void gb_grpc_tick_in(struct gb_grpc_call *call, int64_t delay_ms);

/* A unary request is dropped after its handler returns, unless the handler keeps it. */
struct gb_grpc_buffer *gb_grpc_keep_request(struct gb_grpc_call *call);

/* NULL if the budget, or memory, has no room. */
struct gb_grpc_buffer *gb_grpc_buffer_create(struct gb_loop *loop, size_t size);
void gb_grpc_buffer_destroy(struct gb_loop *loop, struct gb_grpc_buffer *buffer);

/* Watch events queued on this call's connection go out before what is sent next. The second is for
 * callbacks of the backend on a held call, and may close the call. */
void gb_grpc_note_event(struct gb_grpc_call *call);
void gb_grpc_flush_events(struct gb_grpc_call *call);

static inline const struct gb_replicated_ops *gb_grpc_backend(const struct gb_grpc_call *call)
{
    return call->loop->backend->ops->replicated;
}

/* Whether the server offers a service of this full name. */
bool gb_grpc_is_service(struct goblin_slice name);

#endif
