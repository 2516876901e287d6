/*
 * Lets a slow Redis transaction commit on a cluster node although the keys that it reads keep
 * expiring. The leader commits transactions in *groups*, each as one request with the condition
 * that every key which was read is unchanged. If a condition fails, the transactions run again, in
 * a new *attempt* (committer.h).
 *
 * Problem: A key that expires between its read and the commit fails its condition. When a script
 * reads 100,000 cache entries, some key does so during every attempt. The expiry cannot be ignored,
 * because another client may have seen the key absent before the commit.
 *
 * Method: The next attempt runs in a group of its own, and *ahead* of the clock, by twice as long
 * as the last attempt took. It sees the time of that future *moment*, and the keys that expire by
 * then are absent for it. The group waits for the moment before it sends its request, and the
 * leader keeps evaluating requests as of that moment for a short while, in which the request
 * arrives.
 *
 * For example, an attempt of 300 ms has failed at 12:00:00. The next one does not see the keys that
 * expire by 12:00:00.600, and commits at exactly that time.
 *
 * Moments are readings of the node's monotonic clock, `steady_ms`. Expiries refer to its wall
 * clock, `now_ms`.
 *
 * Invariants: The request has the usual conditions, so a wrong prediction can only cause another
 * repeat. No reply leaves before the moment that it describes.
 */
#include <time.h>

#include "base/parts.h"
#include "server/txn/node/committer.h"

#define AHEAD_MAX_MS (GB_TXN_TIMEOUT_MS / 2)

/* After a conflict, makes the next attempt run ahead if a key that this one has read has
 * expired. */
void gb_commit_group_plan_ahead(const struct gb_commit_group *group, struct gb_txn *txn)
{
    const struct gb_replica replica = gb_txn_replica(txn);
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        const int64_t expires_ms = key->info.expires_ms;
        if (key->seen == GB_TXN_PRESENT && expires_ms != 0 && expires_ms <= replica.now_ms) {
            const uint64_t took_ms = (uint64_t)(replica.steady_ms - group->start.steady_ms) + 1;
            txn->node.ahead_ms = (uint32_t)gb_min(2 * took_ms, AHEAD_MAX_MS);
            return;
        }
    }
}

/* Returns whether a group that runs ahead must treat an object as expired already. */
bool gb_commit_group_hides(const struct gb_commit_group *group, const struct goblin_info *info)
{
    /* A large collection, which has parts in further objects, stays visible. A new collection under
     * its key would upload over those parts, which readers still need. */
    return group->moment_ms != 0 && info->expires_ms != 0 &&
           info->expires_ms <= gb_commit_group_time_ms(group, group->start.steady_ms) &&
           gb_parts_slots(info->marks, info->flags) == 0;
}

/* Sleeps until the group's moment. Returns at once if the group does not run ahead. */
void gb_commit_group_await_moment(const struct gb_commit_group *group, const struct gb_txn *txn)
{
    while (group->moment_ms != 0) {
        const int64_t left_ms = group->moment_ms - gb_txn_replica(txn).steady_ms;
        if (left_ms <= 0) {
            return;
        }
        (void)nanosleep(&(struct timespec){left_ms / 1000, left_ms % 1000 * 1000000}, NULL);
    }
}
