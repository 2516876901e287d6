/*
 * The *admission queue* of the caching proxy. It limits the work for the *origin*, the web server
 * behind the proxy, so that a slow origin cannot use up the memory and connections that cache hits
 * need.
 *
 * A request that needs the origin is first counted as a *client*. It then asks for a *transfer*,
 * one request to the origin. A transfer starts only if its whole *reservation*, the memory that it
 * needs to finish, can be taken from the *pool*, the server's memory for network buffers. Otherwise
 * the request waits with only its *queue entry*, or is refused. The entry is *called* when the
 * reservation has been set aside for it. The request is then woken and tries again; it may no
 * longer need the transfer. The usual order is gb_origin_queue_admit_client, gb_origin_queue_enter
 * (again after each wake), gb_origin_queue_leave and gb_origin_queue_entry_fini.
 *
 * Two rules keep the queue fair. Entries wait in *lanes*, lists that are chosen by the client's
 * address and the start of the path, and that take turns. And each *route*, a group of similar
 * URLs, has a *margin*: the number of free transfers that it must leave to other routes. For
 * example, if slow requests for /search hold most transfers, another one gets a large margin and
 * waits, while a request for /logo.png starts. The largest margin, the *reserve*, is an eighth of
 * all transfers.
 *
 * origin_queue.c describes the method, and docs/adr/0054-one-admission-queue.md the reasons.
 *
 * Threads: each event loop has its own queue, to which its entries belong. Any thread may use the
 * *share*, which has the totals of all loops.
 */
#ifndef GB_SERVER_ORIGIN_QUEUE_H
#define GB_SERVER_ORIGIN_QUEUE_H

#include <pthread.h>
#include <sys/queue.h>

#include <curl/curl.h>

#include "server/loop/retry.h"
#include "server/origin/origin_routes.h"

#define GB_ORIGIN_QUEUE_LANES     512u
#define GB_ORIGIN_QUEUE_LOOPS_MAX 64u

/* The resource for which a request waits, or was refused. */
enum gb_origin_shortage {
    GB_ORIGIN_SHORT_OF_NOTHING,
    GB_ORIGIN_SHORT_OF_MEMORY,
    GB_ORIGIN_SHORT_OF_SOCKET_MEMORY,
    GB_ORIGIN_SHORT_OF_DESCRIPTORS,
    GB_ORIGIN_SHORT_OF_TRANSFERS,   /* --origin-connections */
    GB_ORIGIN_SHORT_OF_CONNECTIONS, /* --connections */
    GB_ORIGIN_SHORT_OF_LOGINS,      /* an NTLM or Negotiate login lost its connection */
};

/* The kinds of memory that work for the origin holds. */
enum gb_origin_memory {
    GB_ORIGIN_MEMORY_CLIENTS,   /* requests that need the origin, with their connections */
    GB_ORIGIN_MEMORY_TRANSFERS, /* the smallest buffers, and the state of libcurl */
    GB_ORIGIN_MEMORY_BUFFERS,   /* larger buffers, which only add speed */
    GB_ORIGIN_MEMORY_KINDS,
};

/* The part of the server's resources that work for the origin holds, on all loops. */
struct gb_origin_share {
    pthread_mutex_t lock; /* guards the fields that are not atomic */
    uint64_t bytes[GB_ORIGIN_MEMORY_KINDS];
    unsigned clients;
    unsigned event_streams;
    unsigned connections;           /* to the origin, running or idle */
    struct gb_origin_routes routes; /* the transfers that had a queue entry */
    /* Each loop writes its own entry. Relaxed: they only make the loops take turns. */
    struct {
        _Atomic unsigned running;
        _Atomic unsigned waiting;
        _Atomic unsigned margin; /* the smallest of its waiting queue entries */
    } loops[GB_ORIGIN_QUEUE_LOOPS_MAX];
    _Atomic unsigned waiting; /* the sum over the loops */
};

enum gb_origin_queue_entry_state {
    GB_ORIGIN_QUEUE_ENTRY_NEW,     /* the request has never had a transfer */
    GB_ORIGIN_QUEUE_ENTRY_WAITING, /* in a lane of the queue */
    GB_ORIGIN_QUEUE_ENTRY_CALLED,  /* its reservation has been set aside, for a short time */
    GB_ORIGIN_QUEUE_ENTRY_EXPIRED,
    GB_ORIGIN_QUEUE_ENTRY_USED, /* it may queue again, even if the queue is full */
};

/* A request's admission. The request embeds it, zeroed except for the last six fields. */
struct gb_origin_queue_entry {
    TAILQ_ENTRY(gb_origin_queue_entry) link;
    struct gb_origin_queue *queue; /* NULL: the request is not counted as a client */
    enum gb_origin_queue_entry_state state;
    enum gb_origin_shortage shortage; /* why it last had to wait, or was refused */
    bool has_place; /* one of the admission queue's kept_places is for this request */
    struct gb_deadline deadline;
    int64_t until_ms;           /* the end of its wait; 0: it is not waiting for a transfer */
    uint64_t reservation_bytes; /* of the transfer that it waits for */
    uint64_t held_bytes;        /* what the request and its connection have taken already */
    uint64_t request_bytes;     /* memory that the request needs in order to use the origin */
    struct gb_origin_route route;
    unsigned lane;           /* lanes take turns */
    void (*wake)(void *arg); /* must not call the admission queue's functions */
    void *arg;
};

/* A transfer that is paused because its client reads slowly. It may be closed in favour of waiting
 * requests, because the client can fetch the rest with a later transfer. */
struct gb_origin_pause {
    TAILQ_ENTRY(gb_origin_pause) link;
    int64_t since_ms;
    const struct gb_origin_route *route;
    void (*close)(struct gb_origin_pause *pause); /* NULL: not paused */
};

/* The reservation of one connection to the origin, and the limits on their number. */
struct gb_origin_terms {
    uint64_t bytes;
    unsigned descriptors;
    unsigned running_max; /* on this loop */
    int64_t timeout_ms;   /* of a wait in the queue */
};

/* The queue entries that may be called next. */
struct gb_origin_candidates {
    struct gb_origin_queue_entry *in_turn;
    struct gb_origin_queue_entry *best; /* the first in turn of those with the smallest margin */
    unsigned margin;
    uint64_t changes; /* starts and ends of transfers, when they were chosen */
};

/* One loop's queue. A *login* is a client's private connection for NTLM or Negotiate. During its
 * handshake, a *place* (one transfer) may be kept free for its next request (origin_login.h). */
struct gb_origin_queue {
    struct gb_origin_share *share;
    struct gb_loop *loop;
    CURLM *multi;
    struct gb_origin_terms terms;
    unsigned running;       /* transfers, including those of called queue entries */
    unsigned connections;   /* one for each transfer, and the idle ones */
    unsigned idle_max;      /* also the number of connections that need no memory of the pool */
    unsigned idle_logins;   /* their connections count towards idle_max (origin_login.h) */
    unsigned kept_places;   /* for idle logins in a handshake; they count towards running_max */
    unsigned event_streams; /* among the running transfers */
    unsigned waiting;
    enum gb_origin_shortage shortage; /* what the waiting queue entries lack */
    unsigned next_lane;
    TAILQ_HEAD(, gb_origin_queue_entry) lanes[GB_ORIGIN_QUEUE_LANES];
    TAILQ_HEAD(, gb_origin_pause) paused;   /* the longest pause first */
    struct gb_deadline review;              /* of the pauses */
    struct gb_retry retry;                  /* queued while queue entries wait */
    struct gb_origin_candidates candidates; /* `best` is NULL if the lanes have changed since */
};

void gb_origin_queue_init(struct gb_origin_queue *queue, struct gb_origin_share *share,
                          struct gb_loop *loop, CURLM *multi, struct gb_origin_terms terms);
/* No transfer may be running, and no queue entry in use. */
void gb_origin_queue_fini(struct gb_origin_queue *queue);

/* Counts the queue entry's request as a client of the origin, unless it is one already.
 * Errors: -EBUSY, with the reason in the queue entry. */
int gb_origin_queue_admit_client(struct gb_origin_queue *queue,
                                 struct gb_origin_queue_entry *queue_entry);
/* Admits a transfer that needs *bytes in addition to its connection, and sets *bytes to the
 * reservation that was taken. Without a queue entry the transfer is optional: it is admitted only
 * if no request waits.
 * Errors: -EAGAIN if the queue entry waits and will be woken; -EBUSY, with the reason in the queue
 * entry. */
int gb_origin_queue_enter(struct gb_origin_queue *queue, struct gb_origin_queue_entry *queue_entry,
                          uint64_t *bytes);
/* Ends a transfer and releases `bytes` of its reservation. Release the rest with
 * gb_origin_share_give. `route` is a copy of the queue entry's route from after
 * gb_origin_queue_enter, or zero without a queue entry. */
void gb_origin_queue_leave(struct gb_origin_queue *queue, const struct gb_origin_route *route,
                           uint64_t bytes);

/* Counts a running transfer as an *event stream* (server-sent events), which may never end. Returns
 * false if the event streams would then leave other requests less than the reserve. */
bool gb_origin_queue_begin_event_stream(struct gb_origin_queue *queue);
void gb_origin_queue_end_event_stream(struct gb_origin_queue *queue);

/* Reports that `count` logins have an idle connection. libcurl then keeps as many fewer idle
 * connections for other requests. */
void gb_origin_queue_set_idle_logins(struct gb_origin_queue *queue, unsigned count);

/* Gives up the queue entry's place in the queue, or the reservation that was set aside for it. */
void gb_origin_queue_entry_cancel(struct gb_origin_queue_entry *queue_entry);
/* Does the same at the end of the request, and stops counting it as a client. */
void gb_origin_queue_entry_fini(struct gb_origin_queue_entry *queue_entry);
/* Returns a text for the client that names the resource. */
const char *gb_origin_shortage_text(enum gb_origin_shortage shortage);

/* Marks a transfer as paused. While other requests wait, the queue may end the pause and call
 * `close`, which must end the transfer. */
void gb_origin_queue_begin_pause(struct gb_origin_queue *queue, struct gb_origin_pause *pause,
                                 const struct gb_origin_route *route,
                                 void (*close)(struct gb_origin_pause *pause));
/* Does nothing if the transfer is not paused. */
void gb_origin_queue_end_pause(struct gb_origin_queue *queue, struct gb_origin_pause *pause);

/* Takes memory for a buffer that only adds speed. Returns false if none is spare. */
bool gb_origin_share_take_buffer(struct gb_origin_share *share, struct gb_loop *loop,
                                 uint64_t bytes);
/* Returns the size for a buffer that a paused client may keep. It falls to 0 as the buffers reach
 * half of their share of the largest pool. */
uint64_t gb_origin_share_relay_bytes(struct gb_origin_share *share, const struct gb_loop *loop);
/* Returns the memory of a transfer or a buffer. `loop` is the caller's. */
void gb_origin_share_give(struct gb_origin_share *share, struct gb_loop *loop,
                          enum gb_origin_memory kind, uint64_t bytes);
/* Returns whether a request waits for a transfer, or a connection for memory. */
bool gb_origin_share_is_awaited(const struct gb_origin_share *share, const struct gb_loop *loop);

#endif
