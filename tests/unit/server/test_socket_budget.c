/*
 * Tests how a server divides its budget for the kernel's socket buffers
 * (server/util/socket_budget.c).
 *
 * Each possible connection has a *slot* with a small fixed part of the budget, and the rest is
 * spare. A socket can get an *allocation* beyond its slot, for each direction. *Standing* bytes of
 * an allocation stay with an idle peer. *Moving* bytes belong to a transfer and come back by
 * themselves, so they may borrow the memory of unused slots. The allocations and the open slots
 * must always fit in the budget.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/bits.h"
#include "base/rng.h"
#include "server/util/limits.h"

#define SLOTS        800u
#define SLOT_BYTES   (20 * GB_KIB)
#define SPARE_BYTES  (3 * GB_MIB)
#define BUDGET_BYTES (SPARE_BYTES + SLOTS * SLOT_BYTES)
#define ANY_BYTES    (64u << 20)

static struct gb_limits limits;
static struct gb_socket_allocation allocations[SLOTS][GB_SOCKET_DIRECTIONS];

static int set_up(void **state)
{
    (void)state;
    const struct gb_limits_options options = {.socket_bytes = 6 * GB_KIB,
                                              .socket_spare_bytes = SPARE_BYTES,
                                              .socket_slots = SLOTS,
                                              .connections = SLOTS};
    gb_limits_init(&limits, &options, 0);
    for (unsigned i = 0; i < SLOTS; i++) {
        allocations[i][GB_SOCKET_OUT] = allocations[i][GB_SOCKET_IN] =
            (struct gb_socket_allocation){};
    }
    return 0;
}

/* Asks for a new allocation, checks the budget, and returns the bytes that were granted. */
static uint64_t allocate(unsigned slot, enum gb_socket_direction direction, uint32_t standing_bytes,
                         uint32_t moving_bytes)
{
    gb_socket_budget_resize(&limits.sockets, direction, &allocations[slot][direction],
                            (struct gb_socket_allocation){standing_bytes, moving_bytes}, 0);
    assert_in_range(limits.sockets.allocated_bytes + limits.connections * SLOT_BYTES, 0,
                    BUDGET_BYTES);
    return gb_socket_allocation_bytes(allocations[slot][direction]);
}

static void shrink_idle_input(unsigned slot)
{
    const struct gb_socket_allocation kept =
        gb_socket_budget_idle_input(&limits.sockets, allocations[slot][GB_SOCKET_IN]);
    (void)allocate(slot, GB_SOCKET_IN, kept.standing_bytes, kept.moving_bytes);
}

static void paused_and_idle_peers__take_no_slot_and_leave_a_transfer_its_memory(void **state)
{
    (void)state;
    for (unsigned i = 0; i < SLOTS; i++) {
        assert_true(gb_limits_begin_connection(&limits, 0));
        assert_true(i > SLOTS / 4 || allocate(i, GB_SOCKET_OUT, 0, ANY_BYTES) > 5 * GB_MIB / 2);
        (void)allocate(i, GB_SOCKET_OUT, ANY_BYTES, 0);
        if (gb_socket_budget_first_window(&limits.sockets) == GB_SOCKET_FIRST_BYTES) {
            (void)allocate(i, GB_SOCKET_IN, GB_SOCKET_FIRST_BYTES, 0);
        } else {
            assert_true(i > SLOTS / 4 * 3); /* the slots themselves have taken the memory */
        }
        for (unsigned k = 0; k <= i; k++) {
            shrink_idle_input(k);
        }
    }
}

static void busy_transfers__converge_on_equal_shares(void **state)
{
    (void)state;
    enum { COUNT = 20 };
    const uint64_t equal = BUDGET_BYTES / 4 * 3 / (COUNT + 1);
    for (unsigned i = 0; i < 200 * COUNT; i++) {
        const uint64_t bytes =
            allocate(i % COUNT, i % 2 ? GB_SOCKET_IN : GB_SOCKET_OUT, 0, ANY_BYTES);
        assert_true(i < 100 * COUNT || (bytes > equal / 10 * 9 && bytes < equal / 10 * 11));
    }
}

static void allocations_that_never_come_back__leave_both_directions_a_part(void **state)
{
    for (unsigned stuck = 0; stuck < GB_SOCKET_DIRECTIONS; stuck++) {
        (void)set_up(state);
        for (unsigned i = 0; i < 20; i++) {
            assert_true(allocate(i, stuck, 0, ANY_BYTES) > 64 * GB_KIB);
        }
        assert_true(allocate(0, !stuck, 0, ANY_BYTES) > GB_MIB);
    }
}

static void paused_relays__leave_other_input_a_large_part(void **state)
{
    (void)state;
    for (unsigned i = 1; i < SLOTS; i++) {
        const uint64_t share =
            gb_socket_budget_relay_share(&limits.sockets, allocations[i][GB_SOCKET_IN]);
        limits.sockets.relayed_bytes += allocate(i, GB_SOCKET_IN, 0, (uint32_t)share);
    }
    assert_true(allocate(0, GB_SOCKET_IN, 0, ANY_BYTES) > BUDGET_BYTES / 8);
}

static void allocations_and_open_slots__always_fit_the_budget(void **state)
{
    (void)state;
    uint64_t seed = 1;
    unsigned refusals = 0;
    for (unsigned i = 0; i < 100000; i++) {
        const uint64_t roll = gb_rng_split(&seed);
        shrink_idle_input(i % SLOTS);
        if (limits.connections < SLOTS) {
            if (!gb_limits_begin_connection(&limits, 0)) {
                refusals++;
            }
        }
        (void)allocate((unsigned)(roll % limits.connections),
                       roll >> 63 ? GB_SOCKET_IN : GB_SOCKET_OUT, (uint32_t)(roll >> 16) % 100000,
                       (uint32_t)(roll >> 32) % ANY_BYTES);
    }
    assert_true(refusals > 0);
    assert_int_equal(limits.connections, SLOTS); /* every loan has come back */
}

/* Each client has filled its first window in the backlog, so its allocation cannot be refused. Only
 * the admission of connections then keeps memory free for sockets that have no slot. */
static void a_burst_with_full_windows__leaves_memory_for_refusals(void **state)
{
    (void)state;
    for (unsigned i = 0; gb_limits_begin_connection(&limits, 0); i++) {
        gb_socket_budget_resize(&limits.sockets, GB_SOCKET_IN, &allocations[i][GB_SOCKET_IN],
                                (struct gb_socket_allocation){GB_SOCKET_FIRST_BYTES, 0},
                                GB_SOCKET_FIRST_BYTES);
    }
    assert_in_range(limits.sockets.allocated_bytes + limits.connections * SLOT_BYTES,
                    BUDGET_BYTES / 8 * 7, BUDGET_BYTES / 12 * 11);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(paused_and_idle_peers__take_no_slot_and_leave_a_transfer_its_memory,
                               set_up),
        cmocka_unit_test_setup(busy_transfers__converge_on_equal_shares, set_up),
        cmocka_unit_test_setup(allocations_that_never_come_back__leave_both_directions_a_part,
                               set_up),
        cmocka_unit_test_setup(paused_relays__leave_other_input_a_large_part, set_up),
        cmocka_unit_test_setup(allocations_and_open_slots__always_fit_the_budget, set_up),
        cmocka_unit_test_setup(a_burst_with_full_windows__leaves_memory_for_refusals, set_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
