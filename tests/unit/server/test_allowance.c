/* Socket allowances, against a model of a kernel with the stock rmem_max and wmem_max. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/bits.h"
#include "server/loop/allowance.h"
#include "server/loop/listen.h"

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
    bool is_real; /* the calls go to the host's kernel, with only the cap added */
} kernel;
static struct gb_limits limits;
static struct gb_loop loop = {.limits = &limits};
static struct gb_allowance allowance;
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

int fake_get(int fd, int level, int name, void *value, socklen_t *len)
{
    if (kernel.is_real) {
        return real_get(fd, level, name, value, len);
    }
    if (level == IPPROTO_TCP) {
        *(struct tcp_info *)value = (struct tcp_info){.tcpi_rtt = kernel.round_trip_ms * 1000};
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
        tune(IN, (uint64_t)*value * 256 / (kernel.payload != 0 ? kernel.payload : 128));
    } else if (level == SOL_SOCKET) {
        kernel.locks = *value;
    }
    return 0;
}

int fake_ioctl(int fd, unsigned long request, int *value)
{
    (void)fd, (void)request;
    *value = (int)kernel.queued_bytes;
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
    limits.set.socket_bytes = MIN_BYTES;
    limits.set.socket_spare_bytes = spare_bytes;
    limits.socket_extra_bytes = 0;
    allowance = (struct gb_allowance){.loop = &loop,
                                      .min_bytes = MIN_BYTES,
                                      .out.total_bytes = &total_bytes[OUT],
                                      .in.total_bytes = &total_bytes[IN]};
    gb_allowance_init(&allowance);
}

static void close_socket(void)
{
    gb_allowance_fini(&allowance);
    assert_in_range(kernel.low_water_bytes, 0, 1);
    assert_int_equal(limits.socket_extra_bytes, 0);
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
            allowance.period.fire(&allowance.period);
        }
        tune(IN, gb_min(step * kernel.buffer_bytes[IN], 32 * GB_MIB));
        const uint64_t tuned = kernel.buffer_bytes[IN];
        for (; left > 0; left -= gb_min(left, READ_BYTES)) {
            total_bytes[IN] += gb_min(left, READ_BYTES);
            gb_allowance_received(&allowance);
        }
        was_set_back |= kernel.buffer_bytes[IN] < tuned;
    }
    assert_in_range(kernel.buffer_bytes[IN], MIN_BYTES, MIN_BYTES + limits.socket_extra_bytes);
    assert_in_range(limits.socket_extra_bytes, 0, limits.set.socket_spare_bytes / 4 * 3);
    return was_set_back;
}

static void allowance__gives_a_receive_buffer_its_share_beyond_the_cap(void **state)
{
    (void)state;
    for (uint64_t spare = 3 * GB_MIB; spare <= 48 * GB_MIB; spare *= 2) {
        for (uint32_t payload = 30; payload < 256; payload += 49) {
            open_socket(spare, (struct kernel){.round_trip_ms = 50, .payload = payload});
            assert_false(upload(50, 4));
            assert_in_range(kernel.buffer_bytes[IN], spare / 7, spare / 4);
            close_socket();
        }
    }
}

static void allowance__exceeds_the_cap_on_this_kernel(void **state)
{
    (void)state;
    open_socket(12 * GB_MIB, (struct kernel){0});
    kernel.is_real = true;
    allowance.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (!gb_listen_lock_receive_buffer(allowance.fd)) {
        (void)close(allowance.fd);
        print_message("SO_BUF_LOCK needs Linux 5.14\n");
        skip();
    }
    for (int i = 0; i < 10; i++) {
        total_bytes[IN] += GB_MIB;
        gb_allowance_received(&allowance);
    }
    int bytes = 0;
    (void)real_get(allowance.fd, SOL_SOCKET, SO_RCVBUF, &bytes, &(socklen_t){sizeof(bytes)});
    (void)close(allowance.fd);
    assert_in_range(bytes, CAP_BYTES + 1, MIN_BYTES + limits.socket_extra_bytes);
    close_socket();
}

static void allowance__grows_when_memory_is_free_again(void **state)
{
    (void)state;
    open_socket(48 * GB_MIB, (struct kernel){.round_trip_ms = 50});
    limits.socket_extra_bytes = 22 * GB_MIB;
    (void)upload(50, 2);
    const uint64_t before = kernel.buffer_bytes[IN];
    gb_limits_give_socket(&limits, 22 * GB_MIB);
    (void)upload(50, 2);
    assert_true(kernel.buffer_bytes[IN] > before);
    close_socket();
}

static void allowance__sets_back_a_tuned_receive_buffer_to_its_share(void **state)
{
    (void)state;
    open_socket(64 * GB_MIB, (struct kernel){.round_trip_ms = 50});
    assert_true(upload(50, 4));
    assert_in_range(kernel.buffer_bytes[IN], 8 * GB_MIB, 12 * GB_MIB);
    close_socket();
}

static void allowance__limits_a_receive_buffer_without_buf_lock(void **state)
{
    (void)state;
    open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = 50, .lacks_buf_lock = true});
    (void)upload(50, 2);
    assert_int_equal(kernel.buffer_bytes[IN], CAP_BYTES);
    close_socket();
}

static void allowance__enlarges_the_receive_buffer_at_any_distance(void **state)
{
    (void)state;
    for (uint32_t ms = 50; ms <= 2000; ms += 150) {
        open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = ms});
        (void)upload(ms, 2);
        assert_true(kernel.buffer_bytes[IN] >= GB_MIB);
        close_socket();
    }
}

static void allowance__keeps_the_receive_buffer_of_a_slow_peer_small(void **state)
{
    (void)state;
    for (uint32_t ms = 0; ms <= 600; ms += 300) {
        open_socket(48 * GB_MIB, (struct kernel){.round_trip_ms = ms});
        (void)upload(500 + 3 * ms, 2);
        assert_int_equal(kernel.buffer_bytes[IN], MIN_BYTES);
        close_socket();
    }
}

/* Writes while poll would report space. */
static void fill_send_queue(void)
{
    while (kernel.queued_bytes < kernel.buffer_bytes[OUT] / 3 * 2) {
        const uint64_t before = kernel.buffer_bytes[OUT];
        const size_t len = gb_allowance_space(&allowance, 128 * GB_KIB);
        assert_true(len > 0 || kernel.buffer_bytes[OUT] < before); /* or the loop would spin */
        kernel.queued_bytes += len;
        total_bytes[OUT] += len;
        assert_in_range(kernel.queued_bytes, 0, MIN_BYTES + limits.socket_extra_bytes);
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

static void allowance__lets_only_distant_output_exceed_the_cap(void **state)
{
    (void)state;
    open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = 50});
    download();
    assert_in_range(kernel.queued_bytes, 2 * GB_MIB, 3 * GB_MIB);
    close_socket();

    open_socket(12 * GB_MIB, (struct kernel){.round_trip_ms = 0});
    download();
    assert_in_range(kernel.queued_bytes, 1, CAP_BYTES);
    close_socket();
}

static void allowance__is_shared_by_fast_downloads_and_a_later_upload(void **state)
{
    (void)state;
    static struct gb_allowance others[16];
    uint64_t sent[16] = {0};
    const uint64_t received = 0;
    open_socket(8 * GB_MIB, (struct kernel){.round_trip_ms = 0});
    for (unsigned count = 1; count <= 16; count++) {
        others[count - 1] = (struct gb_allowance){.loop = &loop,
                                                  .min_bytes = MIN_BYTES,
                                                  .out.total_bytes = &sent[count - 1],
                                                  .in.total_bytes = &received};
        gb_allowance_init(&others[count - 1]);
        for (unsigned i = 0; i < 200 * count; i++) {
            sent[i % count] += gb_allowance_space(&others[i % count], 4 * GB_MIB);
        }
    }
    for (unsigned i = 0; i < 5; i++) {
        (void)upload(1, 1);
    }
    assert_in_range(allowance.in.allowance_bytes, 128 * GB_KIB, GB_MIB);
    for (unsigned i = 0; i < 16; i++) {
        assert_in_range(others[i].out.allowance_bytes, 256 * GB_KIB, GB_MIB);
        gb_allowance_fini(&others[i]);
    }
    close_socket();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(allowance__gives_a_receive_buffer_its_share_beyond_the_cap),
        cmocka_unit_test(allowance__exceeds_the_cap_on_this_kernel),
        cmocka_unit_test(allowance__grows_when_memory_is_free_again),
        cmocka_unit_test(allowance__sets_back_a_tuned_receive_buffer_to_its_share),
        cmocka_unit_test(allowance__limits_a_receive_buffer_without_buf_lock),
        cmocka_unit_test(allowance__enlarges_the_receive_buffer_at_any_distance),
        cmocka_unit_test(allowance__keeps_the_receive_buffer_of_a_slow_peer_small),
        cmocka_unit_test(allowance__lets_only_distant_output_exceed_the_cap),
        cmocka_unit_test(allowance__is_shared_by_fast_downloads_and_a_later_upload),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
