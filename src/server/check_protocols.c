/*
 * The part of `--check-config` that asks each configured protocol (such as Redis or HTTP) whether
 * it could start, without starting the server. A protocol's optional `check` function
 * (loop/protocol.h) returns the error that its start would. It gets a description of the listeners
 * that would be opened, the store's directories and mode, and a flag for whether the store
 * has objects. The first error ends the check.
 */
#include <errno.h>

#include "server/server_internal.h"

/* Describes the TCP listeners that the start would open, and returns their number. A host name may
 * resolve to several addresses, `places`. Those that this host cannot bind, such as ::1 without
 * IPv6, are left out. */
static unsigned describe_listeners(struct gb_listener out[GB_LOOP_LISTENERS_MAX],
                                   const struct gb_server_options *options)
{
    unsigned count = 0;
    for (size_t i = 0; i < options->listen_count; i++) {
        const struct gb_server_listen *listen = &options->listen[i];
        struct sockaddr_storage places[GB_LISTEN_PLACES_MAX];
        struct goblin_error ignored; /* gb_server_check_addresses reports it */
        int found = 0;
        if (gb_listen_unix_path(listen->address) == NULL) {
            found = gb_listen_resolve(places, listen->address, &ignored);
        }
        for (int place = 0; place < found && count < GB_LOOP_LISTENERS_MAX; place++) {
            const int rc = gb_listen_probe(&places[place]);
            if (rc != -EAFNOSUPPORT && rc != -EADDRNOTAVAIL) {
                out[count] = (struct gb_listener){
                    .protocol = listen->protocol, .options = listen->options, .tls = listen->tls};
                gb_listen_format(out[count++].address, &places[place]);
            }
        }
    }
    return count;
}

int gb_server_check_protocols(const struct gb_server_options *options, struct goblin_error *error)
{
    struct gb_listener listeners[GB_LOOP_LISTENERS_MAX];
    const struct gb_context context = {.listeners = listeners,
                                       .listener_count = describe_listeners(listeners, options),
                                       .dirs = options->store.dirs,
                                       .dir_count = options->store.dir_count,
                                       .mode = options->requested_mode != NULL
                                                   ? *options->requested_mode
                                                   : gb_server_store_mode(&options->store)};
    int rc = GOBLIN_OK;
    for (size_t i = 0; rc >= 0 && i < options->listen_count; i++) {
        const struct gb_server_listen *listen = &options->listen[i];
        if (listen->protocol->check != NULL) {
            rc = listen->protocol->check(listen->options, &context, true, error);
        }
        /* The first check assumed that the store has objects. Finding out takes an open of the
         * store, so do that only after a failure, and check again if the store is empty. */
        if (rc < 0 && gb_server_store_is_empty(&options->store)) {
            rc = listen->protocol->check(listen->options, &context, false, error);
        }
    }
    return rc;
}
