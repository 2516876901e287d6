/*
 * Parses the arguments of memcached's administrative commands, such as stats, watch and
 * lru_crawler. Also provides fixed responses to the commands that tune features which Goblin does
 * not have: slab classes, LRU queues and an adjustable memory limit.
 */
#ifndef GB_PROTO_MC_ADMIN_H
#define GB_PROTO_MC_ADMIN_H

#include "proto/memcache/mc.h"

/* Returns the fixed response, without its line ending, to verbosity, cache_memlimit, slabs, lru,
 * extstore, shutdown or lru_crawler. Returns an empty text if the server must handle the command: a
 * metadump or mgdump that lists objects, or any other verb. */
struct gb_mc_text gb_mc_admin_answer(const struct gb_mc_request *request);

/* The subcommands of `stats`. */
enum gb_mc_stats {
    GB_MC_STATS_GENERAL,
    GB_MC_STATS_SETTINGS,
    GB_MC_STATS_ITEMS,
    GB_MC_STATS_SLABS,
    GB_MC_STATS_SIZES,
    GB_MC_STATS_SIZES_ENABLE,
    GB_MC_STATS_SIZES_DISABLE,
    GB_MC_STATS_CONNS,
    GB_MC_STATS_RESET,
    GB_MC_STATS_CACHEDUMP,
    GB_MC_STATS_EMPTY,   /* valid, but nothing to list; `answer` is the whole response */
    GB_MC_STATS_REFUSED, /* invalid; `answer` is the error response */
};

struct gb_mc_stats_request {
    enum gb_mc_stats what;
    uint64_t limit;           /* cachedump: the maximum number of objects; 0: all */
    struct gb_mc_text answer; /* the response line of EMPTY or REFUSED; NUL-terminated */
};

/* Parses the arguments of a `stats` command into *stats. */
void gb_mc_admin_stats(const struct gb_mc_request *request, struct gb_mc_stats_request *stats);

/* The kinds of event to which `watch` can subscribe. */
enum gb_mc_topic {
    GB_MC_WATCH_FETCHERS = 1u << 0,
    GB_MC_WATCH_MUTATIONS = 1u << 1,
    GB_MC_WATCH_EVICTIONS = 1u << 2,
    GB_MC_WATCH_CONNECTIONS = 1u << 3,
    GB_MC_WATCH_DELETIONS = 1u << 4,
};

/* Parses the arguments of `watch` into a mask of enum gb_mc_topic. The default is fetchers. Topics
 * of memcached that have no events here (rawcmds, sysevents and the proxy topics) are accepted and
 * set no bit.
 * Errors: -EINVAL for an unknown topic. */
int gb_mc_admin_topics(const struct gb_mc_request *request, unsigned *topics);

/* Returns whether the request is `lru_crawler metadump` or `lru_crawler mgdump`; *mgdump
 * distinguishes them. If so, *response is empty when the server should list the objects. Otherwise
 * *response is the whole response: an empty listing or an error. */
bool gb_mc_admin_dumps(const struct gb_mc_request *request, bool *mgdump,
                       struct gb_mc_text *response);

#endif
