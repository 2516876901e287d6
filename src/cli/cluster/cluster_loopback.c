/* Detects a host name that leads to loopback: see cluster_loopback.h. */
#include "cli/cluster/cluster_loopback.h"

#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/cluster/cluster_hosts.h"

#define DEBIAN_OWN_ADDRESS "127.0.1.1"

static void format_host(char text[GB_LOOPBACK_TEXT], const struct sockaddr *address, socklen_t len)
{
    char host[INET6_ADDRSTRLEN];
    text[0] = '\0';
    if (getnameinfo(address, len, host, sizeof(host), NULL, 0, NI_NUMERICHOST) == 0) {
        (void)snprintf(text, GB_LOOPBACK_TEXT, strchr(host, ':') != NULL ? "[%s]" : "%s", host);
    }
}

static bool is_loopback(const char *text)
{
    return strncmp(text, "127.", strlen("127.")) == 0 || strcmp(text, "[::1]") == 0;
}

/* The two ends of a connection to a member. Each is empty if it is unknown. */
struct route {
    char from[GB_LOOPBACK_TEXT];
    char to[GB_LOOPBACK_TEXT];
};

/* Connecting a datagram socket only makes the kernel choose the route. */
static struct route find_route(const struct gb_kv_member *member)
{
    const struct addrinfo hints = {.ai_flags = AI_NUMERICSERV, .ai_socktype = SOCK_DGRAM};
    struct route route = {"", ""};
    struct addrinfo *to = NULL;
    char host[GB_KV_ADDRESS_MAX];
    gb_cluster_hosts_name(host, member);
    if (getaddrinfo(host, strrchr(member->peer, ':') + 1, &hints, &to) != 0) {
        return route;
    }
    format_host(route.to, to->ai_addr, to->ai_addrlen);
    int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        struct sockaddr_storage from;
        socklen_t len = sizeof(from);
        if (connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
            getsockname(fd, (struct sockaddr *)&from, &len) == 0) {
            format_host(route.from, (const struct sockaddr *)&from, len);
        }
        (void)close(fd);
    }
    freeaddrinfo(to);
    return route;
}

struct gb_loopback gb_cluster_loopback_detect(const struct gb_kv_members *members,
                                              const struct gb_kv_member *self)
{
    struct gb_loopback found = {"", ""};
    const struct route own = find_route(self);
    bool is_listed_by_number = strncmp(self->peer, own.to, strlen(own.to)) == 0;
    if (!is_loopback(own.to) || is_listed_by_number) {
        return found;
    }
    bool is_intended = strcmp(own.to, DEBIAN_OWN_ADDRESS) != 0;
    for (unsigned i = 0; i < members->count && found.outward[0] == '\0'; i++) {
        const struct route route = find_route(&members->list[i]);
        if (!is_loopback(route.to)) {
            is_intended = false;
        }
        /* Equal ends mean that the address is this machine's, and that member listens there. */
        if (!is_loopback(route.from) && strcmp(route.from, route.to) != 0) {
            memcpy(found.outward, route.from, sizeof(found.outward));
        }
    }
    if (!is_intended) {
        memcpy(found.resolved, own.to, sizeof(found.resolved));
    }
    return found;
}
