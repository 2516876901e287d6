/*
 * The struct gb_protocol of gRPC, through which the server starts, reloads, drains and stops the
 * protocol on each event loop and hands it accepted sockets. Each loop loads its own copy of the
 * tokens and certificates.
 */
#include "server/grpc/grpc.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/explain.h"
#include "server/grpc/grpc_session.h"

/* Creates the TLS context, which offers HTTP/2 by ALPN. Sets *out to NULL if no certificate is
 * configured. */
static int load_tls(struct gb_tls **out, const struct gb_grpc_options *options,
                    struct goblin_error *error)
{
    struct gb_tls_options tls = options->tls;
    tls.alpn = "h2";
    *out = NULL;
    if (tls.certificate_count > 0) {
        return gb_tls_load(out, &tls, error);
    }
    return GOBLIN_OK;
}

int gb_grpc_check(const struct gb_grpc_options *options, struct goblin_error *error)
{
    struct gb_tokens *tokens = NULL;
    struct gb_tls *tls = NULL;
    int rc = gb_tokens_load(&tokens, options->tokens_file, error);
    if (rc >= 0) {
        rc = load_tls(&tls, options, error);
    }
    gb_tokens_free(tokens);
    gb_tls_unref(tls);
    return rc;
}

static void destroy(struct gb_loop *loop, void *state)
{
    (void)loop;
    struct gb_grpc_loop *loop_state = state;
    gb_tokens_free(loop_state->tokens);
    gb_tls_unref(loop_state->tls);
    free(loop_state);
}

static int start(struct gb_loop *loop, const void *options, void **state,
                 struct goblin_error *error)
{
    if (!gb_backend_is_replicated(loop->backend)) {
        return gb_explain_fail(error, -EINVAL, "grpc: only a node of a cluster serves gRPC");
    }
    struct gb_grpc_loop *loop_state = calloc(1, sizeof(*loop_state));
    if (loop_state == NULL) {
        return gb_explain_fail(error, -ENOMEM, "grpc: %s", goblin_strerror(-ENOMEM));
    }
    *loop_state = (struct gb_grpc_loop){.loop = loop, .options = options};
    gb_grpc_pages_init(&loop_state->pages);
    int rc = gb_tokens_load(&loop_state->tokens, loop_state->options->tokens_file, error);
    if (rc >= 0) {
        rc = load_tls(&loop_state->tls, loop_state->options, error);
    }
    if (rc < 0) {
        destroy(loop, loop_state);
        return rc;
    }
    *state = loop_state;
    return GOBLIN_OK;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    const struct gb_grpc_loop *loop_state = state;
    int rc = gb_conn_open(loop, listener, fd, listener->tls ? loop_state->tls : NULL);
    if (rc < 0) {
        const char *why = goblin_strerror(rc);
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", why)};
        gb_log_event(loop->log, GOBLIN_LOG_WARN, "connection_refused", fields, 1);
    }
}

/* Lets a client beyond the limits make one call, which fails with the reason. If too many such
 * clients are connected, sends the reason in a GOAWAY frame (RFC 9113, 6.8) instead. */
static bool refuse_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd, enum gb_limits_kind limit)
{
    const struct gb_grpc_loop *loop_state = state;
    if (gb_conn_open_refused(loop, listener, fd, listener->tls ? loop_state->tls : NULL, limit)) {
        return true;
    }
    if (!listener->tls) {
        const char *why = gb_grpc_session_explain(limit);
        unsigned char settings[9] = {[3] = NGHTTP2_SETTINGS};
        unsigned char goaway[17] = {[2] = (unsigned char)(8 + strlen(why)),
                                    [3] = NGHTTP2_GOAWAY,
                                    [16] = NGHTTP2_REFUSED_STREAM};
        struct iovec parts[] = {{settings, sizeof(settings)},
                                {goaway, sizeof(goaway)},
                                {(void *)(uintptr_t)why, strlen(why)}};
        (void)sendmsg(fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 3}, MSG_NOSIGNAL);
    }
    return false;
}

static void for_each_session(struct gb_loop *loop, void (*visit)(struct gb_grpc_session *session))
{
    struct gb_conn *next = NULL;
    for (struct gb_conn *conn = gb_conn_next(loop, NULL); conn != NULL; conn = next) {
        next = gb_conn_next(loop, conn);
        if (gb_conn_listener(conn)->protocol == &gb_grpc_protocol) {
            visit(gb_conn_state(conn));
        }
    }
}

static void drain(struct gb_loop *loop, void *state)
{
    (void)state;
    for_each_session(loop, gb_grpc_session_drain);
}

/* Logs that a reload failed, and that the previous tokens or certificates stay in use. */
static void log_reload_failure(struct gb_loop *loop, const char *event,
                               const struct goblin_error *error)
{
    const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error->text)};
    gb_log_event(loop->log, GOBLIN_LOG_ERROR, event, fields, 1);
}

/* Loads the tokens and the certificates again, on SIGHUP. Each keeps its previous state if its
 * files cannot be loaded. */
static void reload(struct gb_loop *loop, void *state)
{
    struct gb_grpc_loop *loop_state = state;
    struct gb_tokens *tokens = NULL;
    struct gb_tls *tls = NULL;
    struct goblin_error error = {};
    if (gb_tokens_load(&tokens, loop_state->options->tokens_file, &error) < 0) {
        log_reload_failure(loop, "tokens kept as they were", &error);
    } else {
        /* Open calls may have been authorized by a token that is now revoked. */
        if (tokens != NULL && gb_tokens_revoke_any(loop_state->tokens, tokens)) {
            for_each_session(loop, gb_grpc_session_revoke);
        }
        gb_tokens_free(loop_state->tokens);
        loop_state->tokens = tokens;
    }
    if (load_tls(&tls, loop_state->options, &error) < 0) {
        log_reload_failure(loop, "certificates kept as they were", &error);
    } else {
        gb_tls_unref(loop_state->tls);
        loop_state->tls = tls;
    }
}

const struct gb_protocol gb_grpc_protocol = {
    .name = "grpc",
    .example = "grpcurl -plaintext ADDRESS list",
    .session = &gb_grpc_session_ops,
    .first_request_ms = 3000,
    .start = start,
    .accept = accept_socket,
    .refusals = {"", "", ""}, /* HTTP/2 has no refusal in text */
    .refuse = refuse_socket,
    .reload = reload,
    .drain = drain,
    .destroy = destroy,
};
