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
    uint64_t word = hash / 64 % GB_LOCKS_WORDS;
    uint64_t bit = UINT64_C(1) << (hash % 64);
    request->wanted.words[word] |= bit;
    return (request->held.words[word] & bit) != 0;
}

void gb_locks_want_all(struct gb_lock_request *request)
{
    memset(&request->wanted, 0xff, sizeof(request->wanted));
}

unsigned gb_locks_next_held(const struct gb_lock_request *request, unsigned from)
{
    for (; from < GB_LOCKS_COUNT; from += 64 - from % 64) {
        const uint64_t rest = request->held.words[from / 64] >> from % 64;
        if (rest != 0) {
            return from + (unsigned)__builtin_ctzll(rest);
        }
    }
    return GB_LOCKS_COUNT;
}

static void add_set(struct gb_lock_set *to, const struct gb_lock_set *set)
{
    for (unsigned i = 0; i < GB_LOCKS_WORDS; i++) {
        to->words[i] |= set->words[i];
    }
}

static bool try_locked(struct gb_locks *locks, struct gb_lock_request *request)
{
    uint64_t taken = 0;
    for (unsigned i = 0; i < GB_LOCKS_WORDS; i++) {
        taken |= request->wanted.words[i] & ~request->held.words[i] &
                 (locks->held.words[i] | locks->awaited.words[i]);
    }
    if (taken == 0) {
        request->held = request->wanted;
        add_set(&locks->held, &request->held);
    }
    return taken == 0;
}

bool gb_locks_try(struct gb_locks *locks, struct gb_lock_request *request)
{
    (void)pthread_mutex_lock(&locks->mutex);
    bool taken = try_locked(locks, request);
    (void)pthread_mutex_unlock(&locks->mutex);
    return taken;
}

/* Grants the request, or adds it to the end of the queue. `here` is the caller's loop, or NULL. */
static void submit_locked(struct gb_locks *locks, struct gb_lock_request *request,
                          const struct gb_loop *here)
{
    GB_DEV_ASSERT(gb_locks_next_held(request, 0) == GB_LOCKS_COUNT);
    if (try_locked(locks, request)) {
        (request->loop == here ? gb_loop_defer : gb_loop_post)(request->loop, &request->granted);
        return;
    }
    add_set(&locks->awaited, &request->wanted);
    request->next = NULL;
    *locks->last = request;
    locks->last = &request->next;
}

void gb_locks_wait(struct gb_locks *locks, struct gb_lock_request *request)
{
    gb_locks_release(locks, request);
    (void)pthread_mutex_lock(&locks->mutex);
    submit_locked(locks, request, NULL);
    (void)pthread_mutex_unlock(&locks->mutex);
}

static void release(struct gb_locks *locks, struct gb_lock_request *request,
                    const struct gb_loop *here)
{
    static const struct gb_lock_set none;
    if (memcmp(&request->held, &none, sizeof(none)) == 0) {
        return;
    }
    (void)pthread_mutex_lock(&locks->mutex);
    uint64_t awaited = 0;
    for (unsigned i = 0; i < GB_LOCKS_WORDS; i++) {
        locks->held.words[i] &= ~request->held.words[i];
        awaited |= locks->awaited.words[i] & request->held.words[i];
    }
    request->held = none;
    if (awaited != 0) {
        struct gb_lock_request *next = locks->first;
        locks->first = NULL;
        locks->last = &locks->first;
        locks->awaited = none;
        while (next != NULL) {
            struct gb_lock_request *waiter = next;
            next = waiter->next;
            submit_locked(locks, waiter, here);
        }
    }
    (void)pthread_mutex_unlock(&locks->mutex);
}

void gb_locks_release(struct gb_locks *locks, struct gb_lock_request *request)
{
    release(locks, request, NULL);
}

void gb_locks_pass_on(struct gb_locks *locks, struct gb_lock_request *request)
{
    release(locks, request, request->loop);
}
