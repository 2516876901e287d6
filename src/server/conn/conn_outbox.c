/*
 * Sends the short replies of many connections in one system call (docs/adr/0068).
 *
 * Problem: A busy event loop serves dozens of connections between two polls. With a system call for
 * each reply, it spends up to a fifth of its time on entering and leaving the kernel.
 *
 * Method: Each loop has an *outbox*, a list of connections with a reply to send. A connection joins
 * it instead of writing if its whole output is one block of memory and it does not use TLS. The
 * loop empties the outbox when it has handled all events of a poll, when it has flushed its lists
 * of connections with pending output, and when it has saved changes for which replies were waiting.
 * A full outbox is emptied at once. To empty it, the loop submits the replies together to the *send
 * ring*, an io_uring ring (send_ring.h).
 *
 * Afterwards every connection is flushed as if it had never waited. That flush usually finds
 * nothing to do. Otherwise it handles what the ring has left: a full socket, an error, a reply that
 * was alone in the outbox, or output that has changed since the connection joined.
 *
 * Invariants: The outbox holds a reference to each connection; the output stays with the
 * connection. A reply that acknowledges a change must wait until the loop has *saved* the change,
 * that is, recorded it in a file so that a kill of the process is safe (loop/loop_save.c). Whether
 * a reply may leave is therefore decided again at the submit. The outbox is empty when the loop
 * sleeps or saves changes.
 */
#include "base/assert.h"
#include "server/conn/conn_internal.h"
#include "server/conn/conn_reservation.h"

/* Returns whether the connection's output is one block of copied bytes that may be written now. */
static bool has_short_reply(const struct gb_conn *conn)
{
    const struct gb_piece_out *piece = conn->main.first;
    if (piece == NULL || piece != conn->main.last || piece->len == 0) {
        return false;
    }
    /* The *session*, the protocol's code for this connection, may be producing a longer response:
     * it is sending a stored object, waiting for its output to drain, or still working on the
     * request. It then needs the result of each write to pace itself. */
    if (conn->sends != NULL || conn->full || conn->stage == GB_CONN_WORKING) {
        return false;
    }
    return conn->tls == NULL && !conn->blocked && !conn->flushing && !conn->in_iteration &&
           !gb_conn_is_awaiting_save(conn);
}

bool gb_outbox_add(struct gb_conn *conn)
{
    struct gb_outbox *outbox = &conn->loop->pools->outbox;
    /* A reply that waits keeps its block, which other connections may need. */
    if (outbox->ring == NULL || !has_short_reply(conn) || gb_conn_is_short_of_memory(conn)) {
        return false;
    }
    if (conn->is_in_outbox) {
        return true;
    }
    GB_ASSERT(!conn->closed && outbox->count < GB_SEND_RING_WRITES_MAX);
    conn->is_in_outbox = true;
    gb_conn_ref(conn);
    gb_conn_reservation_settle(conn);
    outbox->conns[outbox->count++] = conn;
    if (outbox->count == GB_SEND_RING_WRITES_MAX) {
        gb_outbox_send(conn->loop);
    }
    return true;
}

/* Submits to the ring each reply for which its socket has space. Calls no session. */
static void write_together(struct gb_outbox *outbox)
{
    struct gb_send_ring_write writes[GB_SEND_RING_WRITES_MAX];
    struct gb_conn *writers[GB_SEND_RING_WRITES_MAX];
    unsigned count = 0;
    for (unsigned i = 0; i < outbox->count; i++) {
        struct gb_conn *conn = outbox->conns[i];
        if (!has_short_reply(conn)) {
            continue;
        }
        const struct gb_piece_out *piece = conn->main.first;
        const size_t space = gb_buffer_limit_space(&conn->socket, piece->len);
        if (space == piece->len) {
            writes[count] =
                (struct gb_send_ring_write){.fd = conn->fd, .data = piece->data, .len = piece->len};
            writers[count++] = conn;
        }
    }
    const bool is_usable = gb_send_ring_run(outbox->ring, writes, count);
    if (!is_usable) {
        gb_send_ring_close(outbox->ring);
        outbox->ring = NULL;
        gb_log_event(outbox->conns[0]->loop->log, GOBLIN_LOG_WARN, "send ring failed", NULL, 0);
    }
    for (unsigned i = 0; i < count; i++) {
        gb_conn_consume_sent(writers[i], writes[i].sent_bytes);
    }
}

void gb_outbox_send(struct gb_loop *loop)
{
    struct gb_outbox *outbox = &loop->pools->outbox;
    const unsigned count = outbox->count;
    if (count > 1) { /* one reply leaves sooner with a plain send */
        write_together(outbox);
    }
    for (unsigned i = 0; i < count; i++) {
        struct gb_conn *conn = outbox->conns[i];
        GB_DEV_ASSERT(conn->is_in_outbox && !conn->in_iteration);
        conn->is_in_outbox = false;
        gb_conn_flush(conn);
        gb_conn_update_state(conn);
        gb_conn_unref(conn);
    }
    GB_ASSERT(outbox->count == count);
    outbox->count = 0;
}

/* Writes the connection's waiting reply now, with an ordinary send. It is called before a
 * connection is closed, which would discard the reply. The connection stays in the outbox until
 * gb_outbox_send releases it. */
void gb_outbox_send_early(struct gb_conn *conn)
{
    if (conn->is_in_outbox && has_short_reply(conn)) {
        gb_conn_flush(conn);
    }
}
