/*
 * The state of a fill: one request to the origin, and what becomes of its response.
 *
 * Each part says who may touch it. The *home loop* is the loop that started the fill.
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

enum gb_origin_range {
    GB_ORIGIN_RANGE_NONE,
    GB_ORIGIN_RANGE_PLAIN,
    GB_ORIGIN_RANGE_IF,    /* with If-Range */
    GB_ORIGIN_RANGE_WHOLE, /* the response showed that the range is the whole object */
};

enum gb_origin_conditions {
    GB_ORIGIN_CONDITIONS_NONE,
    GB_ORIGIN_CONDITIONS_CLIENT,
    GB_ORIGIN_CONDITIONS_STORED, /* the validators of `old` */
};

/* What was requested; see gb_origin_fetch_args. Constant once followers have been told of the response. */
struct gb_origin_request {
    void *memory; /* owned: holds the next four */
    struct goblin_slice key;
    struct goblin_slice base;
    struct gb_http_text lines;
    struct goblin_slice old_meta;
    struct gb_origin_kept old; /* the stale response, parsed from old_meta */
    uint64_t old_version;
    struct gb_cache_control control;
    enum gb_origin_range range;
    enum gb_origin_conditions conditions;
    bool authorized;
    bool with_cookie;
    int64_t sent_s;
    uint64_t epoch; /* of `base`, before the request was sent */
};

enum gb_origin_listing {
    GB_ORIGIN_UNLISTED,
    GB_ORIGIN_LISTED_PRIVATE, /* purges find it, but nobody can join it */
    GB_ORIGIN_LISTED_SHARED,
};

/* The fill's entry in the table. Under the table's lock. */
struct gb_origin_entry {
    struct gb_origin_fill *chain;
    uint64_t number; /* in the order of entering, from 1 */
    enum gb_origin_listing listing;
    enum gb_origin_claim claim; /* written by the home loop alone */
    _Atomic bool doomed; /* its key was purged, so it stores nothing; read without the lock */
};

/* Bytes of a request's body on their way to libcurl. */
struct gb_origin_body {
    unsigned char *bytes; /* owned; NULL: it has no body */
    size_t capacity;      /* charged */
    size_t at;
    size_t len;
    bool starved; /* libcurl waits for more */
    bool ended;
    bool expects; /* 100-continue */
};

/* The exchange with the origin. Owned by the home loop. */
struct gb_origin_transfer {
    CURL *easy; /* NULL: not started, finished, or moved to another fill */
    struct curl_slist *fields;
    struct gb_origin_body body;
    struct gb_origin_attempt attempt;
    struct gb_origin_orphan orphan;
    struct gb_deadline deadline; /* --origin-timeout */
    struct gb_deadline pace_deadline;
};

/* Written by the home loop before the state is GB_ORIGIN_ANSWERED, and constant afterwards. */
struct gb_origin_response {
    char *bytes; /* owned: the header lines */
    size_t len;
    char *vary; /* owned: the names in Vary, as one list */
    size_t vary_len;
    struct gb_origin_variant variant;
};

/* Whether the response goes to the store. Constant once the state is GB_ORIGIN_ANSWERED. */
enum gb_origin_storing {
    GB_ORIGIN_STORING_FORBIDDEN,
    GB_ORIGIN_STORING_ALLOWED, /* by the request; the response decides */
    GB_ORIGIN_STORING_CHOSEN,
};

/* The pending call on the store's stream. */
enum gb_origin_stream_state {
    GB_ORIGIN_STREAM_NONE, /* there is no stream */
    GB_ORIGIN_STREAM_OPENING,
    GB_ORIGIN_STREAM_IDLE,
    GB_ORIGIN_STREAM_WRITING,
    GB_ORIGIN_STREAM_READING, /* a backlog, for a slow follower */
    GB_ORIGIN_STREAM_COMMITTING,
};

struct gb_origin_stream {
    struct gb_stream backend;
    enum gb_origin_stream_state state;
    enum gb_origin_stream_state previous; /* the last read or write; they alternate */
    struct gb_origin_backlog *backlog;    /* being read; NULL: none */
    struct gb_deadline deadline;          /* for getting a stream */
};

/* The pending change of the store. Those after the put run in this order (origin_update.c). */
enum gb_origin_write_step {
    GB_ORIGIN_WRITE_NONE,
    GB_ORIGIN_WRITE_PUT,
    GB_ORIGIN_WRITE_HEAD,
    GB_ORIGIN_WRITE_POINTER,
    GB_ORIGIN_WRITE_MARKER,
};

/* The object that the fill stores. Owned by the home loop; followers read it once it is stored. */
struct gb_origin_object {
    unsigned char *key; /* owned */
    size_t key_len;
    unsigned char *kept; /* owned: the metadata with all headers, however long */
    size_t kept_len;
    unsigned char meta[GOBLIN_META_MAX]; /* the metadata as it is put; then the marker's */
    size_t meta_len;
    int64_t expires_ms;
    uint64_t version;
    struct goblin_pin *pin; /* of the stored object, for slow followers; may be NULL */
    enum gb_origin_write_step step;
    struct gb_change change;
    struct gb_edit edit;
    unsigned char tie[8]; /* the version, as the metadata of headers that are stored apart */
    uint64_t displaced;   /* the id of the variant that the marker dropped; 0: none */
};

/* What frees space in the window. */
enum gb_origin_mode {
    GB_ORIGIN_MODE_PASS,   /* the slowest follower */
    GB_ORIGIN_MODE_GATHER, /* nothing yet: a body that ends within the window is put at once */
    GB_ORIGIN_MODE_STREAM, /* the store */
};

enum gb_origin_store_result {
    GB_ORIGIN_STORE_PENDING,
    GB_ORIGIN_STORE_DONE,
    GB_ORIGIN_STORE_NEVER,
};

enum gb_origin_flow {
    GB_ORIGIN_FLOW_RUNNING,
    GB_ORIGIN_FLOW_PAUSED, /* the window is full */
    GB_ORIGIN_FLOW_COMPLETE,
};

/* A ring with the latest bytes of the body. Under the fill's lock; only the home loop writes. */
struct gb_origin_window {
    unsigned char *bytes;
    size_t size;
    uint64_t received; /* from the origin */
    uint64_t stored;   /* of these, in the stream */
    size_t writing;    /* of the rest, lent to a pending write */
    enum gb_origin_mode mode;
    enum gb_origin_flow flow;
    enum gb_origin_store_result result;
    int error; /* the body ended early; 0: it did not */
};

enum gb_origin_access {
    GB_ORIGIN_ACCESS_NEW, /* the next follower is the first */
    GB_ORIGIN_ACCESS_ALL,
    GB_ORIGIN_ACCESS_FIRST, /* the response is for the first follower alone */
};

enum gb_origin_mailbox {
    GB_ORIGIN_MAILBOX_EMPTY,
    GB_ORIGIN_MAILBOX_POSTED,
    GB_ORIGIN_MAILBOX_CLOSED, /* the fill has finished */
};

/* The followers, and what they have been told. Under the fill's lock. */
struct gb_origin_audience {
    struct gb_origin_follower *followers;
    enum gb_origin_access access;
    enum gb_origin_state state;
    int failure;         /* the status for GB_ORIGIN_FAILED */
    uint64_t tickets;    /* issued for backlogs */
    struct gb_post post; /* from a follower to the home loop */
    enum gb_origin_mailbox mailbox;
};

enum gb_origin_phase {
    GB_ORIGIN_PHASE_TRANSFER,
    GB_ORIGIN_PHASE_STORE, /* the transfer has ended; changes of the store may be pending */
    GB_ORIGIN_PHASE_FINISHED,
};

enum gb_origin_invalidation {
    GB_ORIGIN_INVALIDATION_NONE,
    GB_ORIGIN_INVALIDATION_DUE, /* an unsafe request whose target has not been purged yet */
};

struct gb_origin_fill {
    /* Constant. */
    struct gb_origin *origin;
    struct gb_origin_loop *at; /* home; valid until the fill has finished */
    struct gb_loop *loop;      /* home's */
    struct gb_origin_request request;

    _Atomic unsigned refs;
    struct gb_origin_entry entry;

    /* Owned by the home loop. */
    struct gb_origin_fill *next;
    struct gb_origin_fill *prev;
    enum gb_origin_phase phase;
    enum gb_origin_invalidation invalidation;
    unsigned purges;              /* pending */
    enum gb_origin_state outcome; /* what followers are told once no purge is pending */
    struct gb_origin_transfer transfer;
    struct gb_origin_s3_write s3;
    struct gb_origin_stream stream;
    struct gb_origin_object object;

    /* Constant once the state is GB_ORIGIN_ANSWERED. */
    struct gb_origin_response response;
    struct gb_origin_head head; /* parsed from `response`; its status is 0 until it has arrived */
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

/* Whether the request had a range that the response may not fill the whole of. */
static inline bool gb_origin_is_ranged(const struct gb_origin_fill *fill)
{
    return fill->request.range == GB_ORIGIN_RANGE_PLAIN ||
           fill->request.range == GB_ORIGIN_RANGE_IF;
}

/* Whether the request had a range, or its client's conditions. */
static inline bool gb_origin_is_particular(const struct gb_origin_fill *fill)
{
    return fill->request.range != GB_ORIGIN_RANGE_NONE ||
           fill->request.conditions == GB_ORIGIN_CONDITIONS_CLIENT;
}

/* Whether the origin has confirmed the stale response. */
static inline bool gb_origin_is_renewal(const struct gb_origin_fill *fill)
{
    return fill->head.cache.status == 304 &&
           fill->request.conditions == GB_ORIGIN_CONDITIONS_STORED;
}

static inline bool gb_origin_is_unstored(const struct gb_origin_fill *fill)
{
    return fill->storing == GB_ORIGIN_STORING_FORBIDDEN;
}

static inline bool gb_origin_is_doomed(const struct gb_origin_fill *fill)
{
    return atomic_load(&fill->entry.doomed);
}

#endif
