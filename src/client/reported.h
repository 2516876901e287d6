/*
 * The state of a key that a watch last reported, used to suppress duplicates after a reconnect.
 *
 * The version alone does not identify a value: a request that puts a key twice gives both values
 * the same version, and a stream can end between the two events. So a digest of the value is kept
 * too.
 *
 * Threads: any, but each struct is used by one thread.
 */
#ifndef GB_CLIENT_REPORTED_H
#define GB_CLIENT_REPORTED_H

#include <goblin-client.h>

struct gb_reported {
    uint64_t version; /* 0: the key is absent */
    uint64_t digest;  /* hash of the value and its size */
};

/* Records the event, and returns whether it differs from the previous one. */
bool gb_reported_update(struct gb_reported *reported, const struct goblin_client_event *event);

#endif
