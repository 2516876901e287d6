/*
 * Frees capacity for new connections, by closing idle ones and by borrowing memory from the store
 * (docs/adr/0024).
 *
 * Connections that have been idle for a second are closed first, oldest first, on whichever loop
 * they are. Next, the network budget grows by a loan from the store. Connections that have only
 * just become idle are closed last. A node borrows first, because gRPC clients keep idle
 * connections, and fail the calls that meet a close.
 *
 * The pool grows only by memory that the store has released, and the store gets back only memory
 * that the allocator has released. Neither therefore uses memory that the other still holds.
 *
 * Idle times use libuv's clock, which all loops share and tests do not change.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "base/mapping.h"
#include "server/loop/loop_internal.h"
#include "server/util/host.h"

#define LONG_IDLE_MS   1000
#define SHORT_IDLE_MS  50   /* below this, the next request is probably in transit */
#define EVICT_SHARE    128u /* for another loop, close 1/128 of all connections at once */
/* The loan is borrowed and returned in equal steps: this many, or more if they would be larger than
 * what the store releases at once. */
#define LOAN_STEPS     80u
#define STEP_MAX_BYTES (4 * GB_MIB)
/* Free heap memory is returned to the system this long after the pool's use has fallen by so
 * much. */
#define TRIM_DELAY_MS  250
#define TRIM_BYTES     GB_MIB

#define RESIDENT_CHECK_MS 25
#define TRIM_TIME_SHARE   20 /* a loop spends at most 1/20 of its time in malloc_trim */

/* ---- idle connections ---------------------------------------------------------------------- */

/* Publishes when this loop's oldest idle connection became idle, for other loops to read. */
static void publish_oldest(struct gb_loop_internal *internal)
{
    const struct gb_idle_entry *first = internal->idle_list.next;
    atomic_store_explicit(&internal->oldest_idle_ms,
                          first != &internal->idle_list ? first->since_ms : INT64_MAX,
                          memory_order_relaxed);
}

static int64_t oldest_idle_since(const struct gb_loop *loop)
{
    return atomic_load_explicit(&loop->internal->oldest_idle_ms, memory_order_relaxed);
}

void gb_loop_idle_end(struct gb_loop *loop, struct gb_idle_entry *entry)
{
    if (entry->next != NULL) {
        entry->prev->next = entry->next;
        entry->next->prev = entry->prev;
        entry->next = entry->prev = NULL;
        publish_oldest(loop->internal);
    }
}

void gb_loop_idle_begin(struct gb_loop *loop, struct gb_idle_entry *entry)
{
    struct gb_idle_entry *head = &loop->internal->idle_list;
    gb_loop_idle_end(loop, entry);
    entry->since_ms = (int64_t)uv_now(&loop->uv);
    entry->next = head;
    entry->prev = head->prev;
    head->prev->next = entry;
    head->prev = entry;
    publish_oldest(loop->internal);
}

/* Closes up to `count` of this loop's connections that have been idle for at least `age_ms`. */
static void evict_idle(struct gb_loop *loop, int64_t age_ms, unsigned count)
{
    int64_t before_ms = (int64_t)uv_now(&loop->uv) - age_ms;
    while (count > 0 && oldest_idle_since(loop) <= before_ms) {
        struct gb_idle_entry *entry = loop->internal->idle_list.next;
        GB_DEV_ASSERT(entry != &loop->internal->idle_list);
        gb_loop_idle_end(loop, entry);
        count -= entry->close(entry) ? 1 : 0;
    }
}

/* Closes idle connections at another loop's request. Closes several at once, because that loop
 * accepts no clients meanwhile. */
static void on_evict_post(struct gb_post *post)
{
    struct gb_loop_internal *internal = GB_CONTAINER_OF(post, struct gb_loop_internal, evict_post);
    struct gb_loop *loop = internal->async.data;
    unsigned open = atomic_load_explicit(&loop->limits->connections, memory_order_relaxed);
    evict_idle(loop, atomic_load_explicit(&internal->evict_age_ms, memory_order_acquire),
               1 + open / EVICT_SHARE);
    atomic_store_explicit(&internal->evict_age_ms, 0, memory_order_release);
    gb_retry_notify(loop);
}

/* Closes an idle connection at once if `owner` is this loop. Otherwise posts a request to `owner`,
 * unless one is already pending. */
static enum gb_capacity evict_from(struct gb_loop *loop, struct gb_loop *owner, int64_t age_ms)
{
    int64_t none = 0;
    if (owner == loop) {
        evict_idle(loop, age_ms, 1);
        return GB_CAPACITY_FREED;
    }
    if (atomic_compare_exchange_strong(&owner->internal->evict_age_ms, &none, age_ms)) {
        gb_loop_post(owner, &owner->internal->evict_post);
    }
    return GB_CAPACITY_PENDING;
}

bool gb_loop_close_idle(struct gb_loop *loop)
{
    const struct gb_context *context = loop->context;
    bool is_freed = false;
    for (unsigned i = 0; i < context->loop_count; i++) {
        if (oldest_idle_since(context->loops[i]) <= (int64_t)uv_now(&loop->uv) - SHORT_IDLE_MS) {
            if (evict_from(loop, context->loops[i], SHORT_IDLE_MS) == GB_CAPACITY_FREED) {
                is_freed = true;
            }
        }
    }
    return is_freed;
}

void gb_loop_capacity_init(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    internal->idle_list.next = internal->idle_list.prev = &internal->idle_list;
    internal->evict_post.run = on_evict_post;
    publish_oldest(internal);
}

/* ---- loans --------------------------------------------------------------------------------- */

static uint64_t loan_step(const struct gb_limits *limits)
{
    return gb_min(limits->set.loan_bytes / LOAN_STEPS, STEP_MAX_BYTES);
}

/* Borrows one step of memory from the store and adds it to the budget. Returns false if the loan is
 * at its maximum or the store refuses. If another loop has changed the budget meanwhile, returns
 * the step to the store but still returns true, so that the caller checks again. */
static bool borrow_step(struct gb_loop *loop)
{
    struct gb_limits *limits = loop->limits;
    uint64_t step = loan_step(limits);
    uint64_t budget = gb_limits_budget(limits);
    if (step == 0 || budget + step > limits->set.network_bytes + limits->set.loan_bytes) {
        return false;
    }
    int rc;
    if (limits->set.keys == GB_LIMITS_KEYS_BOUNDED) {
        rc = goblin_borrow_margin(loop->store, step);
    } else {
        rc = goblin_borrow_memory(loop->store, step);
    }
    if (rc < 0) {
        return false;
    }
    if (!atomic_compare_exchange_strong(&limits->budget_bytes, &budget, budget + step)) {
        goblin_return_memory(loop->store, step);
    }
    return true;
}

bool gb_loop_take_or_borrow(struct gb_loop *loop, uint64_t bytes)
{
    /* The retries are bounded, because other loops return borrowed memory that is not yet in
     * use. */
    for (unsigned i = 0; i < LOAN_STEPS * LOAN_STEPS; i++) {
        if (gb_limits_take_spare(loop->limits, bytes, GB_LIMITS_FOR_LINE)) {
            return true;
        }
        if (!borrow_step(loop)) {
            break;
        }
    }
    return false;
}

bool gb_loop_take_reservation(struct gb_loop *loop, uint64_t bytes, enum gb_limits_level level)
{
    while (!gb_limits_take_fixed(loop->limits, bytes, level)) {
        if (!borrow_step(loop)) {
            return false;
        }
    }
    return true;
}

bool gb_loop_begin_watch(struct gb_loop *loop, uint64_t bytes, enum gb_limits_watch use)
{
    while (!gb_limits_begin_watch(loop->limits, bytes, use)) {
        if (!borrow_step(loop)) {
            return false;
        }
    }
    return true;
}

bool gb_loop_take_fixed(struct gb_loop *loop, uint64_t bytes)
{
    return gb_loop_take_reservation(loop, bytes, GB_LIMITS_LEVEL_REQUEST);
}

void gb_loop_give_fixed(struct gb_loop *loop, uint64_t bytes)
{
    if (bytes > 0) {
        gb_limits_unfix(loop->limits, bytes);
        gb_loop_give_bytes(loop, bytes);
    }
}

bool gb_loop_grow_pool(struct gb_loop *loop, uint64_t bytes)
{
    const struct gb_limits_options *set = &loop->limits->set;
    while (gb_limits_budget(loop->limits) < bytes) {
        if (bytes > set->network_bytes + set->loan_bytes || !borrow_step(loop)) {
            return false;
        }
    }
    return true;
}

/* Returns whether the pool could return a step of its loan, and would still have one to spare. */
static bool can_return_step(const struct gb_limits *limits, uint64_t budget)
{
    uint64_t step = loan_step(limits);
    return budget > limits->set.network_bytes &&
           gb_limits_fits(limits, step, GB_LIMITS_LEVEL_CONNECTION, budget - step) &&
           gb_limits_may_read(limits, step) &&
           gb_limits_watches_fit(limits, 0, GB_LIMITS_WATCH_STATE, budget - step) &&
           gb_limits_watches_fit(limits, 0, GB_LIMITS_WATCH_OUTPUT, budget - step) &&
           budget - step >= atomic_load(&limits->origin_pool_bytes);
}

/* Runs on a worker, because malloc_trim takes some milliseconds. */
static void run_trim(struct gb_job *job)
{
    gb_mapping_trim_heaps();
    uint64_t loan_bytes = GB_CONTAINER_OF(job, struct gb_trim, job)->loan_bytes;
    if (loan_bytes > 0) {
        goblin_return_memory(job->loop->store, loan_bytes);
    }
}

static void on_trim_done(struct gb_job *job)
{
    job->loop->internal->trim.state = GB_TRIM_IDLE;
}

/* Returns whether the pool's use has fallen well below its peak, and records a new peak. */
static bool has_peak_passed(struct gb_limits *limits)
{
    uint64_t used = atomic_load_explicit(&limits->used_bytes, memory_order_relaxed);
    uint64_t peak = atomic_load_explicit(&limits->peak_bytes, memory_order_relaxed);
    if (used > peak) {
        atomic_store_explicit(&limits->peak_bytes, used, memory_order_relaxed);
    }
    return used + TRIM_BYTES <= peak;
}

/* Shrinks the pool as far as it can, and starts the job, unless another loop has just done so. */
static void on_trim_due(struct gb_deadline *deadline)
{
    struct gb_loop_internal *internal =
        GB_CONTAINER_OF(deadline, struct gb_loop_internal, trim.delay);
    struct gb_loop *loop = internal->async.data;
    struct gb_limits *limits = loop->limits;
    struct gb_trim *trim = &internal->trim;
    uint64_t step = loan_step(limits);
    uint64_t budget = gb_limits_budget(limits);
    *trim = (struct gb_trim){.job = {.run = run_trim, .done = on_trim_done}};
    while (can_return_step(limits, budget) &&
           atomic_compare_exchange_strong(&limits->budget_bytes, &budget, budget - step)) {
        trim->loan_bytes += step;
        budget -= step;
        GB_DEV_ASSERT(budget >= limits->set.network_bytes);
    }
    if (trim->loan_bytes > 0 || has_peak_passed(limits)) {
        atomic_store_explicit(&limits->peak_bytes, 0, memory_order_relaxed);
        trim->state = GB_TRIM_RUNNING;
        gb_work_submit(loop->work, loop, &trim->job);
    }
}

/* Returns free heap memory at once if the process has grown too large. A steady use of the pool can
 * cause that, because memory that was freed in another thread's heap or in small pieces does not
 * serve the next buffer. The workers' queue is long at such times, so the loop does this itself. */
static void limit_resident(struct gb_loop *loop)
{
    struct gb_limits *limits = loop->limits;
    int64_t now_ms = (int64_t)uv_now(&loop->uv);
    int64_t due_ms = atomic_load_explicit(&limits->resident_check_ms, memory_order_relaxed);
    if (limits->set.resident_bytes == 0 || now_ms < due_ms ||
        atomic_load_explicit(&limits->used_bytes, memory_order_relaxed) < TRIM_BYTES ||
        !atomic_compare_exchange_strong(&limits->resident_check_ms, &due_ms,
                                        now_ms + RESIDENT_CHECK_MS) ||
        gb_host_resident_bytes() <= limits->set.resident_bytes) {
        return;
    }
    uint64_t start_ns = uv_hrtime();
    gb_mapping_trim_heaps();
    atomic_fetch_add(&limits->resident_check_ms,
                     (int64_t)((uv_hrtime() - start_ns) * TRIM_TIME_SHARE / 1000000));
}

void gb_loop_balance_loan(struct gb_loop *loop)
{
    struct gb_limits *limits = loop->limits;
    struct gb_trim *trim = &loop->internal->trim;
    uint64_t budget = gb_limits_budget(limits);
    /* Borrow if reservations are well above the connections' level, or too little is left for
     * reading. The margin keeps a steady load from borrowing and returning alternately. */
    bool is_short =
        !gb_limits_fits(limits, 0, GB_LIMITS_LEVEL_CONNECTION, budget + 2 * loan_step(limits)) ||
        !gb_limits_may_read(limits, 0);
    if (is_short && borrow_step(loop)) {
        atomic_store(&loop->internal->wake_bytes, true);
        gb_retry_notify(loop);
    }
    limit_resident(loop);
    if (loop->internal->stopping) {
        gb_wheel_drop(&loop->wheel, &trim->delay);
    } else if ((has_peak_passed(limits) || can_return_step(limits, budget)) &&
               trim->state == GB_TRIM_IDLE) {
        trim->state = GB_TRIM_WAITING;
        trim->delay.fire = on_trim_due;
        gb_loop_arm(loop, &trim->delay, loop->now_ms + TRIM_DELAY_MS);
    }
}

/* ---- choosing between closing and borrowing ------------------------------------------------- */

int64_t gb_loop_aging_ms(struct gb_loop *loop)
{
    const uint64_t now_ms = uv_now(&loop->uv);
    uint64_t oldest_ms = now_ms;
    for (unsigned i = 0; i < loop->context->loop_count; i++) {
        oldest_ms = gb_min(oldest_ms, (uint64_t)oldest_idle_since(loop->context->loops[i]));
    }
    return (int64_t)(gb_max(oldest_ms + SHORT_IDLE_MS, now_ms + 1) - now_ms);
}

/* Returns the loop whose connection has been idle for longest, and sets *since_ms to when that
 * became idle, or to INT64_MAX if no connection is idle. */
static struct gb_loop *find_oldest_idle(struct gb_loop *loop, int64_t *since_ms)
{
    const struct gb_context *context = loop->context;
    struct gb_loop *owner = loop;
    *since_ms = oldest_idle_since(loop);
    for (unsigned i = 0; i < context->loop_count; i++) {
        int64_t other_ms = oldest_idle_since(context->loops[i]);
        if (other_ms < *since_ms) {
            owner = context->loops[i];
            *since_ms = other_ms;
        }
    }
    return owner;
}

enum gb_capacity gb_loop_free_unused_capacity(struct gb_loop *loop, enum gb_limits_kind limit)
{
    if (limit == GB_LIMITS_MEMORY && loop->limits->set.keys == GB_LIMITS_KEYS_BOUNDED &&
        borrow_step(loop)) {
        return GB_CAPACITY_FREED;
    }
    int64_t oldest_ms = 0;
    struct gb_loop *owner = find_oldest_idle(loop, &oldest_ms);
    if (oldest_ms <= (int64_t)uv_now(&loop->uv) - LONG_IDLE_MS) {
        return evict_from(loop, owner, LONG_IDLE_MS);
    }
    if (limit == GB_LIMITS_MEMORY && borrow_step(loop)) {
        return GB_CAPACITY_FREED;
    }
    return GB_CAPACITY_NONE;
}

enum gb_capacity gb_loop_close_recent(struct gb_loop *loop)
{
    int64_t oldest_ms = 0;
    struct gb_loop *owner = find_oldest_idle(loop, &oldest_ms);
    if (oldest_ms <= (int64_t)uv_now(&loop->uv) - SHORT_IDLE_MS) {
        return evict_from(loop, owner, SHORT_IDLE_MS);
    }
    return oldest_ms != INT64_MAX ? GB_CAPACITY_AGING : GB_CAPACITY_NONE;
}
