/*
 * What a replicated backend offers beyond backend.h: transactions, read fences, watches, status
 * and administration. The local backend has none of them: see gb_backend_is_replicated.
 *
 * Threads: that of the loop handed in, for calls and callbacks, unless said otherwise. A callback
 * never runs during the call that asks for it, and runs exactly once, at the latest when the
 * timeout has passed or the server stops. The struct must live until then.
 */
#ifndef GB_SERVER_REPLICATED_H
#define GB_SERVER_REPLICATED_H

#include "proto/kv/kv.h"
#include "server/backend/backend.h"

#define GB_REPLICATED_TIMEOUT_MS 10000u /* where a timeout is 0; also the longest wait */

static inline bool gb_backend_is_replicated(const struct gb_backend *backend)
{
    return backend->ops->replicated != NULL;
}

/* goblin_strerror, with enum gb_kv_error too. */
const char *gb_backend_strerror(int code);
/* The same for a client of `backend`: in a cluster -EBUSY is overload and -ENOSPC the quota. */
const char *gb_backend_explain(const struct gb_backend *backend, int code);

/* Whether an error of a replicated backend is likely to pass by itself. */
bool gb_backend_is_unavailable(int code);

/* Whether a listing may show the object; its expiry is put on this server's clock.
 * Threads: any. */
bool gb_backend_is_visible(struct gb_backend *backend, struct goblin_slice key,
                           struct goblin_info *info);

/* ---- watches ------------------------------------------------------------------------------- */

struct gb_watch_event {
    struct goblin_slice key;
    struct goblin_slice value; /* empty if deleted, or put in parts */
    uint64_t size;             /* of the whole value */
    uint64_t version;          /* the new one, or the one that was removed */
    bool deleted;
};

/* Starts with a read-only transaction: it watches the keys read, from the state that was read.
 * With a range it watches the prefix. Each later page is another transaction with the same watch;
 * its answer comes in order with the events, and its failure leaves the watch active. */
struct gb_watch {
    /* In commit order. The event lives during the call. NULL: the watch has lost events and is
     * silent from now on. */
    void (*on_event)(struct gb_watch *watch, const struct gb_watch_event *event);
    void *arg;
    void *internal; /* the backend's; NULL at first */
};

/* ---- transactions -------------------------------------------------------------------------- */

struct gb_transaction {
    struct gb_kv_request request; /* borrowed for the call only */
    struct gb_watch *watch;       /* or NULL; active if the status is GOBLIN_OK */
    /* The answer lives during the call. */
    void (*done)(struct gb_transaction *transaction, const struct gb_kv_response *answer);
    void *arg;
};

/* ---- fences -------------------------------------------------------------------------------- */

/* After a fence, gb_backend_read, gb_backend_stat and walks over the store see every write that
 * was acknowledged before it began. Changes, edits and streams need none. */
struct gb_fence {
    void (*done)(struct gb_fence *fence, int result); /* GOBLIN_OK, GB_KV_EUNAVAILABLE, -EBUSY */
    void *arg;
};

/* ---- the table ----------------------------------------------------------------------------- */

struct gb_admin {
    struct gb_kv_admin request; /* borrowed for the call only */
    /* As the status of a gb_kv_response; `why` explains an error and lives during the call. */
    void (*done)(struct gb_admin *admin, int result, const char *why);
    void *arg;
    struct goblin_slice page; /* of a backup; lives during `done` */
};

struct gb_replicated_ops {
    /* GB_PENDING, or an error (-ENOMEM, -EBUSY, and those of gb_kv_check), after which `done` is
     * not called. */
    int (*transact)(struct gb_loop *loop, struct gb_transaction *transaction);
    /* Ends an active watch, also one that has lost events. No event follows. */
    void (*unwatch)(struct gb_loop *loop, struct gb_watch *watch);
    /* GOBLIN_OK if reading may start at once; else as `transact`. */
    int (*fence)(struct gb_loop *loop, struct gb_fence *fence);
    /* As `transact`. A follower forwards it to the leader, except a floor or a backup. */
    int (*admin)(struct gb_loop *loop, struct gb_admin *admin);
    /* As gb_backend_is_visible: the object is neither internal nor expired. */
    bool (*visible)(struct gb_backend *backend, struct goblin_slice key, struct goblin_info *info);
    /* Threads: any. Cheap enough for every request. */
    uint64_t (*route_version)(struct gb_backend *backend);
    /* Threads: any. At most a few milliseconds old. */
    void (*status)(struct gb_backend *backend, struct gb_kv_status *status);

    /* For the server, from its main thread. `drain` starts handing leadership over. `stop` ends
     * all that is pending, before the loops stop. `reload` is SIGHUP. */
    void (*drain)(struct gb_backend *backend);
    void (*stop)(struct gb_backend *backend);
    void (*reload)(struct gb_backend *backend);
};

#endif
