/* Queues page fetches while memory is short. See origin_queue.h. */
#include "server/origin/origin_queue.h"

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"

/* Guaranteed slots: the total that the loops divide, and the minimum for each loop. */
#define GUARANTEED_TOTAL    8u
#define GUARANTEED_LOOP_MIN 2u
#define WAKE_VALID_MS       1000

static bool is_line_empty(const struct gb_origin_queue *queue, enum gb_origin_line line)
{
    return queue->lines[line].next == &queue->lines[line];
}

bool gb_origin_queue_is_empty(const struct gb_origin_queue *queue)
{
    return is_line_empty(queue, GB_ORIGIN_LINE_LONG) && is_line_empty(queue, GB_ORIGIN_LINE_SHORT);
}

/* Returns whether spare memory covers one more fetch, after those of the woken tickets. */
static bool has_spare_slot(const struct gb_origin_queue *queue)
{
    return gb_limits_spare(queue->loop->limits, GB_LIMITS_FOR_COPY) >=
           (uint64_t)(queue->woken + 1) * GB_ORIGIN_QUEUE_FETCH_BYTES;
}

static bool has_slot(const struct gb_origin_queue *queue)
{
    return queue->running + queue->woken < queue->guaranteed || has_spare_slot(queue);
}

/* Schedules the next tick if tickets are waiting or slots are reserved. */
static void arm_tick(struct gb_origin_queue *queue)
{
    if (!gb_wheel_is_armed(&queue->tick) &&
        (!gb_origin_queue_is_empty(queue) || queue->woken > 0)) {
        gb_loop_arm(queue->loop, &queue->tick, queue->loop->now_ms + GB_WHEEL_TICK_MS);
    }
}

/* Wakes tickets in order while slots are available, and reserves a slot for each. */
static void wake_waiters(struct gb_origin_queue *queue)
{
    while (!gb_origin_queue_is_empty(queue) && has_slot(queue)) {
        const enum gb_origin_line other =
            queue->last_woken == GB_ORIGIN_LINE_LONG ? GB_ORIGIN_LINE_SHORT : GB_ORIGIN_LINE_LONG;
        queue->last_woken = is_line_empty(queue, other) ? queue->last_woken : other;
        struct gb_origin_ticket *ticket = queue->lines[queue->last_woken].next;
        gb_origin_queue_cancel(ticket);
        ticket->admit_until_ms = queue->loop->now_ms + WAKE_VALID_MS;
        queue->woken++;
        ticket->wake(ticket->arg);
    }
    arm_tick(queue);
}

/* Drops the reservations that woken tickets have not used, and wakes further tickets. */
static void on_tick(struct gb_deadline *tick)
{
    struct gb_origin_queue *queue = GB_CONTAINER_OF(tick, struct gb_origin_queue, tick);
    queue->woken = 0;
    wake_waiters(queue);
}

void gb_origin_queue_init(struct gb_origin_queue *queue, struct gb_loop *loop, unsigned loops)
{
    *queue = (struct gb_origin_queue){
        .loop = loop,
        .tick = {.fire = on_tick},
        .guaranteed = (unsigned)gb_max(GUARANTEED_LOOP_MIN, GUARANTEED_TOTAL / loops),
    };
    for (unsigned i = 0; i < GB_ORIGIN_LINES; i++) {
        queue->lines[i].next = queue->lines[i].prev = &queue->lines[i];
    }
}

void gb_origin_queue_fini(struct gb_origin_queue *queue)
{
    GB_ASSERT(gb_origin_queue_is_empty(queue));
    GB_DEV_ASSERT(queue->running == 0);
    queue->woken = 0;
    gb_wheel_drop(&queue->loop->wheel, &queue->tick);
}

/* Returns whether the fetch may start now. If not, appends its ticket, if any, to the queue. */
static bool admit_or_enqueue(struct gb_origin_queue *queue, struct gb_origin_ticket *ticket)
{
    if (ticket == NULL) {
        return gb_origin_queue_is_empty(queue) && has_spare_slot(queue);
    }
    /* A ticket that was woken recently goes first, even if a tick has dropped its reservation. */
    if (queue->loop->now_ms < ticket->admit_until_ms) {
        GB_DEV_ASSERT(ticket->next == NULL);
        ticket->admit_until_ms = 0;
        queue->woken -= queue->woken > 0;
        return true;
    }
    if (gb_origin_queue_is_empty(queue) && has_slot(queue)) {
        return true;
    }
    if (ticket->next == NULL) {
        ticket->next = &queue->lines[ticket->line];
        ticket->prev = ticket->next->prev;
        ticket->prev->next = ticket;
        ticket->next->prev = ticket;
        arm_tick(queue);
    }
    return false;
}

bool gb_origin_queue_enter(struct gb_origin_queue *queue, struct gb_origin_ticket *ticket)
{
    if (!admit_or_enqueue(queue, ticket)) {
        return false;
    }
    gb_limits_take_anyway(queue->loop->limits, GB_ORIGIN_QUEUE_FETCH_BYTES);
    queue->running++;
    return true;
}

void gb_origin_queue_release(struct gb_origin_queue *queue)
{
    GB_ASSERT(queue->running > 0);
    queue->running--;
    gb_loop_give_bytes(queue->loop, GB_ORIGIN_QUEUE_FETCH_BYTES);
    wake_waiters(queue);
}

void gb_origin_queue_cancel(struct gb_origin_ticket *ticket)
{
    if (ticket->next != NULL) {
        ticket->prev->next = ticket->next;
        ticket->next->prev = ticket->prev;
        ticket->next = ticket->prev = NULL;
    }
}
