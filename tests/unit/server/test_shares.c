/*
 * Tests that the shares of the *network pool*, the memory for a server's connections and requests,
 * add up.
 *
 * A *share* is the most that one kind of use may take (server/util/shares.h). A *level* is the fill
 * of the pool up to which one kind of work is admitted; new connections are refused first, and
 * running requests last. The tests take the largest amounts that are allowed, and check that the
 * work with the next priority still fits. They do so for memory limits from 16 MiB to 1 TiB, for a
 * plain server, a proxy and a cluster node, and for each size to which a loan from the store can
 * grow the pool.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/bits.h"
#include "server/sizing.h"

#define SHARE(name) gb_limits_share(limits, GB_SHARE_##name)
#define LEVEL(name) gb_shares_level(GB_LIMITS_LEVEL_##name, gb_limits_budget(limits))

#define HIT_BYTES (64 * GB_KIB) /* a connection with TLS, and its request */

static void for_each_pool(void (*check)(struct gb_limits *limits))
{
    for (uint64_t memory = 16 * GB_MIB; memory <= 1024 * GB_GIB; memory += memory / 16) {
        for (unsigned kind = 0; kind < 6; kind++) {
            const struct gb_host host = {
                .cpus = kind % 2 == 0 ? 1 : 64, .memory_bytes = 2 * memory, .files = 1u << 20};
            const struct gb_server_options options = {
                .memory_bytes = memory,
                .listen_count = 2,
                .origin.url = kind / 2 == 1 ? "https://a" : NULL,
                .node_key_bytes = kind / 2 == 2 ? memory / 4 : 0,
            };
            struct gb_sizing sizing;
            gb_sizing_plan(&sizing, &options, &host);
            assert_true(sizing.store_memory_bytes + sizing.limits.network_bytes +
                            sizing.limits.origin_idle_bytes <=
                        memory + 3 * GB_MIB);
            assert_true(sizing.limits.loan_bytes < sizing.store_memory_bytes);
            for (unsigned quarters = 0; quarters <= 4; quarters++) {
                struct gb_limits limits;
                gb_limits_init(&limits, &sizing.limits, memory);
                limits.budget_bytes += sizing.limits.loan_bytes / 4 * quarters;
                check(&limits);
            }
        }
    }
}

static void take_all_spare(struct gb_limits *limits)
{
    assert_true(gb_limits_take_spare(limits, gb_limits_spare(limits, GB_LIMITS_FOR_LINE),
                                     GB_LIMITS_FOR_LINE));
}

static void check_levels(struct gb_limits *limits)
{
    assert_true(gb_limits_take_fixed(limits, LEVEL(CONNECTION), GB_LIMITS_LEVEL_CONNECTION));
    assert_true(SHARE(BLOCKS) + SHARE(TRANSFER) <= gb_limits_spare(limits, GB_LIMITS_FOR_LINE));
    take_all_spare(limits);
    assert_true(limits->used_bytes + SHARE(RESERVES) <= gb_limits_budget(limits));
    assert_true(
        gb_limits_take_fixed(limits, LEVEL(INPUT) - limits->used_bytes, GB_LIMITS_LEVEL_INPUT));
    assert_true(gb_limits_take_fixed(limits, HIT_BYTES, GB_LIMITS_LEVEL_RESERVE));
    assert_true(gb_limits_take_fixed(limits, HIT_BYTES, GB_LIMITS_LEVEL_RUNNING));
}

static void full_levels__leave_memory_to_the_next(void **state)
{
    (void)state;
    for_each_pool(check_levels);
}

static void check_origin(struct gb_limits *limits)
{
    assert_true(gb_max(SHARE(ORIGIN_CLIENTS), SHARE(ORIGIN_TRANSFERS)) + 2 * HIT_BYTES <=
                SHARE(ORIGIN));
    limits->origin_pool_bytes = gb_limits_budget(limits);
    assert_true(gb_limits_take_spare(limits, SHARE(ORIGIN_BUFFERS), GB_LIMITS_FOR_COPY));
    assert_true(gb_limits_take_fixed(limits, SHARE(ORIGIN), GB_LIMITS_LEVEL_ORIGIN));
    take_all_spare(limits);
    assert_true(gb_limits_take_fixed(limits, HIT_BYTES, GB_LIMITS_LEVEL_CONNECTION));
    while (gb_limits_take_fixed(limits, SHARE(SCRATCH), GB_LIMITS_LEVEL_CONNECTION)) {
    }
    assert_true(gb_limits_take_fixed(limits, HIT_BYTES, GB_LIMITS_LEVEL_REQUEST));
}

static void work_for_an_origin__leaves_memory_for_hits(void **state)
{
    (void)state;
    for_each_pool(check_origin);
}

static void check_calls(struct gb_limits *limits)
{
    assert_true(SHARE(WAITING) + SHARE(UNREAD) + SHARE(NEW_CALLS) < LEVEL(REQUEST));
    assert_true(SHARE(EVENTS) < SHARE(WATCH_OUTPUT));
    assert_false(gb_limits_watches_fit(limits, LEVEL(CONNECTION), GB_LIMITS_WATCH_STATE,
                                       gb_limits_budget(limits)));
    assert_false(gb_limits_watches_fit(limits, LEVEL(REQUEST), GB_LIMITS_WATCH_OUTPUT,
                                       gb_limits_budget(limits)));
    assert_true(SHARE(BLOCKS) + 2 * SHARE(VALUE) <= gb_limits_spare(limits, GB_LIMITS_FOR_COPY));
    limits->budget_bytes = limits->set.network_bytes + limits->set.loan_bytes;
    assert_true(SHARE(MESSAGE) + SHARE(UNREAD) + SHARE(BLOCKS) < LEVEL(REQUEST));
    assert_true(2 * SHARE(RESPONSES) + SHARE(WRITERS) < LEVEL(REQUEST));
    assert_true(SHARE(TXN) + SHARE(BLOCKS) + SHARE(TRANSFER) < LEVEL(REQUEST));
}

static void largest_users__fit_beside_what_they_cannot_free(void **state)
{
    (void)state;
    for_each_pool(check_calls);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(full_levels__leave_memory_to_the_next),
        cmocka_unit_test(work_for_an_origin__leaves_memory_for_hits),
        cmocka_unit_test(largest_users__fit_beside_what_they_cannot_free),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
