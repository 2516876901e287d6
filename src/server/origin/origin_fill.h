/*
 * The state of a fill: one request to the origin, and the storing and sharing of its response.
 *
 * Each struct states which thread may use it. The *home loop* is the loop that started the fill.
 */
#ifndef GB_SERVER_ORIGIN_FILL_H
#define GB_SERVER_ORIGIN_FILL_H

#include <pthread.h>
#include <stdatomic.h>

#include <curl/curl.h>

#include "server/backend/backend.h"
#include "server/origin/origin_claim.h"
#include "server/origin/origin_follow.h"
#include "server/origin/origin_keys.h"
#include "server/origin/origin_orphan.h"
#include "server/origin/origin_paging.h"
#include "server/origin/origin_report.h"
#include "server/origin/origin_s3.h"
#include "server/origin/origin_stream.h"
#include "server/origin/origin_window.h"

enum gb_origin_range {
    GB_ORIGIN_RANGE_NONE,
    GB_ORIGIN_RANGE_PLAIN,
    GB_ORIGIN_RANGE_IF,    /* with If-Range */
    GB_ORIGIN_RANGE_WHOLE, /* the response showed that the range is the whole object */
};

enum gb_origin_conditions {
    GB_ORIGIN_CONDITIONS_NONE,
    GB_ORIGIN_CONDITIONS_CLIENT,
    GB_ORIGIN_CONDITIONS_STORED, /* the validators of the stale response, `old` */
};

/* A copy of gb_origin_fetch_args. Constant once the response has been published to followers. */
struct gb_origin_request {
    void *memory; /* owned: holds the bytes of the next four fields */
    struct goblin_slice key;
    struct goblin_slice base;
    struct gb_http_text lines;
    struct goblin_slice old_meta;
    struct gb_origin_kept old; /* the stale response, parsed from old_meta */
    uint64_t old_version;
    struct gb_cache_control control;
    enum gb_origin_old_use old_use;
    enum gb_origin_purpose purpose;
    enum gb_origin_range range;
    enum gb_origin_conditions conditions;
    bool authorized;
    bool with_cookie;
    unsigned site_headers;
    int64_t sent_s;
    uint64_t epoch;            /* gb_origin_epoch of `base` before the request was sent */
    uint64_t arriving_version; /* see gb_origin_claim_note_version; 0: none */
};

enum gb_origin_listing {
    GB_ORIGIN_UNLISTED,
    GB_ORIGIN_LISTED_PRIVATE, /* purges find the fill, but no request can join it */
    GB_ORIGIN_LISTED_SHARED,
};

/* The fill's entry in the table of fills (origin.c). Guarded by the table's lock. */
struct gb_origin_entry {
    struct gb_origin_fill *chain;
    uint64_t number; /* in the order of insertion, from 1 */
    enum gb_origin_listing listing;
    enum gb_origin_claim claim; /* only the home loop writes it */
    _Atomic bool invalidated;   /* must store nothing, as after a purge; read without the lock */
};

/* Buffers a request body between gb_origin_send and libcurl. */
struct gb_origin_body {
    unsigned char *bytes; /* owned; NULL: the request has no body */
    size_t capacity;
    size_t offset;
    size_t len;
    bool starved; /* libcurl is paused until more bytes arrive */
    bool ended;
    bool expects; /* the request has Expect: 100-continue */
};

/* The memory that a fill has taken, apart from its window (origin_queue.h). Owned by the home loop
 * until the fill has finished. */
struct gb_origin_charge {
    uint64_t transfer; /* the part of the reservation for libcurl; 0: the fill has no transfer */
    uint64_t fill;     /* the rest of the reservation, which is returned when the fill is freed */
    uint64_t buffers;  /* larger buffers of libcurl, and for the request's body */
    uint64_t headers;  /* for response headers beyond the usual size, from the network pool */
    uint64_t header_bytes;        /* that have been received */
    bool is_event_stream;         /* the admission queue counts it as one */
    struct gb_origin_route route; /* under which the admission queue counts the transfer */
};

/* The HTTP exchange with the origin. Owned by the home loop. */
struct gb_origin_transfer {
    CURL *easy;                    /* NULL: not started, or finished */
    struct gb_origin_login *login; /* whose pool `easy` uses; NULL: the loop's */
    struct curl_slist *fields;
    struct gb_origin_body body;
    struct gb_origin_attempt attempt;
    struct gb_origin_orphan orphan;
    struct gb_deadline deadline; /* --origin-timeout */
    struct gb_deadline pace_deadline;
    /* The body is received up to here although its clients have paused, to empty the socket. It is
     * 0 again once a client has caught up. */
    uint64_t offload_end;
};

/* Written by the home loop before the state is GB_ORIGIN_RESPONDED, and constant afterwards. */
struct gb_origin_response {
    char *bytes; /* owned: the header lines */
    size_t len;
    size_t capacity;
    struct gb_origin_chain *redirects; /* owned; NULL: none was followed */
    char *vary;                        /* owned: the names in Vary, as one list */
    size_t vary_len;
    struct gb_origin_variant variant;
};

/* Whether the response goes to the store. Constant once the state is GB_ORIGIN_RESPONDED. */
enum gb_origin_storing {
    GB_ORIGIN_STORING_FORBIDDEN,
    GB_ORIGIN_STORING_ALLOWED, /* by the request; the response may still rule it out */
    GB_ORIGIN_STORING_CHOSEN,
};

/* The pending write to the store. The steps run in this order (origin_update.c). */
enum gb_origin_write_step {
    GB_ORIGIN_WRITE_NONE,
    GB_ORIGIN_WRITE_PUT,
    GB_ORIGIN_WRITE_HEAD,    /* stores the headers as a separate object */
    GB_ORIGIN_WRITE_POINTER, /* after a 304: sets the expiry and GB_ORIGIN_HEAD_APART */
    GB_ORIGIN_WRITE_MARKER,  /* lists the variant in the marker */
};

/* The object that the fill stores. Owned by the home loop; followers read it once it is stored. */
struct gb_origin_object {
    unsigned char *key; /* owned; has space for a suffix */
    size_t key_len;
    unsigned char *full_meta; /* owned: the metadata with all headers, however long */
    size_t full_meta_len;
    unsigned char meta[GOBLIN_META_MAX]; /* the metadata for the put; reused for the marker */
    size_t meta_len;
    int64_t expires_ms;
    uint64_t version;
    struct goblin_pin *pin; /* of the stored object, for slow followers; may be NULL */
    enum gb_origin_write_step step;
    struct gb_change change;
    struct gb_edit edit;
    unsigned char head_meta[8]; /* `version`, as the metadata of separately stored headers */
    uint64_t displaced;         /* the id of the variant that the marker dropped; 0: none */
};

enum gb_origin_access {
    GB_ORIGIN_ACCESS_NEW, /* the fill has never had a follower */
    GB_ORIGIN_ACCESS_ALL,
    GB_ORIGIN_ACCESS_FIRST, /* only the first follower may read the response */
};

enum gb_origin_mailbox {
    GB_ORIGIN_MAILBOX_EMPTY,
    GB_ORIGIN_MAILBOX_POSTED,
    GB_ORIGIN_MAILBOX_CLOSED, /* the fill has finished and accepts no posts */
};

/* The followers and the state that they see. Guarded by the fill's lock. */
struct gb_origin_audience {
    struct gb_origin_follower *followers;
    enum gb_origin_access access;
    enum gb_origin_state state;
    int failure;               /* the HTTP status for GB_ORIGIN_FAILED */
    uint64_t backlog_requests; /* the highest backlog_number; 0: none waits */
    struct gb_post post;       /* wakes the home loop; `mailbox` is its state */
    enum gb_origin_mailbox mailbox;
};

enum gb_origin_phase {
    GB_ORIGIN_PHASE_TRANSFER,
    GB_ORIGIN_PHASE_STORE, /* the transfer has ended; writes to the store may be pending */
    GB_ORIGIN_PHASE_FINISHED,
};

enum gb_origin_invalidation {
    GB_ORIGIN_INVALIDATION_NONE,
    GB_ORIGIN_INVALIDATION_DUE, /* an unsafe request whose target has not been purged yet */
};

struct gb_origin_fill {
    /* Constant after creation. */
    struct gb_origin *origin;
    struct gb_origin_loop *home; /* valid until the fill has finished */
    struct gb_loop *loop;        /* the home loop */
    struct gb_origin_request request;

    _Atomic unsigned refs;
    struct gb_origin_entry entry;

    /* Owned by the home loop. */
    struct gb_origin_fill *next;
    struct gb_origin_fill *prev;
    enum gb_origin_phase phase;
    enum gb_origin_invalidation invalidation;
    unsigned updates;             /* pending purges, and the write of a page fill's record */
    enum gb_origin_state outcome; /* the state to publish once no update is pending */
    struct gb_origin_charge charge;
    struct gb_origin_transfer transfer;
    struct gb_origin_s3_write s3;
    struct gb_origin_stream stream;
    struct gb_origin_object object;

    /* Constant once the state is GB_ORIGIN_RESPONDED. */
    struct gb_origin_response response;
    struct gb_origin_head head; /* parsed from `response`; status 0 until it has arrived */
    struct gb_origin_paging paging;
    enum gb_origin_storing storing;

    pthread_mutex_t lock;
    struct gb_origin_audience audience;
    struct gb_origin_window window;
};

static inline bool gb_origin_has_head(const struct gb_origin_fill *fill)
{
    return fill->head.cache.status != 0;
}

/* Returns whether the request had a range that is not known to cover the whole object. */
static inline bool gb_origin_is_ranged(const struct gb_origin_fill *fill)
{
    return fill->request.range == GB_ORIGIN_RANGE_PLAIN ||
           fill->request.range == GB_ORIGIN_RANGE_IF;
}

/* Returns whether the request had a range or the client's own conditions. */
static inline bool gb_origin_is_client_specific(const struct gb_origin_fill *fill)
{
    return fill->request.range != GB_ORIGIN_RANGE_NONE ||
           fill->request.conditions == GB_ORIGIN_CONDITIONS_CLIENT;
}

/* Returns whether the origin confirmed the stale response with a 304. */
static inline bool gb_origin_is_revalidated(const struct gb_origin_fill *fill)
{
    return fill->head.cache.status == 304 &&
           fill->request.conditions == GB_ORIGIN_CONDITIONS_STORED;
}

static inline bool gb_origin_is_unstored(const struct gb_origin_fill *fill)
{
    return fill->storing == GB_ORIGIN_STORING_FORBIDDEN;
}

static inline bool gb_origin_is_invalidated(const struct gb_origin_fill *fill)
{
    return atomic_load(&fill->entry.invalidated);
}

#endif
