/*
 * The state of a request that involves an origin.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_ORIGIN_STATE_H
#define GB_SERVER_HTTP_ORIGIN_STATE_H

#include "proto/cache/origin_client.h"
#include "server/http/message/http_conn.h"
#include "server/http/proxy/http_pages.h"
#include "server/http/proxy/http_rest.h"
#include "server/http/proxy/http_s3_read.h"
#include "server/origin/origin_keys.h"

struct gb_http_origin_apart;

/* What the request reveals about its client. */
struct gb_http_origin_client {
    enum gb_origin_signed signs;
    bool authorized; /* its Authorization header is for the origin */
    bool has_cookie;
    bool bypasses; /* has a cookie of --bypass-cookie */
};

/* The request's headers as the origin gets them, sorted as gb_origin_fetch_args describes. */
struct gb_http_origin_headers {
    char *memory; /* owned: holds the texts; NULL until they are needed */
    struct gb_http_text lines;
    struct gb_http_text extra;
    struct gb_http_text range;
    struct gb_http_text conditions;
    bool loops; /* Via names this server */
};

/* How far a request uses the cache. Each value includes the restrictions before it. */
enum gb_http_cache_use {
    GB_HTTP_CACHE_SHARED,
    GB_HTTP_CACHE_ALONE,    /* its fetch is not shared with other requests */
    GB_HTTP_CACHE_UNSTORED, /* its response is not stored */
    GB_HTTP_CACHE_BYPASS,   /* the store is not searched */
    GB_HTTP_CACHE_PASS,     /* it is forwarded as it came, with its method and body */
};

enum gb_http_origin_phase {
    GB_HTTP_ORIGIN_RESOLVE,  /* looking up the key, or waiting for the origin */
    GB_HTTP_ORIGIN_DISCARD,  /* the same, after dropping the previous lookup */
    GB_HTTP_ORIGIN_UNLISTED, /* the marker does not list the variant, so it is a miss */
    GB_HTTP_ORIGIN_SERVE,    /* look.object is the response */
};

/* What a fetch asks for. */
enum gb_http_origin_scope {
    GB_HTTP_SCOPE_CLIENT, /* with the client's range and conditions */
    GB_HTTP_SCOPE_WHOLE,  /* without them; they are applied to the response */
};

enum gb_http_stored_state {
    GB_HTTP_STORED_NONE,
    GB_HTTP_STORED_STALE,     /* the next fetch revalidates it */
    GB_HTTP_STORED_VALIDATED, /* a 304 has confirmed `version` */
};

/* The stored response that the request revalidates. */
struct gb_http_origin_stored {
    enum gb_http_stored_state state;
    unsigned char *meta; /* owned: as it is stored, or as a 304 has updated it */
    size_t meta_len;
    struct gb_origin_kept kept; /* parsed from `meta` */
    uint64_t version;           /* of the object at the key; 0: there is none */
    uint64_t stand_in; /* the version to serve stale, since the origin has failed; 0: none */
    char *cookies;     /* owned: see gb_http_origin_keep_cookies */
};

/* Headers that are stored apart from the look's object. */
struct gb_http_origin_joined {
    struct gb_http_origin_apart *pending; /* the read; NULL: none */
    enum { GB_HTTP_APART_UNREAD, GB_HTTP_APART_READ } state;
};

/* The parameters of Cache-Status (RFC 9211). */
struct gb_http_cache_status {
    const char *forward; /* why the origin was asked; NULL: it was not */
    int forward_status;  /* 0: none */
    bool collapsed;
    bool stored;
};

/* Where a relayed body comes from. */
enum gb_http_relay_source {
    GB_HTTP_RELAY_FILL,
    GB_HTTP_RELAY_STORE,      /* the client fell behind the fill's window */
    GB_HTTP_RELAY_REFETCHING, /* a second fetch, whose headers are awaited */
    GB_HTTP_RELAY_REFETCHED,
};

struct gb_http_relay {
    enum gb_http_relay_source source;
    uint64_t at;  /* the next byte of the body */
    uint64_t end; /* UINT64_MAX: unknown */
};

/* Whether the origin has told this client that the response of another's fill is current. */
enum gb_http_confirmation {
    GB_HTTP_UNCONFIRMED,
    GB_HTTP_CONFIRMING, /* `follower` is the client's conditional request, `parked` that fill */
    GB_HTTP_CONFIRMED,
};

/* Whether a refusal by the origin may be due to fetches that their clients have abandoned. */
enum gb_http_orphans {
    GB_HTTP_ORPHANS_NONE,
    GB_HTTP_ORPHANS_ENDED, /* the origin may take a while to notice */
};

struct gb_http_origin {
    struct gb_http_origin_client client;
    struct gb_http_origin_headers headers;
    char *path;      /* owned: of the origin's URL; NULL until it is needed */
    size_t base_len; /* of the request's key without a variant */
    enum gb_http_origin_phase phase;
    enum gb_http_cache_use use;
    enum gb_http_origin_scope scope;
    enum gb_http_paging paging;
    enum gb_http_orphans orphans;
    unsigned tries; /* how often it has started over */
    struct gb_http_origin_stored stored;
    struct gb_http_origin_joined joined;
    struct gb_origin_follower *follower;
    struct gb_origin_follower *parked; /* whose response `follower`'s is compared with; or NULL */
    enum gb_http_confirmation confirmation;
    struct gb_origin_ticket ticket;
    struct gb_http_relay relay;
    struct gb_http_rest rest;
    struct gb_http_pages *pages;     /* owned; NULL: no record is being served */
    struct gb_http_s3_read *s3_read; /* owned; NULL: it is no cacheable read of S3 */
    struct gb_http_cache_status status;
    struct gb_origin_variant variant; /* last: its bytes are not zeroed */
};

/* Restricts the request's use of the cache at least so far. */
static inline void gb_http_origin_restrict(struct gb_http_origin *origin,
                                           enum gb_http_cache_use use)
{
    origin->use = use > origin->use ? use : origin->use;
}

#endif
