/*
 * The life of a fill: starts its request, receives the body from libcurl, and ends the transfer.
 * origin_response.c handles the headers in between, and origin.h defines the terms.
 *
 * Problem: Many clients may want one response at once, on several loops and at different speeds.
 * The response may be far larger than RAM, and the store shows a streamed value only after its
 * commit. See docs/adr/0015-filling-from-an-origin.md.
 *
 * Method: libcurl writes the body into the window, and is paused while that is full. While the
 * response is being stored, the window advances with the store (origin_store.c). A slower follower
 * falls behind; the fill reads its bytes back from the stream, and after the commit it continues
 * from the store. So no follower delays a stored response, and the fill continues even without
 * followers (origin_orphan.h). A response that is not stored advances with its slowest follower,
 * and ends when the last one leaves. If the store fails, the fill continues as one that is not
 * stored. If the origin fails in mid-response, the followers fail and nothing is stored.
 *
 * Invariants: A fill goes through the phases TRANSFER, STORE and FINISHED, in this order and on its
 * home loop. The published state changes once, from GB_ORIGIN_REQUESTING to the outcome, and only
 * when no update is pending. The window holds the last `size` bytes received, and bytes that the
 * stream has yet to write are never overwritten. The window is allocated before any follower sees
 * the response, so a fill never waits for memory that its own clients hold.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/origin/origin_head_reservation.h"
#include "server/origin/origin_internal.h"

#define HEAD_MIN_BYTES 1024u

/* Returns the fill that contains `member` at this offset. */
static struct gb_origin_fill *fill_of(void *member, size_t offset)
{
    return (struct gb_origin_fill *)(void *)((char *)member - offset);
}

/* ---- creation ------------------------------------------------------------------------------- */

/* Copies `data` to *end, advances *end, and returns the copy. */
static struct goblin_slice append(char **end, const void *data, size_t len)
{
    const struct goblin_slice copy = {*end, len};
    if (len > 0) {
        *end = mempcpy(*end, data, len);
    }
    return copy;
}

/* Copies the request's texts into one allocation, and decides which conditions will be sent. */
static int copy_request(struct gb_origin_request *request, const struct gb_origin_fetch_args *args)
{
    char *end = malloc(args->key.len + args->base.len + args->lines.len + args->meta.len + 1);
    if (end == NULL) {
        return -ENOMEM;
    }
    *request = (struct gb_origin_request){
        .memory = end,
        .old_version = args->version,
        .control = args->control,
        .old_use = args->old_use,
        .purpose = args->purpose,
        .authorized = args->authorized,
        .with_cookie = args->with_cookie,
        .site_headers = args->site_headers,
    };
    request->key = append(&end, args->key.data, args->key.len);
    request->base = append(&end, args->base.data, args->base.len);
    request->lines =
        (struct gb_http_text){append(&end, args->lines.at, args->lines.len).data, args->lines.len};
    request->old_meta = append(&end, args->meta.data, args->meta.len);
    gb_origin_kept_read(&request->old, request->old_meta.data, request->old_meta.len, 0);
    /* Revalidate the stale response if it has a validator. An object of release 0.1 is not
     * revalidated, because it lacks headers that a 304 would not supply. */
    if (args->old_use == GB_ORIGIN_OLD_VALIDATE && request->old.lines.at != NULL &&
        (request->old.etag.at != NULL || gb_origin_kept_is_dated_for(&request->old, args->lines))) {
        request->conditions = GB_ORIGIN_CONDITIONS_STORED;
    } else if (args->conditions.len > 0) {
        request->conditions = GB_ORIGIN_CONDITIONS_CLIENT;
    }
    if (gb_origin_head_find(args->range, GB_HTTP_TEXT("If-Range")).at != NULL) {
        request->range = GB_ORIGIN_RANGE_IF;
    } else if (args->range.len > 0) {
        request->range = GB_ORIGIN_RANGE_PLAIN;
    }
    return GOBLIN_OK;
}

bool gb_origin_fill_reserve_head(struct gb_origin_fill *fill, size_t len)
{
    struct gb_origin_response *response = &fill->response;
    GB_DEV_ASSERT(!gb_origin_has_head(fill));
    if (len < response->capacity || len >= GB_ORIGIN_HEAD_MAX) {
        return len < response->capacity;
    }
    const size_t capacity = gb_min(gb_max(2 * len, HEAD_MIN_BYTES), GB_ORIGIN_HEAD_MAX);
    char *bytes = realloc(response->bytes, capacity);
    if (bytes != NULL) {
        response->bytes = bytes;
        response->capacity = capacity;
    }
    return bytes != NULL;
}

int gb_origin_fill_create(struct gb_origin_fill **out, struct gb_origin_loop *home,
                          const struct gb_origin_fetch_args *args)
{
    struct gb_origin_fill *fill = calloc(1, sizeof(*fill));
    if (fill == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_init(&fill->lock, NULL);
    fill->home = home;
    fill->loop = home->loop;
    fill->origin = home->origin;
    fill->window.mode = args->method != NULL ? GB_ORIGIN_MODE_PASS : GB_ORIGIN_MODE_BUFFER;
    fill->storing = args->unstored ? GB_ORIGIN_STORING_FORBIDDEN : GB_ORIGIN_STORING_ALLOWED;
    fill->invalidation = args->unsafe ? GB_ORIGIN_INVALIDATION_DUE : GB_ORIGIN_INVALIDATION_NONE;
    atomic_init(&fill->refs, 1);
    int rc = -ENOMEM;
    if (gb_origin_fill_reserve_head(fill, 0)) {
        rc = copy_request(&fill->request, args);
    }
    if (rc < 0) {
        gb_origin_fill_free(fill, home->loop);
        return rc;
    }
    fill->request.epoch = gb_origin_epoch(fill->origin, args->base);
    gb_origin_paging_init(fill, args);
    fill->next = home->fills;
    if (fill->next != NULL) {
        fill->next->prev = fill;
    }
    home->fills = fill;
    home->refs++;
    *out = fill;
    return GOBLIN_OK;
}

int gb_origin_fill_admit(struct gb_origin_fill **out, struct gb_origin_loop *home,
                         const struct gb_origin_fetch_args *args)
{
    const uint64_t own = sizeof(struct gb_origin_fill) + GB_ORIGIN_WINDOW_MIN +
                         GB_ORIGIN_HEAD_RESERVATION_BYTES + 3 * args->key.len + args->lines.len +
                         args->meta.len;
    uint64_t reservation = own + gb_origin_request_reservation(args);
    if (args->queue_entry != NULL) {
        if (gb_origin_login_take_interruption(args->login)) {
            gb_origin_queue_entry_cancel(args->queue_entry);
            args->queue_entry->shortage = GB_ORIGIN_SHORT_OF_LOGINS;
            return -EBUSY;
        }
        args->queue_entry->has_place = gb_origin_login_has_place(args->login);
    }
    int rc = gb_origin_queue_enter(&home->queue, args->queue_entry, &reservation);
    if (rc < 0) {
        return rc;
    }
    const struct gb_origin_route route = args->queue_entry != NULL
                                             ? args->queue_entry->route
                                             : (struct gb_origin_route){.number = 0};
    rc = gb_origin_fill_create(out, home, args);
    if (rc < 0) {
        gb_origin_queue_leave(&home->queue, &route, reservation);
        return rc;
    }
    (*out)->charge.route = route;
    /* A queue entry's reservation dates from when it began to wait, so it may differ a little. */
    (*out)->charge.fill = gb_min(own, reservation - 1);
    (*out)->charge.transfer = reservation - (*out)->charge.fill;
    return GOBLIN_OK;
}

void gb_origin_fill_free(struct gb_origin_fill *fill, struct gb_loop *loop)
{
    gb_origin_window_free(fill, loop);
    gb_origin_share_give(&fill->origin->share, loop, GB_ORIGIN_MEMORY_TRANSFERS, fill->charge.fill);
    gb_loop_give_bytes(loop, fill->charge.headers + fill->s3.body_capacity);
    goblin_unpin(loop->reader, fill->object.pin);
    (void)pthread_mutex_destroy(&fill->lock);
    curl_slist_free_all(fill->transfer.fields);
    free(fill->request.memory);
    free(fill->response.bytes);
    free(fill->object.key);
    free(fill->object.full_meta);
    free(fill->response.vary);
    free(fill->response.redirects);
    free(fill->transfer.body.bytes);
    free(fill->s3.body);
    free(fill);
}

/* ---- the body ------------------------------------------------------------------------------- */

static void on_timeout(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        fill_of(deadline, offsetof(struct gb_origin_fill, transfer.deadline));
    gb_origin_report(fill, CURLE_OPERATION_TIMEDOUT);
    gb_origin_fill_abort(fill, -ETIMEDOUT);
}

void gb_origin_fill_reset_timeout(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->transfer.easy != NULL);
    struct gb_loop *loop = fill->loop;
    const struct gb_origin_options *options = &fill->origin->options;
    bool is_sent_write = fill->transfer.attempt.no_retry && fill->transfer.attempt.sent;
    fill->transfer.deadline.fire = on_timeout;
    gb_loop_arm(loop, &fill->transfer.deadline,
                loop->now_ms + (is_sent_write ? options->write_timeout_ms : options->timeout_ms));
}

/* Appends all `len` bytes to the window, or none. Returns 1 on success, 0 if there is not enough
 * space yet, and -1 if neither the store nor a follower wants the body. */
static int append_to_window(struct gb_origin_fill *fill, const char *bytes, size_t len)
{
    int result = 1;
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->window.mode == GB_ORIGIN_MODE_PASS && fill->audience.followers == NULL &&
        !gb_origin_s3_is_pending(fill)) {
        result = -1;
    } else if (gb_origin_space_locked(fill) < len) {
        fill->window.flow = GB_ORIGIN_FLOW_PAUSED;
        result = 0;
    } else {
        gb_origin_window_append_locked(fill, bytes, len);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return result;
}

/* Receives body bytes (CURLOPT_WRITEFUNCTION). Returning any count other than the one offered makes
 * libcurl end the transfer. After a pause, libcurl offers the same bytes again. */
static size_t on_bytes(char *bytes, size_t size, size_t count, void *arg)
{
    const struct gb_origin_handle *handle = arg;
    struct gb_origin_fill *fill = handle->fill;
    size_t len = size * count;
    const bool is_relayed =
        fill->window.mode == GB_ORIGIN_MODE_PASS || fill->stream.use != GB_ORIGIN_STREAM_TO_STORE;
    struct gb_origin_buffers *buffers = &fill->home->buffers;
    if (fill->transfer.offload_end != 0) {
        gb_origin_buffers_offloaded(buffers, handle->polled_fd);
    } else if (!gb_origin_buffers_received(buffers, handle->polled_fd, len, is_relayed)) {
        (void)curl_easy_setopt(handle->easy, CURLOPT_FORBID_REUSE, 1L);
    }
    if (!gb_origin_has_head(fill)) {
        return len; /* discard a redirect's body */
    }
    if (fill->window.mode == GB_ORIGIN_MODE_PAGES) {
        return gb_page_fill_receive(fill, bytes, len);
    }
    switch (append_to_window(fill, bytes, len)) {
    case 1:
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_bytes, len);
        gb_origin_fill_reset_timeout(fill);
        gb_origin_store_pump(fill);
        return len;
    case 0:
        /* The delay is due to the full window, so stop the origin's timeout. The exception is an
         * origin that responds before it has taken the whole request body. */
        if (fill->transfer.body.bytes == NULL || fill->transfer.body.ended ||
            fill->head.cache.status >= 300) {
            gb_wheel_drop(&fill->loop->wheel, &fill->transfer.deadline);
        }
        gb_origin_pace_watch(fill);
        gb_origin_store_pump(fill);
        return CURL_WRITEFUNC_PAUSE;
    default:
        return len + 1; /* ends the transfer */
    }
}

/* Returns whether the transfer has become useless: it is not stored and has no follower. An unsafe
 * request that was sent completely is still awaited, because its response determines when to
 * invalidate. */
static bool is_unwanted_locked(const struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->lock);
    bool awaited = fill->invalidation == GB_ORIGIN_INVALIDATION_DUE &&
                   (!gb_origin_has_head(fill) || gb_origin_s3_is_pending(fill)) &&
                   fill->transfer.attempt.sent &&
                   (fill->transfer.body.bytes == NULL || fill->transfer.body.ended);
    return fill->window.mode == GB_ORIGIN_MODE_PASS && fill->audience.followers == NULL && !awaited;
}

void gb_origin_fill_resume(struct gb_origin_fill *fill)
{
    if (fill->transfer.easy == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&fill->lock);
    bool unwanted = is_unwanted_locked(fill);
    /* Resume only when a quarter of the window is free. */
    bool resumes = fill->window.flow == GB_ORIGIN_FLOW_PAUSED &&
                   gb_origin_space_locked(fill) >= fill->window.size / 4;
    if (resumes) {
        fill->window.flow = GB_ORIGIN_FLOW_RUNNING;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (unwanted) {
        gb_origin_fill_abort(fill, -ECANCELED);
    } else if (resumes) {
        gb_origin_request_unpause(fill);
    }
}

/* Runs on the home loop after gb_origin_fill_wake_home_locked, typically because a follower has
 * read bytes, requested a backlog or left. Drops the reference that the post held. */
static void on_home_wake(struct gb_post *post)
{
    struct gb_origin_fill *fill = fill_of(post, offsetof(struct gb_origin_fill, audience.post));
    struct gb_loop *loop = fill->loop;
    (void)pthread_mutex_lock(&fill->lock);
    GB_DEV_ASSERT(fill->audience.mailbox != GB_ORIGIN_MAILBOX_EMPTY);
    bool finished = fill->audience.mailbox == GB_ORIGIN_MAILBOX_CLOSED;
    if (!finished) {
        fill->audience.mailbox = GB_ORIGIN_MAILBOX_EMPTY;
    }
    bool orphaned = fill->audience.followers == NULL && fill->window.mode != GB_ORIGIN_MODE_PASS;
    (void)pthread_mutex_unlock(&fill->lock);
    if (!finished && fill->window.mode == GB_ORIGIN_MODE_PAGES) {
        gb_page_fill_advance(fill);
    } else if (!finished) {
        gb_origin_store_serve_followers(fill);
        gb_origin_fill_resume(fill);
    }
    if (orphaned && fill->transfer.easy != NULL) {
        gb_origin_orphan_watch(fill);
    }
    gb_origin_unref(fill, loop);
}

void gb_origin_fill_offload(struct gb_origin_fill *fill, uint64_t len)
{
    GB_DEV_ASSERT(fill->window.flow == GB_ORIGIN_FLOW_PAUSED && len > 0);
    bool may_offload = true;
    if (fill->window.mode != GB_ORIGIN_MODE_PAGES) {
        may_offload = gb_origin_store_begin_relay(fill);
    }
    if (may_offload) {
        fill->transfer.offload_end =
            gb_max(fill->transfer.offload_end, fill->window.received + len);
        (void)pthread_mutex_lock(&fill->lock);
        gb_origin_fill_wake_home_locked(fill);
        (void)pthread_mutex_unlock(&fill->lock);
    }
}

void gb_origin_fill_wake_home_locked(struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->lock);
    if (fill->audience.mailbox == GB_ORIGIN_MAILBOX_EMPTY) {
        fill->audience.mailbox = GB_ORIGIN_MAILBOX_POSTED;
        fill->audience.post.run = on_home_wake;
        gb_origin_ref(fill);
        gb_loop_post(fill->loop, &fill->audience.post);
    }
}

/* ---- starting the request ------------------------------------------------------------------- */

void gb_origin_fill_attach(struct gb_origin_handle *handle)
{
    (void)curl_easy_setopt(handle->easy, CURLOPT_HEADERFUNCTION, gb_origin_response_on_header);
    (void)curl_easy_setopt(handle->easy, CURLOPT_HEADERDATA, handle);
    (void)curl_easy_setopt(handle->easy, CURLOPT_WRITEFUNCTION, on_bytes);
    (void)curl_easy_setopt(handle->easy, CURLOPT_WRITEDATA, handle);
    gb_origin_head_reservation_attach(handle);
}

int gb_origin_fill_start(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args)
{
    GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_TRANSFER && fill->transfer.easy == NULL);
    struct gb_loop *loop = fill->loop;
    int rc = gb_origin_request_prepare(fill, args);
    if (rc < 0) {
        return rc;
    }
    gb_origin_fill_reset_timeout(fill);
    if (args->unsafe && fill->origin->options.s3) {
        gb_origin_s3_begin_write(fill, args);
    } else if (!fill->origin->options.s3 && strcmp(gb_origin_method(args), "HEAD") == 0) {
        gb_origin_claim_note_version(fill);
    }
    fill->request.sent_s = loop->wall_ms / 1000;
    gb_metrics_add(loop->metrics, GB_METRICS_origin_requests, 1);
    return curl_multi_add_handle(fill->home->multi, fill->transfer.easy) == CURLM_OK ? GOBLIN_OK
                                                                                     : -ENOMEM;
}

/* ---- ending --------------------------------------------------------------------------------- */

/* Cancels the transfer's deadlines, and releases its libcurl handle and their reservation. */
static void close_transfer(struct gb_origin_fill *fill)
{
    struct gb_loop *loop = fill->loop;
    gb_wheel_drop(&loop->wheel, &fill->transfer.deadline);
    gb_wheel_drop(&loop->wheel, &fill->transfer.orphan.deadline);
    gb_origin_queue_end_pause(&fill->home->queue, &fill->transfer.orphan.pause);
    gb_wheel_drop(&loop->wheel, &fill->transfer.pace_deadline);
    gb_page_fill_close(fill);
    if (fill->transfer.easy != NULL) {
        gb_origin_request_close(fill);
    }
    if (fill->charge.is_event_stream) {
        fill->charge.is_event_stream = false;
        gb_origin_queue_end_event_stream(&fill->home->queue);
    }
    if (fill->charge.transfer > 0) {
        gb_origin_share_give(&fill->origin->share, loop, GB_ORIGIN_MEMORY_BUFFERS,
                             fill->charge.buffers);
        fill->charge.route.is_answered = gb_origin_has_head(fill);
        gb_origin_queue_leave(&fill->home->queue, &fill->charge.route, fill->charge.transfer);
        fill->charge.transfer = 0;
    }
}

void gb_origin_fill_finish(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_FINISHED && fill->transfer.easy == NULL);
    GB_DEV_ASSERT(fill->window.writing == 0 && fill->stream.backlog == NULL);
    struct gb_origin_loop *home = fill->home;
    gb_wheel_drop(&fill->loop->wheel, &fill->stream.deadline);
    gb_retry_leave(fill->loop, &fill->stream.retry);
    gb_origin_leave_table(fill);
    if (fill->prev != NULL) {
        fill->prev->next = fill->next;
    } else {
        home->fills = fill->next;
    }
    if (fill->next != NULL) {
        fill->next->prev = fill->prev;
    }
    /* Followers may keep the fill alive for long. If clients wait for memory, free the window
     * now: it must not change once the mailbox is closed (gb_origin_peek). */
    if (gb_origin_share_is_awaited(&fill->origin->share, fill->loop)) {
        gb_origin_release_window(fill, fill->loop);
    }
    (void)pthread_mutex_lock(&fill->lock);
    fill->audience.mailbox = GB_ORIGIN_MAILBOX_CLOSED;
    if (fill->window.result == GB_ORIGIN_STORE_PENDING) {
        fill->window.result = GB_ORIGIN_STORE_NEVER;
    }
    /* Slow followers leave now if the store has the rest of their bytes. */
    for (struct gb_origin_follower *reader = fill->audience.followers;
         (fill->window.mode == GB_ORIGIN_MODE_PAGES || fill->object.pin != NULL) && reader != NULL;
         reader = reader->next) {
        reader->wants_wake = true;
    }
    gb_origin_wake_followers_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_paging_on_finish(fill);
    gb_origin_unref(fill, fill->loop);
    gb_origin_loop_unref(home);
}

/* Returns whether a transfer has failed because this server lacks memory, descriptors or, for an
 * event stream, a place. */
static bool is_local_error(int error)
{
    return error == -ENOMEM || error == -EMFILE || error == -ENFILE || error == -EBUSY;
}

void gb_origin_fill_abort(struct gb_origin_fill *fill, int error)
{
    if (fill->phase != GB_ORIGIN_PHASE_TRANSFER && error != GOBLIN_ECLOSED) {
        return;
    }
    bool was_ending = fill->phase != GB_ORIGIN_PHASE_TRANSFER;
    if (!was_ending) {
        fill->phase = GB_ORIGIN_PHASE_STORE;
    }
    close_transfer(fill);
    gb_origin_leave_table(fill);
    gb_origin_invalidate(fill);
    (void)pthread_mutex_lock(&fill->lock);
    /* Before the headers, followers get a failure status. Afterwards they get the error when they
     * read past the bytes that did arrive. */
    if (fill->outcome == GB_ORIGIN_REQUESTING) {
        fill->outcome = GB_ORIGIN_FAILED;
        fill->audience.failure = error == -ETIMEDOUT ? 504 : 502;
        fill->audience.failure = is_local_error(error) ? 503 : fill->audience.failure;
        fill->window.error = error;
    } else if (fill->window.flow != GB_ORIGIN_FLOW_COMPLETE) {
        fill->window.error = error;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_fill_publish(fill);
    if (!was_ending && error != -ECANCELED && !is_local_error(error) &&
        fill->head.cache.status < 500) { /* origin_response.c counts a 5xx */
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_failures, 1);
    }
    gb_origin_store_abort(fill, error);
}

void gb_origin_fill_transfer_done(struct gb_origin_fill *fill, CURLcode code)
{
    GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_TRANSFER);
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    const bool is_page_fill = fill->window.mode == GB_ORIGIN_MODE_PAGES;
    const int local_error = -fill->transfer.attempt.local_error;
    if (code != CURLE_OK && is_local_error(local_error)) {
        if (local_error != -EBUSY) { /* which the admission queue has reported */
            gb_loop_report_limit(fill->loop,
                                 local_error == -ENOMEM ? GB_LIMITS_MEMORY : GB_LIMITS_FILES);
        }
        gb_origin_fill_abort(fill, local_error);
        return;
    }
    /* A chunked range may be shorter than its Content-Range. */
    if (is_page_fill && code == CURLE_OK && fill->window.received < page_fill->body.end) {
        code = CURLE_PARTIAL_FILE;
    }
    code = gb_origin_is_expectation_refused(fill) ? CURLE_OK : code;
    bool revalidated = gb_origin_is_revalidated(fill);
    (void)pthread_mutex_lock(&fill->lock);
    bool complete = code == CURLE_OK && (revalidated || fill->outcome == GB_ORIGIN_RESPONDED);
    /* The fill itself ended the transfer if no client wants the body, or if the response to a
     * request for pages did not match. Neither is logged as a failure of the origin. */
    bool unwanted =
        (fill->window.mode == GB_ORIGIN_MODE_PASS && fill->audience.followers == NULL) ||
        (is_page_fill && page_fill->plan == GB_ORIGIN_PLAN_STOP) ||
        (fill->outcome == GB_ORIGIN_REQUESTING && fill->paging.match != GB_ORIGIN_MATCH_ERROR);
    if (complete && !revalidated) {
        fill->window.flow = GB_ORIGIN_FLOW_COMPLETE;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (!complete) {
        if (!unwanted) {
            gb_origin_report(fill, code);
        }
        int cause = code == CURLE_OPERATION_TIMEDOUT ? -ETIMEDOUT : -EPIPE;
        gb_origin_fill_abort(fill, unwanted ? -ECANCELED : cause);
        return;
    }
    fill->phase = GB_ORIGIN_PHASE_STORE;
    close_transfer(fill);
    gb_origin_invalidate(fill);
    if (revalidated) {
        gb_origin_apply_304(fill);
        return;
    }
    (void)pthread_mutex_lock(&fill->lock);
    gb_origin_wake_followers_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_store_pump(fill);
}
