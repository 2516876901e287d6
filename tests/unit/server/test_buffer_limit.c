/*
 * Tests how a server keeps the kernel's buffers of a socket within its memory budget
 * (server/loop/buffer_limit.h).
 *
 * Each direction of a socket has a *buffer limit*, the most that the kernel may hold. It is a small
 * minimum plus an allocation from a budget that all sockets share. The limit must grow for a fast
 * or distant peer, which needs a large TCP window, and its memory must return to the budget when
 * the peer pauses.
 *
 * A stock kernel's rmem_max and wmem_max put a *cap* on the buffer size that a program can set.
 * Only the kernel's own tuning goes beyond the cap. Setting a size locks the buffer against that
 * tuning, and SO_BUF_LOCK, which old kernels lack, unlocks it.
 *
 * The linker (--wrap) redirects the socket calls to the fake_* functions below, which model such a
 * kernel in `kernel`. With `is_real`, getsockopt and setsockopt go to the host's kernel instead.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/bits.h"
#include "server/loop/buffer_limit.h"
#include "server/loop/listen.h"
#include "server/util/tcp_state.h"

#define MIN_BYTES  (6 * GB_KIB)
#define CAP_BYTES  (416 * GB_KIB) /* the largest buffer that can be set */
#define READ_BYTES (64 * GB_KIB)

enum direction { OUT, IN }; /* the numbers of their bits in SO_BUF_LOCK */

static struct kernel {
    uint64_t buffer_bytes[2];
    uint64_t queued_bytes;
    int locks;
    bool lacks_buf_lock;
    uint32_t round_trip_ms;
    uint32_t payload; /* of 256 bytes of a receive buffer; 0: half */
    int low_water_bytes;
    uint32_t window_bytes; /* of the peer; all of it may be in flight */
    uint64_t unsent_mark_bytes;
    int unread_bytes;
    uint32_t drops;
    uint64_t mark_max_bytes; /* half of the largest receive buffer; 0: no limit */
    bool is_real;            /* the calls go to the host's kernel, with only the cap added */
} kernel;
static struct gb_limits limits;
static struct gb_loop loop = {.limits = &limits};
static struct gb_buffer_limit buffer_limit;
static uint64_t total_bytes[2];

static void tune(enum direction direction, uint64_t bytes)
{
    if ((kernel.locks & (1 << direction)) == 0) {
        kernel.buffer_bytes[direction] = gb_max(kernel.buffer_bytes[direction], bytes);
    }
}

int real_get(int fd, int level, int name, void *value, socklen_t *len) __asm__("__real_getsockopt");
int real_set(int fd, int level, int name, const int *value,
             socklen_t len) __asm__("__real_setsockopt");
int fake_get(int fd, int level, int name, void *value, socklen_t *len) __asm__("__wrap_getsockopt");
int fake_set(int fd, int level, int name, const int *value,
             socklen_t len) __asm__("__wrap_setsockopt");
int fake_ioctl(int fd, unsigned long request, int *value) __asm__("__wrap_ioctl");
void fake_arm(struct gb_loop *owner, struct gb_deadline *deadline,
              int64_t at_ms) __asm__("__wrap_gb_loop_arm");

bool fake_state(struct gb_tcp_state *state, int fd) __asm__("__wrap_gb_tcp_state_read");

static uint32_t unsent_bytes(void)
{
    return (uint32_t)(kernel.queued_bytes - gb_min(kernel.queued_bytes, kernel.window_bytes));
}

bool fake_state(struct gb_tcp_state *state, int fd)
{
    (void)fd;
    *state = (struct gb_tcp_state){.congestion_bytes = 8 * GB_MIB,
                                   .window_bytes = kernel.window_bytes,
                                   .unsent_bytes = unsent_bytes(),
                                   .packet_bytes = 1448,
                                   .round_trip_us = kernel.round_trip_ms * 1000};
    return true;
}

int fake_get(int fd, int level, int name, void *value, socklen_t *len)
{
    if (kernel.is_real) {
        return real_get(fd, level, name, value, len);
    }
    if (name == SO_MEMINFO) {
        ((uint32_t *)value)[SK_MEMINFO_DROPS] = kernel.drops;
        ((uint32_t *)value)[SK_MEMINFO_SNDBUF] = (uint32_t)kernel.buffer_bytes[OUT];
        ((uint32_t *)value)[SK_MEMINFO_WMEM_QUEUED] = (uint32_t)kernel.queued_bytes;
    } else if (name == SO_SNDBUF || name == SO_RCVBUF) {
        *(int *)value = (int)kernel.buffer_bytes[name == SO_SNDBUF ? OUT : IN];
    } else if (kernel.lacks_buf_lock) {
        return -1;
    } else {
        *(int *)value = kernel.locks;
    }
    return 0;
}

int fake_set(int fd, int level, int name, const int *value, socklen_t len)
{
    if (kernel.is_real) {
        const int capped = (int)gb_min((uint64_t)*value, CAP_BYTES / 2);
        return real_set(fd, level, name, name == SO_RCVBUF ? &capped : value, len);
    }
    if (level == SOL_SOCKET && (name == SO_SNDBUF || name == SO_RCVBUF)) {
        enum direction direction = name == SO_SNDBUF ? OUT : IN;
        kernel.buffer_bytes[direction] = gb_min(2 * (uint64_t)*value, CAP_BYTES);
        kernel.locks |= 1 << direction;
    } else if (level == SOL_SOCKET && name == SO_RCVLOWAT) {
        kernel.low_water_bytes = *value;
        const uint64_t max = kernel.mark_max_bytes != 0 ? kernel.mark_max_bytes : UINT64_MAX;
        tune(IN,
             gb_min((uint64_t)*value, max) * 256 / (kernel.payload != 0 ? kernel.payload : 128));
    } else if (level == SOL_SOCKET) {
        kernel.locks = *value;
    } else if (name == TCP_NOTSENT_LOWAT) {
        kernel.unsent_mark_bytes = *value == INT32_MAX ? 0 : (uint64_t)*value;
    }
    return 0;
}

int fake_ioctl(int fd, unsigned long request, int *value)
{
    (void)fd;
    *value = request == SIOCOUTQ ? (int)kernel.queued_bytes : kernel.unread_bytes;
    return 0;
}

void fake_arm(struct gb_loop *owner, struct gb_deadline *deadline, int64_t at_ms)
{
    (void)owner, (void)deadline, (void)at_ms;
}

static void open_socket(uint64_t spare_bytes, struct kernel model)
{
    kernel = model;
    loop.now_ms = 0;
    kernel.buffer_bytes[OUT] = kernel.buffer_bytes[IN] = MIN_BYTES;
    total_bytes[OUT] = total_bytes[IN] = 0;
    const struct gb_limits_options options = {.socket_bytes = MIN_BYTES,
                                              .socket_spare_bytes = spare_bytes};
    gb_limits_init(&limits, &options, 0);
    buffer_limit = (struct gb_buffer_limit){.loop = &loop,
                                            .min_bytes = MIN_BYTES,
                                            .out.total_bytes = &total_bytes[OUT],
                                            .in.total_bytes = &total_bytes[IN]};
    gb_buffer_limit_begin_input(&buffer_limit);
}

static void close_socket(void)
{
    gb_buffer_limit_end_output(&buffer_limit);
    gb_buffer_limit_end_input(&buffer_limit);
    assert_in_range(kernel.low_water_bytes, 0, 1);
    assert_int_equal(limits.sockets.allocated_bytes, 0);
}

/* Receives a third of the buffer after each interval. Each step of the kernel's tuning multiplies
 * the buffer by `step`. Returns whether the buffer was ever set back. */
static bool upload(int64_t interval_ms, uint64_t step)
{
    bool was_set_back = false;
    for (int i = 0; i < 40; i++) {
        uint64_t left = kernel.buffer_bytes[IN] / 3;
        loop.now_ms += interval_ms;
        if (loop.now_ms % 1000 < interval_ms) {
            buffer_limit.in.review.fire(&buffer_limit.in.review);
        }
        tune(IN, gb_min(step * kernel.buffer_bytes[IN],
                        kernel.mark_max_bytes != 0 ? 2 * kernel.mark_max_bytes : 32 * GB_MIB));
        const uint64_t tuned = kernel.buffer_bytes[IN];
        for (; left > 0; left -= gb_min(left, READ_BYTES)) {
            total_bytes[IN] += gb_min(left, READ_BYTES);
            gb_buffer_limit_received(&buffer_limit);
        }
        if (kernel.buffer_bytes[IN] < tuned) {
            was_set_back = true;
        }
    }
    assert_in_range(kernel.buffer_bytes[IN], MIN_BYTES,
                    (kernel.lacks_buf_lock ? 192 * GB_KIB : MIN_BYTES) +
                        limits.sockets.allocated_bytes);
    assert_in_range(limits.sockets.allocated_bytes, 0, limits.set.socket_spare_bytes / 4 * 3);
    return was_set_back;
}

static void buffer_limit__gives_a_receive_buffer_its_share_beyond_the_cap(void **state)
{
    (void)state;
    for (uint64_t spare = 3 * GB_MIB; spare <= 48 * GB_MIB; spare *= 2) {
        for (uint32_t payload = 30; payload < 256; payload += 49) {
            open_socket(spare, (struct kernel){.round_trip_ms = 50, .payload = payload});
            assert_false(upload(50, 4));
            assert_in_range(kernel.buffer_bytes[IN], spare / 4, spare / 3);
            close_socket();
        }
    }
}

static void buffer_limit__exceeds_the_cap_on_this_kernel(void **state)
{
    (void)state;
    open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = 50});
    kernel.is_real = true;
    buffer_limit.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (!gb_listen_lock_receive_buffer(buffer_limit.fd)) {
        (void)close(buffer_limit.fd);
        print_message("SO_BUF_LOCK needs Linux 5.14\n");
        skip();
    }
    for (int i = 0; i < 10; i++) {
        total_bytes[IN] += GB_MIB;
        gb_buffer_limit_received(&buffer_limit);
    }
    int bytes = 0;
    (void)real_get(buffer_limit.fd, SOL_SOCKET, SO_RCVBUF, &bytes, &(socklen_t){sizeof(bytes)});
    (void)close(buffer_limit.fd);
    assert_in_range(bytes, CAP_BYTES + 1, MIN_BYTES + limits.sockets.allocated_bytes);
    close_socket();
}

static void buffer_limit__grows_when_memory_is_free_again(void **state)
{
    (void)state;
    open_socket(48 * GB_MIB, (struct kernel){.round_trip_ms = 50});
    limits.sockets.allocated_bytes = 22 * GB_MIB;
    (void)upload(50, 2);
    const uint64_t before = kernel.buffer_bytes[IN];
    limits.sockets.allocated_bytes -= 22 * GB_MIB;
    (void)upload(50, 2);
    assert_true(kernel.buffer_bytes[IN] > before);
    close_socket();
}

static void buffer_limit__reaches_the_kernels_largest_receive_buffer_only_within_its_share(
    void **state)
{
    (void)state;
    for (uint64_t spare = 8 * GB_MIB; spare <= 64 * GB_MIB; spare *= 2) {
        open_socket(spare, (struct kernel){
                               .round_trip_ms = 50, .payload = 240, .mark_max_bytes = 3 * GB_MIB});
        assert_false(upload(50, 4));
        assert_int_equal(kernel.buffer_bytes[IN] == 6 * GB_MIB, spare >= 32 * GB_MIB);
        close_socket();
    }
}

static void buffer_limit__takes_back_an_idle_window_only_while_memory_is_short(void **state)
{
    (void)state;
    for (uint64_t spare = 12 * GB_MIB; spare <= 1200 * GB_MIB; spare *= 100) {
        open_socket(spare, (struct kernel){.round_trip_ms = 50});
        (void)upload(50, 2);
        const uint64_t before = kernel.buffer_bytes[IN];
        limits.sockets.allocated_bytes += 3 * GB_MIB;
        buffer_limit.in.review.fire(&buffer_limit.in.review);
        buffer_limit.in.review.fire(&buffer_limit.in.review);
        limits.sockets.allocated_bytes -= 3 * GB_MIB;
        assert_in_range(kernel.buffer_bytes[IN], spare > GB_GIB ? before : MIN_BYTES,
                        spare > GB_GIB ? before : spare / 64);
        close_socket();
    }
}

static void buffer_limit__restores_an_overrun_window_while_output_waits(void **state)
{
    (void)state;
    open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = 50});
    total_bytes[IN] = 100 * GB_KIB;
    gb_buffer_limit_received(&buffer_limit);
    const uint64_t before = kernel.buffer_bytes[IN];
    limits.sockets.allocated_bytes += 5 * GB_MIB;
    buffer_limit.in.review.fire(&buffer_limit.in.review);
    buffer_limit.in.review.fire(&buffer_limit.in.review);
    assert_true(kernel.buffer_bytes[IN] < before / 2);
    kernel.unread_bytes = 1000;
    kernel.queued_bytes = kernel.drops = 1;
    for (int i = 0; i < 3; i++) {
        buffer_limit.in.review.fire(&buffer_limit.in.review);
        assert_true(kernel.buffer_bytes[IN] >= before);
    }
    limits.sockets.allocated_bytes -= 5 * GB_MIB;
    close_socket();
}

static void buffer_limit__limits_a_receive_buffer_without_buf_lock(void **state)
{
    (void)state;
    open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = 50, .lacks_buf_lock = true});
    (void)upload(50, 2);
    assert_int_equal(kernel.buffer_bytes[IN], CAP_BYTES);
    close_socket();
}

static void buffer_limit__enlarges_the_receive_buffer_at_any_distance(void **state)
{
    (void)state;
    for (uint32_t ms = 50; ms <= 2000; ms += 150) {
        open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = ms});
        (void)upload(ms, 2);
        assert_true(kernel.buffer_bytes[IN] >= GB_MIB);
        close_socket();
    }
}

static void buffer_limit__keeps_the_receive_buffer_of_a_slow_peer_small(void **state)
{
    (void)state;
    for (uint32_t ms = 0; ms <= 600; ms += 300) {
        open_socket(48 * GB_MIB, (struct kernel){.round_trip_ms = ms});
        for (int i = 0; i < 1000; i++) {
            loop.now_ms += ms + 1;
            total_bytes[IN] += 1448;
            gb_buffer_limit_received(&buffer_limit);
        }
        assert_in_range(kernel.buffer_bytes[IN], MIN_BYTES, 2 * MIN_BYTES);
        close_socket();
    }
}

static bool is_writable(void)
{
    return kernel.queued_bytes < kernel.buffer_bytes[OUT] / 3 * 2 &&
           (kernel.unsent_mark_bytes == 0 || unsent_bytes() < kernel.unsent_mark_bytes / 2);
}

static void fill_send_queue(void)
{
    while (is_writable()) {
        const size_t len = gb_buffer_limit_space(&buffer_limit, 128 * GB_KIB);
        assert_int_equal(kernel.unsent_mark_bytes, 0);
        kernel.queued_bytes += len;
        total_bytes[OUT] += len;
        if (len < 128 * GB_KIB) {
            gb_buffer_limit_wait(&buffer_limit);
        }
        assert_true(len > 0 || !is_writable()); /* or the loop would spin */
        assert_in_range(kernel.queued_bytes, 0, MIN_BYTES + limits.sockets.allocated_bytes);
    }
}

static void download(void)
{
    for (int i = 0; i < 40; i++) {
        kernel.queued_bytes = 0;
        tune(OUT, 8 * GB_MIB);
        fill_send_queue();
    }
}

static void buffer_limit__lets_distant_output_exceed_the_cap_and_never_spins(void **state)
{
    (void)state;
    for (uint32_t ms = 0; ms <= 50; ms += 50) {
        open_socket(8 * GB_MIB, (struct kernel){.round_trip_ms = ms, .window_bytes = 8 * GB_MIB});
        download();
        assert_in_range(kernel.queued_bytes, ms > 0 ? 2 * GB_MIB : 1, 4 * GB_MIB);
        close_socket();
    }
}

static void buffer_limit__leaves_little_with_a_peer_that_pauses_and_nothing_after_the_end(
    void **state)
{
    (void)state;
    open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = 50, .window_bytes = 3 * GB_MIB});
    download();
    assert_true(kernel.queued_bytes > 3 * GB_MIB);
    kernel.queued_bytes -= kernel.window_bytes;
    kernel.window_bytes = 0;
    fill_send_queue();
    buffer_limit.out.review.fire(&buffer_limit.out.review);
    assert_in_range(limits.sockets.allocated_bytes, 1, 12 * GB_MIB / 64);
    assert_int_equal(buffer_limit.out.allocation.moving_bytes, 0);
    kernel.queued_bytes = 0;
    buffer_limit.out.review.fire(&buffer_limit.out.review);
    assert_int_equal(limits.sockets.allocated_bytes, 0);
    close_socket();
}

static void buffer_limit__accepts_the_capacity_that_it_has_promised(void **state)
{
    (void)state;
    for (uint64_t spare = 64 * GB_KIB; spare <= GB_GIB; spare *= 4) {
        open_socket(spare, (struct kernel){.round_trip_ms = 50, .window_bytes = 64 * GB_KIB});
        const uint64_t space = gb_buffer_limit_raise_capacity(&buffer_limit, GB_MIB);
        assert_in_range(space, gb_min(spare / 3, 64 * GB_KIB), kernel.buffer_bytes[OUT]);
        assert_int_equal(gb_buffer_limit_space(&buffer_limit, space), space);
        total_bytes[OUT] = kernel.queued_bytes = space;
        assert_int_equal(gb_buffer_limit_raise_capacity(&buffer_limit, GB_MIB), 0);
        close_socket();
    }
}

static void buffer_limit__is_shared_by_fast_downloads_and_a_later_upload(void **state)
{
    (void)state;
    static struct gb_buffer_limit others[16];
    uint64_t sent[16] = {};
    const uint64_t received = 0;
    open_socket(8 * GB_MIB, (struct kernel){.round_trip_ms = 1, .window_bytes = 8 * GB_MIB});
    for (unsigned count = 1; count <= 16; count++) {
        others[count - 1] = (struct gb_buffer_limit){.loop = &loop,
                                                     .min_bytes = MIN_BYTES,
                                                     .out.total_bytes = &sent[count - 1],
                                                     .in.total_bytes = &received};
        for (unsigned i = 0; i < 200 * count; i++) {
            sent[i % count] += gb_buffer_limit_space(&others[i % count], 4 * GB_MIB);
        }
    }
    for (unsigned i = 0; i < 5; i++) {
        (void)upload(1, 1);
    }
    assert_in_range(kernel.buffer_bytes[IN], 128 * GB_KIB, GB_MIB);
    for (unsigned i = 0; i < 16; i++) {
        assert_in_range(gb_socket_allocation_bytes(others[i].out.allocation), 256 * GB_KIB, GB_MIB);
        gb_buffer_limit_end_output(&others[i]);
    }
    close_socket();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(buffer_limit__gives_a_receive_buffer_its_share_beyond_the_cap),
        cmocka_unit_test(buffer_limit__exceeds_the_cap_on_this_kernel),
        cmocka_unit_test(buffer_limit__grows_when_memory_is_free_again),
        cmocka_unit_test(
            buffer_limit__reaches_the_kernels_largest_receive_buffer_only_within_its_share),
        cmocka_unit_test(buffer_limit__takes_back_an_idle_window_only_while_memory_is_short),
        cmocka_unit_test(
            buffer_limit__leaves_little_with_a_peer_that_pauses_and_nothing_after_the_end),
        cmocka_unit_test(buffer_limit__accepts_the_capacity_that_it_has_promised),
        cmocka_unit_test(buffer_limit__restores_an_overrun_window_while_output_waits),
        cmocka_unit_test(buffer_limit__limits_a_receive_buffer_without_buf_lock),
        cmocka_unit_test(buffer_limit__enlarges_the_receive_buffer_at_any_distance),
        cmocka_unit_test(buffer_limit__keeps_the_receive_buffer_of_a_slow_peer_small),
        cmocka_unit_test(buffer_limit__lets_distant_output_exceed_the_cap_and_never_spins),
        cmocka_unit_test(buffer_limit__is_shared_by_fast_downloads_and_a_later_upload),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
