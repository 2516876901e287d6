/*
 * The locks that order transactions.
 *
 * Problem: A transaction needs any number of keys, and its loop must not block. No transaction may
 * starve, and none may deadlock.
 *
 * Method: A key's hash selects one of 1,024 locks, so any set of keys is a small bitmap. The
 * table has a word for each 32 locks, on its own cache line, with a *held* and an *awaited* bit for
 * each. A lock that is neither is taken, and one that is not awaited is released, by one atomic
 * operation. A request that fails to get a lock releases all it has, and joins a queue under a
 * mutex. It gets all of its locks in one step, once neither a holder nor an earlier request has
 * any of them.
 *
 * Invariants: A waiting request holds no lock. A lock is marked as awaited exactly while a request
 * in the queue wants it, and can then be taken only under the mutex.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_LOCKS_H
#define GB_SERVER_LOCKS_H

#include "server/loop/loop.h"

#define GB_LOCKS_COUNT 1024u
#define GB_LOCKS_WORDS (GB_LOCKS_COUNT / 32)

struct gb_lock_set {
    uint32_t used; /* a bit for each word that is not 0 */
    uint32_t words[GB_LOCKS_WORDS];
};

struct gb_lock_request {
    struct gb_lock_set wanted;
    struct gb_lock_set held;
    struct gb_loop *loop;
    struct gb_post granted; /* posted to the loop at the end of a wait */
    struct gb_lock_request *next;
};

struct gb_locks {
    struct {
        _Atomic uint64_t bits; /* the awaited locks above the held ones; sequentially consistent */
        unsigned char padding[56];
    } words[GB_LOCKS_WORDS];
    pthread_mutex_t mutex; /* guards the following members; comes before the loops' posts */
    struct gb_lock_set awaited;
    struct gb_lock_request *first;
    struct gb_lock_request **last;
};

void gb_locks_init(struct gb_locks *locks);
void gb_locks_fini(struct gb_locks *locks);

/* Returns the number of the lock for a key's hash. */
static inline unsigned gb_locks_number(uint64_t hash)
{
    return (unsigned)(hash % GB_LOCKS_COUNT);
}

/* Adds a key's lock to the wanted ones. Returns whether the request holds it already. */
bool gb_locks_want(struct gb_lock_request *request, uint64_t hash);
void gb_locks_want_all(struct gb_lock_request *request);

/* Returns the first held lock from number `from` on, or GB_LOCKS_COUNT. */
unsigned gb_locks_next_held(const struct gb_lock_request *request, unsigned from);

/* Takes the wanted locks that are not held yet. Returns false if one is not free; the request may
 * then hold some of the others, and must wait or release them. */
bool gb_locks_try(struct gb_locks *locks, struct gb_lock_request *request);
/* Releases the held locks, and queues for the wanted ones. */
void gb_locks_wait(struct gb_locks *locks, struct gb_lock_request *request);
void gb_locks_release(struct gb_locks *locks, struct gb_lock_request *request);

/* The same on the request's loop, whose waiters then run in this iteration. With one grant in each,
 * the queue of a busy key would never end. */
void gb_locks_pass_on(struct gb_locks *locks, struct gb_lock_request *request);

#endif
