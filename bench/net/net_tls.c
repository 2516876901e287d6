/* TLS for the load generator: see net_tls.h. */
#include "bench/net/net_tls.h"

#include "base/explain.h"

#include <errno.h>
#include <fcntl.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <time.h>

enum { VALID_S = 365 * 24 * 3600, PEM_BYTES = 4096, HANDSHAKE_MS = 30000 };

/* Generates an ECDSA key, and fills in and self-signs the certificate. Returns a GnuTLS error
 * code. */
static int make_self_signed(gnutls_x509_crt_t certificate, gnutls_x509_privkey_t key)
{
    time_t now = time(NULL);
    int rc = gnutls_x509_privkey_generate(key, GNUTLS_PK_ECDSA, 256, 0);
    if (rc >= 0) {
        rc = gnutls_x509_crt_set_version(certificate, 3);
    }
    if (rc >= 0) {
        rc = gnutls_x509_crt_set_serial(certificate, "\1", 1);
    }
    if (rc >= 0) {
        rc = gnutls_x509_crt_set_dn(certificate, "CN=localhost", NULL);
    }
    if (rc >= 0) {
        rc = gnutls_x509_crt_set_activation_time(certificate, now - VALID_S);
    }
    if (rc >= 0) {
        rc = gnutls_x509_crt_set_expiration_time(certificate, now + VALID_S);
    }
    if (rc >= 0) {
        rc = gnutls_x509_crt_set_key(certificate, key);
    }
    if (rc < 0) {
        return rc;
    }
    return gnutls_x509_crt_sign2(certificate, certificate, key, GNUTLS_DIG_SHA256, 0);
}

int gb_net_tls_certificate(const char *path, struct goblin_error *error)
{
    gnutls_x509_crt_t certificate = NULL;
    gnutls_x509_privkey_t key = NULL;
    char pem[2][PEM_BYTES] = {"", ""};
    size_t len[2] = {PEM_BYTES - 1, PEM_BYTES - 1};
    int rc = gnutls_x509_crt_init(&certificate);
    if (rc >= 0) {
        rc = gnutls_x509_privkey_init(&key);
    }
    if (rc >= 0) {
        rc = make_self_signed(certificate, key);
    }
    if (rc >= 0) {
        rc = gnutls_x509_crt_export(certificate, GNUTLS_X509_FMT_PEM, pem[0], &len[0]);
    }
    if (rc >= 0) {
        rc = gnutls_x509_privkey_export(key, GNUTLS_X509_FMT_PEM, pem[1], &len[1]);
    }
    gnutls_x509_privkey_deinit(key);
    gnutls_x509_crt_deinit(certificate);
    if (rc < 0) {
        return gb_explain_fail(error, -EPROTO, "%s: %s", path, gnutls_strerror(rc));
    }
    FILE *file = fopen(path, "we");
    bool written = file && fprintf(file, "%s%s", pem[0], pem[1]) > 0;
    if ((file && fclose(file) != 0) || !written) {
        return gb_explain_fail(error, -EIO, "%s: cannot be written", path);
    }
    return 0;
}

int gb_net_tls_open(struct gb_net_tls *tls, int fd)
{
    static const char priority[] = "NORMAL:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:+AES-128-GCM";
    int rc = gnutls_certificate_allocate_credentials(&tls->credentials);
    if (rc >= 0) {
        rc = gnutls_init(&tls->session, GNUTLS_CLIENT | GNUTLS_NO_SIGNAL);
    }
    if (rc >= 0) {
        rc = gnutls_priority_set_direct(tls->session, priority, NULL);
    }
    if (rc >= 0) {
        rc = gnutls_credentials_set(tls->session, GNUTLS_CRD_CERTIFICATE, tls->credentials);
    }
    if (rc < 0) {
        return -EPROTO;
    }
    gnutls_transport_set_int(tls->session, fd);
    gnutls_handshake_set_timeout(tls->session, HANDSHAKE_MS);
    do {
        rc = gnutls_handshake(tls->session);
    } while (rc < 0 && !gnutls_error_is_fatal(rc));
    return rc < 0 || fcntl(fd, F_SETFL, O_NONBLOCK) < 0 ? -EPROTO : 0;
}

void gb_net_tls_close(struct gb_net_tls *tls)
{
    if (tls->session) {
        gnutls_deinit(tls->session);
    }
    if (tls->credentials) {
        gnutls_certificate_free_credentials(tls->credentials);
    }
    *tls = (struct gb_net_tls){.session = NULL};
}

/* Converts a GnuTLS result to the convention of send(2): -1 with errno set on failure. */
static ssize_t with_errno(ssize_t result)
{
    if (result >= 0) {
        return result;
    }
    errno = gnutls_error_is_fatal((int)result) ? ECONNRESET : EAGAIN;
    return -1;
}

ssize_t gb_net_tls_send(struct gb_net_tls *tls, const void *data, size_t len)
{
    return with_errno(gnutls_record_send(tls->session, data, len));
}

ssize_t gb_net_tls_receive(struct gb_net_tls *tls, void *data, size_t capacity)
{
    return with_errno(gnutls_record_recv(tls->session, data, capacity));
}
