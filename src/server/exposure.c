/* The rule for exposed listeners: see exposure.h. */
#include "server/exposure.h"

#include <netinet/in.h>

#include "server/loop/listen.h"
#include "server/server.h"

/* From where an address can be reached, in ascending order. */
enum scope { SCOPE_FILE, SCOPE_HOST, SCOPE_NETWORK };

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

static enum scope find_scope(const char *address)
{
    if (gb_listen_unix_path(address) != NULL) {
        return SCOPE_FILE;
    }
    struct sockaddr_storage resolved[GB_LISTEN_PLACES_MAX];
    int count = gb_listen_resolve(resolved, address, NULL);
    for (int i = 0; i < count; i++) {
        if (!is_loopback(&resolved[i])) {
            return SCOPE_NETWORK;
        }
    }
    return count > 0 ? SCOPE_HOST : SCOPE_NETWORK;
}

bool gb_exposure_applies(const struct gb_server_listen *listen, size_t count, size_t number)
{
    enum gb_anonymous_level level = listen[number].access.level;
    if (level != GB_ANONYMOUS_READ && level != GB_ANONYMOUS_WRITE) {
        return false;
    }
    enum scope scope = find_scope(listen[number].address);
    if (scope == SCOPE_FILE) {
        return false;
    }
    bool exposed = level == GB_ANONYMOUS_WRITE && scope == SCOPE_NETWORK;
    for (size_t i = 0; !exposed && i < count; i++) {
        const enum gb_anonymous_level other = listen[i].access.level;
        const bool is_stricter = other == GB_ANONYMOUS_DENIED ||
                                 (other == GB_ANONYMOUS_PUBLIC_READ && level == GB_ANONYMOUS_WRITE);
        exposed = is_stricter && find_scope(listen[i].address) <= scope;
    }
    return exposed;
}
