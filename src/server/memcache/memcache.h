/*
 * The server's memcached protocols (text, meta and binary), built on server/conn/conn.h.
 * mc_session.h lists the files of the implementation.
 *
 * Responses match those of memcached byte for byte; docs/protocol.md lists the differences. A
 * command for a feature that Goblin lacks (slab classes, LRU queues) is accepted or refused as by a
 * memcached with that feature disabled. The cas is the object's version, the client flags are its
 * flags, and exptime is its expiry. The meta protocol's "stale" and "token sent" bits are two of
 * its marks.
 *
 * A value with a resident head is sent at once, while its tail is being read. If that read fails,
 * the response cannot be retracted, so the connection is closed. In store mode and in a cluster,
 * values of up to 1 MiB are therefore read completely first.
 *
 * Threads: one struct gb_memcache serves all loops.
 */
#ifndef GB_SERVER_MEMCACHE_H
#define GB_SERVER_MEMCACHE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "server/loop/protocol.h"
#include "server/tls/tls.h"

/* Clients read the number for what they may ask. */
#define GB_MC_VERSION_TEXT "1.6.18-goblin-" GOBLIN_VERSION

struct gb_memcache;

/* Which protocol a connection may speak (memcached -B). */
enum gb_memcache_binding {
    GB_MEMCACHE_AUTO = 0, /* its first byte decides */
    GB_MEMCACHE_ASCII,
    GB_MEMCACHE_BINARY,
};

struct gb_memcache_options {
    uint64_t value_max_bytes;  /* larger values are refused; 0: 1 GiB */
    const char *auth_file;     /* lines NAME:PASSWORD; NULL: nobody need say who he is */
    struct gb_tls_options tls; /* of listeners that have it */
    bool no_flush;             /* flush_all is refused (memcached -F) */
    bool no_dump;              /* metadump and cachedump are (memcached -X) */
    bool no_watch;             /* watch is (memcached -W) */
    bool shutdown;             /* shutdown is obeyed (memcached -A) */
    enum gb_memcache_binding binding;
    bool sasl; /* memcached -S: binary only, whatever `binding` says; needs auth_file */
    /* As in memcached, value_max_bytes limits the item: key, value and memcached's header. */
    bool limits_item;
    /* The test's clock: milliseconds that `debugtime N` adds to. NULL: there is no such command. */
    _Atomic int64_t *clock_offset_ms;
};

/* What gb_server_listen.options of this protocol points to. Destroy it after the server.
 * Owns:   options are copied, texts and certificates' names borrowed until then.
 * Errors: those of the authentication file and of the certificates, explained; -ENOMEM. */
int gb_memcache_create(struct gb_memcache **out, const struct gb_memcache_options *options,
                       struct goblin_error *error);
void gb_memcache_destroy(struct gb_memcache *memcache);

extern const struct gb_protocol gb_memcache_protocol;

#endif
