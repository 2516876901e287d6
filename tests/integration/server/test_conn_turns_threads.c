/* A loop with much output to write reads new requests in between, and skips no connection. */
#include <unistd.h>

#include "base/bits.h"
#include "lib/serve.h"
#include "server/conn/conn.h"

enum { CONNS = 64, BYTES = 64 * 1024, LONG = 5 * BYTES };

static unsigned char output[LONG];

/* Written by the server's only loop. */
static struct {
    struct gb_conn *due[CONNS]; /* NULL once flushed */
    unsigned count;
    bool released;
    unsigned flushes; /* in this iteration */
    struct gb_post post;
    _Atomic uint64_t max_flushes;
    struct gb_conn *newcomer;
    _Atomic bool newcomer_was_first;
} seen;

/* Deferred work runs once in each iteration. */
static void on_iteration(struct gb_post *post)
{
    (void)post;
    seen.flushes = 0;
}

static void on_flush(struct gb_conn *conn)
{
    if (conn == seen.newcomer) {
        seen.newcomer = NULL;
        atomic_store(&seen.newcomer_was_first, atomic_load(&seen.max_flushes) == 0);
    }
    for (unsigned i = 0; seen.released && i < seen.count; i++) {
        if (seen.due[i] == conn) {
            seen.due[i] = NULL;
            gb_conn_append(conn, output, BYTES);
            if (seen.flushes++ == 0) {
                seen.post.run = on_iteration;
                gb_loop_defer(gb_conn_loop(conn), &seen.post);
            }
            atomic_store(&seen.max_flushes, gb_max(atomic_load(&seen.max_flushes), seen.flushes));
        }
    }
}

/* 'l' begins a long response. Any other byte makes all of those continue. */
static ptrdiff_t on_bytes(struct gb_conn *conn, const unsigned char *data, size_t len)
{
    if (data[0] == 'l') {
        seen.due[seen.count++] = conn;
        gb_conn_append(conn, output, LONG);
        return (ptrdiff_t)len;
    }
    seen.released = true;
    for (unsigned i = 0; i < seen.count; i++) {
        gb_conn_flush_soon(seen.due[i]);
    }
    seen.newcomer = conn;
    gb_conn_flush_soon(conn);
    return (ptrdiff_t)len;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    (void)state;
    (void)gb_conn_open(loop, listener, fd, NULL);
}

static void long_responses__take_turns_after_short_ones(void **state)
{
    static const struct gb_conn_ops ops = {
        .iteration_commands = 1, .on_bytes = on_bytes, .on_flush = on_flush};
    static const struct gb_protocol protocol = {
        .name = "bytes", .session = &ops, .accept = accept_socket};
    static unsigned char received[LONG];
    struct gb_serve *serve = *state;
    int fds[CONNS];
    serve->options.threads = 1;
    serve->options.listen[0].protocol = &protocol;
    gb_serve_start(serve);
    for (unsigned i = 0; i < CONNS; i++) {
        fds[i] = gb_client_open(serve);
        gb_client_say(fds[i], "l");
        gb_client_receive(fds[i], received, LONG);
    }
    int newcomer = gb_client_open(serve);
    gb_client_say(newcomer, "n");
    for (unsigned i = 0; i < CONNS; i++) {
        gb_client_receive(fds[i], received, BYTES);
        (void)close(fds[i]);
    }
    (void)close(newcomer);
    assert_true(atomic_load(&seen.newcomer_was_first));
    assert_in_range(atomic_load(&seen.max_flushes), 2, CONNS / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(long_responses__take_turns_after_short_ones, gb_serve_setup,
                                        gb_serve_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
