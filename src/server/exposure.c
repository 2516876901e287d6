/*
 * Decides whether a listener is *exposed*: whether it lets clients without credentials do so much
 * that the operator should be warned.
 *
 * The *scope* of a listener is the area that can reach it. From the narrowest to the widest, it
 * is a unix socket's file, this host, or the network. An address that cannot be resolved counts as
 * the network. A TCP listener is exposed in two cases:
 * - Anyone can write through it, and its scope is the network.
 * - Anyone can read or write through it, although a listener of the same or a narrower scope
 *   requires credentials for that. All listeners reach the same store, so a memcached port without
 *   a password on localhost undermines a Redis port with a password on localhost.
 *
 * exposure.h lists the levels of anonymous access.
 */
#include "server/exposure.h"

#include <netinet/in.h>

#include "server/loop/listen.h"
#include "server/server.h"

static bool is_loopback(const struct sockaddr_storage *address)
{
    if (address->ss_family == AF_INET) {
        const struct sockaddr_in *v4 = (const void *)address;
        return ntohl(v4->sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    }
    const struct sockaddr_in6 *v6 = (const void *)address;
    return IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr) ||
           (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr) && v6->sin6_addr.s6_addr[12] == IN_LOOPBACKNET);
}

enum gb_scope gb_exposure_find_scope(const char *address)
{
    if (gb_listen_unix_path(address) != NULL) {
        return GB_SCOPE_FILE;
    }
    struct sockaddr_storage resolved[GB_LISTEN_PLACES_MAX];
    int count = gb_listen_resolve(resolved, address, NULL);
    for (int i = 0; i < count; i++) {
        if (!is_loopback(&resolved[i])) {
            return GB_SCOPE_NETWORK;
        }
    }
    return count > 0 ? GB_SCOPE_HOST : GB_SCOPE_NETWORK;
}

static enum gb_scope scope_of(const struct gb_server_listen *listen)
{
    return listen->scope != GB_SCOPE_UNKNOWN ? listen->scope
                                             : gb_exposure_find_scope(listen->address);
}

bool gb_exposure_applies(const struct gb_server_listen *listen, size_t count, size_t number)
{
    enum gb_anonymous_level level = listen[number].access.level;
    if (level != GB_ANONYMOUS_READ && level != GB_ANONYMOUS_WRITE) {
        return false;
    }
    enum gb_scope scope = scope_of(&listen[number]);
    if (scope == GB_SCOPE_FILE) {
        return false;
    }
    bool exposed = level == GB_ANONYMOUS_WRITE && scope == GB_SCOPE_NETWORK;
    for (size_t i = 0; !exposed && i < count; i++) {
        const enum gb_anonymous_level other = listen[i].access.level;
        const bool is_stricter = other == GB_ANONYMOUS_DENIED || other == GB_ANONYMOUS_UNKNOWN ||
                                 (other == GB_ANONYMOUS_PUBLIC_READ && level == GB_ANONYMOUS_WRITE);
        exposed = is_stricter && scope_of(&listen[i]) <= scope;
    }
    return exposed;
}
