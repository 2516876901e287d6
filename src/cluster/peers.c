/* The connections to other nodes: listening, dialling, and the greeting that opens each. */
#include "cluster/peers.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"
#include "cluster/errand.h"
#include "cluster/link.h"
#include "cluster/message.h"

#define MAGIC           UINT64_C(0x5245455042474F47)
#define GREETING_MAX    256u
#define ROOM_BYTES      (512 * GB_KIB) /* unsent, up to which a peer is given bulk */
#define UNSENT_MAX      (8 * GB_MIB)   /* beyond it every message is dropped */
#define DEAD_ELECTIONS  3              /* without an acknowledgement, or without a greeting */
#define WARNINGS_GAP_MS 5000

struct connection {
    struct gb_link link; /* fd -1: unused */
    uint64_t id;         /* 0: accepted, and not greeted yet */
    bool dialled;
    bool greeted;
    int64_t since_ms;
    char host[GB_KV_ADDRESS_MAX];
};

/* A name being resolved. */
struct lookup {
    uint64_t id;
    char host[GB_KV_ADDRESS_MAX];
    char port[8];
    struct addrinfo *found;
};

struct gb_peers {
    struct gb_peers_options options;
    struct gb_link_identity *identity;
    int listen_fd;
    int64_t now_ms;
    int64_t warned_ms;
    struct gb_kv_members members;
    int64_t dial_at_ms[GB_KV_MEMBERS_MAX];
    unsigned attempts;
    struct gb_errand resolver;
    struct lookup lookup;
    struct connection connections[GB_PEERS_LINKS];
};

static void warn(struct gb_peers *peers, const char *host, const char *why)
{
    char text[512];
    if (peers->warned_ms == 0 || peers->now_ms - peers->warned_ms >= WARNINGS_GAP_MS) {
        peers->warned_ms = peers->now_ms;
        (void)snprintf(text, sizeof(text), "no connection with %s: %s", host, why);
        peers->options.warn(peers->options.arg, text);
    }
}

/* ---- addresses ----------------------------------------------------------------------------- */

static void split_address(struct lookup *lookup, const char *address)
{
    const char *colon = strrchr(address, ':');
    int len = colon != NULL ? (int)(colon - address) : 0;
    int bracket = len >= 2 && address[0] == '[' && address[len - 1] == ']';
    (void)snprintf(lookup->host, sizeof(lookup->host), "%.*s", len - 2 * bracket,
                   address + bracket);
    (void)snprintf(lookup->port, sizeof(lookup->port), "%s", colon != NULL ? colon + 1 : "-");
}

static int resolve(void *arg)
{
    struct lookup *lookup = arg;
    const struct addrinfo hints = {.ai_flags = AI_NUMERICSERV | AI_PASSIVE,
                                   .ai_socktype = SOCK_STREAM};
    lookup->found = NULL;
    return getaddrinfo(lookup->host[0] != '\0' ? lookup->host : NULL, lookup->port, &hints,
                       &lookup->found);
}

static bool is_allowed(const struct gb_peers *peers, const struct addrinfo *address)
{
    const struct sockaddr_in *v4 = (const void *)address->ai_addr;
    const struct sockaddr_in6 *v6 = (const void *)address->ai_addr;
    return peers->identity != NULL || peers->options.settings->peer_plain ||
           (address->ai_family == AF_INET ? ntohl(v4->sin_addr.s_addr) >> 24 == 127
                                          : IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr));
}

static const char needs_tls[] = "peer traffic off loopback needs --peer-cert, --peer-key and "
                                "--peer-ca, or --peer-plain";

static int open_socket(const struct addrinfo *address)
{
    return socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

static void set_option(int fd, int level, int name, int value)
{
    (void)setsockopt(fd, level, name, &value, sizeof(value));
}

static int open_listener(struct gb_peers *peers, struct goblin_error *error)
{
    struct lookup lookup;
    const char *address = peers->options.listen;
    split_address(&lookup, address);
    int rc = resolve(&lookup);
    if (rc != 0 || lookup.found == NULL) {
        return gb_explain_option(error, "peer address %s: %s", address, gai_strerror(rc));
    }
    if (!is_allowed(peers, lookup.found)) {
        rc = gb_explain_option(error, "peer address %s: %s", address, needs_tls);
    } else {
        int fd = peers->listen_fd = open_socket(lookup.found);
        set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
        if (fd < 0 || bind(fd, lookup.found->ai_addr, lookup.found->ai_addrlen) != 0 ||
            listen(fd, GB_PEERS_LINKS) != 0) {
            rc = gb_explain_fail(error, -errno, "peer address %s: %s", address, strerror(errno));
        }
    }
    freeaddrinfo(lookup.found);
    return rc;
}

/* ---- connections --------------------------------------------------------------------------- */

/* A free one, else the oldest of a stranger: they cannot keep members out. */
static struct connection *take_connection(struct gb_peers *peers)
{
    struct connection *oldest = NULL;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct connection *connection = &peers->connections[i];
        if (connection->link.fd < 0) {
            return connection;
        }
        if (connection->id == 0 && (oldest == NULL || connection->since_ms < oldest->since_ms)) {
            oldest = connection;
        }
    }
    if (oldest != NULL) {
        gb_link_close(&oldest->link);
    }
    return oldest;
}

static void greet(struct gb_peers *peers, struct gb_link *link)
{
    unsigned char greeting[30];
    gb_store_le64(greeting, MAGIC);
    greeting[8] = GB_CLUSTER_FORMAT;
    greeting[9] = peers->options.settings->lease_reads;
    gb_store_le32(greeting + 10, peers->options.settings->election_ms);
    gb_store_le64(greeting + 14, peers->options.cluster_id);
    gb_store_le64(greeting + 22, peers->options.id);
    gb_link_queue(link, (struct goblin_slice){greeting, sizeof(greeting)},
                  (struct goblin_slice){NULL, 0});
}

/* `id` 0: it was accepted. */
static void add_connection(struct gb_peers *peers, int fd, uint64_t id, const char *host)
{
    struct connection *connection = take_connection(peers);
    if (connection == NULL) {
        (void)close(fd);
        return;
    }
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT,
               DEAD_ELECTIONS * (int)peers->options.settings->election_ms);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 2);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 1);
    *connection = (struct connection){.id = id, .dialled = id != 0, .since_ms = peers->now_ms};
    (void)snprintf(connection->host, sizeof(connection->host), "%s", host);
    gb_link_open(&connection->link, fd, peers->identity, id != 0 ? connection->host : NULL);
    greet(peers, &connection->link);
}

/* Returns why the other side is refused, or NULL. */
static const char *take_greeting(struct gb_peers *peers, struct connection *connection,
                                 struct goblin_slice frame)
{
    const struct gb_cluster_options *settings = peers->options.settings;
    struct gb_inbuf in = gb_codec_reader(frame);
    if (gb_codec_get(&in, 8) != MAGIC || gb_codec_get(&in, 1) < GB_CLUSTER_FORMAT) {
        return "it does not speak the peer protocol";
    }
    bool lease_reads = gb_codec_get(&in, 1) != 0;
    uint64_t election_ms = gb_codec_get(&in, 4);
    if (gb_codec_get(&in, 8) != peers->options.cluster_id) {
        return "it belongs to another cluster";
    }
    uint64_t id = gb_codec_get_to(&in, 8, INT32_MAX);
    if (id == 0 || id == peers->options.id || (connection->dialled && id != connection->id)) {
        return "it has another id than expected";
    }
    if (lease_reads != settings->lease_reads ||
        (lease_reads && election_ms != settings->election_ms)) {
        return "with leases, --leader-reads and --election-timeout must be the same on all nodes";
    }
    for (unsigned i = 0; i < GB_PEERS_LINKS && !connection->dialled; i++) {
        struct connection *older = &peers->connections[i];
        older->link.broken |= older->link.fd >= 0 && older->id == id && !older->dialled;
    }
    connection->id = id;
    connection->greeted = true;
    return NULL;
}

static void accept_some(struct gb_peers *peers)
{
    for (unsigned i = 0; i < GB_KV_MEMBERS_MAX; i++) {
        struct sockaddr_storage from;
        socklen_t len = sizeof(from);
        char host[GB_KV_ADDRESS_MAX] = "a client";
        int fd = accept4(peers->listen_fd, (void *)&from, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0) {
            return;
        }
        (void)getnameinfo((void *)&from, len, host, sizeof(host), NULL, 0, NI_NUMERICHOST);
        add_connection(peers, fd, 0, host);
    }
}

/* Of several addresses of a name, each attempt takes another. */
static void connect_found(struct gb_peers *peers, const struct lookup *lookup)
{
    unsigned count = 0;
    const struct addrinfo *address = lookup->found;
    for (const struct addrinfo *each = lookup->found; each != NULL; each = each->ai_next) {
        address = peers->attempts % ++count == 0 ? each : address;
    }
    peers->attempts += count > 1;
    if (!is_allowed(peers, address)) {
        warn(peers, lookup->host, needs_tls);
        return;
    }
    int fd = open_socket(address);
    if (fd >= 0 &&
        (connect(fd, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS)) {
        add_connection(peers, fd, lookup->id, lookup->host);
    } else if (fd >= 0) {
        (void)close(fd);
    }
}

static bool is_dialled(const struct gb_peers *peers, uint64_t id)
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        const struct connection *connection = &peers->connections[i];
        if (connection->link.fd >= 0 && connection->dialled && connection->id == id) {
            return true;
        }
    }
    return false;
}

static void dial(struct gb_peers *peers)
{
    int rc = 0;
    if (gb_errand_take(&peers->resolver, &rc) && rc != 0) {
        warn(peers, peers->lookup.host, gai_strerror(rc));
    } else if (!peers->resolver.busy && peers->lookup.found != NULL) {
        connect_found(peers, &peers->lookup);
        freeaddrinfo(peers->lookup.found);
        peers->lookup.found = NULL;
    }
    unsigned next = peers->members.count;
    for (unsigned i = 0; i < peers->members.count && !peers->resolver.busy; i++) {
        uint64_t id = peers->members.list[i].id;
        if (id != peers->options.id && peers->now_ms >= peers->dial_at_ms[i] &&
            !is_dialled(peers, id) &&
            (next == peers->members.count || peers->dial_at_ms[i] < peers->dial_at_ms[next])) {
            next = i;
        }
    }
    if (next < peers->members.count) {
        peers->dial_at_ms[next] = peers->now_ms + peers->options.settings->election_ms / 10;
        peers->lookup.id = peers->members.list[next].id;
        split_address(&peers->lookup, peers->members.list[next].peer);
        gb_errand_begin(&peers->resolver);
    }
}

/* ---- life ---------------------------------------------------------------------------------- */

static int load_identity(struct gb_peers *peers, struct goblin_error *error)
{
    const struct gb_cluster_options *settings = peers->options.settings;
    struct gb_link_identity *old = peers->identity;
    if (settings->peer_cert == NULL) {
        return 0;
    }
    int rc = gb_link_load_identity(&peers->identity, settings->peer_cert, settings->peer_key,
                                   settings->peer_ca, error);
    gb_link_release_identity(rc < 0 ? NULL : old);
    return rc;
}

int gb_peers_create(struct gb_peers **out, const struct gb_peers_options *options,
                    struct goblin_error *error)
{
    struct gb_peers *peers = calloc(1, sizeof(*peers));
    if (peers == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    peers->options = *options;
    peers->listen_fd = -1;
    peers->resolver =
        (struct gb_errand){.run = resolve, .arg = &peers->lookup, .wake_fd = options->wake_fd};
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        peers->connections[i].link.fd = -1;
    }
    int rc = load_identity(peers, error);
    rc = rc < 0 ? rc : open_listener(peers, error);
    rc = rc < 0 ? rc : gb_errand_start(&peers->resolver, "goblin-names");
    if (rc < 0) {
        gb_peers_destroy(peers);
        return rc;
    }
    *out = peers;
    return GOBLIN_OK;
}

void gb_peers_destroy(struct gb_peers *peers)
{
    if (peers == NULL) {
        return;
    }
    gb_errand_stop(&peers->resolver);
    if (peers->lookup.found != NULL) {
        freeaddrinfo(peers->lookup.found);
    }
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        if (peers->connections[i].link.fd >= 0) {
            gb_link_close(&peers->connections[i].link);
        }
    }
    if (peers->listen_fd >= 0) {
        (void)close(peers->listen_fd);
    }
    gb_link_release_identity(peers->identity);
    free(peers);
}

void gb_peers_reload(struct gb_peers *peers)
{
    struct goblin_error error;
    if (load_identity(peers, &error) < 0) {
        peers->options.warn(peers->options.arg, error.text);
    }
}

void gb_peers_set_members(struct gb_peers *peers, const struct gb_kv_members *members)
{
    peers->members = *members;
}

/* ---- a round ------------------------------------------------------------------------------- */

void gb_peers_watch(struct gb_peers *peers, struct pollfd fds[GB_PEERS_FDS])
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        const struct gb_link *link = &peers->connections[i].link;
        fds[i] = (struct pollfd){.fd = link->fd, .events = gb_link_events(link)};
    }
    fds[GB_PEERS_LINKS] = (struct pollfd){.fd = peers->listen_fd, .events = POLLIN};
}

void gb_peers_read(struct gb_peers *peers, const struct pollfd fds[GB_PEERS_FDS], int64_t now_ms)
{
    int64_t patience_ms = DEAD_ELECTIONS * (int64_t)peers->options.settings->election_ms;
    peers->now_ms = now_ms;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct connection *connection = &peers->connections[i];
        if ((fds[i].revents & ~POLLOUT) != 0) {
            gb_link_read(&connection->link);
        } else if (connection->link.fd >= 0 && !connection->greeted) {
            connection->link.broken |= now_ms - connection->since_ms >= patience_ms;
        }
    }
    if (fds[GB_PEERS_LINKS].revents != 0) {
        accept_some(peers);
    }
    dial(peers);
}

void gb_peers_deliver(struct gb_peers *peers)
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct connection *connection = &peers->connections[i];
        struct gb_link *link = &connection->link;
        struct goblin_slice frame;
        while (
            link->why == NULL &&
            gb_link_next(link, connection->greeted ? GB_MESSAGE_BYTES_MAX : GREETING_MAX, &frame)) {
            if (!connection->greeted) {
                link->why = take_greeting(peers, connection, frame);
            } else if (!peers->options.receive(peers->options.arg, connection->id, frame)) {
                link->why = "it sent a malformed message";
            }
        }
    }
}

bool gb_peers_flush(struct gb_peers *peers)
{
    bool relieved = false;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct gb_link *link = &peers->connections[i].link;
        if (link->fd < 0) {
            continue;
        }
        bool full = gb_link_unsent(link) >= ROOM_BYTES;
        gb_link_flush(link);
        relieved |= full && gb_link_unsent(link) < ROOM_BYTES;
        if (link->why != NULL) {
            warn(peers, peers->connections[i].host, link->why);
        }
        if (link->broken || link->why != NULL) {
            gb_link_close(link);
        }
    }
    return relieved;
}

/* Both sides prefer the connection that the lower id dialled, so acknowledgements ride on data. */
static struct gb_link *find_link(struct gb_peers *peers, uint64_t to)
{
    struct gb_link *found = NULL;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct connection *connection = &peers->connections[i];
        if (connection->id == to && connection->link.fd >= 0 && connection->greeted &&
            !connection->link.broken &&
            (found == NULL || connection->dialled == (peers->options.id < to))) {
            found = &connection->link;
        }
    }
    return found;
}

bool gb_peers_can_send(struct gb_peers *peers, uint64_t to)
{
    const struct gb_link *link = find_link(peers, to);
    return link != NULL && gb_link_unsent(link) < ROOM_BYTES;
}

void gb_peers_send(struct gb_peers *peers, uint64_t to, struct goblin_slice header,
                   struct goblin_slice body)
{
    struct gb_link *link = find_link(peers, to);
    if (link != NULL && gb_link_unsent(link) < UNSENT_MAX) {
        gb_link_queue(link, header, body);
    }
}
