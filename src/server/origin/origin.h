/*
 * Fetches cache misses from the origin, and shares each response among the clients that want it.
 *
 * A *fill* is one request to the origin. It runs on the event loop of the first client, its *home
 * loop*. The body passes through a bounded ring buffer, the *window*, to the store (a stream of
 * backend.h) and to the *followers*: the clients that read the response, on any loop. A request for
 * a key that is being filled follows that fill, unless the response cannot be shared.
 *
 *     origin -> [ window ] -> store
 *                   |
 *                   +-> followers
 *
 * origin_fill.c describes the method and its failures. In this module a `head` is the status and
 * headers of a response, and a *base* key is a key without its variant suffix (origin_keys.h).
 *
 * Threads: call a function on the loop that it is given. A follower belongs to that loop.
 */
#ifndef GB_SERVER_ORIGIN_H
#define GB_SERVER_ORIGIN_H

#include <sys/types.h>

#include "proto/cache/origin_kept.h"
#include "proto/cache/path_rules.h"
#include "server/loop/loop.h"
#include "server/origin/origin_login.h"
#include "server/origin/origin_match.h"
#include "server/origin/origin_queue.h"
#include "server/s3/s3_host.h"

struct gb_origin;
struct gb_origin_follower;

/* A field that is zero gets the default in parentheses. */
struct gb_origin_options {
    const char *url;             /* "http://host:port/base"; NULL: no origin */
    bool proxy;                  /* forward every request; the key is the request target */
    bool s3;                     /* a proxy that verifies S3 signatures and signs (origin_s3.h) */
    int64_t s3_ttl_ms;           /* longest freshness lifetime of an S3 response */
    int64_t timeout_ms;          /* longest silence of the origin (30 s) */
    int64_t write_timeout_ms;    /* the same for an unsafe request (timeout_ms; S3: 15 min) */
    unsigned connections;        /* transfers at once (as many as memory allows) */
    uint64_t object_bytes;       /* largest object that is stored whole (1 GiB) */
    uint64_t page_bytes;         /* a proxy's page size for ranges and larger objects (no paging) */
    uint64_t paged_object_bytes; /* largest object that is paged (no limit) */
    /* The most bytes of one response, and of one request, that wait in the spool (none). */
    uint64_t response_spool_bytes;
    uint64_t request_spool_bytes;
    unsigned streams;       /* page fills at once for one response (8) */
    unsigned redirects;     /* how many redirects are followed (none) */
    const char *ca_file;    /* PEM certificates to trust (those of the system) */
    const char *moved_from; /* an earlier URL of the same origin (none) */
    bool drop_1xx;          /* a proxy does not forward interim responses */
    bool preserve_host;     /* a proxy sends the client's Host, and keys begin with a site */
    const char *const *bypass_cookies; /* a proxy does not cache requests with one of these */
    unsigned bypass_cookie_count;
    const char *const *trusted_proxies; /* ranges (cidr.h) whose X-Forwarded-Proto is trusted */
    unsigned trusted_proxy_count;
    struct gb_path_rules path_rules; /* of a proxy */
    /* Names served in addition to localhost. If there are any, no other name is served. */
    struct gb_s3_domains s3_domains;
};

/* Returns whether the cache writes X-Forwarded-Proto itself, instead of forwarding the client's. */
bool gb_origin_writes_scheme(const struct gb_origin_options *options);

/* Validates the options. Errors: GOBLIN_EOPTION, explained in `error`; -ENOMEM. */
int gb_origin_check(const struct gb_origin_options *options, struct goblin_error *error);

/* Creates the origin that all loops of a server share.
 * Threads: the server's starting thread, before the loops run; destroy it after they have ended. */
int gb_origin_create(struct gb_origin **out, const struct gb_origin_options *options,
                     unsigned loops, struct goblin_error *error);
void gb_origin_destroy(struct gb_origin *origin);

/* Starts or stops libcurl on one loop. Stopping fails all fills of that loop; their followers must
 * have left already. */
int gb_origin_start(struct gb_origin *origin, struct gb_loop *loop);
void gb_origin_stop(struct gb_origin *origin, struct gb_loop *loop);

/* Returns this server's name in Via headers. It is unique to the process, so that a forwarding loop
 * can be detected. */
const char *gb_origin_name(const struct gb_origin *origin);

bool gb_origin_is_proxy(const struct gb_origin *origin);
/* Returns whether a peer's address, or "unix", is among the trusted proxies. */
bool gb_origin_trusts(const struct gb_origin *origin, struct gb_http_text address);
const struct gb_origin_options *gb_origin_options(const struct gb_origin *origin);
/* Returns the origin's URL without a trailing slash. */
struct gb_http_text gb_origin_base(const struct gb_origin *origin);
/* Returns the path of that URL, which may be empty. */
struct gb_http_text gb_origin_path(const struct gb_origin *origin);

/* The numbers of transfers that are running, and of requests that wait for one. Threads: any. */
void gb_origin_count(const struct gb_origin *origin, uint64_t *running, uint64_t *waiting);

/* Reserves up to `bytes` of the store for pages that parallel page fills fetch early, and returns
 * how many. All reservations together are at most a quarter of the store. */
uint64_t gb_origin_reserve_store(struct gb_origin *origin, const struct gb_loop *loop,
                                 uint64_t bytes);
void gb_origin_release_store(struct gb_origin *origin, uint64_t bytes);

/* The part that a fill plays in paging (origin_paging.h). */
enum gb_origin_role {
    GB_ORIGIN_ROLE_UNPAGED,
    GB_ORIGIN_ROLE_GET,   /* a 206, or a 200 above object_bytes, may become a page fill */
    GB_ORIGIN_ROLE_HEAD,  /* a HEAD, which never makes a record */
    GB_ORIGIN_ROLE_PAGES, /* requests pages of the record in `meta`; a match becomes a page fill */
    GB_ORIGIN_ROLE_PAGE_FILL, /* its response is being cut into pages (origin_page_fill.h) */
    GB_ORIGIN_ROLE_RECORD,    /* has no transfer, and stores the record of another fill */
};

/* Why a request is sent. From GB_ORIGIN_FOR_SPEED on it is optional, and never waits. */
enum gb_origin_purpose {
    GB_ORIGIN_FOR_CLIENT, /* a response cannot begin without it */
    GB_ORIGIN_FOR_REPAIR, /* a response has lost its source; uses a new connection */
    GB_ORIGIN_FOR_SPEED,  /* a parallel page fill */
    GB_ORIGIN_FOR_STORE,  /* no client will read it */
};

/* What a request does about the stored response in its `meta`. */
enum gb_origin_old_use {
    GB_ORIGIN_OLD_VALIDATE, /* it is stale, and its validators are sent */
    GB_ORIGIN_OLD_STALE,    /* it is stale, but they are not sent */
    GB_ORIGIN_OLD_FRESH,    /* it is a fresh record, which a refusal leaves alone */
};

/* The bytes of an object from `first` up to, but excluding, `end`. */
struct gb_origin_span {
    uint64_t first;
    uint64_t end;
};

/* A request for pages. */
struct gb_origin_pages {
    struct gb_origin_span requested; /* the range that is sent */
    struct gb_origin_span missing;   /* a page fill that delivers these bytes is joined instead */
    uint64_t damaged;                /* 1 + a page that is stored, but unreadable; 0: none */
};

/* Returns a counter that grows whenever a fill has stored a response. */
uint64_t gb_origin_stamp(const struct gb_origin *origin);
/* Returns a counter that grows with every purge of the key, and with purges of some other keys. */
uint64_t gb_origin_epoch(struct gb_origin *origin, struct goblin_slice base);

/* A request to the origin. gb_origin_follow copies all of it. */
struct gb_origin_fetch_args {
    struct goblin_slice key;         /* the key of the lookup; equal keys share a fill */
    struct goblin_slice base;        /* the key without a variant */
    const char *path;                /* "/path?query", escaped */
    struct gb_http_text lines;       /* headers that the response may depend on */
    struct gb_http_text extra;       /* headers that the response must not depend on */
    struct gb_http_text range;       /* Range and If-Range */
    struct gb_http_text conditions;  /* from the client; the validators of `meta` replace them */
    struct goblin_slice meta;        /* metadata of the stale response at `key`; empty: none */
    uint64_t version;                /* store version of the object at `key`; 0: none */
    struct gb_cache_control control; /* the request's Cache-Control */
    bool unshared;                   /* neither join another fill nor let others join */
    bool unstored;
    bool authorized; /* `lines` identify the client */
    bool with_cookie;
    unsigned site_headers; /* the set (origin_site.h) that the variants of `base` vary by */
    enum gb_origin_old_use old_use;
    enum gb_origin_purpose purpose;
    enum gb_origin_role role;
    struct gb_origin_pages pages; /* for GB_ORIGIN_ROLE_PAGES */
    uint64_t stamp;               /* gb_origin_stamp before the lookup that missed; 0: unknown */
    struct gb_origin_queue_entry *queue_entry; /* NULL for an optional request */
    struct gb_origin_login *login; /* NULL: none; otherwise `unshared` and `unstored` are set */

    /* For a request that is only forwarded, which must also be `unshared` and `unstored`. */
    const char *method;  /* NULL: GET */
    bool unsafe;         /* it invalidates stored responses (RFC 9111, 4.4) */
    bool has_body;       /* the body follows through gb_origin_send */
    uint64_t body_bytes; /* or GB_ORIGIN_HEAD_LENGTH_UNKNOWN */
};

/* Returns the HTTP method that is sent for this request. */
const char *gb_origin_method(const struct gb_origin_fetch_args *args);

/* The state of a fill, as one of its followers sees it. */
enum gb_origin_state {
    GB_ORIGIN_REQUESTING,  /* no response yet */
    GB_ORIGIN_RESPONDED,   /* the headers have arrived */
    GB_ORIGIN_NOT_SHARED,  /* the response is for another client only: send a new request */
    GB_ORIGIN_REVALIDATED, /* a 304 confirmed the stored response: look it up again */
    GB_ORIGIN_DISCARDED,   /* a 304 made the stored response unusable: request a new one */
    GB_ORIGIN_FAILED,      /* the origin did not respond */
};

/* Creates a follower of the key's fill, and starts that fill if there is none to join. If the
 * request cannot be sent, the follower sees GB_ORIGIN_FAILED.
 * Errors: -ENOMEM, GOBLIN_ECLOSED; -EEXIST if the response or the first missing page may have been
 * stored since the caller looked; -EAGAIN and -EBUSY as gb_origin_queue_enter. */
int gb_origin_follow(struct gb_origin *origin, struct gb_loop *loop,
                     const struct gb_origin_fetch_args *args, struct gb_origin_follower **out);
/* Follows the fill of `base` that is streaming its response to `key`. Returns NULL if none is. */
struct gb_origin_follower *gb_origin_follow_writer(struct gb_origin *origin, struct gb_loop *loop,
                                                   struct goblin_slice base,
                                                   struct goblin_slice key);
/* For a follower whose response is not stored because another fill stores the key: follows that
 * other fill, with the same `wake`, if it has the same representation. Returns NULL otherwise. */
struct gb_origin_follower *gb_origin_follow_duplicate(const struct gb_origin_follower *follower);
/* Sets the callback for a change of state or new bytes. It runs on the follower's loop, only after
 * a function has made the follower wait, and never from within such a function. */
void gb_origin_set_wake(struct gb_origin_follower *follower, void (*wake)(void *arg), void *arg);
/* Receives the 1xx responses to the follower's request, except 100, with the `arg` of `wake`. */
typedef void (*gb_origin_interim_fn)(void *arg, int status, struct gb_http_text lines);
void gb_origin_set_interim(struct gb_origin_follower *follower, gb_origin_interim_fn interim);
/* Returns whether the origin refused the follower's own request as it would refuse one connection
 * too many (403, 429 or 503). Valid after a response or a failure. */
bool gb_origin_may_be_limited(const struct gb_origin_follower *follower);
/* After such a refusal, makes fills of the same object end once they have no follower. Returns
 * whether there were any. */
bool gb_origin_end_orphans(const struct gb_origin_follower *follower);
/* Makes the fill stop waiting for a follower that only needs its headers. Accepts NULL. */
void gb_origin_stop_reading(struct gb_origin_follower *follower);
/* Leaves the fill and frees the follower. Accepts NULL. */
void gb_origin_leave(struct gb_origin_follower *follower);

/* Returns the follower's state. After GB_ORIGIN_REQUESTING, `wake` will be called. */
enum gb_origin_state gb_origin_state(struct gb_origin_follower *follower);
/* Returns whether the follower started the fill, so that its own request was sent. */
bool gb_origin_is_first(const struct gb_origin_follower *follower);
/* Returns the response's status and headers, once they have arrived. The result is valid until the
 * follower leaves. */
const struct gb_origin_head *gb_origin_head(const struct gb_origin_follower *follower);

/* Details of a fill in the state GB_ORIGIN_RESPONDED or GB_ORIGIN_REVALIDATED. */
struct gb_origin_facts {
    bool first;         /* the follower's own request was sent */
    bool late;          /* the follower joined after the headers had arrived */
    bool storing;       /* the response is being stored */
    bool complete;      /* the whole body has arrived */
    bool range_ignored; /* the origin ignored a Range */
    bool yielded;       /* not stored, because another fill is storing the key */
    enum gb_origin_role role;
    uint64_t received;
    struct gb_origin_record record; /* for GB_ORIGIN_ROLE_PAGE_FILL */
    struct gb_http_text vary;       /* the names in Vary, as one list */
    struct gb_http_text variant;    /* see origin_keys.h */
    /* After a 304, or for a page fill: the metadata, store version and expiry of the object or
     * record. The version is 0 if the page fill has not stored its record. */
    struct goblin_slice meta;
    uint64_t version;
    int64_t expires_ms;
};

/* Returns those details. Their texts are valid until the follower leaves. */
struct gb_origin_facts gb_origin_facts(const struct gb_origin_follower *follower);
/* Returns whether the transfer waits for its followers, or soon will, and this one is behind. */
bool gb_origin_is_held_up(struct gb_origin_follower *follower);
/* Returns whether the fill will store nothing more. After false, `wake` will be called. */
bool gb_origin_is_finished(struct gb_origin_follower *follower);
/* For a response to a range or a condition: returns whether the whole object would be stored. */
bool gb_origin_would_store_whole(const struct gb_origin_follower *follower);
/* In GB_ORIGIN_NOT_SHARED: returns whether the only obstacle was the first client's range,
 * conditions or cookies, so that the others may still share a request for the whole object. */
bool gb_origin_may_regroup(const struct gb_origin_follower *follower, bool with_cookie);
/* In GB_ORIGIN_NOT_SHARED: returns whether the response created a record that others can use. */
bool gb_origin_created_record(const struct gb_origin_follower *follower);
/* For a request for pages that failed: returns what the origin's response meant. */
enum gb_origin_match_result gb_origin_page_result(const struct gb_origin_follower *follower);
/* In GB_ORIGIN_FAILED: returns the status for the client, 502 or 504; 503 if the server
 * had no descriptor for the connection. */
int gb_origin_failure_status(const struct gb_origin_follower *follower);

#define GB_ORIGIN_END    0          /* all bytes were read */
#define GB_ORIGIN_WAIT   (-EAGAIN)  /* `wake` will be called */
#define GB_ORIGIN_STORED (-ESPIPE)  /* the rest is in the store: see gb_origin_stored */
#define GB_ORIGIN_LOST   (-ENODATA) /* the bytes have left the window, and were not stored */

/* Copies body bytes from `position`, which must not decrease between calls. The positions of a
 * page fill are offsets in the object. Returns their number,
 * one of the values above, or the error that ended the transfer. */
ssize_t gb_origin_read(struct gb_origin_follower *follower, uint64_t position, void *to,
                       size_t max_bytes);
/* Returns the body bytes from `position` on without copying them, or none if the caller must use
 * gb_origin_read. They stay valid until the follower leaves or its loop runs another callback. */
struct goblin_slice gb_origin_peek(struct gb_origin_follower *follower, uint64_t position);
/* Returns whether the fill has finished, and its object is pinned in the store. */
bool gb_origin_is_pinned(struct gb_origin_follower *follower);
/* After that or GB_ORIGIN_STORED: sets the object's key (valid until the follower leaves) and
 * `info`. Returns a pin of the object, which the caller must release, or NULL. */
struct goblin_pin *gb_origin_stored(struct gb_origin_follower *follower, struct goblin_slice *key,
                                    struct goblin_info *info);

/* Sends body bytes of the follower's own request. Returns how many were accepted; after 0, `wake`
 * will be called. Once the origin wants no more, all bytes are accepted and dropped. */
size_t gb_origin_send(struct gb_origin_follower *follower, const void *data, size_t len);
void gb_origin_send_end(struct gb_origin_follower *follower);
/* Returns whether bytes of gb_origin_send still wait for the origin. */
bool gb_origin_has_unsent_body(const struct gb_origin_follower *follower);
/* Returns false if gb_origin_send drops bytes, because the transfer has ended or been refused. */
bool gb_origin_takes_body(const struct gb_origin_follower *follower);
/* Returns whether the origin sent a redirect or an error, and so gets no more of the body. */
bool gb_origin_refuses_body(const struct gb_origin_follower *follower);

#endif
