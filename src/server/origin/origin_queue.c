/*
 * Admits, queues or refuses the caching proxy's work for the origin server (origin_queue.h).
 *
 * Problem: An origin may be slow or silent, and so may the clients that read its responses. The
 * *transfers* (requests to the origin) and the requests that wait for one must not take the memory,
 * descriptors or connections that cache hits need, nor exceed --memory.
 *
 * Method: A request is counted as a *client* when it first needs the origin. A transfer takes a
 * *reservation* for its smallest buffers and its connection before anything is allocated. Both come
 * from the *pool*, the server's memory for network buffers. The *share* sums them over all event
 * loops. A transfer that cannot start waits as a *queue entry* in a *lane*, a list that is chosen
 * by the client's address and path, and the lanes take turns. When a transfer ends or memory
 * returns, entries are *called*: their reservation is set aside and they are woken. While any wait,
 * a timer closes the transfers that have been paused longest for slow clients.
 *
 * Each *route*, a group of similar URLs, has a *margin* (origin_routes.h): with a margin of 3, a
 * transfer starts only if the resources would suffice for 3 more. Slow routes get large margins, up
 * to the *reserve*, and the entry with the smallest margin is called first. So that no entry
 * starves, the end of a transfer that was not quick favours the lane whose turn it is.
 *
 * Invariants: Clients take at most 3/8 of the pool, transfers 1/4, and both together half, so a
 * queue has space and keeps moving. No new transfer passes a waiting entry of its loop unless its
 * margin is smaller or it has a *place*, a transfer kept free for an NTLM or Negotiate handshake
 * (origin_login.h). No entry waits longer than the timeout.
 */
#include "server/origin/origin_queue.h"

#include <errno.h>
#include <limits.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"

/* Idle connections outlast all requests, so they count as the program's own memory. */
#define IDLE_BYTES_MAX (4 * GB_MIB)

#define REVIEW_MS    100  /* between searches for paused transfers to close */
#define PAUSE_MIN_MS 1000 /* a shorter pause is not worth a new request */
#define CALL_MS      250  /* how long a reservation stays set aside */

#define RUNNING_PER_RESERVED 7u  /* the reserve is an eighth of all transfers */
#define HEADROOM_PARTS       16u /* a full queue leaves space for 1/16 more clients */

/* ---- the share ------------------------------------------------------------------------------ */

/* Returns the smallest pool whose shares hold these clients and transfers. */
static uint64_t pool_for(uint64_t clients, uint64_t transfers)
{
    return gb_max(gb_shares_whole(GB_SHARE_ORIGIN, clients + transfers),
                  gb_max(gb_shares_whole(GB_SHARE_ORIGIN_TRANSFERS, transfers),
                         gb_shares_whole(GB_SHARE_ORIGIN_CLIENTS, clients)));
}

static uint64_t needed_pool(const struct gb_origin_share *share)
{
    return pool_for(share->bytes[GB_ORIGIN_MEMORY_CLIENTS],
                    share->bytes[GB_ORIGIN_MEMORY_TRANSFERS]);
}

/* Returns the smallest pool in which buffers take a third of what clients and transfers leave of
 * their half. Buffers delay no admission, so they can later be in addition to that half. */
static uint64_t pool_for_buffers(const struct gb_origin_share *share, uint64_t more_bytes)
{
    return gb_shares_whole(GB_SHARE_ORIGIN, share->bytes[GB_ORIGIN_MEMORY_CLIENTS] +
                                                share->bytes[GB_ORIGIN_MEMORY_TRANSFERS]) +
           gb_shares_whole(GB_SHARE_ORIGIN_BUFFERS,
                           share->bytes[GB_ORIGIN_MEMORY_BUFFERS] + more_bytes);
}

/* Returns the smallest pool that holds 1/`parts` more clients, and the reserve of transfers. */
static uint64_t pool_with_headroom(const struct gb_origin_share *share, unsigned parts)
{
    const uint64_t clients = share->bytes[GB_ORIGIN_MEMORY_CLIENTS] / parts * (parts + 1);
    const uint64_t transfers = share->bytes[GB_ORIGIN_MEMORY_TRANSFERS] / RUNNING_PER_RESERVED *
                               (RUNNING_PER_RESERVED + 1);
    return gb_max(gb_shares_whole(GB_SHARE_ORIGIN, clients + transfers), pool_for(clients, 0));
}

/* Keeps the pool from shrinking below what the share needs. While entries wait, that includes the
 * headroom that they have left for others: memory that is being returned cannot be borrowed. */
static void hold_pool(const struct gb_origin_share *share, struct gb_loop *loop)
{
    uint64_t pool = gb_max(needed_pool(share), pool_for_buffers(share, 0));
    if (atomic_load_explicit(&share->waiting, memory_order_relaxed) > 0) {
        pool = gb_max(pool, pool_with_headroom(share, HEADROOM_PARTS));
    }
    atomic_store(&loop->limits->origin_pool_bytes, pool);
}

static void uncount_locked(struct gb_origin_share *share, struct gb_loop *loop,
                           enum gb_origin_memory kind, uint64_t bytes)
{
    GB_ASSERT(share->bytes[kind] >= bytes);
    share->bytes[kind] -= bytes;
    hold_pool(share, loop);
}

/* Counts `counted` bytes in the share, and takes `taken` of them from the pool. Returns false, with
 * nothing changed, if the pool cannot grow enough. */
static bool take_locked(struct gb_origin_share *share, struct gb_loop *loop,
                        enum gb_origin_memory kind, uint64_t counted, uint64_t taken)
{
    GB_ASSERT_LOCKED(&share->lock);
    share->bytes[kind] += counted;
    hold_pool(share, loop);
    if (gb_loop_grow_pool(loop, needed_pool(share)) &&
        gb_loop_take_reservation(loop, taken, GB_LIMITS_LEVEL_ORIGIN)) {
        return true;
    }
    uncount_locked(share, loop, kind, counted);
    return false;
}

bool gb_origin_share_is_awaited(const struct gb_origin_share *share, const struct gb_loop *loop)
{
    return atomic_load_explicit(&share->waiting, memory_order_relaxed) > 0 ||
           atomic_load_explicit(&loop->limits->waiters, memory_order_relaxed) > 0;
}

bool gb_origin_share_take_buffer(struct gb_origin_share *share, struct gb_loop *loop,
                                 uint64_t bytes)
{
    if (gb_origin_share_is_awaited(share, loop)) {
        return false;
    }
    (void)pthread_mutex_lock(&share->lock);
    const uint64_t pool = pool_for_buffers(share, bytes);
    const bool taken = gb_loop_grow_pool(loop, pool) &&
                       gb_limits_take_spare(loop->limits, bytes, GB_LIMITS_FOR_COPY);
    if (taken) {
        share->bytes[GB_ORIGIN_MEMORY_BUFFERS] += bytes;
        hold_pool(share, loop);
    }
    (void)pthread_mutex_unlock(&share->lock);
    return taken;
}

uint64_t gb_origin_share_relay_bytes(struct gb_origin_share *share, const struct gb_loop *loop)
{
    const uint64_t largest = loop->limits->set.network_bytes + loop->limits->set.loan_bytes;
    (void)pthread_mutex_lock(&share->lock);
    const uint64_t doubled = pool_for_buffers(share, share->bytes[GB_ORIGIN_MEMORY_BUFFERS]);
    (void)pthread_mutex_unlock(&share->lock);
    const uint64_t spare =
        gb_shares_part(GB_SHARE_ORIGIN_BUFFERS, largest - gb_min(largest, doubled));
    return gb_shares_part(GB_SHARE_PIECE, spare);
}

void gb_origin_share_give(struct gb_origin_share *share, struct gb_loop *loop,
                          enum gb_origin_memory kind, uint64_t bytes)
{
    GB_DEV_ASSERT(kind != GB_ORIGIN_MEMORY_CLIENTS);
    if (bytes == 0) {
        return;
    }
    (void)pthread_mutex_lock(&share->lock);
    uncount_locked(share, loop, kind, bytes);
    (void)pthread_mutex_unlock(&share->lock);
    if (kind == GB_ORIGIN_MEMORY_BUFFERS) {
        gb_loop_give_bytes(loop, bytes);
    } else {
        gb_loop_give_fixed(loop, bytes);
    }
}

/* ---- transfers and their connections -------------------------------------------------------- */

/* Publishes `running`, and makes libcurl keep no more connections than have a reservation. libcurl
 * applies MAXCONNECTS when a transfer ends, before `running` falls; hence the 1 less. */
static void publish_counts(struct gb_origin_queue *queue)
{
    const unsigned idle =
        queue->idle_max - (unsigned)gb_min(queue->idle_logins, queue->idle_max - 1);
    const unsigned kept = queue->running + idle - 1;
    atomic_store_explicit(&queue->share->loops[queue->loop->number].running, queue->running,
                          memory_order_relaxed);
    (void)curl_multi_setopt(queue->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, (long)queue->connections);
    (void)curl_multi_setopt(queue->multi, CURLMOPT_MAXCONNECTS, (long)gb_max(kept, 1));
}

void gb_origin_queue_set_idle_logins(struct gb_origin_queue *queue, unsigned count)
{
    queue->idle_logins = count;
    publish_counts(queue);
}

/* Returns the smallest margin of a loop's waiting queue entries, or UINT_MAX if it has none. */
static unsigned waiting_margin(const struct gb_origin_share *share, unsigned loop)
{
    return atomic_load_explicit(&share->loops[loop].waiting, memory_order_relaxed) > 0
               ? atomic_load_explicit(&share->loops[loop].margin, memory_order_relaxed)
               : UINT_MAX;
}

static void publish_margin(struct gb_origin_queue *queue, unsigned margin)
{
    atomic_store_explicit(&queue->share->loops[queue->loop->number].margin, margin,
                          memory_order_relaxed);
}

/* Returns whether a loop with fewer transfers has a queue entry that waits with at most this
 * margin. */
static bool should_yield(const struct gb_origin_queue *queue, unsigned margin)
{
    const struct gb_origin_share *share = queue->share;
    if (atomic_load_explicit(&share->waiting, memory_order_relaxed) == queue->waiting) {
        return false;
    }
    for (unsigned i = 0; i < queue->loop->context->loop_count; i++) {
        if (waiting_margin(share, i) <= margin &&
            atomic_load_explicit(&share->loops[i].running, memory_order_relaxed) < queue->running) {
            return true;
        }
    }
    return false;
}

/* Returns what `count` connections would lack, apart from their memory in the pool. */
static enum gb_origin_shortage check_connections(const struct gb_origin_queue *queue,
                                                 uint64_t count)
{
    const struct gb_limits_options *set = &queue->loop->limits->set;
    if (count * queue->terms.descriptors > set->origin_descriptors) {
        return GB_ORIGIN_SHORT_OF_DESCRIPTORS;
    }
    return count > set->origin_sockets ? GB_ORIGIN_SHORT_OF_SOCKET_MEMORY
                                       : GB_ORIGIN_SHORT_OF_NOTHING;
}

static unsigned count_running(const struct gb_origin_queue *queue)
{
    unsigned running = 0;
    for (unsigned i = 0; i < queue->loop->context->loop_count; i++) {
        running += atomic_load_explicit(&queue->share->loops[i].running, memory_order_relaxed);
    }
    return running;
}

/* Returns the limit on clients. They leave an eighth of the shared connections to cache hits. */
static unsigned clients_max(const struct gb_origin_queue *queue)
{
    const unsigned shared = gb_limits_shared_slots(queue->loop->limits);
    return shared - shared / 8;
}

/* Returns the reserve, which is the largest possible margin. */
static unsigned count_reserve(const struct gb_origin_queue *queue)
{
    return count_running(queue) / RUNNING_PER_RESERVED;
}

static unsigned margin_of(const struct gb_origin_queue *queue, const struct gb_origin_route *route)
{
    (void)pthread_mutex_lock(&queue->share->lock);
    const unsigned margin =
        gb_origin_routes_margin(&queue->share->routes, route, count_reserve(queue));
    (void)pthread_mutex_unlock(&queue->share->lock);
    return margin;
}

/* Returns the resource that is short for a transfer of `bytes` plus `margin` average ones. */
static enum gb_origin_shortage check_margin_locked(const struct gb_origin_queue *queue,
                                                   uint64_t bytes, unsigned margin)
{
    const struct gb_origin_share *share = queue->share;
    const uint64_t transfers = share->bytes[GB_ORIGIN_MEMORY_TRANSFERS];
    const uint64_t running = count_running(queue);
    const enum gb_origin_shortage shortage = check_connections(queue, running + 1 + margin);
    const uint64_t each = gb_max(bytes, transfers / gb_max(running, 1));
    const uint64_t pool =
        pool_for(share->bytes[GB_ORIGIN_MEMORY_CLIENTS], transfers + bytes + margin * each);
    return shortage != GB_ORIGIN_SHORT_OF_NOTHING || gb_loop_grow_pool(queue->loop, pool)
               ? shortage
               : GB_ORIGIN_SHORT_OF_MEMORY;
}

/* Returns whether --origin-connections allows the queue entry, which may be NULL, a transfer. */
static bool is_place_free(const struct gb_origin_queue *queue,
                          const struct gb_origin_queue_entry *queue_entry)
{
    if (queue_entry != NULL && queue_entry->has_place &&
        queue_entry->state != GB_ORIGIN_QUEUE_ENTRY_WAITING) {
        return queue->running < queue->terms.running_max;
    }
    return queue->running + queue->kept_places < queue->terms.running_max;
}

/* Takes the reservation for a transfer of `bytes`, and for a connection unless an idle one already
 * has a reservation. Returns the resource that is short, if any. Every loop may have one
 * connection, whatever the limits. */
static enum gb_origin_shortage take_reservation(struct gb_origin_queue *queue,
                                                struct gb_origin_queue_entry *queue_entry,
                                                unsigned margin, uint64_t bytes)
{
    struct gb_origin_share *share = queue->share;
    if (!is_place_free(queue, queue_entry)) {
        return GB_ORIGIN_SHORT_OF_TRANSFERS;
    }
    const bool connects = queue->running == queue->connections;
    enum gb_origin_shortage shortage = GB_ORIGIN_SHORT_OF_NOTHING;
    bytes += connects && queue->connections >= queue->idle_max ? queue->terms.bytes : 0;
    (void)pthread_mutex_lock(&share->lock);
    if (connects && queue->connections > 0) {
        shortage = check_connections(queue, share->connections + 1);
    }
    if (shortage == GB_ORIGIN_SHORT_OF_NOTHING && margin > 0 && queue->connections > 0) {
        shortage = check_margin_locked(queue, bytes, margin);
    }
    if (shortage == GB_ORIGIN_SHORT_OF_NOTHING &&
        (should_yield(queue, margin) ||
         !take_locked(share, queue->loop, GB_ORIGIN_MEMORY_TRANSFERS, bytes, bytes))) {
        shortage = GB_ORIGIN_SHORT_OF_MEMORY;
    }
    if (shortage == GB_ORIGIN_SHORT_OF_NOTHING && queue_entry != NULL) {
        gb_origin_routes_begin(&share->routes, &queue_entry->route);
    }
    if (connects && shortage == GB_ORIGIN_SHORT_OF_NOTHING) {
        share->connections++;
    }
    (void)pthread_mutex_unlock(&share->lock);
    if (shortage == GB_ORIGIN_SHORT_OF_NOTHING) {
        if (connects) {
            queue->connections++;
        }
        queue->running++;
        publish_counts(queue);
    }
    return shortage;
}

/* Releases `bytes`, and the reservation of the connections that libcurl no longer keeps. */
static void release_reservation(struct gb_origin_queue *queue, uint64_t bytes)
{
    const unsigned kept = queue->running + queue->idle_max;
    const unsigned closed = queue->connections - (unsigned)gb_min(queue->connections, kept);
    if (closed > 0) {
        queue->connections -= closed;
        (void)pthread_mutex_lock(&queue->share->lock);
        queue->share->connections -= closed;
        (void)pthread_mutex_unlock(&queue->share->lock);
    }
    gb_origin_share_give(queue->share, queue->loop, GB_ORIGIN_MEMORY_TRANSFERS,
                         bytes + closed * queue->terms.bytes);
}

static void report_shortage(struct gb_origin_queue *queue, enum gb_origin_shortage shortage)
{
    if (shortage == GB_ORIGIN_SHORT_OF_MEMORY || shortage == GB_ORIGIN_SHORT_OF_SOCKET_MEMORY) {
        gb_metrics_add(queue->loop->metrics, GB_METRICS_waits_bytes, 1);
        gb_loop_report_limit(queue->loop, GB_LIMITS_MEMORY);
    } else if (shortage != GB_ORIGIN_SHORT_OF_TRANSFERS) {
        gb_loop_report_limit(queue->loop, shortage == GB_ORIGIN_SHORT_OF_DESCRIPTORS
                                              ? GB_LIMITS_FILES
                                              : GB_LIMITS_CONNECTIONS);
    }
}

/* ---- event streams -------------------------------------------------------------------------- */

/* *Event streams* are responses that may never end. Returns how many transfers must be possible
 * with so many of them: the streams, the largest margin, and the request that has that margin. */
static unsigned with_reserve(unsigned event_streams)
{
    return event_streams + event_streams / RUNNING_PER_RESERVED + 1;
}

/* Returns what one more event stream would lack. Other transfers end, so they do not count. */
static enum gb_origin_shortage check_event_stream_locked(const struct gb_origin_queue *queue)
{
    const struct gb_origin_share *share = queue->share;
    const unsigned needed = with_reserve(share->event_streams + 1);
    if (with_reserve(queue->event_streams + 1) > queue->terms.running_max) {
        return GB_ORIGIN_SHORT_OF_TRANSFERS;
    }
    if (needed > clients_max(queue)) {
        return GB_ORIGIN_SHORT_OF_CONNECTIONS;
    }
    /* Add 1/16 to the average, which is too low: some connections need no memory of the pool, and
     * other responses may have longer headers than an event stream. */
    const uint64_t running = gb_max(count_running(queue), 1);
    const uint64_t transfer_bytes = share->bytes[GB_ORIGIN_MEMORY_TRANSFERS] / running / 16 * 17;
    const uint64_t client_bytes =
        share->bytes[GB_ORIGIN_MEMORY_CLIENTS] / gb_max(share->clients, 1);
    if (!gb_loop_grow_pool(queue->loop, pool_for(needed * client_bytes, needed * transfer_bytes))) {
        return GB_ORIGIN_SHORT_OF_MEMORY;
    }
    return check_connections(queue, needed);
}

bool gb_origin_queue_begin_event_stream(struct gb_origin_queue *queue)
{
    struct gb_origin_share *share = queue->share;
    (void)pthread_mutex_lock(&share->lock);
    const enum gb_origin_shortage shortage = check_event_stream_locked(queue);
    if (shortage == GB_ORIGIN_SHORT_OF_NOTHING) {
        share->event_streams++;
        queue->event_streams++;
    }
    (void)pthread_mutex_unlock(&share->lock);
    if (shortage != GB_ORIGIN_SHORT_OF_NOTHING) {
        report_shortage(queue, shortage);
    }
    return shortage == GB_ORIGIN_SHORT_OF_NOTHING;
}

void gb_origin_queue_end_event_stream(struct gb_origin_queue *queue)
{
    GB_ASSERT(queue->event_streams > 0);
    queue->event_streams--;
    (void)pthread_mutex_lock(&queue->share->lock);
    queue->share->event_streams--;
    (void)pthread_mutex_unlock(&queue->share->lock);
}

/* ---- the queue ------------------------------------------------------------------------------ */

static void arm_review(struct gb_origin_queue *queue, int64_t delay_ms)
{
    const int64_t at_ms = queue->loop->now_ms + delay_ms;
    if (!TAILQ_EMPTY(&queue->paused) &&
        (!gb_wheel_is_armed(&queue->review) || queue->review.at_ms > at_ms)) {
        gb_loop_arm(queue->loop, &queue->review, at_ms);
    }
}

static void on_retry(struct gb_retry *retry);

static void count_waiting(struct gb_origin_queue *queue, unsigned waiting)
{
    atomic_fetch_add_explicit(&queue->share->waiting, waiting - queue->waiting,
                              memory_order_relaxed);
    atomic_store_explicit(&queue->share->loops[queue->loop->number].waiting, waiting,
                          memory_order_relaxed);
    queue->waiting = waiting;
    queue->candidates.best = NULL;
    if (waiting > 0) {
        gb_retry_join(queue->loop, &queue->retry, on_retry);
    } else {
        gb_retry_leave(queue->loop, &queue->retry);
    }
    gb_retry_notify(queue->loop); /* another loop may have yielded to this one */
}

static void dequeue(struct gb_origin_queue_entry *queue_entry,
                    enum gb_origin_queue_entry_state state)
{
    struct gb_origin_queue *queue = queue_entry->queue;
    GB_DEV_ASSERT(queue_entry->state == GB_ORIGIN_QUEUE_ENTRY_WAITING);
    TAILQ_REMOVE(&queue->lanes[queue_entry->lane % GB_ORIGIN_QUEUE_LANES], queue_entry, link);
    count_waiting(queue, queue->waiting - 1);
    queue_entry->state = state;
}

/* Finds the entry whose turn it is, and the first with the smallest margin. The result is reused
 * until the lanes change or a transfer starts or ends, which `changes` counts. */
static struct gb_origin_candidates find_candidates(struct gb_origin_queue *queue)
{
    struct gb_origin_candidates found = {.margin = UINT_MAX};
    const unsigned reserve = count_reserve(queue);
    (void)pthread_mutex_lock(&queue->share->lock);
    found.changes = 2 * queue->share->routes.started - queue->share->routes.running;
    if (queue->candidates.best != NULL && queue->candidates.changes == found.changes) {
        (void)pthread_mutex_unlock(&queue->share->lock);
        return queue->candidates;
    }
    for (unsigned i = 0; i < GB_ORIGIN_QUEUE_LANES; i++) {
        struct gb_origin_queue_entry *queue_entry =
            TAILQ_FIRST(&queue->lanes[(queue->next_lane + i) % GB_ORIGIN_QUEUE_LANES]);
        found.in_turn = found.in_turn != NULL ? found.in_turn : queue_entry;
        for (; queue_entry != NULL && found.margin > 0;
             queue_entry = TAILQ_NEXT(queue_entry, link)) {
            const unsigned margin =
                gb_origin_routes_margin(&queue->share->routes, &queue_entry->route, reserve);
            if (margin < found.margin) {
                found.margin = margin;
                found.best = queue_entry;
            }
        }
    }
    (void)pthread_mutex_unlock(&queue->share->lock);
    GB_ASSERT(found.best != NULL && found.in_turn != NULL);
    queue->candidates = found;
    return found;
}

/* Calls waiting entries for as long as their reservations can be taken. With `by_turn`, the first
 * call goes to the lane whose turn it is, unless an entry with a margin of 0 is waiting. */
static void call_queue_entries(struct gb_origin_queue *queue, bool by_turn)
{
    for (; queue->waiting > 0; by_turn = false) {
        const struct gb_origin_candidates found = find_candidates(queue);
        struct gb_origin_queue_entry *queue_entry =
            by_turn && found.margin > 0 ? found.in_turn : found.best;
        publish_margin(queue, found.margin);
        const enum gb_origin_shortage shortage =
            take_reservation(queue, queue_entry, found.margin, queue_entry->reservation_bytes);
        if (shortage != GB_ORIGIN_SHORT_OF_NOTHING) {
            queue->shortage = shortage;
            return;
        }
        if (queue_entry == found.in_turn) {
            queue->next_lane = (queue_entry->lane + 1) % GB_ORIGIN_QUEUE_LANES;
        }
        dequeue(queue_entry, GB_ORIGIN_QUEUE_ENTRY_CALLED);
        gb_loop_arm(queue->loop, &queue_entry->deadline, queue->loop->now_ms + CALL_MS);
        queue_entry->wake(queue_entry->arg);
    }
}

static void on_retry(struct gb_retry *retry)
{
    call_queue_entries(GB_CONTAINER_OF(retry, struct gb_origin_queue, retry), false);
}

void gb_origin_queue_leave(struct gb_origin_queue *queue, const struct gb_origin_route *route,
                           uint64_t bytes)
{
    GB_ASSERT(queue->running > 0);
    (void)pthread_mutex_lock(&queue->share->lock);
    const bool was_quick = route->number > 0 && gb_origin_routes_end(&queue->share->routes, route);
    (void)pthread_mutex_unlock(&queue->share->lock);
    queue->running--;
    queue->candidates.best = NULL;
    release_reservation(queue, bytes);
    publish_counts(queue);
    gb_retry_notify(queue->loop);
    call_queue_entries(queue, !was_quick);
}

/* Returns the longest pause that may be closed, or NULL. A transfer is not closed in favour of
 * entries whose margin is larger than its own. */
static struct gb_origin_pause *find_closable(struct gb_origin_queue *queue)
{
    unsigned margin = count_reserve(queue);
    for (unsigned i = 0; i < queue->loop->context->loop_count; i++) {
        margin = (unsigned)gb_min(margin, waiting_margin(queue->share, i));
    }
    struct gb_origin_pause *pause = TAILQ_FIRST(&queue->paused);
    while (pause != NULL && pause->route->number > 0 && margin_of(queue, pause->route) < margin) {
        pause = TAILQ_NEXT(pause, link);
    }
    return pause != NULL && pause->since_ms + PAUSE_MIN_MS <= queue->loop->now_ms ? pause : NULL;
}

/* Closes one paused transfer for each waiting entry, divided evenly among the loops. */
static void on_review(struct gb_deadline *review)
{
    struct gb_origin_queue *queue = GB_CONTAINER_OF(review, struct gb_origin_queue, review);
    const unsigned loops = queue->loop->context->loop_count;
    const unsigned waiting = atomic_load_explicit(&queue->share->waiting, memory_order_relaxed);
    for (unsigned count = (waiting + loops - 1) / loops; count > 0; count--) {
        struct gb_origin_pause *pause = find_closable(queue);
        if (pause == NULL) {
            break;
        }
        void (*close)(struct gb_origin_pause *) = pause->close;
        gb_origin_queue_end_pause(queue, pause);
        close(pause);
    }
    arm_review(queue, REVIEW_MS);
}

void gb_origin_queue_begin_pause(struct gb_origin_queue *queue, struct gb_origin_pause *pause,
                                 const struct gb_origin_route *route,
                                 void (*close)(struct gb_origin_pause *pause))
{
    if (pause->close == NULL) {
        pause->close = close;
        pause->route = route;
        pause->since_ms = queue->loop->now_ms;
        TAILQ_INSERT_TAIL(&queue->paused, pause, link);
        arm_review(queue, REVIEW_MS);
    }
}

void gb_origin_queue_end_pause(struct gb_origin_queue *queue, struct gb_origin_pause *pause)
{
    if (pause->close != NULL) {
        pause->close = NULL;
        TAILQ_REMOVE(&queue->paused, pause, link);
    }
}

/* ---- queue entries --------------------------------------------------------------------------- */

const char *gb_origin_shortage_text(enum gb_origin_shortage shortage)
{
    switch (shortage) {
    case GB_ORIGIN_SHORT_OF_DESCRIPTORS:
        return "out of file descriptors for requests to the origin; raise the open-file limit";
    case GB_ORIGIN_SHORT_OF_SOCKET_MEMORY:
        return "out of socket memory for requests to the origin";
    case GB_ORIGIN_SHORT_OF_TRANSFERS:
        return "all connections to the origin are in use; see --origin-connections";
    case GB_ORIGIN_SHORT_OF_CONNECTIONS:
        return "too many connections are waiting for the origin; see --connections";
    case GB_ORIGIN_SHORT_OF_LOGINS:
        return "too many logins at once; try again, or see --origin-connections and --memory";
    default:
        return "out of memory for requests to the origin; see --memory";
    }
}

/* Records and logs why the queue entry's request waits or is refused. */
static void note_shortage(struct gb_origin_queue *queue, struct gb_origin_queue_entry *queue_entry,
                          enum gb_origin_shortage shortage)
{
    queue_entry->shortage = shortage;
    report_shortage(queue, shortage);
}

int gb_origin_queue_admit_client(struct gb_origin_queue *queue,
                                 struct gb_origin_queue_entry *queue_entry)
{
    struct gb_origin_share *share = queue->share;
    enum gb_origin_shortage shortage = GB_ORIGIN_SHORT_OF_NOTHING;
    if (queue_entry->queue != NULL) {
        return GOBLIN_OK;
    }
    (void)pthread_mutex_lock(&share->lock);
    if (share->clients >= clients_max(queue)) {
        shortage = GB_ORIGIN_SHORT_OF_CONNECTIONS;
    } else if (!take_locked(share, queue->loop, GB_ORIGIN_MEMORY_CLIENTS,
                            queue_entry->held_bytes + queue_entry->request_bytes,
                            queue_entry->request_bytes)) {
        shortage = GB_ORIGIN_SHORT_OF_MEMORY;
    } else {
        share->clients++;
        queue_entry->queue = queue;
    }
    (void)pthread_mutex_unlock(&share->lock);
    if (queue_entry->queue == NULL) {
        note_shortage(queue, queue_entry, shortage);
    }
    return queue_entry->queue != NULL ? GOBLIN_OK : -EBUSY;
}

/* Ends a wait at its timeout, or takes back a reservation that the request has not used. */
static void on_deadline(struct gb_deadline *deadline)
{
    struct gb_origin_queue_entry *queue_entry =
        GB_CONTAINER_OF(deadline, struct gb_origin_queue_entry, deadline);
    if (queue_entry->state == GB_ORIGIN_QUEUE_ENTRY_WAITING) {
        dequeue(queue_entry, GB_ORIGIN_QUEUE_ENTRY_EXPIRED);
        queue_entry->wake(queue_entry->arg);
    } else {
        queue_entry->state = GB_ORIGIN_QUEUE_ENTRY_USED;
        gb_origin_queue_leave(queue_entry->queue, &queue_entry->route,
                              queue_entry->reservation_bytes);
    }
}

static bool is_lane_empty(const struct gb_origin_queue *queue,
                          const struct gb_origin_queue_entry *queue_entry)
{
    return TAILQ_EMPTY(&queue->lanes[queue_entry->lane % GB_ORIGIN_QUEUE_LANES]);
}

/* Returns whether a new entry is refused, because 1/16 more clients would exceed their connections
 * or memory. In an empty lane the test is 1/32, so that one client or route cannot fill the queue
 * for all. The last 1/32 is left for requests that need not wait. */
static bool is_full(struct gb_origin_queue *queue, const struct gb_origin_queue_entry *queue_entry)
{
    struct gb_origin_share *share = queue->share;
    if (queue_entry->state != GB_ORIGIN_QUEUE_ENTRY_NEW) {
        return false;
    }
    const unsigned parts = is_lane_empty(queue, queue_entry) ? 2 * HEADROOM_PARTS : HEADROOM_PARTS;
    (void)pthread_mutex_lock(&share->lock);
    const unsigned count = share->clients + share->clients / parts;
    const uint64_t pool = pool_with_headroom(share, parts);
    (void)pthread_mutex_unlock(&share->lock);
    return count > clients_max(queue) || !gb_loop_grow_pool(queue->loop, pool);
}

/* Puts the queue entry at the end of its lane, unless it is refused. */
static int enqueue(struct gb_origin_queue *queue, struct gb_origin_queue_entry *queue_entry,
                   unsigned margin, uint64_t bytes)
{
    if (is_full(queue, queue_entry)) {
        return -EBUSY;
    }
    if (queue_entry->until_ms == 0) {
        queue_entry->until_ms = queue->loop->now_ms + queue->terms.timeout_ms;
    }
    queue_entry->state = GB_ORIGIN_QUEUE_ENTRY_WAITING;
    queue_entry->reservation_bytes = bytes;
    queue_entry->deadline.fire = on_deadline;
    TAILQ_INSERT_TAIL(&queue->lanes[queue_entry->lane % GB_ORIGIN_QUEUE_LANES], queue_entry, link);
    publish_margin(queue,
                   (unsigned)gb_min(margin, waiting_margin(queue->share, queue->loop->number)));
    count_waiting(queue, queue->waiting + 1);
    gb_loop_arm(queue->loop, &queue_entry->deadline, queue_entry->until_ms);
    arm_review(queue, 0);
    return -EAGAIN;
}

int gb_origin_queue_enter(struct gb_origin_queue *queue, struct gb_origin_queue_entry *queue_entry,
                          uint64_t *bytes)
{
    if (queue_entry == NULL) {
        return atomic_load_explicit(&queue->share->waiting, memory_order_relaxed) == 0 &&
                       take_reservation(queue, NULL, count_reserve(queue), *bytes) ==
                           GB_ORIGIN_SHORT_OF_NOTHING
                   ? GOBLIN_OK
                   : -EBUSY;
    }
    GB_DEV_ASSERT(queue_entry->queue == queue);
    const enum gb_origin_queue_entry_state state = queue_entry->state;
    if (state == GB_ORIGIN_QUEUE_ENTRY_WAITING) {
        return -EAGAIN;
    }
    if (state == GB_ORIGIN_QUEUE_ENTRY_CALLED) {
        gb_wheel_drop(&queue->loop->wheel, &queue_entry->deadline);
        *bytes = queue_entry->reservation_bytes;
    } else if (state != GB_ORIGIN_QUEUE_ENTRY_EXPIRED) {
        const unsigned margin = margin_of(queue, &queue_entry->route);
        enum gb_origin_shortage shortage = queue->shortage;
        const bool is_first = margin < waiting_margin(queue->share, queue->loop->number);
        if (is_first || queue_entry->has_place) {
            shortage = take_reservation(queue, queue_entry, margin, *bytes);
        }
        if (shortage != GB_ORIGIN_SHORT_OF_NOTHING) {
            queue->shortage = shortage;
            note_shortage(queue, queue_entry, shortage);
            return enqueue(queue, queue_entry, margin, *bytes);
        }
    }
    queue_entry->state = GB_ORIGIN_QUEUE_ENTRY_USED;
    queue_entry->until_ms = 0;
    return state == GB_ORIGIN_QUEUE_ENTRY_EXPIRED ? -EBUSY : GOBLIN_OK;
}

void gb_origin_queue_entry_cancel(struct gb_origin_queue_entry *queue_entry)
{
    const enum gb_origin_queue_entry_state state = queue_entry->state;
    if (state == GB_ORIGIN_QUEUE_ENTRY_NEW) {
        return;
    }
    gb_wheel_drop(&queue_entry->queue->loop->wheel, &queue_entry->deadline);
    if (state == GB_ORIGIN_QUEUE_ENTRY_WAITING) {
        dequeue(queue_entry, GB_ORIGIN_QUEUE_ENTRY_USED);
    }
    queue_entry->state = GB_ORIGIN_QUEUE_ENTRY_USED;
    queue_entry->until_ms = 0;
    if (state == GB_ORIGIN_QUEUE_ENTRY_CALLED) {
        gb_origin_queue_leave(queue_entry->queue, &queue_entry->route,
                              queue_entry->reservation_bytes);
    }
}

void gb_origin_queue_entry_fini(struct gb_origin_queue_entry *queue_entry)
{
    struct gb_origin_queue *queue = queue_entry->queue;
    if (queue == NULL) {
        return;
    }
    gb_origin_queue_entry_cancel(queue_entry);
    (void)pthread_mutex_lock(&queue->share->lock);
    queue->share->clients--;
    uncount_locked(queue->share, queue->loop, GB_ORIGIN_MEMORY_CLIENTS,
                   queue_entry->held_bytes + queue_entry->request_bytes);
    (void)pthread_mutex_unlock(&queue->share->lock);
    gb_loop_give_fixed(queue->loop, queue_entry->request_bytes);
    queue_entry->queue = NULL;
}

/* ---- the admission queue --------------------------------------------------------------------- */

/* Idle connections get less memory in a small server, and a quarter of the descriptors. */
void gb_origin_queue_init(struct gb_origin_queue *queue, struct gb_origin_share *share,
                          struct gb_loop *loop, CURLM *multi, struct gb_origin_terms terms)
{
    const struct gb_limits_options *set = &loop->limits->set;
    const uint64_t affordable =
        gb_min((gb_min(gb_limits_share(loop->limits, GB_SHARE_ORIGIN_IDLE), IDLE_BYTES_MAX) +
                set->origin_idle_bytes) /
                   terms.bytes,
               set->origin_descriptors / 4 / terms.descriptors);
    GB_ASSERT(loop->context->loop_count <= GB_ORIGIN_QUEUE_LOOPS_MAX);
    *queue = (struct gb_origin_queue){
        .share = share,
        .loop = loop,
        .multi = multi,
        .terms = terms,
        .idle_max = (unsigned)gb_max(affordable / loop->context->loop_count, 1),
        .review.fire = on_review,
    };
    for (unsigned i = 0; i < GB_ORIGIN_QUEUE_LANES; i++) {
        TAILQ_INIT(&queue->lanes[i]);
    }
    TAILQ_INIT(&queue->paused);
}

void gb_origin_queue_fini(struct gb_origin_queue *queue)
{
    GB_ASSERT(queue->running == 0 && queue->waiting == 0 && TAILQ_EMPTY(&queue->paused));
    gb_wheel_drop(&queue->loop->wheel, &queue->review);
}
