/* Slow followers that hold up others: see origin_pace.h. */
#include "server/origin/origin_pace.h"

#include "server/origin/origin_internal.h"

static void drop_slow_locked(struct gb_origin_fill *fill)
{
    const struct gb_origin_follower *eager = fill->followers;
    while (eager != NULL && (eager->refused || eager->position < fill->come)) {
        eager = eager->next;
    }
    for (struct gb_origin_follower *at = fill->followers; eager != NULL && at != NULL;
         at = at->next) {
        at->dropped = at->dropped || at->position + fill->window_bytes / 2 < fill->come;
    }
}

static void fired(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        (void *)((char *)deadline - offsetof(struct gb_origin_fill, pace_deadline));
    if (!fill->stopped) {
        return;
    }
    gb_origin_pace_watch(fill);
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->mode == GB_ORIGIN_MODE_PASS || fill->come > fill->origin->options.object_bytes) {
        drop_slow_locked(fill);
        gb_origin_fill_poke_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
}

void gb_origin_pace_watch(struct gb_origin_fill *fill)
{
    bool resumable =
        fill->paging.role == GB_ORIGIN_ROLE_PAGE ||
        (fill->status == 200 && fill->head.etag.len > 0 && fill->head.etag.at[0] == '"');
    if (fill->keeps && resumable && !gb_wheel_is_armed(&fill->pace_deadline)) {
        fill->pace_deadline.fire = fired;
        gb_loop_arm(fill->loop, &fill->pace_deadline, fill->loop->now_ms + GB_ORIGIN_PACE_MS);
    }
}
