/* Requests to the administration routes of a running cluster node. */
#ifndef GB_CLI_REMOTE_CLUSTER_H
#define GB_CLI_REMOTE_CLUSTER_H

#include "cli/access/client.h"

/* The NUL-terminated body of a node's response. Zero the struct before its first use; it can then
 * be reused. The caller frees `text`. */
struct gb_cluster_reply {
    char *text;
    size_t len;
    size_t capacity;
};

/* Sends one request to a node and stores the response body in `reply`. Returns GOBLIN_OK or an
 * explained error: -EAGAIN if the node is temporarily unavailable, -EACCES without an admin token,
 * -EPROTO if the server is not a cluster node. */
int gb_remote_cluster_request(const struct gb_client_server *server, const char *method,
                              const char *target, struct gb_cluster_reply *reply,
                              struct goblin_error *error);

#endif
