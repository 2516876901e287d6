/* Follows the fills of pages that were fetched ahead. See http_pages_ahead.h. */
#include "server/http/proxy/http_pages_ahead.h"

#include "base/macros.h"

static void on_stalled(struct gb_deadline *deadline)
{
    gb_http_ahead_leave(GB_CONTAINER_OF(deadline, struct gb_http_ahead, deadline));
}

static void restart_deadline(struct gb_http_ahead *ahead)
{
    ahead->deadline.fire = on_stalled;
    gb_loop_arm(ahead->loop, &ahead->deadline, ahead->loop->now_ms + GB_HTTP_AHEAD_HOLD_MS);
}

void gb_http_ahead_add(struct gb_http_ahead *ahead, uint64_t page,
                       struct gb_origin_follower *follower)
{
    const uint64_t slot = page % GB_HTTP_AHEAD_SLOTS;
    if (follower == NULL || ahead->slots[slot].follower != NULL) {
        gb_origin_leave(follower);
        return;
    }
    ahead->slots[slot].follower = follower;
    ahead->slots[slot].page = page;
    if (!gb_wheel_is_armed(&ahead->deadline)) {
        restart_deadline(ahead);
    }
}

bool gb_http_ahead_has(const struct gb_http_ahead *ahead, uint64_t page)
{
    const uint64_t slot = page % GB_HTTP_AHEAD_SLOTS;
    return ahead->slots[slot].follower != NULL && ahead->slots[slot].page == page;
}

struct gb_origin_follower *gb_http_ahead_take(struct gb_http_ahead *ahead, uint64_t page)
{
    if (!gb_http_ahead_has(ahead, page)) {
        return NULL;
    }
    struct gb_origin_follower *follower = ahead->slots[page % GB_HTTP_AHEAD_SLOTS].follower;
    ahead->slots[page % GB_HTTP_AHEAD_SLOTS].follower = NULL;
    restart_deadline(ahead);
    if (gb_origin_is_delivering(follower)) {
        return follower;
    }
    gb_origin_leave(follower);
    return NULL;
}

void gb_http_ahead_leave(struct gb_http_ahead *ahead)
{
    gb_wheel_drop(&ahead->loop->wheel, &ahead->deadline);
    for (unsigned i = 0; i < GB_HTTP_AHEAD_SLOTS; i++) {
        gb_origin_leave(ahead->slots[i].follower);
        ahead->slots[i].follower = NULL;
    }
}

void gb_http_ahead_limit(struct gb_http_ahead *ahead, struct gb_conn *socket)
{
    if (ahead->limited == NULL) {
        ahead->limited = socket;
        gb_conn_limit_unsent(socket, GB_HTTP_AHEAD_UNSENT_BYTES);
    }
}

void gb_http_ahead_end(struct gb_http_ahead *ahead)
{
    gb_http_ahead_leave(ahead);
    if (ahead->limited != NULL) {
        gb_conn_limit_unsent(ahead->limited, 0);
    }
}
