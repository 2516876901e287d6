/*
 * Followers: the clients that read a fill's response, each on its own loop and at its own pace.
 *
 * A follower copies bytes from the fill's window. If the bytes that it needs have left the window,
 * it waits in line for a *backlog*, which the home loop reads back from the store's
 * stream. After the commit it reads the stored object instead. Functions named `_locked` need the
 * fill's lock. See origin.h and origin_fill.c.
 */
#include <stdlib.h>
#include <string.h>

#include <goblin/peek.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"

/* ---- waking -------------------------------------------------------------------------------- */

/* Runs on the follower's loop. Calls `wake`, or frees a follower that left while its post was
 * queued. */
static void on_wake(struct gb_post *post)
{
    struct gb_origin_follower *follower = GB_CONTAINER_OF(post, struct gb_origin_follower, post);
    struct gb_origin_fill *fill = follower->fill;
    struct gb_loop *loop = follower->loop;
    (void)pthread_mutex_lock(&fill->lock);
    GB_DEV_ASSERT(follower->wake_posted);
    follower->wake_posted = false;
    bool left = follower->left;
    (void)pthread_mutex_unlock(&fill->lock);
    if (left) {
        free(follower);
        gb_origin_unref(fill, loop);
    } else if (follower->wake != NULL) {
        follower->wake(follower->arg);
    }
}

/* Posts a wake-up to the follower's loop if the follower waits. Runs on the fill's home loop. */
static void wake_one_locked(struct gb_origin_follower *follower)
{
    GB_ASSERT_LOCKED(&follower->fill->lock);
    GB_DEV_ASSERT(!follower->left);
    if (follower->wants_wake && !follower->wake_posted) {
        follower->wants_wake = false;
        follower->wake_posted = true;
        follower->post.run = on_wake;
        if (follower->loop == follower->fill->loop) {
            gb_loop_defer(follower->loop, &follower->post);
        } else {
            gb_loop_post(follower->loop, &follower->post);
        }
    }
}

void gb_origin_wake_followers_locked(struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->lock);
    for (struct gb_origin_follower *follower = fill->audience.followers; follower != NULL;
         follower = follower->next) {
        wake_one_locked(follower);
    }
}

void gb_origin_exclude_others_locked(struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->lock);
    fill->audience.access = GB_ORIGIN_ACCESS_FIRST;
    for (struct gb_origin_follower *follower = fill->audience.followers; follower != NULL;
         follower = follower->next) {
        follower->excluded = !follower->first;
    }
}

/* ---- joining and leaving -------------------------------------------------------------------- */

struct gb_origin_follower *gb_origin_follower_create(struct gb_origin_fill *fill,
                                                     struct gb_loop *loop)
{
    struct gb_origin_follower *follower = calloc(1, sizeof(*follower));
    if (follower == NULL) {
        return NULL;
    }
    follower->fill = fill;
    follower->loop = loop;
    follower->reading = (struct gb_origin_reading){.start = UINT64_MAX, .end = UINT64_MAX};
    (void)pthread_mutex_lock(&fill->lock);
    follower->first = fill->audience.access == GB_ORIGIN_ACCESS_NEW;
    if (follower->first) {
        fill->audience.access = GB_ORIGIN_ACCESS_ALL;
    }
    follower->late = fill->audience.state != GB_ORIGIN_REQUESTING;
    follower->excluded = fill->audience.access == GB_ORIGIN_ACCESS_FIRST;
    follower->next = fill->audience.followers;
    if (follower->next != NULL) {
        follower->next->prev = follower;
    }
    fill->audience.followers = follower;
    (void)pthread_mutex_unlock(&fill->lock);
    return follower;
}

void gb_origin_set_wake(struct gb_origin_follower *follower, void (*wake)(void *arg), void *arg)
{
    follower->wake = wake;
    follower->arg = arg;
}

void gb_origin_set_interim(struct gb_origin_follower *follower, gb_origin_interim_fn interim)
{
    follower->interim = interim;
}

void gb_origin_pass_interim(struct gb_origin_fill *fill, int status, struct gb_http_text lines)
{
    (void)pthread_mutex_lock(&fill->lock);
    struct gb_origin_follower *first = fill->audience.followers;
    while (first != NULL && !first->first) {
        first = first->next;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (first != NULL && first->interim != NULL) {
        first->interim(first->arg, status, lines);
    }
}

static void unlink_locked(struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    GB_ASSERT_LOCKED(&fill->lock);
    if (follower->prev != NULL) {
        follower->prev->next = follower->next;
    } else {
        fill->audience.followers = follower->next;
    }
    if (follower->next != NULL) {
        follower->next->prev = follower->prev;
    }
}

void gb_origin_stop_reading(struct gb_origin_follower *follower)
{
    if (follower != NULL) {
        (void)pthread_mutex_lock(&follower->fill->lock);
        follower->dropped = true;
        (void)pthread_mutex_unlock(&follower->fill->lock);
    }
}

void gb_origin_leave(struct gb_origin_follower *follower)
{
    if (follower == NULL) {
        return;
    }
    struct gb_origin_fill *fill = follower->fill;
    struct gb_loop *loop = follower->loop;
    (void)pthread_mutex_lock(&fill->lock);
    unlink_locked(follower);
    follower->left = true;
    bool queued = follower->wake_posted;
    struct gb_origin_backlog *backlog = follower->backlog;
    if (fill->window.mode == GB_ORIGIN_MODE_PASS || fill->window.mode == GB_ORIGIN_MODE_PAGES ||
        gb_origin_is_invalidated(fill) ||
        (fill->audience.followers == NULL && fill->window.flow != GB_ORIGIN_FLOW_COMPLETE)) {
        /* It may have been the slowest follower, or the last. */
        gb_origin_fill_wake_home_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_free_backlog(loop, backlog);
    if (!queued) {
        free(follower);
        gb_origin_unref(fill, loop);
    } /* otherwise on_wake frees the follower */
}

/* ---- queries -------------------------------------------------------------------------------- */

enum gb_origin_state gb_origin_state(struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    enum gb_origin_state state = follower->excluded ? GB_ORIGIN_NOT_SHARED : fill->audience.state;
    follower->wants_wake = state == GB_ORIGIN_REQUESTING;
    (void)pthread_mutex_unlock(&fill->lock);
    return state;
}

bool gb_origin_is_first(const struct gb_origin_follower *follower)
{
    return follower->first;
}

const struct gb_origin_head *gb_origin_head(const struct gb_origin_follower *follower)
{
    return &follower->fill->head;
}

struct gb_origin_facts gb_origin_facts(const struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    /* The home loop writes object.version without the lock until one of these holds. */
    bool is_final = fill->audience.state == GB_ORIGIN_REVALIDATED ||
                    fill->paging.role == GB_ORIGIN_ROLE_PAGE_FILL ||
                    fill->audience.mailbox == GB_ORIGIN_MAILBOX_CLOSED;
    const struct gb_origin_facts facts = {
        .first = follower->first,
        .late = follower->late,
        .storing = fill->storing == GB_ORIGIN_STORING_CHOSEN,
        .complete = fill->window.flow == GB_ORIGIN_FLOW_COMPLETE ||
                    fill->window.received == fill->head.length,
        .range_ignored = gb_origin_is_ranged(fill) && fill->head.cache.status == 200,
        .yielded = follower->first && fill->entry.claim == GB_ORIGIN_CLAIM_YIELDED,
        .role = fill->paging.role,
        .record = fill->paging.record,
        .received = fill->window.received,
        .vary = {fill->response.vary, fill->response.vary_len},
        .variant = {fill->response.variant.bytes, fill->response.variant.len},
        .meta = {fill->object.full_meta, fill->object.full_meta_len},
        .version = is_final ? fill->object.version : 0,
        .expires_ms = fill->object.expires_ms,
    };
    (void)pthread_mutex_unlock(&fill->lock);
    return facts;
}

bool gb_origin_is_held_up(struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    const struct gb_origin_window *window = &fill->window;
    /* A response that is being stored pauses for the store, and not for its followers. */
    const bool is_stored =
        window->mode == GB_ORIGIN_MODE_BUFFER ||
        (window->mode == GB_ORIGIN_MODE_STREAM && !gb_origin_is_invalidated(fill));
    const bool waits = !is_stored && window->flow == GB_ORIGIN_FLOW_PAUSED;
    const bool will_wait = window->is_nearly_too_long && window->flow != GB_ORIGIN_FLOW_COMPLETE;
    const bool is_held_up =
        (waits || will_wait) && window->error == 0 && follower->position < window->received;
    (void)pthread_mutex_unlock(&fill->lock);
    return is_held_up;
}

bool gb_origin_is_finished(struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    bool finished = fill->audience.mailbox == GB_ORIGIN_MAILBOX_CLOSED ||
                    fill->window.mode == GB_ORIGIN_MODE_PASS || gb_origin_is_invalidated(fill);
    follower->wants_wake = !finished;
    (void)pthread_mutex_unlock(&fill->lock);
    return finished;
}

/* Returns whether the response to a request without range or conditions would be stored, as far as
 * the fill's response shows. */
static bool would_store_whole(const struct gb_origin_fill *fill, bool with_cookie)
{
    struct gb_origin_head whole = fill->head;
    bool part = fill->head.cache.status == 206 || whole.partial;
    whole.cache.with_cookie = with_cookie;
    whole.cache.status = part || fill->head.cache.status == 304 ? 200 : fill->head.cache.status;
    whole.partial = false;
    /* A 304 need not repeat the validators that make a response worth storing, so only the rules
     * that forbid storing are checked. */
    if (fill->head.cache.status == 304) {
        const struct goblin_slice key = fill->request.key;
        return !whole.sets_cookie &&
               gb_cache_control_may_store(&whole.cache, &fill->request.control) &&
               !gb_origin_is_unshared(fill->origin, key, with_cookie);
    }
    /* Several ranges do not show the size, so the attempt is made unless the last one failed. */
    const bool fits =
        gb_origin_head_has_range(whole.lines)
            ? gb_origin_head_whole_length(&whole) <= fill->origin->options.object_bytes
            : !gb_origin_is_unshared(fill->origin, fill->request.key, with_cookie);
    return (!part || fits) && gb_origin_head_may_keep(&whole, &fill->request.control);
}

bool gb_origin_would_store_whole(const struct gb_origin_follower *follower)
{
    const struct gb_origin_fill *fill = follower->fill;
    return gb_origin_is_client_specific(fill) && !gb_origin_is_unstored(fill) &&
           would_store_whole(fill, fill->request.with_cookie);
}

bool gb_origin_may_regroup(const struct gb_origin_follower *follower, bool with_cookie)
{
    const struct gb_origin_fill *fill = follower->fill;
    if (gb_origin_is_client_specific(fill) &&
        (fill->head.cache.status == 412 || fill->head.cache.status == 416)) {
        return true;
    }
    return (gb_origin_is_client_specific(fill) || fill->request.with_cookie != with_cookie) &&
           !gb_origin_is_unstored(fill) && !fill->head.cache.control.no_cache &&
           would_store_whole(fill, with_cookie);
}

enum gb_origin_match_result gb_origin_page_result(const struct gb_origin_follower *follower)
{
    return follower->fill->paging.match;
}

int gb_origin_failure_status(const struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    int failure = fill->audience.failure;
    (void)pthread_mutex_unlock(&fill->lock);
    return failure;
}

/* ---- reading ------------------------------------------------------------------------------- */

void gb_origin_release_window(struct gb_origin_fill *fill, struct gb_loop *loop)
{
    GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_FINISHED);
    /* Setting the pin needs no lock: no follower uses it while the window holds the whole
     * object. */
    if (fill->window.result == GB_ORIGIN_STORE_DONE && fill->window.received <= fill->window.size) {
        fill->object.pin = gb_origin_pin(fill);
    }
    if (fill->object.pin != NULL) {
        gb_origin_window_free(fill, loop);
    }
}

size_t gb_origin_space_locked(const struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->lock);
    /* The position of the oldest byte that must not be overwritten. */
    uint64_t oldest_needed = 0;
    if (fill->window.mode == GB_ORIGIN_MODE_STREAM) {
        oldest_needed = fill->window.stored;
    } else if (fill->window.mode == GB_ORIGIN_MODE_PASS) {
        oldest_needed = fill->window.received;
        for (const struct gb_origin_follower *follower = fill->audience.followers; follower != NULL;
             follower = follower->next) {
            /* A follower that fell behind the window before the store failed has lost its bytes
             * already, so the fill does not wait for it. */
            if (!follower->excluded && !follower->dropped &&
                follower->position >= gb_origin_window_start(&fill->window)) {
                oldest_needed = gb_min(oldest_needed, follower->position);
            }
        }
    }
    /* A pending write uses its bytes even after the stream has been aborted. */
    if (fill->window.writing > 0) {
        oldest_needed = gb_min(oldest_needed, fill->window.stored);
    }
    GB_DEV_ASSERT(fill->window.received - oldest_needed <= fill->window.size);
    return fill->window.size - (size_t)(fill->window.received - oldest_needed);
}

/* Copies bytes from the window, from a position within it. Returns their number. */
static size_t copy_locked(const struct gb_origin_fill *fill, uint64_t position, void *to,
                          size_t max_bytes)
{
    GB_ASSERT_LOCKED(&fill->lock);
    GB_DEV_ASSERT(position >= gb_origin_window_start(&fill->window) &&
                  position < fill->window.received);
    size_t len = (size_t)gb_min(max_bytes, fill->window.received - position);
    size_t offset = (size_t)(position % fill->window.size);
    size_t first = gb_min(len, fill->window.size - offset);
    memcpy(to, fill->window.bytes + offset, first);
    memcpy((unsigned char *)to + first, fill->window.bytes, len - first);
    return len;
}

/* Handles a read of bytes that have left the window. While the stream is open, queues the follower
 * for a backlog. Returns as gb_origin_read does. */
static ssize_t read_behind_locked(struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    GB_ASSERT_LOCKED(&fill->lock);
    if (fill->window.result == GB_ORIGIN_STORE_DONE || fill->window.mode == GB_ORIGIN_MODE_PAGES) {
        return GB_ORIGIN_STORED;
    }
    if (fill->window.result != GB_ORIGIN_STORE_PENDING) {
        return fill->window.error != 0 ? fill->window.error : GB_ORIGIN_LOST;
    }
    if (follower->backlog_number == 0 && !follower->backlog_pending) {
        follower->backlog_number = ++fill->audience.backlog_requests;
        gb_origin_fill_wake_home_locked(fill);
    }
    follower->wants_wake = true;
    return GB_ORIGIN_WAIT;
}

/* Reads from the follower's backlog or from the window. Returns as gb_origin_read does. */
static ssize_t read_locked(struct gb_origin_follower *follower, uint64_t position, void *to,
                           size_t max_bytes)
{
    struct gb_origin_fill *fill = follower->fill;
    GB_ASSERT_LOCKED(&fill->lock);
    const struct gb_origin_backlog *backlog = follower->backlog;
    if (backlog != NULL && position - backlog->position < backlog->len) {
        size_t len = (size_t)gb_min(max_bytes, backlog->position + backlog->len - position);
        memcpy(to, backlog->bytes + (position - backlog->position), len);
        follower->position = position + len;
        return (ssize_t)len;
    }
    if (position < gb_origin_window_start(&fill->window)) {
        return read_behind_locked(follower);
    }
    /* Withhold the last byte of the response to an S3 write until its keys have been purged. */
    if (gb_origin_s3_is_pending(fill)) {
        if (position >= fill->window.received || position + 1 >= fill->head.length) {
            follower->wants_wake = true;
            return GB_ORIGIN_WAIT;
        }
        max_bytes = gb_min(max_bytes, fill->head.length - 1 - position);
    }
    if (position < fill->window.received) {
        size_t len = copy_locked(fill, position, to, max_bytes);
        follower->position = position + len;
        return (ssize_t)len;
    }
    if (fill->window.error != 0) {
        return fill->window.error;
    }
    if (fill->window.flow == GB_ORIGIN_FLOW_COMPLETE) {
        return GB_ORIGIN_END;
    }
    follower->wants_wake = true;
    return GB_ORIGIN_WAIT;
}

ssize_t gb_origin_read(struct gb_origin_follower *follower, uint64_t position, void *to,
                       size_t max_bytes)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    follower->position = gb_max(follower->position, position);
    ssize_t result = read_locked(follower, position, to, max_bytes);
    /* Have a paused transfer resumed once a quarter of the window is free, not after every few
     * bytes. */
    if (fill->window.mode == GB_ORIGIN_MODE_PASS && fill->window.flow == GB_ORIGIN_FLOW_PAUSED &&
        gb_origin_space_locked(fill) >= fill->window.size / 4) {
        gb_origin_fill_wake_home_locked(fill);
    }
    /* Free the backlog once the follower has read past its end. */
    struct gb_origin_backlog *consumed = follower->backlog;
    if (consumed != NULL && follower->position < consumed->position + consumed->len) {
        consumed = NULL;
    }
    follower->backlog = consumed != NULL ? NULL : follower->backlog;
    if (consumed != NULL && (gb_origin_is_invalidated(fill) || fill->window.is_nearly_too_long)) {
        /* The stream may have stayed open, or be waiting, only for this follower. */
        gb_origin_fill_wake_home_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_free_backlog(follower->loop, consumed);
    return result;
}

/* Only the home loop overwrites or frees the window. So a follower on another loop may look into it
 * only once the fill has finished. */
struct goblin_slice gb_origin_peek(struct gb_origin_follower *follower, uint64_t position)
{
    struct gb_origin_fill *fill = follower->fill;
    const struct gb_origin_window *window = &fill->window;
    struct goblin_slice bytes = {NULL, 0};
    (void)pthread_mutex_lock(&fill->lock);
    bool is_stable =
        follower->loop == fill->loop || fill->audience.mailbox == GB_ORIGIN_MAILBOX_CLOSED;
    /* Only the readers of a page fill report their positions without calling gb_origin_read. */
    bool is_direct = window->mode == GB_ORIGIN_MODE_PAGES ||
                     (fill->head.length <= window->size && !gb_origin_s3_is_pending(fill));
    if (is_stable && is_direct && position >= gb_origin_window_start(window) &&
        position < window->received) {
        const size_t offset = (size_t)(position % window->size);
        bytes = (struct goblin_slice){window->bytes + offset,
                                      gb_min(window->received - position, window->size - offset)};
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return bytes;
}

/* This takes no request of the loop's reader, which may have none free. */
struct goblin_pin *gb_origin_pin(const struct gb_origin_fill *fill)
{
    const struct goblin_slice key = {fill->object.key, fill->object.key_len};
    struct goblin_pin *pin = NULL;
    int rc = goblin_pin_version(fill->loop->store, key, fill->object.version, fill->window.received,
                                &pin);
    return rc == GOBLIN_OK ? pin : NULL;
}

bool gb_origin_is_pinned(struct gb_origin_follower *follower)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    const bool is_pinned = fill->audience.mailbox == GB_ORIGIN_MAILBOX_CLOSED &&
                           fill->window.result == GB_ORIGIN_STORE_DONE && fill->object.pin != NULL;
    (void)pthread_mutex_unlock(&fill->lock);
    return is_pinned;
}

struct goblin_pin *gb_origin_stored(struct gb_origin_follower *follower, struct goblin_slice *key,
                                    struct goblin_info *info)
{
    struct gb_origin_fill *fill = follower->fill;
    (void)pthread_mutex_lock(&fill->lock);
    *key = (struct goblin_slice){fill->object.key, fill->object.key_len};
    *info = (struct goblin_info){.version = fill->object.version,
                                 .size = fill->window.received,
                                 .expires_ms = fill->object.expires_ms};
    (void)pthread_mutex_unlock(&fill->lock);
    return goblin_pin_share(fill->object.pin);
}

/* ---- backlogs ------------------------------------------------------------------------------ */

struct gb_origin_positions gb_origin_find_positions(struct gb_origin_fill *fill)
{
    struct gb_origin_positions positions = {.slowest = UINT64_MAX, .needed_from = UINT64_MAX};
    (void)pthread_mutex_lock(&fill->lock);
    for (const struct gb_origin_follower *follower = fill->audience.followers; follower != NULL;
         follower = follower->next) {
        positions.needed_from = gb_min(positions.needed_from, follower->position);
        if (!follower->dropped) {
            positions.slowest = gb_min(positions.slowest, follower->position);
            positions.fastest = gb_max(positions.fastest, follower->position);
            positions.count++;
        }
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return positions;
}

bool gb_origin_next_slow_follower(struct gb_origin_fill *fill, uint64_t *position)
{
    struct gb_origin_follower *next = NULL;
    (void)pthread_mutex_lock(&fill->lock);
    /* Find the earliest request. The list is not searched if there is none. */
    for (struct gb_origin_follower *follower = fill->audience.followers;
         fill->audience.backlog_requests > 0 && follower != NULL; follower = follower->next) {
        follower->backlog_pending = false;
        if (follower->backlog_number != 0 &&
            (next == NULL || follower->backlog_number < next->backlog_number)) {
            next = follower;
        }
    }
    if (next != NULL) {
        next->backlog_number = 0;
        next->backlog_pending = true;
        *position = next->position;
    } else {
        fill->audience.backlog_requests = 0;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return next != NULL;
}

void gb_origin_deliver_backlog(struct gb_origin_fill *fill, struct gb_origin_backlog *backlog)
{
    (void)pthread_mutex_lock(&fill->lock);
    struct gb_origin_follower *follower = fill->audience.followers;
    while (follower != NULL && !follower->backlog_pending) {
        follower = follower->next;
    }
    if (follower != NULL) {
        GB_ASSERT(follower->backlog == NULL);
        follower->backlog_pending = false;
        follower->backlog = backlog;
        if (backlog != NULL) {
            wake_one_locked(follower);
        }
        backlog = NULL;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_free_backlog(fill->loop, backlog);
}

void gb_origin_free_backlog(struct gb_loop *loop, struct gb_origin_backlog *backlog)
{
    if (backlog != NULL) {
        gb_loop_give_bytes(loop, backlog->len);
        free(backlog);
    }
}
