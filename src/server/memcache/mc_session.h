/*
 * The state of the memcached server, and the helpers that all commands use. Internal to this
 * folder:
 *
 *     memcache.c     the protocol's setup, and the state that its loops share
 *     mc_session.c   a connection: parses commands and dispatches them to mc_command.h
 *     mc_reply.c     responses without an object, in text, meta or binary form
 *     mc_get.c       get, gets, gat, gats, mg, me
 *     mc_put.c       set, add, replace, cas, ms
 *     mc_edit.c      append, prepend, incr, decr, ma
 *     mc_change.c    delete, md, touch, flush_all
 *     mc_gather.c    collects long values that cannot be streamed
 *     mc_cluster.c   read fences on a cluster node
 *     mc_batch.c     shared commits for pipelined writes on a cluster node
 *     mc_stats.c, mc_dump.c, mc_watch.c, mc_auth.c: statistics, listings, events, logins
 *
 * A command runs in steps. Each step calls the backend and names the next step, which runs at once
 * if the result is available. Otherwise the connection pauses, and the command's texts stay valid
 * in its input buffer. A get does not pause: its pending response (struct gb_mc_answer) outlives
 * the command.
 *
 * Threads: the thread of the session's loop, except for struct gb_memcache.
 */
#ifndef GB_SERVER_MC_SESSION_H
#define GB_SERVER_MC_SESSION_H

#include <pthread.h>

#include "proto/memcache/mc_admin.h"
#include "proto/memcache/mc_binary.h"
#include "proto/memcache/mc_parse.h"
#include "proto/memcache/mc_write.h"
#include "server/backend/replicated.h"
#include "server/conn/conn.h"
#include "server/loop/context.h"
#include "server/loop/log.h"
#include "server/memcache/mc_count.h"
#include "server/memcache/memcache.h"
#include "server/origin/origin_keys.h"
#include "server/util/metrics.h"

/* The object marks (GOBLIN_MARKS) that the meta protocol uses. When mg finds an object stale,
 * nearly expired (R) or missing (N), exactly one client *wins*: it gets the flag W, and is expected
 * to store a fresh value. */
#define GB_MC_STALE      0x01u /* invalidated, but still served */
#define GB_MC_TOKEN_SENT 0x02u /* a client has already won */

struct gb_passwords;
struct gb_mc_batch;
struct gb_mc_dump;
struct gb_mc_gather;
struct gb_mc_watch_batch;
struct gb_mc_session;
struct gb_mc_watcher;

/* The state that all loops share. */
struct gb_memcache {
    struct gb_memcache_options options; /* constant */
    _Atomic unsigned topics;            /* the topics watched on any loop; relaxed, only a hint */
    _Atomic uint64_t last_line;         /* the number of the last watch line; relaxed */
    /* Serializes changes of the topics with the matching change of the store's eviction callback.
     * Taken before `lock` and before the store's evictions lock. */
    pthread_mutex_t topics_lock;
    /* Guards the fields below. The store's threads also take it; see mc_watch.c. */
    pthread_mutex_t lock;
    struct gb_mc_loop *loops;
    uint64_t baseline[GB_MC_TOTAL_COUNT]; /* the counters at the last `stats reset` */
};

/* The state that the sessions of one loop share. */
struct gb_mc_loop {
    struct gb_memcache *memcache;
    struct gb_loop *loop;
    struct gb_mc_loop *next; /* under memcache->lock */
    struct gb_mc_counts counts;
    struct gb_mc_answer *spare_response; /* owned, or NULL; saves a malloc for each hit in RAM */
    struct gb_passwords *auth;           /* NULL: no login is required */
    struct gb_tls *tls;                  /* NULL: no listener uses TLS */
    struct gb_mc_watcher *watchers;
    /* The topics of these watchers. Written under memcache->lock; read under it, or as a hint. */
    _Atomic unsigned topics;
    /* Eviction lines that are posted to this loop and not yet delivered, so that more can be added.
     * NULL: none. Under memcache->lock. */
    struct gb_mc_watch_batch *eviction_batch;
};

/* The pending response ("answer") for one key of a get, gat or mg. It is in its session's list from
 * before gb_conn_send until on_body. */
struct gb_mc_answer {
    struct gb_mc_answer *next;
    struct gb_mc_answer *prev;
    struct gb_mc_session *session;
    struct gb_mc_request request; /* a copy; see `key` below */
    uint64_t begun_ns;            /* when the command began */
    uint64_t bytes;               /* the size of the object, for the access log */
    int64_t left_before_s;        /* seconds to live before the flag T changed the expiry */
    int error;                    /* the error to send instead of the object; 0: none */
    bool last;                    /* the last key of its line */
    bool hit;
    bool won;     /* this client has won the right to recache */
    bool touches; /* counts as a touch, not a get; for mg, left_before_s is set */
    bool expires; /* expire the object once it is sent; the session pauses until then */
    bool done;    /* set by on_body */
    /* Copies of the request's texts, made only if the response outlives the command. */
    char key[GB_MC_KEY_MAX];
    char opaque[GB_MC_OPAQUE_MAX];
};

/* The continuation of a command after a change or an edit, called with the backend's result. */
typedef void gb_mc_step(struct gb_mc_session *session, int result);

/* The state of one connection. A *key line* is the command line of a text get, gets, gat or gats;
 * each of its keys is handled as a command of its own. */
struct gb_mc_session {
    struct gb_conn *conn;
    struct gb_mc_loop *mc_loop;
    struct gb_mc_parser parser;
    struct gb_mc_event event;           /* the current command */
    struct gb_mc_answer *responses;     /* the list of pending responses */
    struct gb_mc_upload *upload;        /* the value being streamed, or NULL */
    bool awaits_terminator;             /* only that value's \r\n is missing */
    struct gb_mc_upload *failed_upload; /* kept while its key is still needed */
    struct gb_mc_gather *gather;        /* a long value being collected, or NULL */
    struct gb_mc_watcher *watcher;
    struct gb_mc_dump *dump;
    uint64_t begun_ns;    /* when the command began */
    uint64_t ended_ns;    /* when the previous command ended; 0: not known */
    size_t hinted_bytes;  /* input bytes whose keys have been prefetched */
    bool detect_protocol; /* the first byte will select text or binary */
    bool authenticated;
    bool challenged; /* a SASL exchange is waiting for its step packet */
    bool expiring;   /* the command sets a past expiry, but still returns the object */
    gb_mc_step *next_step;
    union {
        struct gb_change change;
        struct gb_edit edit;
    };
    struct {
        struct gb_origin_cutoff cutoff;
        struct gb_job pause;
    } purge;                       /* of an origin's fetches, before the change */
    struct goblin_info info;       /* the object, as an earlier step found it */
    struct goblin_slice piece;     /* the bytes that append or prepend adds */
    char number[GB_MC_NUMBER_MAX]; /* incr, decr, ma: the new value in decimal */
    size_t number_len;
    int put_error; /* the error of a failed put, until it is reported */
    /* In mc_edit.c an enum outcome; in mc_get.c nonzero for the last key of a line. */
    uint8_t outcome;
    bool keys_sent; /* an earlier key of the current key line has started a send */
    int sent_error; /* a read error in the key line whose response is being sent */

    const struct gb_replicated_ops *replicated; /* NULL: standalone, without rule or fence */
    struct gb_edit_rule rule;
    struct gb_fence fence;
    struct gb_mc_batch *batch; /* writes that were sent ahead of their commands, or NULL */
    uint64_t scanned_bytes;    /* input bytes in which no further batch begins */
    uint64_t fenced_bytes;     /* input bytes that had arrived when the last fence began */
    int fence_result;          /* the result of that fence, or GB_PENDING */
    int keys_error;            /* an error that kept a key of the current line from being read */
    bool keys_begun;           /* in a cluster: the current key line has had a key */
};

/* ---- mc_session.c -------------------------------------------------------------------------- */

extern const struct gb_conn_ops gb_mc_session_ops;

/* Submits session->change to the backend and calls `step` with the result, at once or after a
 * pause. `step` is not called if the connection closes during the pause. */
void gb_mc_session_change(struct gb_mc_session *session, gb_mc_step *step);

/* Resets session->change to a change of the command's key, and returns it. */
struct gb_change *gb_mc_session_new_change(struct gb_mc_session *session, enum gb_change_kind kind);

/* Records that a command ends now, and returns the nanoseconds since begun_ns. A pipelined command
 * that follows uses this time as its start. */
uint64_t gb_mc_session_stop_timer(struct gb_mc_session *session, uint64_t begun_ns);

/* Finishes the current command: records its latency, logs it with `status`, notifies watchers and
 * frees a collected value. */
void gb_mc_session_done(struct gb_mc_session *session, enum gb_metrics_op op, const char *status);

static inline void gb_mc_session_count(struct gb_mc_session *session, enum gb_mc_counter counter)
{
    gb_mc_count(&session->mc_loop->counts, counter);
}

static inline struct goblin_slice gb_mc_slice(struct gb_mc_text text)
{
    return (struct goblin_slice){text.data, text.len};
}

/* Executes the current storage command with its complete value. */
void gb_mc_session_store(struct gb_mc_session *session, struct goblin_slice value);

/* Executes the current command, which is neither a storage command nor a get or gat. */
void gb_mc_session_run(struct gb_mc_session *session);

/* Returns whether the command may change objects, and must therefore wait for earlier reads. */
bool gb_mc_session_may_change(const struct gb_mc_request *request);

/* Copies the text into `buffer` and points it there, so that it outlives the input. */
void gb_mc_session_copy_text(struct gb_mc_text *text, char *buffer);

/* Returns whether a value of this size, under the command's key, exceeds the server's limit. */
bool gb_mc_session_too_large(const struct gb_mc_session *session, uint32_t client_flags,
                             uint64_t size);

/* Converts an expiry time of the protocol to milliseconds since 1970; 0: never. */
int64_t gb_mc_session_expiry(const struct gb_mc_session *session, int64_t exptime_s);

/* Applies the command's T and N flags to expires_ms in the order in which the client sent them, and
 * returns the result. N applies only if the command `created` the object. Stops at the flag
 * `letter`, so that this flag sees only earlier ones; 0 applies all. */
int64_t gb_mc_session_expiry_at(const struct gb_mc_session *session, int64_t expires_ms,
                                bool created, char letter);

/* Fills in the attributes for a meta response from `info`. */
void gb_mc_session_describe(const struct gb_mc_session *session, const struct goblin_info *info,
                            struct gb_mc_object *object);

/* ---- mc_reply.c ---------------------------------------------------------------------------- */

/* Appends `text` and \r\n, unless the command has noreply. */
void gb_mc_reply_line(struct gb_mc_session *session, struct gb_mc_text text);

/* Appends the first line of a meta response. A quiet (q) command gets none if the outcome is
 * `nominal`, the usual one. */
void gb_mc_reply_meta(struct gb_mc_session *session, const char code[2],
                      const struct gb_mc_object *object, bool nominal);

/* Appends a binary response. A quiet command gets only errors. An empty `value` is replaced by the
 * status's default text. */
void gb_mc_reply_packet(struct gb_mc_session *session, enum gb_mc_status status, uint64_t cas,
                        struct gb_mc_text value);

/* Responds with `status` to a binary command, and with `line` to a text command. */
void gb_mc_reply_status(struct gb_mc_session *session, enum gb_mc_status status, const char *line);

/* Responds with a backend error, and counts it. Quiet meta and binary commands get the response
 * too; only a text command with noreply does not. */
void gb_mc_reply_error(struct gb_mc_session *session, int error);

/* Writes the complete response to `request` for a backend error, and returns its end. */
#define GB_MC_ERROR_MAX 160u
char *gb_mc_reply_write_error(const struct gb_mc_session *session,
                              const struct gb_mc_request *request, int error,
                              char to[GB_MC_ERROR_MAX]);
/* Like gb_mc_reply_write_error, for a failed read. Reports an unreadable or damaged value as
 * such. */
char *gb_mc_reply_write_read_error(const struct gb_mc_session *session,
                                   const struct gb_mc_request *request, int error,
                                   char to[GB_MC_ERROR_MAX]);

/* ---- memcache.c ---------------------------------------------------------------------------- */

/* Returns the memcached state of `loop`, or NULL if the loop does not serve this protocol.
 * `options` is a listener's options, which point to a struct gb_memcache. */
struct gb_mc_loop *gb_memcache_find_loop(const void *options, const struct gb_loop *loop);

#endif
