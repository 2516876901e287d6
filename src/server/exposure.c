/* The rule for exposed listeners: see exposure.h. */
#include "server/exposure.h"

#include <netinet/in.h>

#include "server/loop/listen.h"
#include "server/server.h"

/* From where an address can be reached, in ascending order. */
enum reach { REACH_FILE, REACH_HOST, REACH_NETWORK };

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

static enum reach find_reach(const char *address)
{
    if (gb_listen_unix_path(address) != NULL) {
        return REACH_FILE;
    }
    struct sockaddr_storage resolved[GB_LISTEN_PLACES_MAX];
    int count = gb_listen_resolve(resolved, address, NULL);
    for (int i = 0; i < count; i++) {
        if (!is_loopback(&resolved[i])) {
            return REACH_NETWORK;
        }
    }
    return count > 0 ? REACH_HOST : REACH_NETWORK;
}

bool gb_exposure_applies(const struct gb_server_listen *listen, size_t count, size_t number)
{
    enum gb_guests guests = listen[number].access.guests;
    if (guests != GB_GUESTS_READ && guests != GB_GUESTS_WRITE) {
        return false;
    }
    enum reach reach = find_reach(listen[number].address);
    if (reach == REACH_FILE) {
        return false;
    }
    bool exposed = guests == GB_GUESTS_WRITE && reach == REACH_NETWORK;
    for (size_t i = 0; !exposed && i < count; i++) {
        const enum gb_guests other = listen[i].access.guests;
        const bool is_stricter = other == GB_GUESTS_REFUSED ||
                                 (other == GB_GUESTS_READ_AS_CHOSEN && guests == GB_GUESTS_WRITE);
        exposed = is_stricter && find_reach(listen[i].address) <= reach;
    }
    return exposed;
}
