/*
 * The budget for the memory that the kernel uses for the server's socket buffers.
 *
 * Each connection has a *slot*, which includes the memory for its smallest buffers. The rest of the
 * budget is *spare*. To get a larger buffer in one direction, a socket needs an *allocation*, which
 * comes from the spare memory or is lent by unused slots. This module only does the accounting.
 * loop/buffer_limit.h requests the allocations and sizes the kernel's buffers to match.
 *
 * A *window* is the amount of data that a TCP receiver has announced it will accept. A *relay* is
 * an input that is read only as fast as another peer takes it, such as a proxy's input from its
 * origin. socket_budget.c explains how the memory is divided.
 *
 * Units: bytes. Threads: any.
 */
#ifndef GB_SERVER_SOCKET_BUDGET_H
#define GB_SERVER_SOCKET_BUDGET_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

/* The kernel charges whole pages, and keeps some bookkeeping with each socket. */
#define GB_SOCKET_OVERHEAD_BYTES 8192u
#define GB_SOCKET_FIRST_BYTES    65536u /* a receive buffer for a sender's first packets */

enum gb_socket_direction { GB_SOCKET_OUT, GB_SOCKET_IN, GB_SOCKET_DIRECTIONS };

/* The memory that one direction of a socket has beyond the minimum that its slot includes. */
struct gb_socket_allocation {
    /* Bytes that stay in use for as long as the peer likes: output that does not fit the peer's
     * window, or a small receive window that the peer may never use. */
    uint32_t standing_bytes;
    /* Bytes that are freed without the help of the peer's application: output that fits the peer's
     * window, or a receive window through which data is arriving. */
    uint32_t moving_bytes;
};

struct gb_socket_budget {
    /* The owner sets these fields and initializes the lock. They are constant once it is shared. */
    uint64_t spare_bytes; /* belongs to no slot */
    uint64_t slot_bytes;
    unsigned slots;                     /* an unused slot's memory may be lent */
    const _Atomic unsigned *open_slots; /* the owner's count of connections */

    pthread_mutex_t lock; /* for changes of the counters, which may be read without; a leaf lock */
    _Atomic uint64_t allocated_bytes;
    _Atomic uint64_t standing_bytes[GB_SOCKET_DIRECTIONS]; /* parts of allocated_bytes */
    uint64_t input_bytes;           /* all input allocations; needs the lock */
    _Atomic uint64_t relayed_bytes; /* moving input of relays; counted by their sockets */
    _Atomic uint64_t lost_bytes;    /* moving output to unreachable peers; likewise */
};

static inline uint64_t gb_socket_allocation_bytes(struct gb_socket_allocation allocation)
{
    return (uint64_t)allocation.standing_bytes + allocation.moving_bytes;
}

/* Changes `allocation` to `wanted`, or to its share of the budget if that is less. The allocation
 * keeps at least `used_bytes`, which the kernel holds already. */
void gb_socket_budget_resize(struct gb_socket_budget *budget, enum gb_socket_direction direction,
                             struct gb_socket_allocation *allocation,
                             struct gb_socket_allocation wanted, uint64_t used_bytes);

/* Returns the standing bytes to which one socket's receive window may grow. */
uint64_t gb_socket_budget_small_share(const struct gb_socket_budget *budget);
/* Returns the moving bytes that a relay may have, whose present allocation is `allocation`. */
uint64_t gb_socket_budget_relay_share(const struct gb_socket_budget *budget,
                                      struct gb_socket_allocation allocation);
/* Returns whether a socket may become a relay with the `moving_bytes` that it has gained before. */
bool gb_socket_budget_may_relay(const struct gb_socket_budget *budget, uint64_t moving_bytes);
/* Returns whether output to unreachable peers holds more than half of the memory for moving
 * bytes. */
bool gb_socket_budget_has_lost_much(const struct gb_socket_budget *budget);
/* Returns the receive buffer that each of a burst of new connections could have: up to
 * GB_SOCKET_FIRST_BYTES, or 0 while memory is short. */
uint32_t gb_socket_budget_first_window(const struct gb_socket_budget *budget);
/* Returns the part of an input's `allocation` that it may keep without using it. */
struct gb_socket_allocation gb_socket_budget_idle_input(const struct gb_socket_budget *budget,
                                                        struct gb_socket_allocation allocation);
/* Returns how many slots cannot be used at this moment, because their memory is lent. */
unsigned gb_socket_budget_lent_slots(const struct gb_socket_budget *budget);

#endif
