/*
 * Removes the remains of incomplete values in the background. A large Redis collection consists of
 * an *owner* under the user's key, and hidden *parts* in numbered slots that the owner lists.
 * Eviction, a crash or another protocol can leave parts without an owner, or an owner without one
 * of its parts.
 *
 * A timer on an event loop starts each *step*, which is a transaction (txn.h). On a worker thread
 * it continues a *walk* through the store's index, and notes the owners that look wrong as
 * *suspects*. A suspect may be innocent, because a running command writes a part before the owner
 * that lists it. So the step then opens those keys, which isolates them from commands, checks them
 * again, and only then deletes the remains.
 *
 * Nothing is removed during the restore of a backup, which has owners and parts in any order. A
 * store that is not a cache also begins no walk while a drive is missing, because that drive may
 * hold the rest of a value.
 */
#include "server/txn/sweep.h"

#include <stdlib.h>

#include <goblin/groups.h>
#include <goblin/stats.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/macros.h"
#include "server/loop/loop_control.h"
#include "server/loop/protocol.h"
#include "server/txn/txn_internal.h"
#include "server/txn/txn_parts.h"

#define STEP_KEYS    20000u /* that one step visits */
#define SUSPECTS_MAX 64u
/* After a step, the sweep rests for this many times the CPU time that the step took. */
#define REST_FACTOR  50
#define PERIOD_MS    1000 /* between two walks */
#define STOP         2    /* from `examine`: the list of suspects is full */

struct suspects {
    unsigned count;
    struct {
        struct goblin_slice owner; /* in `names` */
        unsigned slots;            /* of parts that it does not list */
    } of[SUSPECTS_MAX];
    size_t names_len;
    unsigned char names[3 * GOBLIN_KEY_MAX];
};

struct gb_part_sweep {
    struct gb_txn txn;
    struct gb_deadline timer;
    uint64_t cursor; /* 0 between two walks */
    struct {
        uint64_t parts;
        uint64_t objects;
        uint64_t puts;
    } seen; /* when the last walk began */
    int64_t rest_ms;
    struct suspects suspects; /* kept if the step's transaction has to be repeated */
    struct gb_txns own_txns;  /* the shared state of transactions, if Redis is not served */
};

static bool is_cache(const struct gb_part_sweep *sweep)
{
    return sweep->txn.loop->context->mode == GOBLIN_MODE_CACHE;
}

/* Returns whether an object that looks like an incomplete owner may be deleted. A program could
 * give an owner's flags to an ordinary object, and only a cache may lose that. So a store also
 * requires the size of a real owner, which is padded to a multiple of GB_TXN_OWNER_BYTES. */
static bool may_remove_owner(const struct gb_part_sweep *sweep, const struct goblin_info *info)
{
    return is_cache(sweep) || (info->size > 0 && info->size % GB_TXN_OWNER_BYTES == 0);
}

static int add_suspect(struct suspects *suspects, struct goblin_slice owner, unsigned slots)
{
    GB_ASSERT(suspects->count < SUSPECTS_MAX);
    owner.data = memcpy(suspects->names + suspects->names_len, owner.data, owner.len);
    suspects->names_len += owner.len;
    suspects->of[suspects->count].owner = owner;
    suspects->of[suspects->count++].slots = slots;
    bool is_full = suspects->count == SUSPECTS_MAX ||
                   suspects->names_len + GOBLIN_KEY_MAX > sizeof(suspects->names);
    return is_full ? STOP : 0;
}

/* Visits one object of the walk. An owner becomes a suspect if it lacks a part, or if the object is
 * a part that this owner does not list. */
static int examine(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_part_sweep *sweep = arg;
    struct goblin *store = sweep->txn.loop->store;
    if (!gb_parts_is_part(key, info->marks, info->flags)) {
        bool is_broken = may_remove_owner(sweep, info) &&
                         gb_txn_parts_bytes(store, key, info->marks, info->flags) < 0;
        if (is_broken) {
            return add_suspect(&sweep->suspects, key, 0);
        }
        return 0;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_owner(key, buffer);
    const unsigned slots = 1u << (unsigned)gb_parts_slot_of(key);
    struct goblin_info owner;
    bool is_listed = goblin_stat(store, name, &owner) == GOBLIN_OK &&
                     (gb_parts_slots(owner.marks, owner.flags) & slots) != 0;
    if (is_listed || name.len == 0) {
        return 0;
    }
    return add_suspect(&sweep->suspects, name, slots);
}

/* Returns whether a new walk could find anything that the last one did not. */
static bool begin_walk(struct gb_part_sweep *sweep)
{
    struct goblin_stats stats;
    goblin_stats(sweep->txn.loop->store, &stats);
    bool has_changed = stats.objects != sweep->seen.objects || stats.puts != sweep->seen.puts;
    sweep->seen.parts = goblin_group_count_parts(sweep->txn.loop->store);
    sweep->seen.objects = stats.objects;
    sweep->seen.puts = stats.puts;
    return has_changed && (is_cache(sweep) || stats.drives_missing == 0);
}

/* Opens the suspects, checks them again, and deletes their unlisted parts and incomplete owners. */
static void remove_unused(struct gb_part_sweep *sweep)
{
    struct gb_txn *txn = &sweep->txn;
    const struct suspects *suspects = &sweep->suspects;
    struct gb_txn_key *keys[SUSPECTS_MAX];
    for (unsigned i = 0; i < suspects->count; i++) {
        gb_txn_expect_key(txn, suspects->of[i].owner);
    }
    for (unsigned i = 0; i < suspects->count; i++) {
        keys[i] = gb_txn_open(txn, suspects->of[i].owner);
        bool exists = gb_txn_stat(txn, keys[i]).exists;
        if (!gb_txn_is_running(txn)) {
            return;
        }
        /* The suspect slots count as parts that this transaction has written, so they are deleted
         * unless the owner lists them by now. */
        keys[i]->new_slots |= suspects->of[i].slots;
        /* An owner that is stored but does not "exist" lacks one of its parts. */
        if (!exists && keys[i]->seen == GB_TXN_PRESENT && may_remove_owner(sweep, &keys[i]->info)) {
            gb_txn_delete(txn, keys[i]);
        }
    }
    if (gb_txn_ops_of(txn)->drop_parts != NULL) {
        gb_txn_ops_of(txn)->drop_parts(txn, keys, suspects->count);
    }
}

/* The body of a step's transaction. It runs again from the start whenever the transaction moves to
 * another thread or has waited for locks, and skips the walk if it has suspects already. */
static void run_step(struct gb_txn *txn)
{
    struct gb_part_sweep *sweep = GB_CONTAINER_OF(txn, struct gb_part_sweep, txn);
    if (sweep->suspects.count == 0 && !gb_txn_require(txn, GB_TXN_ON_LONG_WORKER)) {
        return;
    }
    if (sweep->suspects.count == 0 && (sweep->cursor != 0 || begin_walk(sweep))) {
        const int64_t began_ms = gb_clock_read_ms(CLOCK_THREAD_CPUTIME_ID);
        int rc = goblin_iterate(txn->loop->store, &sweep->cursor, STEP_KEYS, examine, sweep);
        const int64_t took_ms = gb_clock_read_ms(CLOCK_THREAD_CPUTIME_ID) - began_ms;
        sweep->rest_ms = rc == STOP ? 0 : took_ms * REST_FACTOR;
    }
    if (sweep->suspects.count == 0) {
        return;
    }
    if (txn->place == GB_TXN_ON_LONG_WORKER) {
        txn->place = GB_TXN_ON_WORKER; /* a holder of locks must not queue behind walks */
    }
    gb_txn_expect_writes(txn);
    if (gb_txn_is_running(txn) && txn->loop->backend->restores == 0) {
        remove_unused(sweep);
    }
}

static void undo_step(struct gb_txn *txn)
{
    (void)txn; /* it has no reply to discard */
}

static void schedule(struct gb_part_sweep *sweep)
{
    struct gb_loop *loop = sweep->txn.loop;
    if (!loop->draining) {
        gb_loop_arm(loop, &sweep->timer,
                    loop->now_ms + (sweep->cursor != 0 ? sweep->rest_ms : PERIOD_MS));
    }
}

static void end_step(struct gb_txn *txn)
{
    struct gb_part_sweep *sweep = GB_CONTAINER_OF(txn, struct gb_part_sweep, txn);
    if (sweep->suspects.count > 0) {
        sweep->seen.objects = UINT64_MAX; /* forces another walk, as a removal may have failed */
    }
    sweep->suspects.names_len = sweep->suspects.count = 0;
    schedule(sweep);
}

static void on_timer(struct gb_deadline *timer)
{
    struct gb_part_sweep *sweep = GB_CONTAINER_OF(timer, struct gb_part_sweep, timer);
    /* A store without parts needs no walk. But if it had parts at the last walk, an owner may have
     * lost its last one since. */
    bool is_needed = sweep->cursor != 0 || sweep->seen.parts > 0 ||
                     goblin_group_count_parts(sweep->txn.loop->store) > 0;
    if (!gb_txn_may_write(&sweep->txn)) {
        is_needed = false;
    }
    if (!is_needed || gb_txn_start(&sweep->txn)) {
        end_step(&sweep->txn);
    }
}

struct gb_part_sweep *gb_part_sweep_start(struct gb_txns *txns, struct gb_loop *loop)
{
    struct gb_part_sweep *sweep = calloc(1, sizeof(*sweep));
    if (sweep == NULL) {
        return NULL;
    }
    sweep->txn = (struct gb_txn){.txns = txns != NULL ? txns : &sweep->own_txns,
                                 .loop = loop,
                                 .body = run_step,
                                 .undo = undo_step,
                                 .done = end_step};
    sweep->timer.fire = on_timer;
    /* A crash may have left owners without any part. Only transactions would count those as absent,
     * so other servers need no walk for them. */
    struct goblin_stats stats;
    goblin_stats(loop->store, &stats);
    sweep->seen.parts = txns != NULL ? stats.objects : goblin_group_count_parts(loop->store);
    schedule(sweep);
    return sweep;
}

void gb_part_sweep_stop(struct gb_part_sweep *sweep)
{
    gb_wheel_drop(&sweep->txn.loop->wheel, &sweep->timer);
}

static void on_loop_stopped(struct gb_loop *loop, void *state)
{
    (void)loop;
    gb_part_sweep_stop(state);
}

struct gb_part_sweep *gb_part_sweep_start_alone(struct gb_loop *loop, const struct gb_txn_ops *ops)
{
    static const struct gb_protocol service = {.name = "sweep", .stop = on_loop_stopped};
    struct gb_part_sweep *sweep = gb_part_sweep_start(NULL, loop);
    if (sweep != NULL) {
        gb_txns_init(&sweep->own_txns, ops);
        gb_loop_serve(loop, &service, sweep);
    }
    return sweep;
}

void gb_part_sweep_destroy(struct gb_part_sweep *sweep)
{
    if (sweep != NULL && sweep->txn.txns == &sweep->own_txns) {
        gb_txns_fini(&sweep->own_txns);
    }
    free(sweep);
}
