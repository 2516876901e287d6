/*
 * The handlers of memcached commands, grouped by the file that defines them. Each acts on the
 * session's current command, session->event.request. A handler appends the response itself, or
 * pauses the connection and responds later (see mc_session.c).
 *
 * Threads: the thread of the session's loop.
 */
#ifndef GB_SERVER_MC_COMMAND_H
#define GB_SERVER_MC_COMMAND_H

#include "server/memcache/mc_session.h"

/* ---- mc_get.c ------------------------------------------------------------------------------ */

/* Handles one key of get, gets, gat or gats. `last` means that the caller has also consumed the end
 * of the line. */
void gb_mc_get_key(struct gb_mc_session *session, bool last);
/* Ends the response to a key line with END, or with the error of one of its keys. */
void gb_mc_get_end(struct gb_mc_session *session);
/* Records that a key cannot be looked up. The error replaces the line's END, or is the response to
 * a binary packet. */
void gb_mc_get_fail(struct gb_mc_session *session, int error, bool last);
/* Handles mg. */
void gb_mc_get_meta(struct gb_mc_session *session);
/* Handles me. */
void gb_mc_get_debug(struct gb_mc_session *session);
/* Releases the pending responses of a connection that has closed. */
void gb_mc_get_close(struct gb_mc_session *session);

/* ---- mc_put.c ------------------------------------------------------------------------------ */

/* Stores a value that is completely in memory. */
void gb_mc_put_value(struct gb_mc_session *session, struct goblin_slice value);
/* Starts streaming the command's value to the store. The session pauses until the stream is
 * open. */
void gb_mc_put_upload(struct gb_mc_session *session);
/* Releases session->failed_upload, if there is one. */
void gb_mc_put_free(struct gb_mc_session *session);
/* Handles the terminator of a streamed value: commits the stream if it is `good`, and otherwise
 * aborts it. */
void gb_mc_put_end(struct gb_mc_session *session, bool good);
/* Responds to a value that does not end in \r\n. */
void gb_mc_put_bad_terminator(struct gb_mc_session *session);
/* Fails the storage command with `error`. In a cache, a set first deletes the key, so that the old
 * value cannot be mistaken for the new one. */
void gb_mc_put_refuse(struct gb_mc_session *session, int error);
/* Aborts an upload that was waiting for its terminator when the connection closed. */
void gb_mc_put_close(struct gb_mc_session *session);

/* ---- mc_gather.c --------------------------------------------------------------------------- */

/* Starts collecting the command's value in session->gather. Returns false if there is no memory. */
bool gb_mc_gather_begin(struct gb_mc_session *session);
/* Collects more of the value, and executes the command once the terminator has arrived. Returns as
 * gb_conn_ops.on_bytes does. */
ptrdiff_t gb_mc_gather_consume(struct gb_mc_session *session, const char *data, size_t len);
/* Frees the collected value, if there is one. */
void gb_mc_gather_end(struct gb_mc_session *session);

/* ---- mc_edit.c ----------------------------------------------------------------------------- */

/* The longest old value that the first attempt of incr, decr or ma reads. */
#define GB_MC_COUNTER_BYTES 64u

/* Handles append, prepend, and ms in mode A or P. `value` must stay valid until the command
 * ends. */
void gb_mc_edit_join(struct gb_mc_session *session, struct goblin_slice value);
/* Handles incr, decr and ma. */
void gb_mc_edit_delta(struct gb_mc_session *session);

/* ---- mc_change.c --------------------------------------------------------------------------- */

/* Handles delete. */
void gb_mc_change_delete(struct gb_mc_session *session);
/* Handles md, which deletes the object, marks it stale (I) or empties it (x). */
void gb_mc_change_delete_meta(struct gb_mc_session *session);
/* Handles touch. */
void gb_mc_change_touch(struct gb_mc_session *session);
/* Handles flush_all, immediate or delayed. */
void gb_mc_change_flush(struct gb_mc_session *session);

/* ---- mc_stats.c ---------------------------------------------------------------------------- */

/* Handles `stats` and its subcommands. */
void gb_mc_stats_respond(struct gb_mc_session *session);

/* ---- mc_dump.c ----------------------------------------------------------------------------- */

/* The formats of lru_crawler metadump, lru_crawler mgdump and stats cachedump. */
enum gb_mc_dump_form { GB_MC_DUMP_META, GB_MC_DUMP_MG, GB_MC_DUMP_CACHE };

/* Starts listing at most `limit` objects (0: all). The connection pauses until the listing ends. */
void gb_mc_dump_begin(struct gb_mc_session *session, enum gb_mc_dump_form form, uint64_t limit);
/* Continues a listing that was waiting for the client to read its output. */
void gb_mc_dump_drained(struct gb_mc_session *session);
/* Ends a listing whose connection has closed. */
void gb_mc_dump_close(struct gb_mc_session *session);

/* ---- mc_cluster.c: for sessions with `replicated` set --------------------------------------- */

enum gb_mc_cluster_action {
    GB_MC_RUN,       /* execute the command */
    GB_MC_WAIT,      /* parse the command again later */
    GB_MC_RESPONDED, /* the command has failed; *used bytes are consumed */
};

/* Decides whether the current command, parsed from the first *used bytes of `data`, can run on a
 * cluster node. Starts a read fence if the command needs one, and refuses unsupported commands. */
enum gb_mc_cluster_action gb_mc_cluster_prepare(struct gb_mc_session *session, const char *data,
                                                size_t len, size_t *used);
/* Returns true if earlier keys of the current line are still being read; on_bytes must then return
 * 0, as after gb_conn_await_sends. Always false on a standalone server. */
bool gb_mc_cluster_await_keys(struct gb_mc_session *session);
/* Calls session->next_step with the result of a change, after a fence if that step reads the
 * store. */
void gb_mc_cluster_on_change(struct gb_mc_session *session, int result);

/* ---- mc_batch.c: for sessions with `replicated` set ----------------------------------------- */

enum gb_mc_batching {
    GB_MC_BATCH_NONE,     /* the command runs on its own */
    GB_MC_BATCH_PENDING,  /* parse the command again later */
    GB_MC_BATCH_FINISHED, /* execute the command: its write already has a result */
};

/* Sends the current write, parsed from the first `used` bytes of `data`, together with those that
 * follow it, unless an earlier batch has included it. */
enum gb_mc_batching gb_mc_batch_prepare(struct gb_mc_session *session, const char *data, size_t len,
                                        size_t used);
/* Offer session->change or session->edit to session->batch, which must be set. They return false if
 * the caller must pass it to the backend. */
bool gb_mc_batch_change(struct gb_mc_session *session);
bool gb_mc_batch_edit(struct gb_mc_session *session);
/* Frees session->batch, if there is one. */
void gb_mc_batch_free(struct gb_mc_session *session);

#endif
