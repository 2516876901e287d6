/*
 * Takes and releases *reservations*: the memory that a connection or request sets aside in the
 * network pool when it is admitted, and with which it can always finish (docs/adr/0024).
 *
 * A connection's reservation is its state, its TLS session and its *standing* bytes: the part of
 * its account that it keeps while idle. A session that admits its requests itself needs those to
 * read a head and to refuse it. Any other connection reserves memory for its commands before it
 * reads them, and more for each further object that a pipeline has in progress.
 */
#include "server/conn/conn_reservation.h"

#include "base/bits.h"
#include "server/backend/feed.h"
#include "server/conn/conn_internal.h"
#include "server/loop/protocol.h"

/* The text that surrounds an object in a response, in up to three pieces. */
#define SEND_TEXT_BYTES 1024u
/* A command needs a short read, and then either the state and buffers of an upload, or a send with
 * its text and the session's state for it. */
#define COMMAND_BYTES                                                                              \
    (GB_CONN_SHORT_READ_BYTES + GB_CONN_COMMAND_STATE_BYTES + 2 * GB_FEED_RESERVED_BYTES)

static bool admits_itself(const struct gb_conn_ops *ops)
{
    return ops->on_hangup != NULL;
}

/* Returns the output that a connection may have to keep, in a piece and in a TLS record. */
static uint64_t output_bytes(const struct gb_listener *listener)
{
    return listener->protocol->session->reply_bytes +
           (listener->tls ? GB_TLS_SHORT_RECORD_BYTES + GB_TLS_OVERHEAD_BYTES : 0);
}

static uint64_t standing_bytes(const struct gb_listener *listener)
{
    const struct gb_conn_ops *ops = listener->protocol->session;
    if (admits_itself(ops)) {
        return output_bytes(listener) + GB_CONN_SHORT_READ_BYTES + sizeof(struct gb_piece_out) +
               GB_CONN_REPLY_BYTES;
    }
    /* A session with reply_bytes multiplexes its requests, and admits each one itself. It must
     * always be able to read the rest of those. */
    return ops->reply_bytes > 0 ? output_bytes(listener) + GB_CONN_SHORT_READ_BYTES : 0;
}

static uint64_t state_bytes(const struct gb_loop *loop, const struct gb_listener *listener)
{
    const struct gb_conn_ops *ops = listener->protocol->session;
    if (loop->limits->set.connections_guaranteed && !listener->admin) {
        return 0;
    }
    return sizeof(struct gb_conn) + ops->state_bytes + ops->library_bytes +
           (listener->tls ? GB_TLS_SESSION_BYTES : 0);
}

uint64_t gb_conn_reservation(const struct gb_loop *loop, const struct gb_listener *listener)
{
    return state_bytes(loop, listener) + standing_bytes(listener);
}

void gb_conn_reservation_init(struct gb_conn *conn)
{
    conn->charge = gb_conn_reservation(conn->loop, conn->listener);
    conn->account = (struct gb_network_account){.loop = conn->loop,
                                                .unspent_bytes = standing_bytes(conn->listener)};
    atomic_fetch_add_explicit(&conn->loop->limits->connection_bytes, conn->charge,
                              memory_order_relaxed);
}

void gb_conn_reservation_fini(struct gb_conn *conn)
{
    uint64_t bytes = conn->charge > 0 ? state_bytes(conn->loop, conn->listener) : 0;
    atomic_fetch_sub_explicit(&conn->loop->limits->connection_bytes, conn->charge,
                              memory_order_relaxed);
    gb_loop_give_fixed(conn->loop, bytes + conn->account.unspent_bytes);
    conn->charge = conn->account.unspent_bytes = 0;
}

/* Returns what the account must hold for the requests in progress and for one more command. */
static uint64_t needed_bytes(const struct gb_conn *conn)
{
    if (admits_itself(conn->ops)) {
        return standing_bytes(conn->listener) + conn->request_bytes;
    }
    uint64_t input_bytes = conn->in != NULL ? GB_CONN_SHORT_READ_BYTES : 0; /* already spent */
    if (conn->ops->reply_bytes > 0) {
        return standing_bytes(conn->listener) - input_bytes;
    }
    return output_bytes(conn->listener) + COMMAND_BYTES - input_bytes +
           (uint64_t)conn->send_count * SEND_TEXT_BYTES;
}

static enum gb_limits_level level_of(const struct gb_conn *conn)
{
    return gb_limits_request_level(conn->loop->limits, conn->listener->number);
}

bool gb_conn_reservation_take(struct gb_conn *conn)
{
    uint64_t bytes = needed_bytes(conn);
    return admits_itself(conn->ops) || conn->account.unspent_bytes >= bytes ||
           gb_account_raise(&conn->account, bytes, level_of(conn));
}

bool gb_conn_reservation_is_available(const struct gb_conn *conn)
{
    const struct gb_limits *limits = conn->loop->limits;
    uint64_t bytes = needed_bytes(conn);
    return admits_itself(conn->ops) || conn->account.unspent_bytes >= bytes ||
           gb_limits_fits(limits, bytes, level_of(conn), gb_limits_budget(limits));
}

/* Returns whether no request of the connection can need more memory. A reply that only waits for
 * the outbox or for its change to be saved is complete, and its pieces are already charged. So the
 * next connection can reuse the reservation without the counters that all loops share
 * (account.c). */
static bool is_reservation_unneeded(const struct gb_conn *conn)
{
    if (conn->lingering) {
        return true;
    }
    if (conn->stage != GB_CONN_BETWEEN || conn->len > 0 || conn->want > 0 || conn->sends != NULL ||
        conn->pauses > 0 || conn->upload != NULL || gb_conn_tls_is_unsent(conn)) {
        return false;
    }
    if (conn->save_waiter.next == &conn->save_waiter) {
        return false; /* the session may still replace the output: gb_conn_hold_output */
    }
    return conn->main.first == NULL || (conn->tls == NULL && !conn->blocked && !conn->full);
}

void gb_conn_reservation_settle(struct gb_conn *conn)
{
    uint64_t bytes = standing_bytes(conn->listener);
    if (!is_reservation_unneeded(conn)) {
        bytes = gb_max(bytes, needed_bytes(conn));
    }
    gb_account_lower(&conn->account, bytes);
}

bool gb_conn_admit(struct gb_conn *conn, uint64_t bytes)
{
    if (!gb_account_raise(&conn->account, standing_bytes(conn->listener) + bytes, level_of(conn))) {
        return false;
    }
    conn->request_bytes = bytes;
    return true;
}

void gb_conn_lower_reservation(struct gb_conn *conn, uint64_t bytes)
{
    conn->request_bytes = gb_min(conn->request_bytes, bytes);
}

uint64_t gb_conn_reserved_bytes(const struct gb_conn *conn)
{
    return state_bytes(conn->loop, conn->listener) + conn->account.spent_bytes +
           conn->account.unspent_bytes;
}

uint64_t gb_conn_idle_bytes(const struct gb_conn *conn)
{
    return conn->charge;
}

bool gb_conn_begin_watching(struct gb_conn *conn)
{
    if (conn->slot != GB_CONN_SLOT_ADMITTED ||
        !gb_limits_begin_watching(conn->loop->limits, conn->listener->number)) {
        return false;
    }
    conn->slot = GB_CONN_SLOT_WATCHING;
    return true;
}

void gb_conn_end_watching(struct gb_conn *conn)
{
    if (conn->slot == GB_CONN_SLOT_WATCHING) {
        gb_limits_end_watching(conn->loop->limits, conn->listener->number);
        conn->slot = GB_CONN_SLOT_ADMITTED;
    }
}

struct gb_network_account *gb_conn_account(struct gb_conn *conn)
{
    return &conn->account;
}

bool gb_conn_is_short_of_memory(const struct gb_conn *conn)
{
    return gb_limits_spare(conn->loop->limits, GB_LIMITS_FOR_COPY) <
           4 * (uint64_t)GB_CONN_BLOCK_BYTES;
}
