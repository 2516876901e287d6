/*
 * The benchmark's driver for Goblin. It runs `goblin serve --cluster` and sends requests through
 * libgoblin-client.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include <goblin-client.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "bench/cluster/scale.h"
#include "bench/util/process.h"
#include "bench/util/scratch.h"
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
    struct gb_net_argv init = {};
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
    if (nodes->event_case == GB_CBENCH_WATCH_START) {
        char memcache[GB_CBENCH_ADDRESS_TEXT];
        gb_net_argv_add(argv, "--memcache=%s",
                        gb_cbench_address(memcache, id, GB_SCALE_MEMCACHE_PORT));
    } else {
        gb_net_argv_add(argv, "--threads=1"); /* all load arrives over one connection */
    }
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
        if (response->events[i]->kind == GOBLIN__V1__EVENT__KIND__SYNCED) {
            *synced = true;
        }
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

/* ---- the scale cases ----------------------------------------------------------------------- */

static int put_batch(void *client, struct gb_cbench_request *request, size_t count)
{
    struct goblin_client_op ops[GB_SCALE_BATCH_KEYS];
    for (size_t i = 0; i < count; i++) {
        ops[i] = (struct goblin_client_op){.kind = GOBLIN_CLIENT_PUT,
                                           .key = gb_scale_part(request->key, i, count),
                                           .value = gb_scale_part(request->value, i, count)};
    }
    const struct goblin_client_request batch = {.ops = ops, .op_count = count};
    return goblin_client_submit(client, &batch, on_response, request);
}

static bool is_current(unsigned id)
{
    const struct goblin_slice empty = {NULL, 0};
    char response[GB_CBENCH_RESPONSE_TEXT];
    struct goblin_error error;
    return gb_cbench_http(id, "GET /readyz", empty, response, &error) == 200 &&
           gb_cbench_http(id, "GET /absent", empty, response, &error) == 404;
}

static int force_copy(struct gb_scale_run *run, unsigned id)
{
    char store[PATH_MAX + 16];
    (void)snprintf(store, sizeof(store), "%s/data/data", run->nodes->servers[id].dir);
    int rc = gb_scratch_remove(store);
    return rc < 0 ? gb_explain_fail(&run->error, rc, "cannot remove the data of node %u", id) : 0;
}

/* Counts and discards the bytes of `fd`. Returns whether they ended in time. */
static bool drain(int fd, int64_t until_ns, uint64_t *bytes)
{
    char buffer[64 * GB_KIB];
    while (!gb_scale_is_late(until_ns)) {
        if (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 100) > 0) {
            ssize_t len = read(fd, buffer, sizeof(buffer));
            if (len <= 0) {
                return len == 0;
            }
            *bytes += (uint64_t)len;
        }
    }
    return false;
}

static int backup(struct gb_scale_run *run, uint64_t *bytes)
{
    char address[GB_CBENCH_ADDRESS_TEXT];
    struct gb_net_argv argv = {};
    int ends[2];
    pid_t pid = 0;
    gb_net_argv_add(&argv, "%s", run->nodes->program);
    gb_net_argv_add(&argv, "cluster");
    gb_net_argv_add(&argv, "backup");
    gb_net_argv_add(&argv, "-");
    gb_net_argv_add(&argv, "--server=%s",
                    gb_cbench_address(address, run->nodes->leader, GB_CBENCH_HTTP_PORT));
    if (pipe2(ends, O_CLOEXEC) < 0) {
        return gb_explain_fail(&run->error, -EIO, "pipe: %s", strerror(errno));
    }
    const struct gb_process process = {
        .arguments = argv.words, .variable = "no_proxy=*", .out = ends[1]};
    int rc = gb_process_start(&process, &pid);
    (void)close(ends[1]);
    bool is_late = rc == 0 && !drain(ends[0], gb_scale_deadline(run), bytes);
    if (is_late) {
        (void)kill(pid, SIGKILL);
    }
    (void)close(ends[0]);
    if (rc < 0 || gb_process_wait(pid) != 0) {
        return gb_explain_fail(&run->error, -EIO, "goblin cluster backup %s",
                               is_late ? "did not end within --timeout" : "failed");
    }
    return 0;
}

static void on_watch_event(void *arg, const struct goblin_client_event *event)
{
    struct gb_scale_watch *watch = arg;
    if (event->status == GOBLIN_CLIENT_SYNCED) {
        watch->synced_ns = gb_now_ns();
    } else if (event->status < 0) {
        gb_explain_set(&watch->error, "%s", goblin_client_strerror(event->status));
    } else {
        gb_scale_digest_add(&watch->received, event->key, event->value.len);
    }
}

static void sync_prefix(struct gb_scale_watch *watch)
{
    const struct goblin_client_prefix prefix = {.prefix = {watch->prefix, strlen(watch->prefix)}};
    struct goblin_client_watch *handle = NULL; /* freed with the client */
    int rc = goblin_client_watch_prefix(&handle, watch->connection, &prefix, on_watch_event, watch);
    if (rc < 0) {
        gb_explain_set(&watch->error, "%s", goblin_client_strerror(rc));
    }
    while (watch->synced_ns == 0 && watch->error.text[0] == '\0' &&
           !gb_scale_is_late(watch->until_ns)) {
        poll_client(watch->connection, 500);
    }
}

static const struct gb_scale_driver scale_driver = {
    .put_batch = put_batch,
    .is_current = is_current,
    .force_copy = force_copy,
    .backup = backup,
    .sync = sync_prefix,
    .copy_begun_metric = "goblin_cluster_copy_received_bytes_total",
    .copies_metric = "goblin_cluster_copies_total",
};

const struct gb_cbench_system gb_cbench_goblin = {
    .prepare = prepare,
    .find_leader = find_leader,
    .term = get_term,
    .range = {"/goblin.v1.Coordination/Range", encode_range, count_entries},
    .watch = {"/goblin.v1.Coordination/WatchPrefix", encode_watch, count_events},
    .scale = &scale_driver,
    .connect = connect_to,
    .submit = submit,
    .poll = poll_client,
    .close = close_client,
};
