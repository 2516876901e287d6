/*
 * The locks that order transactions.
 *
 * Problem: A transaction needs any number of keys, and its loop must not block. No transaction may
 * starve, and none may deadlock.
 *
 * Method: A key's hash selects one of 1,024 locks, so any set of keys is a small bitmap. A request
 * gets all of its locks in one step, once neither a holder nor an earlier request has any of them.
 *
 * Invariant: A waiting request holds no lock.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_LOCKS_H
#define GB_SERVER_LOCKS_H

#include "server/loop/loop.h"

#define GB_LOCKS_COUNT 1024u
#define GB_LOCKS_WORDS (GB_LOCKS_COUNT / 64)

struct gb_lock_set {
    uint64_t words[GB_LOCKS_WORDS];
};

struct gb_lock_request {
    struct gb_lock_set wanted;
    struct gb_lock_set held;
    struct gb_loop *loop;
    struct gb_post granted; /* posted to the loop at the end of a wait */
    struct gb_lock_request *next;
};

struct gb_locks {
    pthread_mutex_t mutex; /* guards the other members; comes before the loops' posts */
    struct gb_lock_set held;
    struct gb_lock_set awaited;
    struct gb_lock_request *first;
    struct gb_lock_request **last;
};

void gb_locks_init(struct gb_locks *locks);
void gb_locks_fini(struct gb_locks *locks);

/* Adds a key's lock to the wanted ones. Returns whether the request holds it already. */
bool gb_locks_want(struct gb_lock_request *request, uint64_t hash);
void gb_locks_want_all(struct gb_lock_request *request);

/* Returns the first held lock from number `from` on, or GB_LOCKS_COUNT. */
unsigned gb_locks_next_held(const struct gb_lock_request *request, unsigned from);

/* Takes the wanted locks that are not held yet, if all of them are free. */
bool gb_locks_try(struct gb_locks *locks, struct gb_lock_request *request);
/* Releases the held locks, and queues for the wanted ones. */
void gb_locks_wait(struct gb_locks *locks, struct gb_lock_request *request);
void gb_locks_release(struct gb_locks *locks, struct gb_lock_request *request);

/* The same on the request's loop, whose waiters then run in this iteration. With one grant in each,
 * the queue of a busy key would never end. */
void gb_locks_pass_on(struct gb_locks *locks, struct gb_lock_request *request);

#endif
