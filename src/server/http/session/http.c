/*
 * The HTTP protocol's entry points for an event loop: starting and stopping, accepting sockets, and
 * reloading tokens, S3 keys and certificates. See http.h.
 */
#include "server/http/http.h"

#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "server/http/admin/http_admin.h"
#include "server/http/object/http_hot.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/session/http_session.h"
#include "server/loop/context.h"
#include "server/loop/log.h"
#include "server/s3/s3_keyring.h"
#include "server/tls/tls.h"
#include "server/util/tokens.h"

/* The response for a client that is refused before its request is read. */
#define REFUSAL(resource, len)                                                                     \
    "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 1\r\n"                  \
    "Content-Type: text/plain; charset=utf-8\r\nContent-Length: " #len                             \
    "\r\n\r\n" GB_HTTP_BUSY_TEXT resource "\n"
static_assert(sizeof(GB_HTTP_BUSY_TEXT "memory\n") - 1 == 38, "the lengths in the refusals");

static const struct gb_http_hooks hooks = {
    .clean = gb_http_clean,
    .is_cluster_route = gb_http_cluster_is_route,
    .respond_s3_error = gb_http_s3_respond_error,
    .add_cache_status = gb_http_origin_add_status,
    .add_origin_headers = gb_http_origin_add_object,
    .add_origin_age = gb_http_origin_add_age,
    .may_use_pages = gb_http_pages_are_usable,
    .repeat_lookup = gb_http_origin_repeat_lookup,
    .fetch_remainder = gb_http_repair_take_over,
    .purge_variants = gb_http_origin_purge,
};

void gb_http_release(struct gb_http *http)
{
    GB_ASSERT(http->refs > 0);
    if (--http->refs > 0) {
        return;
    }
    gb_http_hot_clear(http->hot);
    free(http->hot);
    gb_tokens_free(http->tokens);
    gb_s3_keyring_destroy(http->s3_keys);
    gb_tls_unref(http->tls);
    free(http);
}

/* Loads the certificates into a new TLS context. Leaves *out unchanged if the options name none. */
static int load_tls(struct gb_tls **out, const struct gb_http_options *options,
                    const unsigned char *ticket_key, struct goblin_error *error)
{
    const struct gb_tls_options tls = {
        .certificates = options->certificates,
        .certificate_count = options->certificate_count,
        .alpn = "http/1.1",
        .alpn_optional = true,
        .ticket_key = ticket_key,
    };
    if (tls.certificate_count > 0) {
        return gb_tls_load(out, &tls, error);
    }
    return GOBLIN_OK;
}

/* Stops HTTP on a loop. Closes its connections first, so that their requests leave their fills
 * before the origin stops. */
static void stop_protocol(struct gb_loop *loop, void *state)
{
    struct gb_http *http = state;
    struct gb_conn *next = NULL;
    for (struct gb_conn *conn = gb_conn_next(loop, NULL); conn != NULL; conn = next) {
        next = gb_conn_next(loop, conn);
        if (gb_conn_listener(conn)->protocol == &gb_http_protocol) {
            gb_conn_abort(conn, GB_CONN_END_drained);
        }
    }
    if (http->origin != NULL) {
        gb_origin_stop(http->origin, loop);
    }
    gb_http_release(http);
}

/* Creates the loop's struct gb_http in *state. Each loop loads its own tokens, certificates and S3
 * keys. */
static int start_protocol(struct gb_loop *loop, const void *options, void **state,
                          struct goblin_error *error)
{
    static const struct gb_http_options defaults;
    struct gb_http *http = calloc(1, sizeof(*http));
    struct gb_http_hot *hot = calloc(1, sizeof(*hot));
    if (http == NULL || hot == NULL) {
        free(http);
        free(hot);
        return -ENOMEM;
    }
    http->hooks = &hooks;
    http->hot = hot;
    http->loop = hot->loop = loop;
    http->options = options != NULL ? options : &defaults;
    http->origin = loop->context->origin;
    http->refs = 1;
    int rc = gb_tokens_load(&http->tokens, http->options->tokens_file, error);
    if (rc >= 0) {
        rc = load_tls(&http->tls, http->options, loop->context->ticket_key, error);
    }
    if (rc >= 0 && http->origin != NULL && gb_origin_options(http->origin)->s3) {
        rc = gb_s3_keyring_create(&http->s3_keys, loop, error);
    }
    if (rc >= 0 && http->origin != NULL) {
        rc = gb_origin_start(http->origin, loop);
    }
    if (rc < 0) {
        gb_http_release(http);
        return rc;
    }
    *state = http;
    return GOBLIN_OK;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    const struct gb_http *http = state;
    GB_ASSERT(!listener->tls || http->tls != NULL);
    if (gb_conn_open(loop, listener, fd, listener->tls ? http->tls : NULL) < 0) {
        gb_metrics_add(loop->metrics, GB_METRICS_accept_errors, 1);
    }
}

/* Opens a connection for a socket beyond the limits, only to read its request and respond with 503.
 * Many clients treat a response that precedes their request as a broken connection. */
static bool refuse_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd, enum gb_limits_kind limit)
{
    const struct gb_http *http = state;
    return gb_conn_open_refused(loop, listener, fd, listener->tls ? http->tls : NULL, limit);
}

static void log_reload_error(struct gb_loop *loop, const char *event,
                             const struct goblin_error *error)
{
    const struct gb_log_field field[] = {GB_LOG_TEXT("error", error->text)};
    gb_log_event(loop->log, GOBLIN_LOG_ERROR, event, field, 1);
}

/* Reloads the tokens, the S3 keys and the certificates. If one of them fails to load, logs the
 * error and keeps its previous contents. */
static void reload_files(struct gb_loop *loop, void *state)
{
    struct gb_http *http = state;
    struct goblin_error error = {.text = ""};
    struct gb_tokens *tokens = NULL;
    if (gb_tokens_load(&tokens, http->options->tokens_file, &error) < 0) {
        log_reload_error(loop, "tokens kept as they were", &error);
    } else {
        gb_tokens_free(http->tokens);
        http->tokens = tokens;
    }
    if (http->s3_keys != NULL && gb_s3_keyring_reload(http->s3_keys, &error) < 0) {
        log_reload_error(loop, "access keys kept as they were", &error);
    }
    struct gb_tls *tls = NULL;
    if (load_tls(&tls, http->options, loop->context->ticket_key, &error) < 0) {
        log_reload_error(loop, "certificates kept as they were", &error);
        return;
    }
    gb_tls_unref(http->tls);
    http->tls = tls;
}

int gb_http_check(const struct gb_http_options *options, struct goblin_error *error)
{
    struct gb_tokens *tokens = NULL;
    int rc = gb_tokens_load(&tokens, options->tokens_file, error);
    gb_tokens_free(tokens);
    if (rc >= 0) {
        struct gb_tls *tls = NULL;
        rc = load_tls(&tls, options, NULL, error);
        gb_tls_unref(tls);
    }
    return rc;
}

const struct gb_protocol gb_http_protocol = {
    .name = "http",
    .example = "curl -T FILE http://ADDRESS/name && curl http://ADDRESS/name",
    .session = &gb_http_session_ops,
    .refusals = {REFUSAL("connections", 43), REFUSAL("memory", 38), REFUSAL("descriptors", 43)},
    .start = start_protocol,
    .accept = accept_socket,
    .refuse = refuse_socket,
    .reload = reload_files,
    .stop = stop_protocol,
};
