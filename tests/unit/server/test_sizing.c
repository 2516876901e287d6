/* The sizing rules, on made-up hosts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/bits.h"
#include "server/sizing.h"

static const struct gb_host large = {.cpus = 256, .memory_bytes = 64 * GB_GIB, .files = 1u << 20};

static struct gb_sizing plan(struct gb_server_options options, struct gb_host host)
{
    struct gb_sizing sizing;
    options.listen_count = 2;
    gb_sizing_plan(&sizing, &options, &host);
    return sizing;
}

static void sizing__lowers_the_default_thread_count_silently(void **state)
{
    (void)state;
    const uint64_t cases[][2] = {{16, 2}, {64, 8}, {256, 32}, {512, 64}, {4096, 64}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct gb_sizing sizing =
            plan((struct gb_server_options){.memory_bytes = cases[i][0] * GB_MIB}, large);
        assert_int_equal(sizing.loops, cases[i][1]);
        assert_int_equal(sizing.warning_count, 0);
    }
    struct gb_host host = large;
    host.cpus = 3;
    assert_int_equal(plan((struct gb_server_options){}, host).loops, 3);
    assert_int_equal(plan((struct gb_server_options){.threads = 5}, host).loops, 5);
}

static void sizing__says_which_limit_lowered_an_explicit_count(void **state)
{
    (void)state;
    struct gb_server_options options = {.threads = 64, .memory_bytes = 64 * GB_MIB};
    struct gb_sizing sizing = plan(options, large);
    assert_int_equal(sizing.warning_count, 1);
    assert_string_equal(sizing.warnings[0].text,
                        "threads lowered from 64 to 8 (limited by memory)");
    options.limits.network_bytes = GB_MIB;
    sizing = plan(options, large);
    assert_string_equal(sizing.warnings[0].text,
                        "threads lowered from 64 to 4 (limited by network memory)");
    struct gb_host host = large;
    host.files = 1024;
    sizing = plan((struct gb_server_options){.threads = 64}, host);
    assert_string_equal(sizing.warnings[0].text,
                        "threads lowered from 64 to 16 (limited by the open-file limit)");
    assert_int_equal(sizing.limits.connections, 256);
}

static void sizing__fits_the_default_memory_to_the_limit(void **state)
{
    (void)state;
    struct gb_host host = large;
    assert_int_equal(plan((struct gb_server_options){}, host).memory_bytes, 256 * GB_MIB);
    host.memory_bytes = 64 * GB_MIB;
    struct gb_sizing sizing = plan((struct gb_server_options){}, host);
    assert_int_equal(sizing.memory_bytes, 32 * GB_MIB);
    assert_int_equal(sizing.loops, 4);
    assert_int_equal(sizing.warning_count, 0);
    sizing = plan((struct gb_server_options){.memory_bytes = 4 * GB_GIB}, host);
    assert_int_equal(sizing.memory_bytes, 4 * GB_GIB);
    assert_int_equal(sizing.loops, 4);
    assert_int_equal(sizing.warning_count, 1);
}

static void sizing__lowers_explicit_connections_only_on_request(void **state)
{
    (void)state;
    struct gb_host host = large;
    host.files = 1024;
    struct gb_server_options options = {.threads = 2, .limits.connections = 1024};
    assert_int_equal(plan(options, host).limits.connections, 1024);
    assert_int_equal(plan(options, host).warning_count, 1);
    options.fit_connections = GB_SERVER_FIT_FILES;
    const struct gb_sizing sizing = plan(options, host);
    assert_int_equal(sizing.limits.connections, 480);
    assert_int_equal(sizing.warning_count, 1);
}

/* Returns the most that the sockets' buffers can hold, without the kernel's overhead. */
static uint64_t socket_bytes(const struct gb_sizing *sizing)
{
    const struct gb_limits_options *limits = &sizing->limits;
    return 2 * (uint64_t)limits->socket_bytes * limits->connections + limits->socket_spare_bytes +
           2 * (uint64_t)limits->origin_socket_bytes * limits->origin_sockets;
}

static void sizing__fits_the_sockets_into_any_container(void **state)
{
    (void)state;
    struct gb_host host = large;
    for (host.memory_bytes = 32 * GB_MIB; host.memory_bytes <= 64 * GB_GIB;
         host.memory_bytes += host.memory_bytes / 8) {
        for (int has_origin = 0; has_origin < 2; has_origin++) {
            const struct gb_sizing sizing = plan(
                (struct gb_server_options){.origin.url = has_origin ? "http://a" : NULL}, host);
            assert_int_equal(sizing.warning_count, 0);
            assert_true(sizing.limits.connections >= 250);
            assert_true(sizing.memory_bytes + 8 * GB_MIB + socket_bytes(&sizing) <=
                        host.memory_bytes);
        }
    }
}

/* With a window below three jumbo frames, a listener limits the packets of both directions. */
static void sizing__gives_an_idle_server_first_windows_in_any_container(void **state)
{
    (void)state;
    struct gb_host host = large;
    for (host.memory_bytes = 32 * GB_MIB; host.memory_bytes <= GB_GIB;
         host.memory_bytes += host.memory_bytes / 8) {
        const struct gb_sizing sizing = plan((struct gb_server_options){}, host);
        struct gb_limits limits;
        gb_limits_init(&limits, &sizing.limits, sizing.memory_bytes);
        gb_limits_add_listener(&limits, 0, false);
        const uint64_t window = gb_socket_budget_first_window(&limits.sockets);
        assert_in_range(window, 32 * GB_KIB, GB_SOCKET_FIRST_BYTES);
        assert_true(16 * window <= limits.sockets.spare_bytes / 2 + 1);
    }
}

static void sizing__warns_of_connections_whose_sockets_do_not_fit(void **state)
{
    (void)state;
    struct gb_host host = large;
    host.memory_bytes = 32 * GB_MIB;
    struct gb_server_options options = {.limits.connections = 4096,
                                        .fit_connections = GB_SERVER_FIT_FILES};
    struct gb_sizing sizing = plan(options, host);
    assert_int_equal(sizing.limits.connections, 4096);
    assert_int_equal(sizing.warning_count, 1);
    options.fit_connections = GB_SERVER_FIT_HOST;
    sizing = plan(options, host);
    assert_int_equal(sizing.limits.connections,
                     plan((struct gb_server_options){}, host).limits.connections);
    assert_int_equal(sizing.warning_count, 1);
}

/* A store that fills its seven eighths must open again, so a larger floor is not taken from it. */
static void sizing__raises_a_small_floor_without_the_stores_memory(void **state)
{
    (void)state;
    const uint64_t cases[][2] = {{16, 5}, {32, 7}, {48, 7}, {64, 8}, {256, 32}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const uint64_t memory = cases[i][0] * GB_MIB;
        const struct gb_sizing sizing =
            plan((struct gb_server_options){.memory_bytes = memory, .threads = 2}, large);
        assert_int_equal(sizing.limits.network_bytes, cases[i][1] * GB_MIB);
        assert_int_equal(sizing.store_memory_bytes, memory / 8 * 7);
    }
}

/* The engine refuses readers beyond half of its memory. */
static void sizing__keeps_readers_within_the_engines_limit(void **state)
{
    (void)state;
    struct gb_host host = large;
    for (host.cpus = 1; host.cpus <= 256; host.cpus++) {
        for (uint64_t memory = 16 * GB_MIB; memory <= 16 * GB_GIB; memory += memory / 16) {
            const struct gb_sizing sizing =
                plan((struct gb_server_options){.memory_bytes = memory}, host);
            uint64_t reader = gb_align_up(288 * GB_KIB * sizing.reader.buffers, 2 * GB_MIB) +
                              9 * GB_KIB * sizing.reader.requests;
            assert_in_range(sizing.loops, 1, host.cpus);
            assert_true(sizing.loops * reader <= sizing.store_memory_bytes / 2);
        }
    }
}

static void sizing__pays_for_the_certificates_of_each_loop(void **state)
{
    (void)state;
    const struct gb_sizing sizing =
        plan((struct gb_server_options){.origin.url = "https://origin.test"}, large);
    assert_int_equal(sizing.loops, 9);
    assert_in_range(sizing.limits.origin_idle_bytes, 5 * GB_MIB, 6 * GB_MIB);
    assert_in_range(sizing.limits.network_bytes + sizing.limits.origin_idle_bytes, 22 * GB_MIB,
                    24 * GB_MIB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sizing__lowers_the_default_thread_count_silently),
        cmocka_unit_test(sizing__says_which_limit_lowered_an_explicit_count),
        cmocka_unit_test(sizing__fits_the_default_memory_to_the_limit),
        cmocka_unit_test(sizing__lowers_explicit_connections_only_on_request),
        cmocka_unit_test(sizing__fits_the_sockets_into_any_container),
        cmocka_unit_test(sizing__gives_an_idle_server_first_windows_in_any_container),
        cmocka_unit_test(sizing__warns_of_connections_whose_sockets_do_not_fit),
        cmocka_unit_test(sizing__raises_a_small_floor_without_the_stores_memory),
        cmocka_unit_test(sizing__keeps_readers_within_the_engines_limit),
        cmocka_unit_test(sizing__pays_for_the_certificates_of_each_loop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
