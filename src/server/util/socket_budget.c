/*
 * Divides the memory for the kernel's socket buffers among the sockets of a server.
 *
 * Each connection has a *slot*, which includes the memory for its smallest buffers. Memory that
 * belongs to no slot is *spare*. An *allocation* permits one direction of a socket to hold a number
 * of bytes beyond its slot. It is reserved capacity, and counts whether or not data fills it. A TCP
 * *window* is the amount of data that a receiver has offered to accept. This file only does the
 * accounting; loop/buffer_limit.h requests allocations and enforces them.
 *
 * Problem: A transfer to a distant peer needs megabytes, but most of a small budget is promised to
 * slots. Peers that pause or stay idle keep what they were given, and the server cannot recognize
 * them in advance.
 *
 * Method: An allocation has two parts. The caller states how much of each it wants.
 * - *Moving* bytes are capacity for data in flight. For output, that is data which fits in the
 *   peer's window, and so leaves even if the peer's application stops reading. For input, it is the
 *   enlarged window of a running upload. This memory normally returns soon, so it may be borrowed
 *   from unused slots.
 * - *Standing* bytes are capacity that an idle peer can occupy indefinitely, so each socket gets
 *   few. For output, they hold data that waits beyond the peer's window. Written data cannot be
 *   taken back, so they come only from the spare memory. For input, they are a small window that
 *   stays open while the peer sends nothing. The server shrinks such windows when new connections
 *   need the memory, which may cost the peer a retransmission.
 *
 * An allocation is limited to a fraction of what the other allocations leave, and is sized again as
 * its transfer proceeds. With a fraction of 1/2, n busy transfers converge on 1/(n + 1) of the
 * memory each, and a new transfer starts with half as much.
 *
 * For example, 4 MiB are spare and the unused slots have 12 MiB. All allocations together may have
 * 3/4 of those 16 MiB, which is 12 MiB. The moving bytes of one direction may have 6/8 of that, or
 * 9 MiB, and a lone download gets half of those, 4.5 MiB. Any number of paused downloads keep at
 * most 2 MiB together, half of the spare memory.
 *
 * Invariants: allocated_bytes is the sum of all allocations. An allocation grows only if all
 * allocations and the slots in use then still fit in the budget. The one exception is data that the
 * kernel holds already, which is always counted. Standing output never exceeds half of the spare
 * memory.
 */
#include "server/util/socket_budget.h"

#include "base/assert.h"
#include "base/bits.h"

/* One allocation may have the *large fraction*, 1/2, of the free memory for its moving bytes. The
 * *small fraction*, 1/32, is for standing output, and for moving bytes when memory is short. */
#define MOVING_DIVISOR 2u
#define SMALL_DIVISOR  32u
/* A new connection inherits its first receive window from the listening socket. The budget allows
 * for a burst of this many connections before the server can reduce that window. */
#define BURST_WINDOWS  16u

/* Thresholds, in eighths. level_of takes them of the limit on all allocations, and moving_level_of
 * of that limit less all standing bytes. The first three names describe the use with level_of. The
 * limits for relays and unreachable peers below reuse their numbers with moving_level_of. */
enum level {
    LEVEL_GROWING = 2, /* standing receive windows grow up to this */
    LEVEL_KEPT = 3,    /* with more standing bytes, idle windows are taken back */
    LEVEL_HALF = 4,    /* new sockets get windows and keep unused moving bytes up to this */
    /* The limit for the moving bytes of one direction. They stay in use if a peer vanishes or input
     * cannot be read yet, so beyond this limit an allocation gets only the small fraction. */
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

/* Returns the limit on all allocations. A quarter of what the open slots leave stays free, for new
 * connections and for the kernel's bookkeeping of packets. */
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

/* Returns a threshold for moving bytes, as a part of what the standing bytes leave. Otherwise idle
 * windows and paused relays could fill a direction together. */
static uint64_t moving_level_of(const struct gb_socket_budget *budget, enum level level)
{
    return left_of(allocations_limit(budget), count_standing(budget)) / 8 * level;
}

static uint64_t standing_output_limit(const struct gb_socket_budget *budget)
{
    return budget->spare_bytes / 2;
}

/* Returns the memory for the first receive windows of a burst of new connections. Their peers may
 * fill these windows before the connections are accepted, and so before they have slots. The memory
 * is therefore spare memory, and a small budget has smaller first windows. */
static uint64_t burst_bytes(const struct gb_socket_budget *budget)
{
    return gb_min((uint64_t)BURST_WINDOWS * GB_SOCKET_FIRST_BYTES,
                  budget->spare_bytes - standing_output_limit(budget));
}

/* Changes `allocation` to `wanted`, as far as the other sockets leave memory for that. The standing
 * bytes are granted first, and the moving bytes get a fraction of the rest. The result is at least
 * `used_bytes`, which the kernel holds already. */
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
    /* Standing input may take all that is left below windows_limit, and not just a fraction. It
     * shrinks only if the caller wants less, because the peer already knows the window. */
    const uint64_t windows_limit = level_of(budget, LEVEL_HALF) + burst_bytes(budget);
    uint64_t standing;
    if (is_input) {
        standing = gb_max(gb_min(left_of(windows_limit, others_standing), free),
                          allocation->standing_bytes);
    } else {
        standing =
            gb_min(left_of(standing_output_limit(budget), others_standing), free) / SMALL_DIVISOR;
    }
    standing = gb_min(standing, wanted.standing_bytes);
    free = left_of(free, standing);
    /* What the other sockets leave of the moving bytes for this direction. */
    const uint64_t direction_free =
        left_of(moving_level_of(budget, LEVEL_DIRECTION),
                (is_input ? other_input : others - other_input) - others_standing);
    uint64_t moving = gb_max(gb_min(free, direction_free) / MOVING_DIVISOR, free / SMALL_DIVISOR);
    moving = gb_min(moving, wanted.moving_bytes);
    /* Whatever the shares are, cover the bytes that the kernel holds already. */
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

/* Returns the standing bytes to which one socket's receive window may grow. */
uint64_t gb_socket_budget_small_share(const struct gb_socket_budget *budget)
{
    return left_of(level_of(budget, LEVEL_GROWING), load(&budget->standing_bytes[GB_SOCKET_IN])) /
           BURST_WINDOWS;
}

/* Returns the moving bytes that a *relay* may have: an input that is read only as fast as another
 * peer takes it, such as a proxy's input from its origin. That input stays unread whenever the
 * other peer pauses, so relays must leave most of the memory to other input. Let M be the memory
 * for moving bytes, and R the moving bytes of the other relays. A relay gets (2/8 M - R) / 2, or
 * (3/8 M - R) / 32 if that is more. */
uint64_t gb_socket_budget_relay_share(const struct gb_socket_budget *budget,
                                      struct gb_socket_allocation allocation)
{
    const uint64_t others = left_of(load(&budget->relayed_bytes), allocation.moving_bytes);
    return gb_max(left_of(moving_level_of(budget, LEVEL_GROWING), others) / MOVING_DIVISOR,
                  left_of(moving_level_of(budget, LEVEL_KEPT), others) / SMALL_DIVISOR);
}

/* Returns whether a socket that already has `moving_bytes` of input may later serve as a relay. It
 * would bring its large window along, so it and the present relays must fit in half of the memory
 * for moving bytes. Otherwise the proxy does not reuse that connection to its origin. */
bool gb_socket_budget_may_relay(const struct gb_socket_budget *budget, uint64_t moving_bytes)
{
    return moving_bytes <=
           left_of(moving_level_of(budget, LEVEL_HALF), load(&budget->relayed_bytes));
}

/* Returns whether output to unreachable peers holds more than half of the memory for moving
 * bytes. */
bool gb_socket_budget_has_lost_much(const struct gb_socket_budget *budget)
{
    return load(&budget->lost_bytes) > moving_level_of(budget, LEVEL_HALF);
}

/* Returns the receive buffer with which new connections may start, or 0 while memory is short. */
uint32_t gb_socket_budget_first_window(const struct gb_socket_budget *budget)
{
    if (load(&budget->standing_bytes[GB_SOCKET_IN]) > level_of(budget, LEVEL_HALF) ||
        load(&budget->allocated_bytes) + burst_bytes(budget) > allocations_limit(budget)) {
        return 0;
    }
    return (uint32_t)gb_align_down(burst_bytes(budget) / BURST_WINDOWS, GB_KIB);
}

/* Returns the part of an input's `allocation` that it may keep while no data arrives. */
struct gb_socket_allocation gb_socket_budget_idle_input(const struct gb_socket_budget *budget,
                                                        struct gb_socket_allocation allocation)
{
    static_assert(LEVEL_KEPT < LEVEL_HALF, "idle windows must leave newcomers their first ones");
    if (count_standing(budget) > level_of(budget, LEVEL_KEPT)) {
        allocation.standing_bytes = 0;
    }
    if (load(&budget->allocated_bytes) > level_of(budget, LEVEL_HALF)) {
        allocation.moving_bytes = 0;
    }
    return allocation;
}

/* Returns how many slots cannot take a connection now, because allocations have borrowed their
 * memory. New connections may use only half of the quarter that allocations_limit leaves: they stop
 * when the allocations have 7/8 of what the open slots leave. The last eighth is for the kernel's
 * bookkeeping, and for the sockets of clients that are waiting for a slot or being refused. */
unsigned gb_socket_budget_lent_slots(const struct gb_socket_budget *budget)
{
    const uint64_t lent = left_of(load(&budget->allocated_bytes) / 7 * 8, budget->spare_bytes);
    return (unsigned)gb_min((lent + budget->slot_bytes - 1) / budget->slot_bytes, budget->slots);
}
