/* The nodes that a client knows: the configured servers, and the members that Router names. */
#include <errno.h>
#include <stdio.h>

#include "base/address.h"
#include "base/explain.h"
#include "client/client.h"
#include "generated/goblin_kv.pb-c.h"

#define AVOID_MS       500   /* after a failure, a hint that names the node is not followed */
#define RETURN_MS      30000 /* until stale reads try the first server again */
#define ROUTE_PAUSE_MS 1000  /* between two requests for the members */
#define REFRESH_MS     5000  /* the same, while nothing fails */

static void init_channel(struct goblin_client *client, size_t node, const char *address)
{
    gb_channel_init(&client->channels[node], address, client->credentials);
    client->channels[node].patience_ms = client->options.attempt_ms;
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

/* The node with this address, added if need be; GB_CLIENT_NODES_MAX if there is no room. */
static size_t find_node(struct goblin_client *client, const char *address)
{
    size_t spare = client->node_count;
    for (size_t i = 0; i < client->node_count; i++) {
        if (strcmp(client->channels[i].address, address) == 0) {
            return i;
        }
        if (i >= client->server_count && client->nodes[i].id == 0 &&
            client->channels[i].connections == NULL) {
            spare = i;
        }
    }
    if (spare < GB_CLIENT_NODES_MAX) {
        init_channel(client, spare, address);
        client->nodes[spare] = (struct gb_client_node){0};
        client->node_count += spare == client->node_count;
    }
    return spare;
}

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
    size_t node = find_node(client, address);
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

static int take_route(struct goblin_client *client, const Goblin__Proto__Router__Response *message)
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

static void route_arrived(struct gb_client_call *call, int status,
                          struct gb_client_response *response)
{
    struct goblin_client *client = call->client;
    client->asks_route = false;
    client->route_status = response != NULL ? take_route(client, response->message) : status;
    goblin_client_answer_free(response != NULL ? &response->answer : NULL);
}

static void ask_route(struct goblin_client *client, bool any_node)
{
    static const unsigned char empty[GB_RPC_PREFIX_BYTES];
    if (client->asks_route) {
        return;
    }
    client->route_call = (struct gb_client_call){
        .attempt = {.path = "/goblin.proto.KVManager/Router", .request = {empty, sizeof(empty)}},
        .response_type = &goblin__proto__router__response__descriptor,
        .any_node = any_node,
        .done = route_arrived,
    };
    client->next_route_ms = gb_client_now_ms() + ROUTE_PAUSE_MS;
    client->route_status = gb_retry_start(client, &client->route_call);
    client->asks_route = client->route_status >= 0;
}

int goblin_client_members(struct goblin_client *client)
{
    if (client->polling) {
        return gb_client_fail(client, -EDEADLK);
    }
    ask_route(client, true);
    while (client->asks_route) {
        (void)goblin_client_poll(client, -1);
    }
    return client->route_status;
}

int64_t gb_nodes_refresh(struct goblin_client *client)
{
    if (client->calls == NULL || client->asks_route || client->next_route_ms == 0 ||
        client->next_route_ms == INT64_MAX || gb_client_is_balanced(client)) {
        return INT64_MAX;
    }
    int64_t due_ms = client->next_route_ms - ROUTE_PAUSE_MS + REFRESH_MS;
    if (gb_client_now_ms() < due_ms) {
        return due_ms;
    }
    ask_route(client, false); /* the leader: a connection to it is open */
    return INT64_MAX;
}

const struct goblin_client_member *goblin_client_member(const struct goblin_client *client,
                                                        size_t index)
{
    return index < client->member_count ? &client->members[index] : NULL;
}

/* ---- choosing ------------------------------------------------------------------------------ */

size_t gb_nodes_choose(struct goblin_client *client, bool any_node)
{
    /* The members are learned early: the only configured server may be the one that fails. */
    if (!any_node && client->next_route_ms == 0 && !gb_client_is_balanced(client)) {
        ask_route(client, true);
    }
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
    size_t named = 0;
    while (named < client->node_count && (leader_id == 0 || client->nodes[named].id != leader_id)) {
        named++;
    }
    if (named < client->node_count && named != node &&
        client->nodes[named].avoid_until_ms <= now_ms) {
        client->leader = named;
    } else if (client->leader == node) {
        client->leader = next_node(client, node);
    }
    if (now_ms >= client->next_route_ms) {
        ask_route(client, true);
    }
}
