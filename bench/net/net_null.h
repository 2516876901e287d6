/*
 * The null server: a minimal HTTP/1.1 server that serves GET from RAM, one connection at a time,
 * with a response header copied from another server. It reads no drive and copies data only into
 * the socket, so its throughput is the limit that the link allows. It can also serve from a storage
 * engine (net_engine.h), and is then the thinnest server that the engine could have.
 */
#ifndef GB_BENCH_NET_NULL_H
#define GB_BENCH_NET_NULL_H

#include <stdint.h>

#include "goblin/error.h"

struct gb_engine_ops;
struct gb_net_server;
struct gb_net_set;

enum { GB_NET_NULL_HEADER_MAX = 4096 };

struct gb_net_null {
    const struct gb_net_set *set;
    const struct gb_engine_ops *engine; /* the source of the values; NULL: RAM */
    uint64_t memory_bytes;              /* the engine's memory budget */
    const char *rocksdb_lib;            /* NULL: the default library */
    /* The response header, including the empty line: the parts before and after the value of
     * Content-Length. */
    char before[GB_NET_NULL_HEADER_MAX];
    char after[GB_NET_NULL_HEADER_MAX];
};

/* Requests the set's first object from `server` and keeps the response header as a template. If
 * `server` is NULL, uses a minimal header. Errors: the errno of connecting; -EPROTO if no 200
 * response with a Content-Length arrives. */
int gb_net_null_init(struct gb_net_null *null, const struct gb_net_set *set,
                     const struct gb_net_server *server, struct goblin_error *error);

/* Runs the server; this is the main function of its process. `arg` is a struct gb_net_null. Returns
 * only on failure, with exit code 1. */
int gb_net_null_serve(const struct gb_net_server *server, const void *arg);

#endif
