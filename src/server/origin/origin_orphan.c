/* Ending fills that nobody follows any more: see origin_orphan.h. */
#include "server/origin/origin_orphan.h"

#include "server/origin/origin_internal.h"

/* Ends the fill unless somebody has joined it. Joining needs the table's lock. */
static void abandon(struct gb_origin_fill *fill)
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
        gb_origin_fill_end(fill, -ECANCELED);
    }
}

static void fired(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        (void *)((char *)deadline - offsetof(struct gb_origin_fill, transfer.orphan.deadline));
    bool has_length =
        gb_origin_has_head(fill) && fill->head.length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
    bool waits = gb_origin_has_head(fill) ? fill->window.flow == GB_ORIGIN_FLOW_PAUSED
                                          : fill->transfer.orphan.background;
    if (has_length || waits ||
        fill->window.received - fill->transfer.orphan.come >= GB_LIMITS_PROGRESS_BYTES) {
        gb_origin_orphan_watch(fill);
    } else {
        abandon(fill);
    }
}

void gb_origin_orphan_watch(struct gb_origin_fill *fill)
{
    const struct goblin_slice key = fill->request.key;
    if (!gb_origin_has_head(fill) && !fill->transfer.orphan.background &&
        (!fill->transfer.attempt.sent || gb_origin_is_unstored(fill) || fill->request.authorized ||
         gb_origin_is_unshared(fill->origin, key, fill->request.with_cookie))) {
        abandon(fill);
        return;
    }
    fill->transfer.orphan.come = fill->window.received;
    fill->transfer.orphan.deadline.fire = fired;
    gb_loop_arm(fill->loop, &fill->transfer.orphan.deadline,
                fill->loop->now_ms + GB_ORIGIN_ORPHAN_MS);
}

void gb_origin_set_background(struct gb_origin_follower *follower)
{
    if (follower->first) {
        follower->fill->transfer.orphan.background = true;
    }
}
