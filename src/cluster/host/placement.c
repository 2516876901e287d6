/*
 * Checks whether a node listens at its recorded addresses, by resolving each address and comparing
 * the result with the bound sockets.
 */
#include "cluster/host/placement.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cluster/host/node_host.h"
#include "server/grpc/grpc.h"
#include "server/server.h"
#include "server/tls/certs.h"

/* The interval between two lookups of an address, in election timeouts. */
#define RECHECK_ELECTIONS 3
#define CONFLICTS_MAX     4u /* checks that find the peer port in use, until the node exits */
#define LINE_BYTES        1024u

/* ---- socket addresses ---------------------------------------------------------------------- */

/* An IPv4 or IPv6 socket address, in a form that can be compared field by field. */
struct placement_endpoint {
    int family;
    in_port_t port;
    struct in6_addr host; /* an IPv4 address fills the first four bytes */
};

static struct placement_endpoint endpoint_of(const void *address)
{
    struct placement_endpoint endpoint = {.family = ((const struct sockaddr *)address)->sa_family};
    if (endpoint.family == AF_INET) {
        const struct sockaddr_in *v4 = address;
        endpoint.port = v4->sin_port;
        memcpy(&endpoint.host, &v4->sin_addr, sizeof(v4->sin_addr));
    } else if (endpoint.family == AF_INET6) {
        const struct sockaddr_in6 *v6 = address;
        endpoint.port = v6->sin6_port;
        endpoint.host = v6->sin6_addr;
    }
    return endpoint;
}

/* Returns whether the address belongs to this host. Tests that by binding a socket to it, which
 * succeeds only for a local address. */
static bool is_local(const struct addrinfo *address)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } any_port = {.v6 = {.sin6_port = 0}};
    memcpy(&any_port, address->ai_addr, address->ai_addrlen);
    any_port.v4.sin_port = 0; /* the port has the same offset in both families */
    int fd = socket(address->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return true; /* out of descriptors; do not report the address as wrong for that */
    }
    bool local = bind(fd, &any_port.any, address->ai_addrlen) == 0;
    (void)close(fd);
    return local;
}

/* Returns whether the listener accepts connections to one of `addresses`: it is bound either to
 * that address, or to the wildcard address and the address is local. */
static bool listens_at(const struct sockaddr_storage *listener, const struct addrinfo *addresses)
{
    const struct placement_endpoint bound = endpoint_of(listener);
    for (const struct addrinfo *each = addresses; each != NULL; each = each->ai_next) {
        const struct placement_endpoint wanted = endpoint_of(each->ai_addr);
        if (bound.family == wanted.family && bound.port == wanted.port &&
            (memcmp(&bound.host, &wanted.host, sizeof(bound.host)) == 0 ||
             (IN6_IS_ADDR_UNSPECIFIED(&bound.host) && is_local(each)))) {
            return true;
        }
    }
    return false;
}

static bool is_ip_address(const char *host)
{
    struct in6_addr number;
    return inet_pton(AF_INET, host, &number) == 1 || inet_pton(AF_INET6, host, &number) == 1;
}

/* Returns whether the address leads each client to the client's own host: it is a wildcard or
 * loopback address. A name that resolves to loopback here may resolve differently elsewhere. */
static bool means_own_host(const struct gb_lookup_result *lookup)
{
    const struct sockaddr *address = lookup->addresses->ai_addr;
    const struct placement_endpoint endpoint = endpoint_of(address);
    return IN6_IS_ADDR_UNSPECIFIED(&endpoint.host) ||
           (is_ip_address(lookup->host) && gb_lookup_is_loopback(address));
}

/* ---- the server's listeners ---------------------------------------------------------------- */

/* Errors are not logged, because the server reads the same files and logs its own. */
static void load_certificates(struct gb_placement *placement)
{
    const struct gb_grpc_options *options = placement->tls_options;
    struct gb_certs *certs = NULL;
    struct goblin_error error;
    if (options != NULL && gb_certs_load(&certs, options->tls.certificates,
                                         options->tls.certificate_count, &error) >= 0) {
        gb_certs_destroy(placement->certs);
        placement->certs = certs;
    }
}

void gb_placement_reload(struct gb_placement *placement)
{
    if (placement->has_server) {
        load_certificates(placement);
        placement->grpc.due_ms = 0;
    }
}

void gb_placement_set_server(void *arg, struct gb_server *server)
{
    struct gb_placement *placement = arg;
    for (size_t i = 0; i < gb_server_listener_count(server); i++) {
        const struct gb_listener *listener = gb_server_listener(server, i);
        struct gb_lookup_result numeric;
        if (listener->is_unix || strcmp(listener->protocol->name, "grpc") != 0 ||
            placement->grpc_count == GB_PLACEMENT_LISTENERS_MAX) {
            continue;
        }
        placement->is_grpc_confined = placement->is_grpc_confined || listener->is_confined;
        gb_lookup_resolve(&numeric, listener->address);
        if (numeric.error == 0) {
            struct gb_placement_listener *own = &placement->grpc_listeners[placement->grpc_count++];
            memcpy(&own->address, numeric.addresses->ai_addr, numeric.addresses->ai_addrlen);
            own->tls = listener->tls;
            placement->tls_options = listener->tls ? listener->options : placement->tls_options;
            freeaddrinfo(numeric.addresses);
        }
    }
    load_certificates(placement);
    placement->has_server = true;
}

/* ---- checks -------------------------------------------------------------------------------- */

static void end_lookup(struct gb_placement_check *check)
{
    gb_lookup_destroy(check->lookup);
    check->lookup = NULL;
}

/* Advances the periodic lookup of `address`, and resets the check if the address has changed.
 * Returns the result when a lookup has finished, after which the caller must call end_lookup;
 * otherwise returns NULL. */
static const struct gb_lookup_result *poll_lookup(const struct gb_cluster *cluster,
                                                  struct gb_placement_check *check,
                                                  const char *address)
{
    int64_t now_ms = gb_node_host_now_ms();
    if (strcmp(check->address, address) != 0) {
        end_lookup(check);
        *check = (struct gb_placement_check){.result = GB_PLACEMENT_UNCHECKED};
        (void)snprintf(check->address, sizeof(check->address), "%s", address);
    }
    if (check->lookup == NULL && now_ms >= check->due_ms) {
        check->due_ms = now_ms + RECHECK_ELECTIONS * (int64_t)cluster->options.election_ms;
        check->lookup = gb_lookup_create(address);
    }
    const struct gb_lookup_result *result =
        check->lookup != NULL ? gb_lookup_poll(check->lookup) : NULL;
    /* If a name that was correct stops resolving, keep the previous result of the check. */
    if (result != NULL && result->error != 0 && check->result >= GB_PLACEMENT_LOOPBACK) {
        end_lookup(check);
        return NULL;
    }
    return result;
}

/* Logs, subject to the rate limit, that the node does not do `action` at the checked address. */
static void warn_misplaced(const struct gb_cluster *cluster, struct gb_placement_check *check,
                           const char *action, const char *why)
{
    char text[LINE_BYTES];
    if (gb_warning_raise(&check->warning, why, gb_node_host_now_ms())) {
        (void)snprintf(text, sizeof(text), "this node does not %s at its recorded address %s: %s",
                       action, check->address, why);
        gb_node_host_log(cluster, GOBLIN_LOG_WARN, text);
    }
}

/* Returns whether the listener is on loopback, and no other has its port at an outward address. */
static bool is_loopback_only(const struct gb_placement *placement,
                             const struct gb_placement_listener *listener)
{
    for (unsigned i = 0; i < placement->grpc_count; i++) {
        const struct sockaddr_storage *other = &placement->grpc_listeners[i].address;
        if (endpoint_of(other).port == endpoint_of(&listener->address).port &&
            !gb_lookup_is_loopback((const void *)other)) {
            return false;
        }
    }
    return true;
}

/* Returns the best result that any gRPC listener achieves for the resolved address. */
static enum gb_placement_result match_grpc(const struct gb_placement *placement,
                                           const struct gb_lookup_result *lookup)
{
    enum gb_placement_result result = GB_PLACEMENT_WRONG;
    for (unsigned i = 0; i < placement->grpc_count && result != GB_PLACEMENT_RIGHT; i++) {
        const struct gb_placement_listener *listener = &placement->grpc_listeners[i];
        if (!listens_at(&listener->address, lookup->addresses)) {
            continue;
        }
        enum gb_placement_result own = GB_PLACEMENT_RIGHT;
        if (listener->tls && placement->certs != NULL &&
            !gb_certs_cover_host(placement->certs, lookup->host, is_ip_address(lookup->host))) {
            own = GB_PLACEMENT_UNCERTIFIED;
        } else if (is_loopback_only(placement, listener) || means_own_host(lookup)) {
            own = GB_PLACEMENT_LOOPBACK;
        }
        result = own > result ? own : result;
    }
    return result;
}

/* Returns whether the operator has declared, with --grpc-forwarded, that this address leads to this
 * node. */
static bool is_forwarded(const struct gb_cluster *cluster, const char *grpc_address)
{
    const char *forwarded = cluster->options.grpc_forwarded;
    return forwarded != NULL && strcmp(forwarded, grpc_address) == 0;
}

/* Returns whether this node, which has no recorded gRPC address, needs one: it serves gRPC, and
 * clients follow the addresses of other members. They would not find it when it leads. */
static bool needs_grpc_address(const struct gb_cluster *cluster)
{
    bool any_recorded = false;
    for (unsigned i = 0; i < cluster->members.count; i++) {
        if (cluster->members.list[i].grpc[0] != '\0') {
            any_recorded = true;
        }
    }
    return any_recorded && cluster->placement.has_server && cluster->placement.grpc_count > 0;
}

/* Returns whether clients can reach this node at its recorded gRPC address, or it needs none. For
 * an address, the result is false until the first check has finished. */
static bool serves_grpc(struct gb_cluster *cluster, const char *address)
{
    struct gb_placement *placement = &cluster->placement;
    struct gb_placement_check *check = &placement->grpc;
    if (placement->has_server && placement->is_grpc_confined) {
        return true;
    }
    if (address[0] == '\0' || !placement->has_server) {
        return address[0] == '\0' && !needs_grpc_address(cluster);
    }
    if (is_forwarded(cluster, address) && placement->grpc_count > 0) {
        return true;
    }
    const struct gb_lookup_result *lookup = poll_lookup(cluster, check, address);
    if (lookup != NULL) {
        check->result = lookup->error == 0 ? match_grpc(placement, lookup) : GB_PLACEMENT_WRONG;
        if (check->result == GB_PLACEMENT_WRONG) {
            warn_misplaced(cluster, check, "serve gRPC",
                           lookup->error != 0
                               ? gai_strerror(lookup->error)
                               : "change --grpc or --grpc-tls, readdress the member, or "
                                 "give --grpc-forwarded if that address leads here");
        } else if (check->result == GB_PLACEMENT_UNCERTIFIED) {
            warn_misplaced(cluster, check, "serve gRPC",
                           "its --certificate does not name that host; replace the certificate, "
                           "or readdress the member");
        }
        end_lookup(check);
    }
    /* A loopback listener or address suffices only while all members are on this host. */
    if (check->result == GB_PLACEMENT_LOOPBACK && gb_peers_any_remote(cluster->peers)) {
        warn_misplaced(cluster, check, "serve gRPC",
                       "it listens only on loopback, or that is a wildcard or loopback address, "
                       "but other members are on other hosts; correct /etc/hosts, readdress the "
                       "member, or give --grpc or --grpc-tls an address that they reach");
        return false;
    }
    return check->result >= GB_PLACEMENT_LOOPBACK;
}

/* Counts the checks in which a node without a listener finds its peer port in use, and ends the
 * process after several. Until then, the node may learn that it was readdressed. The count restarts
 * while the node is catching up with a leader, because the new address may be yet to come. */
static void count_conflict(struct gb_cluster *cluster, bool is_conflict, const char *why)
{
    struct gb_placement_check *check = &cluster->placement.peer;
    bool is_catching_up = cluster->status.leader != 0 && !cluster->status.ready;
    check->conflicts = is_conflict && !is_catching_up ? check->conflicts + 1 : 0;
    if (check->conflicts == CONFLICTS_MAX) {
        gb_node_host_fail(cluster, why);
    }
}

/* Moves the peer listener to the resolved address, unless it is there already or --peer-listen
 * fixes it. Returns whether the node listens at that address afterwards. */
static bool move_peer_listener(struct gb_cluster *cluster, const struct gb_lookup_result *lookup)
{
    struct gb_placement_check *check = &cluster->placement.peer;
    const struct sockaddr_storage listener = gb_peers_listener(cluster->peers);
    struct goblin_error error;
    if (lookup->error == 0 && listens_at(&listener, lookup->addresses)) {
        return true;
    }
    if (cluster->options.peer_listen != NULL) {
        if (check->result == GB_PLACEMENT_WRONG && !gb_peers_is_dialled_by_any(cluster->peers)) {
            warn_misplaced(cluster, check, "accept peers",
                           "change --peer-listen, or readdress the member");
        }
        return false;
    }
    int rc = gb_peers_listen(cluster->peers, check->address, lookup, &error);
    count_conflict(cluster, rc == -EADDRINUSE && listener.ss_family == AF_UNSPEC, error.text);
    if (rc < 0) {
        warn_misplaced(cluster, check, "accept peers", error.text);
        return false;
    }
    char text[LINE_BYTES];
    (void)snprintf(text, sizeof(text), "now accepting peers at %s", check->address);
    gb_node_host_log(cluster, GOBLIN_LOG_INFO, text);
    return true;
}

/* Returns whether peers can reach this node at its recorded peer address. That address may be
 * forwarded to a different listening address, so an incoming connection from a peer also counts as
 * proof. A sole member has no peers to give that proof; there, --grpc-forwarded is taken to cover
 * the peer address too. */
static bool accepts_peers(struct gb_cluster *cluster, const struct gb_kv_member *self)
{
    struct gb_placement_check *check = &cluster->placement.peer;
    if (cluster->members.count == 1 && cluster->options.peer_listen != NULL &&
        is_forwarded(cluster, self->grpc)) {
        return true;
    }
    const struct gb_lookup_result *lookup = poll_lookup(cluster, check, self->peer);
    if (lookup != NULL) {
        check->result =
            move_peer_listener(cluster, lookup) ? GB_PLACEMENT_RIGHT : GB_PLACEMENT_WRONG;
        end_lookup(check);
    }
    return check->result == GB_PLACEMENT_RIGHT || gb_peers_is_dialled_by_any(cluster->peers);
}

void gb_placement_tick(struct gb_cluster *cluster)
{
    const struct gb_kv_members *members = &cluster->members;
    struct gb_kv_reach reach = {.misplaced = 0};
    for (unsigned i = 0; i < members->count; i++) {
        const struct gb_kv_member *member = &members->list[i];
        if (member->id == cluster->status.id) {
            reach.misplaced |= accepts_peers(cluster, member) ? 0u : GB_KV_MISPLACED_PEER;
            reach.misplaced |= serves_grpc(cluster, member->grpc) ? 0u : GB_KV_MISPLACED_GRPC;
        } else if (!gb_peers_reaches(cluster->peers, member->id)) {
            reach.unreached[reach.unreached_count++] = (uint32_t)member->id;
        }
    }
    gb_node_set_reach(cluster->node, &reach);
}

void gb_placement_fini(struct gb_placement *placement)
{
    end_lookup(&placement->peer);
    end_lookup(&placement->grpc);
    gb_certs_destroy(placement->certs);
    placement->certs = NULL;
}
