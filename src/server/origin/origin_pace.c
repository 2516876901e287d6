/* Slow followers that hold up others: see origin_pace.h. */
#include "server/origin/origin_pace.h"

#include "server/origin/origin_internal.h"

static void drop_slow_locked(struct gb_origin_fill *fill)
{
    const struct gb_origin_follower *eager = fill->audience.followers;
    while (eager != NULL && (eager->refused || eager->position < fill->window.received)) {
        eager = eager->next;
    }
    for (struct gb_origin_follower *at = fill->audience.followers; eager != NULL && at != NULL;
         at = at->next) {
        at->dropped = at->dropped || at->position + fill->window.size / 2 < fill->window.received;
    }
}

static void fired(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        (void *)((char *)deadline - offsetof(struct gb_origin_fill, transfer.pace_deadline));
    if (fill->window.flow != GB_ORIGIN_FLOW_PAUSED) {
        return;
    }
    gb_origin_pace_watch(fill);
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->window.mode == GB_ORIGIN_MODE_PASS ||
        fill->window.received > fill->origin->options.object_bytes) {
        drop_slow_locked(fill);
        gb_origin_fill_poke_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
}

void gb_origin_pace_watch(struct gb_origin_fill *fill)
{
    bool resumable =
        fill->paging.role == GB_ORIGIN_ROLE_PAGE ||
        (fill->head.cache.status == 200 && fill->head.etag.len > 0 && fill->head.etag.at[0] == '"');
    if (fill->storing == GB_ORIGIN_STORING_CHOSEN && resumable &&
        !gb_wheel_is_armed(&fill->transfer.pace_deadline)) {
        fill->transfer.pace_deadline.fire = fired;
        gb_loop_arm(fill->loop, &fill->transfer.pace_deadline,
                    fill->loop->now_ms + GB_ORIGIN_PACE_MS);
    }
}
