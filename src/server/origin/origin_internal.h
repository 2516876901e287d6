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
 *     origin_match.c   whether a response may supply bytes of a record
 *     origin_queue.c   page fetches that wait for memory
 *     origin_s3.c      what differs for S3
 *     origin_grant.c   the copies of S3 objects, and who may read them
 *     origin_downloads.c  S3 downloads that must not mix versions
 *     origin_claim.c   which of several fills of a key may store it
 *     origin_source.c  which origin the stored answers belong to
 *     origin_report.c  why the origin failed, for the log
 *
 * Locks: the table's, then a fill's, then a loop's of its posts. A fill is in the table until its
 * answer is stored, or is known to be for nobody else. References: the home loop's until it is
 * over, the table's, and one per follower. Nothing is posted to the home loop once it has finished.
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

#define GB_ORIGIN_WINDOW_BYTES 262144u /* what a fill holds at the most */
#define GB_ORIGIN_WINDOW_LEAST 32768u  /* when bytes are short: two pieces of libcurl's */
#define GB_ORIGIN_PIECE_BYTES  65536u  /* what is written to the store at once, if there is more */
#define GB_ORIGIN_BUCKETS      1024u

struct gb_origin {
    struct gb_origin_options options;
    char *base; /* of every URL, without a last slash */
    char name[32];
    struct gb_origin_loop **loops;
    unsigned loop_count;
    struct gb_origin_source source;
    struct gb_origin_reports reports;
    struct gb_cidr *trusted; /* owned: the options' trusted proxies */
    struct gb_origin_s3_unsettled unsettled;
    struct gb_origin_downloads downloads;

    pthread_mutex_t lock; /* of the table */
    struct gb_origin_fill *buckets[GB_ORIGIN_BUCKETS];
    uint64_t entered; /* fills so far */
    /* Hashes of keys whose last answer was for one client alone: nobody waits for another's. */
    _Atomic uint64_t unshared[GB_ORIGIN_BUCKETS];
    struct gb_origin_paging_note unpaged[GB_ORIGIN_BUCKETS]; /* see gb_origin_is_unpaged */
    _Atomic uint64_t epochs[GB_ORIGIN_BUCKETS];              /* see gb_origin_epoch */
    _Atomic int64_t ahead_from_ms;                           /* no page is read ahead before */
};

/* ---- origin.c ------------------------------------------------------------------------------ */

void gb_origin_enter_table(struct gb_origin_fill *fill);
/* Lets nobody else join the fill. Under the table's lock. */
void gb_origin_unshare_locked(struct gb_origin_fill *fill);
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

/* ---- origin_fill.c ------------------------------------------------------------------------- */

int gb_origin_fill_create(struct gb_origin_fill **out, struct gb_origin_loop *at,
                          const struct gb_origin_fetch_args *ask);
/* Asks. A fault leaves it as it was. */
int gb_origin_fill_start(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *ask);
void gb_origin_fill_free(struct gb_origin_fill *fill);
/* The origin has done something: its time limit begins anew. */
void gb_origin_fill_progress(struct gb_origin_fill *fill);
/* Reads the head of an answer to the fill's request. */
void gb_origin_fill_read(const struct gb_origin_fill *fill, struct gb_origin_head *head, int status,
                         struct gb_http_text lines);
/* Notes for the next requests whether the store could serve such an answer as it is. */
void gb_origin_fill_note_use(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* Sets `vary` and `variant` by such a head. False: no variant can be told. */
bool gb_origin_fill_select(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* Gives a new handle the callbacks for a response. */
void gb_origin_fill_attach(struct gb_origin_handle *handle);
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

/* Makes `easy`. */
int gb_origin_request_prepare(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *ask);
/* Takes `easy` out of libcurl, in any state. */
void gb_origin_request_close(struct gb_origin_fill *fill);
/* Hands a running transfer over to a fill that has none. */
void gb_origin_request_move(struct gb_origin_fill *to, struct gb_origin_fill *from);

#endif
