/*
 * The operations that a replicated backend offers in addition to backend.h: transactions, read
 * fences, watches, status and administration. The local backend has none of them, so test
 * gb_backend_is_replicated first.
 *
 * Threads: calls and callbacks run on the thread of the given loop, unless noted otherwise. A
 * `done` callback never runs from within the call that starts its operation. It runs exactly once,
 * at the latest when the timeout has passed or the server stops. The operation's struct must live
 * until then.
 */
#ifndef GB_SERVER_REPLICATED_H
#define GB_SERVER_REPLICATED_H

#include "base/key_filter.h"
#include "proto/kv/kv.h"
#include "proto/kv/kv_quota.h"
#include "server/backend/backend.h"

/* Used for a request whose timeout is 0. It is also the maximum timeout. */
#define GB_REPLICATED_TIMEOUT_MS 10000u

static inline bool gb_backend_is_replicated(const struct gb_backend *backend)
{
    return backend->ops->replicated != NULL;
}

/* Returns an error text like goblin_strerror, and also knows enum gb_kv_error. */
const char *gb_backend_strerror(int code);
/* Returns the error text for a client of `backend`. In a cluster, -EBUSY means overload and -ENOSPC
 * means that the quota is used up. */
const char *gb_backend_explain(const struct gb_backend *backend, int code);

/* Returns whether an error of a replicated backend is likely to be temporary. */
bool gb_backend_is_unavailable(int code);

/* Returns whether a listing of keys may show the object. Also converts the expiry in `info` to this
 * server's clock. Threads: any. */
bool gb_backend_is_visible(struct gb_backend *backend, struct goblin_slice key,
                           struct goblin_info *info);

/* ---- watches ------------------------------------------------------------------------------- */

#define GB_WATCH_SHORT_BYTES (16u << 10) /* events up to this size have a reserve */

struct gb_watch_event {
    struct goblin_slice key;
    struct goblin_slice value; /* empty for a delete, and for a value that was written in parts */
    uint64_t size;             /* of the whole value */
    uint64_t version;          /* the new version, or for a delete the removed one */
    uint64_t spare_bytes; /* what this event has left of the memory for long ones; 0: unknown */
    unsigned watchers;    /* that receive this event */
    bool deleted;
};

/*
 * A subscription to changes. It is started by a read-only transaction, and reports every change to
 * the keys of that transaction after the state that was read.
 *
 * If the transaction reads a range, the watch covers the range's prefix. Each later page of the
 * range is read by another transaction with the same watch. The response to such a transaction is
 * delivered in order with the events, and its failure leaves the watch active.
 */
struct gb_watch {
    /* Reports a change, in commit order. `event` is valid only during the callback. NULL means that
     * the watch has lost events and will report no more. */
    void (*on_event)(struct gb_watch *watch, const struct gb_watch_event *event);
    void *arg;
    void *internal; /* private to the backend; initially NULL */
};

/* ---- transactions -------------------------------------------------------------------------- */

struct gb_transaction {
    struct gb_kv_request request; /* borrowed only during the call of `transact` */
    /* The watch to start, or NULL; it is active if the response's status is GOBLIN_OK. */
    struct gb_watch *watch;
    /* The response is valid only during the callback. */
    void (*done)(struct gb_transaction *transaction, const struct gb_kv_response *response);
    void *arg;
};

#define GB_REPLICATED_EDIT_OPS 2u /* the most operations for one edit */

/* The two halves of gb_backend_change and gb_backend_edit, for a caller that sends several writes
 * in one transaction (GB_KV_NEXT_WRITE). A change must have a key, and an edit a rule. */
struct gb_batch_ops {
    struct gb_kv_op (*describe_change)(const struct gb_loop *loop, const struct gb_change *change);
    /* Fills in the operations, which may point to `amount`, and returns their number. */
    size_t (*describe_edit)(const struct gb_loop *loop, const struct gb_edit *edit,
                            struct gb_kv_op ops[GB_REPLICATED_EDIT_OPS], unsigned char amount[8]);
    /* These take the write's part of the response, and return like gb_backend_change. Only an edit
     * that the leader has declined can be pending. */
    int (*finish_change)(struct gb_loop *loop, struct gb_change *change,
                         const struct gb_kv_response *response);
    int (*finish_edit)(struct gb_loop *loop, struct gb_edit *edit,
                       const struct gb_kv_response *response);
};

/* ---- fences -------------------------------------------------------------------------------- */

/* A fence makes reads of the local store linearizable. Once it is done, gb_backend_read,
 * gb_backend_stat and scans of the store see every write that was acknowledged before the fence
 * began. Changes, edits and streams need no fence. */
struct gb_fence {
    void (*done)(struct gb_fence *fence, int result); /* GOBLIN_OK, GB_KV_EUNAVAILABLE, -EBUSY */
    void *arg;
    bool ends_with_term; /* as in struct gb_kv_request */
};

/* The state of this node's copy of the data at one moment. */
struct gb_replica {
    /* 0: it cannot be read. Reads of the store are valid between two equal nonzero values. */
    uint64_t epoch;
    uint64_t index;    /* of a committed entry that no applied write follows */
    int64_t now_ms;    /* the clock by which the expiries of gb_backend_stat end */
    int64_t steady_ms; /* the same instant on the node's monotonic clock */
    int64_t offset_ms; /* of now_ms from cluster time; it changes when the wall clock steps */
    bool leads;        /* as far as the node knows */
    bool is_applying;  /* the store may have only some writes of a committed transaction */
};

/* ---- administration and the method table ---------------------------------------------------- */

struct gb_admin {
    struct gb_kv_admin request; /* borrowed only during the call of `admin` */
    /* `result` has the values of gb_kv_response.status. `why` explains an error, and is valid only
     * during the callback. */
    void (*done)(struct gb_admin *admin, int result, const char *why);
    void *arg;
    char *page; /* a page of a backup, or NULL; `done` owns it, and releases it with free(3) */
    size_t page_len;
};

struct gb_replicated_ops {
    /* Starts a transaction. Returns GB_PENDING, or an error (-ENOMEM, -EBUSY, or one of
     * gb_kv_check), in which case `done` is not called. */
    int (*transact)(struct gb_loop *loop, struct gb_transaction *transaction);
    const struct gb_batch_ops *batch; /* NULL: each write needs its own transaction */
    /* Ends an active watch, even one that has lost events. No event is delivered afterwards. */
    void (*unwatch)(struct gb_loop *loop, struct gb_watch *watch);
    /* These keep an event and its bytes valid after on_event has returned. */
    void (*hold_event)(const struct gb_watch_event *event);
    void (*release_event)(struct gb_loop *loop, const struct gb_watch_event *event);
    /* Starts a fence. Returns GOBLIN_OK if reading may start at once; otherwise like `transact`. */
    int (*fence)(struct gb_loop *loop, struct gb_fence *fence);
    /* Starts an administrative request, and returns like `transact`. A follower forwards the
     * request to the leader, except for a snapshot or a backup. */
    int (*admin)(struct gb_loop *loop, struct gb_admin *admin);
    /* Implements gb_backend_is_visible: an object is visible unless it is internal or expired. */
    bool (*visible)(struct gb_backend *backend, struct goblin_slice key, struct goblin_info *info);
    /* Returns the route version, which rises with every membership change. Cheap enough to call for
     * every request. Threads: any. */
    uint64_t (*route_version)(struct gb_backend *backend);
    /* Returns whether a request of about `bytes` would be admitted now. May be NULL. */
    bool (*has_space)(struct gb_backend *backend, uint64_t bytes);
    /* In a transaction's `done`, lends the memory of its response, which is about to be freed, to a
     * copy. Returns false if too much is lent already. Both may be NULL. */
    bool (*lend)(struct gb_backend *backend, uint64_t bytes);
    void (*take_back)(struct gb_backend *backend, uint64_t bytes);
    /* Copies the node's status, which is at most a few milliseconds old. Threads: any. */
    void (*status)(struct gb_backend *backend, struct gb_kv_status *status);
    /* Cheap enough to call for every request. Threads: any. */
    struct gb_replica (*replica)(struct gb_backend *backend);
    /* Returns what the applied writes have left of the quota; it can be negative. Threads: any. */
    struct gb_quota_use (*quota_left)(struct gb_backend *backend);
    /* Reports a write that was not sent because of that. Threads: any. */
    void (*count_refusal)(struct gb_backend *backend);
    /* Makes this leader postpone the writes of these keys, except requests with ends_with_term,
     * until the next call. Threads: one at a time. */
    void (*hold_writes)(struct gb_backend *backend, const struct gb_key_filter *keys);
    /* Makes this leader evaluate requests at this steady time, for a short while after it has
     * passed. 0 ends that. Threads: one at a time. */
    void (*hold_time)(struct gb_backend *backend, int64_t steady_ms);
    /* Between these two calls, this node starts to apply no entry. It still takes part in commits.
     * Pauses may overlap. Threads: any. */
    void (*pause_log)(struct gb_backend *backend);
    void (*resume_log)(struct gb_backend *backend);
    /* Tells the other members where this node serves Redis clients. Threads: any. */
    void (*announce)(struct gb_backend *backend, const char *redis);

    /* The server calls these from its main thread. `drain` starts to hand over the leadership.
     * `stop` ends all pending operations, before the loops stop. `reload` handles SIGHUP. */
    void (*drain)(struct gb_backend *backend);
    void (*stop)(struct gb_backend *backend);
    void (*reload)(struct gb_backend *backend);
};

#endif
