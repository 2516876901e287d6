/*
 * Checks that the Redis options of `goblin serve` fit together, and creates the server's Redis
 * protocol from them (serve_redis.h). Each check returns GOBLIN_OK, or GOBLIN_EOPTION with a
 * message for the user. Most checks concern the ways in which clients find the right server:
 *
 * - A *node*, a member of a replicated Goblin cluster (--cluster), can act as a Redis *Sentinel*,
 *   which clients ask for the address of the master.
 * - Any server can speak *Redis Cluster* instead (--redis-cluster), in which keys are hashed to
 *   *slots* and clients ask which server has each slot.
 * - Independent caches can divide those slots among them, as a file with a *map* prescribes
 *   (--redis-slots).
 *
 * In all three cases the server *announces* an address to clients: that of --redis-announce, or
 * else its first Redis listener on TCP.
 */
#include "cli/serve/serve_redis.h"

#include <stdio.h>
#include <string.h>

#include "base/explain.h"
#include "base/macros.h"
#include "base/modes.h"
#include "proto/redis/slots.h"
#include "server/loop/listen.h"

#define NAME_MAX_BYTES 127u

/* Returns the first Redis address that is not a unix socket, or NULL. */
static const char *find_tcp_address(const struct gb_serve_settings *settings)
{
    const struct gb_option_list *const lists[] = {&settings->redis, &settings->redis_tls};
    for (size_t i = 0; i < GB_ARRAY_LEN(lists); i++) {
        for (unsigned j = 0; j < lists[i]->count; j++) {
            if (gb_listen_unix_path(lists[i]->items[j]) == NULL) {
                return lists[i]->items[j];
            }
        }
    }
    return NULL;
}

/* Returns whether --redis-name has an allowed length, and only printable ASCII without blanks. */
static bool is_valid_master_name(const char *name)
{
    size_t len = 0;
    while (name[len] > ' ' && name[len] <= '~') {
        len++;
    }
    return len > 0 && len <= NAME_MAX_BYTES && name[len] == '\0';
}

/* Returns whether `text` is valid for --redis-announce. It is HOST:PORT, and on a node more ports
 * may follow: HOST:PORT[/TLS_PORT][+SENTINEL_PORT[/TLS_PORT]]. */
static bool is_valid_announce_address(const char *text, bool is_node)
{
    if (!is_node || strlen(text) >= GB_SLOTS_ADDRESS_MAX) {
        return gb_slots_is_address(text);
    }
    char address[GB_SLOTS_ADDRESS_MAX];
    size_t len = strcspn(text, "/+");
    (void)snprintf(address, sizeof(address), "%.*s", (int)len, text);
    /* Each further port is checked as an address with the dummy host "h". */
    for (char previous = '\0'; gb_slots_is_address(address);) {
        text += len;
        const char separator = *text++;
        if (separator == '\0') {
            return true;
        }
        if (separator == previous || (separator == '+' && strchr(text, '+') != NULL)) {
            return false;
        }
        previous = separator;
        len = strcspn(text, "/+");
        (void)snprintf(address, sizeof(address), "h:%.*s", (int)len, text);
    }
    return false;
}

/* Checks the Sentinel listeners. Each kind, with or without TLS, needs a Redis listener of the same
 * kind. */
static int check_sentinel(const struct gb_serve_settings *settings,
                          const struct gb_redis_options *options, struct goblin_error *error)
{
    if (settings->redis_sentinel.count + settings->redis_sentinel_tls.count == 0) {
        return GOBLIN_OK;
    }
    const char *option =
        settings->redis_sentinel.count > 0 ? "redis-sentinel" : "redis-sentinel-tls";
    if (!options->is_node || options->speaks_cluster) {
        return gb_explain_option(
            error, "--%s needs --cluster, and cannot be used with --redis-cluster", option);
    }
    if (settings->redis_sentinel.count > 0 && settings->redis.count == 0) {
        return gb_explain_option(error,
                                 "--redis-sentinel needs a --redis ADDRESS to send its clients to");
    }
    if (settings->redis_sentinel_tls.count > 0 && settings->redis_tls.count == 0) {
        return gb_explain_option(
            error, "--redis-sentinel-tls needs a --redis-tls ADDRESS to send its clients to");
    }
    return GOBLIN_OK;
}

/* Checks the options through which clients find the right server. */
static int check_discovery(const struct gb_redis_options *options, struct goblin_error *error)
{
    if (options->announce != NULL &&
        !is_valid_announce_address(options->announce, options->is_node)) {
        return gb_explain_option(error,
                                 "--redis-announce %s: expected HOST:PORT or [IPV6]:PORT, and on a "
                                 "node an optional /TLS_PORT and +SENTINEL_PORT",
                                 options->announce);
    }
    if (options->announce != NULL && !options->is_node && !options->speaks_cluster) {
        return gb_explain_option(
            error, "--redis-announce needs --cluster, --redis-cluster or --redis-slots");
    }
    if (options->name != NULL && (!options->is_node || options->speaks_cluster)) {
        return gb_explain_option(error, "--redis-name is for Sentinel clients, so it needs "
                                        "--cluster, and cannot be used with --redis-cluster");
    }
    if (options->name != NULL && !is_valid_master_name(options->name)) {
        return gb_explain_option(error, "--redis-name: expected 1 to %u characters, and no blanks",
                                 NAME_MAX_BYTES);
    }
    if (options->speaks_cluster && options->announce == NULL && options->listen == NULL) {
        return gb_explain_option(error, "Redis Cluster needs a --redis HOST:PORT");
    }
    return GOBLIN_OK;
}

/* Checks the options that go with --redis-slots. A server deletes the keys of the slots that it
 * loses, which only a cache may do. It must also find its own address in the map. */
static int check_slots(const struct gb_serve_settings *settings,
                       const struct gb_redis_options *options, struct goblin_error *error)
{
    if (settings->storage.store_mode > GOBLIN_MODE_CACHE) {
        return gb_explain_option(
            error, "--redis-slots deletes keys, so it cannot be used with --store-mode %s",
            gb_modes_name((unsigned)settings->storage.store_mode));
    }
    if (settings->origin.url != NULL || settings->origin.proxy != NULL) {
        return gb_explain_option(error, "--redis-slots cannot be used with --origin or --proxy: "
                                        "their responses are in all slots");
    }
    if (options->announce == NULL && !gb_slots_is_address(options->listen)) {
        return gb_explain_option(error,
                                 "--redis-slots: no line of a map can have the address %s; give "
                                 "this server's as --redis-announce HOST:PORT",
                                 options->listen);
    }
    return GOBLIN_OK;
}

int gb_serve_redis_create(struct gb_redis **out, const struct gb_serve_settings *settings,
                          const struct gb_http_options *http, struct goblin_error *error)
{
    struct gb_redis_options options = {
        .value_max_bytes = settings->value_max_bytes,
        .auth_file = settings->auth_file,
        .no_scripts = settings->no_redis_scripts,
        .is_node = settings->cluster.node.dir != NULL,
        .speaks_cluster = settings->redis_discovery.speaks_cluster || settings->redis_slots != NULL,
        .slots_file = settings->redis_slots,
        .announce = settings->redis_discovery.announce,
        .listen = find_tcp_address(settings),
        .name = settings->redis_discovery.name,
    };
    int result = check_sentinel(settings, &options, error);
    if (result < 0) {
        return result;
    }
    if (settings->redis.count + settings->redis_tls.count == 0) {
        if (options.speaks_cluster || options.announce != NULL || options.name != NULL) {
            return gb_explain_option(error, "the Redis options need a --redis ADDRESS");
        }
        return GOBLIN_OK;
    }
    if (settings->origin.s3 != NULL) {
        return gb_explain_option(error, "--redis and --redis-tls cannot be used with --s3: "
                                        "their clients could read every cached object");
    }
    if (settings->redis_tls.count > 0) {
        if (http->certificate_count == 0) {
            return gb_explain_option(error, "--redis-tls needs a --certificate CHAIN:KEY");
        }
        options.tls = (struct gb_tls_options){.certificates = http->certificates,
                                              .certificate_count = http->certificate_count,
                                              .clients = GB_TLS_CLIENTS_ANY};
    }
    result = check_discovery(&options, error);
    if (result >= 0 && options.slots_file != NULL) {
        result = check_slots(settings, &options, error);
    }
    if (result < 0) {
        return result;
    }
    return gb_redis_create(out, &options, error);
}
