/*
 * A running node, and the server's backend on top of it.
 *
 * run.c owns the node's thread. The loops of the server hand it orders,
 * and get them back by posts (local_call.c). backend*.c and watch.c are the loops' side.
 */
#ifndef GB_CLUSTER_RUN_H
#define GB_CLUSTER_RUN_H

#include <sys/queue.h>

#include "cluster/cluster.h"
#include "cluster/host/founding.h"
#include "cluster/host/helper_thread.h"
#include "cluster/host/placement.h"
#include "cluster/host/spool_file.h"
#include "cluster/host/stall.h"
#include "cluster/host/survey.h"
#include "cluster/node/node.h"
#include "cluster/store/layout.h"
#include "cluster/store/prefixes.h"
#include "cluster/store/watchers.h"
#include "server/backend/replicated.h"

/* An order leaves the queue under the cluster's lock. Then the node and the loop race for it. */
enum gb_local_call_state {
    GB_LOCAL_CALL_QUEUED,
    GB_LOCAL_CALL_HELD,
    GB_LOCAL_CALL_COMPLETE,
    GB_LOCAL_CALL_ABANDONED
};

/* A call on its way from a loop and back. */
struct gb_local_call {
    struct gb_call call;    /* first */
    enum gb_call_kind kind; /* the call's, for the loop to read while the node holds that */
    _Atomic enum gb_local_call_state state;
    TAILQ_ENTRY(gb_local_call) queue;
    struct gb_deadline deadline; /* the loop's */
    struct gb_post post;
    struct gb_cluster *cluster;
    struct gb_loop *loop;
    uint64_t counted_bytes;
    /* On the loop, with the order that was sent or a stand-in for it. It frees that. */
    void (*done)(struct gb_local_call *order);
    void *owner;
    struct gb_watcher *watcher; /* to be started with the answer, or NULL */
};

/* Errors that orders got from the host, not from the node. */
struct gb_refusals {
    uint64_t overload;
    uint64_t unavailable;
    uint64_t unknown;
};

/* The log entry whose changes are being told. */
struct gb_watch_entry {
    struct gb_watcher *told; /* a list of those with a batch; it holds a reference to each */
    uint64_t events;
};

struct gb_cluster {
    struct gb_backend backend; /* first */
    struct gb_cluster_options options;
    struct gb_layout_plan plan;
    struct gb_log *log;
    struct goblin *journal;
    struct goblin *data;
    struct gb_view view;
    _Atomic uint64_t call_bytes; /* of orders, spools and watch events */
    _Atomic unsigned streams;
    _Atomic unsigned spool_files;
    _Atomic int64_t spool_logged; /* the last period in which a failure was */
    _Atomic bool retire;          /* these three are requests to the node's thread */
    _Atomic bool reload;
    _Atomic bool stop;
    int wake_fd;

    pthread_mutex_t lock; /* of the next four; a leaf */
    TAILQ_HEAD(gb_orders, gb_local_call) orders;
    bool closed;
    struct gb_refusals refusals;
    struct gb_kv_status status;

    pthread_mutex_t watch_lock; /* of the next two; taken before a loop's posts */
    struct gb_watchers watchers;
    struct gb_prefixes prefixes;
    _Atomic unsigned watcher_count;
    struct gb_watch_entry entry; /* the node's thread's */

    struct gb_stall stall;

    /* The node's thread. */
    pthread_t thread;
    bool running;
    struct gb_node *node;
    struct gb_peers *peers;
    struct gb_kv_members members;
    struct gb_founding founding;
    struct gb_placement placement;
    struct gb_survey summary; /* as last written */
    bool lacks_keys; /* the data store did at the start, and the node has not been ready since */
    struct gb_helper_thread syncs[2]; /* by enum gb_node_store */
};

static inline struct gb_cluster *gb_run_cluster_of(struct gb_backend *backend)
{
    return (struct gb_cluster *)(void *)backend;
}

/* ---- run.c. Threads: any ------------------------------------------------------------------- */

/* CLOCK_BOOTTIME: a lease must not outlast a suspend. */
int64_t gb_run_now_ms(void);
int gb_run_start(struct gb_cluster *cluster, struct goblin_error *error);
/* Answers every order. Harmless twice, and after a failed start. */
void gb_run_stop(struct gb_cluster *cluster);
void gb_run_wake(struct gb_cluster *cluster);
/* These lines are rare and explain outages, so the default level shows those of INFO too. */
void gb_run_log(const struct gb_cluster *cluster, enum goblin_log_level level, const char *text);
/* That of a stalled node claims nothing. */
void gb_run_status(struct gb_cluster *cluster, struct gb_kv_status *status);

/* As `is_busy` of gb_node_host: the budget of calls is used up. */
bool gb_run_is_busy(void *arg);
/* Takes from the budget of calls, unless it is used up. */
bool gb_run_take_bytes(struct gb_cluster *cluster, uint64_t bytes);
/* Whether a fence may pass without the node. */
bool gb_run_passes(const struct gb_cluster *cluster, const struct gb_call *fence);

/* ---- local_call.c. Threads: the loop's ------------------------------------------------------ */

/* NULL: out of memory. */
struct gb_local_call *gb_run_create_order(struct gb_loop *loop,
                                          void (*done)(struct gb_local_call *order), void *owner);
void gb_run_destroy_order(struct gb_local_call *order);
/* GB_PENDING; or -EBUSY or GB_KV_EUNAVAILABLE, and the order is still the caller's. */
int gb_run_send(struct gb_local_call *order);

/* The queued calls, oldest first. After the `last` time, none is accepted. Threads: the node's. */
struct gb_call *gb_local_call_take_all(struct gb_cluster *cluster, bool last);
/* As `answer` of gb_node_host. Threads: the node's. */
void gb_local_call_complete(void *arg, struct gb_call *call);

/* ---- backend*.c ---------------------------------------------------------------------------- */

extern const struct gb_backend_ops gb_backend_cluster_ops;

int gb_backend_cluster_read(struct gb_backend *backend, struct gb_loop *loop,
                            struct goblin_request *request);
int gb_backend_transact(struct gb_loop *loop, struct gb_transaction *transaction);
int gb_backend_cluster_fence(struct gb_loop *loop, struct gb_fence *fence);

int gb_backend_cluster_change(struct gb_backend *backend, struct gb_loop *loop,
                              struct gb_change *change);
int gb_backend_cluster_edit(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit);
/* An expiry travels as a length: this node's clock may differ from the cluster's. */
int64_t gb_backend_ttl_of(const struct gb_loop *loop, int64_t expires_ms);
struct gb_kv_op gb_backend_op_of(const struct gb_loop *loop, const struct gb_change *change);
/* Sets the result of a change from the answer to its operation. */
void gb_backend_take_answer(struct gb_change *change, const struct gb_kv_response *answer);
/* Puts the first `size` bytes of a file as the value of `change`, whose `done` follows unless this
 * fails. Borrows the file. */
int gb_backend_upload(struct gb_loop *loop, struct gb_change *change, struct gb_spool_file *file,
                      uint64_t size);

/* The longest value that a single request can put with this key and metadata. */
static inline uint64_t gb_backend_whole_max(struct goblin_slice key, struct goblin_slice meta)
{
    return GB_KV_BYTES_MAX - key.len - meta.len;
}

void gb_backend_spool_begin(struct gb_backend *backend, struct gb_loop *loop,
                            struct gb_stream *stream);
void gb_backend_spool_write(struct gb_backend *backend, struct gb_stream *stream);
void gb_backend_spool_commit(struct gb_backend *backend, struct gb_stream *stream);
void gb_backend_spool_abort(struct gb_backend *backend, struct gb_stream *stream);

/* ---- watch.c ------------------------------------------------------------------------------- */

/* For the keys that the request reads, or the prefix of its range. NULL: out of memory.
 * Threads: the loop's. */
struct gb_watcher *gb_watch_create(struct gb_loop *loop, struct gb_watch *watch,
                                   const struct gb_kv_request *request);
/* Also for one that never started. Threads: the loop's. */
void gb_watch_destroy(struct gb_watcher *watcher);
/* With each successful answer for the watch, which it may turn into an error.
 * Threads: the node's, between two entries. */
void gb_watch_start(struct gb_watcher *watcher, struct gb_call *call);
/* As `changed` and `passed` of gb_node_host. */
void gb_watch_tell(struct gb_cluster *cluster, const struct gb_effect *effect);
void gb_watch_pass(struct gb_cluster *cluster, int64_t time_ms);
/* Posts the changes of an entry that has not passed, as after a failed read. */
void gb_watch_flush(struct gb_cluster *cluster);

#endif
