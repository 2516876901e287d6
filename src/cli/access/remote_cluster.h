/* Requests to the administration routes of a running cluster node. */
#ifndef GB_CLI_REMOTE_CLUSTER_H
#define GB_CLI_REMOTE_CLUSTER_H

#include "cli/access/client.h"

/* The body of a node's answer, with a terminator. Zero it first, and free `text`. */
struct gb_cluster_reply {
    char *text;
    size_t len;
    size_t capacity;
};

/* One request to a node. Errors are explained; -EAGAIN: the node is unavailable for now. */
int gb_cluster_admin_ask(const struct gb_client_server *server, const char *method,
                         const char *target, struct gb_cluster_reply *reply,
                         struct goblin_error *error);

#endif
