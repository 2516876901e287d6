/*
 * TLS contexts and sessions on top of GnuTLS; see tls.h.
 *
 * GnuTLS reaches the socket through the callbacks `push` and `pull`. `push` always reports that all
 * bytes were sent, and buffers those that the socket refused, so GnuTLS never has to repeat a
 * write.
 */
#include "server/tls/tls.h"

#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/bits.h"
#include "base/explain.h"

#define RECORDS_MAX     16u /* records that one gb_tls_receive reads at most */
/* GnuTLS keeps a client's handshake messages, so their length is limited to what the reservation of
 * a session covers. A ClientHello has about 2 KiB. A chain of client certificates may add more. */
#define HANDSHAKE_BYTES 8192u
#define CHAIN_BYTES     24576u

struct gb_tls {
    unsigned refs;
    enum gb_tls_clients clients;
    const char *alpn;
    unsigned alpn_flags;
    gnutls_datum_t ticket_key;
    struct gb_certs *certs;
    gnutls_certificate_credentials_t credentials;
    gnutls_priority_t priorities;
};

struct gb_tls_session {
    struct gb_tls *tls;
    gnutls_session_t gnutls;
    int fd;
    int send_flags;        /* MSG_MORE while another record will follow at once, else 0 */
    bool input_ended;      /* the end of the input, or an error, followed the last bytes received */
    size_t handshake_left; /* bytes that the client may still send; SIZE_MAX after the handshake */
    size_t unsent_at;
    size_t unsent_len;
    /* Encrypted bytes that the socket has not accepted: unsent_len of them, from offset unsent_at.
     * NULL if there are none. */
    unsigned char *unsent;
};

/* ---- contexts ------------------------------------------------------------------------------ */

static int fail_with_gnutls(struct goblin_error *error, const char *what, int rc)
{
    return gb_explain_fail(error, rc == GNUTLS_E_MEMORY_ERROR ? -ENOMEM : -EINVAL, "%s: %s", what,
                           gnutls_strerror(rc));
}

/* NOLINTNEXTLINE(readability-function-size): the signature is GnuTLS's */
static int retrieve_certificate(gnutls_session_t gnutls, const gnutls_datum_t *authorities,
                                int authority_count, const gnutls_pk_algorithm_t *algorithms,
                                int algorithm_count, gnutls_pcert_st **chain, unsigned *chain_len,
                                gnutls_privkey_t *key)
{
    (void)authorities;
    (void)authority_count;
    (void)algorithms;
    (void)algorithm_count;
    const struct gb_tls_session *session = gnutls_session_get_ptr(gnutls);
    gb_certs_choose(session->tls->certs, gnutls, chain, chain_len, key);
    return 0;
}

/* Verifies the client's certificate: it must be signed by a configured authority, be valid now, and
 * be meant for client authentication. Returns 0 to accept the client, or -1. A client without a
 * certificate is accepted unless one is required. */
static int verify_client(gnutls_session_t gnutls)
{
    const struct gb_tls_session *session = gnutls_session_get_ptr(gnutls);
    gnutls_typed_vdata_st purpose = {
        .type = GNUTLS_DT_KEY_PURPOSE_OID,
        .data = (unsigned char *)(uintptr_t)GNUTLS_KP_TLS_WWW_CLIENT,
        .size = 0,
    };
    unsigned count = 0;
    unsigned status = 0;
    if (gnutls_certificate_get_peers(gnutls, &count) == NULL || count == 0) {
        return session->tls->clients == GB_TLS_CLIENTS_REQUIRED ? -1 : 0;
    }
    int rc = gnutls_certificate_verify_peers(gnutls, &purpose, 1, &status);
    return rc < 0 || status != 0 ? -1 : 0;
}

static int load_authorities(struct gb_tls *tls, const struct gb_tls_options *options,
                            struct goblin_error *error)
{
    if (options->clients == GB_TLS_CLIENTS_ANY) {
        return GOBLIN_OK;
    }
    int rc = gnutls_certificate_set_x509_trust_file(tls->credentials, options->ca_file,
                                                    GNUTLS_X509_FMT_PEM);
    if (rc > 0) {
        return GOBLIN_OK;
    }
    return fail_with_gnutls(error, options->ca_file, rc == 0 ? GNUTLS_E_NO_CERTIFICATE_FOUND : rc);
}

int gb_tls_load(struct gb_tls **out, const struct gb_tls_options *options,
                struct goblin_error *error)
{
    struct gb_tls *tls = calloc(1, sizeof(*tls));
    if (tls == NULL) {
        return fail_with_gnutls(error, "TLS", GNUTLS_E_MEMORY_ERROR);
    }
    tls->refs = 1;
    tls->clients = options->clients;
    tls->alpn = options->alpn;
    tls->alpn_flags = options->alpn_optional ? 0 : GNUTLS_ALPN_MANDATORY;
    tls->ticket_key =
        (gnutls_datum_t){(unsigned char *)(uintptr_t)options->ticket_key, GB_TLS_TICKET_KEY_BYTES};
    int rc = gnutls_certificate_allocate_credentials(&tls->credentials);
    if (rc >= 0) {
        rc = gnutls_priority_init(
            &tls->priorities,
            options->tls13_only ? GB_CERTS_PRIORITIES ":-VERS-TLS1.2" : GB_CERTS_PRIORITIES, NULL);
    }
    if (rc < 0) {
        rc = fail_with_gnutls(error, "TLS", rc);
    } else {
        gnutls_certificate_set_retrieve_function2(tls->credentials, retrieve_certificate);
        rc = gb_certs_load(&tls->certs, options->certificates, options->certificate_count, error);
    }
    if (rc >= 0) {
        rc = load_authorities(tls, options, error);
    }
    if (rc < 0) {
        gb_tls_unref(tls);
        return rc;
    }
    *out = tls;
    return GOBLIN_OK;
}

void gb_tls_unref(struct gb_tls *tls)
{
    if (tls == NULL) {
        return;
    }
    tls->refs--;
    if (tls->refs > 0) {
        return;
    }
    gb_certs_destroy(tls->certs);
    if (tls->priorities != NULL) {
        gnutls_priority_deinit(tls->priorities);
    }
    if (tls->credentials != NULL) {
        gnutls_certificate_free_credentials(tls->credentials);
    }
    free(tls);
}

const struct gb_certs *gb_tls_certs(const struct gb_tls *tls)
{
    return tls != NULL ? tls->certs : NULL;
}

/* ---- the socket ---------------------------------------------------------------------------- */

/* Sends the buffered bytes. Returns true if none remain. Otherwise errno is EAGAIN if the socket is
 * full, or the socket's error. */
static bool send_unsent(struct gb_tls_session *session)
{
    errno = EAGAIN;
    while (session->unsent_len > 0) {
        ssize_t n = send(session->fd, session->unsent + session->unsent_at, session->unsent_len,
                         MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n < 0) {
            return false;
        }
        session->unsent_at += (size_t)n;
        session->unsent_len -= (size_t)n;
    }
    free(session->unsent);
    session->unsent = NULL;
    session->unsent_at = 0;
    return true;
}

/* Appends the contents of `iov`, without the first `sent` bytes, to the unsent buffer. Returns 0 or
 * -ENOMEM. */
static int buffer_unsent(struct gb_tls_session *session, const giovec_t *iov, int count,
                         size_t sent)
{
    size_t more = 0;
    for (int i = 0; i < count; i++) {
        more += iov[i].iov_len;
    }
    more -= sent;
    if (more == 0) {
        return 0;
    }
    size_t end = session->unsent_at + session->unsent_len;
    unsigned char *unsent = realloc(session->unsent, end + more);
    if (unsent == NULL) {
        return -ENOMEM;
    }
    session->unsent = unsent;
    session->unsent_len += more;
    for (int i = 0; i < count; i++) {
        size_t skip = (size_t)gb_min(sent, iov[i].iov_len);
        sent -= skip;
        memcpy(unsent + end, (const unsigned char *)iov[i].iov_base + skip, iov[i].iov_len - skip);
        end += iov[i].iov_len - skip;
    }
    return 0;
}

/* Sends encrypted bytes for GnuTLS, and buffers those that the socket does not accept. Returns
 * their total length, or -1 if the socket is broken or there is no memory. */
static ssize_t push(gnutls_transport_ptr_t arg, const giovec_t *iov, int count)
{
    struct gb_tls_session *session = arg;
    size_t total = 0;
    for (int i = 0; i < count; i++) {
        total += iov[i].iov_len;
    }
    ssize_t n = 0;
    /* To keep the order, write to the socket only if no earlier bytes are waiting. */
    if (session->unsent_len == 0) {
        const struct msghdr message = {.msg_iov = (struct iovec *)(uintptr_t)iov,
                                       .msg_iovlen = (size_t)count};
        n = sendmsg(session->fd, &message, MSG_NOSIGNAL | session->send_flags);
        if (n < 0 && errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR) {
            gnutls_transport_set_errno(session->gnutls, errno);
            return -1;
        }
    }
    if (buffer_unsent(session, iov, count, n < 0 ? 0 : (size_t)n) < 0) {
        gnutls_transport_set_errno(session->gnutls, ENOMEM);
        return -1;
    }
    return (ssize_t)total;
}

static ssize_t pull(gnutls_transport_ptr_t arg, void *to, size_t capacity)
{
    struct gb_tls_session *session = arg;
    if (session->handshake_left == 0) {
        gnutls_transport_set_errno(session->gnutls, EMSGSIZE);
        return -1;
    }
    ssize_t n = recv(session->fd, to, gb_min(capacity, session->handshake_left), 0);
    if (n < 0) {
        gnutls_transport_set_errno(session->gnutls, errno);
    } else if (session->handshake_left != SIZE_MAX) {
        session->handshake_left -= (size_t)n;
    } else if (n == 0) {
        /* Many clients end their input without close_notify. That is safe, since an incomplete
         * command has no effect, but GnuTLS would then refuse to send the remaining responses. */
        session->input_ended = true;
        gnutls_transport_set_errno(session->gnutls, EAGAIN);
        return -1;
    }
    return n;
}

/* ---- sessions ------------------------------------------------------------------------------ */

int gb_tls_open(struct gb_tls_session **out, struct gb_tls *tls, int fd)
{
    struct gb_tls_session *session = calloc(1, sizeof(*session));
    if (session == NULL) {
        return -ENOMEM;
    }
    session->fd = fd;
    session->tls = tls;
    session->handshake_left =
        HANDSHAKE_BYTES + (tls->clients != GB_TLS_CLIENTS_ANY ? CHAIN_BYTES : 0);
    tls->refs++;
    int rc = gnutls_init(&session->gnutls, GNUTLS_SERVER | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL);
    if (rc >= 0) {
        rc = gnutls_priority_set(session->gnutls, tls->priorities);
    }
    if (rc >= 0) {
        rc = gnutls_credentials_set(session->gnutls, GNUTLS_CRD_CERTIFICATE, tls->credentials);
    }
    if (rc >= 0 && tls->ticket_key.data != NULL) {
        rc = gnutls_session_ticket_enable_server(session->gnutls, &tls->ticket_key);
    }
    if (rc >= 0 && tls->alpn != NULL) {
        const gnutls_datum_t name = {(unsigned char *)(uintptr_t)tls->alpn,
                                     (unsigned)strlen(tls->alpn)};
        rc = gnutls_alpn_set_protocols(session->gnutls, &name, 1, tls->alpn_flags);
    }
    if (rc < 0) {
        gb_tls_close(session);
        return -ENOMEM;
    }
    gnutls_session_set_ptr(session->gnutls, session);
    gnutls_transport_set_ptr(session->gnutls, session);
    gnutls_transport_set_vec_push_function(session->gnutls, push);
    gnutls_transport_set_pull_function(session->gnutls, pull);
    /* No timeout: the connection has its own deadlines. */
    gnutls_handshake_set_timeout(session->gnutls, 0);
    if (tls->clients != GB_TLS_CLIENTS_ANY) {
        bool required = tls->clients == GB_TLS_CLIENTS_REQUIRED;
        gnutls_certificate_server_set_request(session->gnutls,
                                              required ? GNUTLS_CERT_REQUIRE : GNUTLS_CERT_REQUEST);
        gnutls_session_set_verify_function(session->gnutls, verify_client);
    }
    *out = session;
    return GOBLIN_OK;
}

void gb_tls_close(struct gb_tls_session *session)
{
    if (session == NULL) {
        return;
    }
    if (session->gnutls != NULL) {
        gnutls_deinit(session->gnutls);
    }
    free(session->unsent);
    gb_tls_unref(session->tls);
    free(session);
}

int gb_tls_handshake(struct gb_tls_session *session, const char **why)
{
    if (!send_unsent(session)) {
        return errno == EAGAIN ? -EAGAIN : -ECONNRESET;
    }
    int rc = gnutls_handshake(session->gnutls);
    if (rc >= 0) {
        session->handshake_left = SIZE_MAX;
        return GOBLIN_OK;
    }
    if (session->handshake_left == 0) {
        rc = GNUTLS_E_HANDSHAKE_TOO_LARGE;
    }
    if (gnutls_error_is_fatal(rc) == 0) {
        return -EAGAIN;
    }
    if (rc == GNUTLS_E_PREMATURE_TERMINATION || rc == GNUTLS_E_PULL_ERROR ||
        rc == GNUTLS_E_PUSH_ERROR) {
        return -ECONNRESET;
    }
    /* Send no alert to a client that does not speak TLS, because it would print the bytes. */
    if (rc != GNUTLS_E_UNEXPECTED_PACKET) {
        (void)gnutls_alert_send_appropriate(session->gnutls, rc);
    }
    char unread[4096]; /* Discard unread input, which would turn the close into a TCP reset. */
    (void)!recv(session->fd, unread, sizeof(unread), MSG_DONTWAIT);
    *why = gnutls_strerror(rc);
    return -EPROTO;
}

/* Reads one record, or the remainder of one. Returns like gb_tls_receive. */
static ssize_t receive_record(struct gb_tls_session *session, unsigned char *to, size_t capacity)
{
    ssize_t n = gnutls_record_recv(session->gnutls, to, capacity);
    if (n >= 0) {
        return n;
    }
    if (session->input_ended) {
        session->input_ended = false; /* the caller reports it */
        return 0;
    }
    /* A request for renegotiation counts as a fatal error. */
    bool may_retry = n != GNUTLS_E_REHANDSHAKE && gnutls_error_is_fatal((int)n) == 0;
    errno = may_retry ? EAGAIN : EPROTO;
    return -1;
}

ssize_t gb_tls_receive(struct gb_tls_session *session, void *to, size_t capacity)
{
    size_t got = 0;
    ssize_t n = 0;
    for (unsigned i = 0; i < RECORDS_MAX && got < capacity && !session->input_ended; i++) {
        n = receive_record(session, (unsigned char *)to + got, capacity - got);
        if (n <= 0) {
            break;
        }
        got += (size_t)n;
        /* A full record is usually followed by another. After a short one, stop and let the socket
         * signal more input. */
        if (n < GB_TLS_RECORD_BYTES && gnutls_record_check_pending(session->gnutls) == 0) {
            break;
        }
    }
    if (got > 0) {
        /* Return the bytes first. After an end or an error, the next call returns 0. */
        session->input_ended = n == 0 || (n < 0 && errno != EAGAIN);
        return (ssize_t)got;
    }
    return n;
}

bool gb_tls_has_more(const struct gb_tls_session *session)
{
    return session->input_ended || gnutls_record_check_pending(session->gnutls) > 0;
}

/* A position in the iovec array of gb_tls_send. */
struct iov_cursor {
    const struct iovec *iov;
    size_t left; /* elements that remain, including *iov */
    /* Bytes of *iov that have been consumed. */
    size_t offset;
};

/* Takes the plaintext of the next record, up to max_len bytes, and advances the cursor. Returns its
 * length, which is 0 at the end. *text points into the caller's data if one element holds the whole
 * record; otherwise the pieces are copied to `buffer`. */
static size_t next_record(struct iov_cursor *cursor, unsigned char *buffer, size_t max_len,
                          const void **text)
{
    size_t len = 0;
    while (cursor->left > 0 && len < max_len) {
        const unsigned char *from = (const unsigned char *)cursor->iov->iov_base + cursor->offset;
        size_t n = (size_t)gb_min(cursor->iov->iov_len - cursor->offset, max_len - len);
        cursor->offset += n;
        if (cursor->offset == cursor->iov->iov_len) {
            cursor->iov++;
            cursor->left--;
            cursor->offset = 0;
        }
        if (len == 0 && (n == max_len || cursor->left == 0)) {
            *text = from;
            return n;
        }
        memcpy(buffer + len, from, n);
        len += n;
    }
    *text = buffer;
    return len;
}

ssize_t gb_tls_send(struct gb_tls_session *session, const struct iovec *iov, size_t count,
                    size_t record_bytes)
{
    unsigned char buffer[GB_TLS_RECORD_BYTES];
    struct iov_cursor cursor = {.iov = iov, .left = count};
    /* With TLS 1.2, GnuTLS 3.7 does not enforce a client's max_fragment_length itself. */
    size_t max_len = (size_t)gb_min(record_bytes, gnutls_record_get_max_size(session->gnutls));
    size_t taken = 0;
    /* Encrypt one record at a time, as long as the socket has accepted all earlier ones. */
    while (send_unsent(session)) {
        const void *text = NULL;
        size_t len = next_record(&cursor, buffer, max_len, &text);
        if (len == 0) {
            return (ssize_t)taken;
        }
        session->send_flags = cursor.left > 0 && cursor.iov->iov_len > 0 ? MSG_MORE : 0;
        ssize_t n = gnutls_record_send(session->gnutls, text, len);
        session->send_flags = 0;
        if (n < 0) {
            errno = EPIPE;
            return -1;
        }
        taken += (size_t)n;
        if ((size_t)n < len) {
            return (ssize_t)taken; /* the client accepts only shorter records */
        }
    }
    return taken > 0 ? (ssize_t)taken : -1;
}

bool gb_tls_has_unsent(const struct gb_tls_session *session)
{
    return session->unsent_len > 0;
}

size_t gb_tls_unsent_bytes(const struct gb_tls_session *session)
{
    return session->unsent_at + session->unsent_len;
}

void gb_tls_finish(struct gb_tls_session *session)
{
    if (session->unsent_len == 0) {
        (void)gnutls_bye(session->gnutls, GNUTLS_SHUT_WR);
    }
}
