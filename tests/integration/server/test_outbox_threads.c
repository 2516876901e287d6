/*
 * Tests the *outbox*, in which a server's event loop collects the short replies of many connections
 * (server/conn/conn_outbox.c).
 *
 * The replies to the requests of one poll are sent with one io_uring submit. Each must arrive whole
 * and exactly once. An acknowledgement of a change may leave only after the change is *saved*, that
 * is, protected from a kill by goblin_list_changes.
 *
 * The server speaks a test protocol of one-byte commands (on_bytes). To make several requests
 * arrive in one poll, a test blocks the loop in another connection's command while it sends them.
 * The linker (--wrap) redirects four functions to the fake_* functions below, which count calls and
 * inject faults.
 */
#include <errno.h>
#include <liburing.h>
#include <semaphore.h>
#include <string.h>
#include <unistd.h>

#include "base/bits.h"
#include "lib/serve.h"
#include "server/conn/conn.h"
#include "server/conn/send_ring.h"

enum { CLIENTS = GB_SEND_RING_WRITES_MAX + 8, LONG_BYTES = 8000, TAKES_ALL = -1 };

/* Shared by the test and the server's only loop. */
static struct {
    struct goblin *_Atomic store;
    struct gb_conn *remembered; /* used only on the loop */
    sem_t held;
    sem_t released;
    sem_t thawed;
    _Atomic bool is_frozen;
    _Atomic bool is_saving_blocked;
    _Atomic int submit_takes; /* how many writes the kernel accepts; TAKES_ALL: no fault */
    _Atomic unsigned submits;
    _Atomic unsigned writes;
    _Atomic unsigned short_writes;
    _Atomic unsigned
        reservations_taken; /* memory reservations from the pool that all loops share */
    _Atomic unsigned early_acknowledgements;
} seen;

static thread_local bool is_sending;
static unsigned char long_reply[LONG_BYTES];
static int holder;
static int clients[CLIENTS];

/* ---- the linker's redirections --------------------------------------------------------------- */

int real_submit(struct io_uring *ring) __asm__("__real_io_uring_submit");
int fake_submit(struct io_uring *ring) __asm__("__wrap_io_uring_submit");
int real_save(struct goblin *store, bool nowait) __asm__("__real_goblin_list_changes");
int fake_save(struct goblin *store, bool nowait) __asm__("__wrap_goblin_list_changes");
bool real_run(struct gb_send_ring *ring, struct gb_send_ring_write *writes,
              unsigned count) __asm__("__real_gb_send_ring_run");
bool fake_run(struct gb_send_ring *ring, struct gb_send_ring_write *writes,
              unsigned count) __asm__("__wrap_gb_send_ring_run");
bool real_take(struct gb_limits *limits, uint64_t bytes,
               enum gb_limits_level level) __asm__("__real_gb_limits_take_fixed");
bool fake_take(struct gb_limits *limits, uint64_t bytes,
               enum gb_limits_level level) __asm__("__wrap_gb_limits_take_fixed");

bool fake_take(struct gb_limits *limits, uint64_t bytes, enum gb_limits_level level)
{
    seen.reservations_taken++;
    return real_take(limits, bytes, level);
}

int fake_submit(struct io_uring *ring)
{
    const int takes = atomic_load(&seen.submit_takes);
    if (is_sending && takes == 0) {
        return -EAGAIN;
    }
    if (is_sending && takes > 0) {
        ring->sq.sqe_tail = ring->sq.sqe_head + (unsigned)takes;
    }
    return real_submit(ring);
}

int fake_save(struct goblin *store, bool nowait)
{
    if (!nowait && atomic_load(&seen.is_frozen)) {
        atomic_store(&seen.is_saving_blocked, true);
        (void)sem_wait(&seen.thawed);
    }
    return real_save(store, nowait);
}

bool fake_run(struct gb_send_ring *ring, struct gb_send_ring_write *writes, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (memchr(writes[i].data, 'S', writes[i].len) != NULL &&
            real_save(seen.store, true) != GOBLIN_OK) {
            seen.early_acknowledgements++;
        }
    }
    seen.submits++;
    seen.writes += count;
    is_sending = true;
    const bool is_usable = real_run(ring, writes, count);
    is_sending = false;
    for (unsigned i = 0; i < count; i++) {
        if (writes[i].sent_bytes < writes[i].len) {
            seen.short_writes++;
        }
    }
    return is_usable;
}

/* ---- the protocol ---------------------------------------------------------------------------- */

static int put(struct goblin *store, bool nowait)
{
    const struct goblin_slice text = {"key", 3};
    return goblin_put(store, text, text, &(struct goblin_put_options){.nowait = nowait}, NULL);
}

/* Makes a change that is not saved yet, and queues its acknowledgement, "S", for `conn`. */
static void change(struct gb_conn *conn)
{
    while (put(gb_conn_loop(conn)->store, true) == -EAGAIN) {
        (void)put(gb_conn_loop(conn)->store, false);
    }
    gb_conn_await_save(conn);
    gb_conn_append(conn, "S", 1);
}

/* Each byte is a command. Those that are not listed here are echoed. */
static ptrdiff_t on_bytes(struct gb_conn *conn, const unsigned char *data, size_t len)
{
    const int smallest = 1;
    (void)len;
    seen.store = gb_conn_loop(conn)->store;
    switch (data[0]) {
    case 'h': /* holds the loop */
        (void)sem_post(&seen.held);
        (void)sem_wait(&seen.released);
        return 1;
    case 's': /* makes a change */
        change(conn);
        return 1;
    case 'l': /* a reply that does not fit in the socket */
        (void)setsockopt(gb_conn_fd(conn), SOL_SOCKET, SO_SNDBUF, &smallest, sizeof(smallest));
        gb_conn_append(conn, long_reply, LONG_BYTES);
        return 1;
    case 'q': /* closes this connection after the reply */
        gb_conn_finish(conn);
        break;
    case 'r': /* remembers this connection */
        seen.remembered = conn;
        break;
    case 'k': /* aborts the remembered connection */
        gb_conn_abort(seen.remembered, GB_CONN_END_session);
        break;
    case 'o': /* makes a change on behalf of the remembered connection */
        change(seen.remembered);
        break;
    default:
        break;
    }
    gb_conn_append(conn, data, 1);
    return 1;
}

static void accept_socket(struct gb_loop *loop, void *state, const struct gb_listener *listener,
                          int fd)
{
    (void)state;
    (void)gb_conn_open(loop, listener, fd, NULL);
}

/* ---- helpers --------------------------------------------------------------------------------- */

/* Listens on a unix socket, where a request has arrived when its send returns. */
static void start(struct gb_serve *serve, enum goblin_io io)
{
    static const struct gb_conn_ops ops = {.on_bytes = on_bytes};
    static const struct gb_protocol protocol = {
        .name = "bytes", .session = &ops, .accept = accept_socket};
    struct gb_send_ring *ring = gb_send_ring_open();
    gb_send_ring_close(ring);
    if (ring == NULL && io != GOBLIN_IO_SYNC) {
        skip();
    }
    memset(&seen, 0, sizeof(seen));
    seen.submit_takes = TAKES_ALL;
    assert_int_equal(sem_init(&seen.held, 0, 0), 0);
    assert_int_equal(sem_init(&seen.released, 0, 0), 0);
    assert_int_equal(sem_init(&seen.thawed, 0, 0), 0);
    serve->options.threads = 1;
    serve->options.store.io = io;
    serve->options.listen[0].protocol = &protocol;
    serve->options.listen[0].address = serve->unix_path;
    gb_serve_start(serve);
    holder = gb_client_open(serve);
    for (unsigned i = 0; i < CLIENTS; i++) {
        clients[i] = gb_client_open(serve);
        gb_client_say(clients[i], ".");
        gb_client_expect(clients[i], ".");
    }
}

static int stop(void **state)
{
    if (holder > 0) {
        (void)close(holder);
        for (unsigned i = 0; i < CLIENTS; i++) {
            (void)close(clients[i]);
        }
    }
    holder = 0;
    return gb_serve_teardown(state);
}

static void hold_loop(void)
{
    gb_client_say(holder, "h");
    assert_int_equal(sem_wait(&seen.held), 0);
    seen.submits = seen.writes = seen.reservations_taken = 0;
}

/* Sends one byte of `commands` to each of the first clients, so that one poll finds them all. */
static void say_together(const char *commands)
{
    hold_loop();
    for (size_t i = 0; commands[i] != '\0'; i++) {
        gb_client_send(clients[i], &commands[i], 1);
    }
    assert_int_equal(sem_post(&seen.released), 0);
}

static void expect_each(const char *replies)
{
    for (size_t i = 0; replies[i] != '\0'; i++) {
        gb_client_expect(clients[i], (const char[]){replies[i], '\0'});
    }
}

static void echo_together(const char *commands)
{
    say_together(commands);
    expect_each(commands);
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void replies_of_one_poll__share_submits(void **state)
{
    start(*state, GOBLIN_IO_AUTO);
    echo_together("0123456789012345678901234567890123456789");
    assert_int_equal(seen.submits, 2);
    assert_int_equal(seen.writes, CLIENTS);
    assert_int_equal(seen.short_writes, 0);
    echo_together("1");
    assert_int_equal(seen.submits, 0);
}

static void synchronous_io__uses_no_ring(void **state)
{
    start(*state, GOBLIN_IO_SYNC);
    echo_together("01234567");
    assert_int_equal(seen.submits, 0);
}

static void check_failing_submit(struct gb_serve *serve, int takes)
{
    start(serve, GOBLIN_IO_AUTO);
    seen.submit_takes = takes;
    echo_together("01234567");
    assert_int_equal(seen.short_writes, 8 - takes);
    echo_together("abcdefgi"); /* a reply that was sent twice would come first */
    assert_int_equal(seen.submits, 0);
}

static void a_refused_submit__loses_no_reply(void **state)
{
    check_failing_submit(*state, 0);
}

static void a_partial_submit__repeats_no_reply(void **state)
{
    check_failing_submit(*state, 3);
}

static void a_full_socket__gets_the_rest_later_and_delays_nobody(void **state)
{
    static unsigned char received[LONG_BYTES];
    for (size_t i = 0; i < LONG_BYTES; i++) {
        long_reply[i] = (unsigned char)(128 + i % 127);
    }
    start(*state, GOBLIN_IO_AUTO);
    for (unsigned round = 0; round < 3; round++) {
        say_together("1l2");
        gb_client_expect(clients[0], "1");
        gb_client_expect(clients[2], "2");
    }
    assert_int_equal(seen.short_writes, 1);
    for (unsigned round = 0; round < 3; round++) {
        gb_client_receive(clients[1], received, LONG_BYTES);
        assert_memory_equal(received, long_reply, LONG_BYTES);
    }
    echo_together("123");
}

static void closing_connections__get_their_replies_first(void **state)
{
    start(*state, GOBLIN_IO_AUTO);
    echo_together("12qrk");
    gb_client_expect_end(clients[2]);
    gb_client_expect_end(clients[3]);
}

static void a_client_that_has_left__is_closed_and_harms_nobody(void **state)
{
    start(*state, GOBLIN_IO_AUTO);
    hold_loop();
    assert_int_equal(shutdown(clients[2], SHUT_RD), 0);
    for (unsigned i = 0; i < 3; i++) {
        gb_client_say(clients[i], "1");
    }
    assert_int_equal(sem_post(&seen.released), 0);
    expect_each("11");
    gb_await(gb_serve_ended(*state, GB_CONN_END_client) == 1);
    assert_int_equal(seen.short_writes, 1);
}

static void acknowledgements__leave_together_after_the_save(void **state)
{
    start(*state, GOBLIN_IO_AUTO);
    say_together("s1s2s");
    expect_each("S1S2S");
    assert_int_equal(seen.writes, 5);
    /* Here the first client is in the outbox already when it gets an acknowledgement. */
    say_together("ro1");
    expect_each("ro1");
    gb_client_expect(clients[0], "S");
    assert_int_equal(seen.early_acknowledgements, 0);
}

static void waiting_replies__pass_their_reservation_on_within_the_loop(void **state)
{
    start(*state, GOBLIN_IO_AUTO);
    say_together("s1s1s1s1s1s1s1s1s1s1s1s1s1s1s1s1s1s1s1s1");
    expect_each("S1S1S1S1S1S1S1S1S1S1S1S1S1S1S1S1S1S1S1S1");
    assert_in_range(seen.reservations_taken, 0, 1);
}

static void a_frozen_file_system__stops_only_acknowledgements(void **state)
{
    char byte = 0;
    start(*state, GOBLIN_IO_AUTO);
    seen.is_frozen = true;
    gb_client_say(clients[CLIENTS - 1], "s");
    gb_await(seen.is_saving_blocked);
    echo_together("01234567"); /* a fallback thread runs the loop while its own is blocked */
    assert_int_equal(seen.writes, 8);
    assert_int_equal(recv(clients[CLIENTS - 1], &byte, 1, MSG_DONTWAIT), -1);
    seen.is_frozen = false;
    assert_int_equal(sem_post(&seen.thawed), 0);
    gb_client_expect(clients[CLIENTS - 1], "S");
    echo_together("01234567");
    assert_int_equal(seen.writes, 8);
    assert_int_equal(seen.short_writes, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, gb_serve_setup, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(replies_of_one_poll__share_submits),
        TEST(synchronous_io__uses_no_ring),
        TEST(a_refused_submit__loses_no_reply),
        TEST(a_partial_submit__repeats_no_reply),
        TEST(a_full_socket__gets_the_rest_later_and_delays_nobody),
        TEST(closing_connections__get_their_replies_first),
        TEST(a_client_that_has_left__is_closed_and_harms_nobody),
        TEST(acknowledgements__leave_together_after_the_save),
        TEST(waiting_replies__pass_their_reservation_on_within_the_loop),
        TEST(a_frozen_file_system__stops_only_acknowledgements),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
