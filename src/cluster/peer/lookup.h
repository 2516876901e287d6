/*
 * Resolves a HOST:PORT to socket addresses. A numeric address is resolved at once. Each name is
 * resolved on a detached thread of its own, because getaddrinfo blocks and cannot be interrupted.
 *
 * Threads: only the thread that owns the lookup.
 */
#ifndef GB_CLUSTER_LOOKUP_H
#define GB_CLUSTER_LOOKUP_H

#include <netdb.h>

#include "proto/kv/kv.h"

struct gb_lookup_result {
    char host[GB_KV_ADDRESS_MAX];
    char port[8];
    int error;                  /* the result of getaddrinfo; 0: success */
    struct addrinfo *addresses; /* valid only if `error` is 0 */
};

/* Resolves `address` on the calling thread, and blocks until that is done. On success, the caller
 * frees `result->addresses` with freeaddrinfo. */
void gb_lookup_resolve(struct gb_lookup_result *result, const char *address);

struct gb_name_lookup;

/* Starts resolving `address` without blocking. Returns NULL if memory or a thread is
 * unavailable. */
struct gb_name_lookup *gb_lookup_create(const char *address);
/* Returns the result, or NULL while the lookup is in progress. The result is valid until the lookup
 * is destroyed. */
const struct gb_lookup_result *gb_lookup_poll(const struct gb_name_lookup *lookup);
/* Releases the lookup without waiting for its thread. Accepts NULL. */
void gb_lookup_destroy(struct gb_name_lookup *lookup);

bool gb_lookup_is_loopback(const struct sockaddr *address);

#endif
