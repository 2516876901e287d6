/*
 * The shared state and internal functions of the origin module.
 *
 *     origin.c                   options, and the table of fills
 *     origin_loop.c              libcurl's sockets and timer on an event loop
 *     origin_login.c             the private connections of clients that use NTLM or Negotiate
 *     origin_fill.c              the life of a fill: start, body, end
 *     origin_response.c          the headers that are received, and who gets the response
 *     origin_request.c           the headers and body that are sent
 *     origin_head_reservation.c  the memory of the headers that are received
 *     origin_store.c             storing the body, by one put or as a stream
 *     origin_stream.c            the calls that write a window to a stream
 *     origin_update.c            other writes: separate headers, markers, invalidation, 304s
 *     origin_keys.c              variants and their keys
 *     origin_purge.c             deleting a key with its variants and headers
 *     origin_follow.c            followers, which read a fill's response
 *     origin_orphan.c            fills that have lost all followers
 *     origin_pace.c              slow followers that delay others
 *     origin_window.c            the memory of a fill's window
 *     origin_paging.c            which responses are paged, and their records
 *     origin_page_fill.c         cutting a response into pages
 *     origin_match.c             whether a response may supply bytes of a record
 *     origin_queue.c             admission, and the requests that wait for it
 *     origin_s3.c                freshness and invalidation for S3
 *     origin_grant.c             the copies of S3 objects, and who may read them
 *     origin_downloads.c         S3 downloads that must not mix versions
 *     origin_claim.c             which of several fills of a key may store it
 *     origin_source.c            which origin the stored responses belong to
 *     origin_report.c            logging why the origin failed
 *
 * Locks: first the table's lock, then a fill's lock or the share's, then that of a loop's posts.
 *
 * A fill stays in the table until its response is stored, or is known to be useless to other
 * clients. It is reference counted: the home loop holds one reference until the fill has finished,
 * the table holds one, and so does each follower. A finished fill posts nothing to its home loop.
 */
#ifndef GB_SERVER_ORIGIN_INTERNAL_H
#define GB_SERVER_ORIGIN_INTERNAL_H

#include <errno.h>

#include "server/origin/origin.h"
#include "server/origin/origin_downloads.h"
#include "server/origin/origin_fill.h"
#include "server/origin/origin_grant.h"
#include "server/origin/origin_loop.h"
#include "server/origin/origin_pace.h"
#include "server/origin/origin_source.h"
#include "server/origin/origin_update.h"
#include "server/util/cidr.h"
#include "server/util/metrics.h"

#define GB_ORIGIN_FLUSH_BYTES 65536u /* unwritten bytes that trigger a write to the stream */
#define GB_ORIGIN_BUCKETS     1024u

struct gb_origin {
    struct gb_origin_options options;
    char *base;               /* the prefix of every URL, without a trailing slash */
    struct gb_http_text path; /* the end of `base` */
    /* Random; see gb_origin_name. */
    char name[32];
    /* By loop number; an entry is NULL while that loop is not started. */
    struct gb_origin_loop **loops;
    unsigned loop_count;
    struct gb_origin_share share;
    struct gb_origin_source source;
    struct gb_origin_reports reports;
    struct gb_cidr *trusted; /* owned: the parsed trusted_proxies */
    struct gb_origin_s3_unsettled unsettled;
    struct gb_origin_downloads downloads;
    _Atomic uint64_t grant_endings[GB_ORIGIN_BUCKETS]; /* see gb_origin_grant_epoch */

    pthread_mutex_t lock; /* the table's lock */
    struct gb_origin_fill *buckets[GB_ORIGIN_BUCKETS];
    uint64_t entered; /* fills inserted so far */
    /* Hashes of keys whose last response could not be shared. Requests for such a key do not wait
     * for each other. A collision overwrites the slot. */
    _Atomic uint64_t unshared[GB_ORIGIN_BUCKETS];
    _Atomic uint64_t epochs[GB_ORIGIN_BUCKETS]; /* see gb_origin_epoch */
    /* See gb_origin_stamp. It is written under the table's lock, after the store has changed. */
    _Atomic uint64_t stamp;
    uint64_t stamps[GB_ORIGIN_BUCKETS]; /* its value after each bucket's latest write */
    _Atomic uint64_t reserved_bytes;    /* see gb_origin_reserve_store */
};

/* ---- origin.c ------------------------------------------------------------------------------ */

/* Inserts the fill, so that purges find it. The table takes a reference. */
void gb_origin_enter_table(struct gb_origin_fill *fill);
/* These prevent further requests from joining the fill by its key. The second needs the table's
 * lock. */
void gb_origin_unshare(struct gb_origin_fill *fill);
void gb_origin_unshare_locked(struct gb_origin_fill *fill);
/* Removes the fill and drops the table's reference. Does nothing if it is not in the table. */
void gb_origin_leave_table(struct gb_origin_fill *fill);
/* Marks the fills whose base key matches `key` as *invalidated*: they store nothing and accept no
 * new followers. Returns true if the purge has to wait for a write that one of them has begun
 * (origin_claim.h). */
bool gb_origin_invalidate_fills(struct gb_origin *origin, struct goblin_slice key,
                                enum gb_origin_match match, struct gb_origin_cutoff *cutoff);
/* Returns the table's bucket for the fills of all variants of `base`. */
struct gb_origin_fill **gb_origin_bucket(struct gb_origin *origin, struct goblin_slice base);
/* Returns whether the fill's response has been published. Threads: any. */
bool gb_origin_has_responded(struct gb_origin_fill *fill);
/* Returns whether the last response for the key could not be shared. */
bool gb_origin_is_unshared(struct gb_origin *origin, struct goblin_slice key, bool with_cookie);
/* Records whether the next requests for the fill's key should wait for each other. */
void gb_origin_note_sharing(struct gb_origin_fill *fill, bool shared);
/* Drops a reference, and frees the fill with the last. `loop` is the caller's loop. */
void gb_origin_unref(struct gb_origin_fill *fill, struct gb_loop *loop);
void gb_origin_ref(struct gb_origin_fill *fill);

/* ---- origin_fill.c and origin_response.c --------------------------------------------------- */

/* Creates a fill, with one reference for its home loop. It has no transfer. Errors: -ENOMEM. */
int gb_origin_fill_create(struct gb_origin_fill **out, struct gb_origin_loop *home,
                          const struct gb_origin_fetch_args *args);
/* Takes the reservation of a transfer from the admission queue, and then creates its fill.
 * Errors: -ENOMEM, and those of gb_origin_queue_enter. */
int gb_origin_fill_admit(struct gb_origin_fill **out, struct gb_origin_loop *home,
                         const struct gb_origin_fetch_args *args);
/* Hands the request to libcurl. After an error the fill still exists, and the caller aborts it. */
int gb_origin_fill_start(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args);
/* Frees the fill, and returns its memory. `loop` is the caller's. */
void gb_origin_fill_free(struct gb_origin_fill *fill, struct gb_loop *loop);
/* Restarts the timeout, because the transfer has made progress. */
void gb_origin_fill_reset_timeout(struct gb_origin_fill *fill);
/* libcurl's CURLOPT_HEADERFUNCTION; `arg` is the struct gb_origin_handle. */
size_t gb_origin_response_on_header(char *bytes, size_t size, size_t count, void *arg);
/* Returns whether the origin has responded 417 to Expect: 100-continue. */
bool gb_origin_is_expectation_refused(const struct gb_origin_fill *fill);
/* Parses response headers into `head`, with the adjustments for a proxy or for S3. */
void gb_origin_fill_parse_head(const struct gb_origin_fill *fill, struct gb_origin_head *head,
                               int status, struct gb_http_text lines);
/* Records, for the next requests of the key, whether the store could serve a response with these
 * headers without validation. */
void gb_origin_fill_predict_sharing(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* Sets response.vary and response.variant from these headers. Returns false if the variant cannot
 * be determined. */
bool gb_origin_fill_select_variant(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* Installs the header and body callbacks in a new handle. */
void gb_origin_fill_attach(struct gb_origin_handle *handle);
/* Hides the response headers for whose names `omits` returns true. */
void gb_origin_fill_omit_lines(struct gb_origin_fill *fill,
                               bool (*omits)(struct gb_http_text name));
/* Rewrites the status and headers of a range response as those of a 200. */
void gb_origin_fill_treat_as_whole(struct gb_origin_fill *fill);
/* Decides whether the response is shared, starts the purges that it calls for, and publishes it.
 * Call gb_origin_store_begin first. */
void gb_origin_fill_publish_head(struct gb_origin_fill *fill);
/* Grows response.bytes to more than `len` bytes. Returns false if that is too long for headers, or
 * if out of memory. */
bool gb_origin_fill_reserve_head(struct gb_origin_fill *fill, size_t len);
/* Makes `outcome` the state that followers see, unless an update is pending, and wakes them. */
void gb_origin_fill_publish(struct gb_origin_fill *fill);
/* Handles the end of the transfer, which libcurl has reported with `code`. */
void gb_origin_fill_transfer_done(struct gb_origin_fill *fill, CURLcode code);
/* Ends the fill with an error, in any state; nothing more is stored. After the transfer has ended,
 * only GOBLIN_ECLOSED has an effect. The fill may be freed on return. */
void gb_origin_fill_abort(struct gb_origin_fill *fill, int error);
/* Resumes a paused transfer if the window has space again, or aborts a transfer that has become
 * useless. */
void gb_origin_fill_resume(struct gb_origin_fill *fill);
/* Makes a transfer whose clients have paused receive `len` more bytes: a page fill into the store,
 * and any other into the spool. They would otherwise keep their socket's memory. */
void gb_origin_fill_offload(struct gb_origin_fill *fill, uint64_t len);
/* Releases the fill from its home loop, once the transfer and all writes have ended. */
void gb_origin_fill_finish(struct gb_origin_fill *fill);
/* Makes the home loop examine the fill again, unless it has finished. The caller holds the fill's
 * lock. Threads: any. */
void gb_origin_fill_wake_home_locked(struct gb_origin_fill *fill);

/* ---- origin_store.c ------------------------------------------------------------------------ */

/* Returns whether the response is a stream of server-sent events, which may never end. */
bool gb_origin_is_event_stream(const struct gb_origin_head *head);
/* Returns whether the request and the headers allow the response to be stored. */
bool gb_origin_store_may_keep(const struct gb_origin_fill *fill);
/* Decides from the headers whether, where and how the response is stored, and sets `storing`. */
void gb_origin_store_begin(struct gb_origin_fill *fill);
/* Starts the next call on the store, after bytes have arrived or the body has ended. */
void gb_origin_store_pump(struct gb_origin_fill *fill);
/* Lets a body that is not stored go on into the spool. Returns false if it cannot now. */
bool gb_origin_store_begin_relay(struct gb_origin_fill *fill);
/* Stops storing the response, and aborts its stream. A relay first serves its slow followers,
 * unless `error` is GOBLIN_ECLOSED. */
void gb_origin_store_abort(struct gb_origin_fill *fill, int error);
/* Advances an open stream after followers have requested a backlog or left. */
void gb_origin_store_serve_followers(struct gb_origin_fill *fill);
/* Finishes the fill if its transfer has ended and no write is pending. That may free it. */
void gb_origin_store_maybe_finish(struct gb_origin_fill *fill);

/* ---- origin_request.c ---------------------------------------------------------------------- */

/* Returns the memory that libcurl needs for the request, apart from its handle and connection. */
uint64_t gb_origin_request_reservation(const struct gb_origin_fetch_args *args);
/* Creates and configures transfer.easy. Errors: -ENOMEM. */
int gb_origin_request_prepare(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args);
/* Resumes a paused transfer, which may end at once. The caller holds a reference to the fill. */
void gb_origin_request_unpause(struct gb_origin_fill *fill);
/* Removes transfer.easy from libcurl, in any state, and sets it to NULL. */
void gb_origin_request_close(struct gb_origin_fill *fill);

#endif
