/*
 * Collects a long value in memory that the network budget can spare. This is for values that are
 * too long for the connection's input buffer, but cannot be streamed to disk because their command
 * may need a retry: append, prepend, and ms with I.
 */
#include "server/memcache/mc_command.h"

#include <stdlib.h>
#include <string.h>

#include "base/bits.h"

struct gb_mc_gather {
    size_t size;
    size_t filled;
    /* Copies of the request's texts, because the input buffer is reused. */
    char key[GB_MC_KEY_MAX];
    char opaque[GB_MC_OPAQUE_MAX];
    char bytes[];
};

bool gb_mc_gather_begin(struct gb_mc_session *session)
{
    struct gb_mc_request *request = &session->event.request;
    struct gb_loop *loop = session->mc_loop->loop;
    size_t size = (size_t)request->size;
    struct gb_mc_gather *gather = NULL;
    if (gb_limits_take_spare(loop->limits, size, GB_LIMITS_FOR_COPY)) {
        gather = malloc(sizeof(*gather) + size);
        if (gather == NULL) {
            gb_loop_give_bytes(loop, size);
        }
    }
    if (gather == NULL) {
        return false;
    }
    gather->size = size;
    gather->filled = 0;
    gb_mc_session_copy_text(&request->key, gather->key);
    gb_mc_session_copy_text(&request->opaque, gather->opaque);
    session->gather = gather;
    return true;
}

/* Leaves at least one byte in the input until the terminator has arrived. The connection then keeps
 * its reservation, and never waits for memory while it holds the value. */
ptrdiff_t gb_mc_gather_consume(struct gb_mc_session *session, const char *data, size_t len)
{
    struct gb_mc_gather *gather = session->gather;
    size_t missing = gather->size - gather->filled;
    size_t needed = missing + gb_mc_parser_terminator_len(&session->parser);
    size_t piece = len >= needed ? missing : (size_t)gb_min(missing, len - 1);
    memcpy(gather->bytes + gather->filled, data, piece);
    gather->filled += piece;
    if (len < needed) {
        if (piece == 0) {
            gb_conn_want(session->conn,
                         (size_t)gb_min(needed, session->mc_loop->loop->limits->set.whole_bytes));
        }
        return (ptrdiff_t)piece;
    }
    gb_mc_parser_taken(&session->parser);
    if (gb_mc_parser_finish_value(&session->parser, data + missing)) {
        gb_mc_session_store(session, (struct goblin_slice){gather->bytes, gather->size});
    } else {
        gb_mc_put_bad_terminator(session);
        gb_mc_gather_end(session);
    }
    return (ptrdiff_t)needed;
}

void gb_mc_gather_end(struct gb_mc_session *session)
{
    if (session->gather != NULL) {
        gb_loop_give_bytes(session->mc_loop->loop, session->gather->size);
        free(session->gather);
        session->gather = NULL;
    }
}
