/* TLS towards a server. */
#include "server/tls/tls_client.h"

#include <arpa/inet.h>
#include <errno.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/explain.h"

#define PRIORITIES "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2"

struct gb_tls_client {
    int fd;
    bool silent; /* the socket's timeout is over; GnuTLS says "again" for other reasons too */
    gnutls_session_t gnutls;
    gnutls_certificate_credentials_t credentials;
};

static int explain(struct goblin_error *error, int fault, const char *what, const char *why)
{
    int len = (int)strlen(why);
    while (len > 0 && (why[len - 1] == ' ' || why[len - 1] == '.')) {
        len--; /* GnuTLS's sentences */
    }
    gb_explain_set(error, "%.200s: %.*s", what, len, why);
    return fault;
}

/* ---- the socket ---------------------------------------------------------------------------- */

static ssize_t pull(gnutls_transport_ptr_t arg, void *to, size_t room)
{
    struct gb_tls_client *client = arg;
    ssize_t n = recv(client->fd, to, room, 0);
    if (n < 0) {
        client->silent = errno == EAGAIN || errno == EWOULDBLOCK;
        gnutls_transport_set_errno(client->gnutls, errno);
    }
    return n;
}

static ssize_t push(gnutls_transport_ptr_t arg, const giovec_t *iov, int count)
{
    struct gb_tls_client *client = arg;
    const struct msghdr message = {.msg_iov = (struct iovec *)iov, .msg_iovlen = (size_t)count};
    ssize_t n = sendmsg(client->fd, &message, MSG_NOSIGNAL);
    if (n < 0) {
        client->silent = errno == EAGAIN || errno == EWOULDBLOCK;
        gnutls_transport_set_errno(client->gnutls, errno);
    }
    return n;
}

/* Whether the call that said so is to be made again. */
static bool goes_on(const struct gb_tls_client *client, ssize_t rc)
{
    return rc == GNUTLS_E_INTERRUPTED || (rc == GNUTLS_E_AGAIN && !client->silent) ||
           rc == GNUTLS_E_WARNING_ALERT_RECEIVED;
}

/* ---- coming to terms ----------------------------------------------------------------------- */

static int trust(struct gb_tls_client *client, const struct gb_tls_client_options *options,
                 struct goblin_error *error)
{
    if (options->ca_file == NULL) {
        /* None at all shows when the certificate is looked at. */
        (void)gnutls_certificate_set_x509_system_trust(client->credentials);
        return GOBLIN_OK;
    }
    if (access(options->ca_file, R_OK) != 0) {
        int fault = -errno;
        return explain(error, fault, options->ca_file, goblin_strerror(fault));
    }
    int rc = gnutls_certificate_set_x509_trust_file(client->credentials, options->ca_file,
                                                    GNUTLS_X509_FMT_PEM);
    if (rc <= 0) {
        return explain(error, -EINVAL, options->ca_file,
                       rc == 0 ? "no certificate is in it" : gnutls_strerror(rc));
    }
    return GOBLIN_OK;
}

static bool is_address(const char *name)
{
    unsigned char address[16];
    return inet_pton(AF_INET, name, address) == 1 || inet_pton(AF_INET6, name, address) == 1;
}

static int set_up(struct gb_tls_client *client, const struct gb_tls_client_options *options)
{
    int rc = gnutls_init(&client->gnutls, GNUTLS_CLIENT | GNUTLS_NO_SIGNAL);
    if (rc < 0) {
        client->gnutls = NULL;
        return rc;
    }
    gnutls_transport_set_ptr(client->gnutls, client);
    gnutls_transport_set_pull_function(client->gnutls, pull);
    gnutls_transport_set_vec_push_function(client->gnutls, push);
    rc = gnutls_priority_set_direct(client->gnutls, PRIORITIES, NULL);
    if (rc == 0) {
        rc = gnutls_credentials_set(client->gnutls, GNUTLS_CRD_CERTIFICATE, client->credentials);
    }
    if (rc == 0 && !is_address(options->name)) {
        rc = gnutls_server_name_set(client->gnutls, GNUTLS_NAME_DNS, options->name,
                                    strlen(options->name));
    }
    if (rc == 0 && !options->insecure) {
        gnutls_session_set_verify_cert(client->gnutls, options->name, 0);
    }
    return rc;
}

static int refuse_certificate(const struct gb_tls_client *client, const char *name,
                              struct goblin_error *error)
{
    unsigned status = gnutls_session_get_verify_cert_status(client->gnutls);
    gnutls_datum_t why = {.data = NULL};
    if (gnutls_certificate_verification_status_print(status, GNUTLS_CRT_X509, &why, 0) < 0) {
        return explain(error, -EKEYREJECTED, name, "the certificate is not trusted");
    }
    int fault = explain(error, -EKEYREJECTED, name, (const char *)why.data);
    gnutls_free(why.data);
    return fault;
}

static int shake(struct gb_tls_client *client, const char *name, struct goblin_error *error)
{
    int rc;
    do {
        rc = gnutls_handshake(client->gnutls);
    } while (rc < 0 && goes_on(client, rc));
    switch (rc) {
    case GNUTLS_E_SUCCESS:
        return GOBLIN_OK;
    case GNUTLS_E_CERTIFICATE_VERIFICATION_ERROR:
        return refuse_certificate(client, name, error);
    case GNUTLS_E_AGAIN:
        return explain(error, -EAGAIN, name, "the server is silent");
    default:
        return explain(error, -EPROTO, name, gnutls_strerror(rc));
    }
}

int gb_tls_client_open(struct gb_tls_client **out, int fd,
                       const struct gb_tls_client_options *options, struct goblin_error *error)
{
    struct gb_tls_client *client = calloc(1, sizeof(*client));
    if (client == NULL || gnutls_certificate_allocate_credentials(&client->credentials) < 0) {
        free(client);
        return explain(error, -ENOMEM, options->name, goblin_strerror(-ENOMEM));
    }
    client->fd = fd;
    int result = options->insecure ? GOBLIN_OK : trust(client, options, error);
    if (result == GOBLIN_OK) {
        int rc = set_up(client, options);
        result = rc < 0 ? explain(error, -EPROTO, options->name, gnutls_strerror(rc)) : GOBLIN_OK;
    }
    if (result == GOBLIN_OK) {
        result = shake(client, options->name, error);
    }
    if (result < 0) {
        gb_tls_client_close(client);
        return result;
    }
    *out = client;
    return GOBLIN_OK;
}

void gb_tls_client_close(struct gb_tls_client *client)
{
    if (client == NULL) {
        return;
    }
    if (client->gnutls != NULL) {
        (void)gnutls_bye(client->gnutls, GNUTLS_SHUT_WR);
        gnutls_deinit(client->gnutls);
    }
    gnutls_certificate_free_credentials(client->credentials);
    free(client);
}

/* ---- bytes --------------------------------------------------------------------------------- */

int gb_tls_client_send(struct gb_tls_client *client, const void *bytes, size_t len)
{
    const char *from = bytes;
    while (len > 0) {
        ssize_t n = gnutls_record_send(client->gnutls, from, len);
        if (n < 0 && !goes_on(client, n)) {
            return n == GNUTLS_E_AGAIN ? -EAGAIN : -EPIPE;
        }
        from += n > 0 ? n : 0;
        len -= n > 0 ? (size_t)n : 0;
    }
    return GOBLIN_OK;
}

ssize_t gb_tls_client_receive(struct gb_tls_client *client, void *to, size_t room)
{
    ssize_t n;
    do {
        n = gnutls_record_recv(client->gnutls, to, room);
    } while (n < 0 && goes_on(client, n));
    return n >= 0 ? n : n == GNUTLS_E_AGAIN ? -EAGAIN : -EPROTO;
}
