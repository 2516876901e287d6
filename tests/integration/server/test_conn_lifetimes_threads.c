/* A connection's input and sends stay valid for as long as its session may use them. */
#include <unistd.h>

#include "base/assert.h"
#include "lib/serve.h"
#include "server/conn/conn_internal.h"

/* Written by the server's only loop. */
static struct {
    uint64_t taken_bytes;
    struct gb_post post;
    struct gb_conn *paused;
    const unsigned char *command; /* in the input of `paused` */
    _Atomic bool paused_in_queue;
    _Atomic bool send_was_freed;
} seen;

static enum gb_send_answer on_head(struct gb_send *send, int result, const struct goblin_info *info,
                                   struct goblin_slice meta)
{
    (void)send;
    (void)result;
    (void)info;
    (void)meta;
    return GB_SEND_NO_BODY;
}

/* Closes the connection, as an append does that gets no memory. */
static void abort_in_callback(struct gb_send *send)
{
    struct gb_conn *conn = gb_send_conn(send);
    gb_conn_abort(conn, GB_CONN_END_session);
    atomic_store(&seen.send_was_freed, conn->account.spent_bytes < GB_CONN_SEND_CHARGE);
}

/* Makes the connection wait for a larger buffer. Then gives it its next iteration before the queue
 * is woken, as a busy loop does. */
static void run_again(struct gb_post *post)
{
    (void)post;
    seen.paused->should_stream = true;
    gb_conn_want(seen.paused, seen.paused->in_capacity + 1);
    gb_conn_run_iteration(seen.paused);
    gb_conn_want(seen.paused, 0);
    gb_conn_run_iteration(seen.paused);
}

/* Each byte is a command. */
static ptrdiff_t on_bytes(struct gb_conn *conn, const unsigned char *data, size_t len)
{
    struct gb_loop *loop = gb_conn_loop(conn);
    (void)len;
    switch (data[0]) {
    case 'e': /* exhaust the budget and the connection's account */
        gb_account_lower(&conn->account, 0);
        gb_account_settle(loop);
        seen.taken_bytes = gb_limits_budget(loop->limits) - atomic_load(&loop->limits->used_bytes);
        GB_ASSERT(gb_limits_take(loop->limits, seen.taken_bytes));
        seen.paused = conn;
        seen.post.run = run_again;
        gb_loop_defer(loop, &seen.post);
        break;
    case 'p': /* pause, and return the budget */
        seen.command = data;
        gb_conn_pause(conn);
        gb_loop_give_bytes(loop, seen.taken_bytes);
        atomic_store(&seen.paused_in_queue, conn->memory_queue != NULL);
        break;
    case 'r': /* report the paused command, and resume its connection */
        gb_conn_append(conn, seen.command, 1);
        gb_conn_resume(seen.paused);
        break;
    case 's':
        gb_conn_send(conn, &(struct gb_send_request){.key = GOBLIN_LITERAL("key"),
                                                     .on_head = on_head,
                                                     .on_sent = abort_in_callback});
        break;
    default:
        gb_conn_append(conn, data, 1);
    }
    return 1;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    (void)state;
    (void)gb_conn_open(loop, listener, fd, NULL);
}

static void start(struct gb_serve *serve)
{
    static const struct gb_conn_ops ops = {.iteration_commands = 1, .on_bytes = on_bytes};
    static const struct gb_protocol protocol = {
        .name = "bytes", .session = &ops, .accept = accept_socket};
    serve->options.threads = 1;
    serve->options.limits.network_bytes = 4 * GB_MIB; /* which cannot grow */
    serve->options.listen[0].protocol = &protocol;
    gb_serve_start(serve);
}

static void input__stays_in_place_when_a_paused_connection_gets_memory(void **state)
{
    start(*state);
    int fd = gb_client_open(*state);
    gb_client_say(fd, "epabc");
    gb_await(atomic_load(&seen.paused_in_queue));
    int other = gb_client_open(*state);
    gb_client_say(other, "r");
    gb_client_expect(other, "p");
    gb_client_expect(fd, "abc");
    (void)close(other);
    (void)close(fd);
}

static void send__outlives_a_callback_that_closes_its_connection(void **state)
{
    start(*state);
    int fd = gb_client_open(*state);
    gb_client_say(fd, "s");
    gb_client_expect_end(fd);
    assert_false(atomic_load(&seen.send_was_freed));
    (void)close(fd);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, gb_serve_setup, gb_serve_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(input__stays_in_place_when_a_paused_connection_gets_memory),
        TEST(send__outlives_a_callback_that_closes_its_connection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
