/*
 * One connection between two nodes: frames over TCP, with or without mutual TLS. Nothing waits.
 * A frame is its length (4), an XXH3 checksum of its bytes (8), and the bytes.
 *
 * Threads: the node's.
 */
#ifndef GB_CLUSTER_LINK_H
#define GB_CLUSTER_LINK_H

#include <gnutls/gnutls.h>

#include "backup/codec.h"

/* A certificate with its key, and the authority that peers' certificates must come from. */
struct gb_link_identity;

int gb_link_load_identity(struct gb_link_identity **out, const char *cert, const char *key,
                          const char *ca, struct goblin_error *error);
/* It is freed when its last link has closed. NULL is fine. */
void gb_link_release_identity(struct gb_link_identity *identity);

/* When the first certificate of each file expires, in seconds since 1970. */
struct gb_link_expiry {
    uint64_t own_s;
    uint64_t authority_s;
};

struct gb_link_expiry gb_link_expiry(const struct gb_link_identity *identity);

struct gb_link {
    int fd;
    struct gb_link_identity *identity; /* NULL: no TLS */
    gnutls_session_t session;
    bool shaking;
    bool interrupted; /* GnuTLS holds a record that the socket has not taken */
    bool broken;
    const char *why; /* of a broken one, if it is worth telling; static */
    int error;       /* the errno that broke it, or 0 */
    struct gb_outbuf in;
    size_t in_at;
    struct gb_outbuf out;
    size_t out_at;
};

/* Over a non-blocking socket, which may still be connecting. `host`: the name that was dialled,
 * which the certificate must have and which must outlive the link; NULL: it was accepted.
 * Owns: fd. */
void gb_link_open(struct gb_link *link, int fd, struct gb_link_identity *identity,
                  const char *host);
void gb_link_close(struct gb_link *link);

/* The events of poll(2) that it waits for. */
short gb_link_events(const struct gb_link *link);
void gb_link_read(struct gb_link *link);
/* The next whole frame, which lives until the next read. One above `most` breaks the link. */
bool gb_link_next(struct gb_link *link, size_t most, struct goblin_slice *frame);
void gb_link_queue(struct gb_link *link, struct goblin_slice header, struct goblin_slice body);
void gb_link_flush(struct gb_link *link);

static inline size_t gb_link_unsent(const struct gb_link *link)
{
    return link->out.len - link->out_at;
}

#endif
