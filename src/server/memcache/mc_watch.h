/*
 * The `watch` command: turns a connection into a watcher, which receives one line for each event on
 * any loop. The topics are fetches, mutations, deletions, connections and evictions.
 *
 * While a topic has a watcher, the loop on which an event happens formats its line, and posts it to
 * every loop with watchers of that topic. Evictions happen on the store's threads, and arrive
 * through a callback that is registered only while they are watched. A watcher that reads too
 * slowly loses lines, which are counted as log_watcher_skipped.
 */
#ifndef GB_SERVER_MC_WATCH_H
#define GB_SERVER_MC_WATCH_H

#include "server/memcache/mc_session.h"

/* Handles `watch`. Once the session is a watcher, its further input is ignored. */
void gb_mc_watch_begin(struct gb_mc_session *session);
/* Removes the session's watcher, if it has one. */
void gb_mc_watch_end(struct gb_mc_session *session);

/* Format and publish one event each. Call them through the inline functions below, which cost only
 * one load while the topic is not watched. `info` is NULL for a miss, and `status` is that of
 * gb_mc_session_done. */
void gb_mc_watch_fetch_line(struct gb_mc_session *session, const struct gb_mc_request *request,
                            const struct goblin_info *info);
void gb_mc_watch_mutation_line(struct gb_mc_session *session, const char *status);
void gb_mc_watch_opened_line(struct gb_mc_session *session);
void gb_mc_watch_closed_line(struct gb_mc_session *session);

/* Returns whether any loop has a watcher of one of the topics. The result may be slightly out of
 * date. */
static inline bool gb_mc_watch_wants(const struct gb_memcache *memcache, unsigned topics)
{
    return (atomic_load_explicit(&memcache->topics, memory_order_relaxed) & topics) != 0;
}

static inline void gb_mc_watch_fetch(struct gb_mc_session *session,
                                     const struct gb_mc_request *request,
                                     const struct goblin_info *info)
{
    if (gb_mc_watch_wants(session->mc_loop->memcache, GB_MC_WATCH_FETCHERS)) {
        gb_mc_watch_fetch_line(session, request, info);
    }
}

static inline void gb_mc_watch_mutation(struct gb_mc_session *session, const char *status)
{
    if (gb_mc_watch_wants(session->mc_loop->memcache,
                          GB_MC_WATCH_MUTATIONS | GB_MC_WATCH_DELETIONS)) {
        gb_mc_watch_mutation_line(session, status);
    }
}

static inline void gb_mc_watch_opened(struct gb_mc_session *session)
{
    if (gb_mc_watch_wants(session->mc_loop->memcache, GB_MC_WATCH_CONNECTIONS)) {
        gb_mc_watch_opened_line(session);
    }
}

static inline void gb_mc_watch_closed(struct gb_mc_session *session)
{
    if (gb_mc_watch_wants(session->mc_loop->memcache, GB_MC_WATCH_CONNECTIONS)) {
        gb_mc_watch_closed_line(session);
    }
}

#endif
