/* One connection between two nodes. */
#include "cluster/link.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <xxhash.h>

#include "base/bits.h"
#include "base/explain.h"

#define FRAME_HEADER 12u
#define READ_BYTES   (256 * GB_KIB)
#define RECORD_BYTES (16 * GB_KIB) /* of TLS */
#define PRIORITIES   "NORMAL:-VERS-ALL:+VERS-TLS1.3"

struct gb_link_identity {
    gnutls_certificate_credentials_t credentials;
    unsigned users;
};

int gb_link_load_identity(struct gb_link_identity **out, const char *cert, const char *key,
                          const char *ca, struct goblin_error *error)
{
    struct gb_link_identity *identity = calloc(1, sizeof(*identity));
    if (identity == NULL || gnutls_certificate_allocate_credentials(&identity->credentials) < 0) {
        free(identity);
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    identity->users = 1;
    int own =
        gnutls_certificate_set_x509_key_file(identity->credentials, cert, key, GNUTLS_X509_FMT_PEM);
    int trusted =
        gnutls_certificate_set_x509_trust_file(identity->credentials, ca, GNUTLS_X509_FMT_PEM);
    if (own >= 0 && trusted > 0) {
        *out = identity;
        return GOBLIN_OK;
    }
    gb_link_release_identity(identity);
    return own < 0 ? gb_explain_option(error, "peer certificate %s with key %s: %s", cert, key,
                                       gnutls_strerror(own))
                   : gb_explain_option(error, "peer authority %s: %s", ca,
                                       trusted < 0 ? gnutls_strerror(trusted) : "no certificate");
}

void gb_link_release_identity(struct gb_link_identity *identity)
{
    if (identity != NULL && --identity->users == 0) {
        gnutls_certificate_free_credentials(identity->credentials);
        free(identity);
    }
}

void gb_link_open(struct gb_link *link, int fd, struct gb_link_identity *identity, const char *host)
{
    *link = (struct gb_link){.fd = fd, .identity = identity, .shaking = identity != NULL};
    if (identity == NULL) {
        return;
    }
    identity->users++;
    unsigned flags = (host != NULL ? GNUTLS_CLIENT : GNUTLS_SERVER) | GNUTLS_NONBLOCK |
                     GNUTLS_NO_SIGNAL | GNUTLS_NO_TICKETS;
    link->broken =
        gnutls_init(&link->session, flags) < 0 ||
        gnutls_priority_set_direct(link->session, PRIORITIES, NULL) < 0 ||
        gnutls_credentials_set(link->session, GNUTLS_CRD_CERTIFICATE, identity->credentials) < 0;
    if (link->broken) {
        return;
    }
    if (host == NULL) {
        gnutls_certificate_server_set_request(link->session, GNUTLS_CERT_REQUIRE);
    }
    gnutls_session_set_verify_cert(link->session, host, 0);
    gnutls_transport_set_int(link->session, fd);
}

void gb_link_close(struct gb_link *link)
{
    if (link->session != NULL) {
        gnutls_deinit(link->session);
    }
    gb_link_release_identity(link->identity);
    (void)close(link->fd);
    gb_codec_free(&link->in);
    gb_codec_free(&link->out);
    *link = (struct gb_link){.fd = -1};
}

short gb_link_events(const struct gb_link *link)
{
    bool writes =
        link->shaking ? gnutls_record_get_direction(link->session) == 1 : gb_link_unsent(link) > 0;
    return (short)(POLLIN | (writes ? POLLOUT : 0));
}

/* Bytes moved; 0: none now, or the link has broken. */
static size_t settle(struct gb_link *link, ssize_t moved)
{
    if (moved > 0) {
        return (size_t)moved;
    }
    if (link->session == NULL) {
        link->broken = moved == 0 || (errno != EAGAIN && errno != EINTR);
    } else if (moved == 0 || gnutls_error_is_fatal((int)moved)) {
        bool left = moved == 0 || moved == GNUTLS_E_PUSH_ERROR || moved == GNUTLS_E_PULL_ERROR ||
                    moved == GNUTLS_E_PREMATURE_TERMINATION;
        link->broken = true;
        link->why = left ? NULL : gnutls_strerror((int)moved);
    }
    return 0;
}

static bool is_usable(struct gb_link *link)
{
    if (link->shaking && !link->broken) {
        int rc = gnutls_handshake(link->session);
        link->shaking = rc < 0;
        if (rc < 0) {
            (void)settle(link, rc);
        }
    }
    return !link->shaking && !link->broken;
}

/* Drops what lies before `*at`. */
static void compact(struct gb_outbuf *buffer, size_t *at)
{
    if (*at == buffer->len) {
        gb_codec_reset(buffer);
        *at = 0;
    } else if (*at >= buffer->len - *at) {
        memmove(buffer->data, buffer->data + *at, buffer->len - *at);
        buffer->len -= *at;
        *at = 0;
    }
}

void gb_link_read(struct gb_link *link)
{
    compact(&link->in, &link->in_at);
    size_t len = link->in.len;
    if (!is_usable(link)) {
        return;
    }
    unsigned char *to = gb_codec_extend(&link->in, READ_BYTES);
    size_t got = 0;
    link->broken = to == NULL;
    if (to != NULL && link->session == NULL) {
        got = settle(link, recv(link->fd, to, READ_BYTES, 0));
    }
    /* Whole records, so that GnuTLS keeps nothing that poll(2) would not tell of. */
    for (size_t more = 1;
         to != NULL && link->session != NULL && more > 0 && got + RECORD_BYTES <= READ_BYTES;
         got += more) {
        more = settle(link, gnutls_record_recv(link->session, to + got, RECORD_BYTES));
    }
    link->in.len = len + got;
}

bool gb_link_next(struct gb_link *link, size_t most, struct goblin_slice *frame)
{
    size_t left = link->in.len - link->in_at;
    if (left < FRAME_HEADER) {
        return false;
    }
    const unsigned char *at = link->in.data + link->in_at;
    size_t len = gb_load_le32(at);
    if (len <= most && left - FRAME_HEADER < len) {
        return false;
    }
    if (len > most || XXH3_64bits(at + FRAME_HEADER, len) != gb_load_le64(at + 4)) {
        link->broken = true;
        link->why = "it does not speak the peer protocol, or only one side uses TLS";
        return false;
    }
    *frame = (struct goblin_slice){at + FRAME_HEADER, len};
    link->in_at += FRAME_HEADER + len;
    return true;
}

void gb_link_queue(struct gb_link *link, struct goblin_slice header, struct goblin_slice body)
{
    size_t start = link->out.len;
    size_t len = header.len + body.len;
    gb_codec_put(&link->out, len, 4);
    gb_codec_put(&link->out, 0, 8);
    gb_codec_put_raw(&link->out, header);
    gb_codec_put_raw(&link->out, body);
    link->broken |= link->out.failed;
    if (!link->out.failed) {
        unsigned char *frame = link->out.data + start;
        gb_store_le64(frame + 4, XXH3_64bits(frame + FRAME_HEADER, len));
    }
}

void gb_link_flush(struct gb_link *link)
{
    size_t moved = 1;
    while (moved > 0 && is_usable(link) && gb_link_unsent(link) > 0) {
        const unsigned char *from = link->out.data + link->out_at;
        size_t len = gb_link_unsent(link);
        if (link->session == NULL) {
            moved = settle(link, send(link->fd, from, len, MSG_NOSIGNAL));
        } else {
            moved = settle(link, link->interrupted ? gnutls_record_send(link->session, NULL, 0)
                                                   : gnutls_record_send(link->session, from, len));
            link->interrupted = moved == 0;
        }
        link->out_at += moved;
    }
    compact(&link->out, &link->out_at);
}
