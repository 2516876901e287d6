/* Keeps slow followers from delaying fast ones. See origin_pace.h. */
#include "server/origin/origin_pace.h"

#include "base/assert.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"

/* Stops waiting for the followers that are more than half a window behind, but only if another
 * follower has read everything. The caller holds the fill's lock. */
static void drop_slow_locked(struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->lock);
    const struct gb_origin_follower *caught_up = fill->audience.followers;
    while (caught_up != NULL &&
           (caught_up->excluded || caught_up->position < fill->window.received)) {
        caught_up = caught_up->next;
    }
    for (struct gb_origin_follower *follower = fill->audience.followers;
         caught_up != NULL && follower != NULL; follower = follower->next) {
        follower->dropped =
            follower->dropped || follower->position + fill->window.size / 2 < fill->window.received;
    }
}

/* Checks the followers while the window stays full. Followers delay the fill only if it is no
 * longer stored, or its stream only relays. */
static void on_deadline(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        GB_CONTAINER_OF(deadline, struct gb_origin_fill, transfer.pace_deadline);
    if (fill->window.flow != GB_ORIGIN_FLOW_PAUSED) {
        return;
    }
    gb_origin_pace_watch(fill);
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->window.mode == GB_ORIGIN_MODE_PASS || fill->window.mode == GB_ORIGIN_MODE_PAGES ||
        fill->stream.use != GB_ORIGIN_STREAM_TO_STORE) {
        drop_slow_locked(fill);
        gb_origin_fill_wake_home_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
}

void gb_origin_pace_watch(struct gb_origin_fill *fill)
{
    /* A dropped follower must be able to fetch the rest of the same version by itself. An origin
     * that compresses on the fly may keep the ETag although it sends other bytes. */
    const struct gb_origin_head *head = &fill->head;
    bool resumable = fill->paging.role == GB_ORIGIN_ROLE_PAGE_FILL ||
                     (head->cache.status == 200 && head->etag.len > 0 && head->etag.at[0] == '"' &&
                      gb_origin_match_encoding(head->lines).len == 0);
    if (fill->storing == GB_ORIGIN_STORING_CHOSEN && resumable &&
        !gb_wheel_is_armed(&fill->transfer.pace_deadline)) {
        fill->transfer.pace_deadline.fire = on_deadline;
        gb_loop_arm(fill->loop, &fill->transfer.pace_deadline,
                    fill->loop->now_ms + GB_ORIGIN_PACE_MS);
    }
}
