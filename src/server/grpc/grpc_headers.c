/*
 * Parses and checks the headers of a gRPC request: its method, deadline, encoding, token and retry
 * identity (the client id, slot and serial number by which a cluster recognizes a repeated write;
 * see docs/reference/grpc.md). Headers arrive one at a time. Errors are collected in
 * session->headers, and gb_grpc_headers_end reports the first in its order of precedence.
 */
#include "server/grpc/grpc_session.h"

#define IS(text, literal) gb_http_text_equal(text, GB_HTTP_TEXT(literal))

static const struct gb_grpc_method *const services[] = {
    gb_grpc_kv_methods,         gb_grpc_watch_methods,
    gb_grpc_route_methods,      gb_grpc_range_methods,
    gb_grpc_prefix_methods,     gb_grpc_admin_methods,
    gb_grpc_reflection_methods, NULL,
};

/* Returns the first method whose path has `name` at `offset`, followed by the character `end`; or
 * NULL. Offset 0 with '\0' matches a whole path, and offset 1 with '/' matches a service name. */
static const struct gb_grpc_method *find_method(struct gb_http_text name, size_t offset, char end)
{
    for (size_t i = 0; services[i] != NULL; i++) {
        for (const struct gb_grpc_method *method = services[i]; method->path != NULL; method++) {
            const char *path = method->path + offset;
            if (strlen(path) >= name.len && path[name.len] == end &&
                memcmp(path, name.at, name.len) == 0) {
                return method;
            }
        }
    }
    return NULL;
}

bool gb_grpc_is_service(struct goblin_slice name)
{
    return name.len > 0 && find_method((struct gb_http_text){name.data, name.len}, 1, '/') != NULL;
}

static bool is_grpc_type(struct gb_http_text type)
{
    const char *parameters = memchr(type.at, ';', type.len);
    type.len = parameters != NULL ? (size_t)(parameters - type.at) : type.len;
    return IS(type, "application/grpc") || IS(type, "application/grpc+proto");
}

static enum gb_tokens_verdict check_role(const struct gb_grpc_session *session,
                                         struct gb_http_text authorization, enum gb_role role)
{
    const struct gb_tokens *tokens = session->loop_state->tokens;
    if (gb_conn_listener(session->conn)->anonymous == GB_ANONYMOUS_REFUSED &&
        gb_tokens_leave_to_listener(tokens, authorization)) {
        return GB_TOKENS_UNKNOWN;
    }
    if (tokens == nullptr) {
        return GB_TOKENS_ALLOWED;
    }
    return gb_tokens_check(tokens, authorization, role);
}

/* Checks the bearer token against the method's role, and records the verdict and whether the call
 * may write. HTTP/2 sends pseudo-headers such as :path first, so the method is already known. */
static void authorize(struct gb_grpc_call *call, struct gb_http_text authorization)
{
    struct gb_grpc_headers *headers = &call->session->headers;
    headers->has_token = true;
    if (call->method == NULL || call->method->role == GB_ROLE_NONE) {
        headers->verdict = GB_TOKENS_ALLOWED;
        return;
    }
    headers->verdict = check_role(call->session, authorization, call->method->role);
    call->may_write = check_role(call->session, authorization, GB_ROLE_WRITE) == GB_TOKENS_ALLOWED;
}

/* Stores the value of a gRPC or Goblin metadata header in the call, and ignores unknown names.
 * Returns NULL, or an error text if the value is malformed. */
static const char *add_metadata(struct gb_grpc_call *call, struct gb_http_text name,
                                struct gb_http_text value)
{
    uint64_t number = 0;
    if (IS(name, "grpc-timeout")) {
        int64_t timeout_ms = gb_rpc_parse_timeout_ms((struct goblin_slice){value.at, value.len});
        if (timeout_ms < 0) {
            return "grpc-timeout is malformed";
        }
        call->deadline_ms = call->loop->now_ms + timeout_ms;
    } else if (IS(name, "grpc-encoding") && !IS(value, "identity")) {
        call->encoding = IS(value, "gzip") ? GB_GRPC_GZIP : GB_GRPC_UNKNOWN_ENCODING;
    } else if (IS(name, "goblin-client-id")) {
        if (value.len == 0 || value.len > GB_KV_CLIENT_MAX) {
            return "goblin-client-id must be 1 to 64 bytes";
        }
        memcpy(call->client, value.at, value.len);
        call->client_len = (uint8_t)value.len;
    } else if (IS(name, "goblin-slot")) {
        if (gb_http_text_number(value, &number) < 0 || number > UINT32_MAX) {
            return "goblin-slot must be a 32-bit decimal number";
        }
        call->slot = (uint32_t)number;
    } else if (IS(name, "goblin-serial")) {
        if (gb_http_text_number(value, &call->serial) < 0) {
            return "goblin-serial must be a 64-bit decimal number";
        }
        call->session->headers.has_serial = true;
    } else if (IS(name, "goblin-any-node")) {
        /* Lets a follower serve or forward the request, instead of responding NOT_LEADER. */
        call->any_node = IS(value, "1");
    }
    return NULL;
}

void gb_grpc_headers_add(struct gb_grpc_call *call, struct gb_http_text name,
                         struct gb_http_text value)
{
    struct gb_grpc_headers *headers = &call->session->headers;
    headers->bytes += name.len + value.len + 32; /* a field's size by RFC 9113, 6.5.2 */
    if (headers->bytes > GB_GRPC_HEADERS_MAX) {
        return;
    }
    if (IS(name, ":path")) {
        call->method = find_method(value, 0, '\0');
    } else if (IS(name, ":method")) {
        headers->is_post = IS(value, "POST");
    } else if (IS(name, "content-type")) {
        headers->is_grpc = is_grpc_type(value);
    } else if (IS(name, "authorization")) {
        authorize(call, value);
    } else if (headers->malformed == NULL) {
        headers->malformed = add_metadata(call, name, value);
    }
}

void gb_grpc_headers_end(struct gb_grpc_call *call)
{
    const struct gb_grpc_headers *headers = &call->session->headers;
    if (!headers->has_token) {
        authorize(call, (struct gb_http_text){NULL, 0});
    }
    if (headers->bytes > GB_GRPC_HEADERS_MAX) {
        gb_grpc_finish(call, GB_RPC_RESOURCE_EXHAUSTED, "the metadata is larger than 16 KiB");
    } else if (!headers->is_post || !headers->is_grpc) {
        gb_grpc_call_refuse_http(call, headers->is_post ? "415" : "405");
    } else if (call->method == NULL) {
        gb_grpc_finish(call, GB_RPC_UNIMPLEMENTED, "this method is not implemented");
    } else if (headers->verdict == GB_TOKENS_UNKNOWN) {
        gb_grpc_finish(call, GB_RPC_UNAUTHENTICATED, "a valid bearer token is needed");
    } else if (headers->verdict == GB_TOKENS_FORBIDDEN) {
        gb_grpc_finish(call, GB_RPC_PERMISSION_DENIED, "this token may not make this call");
    } else if (headers->malformed != NULL) {
        gb_grpc_finish(call, GB_RPC_INVALID_ARGUMENT, headers->malformed);
    } else if (headers->has_serial != (call->client_len > 0)) {
        gb_grpc_finish(call, GB_RPC_INVALID_ARGUMENT,
                       "goblin-client-id and goblin-serial go together");
    } else {
        /* The call is accepted. Limit the time that the client may take to send more of its
         * request. */
        gb_grpc_call_set_stall_timeout(call, call->loop->limits->set.request_ms);
    }
}
