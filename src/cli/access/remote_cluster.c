/* Requests to the administration routes of a running cluster node. */
#include "cli/access/remote_cluster.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"

#define REPLY_MAX (32u << 20)

/* Appends response bytes to the reply in `arg`, which grows as needed and stays NUL-terminated. */
static int append_body(void *arg, const void *data, size_t len)
{
    struct gb_cluster_reply *body = arg;
    if (len >= REPLY_MAX - body->len) {
        return -EMSGSIZE;
    }
    if (len >= body->capacity - body->len) {
        size_t capacity = 2 * (body->len + len + 1);
        char *text = realloc(body->text, capacity);
        if (text == NULL) {
            return -ENOMEM;
        }
        body->text = text;
        body->capacity = capacity;
    }
    memcpy(body->text + body->len, data, len);
    body->len += len;
    body->text[body->len] = '\0';
    return 0;
}

int gb_remote_cluster_request(const struct gb_client_server *server, const char *method,
                              const char *target, struct gb_cluster_reply *reply,
                              struct goblin_error *error)
{
    const struct gb_client_request request = {.method = method,
                                              .target = target,
                                              .write = append_body,
                                              .wanted_status = GB_CLIENT_ANY_STATUS,
                                              .arg = reply};
    struct gb_client client;
    if (server->address == NULL) {
        return gb_explain_option(error, "--server is required: the HTTP address of any node");
    }
    reply->len = 0;
    /* Make `text` a valid empty string, in case the response has no body. */
    if (append_body(reply, "", 0) < 0) {
        return gb_explain_fail(error, -ENOMEM, "%s", strerror(ENOMEM));
    }
    int result = gb_client_init(&client, server, error);
    if (result < 0) {
        return result;
    }
    int status = gb_client_perform(&client, &request, error);
    bool is_node = status >= 0 && gb_client_header(&client, "Goblin-Cluster") != NULL;
    gb_client_fini(&client);
    if (status == 401 || status == 403) {
        return gb_explain_fail(error, -EACCES, "%s: needs --token-file with an admin token",
                               server->address);
    }
    if (status >= 0 && !is_node) {
        return gb_explain_fail(error, -EPROTO, "%s: not a cluster node", server->address);
    }
    if (status >= 300) {
        return gb_explain_fail(error, status == 503 ? -EAGAIN : -EIO, "%s: %.*s", server->address,
                               (int)strcspn(reply->text, "\r\n"), reply->text);
    }
    return status < 0 ? status : GOBLIN_OK;
}
