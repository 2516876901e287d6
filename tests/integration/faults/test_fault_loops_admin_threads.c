/* Failures as memcached's administrative commands meet them: listings and watchers. */
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/memfault.h"
#include "lib/serve.h"
#include "server/memcache/memcache.h"

#define DUMP_ALLOCATIONS_MAX 8u

static struct gb_memcache *memcache;

static void start(struct gb_serve *serve)
{
    serve->options.threads = 1;
    serve->options.listen[0].protocol = &gb_memcache_protocol;
    serve->options.listen[0].options = memcache;
    gb_serve_start(serve);
}

struct dump_result {
    bool is_complete;
    bool has_failed_allocation;
};

/* Lists the empty store on a new connection, so that the last line needs a new block of output.
 * Allocation number `nth` fails; 0: none. */
static struct dump_result dump(struct gb_serve *serve, uint64_t nth)
{
    char reply[5] = {};
    int fd = gb_client_open(serve);
    gb_await(gb_serve_gauges(serve).connections == 1);
    gb_memfault_arm_others(nth, false);
    gb_client_say(fd, "lru_crawler metadump all\r\n");
    for (size_t i = 0; i < sizeof(reply); i++) {
        if (TEMP_FAILURE_RETRY(recv(fd, &reply[i], 1, 0)) != 1) { /* the store's rings interrupt */
            break;
        }
    }
    const uint64_t allocations = gb_memfault_disarm_others();
    (void)close(fd);
    gb_await(gb_serve_gauges(serve).connections == 0);
    return (struct dump_result){
        .is_complete = memcmp(reply, "END\r\n", sizeof(reply)) == 0,
        .has_failed_allocation = nth > 0 && allocations >= nth,
    };
}

static void dump__survives_a_failed_allocation(void **state)
{
    start(*state);
    assert_true(dump(*state, 0).is_complete);
    unsigned failures = 0;
    for (uint64_t nth = 1; nth <= DUMP_ALLOCATIONS_MAX; nth++) {
        const struct dump_result result = dump(*state, nth);
        assert_true(result.is_complete || result.has_failed_allocation);
        if (result.has_failed_allocation) {
            failures++;
        }
    }
    assert_true(failures > 0);
    assert_true(dump(*state, 0).is_complete);
}

static void watcher__sees_an_oversized_set_as_too_large(void **state)
{
    char line[256] = {};
    start(*state);
    int watcher = gb_client_open(*state);
    int fd = gb_client_open(*state);
    gb_client_say(watcher, "watch mutations\r\n");
    gb_client_expect(watcher, "OK\r\n");
    gb_client_say(fd, "set key 0 0 2000\r\n");
    gb_client_expect(fd, "SERVER_ERROR object too large for cache\r\n");
    for (size_t i = 0; i + 1 < sizeof(line) && strchr(line, '\n') == NULL; i++) {
        gb_client_receive(watcher, &line[i], 1);
    }
    assert_non_null(strstr(line, " status=too_large "));
    (void)close(fd);
    (void)close(watcher);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, gb_serve_setup, gb_serve_teardown)

int main(void)
{
    const struct gb_memcache_options options = {.value_max_bytes = 1024};
    const struct CMUnitTest tests[] = {
        TEST(watcher__sees_an_oversized_set_as_too_large),
        TEST(dump__survives_a_failed_allocation),
    };
    struct goblin_error error = {};
    if (gb_memcache_create(&memcache, &options, &error) < 0) {
        print_error("%s\n", error.text);
        return 1;
    }
    int rc = cmocka_run_group_tests(tests, NULL, NULL);
    gb_memcache_destroy(memcache);
    return rc;
}
