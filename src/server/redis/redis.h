/*
 * The Redis protocol (docs/guide/redis.md; docs/adr/0060, 0064 and 0065).
 *
 *   session/     receives commands, runs each as a transaction (server/txn), and sends its reply
 *   script/      Lua
 *   commands/    the other commands, with a table in each file
 *   collection/  hashes, sets and sorted sets
 *   core/        what commands share: arguments, keys, replies, and the choice of a server
 *
 * Threads: one struct gb_redis serves all loops.
 */
#ifndef GB_SERVER_REDIS_H
#define GB_SERVER_REDIS_H

#include "server/loop/protocol.h"
#include "server/tls/tls.h"

/* Libraries choose their commands by the version. */
#define GB_REDIS_VERSION        "7.2.4"
#define GB_REDIS_VERSION_NUMBER 0x070204

struct gb_redis;

struct gb_redis_options {
    uint64_t value_max_bytes;  /* 0: 1 GiB */
    const char *auth_file;     /* a file of NAME:PASSWORD lines; NULL: no login */
    struct gb_tls_options tls; /* for the listeners that use TLS */
    bool no_scripts;
    bool is_node;           /* the server's backend is replicated */
    bool speaks_cluster;    /* the protocol of Redis Cluster */
    const char *slots_file; /* needs speaks_cluster; NULL: no map */
    const char *announce;   /* the HOST:PORT for clients; NULL: that of the first TCP listener */
    const char *listen;     /* that listener's address as it was given, which may have a name */
    const char *name;       /* for Sentinel's clients; NULL: "mymaster" */
};

/* Creates the object to pass as gb_server_listen.options. Destroy it after the server.
 * Owns: copies `options`, but borrows what they point to.
 * Errors: those of loading the files, explained in `error`; -ENOMEM. */
int gb_redis_create(struct gb_redis **out, const struct gb_redis_options *options,
                    struct goblin_error *error);
void gb_redis_destroy(struct gb_redis *redis);

extern const struct gb_protocol gb_redis_protocol;

#endif
