/*
 * Cuts one response of the *origin*, the HTTP server behind this caching proxy, into pages. A
 * *page* is a piece of a large object that is cached under a key of its own, and the object's
 * *record* holds its headers, size and page size. A *fill* is one fetch from the origin, and a
 * *page fill* is one that this file handles. Its *readers* are the client responses that it feeds.
 * The bytes arrive from libcurl in a ring buffer, the *window*. A reader takes the latest bytes
 * from there, and earlier ones from the store. All positions are offsets in the object.
 * origin_page_fill.h describes each function.
 *
 * Problem: A download without a cache is one response, which the origin has authorised and
 * versioned once. The cache must likewise deliver all of it, at each reader's pace, and also store
 * its pages. It must do so in a window that may be smaller than a page, and whether or not the
 * store accepts the pages.
 *
 * Method: The page fill handles one page at a time. At the start of a page it stops if no reader
 * wants more, and pauses if it is too far ahead of its fastest reader. Otherwise it chooses a
 * window, and a *plan* (GB_ORIGIN_PLAN_*) for the page:
 * - PUT collects the page in the window, and stores it with one put.
 * - STREAM stores it in pieces, because it does not fit the window in one piece.
 * - SKIP stores nothing, because the store has the page.
 * - PASS only passes the bytes to the readers. They are *unstored*: the window has the only copy.
 * Between pages the plan is NONE, and STOP ends the transfer.
 *
 * New bytes overwrite the oldest ones in the window that are not needed. Needed are bytes that the
 * store has yet to take, unstored bytes that a reader has yet to read, and, for up to HURRY_MS,
 * bytes that the fastest reader has yet to read: sending them from the window is cheaper than
 * reading them back. A page fill that pauses between pages frees its window. If the pause lasts, it
 * also *offloads*: it stores the pages that wait in its socket (gb_origin_fill_offload).
 *
 * Invariants: Each byte before window.stored is in the store, or was never going to be. The window
 * changes its size only between pages, and not while it holds unstored bytes for a reader. Only
 * complete pages are stored, and the last one only after the response has ended properly.
 */
#include "server/origin/origin_page_fill.h"

#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/count_get.h"
#include "server/origin/origin_internal.h"

#define HURRY_MS 50

/* The pages that all page fills have stored ahead of their readers may take 1/32 of the store, so
 * that they are not evicted before they are read. */
#define LEAD_DIVISOR    32u
#define OFFLOAD_DIVISOR 8u /* while they offload, the limit is 1/8 */

/* A reader wakes a paused page fill after this many bytes, or when it has caught up. */
#define WAKE_BYTES (128 * GB_KIB)

/* ---- readers -------------------------------------------------------------------------------- */

/* Returns whether the fill is of no use to the reader: its response is private to another client,
 * or the request has ended in anything but a page fill. */
static bool is_failed_locked(const struct gb_origin_follower *reader)
{
    const struct gb_origin_fill *fill = reader->fill;
    return reader->excluded || (fill->audience.state != GB_ORIGIN_REQUESTING &&
                                (fill->audience.state != GB_ORIGIN_RESPONDED ||
                                 fill->paging.role != GB_ORIGIN_ROLE_PAGE_FILL));
}

/* Returns where the reader can get the byte at `offset`. A byte that has left the window while its
 * page is still being streamed counts as coming, because it is readable only once the page is
 * stored. */
static enum gb_origin_place find_place_locked(const struct gb_origin_follower *reader,
                                              uint64_t offset)
{
    const struct gb_origin_fill *fill = reader->fill;
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    GB_ASSERT_LOCKED(&fill->lock);
    if (is_failed_locked(reader)) {
        return GB_ORIGIN_PLACE_NOWHERE;
    }
    if (fill->audience.state == GB_ORIGIN_REQUESTING) {
        return GB_ORIGIN_PLACE_COMING;
    }
    if (offset < page_fill->body.first || offset >= page_fill->body.end) {
        return GB_ORIGIN_PLACE_NOWHERE;
    }
    if (offset >= fill->window.received) {
        return fill->window.error == 0 ? GB_ORIGIN_PLACE_COMING : GB_ORIGIN_PLACE_NOWHERE;
    }
    if (offset >= gb_origin_window_start(&fill->window)) {
        return GB_ORIGIN_PLACE_WINDOW;
    }
    if (offset < page_fill->page.first || page_fill->plan != GB_ORIGIN_PLAN_STREAM) {
        return GB_ORIGIN_PLACE_PASSED;
    }
    return GB_ORIGIN_PLACE_COMING;
}

/* Records the bytes that a reader still needs, and returns the place of the first. If the reader
 * has advanced enough, wakes a paused page fill on its *home*, the event loop that runs its
 * transfer. */
enum gb_origin_place gb_page_fill_want(struct gb_origin_follower *reader,
                                       struct gb_origin_span wanted)
{
    struct gb_origin_fill *fill = reader->fill;
    struct gb_origin_reading *reading = &reader->reading;
    (void)pthread_mutex_lock(&fill->lock);
    const bool is_news =
        wanted.end != reading->end ||
        (wanted.first != reading->reported &&
         (wanted.first - reading->reported >= WAKE_BYTES || wanted.first >= fill->window.received));
    reading->start = gb_min(reading->start, wanted.first);
    reading->end = wanted.end;
    reader->position = wanted.first;
    if (is_news && fill->window.flow == GB_ORIGIN_FLOW_PAUSED) {
        reading->reported = wanted.first;
        gb_origin_fill_wake_home_locked(fill);
    }
    const enum gb_origin_place place = find_place_locked(reader, wanted.first);
    reader->wants_wake = reader->wants_wake || place == GB_ORIGIN_PLACE_COMING;
    (void)pthread_mutex_unlock(&fill->lock);
    return place;
}

bool gb_page_fill_holds(const struct gb_origin_follower *reader, uint64_t offset)
{
    (void)pthread_mutex_lock(&reader->fill->lock);
    const bool holds = find_place_locked(reader, offset) == GB_ORIGIN_PLACE_WINDOW;
    (void)pthread_mutex_unlock(&reader->fill->lock);
    return holds;
}

struct gb_origin_span gb_page_fill_span(const struct gb_origin_follower *reader)
{
    struct gb_origin_fill *fill = reader->fill;
    struct gb_origin_span span = {0, 0};
    (void)pthread_mutex_lock(&fill->lock);
    if (!is_failed_locked(reader) && fill->audience.state == GB_ORIGIN_RESPONDED &&
        fill->window.error == 0) {
        span = fill->paging.page_fill.body;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return span;
}

/* Returns whether a new reader could get all `missing` bytes from this page fill: the first has not
 * passed yet, and is at most a few pages ahead. */
static bool delivers_locked(const struct gb_origin_fill *fill, struct gb_origin_span missing)
{
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    const struct gb_origin_window *window = &fill->window;
    const uint64_t oldest = page_fill->plan == GB_ORIGIN_PLAN_STREAM
                                ? page_fill->page.first
                                : gb_origin_window_start(window);
    const uint64_t latest = gb_max(window->received, page_fill->body.first);
    GB_ASSERT_LOCKED(&fill->lock);
    return window->error == 0 && page_fill->plan != GB_ORIGIN_PLAN_STOP &&
           missing.end <= page_fill->body.end &&
           missing.first >= gb_max(oldest, page_fill->body.first) &&
           missing.first <= latest + GB_PAGE_FILL_AHEAD_PAGES * fill->paging.record.page_bytes;
}

/* Like delivers_locked, for a reader that has joined. Bytes that have left the window count too
 * unless they are unstored, because their pages may have been stored since the caller looked. */
bool gb_page_fill_delivers(const struct gb_origin_follower *reader, struct gb_origin_span missing)
{
    struct gb_origin_fill *fill = reader->fill;
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    (void)pthread_mutex_lock(&fill->lock);
    const bool is_passed = missing.first < gb_origin_window_start(&fill->window) &&
                           missing.first < page_fill->unstored.end;
    const uint64_t latest = fill->window.received;
    const bool delivers =
        missing.first >= page_fill->body.first && missing.end <= page_fill->body.end &&
        (reader->first ||
         (!is_passed && fill->window.error == 0 && page_fill->plan != GB_ORIGIN_PLAN_STOP &&
          missing.first <= latest + GB_PAGE_FILL_AHEAD_PAGES * fill->paging.record.page_bytes));
    (void)pthread_mutex_unlock(&fill->lock);
    return delivers;
}

/* Returns whether the page fill has ended, and has nothing for the reader that the store lacks. */
bool gb_page_fill_is_spent(const struct gb_origin_follower *reader)
{
    struct gb_origin_fill *fill = reader->fill;
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    (void)pthread_mutex_lock(&fill->lock);
    /* If the transfer broke off, the window has the beginning of a page that the store lacks. */
    const uint64_t unstored_end =
        page_fill->plan == GB_ORIGIN_PLAN_PUT ? fill->window.received : page_fill->unstored.end;
    const bool is_spent = fill->audience.mailbox == GB_ORIGIN_MAILBOX_CLOSED &&
                          fill->audience.state == GB_ORIGIN_RESPONDED &&
                          (fill->window.size == 0 || reader->position >= unstored_end);
    (void)pthread_mutex_unlock(&fill->lock);
    return is_spent;
}

int gb_page_fill_status(const struct gb_origin_follower *reader)
{
    return reader->fill->paging.page_fill.status;
}

bool gb_page_fill_may_join(struct gb_origin_fill *fill, uint64_t record_id,
                           struct gb_origin_span missing)
{
    (void)pthread_mutex_lock(&fill->lock);
    const enum gb_origin_role role = fill->paging.role;
    const bool is_pending =
        role == GB_ORIGIN_ROLE_PAGES && fill->audience.state == GB_ORIGIN_REQUESTING;
    const bool may_join =
        (is_pending || role == GB_ORIGIN_ROLE_PAGE_FILL) && fill->paging.record.id == record_id &&
        fill->audience.access != GB_ORIGIN_ACCESS_FIRST && delivers_locked(fill, missing);
    (void)pthread_mutex_unlock(&fill->lock);
    return may_join;
}

/* Joins an older page fill of the same object that will deliver the `missing` bytes. Returns the
 * new reader, or NULL. Of several it chooses the oldest, because the readers of the others are
 * about to move there too. */
struct gb_origin_follower *gb_page_fill_follow_earlier(const struct gb_origin_follower *reader,
                                                       struct gb_origin_span missing)
{
    const struct gb_origin_fill *own = reader->fill;
    struct gb_origin_fill *earliest = NULL;
    (void)pthread_mutex_lock(&own->origin->lock);
    for (struct gb_origin_fill *fill = *gb_origin_bucket(own->origin, own->request.base);
         fill != NULL; fill = fill->entry.chain) {
        if (fill->entry.number < (earliest != NULL ? earliest : own)->entry.number &&
            !gb_origin_is_invalidated(fill) && gb_origin_has_responded(fill) &&
            gb_page_fill_may_join(fill, own->paging.record.id, missing)) {
            earliest = fill;
        }
    }
    struct gb_origin_follower *earlier = NULL;
    if (earliest != NULL) {
        earlier = gb_origin_follower_create(earliest, reader->loop);
    }
    if (earlier != NULL) {
        gb_origin_ref(earliest);
        gb_origin_set_wake(earlier, reader->wake, reader->arg);
    }
    (void)pthread_mutex_unlock(&own->origin->lock);
    return earlier;
}

/* The demand of the readers, as offsets in the object. */
struct reader_demand {
    uint64_t end;     /* none wants a byte from here on */
    uint64_t paced;   /* the page fill may be some pages ahead of this */
    uint64_t fastest; /* the position of the fastest reader */
    uint64_t held;    /* the first unstored byte that a reader has yet to read, if any */
    bool has_readers;
};

/* Returns the combined demand of the readers. A fetch that no client reads (GB_ORIGIN_FOR_STORE)
 * wants its whole range. A reader's pace also counts the bytes that it was sent before it reached
 * the page fill, so that the origin's connection is not idle meanwhile. */
static struct reader_demand find_demand_locked(const struct gb_origin_fill *fill)
{
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    struct reader_demand demand = {.held = UINT64_MAX};
    GB_ASSERT_LOCKED(&fill->lock);
    if (fill->request.purpose == GB_ORIGIN_FOR_STORE && fill->paging.wanted_end > 0) {
        demand.end = demand.paced = fill->paging.wanted_end;
    }
    for (const struct gb_origin_follower *reader = fill->audience.followers; reader != NULL;
         reader = reader->next) {
        const struct gb_origin_reading *reading = &reader->reading;
        const uint64_t at = gb_max(reader->position, page_fill->body.first);
        const uint64_t sent = reader->position - gb_min(reading->start, reader->position);
        if (reader->excluded || at >= reading->end) {
            continue;
        }
        demand.has_readers = true;
        demand.end = gb_max(demand.end, reading->end);
        demand.paced = gb_max(demand.paced, gb_max(at, page_fill->body.first + sent));
        demand.fastest = gb_max(demand.fastest, at);
        if (!reader->dropped && at < page_fill->unstored.end &&
            reading->end > page_fill->unstored.first) {
            demand.held = gb_min(demand.held, gb_max(at, page_fill->unstored.first));
        }
    }
    return demand;
}

/* Returns how many more bytes the window can take now. */
static size_t find_space_locked(const struct gb_origin_fill *fill, struct reader_demand demand)
{
    const struct gb_origin_window *window = &fill->window;
    const uint64_t start = gb_origin_window_start(window);
    uint64_t oldest = gb_min(window->stored, gb_max(demand.held, start));
    if (demand.has_readers && demand.fastest >= start &&
        window->received >= fill->paging.page_fill.hurried_until) {
        oldest = gb_min(oldest, demand.fastest);
    }
    GB_DEV_ASSERT(oldest <= window->received && window->received - oldest <= window->size);
    return window->size - (size_t)(window->received - oldest);
}

/* ---- storing a page ------------------------------------------------------------------------- */

/* Sets the plan, and wakes the readers, who may now find the page in the store. */
static void set_plan(struct gb_origin_fill *fill, enum gb_origin_plan plan)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    (void)pthread_mutex_lock(&fill->lock);
    page_fill->plan = plan;
    if (plan == GB_ORIGIN_PLAN_PASS) {
        const uint64_t start = gb_origin_window_start(&fill->window);
        /* Earlier unstored bytes that are still in the window stay held. */
        page_fill->unstored.first =
            page_fill->unstored.end > start ? page_fill->unstored.first : page_fill->page.first;
        page_fill->unstored.end = page_fill->page.end;
    }
    if (plan != GB_ORIGIN_PLAN_PUT && plan != GB_ORIGIN_PLAN_STREAM) {
        fill->window.stored = fill->window.received;
    }
    gb_origin_wake_followers_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
}

/* Ends the storing of the page. After an error, its bytes in the window pass to the readers. */
static void end_storing(struct gb_origin_fill *fill, int result)
{
    if (result != GOBLIN_OK) {
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_unstored, 1);
    }
    set_plan(fill, result == GOBLIN_OK ? GB_ORIGIN_PLAN_SKIP : GB_ORIGIN_PLAN_PASS);
}

static void on_put_done(struct gb_change *change)
{
    struct gb_origin_fill *fill = change->arg;
    fill->object.step = GB_ORIGIN_WRITE_NONE;
    end_storing(fill, change->result);
    gb_page_fill_advance(fill);
}

static struct goblin_slice page_key(struct gb_origin_fill *fill)
{
    const struct gb_origin_record *record = &fill->paging.record;
    return gb_origin_page_key(fill->paging.page_fill.key, record,
                              fill->paging.page_fill.page.first / record->page_bytes);
}

/* A page has no lifetime of its own. But a volatile store evicts only objects with an expiry, so
 * there it gets one that is ten years away. */
static struct goblin_put_options page_options(const struct gb_origin_fill *fill)
{
    constexpr int64_t DISTANT_MS = INT64_C(3650) * 86400 * 1000;
    const bool is_volatile = fill->loop->context->mode == GOBLIN_MODE_VOLATILE;
    return (struct goblin_put_options){.expires_ms =
                                           is_volatile ? fill->loop->wall_ms + DISTANT_MS : 0};
}

static void put_page(struct gb_origin_fill *fill)
{
    const struct gb_origin_span page = fill->paging.page_fill.page;
    fill->object.change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = page_key(fill),
        .value = {fill->window.bytes + page.first % fill->window.size, page.end - page.first},
        .options = page_options(fill),
        .done = on_put_done,
        .arg = fill,
    };
    if (gb_backend_change(fill->loop, &fill->object.change) == GB_PENDING) {
        fill->object.step = GB_ORIGIN_WRITE_PUT;
    } else {
        end_storing(fill, fill->object.change.result);
    }
}

/* Handles the end of an aborted stream. It may run within gb_backend_stream_abort, so the page fill
 * continues in a later step. */
static void on_stream_gone(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    gb_origin_stream_release(fill);
    end_storing(fill, -ECANCELED);
}

static void abort_stream(struct gb_origin_fill *fill)
{
    fill->stream.state = GB_ORIGIN_STREAM_ABORTING;
    gb_backend_stream_abort(&fill->stream.backend);
}

static void on_stream_done(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    if (gb_origin_stream_end_call(fill)) {
        end_storing(fill, stream->result);
    } else if (stream->result < 0) {
        abort_stream(fill);
    }
    gb_page_fill_advance(fill);
}

/* Gives up storing a page whose stream is still waiting to open. It waits for other streams, which
 * can last as long as their clients like. */
static void on_open_timeout(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill = GB_CONTAINER_OF(deadline, struct gb_origin_fill, stream.deadline);
    if (fill->stream.state == GB_ORIGIN_STREAM_OPENING) {
        abort_stream(fill);
    }
}

static void begin_stream(struct gb_origin_fill *fill)
{
    const struct gb_origin_span page = fill->paging.page_fill.page;
    fill->stream.backend = (struct gb_stream){
        .key = page_key(fill),
        .size = page.end - page.first,
        .options = page_options(fill),
        .done = on_stream_done,
        .gone = on_stream_gone,
        .arg = fill,
    };
    gb_origin_stream_open(fill, on_open_timeout);
}

/* Starts the next call on an idle stream: a write of half a window or more, or the commit. */
static void pump_stream(struct gb_origin_fill *fill, bool is_complete)
{
    const struct gb_origin_window *window = &fill->window;
    const uint64_t unwritten = window->received - window->stored;
    if (is_complete && unwritten == 0) {
        fill->stream.state = GB_ORIGIN_STREAM_COMMITTING;
        gb_backend_stream_commit(&fill->stream.backend);
    } else if (is_complete || unwritten >= (window->size + 1) / 2) {
        gb_origin_stream_write(fill, UINT64_MAX);
    }
}

/* Starts whatever the store has to do for the current page, and ends the page once nothing is
 * left. */
static void pump_page(struct gb_origin_fill *fill)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    const bool has_arrived = fill->window.received == page_fill->page.end;
    const bool is_complete = has_arrived && (page_fill->page.end < page_fill->body.end ||
                                             fill->window.flow == GB_ORIGIN_FLOW_COMPLETE);
    const bool is_cut = !is_complete && fill->phase != GB_ORIGIN_PHASE_TRANSFER;
    if (page_fill->plan == GB_ORIGIN_PLAN_PUT && fill->object.step == GB_ORIGIN_WRITE_NONE &&
        is_complete) {
        put_page(fill);
    } else if (page_fill->plan == GB_ORIGIN_PLAN_STREAM) {
        if (is_cut && fill->stream.state != GB_ORIGIN_STREAM_ABORTING) {
            abort_stream(fill);
        } else if (fill->stream.state == GB_ORIGIN_STREAM_IDLE) {
            pump_stream(fill, is_complete);
        }
    }
    if (has_arrived &&
        (page_fill->plan == GB_ORIGIN_PLAN_SKIP || page_fill->plan == GB_ORIGIN_PLAN_PASS)) {
        set_plan(fill, GB_ORIGIN_PLAN_NONE);
    }
}

/* ---- beginning a page ----------------------------------------------------------------------- */

/* Returns the plan for a page, except that GB_ORIGIN_PLAN_PUT stands for either way of storing. A
 * page that is known to be damaged is stored again; `damaged` is its number plus one. */
static enum gb_origin_plan choose_plan(struct gb_origin_fill *fill)
{
    const struct gb_origin_record *record = &fill->paging.record;
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    const uint64_t number = page_fill->page.first / record->page_bytes;
    const bool is_whole =
        page_fill->page.first == number * record->page_bytes &&
        page_fill->page.end == gb_min(page_fill->page.first + record->page_bytes, record->size);
    /* After a purge no new request can reach the pages, but slower readers still need them. */
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN) {
        return GB_ORIGIN_PLAN_PASS;
    }
    if (page_fill->damaged != number + 1 &&
        gb_origin_paging_find(fill->loop, record, number, NULL)) {
        return GB_ORIGIN_PLAN_SKIP;
    }
    return is_whole ? GB_ORIGIN_PLAN_PUT : GB_ORIGIN_PLAN_PASS;
}

/* Gives the page fill a window for the page. It keeps the one that it has, unless a window for a
 * whole page has become available or other requests need the memory. Returns false if malloc
 * fails. */
static bool fit_window(struct gb_origin_fill *fill, enum gb_origin_plan plan, bool may_change)
{
    const struct gb_page_fill *page_fill = &fill->paging.page_fill;
    const size_t page_bytes = fill->paging.record.page_bytes;
    if (may_change && fill->window.charge > 0 &&
        gb_origin_share_is_awaited(&fill->origin->share, fill->loop)) {
        gb_origin_window_free(fill, fill->loop);
    }
    if (may_change && plan == GB_ORIGIN_PLAN_PUT && fill->window.size < page_bytes &&
        gb_origin_window_replace(fill, page_bytes)) {
        return true;
    }
    return fill->window.size > 0 ||
           gb_origin_window_create(fill,
                                   gb_min(page_fill->body.end - page_fill->page.first, page_bytes));
}

/* Stops waiting for the fastest reader until a window's worth of bytes has arrived. By then a slow
 * reader is behind the window, and reads from the store. */
static void on_hurry(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        GB_CONTAINER_OF(deadline, struct gb_origin_fill, paging.page_fill.hurry);
    fill->paging.page_fill.hurried_until = fill->window.received + fill->window.size;
    gb_page_fill_advance(fill);
}

/* Returns whether the page fill may still wait for a reader only to save work, and limits that
 * wait. */
static bool may_linger(struct gb_origin_fill *fill)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    const bool may = fill->window.received >= page_fill->hurried_until;
    if (may && !gb_wheel_is_armed(&page_fill->hurry)) {
        page_fill->hurry.fire = on_hurry;
        gb_loop_arm(fill->loop, &page_fill->hurry, fill->loop->now_ms + HURRY_MS);
    }
    return may;
}

static void on_closed_by_queue(struct gb_origin_pause *pause)
{
    gb_origin_fill_abort(GB_CONTAINER_OF(pause, struct gb_origin_fill, paging.page_fill.pause),
                         -ECANCELED);
}

/* Reports the pause to the *admission queue*, where other requests wait for the origin. That queue
 * may close a paused page fill to let one of them run. The pause counts from zero again when a
 * reader has advanced, because an active download should not lose its source: the origin might
 * refuse a second request for the rest. */
static void wait_for_readers(struct gb_origin_fill *fill, struct reader_demand demand)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    if (demand.paced >= page_fill->paused_at + WAKE_BYTES) {
        page_fill->paused_at = demand.paced;
        gb_origin_queue_end_pause(&fill->home->queue, &page_fill->pause);
    }
    gb_origin_queue_begin_pause(&fill->home->queue, &page_fill->pause, &fill->charge.route,
                                on_closed_by_queue);
}

/* Returns this page fill's part of 1/divisor of the store. */
static uint64_t share_of_store(const struct gb_origin_fill *fill, unsigned divisor)
{
    uint64_t running;
    uint64_t waiting;
    gb_origin_count(fill->origin, &running, &waiting);
    return fill->loop->context->disk_bytes / divisor / gb_max(running, 1);
}

/* Returns how far the page fill may be ahead of its readers' pace. */
static uint64_t find_lead_bytes(const struct gb_origin_fill *fill, struct reader_demand demand)
{
    const uint64_t page_bytes = fill->paging.record.page_bytes;
    /* This page fill fetches a later range in parallel, and no reader has reached it yet. It is far
     * ahead already, and all that it fetches may be wasted. */
    if (fill->request.purpose == GB_ORIGIN_FOR_SPEED &&
        demand.fastest == fill->paging.page_fill.body.first) {
        return page_bytes;
    }
    const uint64_t share = share_of_store(fill, LEAD_DIVISOR);
    return gb_max(1, gb_min(share / page_bytes, GB_PAGE_FILL_AHEAD_PAGES)) * page_bytes;
}

/* Stops the page fill if its next bytes, which would have this plan, are of no use. Returns the
 * demand. One lock covers both, so a reader that joins either keeps the page fill or sees that it
 * has stopped. */
static struct reader_demand stop_if_unwanted(struct gb_origin_fill *fill, enum gb_origin_plan plan)
{
    (void)pthread_mutex_lock(&fill->lock);
    const struct reader_demand demand = find_demand_locked(fill);
    if (plan == GB_ORIGIN_PLAN_STOP || demand.end <= fill->window.received ||
        (plan == GB_ORIGIN_PLAN_PASS && !demand.has_readers)) {
        fill->paging.page_fill.plan = GB_ORIGIN_PLAN_STOP;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return demand;
}

/* Begins the next page. Returns false if the page fill has to pause, or if its plan is now
 * GB_ORIGIN_PLAN_STOP. */
static bool begin_page(struct gb_origin_fill *fill)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    const uint64_t page_bytes = fill->paging.record.page_bytes;
    const uint64_t at = fill->window.received;
    (void)pthread_mutex_lock(&fill->lock);
    page_fill->page =
        (struct gb_origin_span){at, gb_min(at - at % page_bytes + page_bytes, page_fill->body.end)};
    (void)pthread_mutex_unlock(&fill->lock);
    enum gb_origin_plan plan = GB_ORIGIN_PLAN_STOP;
    if (at < page_fill->body.end) {
        plan = choose_plan(fill);
    }
    const struct reader_demand demand = stop_if_unwanted(fill, plan);
    if (page_fill->plan == GB_ORIGIN_PLAN_STOP) {
        return false;
    }
    const bool is_held = demand.held != UINT64_MAX;
    /* Bytes that only pass would occupy the window until a reader reaches them. */
    const bool is_early = plan == GB_ORIGIN_PLAN_PASS && at > page_fill->body.first &&
                          demand.fastest < gb_origin_window_start(&fill->window);
    const bool is_ahead = at >= demand.paced + find_lead_bytes(fill, demand);
    if (!is_ahead) {
        fill->transfer.offload_end = 0;
    }
    const bool is_offloading = at < fill->transfer.offload_end &&
                               at < demand.paced + share_of_store(fill, OFFLOAD_DIVISOR);
    if (is_early || (is_ahead && !is_offloading)) {
        if (!is_held) {
            gb_origin_window_free(fill, fill->loop);
        }
        wait_for_readers(fill, demand);
        return false;
    }
    /* A window that is too small is replaced once its unstored bytes have been read. */
    if (is_held && plan == GB_ORIGIN_PLAN_PUT && fill->window.size < page_bytes &&
        may_linger(fill)) {
        return false;
    }
    if (!fit_window(fill, plan, !is_held)) {
        set_plan(fill, GB_ORIGIN_PLAN_STOP);
        return false;
    }
    /* Count a miss for the page. If the response is not to a request for pages, the lookup of the
     * record has already counted as the miss of its first page. */
    if (plan == GB_ORIGIN_PLAN_PUT && fill->request.purpose != GB_ORIGIN_FOR_STORE &&
        (at > page_fill->body.first || fill->paging.wanted_end > 0)) {
        gb_count_get(fill->loop, page_key(fill));
    }
    if (plan == GB_ORIGIN_PLAN_PUT &&
        at % fill->window.size + (page_fill->page.end - at) > fill->window.size) {
        plan = GB_ORIGIN_PLAN_STREAM;
        begin_stream(fill);
    }
    set_plan(fill, plan);
    return true;
}

/* ---- the transfer --------------------------------------------------------------------------- */

/* Returns how many bytes the page fill can take now, and begins a page if necessary. If there are
 * fewer than `min_bytes` and the page has more, returns 0 and marks the transfer as paused. */
static size_t make_space(struct gb_origin_fill *fill, size_t min_bytes)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    struct gb_origin_window *window = &fill->window;
    /* Set first, so that a reader that advances from now on wakes the page fill. */
    (void)pthread_mutex_lock(&fill->lock);
    window->flow = GB_ORIGIN_FLOW_PAUSED;
    (void)pthread_mutex_unlock(&fill->lock);
    if (page_fill->plan == GB_ORIGIN_PLAN_STOP) {
        return 0;
    }
    if (page_fill->plan == GB_ORIGIN_PLAN_NONE) {
        const bool has_begun = begin_page(fill);
        if (!has_begun) {
            return 0;
        }
    }
    const uint64_t rest = page_fill->page.end - window->received;
    (void)pthread_mutex_lock(&fill->lock);
    const struct reader_demand demand = find_demand_locked(fill);
    size_t space = (size_t)gb_min(find_space_locked(fill, demand), rest);
    space = space < gb_min(min_bytes, rest) ? 0 : space;
    window->flow = space > 0 ? GB_ORIGIN_FLOW_RUNNING : GB_ORIGIN_FLOW_PAUSED;
    (void)pthread_mutex_unlock(&fill->lock);
    if (space == 0 && demand.held != UINT64_MAX) {
        wait_for_readers(fill, demand);
    } else {
        gb_origin_queue_end_pause(&fill->home->queue, &page_fill->pause);
    }
    if (space == 0) {
        (void)may_linger(fill);
    }
    return space;
}

/* Takes body bytes from libcurl. Returns `len`, CURL_WRITEFUNC_PAUSE, or len + 1 to make libcurl
 * end the transfer. After a pause libcurl offers the same bytes again, so `accepted` remembers how
 * many of them have been taken. */
size_t gb_page_fill_receive(struct gb_origin_fill *fill, const char *bytes, size_t len)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    size_t taken = gb_min(page_fill->accepted, len);
    page_fill->accepted -= taken;
    while (taken < len) {
        const size_t part = gb_min(make_space(fill, 1), len - taken);
        if (page_fill->plan == GB_ORIGIN_PLAN_STOP ||
            fill->window.received == page_fill->body.end) {
            return len + 1;
        }
        if (part == 0) {
            page_fill->accepted = taken;
            gb_wheel_drop(&fill->loop->wheel, &fill->transfer.deadline);
            gb_origin_pace_watch(fill);
            return CURL_WRITEFUNC_PAUSE;
        }
        (void)pthread_mutex_lock(&fill->lock);
        gb_origin_window_append_locked(fill, bytes + taken, part);
        if (page_fill->plan == GB_ORIGIN_PLAN_SKIP || page_fill->plan == GB_ORIGIN_PLAN_PASS) {
            fill->window.stored = fill->window.received;
        }
        (void)pthread_mutex_unlock(&fill->lock);
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_bytes, part);
        taken += part;
        pump_page(fill);
    }
    gb_origin_fill_reset_timeout(fill);
    return len;
}

/* Continues after a reader, the store or the transfer has made progress. May resume or end the
 * transfer. */
void gb_page_fill_advance(struct gb_origin_fill *fill)
{
    struct gb_page_fill *page_fill = &fill->paging.page_fill;
    struct gb_loop *loop = fill->loop;
    pump_page(fill);
    if (fill->phase != GB_ORIGIN_PHASE_TRANSFER) {
        gb_origin_store_maybe_finish(fill);
        return;
    }
    /* Resume only when a quarter of the window is free. */
    const bool resumes =
        fill->window.flow == GB_ORIGIN_FLOW_PAUSED && make_space(fill, fill->window.size / 4) > 0;
    /* A page that is being stored is finished, even without readers. */
    if (page_fill->plan != GB_ORIGIN_PLAN_PUT && page_fill->plan != GB_ORIGIN_PLAN_STREAM &&
        fill->window.received < page_fill->body.end) {
        (void)stop_if_unwanted(fill, page_fill->plan);
    }
    if (page_fill->plan == GB_ORIGIN_PLAN_STOP) {
        gb_origin_fill_abort(fill, -ECANCELED);
    } else if (resumes) {
        gb_wheel_drop(&loop->wheel, &page_fill->hurry);
        gb_origin_ref(fill);
        gb_origin_request_unpause(fill);
        gb_origin_unref(fill, loop);
    }
}

void gb_page_fill_begin(struct gb_origin_fill *fill, struct gb_origin_record record,
                        struct gb_origin_span body)
{
    (void)pthread_mutex_lock(&fill->lock);
    fill->paging.role = GB_ORIGIN_ROLE_PAGE_FILL;
    fill->paging.record = record;
    fill->paging.page_fill.body = body;
    fill->paging.page_fill.status = fill->head.cache.status;
    fill->window.mode = GB_ORIGIN_MODE_PAGES;
    fill->window.start = fill->window.received = fill->window.stored = body.first;
    (void)pthread_mutex_unlock(&fill->lock);
}

void gb_page_fill_close(struct gb_origin_fill *fill)
{
    gb_wheel_drop(&fill->loop->wheel, &fill->paging.page_fill.hurry);
    gb_origin_queue_end_pause(&fill->home->queue, &fill->paging.page_fill.pause);
}
