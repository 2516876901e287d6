/*
 * Framing and TLS for one connection between two nodes.
 *
 * Problem: A frame can have megabytes. A leader sends each long entry to every peer, and every peer
 * may forward a long call to it. It cannot stop reading a link, because the acknowledgements that
 * would free its memory follow in the same stream.
 *
 * Method: Links share equal long bodies, or on a small node *spill* them to a file. While one link
 * buffers a long forwarded call, the others *cut* theirs: they verify the frame but keep only its
 * header, so that the node can ask for it again. A link whose sender has stopped loses its place to
 * the next.
 *
 * Invariants: Only a frame with the right checksum is delivered, whether whole or cut.
 */
#include "cluster/peer/link.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <gnutls/x509.h>
#include <xxhash.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "cluster/wire/message.h"

#define FRAME_HEADER 12u
#define READ_BYTES   (256 * GB_KIB)
#define RECORD_BYTES (16 * GB_KIB) /* the maximum payload of a TLS record */
#define PRIORITIES   "NORMAL:-VERS-ALL:+VERS-TLS1.3"

/* Limits of the unsent bytes. One long entry on a free link is no backlog. */
#define CONGESTED_BYTES  (512 * GB_KIB)
#define BACKLOGGED_BYTES (5 * GB_MIB)
#define UNSENT_MAX       (8 * GB_MIB)

#define SHARED_MIN_BYTES    (384 * GB_KIB)
#define SPILLED_MIN_BYTES   GB_MIB
#define UNSPILL_BYTES       (128 * GB_KIB)
#define CUT_MIN_BYTES       (640 * GB_KIB) /* more than a part of a long value */
#define KEPT_BYTES          (FRAME_HEADER + GB_MESSAGE_HEADER) /* of a frame that is cut */
#define KERNEL_UNSENT_BYTES (512 << 10)
#define KERNEL_INPUT_BYTES  (4 << 20)

#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72 /* Linux 5.14 */
#endif
#define RECEIVE_LOCK 2

struct gb_link_body {
    unsigned references;
    size_t len;
    unsigned char bytes[];
};

struct gb_link_identity {
    gnutls_certificate_credentials_t credentials;
    struct gb_link_expiry expiry;
    unsigned references;
};

/* Returns the earlier of `so_far_s` and the certificate's expiry. 0 means that no expiry is
 * known. */
static uint64_t earlier_expiry(uint64_t so_far_s, gnutls_x509_crt_t certificate)
{
    time_t end = gnutls_x509_crt_get_expiration_time(certificate);
    return end <= 0 || (so_far_s != 0 && so_far_s < (uint64_t)end) ? so_far_s : (uint64_t)end;
}

/* Finds the earliest expiries in the loaded credentials. It does not read the files, which may have
 * changed since they were loaded. */
static struct gb_link_expiry find_expiry(gnutls_certificate_credentials_t credentials)
{
    struct gb_link_expiry expiry = {};
    gnutls_x509_crt_t *chain = NULL;
    unsigned count = 0;
    if (gnutls_certificate_get_x509_crt(credentials, 0, &chain, &count) >= 0) {
        for (unsigned i = 0; i < count; i++) {
            expiry.own_s = earlier_expiry(expiry.own_s, chain[i]);
            gnutls_x509_crt_deinit(chain[i]);
        }
        gnutls_free(chain);
    }
    gnutls_x509_trust_list_t trusted = NULL;
    gnutls_x509_trust_list_iter_t at = NULL;
    gnutls_x509_crt_t authority = NULL;
    gnutls_certificate_get_trust_list(credentials, &trusted);
    while (gnutls_x509_trust_list_iter_get_ca(trusted, &at, &authority) >= 0) {
        expiry.authority_s = earlier_expiry(expiry.authority_s, authority);
        gnutls_x509_crt_deinit(authority);
    }
    gnutls_x509_trust_list_iter_deinit(at);
    return expiry;
}

struct gb_link_expiry gb_link_expiry(const struct gb_link_identity *identity)
{
    return identity->expiry;
}

int gb_link_load_identity(struct gb_link_identity **out, const char *cert, const char *key,
                          const char *ca, struct goblin_error *error)
{
    struct gb_link_identity *identity = calloc(1, sizeof(*identity));
    if (identity == NULL || gnutls_certificate_allocate_credentials(&identity->credentials) < 0) {
        free(identity);
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    identity->references = 1;
    int own =
        gnutls_certificate_set_x509_key_file(identity->credentials, cert, key, GNUTLS_X509_FMT_PEM);
    int trusted =
        gnutls_certificate_set_x509_trust_file(identity->credentials, ca, GNUTLS_X509_FMT_PEM);
    if (own >= 0 && trusted > 0) {
        identity->expiry = find_expiry(identity->credentials);
        *out = identity;
        return GOBLIN_OK;
    }
    gb_link_release_identity(identity);
    if (own < 0) {
        return gb_explain_option(error, "peer certificate %s with key %s: %s", cert, key,
                                 own == GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE
                                     ? "no private key was found; name its file with --peer-key"
                                     : gnutls_strerror(own));
    }
    return gb_explain_option(error, "peer authority %s: %s", ca,
                             trusted < 0 ? gnutls_strerror(trusted) : "no certificate");
}

void gb_link_release_identity(struct gb_link_identity *identity)
{
    if (identity == NULL) {
        return;
    }
    if (--identity->references == 0) {
        gnutls_certificate_free_credentials(identity->credentials);
        free(identity);
    }
}

void gb_link_open(struct gb_link *link, struct gb_link_group *group, int fd,
                  struct gb_link_identity *identity, const char *host)
{
    *link = (struct gb_link){
        .fd = fd, .group = group, .identity = identity, .handshaking = identity != NULL};
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){KERNEL_UNSENT_BYTES}, sizeof(int));
    if (identity == NULL) {
        return;
    }
    identity->references++;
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

static void release_body(struct gb_link *link)
{
    struct gb_link_body *body = link->shared.body;
    link->shared.body = NULL;
    if (body == NULL) {
        return;
    }
    if (--body->references == 0) {
        link->group->body = link->group->body != body ? link->group->body : NULL;
        free(body);
    }
}

static void end_frame(struct gb_link *link)
{
    (void)XXH3_freeState(link->cut.checksum);
    link->cut = (struct gb_link_cut){.checksum = NULL};
    if (link->group->receiver == link) {
        link->group->receiver = NULL;
    }
}

void gb_link_close(struct gb_link *link)
{
    release_body(link);
    gb_spill_clear(&link->spill);
    end_frame(link);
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
    bool writes = link->handshaking ? gnutls_record_get_direction(link->session) == 1
                                    : gb_link_unsent(link) > 0;
    return (short)(POLLIN | (writes ? POLLOUT : 0));
}

/* Maps each certificate problem to a TLS alert and two messages. The side that rejects a
 * certificate sends the alert and logs `theirs`. The certificate's owner receives the alert and
 * logs `ours`. The last row matches any other problem. */
static const struct cert_problem {
    unsigned status;
    gnutls_alert_description_t alert;
    const char *theirs;
    const char *ours;
} cert_problems[] = {
    {GNUTLS_CERT_SIGNER_NOT_FOUND | GNUTLS_CERT_SIGNATURE_FAILURE, GNUTLS_A_UNKNOWN_CA,
     "it has a foreign certificate, which is not from the authority in --peer-ca",
     "it takes this node's certificate for a foreign one, which is not from its authority"},
    {GNUTLS_CERT_EXPIRED, GNUTLS_A_CERTIFICATE_EXPIRED,
     "its certificate, or that of the authority, has expired",
     "it says that this node's certificate, or that of the authority, has expired"},
    {GNUTLS_CERT_NOT_ACTIVATED, GNUTLS_A_CERTIFICATE_UNKNOWN,
     "its certificate is not valid yet: check the clocks",
     "it says that this node's certificate is not valid yet: check the clocks"},
    {GNUTLS_CERT_UNEXPECTED_OWNER, GNUTLS_A_ACCESS_DENIED,
     "its certificate does not name the host of its peer address",
     "it says that this node's certificate does not name the host of its peer address"},
    {~0u, GNUTLS_A_BAD_CERTIFICATE, "its certificate is not valid",
     "it does not accept this node's certificate"},
};

/* Returns a static message for a fatal GnuTLS error. If this side rejected the peer's certificate,
 * also sends the alert from which the peer learns the reason. */
static const char *explain_tls(gnutls_session_t session, int error)
{
    for (const struct cert_problem *cert_problem = cert_problems;
         cert_problem < cert_problems + GB_ARRAY_LEN(cert_problems); cert_problem++) {
        if (error == GNUTLS_E_CERTIFICATE_VERIFICATION_ERROR &&
            (gnutls_session_get_verify_cert_status(session) & cert_problem->status) != 0) {
            (void)gnutls_alert_send(session, GNUTLS_AL_FATAL, cert_problem->alert);
            return cert_problem->theirs;
        }
        if (error == GNUTLS_E_FATAL_ALERT_RECEIVED &&
            gnutls_alert_get(session) == cert_problem->alert) {
            return cert_problem->ours;
        }
    }
    if (error == GNUTLS_E_CERTIFICATE_REQUIRED || error == GNUTLS_E_NO_CERTIFICATE_FOUND) {
        (void)gnutls_alert_send(session, GNUTLS_AL_FATAL, cert_problems[0].alert);
        return "it has a foreign certificate, or none";
    }
    bool is_plain = error == GNUTLS_E_UNEXPECTED_PACKET ||
                    error == GNUTLS_E_UNSUPPORTED_VERSION_PACKET ||
                    error == GNUTLS_E_UNEXPECTED_PACKET_LENGTH || error == GNUTLS_E_RECORD_OVERFLOW;
    return is_plain ? "it does not use TLS" : gnutls_strerror(error);
}

/* Interprets the result of a socket or GnuTLS call, and returns the number of bytes transferred.
 * Returns 0 if the call should be retried later, and also after an error or the end of the stream,
 * which break the link. */
static size_t check_io_result(struct gb_link *link, ssize_t transferred)
{
    if (transferred > 0) {
        return (size_t)transferred;
    }
    bool plain = link->session == NULL;
    if (transferred < 0 &&
        (plain ? errno == EAGAIN || errno == EINTR : !gnutls_error_is_fatal((int)transferred))) {
        return 0;
    }
    link->broken = true;
    /* The peer closed the connection, which needs no explanation. */
    if (transferred == 0 || (!plain && transferred == GNUTLS_E_PREMATURE_TERMINATION)) {
        return 0;
    }
    if (plain || transferred == GNUTLS_E_PUSH_ERROR || transferred == GNUTLS_E_PULL_ERROR) {
        link->error = errno;
    } else {
        link->why = explain_tls(link->session, (int)transferred);
    }
    return 0;
}

/* Continues a pending TLS handshake. Returns whether the link can carry data. */
static bool advance_handshake(struct gb_link *link)
{
    if (link->handshaking && !link->broken) {
        int rc = gnutls_handshake(link->session);
        link->handshaking = rc < 0;
        if (rc < 0) {
            (void)check_io_result(link, rc);
        }
    }
    return !link->handshaking && !link->broken;
}

/* Frees the space that a long frame has left. */
static void shrink_buffer(struct gb_outbuf *buffer)
{
    size_t capacity = buffer->len + READ_BYTES;
    unsigned char *data =
        buffer->capacity > capacity + GB_MIB ? realloc(buffer->data, capacity) : NULL;
    if (data != NULL) {
        buffer->data = data;
        buffer->capacity = capacity;
    }
}

/* Drops the consumed bytes before `*at`. To limit copying, waits until they fill at least half of
 * the buffer. */
static void compact_buffer(struct gb_outbuf *buffer, size_t *at)
{
    GB_DEV_ASSERT(*at <= buffer->len);
    if (*at == buffer->len) {
        gb_codec_reset(buffer);
        *at = 0;
    } else if (*at >= buffer->len - *at) {
        memmove(buffer->data, buffer->data + *at, buffer->len - *at);
        buffer->len -= *at;
        *at = 0;
        shrink_buffer(buffer);
    }
}

/* Ends the kernel's tuning of a receive buffer that is large enough, or a follower that catches up
 * would get tens of megabytes. Setting a size instead would cap it at net.core.rmem_max. */
static void limit_receive_buffer(int fd)
{
    int bytes = 0;
    socklen_t len = sizeof(bytes);
    if (getsockopt(fd, SOL_SOCKET, SO_RCVBUF, &bytes, &len) == 0 && bytes >= KERNEL_INPUT_BYTES) {
        (void)setsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &(int){RECEIVE_LOCK}, sizeof(int));
    }
}

void gb_link_read(struct gb_link *link)
{
    compact_buffer(&link->in, &link->in_at);
    size_t len = link->in.len;
    if (!advance_handshake(link)) {
        return;
    }
    unsigned char *to = gb_codec_extend(&link->in, READ_BYTES);
    size_t got = 0;
    link->broken = to == NULL;
    if (to != NULL && link->session == NULL) {
        got = check_io_result(link, recv(link->fd, to, READ_BYTES, 0));
    }
    /* Always offer space for a whole TLS record. Otherwise GnuTLS would buffer the rest of the
     * record, and poll(2) would not report those bytes. */
    for (size_t more = 1;
         to != NULL && link->session != NULL && more > 0 && got + RECORD_BYTES <= READ_BYTES;
         got += more) {
        more = check_io_result(link, gnutls_record_recv(link->session, to + got, RECORD_BYTES));
    }
    link->in.len = len + got;
    if (got >= READ_BYTES / 8) {
        limit_receive_buffer(link->fd);
    }
}

/* Discards the bytes of a cut frame that have arrived. */
static void continue_cut(struct gb_link *link)
{
    unsigned char *body = link->in.data + link->in_at + KEPT_BYTES;
    size_t present = link->in.len - link->in_at - KEPT_BYTES;
    size_t len = gb_min(present, link->cut.left_bytes);
    (void)XXH3_64bits_update(link->cut.checksum, body, len);
    memmove(body, body + len, present - len);
    link->in.len -= len;
    link->cut.left_bytes -= len;
    shrink_buffer(&link->in);
}

static void begin_cut(struct gb_link *link)
{
    const unsigned char *at = link->in.data + link->in_at;
    link->cut = (struct gb_link_cut){XXH3_createState(), gb_load_le32(at) - GB_MESSAGE_HEADER};
    if (link->cut.checksum == NULL) {
        link->broken = true;
    }
    if (link->cut.checksum != NULL) {
        (void)XXH3_64bits_reset(link->cut.checksum);
        (void)XXH3_64bits_update(link->cut.checksum, at + FRAME_HEADER, GB_MESSAGE_HEADER);
        continue_cut(link);
    }
}

/* Decides whether the link buffers the long forwarded call that has begun to arrive. */
static void admit_or_cut(struct gb_link *link)
{
    struct gb_link_group *group = link->group;
    struct gb_link *other = group->receiver;
    if (other != NULL && gb_link_progress(other) != group->receiver_bytes) {
        group->receiver_bytes = gb_link_progress(other);
        begin_cut(link);
        return;
    }
    if (other != NULL) {
        begin_cut(other);
    }
    group->receiver = link;
    group->receiver_bytes = 0;
}

/* Returns whether the next frame is complete, or too long to wait for. */
static bool has_frame(struct gb_link *link, size_t max_len)
{
    size_t left = link->in.len - link->in_at;
    if (link->cut.checksum != NULL) {
        continue_cut(link);
        return link->cut.left_bytes == 0;
    }
    if (left < FRAME_HEADER) {
        return false;
    }
    const unsigned char *at = link->in.data + link->in_at;
    size_t len = gb_load_le32(at);
    if (len > max_len || left - FRAME_HEADER >= len) {
        return true;
    }
    if (len >= CUT_MIN_BYTES && left >= KEPT_BYTES && at[FRAME_HEADER] == GB_MESSAGE_FORWARD &&
        link->group->receiver != link) {
        admit_or_cut(link);
    }
    return false;
}

bool gb_link_next_frame(struct gb_link *link, size_t max_len, struct goblin_slice *frame)
{
    GB_DEV_ASSERT(link->in_at <= link->in.len);
    if (!has_frame(link, max_len)) {
        compact_buffer(&link->in, &link->in_at);
        return false;
    }
    const unsigned char *at = link->in.data + link->in_at;
    const XXH3_state_t *cut = link->cut.checksum;
    size_t len = cut != NULL ? GB_MESSAGE_HEADER : gb_load_le32(at);
    if (len > max_len ||
        (cut != NULL ? XXH3_64bits_digest(cut) : XXH3_64bits(at + FRAME_HEADER, len)) !=
            gb_load_le64(at + 4)) {
        link->broken = true;
        link->why = "it does not speak the peer protocol, or only one side uses TLS";
        return false;
    }
    *frame = (struct goblin_slice){at + FRAME_HEADER, len};
    link->in_at += FRAME_HEADER + len;
    end_frame(link);
    return true;
}

/* Returns a reference to a copy of `bytes`, or NULL if there is no memory. */
static struct gb_link_body *acquire_body(struct gb_link_group *group, struct goblin_slice bytes)
{
    struct gb_link_body *body = group->body;
    if (body != NULL && gb_codec_equal((struct goblin_slice){body->bytes, body->len}, bytes)) {
        body->references++;
        return body;
    }
    body = group->body = malloc(sizeof(*body) + bytes.len);
    if (body != NULL) {
        *body = (struct gb_link_body){.references = 1, .len = bytes.len};
        memcpy(body->bytes, bytes.data, bytes.len);
    }
    return body;
}

/* Returns the checksum of a payload in two parts. Breaks the link if there is no memory. */
static uint64_t checksum_of(struct gb_link *link, struct goblin_slice header,
                            struct goblin_slice body)
{
    XXH3_state_t *state = XXH3_createState();
    if (state == NULL) {
        link->broken = true;
        return 0;
    }
    (void)XXH3_64bits_reset(state);
    (void)XXH3_64bits_update(state, header.data, header.len);
    (void)XXH3_64bits_update(state, body.data, body.len);
    uint64_t checksum = XXH3_64bits_digest(state);
    (void)XXH3_freeState(state);
    return checksum;
}

/* Queues the body of a frame as a shared one. Returns the frame's checksum. */
static uint64_t queue_shared(struct gb_link *link, struct goblin_slice header,
                             struct goblin_slice body)
{
    link->shared.body = acquire_body(link->group, body);
    if (link->shared.body == NULL) {
        link->broken = true;
    }
    if (link->shared.body != NULL) {
        link->shared.before_bytes = link->out.len - link->out_at;
        link->shared.left_bytes = body.len;
    }
    return checksum_of(link, header, body);
}

/* Moves spilled bytes to the output buffer. */
static void unspill(struct gb_link *link, size_t max_len)
{
    int rc = 0;
    if (link->spill.len > 0) {
        rc = gb_spill_take(&link->spill, &link->out, max_len);
    }
    if (rc < 0) {
        link->broken = true;
        link->error = -rc;
    }
}

/* Queues a frame in the spill if it is long or must follow one there. If that fails, as on a full
 * disk, all output returns to memory. */
static bool try_spill(struct gb_link *link, struct goblin_slice header, struct goblin_slice body)
{
    const char *dir = link->group->spill_dir;
    if (dir == NULL || (body.len < SPILLED_MIN_BYTES && link->spill.len == 0)) {
        return false;
    }
    unsigned char start[FRAME_HEADER];
    gb_store_le32(start, (uint32_t)(header.len + body.len));
    gb_store_le64(start + 4, checksum_of(link, header, body));
    const struct goblin_slice parts[] = {{start, sizeof(start)}, header, body};
    if (gb_spill_append(&link->spill, dir, parts, GB_ARRAY_LEN(parts)) == 0) {
        return true;
    }
    unspill(link, SIZE_MAX);
    return false;
}

/* A spill's file shrinks only when it is empty, so bulk data waits for that. */
enum gb_link_load gb_link_load(const struct gb_link *link)
{
    size_t unsent = gb_link_unsent(link);
    if (unsent >= BACKLOGGED_BYTES) {
        return GB_LINK_BACKLOGGED;
    }
    return unsent >= CONGESTED_BYTES || link->spill.len > 0 ? GB_LINK_CONGESTED : GB_LINK_FREE;
}

/* The response to a forwarded call is never repeated. Those that follow a backlog are at most the
 * leader's window and one more, which is below another UNSENT_MAX. */
bool gb_link_accepts(const struct gb_link *link, struct goblin_slice header)
{
    bool is_response = *(const unsigned char *)header.data == GB_MESSAGE_FORWARDED;
    return gb_link_unsent(link) < (is_response ? 2 : 1) * UNSENT_MAX;
}

void gb_link_queue(struct gb_link *link, struct goblin_slice header, struct goblin_slice body)
{
    GB_DEV_ASSERT(link->fd >= 0);
    if (try_spill(link, header, body)) {
        return;
    }
    size_t start = link->out.len;
    size_t len = header.len + body.len;
    bool shares = body.len >= SHARED_MIN_BYTES && link->shared.body == NULL;
    gb_codec_put(&link->out, len, 4);
    gb_codec_put(&link->out, 0, 8);
    gb_codec_put_raw(&link->out, header);
    if (!shares) {
        gb_codec_put_raw(&link->out, body);
    }
    if (link->out.failed) {
        link->broken = true;
    }
    if (!link->out.failed) {
        unsigned char *frame = link->out.data + start;
        gb_store_le64(frame + 4, shares ? queue_shared(link, header, body)
                                        : XXH3_64bits(frame + FRAME_HEADER, len));
    }
}

/* Returns the next unsent bytes that are contiguous. */
static struct goblin_slice next_output(const struct gb_link *link)
{
    const struct gb_link_body *body = link->shared.body;
    if (body != NULL && link->shared.before_bytes == 0) {
        return (struct goblin_slice){body->bytes + body->len - link->shared.left_bytes,
                                     link->shared.left_bytes};
    }
    return (struct goblin_slice){link->out.data + link->out_at, body != NULL
                                                                    ? link->shared.before_bytes
                                                                    : link->out.len - link->out_at};
}

static void consume_output(struct gb_link *link, size_t len)
{
    if (link->shared.body == NULL || link->shared.before_bytes > 0) {
        link->shared.before_bytes -= link->shared.body != NULL ? len : 0;
        link->out_at += len;
        return;
    }
    link->shared.left_bytes -= len;
    if (link->shared.left_bytes == 0) {
        release_body(link);
    }
}

void gb_link_flush(struct gb_link *link)
{
    size_t transferred = 1;
    while (transferred > 0 && advance_handshake(link) && gb_link_unsent(link) > 0) {
        if (gb_link_unsent(link) == link->spill.len) {
            compact_buffer(&link->out, &link->out_at);
            unspill(link, UNSPILL_BYTES);
            continue;
        }
        const struct goblin_slice next = next_output(link);
        if (link->session == NULL) {
            transferred = check_io_result(link, send(link->fd, next.data, next.len, MSG_NOSIGNAL));
        } else {
            /* GnuTLS resumes an interrupted send when it is called without data. */
            ssize_t sent;
            if (link->send_pending) {
                sent = gnutls_record_send(link->session, NULL, 0);
            } else {
                sent = gnutls_record_send(link->session, next.data, next.len);
            }
            transferred = check_io_result(link, sent);
            link->send_pending = transferred == 0;
        }
        consume_output(link, transferred);
    }
    compact_buffer(&link->out, &link->out_at);
}
