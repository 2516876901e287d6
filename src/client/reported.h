/*
 * What a watch has last reported of a key. The version alone does not identify a value: a request
 * that puts a key twice gives both values one version, and a stream can end between them.
 *
 * Threads: any; a struct belongs to one.
 */
#ifndef GB_CLIENT_REPORTED_H
#define GB_CLIENT_REPORTED_H

#include <goblin-client.h>

struct gb_reported {
    uint64_t version; /* 0: absent */
    uint64_t digest;  /* of the value and its size */
};

/* Records the event, and returns whether it differs from the previous one. */
bool gb_reported_update(struct gb_reported *reported, const struct goblin_client_event *event);

#endif
