/* Resolves the addresses of nodes, either blocking or on a background thread. */
#include "cluster/peer/lookup.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/address.h"
#include "base/thread.h"

struct gb_name_lookup {
    struct gb_lookup_result result;
    /* One for the owner, and one for the thread until it has written the result. So the owner knows
     * that the result is ready when only one is left. */
    _Atomic unsigned references;
};

static void split_address(struct gb_lookup_result *result, const char *address)
{
    /* If the address is malformed, these defaults make getaddrinfo fail. */
    struct gb_address parts = {.host = "", .port = "-"};
    (void)gb_address_split(&parts, address, strlen(address));
    (void)snprintf(result->host, sizeof(result->host), "%.*s", parts.host_len, parts.host);
    (void)snprintf(result->port, sizeof(result->port), "%s", parts.port);
}

static void resolve(struct gb_lookup_result *result, int flags)
{
    const struct addrinfo hints = {.ai_flags = AI_NUMERICSERV | AI_PASSIVE | flags,
                                   .ai_socktype = SOCK_STREAM};
    const char *host = result->host[0] != '\0' ? result->host : NULL;
    result->addresses = NULL;
    result->error = getaddrinfo(host, result->port, &hints, &result->addresses);
}

void gb_lookup_resolve(struct gb_lookup_result *result, const char *address)
{
    split_address(result, address);
    resolve(result, 0);
}

static void *resolve_name(void *arg)
{
    struct gb_name_lookup *lookup = arg;
    resolve(&lookup->result, 0);
    gb_lookup_destroy(lookup);
    return NULL;
}

struct gb_name_lookup *gb_lookup_create(const char *address)
{
    struct gb_name_lookup *lookup = calloc(1, sizeof(*lookup));
    if (lookup == NULL) {
        return NULL;
    }
    split_address(&lookup->result, address);
    resolve(&lookup->result, AI_NUMERICHOST);
    if (lookup->result.error == 0) {
        lookup->references = 1;
        return lookup;
    }
    pthread_t thread;
    lookup->references = 2;
    if (gb_thread_start(&thread, "goblin-name", resolve_name, lookup) < 0) {
        free(lookup);
        return NULL;
    }
    (void)pthread_detach(thread);
    return lookup;
}

const struct gb_lookup_result *gb_lookup_poll(const struct gb_name_lookup *lookup)
{
    return lookup->references == 1 ? &lookup->result : NULL;
}

void gb_lookup_destroy(struct gb_name_lookup *lookup)
{
    if (lookup == NULL) {
        return;
    }
    if (--lookup->references > 0) {
        return;
    }
    if (lookup->result.addresses != NULL) {
        freeaddrinfo(lookup->result.addresses);
    }
    free(lookup);
}

bool gb_lookup_is_loopback(const struct sockaddr *address)
{
    const struct sockaddr_in *v4 = (const void *)address;
    const struct sockaddr_in6 *v6 = (const void *)address;
    return address->sa_family == AF_INET ? ntohl(v4->sin_addr.s_addr) >> 24 == 127
                                         : IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr);
}
