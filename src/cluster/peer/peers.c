/* Listens for other nodes, dials them, exchanges greetings, and picks a connection per message. */
#include "cluster/peer/peers.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "cluster/peer/link.h"
#include "cluster/peer/warning.h"

/* Election timeouts without a TCP ACK, or without a greeting, until a connection is closed. */
#define DEAD_ELECTIONS 3
#define LINE_BYTES     1024u

enum origin {
    ORIGIN_ACCEPTED,
    ORIGIN_DIALLED,
    ORIGIN_OUTDATED, /* dialled at the member's former address; used until the new address works */
};

struct peer_connection {
    struct gb_link link; /* `link.fd` is -1 in an unused slot */
    uint64_t id; /* the peer's id; 0 for an incoming connection until its greeting is accepted */
    enum origin origin;
    struct gb_greeting greeting; /* the peer's greeting; `sender.format` is 0 until it arrives */
    bool greeted;                /* the peer's greeting has been accepted */
    /* The node knows no other incarnation under the peer's id. */
    bool trusted;
    size_t partial_bytes; /* gb_link_progress at the last gb_peers_deliver */
    int64_t since_ms;
    /* The name that was dialled, or the numeric address of an incoming connection. */
    char host[GB_KV_ADDRESS_MAX];
};

/* Another member, which this node dials. */
struct target {
    struct gb_kv_member member;
    int64_t dialled_ms; /* when the last attempt began */
    unsigned attempts;
    struct gb_name_lookup *lookup; /* NULL: no lookup is in progress */
    /* For the log: the IP address of its name. Empty if it has no name or the lookup failed. */
    char resolved[INET6_ADDRSTRLEN];
    /* Where the member was when it was last reached. */
    enum { SITE_UNKNOWN, SITE_THIS_HOST, SITE_OTHER_HOST } site;
    struct gb_warning warning;
};

struct gb_peers {
    struct gb_peers_options options;
    struct gb_link_identity *identity;
    struct gb_link_group group;
    int listen_fd;
    int64_t now_ms;
    unsigned target_count;
    struct target targets[GB_KV_MEMBERS_MAX];
    /* Rate limits for the warnings about connections that belong to no target. */
    struct gb_warning other_warnings[GB_WARNING_TABLE_SIZE];
    struct peer_connection connections[GB_PEERS_LINKS];
};

static int64_t timeout_ms(const struct gb_peers *peers)
{
    return DEAD_ELECTIONS * (int64_t)peers->options.settings->election_ms;
}

static int64_t redial_ms(const struct gb_peers *peers)
{
    return peers->options.settings->election_ms / 10;
}

static struct target *find_target(struct gb_peers *peers, uint64_t id)
{
    for (unsigned i = 0; i < peers->target_count; i++) {
        if (peers->targets[i].member.id == id) {
            return &peers->targets[i];
        }
    }
    return NULL;
}

/* ---- reporting failures --------------------------------------------------------------------- */

static void log_unreachable(struct gb_peers *peers, struct target *target, const char *why)
{
    char text[LINE_BYTES];
    bool named = target->resolved[0] != '\0';
    if (gb_warning_raise(&target->warning, why, peers->now_ms)) {
        (void)snprintf(text, sizeof(text), "cannot reach node %llu at %s%s%s%s: %s",
                       (unsigned long long)target->member.id, target->member.peer,
                       named ? " (" : "", target->resolved, named ? ")" : "", why);
        peers->options.log(peers->options.arg, GOBLIN_LOG_WARN, text);
    }
}

static void report_unreachable(struct gb_peers *peers, struct target *target, const char *why)
{
    peers->options.on_dial_result(peers->options.arg, target->member.id, NULL, why);
    log_unreachable(peers, target, why);
}

static void report_reached(struct gb_peers *peers, struct target *target)
{
    char text[LINE_BYTES];
    if (gb_warning_clear(&target->warning)) {
        (void)snprintf(text, sizeof(text), "node %llu at %s is reachable again",
                       (unsigned long long)target->member.id, target->member.peer);
        peers->options.log(peers->options.arg, GOBLIN_LOG_INFO, text);
    }
}

/* Reports why a connection is being closed. An established connection that simply ends is not
 * reported; if the next attempt fails, that attempt gives the reason. */
static void report_broken(struct gb_peers *peers, const struct peer_connection *connection)
{
    const struct gb_link *link = &connection->link;
    struct target *target =
        connection->origin == ORIGIN_DIALLED ? find_target(peers, connection->id) : NULL;
    /* The peer's greeting arrived, but this node did not accept it. */
    bool refused = connection->greeting.sender.format != 0 && !connection->greeted;
    GB_DEV_ASSERT(!refused || link->why != NULL);
    bool ended = link->error == 0 || link->error == ECONNRESET || link->error == EPIPE;
    char text[LINE_BYTES];
    if (target == NULL && link->why != NULL) {
        (void)snprintf(text, sizeof(text), "no connection with %s: %s", connection->host,
                       link->why);
        if (gb_warning_raise_in_table(peers->other_warnings, text, peers->now_ms)) {
            peers->options.log(peers->options.arg, GOBLIN_LOG_WARN, text);
        }
    } else if (target != NULL && refused) {
        peers->options.on_dial_result(peers->options.arg, connection->id, &connection->greeting,
                                      link->why);
        log_unreachable(peers, target, link->why);
    } else if (target != NULL && (link->why != NULL || !ended)) {
        report_unreachable(peers, target, link->why != NULL ? link->why : strerror(link->error));
    } else if (target != NULL && !connection->greeted) {
        report_unreachable(peers, target,
                           "it closed the connection without a greeting: it is stopping, or "
                           "refuses this node's certificate, or only one side uses TLS");
    }
}

/* ---- addresses ----------------------------------------------------------------------------- */

/* Returns whether peers may use this address. Without TLS or --peer-plain, only loopback is. */
static bool is_allowed(const struct gb_cluster_options *settings, const struct addrinfo *address)
{
    return settings->peer_cert != NULL || settings->peer_plain ||
           gb_lookup_is_loopback(address->ai_addr);
}

/* Returns whether the connected socket leads to another host. A connection to one of this host's
 * own addresses has that same address at both ends. */
static bool is_remote(int fd)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } near = {.v6 = {.sin6_port = 0}}, far = near;
    socklen_t len = sizeof(near);
    if (getsockname(fd, &near.any, &len) != 0 || getpeername(fd, &far.any, &len) != 0) {
        return false;
    }
    /* Ignore the port, which has the same offset in both families. */
    near.v4.sin_port = far.v4.sin_port;
    return !gb_lookup_is_loopback(&far.any) && memcmp(&near.any, &far.any, len) != 0;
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

/* Returns a socket bound to the first address in `lookup`, or an error that names `address`. */
static int bind_address(const struct gb_cluster_options *settings, const char *address,
                        const struct gb_lookup_result *lookup, struct goblin_error *error)
{
    if (lookup->error != 0) { /* not an error of the option: the name may resolve later */
        return gb_explain_fail(error, -EADDRNOTAVAIL, "peer address %s: %s", address,
                               gai_strerror(lookup->error));
    }
    if (!is_allowed(settings, lookup->addresses)) {
        return gb_explain_option(error, "peer address %s: %s", address, needs_tls);
    }
    int fd = open_socket(lookup->addresses);
    set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (fd >= 0 && bind(fd, lookup->addresses->ai_addr, lookup->addresses->ai_addrlen) == 0) {
        return fd;
    }
    int rc = gb_explain_fail(error, -errno, "peer address %s: %s; --peer-listen sets another",
                             address, strerror(errno));
    if (fd >= 0) {
        (void)close(fd);
    }
    return rc;
}

int gb_peers_check_address(const struct gb_cluster_options *settings, const char *address,
                           struct goblin_error *error)
{
    struct gb_lookup_result lookup;
    gb_lookup_resolve(&lookup, address);
    int fd = bind_address(settings, address, &lookup, error);
    if (fd >= 0) {
        (void)close(fd);
    }
    if (lookup.error == 0) {
        freeaddrinfo(lookup.addresses);
    }
    return fd >= 0 || fd == -EADDRINUSE ? GOBLIN_OK : fd;
}

int gb_peers_listen(struct gb_peers *peers, const char *address,
                    const struct gb_lookup_result *lookup, struct goblin_error *error)
{
    int fd = bind_address(peers->options.settings, address, lookup, error);
    if (fd < 0) {
        return fd;
    }
    if (listen(fd, GB_PEERS_LINKS) != 0) {
        int rc = gb_explain_fail(error, -errno, "peer address %s: %s", address, strerror(errno));
        (void)close(fd);
        return rc;
    }
    if (peers->listen_fd >= 0) {
        (void)close(peers->listen_fd);
    }
    peers->listen_fd = fd;
    return GOBLIN_OK;
}

struct sockaddr_storage gb_peers_listener(const struct gb_peers *peers)
{
    struct sockaddr_storage address = {.ss_family = AF_UNSPEC};
    socklen_t len = sizeof(address);
    if (peers->listen_fd >= 0) {
        (void)getsockname(peers->listen_fd, (void *)&address, &len);
    }
    return address;
}

static int open_listener(struct gb_peers *peers, struct goblin_error *error)
{
    struct gb_lookup_result lookup;
    gb_lookup_resolve(&lookup, peers->options.listen);
    int rc = gb_peers_listen(peers, peers->options.listen, &lookup, error);
    if (lookup.error == 0) {
        freeaddrinfo(lookup.addresses);
    }
    bool is_elsewhere = rc == -EADDRNOTAVAIL;
    /* If a copy of this node may hold the port, this one must not reach the other members. */
    bool is_taken_by_other = rc == -EADDRINUSE && peers->options.is_only_copy;
    return (is_elsewhere || is_taken_by_other) && peers->options.may_have_moved ? GOBLIN_OK : rc;
}

/* ---- connections --------------------------------------------------------------------------- */

/* Returns a free connection slot, or NULL. If all are in use, closes the oldest incoming connection
 * that has not identified itself, so that unknown clients cannot keep members out. */
static struct peer_connection *claim_slot(struct gb_peers *peers)
{
    struct peer_connection *oldest = NULL;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct peer_connection *connection = &peers->connections[i];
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

static void send_greeting(struct gb_peers *peers, struct gb_link *link)
{
    struct gb_greeting greeting;
    struct gb_outbuf out = {.data = NULL};
    peers->options.fill_greeting(peers->options.arg, &greeting);
    greeting.lease_reads = peers->options.settings->lease_reads;
    greeting.sender.election_ms = peers->options.settings->election_ms;
    gb_greeting_encode(&out, &greeting);
    gb_link_queue(link, gb_codec_slice(&out), (struct goblin_slice){NULL, 0});
    if (out.failed) {
        link->broken = true;
    }
    gb_codec_free(&out);
}

/* Adds a connection for the socket and queues this node's greeting. `id` is the member that was
 * dialled, or 0 for an incoming connection. Closes `fd` if no slot is available. */
static void add_connection(struct gb_peers *peers, int fd, uint64_t id, const char *host)
{
    struct peer_connection *connection = claim_slot(peers);
    if (connection == NULL) {
        (void)close(fd);
        return;
    }
    GB_DEV_ASSERT(connection->link.fd < 0);
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, (int)timeout_ms(peers));
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 2);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 1);
    *connection = (struct peer_connection){
        .id = id, .origin = id != 0 ? ORIGIN_DIALLED : ORIGIN_ACCEPTED, .since_ms = peers->now_ms};
    (void)snprintf(connection->host, sizeof(connection->host), "%s", host);
    gb_link_open(&connection->link, &peers->group, fd, peers->identity,
                 id != 0 ? connection->host : NULL);
    send_greeting(peers, &connection->link);
}

/* Returns why the peer's greeting must be refused, or NULL if it is acceptable. */
static const char *check_greeting(const struct gb_peers *peers,
                                  const struct peer_connection *connection)
{
    const struct gb_cluster_options *settings = peers->options.settings;
    const struct gb_greeting *greeting = &connection->greeting;
    uint64_t id = greeting->sender.id;
    if (greeting->cluster_id == 0) {
        return "it has not created its node yet";
    }
    if (greeting->cluster_id != peers->options.cluster_id) {
        return "it belongs to another cluster";
    }
    if (greeting->sender.format < GB_MESSAGE_FORMAT) {
        return GB_GREETING_TOO_OLD;
    }
    if (id == 0 || id == peers->options.id ||
        (connection->origin != ORIGIN_ACCEPTED && id != connection->id)) {
        return "it has another id than expected";
    }
    if (greeting->lease_reads != settings->lease_reads) {
        return "--leader-reads must be the same on all nodes";
    }
    return NULL;
}

/* Returns whether a new connection replaces an older one to the same node: both are incoming and
 * from the same incarnation, or the new one was dialled and the older one is outdated. */
static bool supersedes(const struct peer_connection *newer, const struct peer_connection *older)
{
    if (newer->origin == ORIGIN_ACCEPTED) {
        return older->origin == ORIGIN_ACCEPTED &&
               older->greeting.sender.incarnation == newer->greeting.sender.incarnation;
    }
    return older->origin == ORIGIN_OUTDATED;
}

/* Handles a connection's first frame. An acceptable greeting establishes the connection and ends
 * those that it supersedes. Returns NULL, or the reason for refusing the peer. */
static const char *handle_greeting(struct gb_peers *peers, struct peer_connection *connection,
                                   struct goblin_slice frame)
{
    GB_DEV_ASSERT(!connection->greeted);
    struct gb_greeting greeting;
    if (!gb_greeting_decode(&greeting, frame)) {
        return "it does not speak the peer protocol";
    }
    connection->greeting = greeting;
    const char *why = check_greeting(peers, connection);
    if (why != NULL) {
        if (connection->origin == ORIGIN_ACCEPTED && peers->options.on_refused != NULL) {
            peers->options.on_refused(peers->options.arg, &greeting);
        }
        return why;
    }
    uint64_t id = greeting.sender.id;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct peer_connection *older = &peers->connections[i];
        if (older->link.fd >= 0 && older->id == id && supersedes(connection, older)) {
            older->link.broken = true;
        }
    }
    connection->id = id;
    connection->greeted = true;
    connection->trusted = peers->options.on_greeting(peers->options.arg, &greeting.sender);
    struct target *target = connection->origin == ORIGIN_DIALLED ? find_target(peers, id) : NULL;
    if (target != NULL) {
        target->site = is_remote(connection->link.fd) ? SITE_OTHER_HOST : SITE_THIS_HOST;
        peers->options.on_dial_result(peers->options.arg, id, &greeting, NULL);
        report_reached(peers, target);
    }
    return NULL;
}

/* Accepts waiting connections, up to a limit for each tick. */
static void accept_connections(struct gb_peers *peers)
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

/* ---- dialling ------------------------------------------------------------------------------ */

/* Returns the address to dial, and sets `resolved`. Attempts rotate through a name's addresses. */
static const struct addrinfo *choose_address(struct target *target,
                                             const struct gb_lookup_result *lookup)
{
    const struct addrinfo *address = lookup->addresses;
    unsigned count = 1;
    GB_ASSERT(address != NULL);
    for (const struct addrinfo *each = address->ai_next; each != NULL; each = each->ai_next) {
        count++;
    }
    for (unsigned skip = target->attempts++ % count; skip > 0 && address->ai_next != NULL; skip--) {
        address = address->ai_next;
    }
    if (getnameinfo(address->ai_addr, address->ai_addrlen, target->resolved,
                    sizeof(target->resolved), NULL, 0, NI_NUMERICHOST) != 0 ||
        strcmp(target->resolved, lookup->host) == 0) {
        target->resolved[0] = '\0';
    }
    return address;
}

/* Starts connecting to the target after its lookup has finished, or reports why it cannot. */
static void connect_resolved(struct gb_peers *peers, struct target *target,
                             const struct gb_lookup_result *lookup)
{
    if (lookup->error != 0) {
        char why[128];
        (void)snprintf(why, sizeof(why), "unknown name (%s)", gai_strerror(lookup->error));
        target->resolved[0] = '\0';
        report_unreachable(peers, target, why);
        return;
    }
    const struct addrinfo *address = choose_address(target, lookup);
    if (!is_allowed(peers->options.settings, address)) {
        report_unreachable(peers, target, needs_tls);
        return;
    }
    int fd = open_socket(address);
    if (fd >= 0 &&
        (connect(fd, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS)) {
        add_connection(peers, fd, target->member.id, lookup->host);
        return;
    }
    report_unreachable(peers, target, strerror(errno));
    if (fd >= 0) {
        (void)close(fd);
    }
}

/* Returns whether an outgoing connection to the member's current address exists, established or
 * not. */
static bool is_dialled(const struct gb_peers *peers, uint64_t id)
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        const struct peer_connection *connection = &peers->connections[i];
        if (connection->link.fd >= 0 && connection->origin == ORIGIN_DIALLED &&
            connection->id == id) {
            return true;
        }
    }
    return false;
}

/* Dials a target without blocking: starts a lookup if an attempt is due and no outgoing
 * connection exists, and connects once the lookup has finished. A slow lookup is reported but
 * keeps running. */
static void dial(struct gb_peers *peers, struct target *target)
{
    if (target->lookup == NULL) {
        if (peers->now_ms - target->dialled_ms < redial_ms(peers) ||
            is_dialled(peers, target->member.id)) {
            return;
        }
        target->dialled_ms = peers->now_ms;
        target->lookup = gb_lookup_create(target->member.peer);
    }
    if (target->lookup == NULL) {
        report_unreachable(peers, target, strerror(ENOMEM));
        return;
    }
    const struct gb_lookup_result *result = gb_lookup_poll(target->lookup);
    if (result != NULL) {
        GB_DEV_ASSERT(!is_dialled(peers, target->member.id));
        connect_resolved(peers, target, result);
        gb_lookup_destroy(target->lookup);
        target->lookup = NULL;
    } else if (peers->now_ms - target->dialled_ms >= timeout_ms(peers) &&
               target->warning.state != GB_WARNING_ACTIVE) {
        report_unreachable(peers, target, "unknown name (the look-up timed out)");
    }
}

/* ---- creating and configuring --------------------------------------------------------------- */

/* Loads or reloads the certificates, if TLS is configured. After an error, the old identity
 * remains. */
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
    peers->group.spill_dir = options->spill_dir;
    peers->listen_fd = -1;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        peers->connections[i].link.fd = -1;
    }
    int rc = load_identity(peers, error);
    if (rc >= 0) {
        rc = open_listener(peers, error);
    }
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
    for (unsigned i = 0; i < peers->target_count; i++) {
        gb_lookup_destroy(peers->targets[i].lookup);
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
        gb_explain_wrap(&error, "the peer certificates are kept as they were");
        peers->options.log(peers->options.arg, GOBLIN_LOG_ERROR, error.text);
    }
}

struct gb_link_expiry gb_peers_expiry(const struct gb_peers *peers)
{
    return peers->identity != NULL ? gb_link_expiry(peers->identity) : (struct gb_link_expiry){};
}

/* Marks the connections dialled to a moved or removed member, and ends the unestablished ones. */
static void outdate_connections(struct gb_peers *peers, uint64_t id)
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct peer_connection *connection = &peers->connections[i];
        if (connection->link.fd >= 0 && connection->origin == ORIGIN_DIALLED &&
            connection->id == id) {
            connection->origin = ORIGIN_OUTDATED;
            if (!connection->greeted) {
                connection->link.broken = true;
            }
        }
    }
}

/* A member whose address is unchanged keeps its target, with its lookup and its warning state. */
void gb_peers_set_members(struct gb_peers *peers, const struct gb_kv_members *members)
{
    for (unsigned i = peers->target_count; i > 0; i--) {
        struct target *target = &peers->targets[i - 1];
        const struct gb_kv_member *member = gb_effect_find_member(members, target->member.id);
        if (member == NULL || strcmp(member->peer, target->member.peer) != 0) {
            outdate_connections(peers, target->member.id);
            gb_lookup_destroy(target->lookup);
            *target = peers->targets[--peers->target_count];
        }
    }
    for (unsigned i = 0; i < members->count; i++) {
        const struct gb_kv_member *member = &members->list[i];
        if (member->id != peers->options.id && find_target(peers, member->id) == NULL) {
            GB_ASSERT(peers->target_count < GB_KV_MEMBERS_MAX);
            peers->targets[peers->target_count++] = (struct target){.member = *member};
        }
    }
}

/* ---- the steps of a tick -------------------------------------------------------------------- */

void gb_peers_fill_pollfds(struct gb_peers *peers, struct pollfd fds[GB_PEERS_FDS])
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        const struct gb_link *link = &peers->connections[i].link;
        fds[i] = (struct pollfd){.fd = link->fd, .events = gb_link_events(link)};
    }
    fds[GB_PEERS_LINKS] = (struct pollfd){.fd = peers->listen_fd, .events = POLLIN};
}

void gb_peers_read(struct gb_peers *peers, const struct pollfd fds[GB_PEERS_FDS], int64_t now_ms)
{
    peers->now_ms = now_ms;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct peer_connection *connection = &peers->connections[i];
        if ((fds[i].revents & ~POLLOUT) != 0) {
            gb_link_read(&connection->link);
        } else if (connection->link.fd >= 0 && !connection->greeted &&
                   now_ms - connection->since_ms >= timeout_ms(peers)) {
            connection->link.broken = true;
            connection->link.error = ETIMEDOUT;
        }
    }
    if (fds[GB_PEERS_LINKS].revents != 0) {
        accept_connections(peers);
    }
    for (unsigned i = 0; i < peers->target_count; i++) {
        dial(peers, &peers->targets[i]);
    }
}

void gb_peers_deliver(struct gb_peers *peers)
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct peer_connection *connection = &peers->connections[i];
        struct gb_link *link = &connection->link;
        struct goblin_slice frame;
        while (link->why == NULL && gb_link_next_frame(link,
                                                       connection->greeted ? GB_MESSAGE_BYTES_MAX
                                                                           : GB_GREETING_BYTES_MAX,
                                                       &frame)) {
            if (!connection->greeted) {
                link->why = handle_greeting(peers, connection, frame);
            } else if (!peers->options.on_message(peers->options.arg, &connection->greeting.sender,
                                                  frame)) {
                link->why = "it sent a malformed message";
            }
        }
        /* Heartbeats queue behind a long message, so its progress shows that the sender lives. */
        size_t partial_bytes = gb_link_progress(link);
        if (connection->greeted && partial_bytes > 0 &&
            partial_bytes != connection->partial_bytes) {
            peers->options.on_partial_message(peers->options.arg, &connection->greeting.sender);
        }
        connection->partial_bytes = partial_bytes;
    }
}

bool gb_peers_flush(struct gb_peers *peers)
{
    bool has_space_again = false;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct gb_link *link = &peers->connections[i].link;
        if (link->fd < 0) {
            continue;
        }
        bool full = gb_link_load(link) != GB_LINK_FREE;
        gb_link_flush(link);
        if (full && gb_link_load(link) == GB_LINK_FREE) {
            has_space_again = true;
        }
        if (link->broken || link->why != NULL) {
            report_broken(peers, &peers->connections[i]);
            gb_link_close(link);
        }
    }
    return has_space_again;
}

static bool is_open(const struct peer_connection *connection)
{
    return connection->link.fd >= 0 && connection->greeted && !connection->link.broken;
}

/* Returns the best connection to node `to`, or NULL. One to the known incarnation ranks highest.
 * Next, both sides prefer the connection that the lower id dialled, so that TCP acknowledgements
 * travel with data. A new connection in the other direction is unused for a short time, while the
 * preferred one may still come up, because switching connections can reorder messages. */
static struct gb_link *find_link(struct gb_peers *peers, uint64_t to)
{
    struct gb_link *found = NULL;
    unsigned best = 0;
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        struct peer_connection *connection = &peers->connections[i];
        bool preferred = (connection->origin != ORIGIN_ACCEPTED) == (peers->options.id < to);
        bool waits = !preferred && peers->now_ms - connection->since_ms < redial_ms(peers) * 3 / 2;
        unsigned rank = connection->trusted ? 3 : 1;
        if (preferred) {
            rank++;
        }
        if (!waits && connection->id == to && is_open(connection) && rank > best) {
            found = &connection->link;
            best = rank;
        }
    }
    return found;
}

bool gb_peers_is_connected(struct gb_peers *peers, uint64_t id)
{
    return find_link(peers, id) != NULL;
}

bool gb_peers_reaches(const struct gb_peers *peers, uint64_t id)
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        const struct peer_connection *connection = &peers->connections[i];
        if (is_open(connection) && connection->origin == ORIGIN_DIALLED && connection->id == id) {
            return true;
        }
    }
    return false;
}

bool gb_peers_any_remote(const struct gb_peers *peers)
{
    for (unsigned i = 0; i < peers->target_count; i++) {
        if (peers->targets[i].site == SITE_OTHER_HOST) {
            return true;
        }
    }
    return false;
}

bool gb_peers_is_dialled_by_any(const struct gb_peers *peers)
{
    for (unsigned i = 0; i < GB_PEERS_LINKS; i++) {
        const struct peer_connection *connection = &peers->connections[i];
        if (is_open(connection) && connection->origin == ORIGIN_ACCEPTED) {
            return true;
        }
    }
    return false;
}

enum gb_link_load gb_peers_load(struct gb_peers *peers, uint64_t to)
{
    const struct gb_link *link = find_link(peers, to);
    return link != NULL ? gb_link_load(link) : GB_LINK_CONGESTED;
}

void gb_peers_send(struct gb_peers *peers, uint64_t to, struct goblin_slice header,
                   struct goblin_slice body)
{
    struct gb_link *link = find_link(peers, to);
    if (link != NULL && gb_link_accepts(link, header)) {
        gb_link_queue(link, header, body);
    }
}
