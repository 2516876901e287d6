/*
 * The host of a running node, and the server backend that is built on it. The host supplies the
 * threads, sockets and clocks that node.h leaves out.
 *
 * run.c runs the node's thread. The server's event loops send local calls to that thread, and get
 * them back through posts (local_call.c). backend*.c implements the backend's operations on the
 * loops, and watch.c carries watch events from the node's thread to the loops.
 */
#ifndef GB_CLUSTER_NODE_HOST_H
#define GB_CLUSTER_NODE_HOST_H

#include <sys/queue.h>

#include "cluster/cluster.h"
#include "cluster/host/founding.h"
#include "cluster/host/helper_thread.h"
#include "cluster/host/margin.h"
#include "cluster/host/placement.h"
#include "cluster/host/spool_file.h"
#include "cluster/host/stall.h"
#include "cluster/host/summary.h"
#include "cluster/node/node.h"
#include "cluster/store/layout.h"
#include "cluster/store/prefixes.h"
#include "cluster/store/watchers.h"
#include "server/backend/replicated.h"
#include "server/backend/turn.h"

/* The state of a local call that has been sent. It leaves the queue under the cluster's lock. After
 * that, the node and the loop's timeout race to move it out of GB_LOCAL_CALL_HELD. */
enum gb_local_call_state {
    GB_LOCAL_CALL_QUEUED,
    /* The node has taken the call from the queue. */
    GB_LOCAL_CALL_HELD,
    /* The node has responded, and posts the call to its loop. */
    GB_LOCAL_CALL_COMPLETE,
    /* The loop has timed out, and the node must free the call. */
    GB_LOCAL_CALL_ABANDONED
};

/* A call that an event loop sends to the node's thread. */
struct gb_local_call {
    struct gb_call call; /* must be first */
    /* A copy of `call.kind`, which the loop may read while the node holds `call`. */
    enum gb_call_kind kind;
    _Atomic enum gb_local_call_state state;
    TAILQ_ENTRY(gb_local_call) queue;
    struct gb_deadline deadline; /* the timeout on the loop */
    struct gb_post post;
    struct gb_cluster *cluster;
    struct gb_loop *loop;
    /* The bytes that this call has added to the cluster's `call_bytes`. */
    uint64_t counted_bytes;
    bool is_charged; /* as in struct gb_kv_request */
    /* Called on the loop, with the call that was sent or, after a timeout, with a substitute. It
     * must destroy the call that it receives. */
    void (*done)(struct gb_local_call *local_call);
    void *owner;
    struct gb_watcher *watcher; /* started if the response is a success; may be NULL */
};

/* Counts the local calls that the host itself failed, without a response from the node. */
struct gb_refusal_log {
    uint64_t overload;
    uint64_t unavailable;
    uint64_t unknown;
};

/* The watch events of the log entry that is being applied. */
struct gb_watch_entry {
    /* The watchers that have a batch of events; the list holds a reference to each. */
    struct gb_watcher *notified;
    uint64_t events;
};

/* The thread for one kind of the node's jobs. */
struct gb_job_thread {
    struct gb_helper_thread helper;
    struct gb_node *node;
    enum gb_node_job kind;
};

struct gb_cluster {
    struct gb_backend backend; /* must be first */
    struct gb_cluster_options options;
    struct gb_layout_plan plan;
    struct gb_log *log;
    struct goblin *journal;
    struct goblin *data;
    struct gb_view view;
    /* The memory used by local calls and spools. Its limit, `plan.call_bytes`, is the
     * call budget. */
    _Atomic uint64_t call_bytes;
    _Atomic uint64_t lent_call_bytes; /* the part of it that unsent responses hold */
    /* The memory of watch events, until the last watcher has sent them. It has the same limit, but
     * is counted apart so that watchers cannot keep writers out. */
    _Atomic uint64_t event_bytes;
    struct gb_margin margin;
    _Atomic unsigned streams;
    _Atomic unsigned spool_files;
    _Atomic int64_t spool_log_period; /* the latest period in which a spool failure was logged */
    /* Requests to the node's thread: hand over leadership, reload the certificates, exit. */
    _Atomic bool retire;
    _Atomic bool reload;
    _Atomic bool stop;
    /* An eventfd that wakes the node's thread. */
    int wake_fd;
    int presence_fd; /* shows other processes on this host that this node runs; -1: none */

    pthread_mutex_t lock; /* guards the next five fields; a leaf lock */
    TAILQ_HEAD(gb_local_call_queue, gb_local_call) local_calls;
    /* The node's thread accepts no more calls. */
    bool closed;
    struct gb_refusal_log refusals;
    struct gb_kv_status status;
    char redis_address[GB_KV_ADDRESS_MAX];

    /* Guards the next two fields; taken before the lock of a loop's posts. */
    pthread_mutex_t watch_lock;
    struct gb_watchers watchers;
    struct gb_prefixes prefixes;
    _Atomic unsigned watcher_count;
    struct gb_watch_entry watch_entry; /* used only by the node's thread */

    struct gb_stall stall;

    /* The node's thread, and the state that only it uses while it runs. */
    pthread_t thread;
    bool running;
    struct gb_node *node;
    struct gb_peers *peers;
    struct gb_kv_members members;
    struct gb_founding founding;
    struct gb_placement placement;
    struct gb_summary summary; /* the contents last written to the summary file */
    /* The data store lacked keys at the start, and the node has not been ready since. */
    bool lacks_keys;
    enum gb_data_origin data_origin;
    struct gb_helper_thread syncs[2]; /* indexed by enum gb_node_store */
    struct gb_job_thread jobs[GB_NODE_JOBS];
};

static inline struct gb_cluster *gb_node_host_cluster_of(struct gb_backend *backend)
{
    return (struct gb_cluster *)(void *)backend;
}

/* ---- run.c. Threads: any ------------------------------------------------------------------- */

/* Returns the time on CLOCK_BOOTTIME. That clock runs during a suspend, so a lease cannot outlast
 * one. */
int64_t gb_node_host_now_ms(void);
/* Opens the journal, creates the node and its peer connections, and starts the threads. After a
 * failure, the caller must still call gb_node_host_stop. */
int gb_node_host_start(struct gb_cluster *cluster, struct goblin_error *error);
/* Stops the node, which responds to every pending call. May be called twice, and after a failed
 * start. */
void gb_node_host_stop(struct gb_cluster *cluster);
void gb_node_host_wake(struct gb_cluster *cluster);
/* Logs a cluster message. Such messages are rare and explain outages, so those of level INFO are
 * shown at the default level too. */
void gb_node_host_log(const struct gb_cluster *cluster, enum goblin_log_level level,
                      const char *text);
/* Logs an error and exits the process. Everything that the node has acknowledged is in its
 * journal. */
[[noreturn]] void gb_node_host_fail(const struct gb_cluster *cluster, const char *text);
/* Copies the node's latest status. A stalled node is reported as a follower that is not ready and
 * knows no leader. */
void gb_node_host_status(struct gb_cluster *cluster, struct gb_kv_status *status);

/* Returns whether the call budget is used up. This is the `is_busy` callback of gb_node_host. */
bool gb_node_host_is_busy(void *arg);
/* Returns how high a call of `bytes` may raise `call_bytes`. */
uint64_t gb_node_host_call_limit(const struct gb_cluster *cluster, uint64_t bytes);
/* Charges `bytes` to the call budget. Returns false, and charges nothing, if they do not fit. */
bool gb_node_host_reserve_bytes(struct gb_cluster *cluster, uint64_t bytes);
/* Returns bytes to the call budget, and wakes its waiters. Threads: any. */
void gb_node_host_give_bytes(struct gb_loop *loop, uint64_t bytes);
/* Returns whether the data store may be read at once, without sending this fence to the node. */
bool gb_node_host_fence_is_satisfied(const struct gb_cluster *cluster, const struct gb_call *fence);

/* ---- local_call.c. Threads: the call's event loop ------------------------------------------- */

/* Allocates a local call, whose `call` the caller then initializes. Returns NULL if out of
 * memory. */
struct gb_local_call *gb_local_call_create(struct gb_loop *loop,
                                           void (*done)(struct gb_local_call *local_call),
                                           void *owner);
void gb_local_call_destroy(struct gb_local_call *local_call);
/* Like gb_call_init, but returns -EBUSY instead of copying values that exceed the call budget. */
int gb_local_call_init(struct gb_local_call *local_call, const struct gb_kv_request *request);
/* Queues the call for the node's thread and returns GB_PENDING. Returns -EBUSY if the call
 * budget is used up, or GB_KV_EUNAVAILABLE if the node has stopped; the caller then still owns
 * the call. */
int gb_local_call_send(struct gb_local_call *local_call);

/* Takes all queued calls, and returns them as a list, oldest first. If `last` is set, later calls
 * are refused. Threads: the node's thread. */
struct gb_call *gb_local_call_take_all(struct gb_cluster *cluster, bool last);
/* Returns a call with its response to its loop, or frees an abandoned call. This is the callback
 * through which the node responds (gb_node_host). Threads: the node's thread. */
void gb_local_call_complete(void *arg, struct gb_call *call);

/* ---- backend*.c ---------------------------------------------------------------------------- */

extern const struct gb_backend_ops gb_backend_cluster_ops;

/* These functions, and gb_backend_spool_* below, implement the operations that
 * server/backend/backend.h and replicated.h describe. Threads: the loop that is passed in. */
int gb_backend_cluster_read(struct gb_backend *backend, struct gb_loop *loop,
                            struct goblin_request *request);
int gb_backend_cluster_read_pinned(struct gb_backend *backend, struct gb_loop *loop,
                                   struct goblin_request *request, const struct goblin_pin *pin);
int gb_backend_transact(struct gb_loop *loop, struct gb_transaction *transaction);
int gb_backend_cluster_fence(struct gb_loop *loop, struct gb_fence *fence);

int gb_backend_cluster_change(struct gb_backend *backend, struct gb_loop *loop,
                              struct gb_change *change);
int gb_backend_cluster_edit(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit);
size_t gb_backend_describe_edit(const struct gb_loop *loop, const struct gb_edit *edit,
                                struct gb_kv_op ops[GB_REPLICATED_EDIT_OPS],
                                unsigned char amount[8]);
int gb_backend_finish_change(struct gb_loop *loop, struct gb_change *change,
                             const struct gb_kv_response *response);
int gb_backend_finish_edit(struct gb_loop *loop, struct gb_edit *edit,
                           const struct gb_kv_response *response);
/* Converts an expiry time to a TTL, because this node's clock may differ from cluster time. Returns
 * 0 for no expiry, and -1 for a time that has passed. */
int64_t gb_backend_ttl_of(const struct gb_loop *loop, int64_t expires_ms);
/* Returns the operation that performs a put, delete, touch or metadata update. */
struct gb_kv_op gb_backend_op_of(const struct gb_loop *loop, const struct gb_change *change);
/* Returns the request for that operation. */
struct gb_kv_request gb_backend_request_of(const struct gb_change *change,
                                           const struct gb_kv_op *op);
/* Sets the result fields of a change from the response to its operation. */
void gb_backend_set_change_result(struct gb_change *change, const struct gb_kv_response *response);
/* Puts the first `size` bytes of `file` as the value of `change`. Returns GB_PENDING, after which
 * the change's `done` is called, or an error. Borrows the file. */
int gb_backend_upload(struct gb_loop *loop, struct gb_change *change, struct gb_spool_file *file,
                      uint64_t size);

/* Returns the longest value that a single request can put with this key and metadata. */
static inline uint64_t gb_backend_single_put_max(struct goblin_slice key, struct goblin_slice meta)
{
    return GB_KV_BYTES_MAX - key.len - meta.len;
}

void gb_backend_spool_begin(struct gb_backend *backend, struct gb_loop *loop,
                            struct gb_stream *stream);
void gb_backend_spool_write(struct gb_backend *backend, struct gb_stream *stream);
void gb_backend_spool_commit(struct gb_backend *backend, struct gb_stream *stream);
void gb_backend_spool_abort(struct gb_backend *backend, struct gb_stream *stream);

/* ---- watch.c ------------------------------------------------------------------------------- */

/* Creates a watcher for the keys that the request reads, or for the prefix of its range. Returns
 * NULL if out of memory. Threads: the watcher's loop. */
struct gb_watcher *gb_watch_create(struct gb_loop *loop, struct gb_watch *watch,
                                   const struct gb_kv_request *request);
/* Ends a watcher, even if it was never started. Threads: the watcher's loop. */
void gb_watch_destroy(struct gb_watcher *watcher);
/* `hold_event` and `release_event` of replicated.h. */
void gb_watch_hold_event(const struct gb_watch_event *event);
void gb_watch_release_event(struct gb_loop *loop, const struct gb_watch_event *event);
/* Registers the watcher's keys, or the page of its prefix in the call's response. Called for each
 * successful response of a watch, which it may replace with an error. Threads: the node's thread,
 * between two entries. */
void gb_watch_start(struct gb_watcher *watcher, struct gb_call *call);
/* Notifies the watchers of a change; `changed` in gb_node_host. With a NULL effect it ends all
 * watches, for which the stall monitor also calls it. */
void gb_watch_notify(struct gb_cluster *cluster, const struct gb_effect *effect);
/* Reports the keys that have expired by `time_ms`, and posts the events of the entry that was just
 * applied; `passed` in gb_node_host. */
void gb_watch_advance_time(struct gb_cluster *cluster, int64_t time_ms);
/* Posts the events collected so far, even if their entry was not applied to its end, as after a
 * failed read. */
void gb_watch_flush(struct gb_cluster *cluster);

#endif
