/*
 * Blocking calls to the replicated backend, which is the server's interface to its cluster node.
 * That interface is asynchronous and belongs to the event loops, but transactions also run on other
 * threads. So each function here has the transaction's event loop make the call, and waits for the
 * result.
 *
 * Threads: any but an event loop. A put waits for worker threads, so it must not run on one.
 */
#ifndef GB_SERVER_NODE_CALLS_H
#define GB_SERVER_NODE_CALLS_H

#include "server/txn/txn_parts.h"

/* Sends a request to the cluster, and returns the status of the response. */
int gb_node_transact(struct gb_loop *loop, const struct gb_kv_request *request);

/* A put of a value that need not fit one request. `fill` writes its `size` bytes to the sink. */
struct gb_node_put {
    struct goblin_slice key;
    uint64_t size;
    struct goblin_put_options options;
    unsigned keeps; /* further flags for the backend, such as GB_BACKEND_USE_RESERVE */
    int (*fill)(void *arg, const struct gb_txn_sink *sink);
    void *arg;
    uint64_t version; /* is set after a success */
};

/* Streams the value to the cluster. Returns the result of the put, or the error of `fill`. If there
 * is no memory for its buffer, it stops the transaction and returns -ECANCELED. */
int gb_node_put(struct gb_txn *txn, struct gb_node_put *put);

#endif
