/*
 * A Redis connection. It receives one command (redis_input.c), runs it as a transaction
 * (redis_session.c), and passes its reply to the connection (redis_output.c).
 *
 * The last byte of a command stays unconsumed until its reply has been passed on. The connection
 * therefore calls on_bytes again whenever it can take more output, and keeps the command's
 * reservation.
 *
 * Threads: the loop. While a transaction or a job is pending, the connection is paused, and a
 * worker may use the session.
 */
#ifndef GB_SERVER_REDIS_SESSION_H
#define GB_SERVER_REDIS_SESSION_H

#include "proto/redis/resp.h"
#include "server/conn/conn.h"
#include "server/redis/core/redis_route.h"

/* A command, for the metrics and the access log. */
struct gb_redis_record {
    const struct gb_redis_command *command; /* NULL: unknown */
    uint64_t begun_ns;
    struct goblin_slice key;
    uint64_t bytes_in;
    struct gb_reply_reads reads;
    enum { GB_REDIS_ANSWERED, GB_REDIS_QUEUED, GB_REDIS_REFUSED } outcome;
};

/* The command that is arriving or running. */
struct gb_redis_incoming {
    struct gb_resp_scanner scanner;
    int error;   /* why its bytes are being discarded; 0: they are not */
    size_t argc; /* 0: it is in gb_redis_peer.input */
};

/* The commands that run within the current one's transaction (redis_join.c). */
struct gb_redis_joined {
    struct goblin_slice input; /* the connection's buffer after the current command */
    size_t used_bytes;
    struct gb_spoolbuf records; /* a struct gb_redis_record for each, always in RAM */
};

/* The replies that wait for a flush (redis_flush.c). */
struct gb_redis_hold {
    enum {
        GB_REDIS_FLUSH_NONE,
        GB_REDIS_FLUSH_GATHERING,
        GB_REDIS_FLUSH_FLUSHING,
        GB_REDIS_FLUSH_OVERTAKEN,
    } state;
    unsigned flushes;     /* that have begun for them */
    size_t earlier_bytes; /* of output before them; SIZE_MAX: they cannot be replaced */
    uint64_t replies;
    uint64_t first_queued; /* if the first is that of an EXEC, the commands that it has run */
    /* As of the last reply. The session's own state may belong to a worker. */
    bool is_in_multi;
    TAILQ_ENTRY(gb_redis_session) link;
};

struct gb_redis_session {
    struct gb_redis_loop *redis_loop;
    enum { GB_REDIS_RECEIVING, GB_REDIS_RECEIVED, GB_REDIS_REPLYING } phase;
    struct gb_redis_peer peer;
    struct gb_redis_client client;
    struct gb_redis_client client_before; /* the current attempt */

    struct gb_redis_incoming incoming;
    struct gb_bytes argv[GB_RESP_WORDS]; /* of a command in the connection's buffer */
    size_t hinted_bytes;                 /* of further input, whose keys have been prefetched */
    struct gb_job spool_job;
    struct goblin_slice spool_bytes; /* that the job appends to the input */

    struct gb_txn txn;
    struct gb_redis_reply reply;
    struct gb_spoolbuf_reader reader; /* of the reply's text */
    /* The text from `offset` on is sent so many more times. */
    struct gb_redis_repeats {
        uint64_t count;
        size_t offset;
    } repeats;
    struct gb_redis_joined joined;
    struct gb_redis_hold hold;
    struct gb_redis_changes seen; /* of the leader */
    int64_t dismiss_ms; /* when a misdirected client is disconnected; 0: not yet decided */
    struct gb_redis_record record;
    uint64_t ended_ns; /* of the previous command in this iteration; 0: there is none */
    char logged_key[GB_REDIS_LOGGED_KEY_BYTES];
};

extern const struct gb_conn_ops gb_redis_session_ops;

/* Returns as on_bytes does. With the end of a command, the phase becomes GB_REDIS_RECEIVED; the
 * connection may then be paused. */
size_t gb_redis_input_receive(struct gb_redis_session *session, struct goblin_slice input);
/* Forgets the current command. */
void gb_redis_input_reset(struct gb_redis_session *session);

void gb_redis_flush_init(struct gb_redis_flush *flush, struct gb_loop *loop);
/* Holds the connection's output until all writes so far are durable. */
void gb_redis_flush_await(struct gb_redis_session *session);
/* Counts the replies of a transaction that has ended, if output is held. */
void gb_redis_flush_count(struct gb_redis_session *session, size_t replies);
void gb_redis_flush_leave(struct gb_redis_session *session);

void gb_redis_leader_watch(struct gb_redis_leader *leader, struct gb_loop *loop);
/* Acts on the changes that the session has not seen. Call between two commands. */
void gb_redis_leader_notify(struct gb_redis_session *session);

/* Call at the end of the body. */
void gb_redis_join_run(struct gb_redis_session *session);
/* Call at the end of the transaction. Records the joined commands, and returns their number. */
size_t gb_redis_join_end(struct gb_redis_session *session);

/* These fill a record: from a call, before which the client had `queued` commands, and from its
 * reply, which begins at `mark`. The record's key points into the arguments. */
void gb_redis_record_call(struct gb_redis_record *record, const struct gb_redis_call *call,
                          uint64_t queued);
void gb_redis_record_reply(struct gb_redis_record *record, const struct gb_redis_reply *reply,
                           struct gb_reply_mark mark);
/* Adds a command to the metrics and the access log. */
void gb_redis_record_count(struct gb_redis_session *session, const struct gb_redis_record *record);

/* Prepares to pass on a complete reply. */
void gb_redis_output_begin(struct gb_redis_session *session);
/* Passes on its next part, or pauses the connection. Returns true after the last. */
bool gb_redis_output_continue(struct gb_redis_session *session);

#endif
