/*
 * Checks, for --check-config, that the start could listen at its addresses. It never listens.
 *
 * An address in use passes only if its holder may be the server that is about to be replaced: a
 * process with an open store. /proc does not show the descriptors of other users and containers.
 * Such a holder passes if the configured store is open.
 */
#include <errno.h>
#include <fnmatch.h>
#include <glob.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/explain.h"
#include "server/server_internal.h"

/* In ascending order of precedence, for a port that has several. */
enum holder { HOLDER_NONE, HOLDER_OTHER, HOLDER_HIDDEN, HOLDER_GOBLIN };

union address {
    struct sockaddr_storage any;
    struct sockaddr_in v4; /* the port is at the same place in both */
    struct sockaddr_in6 v6;
};

struct address_check {
    const struct gb_server_options *options;
    union address taken[GB_LOOP_LISTENERS_MAX + GB_LISTEN_PLACES_MAX]; /* by earlier options */
    unsigned count;
};

/* ---- the holder of an address --------------------------------------------------------------- */

/* Returns the id of a process with a descriptor of `target`, or 0. Both arguments are patterns. */
static long find_process(const char *pid, const char *target)
{
    char text[PATH_MAX];
    glob_t links = {};
    long found = 0;
    (void)snprintf(text, sizeof(text), "/proc/%s/fd/*", pid);
    (void)glob(text, GLOB_NOSORT, NULL, &links);
    for (size_t i = 0; found == 0 && i < links.gl_pathc; i++) {
        ssize_t len = readlink(links.gl_pathv[i], text, sizeof(text) - 1);
        text[len > 0 ? len : 0] = '\0';
        if (len > 0 && fnmatch(target, text, 0) == 0) {
            found = strtol(links.gl_pathv[i] + strlen("/proc/"), NULL, 10);
        }
    }
    globfree(&links);
    return found;
}

static enum holder classify(long pid)
{
    char name[24];
    (void)snprintf(name, sizeof(name), "%ld", pid);
    if (find_process(name, "*" GB_SERVER_SUPERBLOCK) != 0) {
        return HOLDER_GOBLIN;
    }
    return find_process(name, "*") != 0 ? HOLDER_OTHER : HOLDER_HIDDEN;
}

/* Looks for the sockets that listen on `port` in one of the kernel's tables. */
static enum holder find_tcp_holder(const char *table, uint16_t port, enum holder holder)
{
    char line[512];
    FILE *file = fopen(table, "re");
    if (file == NULL) {
        return holder;
    }
    while (holder != HOLDER_GOBLIN && fgets(line, sizeof(line), file) != NULL) {
        char local_port[5];
        char inode[24];
        /* 0A is the state of a listening socket. */
        if (sscanf(line, "%*s %*[^:]:%4s %*s 0A %*s %*s %*s %*s %*s %23s", local_port, inode) ==
                2 &&
            strtol(local_port, NULL, 16) == port) {
            (void)snprintf(line, sizeof(line), "socket:?%s]", inode);
            enum holder found = classify(find_process("[0-9]*", line));
            holder = found > holder ? found : holder;
        }
    }
    (void)fclose(file);
    return holder;
}

static enum holder find_unix_holder(const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    struct ucred peer = {.pid = 0};
    (void)snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return HOLDER_HIDDEN;
    }
    bool is_stale = connect(fd, (const struct sockaddr *)&address, sizeof(address)) != 0 &&
                    errno == ECONNREFUSED;
    (void)getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof(peer)});
    (void)close(fd);
    return is_stale ? HOLDER_NONE : classify(peer.pid);
}

static bool is_replaced(const struct address_check *check, enum holder holder)
{
    return holder == HOLDER_GOBLIN ||
           (holder != HOLDER_OTHER && gb_server_store_is_open(&check->options->store));
}

/* ---- addresses ------------------------------------------------------------------------------ */

static bool overlap(const union address *a, const union address *b)
{
    if (a->any.ss_family != b->any.ss_family || a->v4.sin_port != b->v4.sin_port ||
        a->v4.sin_port == 0) {
        return false;
    }
    if (a->any.ss_family == AF_INET) {
        in_addr_t x = a->v4.sin_addr.s_addr;
        in_addr_t y = b->v4.sin_addr.s_addr;
        return x == y || x == INADDR_ANY || y == INADDR_ANY;
    }
    return IN6_IS_ADDR_UNSPECIFIED(&a->v6.sin6_addr) || IN6_IS_ADDR_UNSPECIFIED(&b->v6.sin6_addr) ||
           (IN6_ARE_ADDR_EQUAL(&a->v6.sin6_addr, &b->v6.sin6_addr) &&
            a->v6.sin6_scope_id == b->v6.sin6_scope_id);
}

/* Returns 0 or a negative errno, which is -EEXIST if an earlier option has the address. */
static int take_tcp(struct address_check *check, const union address *address)
{
    for (unsigned i = 0; i < check->count; i++) {
        if (overlap(&check->taken[i], address)) {
            return -EEXIST;
        }
    }
    int rc = gb_listen_probe(&address->any);
    if (rc == -EADDRINUSE) {
        uint16_t port = ntohs(address->v4.sin_port);
        enum holder holder = find_tcp_holder("/proc/net/tcp", port, HOLDER_NONE);
        rc = is_replaced(check, find_tcp_holder("/proc/net/tcp6", port, holder)) ? 0 : rc;
    }
    if (rc == 0) {
        check->taken[check->count++] = *address;
    }
    return rc;
}

/* The same for the unix socket of listener `number`. */
static int take_unix(struct address_check *check, const char *path, size_t number)
{
    for (size_t i = 0; i < number; i++) {
        const char *other = gb_listen_unix_path(check->options->listen[i].address);
        if (other != NULL && gb_server_is_same_path(path, other)) {
            return -EEXIST;
        }
    }
    struct stat status;
    if (lstat(path, &status) == 0) {
        enum holder holder = stat(path, &status) == 0 && S_ISSOCK(status.st_mode)
                                 ? find_unix_holder(path)
                                 : HOLDER_OTHER;
        if (holder != HOLDER_NONE && !is_replaced(check, holder)) {
            return -EADDRINUSE;
        }
    }
    check->count++;
    return gb_server_check_parent(path);
}

static int explain_address(const char *address, int rc, struct goblin_error *error)
{
    if (rc == 0) {
        return GOBLIN_OK;
    }
    const char *why =
        rc == -EEXIST ? "already in use by another of this server's listeners" : strerror(-rc);
    return gb_explain_fail(error, rc, "listen at %s: %s", address, why);
}

/* Checks at most `limit` of the name's addresses. As at the start, the host may lack some. */
static int check_tcp(struct address_check *check, const char *address, int limit,
                     struct goblin_error *error)
{
    struct sockaddr_storage resolved[GB_LISTEN_PLACES_MAX];
    int found = gb_listen_resolve(resolved, address, error);
    const unsigned before = check->count;
    int rc = 0;
    for (int i = 0; i < found && i < limit; i++) {
        rc = take_tcp(check, &(union address){.any = resolved[i]});
        if (rc < 0 && rc != -EAFNOSUPPORT && rc != -EADDRNOTAVAIL) {
            return explain_address(address, rc, error);
        }
    }
    if (found < 0) {
        return found;
    }
    return explain_address(address, check->count > before ? 0 : rc, error);
}

int gb_server_check_addresses(const struct gb_server_options *options, const char *peer,
                              struct goblin_error *error)
{
    struct address_check check = {.options = options};
    int rc = GOBLIN_OK;
    for (size_t i = 0; rc >= 0 && i < options->listen_count; i++) {
        const char *address = options->listen[i].address;
        const char *path = gb_listen_unix_path(address);
        if (path != NULL) {
            rc = explain_address(address, take_unix(&check, path, i), error);
        } else {
            rc = check_tcp(&check, address, GB_LISTEN_PLACES_MAX, error);
        }
        if (options->listen[i].is_optional && (rc == -EADDRINUSE || rc == -EEXIST)) {
            rc = GOBLIN_OK;
        }
        if (rc >= 0 && check.count > GB_LOOP_LISTENERS_MAX) {
            rc = gb_explain_fail(error, -EINVAL,
                                 "%s: a server can listen on at most %u resolved addresses",
                                 address, GB_LOOP_LISTENERS_MAX);
        }
    }
    if (rc < 0 || peer == NULL) {
        return rc;
    }
    return check_tcp(&check, peer, 1, error);
}
