/*
 * The origin from the inside.
 *
 *     origin.c         options, the table of fills
 *     origin_loop.c    the loop's sockets and timer for libcurl
 *     origin_fill.c    one request to the origin: its head, its bytes, its end
 *     origin_request.c what is sent: fields and body
 *     origin_store.c   what becomes of the bytes: one put, or a stream
 *     origin_update.c  what else changes in the store: heads, markers, what becomes invalid
 *     origin_keys.c    variants and their keys
 *     origin_purge.c   deleting a key with all that belongs to it
 *     origin_follow.c  who reads along
 *     origin_orphan.c  fills that nobody follows any more
 *     origin_pace.c    slow followers that hold up others
 *     origin_paging.c  records and pages
 *     origin_s3.c      what differs for S3
 *     origin_claim.c   which of several fills of a key may store it
 *     origin_source.c  which origin the stored answers belong to
 *     origin_report.c  why the origin failed, for the log
 *
 * Locks: the table's, then a fill's, then a loop's of its posts. A fill is in the table until its
 * answer is stored, or is known to be for nobody else. References: the home loop's until it is
 * over, the table's, and one per follower. Nothing is posted to the home loop once `over` is set.
 */
#ifndef GB_SERVER_ORIGIN_INTERNAL_H
#define GB_SERVER_ORIGIN_INTERNAL_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include <curl/curl.h>

#include "server/backend/backend.h"
#include "server/origin/origin.h"
#include "server/origin/origin_claim.h"
#include "server/origin/origin_follow.h"
#include "server/origin/origin_keys.h"
#include "server/origin/origin_loop.h"
#include "server/origin/origin_orphan.h"
#include "server/origin/origin_pace.h"
#include "server/origin/origin_paging.h"
#include "server/origin/origin_report.h"
#include "server/origin/origin_s3.h"
#include "server/origin/origin_source.h"
#include "server/origin/origin_update.h"
#include "server/util/metrics.h"

#define GB_ORIGIN_WINDOW_BYTES 262144u /* what a fill holds at the most */
#define GB_ORIGIN_WINDOW_LEAST 32768u  /* when bytes are short: two pieces of libcurl's */
#define GB_ORIGIN_PIECE_BYTES  65536u  /* what is written to the store at once, if there is more */
#define GB_ORIGIN_BUCKETS      1024u

struct gb_origin_fill;

struct gb_origin {
    struct gb_origin_options options;
    char *base; /* of every URL, without a last slash */
    char name[32];
    struct gb_origin_loop **loops;
    unsigned loop_count;
    struct gb_origin_source source;
    struct gb_origin_reports reports;

    pthread_mutex_t lock; /* of the table */
    struct gb_origin_fill *buckets[GB_ORIGIN_BUCKETS];
    uint64_t entered; /* fills so far */
    /* Hashes of keys whose last answer was for one client alone: nobody waits for another's. */
    _Atomic uint64_t unshared[GB_ORIGIN_BUCKETS];
    struct gb_origin_paging_note unpaged[GB_ORIGIN_BUCKETS]; /* see gb_origin_is_unpaged */
    _Atomic unsigned page_transfers;
    _Atomic int64_t ahead_from_ms; /* no page is read ahead before */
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

/* Who takes the bytes out of the window. */
enum gb_origin_mode {
    GB_ORIGIN_MODE_PASS,   /* the slowest follower */
    GB_ORIGIN_MODE_GATHER, /* nobody yet: if it ends within the window it is put at once */
    GB_ORIGIN_MODE_STREAM, /* the store */
};

struct gb_origin_fill {
    /* Constant. */
    struct gb_origin_loop *at; /* home; until it is over */
    struct gb_loop *loop;      /* home's */
    struct gb_origin *origin;
    unsigned char *key; /* owned */
    size_t key_len;
    unsigned char *base; /* owned */
    size_t base_len;
    char *lines; /* owned: that the answer may depend on */
    size_t lines_len;
    struct gb_cache_control control;
    unsigned char *old_meta;   /* owned: of what is to be validated */
    struct gb_origin_kept old; /* lies in it */
    size_t old_meta_len;
    uint64_t old_version;
    bool validates;
    bool unstored;
    bool authorized;
    bool with_cookie;
    bool particular; /* the request had a range or conditions of the client's */
    bool if_ranged;
    bool ranged; /* and the answer is not the whole as a range */

    _Atomic unsigned refs;
    _Atomic bool doomed; /* its key was purged meanwhile: it stores nothing */
    /* Under the table's lock. */
    struct gb_origin_fill *chain;
    uint64_t number; /* in the order of entering, from 1 */
    bool in_table;
    bool shared;                /* others may follow it */
    enum gb_origin_claim claim; /* written by the home loop alone */

    /* The home loop's. */
    struct gb_origin_fill *next;
    struct gb_origin_fill *prev;
    CURL *easy;
    struct curl_slist *fields;
    struct gb_origin_body body;
    struct gb_origin_attempt attempt;
    struct gb_origin_s3_write s3;
    struct gb_origin_orphan orphan;
    struct gb_deadline pace_deadline;
    struct gb_deadline deadline;
    struct gb_deadline line_deadline; /* for getting a stream */
    bool unsafe;                      /* what it invalidates is still there */
    unsigned purges;                  /* under way */
    enum gb_origin_state outcome;     /* what `state` becomes once there is none */
    char *head_bytes;                 /* owned: lines of the answer */
    size_t head_len;
    int64_t requested_s;
    int status;
    bool head_over;
    bool timed_out;
    struct gb_change change;
    struct gb_edit edit;
    struct gb_stream stream;
    bool stream_used; /* it is the backend's */
    bool stream_open;
    bool stream_busy; /* a call of it is under way */
    bool committing;
    bool change_busy;       /* the change, or the edit */
    unsigned char *put_key; /* owned: where the answer is stored */
    size_t put_key_len;
    unsigned char *kept; /* owned: the metadata, however long */
    size_t kept_len;
    unsigned char meta[GOBLIN_META_MAX]; /* as it is put; then the marker's */
    size_t meta_len;
    bool apart; /* the head does not fit into it */
    unsigned char tie[8];
    unsigned update_step;
    bool displaces; /* the marker has no room for this variant: */
    char displaced[GB_ORIGIN_KEPT_ID_BYTES];
    struct gb_origin_backlog *reading; /* from the stream; NULL: none */
    bool read_last;                    /* the stream's last call was a read */
    int64_t expires_ms;
    size_t writing;
    bool ending; /* the transfer is over; what is left is the store's */
    bool finished;

    /* Written once, before `state` says ANSWERED. */
    struct gb_origin_head head;
    char *vary; /* owned */
    size_t vary_len;
    struct gb_origin_variant variant;
    struct gb_origin_paging paging;
    bool keeps;

    pthread_mutex_t lock; /* of the rest */
    enum gb_origin_state state;
    enum gb_origin_mode mode;
    struct gb_origin_follower *followers;
    uint64_t tickets;
    bool had_follower;
    bool closed;         /* the answer is for the first follower alone */
    bool stopped;        /* the origin waits for room in the window */
    struct gb_post post; /* to the home loop */
    bool posted;
    bool over;
    int failure; /* status that followers tell */
    int fault;   /* it ended in the middle */
    bool complete;
    bool lent;    /* a piece from `stored` on is being written */
    bool settled; /* the store has, or will not have it */
    bool committed;
    struct goblin_pin *pin; /* of what was committed, for followers who are behind; may be NULL */
    uint64_t version;

    unsigned char *window;
    size_t window_bytes;
    uint64_t come;   /* from the origin */
    uint64_t stored; /* of these, in the store; while streaming */
};

/* ---- origin.c ------------------------------------------------------------------------------ */

void gb_origin_enter_table(struct gb_origin_fill *fill);
void gb_origin_leave_table(struct gb_origin_fill *fill);
/* Fills whose base is `key`, or with `whole` false begins with it, are doomed and not shared.
 * True: the purge has to wait for one of them (origin_claim.h). */
bool gb_origin_doom(struct gb_origin *origin, struct goblin_slice key, bool whole,
                    struct gb_origin_cutoff *cutoff);
/* Where the table has the fills of all variants of `base`. */
struct gb_origin_fill **gb_origin_bucket(struct gb_origin *origin, struct goblin_slice base);
bool gb_origin_is_unshared(struct gb_origin *origin, struct goblin_slice key, bool with_cookie);
/* Notes whether the next requests for the fill's key should wait for each other. */
void gb_origin_note_sharing(struct gb_origin_fill *fill, bool shared);
/* Takes `loop`, the caller's. */
void gb_origin_unref(struct gb_origin_fill *fill, struct gb_loop *loop);
void gb_origin_ref(struct gb_origin_fill *fill);
uint64_t gb_origin_hash(struct goblin_slice key);

/* ---- origin_fill.c ------------------------------------------------------------------------- */

int gb_origin_fill_create(struct gb_origin_fill **out, struct gb_origin_loop *at,
                          const struct gb_origin_ask *ask);
/* Asks. A fault leaves it as it was. */
int gb_origin_fill_start(struct gb_origin_fill *fill, const struct gb_origin_ask *ask);
void gb_origin_fill_free(struct gb_origin_fill *fill);
/* The origin has done something: its time limit begins anew. */
void gb_origin_fill_progress(struct gb_origin_fill *fill);
/* Reads the head of an answer to the fill's request. */
void gb_origin_fill_read(const struct gb_origin_fill *fill, struct gb_origin_head *head, int status,
                         struct gb_http_text lines);
/* Notes for the next requests whether the store could serve such an answer as it is. */
void gb_origin_fill_note_use(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* Writes the names that a response varies by, in GB_ORIGIN_VARY_MAX bytes. Negative: too long. */
int64_t gb_origin_fill_vary(const struct gb_origin_fill *fill, struct gb_http_text lines,
                            char *out);
/* Sets `vary` and `variant` by such a head. False: no variant can be told. */
bool gb_origin_fill_select(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* Points the transfer's callbacks for the response at the fill. */
void gb_origin_fill_attach(struct gb_origin_fill *fill);
/* Makes the window, of `bytes` that were taken from the budget, or of the usual size. */
bool gb_origin_fill_allocate_window(struct gb_origin_fill *fill, size_t bytes);
bool gb_origin_fill_make_window(struct gb_origin_fill *fill);
void gb_origin_fill_omit_lines(struct gb_origin_fill *fill,
                               bool (*omits)(struct gb_http_text name));
void gb_origin_fill_take_as_whole(struct gb_origin_fill *fill);
void gb_origin_fill_tell_head(struct gb_origin_fill *fill);
/* Tells followers of `outcome`, if there is one and no purge is under way. */
void gb_origin_fill_tell(struct gb_origin_fill *fill);
/* libcurl is through with it. */
void gb_origin_fill_done(struct gb_origin_fill *fill, CURLcode code);
/* Ends it in any state: nothing more is stored. */
void gb_origin_fill_end(struct gb_origin_fill *fill, int fault);
/* There may be room in the window again. */
void gb_origin_fill_go_on(struct gb_origin_fill *fill);
/* All is done: the home loop lets go of it. */
void gb_origin_fill_finish(struct gb_origin_fill *fill);
/* Has the home loop look at it. Under the lock; does nothing once it is over. */
void gb_origin_fill_poke_locked(struct gb_origin_fill *fill);

/* ---- origin_store.c ------------------------------------------------------------------------ */

/* The head has come: decides whether, where and how it is stored. */
void gb_origin_store_begin(struct gb_origin_fill *fill);
/* Bytes have come, or all of them. */
void gb_origin_store_pump(struct gb_origin_fill *fill);
void gb_origin_store_abort(struct gb_origin_fill *fill);
/* Followers have asked for a backlog, or left. */
void gb_origin_store_attend(struct gb_origin_fill *fill);
void gb_origin_store_maybe_finish(struct gb_origin_fill *fill);

/* ---- origin_request.c ---------------------------------------------------------------------- */

/* Makes `easy`, but for its callbacks for the answer. */
int gb_origin_request_prepare(struct gb_origin_fill *fill, const struct gb_origin_ask *ask);
/* Takes `easy` out of libcurl, in any state. */
void gb_origin_request_close(struct gb_origin_fill *fill);
/* Hands a running transfer over to a fill that has none. */
void gb_origin_request_move(struct gb_origin_fill *to, struct gb_origin_fill *from);

#endif
