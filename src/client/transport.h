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

struct gb_transport {
    const char *address;                          /* borrowed; HOST:PORT */
    gnutls_certificate_credentials_t credentials; /* borrowed; NULL: no TLS */
    bool insecure;                                /* any certificate is accepted */
    unsigned *failures; /* borrowed; counts failures to connect, and chooses among addresses */

    int fd; /* -1: closed */
    bool connected;
    bool ready; /* also the handshake is done */
    gnutls_session_t tls;
    char host[GB_TRANSPORT_ADDRESS_MAX];
    const char *why; /* static text about the last failure */
};

/* Loads what TLS needs. Each file may be NULL; if `insecure`, no authorities are needed.
 * Errors: -EINVAL, -ENOMEM, explained. */
int gb_transport_credentials(gnutls_certificate_credentials_t *out, const char *ca_file,
                             const char *cert_file, const char *key_file, bool insecure,
                             struct goblin_error *error);

/* The calls below fail with -ECONNRESET and `why`; the caller then closes the transport. */

/* Starts to connect. Blocks: while a name is resolved. */
int gb_transport_open(struct gb_transport *transport);
void gb_transport_close(struct gb_transport *transport);

/* Until it is ready: the poll events to wait for, and the step to take after them. */
short gb_transport_events(const struct gb_transport *transport);
int gb_transport_advance(struct gb_transport *transport);

/* The number of bytes moved; 0: none for now. After a send of 0, offer the same bytes again. */
ssize_t gb_transport_send(struct gb_transport *transport, const void *data, size_t len);
ssize_t gb_transport_receive(struct gb_transport *transport, void *to, size_t room);

#endif
