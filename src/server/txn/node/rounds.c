/* The queue and the thread of the rounds: see rounds.h. */
#include "server/txn/node/rounds.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/macros.h"
#include "base/thread.h"
#include "server/txn/node/node_calls.h"
#include "server/txn/node/node_parts.h"

TAILQ_HEAD(members, gb_txn);

/* The thread is not one of the workers, because an upload waits for those. */
struct gb_rounds {
    pthread_mutex_t lock; /* guards the next two members; a leaf lock */
    struct members waiting;
    bool is_ending;
    pthread_cond_t wake;
    pthread_t thread;
    struct gb_round round;
};

static unsigned limit_of(const struct gb_txn *txn)
{
    return txn->node.members_max != 0 ? txn->node.members_max : GB_KV_ITEMS_MAX;
}

/* Returns the next transaction if it accepts a round with `count` earlier ones. With none, waits
 * for it, and returns NULL only at the end. */
static struct gb_txn *take_next(struct gb_rounds *rounds, unsigned count)
{
    (void)pthread_mutex_lock(&rounds->lock);
    while (count == 0 && TAILQ_EMPTY(&rounds->waiting) && !rounds->is_ending) {
        (void)pthread_cond_wait(&rounds->wake, &rounds->lock);
    }
    struct gb_txn *txn = TAILQ_FIRST(&rounds->waiting);
    txn = txn != NULL && count < limit_of(txn) ? txn : NULL;
    if (txn != NULL) {
        TAILQ_REMOVE(&rounds->waiting, txn, node.link);
    }
    (void)pthread_mutex_unlock(&rounds->lock);
    return txn;
}

/* ---- conflicts with other protocols --------------------------------------------------------- */

static bool has_changed(struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin_info info;
    if (gb_backend_stat(txn->loop, gb_txn_name(key), &info) != GOBLIN_OK) {
        return key->seen == GB_TXN_PRESENT;
    }
    return key->seen != GB_TXN_PRESENT || info.version != key->info.version ||
           info.expires_ms != key->info.expires_ms;
}

/* Notes the keys that have changed. If holding some was not enough, notes all that were read. The
 * filter may then match most other keys too, so the round must be short. */
static void note_conflict(struct gb_txn *txn)
{
    struct gb_key_filter *contended = &txn->node.contended;
    const bool was_held = !gb_key_filter_is_empty(contended);
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->seen != GB_TXN_UNSEEN && !gb_key_filter_has(contended, key->hash) &&
            (was_held || has_changed(txn, key))) {
            gb_key_filter_add(contended, key->hash);
            txn->node.members_max = was_held ? 1 : txn->node.members_max;
        }
    }
}

/* Returns the contended keys of all transactions that may join the round of `first`. */
static struct gb_key_filter collect_contended(struct gb_rounds *rounds, const struct gb_txn *first)
{
    struct gb_key_filter keys = first->node.contended;
    (void)pthread_mutex_lock(&rounds->lock);
    const struct gb_txn *txn = TAILQ_FIRST(&rounds->waiting);
    for (unsigned count = 1; txn != NULL && count < gb_min(limit_of(first), limit_of(txn));
         count++) {
        gb_key_filter_add_all(&keys, &txn->node.contended);
        txn = TAILQ_NEXT(txn, node.link);
    }
    (void)pthread_mutex_unlock(&rounds->lock);
    return keys;
}

/* Returns once the store has every write that the leader evaluated before the hold. That takes a
 * write without an effect: no object has version 0. After an error, the round just conflicts. */
static void hold_writes(struct gb_loop *loop, const struct gb_key_filter *keys)
{
    const struct gb_kv_op barrier = {
        .kind = GB_KV_DELETE, .key = GOBLIN_LITERAL("-"), .condition = GOBLIN_IF_VERSION};
    loop->backend->ops->replicated->hold_writes(loop->backend, keys);
    (void)gb_node_transact(
        loop, &(struct gb_kv_request){
                  .ops = &barrier, .op_count = 1, .leader_only = true, .ends_with_term = true});
}

/* ---- rounds --------------------------------------------------------------------------------- */

/* Runs the body. Returns whether other members may follow. */
static bool run_member(struct gb_round *round, struct gb_txn *txn)
{
    GB_ASSERT(txn->place == GB_TXN_IN_ROUND);
    txn->node.round = round;
    gb_txn_run_body(txn);
    if (txn->status == GB_TXN_CONFLICT) {
        note_conflict(txn);
    }
    const bool has_space = !gb_txn_is_running(txn) || gb_round_add(round, txn);
    if (txn->status == GB_TXN_FAILED) {
        gb_node_parts_abandon(txn);
    }
    if (!gb_txn_is_running(txn)) {
        gb_txn_split(txn);
        gb_txn_free_attempt(txn);
    }
    return has_space;
}

/* Gives a member the status of the round's request. */
static void settle(const struct gb_round *round, struct gb_txn *txn, int status)
{
    const bool is_shared = round->members > 1 || txn->joined.count > 0;
    /* Near the quota, a repeat stores its parts in another way. */
    const bool is_surprise = !round->quota.is_counted && round->long_put == NULL;
    if (status == GOBLIN_OK) {
        txn->joined.total_max = 0;
    } else if (status == GOBLIN_CHANGED || (status == -ENOSPC && (is_shared || is_surprise))) {
        if (status == -ENOSPC || txn->deadline_ms != 0) {
            txn->node.members_max = (round->members + 1) / 2;
        }
        if (status == GOBLIN_CHANGED) {
            note_conflict(txn);
        }
        gb_txn_stop(txn, GB_TXN_CONFLICT);
        if (round->members <= 1) {
            gb_txn_split(txn);
        }
    } else if (status == -EBUSY || status == GB_KV_ENOTLEADER) {
        gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    } else {
        gb_txn_fail(txn, status);
    }
    gb_txn_free_attempt(txn);
}

static void on_round_ended(struct gb_post *post)
{
    struct gb_txn *txn = GB_CONTAINER_OF(post, struct gb_txn, job.post);
    txn->node.round = NULL;
    /* At a former leader, the body decides again whether it may run. */
    if (!gb_txn_is_running(txn) && txn->status != GB_TXN_FAILED && !gb_txn_replica(txn).leads) {
        txn->place = GB_TXN_ON_LOOP;
    }
    gb_txn_conclude(txn);
}

static void run_round(struct gb_rounds *rounds, struct gb_txn *txn)
{
    struct gb_round *round = &rounds->round;
    struct members members = TAILQ_HEAD_INITIALIZER(members);
    struct gb_txn *committer = NULL;
    struct gb_backend *backend = txn->loop->backend;
    const struct gb_key_filter contended = collect_contended(rounds, txn);
    if (!gb_key_filter_is_empty(&contended)) {
        hold_writes(txn->loop, &contended);
    }
    *round = (struct gb_round){.start = gb_txn_replica(txn)};
    for (unsigned count = 1, max = UINT_MAX; txn != NULL; count++) {
        max = (unsigned)gb_min(max, limit_of(txn));
        TAILQ_INSERT_TAIL(&members, txn, node.link);
        const bool has_space = run_member(round, txn);
        committer = gb_txn_is_running(txn) ? txn : committer;
        txn = has_space && count < max ? take_next(rounds, count) : NULL;
    }
    const int status = committer != NULL ? gb_round_commit(round, committer) : GOBLIN_OK;
    if (!gb_key_filter_is_empty(&contended)) {
        backend->ops->replicated->hold_writes(backend, &(struct gb_key_filter){{0}});
    }
    while ((txn = TAILQ_FIRST(&members)) != NULL) {
        TAILQ_REMOVE(&members, txn, node.link);
        if (gb_txn_is_running(txn) || txn == committer) {
            settle(round, txn, status);
        }
        txn->job.post.run = on_round_ended;
        gb_loop_post(txn->loop, &txn->job.post);
    }
}

static void *run_rounds(void *arg)
{
    for (struct gb_txn *first = NULL; (first = take_next(arg, 0)) != NULL;) {
        run_round(arg, first);
    }
    return NULL;
}

void gb_rounds_submit(struct gb_txn *txn)
{
    struct gb_rounds *rounds = txn->txns->rounds;
    (void)pthread_mutex_lock(&rounds->lock);
    TAILQ_INSERT_TAIL(&rounds->waiting, txn, node.link);
    (void)pthread_mutex_unlock(&rounds->lock);
    (void)pthread_cond_signal(&rounds->wake);
}

static void free_rounds(struct gb_rounds *rounds)
{
    (void)pthread_cond_destroy(&rounds->wake);
    (void)pthread_mutex_destroy(&rounds->lock);
    free(rounds);
}

int gb_rounds_create(struct gb_rounds **out)
{
    struct gb_rounds *rounds = calloc(1, sizeof(*rounds));
    if (rounds == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_init(&rounds->lock, NULL);
    (void)pthread_cond_init(&rounds->wake, NULL);
    TAILQ_INIT(&rounds->waiting);
    const int rc = gb_thread_start(&rounds->thread, "goblin-rounds", run_rounds, rounds);
    if (rc < 0) {
        free_rounds(rounds);
        return rc;
    }
    *out = rounds;
    return GOBLIN_OK;
}

void gb_rounds_destroy(struct gb_rounds *rounds)
{
    (void)pthread_mutex_lock(&rounds->lock);
    GB_ASSERT(TAILQ_EMPTY(&rounds->waiting));
    rounds->is_ending = true;
    (void)pthread_cond_signal(&rounds->wake);
    (void)pthread_mutex_unlock(&rounds->lock);
    (void)pthread_join(rounds->thread, NULL);
    free_rounds(rounds);
}
