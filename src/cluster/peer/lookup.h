/*
 * Finds the socket addresses of a HOST:PORT. A numeric address is known at once. Each name is
 * resolved by a thread of its own that nobody waits for, since getaddrinfo cannot be interrupted.
 *
 * Threads: the owner's.
 */
#ifndef GB_CLUSTER_LOOKUP_H
#define GB_CLUSTER_LOOKUP_H

#include <netdb.h>

#include "proto/kv/kv.h"

struct gb_lookup_result {
    char host[GB_KV_ADDRESS_MAX];
    char port[8];
    int error;              /* of getaddrinfo */
    struct addrinfo *found; /* without an error */
};

/* Blocks. The caller frees `found` with freeaddrinfo. */
void gb_lookup_wait(struct gb_lookup_result *result, const char *address);

struct gb_lookup;

/* NULL: out of memory. */
struct gb_lookup *gb_lookup_create(const char *address);
/* NULL while it is under way. The result lives as long as the lookup. */
const struct gb_lookup_result *gb_lookup_poll(const struct gb_lookup *lookup);
/* Does not wait. NULL is fine. */
void gb_lookup_destroy(struct gb_lookup *lookup);

bool gb_lookup_is_loopback(const struct sockaddr *address);

#endif
