/* Long frames between nodes: bodies that links share, and forwarded calls that they cut. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <cmocka.h>

#include "cluster/peer/link.h"
#include "cluster/wire/message.h"

#define LINKS      2u
#define BODY_BYTES (2u << 20)
#define WHOLE      (GB_MESSAGE_HEADER + BODY_BYTES)

static struct gb_link_group groups[2];
static struct gb_link senders[LINKS];
static struct gb_link receivers[LINKS];
static unsigned char body[BODY_BYTES];

static int open_links(void **state)
{
    (void)state;
    groups[0].spill_dir = NULL;
    for (size_t i = 0; i < BODY_BYTES; i++) {
        body[i] = (unsigned char)(i % 251);
    }
    for (unsigned i = 0; i < LINKS; i++) {
        int fds[2];
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
        gb_link_open(&senders[i], &groups[0], fds[0], NULL, NULL);
        gb_link_open(&receivers[i], &groups[1], fds[1], NULL, NULL);
    }
    return 0;
}

static int close_links(void **state)
{
    (void)state;
    for (unsigned i = 0; i < LINKS; i++) {
        gb_link_close(&senders[i]);
        gb_link_close(&receivers[i]);
    }
    assert_true(groups[0].body == NULL && groups[1].receiver == NULL);
    return 0;
}

static void queue(unsigned link, unsigned char type, size_t len)
{
    const unsigned char header[GB_MESSAGE_HEADER] = {type};
    gb_link_queue(&senders[link], (struct goblin_slice){header, sizeof(header)},
                  (struct goblin_slice){body, len});
}

/* Moves some bytes. Returns the length of a frame that is then complete, or 0. */
static size_t step(unsigned link)
{
    struct goblin_slice frame;
    gb_link_flush(&senders[link]);
    gb_link_read(&receivers[link]);
    if (!gb_link_next_frame(&receivers[link], GB_MESSAGE_BYTES_MAX, &frame)) {
        return 0;
    }
    assert_memory_equal((const char *)frame.data + GB_MESSAGE_HEADER, body,
                        frame.len - GB_MESSAGE_HEADER);
    return frame.len;
}

static size_t receive(unsigned link)
{
    size_t len = 0;
    while (len == 0 && !receivers[link].broken) {
        len = step(link);
    }
    return len;
}

static void link__shares_a_long_body_and_keeps_the_order(void **state)
{
    (void)state;
    const size_t lens[] = {5, BODY_BYTES, 0, BODY_BYTES - 1, 7};
    for (unsigned i = 0; i < 5 * LINKS; i++) {
        queue(i % LINKS, GB_MESSAGE_APPEND, lens[i / LINKS]);
    }
    assert_true(senders[0].shared.body != NULL && senders[0].shared.body == senders[1].shared.body);
    for (unsigned i = 0; i < 5 * LINKS; i++) {
        assert_int_equal(receive(i / 5), GB_MESSAGE_HEADER + lens[i % 5]);
    }
}

/* Sends long and short frames, with files of at most `file_bytes`. Returns the memory they took. */
static size_t send_with_spill(const char *dir, rlim_t file_bytes)
{
    const size_t lens[] = {5, BODY_BYTES, 0, BODY_BYTES - 1, 7};
    struct rlimit limit;
    groups[0].spill_dir = dir;
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &limit), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){file_bytes, limit.rlim_max}), 0);
    for (unsigned i = 0; i < 5; i++) {
        queue(0, GB_MESSAGE_APPEND, lens[i]);
        gb_link_flush(&senders[0]);
    }
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
    size_t bytes = senders[0].out.capacity + senders[0].shared.left_bytes;
    for (unsigned i = 0; i < 5; i++) {
        assert_int_equal(receive(0), GB_MESSAGE_HEADER + lens[i]);
    }
    assert_int_equal(gb_link_load(&senders[0]), GB_LINK_FREE);
    return bytes;
}

static void link__spills_long_frames_and_keeps_the_order(void **state)
{
    (void)state;
    assert_true(send_with_spill("/tmp", (rlim_t)3 * BODY_BYTES) < BODY_BYTES / 8);
}

static void link__uses_memory_if_it_cannot_spill(void **state)
{
    (void)state;
    assert_true(send_with_spill("", BODY_BYTES) > BODY_BYTES);
    for (rlim_t halves = 0; halves < 4; halves++) {
        assert_true(send_with_spill("/tmp", halves * BODY_BYTES / 2) > BODY_BYTES);
    }
}

static void link__cuts_a_second_forwarded_call_and_then_a_stalled_one(void **state)
{
    (void)state;
    queue(0, GB_MESSAGE_FORWARD, BODY_BYTES);
    queue(0, GB_MESSAGE_APPEND, 3);
    assert_int_equal(step(0), 0);
    queue(1, GB_MESSAGE_FORWARD, BODY_BYTES);
    queue(1, GB_MESSAGE_APPEND, BODY_BYTES);
    queue(1, GB_MESSAGE_FORWARD, BODY_BYTES);
    assert_int_equal(receive(1), GB_MESSAGE_HEADER);
    assert_true(receivers[1].in.capacity < BODY_BYTES / 2);
    assert_int_equal(receive(1), WHOLE);
    assert_int_equal(receive(1), WHOLE);
    assert_int_equal(receive(0), GB_MESSAGE_HEADER);
    assert_int_equal(receive(0), GB_MESSAGE_HEADER + 3);
}

static void link__verifies_a_frame_that_it_cuts(void **state)
{
    (void)state;
    queue(0, GB_MESSAGE_FORWARD, BODY_BYTES);
    assert_int_equal(step(0), 0);
    queue(1, GB_MESSAGE_FORWARD, BODY_BYTES);
    senders[1].out.data[senders[1].out.len - 1] ^= 1;
    assert_int_equal(receive(1), 0);
    assert_int_equal(receive(0), WHOLE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_links, close_links)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(link__shares_a_long_body_and_keeps_the_order),
        TEST(link__spills_long_frames_and_keeps_the_order),
        TEST(link__uses_memory_if_it_cannot_spill),
        TEST(link__cuts_a_second_forwarded_call_and_then_a_stalled_one),
        TEST(link__verifies_a_frame_that_it_cuts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
