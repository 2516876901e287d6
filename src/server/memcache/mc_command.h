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

/* One key of get, gets, gat, gats; `last`: nothing but the end of the line follows. */
void gb_mc_get_key(struct gb_mc_session *session, bool last);
/* The end of a line of keys: END, or the error that one of them met. */
void gb_mc_get_end(struct gb_mc_session *session);
/* A key that cannot be looked up: the error replaces the line's END, or is the packet's
 * response. */
void gb_mc_get_fail(struct gb_mc_session *session, int fault, bool last);
void gb_mc_get_meta(struct gb_mc_session *session);
void gb_mc_get_debug(struct gb_mc_session *session);
void gb_mc_get_close(struct gb_mc_session *session);

/* ---- mc_put.c ------------------------------------------------------------------------------ */

/* A value of the command that is all there. */
void gb_mc_put_value(struct gb_mc_session *session, struct goblin_slice value);
/* One that is to be streamed; the session pauses until it has begun. */
void gb_mc_put_upload(struct gb_mc_session *session);
/* What is left of one when the connection is. */
void gb_mc_put_free(struct gb_mc_session *session);
/* Its end has come. */
void gb_mc_put_end(struct gb_mc_session *session, bool good);
/* The value does not end as it must. */
void gb_mc_put_bad(struct gb_mc_session *session);
/* It will not be stored: what the key held before must not pass for it. */
void gb_mc_put_refuse(struct gb_mc_session *session, int fault);
void gb_mc_put_close(struct gb_mc_session *session);

/* ---- mc_gather.c --------------------------------------------------------------------------- */

/* Begins to collect the command's long value in session->gather. False: there is no memory. */
bool gb_mc_gather_begin(struct gb_mc_session *session);
/* More of it. Returns as gb_conn_ops.on_bytes. */
ptrdiff_t gb_mc_gather_take(struct gb_mc_session *session, const char *data, size_t len);
/* Frees it, if there is one. */
void gb_mc_gather_end(struct gb_mc_session *session);

/* ---- mc_edit.c ----------------------------------------------------------------------------- */

void gb_mc_edit_join(struct gb_mc_session *session, struct goblin_slice value);
void gb_mc_edit_delta(struct gb_mc_session *session);

/* ---- mc_change.c --------------------------------------------------------------------------- */

void gb_mc_change_delete(struct gb_mc_session *session);
void gb_mc_change_delete_meta(struct gb_mc_session *session);
void gb_mc_change_touch(struct gb_mc_session *session);
void gb_mc_change_flush(struct gb_mc_session *session);

/* ---- mc_stats.c ---------------------------------------------------------------------------- */

void gb_mc_stats_answer(struct gb_mc_session *session);

/* ---- mc_dump.c ----------------------------------------------------------------------------- */

enum gb_mc_dump_form { GB_MC_DUMP_META, GB_MC_DUMP_MG, GB_MC_DUMP_CACHE };

/* Lists objects, at most `limit` (0: all), in slices on a worker. */
void gb_mc_dump_begin(struct gb_mc_session *session, enum gb_mc_dump_form form, uint64_t limit);
/* The client has taken what was listed. */
void gb_mc_dump_drained(struct gb_mc_session *session);
/* The connection is closed. */
void gb_mc_dump_close(struct gb_mc_session *session);

/* ---- mc_cluster.c: only if session->replicated ---------------------------------------------- */

enum gb_mc_admission {
    GB_MC_RUN,
    GB_MC_WAIT,     /* the command is to be parsed again later */
    GB_MC_ANSWERED, /* with an error; *used bytes are consumed */
};

/* Fences or refuses the command that was parsed from the first *used bytes of `data`. */
enum gb_mc_admission gb_mc_cluster_admit(struct gb_mc_session *session, const char *data,
                                         size_t len, size_t *used);
/* As gb_conn_await_sends, for the earlier keys of the current line. */
bool gb_mc_cluster_await_keys(struct gb_mc_session *session);
/* Calls next_step with the result of a change, after a fence if that step reads. */
void gb_mc_cluster_changed(struct gb_mc_session *session, int result);

#endif
