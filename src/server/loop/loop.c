/*
 * The core of an event loop: wait queues, posts, the timer, the work before each sleep, and the
 * loop's start and stop.
 *
 * Callbacks mostly just record work, such as output to flush or a reader to poll. before_sleep then
 * does that work once per iteration, in a batch. If any remains, it starts libuv's idle handle,
 * which makes the next poll return at once.
 */
#include "server/loop/loop.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/thread.h"
#include "server/loop/account.h"
#include "server/loop/log.h"
#include "server/loop/loop_internal.h"
#include "server/loop/protocol.h"
#include "server/util/metrics.h"

#define TICK_MAX_MS      500
#define TICK_TEST_MS     20 /* for a test's clock, which can jump at any time */
/* Maximum passes of polling the reader and flushing output in one iteration. */
#define FLUSH_PASSES_MAX 4
#define REREADS_MIN      4u

int64_t gb_loop_read_wall_ms(const struct gb_loop *loop)
{
    const struct gb_loop_options *options = &loop->internal->options;
    return options->wall_clock != NULL ? options->wall_clock(options->wall_clock_arg)
                                       : gb_wall_ms();
}

void gb_loop_update_time(struct gb_loop *loop)
{
    const struct gb_loop_options *options = &loop->internal->options;
    int64_t now_ms =
        options->clock != NULL ? options->clock(options->clock_arg) : (int64_t)uv_now(&loop->uv);
    int64_t uv_ms = (int64_t)uv_now(&loop->uv);
    /* Read the wall clock only if time has advanced since the last call. */
    if (loop->internal->clocks_read_ms == uv_ms && loop->now_ms == now_ms) {
        return;
    }
    loop->internal->clocks_read_ms = uv_ms;
    loop->now_ms = now_ms;
    loop->wall_ms = gb_loop_read_wall_ms(loop);
}

/* ---- wait queues ---------------------------------------------------------------------------- */

static void init_queue(struct gb_wait_queue *queue, struct gb_loop *loop, _Atomic unsigned *total)
{
    queue->head.next = queue->head.prev = &queue->head;
    queue->woken = NULL;
    queue->total = total;
    queue->loop = loop;
}

void gb_loop_wait(struct gb_wait_queue *queue, struct gb_waiter *waiter)
{
    GB_ASSERT(waiter->next == NULL);
    bool first = queue->woken == waiter;
    struct gb_waiter *before = first ? &queue->head : queue->head.prev;
    if (first) {
        queue->woken = NULL;
    }
    waiter->prev = before;
    waiter->next = before->next;
    before->next->prev = waiter;
    before->next = waiter;
    if (queue->total != NULL) {
        /* Pairs with gb_loop_give_bytes: either that function sees this waiter, or the waiter,
         * which retries once more before the loop sleeps, sees the returned bytes. */
        atomic_fetch_add(queue->total, 1);
        if (!first) {
            atomic_store(&queue->loop->internal->wake_bytes, true);
        }
    }
}

static void unlink_waiter(struct gb_wait_queue *queue, struct gb_waiter *waiter)
{
    GB_DEV_ASSERT(waiter->prev->next == waiter && waiter->next->prev == waiter);
    waiter->prev->next = waiter->next;
    waiter->next->prev = waiter->prev;
    waiter->next = waiter->prev = NULL;
    if (queue->total != NULL) {
        atomic_fetch_sub(queue->total, 1);
    }
}

void gb_loop_leave(struct gb_wait_queue *queue, struct gb_waiter *waiter)
{
    if (queue->woken == waiter) {
        queue->woken = NULL;
    }
    if (waiter->next != NULL) {
        unlink_waiter(queue, waiter);
    }
}

/* Wakes waiters in order, until one queues itself again because the resource is still short. */
static void wake_queue(struct gb_wait_queue *queue)
{
    /* A waiter is out of the queue while it retries. Keep `total` above zero meanwhile, so that
     * bytes returned by another thread still cause a wake-up. */
    bool counted = queue->total != NULL && queue->head.next != &queue->head;
    if (counted) {
        atomic_fetch_add(queue->total, 1);
    }
    while (queue->woken == NULL && queue->head.next != &queue->head) {
        struct gb_waiter *waiter = queue->head.next;
        unlink_waiter(queue, waiter);
        queue->woken = waiter;
        waiter->wake(waiter);
        /* gb_loop_wait and gb_loop_leave clear `on_async` when called for this waiter. */
        if (queue->woken != waiter) {
            break;
        }
        queue->woken = NULL;
    }
    if (counted) {
        atomic_fetch_sub(queue->total, 1);
    }
}

void gb_loop_wake(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    (void)pthread_mutex_lock(&internal->posts_lock);
    if (!internal->ended) {
        (void)uv_async_send(&internal->async);
    }
    (void)pthread_mutex_unlock(&internal->posts_lock);
}

void gb_loop_give_bytes(struct gb_loop *loop, uint64_t bytes)
{
    if (bytes == 0) {
        return;
    }
    gb_limits_give(loop->limits, bytes);
    gb_retry_notify(loop);
    if (atomic_load(&loop->limits->waiters) == 0) {
        return;
    }
    for (unsigned i = 0; i < loop->context->loop_count; i++) {
        struct gb_loop *other = loop->context->loops[i];
        if (!atomic_exchange(&other->internal->wake_bytes, true) && other != loop) {
            gb_loop_wake(other);
        }
    }
}

bool gb_loop_has_reads(const struct gb_loop *loop)
{
    return loop->internal->reads > 0 || loop->internal->poll_due;
}

/* Returns how many downloads the reader's buffers can keep at full speed. */
static unsigned downloads_max(const struct gb_loop *loop)
{
    return (unsigned)gb_max(loop->internal->options.reader.buffers / GB_LOOP_READ_AHEAD, 1);
}

bool gb_loop_is_reader_crowded(const struct gb_loop *loop)
{
    return loop->internal->reads > (int)downloads_max(loop) ||
           loop->reread_queue.head.next != &loop->reread_queue.head;
}

bool gb_loop_begin_reread(struct gb_loop *loop, struct gb_waiter *waiter)
{
    const struct gb_wait_queue *queue = &loop->reread_queue;
    const bool would_overtake = queue->head.next != &queue->head && queue->woken != waiter;
    if (would_overtake || loop->internal->rereads >= gb_max(downloads_max(loop), REREADS_MIN)) {
        if (would_overtake && loop->internal->rereads == 0) {
            loop->internal->poll_due = true;
        }
        gb_loop_wait(&loop->reread_queue, waiter);
        return false;
    }
    loop->internal->rereads++;
    return true;
}

void gb_loop_end_reread(struct gb_loop *loop)
{
    GB_DEV_ASSERT(loop->internal->rereads > 0);
    loop->internal->rereads--;
    if (loop->reread_queue.head.next != &loop->reread_queue.head) {
        loop->internal->poll_due = true;
    }
}

void gb_loop_request_ended(struct gb_loop *loop)
{
    /* The request's slot is free only after on_done has returned, so the queue is woken by the next
     * poll of the reader, before the loop sleeps. */
    if (loop->reader_queue.head.next != &loop->reader_queue.head) {
        loop->internal->poll_due = true;
    }
}

void gb_loop_schedule_poll(struct gb_loop *loop)
{
    loop->internal->poll_due = true;
}

/* ---- posts and hooks ----------------------------------------------------------------------- */

void gb_loop_post(struct gb_loop *loop, struct gb_post *post)
{
    struct gb_loop_internal *internal = loop->internal;
    post->next = NULL;
    (void)pthread_mutex_lock(&internal->posts_lock);
    GB_ASSERT(!internal->ended);
    *internal->posts_last = post;
    internal->posts_last = &post->next;
    (void)uv_async_send(&internal->async);
    (void)pthread_mutex_unlock(&internal->posts_lock);
}

void gb_loop_defer(struct gb_loop *loop, struct gb_post *post)
{
    post->next = loop->internal->deferred;
    loop->internal->deferred = post;
}

static void run_deferred(struct gb_loop *loop)
{
    while (loop->internal->deferred != NULL) {
        struct gb_post *post = loop->internal->deferred;
        loop->internal->deferred = post->next;
        post->next = NULL;
        post->run(post);
    }
}

static void run_posts(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    (void)pthread_mutex_lock(&internal->posts_lock);
    struct gb_post *post = internal->posts;
    internal->posts = NULL;
    internal->posts_last = &internal->posts;
    (void)pthread_mutex_unlock(&internal->posts_lock);
    while (post != NULL) {
        struct gb_post *next = post->next;
        post->next = NULL;
        post->run(post);
        post = next;
    }
}

void gb_loop_add_hook(struct gb_loop *loop, struct gb_hook *hook)
{
    hook->next = loop->internal->hooks;
    loop->internal->hooks = hook;
}

static void run_hooks(struct gb_loop *loop)
{
    for (struct gb_hook *hook = loop->internal->hooks; hook != NULL; hook = hook->next) {
        hook->run(hook);
    }
}

/* ---- deadlines ----------------------------------------------------------------------------- */

static void set_timer(struct gb_loop *loop);

static void on_timer(uv_timer_t *timer)
{
    struct gb_loop *loop = timer->data;
    loop->internal->tick_ms = INT64_MAX;
    gb_loop_update_time(loop);
    (void)gb_wheel_turn(&loop->wheel, loop->now_ms);
    set_timer(loop);
}

/* Sets the libuv timer for the wheel's next deadline, unless it is already set to fire earlier. */
static void set_timer(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    if (loop->wheel.armed == 0 || internal->handles_closed) {
        return;
    }
    int64_t max_delay_ms = internal->options.clock != NULL ? TICK_TEST_MS : TICK_MAX_MS;
    int64_t at_ms = gb_wheel_soonest_ms(&loop->wheel, max_delay_ms);
    if (at_ms >= internal->tick_ms) {
        return;
    }
    internal->tick_ms = at_ms;
    int64_t delay_ms = at_ms > loop->now_ms ? at_ms - loop->now_ms : 1;
    delay_ms = delay_ms < max_delay_ms ? delay_ms : max_delay_ms;
    (void)uv_timer_start(&internal->tick, on_timer, (uint64_t)delay_ms, 0);
}

void gb_loop_arm(struct gb_loop *loop, struct gb_deadline *deadline, int64_t at_ms)
{
    if (loop->wheel.armed == 0) {
        (void)gb_wheel_turn(&loop->wheel, loop->now_ms); /* fires nothing; only advances the time */
    }
    gb_wheel_arm(&loop->wheel, deadline, at_ms);
    if (deadline->at_ms < loop->internal->tick_ms) {
        set_timer(loop);
    }
}

/* ---- iterations ----------------------------------------------------------------------------- */

/* Delivers the reader's completed reads, then retries the reads that were waiting. */
static void poll_reader(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    internal->poll_due = false;
    int n = goblin_poll(loop->reader, 0);
    internal->reads = n;
    if (n < 0) {
        const struct gb_log_field field[] = {GB_LOG_TEXT("error", goblin_strerror(n))};
        gb_log_event(loop->log, GOBLIN_LOG_ERROR, "reader failed", field, 1);
    }
    wake_queue(&loop->reader_queue);
    wake_queue(&loop->reread_queue);
}

/* Does the work that this iteration's callbacks have left for the end. */
static void finish_iteration(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    run_deferred(loop);
    if (atomic_exchange(&internal->wake_bytes, false)) {
        wake_queue(&loop->edit_queue);
        wake_queue(&loop->input_queue);
        wake_queue(&loop->memory_queue);
    }
    gb_retry_run(loop);
    /* Writing output frees reader buffers, and polling the reader produces output, so alternate. */
    uint64_t sent_before = gb_metrics_get(loop->metrics, GB_METRICS_bytes_out);
    bool more = internal->options.conns->run_dirty(loop);
    for (int i = 0; i < FLUSH_PASSES_MAX && (internal->poll_due || more); i++) {
        if (internal->poll_due) {
            poll_reader(loop);
        }
        if (gb_metrics_get(loop->metrics, GB_METRICS_bytes_out) - sent_before >
            GB_LOOP_FLUSH_BYTES) {
            break;
        }
        more = internal->options.conns->run_dirty(loop);
    }
    run_hooks(loop); /* last, because a woken waiter can run commands */
    gb_log_flush(loop);
}

/* Runs the ready connections. While this idle callback is active, libuv does not sleep. */
static void on_busy(uv_idle_t *idle)
{
    struct gb_loop *loop = idle->data;
    gb_loop_update_time(loop);
    loop->internal->options.conns->run_ready(loop);
}

/* Closes the loop's own libuv handles, which lets uv_run finish. No post may follow. */
static void close_handles(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    GB_DEV_ASSERT(!internal->handles_closed);
    internal->handles_closed = true;
    (void)pthread_mutex_lock(&internal->posts_lock);
    internal->ended = true;
    GB_ASSERT(internal->posts == NULL);
    (void)pthread_mutex_unlock(&internal->posts_lock);
    if (internal->has_async) {
        uv_close((uv_handle_t *)&internal->async, NULL);
    }
    uv_close((uv_handle_t *)&internal->prepare, NULL);
    uv_close((uv_handle_t *)&internal->check, NULL);
    uv_close((uv_handle_t *)&internal->busy, NULL);
    uv_close((uv_handle_t *)&internal->tick, NULL);
    if (internal->has_completions) {
        uv_close((uv_handle_t *)&internal->completions, NULL);
    }
}

static bool has_posts(struct gb_loop_internal *internal)
{
    (void)pthread_mutex_lock(&internal->posts_lock);
    bool pending = internal->posts != NULL || internal->deferred != NULL;
    (void)pthread_mutex_unlock(&internal->posts_lock);
    return pending;
}

/* Runs in every iteration just before libuv polls. Finishes pending work, then ends the loop or
 * decides whether it may sleep. */
static void before_sleep(uv_prepare_t *prepare)
{
    struct gb_loop *loop = prepare->data;
    struct gb_loop_internal *internal = loop->internal;
    gb_loop_update_time(loop);
    finish_iteration(loop);
    gb_account_settle(loop);
    gb_loop_balance_loan(loop);
    gb_loop_accept_fit_windows(loop);
    /* A stopping loop ends once nothing can call into it any more. */
    if (internal->may_end && atomic_load(&internal->holds) == 0 && !has_posts(internal) &&
        !internal->saving.due && !internal->saving.in_progress) {
        close_handles(loop);
        return;
    }
    /* A due save needs the iteration to end (gb_loop_run), unless one is already in progress. */
    bool may_sleep = internal->options.conns->is_idle(loop) && !internal->poll_due &&
                     internal->deferred == NULL && !atomic_load(&internal->wake_bytes) &&
                     !internal->retries.is_due &&
                     (!internal->saving.due || internal->saving.in_progress);
    if (may_sleep) {
        (void)uv_idle_stop(&internal->busy);
    } else {
        (void)uv_idle_start(&internal->busy, on_busy);
    }
}

/* Runs as soon as all events of a poll have been handled. */
static void after_events(uv_check_t *check)
{
    struct gb_loop *loop = check->data;
    loop->internal->options.conns->send_replies(loop);
}

static void on_async(uv_async_t *async)
{
    struct gb_loop *loop = async->data;
    gb_loop_update_time(loop);
    run_posts(loop);
}

static void on_reader_event(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    struct gb_loop *loop = poll->data;
    gb_loop_update_time(loop);
    poll_reader(loop);
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

/* Polls the reader's eventfd, which signals completed reads. */
static int add_completions(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    int fd = goblin_reader_eventfd(loop->reader);
    int rc = fd;
    if (fd >= 0) {
        rc = uv_poll_init(&loop->uv, &internal->completions, fd);
    }
    if (rc == 0) {
        internal->completions.data = loop;
        internal->has_completions = true;
        rc = uv_poll_start(&internal->completions, UV_READABLE, on_reader_event);
    }
    return rc;
}

static int add_handles(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    (void)uv_prepare_init(&loop->uv, &internal->prepare); /* these four cannot fail */
    (void)uv_check_init(&loop->uv, &internal->check);
    (void)uv_idle_init(&loop->uv, &internal->busy);
    (void)uv_timer_init(&loop->uv, &internal->tick);
    internal->async.data = internal->prepare.data = internal->busy.data = internal->tick.data =
        loop;
    internal->check.data = loop;
    (void)uv_prepare_start(&internal->prepare, before_sleep);
    (void)uv_check_start(&internal->check, after_events);
    int rc = uv_async_init(&loop->uv, &internal->async, on_async);
    internal->has_async = rc == 0;
    if (rc == 0) {
        return add_completions(loop);
    }
    return rc;
}

static void init_fields(struct gb_loop *loop, const struct gb_loop_options *options)
{
    struct gb_loop_internal *internal = loop->internal;
    internal->options = *options;
    internal->posts_last = &internal->posts;
    internal->tick_ms = INT64_MAX;
    internal->spare_fd = -1;
    loop->context = options->context;
    loop->number = options->number;
    loop->store = options->store;
    loop->backend = options->backend;
    loop->work = options->work;
    loop->limits = options->limits;
    loop->log = options->log;
    loop->uv.data = loop;
    init_queue(&loop->memory_queue, loop, &options->limits->waiters);
    init_queue(&loop->input_queue, loop, &options->limits->waiters);
    init_queue(&loop->edit_queue, loop, &options->limits->waiters);
    init_queue(&loop->reader_queue, loop, NULL);
    init_queue(&loop->reread_queue, loop, NULL);
    init_queue(&internal->saving.current, loop, NULL);
    init_queue(&internal->saving.next, loop, NULL);
    TAILQ_INIT(&internal->retries.waiters);
    gb_loop_capacity_init(loop);
    (void)pthread_mutex_init(&internal->posts_lock, NULL);
}

int gb_loop_create(struct gb_loop **out, const struct gb_loop_options *options,
                   struct goblin_error *error)
{
    const char *component = "memory";
    int rc = -ENOMEM;
    struct gb_loop *loop = calloc(1, sizeof(*loop));
    if (loop == NULL) {
        goto fail;
    }
    loop->internal = calloc(1, sizeof(*loop->internal));
    loop->metrics = calloc(1, sizeof(*loop->metrics));
    if (loop->internal == NULL || loop->metrics == NULL) {
        goto free_loop;
    }
    component = "event loop";
    rc = uv_loop_init(&loop->uv);
    if (rc != 0) {
        goto free_loop;
    }
    init_fields(loop, options);
    component = "reader";
    rc = goblin_reader_create(&loop->reader, options->store, &options->reader);
    if (rc < 0) {
        goto close_loop;
    }
    component = "memory";
    rc = options->conns->create(loop);
    if (rc < 0) {
        goto close_loop;
    }
    component = "event loop";
    rc = add_handles(loop);
    if (rc < 0) {
        close_handles(loop);
        (void)uv_run(&loop->uv, UV_RUN_DEFAULT);
        options->conns->destroy(loop);
        goto close_loop;
    }
    uv_update_time(&loop->uv);
    gb_loop_update_time(loop);
    gb_wheel_init(&loop->wheel, loop->now_ms);
    *out = loop;
    return GOBLIN_OK;

close_loop:
    goblin_reader_destroy(loop->reader);
    (void)uv_loop_close(&loop->uv);
free_loop:
    free(loop->internal);
    free(loop->metrics);
    free(loop);
fail:
    gb_explain_set(error, "%s of loop %u: %s", component, options->number, goblin_strerror(rc));
    return rc;
}

void gb_loop_serve(struct gb_loop *loop, const struct gb_protocol *protocol, void *state)
{
    struct gb_loop_internal *internal = loop->internal;
    GB_DEV_ASSERT(!internal->started);
    GB_ASSERT(internal->service_count < GB_LOOP_SERVICES_MAX);
    internal->services[internal->service_count++] = (struct gb_loop_service){protocol, state};
}

static void *run_thread(void *arg)
{
    gb_loop_run(arg);
    return NULL;
}

int gb_loop_start(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    int rc = gb_loop_accept_start(loop);
    if (rc < 0) {
        return rc;
    }
    char name[16];
    (void)snprintf(name, sizeof(name), "goblin-loop-%u", loop->number % 1000);
    rc = gb_thread_start_deep(&internal->thread, name, run_thread, loop);
    internal->started = rc == 0;
    return rc == 0 ? GOBLIN_OK : rc;
}

static struct gb_loop_internal *owner_of(struct gb_post *post, size_t offset)
{
    return (struct gb_loop_internal *)(void *)((char *)post - offset);
}

void *gb_loop_protocol_state(const struct gb_loop *loop, const struct gb_protocol *protocol)
{
    for (unsigned i = 0; i < loop->internal->service_count; i++) {
        if (loop->internal->services[i].protocol == protocol) {
            return loop->internal->services[i].state;
        }
    }
    return NULL;
}

/* Stops accepting, and makes protocols and connections close when idle. May be repeated. */
static void begin_drain(struct gb_loop *loop)
{
    if (loop->draining) {
        return;
    }
    loop->draining = true;
    gb_retry_notify(loop);
    gb_loop_accept_end(loop);
    for (unsigned i = 0; i < loop->internal->service_count; i++) {
        const struct gb_loop_service *service = &loop->internal->services[i];
        if (service->protocol->drain != NULL) {
            service->protocol->drain(loop, service->state);
        }
    }
    loop->internal->options.conns->drain_all(loop);
}

static void drain_posted(struct gb_post *post)
{
    begin_drain(owner_of(post, offsetof(struct gb_loop_internal, drain_post))->async.data);
}

/* Closes all connections and stops the protocols, unless that has been done. */
static void abort_work(struct gb_loop *loop)
{
    if (loop->internal->stopping) {
        return;
    }
    begin_drain(loop);
    loop->internal->options.conns->abort_all(loop);
    for (unsigned i = 0; i < loop->internal->service_count; i++) {
        const struct gb_loop_service *service = &loop->internal->services[i];
        if (service->protocol->stop != NULL) {
            service->protocol->stop(loop, service->state);
        }
    }
    loop->internal->stopping = true;
}

static void stop_posted(struct gb_post *post)
{
    struct gb_loop *loop = owner_of(post, offsetof(struct gb_loop_internal, stop_post))->async.data;
    abort_work(loop);
    loop->internal->may_end = true;
}

static void reload_posted(struct gb_post *post)
{
    struct gb_loop *loop =
        owner_of(post, offsetof(struct gb_loop_internal, reload_post))->async.data;
    (void)atomic_exchange_explicit(&loop->internal->reload_pending, false, memory_order_acq_rel);
    for (unsigned i = 0; i < loop->internal->service_count; i++) {
        const struct gb_loop_service *service = &loop->internal->services[i];
        if (service->protocol->reload != NULL) {
            service->protocol->reload(loop, service->state);
        }
    }
}

void gb_loop_drain(struct gb_loop *loop)
{
    loop->internal->drain_post.run = drain_posted;
    gb_loop_post(loop, &loop->internal->drain_post);
}

void gb_loop_reload(struct gb_loop *loop)
{
    if (!atomic_exchange_explicit(&loop->internal->reload_pending, true, memory_order_acq_rel)) {
        loop->internal->reload_post.run = reload_posted;
        gb_loop_post(loop, &loop->internal->reload_post);
    }
}

static void quiesce_posted(struct gb_post *post)
{
    struct gb_loop *loop =
        owner_of(post, offsetof(struct gb_loop_internal, quiesce_post))->async.data;
    begin_drain(loop);
    uv_sem_post(&loop->internal->quiesced);
}

static void abort_posted(struct gb_post *post)
{
    struct gb_loop *loop =
        owner_of(post, offsetof(struct gb_loop_internal, abort_post))->async.data;
    abort_work(loop);
    uv_sem_post(&loop->internal->quiesced);
}

/* Has the loop call `run`, and waits until that has posted the semaphore `quiesced`. */
static void post_and_wait(struct gb_loop *loop, struct gb_post *post,
                          void (*run)(struct gb_post *post))
{
    struct gb_loop_internal *internal = loop->internal;
    if (!internal->started) {
        return; /* the loop never accepted anything */
    }
    int rc = uv_sem_init(&internal->quiesced, 0);
    GB_ASSERT(rc == 0);
    post->run = run;
    gb_loop_post(loop, post);
    uv_sem_wait(&internal->quiesced);
    uv_sem_destroy(&internal->quiesced);
}

void gb_loop_quiesce(struct gb_loop *loop)
{
    post_and_wait(loop, &loop->internal->quiesce_post, quiesce_posted);
}

void gb_loop_abort(struct gb_loop *loop)
{
    post_and_wait(loop, &loop->internal->abort_post, abort_posted);
}

void gb_loop_stop(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    internal->stop_post.run = stop_posted;
    gb_loop_post(loop, &internal->stop_post);
    if (internal->started) {
        (void)pthread_join(internal->thread, NULL);
        internal->started = false;
    } else {
        (void)uv_run(&loop->uv, UV_RUN_DEFAULT); /* no thread was started; run the stop here */
    }
}

bool gb_loop_is_stopping(const struct gb_loop *loop)
{
    return loop->internal->stopping;
}

void gb_loop_destroy(struct gb_loop *loop)
{
    if (loop == NULL) {
        return;
    }
    GB_DEV_ASSERT(!loop->internal->started && atomic_load(&loop->internal->holds) == 0);
    GB_DEV_ASSERT(loop->internal->released_bytes == 0 && loop->internal->retries.count == 0);
    for (unsigned i = 0; i < loop->internal->service_count; i++) {
        const struct gb_loop_service *service = &loop->internal->services[i];
        if (service->protocol->destroy != NULL) {
            service->protocol->destroy(loop, service->state);
        }
    }
    loop->internal->options.conns->destroy(loop);
    goblin_reader_destroy(loop->reader);
    int rc = uv_loop_close(&loop->uv);
    GB_ASSERT(rc == 0);
    (void)pthread_mutex_destroy(&loop->internal->posts_lock);
    gb_log_drop_buffer(loop);
    free(loop->internal);
    free(loop->metrics);
    free(loop);
}
