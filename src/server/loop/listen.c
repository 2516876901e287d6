/* Parses addresses and opens TCP and unix listening sockets: see listen.h. */
#include "server/loop/listen.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/address.h"
#include "base/assert.h"
#include "base/explain.h"
#include "base/macros.h"

#define PACKET_BYTES 8960 /* of a jumbo frame */

/* SO_BUF_LOCK and its bits, which the headers of Linux before 5.14 lack. */
#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72
#endif
#define SEND_BUFFER_LOCK    1
#define RECEIVE_BUFFER_LOCK 2

#define PORT_TEXT 8

struct parsed {
    bool is_unix;
    char host[GB_LOOP_ADDRESS_TEXT]; /* the host, or a unix path; empty: all addresses */
    char port[PORT_TEXT];
};

/* ---- addresses ----------------------------------------------------------------------------- */

static int parse_port(struct parsed *out, const char *text)
{
    char *end = NULL;
    errno = 0;
    unsigned long port = strtoul(text, &end, 10);
    if (text[0] < '0' || text[0] > '9' || *end != '\0' || errno != 0 || port > 65535) {
        return -EINVAL;
    }
    (void)snprintf(out->port, sizeof(out->port), "%lu", port);
    return 0;
}

const char *gb_listen_unix_path(const char *address)
{
    if (gb_has_prefix(address, "unix:")) {
        return address + 5;
    }
    return address[0] == '/' ? address : NULL;
}

static int parse_address(struct parsed *out, const char *address, struct goblin_error *error)
{
    *out = (struct parsed){};
    const char *path = gb_listen_unix_path(address);
    if (path != NULL) {
        out->is_unix = true;
        if (path[0] == '\0' || strlen(path) >= sizeof(((struct sockaddr_un *)0)->sun_path)) {
            return gb_explain_fail(error, GOBLIN_EOPTION, "listen at %s: %s", address,
                                   "a socket path must be 1 to 107 bytes long");
        }
        (void)snprintf(out->host, sizeof(out->host), "%s", path);
        return GOBLIN_OK;
    }
    struct gb_address parts;
    if (!gb_address_split(&parts, address, strlen(address)) || parse_port(out, parts.port) != 0) {
        return gb_explain_fail(error, GOBLIN_EOPTION, "listen at %s: %s", address,
                               "expected HOST:PORT, [IPV6]:PORT, :PORT or /PATH");
    }
    if (gb_address_is_bare_ipv6(&parts)) {
        return gb_explain_fail(error, GOBLIN_EOPTION, "listen at %s: %s", address,
                               strstr(address, "://") != NULL
                                   ? "write HOST:PORT without the scheme"
                                   : "put an IPv6 address in [brackets]");
    }
    if ((size_t)parts.host_len >= sizeof(out->host)) {
        return gb_explain_fail(error, GOBLIN_EOPTION, "listen at %s: %s", address, "too long");
    }
    (void)snprintf(out->host, sizeof(out->host), "%.*s", parts.host_len, parts.host);
    return GOBLIN_OK;
}

int gb_listen_check(const char *address, struct goblin_error *error)
{
    struct parsed parsed;
    return parse_address(&parsed, address, error);
}

void gb_listen_format(char text[GB_LOOP_ADDRESS_TEXT], const struct sockaddr_storage *from)
{
    char host[INET6_ADDRSTRLEN] = "?";
    if (from->ss_family == AF_INET6) {
        const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)from;
        (void)inet_ntop(AF_INET6, &in6->sin6_addr, host, sizeof(host));
        (void)snprintf(text, GB_LOOP_ADDRESS_TEXT, "[%s]:%u", host, ntohs(in6->sin6_port));
    } else {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)from;
        (void)inet_ntop(AF_INET, &in->sin_addr, host, sizeof(host));
        (void)snprintf(text, GB_LOOP_ADDRESS_TEXT, "%s:%u", host, ntohs(in->sin_port));
    }
}

/* ---- TCP ----------------------------------------------------------------------------------- */

static int set_flag(int fd, int level, int name)
{
    return setsockopt(fd, level, name, &(int){1}, sizeof(int)) == 0 ? 0 : -errno;
}

/* Creates a bound TCP socket, with SO_REUSEPORT if `reuse_port`. Returns 0 or a negative errno. */
static int bind_socket(const struct sockaddr_storage *address, bool reuse_port, int *out)
{
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -errno;
    }
    int rc = set_flag(fd, SOL_SOCKET, SO_REUSEADDR);
    if (rc == 0 && reuse_port) {
        rc = set_flag(fd, SOL_SOCKET, SO_REUSEPORT);
    }
    if (rc == 0 && address->ss_family == AF_INET6) {
        rc = set_flag(fd, IPPROTO_IPV6, IPV6_V6ONLY);
    }
    if (rc == 0 && bind(fd, (const struct sockaddr *)address, sizeof(*address)) != 0) {
        rc = -errno;
    }
    if (rc < 0) {
        (void)close(fd);
        return rc;
    }
    *out = fd;
    return 0;
}

/* Sets the socket's options and starts listening. Accepted sockets inherit the options. */
static int start_listening(int fd, int backlog)
{
    int rc = set_flag(fd, IPPROTO_TCP, TCP_NODELAY);
    if (rc == 0) {
        rc = set_flag(fd, SOL_SOCKET, SO_KEEPALIVE);
    }
    if (rc == 0 && listen(fd, backlog) != 0) {
        rc = -errno;
    }
    return rc;
}

bool gb_listen_unlock_buffer(int fd, int option)
{
    int locks = 0;
    if (getsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &locks, &(socklen_t){sizeof(locks)}) != 0) {
        return false;
    }
    locks &= ~(option == SO_SNDBUF ? SEND_BUFFER_LOCK : RECEIVE_BUFFER_LOCK);
    return setsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &locks, sizeof(locks)) == 0;
}

bool gb_listen_lock_receive_buffer(int fd)
{
    int locks = 0;
    return getsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &locks, &(socklen_t){sizeof(locks)}) == 0 &&
           setsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &(int){locks | RECEIVE_BUFFER_LOCK},
                      sizeof(int)) == 0;
}

uint32_t gb_listen_buffer_bytes(int fd, int option)
{
    int bytes = 0;
    (void)getsockopt(fd, SOL_SOCKET, option, &bytes, &(socklen_t){sizeof(bytes)});
    return (uint32_t)bytes;
}

/* Sets an option that affects the receive buffer, and returns the buffer's size. */
static uint32_t resize_with(int fd, int option, uint64_t value)
{
    (void)setsockopt(fd, SOL_SOCKET, option, &(int){(int)value}, sizeof(int));
    return gb_listen_buffer_bytes(fd, SO_RCVBUF);
}

void gb_listen_set_receive_buffer(int fd, uint32_t bytes)
{
    const uint32_t half = bytes / 2; /* the kernel doubles the value */
    const uint32_t capped = resize_with(fd, SO_RCVBUF, half);
    if (capped >= 2 * half || !gb_listen_unlock_buffer(fd, SO_RCVBUF)) {
        return;
    }
    /* TCP enlarges an unlocked buffer to hold its low-water mark. The factor depends on the kernel
     * and on the overhead of the packets, so a first mark measures it. */
    const uint64_t measured = resize_with(fd, SO_RCVLOWAT, capped);
    if (measured > bytes) {
        (void)resize_with(fd, SO_RCVBUF, half);
        (void)gb_listen_unlock_buffer(fd, SO_RCVBUF);
    }
    /* The kernel has rounded `measured` down. */
    (void)resize_with(fd, SO_RCVLOWAT, (uint64_t)capped * bytes / (measured + 1));
    (void)gb_listen_lock_receive_buffer(fd);
    if (resize_with(fd, SO_RCVLOWAT, 1) > bytes) { /* a packet has changed the factor */
        (void)resize_with(fd, SO_RCVBUF, half);
    }
}

void gb_listen_limit_buffers(int fd, uint32_t receive_bytes)
{
    /* A peer crawls if its packets exceed the window, and those of loopback have 64 KiB. */
    const int packet_bytes = receive_bytes < 3 * PACKET_BYTES ? PACKET_BYTES : 0;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_MAXSEG, &packet_bytes, sizeof(packet_bytes));
    /* The socket's buffer limit already bounds unsent output. The system's mark would cut its
     * writes short. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){INT32_MAX}, sizeof(int));
    /* A listener whose buffer stays set would limit the window of its connections permanently. So
     * the buffer is set only if the kernel can unlock it. */
    if (gb_listen_unlock_buffer(fd, SO_RCVBUF)) {
        (void)resize_with(fd, SO_RCVBUF, receive_bytes / 2); /* the kernel doubles the value */
        (void)gb_listen_unlock_buffer(fd, SO_RCVBUF);
    }
}

static uint16_t port_of(const struct sockaddr_storage *address)
{
    return address->ss_family == AF_INET6
               ? ((const struct sockaddr_in6 *)(const void *)address)->sin6_port
               : ((const struct sockaddr_in *)(const void *)address)->sin_port;
}

int gb_listen_probe(const struct sockaddr_storage *address)
{
    int fd = -1;
    /* A bind without SO_REUSEPORT fails if another process has the port. */
    int rc = bind_socket(address, false, &fd);
    if (rc == 0) {
        (void)close(fd);
    }
    return rc;
}

/* Opens options->sockets sockets on one resolved address. Returns 0 or a negative errno. */
static int open_tcp_place(struct gb_listen_place *place, struct sockaddr_storage address,
                          const struct gb_listen_options *options)
{
    int rc = 0;
    if (port_of(&address) != 0) {
        rc = gb_listen_probe(&address);
    }
    if (rc < 0) {
        return rc;
    }
    place->fds = calloc(options->sockets, sizeof(place->fds[0]));
    if (place->fds == NULL) {
        return -ENOMEM;
    }
    while (rc == 0 && place->fd_count < options->sockets) {
        int fd = -1;
        rc = bind_socket(&address, true, &fd);
        if (rc < 0) {
            break;
        }
        place->fds[place->fd_count++] = fd;
        /* With port 0 the first bind chooses a port, and the other sockets must use the same. */
        if (getsockname(fd, (struct sockaddr *)&address, &(socklen_t){sizeof(address)}) != 0) {
            rc = -errno;
        }
        if (rc == 0) {
            rc = start_listening(fd, options->backlog);
        }
    }
    if (rc < 0) {
        gb_listen_close(place);
        return rc;
    }
    gb_listen_format(place->address, &address);
    return 0;
}

/* Returns whether the error means that this host has the address or its family disabled. That is
 * acceptable if another address of the name works. */
static bool is_unavailable(int rc)
{
    return rc == -EAFNOSUPPORT || rc == -EADDRNOTAVAIL;
}

/* Copies the addresses without repetitions, which several lines of a hosts file can cause.
 * Returns their number, or -EINVAL if there are too many. */
static int copy_distinct(struct sockaddr_storage *out, const struct addrinfo *list)
{
    unsigned count = 0;
    for (const struct addrinfo *at = list; at != NULL; at = at->ai_next) {
        bool repeated = false;
        for (unsigned i = 0; i < count; i++) {
            if (memcmp(&out[i], at->ai_addr, at->ai_addrlen) == 0) {
                repeated = true;
            }
        }
        if (repeated) {
            continue;
        }
        if (count == GB_LISTEN_PLACES_MAX) {
            return -EINVAL;
        }
        out[count] = (struct sockaddr_storage){};
        memcpy(&out[count++], at->ai_addr, at->ai_addrlen);
    }
    return (int)count;
}

int gb_listen_resolve(struct sockaddr_storage out[GB_LISTEN_PLACES_MAX], const char *address,
                      struct goblin_error *error)
{
    struct parsed parsed;
    if (parse_address(&parsed, address, error) < 0) {
        return GOBLIN_EOPTION;
    }
    const struct addrinfo hints = {
        .ai_family = AF_UNSPEC,
        .ai_socktype = SOCK_STREAM,
        .ai_flags = AI_PASSIVE | AI_NUMERICSERV,
    };
    struct addrinfo *list = NULL;
    int rc = getaddrinfo(parsed.host[0] == '\0' ? NULL : parsed.host, parsed.port, &hints, &list);
    if (rc != 0) { /* not an error of the option: the name may resolve later */
        return gb_explain_fail(error, -EADDRNOTAVAIL, "listen at %s: %s", address,
                               gai_strerror(rc));
    }
    rc = copy_distinct(out, list);
    freeaddrinfo(list);
    if (rc < 0) {
        gb_explain_set(error, "%s: a server can listen on at most %u resolved addresses", address,
                       GB_LISTEN_PLACES_MAX);
    }
    return rc;
}

/* Resolves the address and opens a place for each result. Returns the number of places, or an error
 * after closing them all. */
static int open_tcp(struct gb_listen_place *places, const char *address,
                    const struct gb_listen_options *options, struct goblin_error *error)
{
    struct sockaddr_storage resolved[GB_LISTEN_PLACES_MAX] = {};
    int found = gb_listen_resolve(resolved, address, error);
    if (found < 0) {
        return found;
    }
    int count = 0;
    int unavailable_rc = 0;
    int rc = 0;
    for (int i = 0; i < found; i++) {
        places[count] = (struct gb_listen_place){};
        rc = open_tcp_place(&places[count], resolved[i], options);
        if (rc == 0) {
            count++;
        } else if (is_unavailable(rc)) {
            unavailable_rc = rc;
        } else {
            break;
        }
    }
    rc = is_unavailable(rc) ? 0 : rc;
    if (rc == 0 && count == 0) {
        rc = unavailable_rc;
    }
    if (rc < 0) {
        while (count > 0) {
            gb_listen_close(&places[--count]);
        }
        return gb_explain_fail(error, rc, "listen at %s: %s", address, goblin_strerror(rc));
    }
    return count;
}

/* ---- unix sockets --------------------------------------------------------------------------- */

/* Returns whether the path is a socket on which no process listens. */
static bool is_stale_socket(const struct sockaddr_un *address)
{
    struct stat status;
    if (stat(address->sun_path, &status) != 0 || !S_ISSOCK(status.st_mode)) {
        return false;
    }
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return false;
    }
    int rc = connect(fd, (const struct sockaddr *)address, sizeof(*address)) == 0 ? 0 : errno;
    (void)close(fd);
    return rc == ECONNREFUSED;
}

static int bind_unix(int fd, const struct sockaddr_un *address, unsigned mode)
{
    /* Create the socket without permissions, so that no client connects before the mode is set. */
    mode_t before = umask(0777);
    int rc = bind(fd, (const struct sockaddr *)address, sizeof(*address)) == 0 ? 0 : -errno;
    (void)umask(before);
    if (rc == 0 && chmod(address->sun_path, mode) != 0) {
        rc = -errno;
        (void)unlink(address->sun_path);
    }
    return rc;
}

static int open_unix(struct gb_listen_place *place, const char *path,
                     const struct gb_listen_options *options)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    memcpy(address.sun_path, path, strlen(path)); /* parse_address checked the length */
    *place = (struct gb_listen_place){.is_unix = true};
    place->fds = calloc(1, sizeof(place->fds[0]));
    if (place->fds == NULL) {
        return -ENOMEM;
    }
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int rc;
    if (fd < 0) {
        rc = -errno;
    } else {
        rc = bind_unix(fd, &address, options->unix_mode);
    }
    if (rc == -EADDRINUSE && is_stale_socket(&address) && unlink(path) == 0) {
        rc = bind_unix(fd, &address, options->unix_mode);
    }
    if (rc == 0 && listen(fd, options->backlog) != 0) {
        rc = -errno;
        (void)unlink(path);
    }
    if (rc < 0) {
        if (fd >= 0) {
            (void)close(fd);
        }
        gb_listen_close(place);
        return rc;
    }
    place->fds[0] = fd;
    place->fd_count = 1;
    (void)snprintf(place->address, sizeof(place->address), "%s", path);
    return 0;
}

/* ---- interface ------------------------------------------------------------------------------ */

int gb_listen_open(struct gb_listen_place places[GB_LISTEN_PLACES_MAX], const char *address,
                   const struct gb_listen_options *options, struct goblin_error *error)
{
    struct parsed parsed;
    int rc = parse_address(&parsed, address, error);
    if (rc != GOBLIN_OK) {
        return rc;
    }
    if (!parsed.is_unix) {
        return open_tcp(places, address, options, error);
    }
    rc = open_unix(&places[0], parsed.host, options);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "listen at %s: %s", address, goblin_strerror(rc));
    }
    return 1;
}

void gb_listen_close(struct gb_listen_place *place)
{
    for (unsigned i = 0; i < place->fd_count; i++) {
        if (place->fds[i] >= 0) {
            (void)close(place->fds[i]);
        }
    }
    free(place->fds);
    *place = (struct gb_listen_place){};
}

void gb_listen_remove(const char *address)
{
    (void)unlink(address);
}
