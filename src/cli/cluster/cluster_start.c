/*
 * `goblin cluster start`: creates or resizes a node as needed, then runs it as `goblin serve`.
 *
 * run_start finds this host in --hosts and builds a command line for `serve`. Creating the node
 * needs the peer options of `serve`, so it happens after that command line has been parsed, in
 * prepare_and_serve.
 */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "cli/cluster/cluster.h"
#include "cli/cluster/cluster_hosts.h"
#include "cli/cluster/cluster_loopback.h"
#include "cli/serve/redis_discovery.h"
#include "cli/serve/serve_listeners.h"
#include "cli/util/mounts.h"

struct start_settings {
    const char *hosts;
    uint64_t id;
    const char *name;
    uint64_t size_bytes;
    uint64_t memory_bytes;
    const char *peer_port;
    const char *grpc_port;
    const char *http_port;
    bool tls;
    const char *redis_port;
    const char *redis_tls_port;
    const char *sentinel_port;
    const char *sentinel_tls_port;
    struct gb_redis_discovery redis_discovery;
};

static const struct gb_option start_options[] = {
    GB_OPTION_ROW(NAME, "hosts", start_settings, hosts, "LIST",
                  "every member's host, as HOST or ID=HOST, between spaces or commas"),
    GB_OPTION_LIMITED(COUNT, "id", start_settings, id, 1, INT32_MAX, "ID",
                      "this node's id (default: that of the entry with this host's name)"),
    GB_OPTION_ROW(NAME, "name", start_settings, name, "NAME",
                  "the cluster's name (default: goblin)"),
    GB_OPTION_LIMITED(SIZE, "size", start_settings, size_bytes, 1, 0, "SIZE",
                      "disk for the journal and the data"),
    GB_OPTION_LIMITED(SIZE, "memory", start_settings, memory_bytes, 64 * GB_MIB, 0, "SIZE",
                      "RAM for the node"),
    GB_OPTION_ROW(NAME, "peer", start_settings, peer_port, ":PORT",
                  "every host's port for other nodes (default: :5254)"),
    GB_OPTION_ROW(
        NAME, "grpc", start_settings, grpc_port, ":PORT",
        "every host's port for gRPC (default: :50055; without a credential, on loopback)"),
    GB_OPTION_ROW(NAME, "http", start_settings, http_port, ":PORT",
                  "this host's port for HTTP (default: :8080; without a credential, on loopback)"),
    GB_OPTION_ROW(FLAG, "tls", start_settings, tls, NULL,
                  "serve gRPC and HTTP over TLS; pass a --certificate to serve"),
    GB_OPTION_ROW(NAME, "redis", start_settings, redis_port, ":PORT",
                  "this host's port for Redis and Sentinel clients (default: none)"),
    GB_OPTION_ROW(NAME, "redis-tls", start_settings, redis_tls_port, ":PORT", "the same over TLS"),
    GB_OPTION_ROW(NAME, "redis-sentinel", start_settings, sentinel_port, ":PORT",
                  "this host's port that is only a Redis Sentinel (default: none)"),
    GB_OPTION_ROW(NAME, "redis-sentinel-tls", start_settings, sentinel_tls_port, ":PORT",
                  "the same over TLS"),
    GB_REDIS_DISCOVERY_ROWS(start_settings),
    {},
};

/* A port that the user has typed is at another address than these, even if its text is the same. */
static const char default_grpc_port[] = ":50055";
static const char default_http_port[] = ":8080";

static void set_defaults(void *arg)
{
    *(struct start_settings *)arg = (struct start_settings){.name = "goblin",
                                                            .peer_port = ":5254",
                                                            .grpc_port = default_grpc_port,
                                                            .http_port = default_http_port};
}

/* ---- the node that the options describe ---------------------------------------------------- */

struct node_start {
    const struct start_settings *settings;
    struct gb_cluster_init_options init;
    struct gb_kv_member self; /* this host's entry in init.members */
    struct gb_loopback loopback;
    const char *peer_listen; /* unless an option of `serve` replaces it */
};

static int check_port(const char *option, const char *text, struct goblin_error *error)
{
    char *end = NULL;
    if (text == NULL) {
        return GOBLIN_OK;
    }
    bool has_digit = text[0] == ':' && text[1] >= '1' && text[1] <= '9';
    if (has_digit && strtoul(text + 1, &end, 10) <= UINT16_MAX && *end == '\0') {
        return GOBLIN_OK;
    }
    return gb_explain_option(error, "--%s %s: expected :PORT", option, text);
}

/* Selects this node among the members: by `id`, or if that is 0, by the host name. */
static int find_self(struct node_start *start, uint64_t id, struct goblin_error *error)
{
    const struct gb_kv_members *members = &start->init.members;
    char own_name[HOST_NAME_MAX + 1] = "";
    const char *name = getenv("HOSTNAME");
    if (name == NULL || name[0] == '\0') {
        (void)gethostname(own_name, sizeof(own_name) - 1);
        name = own_name;
    }
    int position = id == 0 ? gb_cluster_hosts_find(members, name, error) : 0;
    for (unsigned i = 0; i < members->count; i++) {
        if (id != 0 ? members->list[i].id == id : (int)i == position) {
            start->self = members->list[i];
            start->init.id = start->self.id;
            return GOBLIN_OK;
        }
    }
    if (id != 0) {
        return gb_explain_option(error, "--hosts has no entry with the id %" PRIu64, id);
    }
    return position;
}

/* Validates the options and fills *start from them. */
static int describe_node(struct node_start *start, const struct gb_verb_call *call,
                         struct goblin_error *error)
{
    const struct start_settings *settings = call->settings;
    start->init = (struct gb_cluster_init_options){.dir = call->operands[0],
                                                   .name = settings->name,
                                                   .if_absent = true,
                                                   .size_bytes = settings->size_bytes,
                                                   .memory_bytes = settings->memory_bytes};
    if (settings->hosts == NULL || settings->size_bytes == 0 || settings->memory_bytes == 0) {
        return gb_explain_option(error, "--hosts, --size and --memory are required");
    }
    int result = check_port("peer", settings->peer_port, error);
    if (result >= 0) {
        result = check_port("grpc", settings->grpc_port, error);
    }
    if (result >= 0) {
        result = check_port("http", settings->http_port, error);
    }
    if (result >= 0) {
        result = check_port("redis", settings->redis_port, error);
    }
    if (result >= 0) {
        result = check_port("redis-tls", settings->redis_tls_port, error);
    }
    if (result >= 0) {
        result = check_port("redis-sentinel", settings->sentinel_port, error);
    }
    if (result >= 0) {
        result = check_port("redis-sentinel-tls", settings->sentinel_tls_port, error);
    }
    if (result >= 0) {
        result = gb_cluster_hosts_parse(&start->init.members, settings->hosts, settings->peer_port,
                                        settings->grpc_port, error);
    }
    if (result < 0) {
        return result;
    }
    return find_self(start, settings->id, error);
}

/* ---- the node's directory ------------------------------------------------------------------- */

static void print_line(const char *text)
{
    (void)gb_print_error(GB_EXIT_OK, "cluster start: %s", text);
}

static void print_created(const struct node_start *start, uint64_t cluster_id)
{
    char member[GB_KV_MEMBER_TEXT];
    gb_kv_member_format(member, &start->self);
    if (start->init.join == 0) {
        (void)gb_print_error(GB_EXIT_OK, "cluster start: founding cluster %016" PRIx64, cluster_id);
    } else {
        (void)gb_print_error(
            GB_EXIT_OK,
            "cluster start: joining cluster %016" PRIx64 "; unless this node is a member "
            "already, run 'goblin cluster add %s' and 'goblin cluster promote %" PRIu64 "'",
            cluster_id, member, start->self.id);
    }
}

/* Prepares the node's directory. If the directory is vacant, first contacts the other hosts to
 * decide whether to found a cluster or join one (ADR 48), then creates the node. If the node
 * already exists, resizes it to the given sizes. */
static int prepare_directory(struct node_start *start, const struct gb_cluster_options *node,
                             struct goblin_error *error)
{
    struct gb_cluster_init_options *init = &start->init;
    uint64_t cluster_id = 0;
    int result = gb_cluster_discover(init, node, print_line, error);
    if (result >= 0) {
        result = gb_cluster_init(init, &cluster_id, error);
    }
    if (result == GOBLIN_OK) {
        print_created(start, cluster_id);
    } else if (result == GOBLIN_EXISTS) {
        struct gb_cluster_resizing resizing = {.dir = init->dir,
                                               .size_bytes = init->size_bytes,
                                               .memory_bytes = init->memory_bytes,
                                               .report = print_line};
        result = gb_cluster_resize(&resizing, error);
        gb_cluster_warn_of_resize(&resizing);
    }
    return result;
}

static void warn_of_loopback(const struct node_start *start)
{
    const struct gb_loopback *loopback = &start->loopback;
    char host[GB_KV_ADDRESS_MAX];
    gb_cluster_hosts_name(host, &start->self);
    if (loopback->outward[0] != '\0') {
        (void)gb_print_error(GB_EXIT_OK,
                             "cluster start: %s is the loopback address %s on this host, so the "
                             "node listens at %s, which leads to the other hosts; if they know it "
                             "by another address, put that in /etc/hosts",
                             host, loopback->resolved, loopback->outward);
    } else if (loopback->resolved[0] != '\0') {
        (void)gb_print_error(GB_EXIT_OK,
                             "cluster start: %s is the loopback address %s on this host, where no "
                             "other host reaches the node: correct /etc/hosts, or give "
                             "--peer-listen, --grpc and --http after --",
                             host, loopback->resolved);
    }
}

/* Blocks SIGHUP, which requests a reload. The signal then stays pending until the server handles
 * it. */
static void defer_reload(void)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGHUP);
    (void)pthread_sigmask(SIG_BLOCK, &signals, NULL);
}

/* Records that the user did not ask for the addresses in `list`, if they have a default port. */
static void mark_default(struct gb_option_list *list, bool has_default_port)
{
    if (has_default_port && list->source == GB_SOURCE_PRESET) {
        list->source = GB_SOURCE_DEFAULT;
    }
}

static struct gb_serve_settings mark_defaults(const struct gb_serve_settings *given,
                                              const struct start_settings *start)
{
    struct gb_serve_settings settings = *given;
    mark_default(&settings.http, start->http_port == default_http_port);
    mark_default(&settings.https, start->http_port == default_http_port);
    mark_default(&settings.cluster.grpc, start->grpc_port == default_grpc_port);
    mark_default(&settings.cluster.grpc_tls, start->grpc_port == default_grpc_port);
    return settings;
}

/* Refuses an exposed listener before the node waits for the other hosts. */
static int check_listeners(const struct gb_serve_settings *settings, struct goblin_error *error)
{
    struct gb_server_options server = {};
    const int result = gb_serve_listeners_fill(&server, settings, error);
    if (result == GOBLIN_EOPTION) {
        const struct goblin_error refusal = *error;
        return gb_explain_option(error, "%.450s (the options of serve go after --)", refusal.text);
    }
    return GOBLIN_OK; /* `serve` reports other errors, if they last */
}

/* Replaces the `run` function of `serve`: prepares the directory, then runs the real `serve`.
 * Preparing needs the options of `serve`, which specify how to reach the other hosts. */
static enum gb_exit prepare_and_serve(const struct gb_verb_call *call)
{
    struct node_start *start = call->context;
    const struct gb_serve_settings settings = mark_defaults(call->settings, start->settings);
    const struct gb_serve_cluster_settings *serving = &settings.cluster;
    const struct gb_cluster_options node = gb_serve_cluster_node_options(serving);
    struct goblin_error error = {};
    int result = gb_serve_cluster_check(serving, &error);
    if (result >= 0 && strcmp(node.dir, start->init.dir) != 0) {
        result = gb_explain_option(&error, "--cluster %s: the directory is DIR", node.dir);
    }
    if (result >= 0 && node.peer_listen != NULL &&
        strcmp(node.peer_listen, start->peer_listen) == 0) {
        warn_of_loopback(start);
    }
    if (result >= 0) {
        result = check_listeners(&settings, &error);
    }
    if (result >= 0 && !call->config->check) {
        defer_reload();
        start->init.interrupted = gb_cluster_catch_signals();
        result = prepare_directory(start, &node, &error);
        gb_cluster_release_signals();
        if (*start->init.interrupted != 0 && (result >= 0 || result == -EINTR)) {
            return GB_EXIT_OK; /* a server also exits with 0 on a stop signal */
        }
    }
    if (result < 0) {
        return gb_cluster_print_error("start", result, &error);
    }
    struct gb_verb_call serve = *call;
    serve.settings = &settings;
    return gb_verbs_serve.run(&serve);
}

/* ---- the verb ------------------------------------------------------------------------------ */

/* Runs `serve` with the node's directory and memory, followed by the operator's options. Those, a
 * configuration file and the environment override the `listeners`, as gb_verb.presets. */
static enum gb_exit run_serve(const struct gb_verb_call *call, const char *const *listeners,
                              struct node_start *start)
{
    char memory[24];
    (void)snprintf(memory, sizeof(memory), "%" PRIu64, start->init.memory_bytes);
    char *own[] = {(char[]){"serve"}, (char[]){"--cluster"}, call->operands[0],
                   (char[]){"--memory"}, memory};
    size_t passed_count = (size_t)call->operand_count - 1;
    size_t count = GB_ARRAY_LEN(own) + passed_count;
    char **words = calloc(count + 1, sizeof(*words));
    if (words == NULL) {
        return gb_print_error(GB_EXIT_ERROR, "cluster start: %s", strerror(ENOMEM));
    }
    memcpy(words, own, sizeof(own));
    memcpy(words + GB_ARRAY_LEN(own), call->operands + 1, passed_count * sizeof(*words));
    struct gb_verb serve = gb_verbs_serve;
    serve.presets = listeners;
    serve.run = prepare_and_serve;
    enum gb_exit code = call->delegate(&serve, (int)count, words, start);
    free(words);
    return code;
}

/* Option names and values in turn, up to a NULL. */
struct presets {
    const char *words[40];
    size_t count;
    char addresses[20][GB_KV_ADDRESS_MAX + 8]; /* by the number of their option */
};

static void add_preset(struct presets *presets, const char *option, const char *value)
{
    if (value != NULL) {
        presets->words[presets->count++] = option;
        presets->words[presets->count++] = value;
    }
}

/* Returns the address. Without a host or a port, adds nothing. */
static const char *add_address(struct presets *presets, const char *option, const char *host,
                               const char *port)
{
    char *address = presets->addresses[presets->count / 2];
    if (host[0] != '\0' && port != NULL) {
        (void)snprintf(address, sizeof(presets->addresses[0]), "%s%s", host, port);
        add_preset(presets, option, address);
    }
    return address;
}

static void add_listeners(struct presets *presets, const struct start_settings *settings,
                          const char *host)
{
    add_address(presets, settings->tls ? "grpc-tls" : "grpc", host, settings->grpc_port);
    add_address(presets, settings->tls ? "https" : "http", host, settings->http_port);
    add_address(presets, "redis", host, settings->redis_port);
    add_address(presets, "redis-tls", host, settings->redis_tls_port);
    add_address(presets, "redis-sentinel", host, settings->sentinel_port);
    add_address(presets, "redis-sentinel-tls", host, settings->sentinel_tls_port);
}

static enum gb_exit run_start(const struct gb_verb_call *call)
{
    const struct start_settings *settings = call->settings;
    struct goblin_error error = {};
    struct node_start start = {.settings = settings};
    int result = describe_node(&start, call, &error);
    if (result >= 0) {
        result = gb_mounts_check_service(call->operands[0], &error);
    }
    if (result < 0) {
        return gb_cluster_print_error("start", result, &error);
    }
    char host[GB_KV_ADDRESS_MAX];
    int host_len = (int)(strlen(start.self.peer) - strlen(settings->peer_port));
    (void)snprintf(host, sizeof(host), "%.*s", host_len, start.self.peer);
    /* If the name leads to loopback, clients on this host still use it there. */
    start.loopback = gb_cluster_loopback_detect(&start.init.members, &start.self);
    const char *outward = start.loopback.outward;
    struct presets presets = {.count = 0};
    add_listeners(&presets, settings, host);
    add_listeners(&presets, settings, outward);
    start.peer_listen = add_address(&presets, "peer-listen", outward[0] != '\0' ? outward : host,
                                    settings->peer_port);
    add_preset(&presets, "redis-announce", settings->redis_discovery.announce);
    add_preset(&presets, "redis-name", settings->redis_discovery.name);
    add_preset(&presets, "redis-cluster", settings->redis_discovery.speaks_cluster ? "true" : NULL);
    return run_serve(call, presets.words, &start);
}

const struct gb_verb gb_cluster_start_verb = {
    .name = "cluster start",
    .operands = "DIR [-- SERVE_OPTIONS]",
    .summary = "Creates or resizes a node as needed, and runs it",
    .details = "Run the same command on every host, at every start. With an empty DIR it founds\n"
               "a cluster once every host has answered. If one of them is a member already, the\n"
               "node waits for goblin cluster add instead, and never under an id that was used.",
    .options = start_options,
    .settings_bytes = sizeof(struct start_settings),
    .set_defaults = set_defaults,
    .operands_min = 1,
    .operands_max = -1,
    .run = run_start,
};
