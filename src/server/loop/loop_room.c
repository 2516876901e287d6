/*
 * Making room for new connections, by closing idle ones and by borrowing memory from the store.
 *
 * Connections that have been idle for a second go first, oldest first, whichever loop has them.
 * Then memory is borrowed, and last of all connections go that have only just fallen idle.
 *
 * Ages are by libuv's clock, which all loops share and no test turns.
 */
#include "server/loop/loop_internal.h"

#define LONG_IDLE_MS  1000
#define SHORT_IDLE_MS 50   /* below this a request is probably on its way */
#define SHED_SHARE    128u /* of all connections, closed at once for another loop */
#define LOAN_STEPS    48u

/* ---- idle connections ---------------------------------------------------------------------- */

static void publish_oldest(struct gb_loop_internal *internal)
{
    const struct gb_idler *first = internal->idlers.next;
    atomic_store_explicit(&internal->oldest_idle_ms,
                          first != &internal->idlers ? first->since_ms : INT64_MAX,
                          memory_order_relaxed);
}

static int64_t oldest_of(const struct gb_loop *loop)
{
    return atomic_load_explicit(&loop->internal->oldest_idle_ms, memory_order_relaxed);
}

void gb_loop_idle_end(struct gb_loop *loop, struct gb_idler *idler)
{
    if (idler->next != NULL) {
        idler->prev->next = idler->next;
        idler->next->prev = idler->prev;
        idler->next = idler->prev = NULL;
        publish_oldest(loop->internal);
    }
}

void gb_loop_idle_begin(struct gb_loop *loop, struct gb_idler *idler)
{
    struct gb_idler *ends = &loop->internal->idlers;
    gb_loop_idle_end(loop, idler);
    idler->since_ms = (int64_t)uv_now(&loop->uv);
    idler->next = ends;
    idler->prev = ends->prev;
    ends->prev->next = idler;
    ends->prev = idler;
    publish_oldest(loop->internal);
}

/* Closes up to `count` of this loop's connections that have been idle for `age_ms`. */
static void shed(struct gb_loop *loop, int64_t age_ms, unsigned count)
{
    int64_t before_ms = (int64_t)uv_now(&loop->uv) - age_ms;
    while (count > 0 && oldest_of(loop) <= before_ms) {
        struct gb_idler *idler = loop->internal->idlers.next;
        gb_loop_idle_end(loop, idler);
        count -= idler->close(idler) ? 1 : 0;
    }
}

/* Several at once, because the loop that asked accepts nobody meanwhile. */
static void shed_posted(struct gb_post *post)
{
    struct gb_loop_internal *internal =
        (void *)((char *)post - offsetof(struct gb_loop_internal, shed_post));
    struct gb_loop *loop = internal->async.data;
    unsigned open = atomic_load_explicit(&loop->limits->connections, memory_order_relaxed);
    shed(loop, atomic_load_explicit(&internal->shed_age_ms, memory_order_acquire),
         1 + open / SHED_SHARE);
    atomic_store_explicit(&internal->shed_age_ms, 0, memory_order_release);
}

static enum gb_room shed_from(struct gb_loop *loop, struct gb_loop *owner, int64_t age_ms)
{
    int64_t none = 0;
    if (owner == loop) {
        shed(loop, age_ms, 1);
        return GB_ROOM_MADE;
    }
    if (atomic_compare_exchange_strong(&owner->internal->shed_age_ms, &none, age_ms)) {
        gb_loop_post(owner, &owner->internal->shed_post);
    }
    return GB_ROOM_COMING;
}

void gb_loop_room_init(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    internal->idlers.next = internal->idlers.prev = &internal->idlers;
    internal->shed_post.run = shed_posted;
    publish_oldest(internal);
}

/* ---- loans --------------------------------------------------------------------------------- */

static uint64_t loan_step(const struct gb_limits *limits)
{
    return limits->set.loan_bytes / LOAN_STEPS;
}

/* True also if another loop has changed the budget meanwhile. */
static bool borrow(struct gb_loop *loop)
{
    struct gb_limits *limits = loop->limits;
    uint64_t step = loan_step(limits);
    uint64_t budget = gb_limits_budget(limits);
    if (step == 0 || budget + step > limits->set.network_bytes + limits->set.loan_bytes ||
        goblin_borrow_memory(loop->store, step) < 0) {
        return false;
    }
    if (!atomic_compare_exchange_strong(&limits->budget_bytes, &budget, budget + step)) {
        goblin_return_memory(loop->store, step);
    }
    return true;
}

bool gb_loop_take_or_borrow(struct gb_loop *loop, uint64_t bytes)
{
    /* Bounded, because other loops return what is borrowed and not yet in use. */
    for (unsigned i = 0; i < LOAN_STEPS * LOAN_STEPS; i++) {
        if (gb_limits_take_spare(loop->limits, bytes, GB_LIMITS_FOR_LINE)) {
            return true;
        }
        if (!borrow(loop)) {
            break;
        }
    }
    return false;
}

void gb_loop_balance(struct gb_loop *loop)
{
    struct gb_limits *limits = loop->limits;
    uint64_t step = loan_step(limits);
    uint64_t budget = gb_limits_budget(limits);
    /* The margins keep a steady crowd from borrowing and returning in turn. */
    if (!gb_limits_fits(limits, 0, budget + 2 * step) || !gb_limits_may_read(limits, 0)) {
        if (borrow(loop)) {
            atomic_store(&loop->internal->wake_bytes, true);
        }
        return;
    }
    while (budget > limits->set.network_bytes && gb_limits_fits(limits, step, budget - step) &&
           atomic_compare_exchange_strong(&limits->budget_bytes, &budget, budget - step)) {
        goblin_return_memory(loop->store, step);
        budget -= step;
    }
}

/* ---- both ---------------------------------------------------------------------------------- */

enum gb_room gb_loop_make_room(struct gb_loop *loop, enum gb_limits_kind lack)
{
    const struct gb_context *context = loop->context;
    struct gb_loop *owner = loop;
    int64_t oldest_ms = oldest_of(loop);
    for (unsigned i = 0; i < context->loop_count; i++) {
        int64_t since_ms = oldest_of(context->loops[i]);
        if (since_ms < oldest_ms) {
            owner = context->loops[i];
            oldest_ms = since_ms;
        }
    }
    int64_t now_ms = (int64_t)uv_now(&loop->uv);
    if (oldest_ms <= now_ms - LONG_IDLE_MS) {
        return shed_from(loop, owner, LONG_IDLE_MS);
    }
    if (lack == GB_LIMITS_MEMORY && borrow(loop)) {
        return GB_ROOM_MADE;
    }
    if (oldest_ms <= now_ms - SHORT_IDLE_MS) {
        return shed_from(loop, owner, SHORT_IDLE_MS);
    }
    return oldest_ms != INT64_MAX ? GB_ROOM_AGING : GB_ROOM_NONE;
}
