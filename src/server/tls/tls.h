/*
 * The server's TLS layer, between a connection (conn.h) and its non-blocking socket. It uses
 * GnuTLS.
 *
 * A *context* (struct gb_tls) holds the configuration for new sessions: the server's certificates,
 * and the authorities that must have signed client certificates. A *session* is the TLS state of
 * one connection. It holds a reference to the context that it was opened with.
 *
 * A session never blocks. It encrypts the bytes that it accepts at once. If the socket does not
 * take a whole record, the session buffers the remainder, and accepts no more bytes until that is
 * sent. The caller therefore never passes accepted bytes again.
 *
 * Units: bytes. Threads: a context and its sessions belong to one event loop.
 */
#ifndef GB_SERVER_TLS_H
#define GB_SERVER_TLS_H

#include <stddef.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "server/tls/certs.h"

#define GB_TLS_RECORD_BYTES       16384u /* maximum plaintext of a record (RFC 8446, 5.1) */
/* The plaintext of a record while memory is short, and what encryption adds to it at most. */
#define GB_TLS_SHORT_RECORD_BYTES 1024u
#define GB_TLS_OVERHEAD_BYTES     128u

/* The reservation of a session, without its unsent output. GnuTLS takes 11 KiB when idle and
 * somewhat more during the handshake, and holds one record of input that is incomplete or
 * unread. */
#define GB_TLS_SESSION_BYTES (14336u + GB_TLS_RECORD_BYTES)

/* The length of the secret from which GnuTLS derives its rotating keys for session tickets. */
#define GB_TLS_TICKET_KEY_BYTES 64u

/* The policy for client certificates. */
enum gb_tls_clients {
    GB_TLS_CLIENTS_ANY,      /* no certificate is requested */
    GB_TLS_CLIENTS_OPTIONAL, /* a client may present none, but not an invalid one */
    GB_TLS_CLIENTS_REQUIRED, /* a client must present a valid one */
};

struct gb_tls_options {
    const struct gb_certs_files *certificates; /* the first is the default */
    size_t certificate_count;                  /* 0: TLS is off */
    enum gb_tls_clients clients;
    const char *ca_file; /* PEM file of the authorities for client certificates */
    const char *alpn;    /* the protocol offered by ALPN, a static string; NULL: none */
    bool alpn_optional;  /* also serve a client that offers only other protocols */
    bool tls13_only;     /* refuse TLS 1.2 */
    /* A secret of GB_TLS_TICKET_KEY_BYTES, which must outlive the context; NULL: sessions cannot be
     * resumed. */
    const unsigned char *ticket_key;
};

struct gb_tls;
struct gb_tls_session;

/* ---- contexts ------------------------------------------------------------------------------ */

/*
 * Creates a context with one reference, from the files that the options name.
 *
 * Owns: `options` is borrowed only during the call. Errors: -ENOMEM, or an error in one of the
 * files, with a text in `error`.
 */
int gb_tls_load(struct gb_tls **out, const struct gb_tls_options *options,
                struct goblin_error *error);
void gb_tls_unref(struct gb_tls *tls);                         /* accepts NULL */
const struct gb_certs *gb_tls_certs(const struct gb_tls *tls); /* returns NULL for NULL */

/* ---- sessions ------------------------------------------------------------------------------ */

/* Creates a session on a connected, non-blocking socket, which must outlive the session. Errors:
 * -ENOMEM. */
int gb_tls_open(struct gb_tls_session **out, struct gb_tls *tls, int fd);
/* Frees a session without sending anything. Accepts NULL. */
void gb_tls_close(struct gb_tls_session *session);

/* Advances the handshake. Returns:
 * - GOBLIN_OK: the handshake is complete.
 * - -EAGAIN: call again when the socket is readable, or writable if gb_tls_has_unsent.
 * - -ECONNRESET: the client has disconnected.
 * - -EPROTO: the negotiation failed, and *why is a static text with the reason. A client that
 *   speaks TLS has been sent an alert. */
int gb_tls_handshake(struct gb_tls_session *session, const char **why);

/* Reads decrypted bytes, like recv. Returns their number, 0 at the end of the input, or -1 with
 * errno set, to EAGAIN if no bytes are available. */
ssize_t gb_tls_receive(struct gb_tls_session *session, void *to, size_t capacity);
/* Returns whether gb_tls_receive has buffered bytes or the end of the input to report. The socket
 * does not signal these. */
bool gb_tls_has_more(const struct gb_tls_session *session);

/* Encrypts and sends bytes, like writev on a socket. Returns the number accepted, or -1 with errno
 * set, to EAGAIN if none could be accepted. No record has more than `record_bytes` of them. */
ssize_t gb_tls_send(struct gb_tls_session *session, const struct iovec *iov, size_t count,
                    size_t record_bytes);
/* Returns whether encrypted bytes are still waiting for the socket. gb_tls_send sends them, even
 * with a count of 0. */
bool gb_tls_has_unsent(const struct gb_tls_session *session);
/* Returns the size of the buffer for those bytes, which is not part of GB_TLS_SESSION_BYTES. */
size_t gb_tls_unsent_bytes(const struct gb_tls_session *session);

/* Sends the close_notify alert, if the socket accepts it at once. */
void gb_tls_finish(struct gb_tls_session *session);

#endif
