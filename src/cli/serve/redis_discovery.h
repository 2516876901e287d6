/*
 * The command-line options that control how Redis clients discover the right server. Clients have
 * two protocols for that. With *Redis Cluster* they ask which server has the hash *slot* of a key.
 * With *Sentinel* they ask for the address of the master that has a given name, and a *node*, a
 * member of a replicated Goblin cluster, names its leader.
 *
 * The macros expand to rows of an option table (base/options.h), so that the commands `serve`,
 * `cluster start` and `cluster dev` can share them. A row has the option's kind (FLAG takes no
 * value, NAME takes a string), its name, the field that it sets, a placeholder for its value, and
 * its help text.
 */
#ifndef GB_CLI_REDIS_DISCOVERY_H
#define GB_CLI_REDIS_DISCOVERY_H

#include "base/options.h"

struct gb_redis_discovery {
    bool speaks_cluster;  /* --redis-cluster */
    const char *announce; /* --redis-announce, or NULL */
    const char *name;     /* --redis-name, or NULL */
};

/* The row for --redis-cluster alone. It sets the bool `field_` of struct `type_`. */
#define GB_REDIS_CLUSTER_ROW(type_, field_)                                                        \
    GB_OPTION_ROW(FLAG, "redis-cluster", type_, field_, NULL,                                      \
                  "speak Redis Cluster; this server, or its cluster's leader, has all slots")

/* The rows for all three options. Struct `type_` must have a struct gb_redis_discovery named
 * redis_discovery. */
#define GB_REDIS_DISCOVERY_ROWS(type_)                                                             \
    GB_REDIS_CLUSTER_ROW(type_, redis_discovery.speaks_cluster),                                   \
        GB_OPTION_ROW(                                                                             \
            NAME, "redis-announce", type_, redis_discovery.announce, "HOST:PORT",                  \
            "this server's address for Redis clients (default: its first Redis listener)"),        \
        GB_OPTION_ROW(                                                                             \
            NAME, "redis-name", type_, redis_discovery.name, "NAME",                               \
            "the master's name that Sentinel clients ask a node for (default: mymaster)")

#endif
