/* Ending fills that nobody follows any more: see origin_orphan.h. */
#include "server/origin/origin_orphan.h"

#include "server/origin/origin_internal.h"

/* Ends the fill unless somebody has joined it. Joining needs the table's lock. */
static void abandon(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    (void)pthread_mutex_lock(&fill->lock);
    bool followed = fill->followers != NULL;
    fill->shared = fill->shared && followed;
    (void)pthread_mutex_unlock(&fill->lock);
    (void)pthread_mutex_unlock(&fill->origin->lock);
    if (!followed) {
        gb_origin_fill_end(fill, -ECANCELED);
    }
}

static void fired(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        (void *)((char *)deadline - offsetof(struct gb_origin_fill, orphan.deadline));
    bool has_length = fill->head_over && fill->head.length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
    bool waits = fill->head_over ? fill->stopped : fill->orphan.background;
    if (has_length || waits || fill->come - fill->orphan.come >= GB_LIMITS_PROGRESS_BYTES) {
        gb_origin_orphan_watch(fill);
    } else {
        abandon(fill);
    }
}

void gb_origin_orphan_watch(struct gb_origin_fill *fill)
{
    const struct goblin_slice key = {fill->key, fill->key_len};
    if (!fill->head_over && !fill->orphan.background &&
        (!fill->attempt.sent || fill->unstored || fill->authorized ||
         gb_origin_is_unshared(fill->origin, key, fill->with_cookie))) {
        abandon(fill);
        return;
    }
    fill->orphan.come = fill->come;
    fill->orphan.deadline.fire = fired;
    gb_loop_arm(fill->loop, &fill->orphan.deadline, fill->loop->now_ms + GB_ORIGIN_ORPHAN_MS);
}

void gb_origin_set_background(struct gb_origin_follower *follower)
{
    if (follower->first) {
        follower->fill->orphan.background = true;
    }
}
