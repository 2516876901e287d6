/*
 * One connection between two nodes, which carries frames over TCP, with or without mutual TLS. A
 * frame is the payload's length (4 bytes), its XXH3 checksum (8 bytes) and the payload.
 *
 * Threads: only the node's thread.
 * Blocks: never on the network.
 * Errors: a link that fails sets `broken`, and its owner must then close it.
 */
#ifndef GB_CLUSTER_LINK_H
#define GB_CLUSTER_LINK_H

#include <gnutls/gnutls.h>

#include <goblin/error.h>

#include "base/codec.h"
#include "cluster/peer/spill.h"

/* Reference-counted TLS credentials: this node's certificate and key, and the authority that must
 * have signed the certificates of peers. */
struct gb_link_identity;

/* Loads an identity from three PEM files. On failure, leaves *out unchanged and returns an error
 * with a message in `error`. */
int gb_link_load_identity(struct gb_link_identity **out, const char *cert, const char *key,
                          const char *ca, struct goblin_error *error);
/* Drops a reference. Each open link holds one too, so the identity is freed after its last link has
 * closed. Accepts NULL. */
void gb_link_release_identity(struct gb_link_identity *identity);

/* The earliest expiry in this node's certificate chain and among the authority's certificates, in
 * seconds since 1970. */
struct gb_link_expiry {
    uint64_t own_s;
    uint64_t authority_s;
};

struct gb_link_expiry gb_link_expiry(const struct gb_link_identity *identity);

/* The links of one node. Through it they limit the memory of long frames, however many they are. */
struct gb_link_group {
    const char *spill_dir;     /* for long output; NULL: it stays in memory */
    struct gb_link_body *body; /* the long body that was queued last, while any link has it */
    struct gb_link *receiver;  /* the link that is buffering a long forwarded call, or NULL */
    size_t receiver_bytes;     /* how much it had when another link last wanted its place */
};

/* An incoming frame whose payload is discarded after the message's header. */
struct gb_link_cut {
    struct XXH3_state_s *checksum; /* of the bytes so far; NULL: no frame is being cut */
    size_t left_bytes;
};

struct gb_link {
    int fd;
    struct gb_link_group *group;
    struct gb_link_identity *identity; /* NULL: no TLS */
    gnutls_session_t session;
    /* The TLS handshake is in progress. */
    bool handshaking;
    bool send_pending; /* GnuTLS holds a record that the socket has not accepted yet */
    bool broken;
    const char *why; /* a static text that explains why the link broke, or NULL */
    int error;       /* the errno that broke the link, or 0 */
    struct gb_outbuf in;
    /* The offset in `in` of the next frame to return. */
    size_t in_at;
    struct gb_link_cut cut;
    struct gb_outbuf out;
    /* The offset in `out` of the next byte to send. */
    size_t out_at;
    /* A long body that other links may share. Its last `left_bytes` are unsent, and follow the
     * next `before_bytes` of `out`. */
    struct {
        struct gb_link_body *body;
        size_t before_bytes;
        size_t left_bytes;
    } shared;
    struct gb_spill spill; /* follows `out` and `shared` */
};

/* Opens a link over a non-blocking socket, which may still be connecting. For an outgoing
 * connection, `host` is the name that was dialled; the peer's certificate must match it, and it
 * must outlive the link. For an accepted connection, `host` is NULL.
 * Owns: the link takes over `fd`. */
void gb_link_open(struct gb_link *link, struct gb_link_group *group, int fd,
                  struct gb_link_identity *identity, const char *host);
void gb_link_close(struct gb_link *link);

/* Returns the poll(2) events that the link waits for. */
short gb_link_events(const struct gb_link *link);
/* Continues the TLS handshake, and reads available bytes into the input buffer. */
void gb_link_read(struct gb_link *link);
/* Sets *frame to the payload of the next complete frame, which is valid until the next call or
 * read. Returns false if there is none. A payload longer than `max_len`, or a wrong checksum,
 * breaks the link. A group buffers one long GB_MESSAGE_FORWARD at a time; others arrive without a
 * body. */
bool gb_link_next_frame(struct gb_link *link, size_t max_len, struct goblin_slice *frame);
/* Queues one frame whose payload is `header` followed by `body`. */
void gb_link_queue(struct gb_link *link, struct goblin_slice header, struct goblin_slice body);
/* Continues the TLS handshake, and sends as many queued bytes as the socket accepts. */
void gb_link_flush(struct gb_link *link);

/* Returns a number that changes as an incomplete frame arrives, or 0 if there is none. */
static inline size_t gb_link_progress(const struct gb_link *link)
{
    return link->in.len - link->in_at + link->cut.left_bytes;
}

static inline size_t gb_link_unsent(const struct gb_link *link)
{
    return link->out.len - link->out_at + link->shared.left_bytes + link->spill.len;
}

enum gb_link_load {
    GB_LINK_FREE,
    GB_LINK_CONGESTED,  /* bulk data must wait */
    GB_LINK_BACKLOGGED, /* so must the peer's forwarded writes, whose responses may be long */
};

enum gb_link_load gb_link_load(const struct gb_link *link);
/* Returns false if the message must be dropped, because too much is unsent. */
bool gb_link_accepts(const struct gb_link *link, struct goblin_slice header);

#endif
