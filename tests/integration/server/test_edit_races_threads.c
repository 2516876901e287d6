/* A command that rewrites an object must keep what another client changed after it was read. */
#include <unistd.h>

#include "lib/heldbackend.h"
#include "server/memcache/memcache.h"

/* `command` is held between its read and its write while `meanwhile` runs. */
struct race {
    const char *command, *response;
    const char *meanwhile, *meanwhile_response;
    const char *afterwards; /* the response to "mg k t f v" */
};

static const struct race races[] = {
    {"incr k 1\r\n", "11\r\n", "touch k 0\r\n", "TOUCHED\r\n", "VA 2 t-1 f7\r\n11\r\n"},
    {"decr k 1\r\n", "9\r\n", "gat 0 k\r\n", "VALUE k 7 2\r\n10\r\nEND\r\n",
     "VA 2 t-1 f7\r\n9 \r\n"},
    {"ma k D90\r\n", "HD\r\n", "mg k T0 c\r\n", "HD c50\r\n", "VA 3 t-1 f7\r\n100\r\n"},
    {"append k 0 0 1\r\nx\r\n", "STORED\r\n", "touch k 0\r\n", "TOUCHED\r\n",
     "VA 3 t-1 f7\r\n10x\r\n"},
    {"ms k 1 MP\r\nx\r\n", "HD\r\n", "touch k 0\r\n", "TOUCHED\r\n", "VA 3 t-1 f7\r\nx10\r\n"},
    /* The right to recache is given out once. */
    {"ma k T0\r\n", "HD\r\n", "mg k R9000\r\n", "HD W\r\n", "VA 2 t-1 f7 Z\r\n11\r\n"},
    /* md with x empties the object and keeps its version. */
    {"append k 0 0 1\r\nx\r\n", "STORED\r\n", "md k x F9\r\n", "HD\r\n", "VA 1 t-1 f9\r\nx\r\n"},
    {"incr k 1\r\n", "CLIENT_ERROR cannot increment or decrement non-numeric value\r\n",
     "md k x F9\r\n", "HD\r\n", "VA 0 t-1 f9\r\n\r\n"},
};

static void ask(int fd, const char *request, const char *response)
{
    gb_client_say(fd, request);
    gb_client_expect(fd, response);
}

static void hold(struct gb_serve *serve, int fd, const char *request)
{
    gb_held_install(serve, GB_HELD_PUT);
    gb_client_say(fd, request);
    gb_await(gb_held_is_waiting());
}

static void edits__keep_concurrent_changes(void **state)
{
    struct gb_serve *serve = *state;
    struct gb_memcache *memcache;
    assert_int_equal(gb_memcache_create(&memcache, &(struct gb_memcache_options){}, NULL),
                     GOBLIN_OK);
    serve->options.listen[0].protocol = &gb_memcache_protocol;
    serve->options.listen[0].options = memcache;
    gb_held_install(serve, GB_HELD_NOTHING);
    gb_serve_start(serve);
    int editor = gb_client_open(serve);
    int other = gb_client_open(serve);
    for (size_t i = 0; i < sizeof(races) / sizeof(*races); i++) {
        ask(other, "ms k 2 T1000 F7 E50\r\n10\r\n", "HD\r\n");
        hold(serve, editor, races[i].command);
        ask(other, races[i].meanwhile, races[i].meanwhile_response);
        gb_held_release();
        gb_client_expect(editor, races[i].response);
        ask(other, "mg k t f v\r\n", races[i].afterwards);
    }
    /* ms with I and an old version puts twice, and reads the object in between. */
    ask(other, "ms k 2 T1000 E50\r\n10\r\n", "HD\r\n");
    hold(serve, editor, "ms k 1 I C40\r\nx\r\n");
    gb_held_install(serve, GB_HELD_PUT);
    gb_held_release();
    gb_await(gb_held_is_waiting());
    ask(other, "mg k R9000 T0\r\n", "HD W\r\n");
    gb_held_release();
    gb_client_expect(editor, "HD\r\n");
    ask(other, "mg k t v\r\n", "VA 1 t-1 Z X\r\nx\r\n");
    close(editor);
    close(other);
    gb_serve_stop(serve);
    gb_memcache_destroy(memcache);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(edits__keep_concurrent_changes, gb_serve_setup,
                                        gb_serve_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
