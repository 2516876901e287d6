/*
 * A non-blocking client socket, with or without TLS.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLIENT_TRANSPORT_H
#define GB_CLIENT_TRANSPORT_H

#include <sys/types.h>

#include <gnutls/gnutls.h>

#include <goblin/goblin.h>

#define GB_TRANSPORT_ADDRESS_MAX 272u

/* The caller sets the first four fields, sets `fd` to -1 and zeroes the rest. */
struct gb_transport {
    const char *address;                          /* borrowed; HOST:PORT */
    gnutls_certificate_credentials_t credentials; /* borrowed; NULL: no TLS */
    bool insecure;                                /* any certificate is accepted */
    /* Borrowed. Counts failed connects, which selects the next of the host's addresses to try. */
    unsigned *connect_failures;

    int fd; /* -1: closed */
    bool connected;
    bool ready; /* connected, and the TLS handshake, if any, is done */
    gnutls_session_t tls;
    char host[GB_TRANSPORT_ADDRESS_MAX];
    const char *why; /* static text that describes the last error */
};

/* Creates TLS credentials. Each file may be NULL; without `ca_file` the system's certificate
 * authorities are used, and with `insecure` none are loaded. Errors: -EINVAL, -ENOMEM, with a
 * message in `error`. */
int gb_transport_credentials(gnutls_certificate_credentials_t *out, const char *ca_file,
                             const char *cert_file, const char *key_file, bool insecure,
                             struct goblin_error *error);

/* On failure the functions below return -ECONNRESET and set `why`. The caller then closes the
 * transport. */

/* Starts to connect. Blocks: while a name is resolved. */
int gb_transport_open(struct gb_transport *transport);
void gb_transport_close(struct gb_transport *transport);

/* Until `ready` is set, the caller polls for gb_transport_events and then calls
 * gb_transport_advance, which completes the connect and continues the TLS handshake. */
short gb_transport_events(const struct gb_transport *transport);
int gb_transport_advance(struct gb_transport *transport);

/* These return the number of bytes transferred, or 0 if the call would block. After a send returns
 * 0, the next send must pass the same bytes. */
ssize_t gb_transport_send(struct gb_transport *transport, const void *data, size_t len);
ssize_t gb_transport_receive(struct gb_transport *transport, void *to, size_t capacity);

#endif
