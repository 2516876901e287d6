/*
 * The origin: where the answers come from that the store does not have.
 *
 * A *fill* is one request to the origin, on the loop of whoever asked first. Its bytes go through a
 * window of bounded size: from the origin, to the store (backend.h's streams), and to all who
 * *follow* it, on whichever loop they are. Who asks for a key that is being filled follows that
 * fill, unless its answer cannot be shared.
 *
 *     origin -> [ window ] -> store
 *                   |
 *                   +-> followers
 *
 * While the answer is being stored the window moves on with the store: a follower that is slower
 * falls behind, and has bytes read back from the stream until it reads on from the store. Nobody
 * holds up a fill, and a fill goes on when nobody follows any more (origin_orphan.h). What is not
 * stored moves with the slowest follower, and ends with the last.
 *
 * A store that fails turns a fill into one that is not stored. An origin that fails in the middle
 * fails the followers, and nothing is stored.
 *
 * Threads: calls are made on the loop that is handed in; a follower belongs to it.
 */
#ifndef GB_SERVER_ORIGIN_H
#define GB_SERVER_ORIGIN_H

#include <sys/types.h>

#include "proto/cache/origin_kept.h"
#include "server/loop/loop.h"
#include "server/origin/origin_match.h"
#include "server/origin/origin_queue.h"
#include "server/s3/s3_host.h"

struct gb_origin;
struct gb_origin_follower;

/* Zero means what stands in brackets. */
struct gb_origin_options {
    const char *url;          /* "http://host:port/base"; NULL: no origin */
    bool proxy;               /* every request is the origin's, and a key is a request's target */
    bool s3;                  /* a proxy that verifies signatures and signs (origin_s3.h) */
    int64_t s3_ttl_ms;        /* for how long its responses are fresh, at most */
    int64_t timeout_ms;       /* without a byte; (30 s) */
    int64_t write_timeout_ms; /* for an unsafe request; (timeout_ms; S3: 15 min) */
    unsigned connections;     /* of all loops; (64, or 256 for a proxy) */
    uint64_t object_bytes;    /* what is larger is not stored; (1 GiB) */
    uint64_t page_bytes;      /* a proxy caches ranges and larger objects in pages; (it does not) */
    uint64_t paged_object_bytes; /* what is larger is not paged either; (no limit) */
    unsigned pages_ahead;        /* in flight for one response; (8) */
    unsigned redirects;          /* how many are followed; (none) */
    const char *ca_file;         /* certificates to trust, PEM; (the system's) */
    const char *moved_from;      /* the URL that the same origin had before; (none) */
    bool drop_1xx;               /* a proxy does not forward interim responses */
    bool preserve_host;          /* a proxy sends the client's Host, and keys begin with a site */
    const char *const *bypass_cookies; /* a proxy does not cache requests with one of these */
    unsigned bypass_cookie_count;
    const char *const *trusted_proxies; /* ranges (cidr.h) whose X-Forwarded-Proto is believed */
    unsigned trusted_proxy_count;
    struct gb_s3_domains
        s3_domains; /* besides localhost; if there are any, no other name is served */
};

/* Looks at the options. */
int gb_origin_check(const struct gb_origin_options *options, struct goblin_error *error);

/* For all loops of a server. Threads: the one that starts it, before the loops run and after they
 * have ended. */
int gb_origin_create(struct gb_origin **out, const struct gb_origin_options *options,
                     unsigned loops, struct goblin_error *error);
void gb_origin_destroy(struct gb_origin *origin);

/* A loop's part. `stop` fails every fill of the loop; followers have left before. */
int gb_origin_start(struct gb_origin *origin, struct gb_loop *loop);
void gb_origin_stop(struct gb_origin *origin, struct gb_loop *loop);

/* What this server is called in Via fields: of this process alone, so that a loop is seen. */
const char *gb_origin_name(const struct gb_origin *origin);

bool gb_origin_is_proxy(const struct gb_origin *origin);
/* Whether a peer's address, or "unix", is among the trusted proxies. */
bool gb_origin_trusts(const struct gb_origin *origin, struct gb_http_text address);
const struct gb_origin_options *gb_origin_options(const struct gb_origin *origin);
/* Its URL, without a last slash. */
struct gb_http_text gb_origin_base(const struct gb_origin *origin);

/* What a fill has to do with pages (origin_paging.h). */
enum gb_origin_role {
    GB_ORIGIN_ROLE_UNPAGED,
    GB_ORIGIN_ROLE_GET,    /* a 206 leaves a record, and a 200 beyond object_bytes is paged */
    GB_ORIGIN_ROLE_PROBE,  /* asks for a page of an object that has no record yet */
    GB_ORIGIN_ROLE_CHECK,  /* revalidates or replaces a record, by a GET of the first byte */
    GB_ORIGIN_ROLE_HEAD,   /* a HEAD, which never makes a record */
    GB_ORIGIN_ROLE_PAGE,   /* of the record in `meta`; any other response is GB_ORIGIN_FAILED */
    GB_ORIGIN_ROLE_RECORD, /* what a GET, PROBE or CHECK becomes if its object is paged */
};

enum gb_origin_need {
    GB_ORIGIN_NEED_NOW,
    GB_ORIGIN_NEED_LATER, /* only if there is memory to spare */
    GB_ORIGIN_NEED_AGAIN, /* even if the store has it */
};

struct gb_origin_page {
    struct goblin_slice base; /* of its record */
    uint64_t number;          /* also of a probe */
    enum gb_origin_need need;
    struct gb_origin_ticket *ticket; /* to wait with, unless the need is GB_ORIGIN_NEED_LATER */
};

/* How far into a 200 a fetch reads to reach the bytes that it wanted as a range. */
#define GB_ORIGIN_SKIP_MAX_BYTES (UINT64_C(64) << 20)

/* Whether paging has been stopped for this key, which lasts ten minutes. */
bool gb_origin_is_unpaged(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms);
void gb_origin_stop_paging(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms);
/* A page did not match the record with this store version. The third record stops paging. */
void gb_origin_doubt_pages(struct gb_origin *origin, struct goblin_slice base, uint64_t version,
                           int64_t now_ms);

/* A number that grows with every purge of the key, and with purges of some other keys. */
uint64_t gb_origin_epoch(struct gb_origin *origin, struct goblin_slice base);

/* What is asked for. All of it is copied. */
struct gb_origin_fetch_args {
    struct goblin_slice key;         /* where the answer is looked for, and fills are shared */
    struct goblin_slice base;        /* the key without a variant */
    const char *path;                /* "/path?query", escaped */
    struct gb_http_text lines;       /* fields that the answer may depend on */
    struct gb_http_text extra;       /* fields that it may not depend on */
    struct gb_http_text range;       /* Range and If-Range */
    struct gb_http_text conditions;  /* the client's; sent unless those of `meta` are */
    struct goblin_slice meta;        /* of the stale answer at `key`; empty: there is none */
    uint64_t version;                /* of what stands at `key`; 0: nothing */
    struct gb_cache_control control; /* of the request */
    bool alone;                      /* not to be shared */
    bool unstored;
    bool authorized; /* `lines` say who asks */
    bool with_cookie;
    bool verbatim; /* no validators of `meta` may be sent */
    enum { GB_ORIGIN_KEEP_CONNECTION, GB_ORIGIN_CLOSE_CONNECTION } afterwards;
    enum gb_origin_role role;
    struct gb_origin_page page;

    /* A request that is only passed on; it is `alone` and `unstored`. */
    const char *method;  /* NULL: GET */
    bool unsafe;         /* it invalidates what is stored (RFC 9111, 4.4) */
    bool has_body;       /* which follows through gb_origin_send */
    uint64_t body_bytes; /* or GB_ORIGIN_HEAD_LENGTH_UNKNOWN */
};

/* The method that is sent. */
const char *gb_origin_method(const struct gb_origin_fetch_args *ask);

enum gb_origin_state {
    GB_ORIGIN_ASKING,   /* nothing has come yet */
    GB_ORIGIN_ANSWERED, /* there is a head */
    GB_ORIGIN_REFUSED,  /* the answer is for another one alone: ask for yourself */
    GB_ORIGIN_SAME,     /* what was kept is good again: look it up */
    GB_ORIGIN_GONE,     /* it is unchanged, but may be kept no longer: ask without it */
    GB_ORIGIN_FAILED,   /* no answer */
};

/* Follows the fill of the key, or begins it. `wake` is called on the loop when the state has
 * changed, or bytes have come, after somebody was told to wait; never during a call.
 * Errors: -ENOMEM, -EINVAL, GOBLIN_ECLOSED; for a page, -EEXIST if it is stored and -EAGAIN if it
 * has to wait (origin_queue.h), as may a probe. */
int gb_origin_follow(struct gb_origin *origin, struct gb_loop *loop,
                     const struct gb_origin_fetch_args *ask, struct gb_origin_follower **out);
/* Follows the fill of `base` that is streaming its response to `key`. NULL: there is none. */
struct gb_origin_follower *gb_origin_follow_writer(struct gb_origin *origin, struct gb_loop *loop,
                                                   struct goblin_slice base,
                                                   struct goblin_slice key);
/* Follows the fill that is storing the same representation as `own`, whose response has arrived and
 * yielded to it. NULL: there is none any more. The new follower has the same `wake`. */
struct gb_origin_follower *gb_origin_follow_rival(const struct gb_origin_follower *own);
void gb_origin_set_wake(struct gb_origin_follower *follower, void (*wake)(void *arg), void *arg);
/* Receives the 1xx responses to the follower's own request, except 100, with the `arg` of
 * `wake`. */
typedef void (*gb_origin_interim_fn)(void *arg, int status, struct gb_http_text lines);
void gb_origin_set_interim(struct gb_origin_follower *follower, gb_origin_interim_fn interim);
/* The follower began its fill only for the store, and is about to leave. */
void gb_origin_set_background(struct gb_origin_follower *follower);
/* Of one that has answered or failed: whether the origin has refused the follower's own request as
 * it would refuse a connection too many. */
bool gb_origin_may_be_limited(const struct gb_origin_follower *follower);
/* After such a refusal: the fills of the same object end when nobody follows them. False: there are
 * none. */
bool gb_origin_end_orphans(const struct gb_origin_follower *follower);
/* NULL is fine. */
void gb_origin_leave(struct gb_origin_follower *follower);

enum gb_origin_state gb_origin_state(struct gb_origin_follower *follower);
/* Whether the follower's own request was sent. */
bool gb_origin_is_first(const struct gb_origin_follower *follower);
/* Of one that has answered; lives as long as the follower. */
const struct gb_origin_head *gb_origin_head(const struct gb_origin_follower *follower);

/* More about one that has answered, or said that what was kept is the same. */
struct gb_origin_facts {
    bool first;    /* the follower's own request was sent */
    bool late;     /* it joined when the head was there */
    bool keeps;    /* the answer is being stored */
    bool whole;    /* all of it has come */
    bool unranged; /* the origin has ignored a Range */
    bool yielded;  /* it is not stored, because another fill is storing its key */
    enum gb_origin_role role;
    uint64_t come;
    struct gb_origin_record record; /* of GB_ORIGIN_ROLE_RECORD */
    struct gb_http_text vary;       /* as one list */
    struct gb_http_text variant;    /* see origin_keys.h */
    /* After a 304, or of a record: the metadata, with the expiry and the version of its object. A
     * record has a version once gb_origin_is_over. */
    struct goblin_slice meta;
    uint64_t version;
    int64_t expires_ms;
};

/* Texts live as long as the follower. */
struct gb_origin_facts gb_origin_facts(const struct gb_origin_follower *follower);
/* Whether the store has what it will have of the fill; false: `wake` will be called. */
bool gb_origin_is_over(struct gb_origin_follower *follower);
/* Of an answer to a range or a condition: whether the whole would be stored. */
bool gb_origin_would_keep(const struct gb_origin_follower *follower);
/* Of one that was refused: whether that was only for the first one's range, conditions or cookies,
 * so that the others may still share a request for the whole. */
bool gb_origin_may_regroup(const struct gb_origin_follower *follower, bool with_cookie);
/* Of one that was refused: whether the response has left a record that it can use. */
bool gb_origin_has_left_record(const struct gb_origin_follower *follower);
/* Of a page that has failed: what the origin's response meant. */
enum gb_origin_answer gb_origin_page_answer(const struct gb_origin_follower *follower);
/* The status to tell of one that has failed: 502 or 504. */
int gb_origin_failure(const struct gb_origin_follower *follower);

#define GB_ORIGIN_END    0          /* all bytes were read */
#define GB_ORIGIN_WAIT   (-EAGAIN)  /* `wake` will be called */
#define GB_ORIGIN_STORED (-ESPIPE)  /* the rest is in the store: gb_origin_stored */
#define GB_ORIGIN_LOST   (-ENODATA) /* it has gone by, and the store has failed */

/* Reads from `position`, which only grows. Returns how many bytes were read, one of the above, or
 * the fault that ends it. */
ssize_t gb_origin_read(struct gb_origin_follower *follower, uint64_t position, void *to,
                       size_t most);
/* Where the rest is. The key lives as long as the follower. Returns a pin of the object, which is
 * the caller's, or NULL. */
struct goblin_pin *gb_origin_stored(struct gb_origin_follower *follower, struct goblin_slice *key,
                                    struct goblin_info *info);

/* The body of the follower's own request. Returns how many bytes were taken; 0: `wake` will be
 * called. Once the origin wants no more, all are taken and dropped. */
size_t gb_origin_send(struct gb_origin_follower *follower, const void *data, size_t len);
void gb_origin_send_end(struct gb_origin_follower *follower);
/* The origin has answered with a redirect or an error, and gets no more of the body. */
bool gb_origin_refuses_body(const struct gb_origin_follower *follower);

#endif
