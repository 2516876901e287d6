/*
 * Divides the memory for the kernel's socket buffers.
 *
 * Problem: A distant transfer needs megabytes, but most of a small budget is promised to connection
 * slots. Paused and idle peers keep what they were given, and nothing tells them from others in
 * advance.
 *
 * Method: Claims differ by who decides when they end. *Standing* bytes stay with an idle peer, so
 * each socket gets few. Those of output cannot be taken back, and come only from the spare memory.
 * Windows can, at the reservation of a retransmission, and are when newcomers need them. *Moving*
 * bytes come back by themselves, so they borrow the memory of unused slots freely. A claim is
 * limited to a part of what the others leave, and is sized again as its transfer proceeds. With a
 * part of 1/2, n busy transfers converge on 1/(n + 1) each, and a newcomer starts with half of
 * that.
 *
 * For example, 19 MiB with 810 slots have 3.2 MiB spare. One download may have 5 MiB in flight. Any
 * number of paused ones keep 1.6 MiB together, and no slot.
 *
 * Invariants: allocated_bytes is the sum of all claims. No claim grows beyond the bytes that the
 * kernel holds for it, unless all claims and the open slots fit in the budget. Standing output
 * never exceeds half of the spare memory.
 */
#include "server/util/socket_budget.h"

#include "base/assert.h"
#include "base/bits.h"

/* The parts of the free memory that one claim may have. */
#define MOVING_DIVISOR 2u
#define SMALL_DIVISOR  32u
#define BURST_WINDOWS  16u /* connections that may arrive before a listener's window can change */

/* Levels, in eighths of the limit on all claims. */
enum level {
    LEVEL_GROWING = 2, /* up to which standing windows grow */
    LEVEL_KEPT = 3,    /* of standing bytes, above which idle windows go back */
    LEVEL_HALF = 4,    /* up to which first windows are announced, and unused moving bytes stay */
    /* Of one direction. Moving bytes stay if a peer vanishes or input cannot be read yet, so beyond
     * this a claim gets only a small part. */
    LEVEL_DIRECTION = 6,
};

static uint64_t load(const _Atomic uint64_t *counter)
{
    return atomic_load_explicit(counter, memory_order_relaxed);
}

static uint64_t left_of(uint64_t whole, uint64_t part)
{
    return whole - gb_min(whole, part);
}

/* Returns the limit on all claims. A quarter of what the open slots leave stays free, for new
 * connections and for the bookkeeping of packets. */
static uint64_t allocations_limit(const struct gb_socket_budget *budget)
{
    const unsigned open = atomic_load_explicit(budget->open_slots, memory_order_relaxed);
    return (budget->spare_bytes + left_of(budget->slots, open) * budget->slot_bytes) / 4 * 3;
}

static uint64_t level_of(const struct gb_socket_budget *budget, enum level level)
{
    return allocations_limit(budget) / 8 * level;
}

static uint64_t count_standing(const struct gb_socket_budget *budget)
{
    return load(&budget->standing_bytes[GB_SOCKET_IN]) +
           load(&budget->standing_bytes[GB_SOCKET_OUT]);
}

/* Moving bytes have their levels within what the standing ones leave. Otherwise idle windows and
 * paused relays could fill a direction together. */
static uint64_t moving_level_of(const struct gb_socket_budget *budget, enum level level)
{
    return left_of(allocations_limit(budget), count_standing(budget)) / 8 * level;
}

static uint64_t standing_output_limit(const struct gb_socket_budget *budget)
{
    return budget->spare_bytes / 2;
}

/* Returns the memory for the first windows of a burst. Its connections may fill those before they
 * are accepted, so they must not need a slot. A small budget therefore has smaller windows. */
static uint64_t burst_bytes(const struct gb_socket_budget *budget)
{
    return gb_min((uint64_t)BURST_WINDOWS * GB_SOCKET_FIRST_BYTES,
                  budget->spare_bytes - standing_output_limit(budget));
}

void gb_socket_budget_resize(struct gb_socket_budget *budget, enum gb_socket_direction direction,
                             struct gb_socket_allocation *allocation,
                             struct gb_socket_allocation wanted, uint64_t used_bytes)
{
    (void)pthread_mutex_lock(&budget->lock);
    _Atomic uint64_t *all_standing = &budget->standing_bytes[direction];
    GB_ASSERT(load(&budget->allocated_bytes) >= gb_socket_allocation_bytes(*allocation));
    GB_ASSERT(load(all_standing) >= allocation->standing_bytes);
    const uint64_t others =
        load(&budget->allocated_bytes) - gb_socket_allocation_bytes(*allocation);
    const uint64_t others_standing = load(all_standing) - allocation->standing_bytes;
    uint64_t free = left_of(allocations_limit(budget), others);
    const bool is_input = direction == GB_SOCKET_IN;
    const uint64_t other_input =
        budget->input_bytes - (is_input ? gb_socket_allocation_bytes(*allocation) : 0);
    /* A standing window has been announced, so it is granted whole. */
    const uint64_t windows_limit = level_of(budget, LEVEL_HALF) + burst_bytes(budget);
    uint64_t standing =
        is_input
            ? gb_max(gb_min(left_of(windows_limit, others_standing), free),
                     allocation->standing_bytes)
            : gb_min(left_of(standing_output_limit(budget), others_standing), free) / SMALL_DIVISOR;
    standing = gb_min(standing, wanted.standing_bytes);
    free = left_of(free, standing);
    const uint64_t own_free =
        left_of(moving_level_of(budget, LEVEL_DIRECTION),
                (is_input ? other_input : others - other_input) - others_standing);
    uint64_t moving = gb_max(gb_min(free, own_free) / MOVING_DIVISOR, free / SMALL_DIVISOR);
    moving = gb_min(moving, wanted.moving_bytes);
    standing = gb_max(standing, gb_min(left_of(used_bytes, moving), allocation->standing_bytes));
    moving = gb_max(moving, left_of(used_bytes, standing));
    GB_ASSERT(is_input || others_standing + standing <= standing_output_limit(budget));
    *allocation = (struct gb_socket_allocation){(uint32_t)standing, (uint32_t)moving};
    budget->input_bytes = other_input + (is_input ? standing + moving : 0);
    atomic_store_explicit(all_standing, others_standing + standing, memory_order_relaxed);
    atomic_store_explicit(&budget->allocated_bytes, others + standing + moving,
                          memory_order_relaxed);
    (void)pthread_mutex_unlock(&budget->lock);
}

uint64_t gb_socket_budget_small_share(const struct gb_socket_budget *budget)
{
    return left_of(level_of(budget, LEVEL_GROWING), load(&budget->standing_bytes[GB_SOCKET_IN])) /
           BURST_WINDOWS;
}

/* The usual two parts, below lower levels, so that other input always has its large part. */
uint64_t gb_socket_budget_relay_share(const struct gb_socket_budget *budget,
                                      struct gb_socket_allocation allocation)
{
    const uint64_t others = left_of(load(&budget->relayed_bytes), allocation.moving_bytes);
    return gb_max(left_of(moving_level_of(budget, LEVEL_GROWING), others) / MOVING_DIVISOR,
                  left_of(moving_level_of(budget, LEVEL_KEPT), others) / SMALL_DIVISOR);
}

bool gb_socket_budget_may_relay(const struct gb_socket_budget *budget, uint64_t moving_bytes)
{
    return moving_bytes <=
           left_of(moving_level_of(budget, LEVEL_HALF), load(&budget->relayed_bytes));
}

bool gb_socket_budget_has_lost_much(const struct gb_socket_budget *budget)
{
    return load(&budget->lost_bytes) > moving_level_of(budget, LEVEL_HALF);
}

uint32_t gb_socket_budget_first_window(const struct gb_socket_budget *budget)
{
    if (load(&budget->standing_bytes[GB_SOCKET_IN]) > level_of(budget, LEVEL_HALF) ||
        load(&budget->allocated_bytes) + burst_bytes(budget) > allocations_limit(budget)) {
        return 0;
    }
    return (uint32_t)gb_align_down(burst_bytes(budget) / BURST_WINDOWS, GB_KIB);
}

struct gb_socket_allocation gb_socket_budget_idle_input(const struct gb_socket_budget *budget,
                                                        struct gb_socket_allocation allocation)
{
    _Static_assert(LEVEL_KEPT < LEVEL_HALF, "idle windows must leave newcomers their first ones");
    if (count_standing(budget) > level_of(budget, LEVEL_KEPT)) {
        allocation.standing_bytes = 0;
    }
    if (load(&budget->allocated_bytes) > level_of(budget, LEVEL_HALF)) {
        allocation.moving_bytes = 0;
    }
    return allocation;
}

unsigned gb_socket_budget_lent_slots(const struct gb_socket_budget *budget)
{
    const uint64_t lent = left_of(load(&budget->allocated_bytes), budget->spare_bytes);
    return (unsigned)gb_min((lent + budget->slot_bytes - 1) / budget->slot_bytes, budget->slots);
}
