/* Registers Redis as a protocol of the server, and manages its shared and per-loop state. */
#include <stdio.h>
#include <stdlib.h>

#include "base/explain.h"
#include "base/mapping.h"
#include "server/conn/passwords.h"
#include "server/redis/commands/commands.h"
#include "server/redis/core/block_cache.h"
#include "server/redis/core/cursors.h"
#include "server/redis/core/slot_manager.h"
#include "server/redis/script/script.h"
#include "server/redis/session/redis_session.h"
#include "server/txn/local/local.h"
#include "server/txn/node/txn_node.h"
#include "server/txn/sweep.h"

#define HEAPS 2u /* each keeps some megabytes that scripts have freed */

static int fail_no_memory(struct goblin_error *error)
{
    return gb_explain_fail(error, -ENOMEM, "redis: %s", goblin_strerror(-ENOMEM));
}

static void build_table(struct gb_redis *redis)
{
    static const struct gb_redis_command none[] = {{}};
    const struct gb_redis_options *options = &redis->options;
    const bool is_sentinel = options->is_node && !options->speaks_cluster;
    const struct gb_redis_command *const tables[] = {
        gb_redis_client_commands,
        gb_redis_counter_commands,
        gb_redis_describe_commands,
        gb_redis_flush_commands,
        gb_redis_hash_commands,
        gb_redis_info_commands,
        gb_redis_key_commands,
        gb_redis_member_commands,
        gb_redis_multi_commands,
        gb_redis_range_commands,
        gb_redis_scan_commands,
        gb_redis_script_commands,
        gb_redis_set_algebra_commands,
        gb_redis_set_commands,
        gb_redis_string_commands,
        gb_redis_wait_commands,
        gb_redis_zset_commands,
        options->speaks_cluster ? gb_redis_cluster_commands : gb_redis_no_cluster_commands,
        options->speaks_cluster || options->is_node ? gb_redis_role_commands : none,
        is_sentinel ? gb_redis_sentinel_commands : none,
        is_sentinel ? gb_redis_subscribe_commands : none,
        NULL};
    gb_redis_table_build(redis, tables);
}

int gb_redis_create(struct gb_redis **out, const struct gb_redis_options *options,
                    struct goblin_error *error)
{
    struct gb_redis *redis = calloc(1, sizeof(*redis));
    if (redis == NULL) {
        return fail_no_memory(error);
    }
    redis->options = *options;
    redis->options.value_max_bytes =
        options->value_max_bytes != 0 ? options->value_max_bytes : GB_GIB;
    redis->options.name = options->name != NULL ? options->name : "mymaster";
    gb_mapping_limit_heaps(HEAPS);
    gb_txns_init(&redis->txns, &gb_local_txn_ops); /* a node changes that in start_shared */
    build_table(redis);
    (void)pthread_mutex_init(&redis->passwords_lock, NULL);
    redis->cursors = gb_cursors_create();
    redis->scripts = gb_script_cache_create();
    redis->states = gb_script_states_create(&redis->lua_bytes);
    int result = GOBLIN_OK;
    if (redis->cursors == NULL || redis->scripts == NULL || redis->states == NULL) {
        result = fail_no_memory(error);
    }
    if (result >= 0 && options->auth_file != NULL) {
        result = gb_passwords_load(&redis->passwords, options->auth_file, error);
    }
    if (result >= 0 && options->slots_file != NULL) {
        result = gb_slot_manager_create(&redis->slot_manager, options->slots_file, error);
    }
    if (result < 0) {
        gb_redis_destroy(redis);
        return result;
    }
    *out = redis;
    return GOBLIN_OK;
}

void gb_redis_destroy(struct gb_redis *redis)
{
    if (redis == NULL) {
        return;
    }
    while (redis->loops != NULL) {
        struct gb_redis_loop *redis_loop = redis->loops;
        redis->loops = redis_loop->next;
        gb_tls_unref(redis_loop->tls);
        free(redis_loop);
    }
    gb_part_sweep_destroy(redis->sweep);
    gb_block_cache_destroy(redis->blocks);
    gb_slot_manager_destroy(redis->slot_manager);
    gb_passwords_free(redis->passwords);
    gb_script_cache_destroy(redis->scripts);
    gb_script_states_destroy(redis->states);
    gb_cursors_destroy(redis->cursors);
    (void)pthread_mutex_destroy(&redis->passwords_lock);
    gb_txns_fini(&redis->txns);
    free(redis);
}

/* Keeps the old certificates if the files cannot be loaded. */
static int load_tls(struct gb_loop *loop, struct gb_redis_loop *redis_loop,
                    struct goblin_error *error)
{
    struct gb_tls_options options = redis_loop->redis->options.tls;
    struct gb_tls *tls = NULL;
    options.ticket_key = loop->context->ticket_key;
    int result = GOBLIN_OK;
    if (options.certificate_count > 0) {
        result = gb_tls_load(&tls, &options, error);
    }
    if (result >= 0) {
        gb_tls_unref(redis_loop->tls);
        redis_loop->tls = tls;
    }
    return result;
}

/* Without --redis-announce, the map may also have a listener's numeric address. */
static void find_addresses(struct gb_redis *redis, const struct gb_context *context)
{
    const char *announce = redis->options.announce;
    const char *tls_port = "";
    size_t count = 0;
    redis->addresses[count++] = redis->address;
    for (unsigned i = 0; announce == NULL && i < context->listener_count; i++) {
        const struct gb_listener *listener = &context->listeners[i];
        if (listener->protocol == &gb_redis_protocol && !listener->is_unix && !listener->sentinel) {
            redis->addresses[count++] = listener->address;
            if (listener->tls && tls_port[0] == '\0' && redis->slot_manager == NULL) {
                tls_port = strrchr(listener->address, ':') + 1;
            }
        }
    }
    if (announce != NULL) {
        (void)snprintf(redis->address, sizeof(redis->address), "%s", announce);
    } else if (count > 1) {
        const char *given = redis->options.listen;
        const char *port = strrchr(redis->addresses[1], ':');
        const int host_len =
            gb_slots_is_address(redis->addresses[1]) ? (int)(strrchr(given, ':') - given) : 0;
        (void)snprintf(redis->address, sizeof(redis->address), "%.*s%s%s%s", host_len, given, port,
                       tls_port[0] != '\0' ? "/" : "", tls_port);
    }
}

/* Returns the port of the first Sentinel listener of one kind, or NULL. */
static const char *find_sentinel_port(const struct gb_context *context, bool tls)
{
    for (unsigned i = 0; i < context->listener_count; i++) {
        const struct gb_listener *listener = &context->listeners[i];
        if (listener->sentinel && listener->tls == tls && !listener->is_unix) {
            return strrchr(listener->address, ':') + 1;
        }
    }
    return NULL;
}

/* Appends the Sentinel ports to the node's address, unless --redis-announce has given them. A port
 * of 0 means that there is no listener of that kind. */
static void add_sentinel_ports(struct gb_redis *redis, const struct gb_context *context)
{
    const char *plain = find_sentinel_port(context, false);
    const char *tls = find_sentinel_port(context, true);
    if ((plain == NULL && tls == NULL) || redis->address[0] == '\0' ||
        strchr(redis->address, '+') != NULL) {
        return;
    }
    const size_t len = strlen(redis->address);
    const size_t space = sizeof(redis->address) - len;
    const int added = snprintf(redis->address + len, space, "+%s/%s", plain != NULL ? plain : "0",
                               tls != NULL ? tls : "0");
    if ((size_t)added >= space) {
        redis->address[len] = '\0'; /* a part of a port would be a wrong one */
    }
}

static int check_start(const void *options, const struct gb_context *context, bool has_objects,
                       struct goblin_error *error)
{
    struct gb_redis *redis = (struct gb_redis *)(uintptr_t)options;
    if (redis->slot_manager == NULL) {
        return GOBLIN_OK;
    }
    find_addresses(redis, context);
    return gb_slot_manager_check(redis->slot_manager, context, redis->addresses, has_objects,
                                 error);
}

/* Starts what all loops share, on the first of them. */
static int start_shared(struct gb_redis *redis, struct gb_loop *loop, struct goblin_error *error)
{
    int result = GOBLIN_OK;
    find_addresses(redis, loop->context);
    if (redis->options.is_node) {
        add_sentinel_ports(redis, loop->context);
        loop->backend->ops->replicated->announce(loop->backend, redis->address);
        result = gb_txns_replicate(&redis->txns);
    } else {
        /* FLUSHDB tries again, and reports errors. */
        (void)!goblin_group_prepare_clears(loop->store);
    }
    if (result >= 0 && redis->slot_manager != NULL) {
        result = gb_slot_manager_start(redis->slot_manager, loop, redis->addresses, error);
    }
    if (result < 0) {
        return result;
    }
    redis->sweep = gb_part_sweep_start(&redis->txns, loop);
    redis->blocks = gb_block_cache_start(loop);
    if (redis->sweep == NULL || redis->blocks == NULL) {
        return fail_no_memory(error);
    }
    return result;
}

/* The state lasts until gb_redis_destroy, because INFO on any loop reads it. */
static int start_loop(struct gb_loop *loop, const void *options, void **state,
                      struct goblin_error *error)
{
    struct gb_redis *redis = (struct gb_redis *)(uintptr_t)options;
    struct gb_redis_loop *redis_loop = calloc(1, sizeof(*redis_loop));
    if (redis_loop == NULL) {
        return fail_no_memory(error);
    }
    struct goblin_stats stats;
    goblin_stats(loop->store, &stats);
    redis->is_packed = stats.packed_index != 0;
    redis_loop->redis = redis;
    redis_loop->spare_text.loop = loop;
    gb_redis_flush_init(&redis_loop->flush, loop);
    redis_loop->next = redis->loops;
    *state = redis->loops = redis_loop;
    int result = load_tls(loop, redis_loop, error);
    if (result >= 0 && loop->number == 0) {
        result = start_shared(redis, loop, error);
    }
    if (result >= 0 && redis->options.is_node && !redis->options.speaks_cluster) {
        gb_redis_leader_watch(&redis_loop->leader, loop);
    }
    return result;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    const struct gb_redis_loop *redis_loop = state;
    int result = gb_conn_open(loop, listener, fd, listener->tls ? redis_loop->tls : NULL);
    if (result < 0) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", goblin_strerror(result))};
        gb_log_event(loop->log, GOBLIN_LOG_WARN, "connection_refused", fields, 1);
    }
}

static void reload_files(struct gb_loop *loop, void *state)
{
    struct gb_redis_loop *redis_loop = state;
    struct gb_redis *redis = redis_loop->redis;
    struct goblin_error error = {};
    if (loop->number == 0) {
        (void)pthread_mutex_lock(&redis->passwords_lock);
        gb_passwords_reload(&redis->passwords, redis->options.auth_file, loop->log,
                            GB_PASSWORDS_AT_SIGNAL);
        (void)pthread_mutex_unlock(&redis->passwords_lock);
    }
    if (loop->number == 0 && redis->slot_manager != NULL) {
        gb_slot_manager_reload(redis->slot_manager);
    }
    if (load_tls(loop, redis_loop, &error) < 0) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error.text)};
        gb_log_event(loop->log, GOBLIN_LOG_ERROR, "certificates kept as they were", fields, 1);
    }
}

static void stop_loop(struct gb_loop *loop, void *state)
{
    struct gb_redis_loop *redis_loop = state;
    gb_wheel_drop(&loop->wheel, &redis_loop->leader.timer);
    if (loop->number == 0 && redis_loop->redis->slot_manager != NULL) {
        gb_slot_manager_stop(redis_loop->redis->slot_manager);
    }
    if (loop->number == 0 && redis_loop->redis->sweep != NULL) {
        gb_part_sweep_stop(redis_loop->redis->sweep);
    }
    if (loop->number == 0 && redis_loop->redis->blocks != NULL) {
        gb_block_cache_stop(redis_loop->redis->blocks);
    }
    gb_txns_cancel(&redis_loop->redis->txns);
    gb_script_states_clear(redis_loop->redis->states, loop);
}

/* Clients know only this text, whatever the limit. */
#define REFUSAL "-ERR max number of clients reached\r\n"

const struct gb_protocol gb_redis_protocol = {
    .name = "redis",
    .tls_name = "redis-tls",
    .example = "redis-cli -h HOST -p PORT set k hello",
    .session = &gb_redis_session_ops,
    .refusals = {REFUSAL, REFUSAL, REFUSAL},
    .start = start_loop,
    .check = check_start,
    .accept = accept_socket,
    .reload = reload_files,
    .stop = stop_loop,
};
