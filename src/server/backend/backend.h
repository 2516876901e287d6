/*
 * The backend is the interface through which every protocol reads and writes the store. It has
 * three kinds of write: a *change* is one operation whose value is in memory, an *edit* is a
 * read-modify-write of one key, and a *stream* stores a value as it arrives.
 *
 * There are two implementations of struct gb_backend_ops. The local backend (backend_local.h) runs
 * non-blocking operations at once on the event loop, and hands the others to the worker threads.
 * The replicated backend (replicated.h, src/cluster) passes them to a cluster. Protocols therefore
 * never call goblin_put or the other write functions themselves. They call only read-only functions
 * directly: goblin_stats, goblin_hint, and, from a job of server/loop/work.h, goblin_iterate and
 * goblin_scan. Transactions (server/txn) extend both backends, and write to the local one's store.
 *
 * Owns: the caller allocates, zeroes and fills in a change, edit or stream. The backend borrows the
 * struct, and all memory that it points to, until the operation has finished.
 *
 * Threads: call on the thread of the given loop. The `done` callbacks run on that thread too.
 */
#ifndef GB_SERVER_BACKEND_H
#define GB_SERVER_BACKEND_H

#include <errno.h>
#include <limits.h>

#include <goblin/goblin.h>
#include <goblin/reader.h>
#include <goblin/stats.h>
#include <goblin/writer.h>

#include "server/backend/backend_stream.h"
#include "server/backend/served_slots.h"
#include "server/loop/loop.h"
#include "server/loop/work.h"

/* Returned in place of a result or error: the operation is pending, and `done` will be called. */
#define GB_PENDING INT_MAX

#define GB_BACKEND_EFOREIGN (-EREMOTE) /* the key is in a slot of another server */

/* ---- changes ------------------------------------------------------------------------------- */

enum gb_change_kind {
    GB_CHANGE_PUT = 0,
    GB_CHANGE_DELETE = 1,
    /* Sets the expiry to options.expires_ms, with options.durability; fills in `before`. */
    GB_CHANGE_TOUCH = 2,
    GB_CHANGE_AMEND = 3, /* applies `amendment` with options.durability; fills in `before` */
    GB_CHANGE_SYNC = 4,
    /* Clears the store at options.expires_ms, or now if that is 0. Replaces a pending delayed
     * clear. */
    GB_CHANGE_CLEAR = 5,
};

/* In `keeps`, for a put on a cluster: it may exceed the quota, as with GB_KV_USE_RESERVE. */
#define GB_BACKEND_USE_RESERVE    0x10000u
/* In `keeps`, likewise: only this node may lead it, and it has gb_kv_request's ends_with_term. */
#define GB_BACKEND_ENDS_WITH_TERM 0x20000u

/* One write operation. The caller sets the members up to `arg`; the backend sets the others. */
struct gb_change {
    enum gb_change_kind kind;
    struct goblin_slice key;
    struct goblin_slice value;
    struct goblin_put_options options;
    struct goblin_amendment amendment;
    /* For a put on condition of a version: the GOBLIN_KEEP bits of the attributes in `options` that
     * were copied from the existing object, and GOBLIN_IF_NOT_EMPTY. */
    unsigned keeps;
    /* The caller itself holds back its response until the change is on the change list
     * (gb_conn_await_save), so the backend does not wait for that. */
    bool awaits_save;
    /* Called on completion, only if gb_backend_change returned GB_PENDING. */
    void (*done)(struct gb_change *change);
    void *arg;

    int result;                /* the return value of goblin_put, goblin_delete etc. */
    uint64_t version;          /* the version that goblin_put reports */
    struct goblin_info before; /* the object before a touch or amend, as goblin_amend reports it */

    struct gb_loop *loop; /* This and the following members are private to the backend. */
    struct gb_job job;
    struct gb_waiter save_waiter;
};

/* Starts a change. If it finishes at once, returns its result or error, which is also in
 * change->result. Otherwise returns GB_PENDING and calls `done` later. */
int gb_backend_change(struct gb_loop *loop, struct gb_change *change);

/* ---- edits --------------------------------------------------------------------------------- */

/*
 * An edit computes a key's new value from the old one, as incr, append and prepend do. The backend
 * reads the object, calls the caller's `decide` callback, and stores the new value on condition
 * that the version is unchanged. After a conflict it starts again, as often as necessary.
 *
 * This enum is the result of `decide`: the action that the backend is to take.
 */
enum gb_edit_answer {
    /* Store edit->value with edit->options. The backend sets their condition and version. */
    GB_EDIT_STORE = 0,
    /* Store nothing. edit->result becomes GOBLIN_OK if the object exists, else GOBLIN_MISS. The
     * callback can save its findings in `arg`. */
    GB_EDIT_LEAVE = 1,
    /* Store edit->front, the old value and edit->back, concatenated. The value may have any length;
     * a long one is never held in memory as a whole. */
    GB_EDIT_JOIN = 2,
};

enum gb_edit_kind { GB_EDIT_INCREASE, GB_EDIT_DECREASE, GB_EDIT_APPEND, GB_EDIT_PREPEND };

/* Describes the usual cases of `decide` as data, so that a cluster's leader, which cannot call the
 * callback, can carry out the edit. */
struct gb_edit_rule {
    enum gb_edit_kind kind;
    uint64_t amount; /* the number to add or subtract */
    /* The bytes to append or prepend; also the value of an object that the edit creates. */
    struct goblin_slice piece;
    uint64_t if_version;    /* the version that the object must have; 0: any */
    uint64_t old_bytes_max; /* a longer old value is left to `decide` */
    /* Set the expiry to expires_ms. If false, the object keeps its expiry. */
    bool sets_expiry;
    int64_t expires_ms;
    /* Create a missing object, with the following flags and expiry. */
    bool creates;
    uint32_t created_flags;
    int64_t created_expires_ms;
};

struct gb_edit {
    struct goblin_slice key;
    unsigned flags; /* GOBLIN_GET_META: pass the metadata to `decide` */
    /* The longest value that is passed to `decide`; 0: the object's info suffices. At most 64 KiB
     * or a quarter of the network budget, whichever is larger. */
    uint64_t value_bytes;

    bool awaits_save;                /* as in struct gb_change */
    const struct gb_edit_rule *rule; /* may be NULL; must live until the edit has finished */

    unsigned keeps; /* set by `decide`: the GOBLIN_KEEP bits, as in struct gb_change */

    /* Chooses the action; called once per attempt. `info` is NULL if the object does not exist.
     * `value` is empty, with a NULL pointer, if the value is longer than value_bytes. The callback
     * fills in `options` (expiry, flags, meta, durability) and either `value` or `front` and
     * `back`. The memory that these point to must live until the edit has finished. */
    enum gb_edit_answer (*decide)(struct gb_edit *edit, const struct goblin_info *info,
                                  struct goblin_slice meta, struct goblin_slice value);
    void (*done)(struct gb_edit *edit); /* called only if gb_backend_edit returned GB_PENDING */
    void *arg;

    /* A writable pointer to the `value` that `decide` receives. The callback may build the new
     * value there. */
    char *scratch;

    /* Filled in by `decide`. */
    struct goblin_put_options options;
    struct goblin_slice value;
    struct goblin_slice front;
    struct goblin_slice back;

    int result;       /* GOBLIN_OK (stored or left unchanged), GOBLIN_MISS or an error */
    uint64_t version; /* of the object after the edit */

    struct gb_edit_work *work; /* private to the backend */
};

/* Starts an edit. Returns like gb_backend_change. Errors: also -ENOMEM and GOBLIN_ETOOBIG. */
int gb_backend_edit(struct gb_loop *loop, struct gb_edit *edit);

/* ---- reads --------------------------------------------------------------------------------- */

/* Submits a read to the loop's reader like goblin_submit, after any preparation that the backend
 * requires. -EAGAIN means that too many reads are in flight: wait in loop->reader_queue and try
 * again. The request's on_done must call gb_loop_request_ended. gb_conn_send does all of this for
 * its callers. */
int gb_backend_read(struct gb_loop *loop, struct goblin_request *request);
/* The same for a value that an earlier read has pinned. Without a pin it is gb_backend_read. */
int gb_backend_read_pinned(struct gb_loop *loop, struct goblin_request *request,
                           const struct goblin_pin *pin);

/* The cause of a failed read, as far as it concerns the stored value. */
enum gb_read_failure {
    GB_READ_FAILURE_OTHER,      /* unrelated to the value, such as no memory or no quorum */
    GB_READ_FAILURE_UNREADABLE, /* the device or the file system returned an error */
    GB_READ_FAILURE_DAMAGED,    /* the bytes were read, but are corrupt */
};
enum gb_read_failure gb_backend_classify_read(int code);

/* Returns a text like gb_backend_explain, for the result of a read. The text may be stored in
 * `buffer`. */
#define GB_BACKEND_TEXT_MAX 128u
const char *gb_backend_explain_read(const struct gb_backend *backend, int code,
                                    char buffer[GB_BACKEND_TEXT_MAX]);

/* Returns whether the store still has this version of the key. If so, a read of it that reported a
 * miss has in fact failed, because a cache reports an unreadable value as a miss. */
bool gb_backend_has_version(struct gb_loop *loop, struct goblin_slice key, uint64_t version);

/* Looks up an object's info, like goblin_stat. */
int gb_backend_stat(struct gb_loop *loop, struct goblin_slice key, struct goblin_info *info);

/* ---- implementations ------------------------------------------------------------------------ */

struct gb_replicated_ops;

/* The methods of a backend. Each implements the gb_backend_ function of the same name. */
struct gb_backend_ops {
    int (*change)(struct gb_backend *backend, struct gb_loop *loop, struct gb_change *change);
    int (*edit)(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit);
    void (*stream_begin)(struct gb_backend *backend, struct gb_loop *loop,
                         struct gb_stream *stream);
    void (*stream_write)(struct gb_backend *backend, struct gb_stream *stream);
    void (*stream_commit)(struct gb_backend *backend, struct gb_stream *stream);
    void (*stream_abort)(struct gb_backend *backend, struct gb_stream *stream);
    int (*read)(struct gb_backend *backend, struct gb_loop *loop, struct goblin_request *request);
    int (*read_pinned)(struct gb_backend *backend, struct gb_loop *loop,
                       struct goblin_request *request,
                       const struct goblin_pin *pin); /* NULL: goblin_submit_pinned */
    int (*stat)(struct gb_backend *backend, struct gb_loop *loop, struct goblin_slice key,
                struct goblin_info *info);
    void (*count_streams)(struct gb_backend *backend, unsigned *active, unsigned *waiting);
    void (*destroy)(struct gb_backend *backend);
    const struct gb_replicated_ops *replicated; /* see replicated.h; NULL for the local backend */
};

struct gb_backend {
    const struct gb_backend_ops *ops;
    struct gb_spool spool;
    /* Other keys read as misses, and a put gets GB_BACKEND_EFOREIGN. NULL: all keys are served.
     * Set before the loops start. */
    const struct gb_served_slots *slots;
    _Atomic unsigned restores; /* of backups, in progress; sequentially consistent */
};

struct gb_log;

/* Opens backend->spool in `dir`, which may be NULL. Logs a failure, if `log` is not NULL. */
void gb_backend_open_spool(struct gb_backend *backend, struct goblin *store, const char *dir,
                           struct gb_log *log);

struct gb_backend_local_options {
    struct goblin *store; /* borrowed, like `work`, until the backend is destroyed */
    struct gb_work *work;
    struct gb_log *log;                /* may be NULL */
    const char *spool_dir;             /* NULL: no spool, so streams without a writer wait */
    unsigned streams;                  /* maximum number of streams with a writer */
    enum goblin_durability durability; /* the default with which the store was opened */
};

/* Creates a backend for a store of this process. Errors: -ENOMEM. */
int gb_backend_create_local(struct gb_backend **out,
                            const struct gb_backend_local_options *options);
void gb_backend_destroy(struct gb_backend *backend);

/* Resumes a delayed clear that an earlier run has recorded in the store, and carries it out if it
 * is due. Call once, for one loop, before any loop runs. Errors: those of goblin_clear, with a text
 * in `error`. */
int gb_backend_resume(struct gb_loop *loop, struct goblin_error *error);

/* Reads the statistics like goblin_stats, but does not count the object and the puts that record a
 * delayed clear. Threads: any. */
void gb_backend_stats(struct gb_loop *loop, struct goblin_stats *stats);

/* Counts the streams that are active and those that wait. Threads: any. */
void gb_backend_count_streams(struct gb_backend *backend, unsigned *active, unsigned *waiting);

#endif
