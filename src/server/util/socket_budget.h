/*
 * The budget for the kernel's socket buffers; see socket_budget.c.
 *
 * Units: bytes. Threads: any.
 */
#ifndef GB_SERVER_SOCKET_BUDGET_H
#define GB_SERVER_SOCKET_BUDGET_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* The kernel charges whole pages, and keeps some bookkeeping with each socket. */
#define GB_SOCKET_OVERHEAD_BYTES 8192u
#define GB_SOCKET_FIRST_BYTES    65536u /* a receive buffer for a sender's first packets */

enum gb_socket_direction { GB_SOCKET_OUT, GB_SOCKET_IN, GB_SOCKET_DIRECTIONS };

/* What one direction of a socket has beyond the minimum that its slot pays for. */
struct gb_socket_allocation {
    /* Stays for as long as the peer likes: output beyond the peer's window, or a small window. */
    uint32_t standing_bytes;
    /* Comes back without the peer's help: output within its window, or a window that is in use. */
    uint32_t moving_bytes;
};

struct gb_socket_budget {
    /* The owner sets these fields and initializes the lock. They are constant once it is shared. */
    uint64_t spare_bytes; /* belongs to no slot */
    uint64_t slot_bytes;
    unsigned slots;                     /* whose memory may be lent while they are unused */
    const _Atomic unsigned *open_slots; /* the owner's count of connections */

    pthread_mutex_t lock; /* for changes of the counters, which may be read without; a leaf lock */
    _Atomic uint64_t allocated_bytes;
    _Atomic uint64_t standing_bytes[GB_SOCKET_DIRECTIONS]; /* parts of allocated_bytes */
    uint64_t input_bytes;                                  /* another part; needs the lock */
    _Atomic uint64_t relayed_bytes; /* the moving input of relays; their owners count it */
    _Atomic uint64_t lost_bytes;    /* likewise, the moving output to peers that do not answer */
};

static inline uint64_t gb_socket_allocation_bytes(struct gb_socket_allocation allocation)
{
    return (uint64_t)allocation.standing_bytes + allocation.moving_bytes;
}

/* Changes a claim to `wanted`, or to its share of the budget if that is less. It keeps at least
 * `used_bytes`, which the kernel holds already. */
void gb_socket_budget_resize(struct gb_socket_budget *budget, enum gb_socket_direction direction,
                             struct gb_socket_allocation *allocation,
                             struct gb_socket_allocation wanted, uint64_t used_bytes);

/* Returns the size to which a standing window may grow. */
uint64_t gb_socket_budget_small_share(const struct gb_socket_budget *budget);
/* Returns the moving bytes for an input that stays unread whenever another peer pauses. */
uint64_t gb_socket_budget_relay_share(const struct gb_socket_budget *budget,
                                      struct gb_socket_allocation allocation);
/* Returns whether the relays could take on a window that has grown for another use. */
bool gb_socket_budget_may_relay(const struct gb_socket_budget *budget, uint64_t moving_bytes);
/* Returns whether lost peers have more than half of the memory for moving bytes. */
bool gb_socket_budget_has_lost_much(const struct gb_socket_budget *budget);
/* Returns the receive buffer that each of a burst of new connections could have: up to
 * GB_SOCKET_FIRST_BYTES, or 0 while memory is short. */
uint32_t gb_socket_budget_first_window(const struct gb_socket_budget *budget);
/* Returns what an input may keep of its claim without using it. */
struct gb_socket_allocation gb_socket_budget_idle_input(const struct gb_socket_budget *budget,
                                                        struct gb_socket_allocation allocation);
/* Returns how many slots cannot be used at this moment, because their memory is lent. */
unsigned gb_socket_budget_lent_slots(const struct gb_socket_budget *budget);

#endif
