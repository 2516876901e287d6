/* Ends fills that have lost all followers. See origin_orphan.h. */
#include "server/origin/origin_orphan.h"

#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"

/* Returns whether the fill was started only for the store. It waits for the headers in any case. */
static bool is_background(const struct gb_origin_fill *fill)
{
    return fill->request.purpose == GB_ORIGIN_FOR_STORE;
}

/* Aborts the fill unless a follower has joined it meanwhile. Joining needs the table's lock, so
 * none can join between the check and the unsharing. */
static void abort_unless_followed(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    (void)pthread_mutex_lock(&fill->lock);
    bool followed = fill->audience.followers != NULL;
    if (!followed) {
        gb_origin_unshare_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    (void)pthread_mutex_unlock(&fill->origin->lock);
    if (!followed) {
        gb_origin_fill_abort(fill, -ECANCELED);
    }
}

/* Checks an orphan's progress. It survives another period if its length is known, if it is paused
 * by a full window, if it is a background fill without headers yet, or if it has received enough
 * bytes. */
static void on_deadline(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        GB_CONTAINER_OF(deadline, struct gb_origin_fill, transfer.orphan.deadline);
    bool has_length =
        gb_origin_has_head(fill) && fill->head.length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
    bool waits =
        gb_origin_has_head(fill) ? fill->window.flow == GB_ORIGIN_FLOW_PAUSED : is_background(fill);
    if (has_length || waits ||
        fill->window.received - fill->transfer.orphan.received >= GB_LIMITS_PROGRESS_BYTES) {
        gb_origin_orphan_watch(fill);
    } else {
        abort_unless_followed(fill);
    }
}

static void on_closed_by_queue(struct gb_origin_pause *pause)
{
    abort_unless_followed(GB_CONTAINER_OF(pause, struct gb_origin_fill, transfer.orphan.pause));
}

void gb_origin_orphan_watch(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_TRANSFER);
    const struct goblin_slice key = fill->request.key;
    /* Do not wait for headers if the request was not sent yet or the response is unlikely to be
     * stored. */
    const bool is_useless =
        !gb_origin_has_head(fill) && !is_background(fill) &&
        (!fill->transfer.attempt.sent || gb_origin_is_unstored(fill) ||
         fill->paging.role == GB_ORIGIN_ROLE_PAGES || fill->request.authorized ||
         gb_origin_is_unshared(fill->origin, key, fill->request.with_cookie));
    if (is_useless || atomic_load(&fill->transfer.orphan.fate) == GB_ORIGIN_ORPHAN_UNWANTED) {
        abort_unless_followed(fill);
        return;
    }
    if (!is_background(fill)) {
        gb_origin_queue_begin_pause(&fill->home->queue, &fill->transfer.orphan.pause,
                                    &fill->charge.route, on_closed_by_queue);
    }
    fill->transfer.orphan.received = fill->window.received;
    fill->transfer.orphan.deadline.fire = on_deadline;
    gb_loop_arm(fill->loop, &fill->transfer.orphan.deadline,
                fill->loop->now_ms + GB_ORIGIN_ORPHAN_MS);
}

/*
 * Marks the fill to end once it has no follower, if it may be the reason for a refusal with
 * `status`. Returns whether it was marked. The caller holds the table's lock.
 *
 * The server notices that a client has left only at the next write to it. So if the origin reports
 * that it is busy (429 or 503), responses that still have followers are marked too. A 403 is more
 * likely to be final, and marks only orphans that are receiving a body.
 */
static bool mark_unwanted_locked(struct gb_origin_fill *fill, int status)
{
    GB_ASSERT_LOCKED(&fill->origin->lock);
    (void)pthread_mutex_lock(&fill->lock);
    const bool is_orphan = fill->audience.followers == NULL;
    const bool is_sending =
        fill->audience.state == GB_ORIGIN_RESPONDED && fill->head.cache.status < 300;
    const bool is_unwanted = fill->window.flow != GB_ORIGIN_FLOW_COMPLETE &&
                             (status == 403 ? is_orphan && is_sending : is_orphan || is_sending);
    if (is_unwanted) {
        atomic_store(&fill->transfer.orphan.fate, GB_ORIGIN_ORPHAN_UNWANTED);
        gb_origin_fill_wake_home_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return is_unwanted;
}

bool gb_origin_may_be_limited(const struct gb_origin_follower *follower)
{
    const int status = follower->fill->head.cache.status;
    return follower->first && (status == 403 || status == 429 || status == 503);
}

bool gb_origin_end_orphans(const struct gb_origin_follower *follower)
{
    const struct gb_origin_fill *refused = follower->fill;
    struct gb_origin *origin = refused->origin;
    const int status = refused->head.cache.status;
    bool found = false;
    (void)pthread_mutex_lock(&origin->lock);
    const struct goblin_slice base = refused->request.base;
    /* A busy origin also ends the background page fills of other objects, which are in any
     * bucket. */
    const bool is_busy = status != 403;
    struct gb_origin_fill **buckets = is_busy ? origin->buckets : gb_origin_bucket(origin, base);
    for (size_t i = 0; i < (is_busy ? GB_ORIGIN_BUCKETS : 1); i++) {
        for (struct gb_origin_fill *fill = buckets[i]; fill != NULL; fill = fill->entry.chain) {
            const bool is_same = fill->request.base.len == base.len &&
                                 memcmp(fill->request.base.data, base.data, base.len) == 0;
            if (fill != refused &&
                (is_same || (is_busy && is_background(fill) && fill->paging.wanted_end > 0))) {
                found = mark_unwanted_locked(fill, status) || found;
            }
        }
    }
    (void)pthread_mutex_unlock(&origin->lock);
    return found;
}
