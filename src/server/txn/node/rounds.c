/* The queues and the threads of the rounds: see rounds.h. */
#include "server/txn/node/rounds.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/macros.h"
#include "base/thread.h"
#include "server/txn/node/node_calls.h"
#include "server/txn/node/node_parts.h"

TAILQ_HEAD(members, gb_txn);

/* A thread that runs one kind of round. It is not one of the workers, because an upload waits for
 * those. The lock of the rounds guards `waiting`, the holds, `begun` and `is_running`. */
struct runner {
    struct gb_rounds *rounds;
    enum gb_round_kind kind;
    struct members waiting;
    struct gb_key_filter held; /* against other protocols, by its round */
    int64_t held_time_ms;      /* the moment of a round that runs ahead, or 0 */
    uint64_t begun;            /* counts its rounds */
    bool is_running;
    pthread_cond_t wake;
    pthread_t thread;
    bool has_thread;
    struct gb_round round;
};

struct gb_rounds {
    pthread_mutex_t lock;   /* guards the next three members; a leaf lock */
    struct members blocked; /* short transactions that need a key of the long round */
    uint64_t unblocked_for; /* the short round that takes those of the last long round */
    bool is_ending;
    struct runner runners[GB_ROUND_KINDS];
    struct gb_round_locks locks;
};

static unsigned limit_of(const struct gb_txn *txn)
{
    if (txn->node.is_long || txn->node.ahead_ms != 0) {
        return 1;
    }
    return txn->node.members_max != 0 ? txn->node.members_max : GB_KV_ITEMS_MAX;
}

/* The transactions that a long round has blocked run before the next one, which could otherwise
 * take their keys again. */
static bool may_begin_locked(const struct runner *runner)
{
    if (TAILQ_EMPTY(&runner->waiting) || runner->kind == GB_ROUND_SHORT) {
        return !TAILQ_EMPTY(&runner->waiting);
    }
    const struct runner *other = &runner->rounds->runners[GB_ROUND_SHORT];
    if (other->is_running) {
        return other->begun > runner->rounds->unblocked_for;
    }
    return other->begun >= runner->rounds->unblocked_for || TAILQ_EMPTY(&other->waiting);
}

/* Waits for the first transaction of a round. Returns NULL only at the end. */
static struct gb_txn *take_first(struct runner *runner)
{
    struct gb_rounds *rounds = runner->rounds;
    (void)pthread_mutex_lock(&rounds->lock);
    runner->is_running = false;
    if (may_begin_locked(&rounds->runners[GB_ROUND_LONG])) {
        (void)pthread_cond_signal(&rounds->runners[GB_ROUND_LONG].wake);
    }
    while (!may_begin_locked(runner) && !rounds->is_ending) {
        (void)pthread_cond_wait(&runner->wake, &rounds->lock);
    }
    struct gb_txn *txn = TAILQ_FIRST(&runner->waiting);
    if (txn != NULL) {
        TAILQ_REMOVE(&runner->waiting, txn, node.link);
        runner->is_running = true;
        runner->begun++;
    }
    (void)pthread_mutex_unlock(&rounds->lock);
    return txn;
}

/* Returns the next transaction if it accepts a round with `count` earlier ones, or NULL. */
static struct gb_txn *take_next(struct runner *runner, unsigned count)
{
    (void)pthread_mutex_lock(&runner->rounds->lock);
    struct gb_txn *txn = TAILQ_FIRST(&runner->waiting);
    txn = txn != NULL && count < limit_of(txn) ? txn : NULL;
    if (txn != NULL) {
        TAILQ_REMOVE(&runner->waiting, txn, node.link);
    }
    (void)pthread_mutex_unlock(&runner->rounds->lock);
    return txn;
}

/* Puts the transactions that have waited for the long round at the front of their queue. */
static void unblock(struct gb_rounds *rounds)
{
    struct runner *runner = &rounds->runners[GB_ROUND_SHORT];
    (void)pthread_mutex_lock(&rounds->lock);
    if (!TAILQ_EMPTY(&rounds->blocked)) {
        TAILQ_CONCAT(&rounds->blocked, &runner->waiting, node.link);
        TAILQ_CONCAT(&runner->waiting, &rounds->blocked, node.link);
        rounds->unblocked_for = runner->begun + 1;
        (void)pthread_cond_signal(&runner->wake);
    }
    (void)pthread_mutex_unlock(&rounds->lock);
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
    /* The expiry of a hot key fails all its writers at once. Their first repeat is shared again,
     * because a round for each would stall everyone. */
    if (was_held || txn->node.round->members <= 1) {
        gb_round_plan_ahead(txn->node.round, txn);
    }
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->seen != GB_TXN_UNSEEN && !gb_key_filter_has(contended, key->hash) &&
            (was_held || has_changed(txn, key))) {
            gb_key_filter_add(contended, key->hash);
            txn->node.members_max = was_held ? 1 : txn->node.members_max;
        }
    }
}

/* Returns the contended keys of all transactions that may join the round of `first`. */
static struct gb_key_filter collect_contended(struct runner *runner, const struct gb_txn *first)
{
    struct gb_rounds *rounds = runner->rounds;
    struct gb_key_filter keys = first->node.contended;
    (void)pthread_mutex_lock(&rounds->lock);
    const struct gb_txn *txn = TAILQ_FIRST(&runner->waiting);
    for (unsigned count = 1; txn != NULL && count < gb_min(limit_of(first), limit_of(txn));
         count++) {
        gb_key_filter_add_all(&keys, &txn->node.contended);
        txn = TAILQ_NEXT(txn, node.link);
    }
    (void)pthread_mutex_unlock(&rounds->lock);
    return keys;
}

/* Replaces the keys that this thread holds. The leader holds those of both threads. */
static void set_held(struct runner *runner, struct gb_backend *backend, struct gb_key_filter keys)
{
    struct gb_rounds *rounds = runner->rounds;
    (void)pthread_mutex_lock(&rounds->lock);
    runner->held = keys;
    for (enum gb_round_kind kind = 0; kind < GB_ROUND_KINDS; kind++) {
        gb_key_filter_add_all(&keys, &rounds->runners[kind].held);
    }
    backend->ops->replicated->hold_writes(backend, &keys);
    (void)pthread_mutex_unlock(&rounds->lock);
}

/* Replaces the moment at which this thread holds cluster time. The leader holds the earlier one. */
static void hold_time(struct runner *runner, struct gb_backend *backend, int64_t moment_ms)
{
    struct gb_rounds *rounds = runner->rounds;
    (void)pthread_mutex_lock(&rounds->lock);
    runner->held_time_ms = moment_ms;
    for (enum gb_round_kind kind = 0; kind < GB_ROUND_KINDS; kind++) {
        const int64_t other_ms = rounds->runners[kind].held_time_ms;
        if (other_ms != 0 && (moment_ms == 0 || other_ms < moment_ms)) {
            moment_ms = other_ms;
        }
    }
    backend->ops->replicated->hold_time(backend, moment_ms);
    (void)pthread_mutex_unlock(&rounds->lock);
}

/* Returns once the store has every write that the leader evaluated before the hold. That takes a
 * write without an effect: no object has version 0. After an error, the round just conflicts. */
static void hold_writes(struct runner *runner, struct gb_loop *loop, struct gb_key_filter keys)
{
    const struct gb_kv_op barrier = {
        .kind = GB_KV_DELETE, .key = GOBLIN_LITERAL("-"), .condition = GOBLIN_IF_VERSION};
    set_held(runner, loop->backend, keys);
    (void)gb_node_transact(
        loop, &(struct gb_kv_request){
                  .ops = &barrier, .op_count = 1, .leader_only = true, .ends_with_term = true});
}

/* ---- rounds --------------------------------------------------------------------------------- */

/* A script starts in a round because it may write. If it has only read so far, it can be repeated
 * outside as a read, which forgets its keys and pauses the log. */
static void retry_as_read(struct gb_txn *txn)
{
    if (!txn->is_writer && !txn->node.pauses_log) {
        txn->node.pauses_log = true;
        txn->place = GB_TXN_ON_LONG_WORKER;
        txn->status = GB_TXN_NEEDS_WORKER;
    }
}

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

/* Gives a member the status of the round's request. */
static void settle(const struct gb_round *round, struct gb_txn *txn, int status)
{
    const bool is_shared = round->members > 1 || txn->joined.count > 0;
    /* Near the quota, a repeat stores its parts in another way. */
    const bool is_surprise = !round->quota.is_counted;
    if (status == GOBLIN_OK) {
        txn->joined.total_max = 0;
    } else if (status == GOBLIN_CHANGED || (status == -ENOSPC && (is_shared || is_surprise))) {
        if (status == -ENOSPC || txn->deadline_ms != 0) {
            txn->node.members_max = (round->members + 1) / 2;
        }
        const bool was_held = !gb_key_filter_is_empty(&txn->node.contended);
        if (status == GOBLIN_CHANGED) {
            note_conflict(txn);
        }
        gb_txn_stop(txn, GB_TXN_CONFLICT);
        if (round->members <= 1) {
            gb_txn_split(txn);
        }
        if (status == GOBLIN_CHANGED && was_held && !is_shared) {
            retry_as_read(txn); /* a pause needs no prediction */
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

static void run_round(struct runner *runner, struct gb_txn *txn)
{
    struct gb_round *round = &runner->round;
    struct members members = TAILQ_HEAD_INITIALIZER(members);
    struct gb_txn *committer = NULL;
    struct gb_backend *backend = txn->loop->backend;
    const struct gb_key_filter contended = collect_contended(runner, txn);
    if (!gb_key_filter_is_empty(&contended)) {
        hold_writes(runner, txn->loop, contended);
    }
    *round = (struct gb_round){.start = gb_txn_replica(txn),
                               .locks = &runner->rounds->locks,
                               .buckets = round->own_buckets,
                               .bucket_count = GB_ROUND_BUCKETS};
    if (txn->node.ahead_ms != 0) {
        round->moment_ms = round->start.steady_ms + txn->node.ahead_ms;
        hold_time(runner, backend, round->moment_ms);
    }
    gb_round_locks_begin(round->locks, runner->kind);
    for (unsigned count = 1, max = UINT_MAX; txn != NULL; count++) {
        max = (unsigned)gb_min(max, limit_of(txn));
        TAILQ_INSERT_TAIL(&members, txn, node.link);
        const bool has_space = run_member(round, txn);
        committer = gb_txn_is_running(txn) ? txn : committer;
        txn = has_space && count < max ? take_next(runner, count) : NULL;
    }
    const int status = committer != NULL ? gb_round_commit(round, committer) : GOBLIN_OK;
    if (!gb_key_filter_is_empty(&contended)) {
        set_held(runner, backend, (struct gb_key_filter){{0}});
    }
    if (round->moment_ms != 0) {
        hold_time(runner, backend, 0);
    }
    gb_round_locks_end(round->locks, runner->kind);
    if (runner->kind == GB_ROUND_LONG) {
        unblock(runner->rounds);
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
    for (struct gb_txn *first = take_first(arg); first != NULL; first = take_first(arg)) {
        run_round(arg, first);
    }
    return NULL;
}

void gb_rounds_submit(struct gb_txn *txn)
{
    struct gb_rounds *rounds = txn->txns->rounds;
    struct runner *runner = &rounds->runners[txn->node.is_long ? GB_ROUND_LONG : GB_ROUND_SHORT];
    const uint16_t awaited = txn->node.awaited_round;
    txn->node.awaited_round = 0;
    (void)pthread_mutex_lock(&rounds->lock);
    /* A long round ends its locks before it takes this lock to unblock the others. */
    if (awaited != 0 && awaited == rounds->locks.running[GB_ROUND_LONG]) {
        TAILQ_INSERT_TAIL(&rounds->blocked, txn, node.link);
    } else {
        TAILQ_INSERT_TAIL(&runner->waiting, txn, node.link);
    }
    (void)pthread_mutex_unlock(&rounds->lock);
    (void)pthread_cond_signal(&runner->wake);
}

int gb_rounds_create(struct gb_rounds **out)
{
    static const char *const names[GB_ROUND_KINDS] = {"goblin-rounds", "goblin-uploads"};
    struct gb_rounds *rounds = calloc(1, sizeof(*rounds));
    if (rounds == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_init(&rounds->lock, NULL);
    TAILQ_INIT(&rounds->blocked);
    gb_round_locks_init(&rounds->locks);
    for (enum gb_round_kind kind = 0; kind < GB_ROUND_KINDS; kind++) {
        struct runner *runner = &rounds->runners[kind];
        runner->rounds = rounds;
        runner->kind = kind;
        TAILQ_INIT(&runner->waiting);
        (void)pthread_cond_init(&runner->wake, NULL);
    }
    for (enum gb_round_kind kind = 0; kind < GB_ROUND_KINDS; kind++) {
        struct runner *runner = &rounds->runners[kind];
        const int rc = gb_thread_start_deep(&runner->thread, names[kind], run_rounds, runner);
        if (rc < 0) {
            gb_rounds_destroy(rounds);
            return rc;
        }
        runner->has_thread = true;
    }
    *out = rounds;
    return GOBLIN_OK;
}

void gb_rounds_destroy(struct gb_rounds *rounds)
{
    (void)pthread_mutex_lock(&rounds->lock);
    GB_ASSERT(TAILQ_EMPTY(&rounds->blocked));
    rounds->is_ending = true;
    for (enum gb_round_kind kind = 0; kind < GB_ROUND_KINDS; kind++) {
        GB_ASSERT(TAILQ_EMPTY(&rounds->runners[kind].waiting));
        (void)pthread_cond_signal(&rounds->runners[kind].wake);
    }
    (void)pthread_mutex_unlock(&rounds->lock);
    for (enum gb_round_kind kind = 0; kind < GB_ROUND_KINDS; kind++) {
        if (rounds->runners[kind].has_thread) {
            (void)pthread_join(rounds->runners[kind].thread, NULL);
        }
    }
    for (enum gb_round_kind kind = 0; kind < GB_ROUND_KINDS; kind++) {
        (void)pthread_cond_destroy(&rounds->runners[kind].wake);
    }
    gb_round_locks_fini(&rounds->locks);
    (void)pthread_mutex_destroy(&rounds->lock);
    free(rounds);
}
