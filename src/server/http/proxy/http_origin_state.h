/*
 * The state of a request that involves an origin. http_origin.h explains the terms.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_ORIGIN_STATE_H
#define GB_SERVER_HTTP_ORIGIN_STATE_H

#include "proto/cache/origin_client.h"
#include "server/http/message/http_conn.h"
#include "server/http/proxy/http_pages.h"
#include "server/http/proxy/http_repair.h"
#include "server/http/proxy/http_s3_read.h"
#include "server/http/proxy/http_spool.h"
#include "server/origin/origin_keys.h"

struct gb_http_origin_apart;
struct gb_http_s3_ending;

/* The credentials and cookies of a request, which limit the sharing of its response. */
struct gb_http_origin_client {
    /* The parts of the request that a signature covers, and that must reach the origin
     * unchanged. */
    enum gb_origin_signed signed_parts;
    bool authorized; /* its Authorization header is meant for the origin */
    bool has_cookie; /* which the origin gets */
    bool bypasses;   /* by --bypass-cookie or a rule by path */
};

/* The headers for the origin, in the four groups that gb_origin_fetch_args describes. */
struct gb_http_origin_headers {
    char *memory; /* owned: holds the texts; NULL until they are built */
    struct gb_http_text lines;
    struct gb_http_text extra;
    struct gb_http_text range;
    struct gb_http_text conditions;
    bool has_loop; /* Via names this server, so the request is in a forwarding loop */
};

/* How far a request uses the cache. Each value includes the restrictions before it. */
enum gb_http_cache_use {
    GB_HTTP_CACHE_SHARED,
    GB_HTTP_CACHE_UNSHARED, /* its fetch is not shared with other requests */
    GB_HTTP_CACHE_UNSTORED, /* its response is not stored */
    GB_HTTP_CACHE_BYPASS,   /* the store is not searched */
    GB_HTTP_CACHE_PASS,     /* it is forwarded unchanged, with its method and body */
};

/* The next action of the step in http_origin.c. */
enum gb_http_origin_phase {
    GB_HTTP_ORIGIN_RESOLVE,  /* look up the key, or wait for the origin */
    GB_HTTP_ORIGIN_DISCARD,  /* discard the previous lookup, then resolve */
    GB_HTTP_ORIGIN_UNLISTED, /* a miss without a lookup: no marker lists the variant */
    GB_HTTP_ORIGIN_OWN,      /* start a fetch that is not shared, without another lookup */
    GB_HTTP_ORIGIN_SERVE,    /* respond with the request's object */
};

/* The part of the object that a fetch requests. */
enum gb_http_origin_scope {
    GB_HTTP_SCOPE_CLIENT, /* with the client's range and conditions */
    GB_HTTP_SCOPE_WHOLE,  /* without them; the cache applies them to the response */
};

enum gb_http_stored_state {
    GB_HTTP_STORED_NONE,
    GB_HTTP_STORED_STALE,     /* the next fetch revalidates it */
    GB_HTTP_STORED_VALIDATED, /* a 304 has confirmed the object with `version` */
    /* A record that lacks pages. The next fetch has no validators, and its response decides. */
    GB_HTTP_STORED_PARTIAL,
    GB_HTTP_STORED_PARTIAL_STALE,
};

/* The stored response that the request revalidates. */
struct gb_http_origin_stored {
    enum gb_http_stored_state state;
    unsigned char *meta; /* owned: a copy of its metadata, as stored or as updated by a 304 */
    size_t meta_len;
    struct gb_origin_kept kept; /* parsed from `meta` */
    uint64_t version;           /* store version of the object at the key; 0: there is none */
    /* The store version that may be served stale because the origin has failed; 0: none. */
    uint64_t fallback_version;
    char *cookies; /* owned: see gb_http_origin_keep_cookies */
};

/* The progress of reading separately stored headers (http_origin_apart.c). */
struct gb_http_origin_apart_state {
    struct gb_http_origin_apart *pending; /* the read in progress; NULL: none */
    enum { GB_HTTP_APART_UNREAD, GB_HTTP_APART_READ } state;
};

/* The parameters of Cache-Status (RFC 9211). */
struct gb_http_cache_status {
    const char *forward; /* why the request went to the origin; NULL: it did not */
    int forward_status;  /* the status from the origin; 0: none */
    /* The request shared another client's fill. */
    bool collapsed;
    bool stored;
};

/* The source of a relayed body. */
enum gb_http_relay_source {
    GB_HTTP_RELAY_FILL,
    GB_HTTP_RELAY_STORE, /* the client fell behind the fill's window, and reads the stored object */
};

/* The progress of relaying a body from the origin to the client. */
struct gb_http_relay {
    enum gb_http_relay_source source;
    uint64_t offset; /* in the object, of the first byte of the fill's body */
    uint64_t at;     /* offset of the next byte to send */
    uint64_t end;    /* offset after the last byte to send; UINT64_MAX: unknown */
};

/* Whether the origin has confirmed to this client that the response of another client's fill is
 * current. */
enum gb_http_confirmation {
    GB_HTTP_UNCONFIRMED,
    /* `follower` is the client's conditional request, and `parked` follows the shared fill. */
    GB_HTTP_CONFIRMING,
    GB_HTTP_CONFIRMED,
};

struct gb_http_origin {
    struct gb_http_origin_client client;
    struct gb_http_origin_headers headers;
    char *path;      /* owned: path and query for the origin; NULL until they are needed */
    size_t base_len; /* length of the base key, with which the request's key begins */
    enum gb_http_origin_phase phase;
    enum gb_http_cache_use use;
    enum gb_http_origin_scope scope;
    enum gb_http_paging paging;
    unsigned restarts;     /* how often the request has started over */
    unsigned site_headers; /* the set (origin_site.h) in the Vary that selected the variant */
    struct gb_http_origin_stored stored;
    struct gb_http_origin_apart_state apart;
    /* The request's place in the fill that it reads or waits for; NULL: none. */
    struct gb_origin_follower *follower;
    /* An earlier follower, kept to compare its response with that of `follower`; NULL: none. */
    struct gb_origin_follower *parked;
    enum gb_http_confirmation confirmation;
    uint64_t stamp; /* gb_origin_stamp before the lookup of the base key */
    struct gb_origin_queue_entry queue_entry;
    struct gb_http_relay relay;
    struct gb_http_repair repair;
    struct gb_http_spool spool;
    struct gb_spool_queue *collected;    /* owned: see http_collect.h; NULL: nothing */
    struct gb_http_pages *pages;         /* owned; NULL: no paged object is being served */
    struct gb_http_s3_read *s3_read;     /* owned; NULL: not a cacheable S3 read */
    struct gb_http_s3_ending *s3_ending; /* owned; NULL: the request has awaited no end of grants */
    struct gb_http_cache_status status;
    /* The selected variant. It must be the last member, because its bytes are not zeroed. */
    struct gb_origin_variant variant;
};

/* Raises the request's restriction to `use`, unless it is already stricter. */
static inline void gb_http_origin_restrict(struct gb_http_origin *origin,
                                           enum gb_http_cache_use use)
{
    origin->use = use > origin->use ? use : origin->use;
}

#endif
