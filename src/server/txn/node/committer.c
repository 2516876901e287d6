/*
 * The two threads that commit Redis transactions at the leader of a Raft cluster, and their queues.
 *
 * A thread takes transactions from its queue and runs them one after another, each on top of the
 * pending writes of the earlier ones. It then sends this *commit group* to the cluster as one
 * request, on the condition that the keys which were read are unchanged. A failed condition is a
 * *conflict*. Finally it returns every transaction to its event loop, to be answered or repeated in
 * a new *attempt*.
 *
 * One thread serves ordinary, *short* transactions. The other serves *long* ones, which upload much
 * data, one at a time. A short transaction that needs a key of the running long one is *blocked*
 * until that has ended.
 *
 * Two measures keep a transaction from failing again and again. The keys that caused its conflicts
 * are *contended*, and during its next group the leader *holds* (delays) the writes of other
 * protocols to them. If keys keep expiring under it, its group runs *ahead*, as of a moment in the
 * near future, at which the leader holds the cluster's clock (commit_group_ahead.c). committer.h
 * has the whole method.
 */
#include "server/txn/node/committer.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/macros.h"
#include "base/thread.h"
#include "server/txn/node/node_calls.h"
#include "server/txn/node/node_parts.h"

TAILQ_HEAD(txn_queue, gb_txn);

/* A thread that runs one kind of group. It is not one of the server's worker threads, because an
 * upload waits for those. gb_committer.lock guards `waiting`, `held`, `held_time_ms`, `begun` and
 * `is_running`. */
struct runner {
    struct gb_committer *committer;
    enum gb_commit_group_kind kind;
    struct txn_queue waiting;
    struct gb_key_filter held; /* the keys that its group holds against other protocols */
    int64_t held_time_ms;      /* the moment of a group that runs ahead, or 0 */
    uint64_t begun;            /* counts its groups */
    bool is_running;
    pthread_cond_t wake;
    pthread_t thread;
    bool has_thread;
    struct gb_commit_group group;
};

struct gb_committer {
    pthread_mutex_t lock;     /* guards the next three members; a leaf lock */
    struct txn_queue blocked; /* short transactions that need a key of the long group */
    uint64_t unblocked_for;   /* the value of `begun` for the short group that runs them next */
    bool is_ending;
    struct runner runners[GB_COMMIT_GROUP_KINDS];
    struct gb_commit_group_locks locks;
};

/* Returns the most transactions that a group with this one may have. */
static unsigned group_size_limit(const struct gb_txn *txn)
{
    if (txn->node.is_long || txn->node.ahead_ms != 0) {
        return 1;
    }
    return txn->node.group_size_max != 0 ? txn->node.group_size_max : GB_KV_ITEMS_MAX;
}

/* Returns whether the thread may begin a group. The transactions that a long group has blocked run
 * before the next long group, which could otherwise take their keys again. */
static bool may_begin_locked(const struct runner *runner)
{
    if (TAILQ_EMPTY(&runner->waiting) || runner->kind == GB_COMMIT_GROUP_SHORT) {
        return !TAILQ_EMPTY(&runner->waiting);
    }
    const struct runner *other = &runner->committer->runners[GB_COMMIT_GROUP_SHORT];
    if (other->is_running) {
        return other->begun > runner->committer->unblocked_for;
    }
    return other->begun >= runner->committer->unblocked_for || TAILQ_EMPTY(&other->waiting);
}

/* Waits for the first transaction of a group. Returns NULL only when the committer shuts down. */
static struct gb_txn *take_first(struct runner *runner)
{
    struct gb_committer *committer = runner->committer;
    (void)pthread_mutex_lock(&committer->lock);
    runner->is_running = false;
    if (may_begin_locked(&committer->runners[GB_COMMIT_GROUP_LONG])) {
        (void)pthread_cond_signal(&committer->runners[GB_COMMIT_GROUP_LONG].wake);
    }
    while (!may_begin_locked(runner) && !committer->is_ending) {
        (void)pthread_cond_wait(&runner->wake, &committer->lock);
    }
    struct gb_txn *txn = TAILQ_FIRST(&runner->waiting);
    if (txn != NULL) {
        TAILQ_REMOVE(&runner->waiting, txn, node.link);
        runner->is_running = true;
        runner->begun++;
    }
    (void)pthread_mutex_unlock(&committer->lock);
    return txn;
}

/* Returns the next transaction if it accepts a group with `count` earlier ones, or NULL. */
static struct gb_txn *take_next(struct runner *runner, unsigned count)
{
    (void)pthread_mutex_lock(&runner->committer->lock);
    struct gb_txn *txn = TAILQ_FIRST(&runner->waiting);
    txn = txn != NULL && count < group_size_limit(txn) ? txn : NULL;
    if (txn != NULL) {
        TAILQ_REMOVE(&runner->waiting, txn, node.link);
    }
    (void)pthread_mutex_unlock(&runner->committer->lock);
    return txn;
}

/* Puts the transactions that have waited for the long group at the front of their queue. */
static void unblock(struct gb_committer *committer)
{
    struct runner *runner = &committer->runners[GB_COMMIT_GROUP_SHORT];
    (void)pthread_mutex_lock(&committer->lock);
    if (!TAILQ_EMPTY(&committer->blocked)) {
        TAILQ_CONCAT(&committer->blocked, &runner->waiting, node.link);
        TAILQ_CONCAT(&runner->waiting, &committer->blocked, node.link);
        committer->unblocked_for = runner->begun + 1;
        (void)pthread_cond_signal(&runner->wake);
    }
    (void)pthread_mutex_unlock(&committer->lock);
}

/* ---- conflicts with other protocols --------------------------------------------------------- */

/* Returns whether the store's object now differs from the one that the transaction has read. */
static bool has_changed(struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin_info info;
    if (gb_backend_stat(txn->loop, gb_txn_name(key), &info) != GOBLIN_OK) {
        return key->seen == GB_TXN_PRESENT;
    }
    return key->seen != GB_TXN_PRESENT || info.version != key->info.version ||
           info.expires_ms != key->info.expires_ms;
}

/* After a conflict, adds the keys that have changed to the transaction's contended keys. If holding
 * some keys was not enough last time, adds all keys that were read. The filter is approximate and
 * may then match most other keys too, so the transaction runs alone to keep the hold brief. */
static void note_conflict(struct gb_txn *txn)
{
    struct gb_key_filter *contended = &txn->node.contended;
    const bool was_held = !gb_key_filter_is_empty(contended);
    /* A group that runs ahead has only one transaction. The expiry of a hot key fails all its
     * writers at once, and a group for each would stall everyone, so their first repeat is shared
     * again. */
    if (was_held || txn->node.group->txn_count <= 1) {
        gb_commit_group_plan_ahead(txn->node.group, txn);
    }
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->seen != GB_TXN_UNSEEN && !gb_key_filter_has(contended, key->hash) &&
            (was_held || has_changed(txn, key))) {
            gb_key_filter_add(contended, key->hash);
            txn->node.group_size_max = was_held ? 1 : txn->node.group_size_max;
        }
    }
}

/* Returns the contended keys of all transactions that may join the group of `first`. */
static struct gb_key_filter collect_contended(struct runner *runner, const struct gb_txn *first)
{
    struct gb_committer *committer = runner->committer;
    struct gb_key_filter keys = first->node.contended;
    (void)pthread_mutex_lock(&committer->lock);
    const struct gb_txn *txn = TAILQ_FIRST(&runner->waiting);
    for (unsigned count = 1;
         txn != NULL && count < gb_min(group_size_limit(first), group_size_limit(txn)); count++) {
        gb_key_filter_add_all(&keys, &txn->node.contended);
        txn = TAILQ_NEXT(txn, node.link);
    }
    (void)pthread_mutex_unlock(&committer->lock);
    return keys;
}

/* Replaces the keys that this thread holds. The leader holds those of both threads. */
static void set_held(struct runner *runner, struct gb_backend *backend, struct gb_key_filter keys)
{
    struct gb_committer *committer = runner->committer;
    (void)pthread_mutex_lock(&committer->lock);
    runner->held = keys;
    for (enum gb_commit_group_kind kind = 0; kind < GB_COMMIT_GROUP_KINDS; kind++) {
        gb_key_filter_add_all(&keys, &committer->runners[kind].held);
    }
    backend->ops->replicated->hold_writes(backend, &keys);
    (void)pthread_mutex_unlock(&committer->lock);
}

/* Replaces the moment at which this thread holds cluster time. The leader holds the earlier one. */
static void hold_time(struct runner *runner, struct gb_backend *backend, int64_t moment_ms)
{
    struct gb_committer *committer = runner->committer;
    (void)pthread_mutex_lock(&committer->lock);
    runner->held_time_ms = moment_ms;
    for (enum gb_commit_group_kind kind = 0; kind < GB_COMMIT_GROUP_KINDS; kind++) {
        const int64_t other_ms = committer->runners[kind].held_time_ms;
        if (other_ms != 0 && (moment_ms == 0 || other_ms < moment_ms)) {
            moment_ms = other_ms;
        }
    }
    backend->ops->replicated->hold_time(backend, moment_ms);
    (void)pthread_mutex_unlock(&committer->lock);
}

/* Begins to hold the keys, and returns once the store has every write that the leader accepted
 * before the hold. To wait for that, it sends a write that has no effect, because no object has
 * version 0. After an error, the group just meets another conflict. */
static void hold_writes(struct runner *runner, struct gb_loop *loop, struct gb_key_filter keys)
{
    const struct gb_kv_op barrier = {
        .kind = GB_KV_DELETE, .key = GOBLIN_LITERAL("-"), .condition = GOBLIN_IF_VERSION};
    set_held(runner, loop->backend, keys);
    (void)gb_node_transact(
        loop, &(struct gb_kv_request){
                  .ops = &barrier, .op_count = 1, .leader_only = true, .ends_with_term = true});
}

/* ---- groups --------------------------------------------------------------------------------- */

/* A script starts in a group because it may write. If it has only read so far, it can be repeated
 * outside any group as a read. Such a read needs no memory for its keys and cannot conflict,
 * because the node applies no log entry meanwhile (node_reads.h). */
static void retry_as_read(struct gb_txn *txn)
{
    if (!txn->is_writer && !txn->node.pauses_log) {
        txn->node.pauses_log = true;
        txn->place = GB_TXN_ON_LONG_WORKER;
        txn->status = GB_TXN_NEEDS_WORKER;
    }
}

/* Runs a transaction's commands, and adds it to the group. Returns whether others may follow. */
static bool run_transaction(struct gb_commit_group *group, struct gb_txn *txn)
{
    GB_ASSERT(txn->place == GB_TXN_IN_COMMIT_GROUP);
    txn->node.group = group;
    gb_txn_run_body(txn);
    if (txn->status == GB_TXN_CONFLICT) {
        note_conflict(txn);
    }
    bool has_space = true;
    if (gb_txn_is_running(txn)) {
        has_space = gb_commit_group_add(group, txn);
    }
    if (txn->status == GB_TXN_FAILED) {
        gb_node_parts_abandon(txn);
        if (txn->error == GB_TXN_ETOOLARGE) {
            retry_as_read(txn);
        }
    }
    if (!gb_txn_is_running(txn)) {
        gb_txn_split(txn);
        gb_txn_free_attempt(txn);
    }
    return has_space;
}

/* Decides from the status of the group's request whether one of its transactions has committed, has
 * failed or will be repeated. A conflict (GOBLIN_CHANGED) repeats it, and so does a full quota
 * (-ENOSPC) that another transaction may have caused. After a full quota, or if this was already a
 * repeat (`deadline_ms` is set), its next group is half as large, to isolate the cause. */
static void apply_group_status(const struct gb_commit_group *group, struct gb_txn *txn, int status)
{
    const bool is_shared = group->txn_count > 1 || txn->joined.count > 0;
    /* The group did not know that the quota was near. A repeat that knows it stores the parts of
     * large collections in another way, and may fit. */
    const bool is_unexpected = !group->quota.is_counted;
    if (status == GOBLIN_OK) {
        txn->joined.total_max = 0;
    } else if (status == GOBLIN_CHANGED || (status == -ENOSPC && (is_shared || is_unexpected))) {
        if (status == -ENOSPC || txn->deadline_ms != 0) {
            txn->node.group_size_max = (group->txn_count + 1) / 2;
        }
        const bool was_held = !gb_key_filter_is_empty(&txn->node.contended);
        if (status == GOBLIN_CHANGED) {
            note_conflict(txn);
        }
        gb_txn_stop(txn, GB_TXN_CONFLICT);
        if (group->txn_count <= 1) {
            gb_txn_split(txn);
        }
        if (status == GOBLIN_CHANGED && was_held && !is_shared) {
            retry_as_read(txn); /* pausing the log is surer than running ahead */
        }
    } else if (status == -EBUSY || status == GB_KV_ENOTLEADER) {
        gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    } else {
        gb_txn_fail(txn, status);
    }
    gb_txn_free_attempt(txn);
}

/* Runs on the transaction's event loop. */
static void on_group_ended(struct gb_post *post)
{
    struct gb_txn *txn = GB_CONTAINER_OF(post, struct gb_txn, job.post);
    txn->node.group = NULL;
    /* At a former leader, the body decides again whether it may run. */
    if (!gb_txn_is_running(txn) && txn->status != GB_TXN_FAILED && !gb_txn_replica(txn).leads) {
        txn->place = GB_TXN_ON_LOOP;
    }
    gb_txn_conclude(txn);
}

/* Runs and commits one group, whose first transaction is `txn`. */
static void run_group(struct runner *runner, struct gb_txn *txn)
{
    struct gb_commit_group *group = &runner->group;
    struct txn_queue transactions = TAILQ_HEAD_INITIALIZER(transactions);
    struct gb_txn *last_added = NULL;
    struct gb_backend *backend = txn->loop->backend;
    const struct gb_key_filter contended = collect_contended(runner, txn);
    if (!gb_key_filter_is_empty(&contended)) {
        hold_writes(runner, txn->loop, contended);
    }
    *group = (struct gb_commit_group){.start = gb_txn_replica(txn),
                                      .locks = &runner->committer->locks,
                                      .buckets = group->own_buckets,
                                      .bucket_count = GB_COMMIT_GROUP_BUCKETS};
    if (txn->node.ahead_ms != 0) {
        group->moment_ms = group->start.steady_ms + txn->node.ahead_ms;
        hold_time(runner, backend, group->moment_ms);
    }
    gb_commit_group_locks_begin(group->locks, runner->kind);
    for (unsigned count = 1, max = UINT_MAX; txn != NULL; count++) {
        max = (unsigned)gb_min(max, group_size_limit(txn));
        TAILQ_INSERT_TAIL(&transactions, txn, node.link);
        const bool has_space = run_transaction(group, txn);
        if (gb_txn_is_running(txn)) {
            last_added = txn;
        }
        if (!has_space || count >= max) {
            break;
        }
        txn = take_next(runner, count);
    }
    int status = GOBLIN_OK;
    if (last_added != NULL) {
        status = gb_commit_group_submit(group, last_added);
    }
    if (!gb_key_filter_is_empty(&contended)) {
        set_held(runner, backend, (struct gb_key_filter){});
    }
    if (group->moment_ms != 0) {
        hold_time(runner, backend, 0);
    }
    gb_commit_group_locks_end(group->locks, runner->kind);
    if (runner->kind == GB_COMMIT_GROUP_LONG) {
        unblock(runner->committer);
    }
    while ((txn = TAILQ_FIRST(&transactions)) != NULL) {
        TAILQ_REMOVE(&transactions, txn, node.link);
        if (gb_txn_is_running(txn) || txn == last_added) {
            apply_group_status(group, txn, status);
        }
        txn->job.post.run = on_group_ended;
        gb_loop_post(txn->loop, &txn->job.post);
    }
}

static void *run_committer(void *arg)
{
    for (struct gb_txn *first = take_first(arg); first != NULL; first = take_first(arg)) {
        run_group(arg, first);
    }
    return NULL;
}

void gb_committer_submit(struct gb_txn *txn)
{
    struct gb_committer *committer = txn->txns->committer;
    struct runner *runner =
        &committer->runners[txn->node.is_long ? GB_COMMIT_GROUP_LONG : GB_COMMIT_GROUP_SHORT];
    const uint16_t awaited = txn->node.awaited_group;
    txn->node.awaited_group = 0;
    (void)pthread_mutex_lock(&committer->lock);
    /* A long group releases its keys before it takes this lock to unblock the others, so a
     * transaction that joins `blocked` here is never forgotten. */
    if (awaited != 0 && awaited == committer->locks.running[GB_COMMIT_GROUP_LONG]) {
        TAILQ_INSERT_TAIL(&committer->blocked, txn, node.link);
    } else {
        TAILQ_INSERT_TAIL(&runner->waiting, txn, node.link);
    }
    (void)pthread_mutex_unlock(&committer->lock);
    (void)pthread_cond_signal(&runner->wake);
}

int gb_committer_create(struct gb_committer **out)
{
    static const char *const names[GB_COMMIT_GROUP_KINDS] = {"goblin-rounds", "goblin-uploads"};
    struct gb_committer *committer = calloc(1, sizeof(*committer));
    if (committer == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_init(&committer->lock, NULL);
    TAILQ_INIT(&committer->blocked);
    gb_commit_group_locks_init(&committer->locks);
    for (enum gb_commit_group_kind kind = 0; kind < GB_COMMIT_GROUP_KINDS; kind++) {
        struct runner *runner = &committer->runners[kind];
        runner->committer = committer;
        runner->kind = kind;
        TAILQ_INIT(&runner->waiting);
        (void)pthread_cond_init(&runner->wake, NULL);
    }
    for (enum gb_commit_group_kind kind = 0; kind < GB_COMMIT_GROUP_KINDS; kind++) {
        struct runner *runner = &committer->runners[kind];
        const int rc = gb_thread_start_deep(&runner->thread, names[kind], run_committer, runner);
        if (rc < 0) {
            gb_committer_destroy(committer);
            return rc;
        }
        runner->has_thread = true;
    }
    *out = committer;
    return GOBLIN_OK;
}

void gb_committer_destroy(struct gb_committer *committer)
{
    (void)pthread_mutex_lock(&committer->lock);
    GB_ASSERT(TAILQ_EMPTY(&committer->blocked));
    committer->is_ending = true;
    for (enum gb_commit_group_kind kind = 0; kind < GB_COMMIT_GROUP_KINDS; kind++) {
        GB_ASSERT(TAILQ_EMPTY(&committer->runners[kind].waiting));
        (void)pthread_cond_signal(&committer->runners[kind].wake);
    }
    (void)pthread_mutex_unlock(&committer->lock);
    for (enum gb_commit_group_kind kind = 0; kind < GB_COMMIT_GROUP_KINDS; kind++) {
        if (committer->runners[kind].has_thread) {
            (void)pthread_join(committer->runners[kind].thread, NULL);
        }
    }
    for (enum gb_commit_group_kind kind = 0; kind < GB_COMMIT_GROUP_KINDS; kind++) {
        (void)pthread_cond_destroy(&committer->runners[kind].wake);
    }
    gb_commit_group_locks_fini(&committer->locks);
    (void)pthread_mutex_destroy(&committer->lock);
    free(committer);
}
