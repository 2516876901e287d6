/* The TLS client of the load generator, and a certificate for the servers under test. */
#ifndef GB_BENCH_NET_TLS_H
#define GB_BENCH_NET_TLS_H

#include <gnutls/gnutls.h>
#include <sys/types.h>

#include "goblin/error.h"

/* The TLS state of one connection. */
struct gb_net_tls {
    gnutls_session_t session; /* NULL: the connection does not use TLS */
    gnutls_certificate_credentials_t credentials;
};

/* Writes a new key and its self-signed certificate into one PEM file. */
int gb_net_tls_certificate(const char *path, struct goblin_error *error);

/*
 * Performs the handshake on a blocking socket, then makes the socket non-blocking. Offers only one
 * cipher, so that all servers do the same work, and accepts any certificate.
 *
 * Owns: call gb_net_tls_close, also after an error.
 *
 * Errors: -EPROTO.
 */
int gb_net_tls_open(struct gb_net_tls *tls, int fd);
void gb_net_tls_close(struct gb_net_tls *tls);

/* Send and receive like send(2) and recv(2). `capacity` must be at least 16 KiB, the size of a TLS
 * record, so that no decrypted bytes remain buffered. */
ssize_t gb_net_tls_send(struct gb_net_tls *tls, const void *data, size_t len);
ssize_t gb_net_tls_receive(struct gb_net_tls *tls, void *data, size_t capacity);

#endif
