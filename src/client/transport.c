/* A non-blocking client socket with optional TLS: see transport.h. */
#include "client/transport.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/address.h"
#include "base/ca_bundle.h"
#include "base/explain.h"

/* Returns the number of certificates, or an error of GnuTLS. */
static int trust_system(gnutls_certificate_credentials_t credentials)
{
    const int count = gnutls_certificate_set_x509_system_trust(credentials);
    const char *bundle = count <= 0 ? gb_ca_bundle_find() : NULL;
    return bundle == NULL
               ? count
               : gnutls_certificate_set_x509_trust_file(credentials, bundle, GNUTLS_X509_FMT_PEM);
}

int gb_transport_credentials(gnutls_certificate_credentials_t *out, const char *ca_file,
                             const char *cert_file, const char *key_file, bool insecure,
                             struct goblin_error *error)
{
    if (cert_file == NULL && key_file != NULL) {
        return gb_explain_fail(error, -EINVAL, "key_file needs cert_file");
    }
    if (gnutls_certificate_allocate_credentials(out) < 0) {
        *out = NULL;
        return gb_explain_fail(error, -ENOMEM, "TLS: out of memory");
    }
    const char *source = ca_file != NULL ? ca_file : "the system's certificate authorities";
    int rc = 0;
    if (!insecure) {
        if (ca_file != NULL) {
            rc = gnutls_certificate_set_x509_trust_file(*out, ca_file, GNUTLS_X509_FMT_PEM);
        } else {
            rc = trust_system(*out);
        }
        rc = rc == 0 ? GNUTLS_E_NO_CERTIFICATE_FOUND : rc;
    }
    if (rc >= 0 && cert_file != NULL) {
        source = cert_file;
        rc = gnutls_certificate_set_x509_key_file(
            *out, cert_file, key_file != NULL ? key_file : cert_file, GNUTLS_X509_FMT_PEM);
    }
    if (rc < 0) {
        gnutls_certificate_free_credentials(*out);
        *out = NULL;
        return gb_explain_fail(error, -EINVAL, "%s: %s", source,
                               rc == GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE
                                   ? "no private key was found; name the key's file"
                                   : gnutls_strerror(rc));
    }
    return GOBLIN_OK;
}

/* Records an error and returns -ECONNRESET. A failure to connect is counted, so that the next
 * connection tries another address. */
static int fail(struct gb_transport *transport, const char *why)
{
    transport->why = why;
    if (!transport->connected) {
        (*transport->connect_failures)++;
    }
    return -ECONNRESET;
}

/* Starts to connect to one address of `list`. Each failed connect moves on to the next address. */
static int connect_to(struct gb_transport *transport, const struct addrinfo *list)
{
    unsigned count = 1;
    for (const struct addrinfo *at = list->ai_next; at != NULL; at = at->ai_next) {
        count++;
    }
    for (unsigned i = *transport->connect_failures % count; i > 0 && list->ai_next != NULL; i--) {
        list = list->ai_next;
    }
    const int on = 1;
    transport->fd = socket(list->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (transport->fd < 0 ||
        setsockopt(transport->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) < 0 ||
        (connect(transport->fd, list->ai_addr, list->ai_addrlen) < 0 && errno != EINPROGRESS)) {
        return fail(transport, strerror(errno));
    }
    return GOBLIN_OK;
}

int gb_transport_open(struct gb_transport *transport)
{
    struct gb_address parts;
    if (!gb_address_split(&parts, transport->address, strlen(transport->address)) ||
        parts.host_len == 0) {
        return fail(transport, "the address is not HOST:PORT");
    }
    (void)snprintf(transport->host, sizeof(transport->host), "%.*s", parts.host_len, parts.host);
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *list = NULL;
    int rc = getaddrinfo(transport->host, parts.port, &hints, &list);
    if (rc != 0) {
        return fail(transport, gai_strerror(rc));
    }
    rc = connect_to(transport, list);
    freeaddrinfo(list);
    return rc;
}

void gb_transport_close(struct gb_transport *transport)
{
    if (transport->tls != NULL) {
        gnutls_deinit(transport->tls);
    }
    if (transport->fd >= 0) {
        (void)close(transport->fd);
    }
    transport->tls = NULL;
    transport->fd = -1;
    transport->connected = false;
    transport->ready = false;
}

/* Creates the TLS session, for TLS 1.2 or later and HTTP/2. Returns a negative GnuTLS code on
 * failure. */
static int begin_tls(struct gb_transport *transport)
{
    const gnutls_datum_t h2 = {(unsigned char *)(uintptr_t) "h2", 2};
    struct in6_addr number;
    const char *host = transport->host;
    gnutls_session_t tls = NULL;
    int rc = gnutls_init(&tls, GNUTLS_CLIENT | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL);
    if (rc < 0) {
        return rc;
    }
    transport->tls = tls;
    gnutls_transport_set_int(tls, transport->fd);
    gnutls_handshake_set_timeout(tls, 0); /* no timeout here: calls have their own deadlines */
    if (!transport->insecure) {
        gnutls_session_set_verify_cert(tls, host, 0);
    }
    rc = gnutls_set_default_priority_append(tls, "-VERS-TLS1.0:-VERS-TLS1.1", NULL, 0);
    if (rc >= 0) {
        rc = gnutls_credentials_set(tls, GNUTLS_CRD_CERTIFICATE, transport->credentials);
    }
    /* The server name extension must not carry an IP address (RFC 6066, 3). */
    if (rc >= 0 && inet_pton(AF_INET, host, &number) != 1 &&
        inet_pton(AF_INET6, host, &number) != 1) {
        rc = gnutls_server_name_set(tls, GNUTLS_NAME_DNS, host, strlen(host));
    }
    if (rc < 0) {
        return rc;
    }
    return gnutls_alpn_set_protocols(tls, &h2, 1, 0);
}

short gb_transport_events(const struct gb_transport *transport)
{
    return transport->tls == NULL || gnutls_record_get_direction(transport->tls) == 1 ? POLLOUT
                                                                                      : POLLIN;
}

int gb_transport_advance(struct gb_transport *transport)
{
    int rc = 0;
    if (!transport->connected) {
        socklen_t len = sizeof(rc);
        if (getsockopt(transport->fd, SOL_SOCKET, SO_ERROR, &rc, &len) < 0 || rc != 0) {
            return fail(transport, strerror(rc != 0 ? rc : errno));
        }
        transport->connected = true;
        if (transport->credentials != NULL) {
            rc = begin_tls(transport);
        } else {
            rc = 0;
        }
    }
    if (rc >= 0 && transport->tls != NULL) {
        rc = gnutls_handshake(transport->tls);
    }
    transport->ready = rc >= 0;
    if (rc < 0 && gnutls_error_is_fatal(rc) != 0) {
        return fail(transport, gnutls_strerror(rc));
    }
    return GOBLIN_OK;
}

/* Converts the result of a send or receive, by GnuTLS or the kernel: returns the byte count, 0 if
 * the call would block, or -ECONNRESET after an error or the end of the stream. */
static ssize_t convert_io_result(struct gb_transport *transport, ssize_t result)
{
    if (result > 0) {
        return result;
    }
    if (result == 0) {
        return fail(transport, "the node closed the connection");
    }
    if (transport->tls != NULL) {
        if (gnutls_error_is_fatal((int)result) == 0) {
            return 0;
        }
        return fail(transport, gnutls_strerror((int)result));
    }
    if (errno == EAGAIN || errno == EINTR) {
        return 0;
    }
    return fail(transport, strerror(errno));
}

ssize_t gb_transport_send(struct gb_transport *transport, const void *data, size_t len)
{
    if (transport->tls != NULL) {
        return convert_io_result(transport, gnutls_record_send(transport->tls, data, len));
    }
    return convert_io_result(transport, send(transport->fd, data, len, MSG_NOSIGNAL));
}

ssize_t gb_transport_receive(struct gb_transport *transport, void *to, size_t capacity)
{
    return convert_io_result(transport, transport->tls != NULL
                                            ? gnutls_record_recv(transport->tls, to, capacity)
                                            : recv(transport->fd, to, capacity, 0));
}
