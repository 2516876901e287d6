/*
 * The server's memcached protocols (text, meta and binary), built on server/conn/conn.h.
 * mc_session.h lists the files of the implementation.
 *
 * Responses match those of memcached byte for byte; docs/reference/memcached-protocol.md lists the
 * differences. A command for a feature that Goblin lacks (slab classes, LRU queues) is accepted or
 * refused as by a memcached with that feature disabled. The cas is the object's version, the client
 * flags are its flags, and exptime is its expiry. The meta protocol's "stale" and "token sent" bits
 * are two of its marks.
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
#include <stdint.h>

#include <goblin/goblin.h>

#include "server/loop/protocol.h"
#include "server/tls/tls.h"

/* Clients parse the version number to decide which commands they may use. */
#define GB_MC_VERSION_TEXT "1.6.18-goblin-" GOBLIN_VERSION

struct gb_memcache;

/* The protocols that a connection may use (memcached -B). */
enum gb_memcache_binding {
    GB_MEMCACHE_AUTO = 0, /* the connection's first byte selects one */
    GB_MEMCACHE_ASCII,
    GB_MEMCACHE_BINARY,
};

struct gb_memcache_options {
    uint64_t value_max_bytes;  /* larger values are refused; 0: 1 GiB */
    const char *auth_file;     /* a file of NAME:PASSWORD lines; NULL: no login */
    struct gb_tls_options tls; /* for the listeners that use TLS */
    bool no_flush;             /* refuse flush_all (memcached -F) */
    bool no_dump;              /* refuse metadump, mgdump and cachedump (memcached -X) */
    bool no_watch;             /* refuse watch (memcached -W) */
    bool shutdown;             /* allow the shutdown command (memcached -A) */
    enum gb_memcache_binding binding;
    bool sasl; /* memcached -S: binary only, regardless of `binding`; needs auth_file */
    /* Apply value_max_bytes to the whole item, as memcached does: key, value and item header. */
    bool limits_item;
    /* For tests: the clock's offset, to which `debugtime N` adds. NULL disables that command. */
    _Atomic int64_t *clock_offset_ms;
};

/* Creates the object to pass as gb_server_listen.options for this protocol. Destroy it after the
 * server.
 * Owns: copies `options`, but borrows their strings and certificate names until
 * gb_memcache_destroy.
 * Errors: those of loading the authentication file and the certificates, explained in `error`;
 * -ENOMEM. */
int gb_memcache_create(struct gb_memcache **out, const struct gb_memcache_options *options,
                       struct goblin_error *error);
void gb_memcache_destroy(struct gb_memcache *memcache);

extern const struct gb_protocol gb_memcache_protocol;

#endif
