/*
 * The nodes that a client knows, and the choice of a node for each attempt.
 *
 * The list starts with the configured servers and grows by the members that the Router call
 * returns. The client keeps a guess of the leader, follows the hints in NOT_LEADER responses, and
 * moves to the next node after a failure. With GOBLIN_CLIENT_BALANCED it uses only the configured
 * servers.
 */
#include <errno.h>
#include <stdio.h>

#include "base/address.h"
#include "base/explain.h"
#include "client/client.h"
#include "generated/goblin_kv.pb-c.h"

#define AVOID_MS       500   /* after a node fails, hints that name it are ignored this long */
#define RETURN_MS      30000 /* until stale reads return to the first server after it failed */
#define ROUTE_PAUSE_MS 1000  /* minimum time between Router calls caused by redirects */
#define REFRESH_MS     5000  /* time between Router calls while nothing fails */

static void init_channel(struct goblin_client *client, size_t node, const char *address)
{
    gb_channel_init(&client->channels[node], address, client->credentials);
    client->channels[node].ping_timeout_ms = client->options.attempt_ms;
    client->channels[node].insecure = (client->options.flags & GOBLIN_CLIENT_INSECURE) != 0;
}

int gb_nodes_init(struct goblin_client *client, struct goblin_error *error)
{
    const char *at = client->options.servers != NULL ? client->options.servers : "";
    do {
        char address[GB_TRANSPORT_ADDRESS_MAX];
        at += strspn(at, " \t");
        size_t len = strcspn(at, ", \t");
        (void)snprintf(address, sizeof(address), "%.*s", (int)len, at);
        at += len + strspn(at + len, " \t");
        struct gb_address parts;
        if (len >= sizeof(address) || !gb_address_split(&parts, address, len) ||
            parts.host_len == 0 || parts.port[0] == '\0' || (*at != ',' && *at != '\0') ||
            parts.port[strspn(parts.port, "0123456789")] != '\0' ||
            client->node_count == GB_CLIENT_SERVERS_MAX) {
            return gb_explain_fail(error, -EINVAL,
                                   "servers: \"%s\": expected 1 to 16 of HOST:PORT, with commas",
                                   address);
        }
        init_channel(client, client->node_count++, address);
    } while (*at++ == ',');
    client->server_count = client->node_count;
    return GOBLIN_OK;
}

void gb_nodes_copy(struct goblin_client *to, const struct goblin_client *from)
{
    for (size_t i = 0; i < from->node_count; i++) {
        init_channel(to, i, from->channels[i].address);
        to->nodes[i] = from->nodes[i];
    }
    to->node_count = from->node_count;
    to->leader = from->leader;
    to->nearest = from->nearest;
}

uint64_t gb_nodes_parse_id(ProtobufCBinaryData text)
{
    uint64_t id = 0;
    for (size_t i = 0; i < text.len && text.data[i] != '@'; i++) {
        if (text.data[i] < '0' || text.data[i] > '9' || i >= 10) {
            return 0;
        }
        id = id * 10 + (uint64_t)(text.data[i] - '0');
    }
    return id;
}

/* ---- members ------------------------------------------------------------------------------- */

/* Returns the index of the node with this address, adding the node if necessary. A new node reuses
 * the entry of an unconnected former member, if there is one. Returns GB_CLIENT_NODES_MAX if the
 * table is full. */
static size_t find_or_add_node(struct goblin_client *client, const char *address)
{
    size_t free_index = client->node_count;
    for (size_t i = 0; i < client->node_count; i++) {
        if (strcmp(client->channels[i].address, address) == 0) {
            return i;
        }
        if (i >= client->server_count && client->nodes[i].id == 0 &&
            client->channels[i].connections == NULL) {
            free_index = i;
        }
    }
    if (free_index < GB_CLIENT_NODES_MAX) {
        init_channel(client, free_index, address);
        client->nodes[free_index] = (struct gb_client_node){};
        if (free_index == client->node_count) {
            client->node_count++;
        }
    }
    return free_index;
}

/* Adds a member given as "ID@HOST:PORT". Skips it if the text is malformed or a table is full. */
static void add_member(struct goblin_client *client, ProtobufCBinaryData text, uint64_t leader_id)
{
    char address[GB_TRANSPORT_ADDRESS_MAX];
    uint64_t id = gb_nodes_parse_id(text);
    const uint8_t *at = id != 0 ? memchr(text.data, '@', text.len) : NULL;
    if (at == NULL || text.len >= sizeof(address) || client->member_count == GB_CLIENT_NODES_MAX) {
        return;
    }
    (void)snprintf(address, sizeof(address), "%.*s", (int)(text.data + text.len - at - 1),
                   (const char *)at + 1);
    size_t node = find_or_add_node(client, address);
    if (node == GB_CLIENT_NODES_MAX) {
        return;
    }
    client->nodes[node].id = id;
    client->members[client->member_count++] =
        (struct goblin_client_member){id, client->channels[node].address, id == leader_id};
    if (id == leader_id && !gb_client_is_balanced(client) &&
        client->nodes[node].avoid_until_ms <= gb_client_now_ms()) {
        client->leader = node;
    }
}

/* Replaces the member list with that of a Router response. Returns the number of members, or
 * -EPROTO. */
static int update_members(struct goblin_client *client,
                          const Goblin__Proto__Router__Response *message)
{
    const Goblin__Proto__Placement *placement =
        message->routeinfo != NULL ? message->routeinfo->placementinfo : NULL;
    if (placement == NULL || placement->allclusters == NULL ||
        placement->allclusters->n_clusters != 1) {
        return gb_client_fail(client, -EPROTO);
    }
    const Goblin__Proto__Cluster__ClusterAddress *cluster = placement->allclusters->clusters[0];
    client->member_count = 0;
    for (size_t i = 0; i < client->node_count; i++) {
        client->nodes[i].id = 0;
    }
    for (size_t i = 0; i < cluster->n_servers; i++) {
        add_member(client, cluster->servers[i]->hostname,
                   gb_nodes_parse_id(message->header->leaderhint));
    }
    return (int)client->member_count;
}

static void on_route_done(struct gb_client_call *call, int status,
                          struct gb_client_response *response)
{
    struct goblin_client *client = call->client;
    client->route_pending = false;
    if (response != NULL) {
        client->route_status = update_members(client, response->message);
    } else {
        client->route_status = status;
    }
    goblin_client_answer_free(response != NULL ? &response->answer : NULL);
}

/* Starts a Router call, unless one is pending. */
static void request_route(struct goblin_client *client, bool any_node)
{
    static const unsigned char empty[GB_RPC_PREFIX_BYTES];
    if (client->route_pending) {
        return;
    }
    client->route_call = (struct gb_client_call){
        .attempt = {.path = "/goblin.proto.KVManager/Router", .request = {empty, sizeof(empty)}},
        .response_type = &goblin__proto__router__response__descriptor,
        .any_node = any_node,
        .done = on_route_done,
    };
    client->next_route_ms = gb_client_now_ms() + ROUTE_PAUSE_MS;
    client->route_status = gb_retry_start(client, &client->route_call);
    client->route_pending = client->route_status >= 0;
}

int goblin_client_members(struct goblin_client *client)
{
    if (client->polling) {
        return gb_client_fail(client, -EDEADLK);
    }
    request_route(client, true);
    while (client->route_pending) {
        (void)goblin_client_poll(client, -1);
    }
    return client->route_status;
}

int64_t gb_nodes_refresh(struct goblin_client *client)
{
    if (client->calls == NULL || client->route_pending || client->next_route_ms == 0 ||
        client->next_route_ms == INT64_MAX || gb_client_is_balanced(client)) {
        return INT64_MAX;
    }
    /* The last Router call started at next_route_ms - ROUTE_PAUSE_MS. */
    int64_t due_ms = client->next_route_ms - ROUTE_PAUSE_MS + REFRESH_MS;
    if (gb_client_now_ms() < due_ms) {
        return due_ms;
    }
    request_route(client, false); /* to the leader, whose connection is already open */
    return INT64_MAX;
}

const struct goblin_client_member *goblin_client_member(const struct goblin_client *client,
                                                        size_t index)
{
    return index < client->member_count ? &client->members[index] : NULL;
}

/* ---- choosing a node ------------------------------------------------------------------------ */

size_t gb_nodes_choose(struct goblin_client *client, bool any_node)
{
    /* Fetch the members early, because the only configured server may be the node that fails. */
    if (!any_node && client->next_route_ms == 0 && !gb_client_is_balanced(client)) {
        request_route(client, true);
    }
    /* The first server is the nearest, so return to it some time after its failure. */
    if (any_node && client->nearest != 0 &&
        client->nodes[0].avoid_until_ms + RETURN_MS <= gb_client_now_ms()) {
        client->nearest = 0;
    }
    return any_node ? client->nearest : client->leader;
}

static size_t next_node(const struct goblin_client *client, size_t node)
{
    size_t count = gb_client_is_balanced(client) ? client->server_count : client->node_count;
    return node + 1 < count ? node + 1 : 0;
}

void gb_nodes_failed(struct goblin_client *client, size_t node)
{
    client->nodes[node].avoid_until_ms = gb_client_now_ms() + AVOID_MS;
    /* A load balancer may direct a new connection to another node. */
    if (gb_client_is_balanced(client)) {
        gb_channel_retire(&client->channels[node]);
    }
    if (client->leader == node) {
        client->leader = next_node(client, node);
    }
    if (client->nearest == node) {
        client->nearest = next_node(client, node);
    }
}

void gb_nodes_redirect(struct goblin_client *client, size_t node, uint64_t leader_id)
{
    if (gb_client_is_balanced(client)) {
        gb_nodes_failed(client, node);
        return;
    }
    int64_t now_ms = gb_client_now_ms();
    size_t hinted = 0;
    while (hinted < client->node_count &&
           (leader_id == 0 || client->nodes[hinted].id != leader_id)) {
        hinted++;
    }
    /* Follow the hint, unless it names an unknown node, the sender or a node that has just
     * failed. */
    if (hinted < client->node_count && hinted != node &&
        client->nodes[hinted].avoid_until_ms <= now_ms) {
        client->leader = hinted;
    } else if (client->leader == node) {
        client->leader = next_node(client, node);
    }
    if (now_ms >= client->next_route_ms) {
        request_route(client, true);
    }
}
