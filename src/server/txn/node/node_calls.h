/*
 * Blocking calls to the replicated backend. Each has the transaction's loop make the call, and
 * waits for the result.
 *
 * Threads: any but a loop. A put waits for workers, so it must not run on one.
 */
#ifndef GB_SERVER_NODE_CALLS_H
#define GB_SERVER_NODE_CALLS_H

#include "server/txn/txn_parts.h"

/* Returns the status of the response. */
int gb_node_transact(struct gb_loop *loop, const struct gb_kv_request *request);

/* A put of a value that need not fit one request. */
struct gb_node_put {
    struct goblin_slice key;
    uint64_t size;
    struct goblin_put_options options;
    unsigned keeps; /* as in struct gb_change */
    int (*fill)(void *arg, const struct gb_txn_sink *sink);
    void *arg;
    uint64_t version; /* is set after a success */
};

/* Returns the result of the put, or the error of `fill`. May end the attempt for lack of memory. */
int gb_node_put(struct gb_txn *txn, struct gb_node_put *put);

#endif
