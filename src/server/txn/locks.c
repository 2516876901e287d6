/* The lock table of transactions. locks.h describes the method. */
#include "server/txn/locks.h"

#include <string.h>

#include "base/assert.h"

void gb_locks_init(struct gb_locks *locks)
{
    *locks = (struct gb_locks){.last = &locks->first};
    (void)pthread_mutex_init(&locks->mutex, NULL);
}

void gb_locks_fini(struct gb_locks *locks)
{
    (void)pthread_mutex_destroy(&locks->mutex);
}

bool gb_locks_want(struct gb_lock_request *request, uint64_t hash)
{
    const unsigned word = gb_locks_number(hash) / 32;
    const uint32_t bit = UINT32_C(1) << gb_locks_number(hash) % 32;
    request->wanted.words[word] |= bit;
    request->wanted.used |= UINT32_C(1) << word;
    return (request->held.words[word] & bit) != 0;
}

void gb_locks_want_all(struct gb_lock_request *request)
{
    memset(&request->wanted, 0xff, sizeof(request->wanted));
}

/* Returns the lowest word in a mask of words. */
static unsigned first_word(uint32_t words)
{
    return (unsigned)__builtin_ctz(words);
}

unsigned gb_locks_next_held(const struct gb_lock_request *request, unsigned from)
{
    if (from >= GB_LOCKS_COUNT) {
        return GB_LOCKS_COUNT;
    }
    const uint32_t rest = request->held.words[from / 32] >> from % 32;
    if (rest != 0) {
        return from + (unsigned)__builtin_ctz(rest);
    }
    const uint32_t later = request->held.used & UINT32_MAX << 1 << from / 32;
    if (later == 0) {
        return GB_LOCKS_COUNT;
    }
    return first_word(later) * 32 + (unsigned)__builtin_ctz(request->held.words[first_word(later)]);
}

static uint64_t as_awaited(uint32_t locks)
{
    return (uint64_t)locks << 32;
}

static bool try_word(_Atomic uint64_t *word, uint32_t locks)
{
    uint64_t bits = atomic_load(word);
    while ((bits & (as_awaited(locks) | locks)) == 0) {
        if (atomic_compare_exchange_weak(word, &bits, bits | locks)) {
            return true;
        }
    }
    return false;
}

bool gb_locks_try(struct gb_locks *locks, struct gb_lock_request *request)
{
    for (uint32_t words = request->wanted.used; words != 0; words &= words - 1) {
        const unsigned i = first_word(words);
        const uint32_t missing = request->wanted.words[i] & ~request->held.words[i];
        if (missing != 0 && !try_word(&locks->words[i].bits, missing)) {
            return false;
        }
        request->held.words[i] |= missing;
        request->held.used |= UINT32_C(1) << i;
    }
    return true;
}

/* ---- the queue ------------------------------------------------------------------------------ */

/* Returns whether neither a holder nor a request in the queue has any of the wanted locks. Those
 * are marked as awaited, so the result can only turn from false to true while the mutex is held. */
static bool is_free_locked(const struct gb_locks *locks, const struct gb_lock_set *wanted)
{
    for (uint32_t words = wanted->used; words != 0; words &= words - 1) {
        const unsigned i = first_word(words);
        if (((atomic_load(&locks->words[i].bits) | locks->awaited.words[i]) & wanted->words[i]) !=
            0) {
            return false;
        }
    }
    return true;
}

/* Grants the request, or adds it to the end of the queue. `here` is the caller's loop, or NULL. */
static void submit_locked(struct gb_locks *locks, struct gb_lock_request *request,
                          const struct gb_loop *here)
{
    GB_DEV_ASSERT(request->held.used == 0);
    const struct gb_lock_set *wanted = &request->wanted;
    if (!is_free_locked(locks, wanted)) {
        for (uint32_t words = wanted->used; words != 0; words &= words - 1) {
            locks->awaited.words[first_word(words)] |= wanted->words[first_word(words)];
        }
        locks->awaited.used |= wanted->used;
        request->next = NULL;
        *locks->last = request;
        locks->last = &request->next;
        return;
    }
    for (uint32_t words = wanted->used; words != 0; words &= words - 1) {
        atomic_fetch_or(&locks->words[first_word(words)].bits, wanted->words[first_word(words)]);
    }
    request->held = *wanted;
    if (request->loop == here) {
        gb_loop_defer(request->loop, &request->granted);
    } else {
        gb_loop_post(request->loop, &request->granted);
    }
}

/* In a mask of words, removes the marks of the locks that no request in the queue wants. */
static void unmark_locked(struct gb_locks *locks, uint32_t words)
{
    for (; words != 0; words &= words - 1) {
        const unsigned i = first_word(words);
        atomic_fetch_and(&locks->words[i].bits, ~as_awaited(~locks->awaited.words[i]));
    }
}

void gb_locks_wait(struct gb_locks *locks, struct gb_lock_request *request)
{
    gb_locks_release(locks, request);
    const uint32_t used = request->wanted.used;
    (void)pthread_mutex_lock(&locks->mutex);
    /* From here on, the holder of such a lock visits the queue when it releases it. */
    for (uint32_t words = used; words != 0; words &= words - 1) {
        const unsigned i = first_word(words);
        atomic_fetch_or(&locks->words[i].bits, as_awaited(request->wanted.words[i]));
    }
    submit_locked(locks, request, NULL);
    unmark_locked(locks, used);
    (void)pthread_mutex_unlock(&locks->mutex);
}

/* Submits all waiting requests again, in their order. */
static void visit_queue(struct gb_locks *locks, const struct gb_loop *here)
{
    (void)pthread_mutex_lock(&locks->mutex);
    const uint32_t marked = locks->awaited.used;
    struct gb_lock_request *next = locks->first;
    locks->first = NULL;
    locks->last = &locks->first;
    locks->awaited = (struct gb_lock_set){};
    while (next != NULL) {
        struct gb_lock_request *waiter = next;
        next = waiter->next;
        submit_locked(locks, waiter, here);
    }
    unmark_locked(locks, marked);
    (void)pthread_mutex_unlock(&locks->mutex);
}

static void release(struct gb_locks *locks, struct gb_lock_request *request,
                    const struct gb_loop *here)
{
    bool is_awaited = false;
    for (uint32_t words = request->held.used; words != 0; words &= words - 1) {
        const unsigned i = first_word(words);
        const uint32_t held = request->held.words[i];
        const uint64_t before = atomic_fetch_sub(&locks->words[i].bits, held);
        GB_DEV_ASSERT((before & held) == held);
        if ((before & as_awaited(held)) != 0) {
            is_awaited = true;
        }
        request->held.words[i] = 0;
    }
    request->held.used = 0;
    if (is_awaited) {
        visit_queue(locks, here);
    }
}

void gb_locks_release(struct gb_locks *locks, struct gb_lock_request *request)
{
    release(locks, request, NULL);
}

void gb_locks_pass_on(struct gb_locks *locks, struct gb_lock_request *request)
{
    release(locks, request, request->loop);
}
