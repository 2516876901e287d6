/* Registers memcached as a protocol of the server, and manages its shared and per-loop state. */
#include "server/memcache/memcache.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "server/memcache/mc_auth.h"
#include "server/memcache/mc_session.h"

/* Loads the authentication file. Sets *out to NULL if the options name none. */
static int load_auth(struct gb_passwords **out, const struct gb_memcache_options *options,
                     struct goblin_error *error)
{
    *out = NULL;
    if (options->auth_file != NULL) {
        return gb_passwords_load(out, options->auth_file, error);
    }
    return GOBLIN_OK;
}

static int load_tls(struct gb_tls **out, const struct gb_memcache_options *options,
                    struct goblin_error *error)
{
    *out = NULL;
    if (options->tls.certificate_count > 0) {
        return gb_tls_load(out, &options->tls, error);
    }
    return GOBLIN_OK;
}

/* Checks that the authentication file and the certificates can be loaded. Each loop later loads its
 * own copy. */
static int check_files(const struct gb_memcache_options *options, struct goblin_error *error)
{
    struct gb_passwords *auth = NULL;
    struct gb_tls *tls = NULL;
    int result = load_auth(&auth, options, error);
    if (result >= 0) {
        result = load_tls(&tls, options, error);
    }
    gb_passwords_free(auth);
    gb_tls_unref(tls);
    return result;
}

static int fail_no_memory(struct goblin_error *error)
{
    gb_explain_set(error, "memcache: %s", goblin_strerror(-ENOMEM));
    return -ENOMEM;
}

int gb_memcache_create(struct gb_memcache **out, const struct gb_memcache_options *options,
                       struct goblin_error *error)
{
    if (options->sasl && options->auth_file == NULL) {
        return gb_explain_option(error, "SASL needs an authentication file");
    }
    int result = check_files(options, error);
    if (result < 0) {
        return result;
    }
    struct gb_memcache *memcache = calloc(1, sizeof(*memcache));
    if (memcache == NULL) {
        return fail_no_memory(error);
    }
    memcache->options = *options;
    if (options->value_max_bytes == 0) {
        memcache->options.value_max_bytes = GB_GIB;
    }
    if (options->sasl) {
        memcache->options.binding = GB_MEMCACHE_BINARY;
    }
    (void)pthread_mutex_init(&memcache->topics_lock, NULL);
    (void)pthread_mutex_init(&memcache->lock, NULL);
    *out = memcache;
    return GOBLIN_OK;
}

void gb_memcache_destroy(struct gb_memcache *memcache)
{
    if (memcache == NULL) {
        return;
    }
    GB_ASSERT(memcache->loops == NULL);
    (void)pthread_mutex_destroy(&memcache->topics_lock);
    (void)pthread_mutex_destroy(&memcache->lock);
    free(memcache);
}

/* Casts away const: the server treats a listener's options as constant, but this protocol may
 * modify its own. */
static struct gb_memcache *memcache_of(const void *options)
{
    return (struct gb_memcache *)(uintptr_t)options;
}

struct gb_mc_loop *gb_memcache_find_loop(const void *options, const struct gb_loop *loop)
{
    struct gb_memcache *memcache = memcache_of(options);
    (void)pthread_mutex_lock(&memcache->lock);
    struct gb_mc_loop *mc_loop = memcache->loops;
    while (mc_loop != NULL && mc_loop->loop != loop) {
        mc_loop = mc_loop->next;
    }
    (void)pthread_mutex_unlock(&memcache->lock);
    return mc_loop;
}

/* Creates a loop's state, with its own credentials and certificates, and adds it to the shared
 * list. */
static int start_loop(struct gb_loop *loop, const void *options, void **state,
                      struct goblin_error *error)
{
    struct gb_memcache *memcache = memcache_of(options);
    struct gb_mc_loop *mc_loop = calloc(1, sizeof(*mc_loop));
    if (mc_loop == NULL) {
        return fail_no_memory(error);
    }
    mc_loop->memcache = memcache;
    mc_loop->loop = loop;
    int result = load_auth(&mc_loop->auth, &memcache->options, error);
    if (result >= 0) {
        result = load_tls(&mc_loop->tls, &memcache->options, error);
    }
    if (result < 0) {
        gb_passwords_free(mc_loop->auth);
        free(mc_loop);
        return result;
    }
    (void)pthread_mutex_lock(&memcache->lock);
    mc_loop->next = memcache->loops;
    memcache->loops = mc_loop;
    (void)pthread_mutex_unlock(&memcache->lock);
    *state = mc_loop;
    return GOBLIN_OK;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    const struct gb_mc_loop *mc_loop = state;
    GB_ASSERT(!listener->tls || mc_loop->tls != NULL);
    int result = gb_conn_open(loop, listener, fd, listener->tls ? mc_loop->tls : NULL);
    if (result < 0) {
        const char *reason = goblin_strerror(result);
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", reason)};
        gb_log_event(loop->log, GOBLIN_LOG_WARN, "connection_refused", fields, 1);
    }
}

static void log_reload_error(struct gb_loop *loop, const char *event,
                             const struct goblin_error *error)
{
    const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error->text)};
    gb_log_event(loop->log, GOBLIN_LOG_ERROR, event, fields, 1);
}

/* Reloads a loop's credentials and certificates. Either stays as it was if its files cannot be
 * loaded. */
static void reload_files(struct gb_loop *loop, void *state)
{
    struct gb_mc_loop *mc_loop = state;
    struct gb_tls *tls = NULL;
    struct goblin_error error = {};
    gb_mc_auth_reload(mc_loop, GB_PASSWORDS_AT_SIGNAL);
    if (load_tls(&tls, &mc_loop->memcache->options, &error) < 0) {
        log_reload_error(loop, "certificates kept as they were", &error);
    } else {
        gb_tls_unref(mc_loop->tls);
        mc_loop->tls = tls;
    }
}

/* Removes a loop's state from the shared list, and frees it. */
static void destroy_loop(struct gb_loop *loop, void *state)
{
    (void)loop;
    struct gb_mc_loop *mc_loop = state;
    struct gb_memcache *memcache = mc_loop->memcache;
    (void)pthread_mutex_lock(&memcache->lock);
    struct gb_mc_loop **at = &memcache->loops;
    while (*at != mc_loop) {
        at = &(*at)->next;
    }
    *at = mc_loop->next;
    (void)pthread_mutex_unlock(&memcache->lock);
    free(mc_loop->spare_response);
    gb_passwords_free(mc_loop->auth);
    gb_tls_unref(mc_loop->tls);
    free(mc_loop);
}

/* Clients know only this text, whatever the limit. */
#define REFUSAL "ERROR Too many open connections\r\n"

const struct gb_protocol gb_memcache_protocol = {
    .name = "memcache",
    .example = "printf 'set k 0 0 5\\r\\nhello\\r\\nget k\\r\\nquit\\r\\n' | nc HOST PORT",
    .session = &gb_mc_session_ops,
    .refusals = {REFUSAL, REFUSAL, REFUSAL},
    .start = start_loop,
    .accept = accept_socket,
    .reload = reload_files,
    .destroy = destroy_loop,
};
