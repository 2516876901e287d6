/* gRPC as the server sees it: the state of each loop, and the files that it reads. */
#include "server/grpc/grpc.h"

#include <errno.h>
#include <stdlib.h>

#include "base/explain.h"
#include "server/grpc/grpc_session.h"

static int load_tls(struct gb_tls **out, const struct gb_grpc_options *options,
                    struct goblin_error *error)
{
    struct gb_tls_options tls = options->tls;
    tls.alpn = "h2";
    *out = NULL;
    return tls.certificate_count > 0 ? gb_tls_load(out, &tls, error) : GOBLIN_OK;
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

static void stop(struct gb_loop *loop, void *state)
{
    (void)loop;
    struct gb_grpc_loop *home = state;
    gb_tokens_free(home->tokens);
    gb_tls_unref(home->tls);
    free(home);
}

static int start(struct gb_loop *loop, const void *options, void **state,
                 struct goblin_error *error)
{
    if (!gb_backend_is_replicated(loop->backend)) {
        return gb_explain_fail(error, -EINVAL, "grpc: only a node of a cluster serves gRPC");
    }
    struct gb_grpc_loop *home = calloc(1, sizeof(*home));
    if (home == NULL) {
        return gb_explain_fail(error, -ENOMEM, "grpc: %s", goblin_strerror(-ENOMEM));
    }
    *home = (struct gb_grpc_loop){.loop = loop, .options = options};
    int rc = gb_tokens_load(&home->tokens, home->options->tokens_file, error);
    if (rc >= 0) {
        rc = load_tls(&home->tls, home->options, error);
    }
    if (rc < 0) {
        stop(loop, home);
        return rc;
    }
    *state = home;
    return GOBLIN_OK;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    const struct gb_grpc_loop *home = state;
    int rc =
        gb_conn_open(loop, listener, fd, &gb_grpc_session_ops, listener->tls ? home->tls : NULL);
    if (rc < 0) {
        const char *why = goblin_strerror(rc);
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", why)};
        gb_log_event(loop->log, GOBLIN_LOG_WARN, "connection_refused", fields, 1);
    }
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

static void log_kept(struct gb_loop *loop, const char *event, const struct goblin_error *error)
{
    const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error->text)};
    gb_log_event(loop->log, GOBLIN_LOG_ERROR, event, fields, 1);
}

static void reload(struct gb_loop *loop, void *state)
{
    struct gb_grpc_loop *home = state;
    struct gb_tokens *tokens = NULL;
    struct gb_tls *tls = NULL;
    struct goblin_error error = {{0}};
    if (gb_tokens_load(&tokens, home->options->tokens_file, &error) < 0) {
        log_kept(loop, "tokens kept as they were", &error);
    } else {
        if (tokens != NULL && gb_tokens_revoke_any(home->tokens, tokens)) {
            for_each_session(loop, gb_grpc_session_revoke);
        }
        gb_tokens_free(home->tokens);
        home->tokens = tokens;
    }
    if (load_tls(&tls, home->options, &error) < 0) {
        log_kept(loop, "certificates kept as they were", &error);
    } else {
        gb_tls_unref(home->tls);
        home->tls = tls;
    }
}

const struct gb_protocol gb_grpc_protocol = {
    .name = "grpc",
    .example = "grpcurl -plaintext ADDRESS list",
    .start = start,
    .accept = accept_socket,
    .reload = reload,
    .drain = drain,
    .stop = stop,
};
