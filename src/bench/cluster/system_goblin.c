/*
 * The benchmark's driver for Goblin. It runs `goblin serve --cluster` and sends requests through
 * libgoblin-client.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include <goblin-client.h>

#include "base/bits.h"
#include "base/explain.h"
#include "bench/cluster/cluster.h"
#include "bench/util/process.h"
#include "generated/goblin_coordination.pb-c.h"
#include "rpc/message.h"

/* Runs a command with its standard output discarded, and returns whether it succeeded. The command
 * reports its own errors on standard error. */
static bool run_quietly(const struct gb_net_argv *argv)
{
    const struct gb_process process = {.arguments = argv->words, .out = GB_PROCESS_DEV_NULL};
    return gb_process_run(&process) == 0;
}

/* Runs `goblin cluster init` for node `id`, and appends the arguments of `goblin serve` to
 * `argv`. */
static int prepare(const struct gb_cbench_nodes *nodes, unsigned id, struct gb_net_argv *argv,
                   struct goblin_error *error)
{
    const struct gb_cbench_options *options = nodes->options;
    char peer[GB_CBENCH_ADDRESS_TEXT];
    char grpc[GB_CBENCH_ADDRESS_TEXT];
    struct gb_net_argv init = {0};
    /* Watches may take up to half of the network memory, at about 2 KiB each, and their events need
     * additional memory. */
    uint64_t network_bytes =
        nodes->event_case == GB_CBENCH_WATCHERS ? 32 * GB_MIB + options->watchers * 8192 : 0;
    uint64_t memory_bytes = options->memory_bytes + network_bytes;
    gb_net_argv_add(&init, "%s", nodes->program);
    gb_net_argv_add(&init, "cluster");
    gb_net_argv_add(&init, "init");
    gb_net_argv_add(&init, "%s/data", nodes->servers[id].dir);
    gb_net_argv_add(&init, "--id=%u", id);
    gb_net_argv_add(&init, "--size=%" PRIu64, nodes->size_bytes);
    gb_net_argv_add(&init, "--memory=%" PRIu64, memory_bytes);
    for (unsigned i = 1; i <= options->nodes; i++) {
        gb_net_argv_add(&init, "--member=%u=%s,%s", i,
                        gb_cbench_address(peer, i, GB_CBENCH_PEER_PORT),
                        gb_cbench_address(grpc, i, GB_CBENCH_PORT));
    }
    if (!run_quietly(&init)) {
        return gb_explain_fail(error, -ECHILD, "goblin cluster init failed");
    }
    gb_net_argv_add(argv, "serve");
    gb_net_argv_add(argv, "--cluster=%s/data", nodes->servers[id].dir);
    gb_net_argv_add(argv, "--grpc=%s", gb_cbench_address(grpc, id, GB_CBENCH_PORT));
    gb_net_argv_add(argv, "--memory=%" PRIu64, memory_bytes);
    gb_net_argv_add(argv, "--leader-reads=%s", gb_cbench_mode_names[nodes->leader_reads]);
    gb_net_argv_add(argv, "--threads=1"); /* all load arrives over one connection */
    gb_net_argv_add(argv, "--peer-plain");
    if (network_bytes > 0) {
        gb_net_argv_add(argv, "--network-memory=%" PRIu64, network_bytes);
    } else if (nodes->event_case >= GB_CBENCH_OVERLOAD) {
        /* These cases query the node over HTTP, as get_term does. */
        char http[GB_CBENCH_ADDRESS_TEXT];
        gb_net_argv_add(argv, "--http=%s", gb_cbench_address(http, id, GB_CBENCH_HTTP_PORT));
    }
    return 0;
}

static void *connect_to(const struct gb_cbench_options *options, const char *address)
{
    const struct goblin_client_options settings = {
        .servers = address,
        .attempt_ms = 10000,
        .no_retry_identity = !options->retry_identity,
    };
    struct goblin_client *client = NULL;
    return goblin_client_open(&client, &settings, NULL) == GOBLIN_OK ? client : NULL;
}

static unsigned find_leader(const struct gb_cbench_nodes *nodes)
{
    char address[GB_CBENCH_ADDRESS_TEXT];
    struct goblin_client *client =
        connect_to(nodes->options, gb_cbench_address(address, 1, GB_CBENCH_PORT));
    unsigned leader = 0;
    int count = client != NULL ? goblin_client_members(client) : 0;
    for (int i = 0; i < count; i++) {
        const struct goblin_client_member *member = goblin_client_member(client, (size_t)i);
        leader = member->is_leader ? (unsigned)member->id : leader;
    }
    goblin_client_close(client);
    return leader;
}

/* Returns the term from the node's HTTP status page, or 0 if the request fails. */
static uint64_t get_term(unsigned id)
{
    static const char field[] = "\"term\":";
    char response[GB_CBENCH_RESPONSE_TEXT];
    struct goblin_error error;
    int status =
        gb_cbench_http(id, "GET /_cluster", (struct goblin_slice){NULL, 0}, response, &error);
    const char *at = status == 200 ? strstr(response, field) : NULL;
    return at != NULL ? strtoull(at + strlen(field), NULL, 10) : 0;
}

static size_t encode_range(unsigned char out[GB_CBENCH_PREFIX_REQUEST], struct goblin_slice prefix)
{
    Goblin__V1__RangeRequest request = GOBLIN__V1__RANGE_REQUEST__INIT;
    request.prefix = gb_rpc_bytes(prefix);
    request.limit = GB_CBENCH_PAGE_KEYS;
    gb_rpc_encode(&request.base, out);
    return gb_rpc_encoded_bytes(&request.base);
}

static size_t encode_watch(unsigned char out[GB_CBENCH_PREFIX_REQUEST], struct goblin_slice prefix)
{
    Goblin__V1__WatchPrefixRequest request = GOBLIN__V1__WATCH_PREFIX_REQUEST__INIT;
    request.prefix = gb_rpc_bytes(prefix);
    gb_rpc_encode(&request.base, out);
    return gb_rpc_encoded_bytes(&request.base);
}

static bool is_ok(const Goblin__Proto__ResponseHeader *header)
{
    return header != NULL && header->code == GOBLIN__PROTO__RESPONSE_CODE__OK;
}

static int count_entries(struct goblin_slice bytes, bool *synced)
{
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, bytes.len);
    const Goblin__V1__RangeResponse *page =
        gb_rpc_decode(&arena, &goblin__v1__range_response__descriptor, bytes);
    int count = page != NULL && is_ok(page->header) ? (int)page->n_entries : -1;
    gb_rpc_arena_fini(&arena);
    *synced = false;
    return count;
}

/* Returns the number of events in a watch response, or -1 for an error. Sets *synced if one of them
 * marks the end of the initial contents. */
static int count_events(struct goblin_slice bytes, bool *synced)
{
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, bytes.len);
    const Goblin__V1__WatchPrefixResponse *response =
        gb_rpc_decode(&arena, &goblin__v1__watch_prefix_response__descriptor, bytes);
    int count = response != NULL && is_ok(response->header) ? (int)response->n_events : -1;
    for (int i = 0; i < count; i++) {
        *synced |= response->events[i]->kind == GOBLIN__V1__EVENT__KIND__SYNCED;
    }
    gb_rpc_arena_fini(&arena);
    return count;
}

static void on_response(void *arg, const struct goblin_client_answer *response)
{
    struct gb_cbench_request *request = arg;
    if (response->status == GOBLIN_OK) {
        request->done(request, response->results[0]->status, response->results[0]->value.len, NULL);
    } else {
        request->done(request, -EIO, 0, goblin_client_strerror(response->status));
    }
}

static int submit(void *client, struct gb_cbench_request *request)
{
    static const enum goblin_client_op_kind kinds[] = {
        [GB_CBENCH_PUT] = GOBLIN_CLIENT_PUT,
        [GB_CBENCH_GET] = GOBLIN_CLIENT_GET,
        [GB_CBENCH_GET_STALE] = GOBLIN_CLIENT_GET,
        [GB_CBENCH_REMOVE] = GOBLIN_CLIENT_DELETE,
    };
    const struct goblin_client_op op = {
        .kind = kinds[request->verb], .key = request->key, .value = request->value};
    const struct goblin_client_request client_request = {
        .ops = &op, .op_count = 1, .allow_stale = request->verb == GB_CBENCH_GET_STALE};
    return goblin_client_submit(client, &client_request, on_response, request);
}

static void poll_client(void *client, int timeout_ms)
{
    (void)goblin_client_poll(client, timeout_ms);
}

static void close_client(void *client)
{
    goblin_client_close(client);
}

const struct gb_cbench_system gb_cbench_goblin = {
    .prepare = prepare,
    .find_leader = find_leader,
    .term = get_term,
    .range = {"/goblin.v1.Coordination/Range", encode_range, count_entries},
    .watch = {"/goblin.v1.Coordination/WatchPrefix", encode_watch, count_events},
    .connect = connect_to,
    .submit = submit,
    .poll = poll_client,
    .close = close_client,
};
