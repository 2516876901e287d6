/*
 * What the parts of the memcached session know of each other: memcache.c (the protocol, and what
 * its loops share), mc_session.c (a connection and its commands), mc_reply.c (answers in each
 * protocol's form), mc_get.c, mc_put.c (values that come), mc_gather.c, mc_edit.c (values made from
 * old ones), mc_change.c (delete, touch, flush_all), mc_stats.c, mc_dump.c, mc_watch.c, mc_auth.c
 * and mc_cluster.c.
 *
 * A command is carried out in steps. Each asks the backend for something and names what follows;
 * what is answered at once follows at once, else the connection pauses, and the command's texts
 * stay where they were received. Objects on their way out (struct gb_mc_answer) outlive their
 * command.
 *
 * Threads: the loop's, but for struct gb_memcache.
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
#include "server/util/metrics.h"

/* The marks of an object (GOBLIN_MARKS) that are memcached's. */
#define GB_MC_STALE 0x01u /* invalidated, still served */
#define GB_MC_SENT  0x02u /* a client was told to make it anew */

struct gb_mc_auth;
struct gb_mc_dump;
struct gb_mc_gather;
struct gb_mc_note;
struct gb_mc_session;
struct gb_mc_watcher;

struct gb_memcache {
    struct gb_memcache_options options; /* constant */
    _Atomic unsigned topics;            /* that somebody watches; relaxed: a hint */
    _Atomic uint64_t last_line;         /* number of the last line told to watchers; relaxed */
    pthread_mutex_t topics_lock; /* while they change, with what follows from it; `lock` is taken
                                    under it, and the store's evictions are */
    pthread_mutex_t lock;        /* for what follows; the store's threads take it, see mc_watch.c */
    struct gb_mc_loop *loops;
    uint64_t baseline[GB_MC_TOTAL_COUNT]; /* what `stats reset` subtracts */
};

struct gb_mc_loop {
    struct gb_memcache *memcache;
    struct gb_loop *loop;
    struct gb_mc_loop *next; /* under memcache->lock */
    struct gb_mc_counts counts;
    struct gb_mc_answer *free_answers; /* charged */
    unsigned free_answer_count;
    struct gb_mc_auth *auth; /* NULL: none is asked for */
    struct gb_tls *tls;      /* NULL: no listener has it */
    struct gb_mc_watcher *watchers;
    _Atomic unsigned
        topics; /* of theirs; written under memcache->lock, read with it or as a hint */
    struct gb_mc_note *gathering; /* posted, lines may still be added; under memcache->lock */
};

#define GB_MC_ANSWERS_KEPT 256u /* free ones, for answers to come */

/* An object on its way to the client. In the list of its session from gb_conn_send to on_body. */
struct gb_mc_answer {
    struct gb_mc_answer *next;
    struct gb_mc_answer *prev;
    struct gb_mc_session *session;
    struct gb_mc_request request; /* its texts are kept below once they must outlive the command */
    uint64_t begun_ns;
    uint64_t bytes;
    int64_t left_before_s; /* when the command itself has changed the expiry */
    int fault;             /* the error to send instead of the object; 0: none */
    bool last;             /* key of its line */
    bool hit;
    bool won;
    bool touches; /* it counts as a touch, not as a get; left_before_s is set */
    bool expires; /* the object expires once it is sent; the session is paused until then */
    bool over;
    char key[GB_MC_KEY_MAX];
    char opaque[GB_MC_OPAQUE_MAX];
};

/* What follows a change: `result` is the backend's. */
typedef void gb_mc_step(struct gb_mc_session *session, int result);

struct gb_mc_session {
    struct gb_conn *conn;
    struct gb_mc_loop *home;
    struct gb_mc_parser parser;
    struct gb_mc_event event; /* the command that is being carried out */
    struct gb_mc_answer *answers;
    struct gb_mc_upload *upload;  /* a value that is streamed in, the command's own */
    bool upload_ends;             /* all of it is here, its end is not */
    struct gb_mc_upload *refused; /* one that is over, while its key is still needed */
    struct gb_mc_gather *gather;  /* a long value that is collected in memory */
    struct gb_mc_watcher *watcher;
    struct gb_mc_dump *dump;
    uint64_t begun_ns;
    uint64_t ended_ns; /* of the command before, if it has ended by itself; 0: it has not */
    size_t hinted;     /* bytes of the input whose keys were hinted at */
    bool undecided;    /* the first byte will choose the protocol */
    bool authenticated;
    bool challenged; /* a SASL exchange waits for its step */
    bool expiring;   /* the command sets an expiry that has passed, and still returns the object */
    gb_mc_step *next_step;
    union {
        struct gb_change change;
        struct gb_edit edit;
    };
    struct goblin_info info;       /* of the object, when a step looked first */
    struct goblin_slice piece;     /* what append and prepend add */
    char number[GB_MC_NUMBER_MAX]; /* of arithmetic: the new value */
    size_t number_len;
    int fault;
    uint8_t outcome;
    bool keys_sent; /* a reply to a line of keys has begun */
    int sent_error; /* of a key in the line whose reply is going out */

    const struct gb_replicated_ops *replicated; /* NULL: standalone, without rule or fence */
    struct gb_edit_rule rule;
    struct gb_fence fence;
    uint64_t fenced_bytes; /* of the input, that had arrived when the last fence began */
    int fence_result;
    int keys_fault;  /* of a key of the current get or gat */
    bool keys_begun; /* that line has had a key */
};

/* ---- mc_session.c -------------------------------------------------------------------------- */

extern const struct gb_conn_ops gb_mc_session_ops;

/* Does session->change, then calls `step`, at once or after a pause. */
void gb_mc_session_change(struct gb_mc_session *session, gb_mc_step *step);

/* Zeroes session->change for the command's key. */
struct gb_change *gb_mc_session_new_change(struct gb_mc_session *session, enum gb_change_kind kind);

/* Nanoseconds since the command began, which ends now: the next one of the turn begins then. */
uint64_t gb_mc_session_ended(struct gb_mc_session *session, uint64_t begun_ns);

/* The command is over: it is timed and logged. */
void gb_mc_session_done(struct gb_mc_session *session, enum gb_metrics_op op, const char *status);

static inline void gb_mc_session_count(struct gb_mc_session *session, enum gb_mc_counter counter)
{
    gb_mc_count(&session->home->counts, counter);
}

static inline struct goblin_slice gb_mc_slice(struct gb_mc_text text)
{
    return (struct goblin_slice){text.data, text.len};
}

/* Carries out the command with its value, which is all there. */
void gb_mc_session_store(struct gb_mc_session *session, struct goblin_slice value);

/* Copies a text of the command into `room`, so that it outlives the input. */
void gb_mc_session_keep(struct gb_mc_text *text, char *room);

/* Whether a value of this size under the command's key exceeds the server's limit. */
bool gb_mc_session_too_large(const struct gb_mc_session *session, uint32_t client_flags,
                             uint64_t size);

/* The expiry that a time of the command means. */
int64_t gb_mc_session_expiry(const struct gb_mc_session *session, int64_t exptime_s);

/* The flags T, and N of an object that the command creates, take effect in their order. This is the
 * expiry where `letter` stands among them, or with 0 after all. */
int64_t gb_mc_session_expiry_at(const struct gb_mc_session *session, int64_t expires_ms,
                                bool created, char letter);

/* What a meta answer tells of `info`. */
void gb_mc_session_describe(const struct gb_mc_session *session, const struct goblin_info *info,
                            struct gb_mc_object *object);

/* ---- mc_reply.c ---------------------------------------------------------------------------- */

/* A line of answer, unless the command wanted none. */
void gb_mc_reply_line(struct gb_mc_session *session, struct gb_mc_text text);

/* A meta answer; `nominal` ones are not sent to a quiet (q) command. */
void gb_mc_reply_meta(struct gb_mc_session *session, const char code[2],
                      const struct gb_mc_object *object, bool nominal);

/* A binary response; a quiet command gets only errors. An empty value is the status's own text. */
void gb_mc_reply_packet(struct gb_mc_session *session, enum gb_mc_status status, uint64_t cas,
                        struct gb_mc_text value);

/* The status to a packet, the line to a text command. */
void gb_mc_reply_status(struct gb_mc_session *session, enum gb_mc_status status, const char *line);

/* What a fault of the store is called; quiet meta and binary commands hear it too. */
void gb_mc_reply_fault(struct gb_mc_session *session, int fault);

/* Writes the whole answer to `request` for such a fault, and returns its end. */
#define GB_MC_FAULT_MAX 160u
char *gb_mc_reply_write_fault(const struct gb_mc_session *session,
                              const struct gb_mc_request *request, int fault,
                              char to[GB_MC_FAULT_MAX]);
/* The same for the result of a read. */
char *gb_mc_reply_write_read_error(const struct gb_mc_session *session,
                                   const struct gb_mc_request *request, int error,
                                   char to[GB_MC_FAULT_MAX]);

/* ---- memcache.c ---------------------------------------------------------------------------- */

/* What the sessions of a loop share, NULL for a loop that does not serve us; `options` are a
 * listener's. */
struct gb_mc_loop *gb_memcache_home(const void *options, const struct gb_loop *loop);

#endif
