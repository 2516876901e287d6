/*
 * A client's unresolved locks: attempts to take a lock that ended without a known outcome, so the
 * key may or may not have been written.
 *
 * The next attempt at such a lock continues under the same identity. It can thus recognize the key
 * as its own, and the cluster refuses a delayed copy of the earlier request.
 *
 * Threads: only the thread that uses the client.
 */
#ifndef GB_CLIENT_UNRESOLVED_LOCKS_H
#define GB_CLIENT_UNRESOLVED_LOCKS_H

#include <goblin-client.h>

/* A client id is 32 hexadecimal digits and a terminating zero. */
#define GB_CLIENT_ID_BYTES 33u

/* The identity under which a lock's own client sent its writes (see retry.c). */
struct gb_lock_identity {
    char id[GB_CLIENT_ID_BYTES];
    uint64_t serial; /* serial number of the last write */
};

/* A list of unresolved locks, newest first. A zeroed struct is empty. */
struct gb_unresolved_locks {
    struct gb_unresolved_lock *newest;
};

/* Remembers the identity that tried to lock `key`. Beyond 1,024 entries the oldest is dropped, and
 * the new entry is dropped if memory runs out. A later attempt then waits for that key as if
 * another client held it. */
void gb_unresolved_locks_add(struct gb_unresolved_locks *locks, struct goblin_slice key,
                             const struct gb_lock_identity *identity);
/* Removes the entry for `key` and returns its identity. Returns false if there is none. */
bool gb_unresolved_locks_take(struct gb_unresolved_locks *locks, struct goblin_slice key,
                              struct gb_lock_identity *identity);
void gb_unresolved_locks_fini(struct gb_unresolved_locks *locks);

#endif
