/*
 * What a prefix watch has reported. Every stream lists the keys anew; this turns the list into the
 * difference from what the application knows.
 *
 * Threads: the client's.
 */
#ifndef GB_CLIENT_PREFIX_H
#define GB_CLIENT_PREFIX_H

#include <goblin-client.h>

struct Goblin__V1__WatchPrefixResponse;

/* Zero it, and set the first two. */
struct gb_prefix {
    goblin_client_event_fn report;
    void *arg;
    void *keys; /* those last reported as present: a tree of <search.h> */
};

/* Reports what is new in a response. `stream` differs for each stream. Errors: -ENOMEM, -EPROTO. */
int gb_prefix_take(struct gb_prefix *prefix, uint64_t stream,
                   const struct Goblin__V1__WatchPrefixResponse *message);
void gb_prefix_fini(struct gb_prefix *prefix);

#endif
