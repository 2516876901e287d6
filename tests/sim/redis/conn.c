/*
 * The connections of the Redis simulator (sim.h), which need no sockets.
 *
 * A *session* is the server's Redis code for one client. This file defines the functions of
 * server/conn/conn.h that a session calls, so that the linker takes them instead of the real ones.
 * A connection is then two buffers. Its input arrives in parts of random length, and its output
 * reaches the client only once the session no longer holds it back. host.c calls sim_conn_step to
 * advance a connection by one action.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "server/redis/session/redis_session.h"
#include "sim/disk/simpages.h"
#include "sim/redis/sim.h"

#define ARRIVAL_MAX_BYTES (64 * GB_KIB)

struct gb_send {
    struct gb_conn *conn;
    struct gb_send_request request;
    struct sim_bytes value;
    int result;
};

void sim_conn_open(struct gb_conn *conn)
{
    *conn = (struct gb_conn){.session = sim_alloc(gb_redis_session_ops.state_bytes)};
    const int rc = gb_redis_session_ops.on_open(conn);
    GB_ASSERT(rc == GOBLIN_OK);
}

/* A closed connection aborts its upload, as the server's does. */
static void abort_upload(struct gb_conn *conn)
{
    gb_backend_stream_abort(conn->upload.stream);
    conn->upload.stream = NULL;
}

void sim_conn_close(struct gb_conn *conn)
{
    if (conn->upload.stream != NULL) {
        abort_upload(conn);
    }
    gb_redis_session_ops.on_free(conn);
    free(conn->session);
    free(conn->input.data);
    free(conn->output.data);
    *conn = (struct gb_conn){.is_closed = true};
}

/* ---- input ---------------------------------------------------------------------------------- */

static void on_written(struct gb_stream *stream)
{
    struct gb_conn *conn = stream->arg;
    conn->pauses--;
    if (stream->result < 0 || conn->upload.left_bytes == 0) {
        gb_conn_swallow(conn, conn->upload.left_bytes);
        conn->upload.stream = NULL;
        conn->upload.done(conn, stream, stream->result);
    }
}

/* An upload passes a long value from the input to the store in parts, without the session. */
static void continue_upload(struct gb_conn *conn)
{
    const size_t len = gb_min(conn->upload.left_bytes, ARRIVAL_MAX_BYTES);
    const char *data = conn->input.data + conn->consumed;
    gb_conn_swallow(conn, len);
    conn->upload.left_bytes -= len;
    conn->pauses++;
    gb_backend_stream_write(conn->upload.stream, data, len);
}

static void run_session(struct gb_conn *conn)
{
    const size_t len = conn->arrived - conn->consumed;
    conn->wanted = 0;
    const ptrdiff_t used = gb_redis_session_ops.on_bytes(
        conn, (const unsigned char *)conn->input.data + conn->consumed, len);
    GB_ASSERT(used != GB_CONN_CLOSE);
    if (used > 0) {
        conn->consumed += (size_t)used;
    } else if (used == 0 && conn->pauses == 0) {
        conn->wanted = gb_max(conn->wanted, len + 1);
    }
}

bool gb_conn_is_ready(const struct gb_conn *conn)
{
    return !conn->is_closed && conn->pauses == 0 && conn->upload.stream == NULL &&
           conn->arrived - conn->consumed >= gb_max(conn->wanted, 1);
}

static bool may_deliver(const struct gb_conn *conn)
{
    return !conn->is_closed && !conn->is_held && conn->delivered < conn->output.len;
}

/* Takes one step towards the client: first protects the changes from a kill if the replies wait for
 * that, and then hands over all output. A dead server delivers nothing. */
static void deliver(struct gb_conn *conn)
{
    if (conn->awaits_save) {
        conn->awaits_save = false;
        conn->is_closed = goblin_list_changes(sim.store, false) < 0;
    } else if (sim_host_is_dead()) {
        conn->is_closed = true;
    } else {
        conn->delivered = conn->output.len;
    }
}

bool sim_conn_step(struct gb_conn *conn)
{
    const bool may_read = !conn->is_closed && conn->pauses == 0;
    if (may_deliver(conn) && (!gb_conn_is_ready(conn) || sim_chance(30))) {
        deliver(conn);
    } else if (gb_conn_is_ready(conn)) {
        run_session(conn);
    } else if (may_read && conn->upload.stream != NULL) {
        continue_upload(conn);
    } else if (conn->is_closed && conn->pauses == 0 && conn->upload.stream != NULL) {
        abort_upload(conn);
    } else if (may_read && conn->arrived < conn->input.len) {
        conn->arrived = gb_min(conn->arrived + 1 + sim_below(ARRIVAL_MAX_BYTES), conn->input.len);
    } else {
        return false;
    }
    return true;
}

bool sim_conn_is_finished(const struct gb_conn *conn)
{
    const bool is_served = conn->consumed == conn->input.len && conn->delivered == conn->output.len;
    return conn->pauses == 0 && !conn->is_held && (conn->is_closed || is_served);
}

void gb_conn_want(struct gb_conn *conn, size_t len)
{
    conn->wanted = len;
}

void gb_conn_swallow(struct gb_conn *conn, uint64_t len)
{
    conn->consumed += len;
    conn->arrived = gb_max(conn->arrived, conn->consumed);
}

void gb_conn_upload(struct gb_conn *conn, struct gb_stream *stream, uint64_t len,
                    void (*done)(struct gb_conn *conn, struct gb_stream *stream, int result))
{
    sim.totals->uploads++;
    stream->arg = conn;
    stream->done = on_written;
    conn->upload.stream = stream;
    conn->upload.left_bytes = len;
    conn->upload.done = done;
}

void gb_conn_pause(struct gb_conn *conn)
{
    conn->pauses++;
}

void gb_conn_resume(struct gb_conn *conn)
{
    GB_ASSERT(conn->pauses > 0);
    conn->pauses--;
}

bool gb_conn_should_stream(const struct gb_conn *conn)
{
    return gb_conn_is_short_of_memory(conn);
}

uint64_t gb_conn_bytes_in(const struct gb_conn *conn)
{
    return conn->arrived;
}

/* ---- output --------------------------------------------------------------------------------- */

void gb_conn_append(struct gb_conn *conn, const void *data, size_t len)
{
    sim_bytes_append(&conn->output, data, len);
}

void gb_conn_await_save(struct gb_conn *conn)
{
    conn->awaits_save = true;
}

size_t gb_conn_hold_output(struct gb_conn *conn)
{
    conn->is_held = true;
    return conn->output.len;
}

bool gb_conn_retract_output(struct gb_conn *conn, size_t len)
{
    if (len == SIZE_MAX) {
        return false;
    }
    conn->output.len = len;
    return true;
}

void gb_conn_release_output(struct gb_conn *conn)
{
    conn->is_held = false;
}

bool gb_conn_is_short_of_memory(const struct gb_conn *conn)
{
    (void)conn;
    return sim.taken_bytes > 0;
}

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_send *send = arg;
    sim_bytes_append(&send->value, chunk->data, chunk->len);
    return GOBLIN_CHUNK_DONE;
}

static void on_read(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct gb_send *send = arg;
    send->result = result;
    gb_loop_request_ended(sim.loop);
}

/* Reads the whole value at once. A failed read closes the connection, as it may in the server. */
void gb_conn_send(struct gb_conn *conn, const struct gb_send_request *request)
{
    struct gb_send send = {.conn = conn, .request = *request, .result = GB_PENDING};
    struct goblin_request read = {.key = request->key,
                                  .offset = request->offset,
                                  .length = request->length,
                                  .on_chunk = on_chunk,
                                  .on_done = on_read,
                                  .arg = &send};
    int rc = gb_backend_read_pinned(sim.loop, &read, request->pin);
    while (rc >= 0 && send.result == GB_PENDING) {
        rc = goblin_poll(sim.loop->reader, -1);
    }
    goblin_unpin(sim.loop->reader, request->pin);
    if (send.result == GOBLIN_OK) {
        (void)request->on_head(&send, GOBLIN_OK, NULL, (struct goblin_slice){});
        gb_conn_append(conn, send.value.data, send.value.len);
        request->on_body(&send, false);
    } else {
        gb_conn_abort(conn, GB_CONN_END_broken);
    }
    free(send.value.data);
}

struct gb_conn *gb_send_conn(const struct gb_send *send)
{
    return send->conn;
}

struct goblin_slice gb_send_key(const struct gb_send *send)
{
    return send->request.key;
}

uint64_t *gb_send_tag(struct gb_send *send)
{
    return send->request.tag;
}

void gb_send_append(struct gb_send *send, const void *data, size_t len)
{
    gb_conn_append(send->conn, data, len);
}

/* ---- state ---------------------------------------------------------------------------------- */

void gb_conn_abort(struct gb_conn *conn, enum gb_conn_end why)
{
    sim_trace("client %td is closed for reason %d", conn - sim.conns, (int)why);
    conn->is_closed = true;
}

bool gb_conn_is_closed(const struct gb_conn *conn)
{
    return conn->is_closed;
}

void *gb_conn_state(struct gb_conn *conn)
{
    return conn->session;
}

struct gb_loop *gb_conn_loop(const struct gb_conn *conn)
{
    (void)conn;
    return sim.loop;
}

/* A connection has no timeouts here, and is freed only between two trials. */

void gb_conn_set_stage(struct gb_conn *conn, enum gb_conn_stage stage)
{
    (void)conn;
    (void)stage;
}

void gb_conn_ref(struct gb_conn *conn)
{
    (void)conn;
}

void gb_conn_unref(struct gb_conn *conn)
{
    (void)conn;
}

/* No command of the workload reaches the remaining functions. */

bool gb_conn_await_line(struct gb_conn *conn, size_t max_len)
{
    (void)conn;
    (void)max_len;
    abort();
}

int gb_conn_fd(const struct gb_conn *conn)
{
    (void)conn;
    abort();
}

void gb_conn_finish(struct gb_conn *conn)
{
    (void)conn;
    abort();
}

bool gb_conn_full(struct gb_conn *conn)
{
    (void)conn;
    abort();
}

const struct gb_listener *gb_conn_listener(const struct gb_conn *conn)
{
    (void)conn;
    abort();
}

const char *gb_conn_peer(const struct gb_conn *conn)
{
    (void)conn;
    abort();
}

struct gb_conn *gb_conn_next(const struct gb_loop *loop, const struct gb_conn *conn)
{
    (void)loop;
    (void)conn;
    abort();
}

int gb_conn_open(struct gb_loop *loop, const struct gb_listener *listener, int fd,
                 struct gb_tls *tls)
{
    (void)loop;
    (void)listener;
    (void)fd;
    (void)tls;
    abort();
}

/* This affects only the timing of commands, which the simulator does not check. */
bool gb_conn_is_pipelined(const struct gb_conn *conn)
{
    (void)conn;
    return false;
}
