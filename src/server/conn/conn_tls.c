/*
 * The TLS handshake of a connection, and the accounting for its encrypted output.
 *
 * The handshake must finish within request_ms. Until then no command is dispatched and no output is
 * sent. Afterwards all I/O passes through tls.h, with two differences from plain text: input may be
 * buffered although the socket is not readable, and output may be unsent although `main` is empty.
 */
#include <errno.h>
#include <string.h>

#include "server/conn/conn_internal.h"
#include "server/util/metrics.h"

int gb_conn_tls_open(struct gb_conn *conn, struct gb_tls *tls)
{
    int rc = gb_tls_open(&conn->tls, tls, conn->fd);
    if (rc < 0) {
        return rc;
    }
    conn->handshaking = true;
    /* Makes the input deadline apply request_ms. */
    conn->partial = true;
    return GOBLIN_OK;
}

/* Charges the account for the encrypted bytes that the socket has not yet accepted. Returns false
 * if it cannot reserve memory for them. */
static bool update_charge(struct gb_conn *conn)
{
    size_t bytes = gb_tls_unsent_bytes(conn->tls);
    gb_account_refund(&conn->account, conn->tls_charge);
    conn->tls_charge = gb_account_spend(&conn->account, bytes) ? bytes : 0;
    return conn->tls_charge == bytes;
}

ssize_t gb_conn_tls_send(struct gb_conn *conn, const struct iovec *iov, size_t count)
{
    /* The socket may refuse most of a record. The reservation covers only a short one. */
    bool is_spare = gb_limits_may_read(conn->loop->limits, 2 * (uint64_t)GB_TLS_RECORD_BYTES);
    ssize_t n = gb_tls_send(conn->tls, iov, count,
                            is_spare ? GB_TLS_RECORD_BYTES : GB_TLS_SHORT_RECORD_BYTES);
    int error = errno;
    if (!update_charge(conn)) {
        errno = ENOMEM;
        return -1;
    }
    errno = error;
    return n;
}

void gb_conn_tls_close(struct gb_conn *conn)
{
    gb_tls_close(conn->tls);
    gb_account_refund(&conn->account, conn->tls_charge);
}

static void log_handshake_error(const struct gb_conn *conn, const char *why)
{
    const struct gb_log_field fields[] = {GB_LOG_TEXT("peer", conn->peer),
                                          GB_LOG_TEXT("error", why)};
    gb_log_event(conn->loop->log, GOBLIN_LOG_INFO, "handshake failed", fields, 2);
}

static void begin_commands(struct gb_conn *conn)
{
    conn->handshaking = false;
    conn->partial = false;
    conn->command_ms = conn->loop->now_ms;
    /* The first iteration arms it for idle_ms. */
    gb_wheel_drop(&conn->loop->wheel, &conn->input_deadline);
    gb_conn_mark_ready(conn);
}

void gb_conn_tls_handshake(struct gb_conn *conn)
{
    const char *why = NULL;
    int rc = gb_tls_handshake(conn->tls, &why);
    if (rc == -EPROTO) {
        log_handshake_error(conn, why);
        gb_conn_abort(conn, GB_CONN_END_handshake);
        return;
    }
    if (rc == -ECONNRESET || !update_charge(conn)) {
        gb_conn_abort(conn, GB_CONN_END_client);
        return;
    }
    conn->blocked = gb_tls_has_unsent(conn->tls);
    if (rc == GOBLIN_OK) {
        begin_commands(conn);
    }
    gb_conn_update_state(conn);
}
