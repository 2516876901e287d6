/*
 * The keys that a prefix watch has reported to the application. After a reconnect the server lists
 * all keys again; this module reduces that list to the differences from the reported state.
 *
 * Threads: only the thread that uses the client.
 */
#ifndef GB_CLIENT_PREFIX_H
#define GB_CLIENT_PREFIX_H

#include <goblin-client.h>

struct Goblin__V1__WatchPrefixResponse;

/* To initialize, zero the struct and set `report` and `arg`. */
struct gb_prefix {
    goblin_client_event_fn report;
    void *arg;
    void *keys; /* the keys last reported as present, in a <search.h> tree */
};

/* Reports those events of a response that are new to the application. `stream` must differ for each
 * stream. Errors: -ENOMEM, -EPROTO. */
int gb_prefix_handle_response(struct gb_prefix *prefix, uint64_t stream,
                              const struct Goblin__V1__WatchPrefixResponse *message);
void gb_prefix_fini(struct gb_prefix *prefix);

#endif
