/*
 * Requests that an origin answers.
 *
 *     http_origin_request.c  their keys, and starting a fetch
 *     http_origin_headers.c  the headers that go to the origin
 *     http_origin.c          GET and HEAD: the store, the origin, or both
 *     http_origin_answer.c   answers with what the origin sends
 *     http_origin_fields.c   the origin's fields in an answer
 *     http_origin_apart.c    reading a head that lies apart from its object
 *     http_pages.c           objects that are cached in pages
 *     http_rest.c            finishing a response whose pages or stored body fail
 *     http_s3.c              signatures, with --s3
 *     http_s3_rules.c        which of its requests are cached
 *     http_s3_read.c         those requests, in place of http_origin.c
 *     http_s3_versions.c     keeping their readers on one version
 *     http_proxy.c           a proxy's routes, and requests that it only passes on
 *     http_purge.c           the admin listener's purge, by URL or prefix
 */
#ifndef GB_SERVER_HTTP_ORIGIN_H
#define GB_SERVER_HTTP_ORIGIN_H

#include "proto/cache/origin_client.h"
#include "server/http/object/http_object.h"
#include "server/http/proxy/http_pages.h"
#include "server/http/proxy/http_rest.h"
#include "server/http/proxy/http_s3.h"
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

/* ---- http_origin_headers.c ------------------------------------------------------------------ */

/* Fills in `headers`, once. Errors: -ENOMEM, GOBLIN_EMETA. */
int gb_http_origin_read_fields(struct gb_http_conn *conn);
/* Whether the client used https, to this server or to a trusted proxy in front of it. */
bool gb_http_origin_is_secure(const struct gb_http_conn *conn);

/* ---- http_origin_request.c ------------------------------------------------------------------ */

/* With --origin the query belongs to the key. Errors: -ENOMEM, -EINVAL. */
int gb_http_origin_key(struct gb_http_conn *conn);
/* Gives a request whose key is made its `origin`. Errors: -ENOMEM. */
int gb_http_origin_create(struct gb_http_conn *conn);
/* Whether a plain GET of the whole object may be sent in the request's name. */
bool gb_http_origin_may_widen(const struct gb_http_conn *conn);
/* Whether a proxy is asked for a range of a whole response that has these headers and is encoded.
 * Only the origin can serve that: it may compress each range by itself, or ignore ranges. */
bool gb_http_origin_is_encoded_range(const struct gb_http_conn *conn, struct gb_http_text lines);
/* Follows a fill. Errors: also -ELOOP for a request that has been here before. */
int gb_http_origin_ask(struct gb_http_conn *conn);
/* The same for a request that the caller describes; the client's path and fields are added. */
int gb_http_origin_fetch(struct gb_http_conn *conn, struct gb_origin_fetch_args *ask,
                         struct gb_origin_follower **out);
/* Answers with what the fault of one of these means. */
enum gb_http_outcome gb_http_origin_refuse(struct gb_http_conn *conn, int fault);
/* Sends the client's request, without its range and conditions, in place of the follower's, which
 * is parked. With `etag` it is conditional on a change. Errors: as gb_http_origin_ask. */
int gb_http_origin_ask_again(struct gb_http_conn *conn, struct gb_http_text etag);
/* Whether the follower's response is a 200 with the parked one's representation. */
bool gb_http_origin_matches_parked(const struct gb_http_conn *conn);
/* Ends abandoned fetches if the origin may have refused the follower because of them. True: the
 * request is worth repeating after a pause. */
bool gb_http_origin_make_room(struct gb_http_conn *conn);
/* The client gets the cookies of the follower's response, whichever body it is sent. */
void gb_http_origin_keep_cookies(struct gb_http_origin *origin);
/* Leaves the follower and the parked one. */
void gb_http_origin_leave(struct gb_http_origin *origin);
void gb_http_origin_clean(struct gb_http_conn *conn);
/* Right before a DELETE of the request's key: its variants go too, and its fills store nothing.
 * False: a fill is writing; the connection is suspended for a moment, and must call again. */
bool gb_http_origin_purge(struct gb_http_conn *conn);

/* ---- http_origin.c -------------------------------------------------------------------------- */

/* Prepares a GET or HEAD whose key is made, and gives it its step; or answers. */
enum gb_http_outcome gb_http_origin_begin(struct gb_http_conn *conn);
/* Forgets what was looked up, to ask or to look again. False: its read has to end first; the
 * request is suspended until then, and must call again. */
bool gb_http_origin_forget(struct gb_http_conn *conn);
/* The object is not the one any more that was looked at: it has been forgotten. */
enum gb_http_outcome gb_http_origin_again(struct gb_http_conn *conn);
/* A paged object has changed, and its record has been deleted. */
enum gb_http_outcome gb_http_origin_restart(struct gb_http_conn *conn);
/* The cache cannot serve the request: sends it as it came, and relays the response. */
enum gb_http_outcome gb_http_origin_forward(struct gb_http_conn *conn);

/* ---- http_origin_answer.c ------------------------------------------------------------------- */

/* Answers with what the follower reads. */
enum gb_http_outcome gb_http_origin_answer(struct gb_http_conn *conn);
/* The same with the headers and validators of look.object, which describes the same bytes. */
enum gb_http_outcome gb_http_origin_answer_object(struct gb_http_conn *conn);
/* Writes a fill's bytes from *at to `end` (UINT64_MAX: all) as far as they have come and the client
 * takes them. Returns GB_ORIGIN_END after the last, or a negative result of gb_origin_read. */
ssize_t gb_http_origin_relay(struct gb_http_conn *conn, struct gb_origin_follower *follower,
                             uint64_t *at, uint64_t end);
/* Answers for a follower that has failed. */
enum gb_http_outcome gb_http_origin_answer_failure(struct gb_http_conn *conn);

/* ---- http_origin_fields.c ------------------------------------------------------------------- */

/* Adds an origin's lines. `type` as for gb_http_add_object; `age_s` negative: no Age. */
void gb_http_origin_add_lines(struct gb_http_conn *conn, struct gb_http_response *response,
                              struct gb_http_text lines, const char *type, int64_t age_s);
/* What gb_http_add_object does, for an object with its origin's lines; false: it has none. */
bool gb_http_origin_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                               const struct gb_http_object *object, const char *type);
/* Adds what tells of the age of an old object that is an origin's; false: it is none. */
bool gb_http_origin_add_age(struct gb_http_conn *conn, struct gb_http_response *response,
                            const struct gb_http_object *object);
/* Via and Cache-Status, for every answer to a request that has an `origin`. */
void gb_http_origin_add_status(struct gb_http_conn *conn, struct gb_http_response *response);

/* ---- http_origin_apart.c -------------------------------------------------------------------- */

/* Replaces the metadata of the look's object by its head that lies apart, if that is there. Call it
 * until it says true, suspending in between. */
bool gb_http_origin_fetch_head(struct gb_http_conn *conn);
void gb_http_origin_drop_head(struct gb_http_origin *origin);

/* ---- http_proxy.c --------------------------------------------------------------------------- */

/* Whether every request on this connection is the origin's. */
bool gb_http_is_proxied(const struct gb_http_conn *conn);
/* Gives such a request its key and its step; or answers. */
enum gb_http_outcome gb_http_proxy_begin(struct gb_http_conn *conn);

/* ---- http_purge.c --------------------------------------------------------------------------- */

enum gb_http_outcome gb_http_purge(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_purge_clean(struct gb_http_conn *conn);

#endif
