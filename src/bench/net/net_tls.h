/* TLS for the load generator, and a certificate for the servers that it starts. */
#ifndef GB_BENCH_NET_TLS_H
#define GB_BENCH_NET_TLS_H

#include <gnutls/gnutls.h>
#include <sys/types.h>

#include "goblin/error.h"

/* Belongs to one connection. */
struct gb_net_tls {
    gnutls_session_t session; /* NULL: the connection is plain */
    gnutls_certificate_credentials_t credentials;
};

/* Writes a new key and its self-signed certificate into one PEM file. */
int gb_net_tls_certificate(const char *path, struct goblin_error *error);

/* Shakes hands on a blocking socket, and makes it non-blocking. It offers one cipher, so that all
 * servers do the same work, and accepts any certificate. Owns: gb_net_tls_close, after a failure
 * too. Errors: -EPROTO. */
int gb_net_tls_open(struct gb_net_tls *tls, int fd);
void gb_net_tls_close(struct gb_net_tls *tls);

/* As send(2) and recv(2). `room` is at least 16 KiB, so that no decrypted bytes stay behind. */
ssize_t gb_net_tls_send(struct gb_net_tls *tls, const void *data, size_t len);
ssize_t gb_net_tls_receive(struct gb_net_tls *tls, void *data, size_t room);

#endif
